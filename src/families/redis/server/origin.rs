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
    Origin {
        has_configured_role: role_orders(info) == 0 && !info.is_of_cluster(),
        has_data_from_log: info.is_set("aof_enabled") && has_no_offset && info.keys() > 0,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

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
