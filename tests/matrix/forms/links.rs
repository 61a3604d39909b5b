//! Links every replica to one master through the master's sidecar.

use std::{
    cell::RefCell,
    collections::{BTreeMap, BTreeSet},
    thread,
};

use anyhow::{Context, Result, anyhow, ensure};
use segue_lab::{
    child::wait_for,
    command,
    compare::{self, What},
    forms::Form,
    server::Server,
    sidecar::Sidecar,
};

use crate::cluster::{REJECTED, SYNC_TIME_MAX, WAIT_MS, link_is_up, peer, sidecar_of};

/// Forms that differ, with their first difference.
pub type Differing = BTreeMap<String, Found>;

#[derive(Clone, Debug)]
pub struct Found {
    pub what: String,
    /// True if both keys have an expiry, and the replica's is later by no more than the maximum replication delay.
    pub is_later: bool,
}

/// Maximum time for a write to reach a replica on a slow machine.
const DELIVERY_MS_MAX: i64 = 20_000;
/// The form that differences in function libraries are attributed to, since libraries have no key.
const FUNCTIONS: &str = "function_kept";

pub struct Links<'a> {
    pub replicas: &'a [Server],
    master: &'a Server,
    sidecar: Sidecar,
    /// A replica that is connected directly to the master, without Segue.
    direct: Option<&'a Server>,
    /// Number of full and partial syncs once all links were up.
    syncs_at_start: (u64, u64),
    /// Length of each replica's log before it was linked.
    logged_before_bytes: Vec<usize>,
    losses: RefCell<Losses>,
}

/// Data losses that the sidecar has reported.
#[derive(Default)]
struct Losses {
    seen_total: u64,
    /// Pairs of replica and form.
    forms: BTreeSet<(String, String)>,
}

impl<'a> Links<'a> {
    /// Starts replication from the empty master: through the sidecar for `replicas`, and without it for `direct`.
    pub fn start(master: &'a Server, replicas: &'a [Server], direct: Option<&'a Server>) -> Result<Self> {
        let (sidecar, link_port) = sidecar_of(master, replicas, "strip")?;
        let logged_before_bytes = replicas.iter().map(|replica| replica.log_text().len()).collect();
        let mut links = Self {
            replicas,
            master,
            sidecar,
            direct,
            syncs_at_start: (0, 0),
            logged_before_bytes,
            losses: RefCell::default(),
        };
        replicas.iter().try_for_each(|replica| replica.replicate_from(link_port))?;
        direct.map(|direct| direct.replicate_from(master.port())).transpose()?;
        links.await_links_up()?;
        links.syncs_at_start = links.syncs()?;
        Ok(links)
    }

    fn await_links_up(&self) -> Result<()> {
        for replica in self.replicas.iter().chain(self.direct) {
            let up = wait_for(SYNC_TIME_MAX, || {
                let acknowledged = self.acknowledged()?.contains_key(&replica.port());
                Ok((acknowledged && link_is_up(replica)?).then_some(()))
            })?;
            up.with_context(|| {
                let names = (self.master.store().name(), replica.store().name());
                format!("the link from {} to {} stays down: {}", names.0, names.1, self.sidecar.log_text())
            })?;
        }
        // FLUSHALL would end a child that still writes a snapshot, and the link of the replica that gets it.
        let idle = || self.master.info("persistence")?.number("rdb_bgsave_in_progress");
        wait_for(SYNC_TIME_MAX, || Ok((idle()? == 0).then_some(())))?.context("a snapshot takes too long")
    }

    /// Returns the offsets that replicas have acknowledged, by the replica's port.
    fn acknowledged(&self) -> Result<BTreeMap<u16, u64>> {
        let info = self.master.info("replication")?;
        let replicas = info.fields().filter(|(name, _)| {
            name.strip_prefix("slave").is_some_and(|number| number.parse::<u32>().is_ok())
        });
        let offsets = replicas.filter_map(|(_, line)| {
            let field =
                |name: &str| line.split(',').find_map(|field| field.strip_prefix(name)?.strip_prefix('='));
            Some((field("port")?.parse().ok()?, field("offset")?.parse().ok()?))
        });
        Ok(offsets.collect())
    }

    /// Waits until every replica has received all writes. Uses `WAIT`, which avoids waiting up to a second for the replicas'
    /// periodic acknowledgements.
    pub fn await_received(&self) -> Result<()> {
        let count = self.replicas.iter().chain(self.direct).count();
        let mut client = self.master.client()?;
        // Recent masters only wait for what this client has added to the stream.
        command!("PUBLISH", "received", "").exec(&mut client)?;
        let received: usize = command!("WAIT", count, WAIT_MS).query(&mut client)?;
        ensure!(received >= count, "only {received} of {count} replicas have received everything");
        Ok(())
    }

    /// Waits until every replica has acknowledged everything.
    pub fn await_equal_offsets(&self) -> Result<()> {
        let mut last = BTreeMap::new();
        let equal = wait_for(SYNC_TIME_MAX, || {
            let written = self.master.info("replication")?.number("master_repl_offset")?;
            last = self.acknowledged()?;
            let expected = self.replicas.iter().chain(self.direct).count();
            let all = last.len() == expected && last.values().all(|offset| *offset == written);
            Ok(all.then_some(()))
        })?;
        equal.with_context(|| format!("the acknowledged offsets do not reach the master's: {last:?}"))
    }

