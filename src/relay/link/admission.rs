//! Resource limits shared by all links: link count, buffer memory, pipes and file descriptors.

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

/// How long a link may hold an [`OverdraftPermit`] before it is closed.
pub const OVERDRAFT_TIME_MAX: Duration = Duration::from_secs(10);
/// Maximum read size while the [`BufferBudget`] is exhausted. Small messages can still get through.
pub const PRESSURE_READ_BYTES: usize = 1 << 10;
/// File descriptors per link, one for each of its two sockets.
const LINK_FILES: usize = 2;
/// File descriptors reserved for everything except links and pipes: listeners, admin API connections, probes, state files and the
/// runtimes.
const OTHER_FILES: usize = 256;
/// Divisor for the share of file descriptors reserved for pipes (a quarter) when there aren't enough for both links and pipes.
const PIPES_PART: usize = 4;

/// A relay-wide resource limit or timeout. Per-session limits are not listed here, because sessions report them as faults.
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

    /// Returns the limit's key in `[limits]`, which is also its stable label in `segue_limit_hits_total{limit}`.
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

    /// Returns the stable `segue_refusals_total{reason}` label for links refused at this limit.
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

/// Admission control for the resources that all links share.
#[derive(Debug)]
pub struct Admission {
    pub open: LinkCounter,
    pub undecided: LinkCounter,
    standbys: LinkCounter,
    pub buffers: Arc<BufferBudget>,
    pub pipes: PipePool,
    /// The process's open file limit.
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

    /// Applies new limits, and raises the process's open file limit to accommodate them.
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

    /// Returns the effective maximum number of links: the configured limit, reduced if necessary to leave file descriptors for
    /// hooks, the admin API and pipes.
    pub fn links_max(&self, limits: &config::Limits) -> usize {
        let pipe_files = self.pipes_max(limits).saturating_mul(PIPE_FILES);
        limits.links_max.min(self.relay_files().saturating_sub(pipe_files) / LINK_FILES)
    }

    /// Returns the effective maximum number of pipes. The configured limit is capped by the file descriptors that links leave
    /// unused, or by a quarter of the total if that is more. A link without a pipe still works, just more slowly.
    fn pipes_max(&self, limits: &config::Limits) -> usize {
        let files = self.relay_files();
        let left = files.saturating_sub(limits.links_max.saturating_mul(LINK_FILES));
        limits.pipes_max.min(left.max(files / PIPES_PART) / PIPE_FILES)
    }

    /// Returns the number of file descriptors available for links and pipes.
    fn relay_files(&self) -> usize {
        match self.files_max() {
            0 => usize::MAX,
            files_max => files_max - OTHER_FILES.min(files_max / 2),
        }
    }

    /// Admits a second connection for a client, which is opened to the future master ahead of a switchover. Returns `None` if the
    /// open links leave no file descriptor for it.
    pub fn admit_standby(&self) -> Option<LinkPermit<'_>> {
        self.standbys
            .acquire(self.relay_files().saturating_sub(self.open.acquired().saturating_mul(LINK_FILES)))
    }

    /// Admits a new connection and returns two permits: one counts it as an open link, and the other as a link that is still in
    /// its handshake.
    ///
    /// # Errors
    /// Returns the limit that was reached, with a description.
    pub fn admit(
        &self,
        limits: &config::Limits,
    ) -> Result<(LinkPermit<'_>, LinkPermit<'_>), (Limit, String)> {
        let links_max = self.links_max(limits);
        let undecided_links_max = limits.undecided_links_max;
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

/// A permit for one link from a [`LinkCounter`], released on drop.
#[derive(Debug)]
pub struct LinkPermit<'a> {
    counter: &'a LinkCounter,
}

impl LinkCounter {
    /// Acquires a permit, or returns `None` if `max` permits are already in use.
    pub fn acquire(&self, max: usize) -> Option<LinkPermit<'_>> {
        let add_one = |acquired: usize| (acquired < max).then(|| acquired.saturating_add(1));
        self.acquired.try_update(Relaxed, Relaxed, add_one).ok()?;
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

/// Tracks the total number of bytes buffered by all links.
///
/// The limit is soft, because a link that hit a hard limit halfway through a message could never complete it. One link at a time
/// may therefore exceed it by holding an [`OverdraftPermit`].
#[derive(Debug)]
pub struct BufferBudget {
    bytes: AtomicUsize,
    bytes_max: AtomicUsize,
    is_overdrawn: AtomicBool,
}

/// Allows one link to keep buffering while the [`BufferBudget`] is exhausted. Released on drop.
#[derive(Debug)]
pub struct OverdraftPermit {
    budget: Arc<BufferBudget>,
    since: Instant,
}

impl BufferBudget {
    pub fn new(bytes_max: usize) -> Self {
        let bytes = AtomicUsize::new(0);
        let is_overdrawn = AtomicBool::new(false);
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

    /// Records that a link's buffer usage changed from `before` to `after` bytes.
    pub fn change(&self, before: usize, after: usize) {
        if after > before {
            self.bytes.fetch_add(after - before, Relaxed);
        } else if after < before {
            self.bytes.fetch_sub(before - after, Relaxed);
        }
    }

    /// Acquires the overdraft permit, or returns `None` if another link holds it.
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
