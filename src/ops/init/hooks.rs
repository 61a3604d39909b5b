//! The `[upgrade.host]` and `[upgrade.hooks]` settings that `segue init` writes to a config file.

pub use segue_config::host::VERSION;

use super::cluster::Node;
use crate::split_command;

/// The directory for the sidecar's config files on a host with systemd.
pub const SYSTEM_DIRECTORY: &str = "/etc/segue";

/// The `[upgrade.hooks]` keys of the hooks that every upgrade needs.
pub const REQUIRED: [&str; 4] = ["stop", "install", "start", "set_aside"];
const OPTIONAL: [&str; 4] = ["check_start", "save_snapshot", "master_moved", "event"];

/// How a server is installed and started.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Starter {
    /// The server is installed from a package, and runs as the given user.
    Package(String),
    /// The server runs from a versioned path. Holds the binary's path, with [`VERSION`] in place of the version number.
    Program(String),
    /// Segue can't tell how the server is started, so the operator has to provide hooks.
    Unknown,
}

/// A named hook command for `[upgrade.hooks]`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Hook {
    pub name: &'static str,
    pub words: Vec<String>,
}

/// Parses a `NAME=COMMAND` hook definition. The command is either space-separated words or a JSON array.
pub fn parse_hook(text: &str) -> Result<Hook, String> {
    let (name, command) = text.split_once('=').unwrap_or((text, ""));
    let known = REQUIRED.iter().chain(&OPTIONAL).find(|known| **known == name.replace('-', "_"));
    let name = known.ok_or_else(|| {
        let known = [&REQUIRED[..], &OPTIONAL[..]].concat().join(", ");
        format!("there is no hook {name:?}; there are {known}")
    })?;
    let words = split_command(command)?;
    if words.is_empty() {
        return Err(format!("{name} has no command; write it as {name}=/usr/local/bin/{name}"));
    }
    Ok(Hook { name, words })
}

/// Name of the file, next to the config, that holds the servers' password.
pub const PASSWORD_FILE: &str = "store.password";

/// Detects how the servers of one family are installed and started, and selects the matching sample hook scripts.
pub trait Recipes {
    /// Detects how a server was started. `program` is the binary path that the operator specified, if any.
    fn starter(&self, node: &Node, program: Option<&str>) -> Starter;

    /// Returns the names of the sample scripts that the operator's hooks can call on a host that uses `starter`.
    fn scripts(&self, starter: &Starter) -> &'static [&'static str];
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_hook_is_words_or_a_list() {
        let hook = parse_hook("set-aside=/opt/a {data}").unwrap();
        assert_eq!((hook.name, &*hook.words), ("set_aside", &["/opt/a".to_owned(), "{data}".to_owned()][..]));
        assert_eq!(parse_hook(r#"stop=["/opt/a b"]"#).unwrap().words, ["/opt/a b"]);
        assert!(parse_hook("halt=a").unwrap_err().starts_with("there is no hook \"halt\"; there are stop, "));
        assert_eq!(
            parse_hook("stop").unwrap_err(),
            "stop has no command; write it as stop=/usr/local/bin/stop"
        );
        assert!(parse_hook("stop=[1]").unwrap_err().starts_with("expected a list of texts in JSON"));
    }
}
