//! Extracts a server's settings from its container's command line and environment.

use std::{
    collections::BTreeMap,
    ffi::OsString,
    os::unix::ffi::{OsStrExt, OsStringExt},
    path::{Path, PathBuf},
};

use segue_base::tls::AuthClients;
use segue_config::{Credentials, Secret, StoreAddress};
use segue_ops::Error;
use segue_redis::releases::settings::portable_name;
use segue_store::upkeep::Settings;

use segue_family_redis::files::{
    ConfigFiles, Word,
    access::{self, TlsFiles},
    path_of, split,
};

use crate::Environment;

/// Possible names of the server binary. The forks come first because their images also include a `redis-server` symlink.
pub const PROGRAMS: [&str; 3] = ["valkey-server", "redict-server", "redis-server"];
const PORT_DEFAULT: u16 = 6379;
/// Environment variables that may hold the password, in the order in which they are tried. Each also has a `_FILE` variant that
/// points to a file.
const PASSWORDS: [&str; 4] = ["REDIS_PASSWORD", "VALKEY_PASSWORD", "AUTH", "REDISCLI_AUTH"];

/// The variables, after `REDIS_` or `VALKEY_`, that stand for the TLS files if a start script hides the options.
const TLS_VARIABLES: [(&str, &str); 3] = [
    ("tls-cert-file", "TLS_CERT_FILE"),
    ("tls-key-file", "TLS_KEY_FILE"),
    ("tls-ca-cert-file", "TLS_CA_FILE"),
];

/// Reads a file of a container that runs on another machine.
pub type Remote<'a> = &'a dyn Fn(&Path) -> Option<String>;

/// The server's binary and options, as parsed from a container's command. All of them are unknown if the command only runs a
/// start script.
#[derive(Clone, Debug, Default)]
pub struct ServerCommand {
    pub program: Option<PathBuf>,
    pub config: Option<ConfigFiles>,
    /// The effective (last) value of each option, from the config files and the command line.
    pub settings: Settings,
    /// Every option with its arguments, in the order in which the server reads them.
    options: Vec<(String, Vec<Word>)>,
    /// The server's working directory after all `dir` options have been applied.
    pub dir: PathBuf,
    /// Whether some of the config couldn't be read, in which case any setting may differ from the parsed value.
    pub is_incomplete: bool,
    /// The reason why a config file couldn't be read.
    pub config_error: Option<String>,
}

/// The address, credentials and TLS files that the sidecar can use to connect to its server.
#[derive(Debug, PartialEq, Eq)]
pub struct Access {
    pub address: StoreAddress,
    /// All candidate credentials found in the container, most likely first.
    pub logins: Vec<Credentials>,
    /// The password for Sentinel. If unset, the server's password is used.
    pub sentinel_password: Option<Secret>,
    /// The files and the `tls-auth-clients`, if the port uses TLS and the files are known.
    pub tls: Option<(TlsFiles, AuthClients)>,
    pub warnings: Vec<String>,
}

/// Connection settings given explicitly by the operator. They override the server's command line, which overrides the
/// environment.
#[derive(Default)]
pub struct Given<'a> {
    pub address: Option<StoreAddress>,
    pub user: Option<String>,
    pub password_file: Option<&'a Path>,
    pub remote: Option<Remote<'a>>,
}

