//! Finds out whether a server would lose the transactions in its append-only file.
//!
//! [Some releases](releases::replays_as_default_user) replay them with the rights of the default user, and drop what that user may not
//! run. They also log scripts, and commands with several effects, as transactions.

use segue_api::cause_code::CauseCode;
use segue_core::Release;
use segue_redis::releases;
use segue_store::{
    driver::ConnectOptions,
    finding::{Finding, Severity},
};

use super::effective::config_files;
use crate::{
    connection::{Connection, StoreError},
    files::{ConfigFiles, Word},
    info::Info,
};

/// What a hardened user commonly lacks, and a transaction rarely has. Releases before 7.0 may list a category by its commands.
const RARE: &str = "@dangerous acl bgrewriteaof bgsave client cluster config debug eval evalsha failover flushall flushdb host: info keys \
                    lastsave latency migrate module monitor pfdebug pfselftest post psync replconf replicaof restore restore-asking \
                    role save script shutdown slaveof slowlog sort sort_ro swapdb sync";

/// How many of the commands in a transaction the default user may run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rights {
    All,
    /// It lacks only commands for administration, or dangerous ones such as `FLUSHALL`.
    Most,
    Few,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DefaultUser {
    pub rights: Rights,
    is_on: bool,
}

impl DefaultUser {
    /// Finds the default user among the arguments of a server's `user` lines. Unless it is defined, it may do anything.
    pub fn among<'a>(users: impl Iterator<Item = &'a [Word]>) -> Self {
        let own = users.filter_map(<[Word]>::split_first).filter(|(name, _)| *name == b"default").last();
        let Some((_, rules)) = own else { return Self { rights: Rights::All, is_on: true } };
        let (mut commands, mut has_all_keys, mut is_on) = (Rights::Few, false, false);
        let mut is_in_selector = false;
        for rule in rules.iter().map(|rule| String::from_utf8_lossy(rule).to_ascii_lowercase()) {
            // A selector only adds rights.
            if is_in_selector || rule.starts_with('(') {
                is_in_selector = !rule.ends_with(')');
                continue;
            }
            match &*rule {
                "on" | "off" => is_on = rule == "on",
                "reset" => (commands, has_all_keys, is_on) = (Rights::Few, false, false),
                "~*" | "%rw~*" | "allkeys" => has_all_keys = true,
                "resetkeys" => has_all_keys = false,
                "+@all" | "allcommands" => commands = Rights::All,
                "nocommands" => commands = Rights::Few,
                "-@admin" | "-@pubsub" => {}
                rule if rule.starts_with('-') => {
                    let name = rule.trim_start_matches('-').split('|').next();
                    let is_rare = RARE.split(' ').any(|rare| Some(rare) == name);
                    commands = if is_rare && commands != Rights::Few { Rights::Most } else { Rights::Few };
                }
                _ => {}
            }
        }
        Self { rights: if has_all_keys { commands } else { Rights::Few }, is_on }
    }

    /// Finds the default user in a server's config files and its ACL file.
    pub(crate) fn in_files(config: &ConfigFiles, acl: Option<&ConfigFiles>) -> Self {
        let lines = config.directives().chain(acl.into_iter().flat_map(ConfigFiles::directives));
        let users: Vec<_> = lines.filter(|line| line.name == "user").collect();
        Self::among(users.iter().map(|line| line.arguments()))
    }

    /// Queries a running server, or else reads its files. Returns `None` if neither is allowed.
    pub(crate) async fn of_server(options: &ConnectOptions, info: &Info) -> Option<Self> {
        let list = async { Connection::open(options).await?.ask(redis::cmd("ACL").arg("LIST")).await };
        let listed: Result<Vec<String>, StoreError> = list.await;
        if let Ok(lines) = listed {
            let words = |line: &String| line.split(' ').skip(1).map(Word::from).collect::<Vec<_>>();
            let users: Vec<_> = lines.iter().map(words).collect();
            return Some(Self::among(users.iter().map(Vec::as_slice)));
        } else if !info.is_since(6, 0) {
            return Some(Self::among(std::iter::empty()));
        }
        let config = config_files(info)?;
        let acl = config.path("aclfile").map(|file| ConfigFiles::read_acl(&file)).transpose().ok()?;
        Some(Self::in_files(&config, acl.as_ref()))
    }
}

/// Returns whether this running server's append-only file would be replayed with the default user's rights by `release`.
pub(crate) fn is_affected(info: &Info, release: &Release) -> bool {
    info.is_set("aof_enabled") && releases::replays_as_default_user(release)
}

/// See [`Upkeep::check_restarts`](segue_store::upkeep::Upkeep::check_restarts).
pub(crate) async fn judge(
    options: &ConnectOptions,
    to: Option<&Release>,
) -> Result<Option<Finding>, StoreError> {
    let info = Connection::open(options).await?.info().await?;
    let Some(release) = to.cloned().or_else(|| info.release()).filter(|release| is_affected(&info, release))
    else {
        return Ok(None);
    };
    let user = DefaultUser::of_server(options, &info).await;
    let (severity, cause) = match user.map(|user| user.rights) {
        Some(Rights::All) => return Ok(None),
        Some(Rights::Most) => (Severity::Note, "that user lacks some commands"),
        Some(Rights::Few) => (Severity::Harm, "that user may not write every key"),
        None => (Severity::Note, "the sidecar may not run ACL LIST to check that user"),
    };
    let text = format!(
        "at every restart, {release} drops the writes of transactions and scripts in its append-only file that the default user may \
         not run, and {cause}"
    );
    let first = if user.is_some_and(|user| !user.is_on) {
        ""
    } else {
        "give the default user's clients a user of their own, then "
    };
    let remedy =
        format!("{first}run ACL SETUSER default off ~* +@all and save that, which lets nobody log in");
    Ok(Some(Finding::harm(CauseCode::AOF_TRANSACTIONS, text).with_severity(severity).with_remedy(remedy)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_rights_of_the_default_user_follow_from_its_rules_in_order() {
        for (line, rights) in [
            ("app on", Rights::All),
            ("default off ~* +@all", Rights::All),
            ("default on -@all allkeys ALLCOMMANDS -@admin (~a -@all)", Rights::All),
            ("default on ~* +@all -@dangerous -keys", Rights::Most),
            ("default on ~* +@all -config|set", Rights::Most),
            ("default on ~* +@all -hset", Rights::Few),
            ("default off", Rights::Few),
            ("default on ~app:* +@all", Rights::Few),
            ("default on ~* +@all -@write -keys", Rights::Few),
            ("default ~* +@all reset", Rights::Few),
            ("default on +@read (~a +@all ~* +get)", Rights::Few),
        ] {
            let words: Vec<_> = line.split(' ').map(Word::from).collect();
            assert_eq!(DefaultUser::among([&*words].into_iter()).rights, rights, "{line}");
        }
    }
}
