//! Queries a server through the CLI client in its image, with the logins and TLS files that a sidecar would find.

use std::{collections::BTreeMap, ffi::OsString, path::Path};

use segue_config::Credentials;
use segue_family_redis::info::Info;
use segue_ops::Error;

use super::{Kubectl, in_pod::State};
use crate::{Given, ServerCommand, inject::Summary};

/// The password comes from stdin, because the API server logs the arguments.
const INFO_SCRIPT: &str = r#"password=$(cat)
if [ -n "$password" ]; then export REDISCLI_AUTH="$password"; else unset REDISCLI_AUTH; fi
exec "$(command -v valkey-cli || echo redis-cli)" "$@" info"#;

pub(super) fn query(kubectl: &Kubectl, name: &str, pod: &Summary) -> Result<State, Error> {
    let exec = |command: &[&str], input: &str| kubectl.exec(name, &pod.container, command, input);
    let variables = exec(&["cat", "/proc/self/environ"], "")?;
    let variables: BTreeMap<_, _> = variables.split('\0').filter_map(|entry| entry.split_once('=')).collect();
    // Kubernetes does this before it runs the command.
    let expand = |word: &String| {
        variables.iter().fold(word.clone(), |word, (name, value)| word.replace(&format!("$({name})"), value))
    };
    let words: Vec<OsString> = pod.command.iter().map(|word| expand(word).into()).collect();
    let read = |file: &Path| exec(&["cat", "--", &file.to_string_lossy()], "").ok();
    let address = format!("127.0.0.1:{}", pod.port).parse().ok();
    let access = ServerCommand::parse_at(&words, Path::new(""), Some(&read))
        .access(Given { address, remote: Some(&read), ..Given::default() }, &|name| {
            variables.get(name).filter(|value| !value.is_empty()).map(|value| (*value).to_owned())
        })?;

    let mut command = vec!["sh", "-c", INFO_SCRIPT, "sh", "-p", &pod.port];
    if let Some((files, _)) = &access.tls {
        let files = &files.client;
        let [certificate, key, ca] =
            [&files.certificate, &files.key, &files.ca].map(|file| file.to_str().unwrap_or_default());
        command.extend(["--tls", "--cert", certificate, "--key", key, "--cacert", ca]);
    }
    let attempt = |login: Option<&Credentials>| {
        let mut command = command.clone();
        command.extend(
            login.and_then(|login| login.username.as_deref()).into_iter().flat_map(|user| ["--user", user]),
        );
        let info = exec(&command, login.map_or("", |login| login.password.reveal()))?;
        let first_line = info.lines().next().unwrap_or("no answer").to_owned();
        State::of(&Info::from(info)).ok_or_else(|| Error::failed(first_line))
    };
    access.logins.iter().find_map(|login| attempt(Some(login)).ok()).map_or_else(|| attempt(None), Ok)
}
