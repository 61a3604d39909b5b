//! `segue host` and `segue hook`: run upgrade steps on a host on behalf of the sidecar or a sample hook.

use std::{
    path::{Path, PathBuf},
    time::Duration,
};

use anyhow::{Context, Result};
use clap::Args;
use segue_base::{net::transparent, tls::Files};
use segue_config::{Config, Credentials, Intercept, KnownProtocol, Secret};
use segue_family_redis::node;
use segue_hosts::{helper::Reporter, root_hooks};
use segue_ops::init::{hooks::PASSWORD_FILE, set_up, tls};
use segue_store::driver::ConnectOptions;

use super::store_access;
use crate::cli::{ConfigArgs, Exit, Failure, print, sample};

/// Timeout for server replies in a hook.
const ANSWER_TIME_MAX: Duration = Duration::from_secs(30);

#[derive(Clone, Debug, Args)]
pub struct HookArgs {
    /// Name of the script without `.sh`, and its arguments.
    #[arg(required = true, trailing_var_arg = true, allow_hyphen_values = true)]
    pub words: Vec<String>,
}

/// Reads one request from stdin and writes the response to stdout.
///
/// # Errors
/// Never fails. Errors are reported in the response.
pub async fn run(args: &ConfigArgs, protocols: &[KnownProtocol<'_>]) -> Result<(), Failure> {
    let (reporter, request) = Reporter::accept();
    let task = async {
        let config = Config::load(&args.config, protocols)?;
        let options =
            store_access::directory(&config)?.context("the protocol is unknown")?.own_options().await?;
        // Interception redirects the connections of the server's user to the sidecar, which accepts them even if the server is down.
        let mark =
            config.intercept.as_ref().and_then(Intercept::own_mark).filter(|_| transparent::can_mark());
        node::run(&config, ConnectOptions { mark, ..options }, &request?, &reporter).await
    };
    reporter.finish(task.await);
    Ok(())
}

/// Runs a sample hook. `variable` looks up environment variables.
///
/// # Errors
/// Returns an error if the hook fails.
pub async fn hook(args: &HookArgs, variable: impl Fn(&str) -> Option<String>) -> Result<(), Failure> {
    let words: Vec<_> = args.words.iter().map(String::as_str).collect();
    let variable = |name: &str| variable(name).filter(|value| !value.is_empty());
    let connect = |address, beside: Option<&Path>| {
        let password_file = beside.map(|dir| dir.join(PASSWORD_FILE));
        let tls_dir = beside.filter(|dir| dir.join(tls::CA_FILE).exists());
        let password = password_file
            .and_then(|file| Secret::from_file(&file).ok())
            .or_else(|| variable("REDISCLI_AUTH").map(Secret::new));
        let credentials = password.map(|password| Credentials {
            username: variable("REDIS_USER"),
            password_file: PathBuf::new(),
            password,
        });
        let files = |dir: PathBuf| Files {
            certificate: dir.join(tls::CERTIFICATE_FILE),
            key: dir.join(tls::KEY_FILE),
            ca: dir.join(tls::CA_FILE),
        };
        let keys = tls_dir
            .map(Path::to_owned)
            .or_else(|| variable("REDIS_TLS").map(PathBuf::from))
            .map(|dir| tls::keys(&files(dir)));
        Ok(ConnectOptions {
            address,
            credentials,
            keys: keys.transpose()?,
            mark: None,
            limit: ANSWER_TIME_MAX,
            bytes_max: None,
        })
    };
    let has_succeeded = match *words {
        ["set-up", dir] => return print(&set_up::install(dir.as_ref(), sample::text).map_err(failed)?),
        ["set-up", dir, "remove"] => {
            return print(set_up::remove(set_up::instance_of(dir.as_ref())).map_err(failed)?);
        }
        ["run-as-root", outputs, hooks, "--in-unit", words] => {
            root_hooks::run_in_unit(outputs.as_ref(), hooks.as_ref(), words)
        }
        ["run-as-root", outputs, _, ref words @ ..] => root_hooks::start(outputs.as_ref(), &words.join(" ")),
        _ => node::scripts::run(&words, connect).await.map(|()| true),
    };
    // A root hook has explained its failure itself.
    if has_succeeded.map_err(failed)? {
        Ok(())
    } else {
        Err(Failure { exit: Exit::Failed, message: String::new() })
    }
}

fn failed(error: anyhow::Error) -> Failure {
    Failure::failed(format_args!("{error:#}"))
}
