//! Edits a server's config files to suit another release, or to change its role or settings.

use segue_config::StoreAddress;
use segue_redis::releases::{StoreVersion, settings};

use super::{ConfigFiles, Edit, Word};

/// Options whose value is a space-separated list.
const LISTS: [&str; 6] = [
    "bind",
    "latency-tracking-info-percentiles",
    "oom-score-adj-values",
    "rdma-bind",
    "shutdown-on-sigint",
    "shutdown-on-sigterm",
];

impl ConfigFiles {
    /// Adapts the config to a release: options that it doesn't support are renamed or commented out, and the `dropped` options
    /// are commented out. Returns the names of the omitted options. Access-control options are always kept, so that the server
    /// fails to start rather than running unprotected.
    pub fn fit(&mut self, level: StoreVersion, dropped: &[String]) -> Vec<String> {
        let mut left_out = Vec::new();
        self.edit(|line| {
            let is_stock_user =
                line.name == "user" && line.keyword(1) == "default" && line.words.contains(&b"nopass".into());
            let mut words = line.words.clone();
            let name = match &*line.name {
                "sentinel" if settings::lacks_sentinel_option(level, &line.keyword(1)) => {
                    let portable = settings::portable_name(&line.keyword(1));
                    if !settings::lacks_sentinel_option(level, &portable) {
                        words[1] = portable.into();
                        return Edit::Replace(words);
                    }
                    line.keyword(1)
                }
                "user" if !settings::lacks_option(level, "user") => {
                    return fit_user(words, level, &mut left_out);
                }
                name if guards_access(name) && !is_stock_user && !line.arguments().concat().is_empty() => {
                    if !settings::lacks_option(level, &line.keyword(0)) {
                        return Edit::Keep;
                    }
                    words[0] = name.into();
                    return Edit::Replace(words);
                }
                name if dropped.iter().any(|option| option == name)
                    || settings::lacks_option(level, name) =>
                {
                    name.to_owned()
                }
                name if settings::lacks_option(level, &line.keyword(0)) => {
                    words[0] = name.into();
                    return Edit::Replace(words);
                }
                _ => return Edit::Keep,
            };
            left_out.push(name);
            Edit::CommentOut
        });
        left_out
    }

    /// Adapts a Sentinel's config to a release. This also sets `acl-pubsub-default` if needed, because from 7.0 on, users defined
    /// by 6.0 couldn't otherwise subscribe to Sentinel's events.
    pub fn fit_sentinel(&mut self, level: StoreVersion) {
        self.fit(level, &[]);
        let has_channel_rule = |word: &Word| word.starts_with(b"&") || word.ends_with(b"channels");
        let needs_default =
            self.directives().any(|line| line.name == "user" && !line.words.iter().any(has_channel_rule));
        if needs_default
            && !settings::lacks_option(level, "acl-pubsub-default")
            && self.value("acl-pubsub-default").is_none()
        {
            self.set("acl-pubsub-default", &["allchannels".into()]);
        }
    }

    /// Configures the server to start as a replica of `master`, or as a master if that is `None`. This doesn't apply to cluster
    /// nodes, whose role is stored in `nodes.conf`.
    pub fn set_role(&mut self, master: Option<&StoreAddress>) {
        let arguments = master.map(|master| [master.host().into(), master.port().to_string().into()]);
        let main = self.main().to_owned();
        let mut is_set = false;
        self.edit(|line| match &arguments {
            _ if line.name != "replicaof" => Edit::Keep,
            None if line.file == main => Edit::Remove,
            None => Edit::CommentOut,
            Some(arguments) if line.file == main && !std::mem::replace(&mut is_set, true) => {
                if line.arguments() == arguments {
                    Edit::Keep
                } else {
                    Edit::Replace([&line.words[..1], arguments].concat())
                }
            }
            Some(_) if line.file == main => Edit::Remove,
            Some(_) => Edit::Keep,
        });
        if let Some(arguments) = arguments {
            self.set("replicaof", &arguments);
        }
    }

