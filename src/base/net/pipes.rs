//! Pipes that move bytes between sockets inside the kernel, with splice(2).
//!
//! A pipe costs [`PIPE_FILES`] file descriptors and, while it is full, its capacity in kernel memory. So links borrow
//! one only while they transfer bulk data, and the number of pipes is limited. Without a pipe, bytes are copied, which
//! is slower but equally correct.

use std::{
    io,
    os::fd::{AsFd, OwnedFd},
    sync::atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed},
};

use parking_lot::{Mutex, MutexGuard};
use rustix::pipe::{PipeFlags, SpliceFlags, fcntl_setpipe_size, pipe_with, splice};

#[doc(hidden)]
pub use crate::legacy::pipes::*;

/// Requested capacity of a pipe. If the kernel refuses it (`pipe-user-pages-soft`), the pipe keeps its default
/// capacity.
pub const PIPE_BYTES: usize = 256 << 10;
/// Requested capacity of a pipe opened while fewer than [`LARGE_PIPES_MAX`] are in use. Large pipes need fewer system calls, but
/// by default the kernel limits each user to 64 MiB of pipe buffers in total.
const LARGE_PIPE_BYTES: usize = 1 << 20;
const LARGE_PIPES_MAX: usize = 16;
/// Number of file descriptors per pipe.
pub const PIPE_FILES: usize = 2;

/// A pool with a limited number of pipes.
#[derive(Debug)]
pub struct PipePool {
    /// Maximum number of pipes, counting both idle and in-use ones.
    pipes_max: AtomicUsize,
    refused: AtomicU64,
    pipes: Mutex<PoolState>,
}

#[derive(Debug)]
struct PoolState {
    idle: Vec<Pipe>,
    in_use: usize,
}

#[derive(Debug)]
struct Pipe {
    out: OwnedFd,
    into: OwnedFd,
}

/// A pipe borrowed from the pool. On drop, it returns to the pool if it is empty and is closed otherwise.
#[derive(Debug)]
pub struct PooledPipe<'a> {
    pool: &'a PipePool,
    /// The borrowed pipe. It is `None` only during drop.
    pipe: Option<Pipe>,
    buffered_bytes: usize,
}

impl PipePool {
    #[must_use]
    pub const fn new(pipes_max: usize) -> Self {
        let pipes_max = AtomicUsize::new(pipes_max);
        let refused = AtomicU64::new(0);
        Self { pipes_max, refused, pipes: Mutex::new(PoolState { idle: Vec::new(), in_use: 0 }) }
    }

    /// Sets the maximum number of pipes. Excess idle pipes are closed immediately, and excess in-use pipes when they are
    /// returned.
    pub fn set_pipes_max(&self, pipes_max: usize) {
        self.pipes_max.store(pipes_max, Relaxed);
        let mut pipes = self.pipes();
        let idle_max = pipes_max.saturating_sub(pipes.in_use);
        pipes.idle.truncate(idle_max);
    }

    pub fn pipes_max(&self) -> usize {
        self.pipes_max.load(Relaxed)
    }

    /// Borrows a pipe. Returns `None` if the pool is at its limit or a new pipe can't be created.
    #[must_use]
    pub fn acquire(&self) -> Option<PooledPipe<'_>> {
        let mut pipes = self.pipes();
        if pipes.in_use >= self.pipes_max.load(Relaxed) {
            self.refused.fetch_add(1, Relaxed);
            return None;
        }
        let bytes = if pipes.in_use < LARGE_PIPES_MAX { LARGE_PIPE_BYTES } else { PIPE_BYTES };
        let pipe = pipes.idle.pop().map_or_else(|| Pipe::open(bytes), Ok).ok()?;
        pipes.in_use = pipes.in_use.saturating_add(1);
        Some(PooledPipe { pool: self, pipe: Some(pipe), buffered_bytes: 0 })
    }

    /// Returns the number of pipes in use.
    #[must_use]
    pub fn in_use(&self) -> usize {
        self.pipes().in_use
    }

    /// Returns the number of requests refused because the pool was at its limit, and resets the counter.
    pub fn take_refused(&self) -> u64 {
        self.refused.swap(0, Relaxed)
    }

    fn pipes(&self) -> MutexGuard<'_, PoolState> {
        self.pipes.lock()
    }
}

impl Pipe {
    fn open(bytes: usize) -> io::Result<Self> {
        let (out, into) = pipe_with(PipeFlags::CLOEXEC | PipeFlags::NONBLOCK)?;
        let _ = fcntl_setpipe_size(&into, bytes);
        Ok(Self { out, into })
    }
}

