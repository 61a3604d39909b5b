//! Checks and runs the operator's hooks.

use std::{
    env,
    ffi::OsStr,
    os::unix::fs::PermissionsExt,
    path::{Path, PathBuf},
};

use segue_base::process;
use segue_config::{
    Config,
    hook::{Hook, Placeholder},
};
use segue_store::{cause::Cause, config_file, upkeep::Adapter};

/// The name under which the `master_moved` hook runs.
pub const MASTER_MOVED: &str = "master-moved";
/// The variable that gives a hook the server's address. The sample hooks need it, because their arguments have only the port.
pub const STORE_VARIABLE: &str = "SEGUE_HOOK_STORE";
/// The variable that gives the sample `set_aside` hook the file name of the only copy's snapshot.
pub const SNAPSHOT_VARIABLE: &str = "SEGUE_HOOK_SNAPSHOT";
/// The variable that is set for that hook if the server has logged no write after its last save.
pub const SAVED_VARIABLE: &str = "SEGUE_HOOK_SAVED";
/// The variable that is set for that hook if that is unknown, and the operator hasn't accepted losses.
pub const NEEDS_LOG_VARIABLE: &str = "SEGUE_HOOK_NEEDS_LOG";
/// The value of `{data}` that tells the sample `set_aside` hook that its server has the only copy of the data. No other hook gets it.
pub const CONVERT: &str = "convert";
/// The only command in that sample.
const SET_ASIDE_SAMPLE: &str = r#"exec "${SEGUE:-segue}" hook set-aside "$@""#;
/// The only command in the sample that selects a release's config, and then runs another command.
const START_STORE_SAMPLE: &str = r#"exec "${SEGUE:-segue}" hook start-store "$@""#;
/// The number of that sample's arguments before the other command.
const START_STORE_ARGUMENTS: usize = 5;
/// The only command in the sample that runs the server itself.
const STORE_PROCESS_SAMPLE: &str = r#"exec "${SEGUE:-segue}" hook store-process "$(dirname "$0")" "$@""#;

/// Finds out what a `set_aside` hook will do with the files.
#[must_use]
pub fn adapter(set_aside: &Hook) -> Adapter {
    if set_aside.is_built_in() {
        return Adapter::BuiltIn;
    }
    let is_sample = is_sample(&set_aside.program().render(|_| String::new()), SET_ASIDE_SAMPLE);
    if is_sample && set_aside.names(Placeholder::Data) { Adapter::SampleHook } else { Adapter::OtherHook }
}

/// Returns whether a `start` step is known to keep the memory limit of the config that Segue has edited. Another hook may replace
/// that file, or override it on the command line.
#[must_use]
pub fn keeps_configured_limit(start: &Hook) -> bool {
    let (program, arguments) = start.render(|_| String::new());
    let starter = if is_sample(&program, START_STORE_SAMPLE) {
        arguments.get(START_STORE_ARGUMENTS)
    } else {
        Some(&program)
    };
    start.is_built_in() || starter.is_some_and(|starter| is_sample(starter, STORE_PROCESS_SAMPLE))
}

fn is_sample(program: &str, command: &str) -> bool {
    config_file::read(program.as_ref())
        .is_ok_and(|script| has_only(&String::from_utf8_lossy(&script), command))
}

fn has_only(script: &str, command: &str) -> bool {
    let commands = script.lines().map(str::trim).filter(|line| !line.is_empty() && !line.starts_with('#'));
    commands.eq([command])
}

/// Runs a hook, and returns the last lines of its output along with the result. If a previous sidecar process left a hook with
/// the same `name` running, that one is stopped first.
pub async fn run(
    name: &str,
    hook: &Hook,
    value: impl Fn(Placeholder) -> String,
    variables: &[(&str, &str)],
    state_dir: &Path,
    time_max: process::Limit<'_>,
) -> (Vec<String>, Result<(), Cause>) {
    let store = value(Placeholder::Store);
    let (program, arguments) = hook.render(value);
    let note = note(name, state_dir);
    let variables = [&[(STORE_VARIABLE, store.as_str())], variables].concat();
    let (result, fault) =
        process::run_noted_with_variables(&note, &program, &arguments, &variables, time_max).await;
    let failure = fault.zip(result.explained().err()).map(|(fault, why)| Cause::Hook { fault, why });
    (result.output, failure.map_or(Ok(()), Err))
}

/// Returns whether the hook with this `name` is running, whichever sidecar process has started it.
#[must_use]
pub fn is_running(name: &str, state_dir: &Path) -> bool {
    process::is_noted_running(&note(name, state_dir))
}

/// Stops the hook with this `name`, whichever sidecar process has started it.
pub async fn stop(name: &str, state_dir: &Path) {
    process::clear_noted(&note(name, state_dir)).await;
}

fn note(name: &str, state_dir: &Path) -> PathBuf {
    state_dir.join(format!("{name}.running"))
}

/// Checks that a hook's binary exists and is executable. The check is skipped if its path contains a release placeholder, because
/// that release may not be installed yet.
///
/// # Errors
/// A message for the operator.
pub fn check_hook(hook: &Hook, config: &Config, search_path: Option<&OsStr>) -> Result<(), String> {
    let program = hook.program();
    if program.placeholders().any(Placeholder::is_release) {
        return Ok(());
    }
    check_program(
        &program.render(|placeholder| config.own_value(placeholder).unwrap_or_default()),
        search_path,
    )
}

/// Checks that a binary exists and is executable. A name without a slash is looked up in `search_path`.
///
/// # Errors
/// A message for the operator.
pub fn check_program(name: &str, search_path: Option<&OsStr>) -> Result<(), String> {
    if name.contains('/') {
        return is_program(Path::new(name));
    }
    let mut directories = search_path.into_iter().flat_map(env::split_paths);
    if directories.any(|directory| is_program(&directory.join(name)).is_ok()) {
        Ok(())
    } else {
        Err(format!("{name} was not found; specify its full path"))
    }
}

fn is_program(path: &Path) -> Result<(), String> {
    let meta = path.metadata().map_err(|error| format!("{}: {error}", path.display()))?;
    if !meta.is_file() {
        return Err(format!("{} is not a file", path.display()));
    }
    if meta.permissions().mode() & 0o111 == 0 {
        return Err(format!("{} is not executable", path.display()));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_unchanged_sample_is_trusted() {
        for (sample, command) in [
            (include_str!("../../config/hooks/set-aside.sh"), SET_ASIDE_SAMPLE),
            (include_str!("../../config/hooks/start-store.sh"), START_STORE_SAMPLE),
            (include_str!("../../config/hooks/store-process.sh"), STORE_PROCESS_SAMPLE),
        ] {
            assert!(has_only(sample, command));
            assert!(has_only(&format!("{sample}# A comment.\n"), command));
            assert!(!has_only(&format!("rm -f dump.rdb\n{sample}"), command));
            assert!(!has_only("", command));
        }
    }
}