impl ServerCommand {
    /// Parses a container command. It may invoke the server directly, invoke it through an entrypoint script, or consist only of
    /// that script's arguments. Unreadable config files are skipped, since the server will report them itself.
    fn parse(command: &[OsString], cwd: &Path, remote: Option<Remote<'_>>) -> Self {
        let words: Vec<&[u8]> = command.iter().map(|word| word.as_bytes()).collect();
        let is_program = |word: &&[u8]| PROGRAMS.iter().any(|name| path_of(word).ends_with(name));
        let is_argument = |word: &&[u8]| word.starts_with(b"--") || word.ends_with(b".conf");
        let program = words.iter().position(is_program);
        let first = program.map(|at| at + 1).or_else(|| words.iter().position(is_argument));
        let mut arguments = words[first.unwrap_or(words.len())..].iter().peekable();

        let program = program.map(|at| path_of(words[at]).to_owned());
        let mut parsed = Self { program, dir: cwd.to_owned(), ..Self::default() };
        if let Some(file) = arguments.next_if(|word| !word.starts_with(b"-")) {
            parsed.config = parsed.include(file, remote);
        }
        // A server reads its config from standard input if the first or last argument is a dash.
        parsed.is_incomplete |= words.contains(&&b"-"[..]);
        while let Some(option) = arguments.next() {
            // Compose files often have an option and its value in one word, which the server reads like a config line.
            let mut words = split(option).unwrap_or_default();
            while let Some(value) = arguments.next_if(|word| !word.starts_with(b"--")) {
                words.push(value.to_vec());
            }
            let Some((name, values)) = words.split_first() else { continue };
            let name = portable_name(String::from_utf8_lossy(name).trim_start_matches('-'));
            match &*name {
                "include" => drop(parsed.include(&values.concat(), remote)),
                "dir" => parsed.dir.push(path_of(&values.concat())),
                _ => {}
            }
            parsed.set(name, values);
        }
        parsed
    }

    /// Like `parse`, but also finds the server invocation inside an inline script, such as one passed to `sh -c`. Options
    /// that use a shell variable stay unknown, unless the script assigns that variable exactly once, to a literal.
    #[must_use]
    pub fn parse_with_script(command: &[OsString], cwd: &Path) -> Self {
        Self::parse_at(command, cwd, None)
    }

    /// Like [`Self::parse_with_script`]. With `remote`, no local file is read, nor are the includes of a config file.
    pub(crate) fn parse_at(command: &[OsString], cwd: &Path, remote: Option<Remote<'_>>) -> Self {
        let parsed = Self::parse(command, cwd, remote);
        let lines: Vec<_> = command.iter().map(|word| word.to_string_lossy().replace("\\\n", " ")).collect();
        let statements = lines.iter().flat_map(|line| line.split(['\n', ';', '&', '|']));
        let constants = constants(&lines.join("\n"));
        let expand = |word: Word| OsString::from_vec(constants.get(&word).cloned().unwrap_or(word));
        let calls: Vec<_> = statements
            .filter_map(|statement| split(statement.as_bytes()))
            .map(|words| words.into_iter().map(expand).collect::<Vec<_>>())
            .map(|words| Self::parse(&words, cwd, remote))
            .filter(|call| call.program.is_some())
            .collect();
        let (None, Ok([mut call])) = (&parsed.program, <[Self; 1]>::try_from(calls)) else { return parsed };
        call.settings.retain(|_, value| !value.contains(&b'$'));
        call.options.retain(|(_, arguments)| !arguments.concat().contains(&b'$'));
        // Other options may come from variables, and the script may find the binary elsewhere.
        Self { program: call.program.filter(|program| program.is_absolute() && program.exists()), ..call }
    }

    fn include(&mut self, file: &[u8], remote: Option<Remote<'_>>) -> Option<ConfigFiles> {
        if let Some(read) = remote {
            directives(read(path_of(file))).into_iter().for_each(|(name, values)| self.set(name, &values));
            return None;
        }
        let read = ConfigFiles::read(path_of(file), &self.dir);
        self.is_incomplete |= read.is_err();
        let files = read.map_err(|error| self.config_error = Some(format!("{error:#}"))).ok()?;
        files.directives().for_each(|line| self.set(line.name.clone(), line.arguments()));
        self.dir.clone_from(&files.dir);
        Some(files)
    }

    fn set(&mut self, name: String, arguments: &[Word]) {
        self.settings.insert(name.clone(), arguments.join(&b' '));
        self.options.push((name, arguments.to_vec()));
    }

    /// Appends a `loadmodule` option, as a start script would.
    pub fn add_module(&mut self, file: &Path) {
        self.set("loadmodule".to_owned(), &[file.as_os_str().as_bytes().to_vec()]);
    }

    /// Returns the arguments of each occurrence of an option.
    pub fn all<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a [Word]> {
        self.options.iter().filter(move |(option, _)| option == name).map(|(_, arguments)| &**arguments)
    }

    /// Returns the options that follow those of the config file.
    pub fn beyond_config(&self) -> &[(String, Vec<Word>)] {
        let of_config = self.config.as_ref().map_or(0, |config| config.directives().count());
        self.options.get(of_config..).unwrap_or_default()
    }

