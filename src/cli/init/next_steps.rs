//! Tells what was found and written, and what the operator does next.

use std::{collections::BTreeMap, fmt::Write as _, path::Path};

use segue_base::tls::Files;
use serde_json::{Value, json};

use super::{
    CA_FOLDER, CONFIG_FILE, Plan, PlannedNode,
    cluster::Node,
    config::{Member, Way},
    keys::CERTIFICATE_DAYS,
    tls,
};
use crate::cli::table::{Align, table};

impl Plan {
    /// Returns what was written, for scripts.
    pub fn json(&self, out: &Path) -> Value {
        let node = |planned: &PlannedNode| {
            let node = &planned.node;
            json!({
                "id": node.id,
                "store": node.address.to_string(),
                "role": role(planned),
                "release": release(planned),
                "written": out.join(&node.id),
                "config": planned.folder.join(CONFIG_FILE),
            })
        };
        let follow = |(secondary, master): (&PlannedNode, &Member)| json!({ "store": secondary.node.address.to_string(), "host": master.host, "port": master.ports.link });
        let announce = |(planned, settings): (&PlannedNode, [(&str, u16); 2])| json!({ "store": planned.node.address.to_string(), "settings": BTreeMap::from(settings) });
        json!({
            "folder": out,
            "nodes": self.nodes.iter().map(node).collect::<Vec<_>>(),
            "intercepted": self.way != Way::Links,
            "follow": self.follow().into_iter().map(follow).collect::<Vec<_>>(),
            "announce": self.announce().into_iter().map(announce).collect::<Vec<_>>(),
            "notes": self.notes(),
        })
    }

    pub fn next_steps(&self, out: &Path) -> String {
        let mut text = String::new();
        let _ = self.write_next_steps(&mut text, out);
        text
    }

    fn write_next_steps(&self, text: &mut String, out: &Path) -> std::fmt::Result {
        let row = |planned: &PlannedNode| {
            let Node { id, address, .. } = &planned.node;
            [id.clone(), address.to_string(), release(planned), role(planned).to_owned()]
        };
        let rows: Vec<_> = self.nodes.iter().map(row).collect();
        let headers = ["NODE", "STORE", "RELEASE", "ROLE"].map(|header| (header, Align::Left));
        writeln!(text, "{}", table(headers, &rows))?;
        for note in self.notes() {
            writeln!(text, "note: {note}")?;
        }
        let shown = out.display();
        writeln!(text, "{shown} has a folder for each sidecar, with its config, keys and hooks.\n")?;
        writeln!(text, "1. Start the sidecars:\n")?;
        for member in &self.members {
            self.write_start(text, out, member)?;
        }
        let mut number = 2;
        let follow = self.follow();
        if !follow.is_empty() {
            writeln!(text, "\n{number}. Let every secondary follow the master's sidecar:\n")?;
            self.write_login(text)?;
            for (secondary, master) in follow {
                let Member { host, ports, .. } = master;
                writeln!(text, "   {} REPLICAOF {host} {}", self.redis_cli(secondary), ports.link)?;
            }
            number = 3;
        }
        let announce = self.announce();
        if !announce.is_empty() {
            writeln!(
                text,
                "\n{number}. Let every store announce its sidecar, also after a restart. Clients are then led there too:\n"
            )?;
            self.write_login(text)?;
            for (planned, settings) in announce {
                let redis_cli = self.redis_cli(planned);
                for (name, port) in settings {
                    writeln!(text, "   {redis_cli} CONFIG SET {name} {port}")?;
                }
                writeln!(text, "   {redis_cli} CONFIG REWRITE")?;
            }
            number = 3;
        }
        let Some(first) = self.nodes.first() else { return Ok(()) };
        let config = first.folder.join(CONFIG_FILE);
        let config = config.display();
        writeln!(text, "\n{number}. On each node, see that all is there for an upgrade:\n")?;
        writeln!(text, "   segue check --live --config {config}")?;
        writeln!(text, "\n{}. Upgrade, from any node:\n", number + 1)?;
        writeln!(text, "   segue upgrade start --to RELEASE --watch --config {config}\n")?;
        writeln!(
            text,
            "Keep {}: by it, segue init --renew makes new certificates before these end in {CERTIFICATE_DAYS} days.",
            out.join(CA_FOLDER).display()
        )
    }

    fn write_start(&self, text: &mut String, out: &Path, member: &Member) -> std::fmt::Result {
        let written = out.join(&member.id);
        let written = written.display();
        let planned = self.nodes.iter().find(|planned| planned.node.id == member.id);
        match planned {
            Some(planned) if planned.node.is_on_loopback() => {
                writeln!(text, "   segue run --config {} &", planned.folder.join(CONFIG_FILE).display())
            }
            _ if self.uses_systemd => {
                let at = format!("root@{}", member.host);
                writeln!(text, "   scp -r {written} {at}:segue-init && ssh {at} sh segue-init/set-up.sh")
            }
            Some(planned) => {
                let folder = planned.folder.display();
                writeln!(
                    text,
                    "   copy {written} to {folder} on {0}; there, as the store's user: segue run --config {folder}/{CONFIG_FILE}",
                    member.host
                )
            }
            None => writeln!(
                text,
                "   copy {written} to {}; there: segue run --config {}/{CONFIG_FILE}",
                member.host, member.id
            ),
        }
    }

