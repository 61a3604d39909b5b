//! Works out the config edits that carry a running server's settings, users and modules over to another release.
//!
//! This needs no table of defaults. A trial start of the current build shows what is missing from its config files, and a trial
//! start of the target build shows what would change.

use std::{collections::BTreeMap, os::unix::ffi::OsStrExt, path::PathBuf, time::Duration};

use anyhow::{Context, Result, anyhow, bail, ensure};
use segue_hosts::helper::Reporter;
use segue_redis::releases::{StoreVersion, settings::lacks_option};
use segue_store::{
    finding::{Occasion, decide},
    upkeep::Settings,
};
use serde::{Deserialize, Serialize};
use tokio::time::timeout;

use super::{
    Node,
    builds::Build,
    save_points,
    server::{Running, ServerFiles},
};
use crate::{
    files::{LineEdit, Word, path_of},
    fit::{self, ConfigVerdict, Rejections, SettledConfig, TrialSetup},
    server::{
        acl,
        effective::{Effective, PLACES, differences, is_ignored, is_tls_path, names, normalized},
    },
};

/// Maximum number of rounds in which settings are added to the config. Each one may reveal a setting that depends on another.
const ROUNDS_MAX: usize = 64;
/// How long a rollback waits for the new build to start without data. The shard may have no master meanwhile.
const ROLLBACK_TRIAL_TIME_MAX: Duration = Duration::from_secs(3);

/// The edits that a server's config and ACL files need for a particular build.
#[derive(Clone, Default, Serialize, Deserialize)]
pub struct Changes {
    settings: Settings,
    /// What the config files had instead of each of those, which is empty if they had no such line.
    #[serde(default, skip_serializing_if = "Settings::is_empty")]
    replaced: Settings,
    /// Options that the build rejected in a trial start, in addition to those known from the release tables.
    dropped: Vec<String>,
    /// Users whose definitions in the files are outdated or missing, with their current `ACL LIST` line. `None` marks a deleted
    /// user.
    users: BTreeMap<String, Option<String>>,
    modules: Vec<Vec<Word>>,
    /// The path and arguments of every module that the build will load. Segue 0.4 didn't record them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub loaded: Option<Vec<Vec<Word>>>,
    #[serde(skip)]
    notes: Vec<String>,
}

impl Changes {
    /// Undoes the `earlier` edits in `files`, then applies these changes. Returns the edits that are specific to the target
    /// build, which a rollback must undo.
    pub fn apply(&self, files: &mut ServerFiles, level: StoreVersion, earlier: &[LineEdit]) -> Vec<LineEdit> {
        self.carry_over(files, level, earlier);
        // The verdict was judged when these changes were worked out.
        fit::config(files, level, &Rejections { options: self.dropped.clone(), modules: None });
        files.each().flat_map(|file| file.take_edits()).collect()
    }

    /// Writes the users, modules and settings to `files`, whether or not the release supports them.
    fn carry_over(&self, files: &mut ServerFiles, level: StoreVersion, earlier: &[LineEdit]) {
        files.each().for_each(|file| file.revert(earlier));
        for (name, description) in &self.users {
            files.acl.as_mut().unwrap_or(&mut files.config).set_user(name, description.as_deref());
        }
        for module in &self.modules {
            if !files.config.directives().any(|line| line.name == "loadmodule" && line.arguments() == module)
            {
                files.config.append(&[&["loadmodule".into()], &**module].concat());
            }
        }
        files.each().for_each(|file| drop(file.take_edits()));
        self.settings.iter().for_each(|(name, value)| files.config.set_value(name, value));
        save_points::keep(&mut files.config, level);
    }

    /// Drops the changes that the operator may have superseded in `files` since they were worked out. `upgrade` holds the changes that
    /// have been applied meanwhile, and `edits` those that will be undone.
    pub fn yield_to(&mut self, files: &ServerFiles, upgrade: Option<&Self>, edits: &[LineEdit]) {
        let present = configured(&self.settings, &reverted(files, edits));
        self.settings
            .retain(|name, _| self.replaced.get(name).is_none_or(|value| present.get(name) == Some(value)));
        self.users.retain(|name, line| upgrade.is_none_or(|applied| applied.users.get(name) != Some(line)));
    }

    /// Adds settings that override what `files` have now, once the `edits` are undone.
    pub fn add(&mut self, settings: Settings, files: &ServerFiles, edits: &[LineEdit]) {
        self.replaced.extend(configured(&settings, &reverted(files, edits)));
        self.settings.extend(settings);
    }

