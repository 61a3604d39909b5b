//! Moves the bytes of an established link, through its session or past it.

pub(crate) mod copy;
pub(crate) mod copy_tls;
pub(crate) mod pump;
pub(crate) mod session_host;
pub mod stream_state;
