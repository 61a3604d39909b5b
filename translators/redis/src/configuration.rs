//! Decides what a server lacks, or has in addition to its release, because of its configuration. Stores on a link tell it
//! themselves; for a server that will load a file, a person does.

use segue_core::{Capabilities, Loss};

use crate::{
    capabilities::{self, DATABASES},
    modules::MasterModules,
    rdb,
    releases::StoreVersion,
};

/// What the configuration of a receiving server changes.
#[derive(Clone, Debug, Default)]
pub struct Configuration {
    /// The number of databases, where the sender has more.
    pub databases: Option<u64>,
    /// The modules of both servers, in addition to those that ship with the release.
    pub modules: MasterModules,
    /// All that the receiver reported.
    pub replica: Capabilities,
}

impl Configuration {
    /// Compares what a master and its replica report. `is_same` indicates whether their releases make no difference.
    pub fn compare(
        (from, master): (StoreVersion, &Capabilities),
        (to, replica): (StoreVersion, &Capabilities),
        is_same: bool,
    ) -> Self {
        let databases = replica.number(DATABASES).filter(|own| match master.number(DATABASES) {
            Some(masters) => masters > *own,
            // On a link that is rewritten anyway, the limit costs nothing.
            None => !is_same,
        });
        let modules = MasterModules::new((from, master), (to, replica), is_same);
        Self { databases, modules, replica: replica.clone() }
    }

    /// Returns whether the receiver is known to lack something that the sender has.
    pub fn lacks_anything(&self) -> bool {
        capabilities::lacks_anything(self)
    }

    pub fn lacks_database(&self, db: u64) -> bool {
        self.databases.is_some_and(|databases| db >= databases)
    }

    /// Returns whether the configuration causes this loss, so that no release would hold the content.
    pub fn causes(&self, loss: &Loss) -> bool {
        capabilities::causes(self, loss)
    }
}

/// The configuration of the server that will load a file. The default says nothing about it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TargetStore {
    pub modules: SharedModules,
    /// The number of its databases.
    pub databases: Option<u64>,
    /// Commands that it has renamed like the server that wrote the file: the original name and the new one.
    pub renamed: Vec<(String, String)>,
}

/// The modules that a server shares with the one that wrote a file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SharedModules {
    /// All that the file has content of.
    All,
    /// These, by the names in `MODULE LIST`.
    Named(Vec<String>),
}

impl Default for SharedModules {
    fn default() -> Self {
        Self::Named(Vec::new())
    }
}

impl TargetStore {
    /// Adds what a person tells about the server to what is known of its release.
    pub fn add_to(&self, target: &mut rdb::Target) {
        target.configuration = Configuration {
            databases: self.databases,
            modules: MasterModules::told(&self.modules),
            replica: Capabilities::default(),
        };
    }
}
