//! The report that `segue pods` collects from each sidecar about its server.

use std::{collections::BTreeSet, path::Path};

use segue_api::assessment::{Content, Usage};
use segue_base::procfs::available_bytes;
use segue_core::Release;
use segue_family_redis::{
    assess::{self, Reader},
    connection::Connection,
    convert::{preview::Preview, shared_modules},
    files::{ConfigFiles, DataFiles, path_of},
    info::Info,
};
use segue_ops::Error;
use segue_redis::releases;
use segue_store::{driver::ConnectOptions, finding::Finding, upkeep::Settings};
use serde::{Deserialize, Serialize};

use crate::{
    originals::{Room, size_bytes},
    prepare::{config, judgement::Pinned},
    waiver,
};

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
    /// Whether the server is in sync with its master. Always true for a master.
    pub in_sync: bool,
    /// The replication ID. Servers that share one hold the same data set.
    pub replication_id: String,
    #[serde(default)]
    pub has_replicas: bool,
    /// Whether the server runs in cluster mode. A sidecar before 0.5 doesn't report that.
    pub is_of_cluster: Option<bool>,
    /// Whether a sidecar listens at the server's address. Only a sidecar from 0.5 on reports that.
    pub has_sidecar_in_front: Option<bool>,
    /// Whether that sidecar answers, and has translation turned on.
    pub translates: Option<bool>,
    pub usage: Option<Usage>,
    /// The use of its volume. Only a sidecar from 0.6 on reports that.
    pub room: Option<Room>,
}

impl State {
    pub(super) fn of(info: &Info) -> Option<Self> {
        let status = info.status()?;
        let version = info.version()?;
        Some(Self {
            role: if status.is_master { Role::Master } else { Role::Replica },
            release: format!("{}-{}", version.store, version.version),
            in_sync: status.is_master || status.link_up,
            replication_id: info.replication_id().unwrap_or_default().to_owned(),
            has_replicas: info.is_set("connected_slaves"),
            is_of_cluster: Some(info.is_of_cluster()),
            has_sidecar_in_front: None,
            translates: None,
            usage: Some(assess::usage(info)),
            room: None,
        })
    }
}

/// A server's state, and what its data would lose in the target release. Each loss is one line that lists its kind and the
/// affected keys.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Report {
    pub state: Option<State>,
    pub content: Option<Content>,
    /// The same as text, which is all that Segue 0.4 sends and reads.
    pub losses_in_memory: Vec<String>,
    #[serde(default)]
    pub newer_commands: BTreeSet<String>,
    pub caveat: Option<String>,
    pub losses_in_log: Vec<String>,
    /// The losses from converting the existing snapshot file for the target release. They matter if automatic saving is off,
    /// because the server then loads that file at startup but never overwrites it.
    pub losses_in_snapshot: Vec<String>,
    /// The size of a snapshot of the data in memory, if one was read.
    pub snapshot_bytes: Option<u64>,
    /// Only a sidecar from 0.6 on reports that.
    pub files: Option<Files>,
    /// The restrictions in a config on the volume that the target release lacks, and for which `prepare` would refuse.
    #[serde(default)]
    pub wider_access: Option<String>,
}

/// The state of the files that the next pod would convert.
#[derive(Debug, Serialize, Deserialize)]
pub struct Files {
    pub pinned: Option<Pinned>,
    /// `None` with `SEGUE_ROOM_CHECK=off`.
    pub room: Option<Room>,
    /// The size of the snapshot that the server replaces when it stops, or `None` if it has no save points.
    pub saved_bytes: Option<u64>,
    pub appends: bool,
}

/// A request to check a server's data for losses. It specifies the data to check and the target release.
pub struct Question<'a> {
    pub to: &'a Release,
    pub modules: &'a [String],
    pub includes_memory: bool,
    pub checks_room: bool,
    pub widens_access: bool,
    pub state_dir: &'a Path,
    /// The directory that the pod's init container converts.
    pub prepared_dir: Option<&'a Path>,
}

