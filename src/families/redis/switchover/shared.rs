//! Driver state that is shared across switchover attempts.

use segue_store::directory::NodeDirectory;

use super::{PauseBackoff, Tools, links::CallOffs};
use crate::{sentinels::SentinelWatch, switchover::foreign_orders::ForeignOrders};

#[derive(Clone, Copy)]
pub struct Shared<'a> {
    pub directory: &'a NodeDirectory,
    pub backoff: &'a PauseBackoff,
    pub call_offs: &'a CallOffs,
    pub sentinels: &'a SentinelWatch,
    pub foreign_orders: &'a ForeignOrders,
    pub tools: &'a Tools,
}
