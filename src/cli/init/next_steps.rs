//! Tells what was found and written, and what the operator does next.

use std::{collections::BTreeMap, fmt::Write as _, path::Path};

use segue_family_redis::init as redis;
use segue_ops::init::{CA_FOLDER, CERTIFICATE_DAYS, CONFIG_FILE, Member, Node, Plan, PlannedNode, Way, tls};
use serde_json::{Value, json};

use crate::cli::table::{Align, table};

/// Returns what was written, for scripts.
pub fn json(plan: &Plan, out: &Path) -> Value {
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
        "nodes": plan.nodes.iter().map(node).collect::<Vec<_>>(),
        "intercepted": plan.way != Way::Links,
        "follow": plan.follow().into_iter().map(follow).collect::<Vec<_>>(),
        "announce": redis::announce(plan).into_iter().map(announce).collect::<Vec<_>>(),
        "notes": notes(plan),
    })
}

pub fn text(plan: &Plan, out: &Path) -> String {
    let mut text = String::new();
    let _ = write_next_steps(plan, &mut text, out);
    text
}

fn write_next_steps(plan: &Plan, text: &mut String, out: &Path) -> std::fmt::Result {
    let row = |planned: &PlannedNode| {
        let Node { id, address, .. } = &planned.node;
        [id.clone(), address.to_string(), release(planned), role(planned).to_owned()]
    };
    let rows: Vec<_> = plan.nodes.iter().map(row).collect();
    let headers = ["NODE", "STORE", "RELEASE", "ROLE"].map(|header| (header, Align::Left));
    writeln!(text, "{}", table(headers, &rows))?;
    for note in notes(plan) {
        writeln!(text, "note: {note}")?;
    }
    let shown = out.display();
    writeln!(text, "{shown} has a folder for each sidecar, with its config, keys and hooks.\n")?;
    writeln!(text, "1. Start the sidecars:\n")?;
    for member in &plan.members {
        write_start(plan, text, out, member)?;
    }
    let mut number = 2;
    for (step, commands) in [
        ("Let every secondary follow the master's sidecar", redis::follow_commands(plan)),
        (
            "Let every store announce its sidecar, also after a restart. Clients are then led there too",
            redis::announce_commands(plan),
        ),
    ] {
        if !commands.is_empty() {
            writeln!(text, "\n{number}. {step}:\n\n   {}", commands.join("\n   "))?;
            number += 1;
        }
    }
    let Some(first) = plan.nodes.first() else { return Ok(()) };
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

fn write_start(plan: &Plan, text: &mut String, out: &Path, member: &Member) -> std::fmt::Result {
    let written = out.join(&member.id);
    let written = written.display();
    let planned = plan.node(member);
    match planned {
        Some(planned) if planned.node.is_on_loopback() => {
            writeln!(text, "   segue run --config {} &", planned.folder.join(CONFIG_FILE).display())
        }
        _ if plan.uses_systemd => {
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

/// Returns what the operator should know about this cluster.
fn notes(plan: &Plan) -> Vec<String> {
    let mut notes = Vec::new();
    if plan.members.len() == 2 {
        notes.push(
            "two sidecars agree on nothing while one is away: add a third one, which only votes, by --witness HOST".to_owned(),
        );
    }
    if plan.access.keys.is_some() {
        notes.push(format!(
            "every folder has copies of the certificate, key and CA for TLS between the stores: {}, {} and {}; replace them \
             there when you renew the certificate",
            tls::CERTIFICATE_FILE, tls::KEY_FILE, tls::CA_FILE
        ));
    }
    if plan.runs_stores {
        notes.push(
            "the hooks stop and start the stores' programs themselves. A service manager that runs these would start them again: if \
             there is one, name its commands by --hook stop=COMMAND and --hook start=COMMAND (docs/upgrade.md, Hooks)"
                .to_owned(),
        );
    }
    let sentinels =
        plan.nodes.iter().map(|planned| planned.node.description.sentinels).max().unwrap_or_default();
    if sentinels > 0 {
        let effect = if plan.way == Way::Links {
            "they would take the secondaries off the sidecars, unless they monitor the sidecars' links (docs/master.md, \
             With Sentinel)"
        } else {
            "the sidecars will tell them of each new master"
        };
        notes.push(format!("sentinels that watch the cluster: {sentinels}; {effect}"));
    }
    let modules = plan.nodes.iter().find(|planned| !planned.node.description.modules.is_empty());
    if let Some(planned) = modules {
        let modules = planned.node.description.modules.join(", ");
        notes.push(format!("the stores have modules, which the new release needs too: {modules}"));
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
