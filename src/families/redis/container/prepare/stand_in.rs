//! Captures the server's final command line from a start script.
//!
//! A script may add options, load modules or switch users. To see the result, a symlink to this binary with the server's name (a
//! *stand-in*) is put first in `PATH`, and the files are prepared when the script invokes it. This only works if the script runs
//! the server by its bare name and doesn't depend on its location. The Redis 8 entrypoint, for example, only drops privileges if
//! the binary is at its usual path.

use std::{
    collections::{BTreeMap, BTreeSet},
    env,
    ffi::{OsStr, OsString},
    fs::{self, File, Permissions},
    io::{self, Read},
    os::unix::fs::{MetadataExt, PermissionsExt, symlink},
    path::{Path, PathBuf},
};

use serde::{Deserialize, Serialize};

use crate::command::PROGRAMS;

/// The entrypoint of the official images. In a pod, this binary is mounted under that name, earlier in `PATH`.
pub const ENTRYPOINT: &str = "docker-entrypoint.sh";
const RECORD: &str = "segue-stand-in.json";
/// Limits on the size and number of scripts to analyze. If either is exceeded, no stand-in is used.
const SCRIPT_BYTES_MAX: u64 = 64 << 10;
const SCRIPTS_MAX: usize = 16;
/// Shell words suggesting that a script changes `PATH` or inspects the server binary's location.
const DOUBTS: [&str; 14] = [
    "PATH",
    "source",
    "sudo",
    "su",
    "runuser",
    "--reset-env",
    "-i",
    "-l",
    "-lc",
    "--login",
    "readlink",
    "realpath",
    "which",
    "command",
];

/// The data that `segue` needs when a start script invokes it through a stand-in, a symlink with the server's name. It is stored
/// in a file next to the symlinks, because the script may clear the environment.
#[derive(Serialize, Deserialize)]
struct Record {
    /// The arguments for `segue prepare`, excluding the server's command line.
    arguments: Vec<String>,
    /// Maps the name of each symlink, such as `redis-server`, to the path of the real server binary.
    programs: BTreeMap<String, PathBuf>,
}

/// A start script's invocation of a stand-in, the symlink that replaces the server binary.
pub struct Call {
    pub arguments: Vec<String>,
    pub program: PathBuf,
    /// The `PATH` for the real server, without the directory of symlinks that redirected the call to `segue`.
    pub search_path: OsString,
}

/// Returns whether a command-line word is the name or path of a server binary.
#[must_use]
pub fn is_server(word: &OsStr) -> bool {
    PROGRAMS.iter().any(|name| Path::new(word).ends_with(name))
}

/// Returns whether a command runs a client tool such as `redis-cli` instead of the server, as is common with `docker compose
/// run`.
#[must_use]
pub fn is_tool(command: &[OsString]) -> bool {
    let is_tool = |word: &OsString| {
        let name = Path::new(word).file_name().unwrap_or_default().to_string_lossy();
        let job = PROGRAMS.iter().find_map(|server| name.strip_prefix(server.trim_end_matches("server")));
        job.is_some_and(|job| ["cli", "benchmark", "check-aof", "check-rdb"].contains(&job))
    };
    // The image's entrypoint may precede it.
    command.iter().take(2).any(is_tool)
}

/// Returns whether a command is just a wrapper script that calls `exec "$@"`, with no arguments for it to execute.
#[must_use]
pub fn lacks_arguments(command: &[OsString], search_path: &OsStr) -> bool {
    let [only] = command else { return false };
    !is_server(only) && script(only.as_ref(), search_path).is_some_and(|text| text.contains("exec \"$@\""))
}

/// Returns the name of the image's server binary.
#[must_use]
pub fn server_name(search_path: &OsStr) -> &'static str {
    PROGRAMS.into_iter().find(|name| find(name.as_ref(), search_path).is_some()).unwrap_or("redis-server")
}

/// Returns whether `command` and the scripts that it runs appear to look up the server through `PATH`. Only then can a symlink to
/// `segue` (a stand-in) intercept the call.
#[must_use]
pub fn fits(command: &[OsString], search_path: &OsStr) -> bool {
    let line = command.iter().map(|word| word.to_string_lossy()).collect::<Vec<_>>().join("\n");
    let Some(texts) = with_scripts(line, search_path) else { return false };
    // An image's entrypoint mentions the server, but runs another command instead if it gets one.
    let runs_own_default = command.get(1).is_none_or(|word| {
        let word = word.to_string_lossy();
        word.starts_with('-') || word.ends_with(".conf")
    });
    let entrypoint = command.first().and_then(|word| script(word.as_ref(), search_path));
    let mut deciding = texts.iter().filter(|text| runs_own_default || Some(*text) != entrypoint.as_ref());
    deciding.any(|text| words(text).any(|word| PROGRAMS.contains(&word)))
        && !texts.iter().any(|text| raises_doubt(text))
}