    pub fn module_files(&self) -> Option<Vec<PathBuf>> {
        Some(
            self.loaded
                .as_ref()?
                .iter()
                .filter_map(|words| Some(path_of(words.first()?).to_owned()))
                .collect(),
        )
    }

    pub fn report(&self, reporter: &Reporter) {
        self.notes.iter().for_each(|note| reporter.note(note));
    }

    fn note(&mut self, names: String, text: &str) {
        self.notes.extend((!names.is_empty()).then(|| format!("{text}: {names}")));
    }
}

impl Node<'_> {
    /// Computes the config edits for moving a server from the build `current` to `target`. For a rollback, `earlier` holds the
    /// pre-upgrade settings and the edits that the upgrade made. A setting that can't be preserved is an error in an upgrade, but
    /// only produces a note in a rollback.
    pub(super) async fn carry(
        &self,
        running: &Running,
        current: &Build,
        target: &Build,
        earlier: Option<(&Settings, &[LineEdit])>,
    ) -> Result<Changes> {
        let Running { server, files, effective: live, .. } = running;
        let account = &server.service.account;
        let ignored = &self.upgrade.ignore_settings;
        let level = target.level()?;
        let given = command_line(running, target)?;
        let setup = TrialSetup { build: target, given: &given, account, reporter: self.reporter };
        let edits = earlier.map(|(_, edits)| edits);
        let saved = self.read_saved(running, current, &setup, edits).await?;
        let mut changes = unsaved(running, &saved, ignored)?;

        let mut wanted = earlier.map(|(settings, _)| settings.clone()).unwrap_or_default();
        wanted.extend(saved.settings.clone().into_iter().chain(live.settings.clone()));
        // Before 6.2, every user may use all channels.
        if files.acl.is_some() || files.config.value("user").is_some() || !changes.users.is_empty() {
            wanted.entry("acl-pubsub-default".to_owned()).or_insert_with(|| "allchannels".into());
        }
        let mut rejected = Rejections::default();
        for _ in 0..ROUNDS_MAX {
            let mut carried = files.clone();
            changes.carry_over(&mut carried, level, edits.unwrap_or_default());
            let SettledConfig { files: edited, verdict, effective: got } =
                fit::settle(&setup, &carried, &mut rejected).await?;
            let places = misplaced(running, &edited, level);
            let lost: Settings =
                differences(&wanted, &got.settings, ignored).into_iter().chain(places).collect();
            if lost.keys().any(|name| !changes.settings.contains_key(name)) {
                changes.settings.extend(lost);
                continue;
            }
            let name = target.name();
            let config = server.config.display();
            let problems = shortfalls(live, &got, &lost, ignored);
            if earlier.is_none() && !problems.is_empty() {
                bail!(
                    "{name} would not keep {}: correct {config}, or accept that with ignore_settings in [upgrade]",
                    problems.join(", ")
                );
            }
            changes.notes.extend(self.check_access(&verdict, target, earlier.is_some())?);
            changes.dropped = rejected.options;
            changes.replaced = configured(&changes.settings, &reverted(files, edits.unwrap_or_default()));
            self.check_sandbox(running, current, &setup, &edited).await?;
            let hooks = &self.upgrade.hooks;
            // A hook may load further modules.
            changes.loaded = hooks.start.is_built_in().then(|| loaded_modules(&edited, &given));
            let written = if hooks.set_aside.is_built_in() { edited } else { files.clone() };
            server.check_write(written, hooks.start.is_built_in() && !running.info.is_of_cluster())?;
            let is_default =
                |(name, value): &(String, Word)| saved.settings.get(name).is_none_or(|saved| saved == value);
            let (defaults, others): (Settings, Settings) =
                changes.settings.clone().into_iter().partition(is_default);
            changes
                .note(names(&others), &format!("these settings differ from {config}, and are written to it when Segue restarts the server"));
            changes.note(
                names(&defaults),
                &format!("{name} has other defaults, so the present values are written to {config}"),
            );
            changes.note(
                verdict.names().join(", "),
                &format!("{name} doesn't know these, so they are disabled in its files"),
            );
            changes.note(problems.join(", "), &format!("{name} can't keep"));
            return Ok(changes);
        }
        bail!(
            "the settings of {} still differ after {ROUNDS_MAX} edits of {}",
            target.name(),
            server.config.display()
        )
    }

    /// Returns what the server's files define, according to a trial of its `current` build.
    ///
    /// A rollback, which has the upgrade's `edits`, must not depend on that build. If it no longer starts, the target of `setup` reads the
    /// files instead. Users that the two releases describe differently then look unsaved, and are written to the files.
    async fn read_saved(
        &self,
        running: &Running,
        current: &Build,
        setup: &TrialSetup<'_>,
        edits: Option<&[LineEdit]>,
    ) -> Result<Effective> {
        let given_to =
            |build| anyhow::Ok([setup.given.to_vec(), logins(&running.effective, build)?].concat());
        let own = TrialSetup { build: current, given: &given_to(current)?, ..*setup };
        let trial = own.settings_with(&running.files);
        let Some(edits) = edits else { return trial.await };
        let why = match timeout(ROLLBACK_TRIAL_TIME_MAX, trial).await {
            Ok(Ok(saved)) => return Ok(saved),
            Ok(Err(why)) => why,
            Err(_) => anyhow!("it doesn't start within {ROLLBACK_TRIAL_TIME_MAX:?}"),
        };
        self.reporter.check()?;
        self.reporter.note(format!("the rollback continues without a trial of {}: {why:#}", current.name()));
        let old = TrialSetup { given: &given_to(setup.build)?, ..*setup };
        Ok(fit::settle(&old, &reverted(&running.files, edits), &mut Rejections::default()).await?.effective)
    }

    /// Fails if `target` would admit more than the running server, unless that is accepted. Returns the warnings.
    fn check_access(
        &self,
        verdict: &ConfigVerdict,
        target: &Build,
        is_rollback: bool,
    ) -> Result<Vec<String>> {
        let mut findings = verdict.findings(&target.release()?);
        let ignored = &self.upgrade.ignore_settings;
        findings.retain(|finding| finding.setting.as_ref().is_none_or(|name| !is_ignored(name, ignored)));
        let occasion = if is_rollback { Occasion::Rollback } else { Occasion::Preflight };
        decide(findings, occasion, |_| self.request.waives_access).map_err(|error| anyhow!("{error}"))
    }

    /// Fails if the restrictions of the server's unit keep the target of `setup` from starting with its `files`. The `current` build is the
    /// control, because a trial can't imitate every unit.
    async fn check_sandbox(
        &self,
        running: &Running,
        current: &Build,
        setup: &TrialSetup<'_>,
        files: &ServerFiles,
    ) -> Result<()> {
        let Some(unit) = &running.server.service.unit else { return Ok(()) };
        let target = setup.build;
        if target.is_run_by(&running.info)
            || !self.switches_build()
            || is_ignored("sandbox", &self.upgrade.ignore_settings)
        {
            return Ok(());
        }
        let Err(why) = setup.start_in_sandbox(files, unit).await else {
            return Ok(());
        };
        ensure!(
            TrialSetup { build: current, ..*setup }.start_in_sandbox(&running.files, unit).await.is_err(),
            "{} does not start in the sandbox of {}: {why:#}; relax that unit, or add \"sandbox\" to ignore_settings in [upgrade]",
            target.name(),
            unit.0
        );
        self.reporter.note(format!(
            "{} could only be tried outside the sandbox of {}",
            target.name(),
            unit.0
        ));
        Ok(())
    }
}

