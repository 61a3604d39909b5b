//! Moves random sessions to a new connection at every byte, and compares the replies with those of an undisturbed server.

use std::{
    io::{Read, Write},
    net::TcpStream,
    time::Duration,
};

use anyhow::{Context, Result, bail, ensure};
use segue_core::{
    Protocol, Side,
    carry::{Carrier, Output, Pace, Standing},
};
use segue_lab::{
    server::{Options, Server},
    stores::Store,
    tier,
};

use super::site::{Raw, encode};

/// Command sequences from which random sessions are built.
const PARTS: [&str; 28] = [
    "WATCH n;GET n;MULTI;INCR n;EXEC",
    "SET k 1;WAIT 0 0",
    "SADD s 1 2;SSCAN s 0",
    "DEL 0 1 2 3 4 5 6 7 8 n",
    "INCR n",
    "GET n",
    "HSET h f v;HGETALL h",
    "SELECT 1",
    "SELECT 99",
    "AUTH app word;ACL WHOAMI",
    "HELLO 4",
    "HELLO 3 SETNAME three",
    "HELLO 2 AUTH app word",
    "CLIENT SETNAME a",
    "CLIENT GETNAME",
    "MULTI;INCR n;BLPOP none 0;GET n;EXEC",
    "MULTI;INCR n;DISCARD",
    "MULTI;INCR n;NOTHING;EXEC",
    "EXEC",
    "RPUSH l a;BLPOP l 1",
    "BLPOP none 0.01",
    "SUBSCRIBE a b",
    "PSUBSCRIBE c*;PUBLISH c m",
    "UNSUBSCRIBE",
    "PUNSUBSCRIBE c* d;UNSUBSCRIBE a",
    "PING",
    "RESET",
    "EVAL return(redis.call('incr','n')) 0",
];

/// The standing of a session that becomes bound while the link awaits the reply to one of its own commands. Such a session has to
/// be closed.
const UNKNOWN: Standing = Standing::Broken("its session became unknown during a move");

/// A carrier with its connection to the server.
struct Session {
    carrier: Box<dyn Carrier>,
    server: TcpStream,
    unread: [Vec<u8>; 2],
    out: Output,
}

impl Session {
    /// Exchanges bytes until the session is idle or is waiting for the client.
    fn settle(&mut self, is_cut: bool) -> Result<()> {
        loop {
            for index in [1, 0] {
                let taken =
                    self.carrier.feed(Side::BOTH[index], &self.unread[index], Duration::ZERO, &mut self.out);
                self.unread[index].drain(..taken);
            }
            self.server.write_all(&std::mem::take(&mut self.out.to_server))?;
            match self.carrier.standing() {
                Standing::Idle => return Ok(()),
                Standing::Busy | Standing::Blocked if is_cut => return Ok(()),
                Standing::Busy | Standing::Blocked => {}
                // An `EXEC` or `MULTI` that a subscriber may not send.
                Standing::Bound | UNKNOWN => return Ok(()),
                other => bail!("{other:?}"),
            }
            let mut bytes = [0; 64];
            let count = self.server.read(&mut bytes)?;
            ensure!(count > 0, "the server has closed the connection");
            self.unread[1].extend_from_slice(&bytes[..count]);
        }
    }
}

fn connect(server: &Server) -> Result<TcpStream> {
    let stream = TcpStream::connect(server.address())?;
    stream.set_nodelay(true).and_then(|()| stream.set_read_timeout(Some(Duration::from_secs(10))))?;
    Ok(stream)
}

/// Closes a connection, and returns any remaining bytes from the server. On return, the server has dropped its subscriptions.
fn quit(mut stream: &TcpStream) -> Result<Vec<u8>> {
    let mut rest = Vec::new();
    stream.write_all(&encode("RESET;QUIT"))?;
    stream.read_to_end(&mut rest)?;
    Ok(rest)
}

/// Returns the replies for a session that a switchover interrupts after `cut` bytes, or `None` if it can't be carried over.
fn carried(server: &Server, requests: &[u8], cut: usize) -> Result<Option<Vec<u8>>> {
    let Some(carrier) = segue_redis::Redis.open_carrier() else { bail!("no carrier") };
    let mut session = Session {
        carrier,
        server: connect(server)?,
        unread: [requests[..cut].to_vec(), Vec::new()],
        out: Output::default(),
    };
    session.settle(true)?;
    session.carrier.set_pace(Pace::Held);
    session.unread[0].extend_from_slice(&requests[cut..]);
    session.settle(false)?;
    session.carrier.flush(&mut session.out);
    if !matches!(session.carrier.standing(), Standing::Idle | Standing::Busy) {
        return Ok(None);
    }
    session.settle(false)?;
    quit(&std::mem::replace(&mut session.server, connect(server)?))?;
    session.carrier.attach(Some(&"redis-8.0".parse()?), Duration::ZERO, &mut session.out);
    session.carrier.set_pace(Pace::Normal);
    session.settle(false)?;
    if session.carrier.standing() == UNKNOWN {
        return Ok(None);
    }
    Ok(Some([session.out.to_client, session.unread[1].clone(), quit(&session.server)?].concat()))
}

/// Removes the client IDs from the replies to `HELLO`.
fn without_ids(replies: &[u8]) -> String {
    let text = String::from_utf8_lossy(replies).into_owned();
    text.split("id\r\n:").map(|part| part.trim_start_matches(|c: char| c.is_ascii_digit())).collect()
}

#[test]
fn a_session_that_is_cut_at_any_byte_gets_the_replies_of_an_undisturbed_one() -> Result<()> {
    let server = Server::start(&Store::want("redis-8.0")?, Options::new().arguments(&["--hz", "500"]))?;
    let mut admin = Raw::connect(server.port())?;
    admin.ask("ACL SETUSER app on >word ~* &* +@all")?;
    let (mut moved, mut cuts) = (0, 0);
    for seed in tier::seeds(0..12, 0..300)? {
        let mut random = fastrand::Rng::with_seed(seed);
        let session = [0; 6].map(|_| PARTS[random.usize(..PARTS.len())]).join(";");
        let (requests, mut direct) = (encode(&session), connect(&server)?);
        admin.ask("FLUSHALL")?;
        direct.write_all(&requests)?;
        let expected = without_ids(&quit(&direct)?);
        for cut in 0..=requests.len() {
            admin.ask("FLUSHALL")?;
            cuts += 1;
            if let Some(replies) = carried(&server, &requests, cut)
                .with_context(|| format!("seed {seed}, cut {cut}: {session}"))?
            {
                assert_eq!(without_ids(&replies), expected, "seed {seed}, cut {cut}: {session}");
                moved += 1;
            }
        }
    }
    ensure!(moved * 10 > cuts * 8, "only {moved} of {cuts} sessions were carried");
    Ok(())
}
