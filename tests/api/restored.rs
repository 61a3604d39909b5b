//! Items of earlier releases that `4e9183c9` lacked, so that its pinned program doesn't cover them.

use std::time::{Duration, Instant};

use segue::{
    agent::control::{Observer, ReceivedReport},
    upgrade::transaction::Transaction,
};

type EndedOutage = fn(&mut Observer, &[ReceivedReport], &Transaction, Duration, Instant) -> Option<Duration>;

const _: EndedOutage = Observer::ended_outage;
const _: u32 = segue::cluster::etcd::PROPOSAL_TRIES_MAX;
