//! Installs and removes a plan's rules using nft(8) and ip(8), and lists the installed rules. All operations are idempotent.

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    process::Command,
};

use segue_base::tool::{self, ToolError};
use serde_json::Value;

use super::{
    Plan, cgroup,
    plan::{Action, Match},
};

#[derive(Debug, thiserror::Error)]
pub enum InterceptError {
    #[error("{program} is not installed; on Debian, install the package {package}")]
    Missing { program: &'static str, package: &'static str },
    #[error("cannot run {program}: {error}")]
    NotRun { program: &'static str, error: io::Error },
    /// The command failed with this error message.
    #[error("{command}: {message}")]
    Failed { command: String, message: String },
    #[error(
        "the guard of a sidecar still has the table {table}, which intercepts connections; end its nft process {pid}"
    )]
    StillGuarded { table: String, pid: u32 },
    #[error("{0}: {1}")]
    Io(String, io::Error),
}

/// Installs the plan, replacing this node's previous rules. Routes are added first, so that no packet is marked before its route
/// exists. Rules that match the server's cgroup are skipped if that cgroup does not exist.
///
/// # Errors
/// `nft` or `ip` is missing, this process is neither root nor has CAP_NET_ADMIN, or the kernel does not support a rule. In that
/// case, the previous rules stay in place.
pub fn install(plan: &Plan) -> Result<(), InterceptError> {
    for arguments in plan.routes() {
        match ip(&arguments) {
            Err(InterceptError::Failed { message, .. }) if message.contains("File exists") => {}
            other => drop(other?),
        }
    }
    nft(&["-f", "-"], &cgroup::applicable(plan).ruleset()).map(drop)
}

/// Stops intercepting new connections. Existing connections keep going through the sidecar until they close or the sidecar exits,
/// after which [`remove`] must be called.
///
/// # Errors
/// Same as [`install`].
pub fn release(plan: &Plan) -> Result<(), InterceptError> {
    nft(&["-f", "-"], &plan.release()).map(drop)
}

/// Resets the intercepted connections and the sidecar's connections to the local server. Both kinds carry the sidecar's firewall
/// mark.
pub(super) fn reset_connections(plan: &Plan) -> Result<(), InterceptError> {
    let mut ends = BTreeSet::new();
    for rule in plan.inbound.iter().chain(&plan.outbound) {
        if let Action::Capture(port) = rule.action {
            ends.insert(format!("sport = :{port}"));
        }
        if let Match::ToStore(_, ports) = &rule.when {
            ends.extend(ports.iter().map(|port| format!("sport = :{port} or dport = :{port}")));
        }
    }
    let filter = format!(
        "fwmark = {:#x}/{:#x} and ( {} )",
        plan.mark,
        plan.mark_mask(),
        Vec::from_iter(ends).join(" or ")
    );
    run(
        Command::new("ss").args(["--kill", "--tcp", "--numeric", "state", "connected", &filter]),
        "ss",
        "iproute2",
        "",
    )
    .map(drop)
}

/// Removes everything that [`install`] added, ignoring rules and routes that are already gone.
///
/// # Errors
/// Same as [`install`]. The routes are still removed if removing the rules fails.
pub fn remove(plan: &Plan) -> Result<(), InterceptError> {
    let removed = nft(&["-f", "-"], &plan.removal()).map(drop);
    let routes_removed = plan.route_removals().iter().try_for_each(|arguments| match ip(arguments) {
        Err(InterceptError::Failed { message, .. }) if is_absent(&message) => Ok(()),
        other => other.map(drop),
    });
    removed.and(routes_removed)
}

/// Returns the packet count of each installed rule, keyed by rule name. Rules for a cgroup that no longer exists are omitted.
///
/// # Errors
/// `nft` is missing, or this process is not allowed to use it.
pub(super) fn counters(plan: &Plan) -> Result<BTreeMap<String, u64>, InterceptError> {
    match nft(&["-j", "list", "table", "inet", &plan.table], "") {
        Ok(listed) => Ok(listed_counters(plan, &serde_json::from_str(&listed).unwrap_or_default())),
        Err(InterceptError::Failed { message, .. }) if is_absent(&message) => Ok(BTreeMap::new()),
        Err(error) => Err(error),
    }
}

/// Returns whether an nftables table with this name exists.
///
/// # Errors
/// Same as [`counters`].
pub(super) fn is_installed(table: &str) -> Result<bool, InterceptError> {
    match nft(&["list", "table", "inet", table], "") {
        Err(InterceptError::Failed { message, .. }) if is_absent(&message) => Ok(false),
        listed => listed.map(|_| true),
    }
}

