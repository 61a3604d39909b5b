//! The registry of protocols that a config can select, each with the probe and driver for its servers.

use std::{
    collections::BTreeMap,
    fmt, fs, io,
    path::{Path, PathBuf},
    sync::Arc,
};

use parking_lot::Mutex;
use segue_config::{Config, upgrade::DriverKind};
use segue_core::{Protocol, Release};
use segue_described::{Described, Diagnostic};
use segue_family_redis::RedisFamily;
use segue_passthrough::Passthrough;
use segue_store::{
    control::Store,
    directory::{DriverOptions, NodeDirectory},
    driver::Probe,
    exec::{ExecDriver, ExecProbe},
    family::{Family, Wording},
    no_driver::NoDriver,
};

pub use crate::legacy::{StoreFamily, driver, family};

/// The protocol descriptions bundled with Segue, by name.
const SHIPPED: [(&str, &str); 3] = [
    ("blockd", include_str!("../translators/described/blockd.ksy")),
    ("moosefs", include_str!("../translators/described/moosefs.ksy")),
    ("zookeeper", include_str!("../translators/described/zookeeper.ksy")),
];
/// File extension that marks a protocol name as the path of a description file.
const DESCRIPTION_SUFFIX: &str = ".ksy";
/// Maximum size of a protocol description file.
const DESCRIPTION_BYTES_MAX: u64 = 4 << 20;

/// File in the state directory that records the running command of `driver = "exec"`.
const EXEC_NOTE: &str = "driver.running";

/// Protocols registered by [`add`] and [`add_described`], keyed by the name used in the config.
static ADDED: Mutex<BTreeMap<&'static str, Arc<dyn Protocol>>> = Mutex::new(BTreeMap::new());

/// Why a protocol description could not be loaded.
#[derive(Debug)]
pub enum DescriptionError {
    Unreadable(PathBuf, io::Error),
    TooLarge(PathBuf),
    /// The name is neither a `.ksy` file nor a bundled description.
    Unknown(String),
    Mistakes(Vec<Diagnostic>),
}

impl fmt::Display for DescriptionError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unreadable(file, error) => {
                write!(f, "segue: cannot read the description {}: {error}", file.display())
            }
            Self::TooLarge(file) => {
                write!(
                    f,
                    "segue: {} is larger than {DESCRIPTION_BYTES_MAX} bytes, so it is no description",
                    file.display()
                )
            }
            Self::Unknown(name) => {
                let names: Vec<_> = SHIPPED.iter().map(|(name, _)| *name).collect();
                write!(
                    f,
                    "segue: there is no description \"{name}\"; expected a file that ends with {DESCRIPTION_SUFFIX}, or one of {}",
                    names.join(", ")
                )
            }
            Self::Mistakes(mistakes) => {
                let mistakes: Vec<String> = mistakes.iter().map(ToString::to_string).collect();
                f.write_str(&mistakes.join("\n\n"))
            }
        }
    }
}

/// Returns whether a protocol is defined by a declarative description rather than implemented in Rust.
#[must_use]
pub fn is_described(protocol: &str) -> bool {
    protocol.ends_with(DESCRIPTION_SUFFIX) || SHIPPED.iter().any(|(name, _)| *name == protocol)
}

/// Loads a protocol description, either a bundled one or a file whose path is relative to `directory`.
///
/// # Errors
/// See [`DescriptionError`].
pub fn description(name: &str, directory: &Path) -> Result<Described, DescriptionError> {
    if let Some((_, text)) = SHIPPED.iter().find(|(known, _)| *known == name) {
        return Described::read(name, text).map_err(DescriptionError::Mistakes);
    }
    if !name.ends_with(DESCRIPTION_SUFFIX) {
        return Err(DescriptionError::Unknown(name.to_owned()));
    }
    let file = directory.join(name);
    let unreadable = |error| DescriptionError::Unreadable(file.clone(), error);
    if fs::metadata(&file).map_err(unreadable)?.len() > DESCRIPTION_BYTES_MAX {
        return Err(DescriptionError::TooLarge(file));
    }
    let text = fs::read_to_string(&file).map_err(unreadable)?;
    Described::read(&file.to_string_lossy(), &text)
        .map(|described| described.named(name))
        .map_err(DescriptionError::Mistakes)
}