fn reverted(files: &ServerFiles, edits: &[LineEdit]) -> ServerFiles {
    let mut reverted = files.clone();
    reverted.each().for_each(|file| file.revert(edits));
    reverted
}

/// Returns what `files` have for each of these `settings`. A value is empty if there is no such line.
fn configured(settings: &Settings, files: &ServerFiles) -> Settings {
    settings.keys().map(|name| (name.clone(), files.config.value(name).unwrap_or_default())).collect()
}

/// Returns the running server's settings that define users, as config lines for `build`.
fn logins(live: &Effective, build: &Build) -> Result<Vec<Vec<Word>>> {
    let level = build.level()?;
    let names = ["requirepass", "acl-pubsub-default"].into_iter().filter(|name| !lacks_option(level, name));
    let lines = names.filter_map(|name| Some(vec![name.into(), live.settings.get(name)?.clone()]));
    Ok(lines.filter(|line| !line[1].is_empty()).collect())
}

/// Returns the absolute path and the arguments of each module in the config files or in the `given` options.
fn loaded_modules(files: &ServerFiles, given: &[Vec<Word>]) -> Vec<Vec<Word>> {
    let lines = files.config.directives().map(|line| line.words).chain(given.iter().cloned());
    let module = |line: Vec<Word>| match &*line {
        [name, file, arguments @ ..] if name.eq_ignore_ascii_case(b"loadmodule") => {
            let file = files.config.dir.join(path_of(file));
            Some([&[file.as_os_str().as_bytes().to_vec()], arguments].concat())
        }
        _ => None,
    };
    lines.filter_map(module).collect()
}

