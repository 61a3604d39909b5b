//! Finds the unit, the container or the directory that the operator means.

use std::{io, path::Path};

use anyhow::{Context, Result, anyhow, bail};
use segue_container::prepare::stand_in::is_server;
use segue_family_redis::node::PRODUCTS;
use segue_hosts::systemd::{Loaded, Unit, services};

use crate::{
    Selection,
    docker::{self, Container},
    left_behind::LeftBehind,
    service::{has_failed, has_property, indented},
    subject::{HOW_TO_SPECIFY, Subject},
};

pub(crate) const NO_SENTINELS: &str =
    "Segue doesn't repair Sentinels: correct what the error says, and start it again";

pub(crate) enum Target {
    Local(Box<Subject>),
    Container(Box<Container>),
}

/// How likely it is that the operator means a unit, in ascending order.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Need {
    Disabled,
    Running,
    Stopped,
    /// Another product has left data behind for it.
    Successor,
    Failed,
}

pub(crate) fn find(selection: &Selection) -> Result<Target> {
    let Some(target) = &selection.target else { return on_this_host() };
    let name = target.to_string_lossy();
    let (sentinels, units): (Vec<_>, Vec<_>) = server_units(&name).into_iter().partition(is_sentinel);
    // A directory in the working directory may have the name of a unit or of a service.
    let is_named = |loaded: &&Loaded| [&*name, &format!("{name}.service")].contains(&&*loaded.unit.0);
    if let Some(loaded) = units.iter().find(is_named) {
        return Subject::of_unit(&loaded.unit).map(Target::local);
    } else if let Some(Loaded { unit, .. }) = sentinels.iter().find(is_named) {
        bail!(
            diagnose_sentinel(unit)
                .unwrap_or_else(|| format!("{} is a Sentinel, and has not failed", unit.0))
        );
    }
    let has_command = selection.program.is_some() || !selection.command.is_empty();
    let containers = if has_command || name.contains('/') { Ok(Vec::new()) } else { docker::containers() };
    if let Some(container) = docker::named(containers.as_deref().unwrap_or_default(), &name)? {
        return Ok(Target::Container(Box::new(container.clone())));
    }
    let path = target.canonicalize().map_err(|error| match error.kind() {
        io::ErrorKind::PermissionDenied => anyhow!("cannot open {name}: {error}; run the rescue with sudo"),
        _ if name.contains('/') => anyhow!("cannot open {name}: {error}"),
        _ => anyhow!(
            "{name} is not a file, a container, a Compose service, or a unit that starts Redis or Valkey directly{}. {HOW_TO_SPECIFY}",
            docker_failure(&containers)
        ),
    })?;
    let is_target = |subject: &Subject| {
        subject.dir == path || subject.files.config.main().canonicalize().is_ok_and(|main| main == path)
    };
    let subjects = units.iter().filter_map(|loaded| Subject::of_unit(&loaded.unit).ok());
    let of_units: Vec<_> = subjects.filter(is_target).collect();
    if of_units.is_empty() || has_command {
        let mut subject = Subject::at(&path, selection)?;
        subject.bypassed_units = of_units.iter().filter_map(Subject::unit).cloned().collect();
        return Ok(Target::local(subject));
    }
    most_needy(of_units).map(Target::local)
}

/// Prefers a unit that is down, then a container that has failed, and then any other server.
fn on_this_host() -> Result<Target> {
    let subjects = unit_subjects()?;
    if subjects.iter().flatten().any(|subject| need(subject) > Need::Running) {
        return most_needy(subjects.into_iter().flatten().collect()).map(Target::local);
    }
    let containers = docker::containers();
    let has_units = subjects.iter().any(Result::is_ok);
    if let Some(container) = docker::most_needy(containers.as_deref().unwrap_or_default(), has_units)? {
        return Ok(Target::Container(Box::new(container.clone())));
    } else if has_units {
        return most_needy(subjects.into_iter().flatten().collect()).map(Target::local);
    } else if let Some(error) = subjects.into_iter().find_map(Result::err) {
        return Err(error);
    } else if let Some(diagnosis) = failed_sentinels().into_iter().next() {
        bail!(diagnosis);
    }
    bail!(
        "no systemd unit or container runs Redis or Valkey here{}: specify the server's data directory or config file, as in \
         segue rescue /data",
        docker_failure(&containers)
    )
}

