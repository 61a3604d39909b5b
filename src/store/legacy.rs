//! Names from earlier releases of the Rust API.

use segue_config::StoreAddress;
use segue_core::PeerName;

use crate::{
    directory::{NodeDirectory, ResolvedRelease},
    driver::ConnectOptions,
};

#[doc(hidden)]
impl NodeDirectory {
    #[deprecated = "use `uses_tls`"]
    pub fn speaks_tls(&self, name: &PeerName, port: u16) -> bool {
        self.uses_tls(name, port)
    }

    #[deprecated = "use `record_release`"]
    pub fn learned(&self, name: &PeerName, known: ResolvedRelease) {
        self.record_release(name, known);
    }

    #[deprecated = "use `connect_options`"]
    pub async fn way_to(&self, store: &StoreAddress) -> ConnectOptions {
        self.connect_options(store).await
    }
}

pub mod driver {
    pub use crate::driver::SwitchoverControl as StillWanted;
    #[deprecated = "use `StoreStatus`"]
    pub type Seen = crate::driver::StoreStatus;
    #[deprecated = "use `Switchover`"]
    pub type Switch = crate::driver::Switchover;
}