    /// Sets an option from a value in the format that `CONFIG GET` returns.
    pub fn set_value(&mut self, name: &str, value: &[u8]) {
        let words: Vec<Word> = value.split(|byte| *byte == b' ').map(Word::from).collect();
        let mut add = |lines: Vec<&[Word]>| {
            let present: Vec<_> = self
                .directives()
                .filter(|line| line.name == name)
                .map(|line| line.arguments().to_vec())
                .collect();
            if !present.iter().map(Vec::as_slice).collect::<Vec<_>>().ends_with(&lines) {
                lines.iter().for_each(|arguments| self.append(&[&[name.into()], *arguments].concat()));
            }
        };
        match name {
            // The lines of these two add up.
            "save" => add([&[Word::new()][..]].into_iter().chain(words.chunks_exact(2)).collect()),
            "client-output-buffer-limit" => add(words.chunks(4).collect()),
            "bind" if value.is_empty() => {
                self.edit(|line| if line.name == name { Edit::CommentOut } else { Edit::Keep })
            }
            _ if LISTS.contains(&name) => self.set(name, &words),
            _ => self.set(name, &[value.to_vec()]),
        }
    }

    /// Defines a user from its `ACL LIST` line, or removes the user if `description` is `None`.
    pub fn set_user(&mut self, name: &str, description: Option<&str>) {
        let mut words = description.map(|line| line.split(' ').map(Word::from).collect::<Vec<_>>());
        self.edit(|line| {
            if line.name == "user" && line.words.get(1).is_some_and(|own| own == name.as_bytes()) {
                words.take().map_or(Edit::CommentOut, Edit::Replace)
            } else {
                Edit::Keep
            }
        });
        words.inspect(|words| self.append(words));
    }
}

fn guards_access(option: &str) -> bool {
    ["user", "aclfile", "masterauth", "masteruser", "tls-port", "tls-cluster", "tls-replication"]
        .contains(&option)
}

/// Returns whether an ACL rule refers to a command that no longer exists in the release `level`, such as `STRALGO` in 7.0. `ACL
/// SAVE` on 6.x writes such rules, which have no effect later and are safe to drop.
fn is_about_removed_command(rule: &str, level: StoreVersion) -> bool {
    const REMOVED_IN_7_0: [&str; 3] = ["post", "host:", "stralgo"];
    let command = rule.strip_prefix(['+', '-']).and_then(|rule| rule.split('|').next()).unwrap_or_default();
    level.number() >= (7, 0, 0) && REMOVED_IN_7_0.iter().any(|removed| command.eq_ignore_ascii_case(removed))
}

/// Removes the ACL rules that the target release doesn't support from a `user` line.
fn fit_user(words: Vec<Word>, level: StoreVersion, left_out: &mut Vec<String>) -> Edit {
    /// ACL rules that newer releases write by default. They don't restrict the user, so they can be dropped without being
    /// reported.
    const IMPLIED: [&str; 5] = ["&*", "allchannels", "alldbs", "sanitize-payload", "skip-sanitize-payload"];
    let mut kept = Vec::new();
    let mut is_in_selector = false;
    for (index, word) in words.iter().enumerate() {
        let rule = String::from_utf8_lossy(word);
        if index >= 2 && is_about_removed_command(&rule, level) {
            continue;
        }
        if index < 2 || !is_in_selector && !settings::lacks_user_rule(level, &rule) {
            kept.push(word.clone());
        } else if !is_in_selector && !IMPLIED.contains(&&*rule) {
            left_out.push(format!("{rule} of user {}", String::from_utf8_lossy(&words[1])));
        }
        is_in_selector =
            (is_in_selector || rule.starts_with('(') && kept.last() != Some(word)) && !rule.ends_with(')');
    }
    if kept == words { Edit::Keep } else { Edit::Replace(kept) }
}