    /// Returns the `rename-command` pairs: each command and its new name.
    pub fn renamed_commands(&self) -> Vec<(String, String)> {
        let text = |word: &[u8]| String::from_utf8_lossy(word).into_owned();
        let pairs = self.all("rename-command").filter_map(|arguments| match arguments {
            [original, new] if !new.is_empty() => Some((text(original), text(new))),
            _ => None,
        });
        pairs.collect()
    }

    /// Returns the value of a `yes`/`no` option, or `None` if it isn't set.
    pub fn flag(&self, name: &str) -> Option<bool> {
        self.text(name).map(|value| value.eq_ignore_ascii_case("yes"))
    }

    pub fn text(&self, name: &str) -> Option<String> {
        self.settings
            .get(name)
            .filter(|value| !value.is_empty())
            .map(|value| String::from_utf8_lossy(value).into_owned())
    }

    /// Returns the server's data directory if its options set an absolute `dir`, and `default` otherwise.
    #[must_use]
    pub fn data_dir<'a>(&'a self, default: &'a Path) -> &'a Path {
        let is_stated = self.all("dir").any(|dir| path_of(&dir.concat()).is_absolute());
        if is_stated { &self.dir } else { default }
    }

    /// Returns the name and rules of each user in the options and the ACL file.
    pub(super) fn users(&self, remote: Option<Remote<'_>>) -> Vec<Vec<Word>> {
        let read = remote.unwrap_or(&|file: &Path| std::fs::read_to_string(file).ok());
        let file = self.text("aclfile").and_then(|file| read(&self.dir.join(file)));
        let in_file = directives(file).into_iter().map(|(_, arguments)| arguments);
        self.all("user").map(<[Word]>::to_vec).chain(in_file).collect()
    }

    /// Returns the plaintext passwords in the ACL rules for `user`.
    fn acl_passwords(&self, user: &str, remote: Option<Remote<'_>>) -> Vec<Secret> {
        let users = self.users(remote);
        let own =
            users.iter().filter(|words| words.first().is_some_and(|name| name == user.as_bytes())).flatten();
        let passwords = own.filter_map(|word| word.strip_prefix(b">"));
        passwords.map(|password| Secret::new(String::from_utf8_lossy(password).into_owned())).collect()
    }

