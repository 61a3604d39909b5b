//! The limits that all links share: their number, their buffers, their pipes and their files.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed},
    },
    time::{Duration, Instant},
};

use segue_base::net::{
    pipes::{PIPE_FILES, PipePool},
    rlimit,
};
use segue_config as config;

/// Time limit for the use of an [`OverdraftPermit`]. A link that exceeds it ends.
pub const OVERDRAFT_TIME_MAX: Duration = Duration::from_secs(10);
/// Most bytes read at once while the [`BufferBudget`] is used up: enough for small messages.
pub const PRESSURE_READ_BYTES: usize = 1 << 10;
/// Files that a link needs: its two sockets.
const LINK_FILES: usize = 2;
/// Files for everything else: listeners, the admin API's connections, probes, saved states, the runtimes.
const OTHER_FILES: usize = 256;
/// The part of the files for links and pipes that pipes may use where there are too few for both: a quarter.
const PIPES_PART: usize = 4;

/// A limit of the relay. The limits of a session are named by its faults.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Limit {
    Links,
    UndecidedLinks,
    HeldBytesTotal,
    Pipes,
    OpenFiles,
    HandshakeTime,
    DialTime,
    TlsHandshakeTime,
    PairingTime,
}

impl Limit {
    pub const ALL: [Self; 9] = [
        Self::Links,
        Self::UndecidedLinks,
        Self::HeldBytesTotal,
        Self::Pipes,
        Self::OpenFiles,
        Self::HandshakeTime,
        Self::DialTime,
        Self::TlsHandshakeTime,
        Self::PairingTime,
    ];

    /// Returns the limit's key in `[limits]`: a stable label, as in `segue_limit_hits_total{limit}`.
    pub const fn key(self) -> &'static str {
        match self {
            Self::Links => "links_max",
            Self::UndecidedLinks => "undecided_links_max",
            Self::HeldBytesTotal => "held_bytes_total_max",
            Self::Pipes => "pipes_max",
            // Set by the system, not by the config.
            Self::OpenFiles => "open_files",
            Self::HandshakeTime => "handshake_timeout_ms",
            Self::DialTime => "dial_timeout_ms",
            Self::TlsHandshakeTime => "tls_handshake_timeout_ms",
            Self::PairingTime => "pairing_timeout_ms",
        }
    }

    /// Returns the reason for links refused at this limit: a stable label, as in `segue_refusals_total{reason}`.
    pub const fn reason(self) -> &'static str {
        match self {
            Self::Links => "links-max",
            Self::UndecidedLinks => "undecided-links-max",
            Self::HeldBytesTotal => "held-bytes-total-max",
            Self::Pipes => "pipes-max",
            Self::OpenFiles => "open-files",
            Self::HandshakeTime => "handshake-timeout",
            Self::DialTime => "dial-timeout",
            Self::TlsHandshakeTime => "tls-timeout",
            Self::PairingTime => "missing-connection",
        }
    }
}

/// Limits on what all links together use.
#[derive(Debug)]
pub struct Admission {
    pub open: LinkCounter,
    pub undecided: LinkCounter,
    standbys: LinkCounter,
    pub buffers: Arc<BufferBudget>,
    pub pipes: PipePool,
    /// Number of files that the system lets the process open.
    files_max: AtomicUsize,
}

impl Admission {
    pub fn new(limits: &config::Limits) -> Self {
        Self {
            open: LinkCounter::default(),
            undecided: LinkCounter::default(),
            standbys: LinkCounter::default(),
            buffers: Arc::new(BufferBudget::new(limits.held_bytes_total_max)),
            pipes: PipePool::new(limits.pipes_max),
            files_max: AtomicUsize::default(),
        }
    }

    /// Applies new limits, and raises the process's limit of open files to what they need.
    pub fn set_limits(&self, limits: &config::Limits) {
        self.buffers.set_bytes_max(limits.held_bytes_total_max);
        let wanted = limits
            .links_max
            .saturating_mul(LINK_FILES)
            .saturating_add(limits.pipes_max.saturating_mul(PIPE_FILES))
            .saturating_add(OTHER_FILES);
        let files_max = rlimit::raise_limit(wanted);
        self.files_max.store(files_max, Relaxed);
        let pipes = self.pipes_max(limits);
        self.pipes.set_pipes_max(pipes);
        if files_max < wanted {
            let links = self.links_max(limits);
            tracing::warn!(
                files_max,
                wanted,
                links_max = limits.links_max,
                pipes_max = limits.pipes_max,
                "the system lets this process open too few files for limits.links_max and limits.pipes_max: {links} links are \
                 accepted, and {pipes} pipes are used; raise its hard limit (LimitNOFILE)"
            );
        }
    }

