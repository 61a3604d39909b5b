//! Adapts a server's config and ACL files to a release, and judges what that omits.

use std::path::PathBuf;

use anyhow::{Result, bail};
use segue_api::cause_code::CauseCode;
use segue_core::Release;
use segue_redis::releases::StoreVersion;
use segue_store::finding::{Finding, Severity};

use super::{Dropped, StartFailure, StartRefusal, TrialSetup};
use crate::{
    files::{Edit, path_of},
    node::{Effective, ServerFiles},
};

/// Maximum number of trial starts. Each one may reveal another option that the release tables don't list.
const TRIALS_MAX: usize = 64;

/// What trial starts have shown a build to reject, beyond what the release tables list.
#[derive(Default)]
pub struct Rejections {
    pub options: Vec<String>,
    /// The modules that it can't load, or `None` if the server must keep all of its modules.
    pub modules: Option<Vec<PathBuf>>,
}

/// What a release can't take over from a server's config and ACL files.
#[derive(Default)]
pub struct ConfigVerdict {
    pub dropped: Vec<Dropped>,
}

/// Files with which a build has started.
pub struct SettledConfig {
    pub files: ServerFiles,
    pub verdict: ConfigVerdict,
    pub effective: Effective,
}

/// Edits `files` so that the release `level` accepts them.
pub fn config(files: &mut ServerFiles, level: StoreVersion, rejected: &Rejections) -> ConfigVerdict {
    let mut dropped: Vec<_> = files.each().flat_map(|file| file.fit(level, &rejected.options)).collect();
    let dir = files.config.dir.clone();
    files.config.edit(|line| {
        let module = line.arguments().first().filter(|_| line.name == "loadmodule");
        match module.map(|file| dir.join(path_of(file))) {
            Some(file) if rejected.modules.iter().flatten().any(|rejected| *rejected == file) => {
                dropped.push(Dropped::module(line, &file));
                Edit::CommentOut
            }
            _ => Edit::Keep,
        }
    });
    ConfigVerdict { dropped }
}

/// Applies [`config`] to a copy of `files` until the build starts, and adds what its failures reveal to `rejected`.
///
/// # Errors
/// Fails with a [`StartRefusal`] that no edit overcomes.
pub async fn settle(
    setup: &TrialSetup<'_>,
    files: &ServerFiles,
    rejected: &mut Rejections,
) -> Result<SettledConfig> {
    for _ in 0..TRIALS_MAX {
        let mut edited = files.clone();
        let verdict = config(&mut edited, setup.build.level()?, rejected);
        let error = match setup.settings_with(&edited).await {
            Ok(effective) => return Ok(SettledConfig { files: edited, verdict, effective }),
            Err(error) => error,
        };
        let failure = error.downcast_ref::<StartRefusal>().map(|refusal| &refusal.failure);
        if !failure.is_some_and(|failure| rejected.learn(failure, &edited)) {
            return Err(error);
        }
    }
    bail!(
        "{} refuses more than {TRIALS_MAX} options of {}",
        setup.build.name(),
        files.config.main().display()
    )
}

impl Rejections {
    /// Records what has made a start with `files` fail. Returns whether that is new.
    fn learn(&mut self, failure: &StartFailure, files: &ServerFiles) -> bool {
        match (failure, &mut self.modules) {
            (StartFailure::UnknownOption(name), _) => add_new(&mut self.options, [name.clone()]),
            (StartFailure::MissingModule(file), Some(modules)) => add_new(modules, [file.clone()]),
            (StartFailure::OrphanedOptions, Some(_)) if files.config.value("loadmodule").is_none() => {
                let names = files.config.directives().map(|line| line.name);
                add_new(&mut self.options, names.filter(|name| name.contains('.')))
            }
            _ => false,
        }
    }
}

fn add_new<T: PartialEq>(known: &mut Vec<T>, found: impl IntoIterator<Item = T>) -> bool {
    let count = known.len();
    for item in found {
        if !known.contains(&item) {
            known.push(item);
        }
    }
    known.len() > count
}

impl ConfigVerdict {
    /// Returns the names of what was dropped, sorted and without repetitions.
    #[must_use]
    pub fn names(&self) -> Vec<String> {
        let mut names: Vec<_> = self.dropped.iter().map(Dropped::to_string).collect();
        names.sort();
        names.dedup();
        names
    }

    /// Returns a finding for each omission that may widen access. Such a difference stops everything but a rollback.
    #[must_use]
    pub fn findings(&self, release: &Release) -> Vec<Finding> {
        let finding = |dropped: &Dropped| {
            let (release, place) = (release.short(), dropped.place());
            let text = format!("{release} doesn't accept {dropped} in {place}, which may restrict access");
            let finding = Finding::harm(CauseCode::WIDER_ACCESS, text).with_severity(Severity::Difference);
            Finding { setting: dropped.exemption(), ..finding.with_remedy("correct or remove it") }
        };
        self.dropped.iter().filter(|dropped| dropped.widens_access()).map(finding).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::files::ConfigFiles;

    #[test]
    fn only_an_omission_that_admits_more_is_a_finding() {
        let cases = [
            ("valkey-9.0", "user app on >pw ~* &* db=1 +@all", Some("db=1 of user app")),
            ("valkey-9.0", "user app on resetdbs +@all", Some("resetdbs of user app")),
            ("valkey-9.0", "user app on resetdbs alldbs +@all", None),
            ("valkey-9.1", "user app on db=1 +@all", None),
            ("redis-6.2", "enable-debug-command no", Some("enable-debug-command")),
            ("redis-6.2", "enable-debug-command local", Some("enable-debug-command")),
            ("redis-6.2", "enable-debug-command YES", None),
            ("redis-6.2", "user app on %R~* (~a +set) +get", None),
            ("redis-6.2", "shutdown-timeout 5", None),
            ("redis-6.0", "user app on &news +@all", Some("&news of user app")),
            ("redis-6.0", "user app on resetchannels (~a &* +get)", Some("resetchannels of user app")),
            ("redis-6.0", "user app on resetchannels &* +@all", None),
            ("redis-6.0", "acl-pubsub-default allchannels", None),
            ("redis-7.0", "requirepas secret", Some("requirepas")),
            ("redis-7.0", "search-timeout 5", None),
            ("redis-7.0", "loadmodule /ldap.so", Some("the module /ldap.so")),
            ("redis-7.0", "loadmodule /json.so", None),
        ];
        let rejected = Rejections {
            options: vec!["requirepas".into(), "search-timeout".into()],
            modules: Some(vec!["/ldap.so".into(), "/json.so".into()]),
        };
        for (release, line, expected) in cases {
            let file = tempfile::NamedTempFile::new().unwrap();
            std::fs::write(&file, format!("port 1\n{line}\n")).unwrap();
            let mut files =
                ServerFiles { config: ConfigFiles::read(file.path(), "/".as_ref()).unwrap(), acl: None };
            let release: Release = release.parse().unwrap();
            let verdict = config(&mut files, segue_redis::releases::level(&release).unwrap(), &rejected);
            let texts: Vec<_> = verdict.findings(&release).into_iter().map(|finding| finding.text).collect();
            let path = file.path().display();
            let text = |name| {
                format!("{release} doesn't accept {name} in {path}, line 2, which may restrict access")
            };
            assert_eq!(texts, Vec::from_iter(expected.map(text)), "{line}");
        }
    }
}
