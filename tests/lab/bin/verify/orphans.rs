//! Cleans up after tests that are killed, and therefore can't stop their own servers.

use std::fs;

use anyhow::Result;
use rustix::process::{Pid, Signal, WaitOptions, getpid, kill_process, set_child_subreaper, waitpid};
use segue_lab::netns;

/// Kills all descendants of this process when it is dropped, including daemons, and deletes their network namespaces.
pub struct Orphans(());

impl Orphans {
    /// Makes this process the parent of every descendant whose own parent exits.
    pub fn adopt() -> Result<Self> {
        set_child_subreaper(Some(getpid()))?;
        Ok(Self(()))
    }

    /// Reaps the daemons that have exited, as init would. `own` are the children whose exit status is still needed.
    pub fn reap(&self, own: &[Pid]) {
        for orphan in children().into_iter().filter(|child| !own.contains(child)) {
            let _may_still_run = waitpid(Some(orphan), WaitOptions::NOHANG);
        }
    }
}

impl Drop for Orphans {
    fn drop(&mut self) {
        // Killing one generation turns the next into children of this process.
        loop {
            let generation = children();
            if generation.is_empty() {
                return;
            }
            for child in generation {
                let _has_exited = kill_process(child, Signal::KILL);
                // The init process of a PID namespace exits only after the others, so this must not block.
                if let Ok(Some(_)) = waitpid(Some(child), WaitOptions::NOHANG) {
                    netns::delete_left_by(child);
                }
            }
        }
    }
}

fn children() -> Vec<Pid> {
    let threads = fs::read_dir("/proc/self/task").into_iter().flatten().flatten();
    let lists: String =
        threads.filter_map(|thread| fs::read_to_string(thread.path().join("children")).ok()).collect();
    lists.split_whitespace().filter_map(|pid| Pid::from_raw(pid.parse().ok()?)).collect()
}
