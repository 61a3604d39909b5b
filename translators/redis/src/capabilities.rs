//! Configuration-dependent capabilities of Redis-compatible servers, and the losses that occur when a replica lacks them.

use segue_core::{Capability, Fact, Loss, Module, Reply, Untold};

use crate::{configuration::Configuration, rules::databases::DATABASE};

pub const CLUSTER: &str = "cluster";
pub const DATABASES: &str = "databases";
pub const MODULES: &str = "modules";
pub(crate) const DISKLESS_LOAD: &str = "diskless-load";

const ASK_CLUSTER: &[&str] = &["INFO", "cluster"];

/// A capability, and the consequences of a replica lacking it.
pub struct Entry {
    pub asked: Capability,
    /// Returns whether the replica is known to fall short of its master in this capability. If so, their link is translated even
    /// if both run the same release.
    is_missing: fn(&Configuration) -> bool,
    /// Kinds of loss caused by lacking the capability, regardless of the replica's release.
    losses: &'static [&'static str],
}

/// The capabilities that decide what a replica can hold. If a capability only rules out certain command forms, the rules for those
/// commands check it with `configuration.replica.has(NAME)`.
pub static CAPABILITIES: [Entry; 3] = [
    Entry {
        asked: Capability {
            name: CLUSTER,
            questions: &[ASK_CLUSTER],
            read: is_in_cluster,
            untold: None,
            lacking: None,
        },
        is_missing: |_| false,
        losses: &[],
    },
    Entry {
        asked: Capability {
            name: DATABASES,
            questions: &[
                ASK_CLUSTER,
                &["CONFIG", "GET", "databases"],
                &["CONFIG", "GET", "cluster-databases"],
            ],
            read: databases,
            untold: Some(Untold::Counted {
                by: "SELECT",
                // Most clusters have one database. What is sent to another one would overwrite it.
                otherwise: |store| store.has(CLUSTER).then_some(Fact::Number(1)),
            }),
            lacking: Some(fewer_databases),
        },
        is_missing: |configuration| configuration.databases.is_some(),
        losses: &[DATABASE],
    },
    Entry {
        asked: Capability {
            name: MODULES,
            questions: &[&["MODULE", "LIST"]],
            read: modules,
            untold: Some(Untold::Asked { question: &["INFO", "modules"], read: modules_in_info }),
            lacking: Some(missing_modules),
        },
        is_missing: |configuration| configuration.modules.any_missing(),
        losses: &["module-type", "module-command", "module-aux", "key-metadata", "json-number"],
    },
];

/// Whether a replica loads every snapshot straight from the socket. This affects only the speed of a full sync.
static LOADS_FROM_SOCKET: Capability = Capability {
    name: DISKLESS_LOAD,
    questions: &[&["CONFIG", "GET", "repl-diskless-load"]],
    read: loads_from_socket,
    untold: None,
    lacking: None,
};

/// Returns the capabilities that the sidecar probes servers for.
pub fn asked() -> Vec<&'static Capability> {
    CAPABILITIES.iter().map(|entry| &entry.asked).chain([&LOADS_FROM_SOCKET]).collect()
}

/// Returns whether the receiver is known to lack any of the sender's capabilities, such as a database or a module.
pub fn lacks_anything(configuration: &Configuration) -> bool {
    CAPABILITIES.iter().any(|entry| (entry.is_missing)(configuration))
}

/// Returns whether this loss is caused by the receiver's configuration, so that a different release wouldn't avoid it.
pub fn causes(configuration: &Configuration, loss: &Loss) -> bool {
    CAPABILITIES.iter().any(|entry| entry.losses.contains(&loss.kind) && (entry.is_missing)(configuration))
}

