//! `segue init`: generates the sidecar files for a running cluster, without modifying the cluster.

mod next_steps;
pub(super) mod questions;

use std::{path::PathBuf, sync::Arc};

use clap::Args;
use segue_base::tls::Files;
use segue_config::{KnownProtocol, StoreAddress, address::ParseStoreAddressError};
use segue_family_redis::{RedisFamily, init::RedisRecipes};
use segue_ops::init::{
    self, Context, InitOptions, Plan,
    hooks::{self, Hook},
};
use segue_store::{
    driver::Probe,
    family::{Family, Wording},
};

pub use super::released::init as run;
use super::{Failure, print, sample};
use crate::registry;
use questions::Prompts;

/// The protocol that `segue init` generates configs for. No other protocol supports cluster discovery.
const PROTOCOL: &str = "redis";

#[derive(Clone, Debug, Args)]
#[command(after_help = "\
Examples:
  segue init --store 10.0.0.1                       write segue-nodes/NODE
  segue init --store 10.0.0.1 --password-file FILE  log in to the servers
  segue init --store 10.0.0.1 --witness 10.0.0.9    add a voter without a server
  segue init --store 127.0.0.1:6401 --program /opt/redis-VERSION/redis-server
  segue init --renew                                renew the certificates

It changes nothing in the cluster. For anything that it can't detect, it prompts or suggests an option.")]
pub struct InitArgs {
    /// A server or a Sentinel of the cluster, from which the others are found [default port: 6379].
    #[arg(long, value_name = "HOST[:PORT]", value_parser = with_default_port, required_unless_present = "renew", visible_alias = "server")]
    pub store: Option<StoreAddress>,
    /// User that the sidecars log in to the servers with.
    #[arg(long, value_name = "NAME", requires = "password_file", alias = "user")]
    pub username: Option<String>,
    /// File with the password of the servers.
    #[arg(long, value_name = "FILE")]
    pub password_file: Option<PathBuf>,
    /// File with the password of the Sentinels, if they have one.
    #[arg(long, value_name = "FILE")]
    pub sentinel_password_file: Option<PathBuf>,
    #[command(flatten)]
    pub tls: TlsArgs,
    /// Output directory to create.
    #[arg(long, value_name = "DIR", default_value = "segue-nodes")]
    pub out: PathBuf,
    /// Path of the server binary, with VERSION in place of the version number.
    #[arg(long, value_name = "PATH")]
    pub program: Option<String>,
    /// The servers of --program run under systemd, and so will the sidecars.
    #[arg(long)]
    pub systemd: bool,
    /// Hook to use instead of the built-in step, such as 'stop=systemctl stop redis'; repeatable.
    #[arg(long = "hook", value_name = "NAME=COMMAND", value_parser = hooks::parse_hook)]
    pub hooks: Vec<Hook>,
    /// User that the servers run as. Enables interception of their links; see segue intercept.
    #[arg(long, value_name = "NAME", visible_alias = "server-user")]
    pub store_user: Option<String>,
    /// Use explicit links even where the kernel could redirect connections.
    #[arg(long, conflicts_with = "store_user")]
    pub links: bool,
    /// Host for a sidecar without a server, which only votes.
    #[arg(long, value_name = "HOST")]
    pub witness: Option<String>,
    /// First of the ports that the sidecars use, four for each on a host, or five in a cluster with shards
    /// [default: 7401, 9901, 9902 and 9464, also 17401].
    #[arg(long, value_name = "PORT", value_parser = clap::value_parser!(u16).range(1..))]
    pub ports: Option<u16>,
    /// Renew the certificates in the output directory.
    #[arg(long, conflicts_with_all = ["store", "witness", "program"])]
    pub renew: bool,
    /// Print the result as JSON.
    #[arg(long)]
    pub json: bool,
}

#[derive(Debug, Args)]
pub(crate) struct Arguments {
    #[command(flatten)]
    pub args: InitArgs,
    /// Serve the metrics on each node's address instead of loopback, and write a prometheus.yml that scrapes them.
    #[arg(long, conflicts_with = "renew")]
    pub metrics: bool,
}

