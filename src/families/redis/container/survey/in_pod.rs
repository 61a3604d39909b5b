//! What a sidecar reports about its server.

use std::path::Path;

use segue_core::Release;
use segue_family_redis::{convert::preview::Preview, files::DataFiles, info::Info};
use segue_ops::Error;
use segue_redis::releases;
use segue_store::{driver::ConnectOptions, upkeep::Settings};
use serde::{Deserialize, Serialize};

use crate::ready::read;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Role {
    Master,
    Replica,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct State {
    pub role: Role,
    pub release: String,
    /// Always true for a master.
    pub in_sync: bool,
    /// Servers with the same ID have the same data.
    pub replication_id: String,
}

impl State {
    pub(super) fn of(info: &Info) -> Option<Self> {
        let (status, version) = (info.status()?, info.version()?);
        Some(Self {
            role: if status.is_master { Role::Master } else { Role::Replica },
            release: format!("{}-{}", version.store, version.version),
            in_sync: status.is_master || status.link_up,
            replication_id: info.replication_id().unwrap_or_default().to_owned(),
        })
    }
}

/// Each loss is a line with its kind and its keys.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Report {
    pub state: Option<State>,
    pub losses_in_memory: Vec<String>,
    pub losses_in_log: Vec<String>,
}

/// The data to check for a release.
pub struct Question<'a> {
    pub to: &'a Release,
    pub modules: &'a [String],
    pub includes_memory: bool,
    pub data_dir: Option<&'a Path>,
}

/// # Errors
/// The server can't be queried, or its data can't be read.
pub async fn report(own: &ConnectOptions, question: Option<Question<'_>>) -> Result<Report, Error> {
    let info = read(own)
        .await
        .map_err(|error| Error::failed(format_args!("the server can't be queried: {error}")))?;
    let mut report = Report { state: State::of(&info), ..Report::default() };
    let Some(Question { to, modules, includes_memory, data_dir }) = question else { return Ok(report) };
    let from = info.version().and_then(|version| releases::recognize(&version.store, &version.version));
    let from = &from.ok_or_else(|| Error::failed("the server reports no version"))?;
    let preview = Preview { from, to, modules };
    if includes_memory {
        report.losses_in_memory = preview.of_server(own).await?;
    }
    if let Some(dir) = data_dir.filter(|_| info.is_set("aof_enabled")) {
        let files = DataFiles::found_in(dir, &Settings::new());
        let log = [files.append_dir, files.append_file]
            .map(|name| dir.join(name))
            .into_iter()
            .find(|path| path.exists());
        let log = log.ok_or_else(|| {
            Error::failed(format_args!(
                "{} has no append-only file: set the annotation segue/data-dir",
                dir.display()
            ))
        })?;
        report.losses_in_log = preview.of_log(&log)?;
    }
    Ok(report)
}
