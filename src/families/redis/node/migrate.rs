//! Migrates a server between the packages of two products, which use different units, users and paths: `redis-server.service`,
//! `redis` and `/etc/redis/redis.conf` become `valkey-server.service`, `valkey` and `/etc/valkey/valkey.conf`. A rollback is the
//! same migration in reverse.

use std::{
    fs,
    os::unix::{
        ffi::OsStrExt,
        fs::{MetadataExt, lchown},
    },
    path::{Path, PathBuf},
};

use anyhow::{Context, Result};
use segue_hosts::{
    account::Account,
    helper::Reporter,
    systemd::{Crossing, Unit},
};

use super::{
    builds::{Build, PRODUCTS, renamed},
    left_files::LeftFiles,
    record::Record,
    server::{Running, Server},
    unit_options::Variables,
};
use crate::files::{ConfigFiles, DataFiles, Edit, Word, path_of};

/// The directories under which each product's package creates its own subdirectory.
const PARENTS: [&str; 5] = ["/etc", "/var/lib", "/var/log", "/run", "/var/run"];

/// Returns the server's current systemd unit if switching to `build` requires migrating to another product's unit.
fn unit_to_leave<'a>(server: &'a Server, build: &Build) -> Option<&'a Unit> {
    let changes_product = build.packages.is_some() && build.product != server.product && !server.keeps_place;
    // After an earlier upgrade that kept its place, the unit is already that of another product.
    server
        .service
        .unit
        .as_ref()
        .filter(|unit| changes_product && unit.0.contains(&server.product) && unit.is_packaged())
}

/// Maps a path from the layout of product `from` to that of product `to`. A data directory on a separate volume keeps its path.
#[must_use]
pub fn moved(path: &Path, from: &str, to: &str) -> PathBuf {
    let is_volume = |own: &Path| {
        let parent = own.parent().and_then(|parent| fs::metadata(parent).ok());
        let differs =
            |(own, parent): (fs::Metadata, fs::Metadata)| own.is_symlink() || own.dev() != parent.dev();
        own.starts_with("/var/lib") && fs::symlink_metadata(own).ok().zip(parent).is_some_and(differs)
    };
    let mut own = PARENTS.iter().map(|parent| Path::new(parent).join(from)).chain(["/run/sentinel".into()]);
    if own.any(|own| path.starts_with(&own) && !is_volume(&own)) {
        path.to_string_lossy().replace(from, to).into()
    } else {
        path.to_owned()
    }
}

/// Reports how migrating to `build` will affect the server's unit, user and paths, so that the operator can adapt.
pub(super) fn announce(Running { server, given, .. }: &Running, build: &Build, reporter: &Reporter) {
    let from = &server.product;
    let to = &build.product;
    if let Some(Unit(unit)) = server.service.unit.as_ref().filter(|_| server.keeps_place && from != to) {
        let reason = if given.variables == Variables::Values {
            "the host has other servers"
        } else {
            "variables may give the server options or paths that wouldn't move with it"
        };
        reporter.note(format!(
            "{reason}, so {unit} keeps its name, user and paths, and starts the binary of {to}; keep the \
             packages of {from} for that unit"
        ));
    }
    let Some(Unit(unit)) = unit_to_leave(server, build) else { return };
    reporter.note(format!(
        "{unit} is replaced by {}, with the user {to} and {}; paths in /var/lib/{from}, /var/log/{from} and /run/{from} move likewise, \
         so adapt your backups; the old unit's name and any Unix socket keep working",
        renamed(unit, to),
        moved(&server.config, from, to).display()
    ));
}

/// Returns the systemd units to mask while installing another product's packages, so that they don't start.
pub(super) fn units_to_hold(server: &Server, build: &Build) -> Result<Vec<Unit>> {
    let Some(packages) = build.packages.as_ref().filter(|_| build.product != server.product) else {
        return Ok(Vec::new());
    };
    let mut idle = Vec::new();
    if !packages.are_installed()? {
        packages.fetch()?;
        for unit in packages.units() {
            idle.extend(unit.is_idle()?.then_some(unit));
        }
    }
    Ok(idle)
}

/// Unmasks and disables the systemd units that were masked during a package installation. The package has enabled them, so they
/// would otherwise start with the stock config at the next boot.
pub(super) fn release_units(held: &[Unit]) -> Result<()> {
    for unit in held {
        unit.control(&["unmask"])?;
        if unit.property("LoadState")? != "not-found" {
            unit.control(&["disable"])?;
        }
    }
    Ok(())
}

/// Returns the unit to which `build` moves the server, if any.
pub(super) fn destination(server: &Server, build: &Build) -> Option<Unit> {
    unit_to_leave(server, build).map(|unit| Unit(renamed(&unit.0, &build.product)))
}