#[derive(Clone, Debug, Args)]
pub struct TlsArgs {
    /// CA of the servers' certificates, if they use TLS: the same as their tls-ca-cert-file.
    #[arg(long, value_name = "FILE", requires_all = ["tls_certificate", "tls_key"])]
    pub tls_ca: Option<PathBuf>,
    /// Certificate that the sidecars present to the servers, signed by that CA.
    #[arg(long, value_name = "FILE", requires = "tls_ca")]
    pub tls_certificate: Option<PathBuf>,
    /// Unencrypted private key for --tls-certificate.
    #[arg(long, value_name = "FILE", requires = "tls_ca")]
    pub tls_key: Option<PathBuf>,
}

fn with_default_port(text: &str) -> Result<StoreAddress, String> {
    refuse_socket(text)?;
    let address = text
        .parse()
        .or_else(|error: ParseStoreAddressError| StoreAddress::from_parts(text, "6379").ok_or(error));
    address.map_err(|error| error.to_string())
}

/// Returns the value of `--store`, unless it is the path of a Unix socket.
pub(super) fn refuse_socket(text: &str) -> Result<String, String> {
    if text.contains('/') && !text.contains("://") || text.starts_with("unix:") {
        return Err(format!("expected a host, not a path. {}", init::NEEDS_PORT));
    }
    Ok(text.to_owned())
}

/// Returns the probe that `segue init` and `segue deploy` use to discover a cluster of Redis servers.
pub(super) fn probe() -> Result<Arc<dyn Probe>, Failure> {
    registry::family(PROTOCOL)
        .and_then(|family| family.probe)
        .ok_or_else(|| Failure::failed("cannot query any server for its cluster"))
}

pub(super) fn context<'a>(
    probe: &'a dyn Probe,
    wording: &'a Wording,
    protocols: &'a [KnownProtocol<'a>],
    questions: &'a Prompts,
) -> Context<'a> {
    Context {
        protocol: PROTOCOL,
        probe,
        recipes: &RedisRecipes,
        wording,
        protocols,
        script: sample::text,
        questions,
    }
}

/// Generates a directory for each node, or renews the certificates in existing ones. `asks` enables interactive prompts.
///
/// # Errors
/// Fails if a server is unreachable, a required option is missing, or the output directory isn't writable.
pub(crate) async fn execute(
    arguments: &Arguments,
    protocols: &[KnownProtocol<'_>],
    asks: bool,
) -> Result<(), Failure> {
    let args = &arguments.args;
    let out = &args.out;
    let (json, text) = if let Some(store) = &args.store {
        let plan = write(arguments, store.clone(), &*probe()?, protocols, &Prompts::new(asks)).await?;
        (args.json.then(|| next_steps::json(&plan, out)), next_steps::text(&plan, out))
    } else {
        let renewed = init::renew(out)?;
        let json = args.json.then(|| serde_json::json!({ "folder": out, "renewed": renewed }));
        (json, next_steps::after_renewal(out, &renewed))
    };
    print(&json.map_or(text, |json| format!("{json:#}\n")))
}

async fn write(
    Arguments { args, metrics }: &Arguments,
    store: StoreAddress,
    probe: &dyn Probe,
    protocols: &[KnownProtocol<'_>],
    questions: &Prompts,
) -> Result<Plan, Failure> {
    let args = args.clone();
    let TlsArgs { tls_ca, tls_certificate, tls_key } = args.tls;
    let options = InitOptions {
        store,
        username: args.username,
        password_file: args.password_file,
        manager_password_file: args.sentinel_password_file,
        tls: tls_ca.zip(tls_certificate).zip(tls_key).map(|((ca, certificate), key)| Files {
            certificate,
            key,
            ca,
        }),
        out: args.out,
        program: args.program,
        hooks: args.hooks,
        systemd: args.systemd,
        store_user: args.store_user,
        links: args.links,
        witness: args.witness,
        ports: args.ports,
        opens_metrics: *metrics,
    };
    Ok(init::run(&options, &context(probe, &RedisFamily.wording(), protocols, questions)).await?)
}

#[cfg(test)]
mod tests;
