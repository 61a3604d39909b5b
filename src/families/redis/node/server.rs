//! Describes a running server or Sentinel: its process, its files and its log.

use std::{
    fs::{self, File},
    io::{Read, Seek, SeekFrom},
    path::{Path, PathBuf},
};

use anyhow::{Context, Result, anyhow, ensure};
use segue_base::accounts::user_name;
use segue_config::StoreAddress;
use segue_hosts::{
    command::tail,
    packages::copies::Copied,
    process::Process,
    service::Service,
    supervisor::Supervisor,
    systemd::{Socket, Unit},
};
use segue_store::{
    control::StartRole, driver::ConnectOptions, switchover::parking_address, upkeep::Settings,
};
use serde::{Deserialize, Serialize};

use super::{
    builds::{Build, renamed},
    unit_options::UnitOptions,
};
use crate::{
    connection::Connection,
    files::{ConfigFiles, DataFiles, Word, path_of, role_file},
    info::Info,
    server::effective::{Effective, PLACES, is_ignored, normalized},
    upkeep::{align_copied, align_role},
};

/// Number of bytes to read from the end of a log, enough to hold a complete crash report.
const LOG_TAIL_BYTES: u64 = 256 << 10;
/// Number of lines at the start of a crash report that state its cause.
const CAUSE_LINES: usize = 2;
/// Parts of the lines that every start logs, and that explain no failure.
const ROUTINE_LINES: [&str; 6] = [
    "# WARNING",
    "oO0OoO0OoO0Oo",
    ", just started",
    " Configuration loaded",
    " monotonic clock: ",
    " Running mode=",
];

/// The service, paths and settings needed to restart a server or Sentinel.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Server {
    pub service: Service,
    /// The product whose systemd unit, user and paths the server uses.
    pub product: String,
    pub config: PathBuf,
    /// The working directory that the process is started in.
    pub cwd: PathBuf,
    /// The working directory that the server runs in, after applying `dir`.
    pub dir: PathBuf,
    pub log: Option<PathBuf>,
    pub daemonize: Option<String>,
    /// The binary that the server's systemd unit ran before the upgrade.
    pub unit_program: Option<PathBuf>,
    /// Paths in the server's config that stayed in place when the server was migrated to another product, such as from Redis to
    /// Valkey.
    pub named: Vec<PathBuf>,
    /// Whether to enable the unit after a migration that Segue 0.4 has begun.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub starts_at_boot: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub socket: Option<Socket>,
    /// Whether the server keeps its unit, user and paths when switching products, because it may share them with other servers,
    /// or depends on variables that wouldn't move with it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub keeps_place: bool,
    /// Whether the config file's path comes from the server's systemd unit, which makes it safe for root to write that file on
    /// the server's behalf.
    is_trusted: bool,
}

/// A server's config files and ACL file.
#[derive(Clone)]
pub struct ServerFiles {
    pub config: ConfigFiles,
    pub acl: Option<ConfigFiles>,
}

/// A running server, with an open connection and its observed state.
pub struct Running {
    pub connection: Connection,
    pub info: Info,
    pub server: Server,
    pub files: ServerFiles,
    pub effective: Effective,
    pub given: UnitOptions,
}

pub fn is_sentinel(process: Process) -> bool {
    let title = process.title();
    ["[sentinel]", "-sentinel ", " --sentinel"].iter().any(|mark| title.contains(mark))
}

impl ServerFiles {
    pub fn with_acl(config: ConfigFiles, acl: Option<Word>) -> Result<Self> {
        let acl = acl.or_else(|| config.value("aclfile")).filter(|file| !file.is_empty());
        let acl = acl.map(|file| ConfigFiles::read_acl(&config.dir.join(path_of(&file)))).transpose()?;
        Ok(Self { config, acl })
    }

    pub fn each(&mut self) -> impl Iterator<Item = &mut ConfigFiles> {
        std::iter::once(&mut self.config).chain(&mut self.acl)
    }
}

impl Server {
    pub fn describe(process: Process, port: u16, info: &Info) -> Result<(Self, ConfigFiles)> {
        let config = info.get("config_file").filter(|file| !file.is_empty()).map(PathBuf::from);
        let config = config.context(
            "the server was started without a config file: start it with one, or use [upgrade.hooks]",
        )?;
        Self::with_config(process, port, config, info.version().context("its INFO has no version")?.store)
    }

