//! Finds the server that is to be rescued, and reads its command line and config.

use std::{
    ffi::OsString,
    fs, io,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
    time::SystemTime,
};

use anyhow::{Context, Result, anyhow, bail, ensure};
use segue_family_redis::{
    files::{
        ConfigFiles, DataFiles, Word,
        decide::Volume,
        judge::{Judge, Modules},
    },
    node::{Build, PRODUCTS, ServerFiles},
};
use segue_hosts::{
    account::Account,
    process::Process,
    systemd::{Loaded, Unit, services},
};
use segue_store::upkeep::Settings;

use crate::{
    Options,
    data_set::{DataSet, is_manifest},
    left_behind::LeftBehind,
    owner_of,
    service::{has_failed, has_property},
};
use segue_container::{
    ServerCommand,
    prepare::{self, stand_in::is_server},
};

const HOW_TO_SPECIFY: &str = "Specify the data directory and the server's command instead, as in segue rescue DIR -- redis-server OPTIONS";

pub(crate) struct Subject {
    pub unit: Option<Unit>,
    /// The units that use the same files, if the operator has specified another command for them.
    bypassed_units: Vec<Unit>,
    pub build: Build,
    /// The user as whom the server's files are read and written.
    pub account: Account,
    /// The data directory.
    pub dir: PathBuf,
    pub files: ServerFiles,
    pub command: ServerCommand,
    words: Vec<OsString>,
    working_dir: PathBuf,
}

/// How likely it is that the operator means a unit, in ascending order.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Need {
    Disabled,
    Running,
    Stopped,
    /// Another product has left data behind for it.
    Successor,
    Failed,
}

/// The inode, size and modification time of each data file.
pub(crate) type Fingerprint = Vec<(u64, u64, Option<SystemTime>)>;

impl Subject {
    pub fn find(options: &Options) -> Result<Self> {
        let Some(target) = &options.target else { return Self::among_units() };
        let name = target.to_string_lossy();
        // A directory in the working directory may have a unit's name.
        let names_unit = |loaded: &Loaded| [&*name, &format!("{name}.service")].contains(&&*loaded.unit.0);
        let units = server_units(&name);
        if let Some(loaded) = units.iter().find(|loaded| names_unit(loaded)) {
            return Self::of_unit(&loaded.unit);
        }
        let path = target.canonicalize().map_err(|error| match error.kind() {
            io::ErrorKind::PermissionDenied => {
                anyhow!("cannot open {name}: {error}; run the rescue with sudo")
            }
            _ => anyhow!(
                "{name} is neither a file nor a unit that starts Redis or Valkey directly. {HOW_TO_SPECIFY}"
            ),
        })?;
        let is_target = |subject: &Self| {
            subject.dir == path || subject.files.config.main().canonicalize().is_ok_and(|main| main == path)
        };
        let of_units: Vec<_> =
            units.iter().filter_map(|loaded| Self::of_unit(&loaded.unit).ok()).filter(is_target).collect();
        if of_units.is_empty() || options.program.is_some() || !options.command.is_empty() {
            let bypassed_units = of_units.into_iter().filter_map(|subject| subject.unit).collect();
            return Ok(Self { bypassed_units, ..Self::at(&path, options)? });
        }
        Self::most_needy(of_units)
    }

    fn among_units() -> Result<Self> {
        let units = server_units("");
        ensure!(
            !units.is_empty(),
            "no systemd unit starts Redis or Valkey here: specify the server's data directory or config file, as in segue \
             rescue /data"
        );
        let mut subjects = Vec::new();
        let mut unreadable = None;
        for loaded in &units {
            match Self::of_unit(&loaded.unit) {
                Ok(subject) => subjects.push(subject),
                // The unit of a removed package is of no concern.
                Err(error) if has_failed(&loaded.unit) && Path::new(&loaded.words[0]).exists() => {
                    return Err(error);
                }
                Err(error) => unreadable = Some(error),
            }
        }
        match unreadable {
            Some(error) if subjects.is_empty() => Err(error),
            _ => Self::most_needy(subjects),
        }
    }