    pub fn files_max(&self) -> usize {
        self.files_max.load(Relaxed)
    }

    /// Returns how many links may be open: as many as the config allows, unless they would take the files that hooks, the
    /// admin API and pipes need.
    pub fn links_max(&self, limits: &config::Limits) -> usize {
        let pipe_files = self.pipes_max(limits).saturating_mul(PIPE_FILES);
        limits.links_max.min(self.relay_files().saturating_sub(pipe_files) / LINK_FILES)
    }

    /// Returns how many pipes may be open: as many as the config allows, unless they would take more than the files that links
    /// leave and more than a part of all. Without a pipe, a link is only slower.
    fn pipes_max(&self, limits: &config::Limits) -> usize {
        let files = self.relay_files();
        let left = files.saturating_sub(limits.links_max.saturating_mul(LINK_FILES));
        limits.pipes_max.min(left.max(files / PIPES_PART) / PIPE_FILES)
    }

    /// Returns the number of files for links and pipes.
    fn relay_files(&self) -> usize {
        match self.files_max() {
            0 => usize::MAX,
            files_max => files_max - OTHER_FILES.min(files_max / 2),
        }
    }

    /// Admits a carried client's second connection to a server, if the open links leave a file for it.
    pub fn admit_standby(&self) -> Option<LinkPermit<'_>> {
        self.standbys
            .acquire(self.relay_files().saturating_sub(self.open.acquired().saturating_mul(LINK_FILES)))
    }

    /// Admits a connection as an open and as an undecided link.
    ///
    /// # Errors
    /// The limit that is reached, and a description of it.
    pub fn admit(
        &self,
        limits: &config::Limits,
    ) -> Result<(LinkPermit<'_>, LinkPermit<'_>), (Limit, String)> {
        let (links_max, undecided_links_max) = (self.links_max(limits), limits.undecided_links_max);
        if self.buffers.is_full() {
            let bytes_max = self.buffers.bytes_max();
            let detail = format!("all links together buffer limits.held_bytes_total_max = {bytes_max} bytes");
            return Err((Limit::HeldBytesTotal, detail));
        }
        let open = self.open.acquire(links_max).ok_or_else(|| {
            if links_max < limits.links_max {
                let files_max = self.files_max();
                let detail = format!(
                    "{links_max} links are open, and the system lets this process open only {files_max} files (LimitNOFILE)"
                );
                return (Limit::OpenFiles, detail);
            }
            (Limit::Links, format!("limits.links_max = {links_max} links are open"))
        })?;
        let undecided = self.undecided.acquire(undecided_links_max).ok_or_else(|| {
            let detail = format!(
                "limits.undecided_links_max = {undecided_links_max} links are open that are not yet known to come \
                 from a client or a replica"
            );
            (Limit::UndecidedLinks, detail)
        })?;
        Ok((open, undecided))
    }
}

/// Counts links of one kind up to a limit.
#[derive(Debug, Default)]
pub struct LinkCounter {
    acquired: AtomicUsize,
}

/// Permission for one link of a [`LinkCounter`], returned on drop.
#[derive(Debug)]
pub struct LinkPermit<'a> {
    counter: &'a LinkCounter,
}

impl LinkCounter {
    /// Returns `None` if `max` permits are in use.
    pub fn acquire(&self, max: usize) -> Option<LinkPermit<'_>> {
        let add_one = |acquired: usize| (acquired < max).then(|| acquired.saturating_add(1));
        self.acquired.fetch_update(Relaxed, Relaxed, add_one).ok()?;
        Some(LinkPermit { counter: self })
    }

    /// Returns the number of permits in use.
    pub fn acquired(&self) -> usize {
        self.acquired.load(Relaxed)
    }
}