/// Describes the move of a server to the unit `destination` of the product `to`.
pub(super) fn crossing(server: &Server, destination: &Unit, to: &str) -> Result<Crossing> {
    let origin = server.service.unit.as_ref().context("the server has no unit")?;
    let socket = server.socket.clone().map(|socket| {
        let path = moved(&socket.path, &server.product, to);
        (socket, path)
    });
    Crossing::new(origin, destination, socket)
}

/// Sets up the unit `destination` of the product `to` like the server's present one. The server may still be running.
pub(super) fn open(server: &Server, crossing: &Crossing, destination: &Unit, to: &str) -> Result<()> {
    let origin = server.service.unit.as_ref().context("the server has no unit")?;
    copy_drop_ins(origin, &server.product, to)?;
    crossing.open(origin)?;
    if moved(&server.dir, &server.product, to) == server.dir && server.dir != Path::new("/") {
        destination.allow_writes(&server.dir)?;
    }
    Ok(())
}

fn copy_drop_ins(old_unit: &Unit, from: &str, to: &str) -> Result<()> {
    let place = |path: &Path| moved(path, from, to);
    for file in old_unit.drop_ins() {
        let word = |word: &str| match word.find('/') {
            Some(at) if word[at..].starts_with("/usr/bin/") => word.replace(from, to),
            Some(at) => format!("{}{}", &word[..at], place(Path::new(&word[at..])).display()),
            None if word.starts_with("User=") || word.starts_with("Group=") => word.replace(from, to),
            None => word.to_owned(),
        };
        // Files with variables are not copied.
        let line = |line: &str| {
            if line.starts_with("EnvironmentFile") {
                line.to_owned()
            } else {
                line.split(' ').map(word).collect::<Vec<_>>().join(" ")
            }
        };
        let text: String = fs::read_to_string(&file)?.lines().map(|own| line(own) + "\n").collect();
        let copy = PathBuf::from(renamed(&file.to_string_lossy(), to));
        copy.parent().map(fs::create_dir_all).transpose()?;
        fs::write(&copy, text)?;
        fs::set_permissions(&copy, fs::metadata(&file)?.permissions())?;
    }
    Ok(())
}

/// Replaces each path in a config with its new `place`, and returns the absolute paths that it had.
pub fn relocate(config: &mut ConfigFiles, place: impl Fn(&Path) -> PathBuf) -> Vec<PathBuf> {
    let mut named = Vec::new();
    config.edit(|line| {
        let mut placed = |word: &Word| {
            named.extend(word.starts_with(b"/").then(|| path_of(word).to_owned()));
            place(path_of(word)).as_os_str().as_bytes().to_vec()
        };
        let is_secret = ["masterauth", "requirepass", "user"].contains(&&*line.name);
        let words: Vec<Word> =
            line.words.iter().map(|word| if is_secret { word.clone() } else { placed(word) }).collect();
        if words == line.words { Edit::Keep } else { Edit::Replace(words) }
    });
    named
}

/// Returns the `named` files that move along with the config, such as certificates and keys.
pub fn companions(named: &[PathBuf], place: impl Fn(&Path) -> PathBuf) -> impl Iterator<Item = &PathBuf> {
    named.iter().filter(move |file| file.starts_with("/etc") && file.is_file() && place(file) != **file)
}

/// Copies a stopped server's config files to the paths of the product of `build`, and returns its description under `unit`.
pub(super) fn copy_config(
    server: &Server,
    unit: Unit,
    build: &Build,
    left: &mut LeftFiles,
    reporter: &Reporter,
) -> Result<Server> {
    let to = &*build.product;
    let old = &server.service.account;
    let place = |path: &Path| moved(path, &server.product, to);
    let new = unit.account()?;

    let mut files = server.read()?;
    let named = relocate(&mut files.config, place);
    let mut contents = companions(&named, place)
        .map(|file| Ok((file.clone(), old.run(|| Ok(fs::read(file)?))?)))
        .collect::<Result<Vec<_>>>()?;
    contents.extend(files.each().flat_map(|set| {
        set.contents().map(|(file, content, _)| (file.to_owned(), content)).collect::<Vec<_>>()
    }));
    for (file, content) in contents {
        let copy = place(&file);
        if copy == file {
            old.replace(&file, &content, false)?;
            continue;
        }
        copy.parent().map(|dir| create_dir(dir, to, &new)).transpose()?;
        // A directory of includes might be read as a whole.
        let directory = Path::new("/etc").join(to);
        if let Some(kept) = left.keep_edited((&copy, &content), &directory, build.packages.as_ref(), &new)? {
            reporter.warn(format!(
                "{} has edits that the server wasn't using; it is replaced by {}, and kept as {}",
                copy.display(),
                file.display(),
                kept.display()
            ));
        }
        new.replace(&copy, &content, false)?;
        left.add(&file, &old.run(|| Ok(fs::read(&file)?))?);
    }
    let mut moved = server.clone();
    (moved.service.unit, moved.service.account, moved.product) = (Some(unit), new, to.to_owned());
    (moved.config, moved.cwd, moved.dir) = (place(&server.config), place(&server.cwd), place(&server.dir));
    moved.socket = None;
    moved.log = server.log.as_deref().map(place);
    moved.named =
        named.into_iter().chain([server.config.clone()]).filter(|file| place(file) == *file).collect();
    Ok(moved)
}

