//! Requests to a sidecar's admin API, for commands that fail with an exit code.

use hyper::Method;
use segue_ops::client::request;
pub use segue_ops::client::{AdminAddress, Sidecar, lines};
use serde_json::Value;

use super::Failure;

pub(super) async fn get(admin: &Sidecar, path: &str) -> Result<Value, Failure> {
    Ok(segue_ops::client::get(admin, path).await?)
}

pub(super) async fn put(admin: &Sidecar, path: &str, body: Vec<u8>) -> Result<Value, Failure> {
    Ok(request(admin, Method::PUT, path, body).await?)
}

pub(super) async fn post(admin: &Sidecar, path: &str, body: Vec<u8>) -> Result<Value, Failure> {
    Ok(request(admin, Method::POST, path, body).await?)
}