impl PooledPipe<'_> {
    /// Returns the number of bytes in the pipe.
    #[must_use]
    pub const fn buffered_bytes(&self) -> usize {
        self.buffered_bytes
    }

    /// Splices received bytes from a socket into the pipe. Returns the byte count, or 0 at EOF. The pipe must be empty, because
    /// the kernel returns the same error for a full pipe as for a socket with no data.
    ///
    /// # Errors
    /// The socket fails, or has nothing to read (`WouldBlock`).
    pub fn fill(&mut self, from: impl AsFd) -> io::Result<usize> {
        let pipe = self.pipe.as_ref().ok_or(io::ErrorKind::BrokenPipe)?;
        let count = splice(from, None, &pipe.into, None, LARGE_PIPE_BYTES, flags())?;
        self.buffered_bytes = self.buffered_bytes.saturating_add(count);
        Ok(count)
    }

    /// Splices as many bytes as the socket accepts from the pipe, and returns the byte count.
    ///
    /// # Errors
    /// The socket fails, or its send buffer is full (`WouldBlock`).
    pub fn drain(&mut self, to: impl AsFd) -> io::Result<usize> {
        let pipe = self.pipe.as_ref().ok_or(io::ErrorKind::BrokenPipe)?;
        // Asked for more than the pipe contains, the kernel would delay the last segment until more bytes come.
        let count = splice(&pipe.out, None, to, None, self.buffered_bytes, flags())?;
        self.buffered_bytes = self.buffered_bytes.saturating_sub(count);
        Ok(count)
    }
}

fn flags() -> SpliceFlags {
    SpliceFlags::MOVE | SpliceFlags::NONBLOCK
}

impl Drop for PooledPipe<'_> {
    fn drop(&mut self) {
        let mut pipes = self.pool.pipes();
        pipes.in_use = pipes.in_use.saturating_sub(1);
        let count = pipes.in_use.saturating_add(pipes.idle.len());
        if self.buffered_bytes == 0 && count < self.pool.pipes_max.load(Relaxed) {
            pipes.idle.extend(self.pipe.take());
        }
    }
}

#[cfg(test)]
mod tests {
    use std::{
        io::{Read, Write},
        os::unix::net::UnixStream,
    };

    use super::*;

    #[test]
    fn the_number_of_pipes_in_use_is_limited() {
        let pool = PipePool::new(2);
        let (first, second) = (pool.acquire().unwrap(), pool.acquire().unwrap());
        assert!(pool.acquire().is_none());
        drop(first);
        assert_eq!(pool.in_use(), 1);
        let third = pool.acquire().unwrap();
        assert!(pool.acquire().is_none());
        assert_eq!((pool.take_refused(), pool.take_refused()), (2, 0));
        drop((second, third));
        assert_eq!((pool.in_use(), pool.pipes().idle.len()), (0, 2));
    }

    #[test]
    fn only_the_first_pipes_are_large() {
        let pool = PipePool::new(LARGE_PIPES_MAX + 1);
        let in_use: Vec<_> = std::iter::from_fn(|| pool.acquire()).collect();
        let bytes =
            |at: usize| rustix::pipe::fcntl_getpipe_size(&in_use[at].pipe.as_ref().unwrap().into).unwrap();
        assert_eq!([LARGE_PIPES_MAX - 1, LARGE_PIPES_MAX].map(bytes), [LARGE_PIPE_BYTES, PIPE_BYTES]);
    }

    #[test]
    fn surplus_pipes_are_closed_when_they_are_returned() {
        let pool = PipePool::new(3);
        let in_use: Vec<_> = (0..3).map_while(|_| pool.acquire()).collect();
        pool.set_pipes_max(1);
        drop(in_use);
        assert_eq!((pool.in_use(), pool.pipes().idle.len()), (0, 1));
        pool.set_pipes_max(0);
        assert_eq!((pool.acquire().is_none(), pool.pipes().idle.len()), (true, 0));
    }

    #[test]
    fn a_pipe_that_contains_bytes_is_not_reused() {
        let pool = PipePool::new(1);
        let (mut far, near) = UnixStream::pair().unwrap();
        far.write_all(b"remainder").unwrap();
        let mut pipe = pool.acquire().unwrap();
        assert_eq!(pipe.fill(&near).unwrap(), 9);
        drop(pipe);
        assert_eq!((pool.in_use(), pool.pipes().idle.len()), (0, 0));
    }

    #[test]
    fn bytes_keep_their_order_and_are_counted() {
        let pool = PipePool::new(1);
        let (mut source, near) = UnixStream::pair().unwrap();
        let (far, mut sink) = UnixStream::pair().unwrap();
        near.set_nonblocking(true).unwrap();
        let mut pipe = pool.acquire().unwrap();
        assert_eq!(pipe.fill(&near).unwrap_err().kind(), io::ErrorKind::WouldBlock);
        source.write_all(b"through").unwrap();
        assert_eq!(pipe.fill(&near).unwrap(), 7);
        assert_eq!(pipe.buffered_bytes(), 7);
        assert_eq!(pipe.drain(&far).unwrap(), 7);
        assert_eq!(pipe.buffered_bytes(), 0);
        let mut got = [0; 7];
        sink.read_exact(&mut got).unwrap();
        assert_eq!(&got, b"through");
        drop(source);
        assert_eq!(pipe.fill(&near).unwrap(), 0, "the end of the stream");
    }
}
