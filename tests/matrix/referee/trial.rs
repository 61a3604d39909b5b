//! A master with its sidecar, all its replicas, and a referee for each replica.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt, thread,
};

use anyhow::{Context, Result, anyhow, ensure};
use redis::{Cmd, Connection, ConnectionLike, Value};
use segue_lab::{
    compare::{self, Difference, What},
    grammar::{Episode, Word},
    recorder::{Command, Recorder},
    server::Server,
    sidecar::Sidecar,
};

use super::findings::Findings;
use crate::cluster::{WAIT_MS, await_acknowledged_by, peer, sidecar_of};

/// Channel on which an end marker is published after each episode. Masters replicate published messages.
const MARK: &str = "episode";
/// Number of episodes after which all replicas have to catch up, because the sidecar keeps only its newest losses.
const EPISODES_AHEAD_MAX: usize = 3;

/// A data loss that Segue reported.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub struct Loss {
    pub kind: String,
    pub what: String,
    pub key: String,
}

/// Losses by replica and episode.
pub type Declared = BTreeMap<(usize, u64), BTreeSet<Loss>>;

pub struct Trial<'a> {
    master: &'a Server,
    client: Connection,
    /// A connection that is never inside a transaction.
    reader: Connection,
    sidecar: Sidecar,
    replicas: &'a [Server],
    referees: &'a [Server],
    recorders: Vec<Recorder>,
    losses_seen: u64,
    declared: Declared,
    ahead: usize,
}

/// An episode and the master's replies to it.
pub struct Played {
    pub episode: Episode,
    /// The master's errors, by step.
    pub refused: BTreeMap<usize, String>,
}

/// The commands sent to a replica, and the problems found.
#[derive(Default)]
pub struct Outcome {
    pub sent: BTreeMap<u64, Vec<Command>>,
    /// Rejected commands, with the referee's answers.
    pub rejected: BTreeMap<u64, Vec<(Command, String)>>,
    /// Differences between the master and the replica.
    pub differing: BTreeMap<u64, Found>,
    /// Differences between the replica and the referee, which got the same commands.
    pub judged_otherwise: BTreeMap<u64, Found>,
}

/// The differences between two servers in one episode.
pub struct Found {
    stores: String,
    differences: Vec<Difference>,
}

impl<'a> Trial<'a> {
    /// Starts replication from the empty master to every replica, through the sidecar.
    pub fn start(master: &'a Server, replicas: &'a [Server], referees: &'a [Server]) -> Result<Self> {
        let (sidecar, link_port) = sidecar_of(master, replicas, "strip")?;
        let mut recorders = Vec::new();
        // A server can hang while it writes the report about its crash. Releases before 6.2 always write one.
        let _ =
            redis::cmd("CONFIG").arg("SET").arg("crash-log-enabled").arg("no").exec(&mut master.client()?);
        for (replica, referee) in replicas.iter().zip(referees) {
            redis::cmd("FLUSHALL").exec(&mut referee.client()?)?;
            // Releases before 7.0 have no functions.
            let _ = redis::cmd("FUNCTION").arg("FLUSH").exec(&mut referee.client()?);
            // The recorder reads snapshots on the connection of the stream only. Older releases know no other way.
            let _ = redis::cmd("CONFIG")
                .arg("SET")
                .arg("repl-rdb-channel")
                .arg("no")
                .exec(&mut replica.client()?);
            let recorder = Recorder::start(link_port)?;
            replica.replicate_from(recorder.port())?;
            recorders.push(recorder);
        }
        for replica in replicas {
            replica.await_link_up().with_context(|| sidecar.log_text())?;
        }
        let (client, reader) = (master.client()?, master.client()?);
        let (losses_seen, declared, ahead) = (0, Declared::new(), 0);
        let mut trial = Self {
            master,
            client,
            reader,
            sidecar,
            replicas,
            referees,
            recorders,
            losses_seen,
            declared,
            ahead,
        };
        // A replica that is up has its snapshot, and a write reaches it by the stream.
        redis::cmd("FLUSHALL").exec(&mut trial.client)?;
        trial.catch_up()?;
        Ok(trial)
    }

