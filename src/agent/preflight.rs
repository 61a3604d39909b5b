//! The preflight step: checks that this node can be upgraded, before anything is changed.

use std::{env, ffi::OsStr, os::unix::fs::PermissionsExt, path::Path};

use segue_config::{
    Config, ReleaseSetting,
    hook::{Hook, Placeholder},
    intercept::InterceptMode,
};
use segue_core::PeerName;
use segue_store::driver::Driver;
use segue_upgrade::{
    format,
    state::Entry,
    steps::{Generation, Step},
    transaction::{SavedSnapshot, Transaction},
};

use super::{
    Agent, is_release,
    steps::{StepContext, StepError, StepRun},
};

/// Number of times that this node's store, or a link to another one, may fail to answer before the step fails. One failure ends the
/// whole upgrade, and a busy store may miss a time limit once.
const TRIES_MAX: u32 = 3;

impl Agent {
    pub(super) async fn preflight(
        &self,
        context: &StepContext,
        run: &mut StepRun<'_>,
    ) -> Result<(), StepError> {
        let failed = |why: String| Err(StepError::Failed(why));
        for (key, hook) in context.upgrade.hooks.all() {
            if let Err(why) = check_hook(hook, &self.config(), self.search_path.as_deref()) {
                return failed(format!("the {key} hook can't run: {why}"));
            }
        }
        if let Some(why) = self.full_disk(&context.upgrade) {
            return failed(why);
        }
        if let ReleaseSetting::Fixed(release) = &self.config().node.release {
            return failed(format!(
                "[node] release = \"{release}\" would hide the new release: set it to \"auto\", and reload the config"
            ));
        }
        let Some(master) = context.transaction.topology.master_of(&self.node) else {
            return failed("there is no single master among the nodes".to_owned());
        };
        if *master != self.node && self.dial(master).is_none() {
            return failed(format!("the config of {} names no [[peer]] {master}", self.node));
        }
        let mut tries = 1;
        let own = loop {
            match context.driver.status().await {
                Ok(own) => break own,
                Err(error) if tries >= TRIES_MAX => {
                    return failed(format!("the store does not answer: {error}"));
                }
                Err(_) => tries += 1,
            }
            tokio::time::sleep(super::PERIOD).await;
        };
        if context.transaction.topology.has_shards() {
            self.check_shards(context, Step::Preflight).await?;
        } else {
            self.check_dials(context).await?;
            let missing = context.driver.check_supported().await?;
            // The order of the nodes depends on it, and a sidecar that was just started has not heard the sentinels before.
            if context.driver.hosts_manager()
                && self.state().format >= format::MANAGERS
                && !context.transaction.topology.hosts_manager(&self.node)
            {
                let why = "the other sidecars don't know yet that a sentinel runs on this node's host";
                return Err(StepError::NotYet(why.to_owned()));
            }
            run.output.extend(missing);
            let is_watched = !context.driver.managers().is_empty();
            check_announced(&self.config(), &*context.driver, is_watched).await.map_err(StepError::Failed)?;
        }
        let from = &context.transaction.from;
        match self.release_of(&own) {
            Some(release) if is_release(&release, from) => {}
            release => {
                let found = release.map_or(own.version.clone(), |release| release.to_string());
                return failed(format!("the store runs {found}, but the upgrade is from {from}"));
            }
        }
        if own.is_master != (*master == self.node) {
            let (is, agreed) = if own.is_master { ("master", "secondary") } else { ("secondary", "master") };
            return failed(format!("the store is {is}, but it was {agreed} when the upgrade began"));
        }
        self.check_both_start(context, run).await?;
        if let Some(hook) = &context.upgrade.hooks.save_snapshot
            && saves_snapshot(&context.transaction, &self.node)
        {
            self.run_hook_for(Generation::Old, hook, context, run).await?;
            self.tell_snapshot(run).await;
        }
        Ok(())
    }

    /// Checks that this node's store could follow every other node, because each may become master.
    async fn check_dials(&self, context: &StepContext) -> Result<(), StepError> {
        for node in context.transaction.topology.members.keys().filter(|node| **node != self.node) {
            let Some(dial) = self.dial(node) else { continue };
            let mut tries = 1;
            while let Err(why) = self.check_dial(node, &dial).await {
                if tries >= TRIES_MAX {
                    return Err(StepError::Failed(why));
                }
                tries += 1;
                tokio::time::sleep(super::PERIOD).await;
            }
        }
        Ok(())
    }

    /// Tells all sidecars what the hook `save_snapshot` has printed last, if all of them know such an entry.
    async fn tell_snapshot(&self, run: &StepRun<'_>) {
        if let Some(place) = run.output.last()
            && self.state().format >= format::SAVED
        {
            let snapshot = SavedSnapshot { node: self.node.clone(), place: place.clone() };
            let _logged = self.propose(Entry::Saved { at: self.now(), snapshot }).await;
        }
    }
}

/// Checks that those who decide which store is master will know this one by its own address, if its connections are intercepted.
///
/// # Errors
/// The reason, for an operator.
pub async fn check_announced(config: &Config, driver: &dyn Driver, is_watched: bool) -> Result<(), String> {
    let hides_address =
        config.intercept.as_ref().is_some_and(|intercept| intercept.mode == InterceptMode::Redirect);
    if !is_watched || !hides_address {
        return Ok(());
    }
    let announced = driver.announced().await.map_err(|error| error.to_string())?;
    if announced.iter().any(|(setting, _)| setting.ends_with("-ip")) {
        return Ok(());
    }
    Err("sentinels watch the stores, and [intercept] mode = \"redirect\" shows a master its replicas at an address of its own, so \
         that they would make it a replica of itself: use mode = \"tproxy\", or set replica-announce-ip on each store"
        .to_owned())
}

/// Returns whether a node saves the snapshot of its shard: the first secondary does, or the master if there is none.
fn saves_snapshot(transaction: &Transaction, node: &PeerName) -> bool {
    let topology = &transaction.topology;
    let of_shard = || {
        transaction
            .batches
            .iter()
            .flatten()
            .filter(|other| topology.shard_of(other) == topology.shard_of(node))
    };
    of_shard().find(|other| !topology.is_master(other)).or_else(|| of_shard().next()) == Some(node)
}

/// Checks that a hook's program exists and is executable. One whose path names a release may not be installed yet.
///
/// # Errors
/// The reason, for an operator.
pub fn check_hook(hook: &Hook, config: &Config, search_path: Option<&OsStr>) -> Result<(), String> {
    let program = hook.program();
    if program.placeholders().any(Placeholder::is_release) {
        return Ok(());
    }
    check_program(
        &program.render(|placeholder| config.own_value(placeholder).unwrap_or_default()),
        search_path,
    )
}

/// Checks that a program exists and is executable. One without a path is looked up in `search_path`.
///
/// # Errors
/// The reason, for an operator.
pub fn check_program(name: &str, search_path: Option<&OsStr>) -> Result<(), String> {
    if name.contains('/') {
        return is_program(Path::new(name));
    }
    let mut folders = search_path.into_iter().flat_map(env::split_paths);
    if folders.any(|folder| is_program(&folder.join(name)).is_ok()) {
        Ok(())
    } else {
        Err(format!("no program {name} is found; give its whole path"))
    }
}

fn is_program(path: &Path) -> Result<(), String> {
    let meta = path.metadata().map_err(|error| format!("{}: {error}", path.display()))?;
    if !meta.is_file() {
        return Err(format!("{} is not a file", path.display()));
    }
    if meta.permissions().mode() & 0o111 == 0 {
        return Err(format!("{} is not executable", path.display()));
    }
    Ok(())
}
