//! `segue hand-over`: moves the master role from a server to one of its replicas, without a mesh.
//!
//! It sends the same commands, in the same order, as a switchover during an upgrade. Without an agreed state there is no commit
//! point; see `docs/switchover.md` for the consequences.

use std::{
    collections::HashMap,
    net::ToSocketAddrs,
    sync::atomic::{AtomicBool, Ordering::Relaxed},
    time::Duration,
};

use async_trait::async_trait;
use parking_lot::Mutex;
use segue_agent::checks::preconditions;
use segue_api::{cause_code::CauseCode, code::Code};
use segue_base::{boot_time, net};
use segue_config::{Credentials, SaveRoles, StoreAddress};
use segue_core::StreamPosition;
use segue_hosts::addresses;
use segue_ops::{Error, Event, Progress};
use segue_store::{
    carried::ClientImpact,
    cause::StepError,
    clients::{Ends, Group},
    control::Store,
    directory::DriverOptions,
    driver::{ConnectOptions, Switchover, SwitchoverControl},
    finding::{self, Finding, Occasion, Severity},
    switchover::Agreement,
    switchover::{Fencing, Party, parking_address},
};
use tokio::time::Instant;

use crate::{
    RedisDriver, assess,
    clients::census,
    cluster,
    connection::{Connection, StoreError, reply::ReplyKind, same_address},
    files::{config_rewrite, role_file},
    info::Info,
    server::replica_login,
    switchover::{links, promotion},
};

/// How long a check for a conflicting Sentinel failover remains valid. Server roles may only be changed within this time.
const LEASE: Duration = segue_upgrade::roles::TIMERS.lease;
/// Maximum write pause per attempt.
const PAUSE_TIME_MAX: Duration = Duration::from_secs(3);
const RETRY_PAUSE: Duration = Duration::from_millis(500);
/// The checks that a hand-over makes.
pub const WAIVERS: [CauseCode; 3] =
    [CauseCode::MEMORY, CauseCode::MIN_REPLICAS, CauseCode::of(Code::RoleUnfit)];

/// Options for `segue hand-over`. See the command's help for details.
pub struct HandOverOptions {
    pub to: Option<StoreAddress>,
    pub time_max: Duration,
    /// When set, no further attempts are made. The current attempt still runs to completion, because aborting it could leave no
    /// master.
    pub is_interrupted: AtomicBool,
    pub sentinel_login: Option<Credentials>,
    pub save_roles: SaveRoles,
    /// The servers whose roles the caller will save on their own hosts.
    pub saved_by_caller: Vec<StoreAddress>,
    /// [`Occasion::HandOver`] or [`Occasion::PreStop`].
    pub occasion: Occasion,
    pub waived: Vec<CauseCode>,
    pub ignored_settings: Vec<String>,
    /// For each server that has one, the address at which its sidecar accepts replicas.
    pub dials: HashMap<StoreAddress, StoreAddress>,
}

