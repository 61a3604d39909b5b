//! Saves the report of a cluster's latest upgrade on the operator's machine, because `segue remove` deletes the sidecars' record.

use std::path::PathBuf;

use segue_api::upgrade::UpgradeStatus;
use segue_base::atomic_file;
use segue_ops::{Error, client, deploy::Cluster};

use super::{
    Failure,
    connection::{Access, Connection},
    host_names::HostNames,
    laptop::Operator,
    progress,
    table::escape_control,
    upgrade::report::Record,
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

/// Saves the report of the latest upgrade, or returns `None` if no upgrade has finished. Unreachable sidecars only cause a
/// warning, since they can still be removed.
///
/// # Errors
/// Fails if the file can't be written.
pub async fn save(cluster: &Cluster, operator: &Operator) -> Result<Option<Saved>, Failure> {
    let record = match fetch(cluster, operator).await {
        Ok(Some(record)) => record,
        Ok(None) => return Ok(None),
        Err(_) => {
            progress::notify("warning: no sidecar answers, so no report of an upgrade is saved");
            return Ok(None);
        }
    };
    let file =
        operator.clusters.join(format!("{}-{}.md", cluster.name, record.start_time().replace(':', "")));
    let markdown = record.markdown(&HostNames::of(cluster));
    atomic_file::write(&operator.clusters, &file, markdown.as_bytes())
        .map_err(Error::cannot("write", &file))?;
    Ok(Some(Saved { file, snapshots: record.report.snapshots }))
}

async fn fetch(cluster: &Cluster, operator: &Operator) -> Result<Option<Record>, Failure> {
    let connection = Connection::open(cluster, None, Access::Read, operator).await?;
    let sidecar = connection.sidecar();
    let status: UpgradeStatus = client::typed(client::get(&sidecar, "/v1/upgrade").await?)?;
    if status.transaction.is_none_or(|transaction| !transaction.over) {
        return Ok(None);
    }
    Record::fetch(&sidecar).await.map(Some)
}
