//! The `[tls]` table. Its files are loaded during config validation.

use std::{path::Path, time::SystemTime};

use segue_base::tls::{AuthClients, Files, Keys, KeysError, TlsOptions, keys::with_client_files};

use super::{
    document::{Located, Section},
    problem::Problems,
};

pub(super) struct RawTls {
    certificate_file: Option<Located<String>>,
    key_file: Option<Located<String>>,
    ca_file: Option<Located<String>>,
    /// Another certificate and key for outgoing connections.
    client_files: Option<(Located<String>, Located<String>)>,
    auth_clients: AuthClients,
    verify_name: Option<Located<bool>>,
}

pub(super) fn read(mut section: Section<'_>, problems: &mut Problems) -> RawTls {
    let files = read_files(&mut section, AuthClients::Yes, problems);
    let auth_clients = section.text("auth_clients", AUTH_CLIENTS_EXPECTED, auth_clients, problems);
    let raw = RawTls {
        auth_clients: auth_clients.map_or(AuthClients::Yes, |auth_clients| auth_clients.value),
        verify_name: section.flag("verify_name", problems),
        client_files: read_client_files(&mut section, problems),
        ..files
    };
    section.finish(problems);
    raw
}

/// Reads a table's optional certificate, key and CA settings. If any of the three is set, all are required.
pub(super) fn read_optional_files(
    section: &mut Section<'_>,
    auth_clients: AuthClients,
    problems: &mut Problems,
) -> Option<RawTls> {
    let keys = ["certificate_file", "key_file", "ca_file"];
    if keys.iter().any(|key| section.has(key)) {
        return Some(read_files(section, auth_clients, problems));
    }
    section.allow(&keys);
    None
}

fn read_client_files(
    section: &mut Section<'_>,
    problems: &mut Problems,
) -> Option<(Located<String>, Located<String>)> {
    let keys = ["client_certificate_file", "client_key_file"];
    if !keys.iter().any(|key| section.has(key)) {
        section.allow(&keys);
        return None;
    }
    let [certificate, key] = keys.map(|key| read_path(section, key, problems));
    certificate.zip(key)
}

fn read_path(
    section: &mut Section<'_>,
    key: &'static str,
    problems: &mut Problems,
) -> Option<Located<String>> {
    section.required_text(key, "the path of a file in PEM", super::value::non_empty, problems)
}

fn read_files(section: &mut Section<'_>, auth_clients: AuthClients, problems: &mut Problems) -> RawTls {
    let [certificate_file, key_file, ca_file] =
        ["certificate_file", "key_file", "ca_file"].map(|key| read_path(section, key, problems));
    RawTls { certificate_file, key_file, ca_file, client_files: None, auth_clients, verify_name: None }
}

pub(super) fn check(raw: RawTls, directory: &Path, problems: &mut Problems) -> Option<Keys> {
    let certificate = raw.certificate_file?;
    let key = raw.key_file?;
    let ca = raw.ca_file?;
    let files = |certificate: &Located<String>, key: &Located<String>| Files {
        certificate: directory.join(&certificate.value),
        key: directory.join(&key.value),
        ca: directory.join(&ca.value),
    };
    let options = TlsOptions {
        files: files(&certificate, &key),
        auth_clients: raw.auth_clients,
        verify_name: raw.verify_name.is_some_and(|verify_name| verify_name.value),
    };
    let mut keys = usable(Keys::read(options), [&certificate, &key, &ca], problems)?;
    if let Some((certificate, key)) = &raw.client_files {
        keys = usable(with_client_files(keys, files(certificate, key)), [certificate, key, &ca], problems)?;
    }
    for (name, validity) in keys.validities() {
        if let Some(fault) = validity.fault(SystemTime::now()) {
            let at = match (name, &raw.client_files) {
                ("ca_file", _) => &ca,
                ("client_certificate_file", Some((of_client, _))) => of_client,
                _ => &certificate,
            };
            at.warning(problems, format!("{fault}; other TLS endpoints will refuse it: renew it"));
        }
    }
    Some(keys)
}

/// Reports an unusable file at its key.
fn usable(
    read: Result<Keys, KeysError>,
    [certificate, key, ca]: [&Located<String>; 3],
    problems: &mut Problems,
) -> Option<Keys> {
    let (at, file, reason) = match read {
        Ok(keys) => return Some(keys),
        Err(KeysError::Certificate(file, reason)) => (certificate, file, reason),
        Err(KeysError::Key(file, reason)) => (key, file, reason),
        Err(KeysError::Ca(file, reason)) => (ca, file, reason),
    };
    at.problem(problems, format!("cannot use {}: {reason}", file.display()));
    None
}

/// Returns whether an endpoint uses TLS. Its `tls` key defaults to true if the config has a `[tls]` table.
pub(super) fn uses_tls(raw: Option<Located<bool>>, has_tls: bool, problems: &mut Problems) -> bool {
    if let Some(at) = raw.as_ref().filter(|at| at.value && !has_tls) {
        at.problem(problems, "there is no table [tls]; add it, with certificate_file, key_file and ca_file");
    }
    raw.map_or(has_tls, |at| at.value)
}

const AUTH_CLIENTS_EXPECTED: &str = "\"yes\", \"no\" or \"optional\"";

fn auth_clients(text: &str) -> Result<AuthClients, String> {
    AuthClients::named(text).ok_or_else(|| format!("expected {AUTH_CLIENTS_EXPECTED}"))
}
