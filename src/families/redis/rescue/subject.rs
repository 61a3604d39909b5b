//! The server that is to be rescued: its command line, config and user.

use std::{
    ffi::OsString,
    fs,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
    time::SystemTime,
};

use anyhow::{Context, Result, bail, ensure};
use segue_base::accounts::user_name;
use segue_container::{
    ServerCommand,
    prepare::{
        self,
        stand_in::{self, is_server},
    },
};
use segue_family_redis::{
    files::{
        ConfigFiles, DataFiles, Word,
        judge::{Judge, Modules},
        modules, path_of,
    },
    node::{Build, ServerFiles},
};
use segue_hosts::{account::Account, process::Process, restart_mark::RestartMark, systemd::Unit};
use segue_store::upkeep::Settings;

use crate::{
    Selection,
    data_set::{DataSet, is_manifest},
    docker::{HostLink, Invocation},
    entries, owner_of,
    target::NO_SENTINELS,
};

const PORT_DEFAULT: u16 = 6379;

pub(crate) const HOW_TO_SPECIFY: &str = "Specify the data directory and the server's command instead, as in segue rescue DIR -- redis-server OPTIONS";

pub(crate) struct Subject {
    pub supervisor: Option<Supervisor>,
    /// The units that use the same files, if the operator has specified another command for them.
    pub bypassed_units: Vec<Unit>,
    pub build: Build,
    /// The user as whom the server's files are read and written.
    pub account: Account,
    /// Whether that is known to be the server's user.
    pub is_account_known: bool,
    /// The modules that the image's start script is taken to add to the command.
    added_modules: Vec<PathBuf>,
    /// The data directory.
    pub dir: PathBuf,
    pub files: ServerFiles,
    pub command: ServerCommand,
    words: Vec<OsString>,
    working_dir: PathBuf,
}

/// What starts and stops the server.
#[derive(Clone)]
pub(crate) enum Supervisor {
    Unit(Unit),
    Container(HostLink),
}

/// The inode, size and modification time of each data file.
pub(crate) type Fingerprint = Vec<(u64, u64, Option<SystemTime>)>;

impl Subject {
    pub fn of_unit(unit: &Unit) -> Result<Self> {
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
        Ok(Self { supervisor: Some(Supervisor::Unit(unit.clone())), ..subject })
    }

    /// Describes a container's server, from within a helper that has its image and volumes.
    pub fn of_container(invocation: &Invocation, host: HostLink) -> Result<Self> {
        let Invocation { words, working_dir, account, unobserved, .. } = invocation.clone();
        let mut subject = Self::read(words, working_dir, None, account)?;
        if unobserved.is_some() {
            subject = subject.behind_start_script()?;
        }
        Ok(Self { supervisor: Some(Supervisor::Container(host)), ..subject })
    }

    /// Describes the server of a config file or a data directory that no unit uses.
    pub fn at(path: &Path, selection: &Selection) -> Result<Self> {
        let Selection { program, command, .. } = selection;
        let (words, working_dir) = if path.is_dir() {
            (command.clone(), path.to_owned())
        } else {
            let is_data = path
                .extension()
                .is_some_and(|own| ["rdb", "aof", "manifest"].iter().any(|data| own == *data));
            ensure!(!is_data, "{} is a data file: specify the server's data directory", path.display());
            ensure!(command.is_empty(), "specify either a config file, or a directory and a command");
            let program =
                program.clone().map_or_else(|| prepare::identify(None).map(|build| build.program), Ok)?;
            (vec![program.into(), path.into()], std::env::current_dir()?)
        };
        let subject = Self::read(words, working_dir, program.as_ref(), Account::own())?;
        ensure!(
            !subject.command.settings.contains_key("sentinel"),
            "{} describes a Sentinel, whose own log has the cause of a failure. {NO_SENTINELS}",
            subject.files.config.main().display()
        );
        ensure!(
            !entries(path).any(|entry| is_manifest(&entry)),
            "{} looks like a server's {}: specify the directory above it",
            path.display(),
            subject.data_set().files.append_dir.display()
        );
        Ok(Self { is_account_known: false, ..subject.behind_start_script()? })
    }

