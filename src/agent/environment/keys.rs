//! Obtains the local server's TLS files, with which the sidecar can stand in for it.

use std::{fs, path::Path, sync::Arc};

use segue_base::{
    atomic_file,
    tls::{Files, Keys, TlsOptions, keys::reread},
};
use segue_config::Config;
use segue_hosts::helper::{Event, Request, Task};
use segue_store::clients::{Clients, Listeners};

/// Reads the server's files. If the sidecar may not, it has the host copy them to `directory`, or else uses those of `[tls]`.
pub async fn of_server(config: &Config, listeners: &Listeners, directory: &Path) -> Option<Keys> {
    let configured = config.tls.as_ref().map(Keys::options);
    let auth_clients =
        listeners.auth_clients.or(configured.map(|options| options.auth_clients)).unwrap_or_default();
    let read = |files: Files| Keys::read(TlsOptions { files, auth_clients, verify_name: false }).ok();
    match listeners.tls_files.clone().and_then(read) {
        Some(keys) => Some(keys),
        None => copy(config, directory).await.and_then(read).or_else(|| read(configured?.files.clone())),
    }
}

pub async fn of_client(config: &Config, clients: &dyn Clients) -> Option<Arc<Keys>> {
    if let Some(configured) = &config.tls {
        return reread(configured, false).ok().map(Arc::new);
    }
    let listeners = clients.listeners(config.node.store.as_ref()?).await.ok()?;
    of_server(config, &listeners, tempfile::tempdir().ok()?.path()).await.map(Arc::new)
}

async fn copy(config: &Config, directory: &Path) -> Option<Files> {
    let mut texts = None;
    let receive = |event| {
        if let Event::Keys(found) = event {
            texts = Some(found);
        }
    };
    Request::outside_upgrade(Task::ShareKeys, None)
        .send(config.upgrade.as_ref()?.host.as_ref()?, receive)
        .await
        .ok()?;
    fs::create_dir_all(directory).ok()?;
    let files = ["server.crt", "server.key", "ca.crt"].map(|name| directory.join(name));
    for (file, text) in files.iter().zip(texts?) {
        atomic_file::write(directory, file, text.as_bytes()).ok()?;
    }
    let [certificate, key, ca] = files;
    Some(Files { certificate, key, ca })
}