/// Returns the content of `nodes.conf` without the fields that the target release would reject.
#[must_use]
pub fn fit_nodes(text: &str, level: StoreVersion) -> String {
    let fit_line = |line: &str| {
        let mut words: Vec<_> = line.split(' ').map(str::to_owned).collect();
        if let Some(address) = words.get_mut(1).filter(|address| address.contains('@')) {
            // The address comes first, then the host name, which no release refuses.
            let is_read = |(index, field): &(usize, &str)| {
                *index < 2 || settings::reads_node_field(level, field.split('=').next().unwrap_or_default())
            };
            *address = address
                .split(',')
                .enumerate()
                .filter(is_read)
                .map(|(_, field)| field)
                .collect::<Vec<_>>()
                .join(",");
        }
        words.join(" ")
    };
    text.split('\n').map(fit_line).collect::<Vec<_>>().join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn level(release: &str) -> StoreVersion {
        segue_redis::releases::level(&release.parse().unwrap()).unwrap()
    }

    fn edited(text: &str, edit: impl Fn(&mut ConfigFiles)) -> String {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, text).unwrap();
        let mut files = ConfigFiles::read(file.path(), "/".as_ref()).unwrap();
        edit(&mut files);
        let once = files.contents().next().unwrap().1;
        edit(&mut files);
        assert_eq!(files.contents().next().unwrap().1, once, "a repeated edit changes nothing");
        String::from_utf8(once).unwrap()
    }

    #[test]
    fn rules_for_commands_that_7_0_has_removed_are_dropped_from_there_on() {
        let text = "user post on -@all +post +get -HOST: +stralgo|lcs +poster\n";
        let fitted = |release| edited(text, |files| drop(files.fit(level(release), &[])));
        assert_eq!(fitted("redis-7.0"), "user post on -@all +get +poster\n");
        assert_eq!(fitted("redis-6.2"), text);
    }

    #[test]
    fn a_file_of_a_newer_release_is_fitted_without_opening_the_server() {
        let text = "PrimaryAuth a\nhash-max-listpack-value 9\nshutdown-timeout 5\ntls-port 1\n\
                    user u on sanitize-payload #ab ~* &* +get (~a +set) -del\n";
        assert_eq!(
            edited(text, |files| drop(files.fit(level("redis-6.0"), &[]))),
            "masterauth a\nhash-max-ziplist-value 9\n# shutdown-timeout 5\ntls-port 1\nuser u on #ab ~* +get -del\n"
        );
        let for_5 = edited(text, |files| drop(files.fit(level("redis-5.0"), &[])));
        assert!(for_5.contains("\ntls-port 1\nuser u on "), "{for_5}");
    }

    #[test]
    fn the_role_replaces_every_spelling_of_replicaof() {
        let (text, master) = ("SLAVEOF a 1\nport 1\nreplicaof b 2", "c:3".parse().unwrap());
        assert_eq!(edited(text, |files| files.set_role(Some(&master))), "SLAVEOF c 3\nport 1\n");
        assert_eq!(edited(text, |files| files.set_role(None)), "port 1\n");
        assert_eq!(edited("port 1", |files| files.set_role(Some(&master))), "port 1\nreplicaof c 3\n");
    }

    #[test]
    fn save_points_replace_the_earlier_ones() {
        assert_eq!(
            edited("save 1 1\n", |files| files.set_value("save", b"2 2 3 3")),
            "save 1 1\nsave \"\"\nsave 2 2\nsave 3 3\n"
        );
    }

    #[test]
    fn a_node_keeps_only_the_fields_that_the_release_reads() {
        let text = "a 1.2.3.4:1@2,db,tls-port=0,shard-id=7,availability-zone=x master - 0 0 1 connected\nvars currentEpoch 1\n";
        assert_eq!(fit_nodes(text, level("valkey-9.1")), text);
        assert_eq!(fit_nodes(text, level("valkey-8.1")), text.replace(",availability-zone=x", ""));
        assert!(fit_nodes(text, level("redis-7.0")).starts_with("a 1.2.3.4:1@2,db master "));
    }
}
