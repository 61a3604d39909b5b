//! Finds the versions of a stopped server's modules, which determine the encodings that it can read.
//!
//! A module reveals its version only when it is loaded, so each one is loaded into a temporary server without data or a port.

use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
    sync::{Arc, OnceLock},
    time::Duration,
};

use anyhow::{Context, Result};
use redis::{Client, ConnectionAddr, FromRedisValue, Value};
use segue_core::Module;
use segue_redis::{rdb::is_bundled, widespread_types};

use super::{join, modules};
use crate::{
    node::Build,
    scratch::{self, ScratchServer},
};

const ANSWER_TIME_MAX: Duration = Duration::from_secs(10);

/// The module binaries of a server that is about to start.
#[derive(Clone)]
pub struct ModuleFiles {
    pub paths: Vec<PathBuf>,
    server: Build,
    versions: Arc<OnceLock<Vec<Module>>>,
}

impl ModuleFiles {
    #[must_use]
    pub fn new(server: &Build, paths: Vec<PathBuf>) -> Self {
        Self { paths, server: server.clone(), versions: Arc::default() }
    }

    /// Returns the versions of the widely used modules, the only ones whose encodings Segue knows, in the notation of `--modules`. A
    /// module that can't be loaded on its own is omitted, so its data is left to the server.
    pub(crate) fn versions(&self) -> Vec<String> {
        let modules = self.versions.get_or_init(|| {
            let widespread = self.paths.iter().filter(|path| is_widespread(path));
            widespread.filter_map(|path| load(&self.server, path).ok()).collect()
        });
        modules.iter().map(|module| format!("{}={}", module.name, module.version)).collect()
    }
}

fn is_widespread(module: &Path) -> bool {
    let types = widespread_types().map(str::to_owned).collect();
    modules::lacking(types, &[module.to_owned()]).len() < widespread_types().count()
}

fn load(build: &Build, module: &Path) -> Result<Module> {
    let dir = scratch::private_dir()?;
    let module = std::path::absolute(module)?;
    let mut lines = scratch::isolated_config(dir.path());
    lines.push(join(&[b"loadmodule".as_slice(), module.as_os_str().as_encoded_bytes()]));
    fs::write(dir.path().join(scratch::CONFIG), lines.join(&b'\n'))?;

    let listed = ScratchServer::start(build, dir.path())?
        .wait_for(ANSWER_TIME_MAX, |socket| Ok(list_modules(socket).ok()))?;
    let listed =
        listed.with_context(|| format!("{} doesn't start with {}", build.name(), module.display()))?;
    listed.into_iter().find(|own| !is_bundled(&own.name)).context("no module is listed")
}

fn list_modules(socket: &Path) -> Result<Vec<Module>> {
    let client = Client::open(ConnectionAddr::Unix(socket.to_owned()))?;
    let mut connection = client.get_connection_with_timeout(ANSWER_TIME_MAX)?;
    connection.set_read_timeout(Some(ANSWER_TIME_MAX))?;
    let listed: Vec<BTreeMap<String, Value>> = redis::cmd("MODULE").arg("LIST").query(&mut connection)?;
    let module = |mut fields: BTreeMap<String, Value>| {
        let name = String::from_redis_value(fields.remove("name")?).ok()?;
        let version = u64::from_redis_value(fields.remove("ver")?).ok()?;
        Some(Module { name, version })
    };
    Ok(listed.into_iter().filter_map(module).collect())
}
