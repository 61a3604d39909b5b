//! The Redis-specific parts of `segue init`: detects the kind of host, and generates the commands that route replication through
//! the sidecars.

mod hooks;
mod inspect;

use segue_base::tls::Files;
use segue_ops::init::{Member, Plan, PlannedNode, Way};

pub use hooks::RedisRecipes;
pub use inspect::inspect;

/// Returns the shell commands that point each replica at its master's sidecar.
pub fn follow_commands(plan: &Plan) -> Vec<String> {
    let command = |(replica, master): (_, &Member)| {
        format!("{} REPLICAOF {} {}", redis_cli(plan, replica), master.host, master.ports.link)
    };
    with_login(plan, plan.follow().into_iter().map(command).collect())
}

/// Returns the commands that apply and persist the settings of [`announce`].
pub fn announce_commands(plan: &Plan) -> Vec<String> {
    let mut commands = Vec::new();
    for (planned, settings) in announce(plan) {
        let redis_cli = redis_cli(plan, planned);
        commands.extend(settings.map(|(name, port)| format!("{redis_cli} CONFIG SET {name} {port}")));
        commands.push(format!("{redis_cli} CONFIG REWRITE"));
    }
    with_login(plan, commands)
}

/// Prepends a command that exports the password as `REDISCLI_AUTH`, if there is a password and `commands` isn't empty.
fn with_login(plan: &Plan, mut commands: Vec<String>) -> Vec<String> {
    if let Some(login) = plan.access.credentials.as_ref().filter(|_| !commands.is_empty()) {
        commands.insert(0, format!("export REDISCLI_AUTH=\"$(cat {})\"", login.password_file.display()));
    }
    commands
}

/// Returns the `redis-cli` command line for a node's server. The password is expected in the environment.
fn redis_cli(plan: &Plan, planned: &PlannedNode) -> String {
    let store = &planned.node.address;
    let tls = plan.access.keys.as_ref().map(|keys| {
        let Files { certificate, key, ca } = &keys.options().files;
        format!(" --tls --cacert {} --cert {} --key {}", ca.display(), certificate.display(), key.display())
    });
    let username = plan.access.credentials.as_ref().and_then(|login| login.username.as_ref());
    let user = username.map(|username| format!(" --user {username}")).unwrap_or_default();
    format!("redis-cli{}{user} -h {} -p {}", tls.unwrap_or_default(), store.host(), store.port())
}

/// Returns the `cluster-announce-*` settings that make each Redis Cluster node advertise its sidecar's ports.
pub fn announce(plan: &Plan) -> Vec<(&PlannedNode, [(&'static str, u16); 2])> {
    if plan.way != Way::Links || !plan.has_shards {
        return Vec::new();
    }
    let port = if plan.access.keys.is_some() { "cluster-announce-tls-port" } else { "cluster-announce-port" };
    let settings = |member: &Member| {
        let planned = plan.node(member)?;
        Some((planned, [(port, member.ports.link), ("cluster-announce-bus-port", member.ports.bus_link)]))
    };
    plan.members.iter().filter_map(settings).collect()
}
