//! The logins and TLS files in a server's settings. Callers supply the lookup, because the settings may come from a config file,
//! a command line or the running server.

use std::{
    fs,
    path::{Path, PathBuf},
};

use segue_base::tls::{AuthClients, Files};
use segue_config::{Credentials, Secret};
use x509_parser::pem::Pem;

#[must_use]
pub fn login(username: Option<String>, password: Secret) -> Credentials {
    Credentials { username, password_file: PathBuf::new(), password }
}

/// Returns the password of the server's default user.
pub fn own_password(setting: impl Fn(&str) -> Option<String>) -> Option<Secret> {
    setting("requirepass").map(Secret::new)
}

/// Returns the server's login for its master. The servers of a set have the same users, so it usually works on all of them.
pub fn master_login(setting: impl Fn(&str) -> Option<String>) -> Option<Credentials> {
    Some(login(setting("masteruser"), Secret::new(setting("masterauth")?)))
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TlsFiles {
    /// What the server presents to its clients.
    pub server: Files,
    /// What it presents to other servers.
    pub client: Files,
}

impl TlsFiles {
    /// # Errors
    /// Returns the name of a required setting that is missing.
    pub fn of(path: impl Fn(&str) -> Option<PathBuf>) -> Result<Self, &'static str> {
        let required = |name| path(name).ok_or(name);
        let server = Files {
            certificate: required("tls-cert-file")?,
            key: required("tls-key-file")?,
            ca: required("tls-ca-cert-file")?,
        };
        let client = match path("tls-client-cert-file").zip(path("tls-client-key-file")) {
            Some((certificate, key)) => Files { certificate, key, ca: server.ca.clone() },
            None => server.clone(),
        };
        Ok(Self { server, client })
    }

    /// Returns whether a sidecar needs the client's certificate beside the server's, because servers wouldn't accept that from it.
    #[must_use]
    pub fn needs_both(&self, auth_clients: AuthClients) -> bool {
        self.client != self.server
            && auth_clients != AuthClients::No
            && !is_for_clients(&self.server.certificate)
    }
}

/// Returns false only if the certificate's extended key usage excludes clients. An unreadable file is reported when it is loaded.
fn is_for_clients(certificate: &Path) -> bool {
    let stated = || {
        let text = fs::read(certificate).ok()?;
        let pem =
            Pem::iter_from_buffer(&text).map_while(Result::ok).find(|pem| pem.label == "CERTIFICATE")?;
        Some(pem.parse_x509().ok()?.extended_key_usage().ok()??.value.client_auth)
    };
    stated().unwrap_or(true)
}

#[cfg(test)]
mod tests {
    use segue_lab::test_ca::{Certificate, TestCa};

    use super::*;

    #[test]
    fn a_sidecar_gets_a_certificate_that_servers_accept_from_it() {
        let ca = TestCa::new("ca").unwrap();
        let (both, other) = (ca.issue("both").unwrap(), ca.issue("other").unwrap());
        let limited = ca.issue_for_servers("limited").unwrap();
        let needs_both = |server: &Certificate, auth_clients| {
            let files = TlsFiles::of(|name| {
                let own = if name.starts_with("tls-client-") { &other } else { server };
                Some(if name.ends_with("key-file") { own.key.clone() } else { own.certificate.clone() })
            });
            files.unwrap().needs_both(auth_clients)
        };
        assert!(!needs_both(&both, AuthClients::Yes) && !needs_both(&limited, AuthClients::No));
        assert!(needs_both(&limited, AuthClients::Optional) && needs_both(&limited, AuthClients::Yes));
    }
}
