//! Inspects the server that is about to start.

use std::{
    fs,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
    time::SystemTime,
};

use segue_core::{LossPolicy, Release};
use segue_family_redis::{
    files::{
        ConfigFiles, DataFiles, ModuleFiles,
        decide::{Knowledge, Server},
        header,
        judge::{Judge, Modules},
        modules, path_of,
    },
    node::Build,
    server::replay::{DefaultUser, Rights},
};
use segue_hosts::account::Account;
use segue_ops::{Error, Event, Progress};
use segue_redis::{
    aof,
    releases::{StoreVersion, replays_as_default_user},
};

use super::{Options, Start};
use crate::{ServerCommand, command::PROGRAMS, originals::Room};

/// Command-line options that make the server run without loading any data.
const WITHOUT_DATA: [&str; 7] = ["sentinel", "version", "v", "help", "h", "test-memory", "check-system"];

/// Options that only a server with a master or with replicas has.
const OF_REPLICATION: [&str; 5] =
    ["masterauth", "masteruser", "min-replicas-to-write", "replica-announce-ip", "replica-announce-port"];

/// The server that is about to start.
pub(super) struct Target {
    pub build: Build,
    pub release: Release,
    pub level: StoreVersion,
    pub server: Server,
    /// Whether its options specify a master.
    pub is_replica: bool,
    /// Whether it has save points, as it does by default.
    pub saves: bool,
    /// Whether it saves, appends or receives a master's snapshot, and so needs room on its volume.
    pub writes_files: bool,
    /// The server's data directory.
    pub dir: PathBuf,
    /// The `rename-command` pairs: each command and its new name.
    renamed: Vec<(String, String)>,
    pub command: ServerCommand,
    modules: Modules,
    /// Whether to drop keys whose type belongs to a module that the server lacks. If they are kept, the server fails to start, as
    /// it would without Segue.
    drops_module_keys: bool,
    drops_transactions: bool,
}

/// The inode, size and modification time of each data file.
pub(super) type Fingerprint = Vec<(u64, u64, Option<SystemTime>)>;

impl Target {
    /// Inspects the server described by `options`. Returns `None` if the command doesn't start a data server, as with `--version`
    /// or `--sentinel`.
    pub fn observe(options: &Options, progress: &Progress) -> Result<Option<Self>, Error> {
        let command = ServerCommand::parse_with_script(&options.command, &options.working_dir);
        if WITHOUT_DATA.iter().any(|option| command.settings.contains_key(*option)) {
            return Ok(None);
        }
        let knowledge = match options.start {
            Start::Direct if !command.is_incomplete => Knowledge::Exact,
            Start::Trial if command.program.is_some() => Knowledge::Exact,
            _ if command.program.is_some() => Knowledge::Partial,
            _ => Knowledge::Hidden,
        };
        let dir = data_dir(options, &command, knowledge, progress)?;
        let build = identify(options.program.as_ref().or(command.program.as_ref()))?;
        let release = build.release().map_err(Error::failed)?;
        let level = build.level().map_err(Error::failed)?;
        let layout = aof::layout(&release)
            .ok_or_else(|| Error::failed(format_args!("Segue doesn't know {release}")))?;

        let appends = command.flag("appendonly").or((knowledge == Knowledge::Exact).then_some(false));
        let saves = command.all("save").last().is_none_or(|points| !points.concat().is_empty());
        let is_replica =
            command.text("replicaof").is_some_and(|master| !master.eq_ignore_ascii_case("no one"));
        let relies_on_files = saves || appends == Some(true);
        let writes_files = relies_on_files || is_replica;
        let server = Server { layout, knowledge, appends, relies_on_files };

        let loaded = command.all("loadmodule").filter_map(|arguments| arguments.first());
        let editable = command.config.clone().filter(|config| config.main().starts_with(&dir));
        let vanished = editable.map(|mut config| config.drop_vanished_modules()).unwrap_or_default();
        let has_vanished = |file: &PathBuf| vanished.iter().any(|module| module.module_file() == Some(file));
        let loaded: Vec<_> =
            loaded.map(|file| dir.join(path_of(file))).filter(|file| !has_vanished(file)).collect();
        let modules = match (&options.modules, knowledge) {
            (Some(names), _) => Modules::Listed(names.clone()),
            (None, Knowledge::Exact) => Modules::Files(ModuleFiles::new(&build, loaded)),
            (None, Knowledge::Partial | Knowledge::Hidden) => {
                let files = ModuleFiles::new(&build, loaded.into_iter().chain(modules::of_image()).collect());
                // A trial loads exactly these.
                if options.start == Start::Trial { Modules::Files(files) } else { Modules::Guessed(files) }
            }
        };
        let renamed = command.renamed_commands();
        let drops_module_keys =
            options.loss == LossPolicy::Degrade && !matches!(modules, Modules::Guessed(_));
        // A user that lacks only a few commands isn't worth a conversion at every start.
        let drops_transactions = replays_as_default_user(&release)
            && DefaultUser::among(command.users(None).iter().map(Vec::as_slice)).rights == Rights::Few;
        Ok(Some(Self {
            build,
            release,
            level,
            server,
            is_replica,
            saves,
            writes_files,
            dir,
            renamed,
            command,
            modules,
            drops_module_keys,
            drops_transactions,
        }))
    }

