//! TLS on links: terminated for dialers that use it, originated to servers that do.
//!
//! | module | content |
//! |---|---|
//! | [`keys`] | certificate, key and CA, read from their files |
//! | [`client`] | the same for connections to a server that is not a server |
//! | [`validity`] | time range in which certificates are valid |
//! | [`reloading`] | the keys in use, replaced when their files change |
//! | `ca_verifier` | verification of a certificate without its host name |
//! | [`names`] | names in a certificate |
//! | [`handshake`] | handshakes with a time limit |
//! | [`stream`] | a connection, plain or TLS |
//! | [`error`] | errors, with their stable labels |

mod ca_verifier;
pub mod client;
pub mod error;
pub mod handshake;
pub mod keys;
pub mod names;
pub mod reloading;
pub mod stream;
pub mod validity;

pub use client::ClientFiles;
pub use error::TlsError;
pub use keys::{AuthClients, Files, Keys, KeysError, TlsOptions};
pub use reloading::ReloadingKeys;
pub use stream::{Duplex, Stream};
pub use validity::Validity;

#[doc(hidden)]
pub use crate::legacy::current;

/// Returns whether the first bytes from either end of a connection can be those of TLS: a handshake or an alert record.
#[must_use]
pub fn begins_tls(bytes: &[u8]) -> bool {
    matches!(bytes, [0x15 | 0x16] | [0x15 | 0x16, 0x03, ..])
}

#[cfg(test)]
pub mod fixtures;
#[cfg(test)]
mod tests;
