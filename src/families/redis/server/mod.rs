//! Queries a running server, and interprets its replies. Nothing here changes the server.

pub(crate) mod acl;
pub(crate) mod describe;
pub(crate) mod effective;
pub(crate) mod origin;
pub(crate) mod permissions;
pub(crate) mod probe;
pub mod replay;
pub(crate) mod replica_login;
pub(crate) mod replicas;
pub mod rights;
pub(crate) mod write_refusal;
