//! The data and config that stay behind when a distribution replaces one product with another, such as Redis with Valkey. They are
//! copied, and never changed.

use std::{
    fs,
    os::unix::ffi::OsStrExt,
    path::{Path, PathBuf},
};

use anyhow::{Context, Result};
use segue_family_redis::{
    files::{ConfigFiles, decide::describe_age, judge::written_at, path_of},
    node::{Build, PRODUCTS, ServerFiles, migrate, renamed},
};
use segue_hosts::account::Account;
use segue_ops::Progress;

use crate::{
    config::DesiredConfig,
    data_set::DataSet,
    owner_of,
    report::{Kind, Repair, Report},
    subject::{Subject, servers_in},
    workspace::{self, Workspace},
};

/// What package managers append to the name of an edited config when they remove its package.
const SAVED_SUFFIXES: [&str; 3] = ["", ".rpmsave", ".pacsave"];

pub(crate) struct LeftBehind {
    product: &'static str,
    dir: PathBuf,
    owner: Account,
    data: DataSet,
    /// The config, and an account that can read it.
    config: Option<(ServerFiles, Account)>,
}

impl LeftBehind {
    /// Finds the data of another product that is no longer installed.
    pub fn find(subject: &Subject) -> Result<Option<Self>> {
        if subject.unit().is_none() || subject.command.config.is_none() {
            return Ok(None);
        }
        for product in PRODUCTS.into_iter().filter(|product| *product != subject.build.product) {
            let program = renamed(&subject.build.program.to_string_lossy(), product);
            // A package for compatibility may have linked that name to the new product.
            if Build::identify(program.as_ref(), None, &subject.account)
                .is_ok_and(|build| build.product == product)
            {
                continue;
            }
            if let Some(left) = Self::of(product, subject)? {
                return Ok(Some(left));
            }
        }
        Ok(None)
    }

    fn of(product: &'static str, subject: &Subject) -> Result<Option<Self>> {
        let usual_dir = Path::new("/var/lib").join(product);
        let config = read_config(product, subject.files.config.main(), &usual_dir)?;
        let dir = config.as_ref().map_or(usual_dir, |(files, _)| files.config.dir.clone());
        let Some(owner) = owner_of(&dir) else { return Ok(None) };
        let data = match &config {
            Some((files, _)) => DataSet::of(&subject.settings_with(&files.config)),
            None => subject.data_set(),
        };
        let has_data = owner.run(|| Ok(subject.judge(&dir, data.files.clone())?.own_files().has_data()))?;
        let is_abandoned = dir.canonicalize()? != subject.dir && servers_in(&dir).next().is_none();
        Ok((has_data && is_abandoned).then_some(Self { product, dir, owner, data, config }))
    }

    pub fn not_brought_over(&self) -> String {
        let written_at =
            self.data.existing(&self.dir).iter().filter_map(|name| written_at(&self.dir.join(name))).max();
        let age = written_at.and_then(|time| time.elapsed().ok()).unwrap_or_default();
        format!(
            "{} still has data of {}, last written {} ago. Segue brings it over only while this server is empty",
            self.dir.display(),
            self.product,
            describe_age(age)
        )
    }

    /// Copies the data files to where the new product's user can read them, and returns that directory.
    pub fn copy_data(
        &self,
        subject: &Subject,
        workspace: &Workspace<'_>,
        progress: &Progress,
    ) -> Result<PathBuf> {
        let copies = subject.account.run(|| workspace.empty(workspace::Room::LeftBehind))?;
        for name in self.data.existing(&self.dir) {
            let path = self.dir.join(&name);
            let original = self.owner.run(|| Ok(fs::File::open(&path)?));
            let original = original.with_context(|| format!("cannot read {}", path.display()))?;
            subject.account.run(|| workspace::copy_file(original, &copies.join(&name), None, progress))?;
        }
        Ok(copies)
    }

    /// Returns the old config with the new product's paths, and reports the move.
    pub fn config_for(&self, subject: &Subject, report: &mut Report) -> Result<DesiredConfig> {
        let to = &subject.build.product;
        let mut change = format!("copy the data to {}", subject.dir.display());
        let mut wanted = DesiredConfig::own(subject);
        if let Some((old, reader)) = &self.config {
            let main = subject.files.config.main();
            change += &format!(
                ", and {} to {} with the paths of {to}",
                old.config.main().display(),
                main.display()
            );
            wanted = self.relocate(old, reader, subject)?;
            report.warnings.extend(socket_warning(&old.config, &wanted.files.config, to));
        }
        if let Some(unit) = subject.unit()
            && unit.property("UnitFileState")? == "disabled"
        {
            report.warnings.push(format!("{0} doesn't start at boot: run systemctl enable {0}", unit.0));
        }
        report.repairs.push(Repair {
            kind: Kind::BringOver { from: self.dir.clone() },
            cause: format!(
                "{to} has replaced {}, whose data is still in {}",
                self.product,
                self.dir.display()
            ),
            change,
        });
        Ok(wanted)
    }

    fn relocate(&self, old: &ServerFiles, reader: &Account, subject: &Subject) -> Result<DesiredConfig> {
        let place = |path: &Path| migrate::moved(path, self.product, &subject.build.product);
        let mut files = old.clone();
        let named = migrate::relocate(&mut files.config, place);
        files.config.set("dir", &[subject.dir.as_os_str().as_bytes().to_vec()]);
        files.config.dir.clone_from(&subject.dir);
        let destination = |path: &Path| match path {
            _ if path == old.config.main() => subject.files.config.main().to_owned(),
            // An ACL file may be in the data directory.
            _ => path.strip_prefix(&self.dir).map_or_else(|_| place(path), |name| subject.dir.join(name)),
        };
        let mut companions = Vec::new();
        for file in migrate::companions(&named, place) {
            let content =
                reader.run(|| fs::read(file).with_context(|| format!("cannot read {}", file.display())))?;
            companions.push((place(file), content));
        }
        let mut destinations = Vec::new();
        for set in files.each() {
            destinations.extend(set.contents().map(|(path, ..)| (path.to_owned(), destination(path))));
        }
        Ok(DesiredConfig { files, destinations: destinations.into_iter().collect(), companions })
    }
}

/// Reads the config that `product` has in the place where the new product has `new`.
fn read_config(product: &str, new: &Path, cwd: &Path) -> Result<Option<(ServerFiles, Account)>> {
    let usual = [renamed(&new.to_string_lossy(), product), format!("/etc/{product}.conf")];
    let mut candidates =
        usual.iter().flat_map(|path| SAVED_SUFFIXES.map(|suffix| PathBuf::from(format!("{path}{suffix}"))));
    let is_new = |path: &Path| path.canonicalize().ok() == new.canonicalize().ok();
    let Some(main) = candidates.find(|path| path.is_file() && !is_new(path)) else { return Ok(None) };
    let reader = main.parent().and_then(owner_of).context("the config has no directory")?;
    let files = reader.run(|| ServerFiles::with_acl(ConfigFiles::read(&main, cwd)?, None))?;
    Ok(Some((files, reader)))
}

fn socket_warning(old: &ConfigFiles, new: &ConfigFiles, to: &str) -> Option<String> {
    let [old, new] = [old.value("unixsocket")?, new.value("unixsocket")?];
    (old != new).then(|| {
        format!(
            "the socket moves from {} to {}, and belongs to the group {to}: point its clients there",
            path_of(&old).display(),
            path_of(&new).display()
        )
    })
}
