//! `segue deploy` and `segue remove`: install and uninstall the sidecars on a cluster's hosts over SSH.

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    path::PathBuf,
};

use clap::Args;
use segue_config::StoreAddress;
use segue_family_redis::{RedisFamily, init::inspect};
use segue_ops::{
    Error,
    check::CheckOutcome,
    deploy::{
        self, Change, Cluster, DeployOptions, Deployment, Host, Intent, Inventory, Planned, node, parse_name,
    },
    init::{Instance, Plan},
};
use segue_store::family::Family;
use serde_json::json;

use super::saved_report;
use crate::cli::{
    Failure,
    init::{self, questions::Prompts},
    operator::Operator,
    output::{
        brief::fit,
        findings::print_findings,
        progress,
        table::{Align, escape_control, table},
    },
    print, print_prose, sample,
    signals::interruptible,
};

pub use super::ui::{UiArgs, run as ui};
pub use crate::cli::released::{deploy as run, remove};

#[derive(Clone, Debug, Args)]
#[command(after_help = "\
Examples:
  segue deploy --store db1 --ssh admin  set up the cluster that db1 belongs to
  segue deploy --store db1:6380         select one of several clusters on db1
  segue deploy --store db1 --dry-run    only show what would be done
  segue deploy                          run again to add new nodes, update
                                        Segue and renew the certificates

Each host needs systemd and nftables. The servers are neither restarted nor reconfigured.")]
pub struct DeployArgs {
    /// SSH host with a server or a Sentinel of the cluster. A port selects one of several.
    #[arg(long, value_name = "HOST[:PORT]", visible_alias = "server", value_parser = init::refuse_socket)]
    pub store: Option<String>,
    /// User to log in as, who must be root or have sudo [default: as in ~/.ssh/config].
    #[arg(long, value_name = "USER")]
    pub ssh: Option<String>,
    /// Name under which the cluster is remembered [default: the host of --store].
    #[arg(long, value_name = "NAME", value_parser = parse_name)]
    pub cluster: Option<String>,
    /// User that the sidecars log in to the servers as.
    #[arg(long, value_name = "NAME", alias = "user")]
    pub username: Option<String>,
    /// Local file with the servers' password [default: the one in the server's config].
    #[arg(long, value_name = "FILE")]
    pub password_file: Option<PathBuf>,
    /// Path of the server binary, with VERSION in place of the version number, if it doesn't come from a package.
    #[arg(long, value_name = "PATH")]
    pub program: Option<String>,
    /// Hosts without a server, separated by commas, for sidecars that only vote. Two servers need one. Sentinels there are upgraded too.
    #[arg(long, value_name = "HOST")]
    pub witness: Option<String>,
    /// Segue binary to install [default: this one].
    #[arg(long, value_name = "FILE")]
    pub binary: Option<PathBuf>,
    /// Show the plan, and change nothing.
    #[arg(long)]
    pub dry_run: bool,
    /// Don't ask for confirmation. Implied when not in a terminal.
    #[arg(long)]
    pub yes: bool,
    /// Print JSON.
    #[arg(long)]
    pub json: bool,
}

#[derive(Clone, Debug, Args)]
#[command(after_help = "\
It refuses during an upgrade and while releases are mixed. It first saves the report of the latest upgrade on this machine. Data and \
snapshots stay.")]
pub struct RemoveArgs {
    /// Cluster that was deployed from this machine [default: the only one].
    #[arg(long, value_name = "NAME")]
    pub cluster: Option<String>,
    /// Accept a full sync of replicas that can't resume without Segue.
    #[arg(long)]
    pub full_sync: bool,
    /// Don't ask for confirmation. Implied when not in a terminal.
    #[arg(long)]
    pub yes: bool,
    /// Print JSON.
    #[arg(long)]
    pub json: bool,
}

#[derive(Debug, Args)]
pub(crate) struct Arguments {
    #[command(flatten)]
    pub args: DeployArgs,
    /// Serve the metrics on each node's address instead of loopback; see segue scrape-config.
    #[arg(long)]
    pub metrics: bool,
}

