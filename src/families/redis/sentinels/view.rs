//! Queries the Sentinels' own view of the master and its replicas.
//!
//! A Sentinel identifies servers by address and never forgets one. If two addresses lead to the same server and one of them
//! becomes the master's, the Sentinel treats the other as a misconfigured replica and makes the master a replica of itself.

use std::collections::HashMap;

use redis::Cmd;
use segue_config::StoreAddress;
use segue_store::driver::ConnectOptions;
use tokio::task::JoinSet;

use super::{
    super::connection::{Connection, StoreError, same_address},
    Hello, SentinelGroup,
    inform::open,
};

/// A server as `SENTINEL MASTER` or `SENTINEL REPLICAS` describes it.
pub(super) struct Instance(pub HashMap<String, String>);

impl Instance {
    pub fn field(&self, name: &str) -> &str {
        self.0.get(name).map_or("", String::as_str)
    }

    pub fn has_flag(&self, flag: &str) -> bool {
        self.field("flags").split(',').any(|set| set == flag)
    }

    pub async fn is_at(&self, address: &StoreAddress) -> bool {
        self.address_is(["ip", "port"], address).await
    }

    async fn address_is(&self, [host, port]: [&str; 2], address: &StoreAddress) -> bool {
        let Some(own) = StoreAddress::from_parts(self.field(host), self.field(port)) else { return false };
        same_address(&own, address).await
    }

    pub fn address(&self) -> Option<StoreAddress> {
        StoreAddress::from_parts(self.field("ip"), self.field("port"))
    }

    pub fn label(&self) -> String {
        self.address().map_or_else(|| self.field("name").to_owned(), |address| address.to_string())
    }

    /// Returns whether the Sentinel can currently reach this instance. An unreachable one still shows its last known run ID.
    fn is_alive(&self) -> bool {
        !self.has_flag("disconnected") && !self.has_flag("s_down")
    }
}

/// One Sentinel's view of the master and its replicas, along with the connection to that Sentinel.
pub(super) struct View {
    pub hello: Hello,
    pub sentinel: Connection,
    pub master: Instance,
    replicas: Vec<Instance>,
}

impl View {
    async fn read(hello: Hello, group: &SentinelGroup, own: &ConnectOptions) -> Result<Self, StoreError> {
        let mut sentinel = open(&hello, group, own).await?;
        let mut ask = redis::pipe();
        ask.add_command(query("MASTER", group)).add_command(query("REPLICAS", group));
        let (master, replicas): (_, Vec<_>) = sentinel.ask_all(&ask).await?;
        let replicas = replicas.into_iter().map(Instance).collect();
        Ok(Self { hello, sentinel, master: Instance(master), replicas })
    }

    /// Fails if the Sentinel lists the same server, identified by its run ID, twice.
    pub fn check_run_ids(&self) -> Result<(), String> {
        let Some([one, other]) = same_server(std::iter::once(&self.master).chain(&self.replicas)) else {
            return Ok(());
        };
        if one == other {
            return Err(self.alias(&format!(
                "the master {one} as a replica too, because a replica that lacks replica-announce-ip has appeared at that address"
            )));
        }
        Err(self.alias(&format!("one server under two addresses, {one} and {other}")))
    }

    /// Fails if the Sentinel reports a replica address that isn't in `listed`, the master's own list of replicas. This detects a
    /// server with two addresses sooner than comparing run IDs, which can take up to 10 s and so misses a replica that has just
    /// restarted with a different address.
    async fn check_listed(&self, listed: &[StoreAddress]) -> Result<(), String> {
        let Some(master) = self.master.address() else { return Ok(()) };
        let mut unlisted = Vec::new();
        for replica in &self.replicas {
            let mut is_listed = false;
            for address in listed {
                is_listed |= replica.is_at(address).await;
            }
            match (is_listed, replica.is_alive()) {
                // The master lists some replica under a dead address, so a second one is no alias.
                (true, false) => return Ok(()),
                (false, true)
                    if replica.field("master-link-status") == "ok"
                        && replica.address_is(["master-host", "master-port"], &master).await =>
                {
                    unlisted.push(replica.label());
                }
                _ => {}
            }
        }
        let Some(address) = unlisted.first() else { return Ok(()) };
        Err(self.alias(&format!("a replica under the address {address}, which the master does not list")))
    }

    fn alias(&self, known: &str) -> String {
        let Hello { sentinel, group, .. } = &self.hello;
        format!(
            "the Sentinel at {sentinel} knows {known}, and would make it a replica of itself after a switchover: run \
             SENTINEL RESET {group} on each Sentinel, one at a time; a restart does not help, because sentinel.conf keeps the address"
        )
    }
}

/// Finds two live instances that share a run ID, and returns their addresses.
fn same_server<'a>(instances: impl Iterator<Item = &'a Instance>) -> Option<[String; 2]> {
    let mut seen = HashMap::new();
    instances.filter(|instance| instance.is_alive() && !instance.field("runid").is_empty()).find_map(
        |instance| Some([seen.insert(instance.field("runid"), instance)?.label(), instance.label()]),
    )
}