pub enum HandOverOutcome {
    Moved {
        to: StoreAddress,
        pause: Duration,
    },
    /// No hand-over was needed. Holds the reason.
    Skipped(&'static str),
}

/// Hands the master role to an in-sync replica, and points the other replicas and the Sentinels at it.
///
/// # Errors
/// Fails if the switchover doesn't complete in time, or clients can't reach the new master yet.
pub async fn run(
    driver: DriverOptions,
    options: &HandOverOptions,
    progress: &Progress,
) -> Result<HandOverOutcome, Error> {
    let mut driver = RedisDriver::new(driver);
    driver.tools.occasion = options.occasion;
    driver.tools.forces_rewrite = options.save_roles == SaveRoles::Rewrite;
    driver.tools.saved_by_caller.clone_from(&options.saved_by_caller);
    driver.sentinels.set_login(options.sentinel_login.as_ref());
    let own = driver.directory.own_options().await.map_err(Error::failed)?;
    let until = Instant::now() + options.time_max;
    let info = read_when_free(&own, until).await;
    let info = info.map_err(|error| Error::failed(format_args!("{}: {error}", own.address)))?;
    let is_successor = |source: &StoreAddress| {
        options.to.as_ref().is_some_and(|to| to == source || options.dials.get(to) == Some(source))
    };
    let is_interrupted =
        info.follows().is_some_and(|source| source == parking_address() || is_successor(&source));
    if !info.is_master() && !is_interrupted {
        return Ok(HandOverOutcome::Skipped("the server is not a master"));
    }
    let hand_over = HandOver { driver: &driver, own: &own, options, progress, state: Mutex::default() };
    driver.sentinels.listen_during(hand_over.run(&info, until), &own).await
}

struct HandOver<'a> {
    driver: &'a RedisDriver,
    own: &'a ConnectOptions,
    options: &'a HandOverOptions,
    progress: &'a Progress,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    successor: Option<StoreAddress>,
    /// The host's uptime when the Sentinels were last checked and found to have no conflicting failover.
    observed_at: Option<Duration>,
    longest_pause: Duration,
    has_paused: bool,
}

