//! Runs `CONFIG REWRITE` only if the server can still load its config afterwards.
//!
//! That command writes every user, and from 7.0 on every module, into the main config file. If one of them also comes from an include
//! or the command line, the next start finds it twice and aborts. A server doesn't report where they come from, so without access
//! to its files, it must have none.

use redis::Cmd;

use crate::{
    connection::{Connection, StoreError},
    files::{ConfigFiles, Directive},
    info::Info,
    server::effective::Effective,
};

/// Why a config file was not rewritten.
#[derive(Debug, thiserror::Error)]
pub enum NotRewritten {
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error("CONFIG REWRITE would keep it from starting if {0} comes from an include or its command line")]
    Unsafe(Duplicate),
}

/// What a rewrite might duplicate.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum Duplicate {
    #[error("the user {0}")]
    User(String),
    #[error("any user, which Segue may not list,")]
    UnlistedUser,
    #[error("a module")]
    Module,
}

pub fn command() -> Cmd {
    redis::cmd("CONFIG").arg("REWRITE").take()
}

/// Checks that a rewrite is safe. `files` are the server's config files, if they can be read.
pub async fn check(server: &mut Connection, files: Option<&ConfigFiles>) -> Result<(), NotRewritten> {
    let info = server.info().await?;
    let effective = Effective::read(server, b"CONFIG").await?;
    // The server will refuse the command, and explain why.
    if !effective.has_config || info.get("config_file").is_none_or(str::is_empty) {
        return Ok(());
    }
    duplicate(&info, &effective, files).map_or(Ok(()), |found| Err(NotRewritten::Unsafe(found)))
}

pub async fn run(server: &mut Connection, files: Option<&ConfigFiles>) -> Result<(), NotRewritten> {
    check(server, files).await?;
    Ok(server.ask(&command()).await?)
}

fn duplicate(info: &Info, effective: &Effective, files: Option<&ConfigFiles>) -> Option<Duplicate> {
    let lines = |name: &str, in_main: bool| -> Vec<Directive<'_>> {
        let Some(files) = files else { return Vec::new() };
        files
            .directives()
            .filter(|line| line.name == name && (line.file == files.main()) == in_main)
            .collect()
    };
    let is_in_main = |name: &str, argument: &[u8]| {
        lines(name, true).iter().any(|line| line.arguments().first().is_some_and(|own| own == argument))
    };
    if info.is_since(7, 0) {
        let mut paths = effective.modules.values().filter_map(|words| words.first());
        let is_unlisted = effective.modules.is_empty() && info.has_added_modules();
        if is_unlisted || paths.any(|path| !is_in_main("loadmodule", path)) {
            return Some(Duplicate::Module);
        }
    }
    // With an ACL file, the config has no users.
    if !info.is_since(6, 0) || !effective.text("aclfile").is_empty() {
        return None;
    }
    if let Some(included) = lines("user", false).first() {
        return Some(Duplicate::User(included.keyword(1)));
    }
    let Some(users) = &effective.users else { return Some(Duplicate::UnlistedUser) };
    let has_password = !effective.text("requirepass").is_empty();
    let is_safe =
        |name: &str, rules: &str| is_in_main("user", name.as_bytes()) || is_built_in(rules, has_password);
    users.iter().find(|(name, rules)| !is_safe(name, rules)).map(|(name, _)| Duplicate::User(name.clone()))
}

/// Returns whether a line of `ACL LIST` describes the default user as it is without a `user` directive.
fn is_built_in(line: &str, has_password: bool) -> bool {
    const REQUIRED: [&str; 3] = ["on", "~*", "+@all"];
    const OPTIONAL: [&str; 4] = ["nopass", "&*", "sanitize-payload", "alldbs"];
    let Some(rules) = line.strip_prefix("user default ") else { return false };
    let (passwords, rules): (Vec<_>, Vec<_>) = rules.split(' ').partition(|rule| rule.starts_with('#'));
    passwords.len() == usize::from(has_password)
        && REQUIRED.iter().all(|rule| rules.contains(rule))
        && rules.iter().all(|rule| REQUIRED.contains(rule) || OPTIONAL.contains(rule))
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    const DEFAULT: &str = "user default on nopass sanitize-payload ~* &* +@all";
    const SHOP: &str = "user shop on #2bb8 ~* resetchannels +@all";

    fn server(users: &[&str], settings: &[(&str, &str)]) -> Effective {
        let named = |line: &&str| (line.split(' ').nth(1).unwrap().to_owned(), (*line).to_owned());
        Effective {
            settings: settings.iter().map(|(name, value)| ((*name).to_owned(), (*value).into())).collect(),
            users: Some(users.iter().map(named).collect()),
            ..Effective::default()
        }
    }

    /// Judges a server whose main file and include have the given lines, if they can be read.
    fn judge(version: &str, server: &Effective, lines: Option<[&str; 2]>) -> Option<Duplicate> {
        let dir = tempfile::tempdir().unwrap();
        let files = lines.map(|[main, included]| {
            fs::write(dir.path().join("main.conf"), format!("include other.conf\n{main}")).unwrap();
            fs::write(dir.path().join("other.conf"), included).unwrap();
            ConfigFiles::read("main.conf".as_ref(), dir.path()).unwrap()
        });
        duplicate(&format!("redis_version:{version}\n").into(), server, files.as_ref())
    }

    #[test]
    fn a_user_is_safe_only_where_it_is_known_to_come_from() {
        let user = |name: &str| Some(Duplicate::User(name.to_owned()));
        let shop = server(&[DEFAULT, SHOP], &[]);
        assert_eq!(judge("7.0.15", &shop, Some([SHOP, ""])), None);
        assert_eq!(judge("7.0.15", &shop, Some(["", SHOP])), user("shop"));
        assert_eq!(judge("7.0.15", &shop, Some(["", ""])), user("shop"), "it may be on the command line");
        assert_eq!(judge("6.0.16", &shop, None), user("shop"), "the next release may be the one to abort");
        assert_eq!(judge("7.0.15", &server(&[DEFAULT, SHOP], &[("aclfile", "users.acl")]), None), None);
        assert_eq!(judge("7.0.15", &server(&[DEFAULT], &[]), Some(["", DEFAULT])), user("default"));
        assert_eq!(judge("7.0.15", &Effective::default(), None), Some(Duplicate::UnlistedUser));
        assert_eq!(judge("5.0.6", &Effective::default(), None), None);
    }

    #[test]
    fn a_password_from_requirepass_is_no_user_directive() {
        let locked = "user default on #2bb8 ~* &* +@all";
        assert_eq!(judge("7.0.15", &server(&[DEFAULT], &[]), None), None);
        assert_eq!(judge("7.0.15", &server(&[locked], &[("requirepass", "secret")]), None), None);
        for line in [locked, "user default off nopass ~* &* +@all", "user default on nopass ~* +@all -keys"] {
            assert!(judge("7.0.15", &server(&[line], &[]), None).is_some(), "{line}");
        }
    }

    #[test]
    fn a_module_is_safe_only_in_the_main_file() {
        let mut json = server(&[DEFAULT], &[]);
        json.modules.insert("ReJSON".to_owned(), vec!["/lib/rejson.so".into()]);
        let line = "loadmodule /lib/rejson.so";
        assert_eq!(judge("7.4.1", &json, Some([line, ""])), None);
        assert_eq!(judge("7.4.1", &json, Some(["", line])), Some(Duplicate::Module));
        assert_eq!(judge("7.4.1", &json, None), Some(Duplicate::Module));
        assert_eq!(judge("6.2.14", &json, None), None);
    }
}