    fn most_needy(subjects: Vec<Self>) -> Result<Self> {
        let mut subjects: Vec<_> = subjects.into_iter().map(|subject| (subject.need(), subject)).collect();
        let greatest = subjects.iter().map(|(need, _)| *need).max();
        subjects.retain(|(need, _)| Some(*need) == greatest);
        if subjects.len() > 1 && greatest != Some(Need::Running) {
            let names: Vec<_> = subjects.iter().map(|(_, subject)| subject.name()).collect();
            bail!("several servers are down: specify one of {}", names.join(", "));
        }
        Ok(subjects.into_iter().next().context("there is no server")?.1)
    }

    fn need(&self) -> Need {
        let is = |name, value| self.unit.iter().any(|unit| has_property(unit, name, value));
        if self.unit.as_ref().is_some_and(has_failed) {
            Need::Failed
        } else if LeftBehind::find(self).is_ok_and(|left| left.is_some()) {
            Need::Successor
        } else if is("ActiveState", "active") {
            Need::Running
        } else if is("UnitFileState", "enabled") {
            Need::Stopped
        } else {
            Need::Disabled
        }
    }

    fn of_unit(unit: &Unit) -> Result<Self> {
        let account = unit.account()?;
        let own = Account::own().uid;
        ensure!(own == 0 || own == account.uid, "{} runs as another user: run the rescue with sudo", unit.0);
        let words = unit.command_line()?;
        let is_computed = !words.iter().any(|word| is_server(word.as_ref()) && !word.contains(' '))
            && words.iter().any(|word| word.contains(['$', '`']));
        ensure!(!is_computed, "a script in {} computes the server's options. {HOW_TO_SPECIFY}", unit.0);
        let words = words.into_iter().map(OsString::from).collect();
        let working_dir = unit.property("WorkingDirectory")?;
        let working_dir = Path::new("/").join(working_dir.trim_start_matches(['-', '!']));
        let subject = Self::read(words, working_dir, None, account).with_context(|| unit.0.clone())?;
        Ok(Self { unit: Some(unit.clone()), ..subject })
    }

    /// Describes the server of a config file or a data directory that no unit uses.
    fn at(path: &Path, options: &Options) -> Result<Self> {
        let (words, working_dir) = if path.is_dir() {
            (options.command.clone(), path.to_owned())
        } else {
            let is_data = path
                .extension()
                .is_some_and(|own| ["rdb", "aof", "manifest"].iter().any(|data| own == *data));
            ensure!(!is_data, "{} is a data file: specify the server's data directory", path.display());
            ensure!(options.command.is_empty(), "specify either a config file, or a directory and a command");
            let program = options
                .program
                .clone()
                .map_or_else(|| prepare::identify(None).map(|build| build.program), Ok)?;
            (vec![program.into(), path.into()], std::env::current_dir()?)
        };
        let subject = Self::read(words, working_dir, options.program.as_ref(), Account::own())?;
        let name = subject.data_set().files.append_dir;
        let is_log = path.is_dir() && fs::read_dir(path)?.flatten().any(|entry| is_manifest(&entry.path()));
        ensure!(
            !is_log,
            "{} looks like a server's {}: specify the directory above it",
            path.display(),
            name.display()
        );
        // An image's start script may have left files that the directory's owner can't read.
        let owner = owner_of(&subject.dir).filter(|owner| {
            subject.account.uid == 0
                && subject.paths().iter().filter_map(|path| owner_of(path)).all(|own| own.uid == owner.uid)
                && subject.build.is_at(&subject.build.program, owner)
        });
        Ok(Self { account: owner.unwrap_or(subject.account), ..subject })
    }

