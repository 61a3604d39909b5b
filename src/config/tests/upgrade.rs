use std::time::Duration;

use super::{
    mesh::{directory_with_keys, parse_in},
    *,
};
use crate::{
    hook::Placeholder,
    strategy::UpgradeStrategy,
    upgrade::{DriverKind, Hooks, Upgrade},
};

const FILE: &str = include_str!("../../../config/examples/upgrade.toml");

const TABLES: &str = r#"[upgrade]
first = ["n2"]
[upgrade.hooks]
stop = ["stop"]
install = ["install", "{release}"]
start = ["start", "{master_host}", "{master_port}"]
set_aside = ["set-aside"]
"#;

const EXEC: &str = r#"[upgrade.exec]
see = ["see", "{store}"]
follow = ["follow"]
switch = ["switch"]
compare = ["compare"]
"#;

/// Returns the example config with `tables` appended, starting at line 30.
fn with(tables: &str) -> String {
    format!("{EXAMPLE}{tables}")
}

/// Returns the example config followed by [`TABLES`], with the first occurrence of `from` in those tables replaced by `to`.
/// Panics if `from` doesn't occur.
fn replaced(from: &str, to: &str) -> String {
    assert!(TABLES.contains(from), "the tables have no {from:?}");
    with(&TABLES.replacen(from, to, 1))
}

#[test]
fn a_dial_is_needed_only_if_the_master_role_can_move() {
    let lacks_dial = |text: &str| {
        let mut config = parse(text).unwrap();
        config.links.retain(|link| link.to == crate::LinkTarget::Store);
        config.peers_without_dial().count() > 0
    };
    assert!(lacks_dial(&with(TABLES)));
    assert!(!lacks_dial(&replaced("first = [\"n2\"]", "restart_master_within = \"30s\"")));
}

#[test]
fn the_example_loads_and_its_comments_are_the_defaults() {
    let directory = directory_with_keys();
    let parse_in = |text: &str| parse_in(&directory, text);
    let config = parse_in(FILE);
    let (dial, number) = (config.peers[0].dial.as_ref().unwrap(), config.node.number);
    assert_eq!((dial.to_string(), number), ("10.0.0.2:7401".to_owned(), Some(1)));
    let Upgrade { strategy, hooks, data_dir, .. } = config.upgrade.as_ref().unwrap();
    assert_eq!(*strategy, UpgradeStrategy { first: vec!["n2".into()], ..UpgradeStrategy::default() });
    assert!(hooks.start.names(Placeholder::MasterPort));
    assert_eq!(data_dir.as_deref(), Some(Path::new("/var/lib/redis")));

    let (defaults, exec) = FILE.split_once("#[upgrade.exec]").unwrap();
    let (before, host) = defaults.split_once("#[upgrade.host]").unwrap();
    let (host, hooks) = host.split_once("\n\n").unwrap();
    let built_in = parse_in(&format!("{before}[upgrade.host]{}", uncommented(host))).upgrade.unwrap();
    assert!(built_in.host.is_some());

    // A limit that is written down no longer follows progress, even if it has the default value.
    let defaults = uncommented(&format!("{before}{hooks}"));
    let mut explicit = parse_in(&defaults);
    let fixed = std::mem::take(&mut explicit.upgrade.as_mut().unwrap().fixed_limits);
    assert!(fixed.step && fixed.gate);
    assert_eq!(explicit, config);
    let defaults = defaults.replace("driver = \"redis\"", "driver = \"exec\"");
    let exec = format!("{defaults}[upgrade.exec]{}", uncommented(exec));
    let DriverKind::Exec(commands) = parse_in(&exec).upgrade.unwrap().driver else {
        panic!("another driver");
    };
    assert_eq!((commands.time_max, commands.switch.len()), (Duration::from_secs(30), 9));
}

/// Uncomments every config line that starts with `#` followed by no space.
fn uncommented(text: &str) -> String {
    let line = |line: &str| match line.strip_prefix('#') {
        Some(key) if !key.starts_with(' ') => format!("{key}\n"),
        _ => format!("{line}\n"),
    };
    text.lines().map(line).collect()
}

