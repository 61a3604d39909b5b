//! Cleans up after tests that are killed, and therefore can't stop their own servers.

use std::{
    fs, thread,
    time::{Duration, Instant},
};

use anyhow::Result;
use rustix::process::{Pid, Signal, WaitOptions, getpid, kill_process, set_child_subreaper, waitpid};
use segue_lab::{cgroup, netns};

/// How long killed processes get to exit. One that is stuck in the kernel is then left behind.
const EXIT_TIME_MAX: Duration = Duration::from_secs(30);
const POLL_PERIOD: Duration = Duration::from_millis(10);

/// Kills all descendants of this process when it is dropped, including daemons, and deletes their network namespaces and cgroups.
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
        let until = Instant::now() + EXIT_TIME_MAX;
        let mut killed = Vec::new();
        // Killing one generation turns the next into children of this process.
        while !children().is_empty() && Instant::now() < until {
            for child in children() {
                let _has_exited = kill_process(child, Signal::KILL);
                // The init process of a PID namespace exits only after the others, so this must not block.
                if let Ok(Some(_)) = waitpid(Some(child), WaitOptions::NOHANG) {
                    killed.push(child);
                }
            }
            thread::sleep(POLL_PERIOD);
        }
        for process in killed {
            netns::delete_left_by(process);
            cgroup::delete_left_by(process);
        }
    }
}

fn children() -> Vec<Pid> {
    let threads = fs::read_dir("/proc/self/task").into_iter().flatten().flatten();
    let lists: String =
        threads.filter_map(|thread| fs::read_to_string(thread.path().join("children")).ok()).collect();
    lists.split_whitespace().filter_map(|pid| Pid::from_raw(pid.parse().ok()?)).collect()
}