fn raises_doubt(text: &str) -> bool {
    let is_path_of_server = |word: &str| word.contains('/') && is_server(word.as_ref());
    let sources_file = text.split(['\n', ';', '&']).any(|command| command.trim_start().starts_with(". "));
    sources_file || words(text).any(|word| DOUBTS.contains(&word) || is_path_of_server(word))
}

fn words(text: &str) -> impl Iterator<Item = &str> {
    text.split(|letter: char| !letter.is_alphanumeric() && !"_-./".contains(letter))
        .filter(|word| !word.is_empty())
}

/// Returns the command line and the text of every script that it transitively references, or `None` if they exceed the limits.
fn with_scripts(line: String, search_path: &OsStr) -> Option<Vec<String>> {
    let mut texts = vec![line];
    let mut seen = BTreeSet::new();
    let mut next = 0;
    while let Some(text) = texts.get(next).cloned() {
        // Within a script, other words are ordinary tools.
        let may_be_script = |word: &&str| next == 0 || word.contains('/') || word.ends_with(".sh");
        for word in words(&text).filter(may_be_script).filter(|word| !is_server(word.as_ref())) {
            if seen.insert(word.to_owned()) {
                texts.extend(script(word.as_ref(), search_path));
            }
        }
        if texts.len() > SCRIPTS_MAX + 1 || text.len() as u64 > SCRIPT_BYTES_MAX {
            return None;
        }
        next += 1;
    }
    Some(texts)
}

/// Reads the script that `word` refers to, with comment lines removed. Returns `None` if it isn't a script.
fn script(word: &Path, search_path: &OsStr) -> Option<String> {
    let path = find(word, search_path).or_else(|| word.is_file().then(|| word.to_owned()))?;
    let mut bytes = Vec::new();
    File::open(&path).ok()?.take(SCRIPT_BYTES_MAX + 1).read_to_end(&mut bytes).ok()?;
    if !bytes.starts_with(b"#!") && path.extension().is_none_or(|extension| extension != "sh") {
        return None;
    }
    let text = String::from_utf8_lossy(&bytes);
    if bytes.len() as u64 > SCRIPT_BYTES_MAX {
        return Some(text.into_owned());
    }
    Some(text.lines().filter(|line| !line.trim_start().starts_with('#')).collect::<Vec<_>>().join("\n"))
}

fn find(name: &Path, search_path: &OsStr) -> Option<PathBuf> {
    let is_executable = |path: &PathBuf| {
        fs::metadata(path).is_ok_and(|file| file.is_file() && file.permissions().mode() & 0o111 != 0)
    };
    env::split_paths(search_path).map(|dir| dir.join(name)).find(is_executable)
}

/// Returns the image's entrypoint, as a search of `PATH` would find it without this binary.
#[must_use]
pub fn real_entrypoint(search_path: &OsStr) -> Option<PathBuf> {
    let identity = |path: &Path| fs::metadata(path).ok().map(|file| (file.dev(), file.ino()));
    let own = env::current_exe().ok().and_then(|own| identity(&own));
    let mut found = env::split_paths(search_path).filter_map(|dir| find(ENTRYPOINT.as_ref(), dir.as_ref()));
    found.find(|path| identity(path) != own)
}

/// Returns whether this image has that entrypoint, and a stand-in in `dir` would be found first.
pub(super) fn would_precede_entrypoint(dir: &Path, search_path: &OsStr) -> bool {
    real_entrypoint(search_path).is_some_and(|real| {
        env::split_paths(search_path).take_while(|own| Some(&**own) != real.parent()).any(|own| own == dir)
    })
}

/// Creates the stand-in symlinks to `segue`, and returns a `PATH` with their directory first. When invoked, a stand-in runs
/// `segue prepare` with `arguments`.
///
/// # Errors
/// Fails if no temporary directory is writable, or the server's user might not be able to execute this binary.
pub fn install(segue: &Path, arguments: Vec<String>, search_path: &OsStr) -> io::Result<OsString> {
    let is_public = |path: &Path| fs::metadata(path).is_ok_and(|file| file.permissions().mode() & 0o001 != 0);
    let found =
        PROGRAMS.iter().filter_map(|name| Some(((*name).to_owned(), find(name.as_ref(), search_path)?)));
    let record = Record { arguments, programs: found.collect() };
    if record.programs.is_empty() || rustix::process::geteuid().is_root() && !segue.ancestors().all(is_public)
    {
        return Err(io::ErrorKind::Unsupported.into());
    }
    // Unlike /tmp, this is writable in a read-only container, and empty again after a restart.
    let create = |parent: &Path| tempfile::Builder::new().prefix("segue-").tempdir_in(parent);
    let dir = create("/dev/shm".as_ref()).or_else(|_| create(&env::temp_dir()))?;
    fs::write(dir.path().join(RECORD), serde_json::to_vec(&record)?)?;
    fs::set_permissions(dir.path().join(RECORD), Permissions::from_mode(0o644))?;
    fs::set_permissions(dir.path(), Permissions::from_mode(0o755))?;
    record.programs.keys().try_for_each(|name| symlink(segue, dir.path().join(name)))?;
    env::join_paths([dir.keep()].into_iter().chain(env::split_paths(search_path))).map_err(io::Error::other)
}

