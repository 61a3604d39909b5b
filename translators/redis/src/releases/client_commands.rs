//! Lists the commands of applications that only some releases have, by their names in `INFO commandstats`.
//!
//! The table comes from `COMMAND DOCS` of real servers, and `assessment::commands` in `tests/matrix` rechecks it. The rows of Redis
//! 8.12 and Valkey 9.2 come from their sources, and may lack commands that only read.

use super::{
    StoreVersion,
    since::{Since, common, redis, valkey},
};
use crate::rules::commands;

const ADDED: &[(Since, &str)] = &[
    (common(6, 0), "bitfield_ro client|caching client|getredir client|tracking lpos"),
    (
        common(6, 2),
        "blmove client|info client|trackinginfo copy geosearch geosearchstore getdel getex hrandfield lmove \
         reset smismember xautoclaim xgroup|createconsumer zdiff zdiffstore zinter zmscore zrandmember \
         zrangestore zunion",
    ),
    (
        common(7, 0),
        "blmpop bzmpop client|no-evict cluster|shards eval_ro evalsha_ro expiretime fcall fcall_ro \
         function|delete function|dump function|flush function|kill function|load function|restore \
         function|stats lcs lmpop pexpiretime pubsub|shardchannels pubsub|shardnumsub sintercard sort_ro \
         spublish ssubscribe sunsubscribe zintercard zmpop",
    ),
    (common(7, 2), "client|no-touch waitaof"),
    (
        redis(7, 4).valkey(9, 0),
        "hexpire hexpireat hexpiretime hpersist hpexpire hpexpireat hpexpiretime hpttl httl",
    ),
    (redis(8, 0), "vadd vcard vdim vemb vgetattr vinfo vismember vlinks vrandmember vrem vsetattr vsim"),
    (redis(8, 0).valkey(9, 0), "hgetex hsetex"),
    (redis(8, 0).valkey(9, 1), "hgetdel"),
    (redis(8, 2).valkey(9, 2), "xackdel xdelex"),
    (redis(8, 4), "digest vrange"),
    (redis(8, 4).valkey(9, 2), "delex"),
    (redis(8, 4).valkey(9, 1), "msetex"),
    (redis(8, 6), "xcfgset xidmprecord"),
    (
        redis(8, 8),
        "arcount ardel ardelrange arget argetrange argrep arinfo arinsert arlastitems arlen armget armset \
         arnext arop arring arscan arseek arset xnack",
    ),
    (redis(8, 8).valkey(9, 2), "increx"),
    (
        redis(8, 10),
        "blmovem himport|discard himport|discardall himport|prepare himport|set lmovem sdiffcard sunioncard",
    ),
    (
        redis(8, 12),
        "bitconvert bitroarop bless bless|clear bless|set bzmove saddex sexpire sexpireat spersist spexpire \
         spexpireat zmove zmovemember",
    ),
    (valkey(8, 1), "client|import-source"),
    (valkey(9, 0), "delifeq"),
    (valkey(9, 1), "clusterscan"),
    (valkey(9, 2), "phcard phdel phget phmget phmset phpathdel phset"),
];

/// Commands that aren't listed, with their subcommands: those of administrators and of Segue, and those that libraries expect to fail.
pub const UNLISTED: &str = "acl backup cluster command commandlog config failover hotkeys latency module trimslots \
                            client|unpause function|list script|show \
                            client|capa client|setinfo hello quit";

#[must_use]
pub fn lacks(level: StoreVersion, command: &str) -> bool {
    ADDED.iter().any(|(since, names)| !since.has(level) && names.split(' ').any(|name| name == command))
}

/// Returns whether a call of this command may leave content that a release can't hold.
#[must_use]
pub fn may_store_newer(level: StoreVersion, command: &str) -> bool {
    const CREATING: &str = "arinsert armset arring arseek arset bitconvert bitroarop bless bless|set function|load \
                            function|restore hexpire hexpireat hgetex hpexpire hpexpireat hsetex phmset phset saddex sexpire \
                            sexpireat spexpire spexpireat vadd xnack";
    let brings_anything = command.starts_with("restore") || command.starts_with("module|load");
    brings_anything || CREATING.split(' ').any(|name| name == command) && lacks(level, command)
}

/// Returns whether a replica may have got this command from its master instead of a client.
#[must_use]
pub fn is_replicated(command: &str) -> bool {
    command.split('|').next().is_some_and(|name| commands::find(name.as_bytes()).is_some())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::releases::{RELEASES, level};

    fn release(name: &str) -> StoreVersion {
        level(&name.parse().unwrap()).unwrap()
    }

    /// The releases that have no server to compare with are known through the rules.
    #[test]
    fn every_replicated_command_is_missing_from_the_releases_that_lack_it() {
        let has_subcommands_or_is_internal = ["CLUSTER", "FUNCTION", "TRIMSLOTS"];
        let specs = commands::all().filter(|spec| !has_subcommands_or_is_internal.contains(&spec.name));
        for spec in specs {
            let name = spec.name.to_ascii_lowercase();
            assert_eq!(lacks(release("redis-5.0"), &name), !spec.since.has(release("redis-5.0")), "{name}");
            let mut having = RELEASES.iter().filter_map(level).filter(|level| spec.since.has(*level));
            assert!(having.all(|level| !lacks(level, &name)), "{name}");
        }
    }

    #[test]
    fn the_newest_releases_may_store_what_their_predecessors_cannot_hold() {
        for (command, newest, previous) in [
            ("saddex", "redis-8.12", "redis-8.10"),
            ("sexpire", "redis-8.12", "redis-8.10"),
            ("bless|set", "redis-8.12", "redis-8.10"),
            ("phset", "valkey-9.2", "valkey-9.1"),
        ] {
            assert!(may_store_newer(release(previous), command), "{command}");
            assert!(!may_store_newer(release(newest), command), "{command}");
        }
    }
}
