//! Finds the process at the other end of a server's connection, with ss(8).

use std::net::SocketAddr;

use segue_base::net::canonical;
use serde::{Deserialize, Serialize};

use crate::command::{run, tool};

/// A connection as the server lists it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Connection {
    /// The server's file descriptor.
    pub descriptor: u32,
    /// The client's TCP port, or 0 for a Unix socket. The descriptor alone may belong to another client by now.
    pub port: u16,
}

/// Describes the client's process, such as `redis-cli, pid 4711`. Returns `None` if it is on another host or hidden from this user.
#[must_use]
pub fn client_process(server_pid: u64, connection: Connection) -> Option<String> {
    let sockets =
        run(&mut tool("ss", &["--no-header", "--numeric", "--processes", "--tcp", "--unix"])).ok()?;
    find(&sockets, server_pid, connection)
}

fn find(sockets: &str, server_pid: u64, Connection { descriptor, port }: Connection) -> Option<String> {
    let sockets: Vec<_> = sockets.lines().filter_map(Socket::parse).collect();
    let owner = format!(",pid={server_pid},fd={descriptor})");
    let accepted = sockets.iter().find(|socket| socket.users.contains(&owner))?;
    if matches!(accepted.peer, End::Tcp(peer) if peer.port() != port) {
        return None;
    }
    let client =
        sockets.iter().find(|socket| (socket.peer, socket.local) == (accepted.local, accepted.peer))?;
    let (name, rest) = client.users.split_once("\",pid=")?;
    Some(format!("{name}, pid {}", rest.split(',').next()?))
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum End {
    Tcp(SocketAddr),
    /// The inode of a Unix socket.
    Unix(u64),
}

struct Socket<'a> {
    local: End,
    peer: End,
    /// The processes that have it open, from the name of the first on.
    users: &'a str,
}

impl<'a> Socket<'a> {
    fn parse(line: &'a str) -> Option<Self> {
        let (columns, users) = line.split_once("users:((\"")?;
        let tcp = |word: &str| word.parse().ok().map(canonical).map(End::Tcp);
        let unix = |word: &str| word.parse().ok().map(End::Unix);
        let (local, peer) = match *columns.split_whitespace().collect::<Vec<_>>() {
            ["tcp", .., local, peer] => (tcp(local)?, tcp(peer)?),
            [.., local, _, peer] => (unix(local)?, unix(peer)?),
            _ => return None,
        };
        Some(Self { local, peer, users })
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const SOCKETS: &str = r#"u_str ESTAB 0 0 /run/my db.sock 501 * 500 users:(("redis-server",pid=7,fd=9))
u_str ESTAB 0 0 * 500 * 501 users:(("php-fpm",pid=31,fd=4),("php-fpm",pid=30,fd=4))
tcp ESTAB 0 0 [::ffff:127.0.0.1]:6379 [::ffff:127.0.0.1]:5000 users:(("redis-server",pid=7,fd=8))
tcp ESTAB 0 0 127.0.0.1:5000 127.0.0.1:6379 users:(("redis-cli",pid=20,fd=3))
tcp ESTAB 0 0 10.0.0.1:6379 10.0.0.9:5001 users:(("redis-server",pid=7,fd=10))"#;

    #[test]
    fn a_local_client_is_found_unless_its_descriptor_has_been_reused() {
        let found = |descriptor, port| find(SOCKETS, 7, Connection { descriptor, port });
        assert_eq!(found(8, 5000).as_deref(), Some("redis-cli, pid 20"));
        assert_eq!(found(9, 0).as_deref(), Some("php-fpm, pid 31"));
        assert_eq!([found(8, 5002), found(10, 5001), found(11, 0)], [None, None, None]);
    }

    proptest! {
        #[test]
        fn a_cut_listing_never_gives_another_process(length in 0..SOCKETS.len()) {
            let found = find(&SOCKETS[..length], 7, Connection { descriptor: 8, port: 5000 });
            prop_assert!(found.is_none_or(|process| "redis-cli, pid 20".starts_with(&process)));
        }
    }
}
