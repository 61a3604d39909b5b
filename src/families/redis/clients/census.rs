//! Counts a server's applications by where they connect, from samples of `CLIENT LIST`.

use std::{
    collections::BTreeMap,
    net::SocketAddr,
    time::{Duration, Instant},
};

use segue_hosts::process::local_ends;
use segue_redis::{carry::is_blocking, releases::client_commands::is_replicated};
use segue_store::clients::{Census, Client, Ends, Group};

use crate::{
    connection::{Connection, StoreError, client_field},
    info::Info,
    server::effective::current_settings,
};

const SAMPLE_PERIOD: Duration = Duration::from_millis(50);
/// Limit of the lines in all samples beyond the first, because each line blocks the server for about 2 µs.
const LINES_MAX: usize = 20_000;
/// Time after which no further sample is taken. Before 6.2, each one with a new client reads the kernel's table of sockets,
/// which is slow on a busy host.
const SAMPLING_TIME_MAX: Duration = Duration::from_secs(2);
/// How long a connection may be idle and still count as an application's. One that has written gets longer, because it may belong
/// to a periodic job.
const READER_IDLE_S_MAX: u64 = 59;
const WRITER_IDLE_S_MAX: u64 = 3599;
/// Last commands that don't show a need for the master: those of monitoring, of sidecars, of subscribers and of a handshake.
const UNREVEALING: &str = "NULL acl auth bgsave client cluster command commandlog config dbsize hello info lastsave latency memory \
    module monitor ping psubscribe psync pubsub replconf replicaof role slaveof slowlog subscribe sync time";

/// `is_local` tells whether the server is on this host.
pub async fn take(server: &mut Connection, samples: u32, is_local: bool) -> Result<Census, StoreError> {
    const ACCEPTED: &str = "total_connections_received";
    let info = server.info().await?;
    let accepted = info.number(ACCEPTED);
    let mut dialled = DialledAddresses::default();
    if is_local && !info.is_since(6, 2) {
        dialled.ports = own_ports(server, &info).await?;
    }
    let began = Instant::now();
    let mut lists = Vec::new();
    for sample in 1..=samples {
        let list: String = server.ask(redis::cmd("CLIENT").arg("LIST")).await?;
        let lines = list.lines().count() * (lists.len() + 1);
        lists.push(if is_local && !list.contains(" laddr=") { dialled.add_to(&list).await } else { list });
        if sample == samples || exceeds_budget(lines, began.elapsed()) {
            break;
        }
        tokio::time::sleep(SAMPLE_PERIOD).await;
    }
    let new = server.info().await?.number(ACCEPTED).saturating_sub(accepted);
    let connections_per_s = (new as f64 / began.elapsed().max(SAMPLE_PERIOD).as_secs_f64()) as u64;
    Ok(Census { connections_per_s, ..count(&lists) })
}

async fn own_ports(server: &mut Connection, info: &Info) -> Result<Vec<u16>, StoreError> {
    let settings = current_settings(server).await?;
    Ok(super::listeners(&settings).ports().chain(info.number("tcp_port").try_into().ok()).collect())
}

fn exceeds_budget(lines: usize, time: Duration) -> bool {
    lines > LINES_MAX || time > SAMPLING_TIME_MAX
}

#[derive(Default)]
struct DialledAddresses {
    /// The ports that the server listens on.
    ports: Vec<u16>,
    /// The address that each sampled client has dialled, or `None` if the kernel didn't have its socket.
    known: BTreeMap<SocketAddr, Option<SocketAddr>>,
}

impl DialledAddresses {
    /// Adds the field `laddr`, which a server before 6.2 lacks, to a `CLIENT LIST`.
    async fn add_to(&mut self, list: &str) -> String {
        let client = |line: &str| client_field(line, "addr")?.parse::<SocketAddr>().ok();
        let new: Vec<_> =
            list.lines().filter_map(client).filter(|from| !self.known.contains_key(from)).collect();
        if !new.is_empty() {
            // A large table of sockets would hold up the mesh, which shares this thread.
            let ports = self.ports.clone();
            let local_ends =
                tokio::task::spawn_blocking(move || local_ends(&ports)).await.unwrap_or_default();
            self.known.extend(new.into_iter().map(|from| (from, local_ends.get(&from).copied())));
        }
        let complete = |line| match client(line).and_then(|from| *self.known.get(&from)?) {
            Some(to) => format!("{line} laddr={to}\n"),
            None => format!("{line}\n"),
        };
        list.lines().map(complete).collect()
    }
}

pub fn count(lists: &[String]) -> Census {
    let mut census = Census::default();
    let mut counts: BTreeMap<Ends, Vec<usize>> = BTreeMap::new();
    for (sample, list) in lists.iter().enumerate() {
        for line in list.lines() {
            let field = |name| client_field(line, name).unwrap_or_default();
            let Some(ends) = ends(line) else { continue };
            let command = field("cmd").split('|').next().unwrap_or_default();
            if let (Ends::Tcp { from, .. }, true) = (ends, field("flags").contains('S')) {
                census.replica_hosts.insert(from);
            }
            let is_tool =
                ["sentinel-", "segue-", "redis_exporter"].iter().any(|name| field("name").starts_with(name));
            if is_tool
                || field("flags").contains(['S', 'M'])
                || UNREVEALING.split(' ').any(|name| name == command)
            {
                continue;
            }
            let client = Client {
                address: field("addr").to_owned(),
                user: client_field(line, "user").map(str::to_owned),
                last_command: command.to_owned(),
                idle_s: field("idle").parse().unwrap_or_default(),
                descriptor: field("fd").parse().ok(),
                process: None,
            };
            let idle_s_max = if may_write(command) { WRITER_IDLE_S_MAX } else { READER_IDLE_S_MAX };
            if client.idle_s > idle_s_max && !field("flags").contains('b') {
                census.idle.insert(ends, client);
                continue;
            }
            counts.entry(ends).or_insert_with(|| vec![0; lists.len()])[sample] += 1;
            let group = census
                .groups
                .entry(ends)
                .or_insert_with(|| Group { example: client.clone(), ..Group::default() });
            group.has_writer |= may_write(command);
            if client.idle_s < group.example.idle_s {
                group.example = client;
            }
        }
    }
    for (group, mut counts) in census.groups.values_mut().zip(counts.into_values()) {
        counts.sort_unstable();
        group.peak = counts[counts.len() - 1];
        group.steady = counts[counts.len() / 2];
    }
    census
}

