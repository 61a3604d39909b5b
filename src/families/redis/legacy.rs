//! Deprecated aliases, kept for compatibility with earlier versions of the Rust API.

use std::time::Duration;

use segue_store::driver::{ConnectOptions, ServerVersion};

use crate::connection::Connection;
pub use crate::connection::StoreError as Failed;

#[deprecated = "use `ConnectOptions`"]
pub type Way = ConnectOptions;
#[deprecated = "use `ServerVersion`"]
pub type Identity = ServerVersion;

#[derive(Debug, thiserror::Error)]
pub enum ProbeError {
    #[error("{0}: no answer within {1:?}")]
    TimedOut(String, Duration),
    #[error("{0}: {1}")]
    Failed(String, Failed),
    #[error("{0}: INFO has no version")]
    NoVersion(String),
}

#[deprecated = "use `RedisProbe`"]
pub async fn probe(way: &ConnectOptions) -> Result<ServerVersion, ProbeError> {
    let address = || way.address.to_string();
    let info = tokio::time::timeout(way.limit, async { Connection::open(way).await?.info().await }).await;
    let info = info.map_err(|_| ProbeError::TimedOut(address(), way.limit))?;
    info.map_err(|error| ProbeError::Failed(address(), error))?
        .version()
        .ok_or_else(|| ProbeError::NoVersion(address()))
}
