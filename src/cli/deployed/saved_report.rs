//! Saves the report of a cluster's latest upgrade on the operator's machine, because `segue remove` deletes the sidecars' record.

use std::path::PathBuf;

use segue_base::atomic_file;
use segue_ops::{Error, deploy::Cluster, leave};

use super::{
    connection::{Access, Connection},
    host_names::HostNames,
};
use crate::cli::{
    Failure,
    operator::Operator,
    output::{progress, table::escape_control},
    upgrade::{fetch_status, report::Record},
};

pub struct Saved {
    pub file: PathBuf,
    /// The node and path of each pre-upgrade snapshot.
    snapshots: Vec<String>,
}

impl Saved {
    pub fn describe(&self) -> String {
        let mut text = format!("the report of the last upgrade is in {}\n", self.file.display());
        for snapshot in &self.snapshots {
            text += &format!("kept on {}\n", escape_control(snapshot));
        }
        text
    }
}

/// Fetches the record of the latest upgrade, or returns `None` if none has finished or is being abandoned. A failure only causes a warning, because
/// a broken sidecar must remain removable. Call this before the confirmation, so that the operator can still decline.
pub async fn fetch(cluster: &Cluster, operator: &Operator) -> Option<Record> {
    try_fetch(cluster, operator).await.unwrap_or_else(|failure| {
        progress::notify(&failure.message);
        progress::notify("warning: no report can be saved. If the sidecars have the record of an upgrade, it is deleted with them");
        None
    })
}

async fn try_fetch(cluster: &Cluster, operator: &Operator) -> Result<Option<Record>, Failure> {
    let connection = Connection::open(cluster, None, Access::Read, operator).await?;
    let sidecar = connection.sidecar();
    let status = fetch_status(&sidecar).await?;
    let Some(transaction) = &status.transaction else { return Ok(None) };
    if !transaction.over {
        if leave::lost_partner(&status).is_none() || cluster.hosts.len() > 1 {
            return Ok(None);
        }
        progress::notify(
            "warning: this abandons the open upgrade. The server keeps its current release, and can't be rolled back",
        );
    }
    Record::fetch_for(&sidecar, status).await.map(Some)
}

/// Writes the report next to the inventory.
///
/// # Errors
/// Fails if the file can't be written.
pub fn save(record: Record, cluster: &Cluster, operator: &Operator) -> Result<Saved, Failure> {
    let file =
        operator.clusters.join(format!("{}-{}.md", cluster.name, record.start_time().replace(':', "")));
    let markdown = record.markdown(&HostNames::of(cluster));
    atomic_file::write(&operator.clusters, &file, markdown.as_bytes())
        .map_err(Error::cannot("write", &file))?;
    Ok(Saved { file, snapshots: record.report.snapshots })
}
