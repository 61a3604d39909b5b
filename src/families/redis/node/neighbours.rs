//! Finds the other servers on this host. An upgrade must leave each of them able to restart with its current build.

use std::{
    fmt, fs,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
};

use anyhow::Result;
use segue_hosts::{
    process::Process,
    service::Service,
    systemd::{self, Loaded, Unit},
};

use super::{
    builds::PRODUCTS,
    server::{Server, is_sentinel},
};

pub struct Neighbour {
    pub unit: Option<Unit>,
    /// The server's port, or `None` if it isn't running.
    pub port: Option<u16>,
    /// The binary that the server would run if it were restarted.
    pub program: PathBuf,
}

impl fmt::Display for Neighbour {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (&self.unit, self.port) {
            (Some(Unit(unit)), Some(port)) => write!(f, "{unit} on port {port}"),
            (Some(Unit(unit)), None) => f.write_str(unit),
            (None, port) => write!(f, "the server on port {}", port.unwrap_or_default()),
        }
    }
}

impl Neighbour {
    /// Returns whether this server's binary is the same file as `program`, following links.
    pub fn starts(&self, program: &Path) -> bool {
        file_id(program).is_some_and(|file| file_id(&self.program) == Some(file))
    }
}

fn file_id(file: &Path) -> Option<(u64, u64)> {
    fs::metadata(file).ok().map(|file| (file.dev(), file.ino()))
}

/// Returns whether a file name looks like a Redis, Valkey or Redict server binary. `-check-rdb` counts too, because Debian's
/// server binaries are symlinks to `redis-check-rdb`.
pub fn is_of_product(program: &Path) -> bool {
    let name = program.file_name().unwrap_or_default().to_string_lossy();
    PRODUCTS.iter().any(|product| name.starts_with(&format!("{product}-")))
        && ["-server", "-check-rdb", "-sentinel"].iter().any(|end| name.ends_with(end))
}

/// Lists the servers on this host other than `own`. Systemd units are checked as well as processes, because a server may be in
/// the middle of a restart. The units in `known` are included even if they are now stopped and disabled.
pub fn find(own: Option<&Server>, known: &[Unit]) -> Result<Vec<Neighbour>> {
    let own_unit = own.and_then(|own| own.service.unit.as_ref());
    let mut found: Vec<Neighbour> = Vec::new();
    for Loaded { unit, words, is_in_use } in systemd::services(known)? {
        let program = PathBuf::from(words.first().map_or("", String::as_str));
        let is_sentinel =
            program.to_string_lossy().ends_with("-sentinel") || words.iter().any(|word| word == "--sentinel");
        let is_listed =
            Some(&unit) == own_unit || found.iter().any(|other| other.unit.as_ref() == Some(&unit));
        if is_of_product(&program) && !is_sentinel && !is_listed && (is_in_use || known.contains(&unit)) {
            found.push(Neighbour { unit: Some(unit), port: None, program });
        }
    }
    for process in Process::all() {
        let Some(program) = process.binary().filter(|program| is_of_product(program)) else { continue };
        let ports: Vec<_> = process.addresses().iter().map(|address| address.port()).collect();
        // A child that has just been forked still has the server's sockets, and a container has other files at the same paths.
        let is_own = own.is_some_and(|own| {
            let Service { ips, port, .. } = &own.service;
            process.bound_ips(*port).iter().any(|ip| ips.is_empty() || ips.contains(ip))
        });
        if ports.is_empty() || is_own || is_sentinel(process) || process.program() != file_id(&program) {
            continue;
        }
        let unit = process.service().map(Unit);
        let port = ports.into_iter().min();
        match found.iter_mut().find(|other| other.port == port || other.unit.is_some() && other.unit == unit)
        {
            Some(listed) => listed.port = port,
            None => found.push(Neighbour { unit: None, port, program }),
        }
    }
    Ok(found)
}

pub fn list(neighbours: &[Neighbour]) -> String {
    neighbours.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ")
}
