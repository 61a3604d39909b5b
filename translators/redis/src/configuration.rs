//! Determines how a server's configuration adds to or restricts what its release supports. On a link, the servers report their
//! configuration; for a file conversion, the operator supplies it.

use segue_core::{Capabilities, Loss};

use crate::{
    capabilities::{self, DATABASES},
    modules::MasterModules,
    rdb,
    releases::StoreVersion,
};

/// The aspects of a receiving server's configuration that affect translation.
#[derive(Clone, Debug, Default)]
pub struct Configuration {
    /// The receiver's number of databases, if the sender has more.
    pub databases: Option<u64>,
    /// The modules loaded on the two servers, beyond those bundled with their releases.
    pub modules: MasterModules,
    /// All capabilities that the receiver reported.
    pub replica: Capabilities,
}

impl Configuration {
    /// Compares the capabilities of a master and its replica. `is_same` is true if their releases alone would need no
    /// translation.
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

    /// Returns whether the receiver is known to lack any of the sender's capabilities, such as a database or a module.
    pub fn lacks_anything(&self) -> bool {
        capabilities::lacks_anything(self)
    }

    pub fn lacks_database(&self, db: u64) -> bool {
        self.databases.is_some_and(|databases| db >= databases)
    }

    /// Returns whether `loss` is caused by the receiver's configuration, in which case a different release wouldn't avoid it.
    pub fn causes(&self, loss: &Loss) -> bool {
        capabilities::causes(self, loss)
    }
}

/// The configuration of the server that will load a converted file. The default makes no assumptions about that server.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TargetStore {
    pub modules: SharedModules,
    /// The server's number of databases, if known.
    pub databases: Option<u64>,
    /// Commands renamed in the same way on this server and on the one that wrote the file, as `(original, new)` names.
    pub renamed: Vec<(String, String)>,
}

/// The modules loaded on both the target server and the server that wrote the file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SharedModules {
    /// The target server has every module whose data appears in the file.
    All,
    /// The servers share only the listed modules, identified by their `MODULE LIST` names. An entry such as `ReJSON=80200` also
    /// gives the version on the target server, which limits the encodings that it reads. The entry `all` stands for all other modules.
    Named(Vec<String>),
}

impl Default for SharedModules {
    fn default() -> Self {
        Self::Named(Vec::new())
    }
}

impl TargetStore {
    /// Applies this operator-supplied configuration to the release-derived `target`.
    pub fn add_to(&self, target: &mut rdb::Target) {
        target.configuration = Configuration {
            databases: self.databases,
            modules: MasterModules::told(&self.modules),
            replica: Capabilities::default(),
        };
    }
}