impl Drop for LinkPermit<'_> {
    fn drop(&mut self) {
        self.counter.acquired.fetch_sub(1, Relaxed);
    }
}

/// Counts the bytes that all links buffer together.
///
/// The limit is a soft one: a link that reaches it while it buffers half a message could never finish that. So one
/// link at a time may exceed it, with an [`OverdraftPermit`].
#[derive(Debug)]
pub struct BufferBudget {
    bytes: AtomicUsize,
    bytes_max: AtomicUsize,
    is_overdrawn: AtomicBool,
}

/// Permission to buffer more although the [`BufferBudget`] is used up, returned on drop.
#[derive(Debug)]
pub struct OverdraftPermit {
    budget: Arc<BufferBudget>,
    since: Instant,
}

impl BufferBudget {
    pub fn new(bytes_max: usize) -> Self {
        let (bytes, is_overdrawn) = (AtomicUsize::new(0), AtomicBool::new(false));
        Self { bytes, bytes_max: AtomicUsize::new(bytes_max), is_overdrawn }
    }

    pub fn bytes(&self) -> usize {
        self.bytes.load(Relaxed)
    }

    pub fn bytes_max(&self) -> usize {
        self.bytes_max.load(Relaxed)
    }

    pub fn set_bytes_max(&self, bytes_max: usize) {
        self.bytes_max.store(bytes_max, Relaxed);
    }

    pub fn is_full(&self) -> bool {
        self.bytes() >= self.bytes_max()
    }

    /// Records that a link buffers `after` bytes instead of `before`.
    pub fn change(&self, before: usize, after: usize) {
        if after > before {
            self.bytes.fetch_add(after - before, Relaxed);
        } else if after < before {
            self.bytes.fetch_sub(before - after, Relaxed);
        }
    }

    /// Returns `None` while another link has the permit.
    pub fn try_overdraft(self: &Arc<Self>) -> Option<OverdraftPermit> {
        let is_free = !self.is_overdrawn.swap(true, Relaxed);
        is_free.then(|| OverdraftPermit { budget: self.clone(), since: Instant::now() })
    }
}

impl OverdraftPermit {
    pub fn is_expired(&self) -> bool {
        self.since.elapsed() > OVERDRAFT_TIME_MAX
    }
}

impl Drop for OverdraftPermit {
    fn drop(&mut self) {
        self.budget.is_overdrawn.store(false, Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_counter_gives_no_more_permits_than_its_limit() {
        let counter = LinkCounter::default();
        let permits: Vec<_> = (0..3).map_while(|_| counter.acquire(2)).collect();
        assert_eq!((permits.len(), counter.acquired()), (2, 2));
        drop(permits);
        assert_eq!(counter.acquired(), 0);
        assert!(counter.acquire(0).is_none());
    }

    #[test]
    fn links_leave_files_for_everything_else() {
        let limits = config::Limits { links_max: 1000, pipes_max: 128, ..config::Limits::default() };
        let admission = Admission::new(&limits);
        let links_and_pipes = |files: usize| {
            admission.files_max.store(files, Relaxed);
            (admission.links_max(&limits), admission.pipes_max(&limits))
        };
        let wanted = 1000 * LINK_FILES + 128 * PIPE_FILES + OTHER_FILES;
        assert_eq!([0, wanted].map(links_and_pipes), [(1000, 128); 2]);
        assert_eq!([1256, 100].map(links_and_pipes), [(375, 125), (19, 6)]);
        let open: Vec<_> = (0..19).map(|_| admission.admit(&limits).unwrap()).collect();
        assert_eq!(admission.admit(&limits).unwrap_err().0, Limit::OpenFiles);
        drop(open);
    }

    #[test]
    fn one_link_at_a_time_may_exceed_the_budget() {
        let budget = Arc::new(BufferBudget::new(100));
        budget.change(0, 60);
        assert!(!budget.is_full());
        budget.change(0, 40);
        assert!(budget.is_full());
        let permit = budget.try_overdraft().unwrap();
        assert!(budget.try_overdraft().is_none());
        drop(permit);
        assert!(budget.try_overdraft().is_some());
        budget.change(60, 0);
        assert_eq!((budget.bytes(), budget.is_full()), (40, false));
    }
}
