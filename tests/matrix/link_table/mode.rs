//! The replication setups to test.

use std::fmt;

use anyhow::Result;
use segue_lab::stores::{Family, Store, Version};

use super::modules;

/// Password for the default user on both servers, and for the user that replicas authenticate as.
pub const SECRET: &str = "secret-of-the-table";
pub const REPLICATOR: &str = "replicator";

/// A replication setup.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    /// The master writes its snapshot to a file first.
    File,
    /// The master streams its snapshot as it generates it, and the replica loads it straight from the socket.
    Diskless,
    /// The snapshot is sent over a separate connection.
    DualChannel,
    /// Both servers require a password, and the replica authenticates as a dedicated user.
    Login,
    /// Both servers have renamed and disabled the same commands.
    Renamed,
    /// Both servers have loaded the same modules.
    Modules,
    /// Both servers are nodes of a Redis Cluster.
    Cluster,
}

impl Mode {
    pub const ALL: [Self; 7] = [
        Self::File,
        Self::Diskless,
        Self::DualChannel,
        Self::Login,
        Self::Renamed,
        Self::Modules,
        Self::Cluster,
    ];

    pub const fn label(self) -> &'static str {
        match self {
            Self::File => "file",
            Self::Diskless => "diskless",
            Self::DualChannel => "dual-channel",
            Self::Login => "login",
            Self::Renamed => "renamed",
            Self::Modules => "modules",
            Self::Cluster => "cluster",
        }
    }

    /// Returns whether the server with this catalogue name can be a master in this mode.
    pub fn is_for(self, master: &str) -> bool {
        self != Self::DualChannel || master.starts_with("redis-8") || master.starts_with("valkey")
    }

    /// Returns the server's command-line options for this mode, omitting those that it doesn't support.
    pub fn arguments(self, store: &Store) -> Result<Vec<String>> {
        let has =
            |family: Family, major: u32| store.family == family && store.version >= Version::new(major, 0, 0);
        let words: &[&str] = match self {
            Self::File => &["--repl-diskless-sync", "no"],
            Self::Diskless if store.version < Version::new(6, 0, 0) => &["--repl-diskless-sync", "yes"],
            Self::Diskless => &["--repl-diskless-sync", "yes", "--repl-diskless-load", "swapdb"],
            Self::DualChannel if has(Family::Redis, 8) => {
                &["--repl-diskless-sync", "yes", "--repl-rdb-channel", "yes"]
            }
            Self::DualChannel if has(Family::Valkey, 8) => {
                &["--repl-diskless-sync", "yes", "--dual-channel-replication-enabled", "yes"]
            }
            Self::DualChannel => &["--repl-diskless-sync", "yes"],
            Self::Login if store.version < Version::new(6, 0, 0) => {
                &["--requirepass", SECRET, "--masterauth", SECRET]
            }
            Self::Login => &["--requirepass", SECRET, "--masterauth", SECRET, "--masteruser", REPLICATOR],
            Self::Renamed => &[
                "--rename-command",
                "DEL",
                "zap",
                "--rename-command",
                "INCR",
                "tick",
                "--rename-command",
                "SPOP",
                "",
            ],
            Self::Modules => return modules::arguments(),
            Self::Cluster => &["--cluster-enabled", "yes", "--cluster-node-timeout", "15000"],
        };
        Ok(words.iter().map(|word| (*word).to_owned()).collect())
    }

    pub fn command(self, original: &'static str) -> &'static str {
        match (self, original) {
            (Self::Renamed, "DEL") => "zap",
            (Self::Renamed, "INCR") => "tick",
            _ => original,
        }
    }
}

impl fmt::Display for Mode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.label())
    }
}