    pub fn with_config(
        process: Process,
        port: u16,
        config: PathBuf,
        product: String,
    ) -> Result<(Self, ConfigFiles)> {
        let service = Service::of(process, port)?;
        let dir = process
            .link("cwd")
            .with_context(|| format!("the working directory of process {} is unknown", process.pid))?;
        let (files, cwd) = service.account.run(|| ConfigFiles::locate(&config, &dir))?;
        let words = service.unit.as_ref().map(|unit| unit.words()).transpose()?.unwrap_or_default();
        let server = Self {
            product,
            log: files.value("logfile").filter(|file| !file.is_empty()).map(|file| dir.join(path_of(&file))),
            daemonize: None,
            named: Vec::new(),
            starts_at_boot: false,
            socket: files
                .value("unixsocket")
                .and_then(|file| Socket::at(&dir.join(path_of(&file)), &service.account)),
            keeps_place: false,
            unit_program: words.first().map(PathBuf::from),
            is_trusted: words.iter().any(|word| Path::new(word) == config),
            service,
            config,
            cwd,
            dir,
        };
        Ok((server, files))
    }

    /// Replaces this description with the newer one in `now`, but keeps `unit_program`, `product` and `keeps_place`, which date
    /// from before the upgrade. If the systemd unit has changed, those are replaced too.
    pub fn update(&mut self, now: Self) {
        if now.service.unit != self.service.unit {
            *self = now;
            return;
        }
        *self = Self {
            unit_program: self.unit_program.take(),
            product: std::mem::take(&mut self.product),
            keeps_place: self.keeps_place,
            ..now
        };
    }

    /// Returns the server's process supervisor, if it has one other than systemd.
    pub fn supervisor(&self) -> Option<Supervisor> {
        Supervisor::of(self.foreground_process()?, &self.config)
    }

    /// Returns the server's process if it runs in the foreground outside systemd, in which case its parent may be a supervisor.
    pub fn foreground_process(&self) -> Option<Process> {
        // A daemon's parent has only adopted it.
        if self.service.unit.is_some() || self.daemonize.as_deref() == Some("yes") {
            return None;
        }
        self.service.process()
    }

    pub fn read(&self) -> Result<ServerFiles> {
        self.service.account.run(|| ServerFiles::with_acl(ConfigFiles::read(&self.config, &self.cwd)?, None))
    }

    pub fn write(&self, files: &ServerFiles) -> Result<()> {
        let account = &self.service.account;
        self.changed(files)
            .try_for_each(|(path, content, is_trusted)| account.replace(path, &content, is_trusted))
    }

    /// Configures the server to start as a replica of `master`, or as a master if that is `None`.
    pub fn set_role(&self, master: Option<&StoreAddress>) -> Result<()> {
        let mut files = self.read()?;
        files.config.set_role(master);
        self.write(&files)
    }

    /// Checks that [`Self::write`] will succeed, including the edits for either role if `sets_role` is true. Also checks that the
    /// log file is writable, because a running server tolerates an unwritable log but a starting one exits.
    pub fn check_write(&self, mut files: ServerFiles, sets_role: bool) -> Result<()> {
        if sets_role {
            files.config.set_role(None);
            files.config.set_role(Some(&parking_address()));
        }
        let account = &self.service.account;
        let explain = |checked: Result<()>, path: &Path, need: &str| {
            let user = user_name(account.uid);
            checked.map_err(|error| {
                anyhow!("{error:#}; {need}, so run chown {user} {0} && chmod u+w {0}", path.display())
            })
        };
        for (path, _, is_trusted) in self.changed(&files) {
            explain(account.check_replace(path, is_trusted), path, "an upgrade has to edit it")?;
        }
        let log = self.log.as_deref().filter(|log| log.is_file());
        log.map_or(Ok(()), |log| explain(account.check_append(log), log, "the server would not start again"))
    }