/// Reads the unit of each data server. Only one that has failed must be readable, unless its package was removed.
fn unit_subjects() -> Result<Vec<Result<Subject>>> {
    let read = |loaded: &Loaded| match Subject::of_unit(&loaded.unit) {
        Err(error) if has_failed(&loaded.unit) && Path::new(&loaded.words[0]).exists() => Err(error),
        subject => Ok(subject),
    };
    server_units("").iter().filter(|loaded| !is_sentinel(loaded)).map(read).collect()
}

fn docker_failure(containers: &Result<Vec<Container>>) -> String {
    containers.as_ref().err().map(|error| format!(" ({error:#})")).unwrap_or_default()
}

impl Target {
    fn local(subject: Subject) -> Self {
        Self::Local(Box::new(subject))
    }
}

fn most_needy(subjects: Vec<Subject>) -> Result<Subject> {
    let mut subjects: Vec<_> = subjects.into_iter().map(|subject| (need(&subject), subject)).collect();
    let greatest = subjects.iter().map(|(need, _)| *need).max();
    subjects.retain(|(need, _)| Some(*need) == greatest);
    if subjects.len() > 1 && greatest != Some(Need::Running) {
        let names: Vec<_> = subjects.iter().map(|(_, subject)| subject.name()).collect();
        bail!("several servers are down: specify one of {}", names.join(", "));
    }
    Ok(subjects.into_iter().next().context("there is no server")?.1)
}

fn need(subject: &Subject) -> Need {
    let is = |name, value| subject.unit().is_some_and(|unit| has_property(unit, name, value));
    if subject.unit().is_some_and(has_failed) {
        Need::Failed
    } else if LeftBehind::find(subject).is_ok_and(|left| left.is_some()) {
        Need::Successor
    } else if is("ActiveState", "active") {
        Need::Running
    } else if is("UnitFileState", "enabled") {
        Need::Stopped
    } else {
        Need::Disabled
    }
}

/// Describes each Sentinel unit whose last start has failed.
pub(crate) fn failed_sentinels() -> Vec<String> {
    let units = server_units("").into_iter().filter(is_sentinel);
    units.filter_map(|loaded| diagnose_sentinel(&loaded.unit)).collect()
}

fn diagnose_sentinel(unit: &Unit) -> Option<String> {
    has_failed(unit).then(|| {
        let log = indented(unit.journal().split(" | "));
        format!("the last start of the Sentinel {} has failed:{log}\n{NO_SENTINELS}", unit.0)
    })
}

/// Returns whether a word of a command line makes it that of a Sentinel.
pub(crate) fn selects_sentinel(word: &str) -> bool {
    word == "--sentinel"
        || PRODUCTS.iter().any(|product| Path::new(word).ends_with(format!("{product}-sentinel")))
}

fn is_sentinel(loaded: &Loaded) -> bool {
    loaded.words.first().is_some_and(|program| selects_sentinel(program))
        || loaded.words.iter().any(|word| word == "--sentinel")
}

/// Lists the units that start a data server or a Sentinel. The packages' units and the one called `also` are included even if
/// systemd has unloaded them.
fn server_units(also: &str) -> Vec<Loaded> {
    let of_product = |product: &&str| ["-server", "-sentinel", ""].map(|suffix| format!("{product}{suffix}"));
    let mut names: Vec<_> = PRODUCTS.iter().flat_map(of_product).collect();
    if !also.is_empty()
        && also.chars().all(|letter| letter.is_ascii_alphanumeric() || "-_@.:".contains(letter))
    {
        names.push(also.trim_end_matches(".service").to_owned());
    }
    let known: Vec<_> = names.iter().map(|name| Unit(format!("{name}.service"))).collect();
    let mut units = services(&known).or_else(|_| services(&[])).unwrap_or_default();
    // The binary may follow a wrapper, such as `numactl` or `sh -c`.
    let is_binary = |(at, word): (usize, &String)| {
        let is_program = is_server(word.as_ref()) || at == 0 && selects_sentinel(word);
        is_program && (at == 0 || word.starts_with('/')) && !word.starts_with("/etc/")
    };
    units.retain(|loaded| loaded.words.iter().enumerate().any(is_binary));
    units.sort_by(|one, other| one.unit.0.cmp(&other.unit.0));
    units.dedup_by(|one, other| one.unit == other.unit);
    units
}