#[test]
fn hooks_are_complete_and_use_known_placeholders() {
    let Hooks { time_max, .. } = parse(&with(TABLES)).unwrap().upgrade.unwrap().hooks;
    assert_eq!(time_max, Duration::from_secs(300));
    assert_refused(
        &with("[upgrade]\n"),
        &[
            "segue.toml:30: [upgrade.hooks]: the table is missing; expected stop, install, start and set_aside, or \
             [upgrade.host] instead",
        ],
    );
    let expected = "expected a binary and its arguments, such as [\"systemctl\", \"stop\", \"UNIT\"]";
    assert_refused(
        &replaced("stop = [\"stop\"]\n", ""),
        &[&format!("segue.toml:32: [upgrade.hooks]: the key \"stop\" is missing; {expected}")],
    );
    assert_refused(
        &replaced("[\"stop\"]", "[]"),
        &[&format!("segue.toml:32: [upgrade.hooks] stop: the list is empty; {expected}")],
    );
    assert_refused(
        &replaced("{release}", "{relase}"),
        &[
            "segue.toml:34: [upgrade.hooks] install = [\"install\", \"{relase}\"]: unknown placeholder {relase}; \
           expected one of {node}, {release}, {from}, {to}, {data}, {store}, {store_host}, {store_port}, {master}, \
           {master_host}, {master_port}, {old_master}, {old_master_host}, {old_master_port}, {new_master}, \
           {new_master_host}, {new_master_port}",
        ],
    );
}

#[test]
fn only_master_moved_knows_both_masters() {
    let with_hook =
        |hook: &str| replaced("[upgrade.hooks]\n", &format!("[upgrade.hooks]\nmaster_moved = {hook}\n"));
    let hooks = parse(&with_hook("[\"lead\", \"{old_master}\", \"{new_master_host}\"]"))
        .unwrap()
        .upgrade
        .unwrap()
        .hooks;
    assert_eq!(hooks.all().count(), 5);
    assert_refused(
        &with_hook("[\"lead\", \"{release}\"]"),
        &[
            "segue.toml:32: [upgrade.hooks] master_moved: {release} is not known here; use {new_master}, {old_master}, \
           {node} or {store}",
        ],
    );
    assert_refused(
        &replaced("{release}", "{new_master}"),
        &["segue.toml:32: [upgrade.hooks] install: {new_master} is known to master_moved alone"],
    );
}

#[test]
fn hooks_that_start_no_secondary_do_not_know_the_master() {
    let with_check = |argument: &str| {
        replaced("set_aside = ", &format!("check_start = [\"check\", \"{argument}\"]\nset_aside = "))
    };
    let hooks = parse(&with_check("{release}")).unwrap().upgrade.unwrap().hooks;
    assert_eq!(hooks.all().map(|(key, _)| key).last(), Some("check_start"));
    assert_refused(
        &with_check("{master_port}"),
        &[
            "segue.toml:32: [upgrade.hooks] check_start: {master_port} is not known here, because this hook starts no replica",
        ],
    );
}

#[test]
fn a_store_must_start_as_a_secondary() {
    let message = "segue.toml:32: [upgrade.hooks] start: a server that starts as a master accepts writes that are lost later; pass {master_host} and {master_port}, or set start_as_secondary = true in [upgrade] if the server learns its master in another way";
    assert_refused(&replaced(", \"{master_host}\", \"{master_port}\"", ""), &[message]);
    assert_refused(&replaced(", \"{master_port}\"", ""), &[message]);
    parse(&replaced("\"{master_host}\", \"{master_port}\"", "\"{master}\"")).unwrap();
    let without_master = TABLES.replace(", \"{master_host}\", \"{master_port}\"", "");
    parse(&with(&without_master.replace("[upgrade]\n", "[upgrade]\nstart_as_secondary = true\n"))).unwrap();
}

