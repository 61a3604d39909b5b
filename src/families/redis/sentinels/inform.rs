//! Informs Sentinels that the master role has moved.
//!
//! A Sentinel that receives a hello with a new master and a higher epoch adopts that master at once and notifies its clients
//! (`+switch-master`). Segue publishes such a hello on the new master on behalf of two Sentinels, because each one ignores hellos
//! that carry its own ID ([`tell`]). If that is impossible or has no effect, the hello is sent to the Sentinels directly, which
//! requires their password if they have one ([`confirm`]). If neither method can work, the switchover must not start
//! ([`check_way`]).
//!
//! `SENTINEL FAILOVER` is never used: the Sentinel would choose the replica itself, and could promote a second server.

use std::time::{Duration, Instant};

use redis::Cmd;
use segue_api::code::Code;
use segue_base::poll::Poller;
use segue_config::StoreAddress;
use segue_store::{
    cause::{Cause, StepError},
    driver::ConnectOptions,
};

use super::{
    super::connection::{Connection, StoreError, client_field, not_yet, same_address},
    CHANNEL, Hello, SentinelGroup, SentinelWatch,
    view::{Instance, View, any_of, query, views},
};

/// The increment over the highest Sentinel epoch seen, used when announcing a new master. It skips one epoch, which a concurrent
/// Sentinel failover would use.
const EPOCH_STEP: u64 = 2;
/// Timeout for every Sentinel to confirm the new master in its own hello.
const ADOPTION_TIME_MAX: Duration = HELLO_PERIOD.saturating_mul(2);
const HELLO_PERIOD: Duration = Duration::from_secs(2);
const POLL_PERIOD: Duration = Duration::from_millis(50);
/// Timeout for a Sentinel to reconnect to this node's server after a switchover has closed all client connections. Sentinels
/// retry once a second.
const RECONNECT_TIME_MAX: Duration = Duration::from_secs(3);
/// Number of run ID characters that a Sentinel includes in its connection names.
const RUN_ID_PART: usize = 8;
/// Size limit for a Sentinel's replies, which take about 1 KiB per replica.
const ANSWER_BYTES_MAX: u64 = 1 << 20;

impl SentinelGroup {
    /// Returns whether publishing hellos on a server can reach every Sentinel in the group. That takes at least two Sentinels,
    /// because each ignores hellos with its own ID.
    pub fn can_be_told(&self) -> bool {
        self.heard.len() > 1
    }

    /// Returns an epoch high enough for a hello to override the master that the Sentinels currently announce.
    fn next_epoch(&self) -> u64 {
        let heard = self.hellos().map(|hello| hello.current_epoch.max(hello.config_epoch));
        heard.max().unwrap_or_default().saturating_add(EPOCH_STEP)
    }

    /// Returns whether every Sentinel has announced `master` in a hello sent after `since`. If `is_late` is set, Sentinels that
    /// have sent no hello are ignored, as they may have died. Addresses are resolved, because Sentinels may report an IP for a
    /// master that announces a host name.
    async fn confirms(&self, master: &StoreAddress, since: Instant, is_late: bool) -> bool {
        let mut is_confirmed = false;
        for named in self.named_since(since).filter(|named| !is_late || named.is_some()) {
            let Some(named) = named else { return false };
            if !same_address(named, master).await {
                return false;
            }
            is_confirmed = true;
        }
        is_confirmed
    }

    /// Describes the first Sentinel that still reports a different master, for an error message.
    async fn dissenter(&self, master: &StoreAddress) -> String {
        for other in self.hellos() {
            if !same_address(&other.master, master).await {
                return format!("the one at {} names {}", other.sentinel, other.master);
            }
        }
        "they have not confirmed it".to_owned()
    }
}

/// Waits briefly for the hellos of the known Sentinels if none is recent. They can't be informed before they have reconnected to a
/// server that has just started.
pub async fn await_hellos(watch: &SentinelWatch) {
    if !watch.groups().is_empty() {
        return;
    }
    let poller = Poller::new(RECONNECT_TIME_MAX + HELLO_PERIOD, POLL_PERIOD);
    while watch.is_any_missed() && poller.again().await {}
}

/// Announces the new master to every Sentinel group by publishing hellos on that server, in a single round trip.
pub async fn tell(
    groups: &[SentinelGroup],
    new_master: &mut Connection,
    address: &StoreAddress,
) -> Result<(), StoreError> {
    let mut hellos = redis::pipe();
    for group in groups.iter().filter(|group| group.can_be_told()) {
        for hello in group.hellos().take(2) {
            hellos.add_command(publish(&hello.with_master(address, group.next_epoch()))).ignore();
        }
    }
    if hellos.is_empty() { Ok(()) } else { new_master.ask_all(&hellos).await }
}

