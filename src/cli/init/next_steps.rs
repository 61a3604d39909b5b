//! Formats the output of `segue init`: the discovered nodes, the generated files and the operator's next steps.

use std::{collections::BTreeMap, path::Path};

use segue_family_redis::init as redis;
use segue_ops::{
    init::{CA_DIRECTORY, CERTIFICATE_DAYS, CONFIG_FILE, Member, Node, Plan, PlannedNode, Way, tls},
    scrape,
};
use serde_json::{Value, json};

use crate::cli::output::table::{Align, table};

/// Returns the `--json` output: the nodes, their generated files and the remaining setup steps.
pub fn json(plan: &Plan, out: &Path) -> Value {
    let node = |planned: &PlannedNode| {
        let node = &planned.node;
        json!({
            "id": node.id,
            "store": node.address.to_string(),
            "role": role(planned),
            "release": release(planned),
            "written": out.join(&node.id),
            "config": planned.directory.join(CONFIG_FILE),
        })
    };
    let follow = |(secondary, master): (&PlannedNode, &Member)| json!({ "store": secondary.node.address.to_string(), "host": master.host, "port": master.ports.link });
    let announce = |(planned, settings): (&PlannedNode, [(&str, u16); 2])| json!({ "store": planned.node.address.to_string(), "settings": BTreeMap::from(settings) });
    json!({
        "folder": out,
        "nodes": plan.nodes.iter().map(node).collect::<Vec<_>>(),
        "intercepted": plan.way != Way::Links,
        "follow": plan.follow().into_iter().map(follow).collect::<Vec<_>>(),
        "announce": redis::announce(plan).into_iter().map(announce).collect::<Vec<_>>(),
        "notes": notes(plan),
    })
}

pub fn text(plan: &Plan, out: &Path) -> String {
    let row = |planned: &PlannedNode| {
        let Node { id, address, .. } = &planned.node;
        let role = if planned.node.description.is_master { "master" } else { "replica" };
        [id.clone(), address.to_string(), release(planned), role.to_owned()]
    };
    let rows: Vec<_> = plan.nodes.iter().map(row).collect();
    let headers = ["NODE", "SERVER", "RELEASE", "ROLE"].map(|header| (header, Align::Left));
    let mut text = table(headers, &rows) + "\n";
    text.extend(notes(plan).iter().map(|note| format!("note: {note}\n")));
    text += &format!("{} has a directory for each sidecar, with its config and keys.\n", out.display());
    let config = plan.nodes.first().map(|first| first.directory.join(CONFIG_FILE)).unwrap_or_default();
    let on_node = |command: &str| vec![format!("segue {command} --config {}", config.display())];
    let follow = redis::follow_commands(plan);
    let needs_rules = plan.way != Way::Links && !plan.uses_systemd && !plan.is_single();
    let steps = [
        ("Start the sidecars", plan.members.iter().map(|member| start(plan, out, member)).collect()),
        (
            "Install the interception rules on each node, as root. The sidecar needs CAP_NET_ADMIN",
            if needs_rules { on_node("intercept install") } else { Vec::new() },
        ),
        (
            "Check on each node that the links lead to the right servers",
            if follow.is_empty() { Vec::new() } else { on_node("check --live") },
        ),
        ("Point every replica at the master's sidecar", follow),
        (
            "Let every server announce its sidecar, also after a restart. Clients are then led there too. If users or modules \
             come from an include or the command line, edit the config file instead of running CONFIG REWRITE",
            redis::announce_commands(plan),
        ),
        ("Check that each node is ready for an upgrade", on_node("check --live --to RELEASE")),
        ("Upgrade, from any node", on_node("upgrade start --to RELEASE --watch")),
    ];
    for (number, (step, commands)) in (1..).zip(steps.iter().filter(|(_, commands)| !commands.is_empty())) {
        text += &format!("\n{number}. {step}:\n\n   {}\n", commands.join("\n   "));
    }
    format!(
        "{text}\nKeep {}: segue init --renew needs it to replace the certificates, which expire in {CERTIFICATE_DAYS} days.\n",
        out.join(CA_DIRECTORY).display()
    )
}

