//! The checks that need only the config and the local host.

use std::{io, path::Path};

use segue_api::{cause_code::CauseCode, code::Code};
use segue_config::{ReleaseSetting, Upgrade, upgrade::DriverKind};
use segue_store::{
    cause::Cause,
    finding::{Finding, Severity},
};

use super::Subject;
use crate::environment::host::{Host, Rules};

pub fn hooks(subject: &Subject<'_>) -> Vec<Finding> {
    let mut findings = Vec::new();
    for (key, hook) in subject.upgrade.hooks.all() {
        findings.push(match subject.host.check_hook(hook, subject.config) {
            Ok(()) => Finding::passed(format!("{key} can run")),
            Err(why) => Finding::of_cause(Severity::Harm, &Cause::HookUnusable { key, why })
                .with_remedy("correct it under [upgrade.hooks], or install the binary"),
        });
    }
    findings
}

pub fn snapshot_hook(subject: &Subject<'_>) -> Vec<Finding> {
    if subject.upgrade.hooks.save_snapshot.is_some() {
        return Vec::new();
    }
    let problem = "there is no hook save_snapshot, so nothing keeps a snapshot from before the upgrade";
    vec![Finding::note(problem).with_remedy("see save_snapshot in docs/configuration.md")]
}

pub fn driver_commands(subject: &Subject<'_>) -> Vec<Finding> {
    let DriverKind::Exec(commands) = &subject.upgrade.driver else { return Vec::new() };
    let commands = [
        ("see", &commands.see),
        ("follow", &commands.follow),
        ("switch", &commands.switch),
        ("compare", &commands.compare),
    ];
    let mut findings = Vec::new();
    for (key, command) in commands {
        // A binary with a placeholder in its path depends on the server.
        let Some(program) = command.first().filter(|program| !program.contains('{')) else { continue };
        findings.push(match subject.host.check_program(program) {
            Ok(()) => Finding::passed(format!("{key} can run")),
            Err(why) => Finding::of_cause(
                Severity::Harm,
                &Cause::Family(Code::HookMissing, format!("the command {key} can't run: {why}")),
            )
            .with_remedy("correct it under [upgrade.exec], or install the binary"),
        });
    }
    findings
}

pub fn disk(subject: &Subject<'_>) -> Vec<Finding> {
    // The state directory doesn't exist until the sidecar has started.
    let state_dir = subject.config.state.dir.ancestors().find(|directory| directory.exists());
    vec![match space_obstacle(subject.host, state_dir.unwrap_or(Path::new(".")), subject.upgrade) {
        Some(cause) => Finding::harm(Code::DiskFull, cause.message()).with_remedy("make room"),
        None => Finding::passed("state directory and data directory have room"),
    }]
}

pub fn auto_release(subject: &Subject<'_>) -> Vec<Finding> {
    let ReleaseSetting::Fixed(release) = &subject.config.node.release else { return Vec::new() };
    vec![Finding::of_cause(Severity::Harm, &Cause::FixedRelease(release.clone()))]
}

pub fn rules(subject: &Subject<'_>) -> Vec<Finding> {
    if subject.host.rules(subject.config) != Rules::Missing {
        return Vec::new();
    }
    let problem = "the interception rules are not installed, so replication would bypass Segue";
    let remedy = "run segue deploy again, or segue intercept install as root on this node";
    vec![Finding::harm(CauseCode::RULES_MISSING, problem).with_remedy(remedy)]
}

pub fn tracking(subject: &Subject<'_>) -> Vec<Finding> {
    if subject.host.rules(subject.config) != Rules::Installed || !subject.host.may_track_clients() {
        return Vec::new();
    }
    let problem = "the rules turn on connection tracking, whose table many short connections can fill, and no exemption for the \
                   server's clients was found";
    let remedy =
        "compare nf_conntrack_count with nf_conntrack_max, or see docs/intercept.md for the exemption";
    vec![Finding::note(problem).with_remedy(remedy)]
}

/// Returns the reason to hold up the upgrade if `state_dir` or the server's data directory has less free space than
/// `disk_free_bytes_min`.
pub fn space_obstacle(host: &dyn Host, state_dir: &Path, upgrade: &Upgrade) -> Option<Cause> {
    let mut directories = std::iter::once(state_dir).chain(upgrade.data_dir.as_deref());
    directories.find_map(|directory| {
        disk_obstacle(
            &directory.display().to_string(),
            host.free_bytes(directory),
            upgrade.disk_free_bytes_min,
        )
    })
}

/// Checks that `directory` has at least `min` bytes free.
pub fn disk_obstacle(directory: &str, free: io::Result<u64>, min: u64) -> Option<Cause> {
    match free {
        Err(error) => Some(Cause::Other(format!("{directory}: {error}"))),
        Ok(free) => (free < min).then(|| Cause::DiskFull { directory: directory.to_owned(), free, min }),
    }
}
