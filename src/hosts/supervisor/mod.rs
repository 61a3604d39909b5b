//! Support for process supervisors other than systemd. Segue detects when a server runs under one, and provides built-in hooks
//! for supervisord and runit.

mod supervisord;

use std::{
    fs,
    ops::Range,
    path::{Path, PathBuf},
};

use anyhow::{Context, Result, ensure};

use crate::{
    account::Account,
    command::{run, tool},
    process::Process,
    systemd::Unit,
};
#[doc(hidden)]
pub use supervisord::fuzz_config;

/// Process names of the supervisors for which operators must write their own hooks.
const OTHERS: [&str; 6] = ["s6-supervise", "supervise", "supervise-daemon", "circusd", "dinit", "shepherd"];
/// Wrapper programs that may sit between a supervisor and the server in the process tree.
const WRAPPERS: [&str; 7] = ["sh", "bash", "dash", "su", "sudo", "runuser", "tini"];
const WRAPPERS_MAX: usize = 3;
/// Timeout for `sv`, in seconds. It is effectively unlimited, because the step has its own timeout that is extended while the
/// server makes progress.
const RUNIT_WAIT_S: &str = "86400";

/// The process supervisor, such as runit or supervisord, that manages a server.
#[derive(Debug)]
pub struct Supervisor {
    pub name: String,
    /// The supervisor's service definition for the process. `None` if Segue has no hooks for this supervisor or can't find the
    /// definition.
    pub entry: Option<Entry>,
}

/// Identifies the service definition under which a supervisor runs a process.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Entry {
    Supervisord { config: PathBuf, program: String },
    Runit { directory: PathBuf },
}

impl Supervisor {
    /// Detects the supervisor of a foreground process that has no systemd unit. `config` is the server's config file, which
    /// identifies its supervisord program.
    #[must_use]
    pub fn of(process: Process, config: &Path) -> Option<Self> {
        let parent = process.parent()?;
        for ancestor in std::iter::successors(Some(parent), |child| child.parent()).take(WRAPPERS_MAX + 1) {
            let names = names_of(ancestor);
            let is_named = |wanted: &str| names.iter().any(|name| name == wanted);
            if is_named("supervisord") {
                return Some(Self {
                    name: "supervisord".to_owned(),
                    entry: supervisord::find(ancestor, config),
                });
            } else if is_named("runsv") {
                return Some(Self { name: "runit (runsv)".to_owned(), entry: runit_entry(ancestor) });
            } else if let Some(name) = OTHERS.into_iter().find(|name| is_named(name)) {
                return Some(Self { name: name.to_owned(), entry: None });
            } else if !WRAPPERS.into_iter().any(is_named) {
                return None;
            } else if let Some(Unit(unit)) = Unit::of(ancestor) {
                return Some(Self { name: format!("a script of {unit}"), entry: None });
            }
        }
        None
    }
}

/// Returns the name of a process's parent, unless the process has been orphaned.
#[must_use]
pub fn parent_name(process: Process) -> Option<String> {
    let name = process.parent().filter(|parent| parent.pid != 1)?.status("Name")?;
    // A user's systemd adopts the orphans of that user's sessions.
    Some(name).filter(|name| name != "systemd")
}

/// Returns the names that identify a process: that of its binary and, for a Python interpreter, that of the script.
fn names_of(process: Process) -> Vec<String> {
    let name = |word: &String| word.rsplit('/').next().unwrap_or_default().to_owned();
    let mut names: Vec<_> = process.words().iter().take(2).map(name).collect();
    if !names.first().is_some_and(|program| program.starts_with("python")) {
        names.truncate(1);
    }
    names.extend(process.status("Name"));
    names
}

fn runit_entry(runsv: Process) -> Option<Entry> {
    // Only root sees another user's working directory. `runsvdir` has the parent directory on its command line.
    let by_arguments = || {
        let services = runsv.parent()?.words().into_iter().skip(1).find(|word| word.starts_with('/'));
        Some(Path::new(&services.unwrap_or_default()).join(runsv.words().get(1)?))
    };
    let is_service = |directory: &PathBuf| directory.is_absolute() && directory.join("run").is_file();
    Some(Entry::Runit { directory: runsv.link("cwd").or_else(by_arguments).filter(is_service)? })
}

impl Entry {
    /// Serializes this entry as arguments for `segue hook`.
    #[must_use]
    pub fn words(&self) -> Vec<String> {
        match self {
            Self::Supervisord { config, program } => {
                vec!["supervisord".to_owned(), config.display().to_string(), program.clone()]
            }
            Self::Runit { directory } => vec!["runit".to_owned(), directory.display().to_string()],
        }
    }