    /// Runs an episode on the master.
    pub fn play(&mut self, episode: Episode) -> Result<Played> {
        let mut refused = BTreeMap::new();
        for (at, step) in episode.steps.iter().enumerate() {
            let mut command = Cmd::new();
            for word in &step.words {
                match word {
                    Word::Text(text) => command.arg(text),
                    Word::Dump(key) => {
                        let dump: Option<Vec<u8>> = redis::cmd("DUMP").arg(key).query(&mut self.reader)?;
                        command.arg(dump.unwrap_or_default())
                    }
                };
            }
            let answers = self.client.req_packed_commands(&command.get_packed_command(), 0, 1);
            let answer = answers.with_context(|| format!("the master does not answer {step}"))?.pop();
            refused.extend(answer.and_then(|answer| error_in(&answer)).map(|(_, error)| (at, error)));
        }
        redis::cmd("PUBLISH").arg(MARK).arg(episode.seed).exec(&mut self.client)?;
        self.ahead += 1;
        if self.ahead >= EPISODES_AHEAD_MAX {
            self.catch_up()?;
        }
        Ok(Played { episode, refused })
    }

    fn catch_up(&mut self) -> Result<()> {
        self.ahead = 0;
        let expected = self.replicas.len();
        let reached: usize = redis::cmd("WAIT").arg(expected).arg(WAIT_MS).query(&mut self.client)?;
        ensure!(reached == expected, "only {reached} of {expected} replicas have all writes");
        let report = self.sidecar.losses()?;
        let total = report["total"].as_u64().context("no total of losses")?;
        let recent = report["recent"].as_array().context("no recent losses")?;
        let new = usize::try_from(total.saturating_sub(self.losses_seen))?;
        ensure!(new <= recent.len(), "{new} losses at once: the report keeps {}", recent.len());
        self.losses_seen = total;
        for loss in recent.iter().take(new).filter(|loss| loss["grade"] == "data") {
            let at = (0..expected).find(|at| loss["peer"] == peer(*at));
            let seed = loss["key"].as_str().and_then(|key| Episode::of_key(key.as_bytes()));
            let Some(place) = at.zip(seed) else { continue };
            let text = |field: &str| loss[field].as_str().unwrap_or_default().to_owned();
            let loss = Loss { kind: text("kind"), what: text("what"), key: text("key") };
            self.declared.entry(place).or_default().insert(loss);
        }
        Ok(())
    }

    /// Replays the recorded commands on the referees, compares all data, and flushes the servers.
    pub fn judge(&mut self, played: &[Played], findings: &mut Findings) -> Result<()> {
        self.catch_up()?;
        await_acknowledged_by(self.replicas.len(), self.master)?;
        let outcomes = thread::scope(|scope| {
            let seats = self.replicas.iter().zip(self.referees).zip(&self.recorders);
            let seats = seats.map(|((replica, referee), recorder)| {
                scope.spawn(|| Outcome::of(self.master, replica, referee, recorder.take()?))
            });
            let joined = seats.collect::<Vec<_>>().into_iter().map(|thread| thread.join());
            joined
                .map(|joined| joined.map_err(|_| anyhow!("a referee panicked"))?)
                .collect::<Result<Vec<_>>>()
        })?;
        findings.add(self.master, self.replicas, played, &outcomes, &self.declared);
        Ok(redis::cmd("FLUSHALL").exec(&mut self.client)?)
    }
}

impl Outcome {
    fn of(master: &Server, replica: &Server, referee: &Server, sent: Vec<Command>) -> Result<Self> {
        let mut outcome = Self::default();
        let mut client = referee.client()?;
        let mut episode = Vec::new();
        for command in sent {
            match command.as_slice() {
                [name, channel, seed]
                    if name.eq_ignore_ascii_case(b"PUBLISH") && channel == MARK.as_bytes() =>
                {
                    let seed = std::str::from_utf8(seed)?.parse()?;
                    let rejected = ask(&mut client, &episode)?;
                    if !rejected.is_empty() {
                        outcome.rejected.insert(seed, rejected);
                    }
                    outcome.sent.insert(seed, std::mem::take(&mut episode));
                }
                [name, ..] if name.eq_ignore_ascii_case(b"REPLCONF") => {}
                _ => episode.push(command),
            }
        }
        ensure!(episode.is_empty() || ask(&mut client, &episode)?.is_empty(), "a rejection between episodes");
        outcome.differing = differences(master, replica)?;
        outcome.judged_otherwise = differences(replica, referee)?;
        Ok(outcome)
    }
}

