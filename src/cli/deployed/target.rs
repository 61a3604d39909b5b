//! Decides whether a command runs on this host or on a cluster that was deployed from it.

use std::path::Path;

use clap::Args;
use segue_ops::{
    Error,
    deploy::{Cluster, Inventory},
};

use crate::cli::{Failure, SYSTEM_CONFIG, operator::Operator};

/// A command's own arguments, with those that select a deployed cluster.
#[derive(Clone, Debug, Args)]
pub struct Placed<T: Args> {
    #[command(flatten)]
    pub args: T,
    #[command(flatten)]
    pub place: Place,
}

impl<T: Args> From<T> for Placed<T> {
    fn from(args: T) -> Self {
        Self { args, place: Place::default() }
    }
}

#[derive(Clone, Debug, Default, Args)]
pub struct Place {
    /// Cluster that was deployed from this machine [default: the only one].
    #[arg(long, value_name = "NAME", global = true, help_heading = crate::cli::CONNECTION, display_order = 0)]
    pub cluster: Option<String>,
    /// Node of the deployed cluster to run the command on.
    #[arg(long, value_name = "NAME", global = true, help_heading = crate::cli::CONNECTION, display_order = 0)]
    pub node: Option<String>,
    /// Whether `--config` was given, which a default value would hide.
    #[arg(skip)]
    pub has_config: bool,
}

/// A deployed cluster, or one of its nodes.
pub struct Target {
    pub(crate) cluster: Cluster,
    pub(crate) node: Option<String>,
}

impl Place {
    pub const fn is_given(&self) -> bool {
        self.cluster.is_some() || self.node.is_some()
    }

    /// Returns `None` if the command runs locally: it `specifies_sidecar` with `--admin` or `--config`, this host has its own
    /// sidecar, or no cluster was deployed from here.
    pub fn resolve(&self, specifies_sidecar: bool, operator: &Operator) -> Result<Option<Target>, Failure> {
        let is_given = self.is_given();
        if is_given && specifies_sidecar {
            return Err(
                Error::invalid("--cluster and --node can't be combined with --admin or --config").into()
            );
        }
        let inventory = Inventory(operator.clusters.clone());
        let is_local = specifies_sidecar || Path::new(SYSTEM_CONFIG).exists() || inventory.names().is_empty();
        if is_local && !is_given {
            return Ok(None);
        }
        Ok(Some(Target { cluster: inventory.get(self.cluster.as_deref())?, node: self.node.clone() }))
    }
}
