//! Generates `docs/environment.md`, and checks that it lists every variable of Segue's own that the sources mention.

use std::{collections::BTreeSet, fs, path::Path};

use super::{code, path, table};

/// The names of a variable, the commands that read it, and its effect.
type Variable = (&'static [&'static str], &'static str, &'static str);

#[rustfmt::skip]
const LOGINS: &[Variable] = &[
    (&["SEGUE_USER"], "commands without a config file", "The user to log in to the server as."),
    (&["SEGUE_PASSWORD"], "the same", "The password, if the server's own options don't reveal one that works."),
    (&["SEGUE_SENTINEL_PASSWORD", "SENTINELAUTH"], "the same", "The password of the Sentinels, if it differs from the server's."),
    (&["REDIS_PASSWORD", "VALKEY_PASSWORD", "AUTH", "REDISCLI_AUTH"], "the same", "Further passwords to try, as the common charts set them."),
    (&["REDIS_PORT", "REDIS_TLS_ENABLED", "REDIS_TLS_PORT", "REDIS_TLS_CERT_FILE", "REDIS_TLS_KEY_FILE", "REDIS_TLS_CA_FILE", "REDIS_TLS_AUTH_CLIENTS"], "the same", "The server's settings, where a start script hides its options. Each may begin with `VALKEY_` instead."),
    (&["REDISCLI_AUTH", "REDIS_USER", "REDIS_TLS"], "the sample hooks", "The password, the user and the directory with the TLS files. Files beside the hooks take precedence."),
];

#[rustfmt::skip]
const OVERRIDES: &[Variable] = &[
    (&["SEGUE_LOSS"], "`prepare`, `rescue`, `hand-over`, a sidecar without a config file", "`degrade` accepts the loss of content that the release can't hold, and waives all checks of `hand-over`. The default is `refuse`."),
    (&["SEGUE_MODULES"], "`prepare`", "The modules that the server loads, separated by commas."),
    (&["SEGUE_SNAPSHOT_AGE_MAX"], "`prepare`, `rescue`", "The age up to which a snapshot [replaces a missing append-only file](compose.md#old-snapshots), such as `30d`."),
    (&["SEGUE_WAIVE"], "`prepare`, `rescue`, `ready`, a pod's sidecar", "The [waivers](overrides.md#in-a-pod-or-a-container), separated by commas."),
    (&["SEGUE_MASTER_CHECK"], "`prepare`, `rescue`", "`off` waives `master`: a converted replica starts although its master might empty it, and a replica starts empty although its master can't supply the data."),
    (&["SEGUE_ROOM_CHECK"], "`prepare`, `pods`, a pod's sidecar", "`off` waives `disk-full`: files are converted whatever the free space, and all originals are kept."),
    (&["SEGUE_FILES_CHECK"], "`prepare`", "`off` waives `files`: the server starts on its files as they are."),
    (&["SEGUE_IMAGE_CHECK"], "`prepare` in a pod", "`off` waives `image`: files are converted although the init container's image may be outdated."),
    (&["SEGUE_READY_CHECK"], "`ready`", "`off` waives `ready`: the probe passes with a warning instead of failing."),
    (&["SEGUE_SAVE_ROLES"], "`hand-over`", "Overrides the config key `save_roles`. `rewrite` runs a `CONFIG REWRITE` that [isn't known to be safe](switchover.md#saving-the-roles), and `off` saves no roles."),
];

#[rustfmt::skip]
const OTHERS: &[Variable] = &[
    (&["SEGUE_DATA_DIR"], "a sidecar without a config file", "The server's data directory, in which the sidecar looks for the record of a conversion."),
    (&["SEGUE_METRICS_PORT"], "the same", "The port of its metrics. If that isn't the default, the admin API takes the next one."),
    (&["XDG_STATE_HOME"], "commands for a deployed cluster", "Deployed clusters are remembered in its subdirectory `segue`. The default is `~/.local/state`."),
    (&["USER"], "the same", "The author that the audit log records."),
    (&["NO_COLOR"], "all commands", "Turns colours off."),
];

/// Variables through which parts of Segue inform each other.
const INTERNAL: [&str; 17] = [
    "SEGUE_FRONT_PORT",
    "SEGUE_HOOK_NEEDS_LOG",
    "SEGUE_HOOK_SAVED",
    "SEGUE_HOOK_SNAPSHOT",
    "SEGUE_HOOK_STORE",
    "SEGUE_IN_TEMPLATE",
    "SEGUE_MEMORY_LIMIT",
    "SEGUE_NAMESPACE",
    "SEGUE_POD",
    "SEGUE_POD_IP",
    "SEGUE_POD_LOSS",
    "SEGUE_POD_RECORD",
    "SEGUE_REVISION",
    "SEGUE_ROLES_SAVED_BY_CALLER",
    "SEGUE_SERVER_PREPARES",
    "SEGUE_TEMPLATE_HASH",
    "SEGUE_VOLUME_FREE_AFTER",
];

/// Returns the string literals in the sources below `dir` that are the name of one of Segue's variables.
fn mentioned_in(dir: &Path) -> BTreeSet<String> {
    let mut names = BTreeSet::new();
    for file in fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path()) {
        if file.is_dir() && !file.ends_with("reference") {
            names.extend(mentioned_in(&file));
        } else if file.extension().is_some_and(|extension| extension == "rs") {
            let is_name = |text: &&str| {
                let rest = text.strip_prefix("SEGUE_").unwrap_or_default();
                !rest.is_empty() && rest.chars().all(|letter| letter.is_ascii_uppercase() || letter == '_')
            };
            names.extend(fs::read_to_string(file).unwrap().split('"').filter(is_name).map(str::to_owned));
        }
    }
    names
}

#[test]
fn every_variable_is_described() {
    let described = [LOGINS, OVERRIDES, OTHERS].concat().into_iter().flat_map(|(names, ..)| names);
    let own = described.chain(&INTERNAL).filter(|name| name.starts_with("SEGUE_"));
    assert_eq!(own.map(ToString::to_string).collect::<BTreeSet<_>>(), mentioned_in(&path("src")));
}

#[test]
fn the_page_is_current() {
    let list = |variables: &[Variable]| {
        let rows = variables
            .iter()
            .map(|(names, readers, effect)| [code(*names), (*readers).into(), (*effect).into()]);
        table(["variable", "read by", "effect"], rows)
    };
    let page = format!(
        "# Environment variables\n\nAn empty variable counts as unset. In a pod, set these in the server's container, from which Segue's \
         containers inherit them.\n\n## Logins\n\nOutside the hooks, a password's variable with `_FILE` appended specifies a file \
         instead.\n\n{}## Overrides\n\n[Override a refusal](overrides.md) explains when to use these. `false` has the same effect as \
         `off`.\n\n{}## Others\n\n{}Segue sets these for its own use, so leave them alone: {}.",
        list(LOGINS),
        list(OVERRIDES),
        list(OTHERS),
        code(INTERNAL)
    );
    super::check("environment", &page);
}
