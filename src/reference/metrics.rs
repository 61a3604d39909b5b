//! Generates `docs/metrics.md` from the registered metrics.

use std::{collections::BTreeSet, fs};

use prometheus::{core::Collector, proto::MetricType};
use segue_agent as agent;
use segue_agent::metrics::{UpgradeMetrics, store_states};
use segue_consensus::raft;
use segue_core::{FaultKind, Grade, Side};
use segue_relay as relay;
use segue_upgrade::steps::{Generation, Step};

use super::{COMMAND, is_writing, path, table};
use crate::{registry, sidecar::metrics::ProcessMetrics};

/// An append-only list of the names that dashboards, alerts and scripts rely on, one per line. It covers the metrics with their
/// types and labels, and the values of the `reason` and `kind` labels.
const NAMES: &str = "tests/compat/metrics.txt";

const INTRODUCTION: &str = "# Metrics

A sidecar serves these at `/metrics` on `metrics.listen`. Names and labels never change, but a later release may add label values.
All values reset when the sidecar starts. Servers, upgrades and the mesh have metrics only with a `[mesh]`.

`segue sample` prints `prometheus.yml`, `prometheus-alerts.yml` and `grafana-dashboard.json`, which use them.

";

#[test]
fn the_page_is_current() {
    let mut page = INTRODUCTION.to_owned();
    let collectors = collectors();
    for title in ["Server", "Upgrade", "Links", "Configuration and state", "Mesh", "Process"] {
        let members = collectors.iter().filter(|collector| section(&collector.desc()[0].fq_name) == title);
        let rows = members.map(|collector| row(&**collector));
        page += &format!("## {title}\n\n{}", table(["metric", "type", "labels", "unit", "meaning"], rows));
    }
    super::check("metrics", &page);
}

#[test]
fn names_of_metrics_and_labels_never_change() {
    let file = path(NAMES);
    let known: BTreeSet<String> = fs::read_to_string(&file).unwrap().lines().map(str::to_owned).collect();
    let names = names();
    let missing: Vec<_> = known.difference(&names).collect();
    assert!(missing.is_empty(), "dashboards and alerts may use these names, which are gone: {missing:#?}");
    if is_writing() {
        fs::write(&file, names.iter().map(|name| format!("{name}\n")).collect::<String>()).unwrap();
    } else {
        let new: Vec<_> = names.difference(&known).collect();
        assert!(new.is_empty(), "{NAMES} lacks {new:#?}: run `{COMMAND}`");
    }
}

fn names() -> BTreeSet<String> {
    let metric = |collector: &dyn Collector| {
        let description = collector.desc()[0];
        let labels: String = description.variable_labels.iter().map(|label| format!(" {label}")).collect();
        format!("{} {}{labels}", description.fq_name, type_of(collector))
    };
    let mut names: BTreeSet<String> = collectors().iter().map(|collector| metric(&**collector)).collect();
    let faults = [
        FaultKind::Malformed { what: "", detail: String::new() },
        FaultKind::TooLarge { what: "", limit: "", max: 0 },
        FaultKind::Truncated { what: "" },
        FaultKind::Checksum { computed: 0, sent: 0 },
    ];
    names.extend(faults.iter().map(|fault| format!("fault {}", fault.label())));
    names.extend(relay::refusal_reasons().map(|reason| format!("refusal {reason}")));
    // Other tests add descriptions of protocols.
    for protocol in registry::protocols().iter().filter(|protocol| !registry::is_described(protocol.name())) {
        let releases = protocol.releases();
        let pairs = releases.iter().flat_map(|from| releases.iter().map(move |to| (from, to)));
        for change in pairs.flat_map(|(from, to)| protocol.changes(from, to)) {
            names.extend(
                change.losses.iter().map(|loss| format!("loss {} {}", loss.name, loss.grade.label())),
            );
        }
    }
    names
}

fn collectors() -> Vec<Box<dyn Collector>> {
    let collectors = [
        relay::Metrics::new().unwrap().collectors(),
        agent::Metrics::new().unwrap().collectors(),
        UpgradeMetrics::new().unwrap().collectors(),
        raft::Metrics::new().unwrap().collectors(),
        ProcessMetrics::new().unwrap().collectors(),
    ];
    collectors.into_iter().flatten().collect()
}

