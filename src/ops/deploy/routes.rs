//! Maps the address that the servers use for a host to an SSH destination.

use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
};

use segue_hosts::command::{run, tool};

use super::{node::Neighbour, ssh::Destination};

/// Maximum nesting depth for `Include` directives in the SSH config. This matches ssh's own limit.
const INCLUDE_DEPTH_MAX: usize = 16;

pub struct SshDestinations {
    /// The destination that the operator specified.
    first: Destination,
    /// The `Host` aliases in the SSH config, each with the host name that it resolves to.
    aliases: Vec<(String, String)>,
}

impl SshDestinations {
    pub fn new(first: Destination, home: Option<&Path>) -> Self {
        let mut aliases = Vec::new();
        if let Some(home) = home {
            read_aliases(&home.join(".ssh/config"), home, INCLUDE_DEPTH_MAX, &mut aliases);
        }
        let resolve = |alias: String| {
            let name = settings(&Destination { host: alias.clone(), ..Destination::default() })
                .remove("hostname")?;
            Some((alias, name))
        };
        Self { first, aliases: aliases.into_iter().filter_map(resolve).collect() }
    }

    /// Chooses the SSH destination for a discovered host, preferring an alias from the SSH config, then a name that has a known
    /// host key. If the SSH config has neither an alias nor a proxy setting for the host, the user and jump host of the
    /// operator's initial destination are reused.
    pub fn to(&self, neighbour: &Neighbour) -> Destination {
        let ips = neighbour.ips.iter().map(ToString::to_string);
        let names: Vec<_> =
            [neighbour.host.clone()].into_iter().chain(ips).chain(neighbour.names.clone()).collect();
        let user = self.first.user.clone();
        let by_name = self.aliases.iter().find(|(_, name)| names.contains(name));
        if let Some((alias, _)) =
            by_name.or_else(|| self.aliases.iter().find(|(alias, _)| names.contains(alias)))
        {
            return Destination { host: alias.clone(), user, jump: None };
        }
        let known = names.iter().find(|name| run(&mut tool("ssh-keygen", &["-F", name])).is_ok());
        let plain = Destination { host: known.unwrap_or(&neighbour.host).clone(), user, jump: None };
        let own = settings(&plain);
        let mut first = settings(&self.first);
        if own.contains_key("proxyjump") || own.contains_key("proxycommand") {
            return plain;
        }
        Destination { user: first.remove("user"), jump: first.remove("proxyjump"), ..plain }
    }
}

/// Returns the effective SSH settings for a destination, as printed by `ssh -G`.
fn settings(destination: &Destination) -> BTreeMap<String, String> {
    let printed = run(&mut destination.command(&["-G"])).unwrap_or_default();
    printed
        .lines()
        .filter_map(|line| line.split_once(' '))
        .map(|(key, value)| (key.to_owned(), value.to_owned()))
        .collect()
}

/// Collects the `Host` aliases from an SSH config file and its includes. Only the names are read here, because ssh itself is
/// later queried for each one's settings.
fn read_aliases(file: &Path, home: &Path, depth: usize, aliases: &mut Vec<String>) {
    let text = fs::read(file).unwrap_or_default();
    for line in String::from_utf8_lossy(&text).lines() {
        let words = line.split([' ', '\t', '=', '"']).filter(|word| !word.is_empty());
        let mut words = words.take_while(|word| !word.starts_with('#'));
        match words.next().map(str::to_ascii_lowercase).as_deref() {
            Some("host") => {
                aliases.extend(words.filter(|word| !word.contains(['*', '?', '!'])).map(str::to_owned))
            }
            Some("include") if depth > 0 => {
                let path = |word: &str| {
                    word.strip_prefix("~/")
                        .map_or_else(|| home.join(".ssh").join(word), |relative| home.join(relative))
                };
                let files: Vec<PathBuf> = words
                    .flat_map(|word| glob::glob(&path(word).to_string_lossy()))
                    .flatten()
                    .flatten()
                    .collect();
                let others = files.iter().filter(|other| *other != file);
                others.for_each(|other| read_aliases(other, home, depth - 1, aliases));
            }
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn aliases_are_found_in_included_files_too() {
        let home = tempfile::tempdir().unwrap();
        let config = home.path().join(".ssh/config");
        fs::create_dir_all(home.path().join(".ssh/conf.d")).unwrap();
        fs::write(
            &config,
            b"# \xff\r\nInclude conf.d/* ~/.ssh/config\r\nHost db1 \"db2\" db-* !x # old\r\n\tHostName a\r\n",
        )
        .unwrap();
        fs::write(home.path().join(".ssh/conf.d/more"), "  host=db3").unwrap();
        let mut aliases = Vec::new();
        read_aliases(&config, home.path(), INCLUDE_DEPTH_MAX, &mut aliases);
        assert_eq!(aliases, ["db3", "db1", "db2"]);
    }
}
