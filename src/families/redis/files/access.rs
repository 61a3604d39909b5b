//! The logins and TLS files in a server's settings. Callers supply the lookup, because the settings may come from a config file,
//! a command line or the running server.

use std::{
    fs,
    path::{Path, PathBuf},
};

use segue_base::tls::{AuthClients, Files};
use segue_config::{Credentials, Secret};
use x509_parser::{extensions::ExtendedKeyUsage, pem::Pem};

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

    /// Chooses the files for a sidecar, which has one certificate for both directions. Applications may check its name, so a
    /// sidecar that `faces_applications` needs the server's.
    ///
    /// # Errors
    /// Returns the reason that no certificate will do.
    pub fn for_sidecar(self, auth_clients: AuthClients, faces_applications: bool) -> Result<Files, String> {
        let Self { server, client } = self;
        if client == server
            || auth_clients == AuthClients::No
            || allows(&server.certificate, |usage| usage.client_auth)
        {
            return Ok(server);
        }
        if !faces_applications && allows(&client.certificate, |usage| usage.server_auth) {
            return Ok(client);
        }
        Err(format!(
            "the sidecar needs one certificate for both directions, but {} is only for servers: reissue it with clientAuth too",
            server.certificate.display()
        ))
    }
}

/// Returns false only if the certificate's extended key usage excludes the purpose. An unreadable file is reported when it is loaded.
fn allows(certificate: &Path, purpose: fn(&ExtendedKeyUsage<'_>) -> bool) -> bool {
    let stated = || {
        let text = fs::read(certificate).ok()?;
        let pem =
            Pem::iter_from_buffer(&text).map_while(Result::ok).find(|pem| pem.label == "CERTIFICATE")?;
        Some(purpose(pem.parse_x509().ok()?.extended_key_usage().ok()??.value))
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
        let choice = |server: &Certificate, auth_clients, faces_applications| {
            let files = TlsFiles::of(|name| {
                let own = if name.starts_with("tls-client-") { &other } else { server };
                Some(if name.ends_with("key-file") { own.key.clone() } else { own.certificate.clone() })
            });
            files.unwrap().for_sidecar(auth_clients, faces_applications).ok().map(|files| files.key)
        };
        assert_eq!(choice(&both, AuthClients::Yes, false), Some(both.key.clone()));
        assert_eq!(choice(&limited, AuthClients::No, false), Some(limited.key.clone()));
        assert_eq!(choice(&limited, AuthClients::Optional, false), Some(other.key.clone()));
        assert_eq!(choice(&limited, AuthClients::Yes, true), None);
    }
}
