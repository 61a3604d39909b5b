//! Commands that call a running sidecar's admin API.

pub mod audit;
pub mod losses;
pub(crate) mod overview;
pub mod status;
pub mod tap;
mod toggle_effect;
pub mod translate;