    /// Sets the password for the commands that follow.
    fn write_login(&self, text: &mut String) -> std::fmt::Result {
        match &self.access.credentials {
            Some(login) => {
                writeln!(text, "   export REDISCLI_AUTH=\"$(cat {})\"", login.password_file.display())
            }
            None => Ok(()),
        }
    }

    /// Returns the command that connects to a store. It takes the password from its environment.
    fn redis_cli(&self, planned: &PlannedNode) -> String {
        let store = &planned.node.address;
        let tls = self.access.keys.as_ref().map(|keys| {
            let Files { certificate, key, ca } = &keys.options().files;
            format!(
                " --tls --cacert {} --cert {} --key {}",
                ca.display(),
                certificate.display(),
                key.display()
            )
        });
        let username = self.access.credentials.as_ref().and_then(|login| login.username.as_ref());
        let user = username.map(|username| format!(" --user {username}")).unwrap_or_default();
        format!("redis-cli{}{user} -h {} -p {}", tls.unwrap_or_default(), store.host(), store.port())
    }

    /// Returns the settings by which the nodes of a cluster with shards announce the links of their sidecars.
    fn announce(&self) -> Vec<(&PlannedNode, [(&'static str, u16); 2])> {
        if self.way != Way::Links || !self.has_shards {
            return Vec::new();
        }
        let port =
            if self.access.keys.is_some() { "cluster-announce-tls-port" } else { "cluster-announce-port" };
        let settings = |member: &Member| {
            let planned = self.nodes.iter().find(|planned| planned.node.id == member.id)?;
            Some((planned, [(port, member.ports.link), ("cluster-announce-bus-port", member.ports.bus_link)]))
        };
        self.members.iter().filter_map(settings).collect()
    }

    /// Returns the secondaries that have to follow another address, with the sidecar at which it is.
    fn follow(&self) -> Vec<(&PlannedNode, &Member)> {
        let master = self.nodes.iter().find(|planned| planned.node.description.is_master);
        let master = master.and_then(|master| self.members.iter().find(|member| member.id == master.node.id));
        let Some(master) = master.filter(|_| self.way == Way::Links && !self.has_shards) else {
            return Vec::new();
        };
        let secondaries = self.nodes.iter().filter(|planned| !planned.node.description.is_master);
        secondaries.map(|secondary| (secondary, master)).collect()
    }

    /// Returns what the operator should know about this cluster.
    fn notes(&self) -> Vec<String> {
        let mut notes = Vec::new();
        if self.members.len() == 2 {
            notes.push(
                "two sidecars agree on nothing while one is away: add a third one, which only votes, by --witness HOST".to_owned(),
            );
        }
        if self.access.keys.is_some() {
            notes.push(format!(
                "every folder has copies of the certificate, key and CA for TLS between the stores: {}, {} and {}; replace them \
                 there when you renew the certificate",
                tls::CERTIFICATE_FILE, tls::KEY_FILE, tls::CA_FILE
            ));
        }
        if self.runs_stores {
            notes.push(
                "the hooks stop and start the stores' programs themselves. A service manager that runs these would start them again: if \
                 there is one, name its commands by --hook stop=COMMAND and --hook start=COMMAND (docs/upgrade.md, Hooks)"
                    .to_owned(),
            );
        }
        let sentinels =
            self.nodes.iter().map(|planned| planned.node.description.sentinels).max().unwrap_or_default();
        if sentinels > 0 {
            let effect = if self.way == Way::Links {
                "they would take the secondaries off the sidecars, unless they monitor the sidecars' links (docs/master.md, \
                 With Sentinel)"
            } else {
                "the sidecars will tell them of each new master"
            };
            notes.push(format!("sentinels that watch the cluster: {sentinels}; {effect}"));
        }
        let modules = self.nodes.iter().find(|planned| !planned.node.description.modules.is_empty());
        if let Some(planned) = modules {
            let modules = planned.node.description.modules.join(", ");
            notes.push(format!("the stores have modules, which the new release needs too: {modules}"));
        }
        notes
    }
}

fn role(planned: &PlannedNode) -> &'static str {
    if planned.node.description.is_master { "master" } else { "secondary" }
}

fn release(planned: &PlannedNode) -> String {
    let version = &planned.node.description.version;
    format!("{}-{}", version.store, version.version)
}

/// Tells how the renewed certificates reach the sidecars.
pub fn after_renewal(out: &Path, nodes: &[String]) -> String {
    let mut text =
        format!("new certificates, which end in {CERTIFICATE_DAYS} days, for: {}\n\n", nodes.join(", "));
    let _ = writeln!(
        text,
        "Copy mesh.crt and mesh.key from each folder in {} to the folder of that sidecar's config. It uses them at once.",
        out.display()
    );
    text
}
