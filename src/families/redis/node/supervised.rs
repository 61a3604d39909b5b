//! Hooks for servers that run under supervisord or runit, and the check that tells the operator to configure them.
//!
//! The hooks replace only the steps that involve the supervisor. They get the builds and the server's files from the record that
//! `[upgrade.host]` maintains.

use std::path::Path;

use anyhow::{Context, Result, anyhow, bail};
use segue_base::atomic_file;
use segue_config::{StoreAddress, host::HostKind};
use segue_hosts::supervisor::{self, Entry, Supervisor};

use super::{Node, record::Record, server::Server};

impl Node<'_> {
    /// Fails if the server runs under a supervisor, which could restart it unexpectedly or with the old build. Where possible,
    /// the error includes the hooks to configure.
    pub(super) fn check_supervisor(&self, server: &Server) -> Result<()> {
        let Some(Supervisor { name, entry }) = server.supervisor() else {
            self.note_unknown_parent(server);
            return Ok(());
        };
        let problem = format!("the server runs under {name}, which Segue doesn't manage");
        let Some(entry) = entry.filter(|_| matches!(self.host.kind, HostKind::Directory(_))) else {
            bail!(
                "{problem}: write the hooks stop, install and start for it (docs/hooks.md, Other supervisors)"
            );
        };
        // The journal of an upgrade has no room for several lines.
        if self.request.transaction != 0 {
            bail!("{problem}: run segue check --live on this node, which prints hooks for it");
        }
        let segue = std::env::current_exe()?;
        let hooks = hooks_for(&entry, &segue, &std::path::absolute(&self.record_file)?);
        bail!(
            "{problem}: add these hooks to {}, and reload the sidecar\n{hooks}",
            self.host.config_file.display()
        )
    }

    /// Warns if the server has a parent process that Segue doesn't recognize. This isn't an error, because the parent may just be
    /// a shell.
    fn note_unknown_parent(&self, server: &Server) {
        if let Some(parent) = server.foreground_process().and_then(supervisor::parent_name) {
            self.reporter.note(format!(
                "the server is a child of {parent}. If that restarts it, write the hooks stop, install and start (docs/hooks.md, \
                 Other supervisors)"
            ));
        }
    }
}

fn hooks_for(entry: &Entry, segue: &Path, record_file: &Path) -> String {
    let literal = |text: &str| text.replace('{', "{{").replace('}', "}}");
    let record = &*literal(&record_file.to_string_lossy());
    let mut text = "[upgrade.hooks]".to_owned();
    for (key, arguments) in [
        ("check_start", &["check", record][..]),
        ("stop", &["stop"]),
        ("install", &["install", record, "{release}", "{from}"]),
        ("start", &["start", record, "{master}"]),
    ] {
        let mut words = vec![literal(&segue.to_string_lossy()), "hook".to_owned()];
        words.extend(entry.words().iter().map(|word| literal(word)));
        words.extend(arguments.iter().map(|word| (*word).to_owned()));
        // An array of strings in JSON is one in TOML too.
        let words: Vec<_> = words.into_iter().map(|word| serde_json::Value::from(word).to_string()).collect();
        text += &format!("\n{key} = [{}]", words.join(", "));
    }
    text
}

/// Runs the `check`, `stop`, `install` or `start` hook for a supervised server.
pub fn run(entry: &Entry, arguments: &[&str]) -> Result<()> {
    let read = |file: &str| {
        atomic_file::read_json::<Record>(file.as_ref()).with_context(|| format!("cannot read {file}"))
    };
    let record_at = |file: &str| {
        read(file)?.with_context(|| format!("{file} is missing: these hooks need [upgrade.host]"))
    };
    match *arguments {
        ["check", file] => {
            let Some(record) = read(file)? else { return entry.check(&[]) };
            entry.check(&[&record.old.build.program, &record.new.build.program])?;
            let server = record.server()?;
            server.check_write(server.read()?, !record.is_of_cluster)
        }
        ["stop"] => entry.stop(),
        ["install", file, release, from] => {
            let Record { old, new, .. } = record_at(file)?;
            let (left, target) = if release == from { (new, old) } else { (old, new) };
            entry.replace_program(&left.build.program, &target.build.program)
        }
        ["start", file, master] => {
            let record = record_at(file)?;
            let server = record.server()?;
            if !record.is_of_cluster && !server.service.is_listening() {
                let master = Some(master).filter(|master| !master.is_empty()).map(str::parse::<StoreAddress>);
                server.set_role(master.transpose().map_err(|why| anyhow!("{why}"))?.as_ref())?;
            }
            entry.start()
        }
        _ => bail!("wrong arguments: segue check --live prints the right ones once the hooks are removed"),
    }
}