/// Builds the capabilities of a server with the given number of databases and modules.
#[cfg(test)]
pub fn told(databases: impl Into<Option<u64>>, modules: Option<&[(&str, u64)]>) -> segue_core::Capabilities {
    let module = |&(name, version): &(&str, u64)| Module { name: name.to_owned(), version };
    segue_core::Capabilities::default()
        .with(DATABASES, databases.into().map(Fact::Number))
        .with(MODULES, modules.map(|modules| Fact::Modules(modules.iter().map(module).collect())))
}

fn is_in_cluster(answers: &[Option<Reply>]) -> Option<Fact> {
    let info = answers.first()?.as_ref()?.text()?;
    info.lines().any(|line| line.trim_end() == "cluster_enabled:1").then_some(Fact::Yes)
}

/// `on-empty-db` doesn't count, because such a replica writes the snapshot to its disk as soon as it has a key.
fn loads_from_socket(answers: &[Option<Reply>]) -> Option<Fact> {
    let mode = answers.first()?.as_ref()?.list()?.get(1)?.text()?;
    matches!(mode, "swapdb" | "flushdb").then_some(Fact::Yes)
}

fn databases(answers: &[Option<Reply>]) -> Option<Fact> {
    /// Parses a `CONFIG GET` reply. Returns `Some(None)` if the server has no such setting.
    fn setting(answer: Option<&Option<Reply>>) -> Option<Option<u64>> {
        match answer?.as_ref()?.list()? {
            [_, value, ..] => value.number().map(Some),
            _ => Some(None),
        }
    }
    let count = match is_in_cluster(answers) {
        // A cluster without a setting of its own has one database.
        Some(_) => setting(answers.get(2))?.or(Some(1)),
        None => setting(answers.get(1))?,
    };
    count.map(Fact::Number)
}

fn fewer_databases(own: &Fact, others: &Fact) -> Vec<String> {
    let (Fact::Number(own), Fact::Number(others)) = (own, others) else { return Vec::new() };
    match others.saturating_sub(*own) {
        0 => Vec::new(),
        1 => vec![format!("database {own}")],
        _ => vec![format!("databases {own} to {}", others - 1)],
    }
}

fn modules(answers: &[Option<Reply>]) -> Option<Fact> {
    let module = |entry: &Reply| {
        Some(Module { name: entry.field("name")?.text()?.to_owned(), version: entry.field("ver")?.number()? })
    };
    answers.first()?.as_ref()?.list()?.iter().map(module).collect::<Option<_>>().map(Fact::Modules)
}

/// Parses the reply to `INFO modules`, which is empty before Redis 6.0.
fn modules_in_info(answer: &Reply) -> Option<Fact> {
    let info = answer.text()?;
    if !info.lines().any(|line| line.trim_end() == "# Modules") {
        return None;
    }
    let module = |line: &str| {
        let (name, fields) = line.split_once(",ver=")?;
        let (version, _) = fields.split_once(',')?;
        Some(Module { name: name.to_owned(), version: version.parse().ok()? })
    };
    // Further sections follow, which the modules write.
    let listed = info.lines().filter_map(|line| line.strip_prefix("module:name="));
    listed.map(module).collect::<Option<_>>().map(Fact::Modules)
}

fn missing_modules(own: &Fact, others: &Fact) -> Vec<String> {
    let (Fact::Modules(own), Fact::Modules(others)) = (own, others) else { return Vec::new() };
    let missing = others.iter().filter(|module| !module.is_in(own));
    missing.map(|Module { name, version }| format!("module {name} {version}")).collect()
}

#[cfg(test)]
mod tests {
    use segue_core::Capabilities;

    use super::*;

    fn text(text: &str) -> Reply {
        Reply::Text(text.to_owned())
    }