/// Runs `segue deploy`. `program` is the path of the running binary.
///
/// # Errors
/// Fails if a host can't be set up or the final check doesn't pass.
pub(crate) async fn install(
    Arguments { args, metrics }: Arguments,
    operator: Operator,
    program: PathBuf,
) -> Result<(), Failure> {
    let address = args.store.as_deref().and_then(|store| store.parse::<StoreAddress>().ok());
    let host = address.as_ref().map(|address| address.host().to_owned()).or(args.store);
    let options = DeployOptions {
        host,
        port: address.map(|address| address.port()),
        user: args.ssh,
        cluster: args.cluster,
        username: args.username,
        password_file: args.password_file,
        program: args.program,
        witness: args.witness,
        binary: args.binary.unwrap_or(program),
        inventory: Inventory(operator.clusters),
        home: operator.home,
        opens_metrics: metrics,
    };
    let inventory = options.inventory.clone();
    let plan = move || {
        let probe = init::probe()?;
        let wording = RedisFamily.wording();
        let questions = Prompts::new(operator.asks);
        let intent = deploy::plan(
            &options,
            &init::context(&*probe, &wording, &[], &questions),
            &progress::on_stderr(),
        )?;
        if let Intent::Deploy(deployment) = &intent {
            if !args.json {
                print(&plan_text(deployment))?;
            }
            if !args.yes && !args.dry_run {
                questions.confirm()?;
            }
        }
        Ok(intent)
    };
    let deployment = match interruptible(plan, "nothing was changed").await? {
        Intent::Deploy(deployment) => deployment,
        Intent::Attach { cluster, reason } => {
            if !args.dry_run {
                inventory.save(&cluster)?;
            }
            return print(&attachment_text(&cluster, &reason, args.dry_run, args.json));
        }
    };
    let name = deployment.cluster.name.clone();
    let nodes = deployment.nodes.clone();
    if args.dry_run {
        return print(&if args.json {
            format!("{:#}\n", json!({ "cluster": name, "nodes": nodes }))
        } else {
            "dry run: nothing was changed\n".to_owned()
        });
    }
    let next =
        if deployment.upgrade.is_some() { "segue upgrade explain".to_owned() } else { next_step(&nodes) };
    let state = "the servers keep running, and some hosts may have a sidecar: run the command again, or undo it with segue remove";
    let findings = interruptible(move || Ok(deployment.apply(&progress::on_stderr())?), state).await?;
    let is_ready = findings.iter().all(|finding| finding.result != CheckOutcome::Failed);
    let checked = if args.json {
        print(&format!(
            "{:#}\n",
            json!({ "cluster": name, "nodes": nodes, "ok": is_ready, "checks": findings })
        ))?;
        if is_ready { Ok(()) } else { Err(Failure::failed("a check has failed")) }
    } else {
        print_findings(&findings, nodes.len(), false).and_then(|()| print(&format!("next: {next}\n")))
    };
    checked.map_err(|failure| Failure {
        message: failure.message + "\nsegue: the sidecars are installed; fix that, and run the command again",
        ..failure
    })
}

/// A replica of another release than its master is either the destination of a move, or part of a half-finished upgrade.
fn next_step(nodes: &[Planned]) -> String {
    const UPGRADE: &str = "segue upgrade start --to RELEASE --watch";
    let mut masters = nodes.iter().filter(|node| node.is_master == Some(true));
    let (Some(master), None) = (masters.next(), masters.next()) else { return UPGRADE.to_owned() };
    match nodes.iter().find(|node| node.release.is_some() && node.release != master.release) {
        Some(other) => format!(
            "{id} runs another release than the master. To bring all servers to one release, run {UPGRADE}. To make {id} the \
             master instead, run segue hand-over --to {id}",
            id = other.id
        ),
        None => UPGRADE.to_owned(),
    }
}

