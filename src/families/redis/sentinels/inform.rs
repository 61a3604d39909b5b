//! Informs Sentinels that the master role has moved.
//!
//! A hello with another master and a higher epoch makes its readers adopt that master at once and notify their clients
//! (`+switch-master`). It is published on the new master in the name of two Sentinels, because each ignores its own name there
//! ([`tell`]). Where that is impossible or has no effect, it is sent to the Sentinels directly, which requires their login if they
//! have a password ([`confirm`]). Where neither can work, the role must not move ([`check_way`]).
//!
//! `SENTINEL FAILOVER` is never used: the Sentinel would choose the replica itself, and could promote a second server.

use std::time::{Duration, Instant};

use futures_util::future::join_all;
use redis::Cmd;
use segue_api::code::Code;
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

/// Distance from the highest epoch that was heard to that of the hello. A failover that begins meanwhile takes the next
/// one.
const EPOCH_STEP: u64 = 2;
/// Time within which every Sentinel should confirm the new master by a hello of its own. Each sends one every 2 s.
const ADOPTION_TIME_MAX: Duration = Duration::from_secs(4);
const POLL_PERIOD: Duration = Duration::from_millis(50);
const ADOPTION_POLL_PERIOD: Duration = Duration::from_millis(1);
/// Time that Sentinels get to read a hello, if the sidecar can't ask them.
const UNSEEN_ADOPTION_TIME: Duration = Duration::from_millis(20);
/// Time within which a Sentinel connects with this node's server again. It tries once a second, and a switchover ends the
/// connections of clients.
const RECONNECT_TIME_MAX: Duration = Duration::from_secs(3);
/// Length of the part of its run ID that a Sentinel puts into the names of its connections.
const RUN_ID_PART: usize = 8;
/// Largest answer of a Sentinel. It describes each replica in a KiB.
const ANSWER_BYTES_MAX: u64 = 1 << 20;

impl SentinelGroup {
    /// Returns whether a hello reaches every Sentinel of the group. A single one would ignore its own name.
    pub fn can_be_told(&self) -> bool {
        self.heard.len() > 1
    }

    /// Returns the epoch for a hello that replaces the master that was heard.
    fn next_epoch(&self) -> u64 {
        let heard = self.hellos().map(|hello| hello.current_epoch.max(hello.config_epoch));
        heard.max().unwrap_or_default().saturating_add(EPOCH_STEP)
    }

    /// Returns whether the Sentinels have confirmed a master since a moment: all of them, or after a while those that
    /// speak at all. One may have died. They may name it by its IP address although it announces the name of its host.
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

    /// Describes what the first Sentinel says that names another master, for an operator.
    async fn dissenter(&self, master: &StoreAddress) -> String {
        for other in self.hellos() {
            if !same_address(&other.master, master).await {
                return format!("the one at {} names {}", other.sentinel, other.master);
            }
        }
        "they have not confirmed it".to_owned()
    }
}

/// Publishes on the new master that it is one, for every group. Takes one round trip.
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

/// Waits until the Sentinels that answer direct clients to the new master. Informs them directly unless they were `told`.
pub async fn await_adoption(
    groups: &[SentinelGroup],
    own: &ConnectOptions,
    (new_master, address): (&mut Connection, &StoreAddress),
    is_told: bool,
) {
    for group in groups {
        if !(is_told && group.can_be_told()) && inform(group, own, new_master, address).await.is_err() {
            continue;
        }
        let adopted = async |hello: &Hello| {
            let mut sentinel = open(hello, group, own).await?;
            while !Instance(sentinel.ask(&query("MASTER", group)).await?).is_at(address).await {
                tokio::time::sleep(ADOPTION_POLL_PERIOD).await;
            }
            Ok::<_, StoreError>(())
        };
        if join_all(group.hellos().map(adopted)).await.iter().all(Result::is_err) {
            tokio::time::sleep(UNSEEN_ADOPTION_TIME).await;
        }
    }
}

/// Checks that a group can learn of a new master, by a hello on this server or directly. Returns the right that is missing for
/// the former, which reaches the Sentinels before writes resume.
///
/// # Errors
/// Neither can work. The Sentinels would lead clients to the old master, and then promote another server themselves.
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

/// Checks that one of the Sentinels accepts a hello directly.
async fn check_direct(group: &SentinelGroup, own: &ConnectOptions) -> Result<(), String> {
    let mut answers = Vec::new();
    for View { hello, mut sentinel, .. } in views(group, own).await? {
        let answer = sentinel.ask::<()>(&publish("")).await;
        answers.push(answer.map_err(|error| format!("{}: {error}", hello.sentinel)));
    }
    any_of(answers).map(drop)
}

/// Informs the Sentinels directly unless they know the new master, and waits until they report it themselves. Any sidecar may
/// call this, any number of times. A failover that a Sentinel completes meanwhile is left in force.
///
/// # Errors
/// They still report another master. The message has the remedy.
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
    let until = Instant::now() + ADOPTION_TIME_MAX;
    for (outcome, name) in informed {
        loop {
            let is_late = Instant::now() >= until;
            let why = match watch.groups().iter().find(|group| group.name == name) {
                Some(group) if group.confirms(address, since, is_late).await => break,
                _ if !is_late => {
                    tokio::time::sleep(POLL_PERIOD).await;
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

/// Sends the hello to the Sentinels directly, unless one of them knows the new master and will pass it on.
///
/// The epoch is reserved first, so every failover is either visible in the checks that follow or has a higher epoch. The hello
/// is therefore harmless however late it arrives.
async fn inform(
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

/// Fails if a Sentinel is choosing a master, or has chosen another one since `group` was heard.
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

/// Connects to a Sentinel, and logs in if it asks for that. The login of the server must not reach an address that anybody can
/// publish, and that of the Sentinels only the host of one that is connected with this node's server.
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
        Err(StoreError::Redis(error))
            if matches!(error.code(), Some("NOAUTH" | "NOPERM")) && is_connected(hello, own).await? =>
        {
            Connection::open(&ConnectOptions { credentials: Some(login.clone()), ..options }).await
        }
        _ => Ok(sentinel),
    }
}

/// Returns whether this node's server has, or soon gets, a connection from the host of this Sentinel, with the name that the
/// sentinel gives it.
async fn is_connected(hello: &Hello, own: &ConnectOptions) -> Result<bool, StoreError> {
    let mut store = Connection::open(own).await?;
    let name = format!("sentinel-{}-cmd", hello.run_id.get(..RUN_ID_PART).unwrap_or(&hello.run_id));
    let until = Instant::now() + RECONNECT_TIME_MAX;
    loop {
        let clients: String = store.ask(redis::cmd("CLIENT").arg("LIST")).await?;
        let named = clients.lines().filter(|line| client_field(line, "name") == Some(&name));
        for address in named.filter_map(|line| client_field(line, "addr")?.parse::<StoreAddress>().ok()) {
            if same_address(&address.with_port(hello.sentinel.port()), &hello.sentinel).await {
                return Ok(true);
            }
        }
        if Instant::now() >= until {
            return Ok(false);
        }
        tokio::time::sleep(POLL_PERIOD).await;
    }
}