    #[test]
    fn a_cluster_has_one_database_unless_it_is_configured_with_more() {
        let setting = |name: &str, value: &str| Some(Reply::List(vec![text(name), text(value)]));
        let (all, none) = (setting("databases", "16"), Some(Reply::List(Vec::new())));
        let more = setting("cluster-databases", "4");
        let count = |cluster: &str, answers: [&Option<Reply>; 2]| {
            let cluster = Some(text(&format!("# Cluster\r\ncluster_enabled:{cluster}\r\n")));
            databases(&[cluster, answers[0].clone(), answers[1].clone()])
        };
        assert_eq!(count("0", [&all, &none]), Some(Fact::Number(16)));
        assert_eq!(count("0", [&all, &more]), Some(Fact::Number(16)));
        assert_eq!(count("1", [&all, &none]), Some(Fact::Number(1)));
        assert_eq!(count("1", [&all, &more]), Some(Fact::Number(4)));
        assert_eq!(count("1", [&None, &None]), None);
        assert_eq!(count("0", [&None, &None]), None);
    }

    #[test]
    fn a_load_is_diskless_only_if_it_never_goes_through_a_file() {
        let mode =
            |value| loads_from_socket(&[Some(Reply::List(vec![text("repl-diskless-load"), text(value)]))]);
        assert_eq!([mode("swapdb"), mode("flushdb")], [Some(Fact::Yes), Some(Fact::Yes)]);
        assert_eq!([mode("disabled"), mode("on-empty-db")], [None, None]);
        assert_eq!(loads_from_socket(&[Some(Reply::List(Vec::new()))]), None);
        assert_eq!(loads_from_socket(&[None]), None);
    }

    #[test]
    fn modules_are_known_only_if_the_store_lists_them() {
        let entry = vec![
            text("name"),
            text("bf"),
            text("ver"),
            Reply::Number(20_802),
            text("args"),
            Reply::List(vec![]),
        ];
        let bloom = Module { name: "bf".to_owned(), version: 20_802 };
        assert_eq!(modules(&[Some(Reply::List(vec![Reply::List(entry)]))]), Some(Fact::Modules(vec![bloom])));
        assert_eq!(modules(&[Some(Reply::List(Vec::new()))]), Some(Fact::Modules(Vec::new())));
        assert_eq!(modules(&[None]), None);
    }

    #[test]
    fn a_store_that_refuses_to_list_its_modules_tells_them_by_info() {
        let info = |lines: &[&str]| modules_in_info(&text(&lines.join("\r\n")));
        let bloom = "module:name=bf,ver=20802,api=1,filters=0,usedby=[],using=[],options=[handle-io-errors]";
        let found = Fact::Modules(vec![Module { name: "bf".to_owned(), version: 20_802 }]);
        assert_eq!(info(&["# Modules", bloom, "", "# bf_core", "bf_filters:1", ""]), Some(found));
        assert_eq!(info(&["# Modules", ""]), Some(Fact::Modules(Vec::new())));
        assert_eq!((info(&[""]), info(&["# Modules", "module:name=bf"])), (None, None));
    }

    #[test]
    fn a_store_lacks_what_only_the_other_one_has() {
        let small = told(1, Some(&[("bf", 2), ("search", 3)]));
        let large = told(16, Some(&[("bf", 3), ("search", 3)]));
        assert_eq!(small.lacking(&large, &asked()), ["databases 1 to 15", "module bf 3"]);
        assert_eq!(told(15, None).lacking(&told(16, None), &asked()), ["database 15"]);
        assert!(large.lacking(&small, &asked()).is_empty());
        let unknown = Capabilities::default();
        assert!(unknown.lacking(&large, &asked()).is_empty() && small.lacking(&unknown, &asked()).is_empty());
    }

    #[test]
    fn a_store_that_tells_nothing_is_named_for_each_capability_that_the_status_shows() {
        let shown = CAPABILITIES.iter().filter(|entry| entry.asked.lacking.is_some());
        let names: Vec<_> = shown.map(|entry| entry.asked.name).collect();
        assert_eq!(Capabilities::default().unknown(&asked()), names);
        assert!(told(1, Some(&[])).unknown(&asked()).is_empty());
    }
}
