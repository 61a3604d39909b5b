//! Tests the result of a rollback after a single server has restarted in place, when a crash could escape the polls.

use std::path::Path;

use anyhow::{Result, ensure};
use segue_lab::{child::write_script, inited::Site, port, stores::Store};
use serde_json::{Value, json};

fn single_server(lines: &str) -> Result<Site> {
    let mut site = Site::new(Path::new(env!("CARGO_BIN_EXE_segue")), &["redis-7.0", "redis-8.0"], 1)?;
    site.nodes[0].configure(lines)?;
    site.start("redis-7.0", &[])?;
    site.init(&[], "")?;
    Ok(site)
}

fn result_of_round_trip(site: &Site) -> Result<Value> {
    site.upgrade("start --to redis-8.0")?;
    site.upgrade("rollback")?;
    Ok(site.status()?["data"].take())
}

#[test]
fn the_moment_after_a_restart_is_covered_only_if_the_log_shows_the_server_s_starts() -> Result<()> {
    for (level, exceptions) in [("notice", 0), ("warning", 1)] {
        let result = result_of_round_trip(&single_server(&format!("loglevel {level}\n"))?)?;
        let unconfirmed = result["unconfirmed_starts"].as_array().map(Vec::len);
        assert_eq!((&result["loss"], unconfirmed), (&json!("none"), Some(exceptions)), "{result}");
    }
    Ok(())
}

#[test]
fn a_process_that_serves_and_crashes_within_the_start_casts_doubt() -> Result<()> {
    let site = single_server("")?;
    let (store, dir) = (Store::want("redis-8.0")?, site.nodes[0].dir.display());
    // The first process has a port of its own, so that no poll can see it.
    let (server, hidden_port) = (store.server.display(), port::free()?);
    let script = format!(
        r#"#!/bin/sh
case "$1" in '{dir}/server.conf')
  '{server}' "$@" --port {hidden_port} --daemonize no &
  until grep -q "^$!:M .*Ready to accept" '{dir}/log'; do sleep 0.05; done
  kill -9 $!; wait;;
esac
exec '{server}' "$@"
"#
    );
    write_script(&site.root().join(store.name()).join("server"), &script)?;

    let result = result_of_round_trip(&site)?;
    ensure!(result["loss"] == "unknown" && result.to_string().contains("restarted as master"), "{result}");
    Ok(())
}