    /// Parses an entry written by [`Self::words`] from the start of a hook's arguments. Also returns the remaining arguments.
    #[must_use]
    pub fn parse<'a, 'b>(words: &'a [&'b str]) -> Option<(Self, &'a [&'b str])> {
        match *words {
            ["supervisord", config, program, ref rest @ ..] => {
                Some((Self::Supervisord { config: config.into(), program: program.to_owned() }, rest))
            }
            ["runit", directory, ref rest @ ..] => Some((Self::Runit { directory: directory.into() }, rest)),
            _ => None,
        }
    }

    /// Checks that the current user can control the service and edit its command line, and that the command line contains one of
    /// `programs`.
    ///
    /// # Errors
    /// One of these conditions is not met, so a hook would fail.
    pub fn check(&self, programs: &[&Path]) -> Result<()> {
        let remedy = "run the sidecar as root, or give its user that access";
        let controlled = match self {
            Self::Supervisord { config, program } => supervisord::check(config, program),
            Self::Runit { directory } => run(tool("sv", &["status"]).arg(directory)).map(drop),
        };
        controlled.with_context(|| format!("the supervisor can't be controlled ({remedy})"))?;
        let (file, text, command) = self.command()?;
        ensure!(
            programs.is_empty()
                || programs.iter().any(|program| find_word(&text, &command, program).is_some()),
            "{} doesn't have the server's binary as a word of its own: write that path there, without a link or a variable",
            file.display()
        );
        Account::own()
            .check_replace(&file, false)
            .with_context(|| format!("its command can't be changed ({remedy})"))
    }

    /// Stops the process and keeps the supervisor from restarting it.
    ///
    /// # Errors
    /// The supervisor command fails.
    pub fn stop(&self) -> Result<()> {
        match self {
            Self::Supervisord { config, program } => supervisord::control(config, &["stop", program]),
            Self::Runit { directory } => run(tool("sv", &["-w", RUNIT_WAIT_S, "down"]).arg(directory)),
        }
        .map(drop)
    }

    /// Starts the process with the command line that is currently configured.
    ///
    /// # Errors
    /// The supervisor command fails, or the process exits immediately.
    pub fn start(&self) -> Result<()> {
        match self {
            Self::Supervisord { config, program } => {
                supervisord::control(config, &["update", program])?;
                supervisord::control(config, &["start", program])
            }
            Self::Runit { directory } => run(tool("sv", &["up"]).arg(directory)),
        }
        .map(drop)
    }

    /// Replaces the binary `from` with `to` in the service's command line, leaving the rest of the file unchanged.
    ///
    /// # Errors
    /// The command line contains neither path, or the file can't be written.
    pub fn replace_program(&self, from: &Path, to: &Path) -> Result<()> {
        let (file, mut text, mut command) = self.command()?;
        let new = to.as_os_str().as_encoded_bytes();
        while let Some(word) = find_word(&text, &command, from).filter(|_| from != to) {
            command.end = command.end + new.len() - word.len();
            text.splice(word, new.iter().copied());
        }
        ensure!(
            find_word(&text, &command, to).is_some(),
            "{} doesn't start {}",
            file.display(),
            from.display()
        );
        Account::own().replace(&file, &text, false)
    }

    /// Returns the path and contents of the file that defines the command line, and the byte range that belongs to this service.
    fn command(&self) -> Result<(PathBuf, Vec<u8>, Range<usize>)> {
        match self {
            Self::Supervisord { config, program } => supervisord::section(config, program),
            Self::Runit { directory } => {
                let file = directory.join("run");
                let text = fs::read(&file).with_context(|| format!("cannot read {}", file.display()))?;
                let whole = 0..text.len();
                Ok((file, text, whole))
            }
        }
    }
}

/// Finds `path` as a whole word within the `part` range of `text`.
fn find_word(text: &[u8], part: &Range<usize>, path: &Path) -> Option<Range<usize>> {
    let word = path.as_os_str().as_encoded_bytes();
    let is_boundary = |at: Option<usize>| {
        at.and_then(|at| text.get(at))
            .is_none_or(|byte| byte.is_ascii_whitespace() || b"=:;\"'".contains(byte))
    };
    let is_word = |place: &Range<usize>| {
        text.get(place.clone()) == Some(word)
            && is_boundary(place.start.checked_sub(1))
            && is_boundary(Some(place.end))
    };
    part.clone().map(|start| start..start + word.len()).filter(|place| place.end <= part.end).find(is_word)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_programs_own_command_changes() {
        let directory = tempfile::tempdir().unwrap();
        let (config, included) = (directory.path().join("main.conf"), directory.path().join("db.ini"));
        fs::write(&config, "\u{feff}[supervisord]\r\n[include]\r\nfiles = none/*.conf\r\n  *.ini ; ours\r\n")
            .unwrap();
        let text = |binary: &str| {
            format!(
                "; é\r\n[program:a]\r\ncommand=/opt/1/db a.conf\r\n\r\n[program:b]\r\ncommand = \"{binary}\" b.conf\r\n\
                 environment=TOOL=/opt/1/db-cli\r\n[program:c]\r\ncommand=/opt/1/db c.conf"
            )
        };
        fs::write(&included, text("/opt/1/db")).unwrap();
        let entry = Entry::Supervisord { config, program: "b".to_owned() };
        for _ in 0..2 {
            entry.replace_program("/opt/1/db".as_ref(), "/opt/10.0/db".as_ref()).unwrap();
            assert_eq!(fs::read_to_string(&included).unwrap(), text("/opt/10.0/db"));
        }
        assert!(entry.replace_program("/opt/2/db".as_ref(), "/opt/3/db".as_ref()).is_err());
    }

    #[test]
    fn an_entry_is_read_from_its_own_words() {
        let supervisord = Entry::Supervisord { config: "/etc/a b.conf".into(), program: "db".to_owned() };
        for entry in [supervisord, Entry::Runit { directory: "/etc/service/db".into() }] {
            let words = entry.words();
            let arguments: Vec<_> = words.iter().map(String::as_str).chain(["stop"]).collect();
            assert_eq!(Entry::parse(&arguments), Some((entry, &["stop"][..])));
        }
    }
}
