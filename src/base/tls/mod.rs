//! TLS for links: terminated for dialers that use TLS, and originated towards servers that require it.
//!
//! | module | content |
//! |---|---|
//! | [`keys`] | loading of the certificate, key and CA files |
//! | [`client`] | the same for connections to external services such as etcd |
//! | [`validity`] | certificate validity periods |
//! | [`reloading`] | the active keys, reloaded when their files change |
//! | `ca_verifier` | certificate verification without a host name check |
//! | [`names`] | names in a certificate |
//! | [`handshake`] | handshakes with a timeout |
//! | [`stream`] | a plain or TLS connection |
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

/// Returns whether the first bytes from either side of a connection look like a TLS handshake or alert record.
#[must_use]
pub fn begins_tls(bytes: &[u8]) -> bool {
    matches!(bytes, [0x15 | 0x16] | [0x15 | 0x16, 0x03, ..])
}

#[cfg(test)]
pub mod fixtures;
#[cfg(test)]
mod tests;
