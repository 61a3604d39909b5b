//! Runs seeded random clients during repeated switchovers. Each client checks that its replies could have come from an undisturbed
//! server, and a control run confirms that the checks pass on such a server.

use std::{
    collections::BTreeSet,
    sync::atomic::{AtomicBool, Ordering::Relaxed},
    thread,
    time::Duration,
};

use anyhow::{Context, Result, anyhow, ensure};
use fastrand::Rng;
use segue_lab::tier;

use super::site::{Raw, Site};

const CLIENTS: u64 = 4;
const FIELDS: usize = 1000;
/// Number of commands per pipeline, enough to overflow the socket buffers in both directions.
const PIPELINE_COMMANDS: usize = 1500;
const VALUE_BYTES: usize = 8 << 10;

#[derive(Clone, Copy, Debug)]
enum Job {
    Count,
    Pipeline,
    Watch,
    Scan,
    Wait,
    Expire,
    Backlog,
    Block,
    Select,
}

const JOBS: [Job; 9] = [
    Job::Count,
    Job::Pipeline,
    Job::Watch,
    Job::Scan,
    Job::Wait,
    Job::Expire,
    Job::Backlog,
    Job::Block,
    Job::Select,
];

/// A client with a pool of two connections and a subscriber. It has two databases and a channel to itself.
struct Client {
    id: u64,
    pool: [Raw; 2],
    subscriber: Raw,
    rng: Rng,
    counter: u64,
}

impl Client {
    fn connect(id: u64, port: u16, seed: u64) -> Result<Self> {
        let (pool, subscriber) = ([Raw::connect(port)?, Raw::connect(port)?], Raw::connect(port)?);
        let mut client = Self { id, pool, subscriber, rng: Rng::with_seed(seed * CLIENTS + id), counter: 0 };
        for connection in &mut client.pool {
            connection.ask(&format!("SELECT {}", id + 1))?;
        }
        let fields: String = (0..FIELDS).map(|field| format!(" {field} v")).collect();
        client.pool[0].ask(&format!("FLUSHDB;HSET h{fields}"))?;
        client.subscriber.ask(&format!("SUBSCRIBE news{id};SUBSCRIBE __keyevent@{}__:expired", id + 1))?;
        Ok(client)
    }

    fn any(&mut self) -> &mut Raw {
        &mut self.pool[self.rng.usize(..2)]
    }

    fn think(&mut self, ms_max: u64) {
        thread::sleep(Duration::from_millis(self.rng.u64(..=ms_max)));
    }

    fn expect_count(&mut self, reply: &str) -> Result<()> {
        self.counter += 1;
        ensure!(reply == self.counter.to_string(), "{reply} instead of {}", self.counter);
        Ok(())
    }

    fn run(&mut self, job: Job) -> Result<()> {
        match job {
            Job::Count => self.count(),
            Job::Pipeline => self.pipeline(),
            Job::Watch => self.watch(),
            Job::Scan => self.scan(),
            Job::Wait => self.wait(),
            Job::Expire => self.expire(),
            Job::Backlog => self.backlog(),
            Job::Block => self.block(),
            Job::Select => self.select(),
        }
    }

    fn count(&mut self) -> Result<()> {
        let reply = self.any().ask("INCR n")?;
        self.expect_count(&reply)
    }

    /// Sends a long pipeline in full before reading any replies.
    fn pipeline(&mut self) -> Result<()> {
        let value = "v".repeat(VALUE_BYTES);
        let commands = format!("ECHO {value};INCR n");
        for _ in 0..PIPELINE_COMMANDS {
            self.pool[0].send(&commands)?;
        }
        self.think(300);
        for _ in 0..PIPELINE_COMMANDS {
            ensure!(self.pool[0].read()? == value);
            let reply = self.pool[0].read()?;
            self.expect_count(&reply)?;
        }
        Ok(())
    }

    fn watch(&mut self) -> Result<()> {
        let has_conflict = self.rng.bool();
        self.pool[0].ask("WATCH w")?;
        self.think(20);
        if has_conflict {
            self.pool[0].ask("INCR w")?;
        }
        let replies = self.pool[0].ask("MULTI;PING;EXEC")?;
        ensure!(replies == if has_conflict { "OK;QUEUED;nil" } else { "OK;QUEUED;[PONG]" }, "{replies}");
        Ok(())
    }

    fn scan(&mut self) -> Result<()> {
        let (mut cursor, mut seen) = ("0".to_owned(), BTreeSet::new());
        loop {
            let reply = self.any().ask(&format!("HSCAN h {cursor} COUNT 50"))?;
            let mut words = reply.split(['[', ']', ' ']).filter(|word| !word.is_empty());
            cursor = words.next().context("no cursor")?.to_owned();
            seen.extend(words.step_by(2).map(str::to_owned));
            if cursor == "0" {
                ensure!(seen.len() == FIELDS, "the scan has returned {} of {FIELDS} fields", seen.len());
                return Ok(());
            }
            self.think(20);
        }
    }