    /// Returns each modified file with its new content, and whether root may write it.
    fn changed<'a>(&self, files: &'a ServerFiles) -> impl Iterator<Item = (&'a Path, Vec<u8>, bool)> {
        // The edits of an include only disable or respell its lines, but those of an ACL file come from the server.
        let config = files.config.contents().map(|file| (file, self.is_trusted));
        let all = config.chain(files.acl.iter().flat_map(ConfigFiles::contents).map(|file| (file, false)));
        all.filter_map(|((path, content, is_changed), is_trusted)| {
            is_changed.then_some((path, content, is_trusted))
        })
    }

    /// Points the server's systemd unit, if it has one, at the binary of `build`.
    pub fn select(&self, build: &Build) -> Result<()> {
        let Some(unit) = &self.service.unit else { return Ok(()) };
        match self.staged_program(unit, build) {
            Some(program) => unit.set_program(&program),
            None => unit.set_program(&self.program_of(build)?),
        }
    }

    /// Returns the binary for which `unit` is staged, if that is still `build`.
    pub fn staged_program(&self, unit: &Unit, build: &Build) -> Option<PathBuf> {
        unit.staged().filter(|program| build.is_at(program, &self.service.account))
    }

    /// Returns the binary with which the server's unit would run `build`.
    pub fn program_of(&self, build: &Build) -> Result<PathBuf> {
        let original = self.unit_program.as_ref().unwrap_or(&build.program);
        Ok(match &build.packages {
            Some(packages) => {
                let installed = self.installed_program(build);
                let copied = packages.in_copy(&installed);
                if copied.exists() && !packages.are_installed()? { copied } else { installed }
            }
            None if build.is_at(original, &self.service.account) => original.clone(),
            None if original.to_string_lossy().ends_with("sentinel") => {
                build.program.with_file_name(format!("{}-sentinel", build.product))
            }
            None => build.program.clone(),
        })
    }

    /// Returns the path of the unit's binary in the packages of `build`.
    pub fn installed_program(&self, build: &Build) -> PathBuf {
        let original = self.unit_program.as_ref().unwrap_or(&build.program);
        let original = Copied::at(original).map_or_else(|| original.clone(), |copied| copied.installed);
        renamed(&original.to_string_lossy(), &build.product).into()
    }

    /// Returns the last lines of the server's log, formatted as a suffix for an error message. `elsewhere` is additional output
    /// to include.
    pub fn log_tail(&self, elsewhere: &str) -> String {
        self.log_tail_since(0, elsewhere)
    }

    /// Returns where the lines of its next process will begin. Only a `logfile` is sure to be appended to.
    pub fn log_bytes(&self) -> u64 {
        self.log.as_ref().and_then(|file| file.metadata().ok()).map_or(0, |log| log.len())
    }

    /// Like [`Self::log_tail`], without the first `earlier_bytes`.
    pub fn log_tail_since(&self, earlier_bytes: u64, elsewhere: &str) -> String {
        let file = self.log.as_deref().or(self.service.output());
        let text =
            file.and_then(|file| self.service.account.run(|| Ok(log_since(file, earlier_bytes))).ok()?);
        let logged = text.as_deref().map(last_log_lines);
        let parts: Vec<_> =
            logged.as_deref().into_iter().chain([elsewhere]).filter(|part| !part.is_empty()).collect();
        if parts.is_empty() {
            "; it has logged nothing".to_owned()
        } else {
            format!("; its log ends with: {}", parts.join(" | "))
        }
    }
}

/// Reads up to [`LOG_TAIL_BYTES`] from the end of a log file.
pub fn end_of_log(file: &Path) -> Option<String> {
    log_since(file, 0)
}

/// Like [`end_of_log`], without the first `earlier_bytes`. A log that is shorter than those has been rotated since.
pub(super) fn log_since(file: &Path, earlier_bytes: u64) -> Option<String> {
    let size = fs::metadata(file).ok().filter(fs::Metadata::is_file)?.len();
    let start = if earlier_bytes > size { 0 } else { earlier_bytes };
    let mut log = File::open(file).ok()?;
    let mut end = Vec::new();
    log.seek(SeekFrom::Start(size.saturating_sub(LOG_TAIL_BYTES).max(start))).ok()?;
    log.take(LOG_TAIL_BYTES).read_to_end(&mut end).ok()?;
    Some(String::from_utf8_lossy(&end).into_owned())
}

/// Returns the last lines of a log file, with the process ID and timestamp stripped from each.
pub fn log_tail(file: &Path) -> Option<String> {
    Some(last_log_lines(&end_of_log(file)?))
}

/// Like [`log_tail`], for the text of a log.
pub fn last_log_lines(text: &str) -> String {
    let is_routine = |line: &&str| ROUTINE_LINES.iter().any(|part| line.contains(part));
    let lines = up_to_cause(text).into_iter().filter(|line| !is_routine(line)).map(without_prefix);
    tail(&lines.collect::<Vec<_>>().join("\n"))
}

