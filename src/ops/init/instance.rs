//! Names and paths of a sidecar's files and systemd units. A host runs one sidecar per server.

use std::{fs, path::Path};

use serde::{Deserialize, Serialize};

use super::CONFIG_FILE;

const NAME: &str = "segue";

/// Identifies one sidecar on a host. On a host with a single server, the sidecar is called `segue`. Otherwise its name includes
/// the server's port, as in `segue-7001`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Instance(pub Option<u16>);

impl Instance {
    /// Returns the instances that have a config on this host.
    #[must_use]
    pub fn installed() -> Vec<Self> {
        let entries = fs::read_dir("/etc").into_iter().flatten().flatten();
        let named = entries.filter_map(|entry| Self::of_directory(&entry.path()));
        let mut installed: Vec<_> = named.filter(|instance| Path::new(&instance.config()).exists()).collect();
        installed.sort();
        installed
    }

    /// Returns the instance that a config directory belongs to. This is the inverse of [`Self::directory`].
    #[must_use]
    pub fn of_directory(directory: &Path) -> Option<Self> {
        let port = directory.to_str()?.rsplit_once('-').and_then(|(_, port)| port.parse().ok());
        Some(Self(port)).filter(|instance| directory == Path::new(&instance.directory()))
    }

    #[must_use]
    pub const fn is_default(&self) -> bool {
        self.0.is_none()
    }

    /// Returns the name of the instance's systemd service, without the `.service` suffix.
    #[must_use]
    pub fn name(self) -> String {
        self.0.map_or_else(|| NAME.to_owned(), |port| format!("{NAME}-{port}"))
    }

    #[must_use]
    pub fn directory(self) -> String {
        format!("/etc/{}", self.name())
    }

    #[must_use]
    pub fn config(self) -> String {
        format!("{}/{CONFIG_FILE}", self.directory())
    }

    #[must_use]
    pub fn state_dir(self) -> String {
        format!("/var/lib/{}", self.name())
    }

    /// Returns the path of the socket for the helper that runs this instance's upgrade steps as root.
    #[must_use]
    pub fn host_socket(self) -> String {
        format!("/run/{}-host.sock", self.name())
    }

    /// Returns the path of the drop-in file `name` for this instance's service.
    #[must_use]
    pub fn drop_in(self, name: &str) -> String {
        format!("/etc/systemd/system/{}.service.d/{name}", self.name())
    }

    /// Converts the name of a sample unit to the corresponding unit name for this instance.
    #[must_use]
    pub fn unit(self, sample: &str) -> String {
        sample.replacen(NAME, &self.name(), 1)
    }

    /// Rewrites the paths and unit names in a sample unit or drop-in for this instance. The user and the binary are unchanged,
    /// because all instances share them.
    #[must_use]
    pub fn adapt(self, sample: &str) -> String {
        let own = [
            "/etc/segue",
            "/var/lib/segue",
            "/run/segue",
            "Directory=segue",
            "reload segue",
            "restart segue",
        ];
        own.iter().fold(sample.to_owned(), |text, name| text.replace(name, &name.replace(NAME, &self.name())))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_instance_is_found_only_by_its_own_directory() {
        let of = |directory: &str| Instance::of_directory(directory.as_ref());
        assert_eq!(
            [of("/etc/segue"), of("/etc/segue-7001")],
            [Some(Instance(None)), Some(Instance(Some(7001)))]
        );
        assert_eq!([of("/etc/segue-n2"), of("/etc/segue-07"), of("/root/segue-7001")], [None; 3]);
    }

    #[test]
    fn the_units_of_an_instance_use_its_own_files() {
        let instance = Instance(Some(7001));
        let service = instance.adapt(include_str!("../../../config/systemd/segue.service"));
        for line in [
            format!("ExecStart=/usr/bin/segue run --config {}", instance.config()),
            "StateDirectory=segue-7001".to_owned(),
            "User=segue".to_owned(),
        ] {
            assert!(service.lines().any(|own| own == line), "{line}");
        }
        let socket = instance.adapt(include_str!("../../../config/systemd/segue-host.socket"));
        assert!(socket.contains(&format!("ListenStream={}\n", instance.host_socket())));
        assert_eq!(instance.unit("segue-host@.service"), "segue-7001-host@.service");
    }
}
