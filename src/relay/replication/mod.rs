//! Rules for the links between a replica and its master, beyond their translation.

pub(crate) mod followed;
pub(crate) mod pairing;
pub(crate) mod refusals;
pub(crate) mod role_order;
pub(crate) mod step_aside;
pub mod unfit_master;
pub(crate) mod without_login;
