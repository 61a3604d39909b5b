//! Holds `segue rescue` to its word. Each seed draws a volume and its history, and a real server then checks every claim.

mod case;
mod findings;

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    process::{Command, Stdio},
};

use anyhow::{Context, Result, ensure};
use segue_lab::{stores::Store, tier};
use serde_json::Value;

use crate::container::contents;
use case::{Case, KEYS, Owners, Service};

/// The share of refusals above which the rescue would be of little use.
const REFUSED_PERCENT_MAX: usize = 35;

#[test]
fn every_claim_of_a_rescue_is_true_and_no_original_is_gone() -> Result<()> {
    let seeds = tier::seeds(0..24, 0..400)?;
    let (count, mut refused) = (seeds.clone().count(), 0);
    for seed in seeds {
        let case = Case::draw(seed)?;
        if let Some(problem) = rescue_and_check(&case).with_context(|| format!("seed {seed}: {case:?}"))? {
            println!("seed {seed} is refused: {problem}");
            refused += 1;
        }
    }
    println!("{refused} of {count} rescues were refused");
    ensure!(count < 24 || refused * 100 <= count * REFUSED_PERCENT_MAX);
    Ok(())
}

/// Returns the reason if the rescue refuses.
fn rescue_and_check(case: &Case) -> Result<Option<String>> {
    let service = case.set_up()?;
    let (before, twin) = (contents(&service.data()), service.twin()?);
    let report = rescue(case, &service, &[])?;
    assert_kept(&before, &service).with_context(|| report.to_string())?;
    if report["outcome"] == "failed" {
        let mut after = contents(&service.data());
        after.retain(|path, _| !path.to_string_lossy().contains("segue-ignored-"));
        ensure!(after == before && !case.is_easy(), "{report}");
        return Ok(Some(report["problem"].to_string()));
    }
    let is_complete = claimed_keys(case, &report) == Some(KEYS);
    ensure!(is_complete || !case.is_easy(), "keys are lost without any damage: {report}");
    check_service(case, &service, &report, &before).with_context(|| report.to_string())?;

    // The count of a copy is a claim too.
    let is_alternative =
        |copy: &&Value| copy["is_loaded"] == false && copy["is_damaged"] == false && copy["keys"].is_u64();
    if let Some(copy) = copies(&report).filter(is_alternative).max_by_key(|copy| copy["keys"].as_u64()) {
        let before = contents(&twin.data());
        let chosen = rescue(case, &twin, &["--from", copy["name"].as_str().context("no name")?])?;
        ensure!(chosen["keys"] == copy["keys"], "{copy} gives {chosen}");
        check_service(case, &twin, &chosen, &before).with_context(|| chosen.to_string())?;
    }
    Ok(None)
}

fn rescue(case: &Case, service: &Service, flags: &[&str]) -> Result<Value> {
    let mut segue = Command::new(env!("CARGO_BIN_EXE_segue"));
    segue.arg("rescue").arg(service.data()).args(["--yes", "--json"]).args(flags);
    segue.arg("--program").arg(Store::want(case.reader)?.server).stdin(Stdio::null());
    if case.gives_command {
        segue.args(["--", "redis-server"]).arg(service.config());
    }
    let output = segue.output()?;
    let report: Value = serde_json::from_slice(&output.stdout).with_context(|| format!("{output:?}"))?;
    ensure!(output.status.success() == (report["outcome"] != "failed"), "{output:?}");
    Ok(report)
}

fn copies(report: &Value) -> impl Iterator<Item = &Value> {
    report["copies"].as_array().into_iter().flatten()
}

/// Starts the real service, has it rewrite its files, and restarts it.
fn check_service(
    case: &Case,
    service: &Service,
    report: &Value,
    before: &BTreeMap<PathBuf, Vec<u8>>,
) -> Result<()> {
    if case.owners == Owners::RootsFiles {
        ensure!(
            before.is_empty() || report["warnings"].to_string().contains("chown -R"),
            "the owners are not mentioned"
        );
        service.set_owners(Owners::Service)?;
    }
    let Some(claimed) = claimed_keys(case, report) else {
        ensure!(report["unchecked"].to_string().contains("appendonly"));
        return Ok(());
    };
    let mut server = service.start(case.reader)?.context("the server doesn't start")?;
    ensure!(server.keys()? == claimed, "the server has {} keys", server.keys()?);
    server.write("later", 1)?;
    server.rewrite(case.then)?;
    server.stop()?;
    let mut server = service.start(case.reader)?.context("the server doesn't restart")?;
    ensure!(server.keys()? == claimed + 1, "the server has {} keys after its restart", server.keys()?);
    server.stop()?;

    let mut precious = before.clone();
    if report["originals"].is_null() {
        // The server may overwrite its own files, but not a much larger snapshot.
        let is_larger = |path: &Path| {
            let is_it = |copy: &&Value| copy["name"].as_str().is_some_and(|name| path.ends_with(name));
            copies(report).find(is_it).is_some_and(|copy| copy["keys"].as_u64() > Some(2 * claimed))
        };
        precious.retain(|path, _| {
            path.extension().is_some_and(|own| own == "rdb")
                && path.parent() == Some(&service.data())
                && is_larger(path)
        });
    }
    assert_kept(&precious, service)
}

/// Returns the number of keys that the report promises for this service, if it promises any.
fn claimed_keys(case: &Case, report: &Value) -> Option<u64> {
    if case.gives_command {
        return report["keys"].as_u64();
    }
    // Each file has its own count. An append-only file in the other layout is converted if the release's own has no keys.
    let names: &[&str] = match case.reader {
        _ if !case.then.appends() => &["dump.rdb"],
        "redis-6.2" => &["appendonly.aof", "appendonlydir"],
        _ => &["appendonlydir", "appendonly.aof"],
    };
    let count = |name: &&str| copies(report).find(|copy| copy["name"] == *name)?["keys"].as_u64();
    names.iter().filter_map(count).reduce(|own, other| if own > 0 { own } else { other })
}

fn assert_kept(originals: &BTreeMap<PathBuf, Vec<u8>>, service: &Service) -> Result<()> {
    let now = contents(&service.data());
    for (path, content) in originals {
        ensure!(now.values().any(|own| own == content), "the original of {} is gone", path.display());
    }
    Ok(())
}