/// Moves a server's data files to another product's paths, and changes the owner of files that stay in place. `left` describes the
/// server before the migration, and `server` after it. Neither unit can start while the files are moving.
pub(super) fn take_over(left: &Server, server: &Server, data: Option<&DataFiles>) -> Result<()> {
    let old = &left.service.account;
    let new = &server.service.account;
    let (Some(old_unit), Some(unit)) = (&left.service.unit, &server.service.unit) else { return Ok(()) };
    old_unit.hold()?;
    // A boot may have started it again.
    old_unit.control(&["stop"])?;
    // These come first, because the new user may be unable to enter them.
    let is_in_place = left.dir == server.dir && data.is_some();
    let stayed = server.named.iter().map(PathBuf::as_path).chain(is_in_place.then_some(&*server.dir));
    stayed.flat_map(Path::ancestors).try_for_each(|path| give(path, old, new))?;
    for dir in [Some(&*server.dir), server.log.as_deref().and_then(Path::parent)].into_iter().flatten() {
        create_dir(dir, &server.product, new)?;
    }
    for name in data.map(|data| data.all(&left.dir)).unwrap_or_default() {
        let from = left.dir.join(&name);
        let to = moved(&server.dir.join(&name), &left.product, &server.product);
        let to = if name.is_absolute() { to } else { server.dir.join(&name) };
        // Root moves only what the old user could have moved.
        if fs::symlink_metadata(&from)?.uid() == old.uid {
            to.parent().map(|dir| create_dir(dir, &server.product, new)).transpose()?;
            fs::rename(&from, &to)
                .with_context(|| format!("cannot move {} to {}", from.display(), to.display()))?;
            to.ancestors()
                .take_while(|ancestor| *ancestor != server.dir)
                .try_for_each(|path| give(path, old, new))?;
        }
    }
    unit.release()
}

/// Keeps other products' packages away from the data of a server that runs `build`, if that has stayed in their directory. The
/// product's own packages get their directory back.
pub(super) fn guard_data(record: &Record, build: &Build, reporter: &Reporter) -> Result<()> {
    let Some(packages) = &build.packages else { return Ok(()) };
    let server = record.server()?;
    for product in PRODUCTS {
        let directory = packages.data_directory(product);
        if !directory.contains(&server.dir) {
            continue;
        }
        if product != build.product {
            directory.guard()?;
            reporter.note(format!(
                "the data stays in {}, so {} keeps the packages of {product} from changing its owner or deleting it",
                directory.path.display(),
                directory.guard_file().display()
            ));
        } else if record.neighbours.is_empty() {
            // Otherwise, another server of the host may still need the guard.
            directory.release()?;
        }
    }
    Ok(())
}

/// Creates a directory owned by the product's user, if it doesn't exist yet.
///
/// # Errors
/// Fails if that user can't create it.
pub fn create_dir(dir: &Path, product: &str, account: &Account) -> Result<()> {
    // Some packages leave the product's directory in /etc to root.
    if dir == Path::new("/etc").join(product) {
        lchown(dir, Some(account.uid), None)?;
    }
    account.run(|| fs::create_dir_all(dir).with_context(|| format!("cannot create {}", dir.display())))
}

/// Changes a file's owner and group from the `old` account to the `new` one, wherever they currently match `old`.
fn give(path: &Path, old: &Account, new: &Account) -> Result<()> {
    let Ok(file) = fs::symlink_metadata(path) else { return Ok(()) };
    let uid = (file.uid() == old.uid).then_some(new.uid);
    let gid = (file.gid() == old.gid).then_some(new.gid);
    if old.uid == 0 || (uid, gid) == (None, None) {
        return Ok(());
    }
    lchown(path, uid, gid).with_context(|| format!("cannot change the owner of {}", path.display()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_paths_of_the_package_move() {
        let place = |path: &str| moved(Path::new(path), "redis", "valkey");
        assert_eq!(place("/etc/redis/redis-cache.conf"), Path::new("/etc/valkey/valkey-cache.conf"));
        assert_eq!(place("/run/redis/redis-server.sock"), Path::new("/run/valkey/valkey-server.sock"));
        for path in ["/data/redis", "/etc/redis-tls/redis.key", "redis.log"] {
            assert_eq!(place(path), Path::new(path));
        }
    }
}
