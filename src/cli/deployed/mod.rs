//! Commands on the operator's machine, for a cluster that was deployed from it.

pub(crate) mod connection;
pub mod deploy;
pub(crate) mod forget;
pub(crate) mod host_names;
pub(crate) mod on_hosts;
pub(crate) mod routing;
pub(crate) mod saved_report;
pub(crate) mod scrape_config;
pub(crate) mod successor;
pub(crate) mod target;
pub(crate) mod ui;
