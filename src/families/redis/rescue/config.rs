//! Adapts the config until the installed server accepts it.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
};

use anyhow::{Error, Result, anyhow, ensure};
use segue_container::{Waiver, waiver};
use segue_family_redis::{
    fit::{ConfigVerdict, SettledConfig, StartFailure, StartRefusal},
    node::ServerFiles,
};

use crate::{
    Options,
    data_set::DataSet,
    report::{Kind, Repair, Report},
    subject::Subject,
    trial,
};

/// The config that the server should have, before it is adapted.
pub(crate) struct DesiredConfig {
    pub files: ServerFiles,
    /// The path to which each file is written, where that isn't the path from which it was read.
    pub destinations: BTreeMap<PathBuf, PathBuf>,
    /// Other files that the config needs, such as certificates.
    pub companions: Vec<(PathBuf, Vec<u8>)>,
}

/// A config that the server accepts.
pub(crate) struct Adapted {
    pub files: ServerFiles,
    /// The new content of each file that changes.
    pub contents: BTreeMap<PathBuf, Vec<u8>>,
    /// The server's data files. They are where its config had them before any option was disabled.
    pub set: DataSet,
    pub has_save_points: bool,
    /// The server's `maxmemory`, or 0.
    pub memory_bytes_max: u64,
}

impl DesiredConfig {
    pub fn own(subject: &Subject) -> Self {
        Self { files: subject.files.clone(), destinations: BTreeMap::new(), companions: Vec::new() }
    }
}

/// Disables the options and modules with which the server doesn't start.
pub(crate) fn adapt(
    subject: &Subject,
    wanted: DesiredConfig,
    options: &Options,
    report: &mut Report,
) -> Result<Adapted> {
    let DesiredConfig { files: wanted, destinations, companions } = wanted;
    let SettledConfig { files, verdict, effective } = match trial::without_data(subject, &wanted) {
        Ok(effective) => {
            SettledConfig { files: wanted.clone(), verdict: ConfigVerdict::default(), effective }
        }
        Err(error) if error.is::<StartRefusal>() => {
            trial::settle(subject, &wanted).map_err(|error| beyond_repair(subject, error))?
        }
        Err(error) => return Err(error),
    };
    let findings = verdict.findings(&subject.build.release()?);
    let warnings = waiver::accept(findings, options.waivers.contains(&Waiver::WiderAccess));
    report.warnings.extend(
        warnings.map_err(|why| anyhow!("{why}, or accept that with --waive {}", Waiver::WiderAccess))?,
    );

    let wanted_texts = texts(&wanted);
    let is_edited = |(path, content): &(PathBuf, Vec<u8>)| wanted_texts.get(path) != Some(content);
    let edited = texts(&files).into_iter().filter(is_edited);
    let edited: Vec<_> = edited.map(|(path, _)| destinations.get(&path).cloned().unwrap_or(path)).collect();
    if !edited.is_empty() {
        report.repairs.push(repair(subject, edited, verdict.names()));
    }

    let mut contents = BTreeMap::from_iter(companions);
    for (path, content, is_changed) in contents_of(&files) {
        let destination = destinations.get(path).map_or(path, |path| path);
        if is_changed || destination != path {
            contents.insert(destination.to_owned(), content);
        }
    }
    for path in contents.keys().filter(|path| path.exists()) {
        check_editable(subject, path).map_err(|error| {
            let changes: Vec<_> = report.repairs.iter().map(|repair| &*repair.change).collect();
            anyhow!(
                "{error:#}. Make it writable, or do this yourself and run the rescue again: {}",
                changes.join("; ")
            )
        })?;
    }
    let has_save_points = !effective.text("save").is_empty();
    let memory_bytes_max = effective.text("maxmemory").parse().unwrap_or(0);
    let set = if subject.has_options() {
        DataSet::of(&subject.settings_with(&wanted.config))
    } else {
        subject.data_set()
    };
    Ok(Adapted { files, contents, set, has_save_points, memory_bytes_max })
}

/// Lists the config files and the ACL file, each with its content and whether that was edited.
fn contents_of(files: &ServerFiles) -> impl Iterator<Item = (&Path, Vec<u8>, bool)> {
    files.config.contents().chain(files.acl.iter().flat_map(|acl| acl.contents()))
}

fn texts(files: &ServerFiles) -> BTreeMap<PathBuf, Vec<u8>> {
    contents_of(files).map(|(path, content, _)| (path.to_owned(), content)).collect()
}

fn check_editable(subject: &Subject, path: &Path) -> Result<()> {
    let is_lasting = subject.container().is_none_or(|host| host.is_on_volume(path));
    ensure!(is_lasting, "{} is part of the image, or written by its start script", path.display());
    subject.account.check_replace(path, subject.is_config(path))
}

fn beyond_repair(subject: &Subject, error: Error) -> Error {
    let is_given = |option: &str| subject.command.beyond_config().iter().any(|(name, _)| name == option);
    let given = match error.downcast_ref::<StartRefusal>().map(|refusal| &refusal.failure) {
        Some(StartFailure::UnknownOption(name)) if is_given(name) => Some(name.clone()),
        Some(StartFailure::MissingModule(file)) if is_given("loadmodule") => {
            Some(format!("loadmodule {}", file.display()))
        }
        _ => None,
    };
    if let Some(option) = given {
        return anyhow!("{error:#}\nRemove --{option} from the server's command, and run the rescue again");
    }
    anyhow!("{error:#}\nSegue can't repair that. Correct it, and run the rescue again")
}

fn repair(subject: &Subject, files: Vec<PathBuf>, disabled: Vec<String>) -> Repair {
    let files = files.iter().map(|file| file.display().to_string()).collect::<Vec<_>>().join(" and ");
    let change = match &*disabled {
        [] => format!("use that release's names for the options in {files}"),
        names => format!("comment out {} in {files}", names.join(", ")),
    };
    let cause = format!("{} doesn't accept its config", subject.build.name());
    Repair { kind: Kind::EditConfig { disabled }, cause, change }
}
