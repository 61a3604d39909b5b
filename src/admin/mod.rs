//! The admin API and the metrics endpoint, served over HTTP/1 on two separate listeners.
//!
//! | listener | routes |
//! |---|---|
//! | admin | `GET /`, the status page, and its assets under `/page/` |
//! | | `GET /v1/status`, `GET /v1/losses`, `GET /v1/audit`, `GET` and `PUT /v1/translation`, `/livez`, `/readyz` |
//! | | `GET /v1/tap`, a stream of newline-delimited JSON |
//! | | `PUT /v1/translation/all`, `PUT /v1/config/reload` |
//! | | `GET /v1/upgrade`, `GET /v1/upgrade/report`, `POST /v1/upgrade/{plan,start,pause,resume,abort,rollback,finalize,forget,hand-over,waive}` |
//! | | [`CHALLENGE_PATH`](segue_ops::token::CHALLENGE_PATH), at which the sidecar proves that it knows the token |
//! | metrics | `GET /metrics`, `/livez`, `/readyz` |
//!
//! Responses are JSON, and errors have the form `{"error": "…"}`. The exceptions are the status page's assets and `/metrics`,
//! which uses the Prometheus text format.
//!
//! | module | purpose |
//! |---|---|
//! | `access` | authorization for changes and for access to user data |
//! | `advice` | remedies for refused links and for losses |
//! | `backend` | [`AdminBackend`], the API's interface to the sidecar |
//! | `browser` | protection against cross-site requests |
//! | `gateway` | the local proxy behind `segue ui` |
//! | `hidden_keys` | redaction of key names from responses |
//! | `http` | responses, errors and request bodies |
//! | `page` | the status page |
//! | `tap` | live stream of the translations made on links |
//! | `translation` | changes to the translation settings |
//! | `upgrade` | `/v1/upgrade` and `PUT /v1/translation/all` |
//! | `routes` | request routing |
//! | `server` | the accept loop, connection limits and timeouts |
//!
//! This module never blocks a link: it reads snapshots and sends commands through [`AdminBackend`].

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
#[cfg(test)]
pub(crate) use routes::advertised;
pub use server::{CONNECTION_TIME_MAX, CONNECTIONS_MAX, HEADER_TIME_MAX, Listener, serve};

#[doc(hidden)]
pub use crate::legacy::admin::*;

#[cfg(test)]
mod metrics_tests;
#[cfg(test)]
pub(crate) mod tests;
#[cfg(test)]
pub(crate) mod upgrade_tests;
