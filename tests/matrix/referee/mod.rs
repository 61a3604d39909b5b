//! Replicates generated commands through Segue, and validates each replica's stream on an independent server of the same release.
//!
//! A replica doesn't reply to its master, and older ones don't even log syntax errors. A server does reply when a client sends it
//! the same commands, so each release also runs as a referee. The commands are generated from the grammar that the master itself
//! reports, with argument orders and letter cases that its parser may or may not accept. They are grouped into episodes, which are
//! short sequences that each use their own keys.

mod findings;
mod trial;

use anyhow::{Result, ensure};
use segue_lab::{
    grammar::Grammar,
    progress::Progress,
    server::{Options, Server},
    stores::{self, Family, Store, Version},
    tier,
};

use findings::Findings;
use trial::Trial;

/// Number of episodes for each master, by default and in the full tier.
const ROUNDS: u64 = 50;
const ROUNDS_ALL: u64 = 600;
/// Number of episodes after which the servers are compared and emptied.
const COMPARED_AFTER: usize = 50;
/// The oldest release that reports its command grammar. Earlier releases support a subset of that grammar.
const OLDEST_DOCUMENTED: &str = "redis-7.0";

/// The subset of the test selected by environment variables.
struct Selection {
    seeds: std::ops::Range<u64>,
    /// Name prefixes for the master and the replica.
    pair: (String, String),
}

impl Selection {
    fn read() -> Result<Self> {
        let seeds = tier::seeds(1..ROUNDS + 1, 1..ROUNDS_ALL + 1)?;
        let pair = tier::only().unwrap_or_default();
        let (master, replica) = pair.split_once('/').unwrap_or((&pair, ""));
        Ok(Self { seeds, pair: (master.to_owned(), replica.to_owned()) })
    }
}

#[test]
fn no_replica_is_sent_a_command_that_its_release_refuses() -> Result<()> {
    let selection = Selection::read()?;
    let progress = Progress::new("stores");
    let stores = stores::fetch(&stores::all_names(), &progress);
    progress.finish();
    let stores = stores?;
    let start = |store: &Store| Server::start(store, Options::new());
    let oldest = start(&Store::want(OLDEST_DOCUMENTED)?)?;
    let mut findings = Findings::default();
    let (masters, replicas) = (&selection.pair.0, &selection.pair.1);
    let masters: Vec<_> = stores.iter().filter(|store| store.name().starts_with(masters)).collect();
    ensure!(!masters.is_empty(), "no master is called {}", selection.pair.0);
    // A master's own release shows which findings are none of Segue's.
    let is_needed = |store: &&Store| {
        store.name().starts_with(replicas) || masters.iter().any(|master| master.name() == store.name())
    };
    let needed: Vec<_> = stores.iter().filter(is_needed).collect();
    let replicas = needed.iter().map(|store| start(store)).collect::<Result<Vec<_>>>()?;
    let referees = needed.iter().map(|store| start(store)).collect::<Result<Vec<_>>>()?;
    for store in masters {
        let is_old = store.family == Family::Redis && store.version < Version::new(7, 0, 0);
        let newest = if is_old { store.version } else { Version::new(u32::MAX, 0, 0) };
        let mut master = start(store)?;
        let grammar = Grammar::ask(&mut if is_old { &oldest } else { &master }.client()?, newest)?;
        let mut seeds = selection.seeds.clone().collect::<Vec<_>>().into_iter().peekable();
        while seeds.peek().is_some() {
            let played = play(&master, &replicas, &referees, &grammar, &mut seeds, &mut findings);
            // Some releases have faults that generated commands find. The next seeds need a new master.
            match played {
                Err(error) if !master.is_running()? => findings.crashed(store, &error)?,
                played => played?,
            }
            if seeds.peek().is_some() {
                master = start(store)?;
            }
        }
    }
    println!("{findings}");
    findings.verdict()
}

/// Links the servers, and plays the episodes with these seeds.
fn play(
    master: &Server,
    replicas: &[Server],
    referees: &[Server],
    grammar: &Grammar,
    seeds: &mut impl Iterator<Item = u64>,
    findings: &mut Findings,
) -> Result<()> {
    let mut trial = Trial::start(master, replicas, referees)?;
    loop {
        let played = seeds.by_ref().take(COMPARED_AFTER).map(|seed| trial.play(grammar.episode(seed)));
        let played = played.collect::<Result<Vec<_>>>()?;
        if played.is_empty() {
            return Ok(());
        }
        trial.judge(&played, findings)?;
    }
}
