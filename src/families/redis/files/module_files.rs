//! Finds the versions of a stopped server's modules, which determine the encodings that it can read.
//!
//! A module reveals its version only when it is loaded, so each one is loaded into a temporary server without data or a port.

use std::{
    collections::BTreeMap,
    env,
    fs::{self, Permissions},
    os::unix::fs::PermissionsExt,
    path::{Path, PathBuf},
    process::Stdio,
    sync::{Arc, OnceLock},
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, bail};
use redis::{Client, ConnectionAddr, FromRedisValue, Value};
use segue_core::Module;
use segue_redis::{rdb::is_bundled, widespread_types};

use super::{join, modules};
use crate::node::{Build, Started};

const ANSWER_TIME_MAX: Duration = Duration::from_secs(10);
const POLL_PERIOD: Duration = Duration::from_millis(2);
const SOCKET: &str = "socket";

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

fn load(server: &Build, module: &Path) -> Result<Module> {
    // Unlike /tmp, /dev/shm is writable in a read-only container.
    let create = |parent: &Path| {
        tempfile::Builder::new().permissions(Permissions::from_mode(0o700)).tempdir_in(parent)
    };
    let dir = create(&env::temp_dir()).or_else(|_| create("/dev/shm".as_ref()))?;
    let module = std::path::absolute(module)?;
    let directive = join(&[b"loadmodule".as_slice(), module.as_os_str().as_encoded_bytes()]);
    let options = format!("port 0\nunixsocket {SOCKET}\nsave \"\"\n");
    fs::write(dir.path().join("conf"), [options.into_bytes(), directive].concat())?;

    let mut command = server.command();
    command.arg("conf").current_dir(dir.path());
    let mut started =
        Started(command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null()).spawn()?);
    let client = Client::open(ConnectionAddr::Unix(dir.path().join(SOCKET)))?;
    let deadline = Instant::now() + ANSWER_TIME_MAX;
    while started.0.try_wait()?.is_none() && Instant::now() < deadline {
        if let Ok(listed) = list_modules(&client) {
            return listed.into_iter().find(|own| !is_bundled(&own.name)).context("no module is listed");
        }
        thread::sleep(POLL_PERIOD);
    }
    bail!("{} doesn't start with {}", server.name(), module.display())
}

fn list_modules(client: &Client) -> Result<Vec<Module>> {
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