#[test]
fn invalid_times_and_unknown_nodes_are_refused() {
    assert_refused(
        &replaced("first = [\"n2\"]", "soak = \"ten minutes\""),
        &[
            "segue.toml:31: [upgrade] soak = \"ten minutes\": expected a time, such as \"30s\", \"10m\" or \"24h\"",
        ],
    );
    assert_refused(
        &replaced("first = [\"n2\"]", "gate_time_max = \"367d\""),
        &[
            "segue.toml:31: [upgrade] gate_time_max = \"367d\": expected a time, such as \"30s\", \"10m\" or \"24h\", \
           and at most 366 days",
        ],
    );
    assert_refused(
        &replaced("first = [\"n2\"]", "finalize = \"after lunch\""),
        &[
            "segue.toml:31: [upgrade] finalize = \"after lunch\": expected a time, such as \"30s\", \"10m\" or \"24h\"",
        ],
    );
    assert_refused(
        &replaced("\"n2\"", "\"n1\", \"n22\""),
        &["segue.toml:30: [upgrade] first: unknown node \"n22\"; did you mean \"n2\"?"],
    );
}

#[test]
fn exec_commands_and_their_driver_require_each_other() {
    let exec = |tables: &str| replaced("first = [\"n2\"]", "driver = \"exec\"") + tables;
    assert!(matches!(parse(&exec(EXEC)).unwrap().upgrade.unwrap().driver, DriverKind::Exec(_)));
    assert_refused(
        &exec(""),
        &["segue.toml:30: [upgrade.exec]: the table is missing; driver = \"exec\" requires it"],
    );
    assert_refused(
        &(with(TABLES) + EXEC),
        &["segue.toml:30: [upgrade.exec]: unused without driver = \"exec\"; set it or remove the table"],
    );
    assert_refused(
        &exec(&EXEC.replace("{store}", "{to}")),
        &["segue.toml:37: [upgrade.exec] see: unknown placeholder {to}; expected one of {store}"],
    );
    assert_refused(
        &exec(&EXEC.replace("follow = [\"follow\"]\n", "")),
        &[
            "segue.toml:37: [upgrade.exec]: the key \"follow\" is missing; expected a binary and its arguments, such as \
           [\"/usr/local/bin/driver\", \"see\", \"{store}\"]",
        ],
    );
}

#[test]
fn a_host_takes_the_place_of_missing_hooks_and_is_checked() {
    let host =
        |keys: &str| parse(&with(&format!("[upgrade]\nstep_time_max = \"300s\"\n[upgrade.host]\n{keys}\n")));
    let upgrade = host("kind = \"packages\"\n[upgrade.hooks]\nstop = [\"halt\"]").unwrap().upgrade.unwrap();
    assert_eq!(upgrade.hooks.all().map(|(key, _)| key).collect::<Vec<_>>(), ["stop"]);
    assert!(upgrade.hooks.start.is_built_in() && upgrade.fixed_limits.step && !upgrade.fixed_limits.gate);
    for (keys, problem) in [
        ("kind = \"apt\"", "expected \"packages\" or \"directory\""),
        ("kind = \"directory\"", "\"program\" is missing"),
        ("kind = \"directory\"\nprogram = \"/opt/redis-server\"", "with VERSION in place"),
        ("kind = \"packages\"\nprogram = \"/opt/VERSION\"", "program"),
    ] {
        let error = host(keys).unwrap_err().to_string();
        assert!(error.contains(problem), "{error}");
    }
}

#[test]
fn roles_are_saved_by_default_and_always_on_a_host_that_segue_restarts() {
    let save_roles = |tables: &str| {
        let redis = KnownProtocol { name: "redis", releases: &[], bus_port_offset: Some(10_000) };
        let settings = Settings::parse(Path::new("segue.toml"), &with(tables), &[redis]);
        settings.map(|settings| settings.additions.save_roles).map_err(|error| error.to_string())
    };
    let with_hooks = |value: &str| TABLES.replace("first = [\"n2\"]", &format!("save_roles = \"{value}\""));

    assert_eq!(save_roles(TABLES), Ok(SaveRoles::Auto));
    assert_eq!(save_roles(&with_hooks("rewrite")), Ok(SaveRoles::Rewrite));
    assert_eq!(save_roles(&with_hooks("off")), Ok(SaveRoles::Off));
    assert!(save_roles(&with_hooks("no")).unwrap_err().contains("expected \"auto\", \"rewrite\" or \"off\""));
    let on_host = save_roles("[upgrade]\nsave_roles = \"off\"\n[upgrade.host]\nkind = \"packages\"\n");
    assert!(on_host.unwrap_err().contains("needs [upgrade.hooks] instead"));
}