/// Checks that a Sentinel group can be informed of a new master, either by publishing a hello message on the server or by sending
/// one directly to the Sentinels. Returns a warning if the sidecar lacks permission to publish on the server, because only that
/// method reaches the Sentinels before writes resume.
///
/// # Errors
/// Fails if neither method works. The Sentinels would then keep sending clients to the old master, and eventually promote another
/// server on their own.
pub async fn check_way(
    group: &SentinelGroup,
    own: &ConnectOptions,
    store: &mut Connection,
    options: &ConnectOptions,
) -> Result<Option<String>, StepError> {
    // Sentinels ignore an empty message.
    let refused = match store.ask::<u64>(&publish("")).await {
        Ok(_) => None,
        Err(StoreError::Redis(error)) if error.code().is_some() => Some(error.to_string()),
        Err(error) => return Err(not_yet(options)(error).into()),
    };
    if refused.is_none() && group.can_be_told() {
        return Ok(None);
    }
    let direct = check_direct(group, own).await;
    let name = &group.name;
    let Some(refused) = refused else {
        return direct.map(|()| None).map_err(|why| {
            StepError::Failed(Cause::Family(Code::ManagerRights, format!(
                "the only Sentinel of \"{name}\" would lead clients to the old master when its role moves, because the sidecar \
                 can't send it PUBLISH ({why}): if it has a password, set sentinel_password_file in [node], or start a second \
                 Sentinel"
            )))
        });
    };
    let has_channel_rights = store.info().await.map_err(not_yet(options))?.can_pause_writes_only();
    let user = options.credentials.as_ref().and_then(|login| login.username.as_deref()).unwrap_or("default");
    let channel = if has_channel_rights { format!(" &{CHANNEL}") } else { String::new() };
    let remedy = format!("run ACL SETUSER {user} +publish{channel} on {}", options.address);
    match direct {
        Ok(()) => Ok(Some(format!(
            "the Sentinels of \"{name}\" can't be informed of a new master through the server ({refused}), so they learn of it \
             only after writes have resumed: {remedy}"
        ))),
        Err(why) => Err(StepError::Failed(Cause::Family(
            Code::ManagerRights,
            format!(
                "the Sentinels of \"{name}\" would lead clients to the old master when its role moves: they can't be told \
             ({refused}), and none answers ({why}): {remedy}; or, if they have a password, set sentinel_password_file in \
             [node]"
            ),
        ))),
    }
}

/// Checks that at least one Sentinel accepts a hello published directly to it.
async fn check_direct(group: &SentinelGroup, own: &ConnectOptions) -> Result<(), String> {
    let mut answers = Vec::new();
    for View { hello, mut sentinel, .. } in views(group, own).await? {
        let answer = sentinel.ask::<()>(&publish("")).await;
        answers.push(answer.map_err(|error| format!("{}: {error}", hello.sentinel)));
    }
    any_of(answers).map(drop)
}

/// Informs the Sentinels directly unless they already know the new master, then waits until their own hellos confirm it. Any
/// sidecar may call this repeatedly. It never overrides a failover that a Sentinel completes in the meantime.
///
/// # Errors
/// Fails if the Sentinels still report a different master. The message includes the remedy.
pub async fn confirm(
    watch: &SentinelWatch,
    own: &ConnectOptions,
    new_master: &mut Connection,
    address: &StoreAddress,
) -> Result<(), String> {
    let since = Instant::now();
    let mut informed = Vec::new();
    for group in watch.groups() {
        informed.push((inform(&group, own, new_master, address).await, group.name));
    }
    let poller = Poller::new(ADOPTION_TIME_MAX, POLL_PERIOD);
    for (outcome, name) in informed {
        loop {
            let is_late = poller.is_over();
            let why = match watch.groups().iter().find(|group| group.name == name) {
                Some(group) if group.confirms(address, since, is_late).await => break,
                _ if !is_late => {
                    poller.again().await;
                    continue;
                }
                Some(group) => group.dissenter(address).await,
                None => "none is heard".to_owned(),
            };
            return Err(format!(
                "the Sentinels of \"{name}\" do not know the new master yet ({}): if this lasts and {address} is the only \
                 master, point each Sentinel at it with SENTINEL REMOVE and SENTINEL MONITOR",
                outcome.err().unwrap_or(why)
            ));
        }
    }
    Ok(())
}

