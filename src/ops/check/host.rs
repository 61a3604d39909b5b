//! Checks the local host and config: hooks, free disk space, and the settings that are only needed for an upgrade.

use std::{ffi::OsStr, path::Path};

use segue_agent::{gates::space_obstacle, preflight};
use segue_config::{Config, ReleaseSetting, Upgrade, admin, upgrade::DriverKind};

use super::{RULES, findings::Findings};

/// Name of the check that verifies that the admin API requires authentication.
pub const ACCESS: &str = "access";

pub fn check(config: &Config, search_path: Option<&OsStr>, findings: &mut Findings) {
    let node = &*config.node.id;
    if !config.admin.restricts_changes() {
        findings.note(ACCESS, node, admin::exposure(config.admin.listen), admin::OPEN_REMEDY);
    }
    if config.warnings.iter().any(|warning| warning.message.starts_with(admin::EXPOSED_TOKEN)) {
        findings.note(ACCESS, node, admin::EXPOSED_TOKEN, admin::EXPOSED_TOKEN_REMEDY);
    }
    if config.mesh.is_none() && config.etcd.is_none() {
        let remedy = "add [mesh] to the config of every node";
        findings.failed(
            "config",
            node,
            "there is no [mesh], through which the sidecars agree on an upgrade",
            remedy,
        );
    }
    if config.node.store.is_none() {
        return;
    }
    let Some(upgrade) = &config.upgrade else {
        let remedy = "add [upgrade] with its host or hooks to the config of every node";
        findings.failed("config", node, "the config has no [upgrade] table", remedy);
        return;
    };
    if let ReleaseSetting::Fixed(release) = &config.node.release {
        let text = format!("[node] release = \"{release}\" would hide the new release");
        findings.failed("config", node, text, "set it to \"auto\", and reload the config");
    }
    if let Some(obstacle) = preflight::rules_obstacle(config) {
        findings.failed(RULES, node, obstacle.problem, obstacle.remedy);
    }
    check_programs(config, upgrade, search_path, findings);
    let problem = space_obstacle(existing(&config.state.dir), upgrade).map(|cause| cause.message());
    let remedy = "free some space, or lower disk_free_bytes_min in [upgrade]";
    findings.result("disk", node, problem, "state directory and data directory have room", remedy);
}

fn check_programs(config: &Config, upgrade: &Upgrade, search_path: Option<&OsStr>, findings: &mut Findings) {
    let node = &*config.node.id;
    for (key, hook) in upgrade.hooks.all() {
        let problem = preflight::check_hook(hook, config, search_path).err();
        let problem = problem.map(|why| format!("the {key} hook can't run: {why}"));
        let remedy = "correct it under [upgrade.hooks], or install the binary";
        findings.result("hook", node, problem, &format!("{key} can run"), remedy);
    }
    if upgrade.hooks.save_snapshot.is_none() {
        let text = "there is no hook save_snapshot, so nothing keeps a snapshot from before the upgrade";
        findings.note("hook", node, text, "see save_snapshot in docs/configuration.md");
    }
    let DriverKind::Exec(commands) = &upgrade.driver else { return };
    let commands = [
        ("see", &commands.see),
        ("follow", &commands.follow),
        ("switch", &commands.switch),
        ("compare", &commands.compare),
    ];
    for (key, command) in commands {
        // A program with a placeholder in its path depends on the server.
        let Some(program) = command.first().filter(|program| !program.contains('{')) else { continue };
        let problem = preflight::check_program(program, search_path).err();
        let problem = problem.map(|why| format!("the command {key} can't run: {why}"));
        let remedy = "correct it under [upgrade.exec], or install the binary";
        findings.result("driver", node, problem, &format!("{key} can run"), remedy);
    }
}

/// Returns `directory`, or its nearest existing ancestor. The state directory may not exist yet, because the sidecar creates it
/// at startup.
fn existing(directory: &Path) -> &Path {
    directory.ancestors().find(|directory| directory.exists()).unwrap_or(Path::new("."))
}
