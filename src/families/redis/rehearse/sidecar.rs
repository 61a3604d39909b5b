//! The rehearsal's sidecar: a regular `segue run` process with one link, to the server that the scratch server replicates from.

use std::{
    net::{Ipv4Addr, SocketAddr},
    path::Path,
    time::Duration,
};

use segue_api::{LossesStatus, Status};
use segue_base::{atomic_file, poll::Poller};
use segue_config::{Config, Credentials, ReleaseSetting, StoreAddress, admin::TOKEN_FILE};
use segue_ops::{
    Error,
    client::{self, AdminAddress, typed},
    token,
};
use serde_json::{Value, json};

use super::{options::RehearseOptions, sandbox::RehearsalSandbox, scratch::Scratch};

const START_TIME_MAX: Duration = Duration::from_secs(60);
const POLL_PERIOD: Duration = Duration::from_millis(100);

pub struct Sidecar {
    admin: client::Sidecar,
    /// The address that the scratch server replicates from.
    pub link: StoreAddress,
}

/// Starts the rehearsal's sidecar and waits until it is ready.
///
/// # Errors
/// Fails if the sidecar doesn't start.
pub async fn start(
    options: &RehearseOptions,
    config: &Config,
    reference: Option<&Scratch>,
    scratch: &Scratch,
    [link, admin]: [u16; 2],
    sandbox: &mut RehearsalSandbox,
) -> Result<Sidecar, Error> {
    let file = sandbox.directory().join("segue.toml");
    let [link, admin] = [link, admin].map(|port| SocketAddr::from((Ipv4Addr::LOCALHOST, port)));
    let text = toml::to_string(&settings(options, config, reference, scratch, link, admin))
        .map_err(Error::failed)?;
    std::fs::write(&file, text).map_err(Error::cannot("write", &file))?;
    // The copy of the data passes through this sidecar.
    let token = token::generate().map_err(Error::failed)?;
    let token_file = sandbox.directory().join(TOKEN_FILE);
    atomic_file::write(sandbox.directory(), &token_file, token.reveal().as_bytes())
        .map_err(Error::cannot("write", &token_file))?;
    let arguments = ["run", "--config", &file.display().to_string()].map(str::to_owned);
    sandbox.start("the sidecar of the rehearsal", &options.program, &arguments, None, None)?;
    let admin = client::Sidecar::at(AdminAddress::Tcp(admin.into()), Some(token));
    let poller = Poller::new(START_TIME_MAX, POLL_PERIOD);
    while client::get(&admin, "/readyz").await.is_err() {
        sandbox.check()?;
        if !poller.again().await {
            let waited = humantime::format_duration(START_TIME_MAX);
            return Err(sandbox.failure(&format!("the sidecar of the rehearsal is not ready after {waited}")));
        }
    }
    Ok(Sidecar { admin, link: link.into() })
}

impl Sidecar {
    pub async fn status(&self) -> Result<Status, Error> {
        typed(client::get(&self.admin, "/v1/status").await?)
    }

    pub async fn losses(&self) -> Result<LossesStatus, Error> {
        typed(client::get(&self.admin, "/v1/losses").await?)
    }
}

/// Builds the config of the rehearsal's sidecar. Its upstream is the reference server if there is one, and otherwise the live
/// server, with the connection settings from the node's own config.
fn settings(
    options: &RehearseOptions,
    config: &Config,
    reference: Option<&Scratch>,
    scratch: &Scratch,
    link: SocketAddr,
    admin: SocketAddr,
) -> Value {
    let node = &config.node;
    let limits = &config.limits;
    let mut settings = json!({
        "node": { "id": "live", "protocol": node.protocol },
        "peer": [{ "id": "scratch", "store": scratch.options.address.to_string(), "tls": false }],
        "link": [{ "listen": link, "to": "store", "peer": "scratch", "tls": false }],
        "translation": { "mode": options.to.to_string(), "loss": "degrade" },
        "admin": { "listen": admin, "token_file": TOKEN_FILE, "hide_keys": true },
        "metrics": { "listen": "127.0.0.1:0" },
        "limits": {
            "held_bytes_max": limits.session.held_bytes_max,
            "held_bytes_total_max": limits.held_bytes_total_max,
            "dial_timeout_ms": ms(limits.dial_timeout),
            "probe_timeout_ms": ms(limits.probe_timeout),
            "tls_handshake_timeout_ms": ms(limits.tls_handshake_timeout),
        },
    });
    add_login(&mut settings["peer"][0], scratch.options.credentials.as_ref());
    if let Some(reference) = reference {
        settings["node"]["store"] = json!(reference.options.address.to_string());
        add_login(&mut settings["node"], reference.options.credentials.as_ref());
        return settings;
    }
    settings["node"]["tls"] = json!(node.tls);
    if let Some(store) = &node.store {
        settings["node"]["store"] = json!(store.to_string());
    }
    if let ReleaseSetting::Fixed(release) = &node.release {
        settings["node"]["release"] = json!(release.to_string());
    }
    add_login(&mut settings["node"], node.credentials.as_ref());
    if let Some(keys) = &config.tls {
        let (options, of_client) = (keys.options(), segue_base::tls::keys::client_files(keys));
        settings["tls"] = json!({
            "certificate_file": path(&options.files.certificate),
            "key_file": path(&options.files.key),
            "client_certificate_file": path(&of_client.certificate),
            "client_key_file": path(&of_client.key),
            "ca_file": path(&options.files.ca),
            "verify_name": options.verify_name,
        });
    }
    settings
}

fn add_login(store: &mut Value, login: Option<&Credentials>) {
    let Some(login) = login else { return };
    store["password_file"] = path(&login.password_file);
    if let Some(username) = &login.username {
        store["username"] = json!(username);
    }
}

/// Returns `path` as an absolute path, so that it doesn't depend on where the config file is written.
fn path(path: &Path) -> Value {
    json!(std::path::absolute(path).unwrap_or_else(|_| path.to_owned()).display().to_string())
}

pub(super) fn ms(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}