/// Announces the new master by sending a hello message directly to the Sentinels. Does nothing if one of them already knows the
/// new master, because it will inform the others.
///
/// The Sentinels' current epoch is first raised to the one that the hello will carry. Any Sentinel failover is then either
/// visible in the checks that follow or has a higher epoch, so the hello is harmless however late it arrives.
pub(super) async fn inform(
    group: &SentinelGroup,
    own: &ConnectOptions,
    new_master: &mut Connection,
    address: &StoreAddress,
) -> Result<(), String> {
    let views = views(group, own).await?;
    for view in &views {
        if view.master.is_at(address).await {
            return Ok(());
        }
        // A reservation would spoil an election that is under way.
        check_undecided(view, group, address).await?;
    }
    let epoch = group.next_epoch();
    let mut reserved = Vec::new();
    for mut view in views {
        let mut reserve = redis::pipe();
        reserve
            .add_command(publish(&view.hello.withdrawal(epoch)))
            .ignore()
            .add_command(query("MASTER", group));
        reserved.push(match view.sentinel.ask_all(&reserve).await {
            Ok((master,)) => {
                view.master = Instance(master);
                check_undecided(&view, group, address).await?;
                Ok(view)
            }
            Err(error) => Err(format!("{}: {error}", view.hello.sentinel)),
        });
    }
    let reserved = any_of(reserved)?;
    if !new_master.info().await.map_err(|error| format!("{address}: {error}"))?.is_master() {
        return Err(format!("{address} is no longer master"));
    }
    for View { hello, mut sentinel, .. } in reserved {
        // The Sentinel records the sender as a peer, even if that is itself. One write carries the hello and undoes that.
        let mut announce = redis::pipe();
        announce.add_command(publish(&hello.with_master(address, epoch)));
        announce.add_command(publish(&hello.withdrawal(epoch))).cmd("SENTINEL").arg("FLUSHCONFIG");
        if let Err(error) = sentinel.ask_all::<()>(&announce).await {
            tracing::warn!(%error, sentinel = %hello.sentinel, "a Sentinel may not have saved the new master");
        }
    }
    Ok(())
}

/// Fails if a Sentinel is in the middle of a failover, or has chosen a different master since the hellos in `group` were
/// received.
async fn check_undecided(view: &View, group: &SentinelGroup, address: &StoreAddress) -> Result<(), String> {
    let View { hello: Hello { sentinel, .. }, master, .. } = view;
    if master.has_flag("failover_in_progress") {
        return Err(format!("the one at {sentinel} has not finished its failover"));
    }
    let heard = group.hellos().map(|hello| hello.config_epoch).max();
    if master.field("config-epoch").parse().ok() > heard && !master.is_at(address).await {
        return Err(format!("the one at {sentinel} has chosen {} meanwhile", master.label()));
    }
    Ok(())
}

fn publish(message: &str) -> Cmd {
    redis::cmd("PUBLISH").arg(CHANNEL).arg(message).take()
}

/// Connects to the Sentinel that sent `hello`, authenticating only if required. Anyone can publish a hello with an arbitrary
/// address, so the server's credentials are never sent there. The Sentinel credentials are sent only if this node's server has a
/// Sentinel connected from that host.
pub(super) async fn open(
    hello: &Hello,
    group: &SentinelGroup,
    own: &ConnectOptions,
) -> Result<Connection, StoreError> {
    let address = hello.sentinel.clone();
    let bytes_max = Some(ANSWER_BYTES_MAX);
    let options = ConnectOptions { address, credentials: None, bytes_max, ..own.clone() };
    let mut sentinel = Connection::open(&options).await?;
    let Some(login) = &group.login else { return Ok(sentinel) };
    match sentinel.ask::<redis::Value>(&query("MASTER", group)).await {
        Err(error) if (error.is_no_login() || error.is_forbidden()) && is_connected(hello, own).await? => {
            Connection::open(&ConnectOptions { credentials: Some(login.clone()), ..options }).await
        }
        _ => Ok(sentinel),
    }
}

/// Returns whether this node's server has a connection from this Sentinel's host with the expected client name, waiting briefly
/// for a reconnect.
async fn is_connected(hello: &Hello, own: &ConnectOptions) -> Result<bool, StoreError> {
    let mut store = Connection::open(own).await?;
    let name = format!("sentinel-{}-cmd", hello.run_id.get(..RUN_ID_PART).unwrap_or(&hello.run_id));
    let poller = Poller::new(RECONNECT_TIME_MAX, POLL_PERIOD);
    loop {
        let clients: String = store.ask(redis::cmd("CLIENT").arg("LIST")).await?;
        let named = clients.lines().filter(|line| client_field(line, "name") == Some(&name));
        for address in named.filter_map(|line| client_field(line, "addr")?.parse::<StoreAddress>().ok()) {
            if same_address(&address.with_port(hello.sentinel.port()), &hello.sentinel).await {
                return Ok(true);
            }
        }
        if !poller.again().await {
            return Ok(false);
        }
    }
}