/// Loads the description that a config specifies as its protocol, and registers it for the lifetime of the process. Does nothing
/// if the protocol isn't defined by a description.
///
/// # Errors
/// See [`DescriptionError`].
pub fn add_described(protocol: &str, directory: &Path) -> Result<(), DescriptionError> {
    if is_described(protocol) && !is_added(protocol) {
        add(Arc::new(description(protocol, directory)?));
    }
    Ok(())
}

/// Registers a protocol for the lifetime of the process. Its servers are controlled through `driver = "exec"`.
pub fn add(protocol: Arc<dyn Protocol>) {
    ADDED.lock().insert(protocol.name(), protocol);
}

fn is_added(protocol: &str) -> bool {
    ADDED.lock().contains_key(protocol)
}

/// The family for links that are copied unchanged, which may connect servers of any kind. The default `driver = "redis"` works
/// for servers that respond like Redis.
struct PassthroughFamily;

impl Family for PassthroughFamily {
    fn protocol(&self) -> Arc<dyn Protocol> {
        Arc::new(Passthrough)
    }

    fn probe(&self) -> Option<Arc<dyn Probe>> {
        None
    }

    fn connect(&self, options: DriverOptions) -> Arc<dyn Store> {
        RedisFamily.connect(options)
    }

    fn wording(&self) -> Wording {
        RedisFamily.wording()
    }
}

/// The family for a protocol registered at runtime, whose servers can only be controlled by operator-supplied commands.
struct AddedFamily(Arc<dyn Protocol>);

impl Family for AddedFamily {
    fn protocol(&self) -> Arc<dyn Protocol> {
        self.0.clone()
    }

    fn probe(&self) -> Option<Arc<dyn Probe>> {
        None
    }

    fn connect(&self, _: DriverOptions) -> Arc<dyn Store> {
        Arc::new(NoDriver)
    }

    fn wording(&self) -> Wording {
        Wording::default()
    }
}

fn families() -> impl Iterator<Item = Box<dyn Family>> {
    let built_in: [Box<dyn Family>; 2] = [Box::new(RedisFamily), Box::new(PassthroughFamily)];
    let added = ADDED.lock().clone().into_values();
    built_in.into_iter().chain(added.map(|protocol| Box::new(AddedFamily(protocol)) as _))
}

/// Looks up a server family by protocol name.
pub(crate) fn find(protocol: &str) -> Option<Box<dyn Family>> {
    families().find(|family| family.protocol().name() == protocol)
}

/// Returns the driver that an upgrade uses for the local server, or `None` on a witness. See [`DriverOptions`] for `program`.
pub(crate) fn store(
    config: &Config,
    directory: Arc<NodeDirectory>,
    program: Option<PathBuf>,
) -> Option<Arc<dyn Store>> {
    config.node.store.as_ref()?;
    match config.upgrade.as_ref().map(|upgrade| &upgrade.driver) {
        None | Some(DriverKind::BuiltIn) => {
            let options = DriverOptions { directory, state_dir: config.state.dir.clone(), program };
            let driver = find(&config.node.protocol)?.connect(options);
            driver.managers().set_login(config.node.sentinel_login.as_ref());
            Some(driver)
        }
        Some(DriverKind::Exec(commands)) => {
            // A process that names no program is not the sidecar, whose commands it must not end.
            let note = program.map(|_| config.state.dir.join(EXEC_NOTE));
            Some(Arc::new(ExecDriver::new(directory, commands.clone(), note)))
        }
    }
}

/// Returns the probe that queries servers for their release. This is the family's own probe, except that a described or added
/// protocol with `driver = "exec"` uses the operator's command.
#[must_use]
pub fn probe(config: &Config, of_family: Option<Arc<dyn Probe>>) -> Option<Arc<dyn Probe>> {
    match config.upgrade.as_ref().map(|upgrade| &upgrade.driver) {
        Some(DriverKind::Exec(commands))
            if is_described(&config.node.protocol) || is_added(&config.node.protocol) =>
        {
            Some(Arc::new(ExecProbe(commands.clone())))
        }
        _ => of_family,
    }
}

/// Returns every protocol that a config can select.
pub fn protocols() -> Vec<Arc<dyn Protocol>> {
    families().map(|family| family.protocol()).collect()
}

