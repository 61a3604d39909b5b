//! `segue status`: shows the state of the cluster or of one sidecar.

use std::{
    io::{self, IsTerminal},
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use segue_api::Status;
use segue_ops::client::{self, Sidecar, typed};

use super::overview;
use crate::cli::{Failure, StatusArgs, Terminal, output::render, print, print_more};

const REFRESH: Duration = Duration::from_secs(1);

/// Moves the cursor to the top left and clears everything below it (ECMA-48 CUP and ED), which does not flicker.
const CLEAR_SCREEN: &str = "\x1b[H\x1b[J";

/// Prints the status once, or with `--watch`, every second until Ctrl-C.
///
/// # Errors
/// Fails if the sidecar is unreachable or its response can't be parsed. With `--watch` and text output, the error is displayed
/// instead and polling continues.
pub async fn run(args: &StatusArgs, terminal: Terminal) -> Result<(), Failure> {
    let admin = args.admin.sidecar()?;
    if !args.watch {
        return print(&page(&admin, args).await?);
    }
    tokio::select! {
        printed = watch(&admin, args, terminal) => printed,
        _ = tokio::signal::ctrl_c() => Ok(()),
    }
}

async fn watch(admin: &Sidecar, args: &StatusArgs, terminal: Terminal) -> Result<(), Failure> {
    let clears = !args.json && terminal.draws && io::stdout().is_terminal();
    let clear = if clears { CLEAR_SCREEN } else { "" };
    let mut ticks = tokio::time::interval(REFRESH);
    loop {
        ticks.tick().await;
        let text = if args.json {
            client::get(admin, "/v1/status").await.map(|response| format!("{response}\n"))?
        } else {
            let page = page(admin, args).await.unwrap_or_else(|failure| failure.message + "\n");
            format!("{clear}{page}")
        };
        if print_more(&text)?.is_break() {
            return Ok(());
        }
    }
}

pub(crate) async fn page(admin: &Sidecar, args: &StatusArgs) -> Result<String, Failure> {
    let response = client::get(admin, "/v1/status").await?;
    if args.json {
        return Ok(format!("{response:#}\n"));
    }
    let status: Status = typed(response)?;
    if args.details {
        return Ok(render::status(&status, now_unix_s()));
    }
    // A sidecar without a mesh knows only its own links.
    Ok(match client::get(admin, "/v1/upgrade").await.and_then(typed) {
        Ok(cluster) => overview::of_cluster(&cluster, &status, now_unix_s()),
        Err(_) => overview::of_node(status, now_unix_s()),
    })
}

pub(crate) fn now_unix_s() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_secs())
}
