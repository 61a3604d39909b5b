//! Assesses the memory and the commands of a rehearsed release. The comparison covers its content.

use futures_util::future::join_all;
use segue_agent::evidence::rehearsal;
use segue_api::assessment::{Assessment, Finding, MemoryEstimate, Method};
use segue_config::Config;
use segue_core::Release;
use segue_store::driver::ConnectOptions;

use super::live::Live;
use crate::{
    assess,
    connection::{Connection, StoreError, pool},
    server::effective::{config_command, read_settings, set},
};

/// Has the scratch server encode values as the live one does, so that it needs the same memory as a real one.
pub async fn copy_encodings(live: &Live, scratch: &ConnectOptions) -> Result<(), StoreError> {
    let mut server = Connection::open(&live.options).await?;
    let config = config_command(&mut server).await?;
    let mut scratch = Connection::open(scratch).await?;
    let has_own_limit = scratch.info().await?.is_set("maxmemory");
    for (name, value) in read_settings(&mut server, &config).await?.0 {
        if has_own_limit && name.starts_with("maxmemory") {
            continue;
        }
        // A replica doesn't evict.
        if assess::shapes_memory(&name) || name == "maxmemory" {
            let _unknown_there = set(&mut scratch, b"CONFIG", &name, &value).await;
        }
    }
    Ok(())
}

/// Measures the scratch server while it holds all data, and leaves that for the node's sidecar.
pub async fn run(
    config: &Config,
    live: &Live,
    scratch: &ConnectOptions,
    to: &Release,
) -> Result<Assessment, StoreError> {
    let mut counters = assess::counters(&live.options, to).await?;
    counters.usage.spare_bytes = live.spare_bytes;
    // Most commands go to the master.
    for peer in join_all(live.peers.iter().map(|peer| pool::info(peer, "all"))).await.into_iter().flatten() {
        counters.newer_commands.extend(assess::newer_commands(&peer, to));
        counters.usage.is_full |= assess::usage(&peer).is_full;
    }
    let bytes = assess::usage(&Connection::open(scratch).await?.info().await?).data_bytes;
    let need = MemoryEstimate {
        at_ms: assess::now_ms(),
        method: Method::Measured,
        bytes,
        present_bytes: counters.usage.data_bytes,
    };
    let _reported_with_the_result = rehearsal::save_need(&config.state.dir, &live.release, to, need);

    let release = to.to_string();
    let mut findings = vec![Finding::of_memory(&release, &counters.usage, Ok(&need))];
    findings.extend(Finding::of_commands(&release, &counters.newer_commands));
    findings.extend(Finding::of_caveat(&counters));
    Ok(Assessment::new(release, findings))
}