/// Returns the protocol with this name.
pub fn protocol(name: &str) -> Option<Arc<dyn Protocol>> {
    find(name).map(|family| family.protocol())
}

/// Number of known releases to suggest in place of an unknown one.
const SUGGESTIONS_MAX: usize = 3;

/// Returns an error message if an upgrade's target release is missing from the protocol's release table. Patch numbers are
/// ignored, and a protocol without a table accepts any release. A description lists only the releases that changed the protocol,
/// so it also accepts later releases with the same major version.
pub fn unknown_release(protocol: &dyn Protocol, release: &Release) -> Option<String> {
    let is_later = || protocol.stand_in(release).is_some_and(|known| known.major() == release.major());
    if protocol.releases().is_empty()
        || protocol.releases().contains(&release.short())
        || is_described(protocol.name()) && is_later()
    {
        return None;
    }
    let nearest = nearest_releases(protocol, &release.to_string());
    Some(format!("this Segue does not know {release}; the nearest releases that it knows are {nearest}"))
}

/// Lists the known releases whose names are closest to `name`. Ties are broken by the nearest version number.
pub fn nearest_releases(protocol: &dyn Protocol, name: &str) -> String {
    let wanted: Option<Release> = name.parse().ok();
    let distance = |known: &Release| {
        let numbers = wanted
            .as_ref()
            .map(|wanted| (wanted.major().abs_diff(known.major()), wanted.minor().abs_diff(known.minor())));
        let known = known.to_string();
        let lacks_only_server = known.ends_with(&format!("-{name}"));
        (!lacks_only_server, strsim::levenshtein(name, &known), numbers)
    };
    let mut nearest: Vec<&Release> = protocol.releases().iter().collect();
    nearest.sort_by_key(|known| distance(known));
    nearest.iter().take(SUGGESTIONS_MAX).map(ToString::to_string).collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
mod tests {
    use segue_config::{LinkTarget, ReleaseSetting};

    use segue_redis::Redis;

    use super::*;

    #[test]
    fn a_bare_version_suggests_the_releases_that_have_it() {
        assert!(nearest_releases(&Redis, "8.1").starts_with("valkey-8.1, "));
    }

    #[test]
    fn the_config_on_the_page_of_described_protocols_loads() {
        let page = include_str!("../docs/described.md");
        let example = |kind: &str| {
            let (_, example) = page.split_once(&format!("```{kind}\n")).unwrap();
            example.split("```").next().unwrap()
        };
        let directory = tempfile::tempdir().unwrap();
        fs::write(directory.path().join("blocks.ksy"), example("yaml")).unwrap();
        let described =
            description("blocks.ksy", directory.path()).map_err(|error| error.to_string()).unwrap();
        let known = [(&described as &dyn Protocol).into()];
        let config = Config::parse(&directory.path().join("segue.toml"), example("toml"), &known).unwrap();
        assert_eq!(config.links[0].to, LinkTarget::Store);
        assert_eq!(config.node.release, ReleaseSetting::Fixed(described.releases()[0].clone()));
    }

    #[test]
    fn an_unknown_release_is_refused_with_the_nearest_known_ones() {
        let unknown = |name: &str| unknown_release(&Redis, &name.parse().unwrap());
        assert_eq!(unknown("redis-8.0"), None);
        assert_eq!(unknown("redis-8.0.77"), None);
        assert_eq!(unknown_release(&Passthrough, &"other-1.0".parse().unwrap()), None);
        let refused = unknown("redis-8.99").unwrap();
        let newest = Redis.stand_in(&"redis-8.99".parse().unwrap()).unwrap();
        let expected = format!(
            "this Segue does not know redis-8.99; the nearest releases that it knows are {newest}, redis-8."
        );
        assert!(refused.starts_with(&expected), "{refused}");
        let moosefs = description("moosefs", Path::new("")).unwrap();
        let unknown_moosefs = |name: &str| unknown_release(&moosefs, &name.parse().unwrap()).is_some();
        assert!(!unknown_moosefs("moosefs-4.59") && unknown_moosefs("moosefs-5.0"));
        assert!(unknown("valky-8.1").unwrap().contains(" are valkey-8.1, "));
        assert!(nearest_releases(&Redis, "redis-80").starts_with("redis-8.0, "));
    }
}