/// Returns the options on the systemd unit's command line, as config lines.
fn command_line(running: &Running, target: &Build) -> Result<Vec<Vec<Word>>> {
    let mut lines = Vec::new();
    for (name, arguments) in running.given.iter() {
        ensure!(
            !lacks_option(target.level()?, name),
            "{} doesn't know --{name}: remove it from the server's unit",
            target.name()
        );
        // The options may lack quotes and the values of variables.
        let value =
            running.effective.settings.get(name).filter(|value| arguments.len() < 2 || value.is_empty());
        lines.push(
            [vec![name.clone().into()], value.map_or_else(|| arguments.clone(), |value| vec![value.clone()])]
                .concat(),
        );
    }
    Ok(lines)
}

/// Finds the users and modules that exist only at runtime and would be lost on restart. `saved` is what the config files define.
fn unsaved(running: &Running, saved: &Effective, ignored: &[String]) -> Result<Changes> {
    let live = &running.effective;
    let mut changes = Changes::default();
    if let (Some(now), Some(saved)) = (&live.users, &saved.users) {
        let differs = |name: &&String| {
            !acl::is_same(now.get(*name), saved.get(*name)) && !is_ignored(&format!("user {name}"), ignored)
        };
        changes.users = now
            .keys()
            .chain(saved.keys())
            .filter(differs)
            .map(|name| (name.clone(), now.get(name).cloned()))
            .collect();
    }
    for (name, words) in &live.modules {
        if saved.modules.contains_key(name) || is_ignored(&format!("module {name}"), ignored) {
            continue;
        }
        let config = running.server.config.display();
        words.first().with_context(|| {
            format!("the module {name} would not be loaded after a restart: add its loadmodule to {config}")
        })?;
        changes.modules.push(words.clone());
    }
    let users = changes.users.keys().map(String::as_str).collect::<Vec<_>>().join(", ");
    changes.note(users, "these users have unsaved changes, which are written to the server's files");
    Ok(changes)
}

/// Returns the running server's port and path settings that differ from its config `files`, and so would change on restart.
fn misplaced(running: &Running, files: &ServerFiles, level: StoreVersion) -> Settings {
    let Running { effective, given, server, .. } = running;
    let default = |name: &str| {
        PLACES
            .iter()
            .find(|(place, _)| *place == name)
            .map(|(_, value)| *value)
            .or(is_tls_path(name).then_some(""))
    };
    let differs = |(name, value): &(String, Word)| {
        let in_file =
            |default: &str| normalized(name, files.config.value(name).unwrap_or_else(|| default.into()));
        let trimmed = |value: &[u8]| String::from_utf8_lossy(value).trim_start_matches('0').to_owned();
        default(name).is_some_and(|default| trimmed(&in_file(default)) != trimmed(value))
    };
    let mut places: Settings = effective.settings.clone().into_iter().filter(differs).collect();
    places.extend(
        (files.config.dir != server.dir)
            .then(|| ("dir".to_owned(), server.dir.as_os_str().as_bytes().into())),
    );
    // `config.dir` is from before the edits.
    places.retain(|name, value| files.config.value(name).as_ref() != Some(value));
    places.retain(|name, _| !lacks_option(level, name) && !given.has(name));
    places
}

/// Lists the running server's settings, modules and user permissions that the trial start failed to reproduce.
fn shortfalls(live: &Effective, got: &Effective, lost: &Settings, ignored: &[String]) -> Vec<String> {
    let modules = live
        .modules
        .keys()
        .filter(|name| !got.modules.contains_key(*name))
        .map(|name| format!("module {name}"));
    let mut problems: Vec<_> =
        lost.keys().cloned().chain(modules.filter(|name| !is_ignored(name, ignored))).collect();
    if let (Some(before), Some(now)) = (&live.users, &got.users) {
        let users = before.iter().filter(|(name, _)| !is_ignored(&format!("user {name}"), ignored));
        problems.extend(users.filter_map(|(name, line)| {
            Some(format!("user {name} with {}", acl::shortfall(line, now.get(name))?))
        }));
    }
    problems
}