/// Returns the invocation details if this process was started through a stand-in, a symlink with the server's name. `called_as`
/// is the process's `argv[0]`.
#[must_use]
pub fn call(called_as: &Path, search_path: &OsStr) -> Option<Call> {
    let name = called_as.file_name()?.to_str().filter(|name| PROGRAMS.contains(name))?;
    let link =
        if called_as == Path::new(name) { find(called_as, search_path)? } else { called_as.to_owned() };
    let dir = link.parent()?;
    let Record { arguments, mut programs } =
        serde_json::from_slice(&fs::read(dir.join(RECORD)).ok()?).ok()?;
    let search_path = env::join_paths(env::split_paths(search_path).filter(|other| other != dir)).ok()?;
    Some(Call { arguments, program: programs.remove(name)?, search_path })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const ENTRYPOINT: &str =
        "#!/bin/sh\n# which user?\nif [ \"$1\" = redis-server ]; then chown -R redis .; fi\nexec \"$@\"\n";

    /// Runs `fits` on `command`, with the given scripts installed in `PATH`.
    fn fits_with(command: &[&str], scripts: &[(&str, &str)]) -> bool {
        let dir = tempfile::tempdir().unwrap();
        for (name, text) in [("entry", ENTRYPOINT)].iter().chain(scripts) {
            fs::write(dir.path().join(name), text).unwrap();
            fs::set_permissions(dir.path().join(name), Permissions::from_mode(0o755)).unwrap();
        }
        fits(&command.iter().map(OsString::from).collect::<Vec<_>>(), dir.path().as_os_str())
    }

    #[test]
    fn a_stand_in_is_used_only_if_the_server_is_run_by_its_bare_name() {
        for command in [
            &["entry", "valkey-server", "--port", "1"][..],
            &["entry", "--appendonly", "yes"],
            &["entry", "sh", "-c", "exec redis-server --port 1"],
            &["tini", "--", "redis-server"],
        ] {
            assert!(fits_with(command, &[]), "{command:?}");
        }
        for command in [
            &["entry", "/usr/local/bin/redis-server"][..],
            &["entry", "supervisord"],
            &["bash", "-lc", "redis-server"],
            &["sh", "-c", "PATH=/opt/bin redis-server"],
        ] {
            assert!(!fits_with(command, &[]), "{command:?}");
        }
        for (text, expected) in [
            ("exec redis-server", true),
            (". /opt/env\nexec redis-server", false),
            ("test $(readlink -f x) = y && exec redis-server", false),
            ("echo starting redis-server; exec inner.sh", false),
        ] {
            let scripts = [("start.sh", text), ("inner.sh", "exec /opt/redis-server")];
            assert_eq!(fits_with(&["entry", "start.sh"], &scripts), expected, "{text}");
        }
    }

    #[test]
    fn a_client_needs_no_preparation() {
        let is = |command: [&str; 2]| is_tool(&command.map(OsString::from));
        assert!(
            is(["entry", "valkey-cli"])
                && is(["/bin/redis-check-aof", "a"])
                && !is(["entry", "redis-server"])
        );
    }

    #[test]
    fn scripts_are_read_up_to_their_limits() {
        let long = |bytes: u64| format!("redis-server{}", " ".repeat(bytes as usize - "redis-server".len()));
        assert!(fits_with(&["a.sh"], &[("a.sh", &long(SCRIPT_BYTES_MAX))]));
        assert!(!fits_with(&["a.sh"], &[("a.sh", &long(SCRIPT_BYTES_MAX + 1))]));
        for (count, expected) in [(SCRIPTS_MAX, true), (SCRIPTS_MAX + 1, false)] {
            let names: Vec<_> = (0..count).map(|number| format!("{number}.sh")).collect();
            let mut scripts: Vec<_> = names.iter().map(|name| (&**name, "exec redis-server")).collect();
            scripts[0].1 = "exec \"$@\"";
            assert_eq!(fits_with(&names.iter().map(String::as_str).collect::<Vec<_>>(), &scripts), expected);
        }
    }

    proptest! {
        #[test]
        fn a_path_of_the_server_is_noticed_in_any_text(before in "\\PC{0,20}", after in "\\PC{0,20}") {
            let text = format!("{before} /bin/redis-server {after}");
            prop_assert!(raises_doubt(&text));
        }
    }
}