impl HandOver<'_> {
    async fn run(&self, info: &Info, until: Instant) -> Result<HandOverOutcome, Error> {
        if self.options.to.is_none() && !info.is_of_cluster() && !self.has_sentinels().await? {
            return Ok(HandOverOutcome::Skipped(
                "no Sentinel would direct clients to a new master; to move the role anyway, use --to",
            ));
        }
        let mut replicas = self.replicas(info).await;
        if self.options.to.is_none() && info.is_master() && info.replicas().is_empty() {
            return Ok(HandOverOutcome::Skipped("the master has no replica"));
        }
        self.warn_of_clients(info).await;
        if let Some(to) = &self.options.to {
            self.check_logins(to, info).await?;
        }
        let mut reported = String::new();
        loop {
            let error = match self.attempt(info, &mut replicas).await {
                Ok(to) => return Ok(HandOverOutcome::Moved { to, pause: self.state.lock().longest_pause }),
                Err(error) => error,
            };
            let why = error.to_string();
            let is_last = self.options.is_interrupted.load(Relaxed) || Instant::now() + RETRY_PAUSE >= until;
            if matches!(error, StepError::Failed(_)) || is_last {
                let is_unchanged =
                    !self.state.lock().has_paused && read(self.own).await.is_ok_and(|own| own.is_master());
                let state = if is_unchanged {
                    format!("; {} is still the master", self.own.address)
                } else {
                    String::new()
                };
                return Err(Error::failed(why + &state));
            }
            if why != reported {
                (self.progress)(Event::Step(format!("waiting: {why}")));
            }
            reported = why;
            tokio::time::sleep(RETRY_PAUSE).await;
        }
    }

    /// Warns of the applications that nothing would lead to the new master.
    async fn warn_of_clients(&self, info: &Info) {
        let Ok(mut server) = Connection::open(self.own).await else { return };
        let own = self.own.address.to_string().to_socket_addrs().ok().and_then(|mut found| found.next());
        let Ok(census) = census::take(&mut server, 1, own.is_some_and(|own| net::is_own_ip(own.ip()))).await
        else {
            return;
        };
        let floating = own.map(|own| addresses::floating(own.ip())).unwrap_or_default();
        let floating_client = census.groups.iter().find_map(|(ends, group)| match ends {
            Ends::Tcp { to: Some(to), .. } if floating.contains(&to.ip()) => Some((to.ip(), &group.example)),
            _ => None,
        });
        let warning = if let Some((ip, client)) = floating_client {
            format!("clients such as {client} can't write until {ip} has followed the role")
        } else if let Some(Group { example, .. }) = census.groups.values().next()
            && !info.is_of_cluster()
            // The server can't tell its direct clients from those that a sidecar carries.
            && !links::are_listening(&mut server).await
            && !self.has_sentinels().await.unwrap_or(true)
        {
            format!(
                "no Sentinel leads clients such as {example} to the new master: they can't write until you or a master_moved hook point them there"
            )
        } else {
            return;
        };
        (self.progress)(Event::Warning(warning));
    }

    /// Refuses a hand-over after which the old master couldn't replicate. A server that has always been the master has never
    /// needed its own login, so that is often missing or outdated.
    async fn check_logins(&self, to: &StoreAddress, own: &Info) -> Result<(), Error> {
        let old = &self.own.address;
        let (of_old, of_successor) = tokio::join!(self.rejected_login(old, to), self.rejected_login(to, old));
        // An interrupted hand-over has to be finished.
        let severity = if own.is_master() { Severity::Harm } else { Severity::Note };
        let of_old = of_old.map(|why| Finding::harm(Code::RoleUnfit, why).with_severity(severity));
        self.decide(of_old.into_iter().chain(of_successor.map(Finding::note)))
            .map_err(|error| Error::failed(format_args!("{error}; {old} is still the master")))
    }

    fn decide(&self, findings: impl IntoIterator<Item = Finding>) -> Result<(), StepError> {
        let HandOverOptions { occasion, waived, .. } = self.options;
        let warnings = finding::decide(findings, *occasion, |code| waived.contains(code))?;
        warnings.into_iter().for_each(|warning| (self.progress)(Event::Warning(warning)));
        Ok(())
    }

    /// Tries the login with which `replica` would replicate from `master`, and describes a rejection.
    async fn rejected_login(&self, replica: &StoreAddress, master: &StoreAddress) -> Option<String> {
        let login = replica_login::read(&self.options_of(replica)).await.ok()?;
        let tried = replica_login::try_at(master.clone(), &self.options_of(master), &login).await;
        tried.is_err_and(|error| error.is_refused_login()).then(|| {
            format!(
                "{replica} can't log in to {master}, so it can't sync from there or take the role from it: correct its masterauth and \
                 masteruser, with CONFIG SET and in its config file"
            )
        })
    }

    async fn has_sentinels(&self) -> Result<bool, Error> {
        let mut server = crate::connection::connect(self.own).await.map_err(Error::failed)?;
        self.driver.sentinels.await_hellos(&mut server, self.own).await.map_err(Error::failed)?;
        Ok(!self.driver.sentinels.groups().is_empty())
    }

    async fn attempt(
        &self,
        before: &Info,
        replicas: &mut Vec<(StoreAddress, Info)>,
    ) -> Result<StoreAddress, StepError> {
        let Self { driver, own, .. } = self;
        // A retry keeps its target once writes were paused for it, because it may have been promoted.
        if !self.state.lock().has_paused {
            let info = read(own).await.map_err(crate::connection::not_yet(own))?;
            if info.is_master() {
                *replicas = self.replicas(&info).await;
            } else if info.follows() == Some(parking_address()) {
                driver.promote().await?;
                return Err(StepError::not_yet("an interrupted hand-over was undone"));
            }
            self.state.lock().successor = self.options.to.clone().or_else(|| successor(replicas));
        }
        let to = self.state.lock().successor.clone();
        let to = to.ok_or_else(|| StepError::not_yet("no replica that may become master is in sync"))?;
        driver.directory.share_login(&to);
        let target = read(&self.options_of(&to)).await.ok();
        let is_target = |server: &Info| {
            target.as_ref().is_some_and(|target| target.get("run_id") == server.get("run_id"))
        };
        // The master may list it under an announced address, such as its sidecar's. It would then be pointed at itself.
        for (address, _) in replicas.iter_mut().filter(|(_, replica)| is_target(replica)) {
            address.clone_from(&to);
        }
        if is_target(before) {
            return Err(StepError::failed(format!(
                "{to} leads to the master itself: specify a replica with --to"
            )));
        }
        if !self.state.lock().has_paused && before.is_master() {
            self.decide(self.judge_successor(before, &to).await?)?;
        }
        if before.is_of_cluster() {
            let notes = cluster::fail_over([own, &self.options_of(&to)], self, self.options.occasion).await?;
            notes.into_iter().for_each(|note| (self.progress)(Event::Warning(note)));
            return Ok(to);
        }
        let others: Vec<_> = replicas.iter().map(|(_, info)| info).chain([before]).collect();
        let switchover = Switchover {
            to: to.clone(),
            dial: self.dial(&to, &others).await?,
            pause_time_max: PAUSE_TIME_MAX,
        };
        let (moved, ()) = {
            let is_over = Mutex::new(false);
            let moving = async {
                let moved = driver.switch_over(&switchover, self).await;
                *is_over.lock() = true;
                moved
            };
            tokio::join!(moving, self.redirect_replicas(replicas, &switchover, &is_over))
        };
        moved?.notes.into_iter().for_each(|note| (self.progress)(Event::Warning(note)));
        if self.options.save_roles != SaveRoles::Off {
            self.save_replicas(replicas, &to).await;
        } else {
            (self.progress)(Event::Warning(
                "the roles are not saved: correct each server's replicaof before any restarts".to_owned(),
            ));
        }
        Ok(to)
    }

    /// Makes the checks that an upgrade's preflight and guard would make. The switchover itself compares the settings.
    async fn judge_successor(&self, master: &Info, to: &StoreAddress) -> Result<Vec<Finding>, StepError> {
        let options = self.options_of(to);
        let successor = read(&options).await.map_err(crate::connection::not_yet(&options))?;
        let mut findings = Vec::new();
        for (party, options, info) in
            [(Party::OldMaster, self.own, master), (Party::Successor, &options, &successor)]
        {
            findings.extend(promotion::judge_rights(options, info, &options.address.to_string()).await?);
            if self.needs_rewrite(party)
                && !info.is_of_cluster()
                && !self.options.saved_by_caller.contains(&options.address)
            {
                let unsaved = role_file::judge(options, party, self.driver.tools.forces_rewrite).await;
                findings.extend(unsaved.map_err(crate::connection::not_yet(options))?);
            }
        }
        if let Some(harm) = assess::overflow_by_release(&successor, master) {
            findings.push(
                Finding::harm(CauseCode::MEMORY, format!("{to} {harm}")).with_remedy("raise its maxmemory"),
            );
        }
        let quorum = preconditions::quorum_of_successor(self.driver, to, &self.driver.status().await?).await;
        findings.extend(preconditions::judge_quorum(&to.to_string().into(), &quorum, "lower that setting"));
        Ok(findings)
    }

    /// Returns the address from which the `others` will replicate: that of the successor's sidecar. A sidecar that is down is
    /// bypassed only if they can all read the successor's snapshots.
    async fn dial(&self, successor: &StoreAddress, others: &[&Info]) -> Result<StoreAddress, StepError> {
        let Some(dial) = self.options.dials.get(successor) else { return Ok(successor.clone()) };
        let Err(error) = net::dial(&dial.to_string(), self.own.limit).await else { return Ok(dial.clone()) };
        let unreachable = format!("the sidecar at {dial} can't be reached ({error})");
        let options = self.options_of(successor);
        let target = read(&options).await.map_err(crate::connection::not_yet(&options))?;
        let mut releases = others.iter().filter_map(|server| server.release());
        let (address, consequence) = match releases.find(|release| !target.is_readable_by(release)) {
            None => (successor, "won't be translated"),
            // An attempt that has demoted the master must be finished.
            Some(_) if read(self.own).await.is_ok_and(|own| !own.is_master()) => {
                (dial, "waits until it is started")
            }
            Some(release) => {
                return Err(StepError::not_yet(format!(
                    "{unreachable}, and without it a sync from {successor} would empty the servers that run {release}: start that sidecar"
                )));
            }
        };
        (self.progress)(Event::Warning(format!(
            "{unreachable}, so replication from {successor} {consequence}"
        )));
        Ok(address.clone())
    }

    /// Has the other replicas save their new master in their config files.
    async fn save_replicas(&self, replicas: &[(StoreAddress, Info)], master: &StoreAddress) {
        for (address, info) in replicas {
            if same_address(address, master).await {
                // Only its own host can see those lines.
                let has_file = info.get("config_file").is_some_and(|file| !file.is_empty());
                if has_file && !self.options.saved_by_caller.contains(master) {
                    (self.progress)(Event::Step(format!(
                        "if {master} gets a fixed replicaof from its command line or an include, remove it, or that server will \
                         start as a replica again"
                    )));
                    (self.progress)(Event::Step(
                        "if a server's config has an include, check its save lines, whose meaning CONFIG REWRITE can change".to_owned()
                    ));
                }
                continue;
            }
            let saved = async {
                let mut replica = Connection::open(&self.options_of(address)).await?;
                let mut rewrite = redis::pipe();
                rewrite.add_command(config_rewrite::command());
                role_file::save(&mut replica, address, &rewrite, self.driver.tools.forces_rewrite).await
            };
            if let Err(error) = saved.await
                && !self.options.saved_by_caller.contains(address)
            {
                (self.progress)(Event::Warning(role_file::describe_unsaved(address, None, &error)));
            }
        }
    }

    /// Points the other replicas at the successor as soon as it becomes master. Sentinel would take minutes to do this, and
    /// `min-replicas-to-write` may block writes until then.
    async fn redirect_replicas(
        &self,
        replicas: &[(StoreAddress, Info)],
        Switchover { to, dial, .. }: &Switchover,
        is_over: &Mutex<bool>,
    ) {
        loop {
            let is_last = *is_over.lock();
            if self.state.lock().has_paused
                && read(&self.options_of(to)).await.is_ok_and(|info| info.is_master())
            {
                break;
            } else if is_last {
                return;
            }
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        for (address, _) in replicas {
            if same_address(address, to).await || !self.may_act().await {
                continue;
            }
            self.driver.directory.share_login(address);
            if let Err(error) = async { self.driver.open(Some(address)).await?.follow(dial).await }.await {
                (self.progress)(Event::Warning(format!(
                    "a replica still replicates from the old master: {error}"
                )));
            }
        }
    }

    /// Returns the address and `INFO` of each reachable replica.
    async fn replicas(&self, master: &Info) -> Vec<(StoreAddress, Info)> {
        let addresses = if master.is_of_cluster() {
            cluster::own_replicas(self.own).await
        } else {
            master
                .replicas()
                .iter()
                .filter_map(|replica| StoreAddress::from_parts(&replica.ip, &replica.port.to_string()))
                .collect()
        };
        let query = async |address: StoreAddress| {
            let info = read(&self.options_of(&address)).await.ok()?;
            (!info.is_master()).then_some((address, info))
        };
        futures_util::future::join_all(addresses.into_iter().map(query)).await.into_iter().flatten().collect()
    }

    fn options_of(&self, address: &StoreAddress) -> ConnectOptions {
        ConnectOptions { address: address.clone(), ..self.own.clone() }
    }
}

