//! Finds out how a container's start script invokes the server, by running it with a recorder in place of the server's binary.
//!
//! This happens in a helper that is then discarded, whose volumes are read-only, and that has no network.

use std::{
    collections::BTreeSet,
    env,
    ffi::OsString,
    fs::{self, File, Permissions},
    os::unix::{ffi::OsStringExt, fs::PermissionsExt},
    path::{Path, PathBuf},
    process::{Command, Stdio},
    time::Duration,
};

use anyhow::{Context, Result, bail, ensure};
use segue_base::poll::Poller;
use segue_container::{PROGRAMS, ServerCommand, prepare::stand_in::is_server};
use segue_hosts::{account::Account, command::tail, process::Process};
use segue_ops::deploy::quote;

use super::{Container, HostLink, Invocation};
use crate::subject::files_of;

/// The directory in which the recorder leaves its process ID, working directory and command line.
const RECORDS: &str = "/.segue-probe";
/// How long the script may take to reach the server. One that waits for another host never does.
const SCRIPT_TIME_MAX: Duration = Duration::from_secs(20);
const POLL_PERIOD: Duration = Duration::from_millis(10);

pub(super) fn run(container: &Container) -> Result<Invocation> {
    let (user, group) = match container.config.user.split_once(':') {
        Some((user, group)) => (user, Some(group)),
        None => (&*container.config.user, None),
    };
    let further = container.host_config.group_add.iter().map(String::as_str);
    let stated = Invocation {
        words: container.words().into_iter().map(OsString::from).collect(),
        working_dir: Path::new("/").join(&container.config.working_dir),
        account: Account::of_service(if user.is_empty() { "0" } else { user }, group, further, |_| 0)?,
        generated: Vec::new(),
        unobserved: None,
    };
    if stated.words.first().is_some_and(|program| is_server(program)) {
        return Ok(stated);
    }
    Ok(observe(container, &stated)
        .unwrap_or_else(|why| Invocation { unobserved: Some(format!("{why:#}")), ..stated }))
}

fn observe(container: &Container, stated: &Invocation) -> Result<Invocation> {
    let (program, arguments) = stated.words.split_first().context("it has no start script")?;
    install_recorders(&stated.words).context("its server's binary can't be replaced for a test")?;
    let records = Path::new(RECORDS);
    let mut script = Command::new(program);
    script.args(arguments).current_dir(&stated.working_dir);
    script.envs(container.config.env.iter().filter_map(|variable| variable.split_once('=')));
    script.stdin(Stdio::null()).stdout(Stdio::null()).stderr(File::create(records.join("errors"))?);
    // The script ends with this helper.
    let mut script = stated.account.run(|| script.spawn().context("its start script can't be run"))?;
    let poller = Poller::new(SCRIPT_TIME_MAX, POLL_PERIOD);
    while !records.join("done").exists() {
        if script.try_wait()?.is_some_and(|status| !status.success()) {
            let errors = tail(&fs::read_to_string(records.join("errors")).unwrap_or_default());
            bail!("its start script fails on read-only volumes without a network ({errors})");
        }
        ensure!(
            poller.again_blocking(),
            "its start script has not reached the server within {SCRIPT_TIME_MAX:?}"
        );
    }

    let record = fs::read(records.join("call"))?;
    let fields = record.strip_suffix(b"\0").unwrap_or_default().split(|byte| *byte == 0);
    let mut fields = fields.map(|field| OsString::from_vec(field.to_vec()));
    let process = fields.next().and_then(|pid| Process::of(pid.to_str()?.parse().ok()?));
    let account = process.context("its start script has ended the server")?.account()?;
    let working_dir = PathBuf::from(fields.next().unwrap_or_default());
    let words: Vec<_> = fields.collect();
    let generated = generated_files(&words, &working_dir, &HostLink::of(container));
    Ok(Invocation { words, working_dir, account, generated, unobserved: None })
}

/// Replaces each server binary with a script that records its call, and then stops itself, so that its caller can't go on.
fn install_recorders(words: &[OsString]) -> Result<()> {
    let search_path = env::var_os("PATH").unwrap_or_default();
    let in_path = env::split_paths(&search_path).flat_map(|dir| PROGRAMS.map(|name| dir.join(name)));
    let mentioned = words.iter().filter_map(|word| word.to_str()).flat_map(str::split_whitespace);
    let mentioned =
        mentioned.filter(|word| word.starts_with('/') && is_server(word.as_ref())).map(PathBuf::from);
    let binaries: BTreeSet<_> =
        in_path.chain(mentioned).filter_map(|path| path.canonicalize().ok()).collect();
    ensure!(!binaries.is_empty(), "there is none in PATH");
    fs::create_dir(RECORDS)?;
    fs::set_permissions(RECORDS, Permissions::from_mode(0o777))?;
    for binary in binaries {
        let real = format!("{}.real", binary.display());
        fs::rename(&binary, &real)?;
        let recorder = format!(
            "#!/bin/sh\n\
             case $1 in -v | --version) exec {} \"$@\" ;; esac\n\
             printf '%s\\0' \"$$\" \"$PWD\" \"$0\" \"$@\" >{RECORDS}/call && : >{RECORDS}/done\n\
             kill -s STOP $$\n",
            quote(&real)
        );
        fs::write(&binary, recorder)?;
        fs::set_permissions(&binary, Permissions::from_mode(0o755))?;
    }
    Ok(())
}

/// Returns the config and ACL files that the next helper would lack. It reports one that can't be read.
fn generated_files(words: &[OsString], working_dir: &Path, host: &HostLink) -> Vec<(PathBuf, Vec<u8>)> {
    let Ok(mut files) = files_of(&ServerCommand::parse_with_script(words, working_dir)) else {
        return Vec::new();
    };
    let contents = files.each().flat_map(|files| files.contents());
    let generated = contents.filter(|(path, ..)| path.is_file() && !host.is_on_volume(path));
    generated.map(|(path, content, _)| (path.to_owned(), content)).collect()
}
