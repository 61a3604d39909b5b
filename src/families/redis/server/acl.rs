//! Reads and compares a server's ACL users, and locates its config and ACL files.

use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
};

use segue_store::driver::{ConnectOptions, DriverError};

use crate::connection::{Connection, StoreError, connect, not_yet, reply::Forbidden};

/// Returns the paths of the server's config file and ACL file, omitting either one if it isn't configured.
pub async fn settings_files(options: &ConnectOptions) -> Result<Vec<PathBuf>, DriverError> {
    let mut store = connect(options).await?;
    let info = store.info().await.map_err(not_yet(options))?;
    let mut files: Vec<PathBuf> =
        info.get("config_file").filter(|file| !file.is_empty()).map(PathBuf::from).into_iter().collect();
    // Releases before 6.0 answer with an empty list, because they know no such option.
    let [acl_file, dir] = [store.setting("aclfile").await, store.setting("dir").await];
    if let Some(acl_file) = acl_file.map_err(not_yet(options))?.filter(|file| !file.is_empty()) {
        let dir = dir.map_err(not_yet(options))?.unwrap_or_default();
        files.push(Path::new(&dir).join(acl_file));
    }
    Ok(files)
}

/// Returns the `ACL LIST` output with password hashes removed. It is empty for servers before 6.0.
pub async fn rights(options: &ConnectOptions) -> Result<Vec<String>, DriverError> {
    let users = list(&mut connect(options).await?).await.map_err(refused(options))?;
    let without_passwords = |user: &String| {
        let words = user.split_ascii_whitespace().filter(|word| !word.starts_with('#'));
        words.collect::<Vec<_>>().join(" ")
    };
    Ok(users.iter().map(without_passwords).collect())
}

async fn list(store: &mut Connection) -> Result<Vec<String>, StoreError> {
    match store.ask(redis::cmd("ACL").arg("LIST")).await {
        Err(error) if error.is_unknown() => Ok(Vec::new()),
        answer => answer,
    }
}

fn refused(options: &ConnectOptions) -> impl Fn(StoreError) -> DriverError {
    let rights = "the sidecar's user needs +acl|list, and +acl|dryrun from 7.0 on";
    move |error| DriverError::NotYet(format!("{}: {error} ({rights})", options.address))
}

/// Describes the permissions that users had in `before` but have since lost. Rules for individual commands are not compared,
/// because different releases express the same permissions with different rules.
pub async fn lost_rights(options: &ConnectOptions, before: &[String]) -> Result<Vec<String>, DriverError> {
    let mut store = connect(options).await?;
    let now = list(&mut store).await.map_err(refused(options))?;
    let now: Vec<User> = now.iter().filter_map(|user| User::parse(user)).collect();
    let mut lost = Vec::new();
    for old in before.iter().filter_map(|user| User::parse(user)) {
        let Some(new) = now.iter().find(|user| user.name == old.name) else {
            lost.push(format!("{} is missing: add it to the ACL file or the configuration file", old.name));
            continue;
        };
        if let Some(right) = old.lost(new) {
            lost.push(format!("{} no longer has {right}: restore it by ACL SETUSER, and save it", old.name));
        } else if !new.channels.include(&old.channels)
            && uses_channels(&mut store, new.name).await.map_err(refused(options))?
        {
            lost.push(format!(
                "{name} can't use all channels any more: run ACL SETUSER {name} {channels} and save it, or set \
                 acl-pubsub-default allchannels in the configuration file and restart the server",
                name = old.name,
                channels = old.channels.rules(),
            ));
        }
    }
    Ok(lost)
}

/// Returns whether two `ACL LIST` lines from the same release are equivalent, ignoring the order of passwords.
pub fn is_same(one: Option<&String>, other: Option<&String>) -> bool {
    let rules = |line: &String| {
        let is_kept = |rule: &&str| !rule.ends_with("sanitize-payload");
        line.split(' ').filter(is_kept).map(str::to_owned).collect::<BTreeSet<_>>()
    };
    one.map(rules) == other.map(rules)
}

/// Describes a permission that the user has in the `ACL LIST` line `before` but lacks in `now`. Channels and individual commands
/// are ignored.
pub fn shortfall(before: &str, now: Option<&String>) -> Option<&'static str> {
    let old = User::parse(before).filter(|user| user.is_on)?;
    let Some((line, new)) = now.and_then(|line| Some((line, User::parse(line)?))) else {
        return Some("permission to log in");
    };
    let has = |rule: &str| line.split(' ').any(|own| own == rule || own == "nopass");
    let lacks_password =
        before.split(' ').any(|rule| (rule.starts_with('#') || rule == "nopass") && !has(rule));
    old.lost(&new).or(lacks_password.then_some("the same passwords"))
}