    /// Works out the address, credentials and TLS files for connecting to the server.
    ///
    /// # Errors
    /// Fails if the given password file can't be read.
    pub fn access(&self, given: Given<'_>, environment: Environment<'_>) -> Result<Access, Error> {
        let Given { address, user, password_file, remote } = given;
        let variable = |name: &str| {
            ["REDIS", "VALKEY"].iter().find_map(|product| environment(&format!("{product}_{name}")))
        };
        let setting = |option: &str, name: &str| self.text(option).or_else(|| variable(name));
        // Kubernetes sets REDIS_PORT to a URL if a service is called redis.
        let port = |text: Option<String>| text?.parse::<u16>().ok().filter(|port| *port != 0);
        let plain_port = port(setting("port", "PORT")).unwrap_or(PORT_DEFAULT);
        let tls_port = port(self.text("tls-port")).or_else(|| {
            let is_enabled =
                variable("TLS_ENABLED").is_some_and(|value| ["yes", "true", "1"].contains(&&*value));
            let given = address.as_ref().map(StoreAddress::port).filter(|given| *given != plain_port);
            is_enabled.then(|| port(variable("TLS_PORT")).or(given).unwrap_or(PORT_DEFAULT))
        });
        let replicates_plainly = self.text("tls-port").is_some()
            && self.text("port").is_none_or(|port| port != "0")
            && self.text("tls-replication").is_none_or(|value| !value.eq_ignore_ascii_case("yes"));
        let own_port = tls_port.filter(|_| !replicates_plainly).unwrap_or(plain_port);
        let address =
            address.unwrap_or_else(|| std::net::SocketAddr::from(([127, 0, 0, 1], own_port)).into());

        let mut warnings = Vec::new();
        let tls = || {
            let stand_in =
                |option: &str| TLS_VARIABLES.iter().find(|(own, _)| *own == option).map(|(_, name)| *name);
            let files = TlsFiles::of(|option| {
                Some(self.text(option).or_else(|| variable(stand_in(option)?))?.into())
            });
            let files = files.map_err(|option| format!(
                "the server uses TLS, but its {option} is unknown, so nothing is translated; if it replicates over TLS, set REDIS_{}",
                stand_in(option).unwrap_or_default()
            ))?;
            let demand = setting("tls-auth-clients", "TLS_AUTH_CLIENTS");
            Ok((
                files,
                demand.and_then(|value| AuthClients::named(&value.to_lowercase())).unwrap_or_default(),
            ))
        };
        let tls = if tls_port == Some(address.port()) {
            tls().map_err(|why| warnings.push(why)).ok()
        } else {
            None
        };

        let mut from_environment = |names: &[&str]| secrets(names, environment, remote, &mut warnings);
        let mut passwords = Vec::from_iter(password_file.map(read_secret).transpose()?);
        passwords.extend(from_environment(&["SEGUE_PASSWORD"]));
        passwords.extend(access::own_password(|name| self.text(name)));
        passwords.extend(from_environment(&PASSWORDS));
        let sentinel_password =
            from_environment(&["SEGUE_SENTINEL_PASSWORD", "SENTINELAUTH"]).into_iter().next();

        let user = user.or_else(|| environment("SEGUE_USER"));
        passwords.extend(self.acl_passwords(user.as_deref().unwrap_or("default"), remote));
        // A start script that doesn't quote its variable drops the newline at the end of a Secret.
        let padded = passwords.iter().map(Secret::reveal).filter(|password| password.trim() != *password);
        let trimmed: Vec<_> = padded.map(|password| Secret::new(password.trim().to_owned())).collect();
        passwords.extend(trimmed);
        let mut logins: Vec<_> =
            passwords.into_iter().map(|password| access::login(user.clone(), password)).collect();
        logins.extend(access::master_login(|name| self.text(name)));
        logins.dedup();
        Ok(Access { address, logins, sentinel_password, tls, warnings })
    }
}

/// Returns the name and the arguments of each line of a config or ACL file.
fn directives(text: Option<String>) -> Vec<(String, Vec<Word>)> {
    let directive = |line: &str| {
        let words = split(line.as_bytes())?;
        let (name, arguments) = words.split_first().filter(|(name, _)| !name.starts_with(b"#"))?;
        Some((portable_name(&String::from_utf8_lossy(name)), arguments.to_vec()))
    };
    text.iter().flat_map(|text| text.lines()).filter_map(directive).collect()
}

/// Finds the shell variables that a script assigns exactly once, unconditionally and to a literal. The result maps both `$NAME` and `${NAME}` to the
/// value.
fn constants(script: &str) -> BTreeMap<Word, Word> {
    let mut assigned = BTreeMap::<&str, Vec<Option<&str>>>::new();
    for (statement, always_runs) in statements(script) {
        let Some((before, value)) = statement.split_once('=') else { continue };
        let name = before.rsplit(char::is_whitespace).next().unwrap_or_default();
        assigned.entry(name).or_default().push(always_runs.then(|| value.trim().trim_matches(['"', '\''])));
    }
    let is_literal = |value: &str| !value.contains(['$', '`', ' ', '"', '\'', '\\']);
    let mut constants = BTreeMap::new();
    for (name, values) in assigned {
        if let [Some(value)] = values[..]
            && is_literal(value)
        {
            let references = [format!("${name}"), format!("${{{name}}}")];
            constants.extend(references.map(|word| (word.into_bytes(), value.into())));
        }
    }
    constants
}

/// Splits a script into statements, each with whether it is outside all conditions, loops and functions.
fn statements(script: &str) -> Vec<(&str, bool)> {
    const ENDS: [char; 4] = ['\n', ';', '&', '|'];
    let mut found = Vec::new();
    let mut depth = 0_usize;
    let mut follows_operator = false;
    for terminated in script.split_inclusive(ENDS) {
        let statement = terminated.trim_end_matches(ENDS).trim();
        let Some(keyword) = statement.split_whitespace().find(|word| !["then", "else", "do"].contains(word))
        else {
            continue;
        };
        if ["fi", "esac", "done", "}"].contains(&keyword) {
            depth = depth.saturating_sub(1);
        } else if ["if", "case", "for", "while", "until"].contains(&keyword)
            || statement.split_whitespace().any(|word| word.ends_with('{'))
        {
            depth += 1;
        }
        found.push((statement, depth == 0 && !follows_operator));
        follows_operator = terminated.ends_with(['&', '|']);
    }
    found
}