/// Strips the process ID, the time and the level from a log line. The time has one word or four, depending on its format.
fn without_prefix(line: &str) -> &str {
    let has_prefix = line.starts_with(|c: char| c.is_ascii_digit());
    let level = [" # ", " * ", " - ", " . "].into_iter().filter_map(|level| line.split_once(level));
    level.min_by_key(|(prefix, _)| prefix.len()).filter(|_| has_prefix).map_or(line, |(_, message)| message)
}

/// Splits a log into lines. If it ends with a crash report, only the lines that state the cause are returned.
fn up_to_cause(log: &str) -> Vec<&str> {
    let lines: Vec<_> = log.lines().collect();
    let last_with = |text: &str| lines.iter().rposition(|line| line.contains(text));
    let (Some(start), Some(end)) = (last_with("BUG REPORT START"), last_with("BUG REPORT END")) else {
        return lines;
    };
    // The lines of a later run begin with its process ID.
    let has_run_again = lines[end..].iter().any(|line| line.starts_with(|c: char| c.is_ascii_digit()));
    if has_run_again && end > start {
        lines
    } else {
        lines[start + 1..].iter().take(CAUSE_LINES).copied().collect()
    }
}

impl Running {
    pub async fn observe(options: &ConnectOptions) -> Result<Self> {
        let address = &options.address;
        let port = options.address.port();
        let mut connection = Connection::open(options).await.with_context(|| address.to_string())?;
        let info = connection.info().await.with_context(|| address.to_string())?;
        let process = Process::listening(port, info.get("process_id").and_then(|pid| pid.parse().ok()));
        let process = process.with_context(|| {
            format!("no process of this user listens on port {port}: run the sidecar on the server's host, as the server's user")
        })?;
        let (mut server, config) = Server::describe(process, port, &info)?;
        let mut effective = Effective::read(&mut connection, &config.command("CONFIG")).await?;
        if !effective.has_config && config.value("tls-port").is_none() {
            effective.settings.insert("port".to_owned(), port.to_string().into());
        }
        // Old releases don't list every option.
        for name in
            PLACES.iter().map(|(name, _)| *name).chain(["dbfilename", "appendfilename", "appenddirname"])
        {
            if let Some(value) = config.value(name) {
                effective.settings.entry(name.to_owned()).or_insert_with(|| normalized(name, value));
            }
        }
        server.daemonize = effective.settings.contains_key("daemonize").then(|| effective.text("daemonize"));
        if let Some(properties) = &mut server.service.properties
            && !["", "no"].contains(&&*effective.text("oom-score-adj"))
        {
            properties.oom_score = None;
        }
        server.log =
            Some(effective.text("logfile")).filter(|file| !file.is_empty()).map(|file| server.dir.join(file));
        server.socket = Socket::at(&server.dir.join(effective.text("unixsocket")), &server.service.account);
        let files = server
            .service
            .account
            .run(|| ServerFiles::with_acl(config, effective.settings.get("aclfile").cloned()))?;
        let given = UnitOptions::of(server.service.unit.as_ref())?;
        Ok(Self { connection, info, server, files, effective, given })
    }

    /// Checks that Segue can stop the server and restart it in a different role.
    pub fn check_control(&self, ignored: &[String]) -> Result<()> {
        self.server.service.check_rights()?;
        let (Some(unit), config) = (&self.server.service.unit, self.server.config.display()) else {
            return Ok(());
        };
        ensure!(
            !self.given.has("replicaof") || is_ignored("replicaof", ignored),
            "{0} has --replicaof, which would undo a change of roles: move it to {config} (systemctl edit --full {0})",
            unit.0
        );
        Ok(())
    }

    /// Returns whether the server has no snapshot and no save points. A snapshot must not be left behind for such a server,
    /// because it would load that stale data on a later restart.
    pub fn keeps_no_snapshot(&self) -> bool {
        !self.server.dir.join(self.data().snapshot).exists() && self.never_saves()
    }

    /// Returns whether the server has no save points. Without `CONFIG`, that is inferred from its unit and its config files.
    pub fn never_saves(&self) -> bool {
        if self.effective.has_config {
            return self.effective.text("save").is_empty();
        }
        match self.given.value("save").or_else(|| self.files.config.value("save")) {
            Some(points) => points.is_empty(),
            // Before 6.2, any config file replaces the default save points.
            None => !self.info.is_since(6, 2),
        }
    }

    pub fn data(&self) -> DataFiles {
        DataFiles::of(&self.effective.settings)
    }

    pub fn config_command(&self) -> Option<Word> {
        self.effective.has_config.then(|| self.files.config.command("CONFIG"))
    }