fn attachment_text(cluster: &Cluster, reason: &str, is_dry_run: bool, as_json: bool) -> String {
    let Cluster { name, hosts, .. } = cluster;
    if as_json {
        let nodes: Vec<_> =
            hosts.iter().map(|host| json!({ "id": host.id, "ssh": host.ssh.to_string() })).collect();
        return format!(
            "{:#}\n",
            json!({ "cluster": name, "nodes": nodes, "attached": !is_dry_run, "reason": reason })
        );
    }
    let hosts: Vec<_> =
        hosts.iter().map(|host| escape_control(&format!("{} on {}", host.id, host.ssh))).collect();
    let verb = if is_dry_run { "would attach" } else { "attached" };
    format!(
        "{verb} to cluster {name}: {}\nno host was changed: {}\nnext: segue upgrade status\n",
        hosts.join(", "),
        escape_control(reason)
    )
}

fn plan_text(deployment: &Deployment) -> String {
    let row = |node: &Planned| {
        let role = node.is_master.map_or("witness", |is_master| if is_master { "master" } else { "replica" });
        let changes = node.changes.iter().map(|change| match change {
            Change::Install => "install",
            Change::UpdateSegue => "update Segue",
            Change::AddPeers => "add new nodes",
            Change::ProtectAdmin => "protect admin API",
            Change::OpenMetrics => "open metrics",
            Change::RenewCertificate => "renew certificate",
            Change::DiscardState => "discard old state",
            Change::AddCa => "add this machine's CA",
        });
        let [id, ssh, release] =
            [&node.id, &node.ssh, node.release.as_deref().unwrap_or("-")].map(escape_control);
        [id, ssh, role.to_owned(), release, changes.collect::<Vec<_>>().join(", ")]
    };
    let rows: Vec<_> = deployment.nodes.iter().map(row).collect();
    let mut text = format!(
        "\ncluster {}\n{}\n",
        deployment.cluster.name,
        table(["NODE", "HOST", "ROLE", "RELEASE", "PLAN"].map(|header| (header, Align::Left)), &rows)
    );
    if deployment.plans(Change::Install) {
        text += &installation_text(&deployment.plan);
    }
    if deployment.plan.keeps_address()
        && deployment.nodes.iter().all(|node| node.changes.contains(&Change::Install))
    {
        text += "No Sentinel leads clients to a new master. During an upgrade, the master's\n\
                 address keeps working, and the role returns at the end. Clients reconnect once.\n\
                 Applications on the servers' own hosts can't write while the role is away.\n";
    }
    if deployment.plans(Change::ProtectAdmin) {
        text += "From now on, changes and values need root on a host, this machine, or the token\n\
                 that [admin] token_file in the sidecar's config specifies.\n";
    }
    if deployment.plans(Change::OpenMetrics) {
        text += &fit(&format!(
            "Anyone who reaches {} can read the metrics, which contain no keys. segue scrape-config prints the config for Prometheus.\n",
            deployment.cluster.metrics_addresses().join(", ")
        ));
    }
    if let Some(upgrade) = &deployment.upgrade {
        let from = escape_control(&upgrade.from);
        let to = escape_control(&upgrade.to);
        text += &format!("The upgrade from {from} to {to} is open, and new nodes join it.\n");
    }
    if rows.len() == 2 {
        text += "Two sidecars can't agree on anything while one is down: consider --witness HOST.\n";
    }
    text
}

fn installation_text(plan: &Plan) -> String {
    let directories: BTreeSet<_> = plan.members.iter().map(|member| member.instance.directory()).collect();
    let directories = Vec::from_iter(directories).join(", ");
    let ports: BTreeSet<_> = plan.members.iter().map(|member| member.ports.mesh).collect();
    let ports: Vec<_> = ports.iter().map(u16::to_string).collect();
    let rest = match &*ports {
        _ if plan.is_single() => {
            " and its systemd units. No server restarts now. This one has no replica, so an upgrade restarts it, and clients wait \
             meanwhile."
                .to_owned()
        }
        [port] => format!(", its systemd units and nftables rules. The hosts connect to each other on port {port}. No server restarts."),
        _ => format!(
            ", its systemd units and nftables rules. The hosts connect to each other on ports {}. No server restarts.",
            ports.join(", ")
        ),
    };
    fit(&format!("Installing adds /usr/bin/segue, {directories}, the user segue{rest}\n"))
}

