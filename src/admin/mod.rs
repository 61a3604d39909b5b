//! The admin API and the metrics endpoint: HTTP/1 on two separate listeners.
//!
//! | listener | routes |
//! |---|---|
//! | admin | `GET /`, the status page, and its files below `/page/` |
//! | | `GET /v1/status`, `GET /v1/losses`, `GET` and `PUT /v1/translation`, `/livez`, `/readyz` |
//! | | `GET /v1/tap`, lines of JSON without an end |
//! | | `PUT /v1/translation/all`, `PUT /v1/config/reload` |
//! | | `GET /v1/upgrade`, `GET /v1/upgrade/report`, `POST /v1/upgrade/{plan,start,pause,resume,abort,rollback,finalize}` |
//! | metrics | `GET /metrics`, `/livez`, `/readyz` |
//!
//! Responses are JSON, and errors are `{"error": "…"}`. Only the files of the page have types of their own, and `/metrics`
//! has the Prometheus text format.
//!
//! | module | holds |
//! |---|---|
//! | `access` | decides who may change something or see users' data |
//! | `advice` | remedies for refused links and for losses |
//! | `backend` | [`AdminBackend`]: the sidecar, as the API uses it |
//! | `browser` | refuses what a foreign web page sends |
//! | `gateway` | the local end of `segue ui` |
//! | `hidden_keys` | takes the names of keys out of responses |
//! | `http` | responses, errors and request bodies |
//! | `page` | the status page |
//! | `tap` | shows what is translated on live links |
//! | `translation` | changes of the translation |
//! | `upgrade` | `/v1/upgrade` and `PUT /v1/translation/all` |
//! | `routes` | finds the handler of a request |
//! | `server` | accepts connections, and limits their number and time |
//!
//! Links never wait for this module: it reads snapshots, and sends commands through [`AdminBackend`].

mod access;
pub(crate) mod advice;
mod audit;
mod backend;
mod browser;
pub(crate) mod gateway;
mod hidden_keys;
mod http;
mod page;
mod remarks;
mod routes;
mod server;
mod tap;
mod translation;
mod upgrade;

pub use backend::{AdminBackend, ChangeRefused, ChangeRefusedKind, UpgradeUnavailable};
pub use http::BODY_BYTES_MAX;
pub use routes::Routes;
pub use server::{CONNECTION_TIME_MAX, CONNECTIONS_MAX, HEADER_TIME_MAX, Listener, serve};

#[doc(hidden)]
pub use crate::legacy::admin::*;

#[cfg(test)]
mod metrics_tests;
#[cfg(test)]
pub(crate) mod tests;
#[cfg(test)]
pub(crate) mod upgrade_tests;