    /// Estimates the size of the next snapshot.
    pub fn snapshot_bytes(&self) -> u64 {
        let saved = fs::metadata(self.server.dir.join(self.data().snapshot)).map_or(0, |file| file.len());
        saved.max(self.info.dataset_bytes() / 3)
    }

    pub fn persist_role(&self) -> Result<()> {
        let mut files = self.files.clone();
        align_role(&mut files.config, &self.info, &self.settings_for_files(), true);
        self.server.write(&files)
    }

    /// Has the next write of the files include the settings that this master was given for its clients. `before` are those that it
    /// had before the upgrade.
    pub fn keep_copied_settings(&mut self, before: &Settings) {
        let settings = self.settings_for_files();
        align_copied(&mut self.files.config, &self.info, &settings, before);
    }

    /// See [`Store::write_role`](segue_store::control::Store::write_role).
    pub async fn write_role(mut self, role: StartRole<'_>) -> Result<()> {
        let settings = self.settings_for_files();
        let files = &mut self.files.config;
        files.set_role(role.master());
        role_file::align_login(files, &settings);
        let Server { service, is_trusted, .. } = &self.server;
        role_file::write(&mut self.connection, role.expects_master(), files, &service.account, *is_trusted)
            .await
    }

    /// Returns the current settings, except for those on the command line.
    fn settings_for_files(&self) -> Settings {
        let mut settings = self.effective.settings.clone();
        settings.retain(|name, _| !self.given.has(name));
        settings
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    #[test]
    fn the_tail_of_a_log_omits_the_routine_of_a_start() {
        let lines = [
            "# Configuration loaded",
            "* monotonic clock: POSIX",
            "* Running mode=standalone, port=0.",
            "# Bad ACL",
        ];
        let log = tempfile::NamedTempFile::new().unwrap();
        fs::write(&log, lines.map(|line| format!("7:M 04 Jan 2027 05:00:00.000 {line}\n")).concat()).unwrap();
        assert_eq!(log_tail(log.path()).unwrap(), "Bad ACL");
    }

    #[test]
    fn a_crash_report_at_the_end_of_a_log_is_reduced_to_its_cause() {
        let crash = "1:M ready\n=== REDIS BUG REPORT START\n1:M ASSERTION FAILED\n1:M aof.c:621\nstack\n=== REDIS BUG REPORT END\n  Report it\n";
        assert_eq!(up_to_cause(crash), ["1:M ASSERTION FAILED", "1:M aof.c:621"]);
        assert_eq!(up_to_cause(&format!("{crash}2:M no space\n")).last(), Some(&"2:M no space"));
    }

    #[test]
    fn a_read_only_file_is_refused_only_if_it_has_to_be_written() {
        const NOBODY: u32 = 65_534;
        let root = tempfile::tempdir().unwrap();
        let dir = root.path();
        let chmod =
            |name: &str, mode| fs::set_permissions(dir.join(name), PermissionsExt::from_mode(mode)).unwrap();
        let main = format!("dir {}\ninclude shared.conf\ninclude role.conf\nlogfile log\n", dir.display());
        for (name, text) in
            [("a.conf", &*main), ("shared.conf", "hz 5"), ("role.conf", "slaveof db 1"), ("log", "")]
        {
            fs::write(dir.join(name), text).unwrap();
            chmod(name, 0o444);
        }
        let info = format!("redis_version:7.0.15\nconfig_file:{}/a.conf", dir.display()).into();
        let (mut server, config) =
            Server::describe(Process::of(rustix::process::getpid().as_raw_pid()).unwrap(), 1, &info).unwrap();
        (server.service.account.uid, server.log) = (NOBODY, Some(dir.join("log")));
        let files = ServerFiles { config, acl: None };
        let refusal =
            |sets_role| server.check_write(files.clone(), sets_role).err().map(|error| error.to_string());
        chmod("", 0o555);
        for (name, sets_role) in [("log", false), ("a.conf", true), ("role.conf", true)] {
            let remedy = format!("chmod u+w {}", dir.join(name).display());
            assert!(
                refusal(sets_role).is_some_and(|why| why.ends_with(&remedy)),
                "{name}: {:?}",
                refusal(sets_role)
            );
            chmod(name, 0o666);
        }
        assert_eq!(refusal(true), None);
        chmod("a.conf", 0o444);
        chmod("", 0o777);
        assert_eq!(refusal(true), None, "a file in a writable directory is replaced");
    }
}
