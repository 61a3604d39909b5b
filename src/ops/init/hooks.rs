//! The host and the hooks that `segue init` writes into a config file.

pub use segue_config::host::VERSION;

use super::cluster::Node;
use crate::split_command;

/// Directory of the sidecar's files on a host with systemd.
pub const SYSTEM_DIRECTORY: &str = "/etc/segue";

/// Names of the hooks that every upgrade needs, as in `[upgrade.hooks]`.
pub const REQUIRED: [&str; 4] = ["stop", "install", "start", "set_aside"];
const OPTIONAL: [&str; 4] = ["check_start", "save_snapshot", "master_moved", "event"];

/// Method by which a server is started.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Starter {
    /// From a package, as this user.
    Package(String),
    /// Path of the program, with [`VERSION`] in place of its number.
    Program(String),
    /// Only the operator knows.
    Unknown,
}

/// A command of `[upgrade.hooks]`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Hook {
    pub name: &'static str,
    pub words: Vec<String>,
}

/// Parses `NAME=COMMAND`. Words of the command are separated by spaces, or it is a list in JSON.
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

/// Name of the file with the servers' password, beside the config.
pub const PASSWORD_FILE: &str = "store.password";

/// A family's knowledge of how its servers are installed and started.
pub trait Recipes {
    /// Recognizes how a server was started. `program` is the path that the operator has given, if any.
    fn starter(&self, node: &Node, program: Option<&str>) -> Starter;

    /// Returns the names of the sample scripts that the operator's own hooks may call on such a host.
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