    pub fn config(&self) -> Option<&ConfigFiles> {
        self.command.config.as_ref()
    }

    /// Returns whether the module list is only a guess, so that the server might load modules that Segue hasn't found.
    pub fn has_guessed_modules(&self) -> bool {
        matches!(self.modules, Modules::Guessed(_))
    }

    pub fn module_files(&self) -> &[PathBuf] {
        match &self.modules {
            Modules::Files(files) | Modules::Guessed(files) => &files.paths,
            Modules::Listed(_) | Modules::Unknown => &[],
        }
    }

    /// Returns the names of the server's data files. If its command line isn't fully known, unspecified names are inferred from
    /// the directory's contents.
    pub fn files(&self) -> DataFiles {
        match self.server.knowledge {
            Knowledge::Exact => DataFiles::of(&self.command.settings),
            Knowledge::Partial | Knowledge::Hidden => DataFiles::found_in(&self.dir, &self.command.settings),
        }
    }

    /// Returns the paths of the data files that a running server writes to.
    pub fn paths(&self) -> Vec<PathBuf> {
        let files = self.files();
        let mut names = files.append_only(&self.dir);
        names.extend([files.snapshot, files.nodes]);
        names.sort();
        names.into_iter().map(|name| self.dir.join(name)).collect()
    }

    /// Returns whether the server's files or options show that it takes part in replication.
    pub fn may_replicate(&self) -> bool {
        let files = self.files();
        let has_option =
            OF_REPLICATION.iter().any(|option| self.command.text(option).is_some_and(|value| value != "0"));
        has_option
            || self.dir.join(&files.nodes).exists()
            || header::is_of_replication(&self.dir.join(&files.snapshot))
    }

    pub fn room(&self) -> Result<Room, Error> {
        Room::of(&self.dir, &self.files()).map_err(Error::cannot("examine", &self.dir))
    }

    pub fn fingerprint(&self) -> Fingerprint {
        let files = self.paths().into_iter().filter_map(|path| fs::metadata(path).ok());
        files.map(|file| (file.ino(), file.len(), file.modified().ok())).collect()
    }

    pub fn judge(&self) -> Judge {
        Judge {
            dir: self.dir.clone(),
            files: self.files(),
            release: self.release.clone(),
            renamed: self.renamed.clone(),
            modules: self.modules.clone(),
            drops_module_keys: self.drops_module_keys,
            drops_transactions: self.drops_transactions,
            last_writer: None,
        }
    }
}

/// Returns the data directory that the server will use, as far as this can be determined from its command line.
fn data_dir(
    options: &Options,
    command: &ServerCommand,
    knowledge: Knowledge,
    progress: &Progress,
) -> Result<PathBuf, Error> {
    let own = if knowledge == Knowledge::Exact { &command.dir } else { command.data_dir(&options.dir) };
    let dir = own.canonicalize().map_err(Error::cannot("open", own))?;
    if !options.dir.canonicalize().is_ok_and(|given| dir.starts_with(given)) {
        let own = dir.display();
        let given = options.dir.display();
        progress(Event::Warning(format!("the server keeps its files in {own}, not in {given}")));
    }
    Ok(dir)
}

/// Runs the server binary to get its version. Without a `specified` binary, the first one found in `PATH` is used.
pub fn identify(specified: Option<&PathBuf>) -> Result<Build, Error> {
    let identify = |program: &Path| Build::identify(program, None, &Account::own());
    match specified {
        Some(program) => identify(program).map_err(|error| Error::invalid(format_args!("{error:#}"))),
        None => PROGRAMS.iter().find_map(|name| identify(name.as_ref()).ok()).ok_or_else(|| {
            Error::invalid(format_args!(
                "none of {} is in PATH: specify the server with --program",
                PROGRAMS.join(", ")
            ))
        }),
    }
}
