//! A minimal proxy for small messages, which only polls, reads and writes. It shows how much of a proxy's time is spent in the
//! kernel.
//!
//! Like Segue, it runs one thread per CPU. It is only useful as a baseline: it has no limits or metrics, doesn't forward
//! half-closes, and blocks a whole thread if a receiver stops reading.

use std::{
    collections::HashMap,
    net::{TcpListener, TcpStream},
    os::fd::OwnedFd,
    sync::Arc,
    thread,
};

use anyhow::{Context, Result};
use parking_lot::Mutex;
use rustix::{
    buffer::spare_capacity,
    event::epoll::{self, EventData, EventFlags},
    io::Errno,
    net::{RecvFlags, SendFlags, recv, send, sockopt},
};

const READ_BYTES: usize = 64 << 10;
const EVENTS_MAX: usize = 256;

/// The links served by one thread. An epoll token holds the link's number, plus a low bit that identifies the readable end.
struct Worker {
    events: OwnedFd,
    links: Mutex<HashMap<u64, [TcpStream; 2]>>,
}

/// Forwards loopback connections from the first port of each pair to the second, until the process is terminated.
///
/// # Errors
/// A port is in use, or a system call fails.
pub fn run(routes: &[[u16; 2]]) -> Result<()> {
    let mut listeners = Vec::new();
    for [from, to] in routes {
        let listener = TcpListener::bind(("127.0.0.1", *from))
            .with_context(|| format!("cannot listen on port {from}"))?;
        // Its connections inherit this.
        sockopt::set_tcp_nodelay(&listener, true)?;
        listeners.push((listener, *to));
    }
    let worker =
        |_| Ok(Worker { events: epoll::create(epoll::CreateFlags::CLOEXEC)?, links: Mutex::default() });
    let workers: Arc<[Worker]> =
        (0..thread::available_parallelism()?.get()).map(worker).collect::<Result<_>>()?;
    for (number, (listener, _)) in (0..).zip(&listeners) {
        epoll::add(&workers[0].events, listener, EventData::new_u64(number), EventFlags::IN)?;
    }
    for number in 1..workers.len() {
        let workers = workers.clone();
        thread::spawn(move || serve(&workers, number, &[]));
    }
    serve(&workers, 0, &listeners)
}

/// Runs one worker's event loop, which serves its own links and, if given `listeners`, accepts connections for all workers.
/// Listeners use epoll tokens below those of all links.
fn serve(workers: &[Worker], own: usize, listeners: &[(TcpListener, u16)]) -> Result<()> {
    let (mut events, mut bytes) = (Vec::with_capacity(EVENTS_MAX), vec![0; READ_BYTES]);
    let mut next_link = listeners.len();
    loop {
        match epoll::wait(&workers[own].events, spare_capacity(&mut events), None) {
            Ok(_) | Err(Errno::INTR) => {}
            Err(error) => return Err(error.into()),
        }
        for number in events.drain(..).map(|event| event.data.u64()) {
            let Some((listener, to)) = listeners.get(number as usize) else {
                workers[own].copy(number, &mut bytes);
                continue;
            };
            let ends = [listener.accept()?.0, TcpStream::connect(("127.0.0.1", *to))?];
            ends[1].set_nodelay(true)?;
            workers[next_link % workers.len()].add(next_link as u64, ends)?;
            next_link += 1;
        }
    }
}

impl Worker {
    fn add(&self, link: u64, ends: [TcpStream; 2]) -> Result<()> {
        let mut links = self.links.lock();
        for (number, end) in (2 * link..).zip(&ends) {
            epoll::add(&self.events, end, EventData::new_u64(number), EventFlags::IN)?;
        }
        links.insert(link, ends);
        Ok(())
    }

    /// Forwards the data that one end of a link has sent, or closes both ends.
    fn copy(&self, event: u64, bytes: &mut [u8]) {
        let mut links = self.links.lock();
        let (link, from) = (event / 2, usize::from(event % 2 == 1));
        let Some(ends) = links.get(&link) else { return };
        match recv(&ends[from], &mut *bytes, RecvFlags::DONTWAIT) {
            Ok((count @ 1.., _))
                if send(&ends[1 - from], &bytes[..count], SendFlags::NOSIGNAL) == Ok(count) => {}
            Err(Errno::WOULDBLOCK) => {}
            _ => drop(links.remove(&link)),
        }
    }
}