/// Reads the secret from each of the environment variables that is set. A variable's `_FILE` variant takes precedence.
fn secrets(
    names: &[&str],
    environment: Environment<'_>,
    remote: Option<Remote<'_>>,
    warnings: &mut Vec<String>,
) -> Vec<Secret> {
    let read = |name: &&str| match (environment(&format!("{name}_FILE")), remote) {
        (Some(file), Some(read)) => segue_config::secret::from_text(&read(file.as_ref())?),
        (Some(file), None) => {
            read_secret(file.as_ref()).map_err(|error| warnings.push(error.to_string())).ok()
        }
        (None, _) => environment(name).map(Secret::new),
    };
    names.iter().filter_map(read).collect()
}

fn read_secret(file: &Path) -> Result<Secret, Error> {
    Secret::from_file(file)
        .map_err(|why| Error::invalid(format_args!("cannot read the password in {}: {why}", file.display())))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn parse(words: &[&str], cwd: &Path) -> ServerCommand {
        ServerCommand::parse(&words.iter().map(OsString::from).collect::<Vec<_>>(), cwd, None)
    }

    fn access(words: &[&str], variables: &[(&str, &str)]) -> Result<Access, Error> {
        let environment = |name: &str| {
            variables.iter().find(|variable| variable.0 == name).map(|variable| variable.1.to_owned())
        };
        parse(words, "/".as_ref()).access(Given::default(), &environment)
    }

    #[test]
    fn the_command_line_overrides_the_config_file_behind_any_entrypoint() {
        let dir = tempfile::tempdir().unwrap();
        std::fs::write(dir.path().join("a.conf"), "DBFILENAME 'my data.rdb'\r\nport 1\r\n").unwrap();
        for start in
            [&["/usr/bin/valkey-server"][..], &["tini", "--", "redis-server"], &["entrypoint.sh"], &[]]
        {
            let command =
                parse(&[start, &["a.conf", "--port", "2", "--appendonly yes"]].concat(), dir.path());
            let values = ["dbfilename", "port", "appendonly"].map(|name| command.text(name).unwrap());
            assert_eq!(values, ["my data.rdb", "2", "yes"], "{start:?}");
        }
        assert!(parse(&["sh", "-c", "exec redis-server --port 2"], dir.path()).settings.is_empty());
    }

    #[test]
    fn an_inline_script_reveals_the_literal_options_of_its_only_call() {
        let settings = |script: &str| {
            let command =
                ServerCommand::parse_with_script(&["sh", "-c", script].map(OsString::from), "/".as_ref());
            command.settings.into_keys().collect::<Vec<_>>()
        };
        assert_eq!(
            settings("cd /data && exec redis-server --appendonly yes \\\n --dbfilename \"$NAME\""),
            ["appendonly"]
        );
        assert!(settings("if a; then redis-server --port 1; else redis-server --port 2; fi").is_empty());
    }

    #[test]
    fn a_script_reveals_its_config_and_the_passwords_in_its_acl_file() {
        let dir = tempfile::tempdir().unwrap();
        std::fs::write(dir.path().join("a.conf"), "aclfile users.acl\n").unwrap();
        std::fs::write(dir.path().join("users.acl"), "user other on >a\nuser default on >b #00 ~*\n")
            .unwrap();
        let passwords = |script: &str| {
            let command =
                ServerCommand::parse_with_script(&["sh", "-c", script].map(OsString::from), dir.path());
            let logins = command.access(Given::default(), &|_| None).unwrap().logins;
            logins.iter().map(|login| login.password.reveal().to_owned()).collect::<Vec<_>>()
        };
        assert_eq!(passwords("FILE=\"a.conf\"\nexec redis-server \"${FILE}\""), ["b"]);
        assert!(passwords("FILE=a.conf; test -f b && FILE=b; exec redis-server $FILE").is_empty());
    }

    #[test]
    fn options_are_read_as_the_server_reads_them() {
        for option in [&["--appendonly", "YES"][..], &["--appendonly \"yes\""], &["--APPENDONLY 'yes'"]] {
            assert_eq!(parse(option, "/".as_ref()).flag("appendonly"), Some(true), "{option:?}");
        }
        let command = parse(
            &["--dir", "a", "--dir b", "--loadmodule x.so 1", "--loadmodule", "y.so"],
            "/data".as_ref(),
        );
        assert_eq!(command.dir, Path::new("/data/a/b"));
        assert_eq!(
            command.all("loadmodule").map(|words| words[0].clone()).collect::<Vec<_>>(),
            [b"x.so", b"y.so"]
        );
        assert!(!command.is_incomplete);
        for hidden in ["missing.conf", "-"] {
            assert!(parse(&["redis-server", hidden], "/nowhere".as_ref()).is_incomplete, "{hidden}");
        }
    }

    #[test]
    fn the_variables_of_the_charts_supply_what_a_start_script_hides() {
        let plain = access(&["start.sh"], &[("REDIS_PORT", "tcp://10.0.0.1:7000"), ("AUTH", "a")]).unwrap();
        assert_eq!((plain.address.port(), plain.tls), (6379, None));
        assert_eq!(plain.logins[0].password.reveal(), "a");
        let words = ["--requirepass", "b", "--masteruser", "replica", "--masterauth", "c"];
        let own = access(&words, &[("AUTH", "a"), ("REDIS_PASSWORD_FILE", "/nowhere")]).unwrap();
        let logins: Vec<_> =
            own.logins.iter().map(|login| (login.username.as_deref(), login.password.reveal())).collect();
        assert_eq!(logins, [(None, "b"), (None, "a"), (Some("replica"), "c")]);
        assert!(own.warnings[0].contains("/nowhere"));

        let mut tls =
            vec![("VALKEY_TLS_ENABLED", "yes"), ("VALKEY_TLS_CERT_FILE", "c"), ("VALKEY_TLS_KEY_FILE", "k")];
        assert!(access(&[], &tls).unwrap().warnings[0].ends_with("set REDIS_TLS_CA_FILE"));
        tls.push(("VALKEY_TLS_CA_FILE", "a"));
        let (TlsFiles { client, .. }, auth_clients) = access(&[], &tls).unwrap().tls.unwrap();
        assert_eq!([client.certificate, client.key, client.ca], ["c", "k", "a"].map(PathBuf::from));
        assert_eq!(auth_clients, AuthClients::Yes);
        assert_eq!(access(&["--tls-port", "7000"], &tls).unwrap().tls, None, "replicas use the plain port");
        let variable = |name: &str| tls.iter().find(|entry| entry.0 == name).map(|entry| entry.1.to_owned());
        let given = Given { address: "db1:7000".parse().ok(), ..Given::default() };
        let given = parse(&[], "/".as_ref()).access(given, &variable).unwrap();
        assert!(given.tls.is_some(), "the password would be sent in the clear");
    }

    proptest! {
        #[test]
        fn an_option_keeps_its_value_whatever_precedes_it(before in prop::collection::vec("(--)?[a-z -]{0,6}", 0..5), value in "[a-z]\\PC{0,9}") {
            let words: Vec<&str> = ["redis-server"].into_iter().chain(before.iter().map(|word| &**word)).chain(["--requirepass", &value]).collect();
            prop_assert_eq!(parse(&words, "/nowhere".as_ref()).text("requirepass"), Some(value.clone()));
        }
    }

    #[test]
    fn only_an_assignment_that_always_runs_gives_a_value() {
        for script in ["P=1", "export P=1; x", "if a; then b; fi\nP=1", "a && b\nP=1", "f() { a; }; P=1"] {
            assert_eq!(constants(script).get(b"$P".as_slice()), Some(&b"1".to_vec()), "{script}");
        }
        for script in [
            "if a; then P=1; fi",
            "a && P=1",
            "a ||\n P=1",
            "if a; then if b; then c; fi; P=1; fi",
            "f() {\nP=1\n}",
        ] {
            assert_eq!(constants(script).get(b"$P".as_slice()), None, "{script}");
        }
    }
}
