//! Counts a server's applications by where they connect, from samples of `CLIENT LIST`.

use std::{
    collections::BTreeMap,
    net::SocketAddr,
    time::{Duration, Instant},
};

use segue_redis::{carry::is_blocking, releases::client_commands::is_replicated};
use segue_store::clients::{Census, Ends};

use crate::connection::{Connection, StoreError, client_field};

const SAMPLE_PERIOD: Duration = Duration::from_millis(50);
/// Limit of the lines in all samples beyond the first, because each line blocks the server for about 2 µs.
const LINES_MAX: usize = 20_000;
/// Last commands that don't show a need for the master: those of monitoring, of sidecars, of subscribers and of a handshake.
const UNREVEALING: &str = "NULL acl auth bgsave client cluster command commandlog config dbsize hello info lastsave latency memory \
    module monitor ping psubscribe psync pubsub replconf replicaof role slaveof slowlog subscribe sync time";

pub async fn take(server: &mut Connection, samples: u32) -> Result<Census, StoreError> {
    const ACCEPTED: &str = "total_connections_received";
    let accepted = server.info().await?.number(ACCEPTED);
    let began = Instant::now();
    let mut lists = Vec::new();
    for sample in 1..=samples {
        let list: String = server.ask(redis::cmd("CLIENT").arg("LIST")).await?;
        let is_last = sample == samples || list.lines().count() * (lists.len() + 1) > LINES_MAX;
        lists.push(list);
        if is_last {
            break;
        }
        tokio::time::sleep(SAMPLE_PERIOD).await;
    }
    let new = server.info().await?.number(ACCEPTED).saturating_sub(accepted);
    let connections_per_s = (new as f64 / began.elapsed().max(SAMPLE_PERIOD).as_secs_f64()) as u64;
    Ok(Census { connections_per_s, ..count(&lists) })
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
            counts.entry(ends).or_insert_with(|| vec![0; lists.len()])[sample] += 1;
            census.groups.entry(ends).or_default().has_writer |= may_write(command);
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
    use segue_store::clients::Group;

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
        let expected = [
            (brief, Group { peak: 1, steady: 0, has_writer: false }),
            (Ends::Socket, Group { peak: 1, steady: 1, has_writer: true }),
        ];
        assert_eq!(census.groups, expected.into());
        assert_eq!(census.replica_hosts, [[10, 0, 0, 2].into()].into());
    }

    proptest! {
        #[test]
        fn no_list_has_more_clients_than_lines(list in "((addr=10.0.0.1:1|flags=[NUS]|cmd=set|\\PC{0,5})[ \n]){0,30}") {
            let counted: usize = count(std::slice::from_ref(&list)).groups.values().map(|group| group.peak).sum();
            prop_assert!(counted <= list.lines().count());
        }
    }
}