    /// Collects the losses reported since the last call, because the sidecar keeps only the newest ones.
    pub fn collect_losses(&self) -> Result<()> {
        let report = self.sidecar.losses()?;
        let total = report["total"].as_u64().context("no total of losses")?;
        let mut losses = self.losses.borrow_mut();
        let recent = report["recent"].as_array().context("no recent losses")?;
        let new = usize::try_from(total.saturating_sub(losses.seen_total))?;
        ensure!(new <= recent.len(), "{new} losses at once: the report keeps {}", recent.len());
        losses.seen_total = total;
        for loss in recent.iter().take(new).filter(|loss| loss["grade"] == "data") {
            let peer = loss["peer"].as_str().unwrap_or_default().to_owned();
            let form = loss["key"].as_str().and_then(|key| Form::of_key(key.as_bytes()));
            let form = if loss["kind"] == "function-library" { Some(FUNCTIONS) } else { form };
            losses.forms.extend(form.map(|form| (peer, form.to_owned())));
        }
        Ok(())
    }

    pub fn is_declared(&self, at: usize, form: &str) -> bool {
        self.losses.borrow().forms.contains(&(peer(at), form.to_owned()))
    }

    /// Compares all replicas with the master, and returns the differing forms of each.
    pub fn differing_forms(&self) -> Result<Vec<Differing>> {
        let master = self.master;
        thread::scope(|scope| {
            let threads: Vec<_> =
                self.replicas.iter().map(|replica| scope.spawn(|| compare(master, replica))).collect();
            let joined = threads.into_iter().map(|thread| thread.join());
            joined.map(|joined| joined.map_err(|_| anyhow!("a comparison panicked"))?).collect()
        })
    }

    /// Returns the forms that differ even without Segue. The result is empty if there is no direct replica.
    pub fn differing_without_segue(&self) -> Result<Differing> {
        self.direct.map_or_else(|| Ok(Differing::new()), |direct| compare(self.master, direct))
    }

    pub fn rejected(&self, at: usize) -> Vec<String> {
        self.logged_since(at).lines().filter(|line| line.contains(REJECTED)).map(str::to_owned).collect()
    }

    /// Returns what the replica has logged since it was linked to this master.
    fn logged_since(&self, at: usize) -> String {
        let log = self.replicas.get(at).map(Server::log_text).unwrap_or_default();
        let before = self.logged_before_bytes.get(at).copied().unwrap_or(0);
        log.get(before..).unwrap_or_default().to_owned()
    }

    pub fn assert_no_further_full_sync(&self) -> Result<()> {
        let (now, at_start) = (self.syncs()?, self.syncs_at_start);
        let logs = || {
            let own = [("sidecar", self.sidecar.log_text()), ("master", self.master.log_text())];
            let own = own.map(|(name, log)| (name.to_owned(), log)).into_iter();
            let replicas = self.replicas.iter().enumerate();
            let replicas = replicas.map(|(at, replica)| (replica.store().name(), self.logged_since(at)));
            let logs = own.chain(replicas.filter(|(_, log)| log.contains("Connection with master lost")));
            logs.map(|(name, log)| format!("\n--- {name}:\n{log}")).collect::<String>()
        };
        let master = self.master.store().name();
        // A replica whose offsets begin to differ reconnects once, for a replication ID of its own.
        let reconnects_max = self.replicas.len() as u64;
        let is_as_expected = now.0 == at_start.0 && now.1 <= at_start.1 + reconnects_max;
        ensure!(is_as_expected, "{master}: full and partial syncs {at_start:?} became {now:?}{}", logs());
        Ok(())
    }

    /// Returns the number of full and partial syncs that the master has served.
    fn syncs(&self) -> Result<(u64, u64)> {
        let info = self.master.info("stats")?;
        Ok((info.number("sync_full")?, info.number("sync_partial_ok")?))
    }
}

fn compare(master: &Server, replica: &Server) -> Result<Differing> {
    let comparison =
        compare::compare_with(master.port(), replica.port(), compare::Options { field_ttls: true })?;
    ensure!(
        comparison.differences.len() as u64 == comparison.differences_total,
        "the comparison does not keep all differences: {comparison}"
    );
    let mut differing = Differing::new();
    for difference in &comparison.differences {
        let form = Form::of_key(&difference.key).unwrap_or("no form").to_owned();
        let is_later = match &difference.what {
            What::Expiry { later_ms: Some(later_ms), .. } => (1..=DELIVERY_MS_MAX).contains(later_ms),
            _ => false,
        };
        let found = differing.entry(form).or_insert(Found { what: difference.to_string(), is_later });
        found.is_later &= is_later;
    }
    let (here, there) = (functions(master)?, functions(replica)?);
    if here != there {
        let what = format!("functions {here:?} against {there:?}");
        differing.insert(FUNCTIONS.to_owned(), Found { what, is_later: false });
    }
    Ok(differing)
}

/// Returns the names of the function libraries. A release without functions has none.
fn functions(store: &Server) -> Result<BTreeSet<String>> {
    let list: Result<Vec<BTreeMap<String, redis::Value>>, _> =
        redis::cmd("FUNCTION").arg("LIST").query(&mut store.client()?);
    let Ok(list) = list else { return Ok(BTreeSet::new()) };
    let names = list.iter().filter_map(|library| library.get("library_name"));
    names.map(|name| Ok(redis::from_redis_value(name.clone())?)).collect()
}