    fn read(
        words: Vec<OsString>,
        working_dir: PathBuf,
        program: Option<&PathBuf>,
        account: Account,
    ) -> Result<Self> {
        let (command, files, build) = account.run(|| {
            let command = ServerCommand::parse_with_script(&words, &working_dir);
            if let Some(error) = &command.config_error {
                bail!("{error}");
            }
            let config = command.config.clone().unwrap_or_else(|| ConfigFiles::none(&command.dir));
            let files = ServerFiles::with_acl(config, command.settings.get("aclfile").cloned())?;
            let build = prepare::identify(program.or(command.program.as_ref()))?;
            Ok((command, files, build))
        })?;
        let dir = command.dir.canonicalize();
        let dir = dir.with_context(|| format!("cannot open the data directory {}", command.dir.display()))?;
        Ok(Self {
            unit: None,
            bypassed_units: Vec::new(),
            build,
            account,
            dir,
            files,
            command,
            words,
            working_dir,
        })
    }

    /// Reads the config again, after it was changed.
    pub fn reread(&self) -> Result<Self> {
        let program = Some(&self.build.program);
        let subject =
            Self::read(self.words.clone(), self.working_dir.clone(), program, self.account.clone())?;
        Ok(Self { unit: self.unit.clone(), ..subject })
    }

    pub fn check_not_upgrading(&self) -> Result<()> {
        if let Some(unit) = self.unit.iter().chain(&self.bypassed_units).find(|unit| unit.is_kept_down()) {
            bail!(
                "an upgrade is restarting {} right now, so nothing was changed: see segue upgrade status",
                unit.0
            );
        }
        Ok(())
    }

    /// Refuses a config that the server would take for a single line. If that is a comment, it would start without its password.
    pub fn check_line_ends(&self) -> Result<()> {
        if let Some(file) = self.files.config.file_without_line_feeds() {
            bail!(
                "the lines of {} end in carriage returns, so the server would read them as one: replace those with line feeds",
                file.display()
            );
        }
        Ok(())
    }

    pub fn name(&self) -> String {
        self.unit.as_ref().map_or_else(|| self.build.name(), |unit| unit.0.clone())
    }

    /// Returns whether the server's own command line leads to this config file, so that root may write it.
    pub fn is_config(&self, path: &Path) -> bool {
        self.files.config.contents().any(|(own, ..)| own == path)
    }

    /// Returns whether the server's options are known. With only a directory, its files have to show what they are.
    pub fn has_options(&self) -> bool {
        self.command.program.is_some() || !self.command.settings.is_empty()
    }

    /// Returns the options that the server would have with this config, in the order in which it reads them.
    pub fn options_with(&self, config: &ConfigFiles) -> Vec<(String, Vec<Word>)> {
        let of_config = config.directives().map(|line| (line.name.clone(), line.arguments().to_vec()));
        of_config.chain(self.command.beyond_config().iter().cloned()).collect()
    }

    pub fn settings_with(&self, config: &ConfigFiles) -> Settings {
        self.options_with(config).into_iter().map(|(name, arguments)| (name, arguments.join(&b' '))).collect()
    }

    pub fn data_set(&self) -> DataSet {
        if self.has_options() { DataSet::of(&self.command.settings) } else { DataSet::found_in(&self.dir) }
    }

    /// Returns the judge of the data files in `dir` for this server.
    pub fn judge(&self, dir: &Path, files: DataFiles) -> Result<Judge> {
        Ok(Judge {
            dir: dir.to_owned(),
            files,
            release: self.build.release()?,
            renamed: self.command.renamed_commands(),
            modules: Modules::Unknown,
            drops_module_keys: false,
            drops_transactions: false,
            last_writer: None,
        })
    }

    fn volume(&self) -> Result<Volume> {
        self.account.run(|| Ok(self.judge(&self.dir, self.data_set().files)?.own_files()))
    }

    pub fn has_data(&self) -> Result<bool> {
        Ok(self.volume()?.has_data())
    }

    /// Returns a warning if the server has no `keys`, although a file with one of its names has data.
    pub fn ignored_data(&self, keys: Option<u64>) -> Option<String> {
        if keys != Some(0) {
            return None;
        }
        let volume = self.volume().ok()?;
        let ignored = [volume.snapshot, volume.log_directory, volume.log_file]
            .into_iter()
            .flatten()
            .find(|file| file.has_data)?;
        Some(format!(
            "the server is empty, but {} has data, which it may overwrite. If you need that, copy it now, and see docs/rescue.md",
            self.dir.join(ignored.name).display()
        ))
    }