/// Compares two servers, and returns their differences by episode.
fn differences(first: &Server, second: &Server) -> Result<BTreeMap<u64, Found>> {
    let options = compare::Options { field_ttls: true };
    let comparison = compare::compare_with(first.port(), second.port(), options)
        .with_context(|| format!("comparing {} with {}", first.store().name(), second.store().name()))?;
    ensure!(
        comparison.differences.len() as u64 == comparison.differences_total,
        "the comparison does not keep all differences: {comparison}"
    );
    let mut differing = BTreeMap::new();
    for difference in comparison.differences {
        let seed = Episode::of_key(&difference.key).context("a key of no episode")?;
        let found = differing.entry(seed).or_insert_with(|| Found {
            stores: format!("{} against {}", first.store().name(), second.store().name()),
            differences: Vec::new(),
        });
        found.differences.push(difference);
    }
    Ok(differing)
}

impl Found {
    /// Returns the differences in keys other than `keys`, if there are any.
    pub fn besides(&self, keys: &BTreeSet<Vec<u8>>) -> Option<Self> {
        let others = self.differences.iter().filter(|difference| !keys.contains(&difference.key));
        let differences: Vec<_> = others.cloned().collect();
        (!differences.is_empty()).then(|| Self { stores: self.stores.clone(), differences })
    }

    /// Returns true if all these differences also appear in `other`, regardless of which servers it compares.
    pub fn is_within(&self, other: Option<&Self>) -> bool {
        let texts = |found: &Self| found.differences.iter().map(ToString::to_string).collect::<BTreeSet<_>>();
        other.is_some_and(|other| texts(self).is_subset(&texts(other)))
    }

    /// Returns true if all differences are keys that expire later in the second server.
    pub fn is_later(&self) -> bool {
        let is_later =
            |difference: &Difference| matches!(&difference.what, What::Expiry { later_ms: Some(1..), .. });
        self.differences.iter().all(is_later)
    }
}

impl fmt::Display for Found {
    /// Writes the first difference.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.stores)?;
        self.differences.first().map_or(Ok(()), |difference| write!(f, ": {difference}"))
    }
}

/// Sends commands as a client, and returns those that the server answers with an error.
fn ask(client: &mut Connection, commands: &[Command]) -> Result<Vec<(Command, String)>> {
    let mut packed = Vec::new();
    for command in commands {
        command.iter().fold(&mut Cmd::new(), |cmd, word| cmd.arg(word)).write_packed_command(&mut packed);
    }
    if commands.is_empty() {
        return Ok(Vec::new());
    }
    let answers = client.req_packed_commands(&packed, 0, commands.len())?;
    let mut rejected = Vec::new();
    let mut transaction_at = 0;
    for (at, (command, answer)) in commands.iter().zip(&answers).enumerate() {
        if command.first().is_some_and(|name| name.eq_ignore_ascii_case(b"MULTI")) {
            transaction_at = at;
        }
        if let Some((inside, error)) = error_in(answer) {
            let inside = inside.and_then(|inside| commands.get(transaction_at + 1 + inside));
            rejected.push((inside.unwrap_or(command).clone(), error));
        }
    }
    Ok(rejected)
}

/// Returns the error in a reply, along with its index if it is inside a transaction's reply.
fn error_in(answer: &Value) -> Option<(Option<usize>, String)> {
    match answer {
        Value::ServerError(error) => Some((None, error.to_string())),
        Value::Array(answers) => {
            answers.iter().enumerate().find_map(|(at, answer)| Some((Some(at), error_in(answer)?.1)))
        }
        _ => None,
    }
}