/// Reports the server's state and, if `question` is given, what its data would lose in the target release.
///
/// # Errors
/// Fails if the server can't be queried or its data can't be read.
pub async fn report(own: &ConnectOptions, question: Option<Question<'_>>) -> Result<Report, Error> {
    let unanswered =
        |error| Error::failed(format_args!("Segue can't query the server at {}: {error}", own.address));
    let mut server = Connection::open(own).await.map_err(unanswered)?;
    let info = server.info().await.map_err(unanswered)?;
    let mut report = Report { state: State::of(&info), ..Report::default() };
    if let Some(usage) = report.state.as_mut().and_then(|state| state.usage.as_mut()) {
        usage.spare_bytes = available_bytes();
    }
    let Some(Question { to, modules, includes_memory, checks_room, widens_access, prepared_dir, state_dir }) =
        question
    else {
        return Ok(report);
    };
    let from = &info.release().ok_or_else(|| Error::failed("the server reports no version"))?;
    let preview = Preview { from, to, modules };
    let settings = file_settings(&mut server).await;
    if includes_memory {
        let read = async {
            Reader::new(from, to, shared_modules(modules), &[])?
                .listing_in(state_dir, own)
                .read_server(own)
                .await
        };
        let (content, bytes) = read.await.map_err(|error| Error::failed(format_args!("{error:#}")))?;
        report.losses_in_memory = content.kinds.iter().map(ToString::to_string).collect();
        report.content = Some(content);
        report.snapshot_bytes = Some(bytes);
    }
    let counters = assess::counters(own, to).await.map_err(unanswered)?;
    report.newer_commands = counters.newer_commands;
    report.caveat = counters.caveat;

    let Some(dir) = prepared_dir else { return Ok(report) };
    let misplaced = |fact: String| Error::failed(format_args!("{fact}: set the annotation segue/data-dir"));
    let used = settings.get("dir").map(|used| path_of(used));
    if let Some(used) = used.filter(|used| dir.canonicalize().ok().as_deref() != Some(used)) {
        let used = used.display();
        let dir = dir.display();
        return Err(misplaced(format!(
            "the server keeps its files in {used}, but Segue converts those in {dir}"
        )));
    }
    report.wider_access = waiver::accept(config_findings(&info, dir, to), widens_access).err();
    let files = DataFiles::found_in(dir, &settings);
    let snapshot = dir.join(&files.snapshot);
    let appends = info.is_set("aof_enabled");
    let mut loaded = snapshot.clone();
    if appends {
        let mut logs = [&files.append_dir, &files.append_file].into_iter().map(|name| dir.join(name));
        let log = logs.find(|path| path.exists());
        loaded = log.ok_or_else(|| misplaced(format!("{} has no append-only file", dir.display())))?;
        report.losses_in_log = preview.of_file(&loaded, &files.append_file)?;
    } else if settings.get("save").is_none_or(Vec::is_empty) && snapshot.exists() {
        report.losses_in_snapshot = preview.of_file(&snapshot, &files.append_file)?;
    } else if !settings.contains_key("dir") && !snapshot.exists() {
        let dir = dir.display();
        return Err(misplaced(format!(
            "the server doesn't report its directory, and {dir} has no snapshot; if SAVE creates none there"
        )));
    }
    report.files = Some(Files {
        pinned: Pinned::of(loaded),
        room: checks_room
            .then(|| Room::of(dir, &files))
            .transpose()
            .map_err(Error::cannot("examine", dir))?,
        saved_bytes: settings
            .get("save")
            .is_none_or(|points| !points.is_empty())
            .then(|| size_bytes(&snapshot)),
        appends,
    });
    Ok(report)
}

/// Judges the server's config as `prepare` would. One that the sidecar can't read isn't on the volume, so `prepare` won't edit it.
fn config_findings(info: &Info, dir: &Path, to: &Release) -> Vec<Finding> {
    let judge = || {
        let dir = dir.canonicalize().ok()?;
        let main = info.get("config_file").filter(|file| !file.is_empty())?;
        let (files, _) = ConfigFiles::locate(main.as_ref(), &dir).ok()?;
        Some(config::adapt(&files, &dir, releases::level(to)?).1.findings(to))
    };
    judge().unwrap_or_default()
}

/// Reads the settings that determine the server's data files, skipping any that are unavailable.
async fn file_settings(server: &mut Connection) -> Settings {
    let mut settings = Settings::new();
    for name in ["dir", "dbfilename", "appendfilename", "appenddirname", "save"] {
        let value = server.setting(name).await.ok().flatten();
        settings.extend(value.map(|value| (name.to_owned(), value.into_bytes())));
    }
    settings
}
