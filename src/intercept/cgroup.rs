//! The cgroup by which rules know the server. nft replaces its path by a number, which the kernel gives a cgroup anew whenever a
//! service manager starts the service. Rules with an old number match nothing, and without the cgroup nft refuses them.

use std::{
    borrow::Cow,
    fs,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
};

use serde_json::Value;

use super::Plan;

/// Directory in which nft looks for cgroups.
const FOLDER: &str = "/sys/fs/cgroup";

/// Returns the directory of the server's cgroup, if the plan names one.
pub fn folder(plan: &Plan) -> Option<PathBuf> {
    plan.store_cgroup().map(|cgroup| Path::new(FOLDER).join(cgroup))
}

/// Returns the number of a cgroup, if it exists.
pub fn number(folder: &Path) -> Option<u64> {
    fs::metadata(folder).ok().map(|folder| folder.ino())
}

/// Returns the plan without the rules that nft would refuse now.
pub fn applicable(plan: &Plan) -> Cow<'_, Plan> {
    match folder(plan) {
        Some(folder) if number(&folder).is_none() => Cow::Owned(plan.without_store_rules()),
        _ => Cow::Borrowed(plan),
    }
}

/// Returns whether an installed rule names a cgroup that exists no more. nft then lists the number.
pub fn is_outdated(plan: &Plan, expressions: &[Value]) -> bool {
    let cgroup = |expression: &Value| {
        let is_cgroup = expression["match"]["left"]["socket"]["key"] == "cgroupv2";
        expression["match"]["right"].as_str().filter(|_| is_cgroup).map(str::to_owned)
    };
    expressions.iter().filter_map(cgroup).any(|cgroup| Some(&*cgroup) != plan.store_cgroup())
}
