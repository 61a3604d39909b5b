//! Checks that every pair of servers that can replicate over a direct link can also replicate through Segue.
//!
//! Each row of the table is a master in one [`Mode`], with a replica of every release. The replicas first connect directly, to find
//! the pairs that link natively. Each of those pairs must then replicate through a sidecar and end up with equal data.
//!
//! By default, `SEGUE_SEED` chooses one master for each mode. `SEGUE_TIER=all` runs every row, and `SEGUE_ONLY=redis-8.0/login` or
//! `SEGUE_ONLY=redis-8.0/login/valkey-8.1` reruns a single one.

use std::thread;

use anyhow::{Context, Result, ensure};
use fastrand::Rng;
use segue_lab::{
    stores::{self, Store},
    tier,
};

use links::{Links, first_line, start};
use mode::Mode;

mod links;
mod mode;
pub mod modules;

/// Default seed for selecting rows.
const SEED: u64 = 1;
/// Default number of replicas to test in cluster mode. Kept small because each needs a cluster of its own.
const CLUSTERS: usize = 3;
/// Number of rows that are tried at the same time. Most of a row's time is spent waiting for replicas that never link.
const ROWS_AT_ONCE: usize = 3;
/// The newest release that can load the Redis 7.4 modules.
const NEWEST_WITH_MODULES: &str = "redis-8.2";

/// A master in one mode, with replicas.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Row {
    master: String,
    mode: Mode,
    replicas: Vec<String>,
    /// Stop trying further replicas once this many have linked natively.
    enough: usize,
}

/// Returns the selected rows.
fn rows() -> Result<Vec<Row>> {
    let stores: Vec<String> = stores::all_names().iter().map(ToString::to_string).collect();
    let row = |master: &String, mode| Row {
        master: master.clone(),
        mode,
        replicas: stores.clone(),
        enough: usize::MAX,
    };
    let masters = |mode: Mode| stores.iter().filter(move |master| mode.is_for(master));
    let every = || Mode::ALL.into_iter().flat_map(|mode| masters(mode).map(move |master| (master, mode)));
    match tier::only().as_deref() {
        None if tier::is_all() => Ok(every().map(|(master, mode)| row(master, mode)).collect()),
        Some(selected) => {
            let words: Vec<_> = selected.split('/').collect();
            let [master, mode, replica @ ..] = &words[..] else {
                anyhow::bail!("SEGUE_ONLY={selected}: expected MASTER/MODE or MASTER/MODE/REPLICA")
            };
            let found = every().find(|(name, named)| name == master && named.label() == *mode);
            let (master, mode) = found.with_context(|| format!("SEGUE_ONLY={selected} is no row"))?;
            let mut row = row(master, mode);
            row.replicas.retain(|name| replica.is_empty() || replica.contains(&name.as_str()));
            Ok(vec![row])
        }
        None => {
            let seed = tier::seed()?.unwrap_or(SEED);
            let mut rng = Rng::with_seed(seed);
            println!("SEGUE_SEED={seed}");
            let choose = |mode| Some(row(rng.choice(masters(mode).collect::<Vec<_>>())?, mode));
            let mut rows: Vec<_> = Mode::ALL.into_iter().filter_map(choose).collect();
            for row in rows.iter_mut().filter(|row| row.mode == Mode::Cluster) {
                rng.shuffle(&mut row.replicas);
                row.enough = CLUSTERS;
            }
            Ok(rows)
        }
    }
}

#[test]
fn what_links_natively_links_through_segue() -> Result<()> {
    let rows = rows()?;
    let wrong = thread::scope(|scope| {
        let share = |first| {
            let own = rows.iter().skip(first).step_by(ROWS_AT_ONCE);
            scope.spawn(|| own.map(try_row).collect::<Result<Vec<_>>>())
        };
        let shares: Vec<_> = (0..ROWS_AT_ONCE).map(share).collect();
        shares.into_iter().map(|share| share.join().unwrap()).collect::<Result<Vec<_>>>()
    })?;
    let wrong = wrong.concat().concat();
    ensure!(wrong.is_empty(), "{} links work only without Segue:\n{}", wrong.len(), wrong.join("\n\n"));
    Ok(())
}