fn ends(line: &str) -> Option<Ends> {
    if client_field(line, "flags")?.contains('U') {
        return Some(Ends::Socket);
    }
    let address = |name| client_field(line, name)?.parse::<SocketAddr>().ok();
    Some(Ends::Tcp { from: address("addr")?.ip().to_canonical(), to: address("laddr") })
}

fn may_write(command: &str) -> bool {
    match command {
        "select" | "xread" => false,
        "eval" | "evalsha" | "exec" | "fcall" => true,
        _ => is_replicated(command) || is_blocking(command),
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn only_applications_are_counted() {
        let always = "addr=10.0.0.2:1 laddr=10.0.0.1:6379 name= flags=S cmd=replconf\n\
            addr=10.0.0.2:2 laddr=10.0.0.1:6379 name=sentinel-1-cmd flags=N cmd=publish\n\
            addr=127.0.0.1:3 laddr=127.0.0.1:6379 name= flags=N cmd=config|get\n\
            addr=/run/r.sock:0 name= flags=U cmd=incr\n";
        let census = count(&[
            always.into(),
            format!("{always}addr=10.0.0.9:4 name= flags=N cmd=get\n"),
            always.into(),
        ]);
        let brief = Ends::Tcp { from: [10, 0, 0, 9].into(), to: None };
        let groups =
            census.groups.iter().map(|(ends, group)| (*ends, group.peak, group.steady, group.has_writer));
        assert_eq!(Vec::from_iter(groups), [(brief, 1, 0, false), (Ends::Socket, 1, 1, true)]);
        assert_eq!(census.replica_hosts, [[10, 0, 0, 2].into()].into());
    }

    #[test]
    fn a_connection_that_has_long_been_idle_does_not_count_unless_it_is_blocked() {
        for (fields, idle_s, counts) in [
            ("flags=N cmd=get", READER_IDLE_S_MAX, true),
            ("flags=N cmd=get", READER_IDLE_S_MAX + 1, false),
            ("flags=N cmd=set", WRITER_IDLE_S_MAX, true),
            ("flags=N cmd=set", WRITER_IDLE_S_MAX + 1, false),
            ("flags=b cmd=blpop", WRITER_IDLE_S_MAX + 1, true),
        ] {
            let census = count(&[format!("addr=127.0.0.1:5000 idle={idle_s} {fields} user=app")]);
            assert_eq!((census.groups.len(), census.idle.len()), (usize::from(counts), usize::from(!counts)));
            let client =
                census.groups.values().map(|group| &group.example).chain(census.idle.values()).next();
            assert!(
                client
                    .unwrap()
                    .to_string()
                    .starts_with(&format!("127.0.0.1:5000 (user app, idle for {idle_s} s"))
            );
        }
    }

    #[test]
    fn sampling_is_limited_in_lines_and_in_time() {
        assert!(!exceeds_budget(LINES_MAX, SAMPLING_TIME_MAX));
        assert!(exceeds_budget(LINES_MAX + 1, Duration::ZERO));
        assert!(exceeds_budget(0, SAMPLING_TIME_MAX + SAMPLE_PERIOD));
    }

    #[tokio::test]
    async fn the_kernel_supplies_the_address_that_a_client_has_dialled() {
        let listener = std::net::TcpListener::bind("127.0.0.9:0").unwrap();
        let dialled = listener.local_addr().unwrap();
        let client = std::net::TcpStream::connect(dialled).unwrap();
        let from = client.local_addr().unwrap();
        let accepted = listener.accept().unwrap();
        let line = format!("addr={from} flags=N cmd=set");
        let of_server = |port| DialledAddresses { ports: vec![port], known: BTreeMap::new() };
        let list = of_server(dialled.port() - 1).add_to(&line).await;
        assert_eq!(list.trim_end(), line, "a connection to another service is not the server's");

        let mut addresses = of_server(dialled.port());
        let list = addresses.add_to(&line).await;
        assert_eq!(ends(list.trim_end()), Some(Ends::Tcp { from: from.ip(), to: Some(dialled) }));

        drop(accepted);
        assert_eq!(addresses.add_to(&line).await, list, "a known client is not looked up again");
    }

    proptest! {
        #[test]
        fn no_list_has_more_clients_than_lines(list in "((addr=10.0.0.1:1|flags=[NUS]|cmd=set|\\PC{0,5})[ \n]){0,30}") {
            let counted: usize = count(std::slice::from_ref(&list)).groups.values().map(|group| group.peak).sum();
            prop_assert!(counted <= list.lines().count());
        }
    }
}
