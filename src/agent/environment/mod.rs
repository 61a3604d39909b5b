//! Everything outside the agent. Apart from its own state directory, the agent reaches nothing else, so the simulation can replace
//! all of it.

pub mod clock;
pub mod host;
mod keys;
pub mod links;
pub mod relay;

use std::sync::Arc;

use arc_swap::ArcSwap;
use segue_config::Additions;
use segue_consensus::Consensus;
use segue_store::control::Store;
use segue_upgrade::state::State;

use clock::Clock;
use host::Host;
use relay::Relay;

pub struct Environment {
    pub clock: Arc<dyn Clock>,
    pub consensus: Arc<dyn Consensus<State>>,
    /// The driver for this node's server, or `None` on a witness.
    pub driver: Option<Arc<dyn Store>>,
    pub relay: Arc<dyn Relay>,
    pub host: Arc<dyn Host>,
    /// The settings that [`Relay::config`] has no fields for. A reload replaces them.
    pub additions: Arc<ArcSwap<Additions>>,
}
