//! `segue scrape-config`: prints the Prometheus config for the clusters that were deployed from this machine.

use clap::Args;
use segue_ops::{
    Event,
    deploy::{Cluster, Inventory, parse_name},
    scrape::{Targets, prometheus_config},
};
use serde_json::{Value, json};

use crate::{
    cli::{Failure, operator::Operator, output::progress, print},
    wording::names,
};

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  segue deploy --metrics                open the metrics first
  segue scrape-config > prometheus.yml  scrape all deployed clusters

The addresses are those of the last segue deploy from this machine.")]
pub struct Arguments {
    /// Cluster that was deployed from this machine [default: all].
    #[arg(long, value_name = "NAME", value_parser = parse_name)]
    cluster: Option<String>,
    /// Print only the targets, as JSON for file_sd_configs.
    #[arg(long)]
    json: bool,
}

pub fn run(args: &Arguments, operator: &Operator) -> Result<(), Failure> {
    let inventory = Inventory(operator.clusters.clone());
    let known = inventory.names();
    let clusters = if args.cluster.is_some() || known.is_empty() {
        vec![inventory.get(args.cluster.as_deref())?]
    } else {
        known.iter().map(|name| inventory.get(Some(name))).collect::<Result<_, _>>()?
    };
    let groups: Vec<_> = clusters.iter().filter_map(targets).collect();
    if groups.is_empty() {
        return Err(Failure::failed(
            "no sidecar is known to serve its metrics beyond loopback: run segue deploy --metrics",
        ));
    }
    clusters.iter().for_each(warn_of_omitted_nodes);
    if !args.json {
        return print(&prometheus_config(&groups));
    }
    let group = |Targets { cluster, addresses }: &Targets| json!({ "targets": addresses, "labels": { "cluster": cluster } });
    print(&format!("{:#}\n", groups.iter().map(group).collect::<Value>()))
}

fn targets(cluster: &Cluster) -> Option<Targets> {
    let addresses = cluster.metrics_addresses();
    (!addresses.is_empty()).then(|| Targets { cluster: cluster.name.clone(), addresses })
}

fn warn_of_omitted_nodes(Cluster { name, hosts, .. }: &Cluster) {
    let omitted: Vec<_> = hosts.iter().filter(|host| host.metrics.is_none()).map(|host| &host.id).collect();
    if !omitted.is_empty() {
        let warning = format!(
            "the config omits {} of cluster {name}: run segue deploy --metrics for it",
            names(omitted)
        );
        progress::on_stderr()(Event::Warning(warning));
    }
}