/// Returns the command or instruction that starts a member's sidecar.
fn start(plan: &Plan, out: &Path, member: &Member) -> String {
    let Member { id, host, .. } = member;
    let written = out.join(id).display().to_string();
    match plan.node(member) {
        Some(planned) if planned.node.is_on_loopback() => {
            format!("segue run --config {} &", planned.directory.join(CONFIG_FILE).display())
        }
        _ if plan.uses_systemd => {
            format!("scp -r {written} root@{host}:segue-init && ssh root@{host} sh segue-init/set-up.sh")
        }
        Some(planned) => format!(
            "copy {written} to {0} on {host}; there, as the server's user: segue run --config {0}/{CONFIG_FILE}",
            planned.directory.display()
        ),
        None => format!("copy {written} to {host}; there: segue run --config {id}/{CONFIG_FILE}"),
    }
}

/// Returns advisory notes about this cluster's setup, such as a missing witness or required modules.
fn notes(plan: &Plan) -> Vec<String> {
    let mut notes = Vec::new();
    if plan.opens_metrics {
        notes.push(format!("{} in the output directory scrapes every sidecar", scrape::CONFIG_FILE));
    }
    if plan.members.len() == 2 {
        notes.push(
            "two sidecars agree on nothing while one is away: add a third one, which only votes, by --witness HOST".to_owned(),
        );
    }
    if plan.access.keys.is_some() {
        notes.push(format!(
            "every directory has copies of the certificate, key and CA for TLS between the servers: {}, {} and {}; replace them \
             there when you renew the certificate",
            tls::CERTIFICATE_FILE, tls::KEY_FILE, tls::CA_FILE
        ));
    }
    if plan.runs_stores {
        let under_systemd = if plan.shares_host() { "use segue deploy instead" } else { "add --systemd" };
        notes.push(format!(
            "the sidecars stop and start the servers directly. If systemd runs them, {under_systemd}; under another supervisor, \
             segue check --live shows which hooks to add"
        ));
    }
    if plan.is_single() {
        notes.push(
            "the server has no replica, so an upgrade restarts it, and clients wait meanwhile".to_owned(),
        );
    }
    let sentinels = plan.managers();
    if sentinels > 0 {
        let effect = if plan.way == Way::Links {
            "before an upgrade, let the servers announce their links and the Sentinels monitor those (docs/master.md, With \
             Sentinel). REPLICAOF alone would leave the group without a master"
        } else {
            "the sidecars will inform them of each new master"
        };
        notes.push(format!("Sentinels that watch the cluster: {sentinels}; {effect}"));
    }
    if plan.keeps_address() {
        notes.push(
            "no Sentinel leads clients to a new master, so the master's address keeps working during an upgrade, and the role \
             returns at the end. Clients reconnect once; applications on the servers' own hosts can't write while the role is away"
                .to_owned(),
        );
    }
    let modules = plan.nodes.iter().find(|planned| !planned.node.description.modules.is_empty());
    if let Some(planned) = modules {
        let modules = planned.node.description.modules.join(", ");
        notes.push(format!("the servers have modules, which the new release needs too: {modules}"));
    }
    notes
}

fn role(planned: &PlannedNode) -> &'static str {
    if planned.node.description.is_master { "master" } else { "secondary" }
}

fn release(planned: &PlannedNode) -> String {
    let version = &planned.node.description.version;
    format!("{}-{}", version.store, version.version)
}

/// Returns instructions for copying the renewed certificates to the sidecars.
pub fn after_renewal(out: &Path, nodes: &[String]) -> String {
    format!(
        "new certificates, which expire in {CERTIFICATE_DAYS} days, for: {}\n\n\
         Copy mesh.crt and mesh.key from each directory in {} to the directory of that sidecar's config. It uses them at once.\n",
        nodes.join(", "),
        out.display()
    )
}
