//! Sees a server from its applications' side. `census` counts them, and `writer` acts as one, with the writes of `counter`.

pub mod census;
mod counter;
mod writer;

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use async_trait::async_trait;
use segue_base::tls::{AuthClients, Files};
use segue_config::StoreAddress;
use segue_store::{
    cause::DriverError,
    clients::{Census, Clients, Endpoint, Listeners, Writer},
    upkeep::Settings,
};

use crate::{
    RedisDriver,
    connection::{connect, not_yet, pool},
    files::{access::TlsFiles, path_of},
    server::effective::current_settings,
};
pub use writer::PROBE_NAME;

#[async_trait]
impl Clients for RedisDriver {
    async fn listeners(&self, server: &StoreAddress) -> Result<Listeners, DriverError> {
        let options = self.directory.connect_options(server).await;
        let mut connection = connect(&options).await?;
        let mut found = listeners(&current_settings(&mut connection).await.map_err(not_yet(&options))?);
        let known = if options.keys.is_some() { &mut found.tls_port } else { &mut found.plain_port };
        known.get_or_insert(server.port());
        Ok(found)
    }

    async fn census(&self, server: &StoreAddress, samples: u32) -> Result<Census, DriverError> {
        let options = self.directory.connect_options(server).await;
        let is_local = self.directory.own_options().await.is_ok_and(|own| own.address == *server);
        census::take(&mut connect(&options).await?, samples, is_local).await.map_err(not_yet(&options))
    }

    async fn own_process_id(&self) -> Option<u64> {
        Some(pool::info(&self.directory.own_options().await.ok()?, "server").await.ok()?.number("process_id"))
    }

    async fn try_login(&self, endpoint: &Endpoint) -> Result<(), DriverError> {
        writer::enter(&self.directory, endpoint).await.map(drop)
    }

    fn writer(&self, detects_losses: bool) -> Box<dyn Writer + '_> {
        Box::new(writer::Probe::new(&self.directory, detects_losses))
    }
}

fn listeners(settings: &Settings) -> Listeners {
    let text = |name: &str| {
        settings.get(name).and_then(|value| str::from_utf8(value).ok()).filter(|value| !value.is_empty())
    };
    let port = |name| text(name)?.parse().ok().filter(|port| *port != 0);
    let address = |word: &str| match word.trim_start_matches('-') {
        "*" => Some(IpAddr::from(Ipv4Addr::UNSPECIFIED)),
        "::*" => Some(Ipv6Addr::UNSPECIFIED.into()),
        "localhost" => Some(Ipv4Addr::LOCALHOST.into()),
        other => other.parse().ok(),
    };
    Listeners {
        addresses: text("bind").unwrap_or("* ::*").split_whitespace().filter_map(address).collect(),
        plain_port: port("port"),
        tls_port: port("tls-port"),
        tls_files: tls_files(settings),
        auth_clients: text("tls-auth-clients").and_then(AuthClients::named),
        logs_in_by_certificate: text("tls-auth-clients-user").is_some_and(|field| field != "off"),
        socket: path(settings, "unixsocket"),
    }
}

pub fn tls_files(settings: &Settings) -> Option<Files> {
    TlsFiles::of(|name| path(settings, name)).ok().map(|files| files.server)
}

fn path(settings: &Settings, name: &str) -> Option<std::path::PathBuf> {
    let file = settings.get(name).filter(|file| !file.is_empty())?;
    Some(path_of(settings.get("dir")?).join(path_of(file)))
}