/// Extracts the packet counters from nft's JSON listing. Each rule's name is stored in its comment.
fn listed_counters(plan: &Plan, listed: &Value) -> BTreeMap<String, u64> {
    let objects = listed["nftables"].as_array().map(Vec::as_slice).unwrap_or_default();
    let counted = objects.iter().filter_map(|object| {
        let rule = &object["rule"];
        let parts = rule["expr"].as_array().filter(|parts| !cgroup::is_outdated(plan, parts))?;
        let packets = parts.iter().find_map(|part| part["counter"]["packets"].as_u64())?;
        Some((rule["comment"].as_str()?.to_owned(), packets))
    });
    counted.collect()
}

/// Returns whether an error message means that the rule (ENOENT), the route (ESRCH) or the routing table does not exist.
fn is_absent(message: &str) -> bool {
    ["No such file or directory", "No such process", "FIB table does not exist"]
        .iter()
        .any(|absent| message.contains(absent))
}

/// Runs `nft` with `input` on stdin, and returns its stdout.
pub(super) fn nft(arguments: &[&str], input: &str) -> Result<String, InterceptError> {
    let mut command = tool::command("nft");
    run(command.args(arguments), "nft", "nftables", input)
}

pub(super) fn ip(arguments: &[String]) -> Result<String, InterceptError> {
    let mut command = tool::command("ip");
    run(command.args(arguments), "ip", "iproute2", "")
}

fn run(
    command: &mut Command,
    program: &'static str,
    package: &'static str,
    input: &str,
) -> Result<String, InterceptError> {
    tool::run(command, Some(input)).map_err(|error| match error {
        ToolError::NotStarted(error) if error.kind() == io::ErrorKind::NotFound => {
            InterceptError::Missing { program, package }
        }
        ToolError::NotStarted(error) => InterceptError::NotRun { program, error },
        ToolError::Failed(message) => {
            let arguments: Vec<_> = command.get_args().map(|argument| argument.to_string_lossy()).collect();
            InterceptError::Failed { command: format!("{program} {}", arguments.join(" ")), message }
        }
    })
}

#[cfg(test)]
mod tests {
    use segue_config::StoreProcess;
    use serde_json::json;

    use super::*;
    use crate::plan::{Family, Rule};

    fn plan(cgroup: &str) -> Plan {
        let store = StoreProcess::Cgroup(cgroup.to_owned());
        let when = Match::FromStore(Family::Ipv4, store, vec![6379]);
        let rule = Rule { name: "outbound ipv4".to_owned(), action: Action::Capture(15002), when };
        Plan { outbound: vec![rule], ..Plan::without_rules() }
    }

    fn shell(script: &str) -> Result<String, InterceptError> {
        run(Command::new("sh").args(["-c", script]), "sh", "dash", "input\n")
    }

    #[test]
    fn a_program_gets_its_input_and_returns_its_output() {
        assert_eq!(shell("cat").unwrap(), "input\n");
    }

    #[test]
    fn an_error_has_the_programs_own_message() {
        let error = shell("echo wrong >&2; exit 3").unwrap_err();
        assert_eq!(error.to_string(), "sh -c echo wrong >&2; exit 3: wrong");
        assert_eq!(shell("exit 3").unwrap_err().to_string(), "sh -c exit 3: exit status: 3");
    }

    #[test]
    fn a_missing_program_is_reported_with_its_package() {
        let error = run(&mut Command::new("/nonexistent"), "nft", "nftables", "").unwrap_err();
        assert_eq!(error.to_string(), "nft is not installed; on Debian, install the package nftables");
    }

    #[test]
    fn counters_are_found_by_the_names_of_their_rules() {
        let listed = json!({"nftables": [
            {"metainfo": {"version": "1.0.6"}},
            {"chain": {"name": "inbound"}},
            {"rule": {"comment": "inbound ipv4", "expr": [{"match": {}}, {"counter": {"packets": 3, "bytes": 180}}]}},
            {"rule": {"expr": [{"counter": {"packets": 9}}]}},
        ]});
        let plan = plan("system.slice/redis.service");
        assert_eq!(listed_counters(&plan, &listed), BTreeMap::from([("inbound ipv4".to_owned(), 3)]));
        assert_eq!(listed_counters(&plan, &Value::Null), BTreeMap::new());
    }

    #[test]
    fn a_rule_for_a_cgroup_that_exists_no_more_is_not_installed() {
        let plan = plan("system.slice/redis.service");
        let installed = |cgroup: &str| {
            let when =
                json!({"match": {"op": "==", "left": {"socket": {"key": "cgroupv2"}}, "right": cgroup}});
            let rule = json!({"comment": "outbound ipv4", "expr": [when, {"counter": {"packets": 3}}]});
            !listed_counters(&plan, &json!({"nftables": [{"rule": rule}]})).is_empty()
        };
        assert!(installed("system.slice/redis.service") && !installed("367"));
    }
}
