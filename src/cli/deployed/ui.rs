//! `segue ui`: serves the status page of a deployed cluster on the operator's machine.

use std::{fs, io, net::Ipv4Addr, path::Path, process::Stdio};

use clap::Args;
use segue_ops::deploy::Inventory;
use tokio::{net::TcpListener, process::Command};

use super::connection::{Access, Connection};
use crate::{
    admin::gateway::Gateway,
    cli::{Failure, operator::Operator, print, signals::interruptible},
};

#[derive(Clone, Debug, Args)]
#[command(after_help = "\
The printed link works once, and lets that browser control the cluster. Other users of this machine can only read the status.")]
pub struct UiArgs {
    /// Cluster that was deployed from this machine [default: the only one].
    #[arg(long, value_name = "NAME")]
    pub cluster: Option<String>,
    /// Node whose page is shown [default: the first that answers].
    #[arg(long, value_name = "NAME")]
    pub node: Option<String>,
    /// Local port of the tunnel [default: a free one].
    #[arg(long)]
    pub port: Option<u16>,
}

/// Runs `segue ui` until Ctrl-C is pressed.
///
/// # Errors
/// Fails if no sidecar is reachable or the tunnel breaks.
pub async fn run(args: &UiArgs, operator: &Operator) -> Result<(), Failure> {
    let cluster = Inventory(operator.clusters.clone()).get(args.cluster.as_deref())?;
    // This process owns the port, so it closes with the command, whatever becomes of ssh.
    let listener =
        TcpListener::bind((Ipv4Addr::LOCALHOST, args.port.unwrap_or_default())).await.map_err(|error| {
            Failure::failed(format_args!("cannot use the local port ({error}): choose another --port"))
        })?;
    let address = listener.local_addr().map_err(Failure::failed)?;
    let connection = Connection::open(&cluster, args.node.as_deref(), Access::Control, operator).await?;
    let gateway =
        Gateway::new(connection.sidecar(), address, operator.user.clone()).map_err(Failure::failed)?;
    let Connection { host, tunnel, shell, .. } = connection;

    let link = gateway.new_link().map_err(Failure::failed)?;
    print(&format!(
        "{link}\nshows cluster {} through {}; the link works once, and ctrl-c closes the tunnel\n",
        cluster.name, host.id
    ))?;
    if operator.has_display {
        let _has_no_browser = open_browser(&gateway, &tunnel.socket.with_file_name("open.html"));
    }
    tokio::select! {
        () = gateway.serve(listener) => Ok(()),
        lost = interruptible(move || Ok(shell.wait()), "") => match lost {
            Ok(lost) => Err(lost.into()),
            Err(_interrupted) => Ok(()),
        },
    }
}

/// Opens a fresh one-time login URL in the browser. The URL is passed through a private redirect file, because command lines are
/// visible to all users.
fn open_browser(gateway: &Gateway, file: &Path) -> io::Result<()> {
    let link = gateway.new_link()?;
    fs::write(
        file,
        format!(
            "<!doctype html><meta http-equiv=\"refresh\" content=\"0;url={link}\"><title>Segue</title>\n"
        ),
    )?;
    Command::new("xdg-open").arg(file).stdout(Stdio::null()).stderr(Stdio::null()).spawn().map(drop)
}
