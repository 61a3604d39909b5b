//! `segue leave`: reconnects this node's server directly to its master, so that the sidecar can be removed.

use std::{path::Path, sync::Arc};

use clap::Args;
use parking_lot::Mutex;
use segue_config::{Config, KnownProtocol};
use segue_family_redis::leave::{ADDRESS_SETTINGS, KEPT_COPIES, check_addresses};
use segue_ops::{
    Event, Progress,
    init::SECRET_FILES,
    leave::{self, Report},
};
use serde_json::json;

use super::store_access;
use crate::cli::{ConfigArgs, Failure, print};

#[derive(Clone, Debug, Args)]
#[command(after_help = "\
Run it on every node, on the master's node last. It prints what can be removed then.

  segue leave --config /etc/segue/segue.toml

It refuses while an upgrade is not over or the servers run different releases. No write is lost.")]
pub struct LeaveArgs {
    #[command(flatten)]
    pub config: ConfigArgs,
    /// Accept a full sync, if this node's server can't resume with a partial resync.
    #[arg(long)]
    pub full_sync: bool,
    /// Only check whether this node still needs its sidecar. Exit code 1: it does.
    #[arg(long, conflicts_with = "full_sync", visible_alias = "dry-run")]
    pub check: bool,
    /// Print what was done, and what can be removed, as JSON at the end.
    #[arg(long)]
    pub json: bool,
}

/// Reconnects this node's server directly to its master, and prints cleanup instructions.
///
/// # Errors
/// Fails if Segue is still needed or the direct connection can't be established. The server then keeps replicating as before.
pub async fn run(args: &LeaveArgs, protocols: &[KnownProtocol<'_>]) -> Result<(), Failure> {
    let file = &args.config.config;
    let config = Config::load(file, protocols)?;
    let servers = store_access::servers(&config);
    let messages = Arc::new(Mutex::new(Vec::new()));
    let steps = messages.clone();
    let as_json = args.json;
    let progress: Progress = Arc::new(move |event| match event {
        Event::Step(step) if as_json => steps.lock().push(step),
        // The last message reports an unwritable stdout.
        Event::Step(step) => drop(print(&format!("{step}\n"))),
        _ => {}
    });
    let last = if args.check {
        leave::check(&config, file, &servers, &progress).await?;
        format!("{} no longer needs Segue\n", config.node.id)
    } else {
        let report = leave::run(&config, args.full_sync, &servers, check_addresses, &progress).await?;
        farewell(&config, file, &report)
    };
    if !as_json {
        return print(&last);
    }
    messages.lock().push(last.trim_end().to_owned());
    let answer = json!({ "node": &*config.node.id, "needs_segue": false, "messages": *messages.lock() });
    print(&format!("{answer:#}\n"))
}

/// Returns the instructions for removing Segue from this node.
fn farewell(config: &Config, file: &Path, report: &Report) -> String {
    let mut text = format!("{} no longer needs Segue. Remove it from this node:\n", config.node.id);
    let set_up = file.with_file_name("set-up.sh");
    if set_up.exists() {
        text += &format!("  sh {} remove\n", set_up.display());
    } else {
        text += "  systemctl disable --now segue     # or stop `segue run` another way\n";
        if config.intercept.is_some() {
            text += "  # and whatever calls `segue intercept install` when the host starts\n";
            text += &format!(
                "  segue intercept remove --config {}     # what is left of the rules\n",
                file.display()
            );
        }
        text += &format!("  rm -r {}\n  rm {}\n", config.state.dir.display(), file.display());
        for secret in
            SECRET_FILES.iter().map(|name| file.with_file_name(name)).filter(|secret| secret.exists())
        {
            text += &format!("  rm {}\n", secret.display());
        }
    }
    let data_dir = config.upgrade.as_ref().and_then(|upgrade| upgrade.data_dir.as_ref());
    let copies = KEPT_COPIES.iter().filter_map(|name| Some(data_dir?.join(name)));
    for copy in copies.filter(|copy| copy.exists()) {
        text +=
            &format!("  rm -r {}     # data from before the last change of the release\n", copy.display());
    }
    if let Some(etcd) = &config.etcd {
        let keys = format!("{}{}/", etcd.prefix, etcd.cluster);
        text += &format!("  etcdctl del --prefix {keys}     # once all nodes have left\n");
    }
    if config.node.store.is_some() && !config.links.is_empty() {
        let address = report
            .left
            .as_ref()
            .map_or_else(|| "the address of a sidecar".to_owned(), |left| format!("{left}, a sidecar"));
        text += &format!(
            "Check the config file of the server and what starts it: neither may name {address}, in {ADDRESS_SETTINGS}.\n"
        );
    }
    if report.has_bus {
        text += "End the sidecars once all nodes have run this: until then, they reach the servers through each other.\n";
    }
    text
}

#[cfg(test)]
mod tests {
    use segue_core::Protocol;

    use super::*;

    #[test]
    fn the_farewell_names_what_can_be_removed() {
        let file = Path::new("/etc/segue/segue.toml");
        let text = "[node]\nid = \"n1\"\nprotocol = \"redis\"\nstore = \"127.0.0.1:6401\"\n\
                    [[link]]\nlisten = \"127.0.0.1:7401\"\nto = \"store\"";
        let config = Config::parse(file, text, &[(&segue_redis::Redis as &dyn Protocol).into()]).unwrap();
        let text = farewell(&config, file, &Report { left: "10.0.0.1:7401".parse().ok(), has_bus: false });
        for part in [
            "systemctl disable --now segue",
            "rm -r /etc/segue/segue-state\n",
            "name 10.0.0.1:7401, a sidecar",
        ] {
            assert!(text.contains(part), "{part} is not in\n{text}");
        }
    }
}