#[derive(Debug, Args)]
pub(crate) struct Removal {
    #[command(flatten)]
    pub args: RemoveArgs,
    /// Unreachable host or node on which Segue stays installed; repeatable.
    #[arg(long, value_name = "HOST")]
    pub skip: Vec<String>,
}

/// Runs `segue remove`.
pub(crate) async fn uninstall(Removal { args, skip }: Removal, operator: Operator) -> Result<(), Failure> {
    let inventory = Inventory(operator.clusters.clone());
    let cluster = inventory.get(args.cluster.as_deref())?;
    let mut skipped: Vec<Host> = Vec::new();
    for name in &skip {
        let nodes = cluster.nodes_at(name);
        if nodes.is_empty() {
            return Err(
                Error::invalid(format_args!("cluster {} has no host or node {name}", cluster.name)).into()
            );
        }
        skipped.extend(nodes.into_iter().cloned());
    }
    let mut left_behind: BTreeMap<String, Vec<Instance>> = BTreeMap::new();
    for node in &skipped {
        left_behind.entry(node.ssh.host.clone()).or_default().push(node.instance);
    }
    let mut hosts: Vec<_> =
        cluster.hosts.iter().filter(|host| !skipped.contains(host)).map(|host| &*host.ssh.host).collect();
    hosts.dedup();
    let name = cluster.name.clone();
    let hosts = hosts.join(", ");
    if !args.json {
        print(&format!("cluster {name}: removing Segue from {hosts}\n"))?;
    }
    let remaining = cluster.without(&skipped.iter().map(|host| &*host.id).collect::<Vec<_>>());
    let is_scraped = !cluster.metrics_addresses().is_empty();
    let record = saved_report::fetch(&remaining, &operator).await;
    let work = move || {
        let questions = Prompts::new(operator.asks);
        if !args.yes {
            questions.confirm()?;
        }
        let saved = record.map(|record| saved_report::save(record, &remaining, &operator)).transpose()?;
        let skipped: Vec<_> = skipped.iter().collect();
        let packaged = deploy::remove(
            (&inventory, &cluster),
            &skipped,
            args.full_sync,
            &questions,
            &progress::on_stderr(),
        )?;
        Ok((saved, packaged))
    };
    let (saved, packaged) =
        interruptible(work, "the servers keep running: run the command again to complete the removal")
            .await?;
    if is_scraped {
        progress::notify(&format!(
            "delete the targets of cluster {name} from your Prometheus config, or SegueDown will fire for them"
        ));
    }
    if args.json {
        return print(&format!(
            "{:#}\n",
            json!({
                "cluster": name,
                "packaged": packaged,
                "skipped": Vec::from_iter(left_behind.keys()),
                "report": saved.map(|saved| saved.file.display().to_string()),
            })
        ));
    }
    let mut text = match &*packaged {
        [] => "Segue is removed\n".to_owned(),
        nodes => format!("Segue is removed, except for its package on {}\n", nodes.join(", ")),
    };
    text.extend(saved.map(|saved| saved.describe()));
    for (host, instances) in left_behind {
        text += &format!(
            "{host} was skipped; if it returns, run this there as root:\n  {}\n",
            deploy::manual_removal(&instances)
        );
    }
    print_prose(&text).map(drop)
}

/// Runs `segue remote`, which reads one request from stdin and prints the response.
///
/// # Errors
/// Fails if the request can't be parsed or carried out.
pub async fn answer() -> Result<(), Failure> {
    // The parser's message could quote a secret.
    let request = serde_json::from_reader(io::stdin())
        .map_err(|_| Failure::failed("the request comes from another version of Segue"))?;
    let answer = node::answer(request, inspect, sample::text)
        .await
        .map_err(|error| Failure::failed(format_args!("{error:#}")))?;
    print(&format!("{answer}\n"))
}