fn section(name: &str) -> &'static str {
    let topic = name.strip_prefix("segue_").and_then(|name| name.split('_').next());
    match topic {
        None | Some("build") => "Process",
        Some("store") => "Server",
        Some("upgrade") => "Upgrade",
        Some("mesh") => "Mesh",
        Some("config" | "intercept" | "state" | "tls" | "translation") => "Configuration and state",
        Some(_) => "Links",
    }
}

fn type_of(collector: &dyn Collector) -> &'static str {
    match collector.collect()[0].get_field_type() {
        MetricType::COUNTER => "counter",
        MetricType::GAUGE => "gauge",
        MetricType::HISTOGRAM => "histogram",
        other => {
            panic!("{} has the type {other:?}, which these tests do not know", collector.desc()[0].fq_name)
        }
    }
}

fn row(collector: &dyn Collector) -> [String; 5] {
    let description = collector.desc()[0];
    let families = collector.collect();
    let name = &description.fq_name;
    let help = &description.help;
    let kind = type_of(collector);
    let label = |label: &String| {
        let samples = families[0].get_metric().iter().flat_map(|sample| sample.get_label());
        // Metrics without a fixed set of values have no sample yet.
        let mut values: Vec<_> =
            samples.filter(|pair| pair.name() == label).map(|pair| format!("`{}`", pair.value())).collect();
        values.sort();
        // Only some limits have a sample before they are reached.
        if values.is_empty() || ["version", "limit"].contains(&&**label) {
            values = fixed_values(name, label);
        }
        if values.is_empty() { format!("`{label}`") } else { format!("`{label}`: {}", values.join(", ")) }
    };
    let labels: Vec<String> = description.variable_labels.iter().map(label).collect();
    [format!("`{name}`"), kind.into(), labels.join("; "), unit(name, help).into(), help.clone()]
}

/// Returns the possible values of a label that starts out without samples, or a link to the table that documents them.
fn fixed_values(metric: &str, label: &str) -> Vec<String> {
    let link = |text: &str, to: &str| vec![format!("[{text}]({to})")];
    let code = |values: &mut dyn Iterator<Item = &'static str>| -> Vec<String> {
        values.map(|value| format!("`{value}`")).collect()
    };
    match (metric, label) {
        ("segue_link_bytes_total", "from") => {
            code(&mut [Side::Dialer, Side::Listener].map(Side::label).into_iter())
        }
        ("segue_losses_total", "grade") => {
            code(&mut [Grade::Data, Grade::Bookkeeping].map(Grade::label).into_iter())
        }
        ("segue_losses_total", "kind") => link("kinds of losses", "troubleshooting.md#losses"),
        ("segue_refusals_total", "reason") => link("reasons", "troubleshooting.md#refused-links"),
        ("segue_faults_total", "kind") => link("kinds of faults", "troubleshooting.md#faults"),
        (_, "limit") => link("limits", "configuration.md#limits"),
        ("segue_mesh_members", "reachable") => code(&mut ["true", "false"].into_iter()),
        ("segue_tls_certificate_expiry_timestamp_seconds", "file") => {
            code(&mut ["certificate_file", "ca_file", "client_certificate_file"].into_iter())
        }
        ("segue_store_state", "state") => code(&mut store_states()),
        ("segue_upgrade_step_seconds", "step") => {
            let steps = Step::sequence(Generation::New).iter().copied();
            code(&mut [Step::Preflight].into_iter().chain(steps).chain([Step::Finalize]).map(Step::label))
        }
        _ => Vec::new(),
    }
}

fn unit(name: &str, help: &str) -> &'static str {
    let name = name.trim_end_matches("_total");
    match name {
        "segue_limit" | "segue_limit_used" => "that of the limit",
        _ if name.ends_with("_timestamp_seconds") || name == "process_start_time_seconds" => {
            "Unix time in seconds"
        }
        _ if name.ends_with("_seconds") => "seconds",
        _ if name.ends_with("_bytes") => "bytes",
        _ if help.starts_with("1 ") || help.starts_with("1,") => "0 or 1",
        _ => "number",
    }
}