    fn paths(&self) -> Vec<PathBuf> {
        self.data_set().existing(&self.dir).into_iter().map(|name| self.dir.join(name)).collect()
    }

    pub fn fingerprint(&self) -> Fingerprint {
        let files = self.paths().into_iter().filter_map(|path| fs::metadata(path).ok());
        files.map(|file| (file.ino(), file.len(), file.modified().ok())).collect()
    }

    /// Fails if a server is using the data files.
    pub fn check_unused(&self) -> Result<()> {
        let dir = self.dir.display();
        if let Some(process) = self.users().first() {
            bail!(
                "process {} ({}) is using the files in {dir}: stop it first",
                process.pid,
                process.title().trim()
            );
        }
        let is_written = self.paths().iter().any(|path| prepare::is_written(path));
        ensure!(!is_written, "a server is using the files in {dir}: stop it first");
        Ok(())
    }

    /// Returns the servers that work in the data directory, except those of other units that have files of their own there.
    pub fn users(&self) -> Vec<Process> {
        let entries = self.data_set().entries();
        let has_own_files = |process: &Process| {
            let other = Unit::of(*process).and_then(|unit| Self::of_unit(&unit).ok());
            other.is_some_and(|other| other.data_set().entries().iter().all(|name| !entries.contains(name)))
        };
        // The rescue stops its own unit, which may be restarting again and again.
        let is_own = |process: &Process| {
            self.unit.as_ref().is_some_and(|unit| process.service().as_ref() == Some(&unit.0))
        };
        servers_in(&self.dir).filter(|process| !is_own(process) && !has_own_files(process)).collect()
    }
}

/// Returns the data servers whose working directory is `dir`, also in other mount namespaces.
pub(crate) fn servers_in(dir: &Path) -> impl Iterator<Item = Process> {
    let identity = |path: &Path| fs::metadata(path).ok().map(|dir| (dir.dev(), dir.ino()));
    let wanted = identity(dir);
    Process::all().filter(move |process| {
        identity(format!("/proc/{}/cwd", process.pid).as_ref()) == wanted && is_data_server(*process)
    })
}

pub(crate) fn is_data_server(process: Process) -> bool {
    let title = process.title();
    let program = process.link("exe").unwrap_or_default();
    let program = program.file_name().unwrap_or_default().to_string_lossy();
    // A server may have changed its title, or be started through the dynamic loader.
    let words_max = if program.starts_with("ld-") { usize::MAX } else { 1 };
    let is_named = title.split(' ').take(words_max).any(|word| is_server(word.as_ref()));
    (is_named || is_server(program.trim_end_matches(" (deleted)").as_ref())) && !title.contains("[sentinel]")
}

/// Lists the units that start a data server. The packages' units and the one called `also` are included even if systemd has
/// unloaded them.
fn server_units(also: &str) -> Vec<Loaded> {
    let mut names: Vec<_> =
        PRODUCTS.iter().flat_map(|product| [format!("{product}-server"), (*product).to_owned()]).collect();
    if !also.is_empty()
        && also.chars().all(|letter| letter.is_ascii_alphanumeric() || "-_@.:".contains(letter))
    {
        names.push(also.trim_end_matches(".service").to_owned());
    }
    let known: Vec<_> = names.iter().map(|name| Unit(format!("{name}.service"))).collect();
    let mut units = services(&known).or_else(|_| services(&[])).unwrap_or_default();
    units.retain(|Loaded { words, .. }| {
        // The binary may follow a wrapper, such as `numactl` or `sh -c`.
        let is_binary = |(at, word): (usize, &String)| {
            is_server(word.as_ref()) && (at == 0 || word.starts_with('/')) && !word.starts_with("/etc/")
        };
        words.iter().enumerate().any(is_binary) && words.iter().all(|word| word != "--sentinel")
    });
    units.sort_by(|one, other| one.unit.0.cmp(&other.unit.0));
    units.dedup_by(|one, other| one.unit == other.unit);
    units
}