    fn wait(&mut self) -> Result<()> {
        let reply = self.pool[0].ask("INCR n")?;
        self.expect_count(&reply)?;
        self.think(50);
        // There is no second replica, so the last command blocks until its timeout. The first one may be reconnecting by then.
        let replies = self.pool[0].ask("WAIT 1 0;WAIT 2 100")?;
        ensure!(["1;1", "1;0"].contains(&&*replies), "{replies}");
        Ok(())
    }

    fn expire(&mut self) -> Result<()> {
        let mut keys: BTreeSet<_> = (0..200).map(|number| format!("e{number}")).collect();
        let commands: Vec<_> =
            keys.iter().map(|key| format!("SET {key} 1 PX {}", self.rng.u32(1..300))).collect();
        self.any().ask(&commands.join(";"))?;
        while !keys.is_empty() {
            let event = self.subscriber.read().with_context(|| format!("no event for {keys:?}"))?;
            let key = event.trim_end_matches(']').rsplit(' ').next().unwrap_or_default();
            ensure!(keys.remove(key), "{event} is unexpected");
        }
        Ok(())
    }

    /// Lets messages pile up before the subscriber reads them.
    fn backlog(&mut self) -> Result<()> {
        let (id, text) = (self.id, "m".repeat(VALUE_BYTES));
        for number in 0..600 {
            let receivers = self.any().ask(&format!("PUBLISH news{id} {number}{text}"))?;
            ensure!(receivers == "1", "{receivers} receivers");
        }
        self.think(300);
        for number in 0..600 {
            ensure!(
                self.subscriber.read()? == format!("[message news{id} {number}{text}]"),
                "message {number}"
            );
        }
        Ok(())
    }

    fn block(&mut self) -> Result<()> {
        self.pool[0].send("BLPOP jobs 0")?;
        self.think(200);
        self.pool[1].ask("RPUSH jobs a")?;
        let replies = [self.pool[0].read()?, self.pool[1].ask("LLEN jobs")?];
        ensure!(replies == ["[jobs a]", "0"], "{replies:?}");
        Ok(())
    }

    /// Selects another database, possibly after the session's standby connection was opened.
    fn select(&mut self) -> Result<()> {
        let own = self.id + 1;
        self.pool[1].ask(&format!("SELECT {}", own + CLIENTS))?;
        self.think(100);
        let replies = self.pool[1].ask(&format!("EXISTS h;SELECT {own};EXISTS h"))?;
        ensure!(replies == "0;OK;1", "{replies}");
        Ok(())
    }

    /// Repeatedly runs all jobs in random order.
    fn work(&mut self, is_over: &AtomicBool) -> Result<()> {
        loop {
            let mut jobs = JOBS;
            self.rng.shuffle(&mut jobs);
            for job in jobs {
                self.run(job).with_context(|| format!("client {}: {job:?}", self.id))?;
            }
            if is_over.load(Relaxed) {
                return Ok(());
            }
        }
    }
}

/// Runs the clients until `disturb` returns.
fn play(ports: [u16; 2], seed: u64, disturb: impl FnOnce() -> Result<()>) -> Result<()> {
    let connect = |id: u64| Client::connect(id, ports[id as usize % 2], seed);
    let mut clients = (0..CLIENTS).map(connect).collect::<Result<Vec<_>>>()?;
    let is_over = &AtomicBool::new(false);
    thread::scope(|scope| {
        let threads: Vec<_> = clients.iter_mut().map(|client| scope.spawn(|| client.work(is_over))).collect();
        let disturbed = disturb();
        is_over.store(true, Relaxed);
        threads
            .into_iter()
            .try_for_each(|thread| thread.join().map_err(|_| anyhow!("a client has panicked"))?)
            .and(disturbed)
    })
}

#[test]
fn every_reply_is_one_that_an_undisturbed_server_could_have_given() -> Result<()> {
    let all = ["redis-8.0", "redis-6.2", "redis-7.0", "redis-8.2", "valkey-8.1", "valkey-9.1"];
    let moves = if tier::is_all() { 30 } else { 8 };
    for (seed, release) in (tier::seed()?.unwrap_or(1)..).zip(tier::rows(&all[..1], &all)?) {
        let options = ["--notify-keyspace-events", "Ex", "--hz", "100", "--repl-backlog-size", "64mb"];
        let mut site = Site::start(release, &options, "")?;
        play([site.servers[0].port(); 2], seed, || Ok(()))
            .with_context(|| format!("the control on {release}"))?;
        let played = play(site.links, seed, || {
            for _ in 0..moves {
                thread::sleep(Duration::from_millis(300));
                site.carry_over()?;
            }
            Ok(())
        });
        played.with_context(|| format!("{release}, SEGUE_SEED={seed}\n{}", site.logs()))?;
        ensure!(site.count("closed")? == 0.0 && site.count("carried")? > 0.0, "{}", site.logs());
    }
    Ok(())
}