/// Returns whether `user` may run `PUBLISH` or `SUBSCRIBE`. Always false before 7.0: those releases have no `ACL DRYRUN`, but
/// grant all channels by default.
async fn uses_channels(store: &mut Connection, user: &str) -> Result<bool, StoreError> {
    for command in [&["PUBLISH", "channel", "message"][..], &["SUBSCRIBE", "channel"]] {
        let mut ask = redis::cmd("ACL");
        ask.arg("DRYRUN").arg(user).arg(command);
        match store.ask::<String>(&ask).await {
            Ok(answer) if answer != "OK" && Forbidden::parse(&answer) == Forbidden::Command => {}
            Ok(_) => return Ok(true),
            Err(error) if error.is_unknown() => return Ok(false),
            Err(error) => return Err(error),
        }
    }
    Ok(false)
}

/// The parts of an ACL user that every release formats the same way.
struct User<'a> {
    name: &'a str,
    is_on: bool,
    has_all_commands: bool,
    keys: Patterns<'a>,
    channels: Patterns<'a>,
}

/// The key or channel patterns that a user may access.
enum Patterns<'a> {
    All,
    /// Only these patterns, each including its `~` or `&` prefix.
    Some(Vec<&'a str>),
}

impl<'a> User<'a> {
    fn parse(line: &'a str) -> Option<Self> {
        let mut words = line.split_ascii_whitespace();
        let name = words.nth(1)?;
        // A selector adds rights to those before it.
        let words: Vec<&str> = words.take_while(|word| !word.starts_with('(')).collect();
        let has = |word: &str| words.contains(&word);
        let starting =
            |start: char| words.iter().copied().filter(|word| word.starts_with(start)).collect::<Vec<_>>();
        let channels = starting('&');
        Some(Self {
            name,
            is_on: has("on"),
            has_all_commands: (has("+@all") || has("allcommands")) && starting('-').is_empty(),
            keys: if has("~*") || has("allkeys") { Patterns::All } else { Patterns::Some(starting('~')) },
            // Releases before 6.2 have no rules for channels.
            channels: if has("&*") || has("allchannels") || channels.is_empty() && !has("resetchannels") {
                Patterns::All
            } else {
                Patterns::Some(channels)
            },
        })
    }

    /// Returns the first permission that this user has and `now` lacks, ignoring channels.
    fn lost(&self, now: &Self) -> Option<&'static str> {
        [
            (self.is_on && !now.is_on, "permission to log in"),
            (self.has_all_commands && !now.has_all_commands, "all commands"),
            (!now.keys.include(&self.keys), "all its keys"),
        ]
        .into_iter()
        .find_map(|(is_lost, right)| is_lost.then_some(right))
    }
}

impl Patterns<'_> {
    fn include(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::All, _) => true,
            (Self::Some(_), Self::All) => false,
            (Self::Some(own), Self::Some(other)) => other.iter().all(|pattern| own.contains(pattern)),
        }
    }

    /// Returns the ACL rules that grant access to these channels.
    fn rules(&self) -> String {
        match self {
            Self::All => "allchannels".to_owned(),
            Self::Some(patterns) => patterns.join(" "),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lost(old: &str, new: &str) -> Option<&'static str> {
        User::parse(old).unwrap().lost(&User::parse(new).unwrap())
    }

    fn keeps_channels(old: &str, new: &str) -> bool {
        User::parse(new).unwrap().channels.include(&User::parse(old).unwrap().channels)
    }

    /// The two lines are the `ACL LIST` output of Redis 6.0 and 8.0 for the same user.
    #[test]
    fn a_user_with_the_same_rights_has_lost_none() {
        let (old, new) = (
            "user reader on ~* -@all +@read -lastsave -keys +config|get -role",
            "user reader on sanitize-payload ~* resetchannels -@all +@read -@dangerous +config|get",
        );
        assert_eq!(lost(old, new), None);
        assert!(!keeps_channels(old, new) && keeps_channels(new, old));
        assert!(keeps_channels("user default on nopass ~* +@all", "user default on nopass ~* &* +@all"));
        assert!(keeps_channels("user writer on &a* &b +@all", "user writer on &b &a* &c +@all"));
    }

    #[test]
    fn lost_rights_are_named() {
        let old = "user writer on ~a* ~b* +@all";
        assert_eq!(lost(old, "user writer off ~a* ~b* +@all"), Some("permission to log in"));
        assert_eq!(lost(old, "user writer on ~a* ~b* +@all -keys"), Some("all commands"));
        assert_eq!(lost(old, "user writer on ~a* +@all"), Some("all its keys"));
        assert_eq!(lost(old, "user writer on ~* +@all"), None);
    }
}