async fn read(options: &ConnectOptions) -> Result<Info, StoreError> {
    Connection::open(options).await?.info().await
}

/// Like [`read`], but retries until the deadline while the server is `BUSY` running a script.
async fn read_when_free(options: &ConnectOptions, until: Instant) -> Result<Info, StoreError> {
    loop {
        let answer = read(options).await;
        let is_busy = matches!(&answer, Err(error) if error.reply() == Some(ReplyKind::Busy));
        if !is_busy || Instant::now() + RETRY_PAUSE >= until {
            return answer;
        }
        tokio::time::sleep(RETRY_PAUSE).await;
    }
}

/// Picks the replica to promote: by priority, as Sentinel does, and then by shortest uptime. In a rollout, the most recently
/// started replica has already been replaced, so the role only has to move once.
fn successor(replicas: &[(StoreAddress, Info)]) -> Option<StoreAddress> {
    let eligible = replicas
        .iter()
        .filter(|(_, info)| info.status().is_some_and(|status| status.link_up && !status.is_reserve));
    let best =
        eligible.min_by_key(|(_, info)| (info.number("slave_priority"), info.number("uptime_in_seconds")));
    best.map(|(address, _)| address.clone())
}

#[async_trait]
impl SwitchoverControl for HandOver<'_> {
    async fn still_wanted(&self) -> bool {
        self.may_act().await
    }

    /// Returns whether commands that change a server's role may be sent. Unless the Sentinels were checked recently, they are
    /// queried again, and the result is false if they are failing over or have chosen neither this server nor its successor as
    /// master.
    async fn may_act(&self) -> bool {
        let is_fresh = |at: Duration| boot_time::now().saturating_sub(at) < LEASE;
        let (observed_at, successor) = {
            let state = self.state.lock();
            (state.observed_at, state.successor.clone())
        };
        if observed_at.is_some_and(is_fresh) {
            return true;
        }
        let now = boot_time::now();
        let is_undisputed = match (self.driver.verdict(LEASE / 4).await, successor) {
            (None, _) => true,
            (Some(verdict), _) if verdict.is_busy => false,
            (Some(verdict), Some(successor)) => {
                let own_run = read(self.own).await.ok().and_then(|info| info.status()?.run_id);
                let is_own = verdict.is_own || verdict.run_id.is_some() && verdict.run_id == own_run;
                match &verdict.master {
                    Some(master) if !is_own => same_address(master, &successor).await,
                    _ => is_own,
                }
            }
            (Some(_), None) => false,
        };
        self.state.lock().observed_at = is_undisputed.then_some(now);
        is_undisputed && is_fresh(now)
    }

    /// Without a mesh, no sidecar would correct a file that was edited for an attempt that then failed.
    fn needs_rewrite(&self, _: Party) -> bool {
        self.options.save_roles != SaveRoles::Off
    }

    fn writes_paused(&self, time: Duration) {
        let mut state = self.state.lock();
        (state.longest_pause, state.has_paused) = (state.longest_pause.max(time), true);
    }

    fn clients_resumed(&self, impact: ClientImpact) {
        let mut state = self.state.lock();
        state.longest_pause = state.longest_pause.max(impact.longest_wait);
        if let Some(disconnections) = impact.disconnections() {
            (self.progress)(Event::Step(disconnections));
        }
    }

    fn ignored_settings(&self) -> Vec<String> {
        self.options.ignored_settings.clone()
    }

    fn waived(&self) -> Vec<CauseCode> {
        self.options.waived.clone()
    }

    fn relies_on_acknowledgements(&self) -> bool {
        true
    }

    /// No other process would take a hand-over's switchover over.
    fn agreement(&self) -> Option<&dyn Agreement> {
        None
    }

    /// This process relays no link, so it relies on the replica's acknowledgements instead.
    fn secondary_position(&self) -> Option<StreamPosition> {
        None
    }

    fn carries_secondary(&self) -> Option<bool> {
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_successor_is_the_newest_replica_of_the_best_priority_that_is_in_sync() {
        let replica = |port: u16, link: &str, priority: u32, uptime: u32| {
            let text = format!(
                "redis_version:7.0.15\nrole:slave\nmaster_replid:a\nslave_repl_offset:1\nmaster_link_status:{link}\n\
                 slave_priority:{priority}\nuptime_in_seconds:{uptime}\n"
            );
            (format!("db:{port}").parse().unwrap(), Info::from(text))
        };
        let all = [
            replica(1, "down", 9, 1),
            replica(2, "up", 0, 1),
            replica(3, "up", 99, 1),
            replica(4, "up", 9, 8),
            replica(5, "up", 9, 5),
        ];
        assert_eq!(successor(&all).map(|address| address.port()), Some(5));
        assert_eq!(successor(&all[..2]), None);
    }
}