/// Runs a row, and returns a description of each link that works directly but fails through Segue.
fn try_row(row: &Row) -> Result<Vec<String>> {
    let Row { master, mode, replicas, enough } = row;
    // The nodes of a cluster would mix their roles, so that each pair gets one of its own.
    let groups: Vec<&[String]> =
        if *mode == Mode::Cluster { replicas.chunks(1).collect() } else { vec![replicas] };
    let (mut native, mut failed) = (0, Vec::new());
    for group in groups {
        if native >= *enough {
            break;
        }
        match compare_links(master, *mode, group) {
            Ok((linked, problems)) => {
                native += linked;
                failed.extend(problems);
            }
            Err(error) => failed.push((group.join(", "), format!("{error:#}"))),
        }
    }
    println!("{master:12} {mode:12} {native:2} of {} link natively, {} fail", replicas.len(), failed.len());
    // A row in which nothing links shows nothing.
    let is_whole = replicas.len() > 1 && (*mode != Mode::Modules || loads_modules(master));
    ensure!(native > 0 || !is_whole, "{master} has no replica without Segue in the mode {mode}: {failed:?}");
    let described = failed.into_iter().map(|(replica, problem)| {
            format!(
                "{master} to {replica}, {mode}: {problem}\nto repeat it: SEGUE_ONLY={master}/{mode}/{replica} cargo \
                 test --test matrix link_table"
            )
        });
    Ok(described.collect())
}

/// Returns the number of replicas that link natively, and those among them that fail through Segue.
fn compare_links(master: &str, mode: Mode, replicas: &[String]) -> Result<(usize, Vec<(String, String)>)> {
    if mode == Mode::Modules && !loads_modules(master) {
        return Ok((0, Vec::new()));
    }
    let direct = Links::start(master, mode, replicas, false)?;
    let mut native = Vec::new();
    for (name, result) in direct.follow()? {
        match result {
            Ok(()) => native.push(name),
            Err(error) => println!("  {master} to {name}, {mode}, without Segue: {}", first_line(&error)),
        }
    }
    drop(direct);
    if native.is_empty() {
        return Ok((0, Vec::new()));
    }
    let through = Links::start(master, mode, &native, true)?;
    let failed = through.follow()?.into_iter().filter_map(|(name, result)| Some((name, result.err()?)));
    let log = |problem| format!("{problem:#}\n{}", through.refusals());
    Ok((native.len(), failed.map(|(name, problem)| (name, log(problem))).collect()))
}

fn loads_modules(store: &str) -> bool {
    let started =
        Store::want(store).and_then(|store| start(&store, Mode::Modules, Mode::Modules.arguments(&store)?));
    if let Err(error) = &started {
        println!("  {store} can't load the modules: {}", first_line(error));
    }
    started.is_ok()
}

/// Most of these replicas need a rewritten link, which must carry module data just as an unchanged link does.
#[test]
fn the_content_of_modules_reaches_every_store_that_has_them() -> Result<()> {
    let stores: Vec<String> = stores::all_names().iter().map(ToString::to_string).collect();
    let masters = match tier::only().as_deref() {
        None => tier::releases(&[NEWEST_WITH_MODULES])?,
        Some(selected) => vec![selected.split('/').next().unwrap_or_default().to_owned()],
    };
    let mut wrong = Vec::new();
    for master in masters.iter().filter(|master| loads_modules(master)) {
        let links = Links::start(master, Mode::Modules, &stores, true)?;
        let results = links.follow()?;
        println!("{master:12} modules through Segue: {} replicas", results.len());
        ensure!(!results.is_empty(), "no server can load the modules");
        wrong.extend(results.into_iter().filter_map(|(replica, result)| {
            result.err().map(|problem| format!("{master} to {replica}: {problem:#}\n{}", links.refusals()))
        }));
    }
    ensure!(wrong.is_empty(), "{} replicas lack content of modules:\n{}", wrong.len(), wrong.join("\n\n"));
    Ok(())
}
