//! Reaches a failed server's files and process, through the host's helper if there is one, because that may have more rights.

use segue_hosts::helper::{Event, Task};
use segue_store::{
    failure::{FileClues, KeepScope, StoredData},
    upkeep::Upkeep,
};
use segue_upgrade::transaction::Transaction;

use crate::{node::Node, steps::old_store::OldStore};
use segue_upgrade::rollback::queries::RepairQueries;

const NO_RECORD: &str = "the sidecar has no record of the server's settings";

pub async fn examine(
    node: &Node,
    upkeep: &dyn Upkeep,
    transaction: &Transaction,
    old: Option<OldStore>,
) -> Result<StoredData, String> {
    let mut found = None;
    let mut note = |event| {
        if let Event::StoredData(data) = event {
            found = Some(data);
        }
    };
    match on_host(node, Task::ExamineFiles, transaction, &mut note).await {
        Some(examined) => examined.and(found.ok_or_else(|| "segue host has reported nothing".to_owned())),
        None => {
            upkeep.examine_files(old.ok_or(NO_RECORD)?.clues(node)).await.map_err(|error| error.to_string())
        }
    }
}

/// Keeps the data that the running server has in memory, and returns the directory.
pub async fn keep_running(
    node: &Node,
    upkeep: &dyn Upkeep,
    transaction: &Transaction,
) -> Result<String, String> {
    if !upkeep.last_known().is_some_and(|known| known.has_current_log) {
        node.while_saving(upkeep.save()).await.map_err(|error| error.to_string())?;
    }
    let recorded = || OldStore::read(&node.config().state.dir, transaction.id).map(|old| old.clues(node));
    let config_file = upkeep.config_file().await;
    let present = upkeep.settings().await.ok().map(|settings| FileClues {
        settings,
        config_file,
        ..FileClues::default()
    });
    let directory = keep(node, upkeep, transaction, present.or_else(recorded), KeepScope::All).await?;
    directory.ok_or_else(|| "the sidecar finds no data files in the server's directory".to_owned())
}

/// Returns the directory in which the server's files are kept, if there are any.
pub async fn keep(
    node: &Node,
    upkeep: &dyn Upkeep,
    transaction: &Transaction,
    clues: Option<FileClues>,
    scope: KeepScope,
) -> Result<Option<String>, String> {
    let mut directory = None;
    let mut note = |event| {
        if let Event::NewerFiles(kept) = event {
            directory = Some(kept);
        }
    };
    let kept = match on_host(node, Task::KeepNewerFiles(scope), transaction, &mut note).await {
        Some(kept) => kept.map(|()| directory),
        None => {
            upkeep.keep_newer_files(clues.ok_or(NO_RECORD)?, scope).await.map_err(|error| error.to_string())
        }
    };
    Ok(kept?.map(|directory| directory.display().to_string()))
}

pub async fn kill(node: &Node, upkeep: &dyn Upkeep, transaction: &Transaction) -> Result<(), String> {
    match on_host(node, Task::Kill, transaction, &mut drop).await {
        Some(killed) => killed,
        None => upkeep.kill().await.map_err(|error| error.to_string()),
    }
}

/// Returns `None` if the node has no helper.
async fn on_host(
    node: &Node,
    task: Task,
    transaction: &Transaction,
    report: &mut (dyn FnMut(Event) + Send),
) -> Option<Result<(), String>> {
    let config = node.config();
    let helper = config.upgrade.as_ref()?.host.as_ref()?;
    let request = node.host_request(task, transaction.original(&node.name), transaction);
    Some(node.host.run_task(helper, request, report).await)
}
