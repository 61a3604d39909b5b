//! Inheritable process attributes: umask, resource limits, nice value, CPU affinity and OOM score. A server that is restarted
//! without a systemd unit must be given the same ones again.

use std::{collections::BTreeMap, fs, thread};

use anyhow::{Result, anyhow};
use rustix::{
    fs::Mode,
    process::{self, Pid, Resource, Rlimit},
    thread::{CpuSet, sched_getaffinity, sched_setaffinity},
};
use serde::{Deserialize, Serialize};

use crate::{account::Account, process::Process};

/// Maps the resource names in `/proc/PID/limits` to their rlimit constants.
const RESOURCES: [(&str, Resource); 16] = [
    ("cpu time", Resource::Cpu),
    ("file size", Resource::Fsize),
    ("data size", Resource::Data),
    ("stack size", Resource::Stack),
    ("core file size", Resource::Core),
    ("resident set", Resource::Rss),
    ("processes", Resource::Nproc),
    ("open files", Resource::Nofile),
    ("locked memory", Resource::Memlock),
    ("address space", Resource::As),
    ("file locks", Resource::Locks),
    ("pending signals", Resource::Sigpending),
    ("msgqueue size", Resource::Msgqueue),
    ("nice priority", Resource::Nice),
    ("realtime priority", Resource::Rtprio),
    ("realtime timeout", Resource::Rttime),
];
const OWN_OOM_SCORE: &str = "/proc/self/oom_score_adj";

/// The soft and hard values of a resource limit. `None` means unlimited.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Limit {
    soft: Option<u64>,
    hard: Option<u64>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProcessAttributes {
    umask: Option<u32>,
    limits: BTreeMap<String, Limit>,
    nice: Option<i32>,
    processors: Vec<usize>,
    /// The process's `oom_score_adj`. `None` if the server adjusts its own score at startup, relative to the inherited value.
    pub oom_score: Option<i32>,
}

impl ProcessAttributes {
    #[must_use]
    pub fn of(process: Process) -> Self {
        let pid = Pid::from_raw(process.pid);
        let allowed = sched_getaffinity(pid).unwrap_or_else(|_| CpuSet::new());
        Self {
            umask: process.status("Umask").and_then(|mask| u32::from_str_radix(&mask, 8).ok()),
            limits: parse_limits(&process.read("limits")),
            nice: process::getpriority_process(pid).ok(),
            processors: (0..CpuSet::MAX_CPU).filter(|number| allowed.is_set(*number)).collect(),
            oom_score: process.read("oom_score_adj").trim().parse().ok(),
        }
    }

    fn own() -> Option<Self> {
        Process::of(process::getpid().as_raw_pid()).map(Self::of)
    }

    /// Lists the attributes that the current process is not privileged enough to pass on to a child.
    #[must_use]
    pub fn out_of_reach(&self) -> Vec<String> {
        let Some(own) = Self::own().filter(|_| Account::own().uid != 0) else { return Vec::new() };
        let hard = |limit: &Limit| limit.hard.unwrap_or(u64::MAX);
        let mut lost = Vec::new();
        for (name, limit) in &self.limits {
            if own.limits.get(name).is_some_and(|own| hard(own) < hard(limit)) {
                lost.push(format!("its limit of {name}"));
            }
        }
        for (name, wanted, own) in
            [("nice value", self.nice, own.nice), ("OOM score", self.oom_score, own.oom_score)]
        {
            if wanted.is_some() && wanted < own {
                lost.push(format!("its {name}"));
            }
        }
        lost
    }

    /// Applies these process attributes, as far as privileges allow, and calls `start` so that the processes it spawns inherit
    /// them.
    ///
    /// # Errors
    /// Returns the error from `start`.
    pub fn pass_on<T: Send>(&self, start: impl FnOnce() -> Result<T> + Send) -> Result<T> {
        let before = Self::own();
        // The priority and the processors belong to a thread, and a lower priority can't be undone.
        let with_properties = || {
            self.apply_to_process();
            self.apply_to_thread();
            start()
        };
        let started = thread::scope(|scope| scope.spawn(with_properties).join());
        before.inspect(Self::apply_to_process);
        started.unwrap_or_else(|_| Err(anyhow!("a thread panicked")))
    }

    fn apply_to_process(&self) {
        if let Some(mask) = self.umask {
            process::umask(Mode::from_raw_mode(mask));
        }
        for (name, resource) in RESOURCES {
            let Some(Limit { soft, hard }) = self.limits.get(name).copied() else { continue };
            if process::setrlimit(resource, Rlimit { current: soft, maximum: hard }).is_err() {
                let maximum = process::getrlimit(resource).maximum;
                let current = [soft, maximum].into_iter().flatten().min();
                let _denied = process::setrlimit(resource, Rlimit { current, maximum });
            }
        }
        if let Some(score) = self.oom_score {
            let _denied = fs::write(OWN_OOM_SCORE, score.to_string());
        }
    }

    fn apply_to_thread(&self) {
        if let Some(nice) = self.nice {
            let _denied = process::setpriority_process(None, nice);
        }
        let mut allowed = CpuSet::new();
        self.processors
            .iter()
            .filter(|number| **number < CpuSet::MAX_CPU)
            .for_each(|number| allowed.set(*number));
        let _none_available = sched_setaffinity(None, &allowed);
    }
}

fn parse_limits(text: &str) -> BTreeMap<String, Limit> {
    let limit_of = |name: &str| {
        let values = text.lines().find_map(|line| line.strip_prefix("Max ")?.strip_prefix(name))?;
        let mut values = values.split_whitespace().map(|value| value.parse().ok());
        Some((name.to_owned(), Limit { soft: values.next()?, hard: values.next()? }))
    };
    RESOURCES.iter().filter_map(|(name, _)| limit_of(name)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_limits_in_proc_are_those_that_the_kernel_reports() {
        let own = ProcessAttributes::own().unwrap();
        for (name, resource) in RESOURCES {
            let Rlimit { current, maximum } = process::getrlimit(resource);
            assert_eq!(own.limits[name], Limit { soft: current, hard: maximum }, "{name}");
        }
        assert!(own.umask.is_some() && !own.processors.is_empty() && own.out_of_reach().is_empty());
    }
}
