//! Tracks the cgroup that the rules use to identify the server. nft resolves the cgroup's path to a numeric ID, which changes
//! each time the service manager starts the service. Rules with a stale ID match nothing, and nft rejects rules for a cgroup that
//! doesn't exist.

use std::{
    borrow::Cow,
    fs,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
};

use serde_json::Value;

use super::Plan;

/// Directory in which nft looks for cgroups.
const DIRECTORY: &str = "/sys/fs/cgroup";

/// Returns the directory of the server's cgroup, if the plan identifies the server by cgroup.
pub fn directory(plan: &Plan) -> Option<PathBuf> {
    plan.store_cgroup().map(|cgroup| Path::new(DIRECTORY).join(cgroup))
}

/// Returns a cgroup's numeric ID (its inode number), or `None` if the cgroup does not exist.
pub fn number(directory: &Path) -> Option<u64> {
    fs::metadata(directory).ok().map(|directory| directory.ino())
}

/// Returns the part of the plan that can be installed now, omitting the server's rules if its cgroup does not exist.
pub fn applicable(plan: &Plan) -> Cow<'_, Plan> {
    match directory(plan) {
        Some(directory) if number(&directory).is_none() => Cow::Owned(plan.without_store_rules()),
        _ => Cow::Borrowed(plan),
    }
}

/// Returns whether an installed rule refers to a cgroup that no longer exists. In that case nft lists a numeric ID instead of the
/// path.
pub fn is_outdated(plan: &Plan, expressions: &[Value]) -> bool {
    let cgroup = |expression: &Value| {
        let is_cgroup = expression["match"]["left"]["socket"]["key"] == "cgroupv2";
        expression["match"]["right"].as_str().filter(|_| is_cgroup).map(str::to_owned)
    };
    expressions.iter().filter_map(cgroup).any(|cgroup| Some(&*cgroup) != plan.store_cgroup())
}
