//! Derives from `INFO` what a server has retained from its start.

use segue_store::{driver::ConnectOptions, origin::Origin};

use crate::{connection::pool, info::Info};

pub async fn query(options: &ConnectOptions) -> Origin {
    pool::info(options, "all").await.map(|info| of(&info)).unwrap_or_default()
}

/// Returns how often the server has been assigned a role. Needs the section `commandstats`.
pub fn role_orders(info: &Info) -> u64 {
    let orders = info.calls().into_iter().filter(|(command, _)| ["replicaof", "slaveof"].contains(command));
    orders.fold(0, |sum, (_, calls)| sum.saturating_add(calls))
}

fn of(info: &Info) -> Origin {
    // Depending on the release, a replica that has never synced reports 0 or 1.
    let has_no_offset = info.offset().is_some_and(|offset| offset <= 1);
    let has_configured_role = role_orders(info) == 0 && !info.is_of_cluster();
    // A cluster promotes a replica without a command, but then that has received data from its master.
    let has_first_cluster_role = info.is_of_cluster()
        && info.get("total_net_repl_input_bytes") == Some("0")
        && info.get("cmdstat_cluster|failover").is_none();
    let has_first_role = has_configured_role || has_first_cluster_role;
    Origin {
        has_configured_role,
        is_master_since_start: info.is_master() && has_first_role,
        may_be_promoted: info.is_master() && !has_first_role,
        has_data_from_log: info.is_set("aof_enabled") && has_no_offset && info.keys() > 0,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cluster_s_master_has_started_as_one_unless_it_has_replicated_or_taken_over() {
        let is_since_start = |fields: &str| {
            of(&format!("role:master\nredis_mode:cluster\ncluster_enabled:1\n{fields}").into())
                .is_master_since_start
        };
        assert!(is_since_start("total_net_repl_input_bytes:0"));
        assert!(!is_since_start("total_net_repl_input_bytes:14") && !is_since_start(""));
        assert!(!is_since_start("total_net_repl_input_bytes:0\ncmdstat_cluster|failover:calls=1"));
    }

    #[test]
    fn only_a_replica_with_keys_but_no_offset_has_its_data_from_the_log() {
        let is_from_log = |appends: u8, offset: u8, keys: u8| {
            let text = format!(
                "role:slave\naof_enabled:{appends}\nslave_repl_offset:{offset}\ndb0:keys={keys},expires=0\n"
            );
            of(&text.into()).has_data_from_log
        };
        assert!(is_from_log(1, 0, 5) && is_from_log(1, 1, 5));
        assert!(!is_from_log(0, 0, 5) && !is_from_log(1, 2, 5) && !is_from_log(1, 0, 0));
    }
}
