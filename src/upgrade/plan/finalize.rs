//! The finalize phase, which switches the nodes' links to the new release one batch at a time.

use std::collections::BTreeSet;

use super::{index::Index, schedule::NextStep};
use crate::{
    steps::{Action, Step, Timestamp},
    transaction::{Phase, Transaction},
};

impl Transaction {
    /// Schedules the finalize step for up to `batch` nodes at a time, with masters last. An unreachable node is scheduled too,
    /// but doesn't hold up the others.
    pub(crate) fn finalize(&mut self, index: &mut Index, now: Timestamp, actions: &mut Vec<Action>) {
        self.advance(index, now, actions);
        self.follow_releases(index);
        self.await_answers(now);
        let running = self.unfinished().filter(|action| self.topology.answers(&action.node)).count();
        let mut room = self.strategy.batch.saturating_sub(running);
        if !index.queue.is_empty() {
            for name in index.queue.drain(..room.min(index.queue.len())) {
                self.schedule(name, NextStep::from(Step::Finalize), now, actions);
            }
            return;
        }
        let mut left: Vec<_> =
            self.nodes.iter().filter(|(_, node)| !node.finalized).map(|(name, _)| name.clone()).collect();
        if left.is_empty() && !self.upgrade_straggler(index, now, actions) && !self.is_any_in_progress(index)
        {
            self.phase = Phase::Done;
            if self.follows_servers() {
                self.paused = None;
            }
        }
        let asked: BTreeSet<_> = self.unfinished().map(|action| &action.node).collect();
        left.retain(|name| !asked.contains(name));
        let (masters, others): (Vec<_>, Vec<_>) =
            left.into_iter().partition(|name| self.topology.is_master(name));
        for name in others.into_iter().chain(masters) {
            let answers = self.topology.answers(&name);
            if answers && room == 0 {
                index.queue.push_back(name);
                continue;
            }
            room = room.saturating_sub(answers.into());
            self.schedule(name, NextStep::from(Step::Finalize), now, actions);
        }
    }
}