pub(super) fn query(subcommand: &str, group: &SentinelGroup) -> Cmd {
    redis::cmd("SENTINEL").arg(subcommand).arg(&group.name).take()
}

/// Queries all Sentinels of a group concurrently, skipping those that don't respond. Fails if none does.
pub(super) async fn views(group: &SentinelGroup, own: &ConnectOptions) -> Result<Vec<View>, String> {
    let mut queries = JoinSet::new();
    for hello in group.hellos().cloned() {
        let group = group.clone();
        let own = own.clone();
        let address = hello.sentinel.clone();
        queries.spawn(async move {
            View::read(hello, &group, &own).await.map_err(|error| format!("{address}: {error}"))
        });
    }
    let mut views = any_of(queries.join_all().await)?;
    // The same problem should yield the same message on every attempt.
    views.sort_by(|one, other| one.hello.run_id.cmp(&other.hello.run_id));
    Ok(views)
}

/// Returns the successful results, or the first error if all of them failed.
pub(super) fn any_of<T>(results: Vec<Result<T, String>>) -> Result<Vec<T>, String> {
    if let Some(Err(error)) = results.first().filter(|_| results.iter().all(Result::is_err)) {
        return Err(error.clone());
    }
    Ok(results.into_iter().flatten().collect())
}

/// Checks that the Sentinels will accept a switchover away from this node's server. Unreachable Sentinels are skipped.
///
/// # Errors
/// Fails if a Sentinel is leading a failover, because until that finishes, it reports the server that it promoted even if a hello
/// says otherwise. Also fails if a Sentinel knows a server under two addresses, which happens when the upgrade restarts a server
/// whose announced address hadn't taken effect yet. In that case each call resets one Sentinel, once the previous one has
/// recovered.
pub async fn check_at_rest(group: &SentinelGroup, own: &ConnectOptions) -> Result<(), String> {
    let Ok(views) = views(group, own).await else { return Ok(()) };
    let info = async { Connection::open(own).await?.info().await }.await;
    let info = info.map_err(|error| format!("{}: {error}", own.address))?;
    let listed = info.replicas();
    let listed: Vec<_> =
        listed.iter().filter_map(|line| StoreAddress::from_parts(&line.ip, &line.port.to_string())).collect();
    let is_discovering = |view: &View| {
        view.replicas.is_empty() || view.master.field("num-other-sentinels") == "0" && group.can_be_told()
    };
    let may_reset = !views.iter().any(is_discovering);
    if let Some(view) = views.iter().find(|view| view.master.has_flag("failover_in_progress")) {
        return Err(format!("the Sentinel at {} has not finished its failover", view.hello.sentinel));
    }
    for mut view in views {
        let is_own = info.is_master() && info.get("run_id") == Some(view.master.field("runid"));
        let checked = if is_own { view.check_listed(&listed).await } else { Ok(()) };
        let Err(alias) = view.check_run_ids().and(checked) else { continue };
        if is_own && may_reset && view.sentinel.ask::<u64>(&query("RESET", group)).await.is_ok() {
            tracing::warn!(alias, "this sidecar has reset a Sentinel");
            return Err(format!(
                "the Sentinel at {} knew a stale address, and was reset",
                view.hello.sentinel
            ));
        }
        return Err(alias);
    }
    Ok(())
}

/// Returns the address that the Sentinels report for the server with the given run ID.
pub async fn address_of(group: &SentinelGroup, own: &ConnectOptions, run_id: &str) -> Option<StoreAddress> {
    let views = views(group, own).await.ok()?;
    let mut known = views.iter().flat_map(|view| std::iter::once(&view.master).chain(&view.replicas));
    known.find(|known| known.field("runid") == run_id)?.address()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_live_addresses_with_the_same_run_id_are_one_server() {
        let instance = |(port, run_id, flags)| {
            let fields = [("ip", "10.0.0.1"), ("port", port), ("runid", run_id), ("flags", flags)];
            Instance(fields.map(|(name, value): (&str, &str)| (name.to_owned(), value.to_owned())).into())
        };
        let known = [("1", "a", "master"), ("2", "b", "slave"), ("3", "", "slave")].map(instance);
        let with = |run_id, flags| same_server(known.iter().chain([&instance(("4", run_id, flags))]));
        assert_eq!(with("a", "slave").unwrap(), ["10.0.0.1:1", "10.0.0.1:4"]);
        assert_eq!(with("b", "slave").unwrap(), ["10.0.0.1:2", "10.0.0.1:4"]);
        for (run_id, flags) in
            [("c", "slave"), ("", "slave"), ("b", "slave,disconnected"), ("b", "s_down,slave")]
        {
            assert_eq!(with(run_id, flags), None, "{run_id} {flags}");
        }
    }
}