    /// Adds what an image's start script usually does: it loads the image's modules, and switches from root to the files' owner.
    fn behind_start_script(mut self) -> Result<Self> {
        let search_path = std::env::var_os("PATH").unwrap_or_default();
        let entrypoint =
            stand_in::real_entrypoint(&search_path).and_then(|script| fs::read_to_string(script).ok());
        if self.has_options() && entrypoint.is_some_and(|script| script.contains("loadmodule")) {
            let loaded: Vec<_> = self.command.all("loadmodule").flatten().map(|word| path_of(word)).collect();
            self.added_modules = modules::of_image().collect();
            self.added_modules.retain(|file| loaded.iter().all(|own| own.file_name() != file.file_name()));
            self = self.reread()?;
        }
        if self.account.uid != 0 {
            return Ok(self);
        }
        // If the owners differ, the server may as well run as root.
        let owner = owner_of(&self.dir).filter(|owner| {
            self.file_of_other_owner().is_none() && self.build.is_at(&self.build.program, owner)
        });
        Ok(Self { account: owner.unwrap_or(self.account), is_account_known: false, ..self })
    }

    fn read(
        words: Vec<OsString>,
        working_dir: PathBuf,
        program: Option<&PathBuf>,
        account: Account,
    ) -> Result<Self> {
        let (command, files, build) = account.run(|| {
            let command = ServerCommand::parse_with_script(&words, &working_dir);
            let files = files_of(&command)?;
            let build = prepare::identify(program.or(command.program.as_ref()))?;
            Ok((command, files, build))
        })?;
        let dir = command.dir.canonicalize();
        let dir = dir.with_context(|| format!("cannot open the data directory {}", command.dir.display()))?;
        Ok(Self {
            supervisor: None,
            bypassed_units: Vec::new(),
            build,
            account,
            is_account_known: true,
            added_modules: Vec::new(),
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
        let mut subject =
            Self::read(self.words.clone(), self.working_dir.clone(), program, self.account.clone())?;
        self.added_modules.iter().for_each(|file| subject.command.add_module(file));
        Ok(Self {
            supervisor: self.supervisor.clone(),
            is_account_known: self.is_account_known,
            added_modules: self.added_modules.clone(),
            ..subject
        })
    }

    pub const fn unit(&self) -> Option<&Unit> {
        match &self.supervisor {
            Some(Supervisor::Unit(unit)) => Some(unit),
            Some(Supervisor::Container(_)) | None => None,
        }
    }

    pub const fn container(&self) -> Option<&HostLink> {
        match &self.supervisor {
            Some(Supervisor::Container(host)) => Some(host),
            Some(Supervisor::Unit(_)) | None => None,
        }
    }

    /// Lists what Segue has assumed about the server, each as a clause.
    pub fn assumptions(&self) -> Vec<String> {
        let mut assumptions = Vec::new();
        if !self.has_options() {
            assumptions.push("the server has the default options and the image's modules".to_owned());
        } else if self.supervisor.is_none() {
            assumptions.push("the server has no other options".to_owned());
        }
        if !self.added_modules.is_empty() {
            assumptions.push(format!(
                "its start script loads {}",
                crate::counted(self.added_modules.len() as u64, "module")
            ));
        }
        if !self.is_account_known {
            assumptions.push(format!("it runs as {}", user_name(self.account.uid)));
        }
        assumptions
    }

    /// Lists the checks that those assumptions rule out, each as a noun phrase or an indirect question.
    pub fn unchecked(&self) -> Vec<String> {
        let of_options =
            ["its config", "which file it loads (appendonly)", "whether a master would empty it"];
        let of_options = of_options.into_iter().filter(|_| !self.has_options());
        let of_user = (!self.is_account_known).then_some("whether its real user may use the files");
        of_options.chain(of_user).map(str::to_owned).collect()
    }

    /// Returns a data file that doesn't belong to the owner of the data directory, even one that the server ignores.
    pub fn file_of_other_owner(&self) -> Option<PathBuf> {
        let uid = |path: &Path| owner_of(path).map(|owner| owner.uid);
        let names = self.data_set().appending().existing(&self.dir);
        names.into_iter().map(|name| self.dir.join(name)).find(|path| uid(path) != uid(&self.dir))
    }

    /// Returns the arguments of `segue rescue` that select this server again. They omit all options that may be secret.
    pub fn selection_words(&self) -> Vec<String> {
        let text = |path: &Path| path.display().to_string();
        if self.supervisor.is_some() {
            return vec![self.name()];
        }
        let mut words = vec![text(&self.working_dir)];
        let mut program = self.build.program.clone();
        if program.components().count() > 1 {
            words.extend(["--program".to_owned(), text(&std::path::absolute(&program).unwrap_or(program))]);
            program = format!("{}-server", self.build.product).into();
        }
        if self.has_options() {
            words.extend(["--".to_owned(), text(&program)]);
            words.extend(self.command.config.iter().map(|config| text(config.main())));
            for (name, arguments) in self.command.beyond_config() {
                if ["dir", "dbfilename", "aclfile"].contains(&&**name) {
                    words.extend([format!("--{name}"), text(path_of(&arguments.concat()))]);
                }
            }
        }
        words
    }

    pub fn check_not_upgrading(&self) -> Result<()> {
        if let Some(unit) =
            self.unit().into_iter().chain(&self.bypassed_units).find(|unit| unit.is_kept_down())
        {
            bail!(
                "an upgrade is restarting {} right now, so nothing was changed: see segue upgrade status",
                unit.0
            );
        }
        let port = |name: &str| str::from_utf8(self.command.settings.get(name)?).ok()?.parse().ok();
        let mut ports = [port("port").or(Some(PORT_DEFAULT)), port("tls-port")].into_iter().flatten();
        if let Some(port) = ports.find(|port| RestartMark::is_set(*port)) {
            bail!(
                "an upgrade is restarting the server on port {port} right now, so nothing was changed: see segue upgrade status"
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
        match &self.supervisor {
            Some(Supervisor::Unit(unit)) => unit.0.clone(),
            Some(Supervisor::Container(host)) => host.name.clone(),
            None => self.build.name(),
        }
    }

    /// Returns whether the server's own command line leads to this config file, so that root may write it.
    pub fn is_config(&self, path: &Path) -> bool {
        self.files.config.contents().any(|(own, ..)| own == path)
    }

    /// Returns whether the server's options are known. With only a directory, its files have to show what they are.
    pub fn has_options(&self) -> bool {
        !self.command.is_incomplete && (self.command.program.is_some() || !self.command.settings.is_empty())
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
        let settings = &self.command.settings;
        if self.has_options() { DataSet::of(settings) } else { DataSet::found_in(&self.dir, settings) }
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

    pub fn has_data(&self) -> Result<bool> {
        self.account.run(|| Ok(self.judge(&self.dir, self.data_set().files)?.own_files().has_data()))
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
        let is_own =
            |process: &Process| self.unit().is_some_and(|unit| process.service().as_ref() == Some(&unit.0));
        servers_in(&self.dir).filter(|process| !is_own(process) && !has_own_files(process)).collect()
    }
}

/// Returns the config and ACL files of a command.
pub(crate) fn files_of(command: &ServerCommand) -> Result<ServerFiles> {
    if let Some(error) = &command.config_error {
        bail!("{error}");
    }
    let config = command.config.clone().unwrap_or_else(|| ConfigFiles::none(&command.dir));
    ServerFiles::with_acl(config, command.settings.get("aclfile").cloned())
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
    let program = process.binary().unwrap_or_default();
    let program = program.file_name().unwrap_or_default().to_string_lossy();
    // A server may have changed its title, or be started through the dynamic loader.
    let words_max = if program.starts_with("ld-") { usize::MAX } else { 1 };
    let is_named = title.split(' ').take(words_max).any(|word| is_server(word.as_ref()));
    (is_named || is_server((*program).as_ref())) && !title.contains("[sentinel]")
}
