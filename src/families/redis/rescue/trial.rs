//! Starts the installed server on a private socket, to see whether it accepts a config and loads a copy of the data.

use std::{fs, path::Path, time::Duration};

use anyhow::{Context, Result};
use segue_family_redis::{
    files::Word,
    fit::{self, Rejections, SettledConfig, TrialSetup},
    info::Info,
    node::{Effective, ServerFiles},
};
use segue_hosts::helper::Reporter;
use segue_ops::Progress;
use serde::{Deserialize, Serialize};

use crate::{block_on, subject::Subject};

/// A save has no timeout of its own, because its duration grows with the data.
const SAVE_TIME_MAX: Duration = Duration::from_secs(86_400);

/// What a server holds after its start.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Loaded {
    pub keys: u64,
    /// The keys without a TTL, whose number doesn't change by itself.
    pub lasting_keys: u64,
    pub memory_bytes: u64,
}

impl Loaded {
    pub fn of(info: &Info) -> Self {
        let keys = info.keys();
        Self {
            keys,
            lasting_keys: keys.saturating_sub(info.expiring_keys()),
            memory_bytes: info.number("used_memory"),
        }
    }
}

pub(crate) fn without_data(subject: &Subject, files: &ServerFiles) -> Result<Effective> {
    run(subject, &given(subject), async |setup| setup.settings_with(files).await)
}

/// Disables options and modules until the server starts without data.
pub(crate) fn settle(subject: &Subject, files: &ServerFiles) -> Result<SettledConfig> {
    let mut rejected = Rejections { options: Vec::new(), modules: Some(Vec::new()) };
    run(subject, &given(subject), async |setup| fit::settle(setup, files, &mut rejected).await)
}

/// Runs `work` entirely as the server's user. In a container without `CAP_DAC_OVERRIDE`, root couldn't reach the trial's socket.
fn run<T: Send>(
    Subject { build, account, .. }: &Subject,
    given: &[Vec<Word>],
    work: impl AsyncFnOnce(&TrialSetup<'_>) -> Result<T> + Send,
) -> Result<T> {
    account.run(|| block_on(work(&TrialSetup { build, given, account, reporter: &Reporter::plain() })))
}

/// Has the server load the files in `dir`, with the `extra` options, and save them too if it `saves`.
pub(crate) fn with_data(
    subject: &Subject,
    files: &ServerFiles,
    extra: Vec<Vec<Word>>,
    dir: &Path,
    saves: bool,
    progress: &Progress,
) -> Result<Loaded> {
    let mut options = given(subject);
    // Eviction would hide keys.
    let overrides = [["maxmemory", "0"], ["save", ""]];
    options.extend(overrides.map(|line| line.map(Word::from).to_vec()).into_iter().chain(extra));
    run(subject, &options, async |setup| {
        let mut trial = setup.start(files, Some((dir, progress))).await?;
        let loaded = Loaded::of(&trial.connection.info().await?);
        if saves {
            let saved = trial.connection.ask_all_within::<()>(redis::pipe().cmd("SAVE"), SAVE_TIME_MAX).await;
            saved.with_context(|| {
                format!("{} loads the data, but can't save it: {}", subject.build.name(), trial.log())
            })?;
        }
        Ok(loaded)
    })
}

/// Copies a cluster node's state to where a trial in `dir` looks for it.
pub(crate) fn provide_nodes(nodes: &Path, dir: &Path) -> Result<()> {
    let text = fs::read(nodes).with_context(|| format!("cannot read {}", nodes.display()))?;
    Ok(fs::write(dir.join("nodes.conf"), fit::isolate_nodes(&text))?)
}

/// Returns the options on the server's command line, as config lines.
fn given(subject: &Subject) -> Vec<Vec<Word>> {
    let line = |(name, arguments): &(String, Vec<Word>)| [&[name.clone().into()], &**arguments].concat();
    subject.command.beyond_config().iter().map(line).collect()
}
