//! Tells sentinels that the master's role has moved.
//!
//! A hello that names another master, with a higher epoch, makes its readers take over that master at once and tell their
//! clients (`+switch-master`). It is published on the new master, in the name of two sentinels, because each ignores its
//! own name. Where that is impossible or has no effect, one sentinel is asked for a failover to the same store. That needs a
//! sentinel that has no password, or whose login the config has. Where neither can work, the role must not move ([`check_way`]).

use std::{
    collections::HashMap,
    time::{Duration, Instant},
};

use segue_api::code::Code;
use segue_config::StoreAddress;
use segue_store::{
    cause::{Cause, StepError},
    driver::ConnectOptions,
};

use super::{
    super::connection::{Connection, StoreError, client_field, not_yet, same_address},
    CHANNEL, Hello, SentinelGroup, SentinelWatch,
    priority::{BEST_PRIORITY, OldPriority},
};

/// Distance from the highest epoch that was heard to that of the hello. A failover that begins meanwhile takes the next
/// one.
const EPOCH_STEP: u64 = 2;
/// Time after which the sentinels are asked which master they name, and for a failover if none names the new one. They take
/// a hello over within 0.03 s. A slow machine causes no needless failover, because a sentinel that is behind reads the hello
/// before it gives the second of two answers ([`names`]).
const ASKED_AFTER: Duration = Duration::from_secs(1);
/// Time within which every sentinel should confirm the new master by a hello of its own. Each sends one every 2 s.
const ADOPTION_TIME_MAX: Duration = Duration::from_secs(4);
/// Time limit for a failover by a sentinel.
const FAILOVER_TIME_MAX: Duration = Duration::from_secs(15);
/// Time within which a sentinel learns the priority of a replica. It asks each one every 10 s.
const PRIORITY_TIME_MAX: Duration = Duration::from_secs(15);
const POLL_PERIOD: Duration = Duration::from_millis(50);
/// Time within which a sentinel connects with this node's store again. It tries once a second, and a switchover ends the
/// connections of clients.
const RECONNECT_TIME_MAX: Duration = Duration::from_secs(3);
/// Length of the part of its run ID that a sentinel puts into the names of its connections.
const RUN_ID_PART: usize = 8;
/// Largest answer of a sentinel. It describes each replica in a KiB.
const ANSWER_BYTES_MAX: u64 = 1 << 20;

impl SentinelGroup {
    /// Returns whether a hello reaches every sentinel of the group. A single one would ignore its own name.
    pub fn can_be_told(&self) -> bool {
        self.heard.len() > 1
    }

    /// Returns whether the sentinels have confirmed a master since a moment: all of them, or after a while those that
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

    /// Describes what the first sentinel says that names another master, for an operator.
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
        let heard = group.hellos().map(|hello| hello.current_epoch.max(hello.config_epoch));
        let epoch = heard.max().unwrap_or_default().saturating_add(EPOCH_STEP);
        for hello in group.hellos().take(2) {
            hellos.cmd("PUBLISH").arg(CHANNEL).arg(hello.with_master(address, epoch)).ignore();
        }
    }
    if hellos.is_empty() { Ok(()) } else { new_master.ask_all(&hellos).await }
}

/// Checks that a group can learn of a new master, by a hello on this store or by a failover. Returns the right that is missing
/// for the hello, which is the faster way.
///
/// # Errors
/// Neither can work. The sentinels would lead clients to the old master, and then appoint another one by themselves.
pub async fn check_way(
    group: &SentinelGroup,
    own: &ConnectOptions,
    store: &mut Connection,
    options: &ConnectOptions,
) -> Result<Option<String>, StepError> {
    // Sentinels ignore an empty message.
    let refused = match store.ask::<u64>(redis::cmd("PUBLISH").arg(CHANNEL).arg("")).await {
        Ok(_) => None,
        Err(StoreError::Redis(error)) if error.code().is_some() => Some(error.to_string()),
        Err(error) => return Err(not_yet(options)(error).into()),
    };
    if refused.is_none() && group.can_be_told() {
        return Ok(None);
    }
    let asked = ask_any(group, own).await;
    let name = &group.name;
    let Some(refused) = refused else {
        return asked.map(|()| None).map_err(|why| {
            StepError::Failed(Cause::Family(Code::ManagerRights, format!(
                "the only sentinel of \"{name}\" has to be asked for a failover when the master's role moves, and does not \
                 answer ({why}): if it has a password, set sentinel_password_file in [node], or start a second sentinel"
            )))
        });
    };
    let has_channel_rights = store.info().await.map_err(not_yet(options))?.can_pause_writes_only();
    let user = options.credentials.as_ref().and_then(|login| login.username.as_deref()).unwrap_or("default");
    let channel = if has_channel_rights { format!(" &{CHANNEL}") } else { String::new() };
    let remedy = format!("run ACL SETUSER {user} +publish{channel} on {}", options.address);
    match asked {
        Ok(()) => Ok(Some(format!(
            "the sentinels of \"{name}\" can't be told of a new master ({refused}) and are asked for a failover, which \
             takes a second longer: {remedy}"
        ))),
        Err(why) => Err(StepError::Failed(Cause::Family(
            Code::ManagerRights,
            format!(
                "the sentinels of \"{name}\" would lead clients to the old master when its role moves: they can't be told \
             ({refused}), and none answers ({why}): {remedy}; or, if they have a password, set sentinel_password_file in \
             [node]"
            ),
        ))),
    }
}

/// Fails while a sentinel leads a failover. Until that ends, it names the store that it has promoted, even if a hello gives the role
/// back to the previous master. Sentinels that don't answer are skipped.
pub async fn check_at_rest(group: &SentinelGroup, own: &ConnectOptions) -> Result<(), String> {
    let ask = redis::cmd("SENTINEL").arg("MASTER").arg(&group.name).take();
    for hello in group.hellos() {
        let Ok(mut sentinel) = open(hello, group, own).await else { continue };
        let master: HashMap<String, String> = sentinel.ask(&ask).await.unwrap_or_default();
        if master.get("flags").is_some_and(|flags| flags.contains("failover_in_progress")) {
            return Err(format!("the sentinel at {} has not finished its failover", hello.sentinel));
        }
    }
    Ok(())
}

/// Checks that one of the sentinels answers.
async fn ask_any(group: &SentinelGroup, own: &ConnectOptions) -> Result<(), String> {
    let mut last = "none was heard".to_owned();
    for hello in group.hellos() {
        match ask_master(&mut open(hello, group, own).await, group).await {
            Ok(_) => return Ok(()),
            Err(error) => last = format!("{}: {error}", hello.sentinel),
        }
    }
    Err(last)
}

/// Waits until the sentinels themselves name the new master, and asks for a failover if none does. Returns what an operator
/// has to do if that fails too.
pub async fn confirm(
    watch: &SentinelWatch,
    own: &ConnectOptions,
    new_master: &mut Connection,
    address: &StoreAddress,
    old_priority: &mut OldPriority,
) -> Result<(), String> {
    let since = Instant::now();
    let mut until = since + ADOPTION_TIME_MAX;
    let mut asked: HashMap<String, Result<(), String>> = HashMap::new();
    loop {
        let is_late = Instant::now() >= until;
        let mut left = None;
        for group in watch.groups() {
            if !group.confirms(address, since, is_late).await {
                left = Some(group);
                break;
            }
        }
        let Some(group) = left else { return Ok(()) };
        match asked.get(&group.name) {
            None if since.elapsed() >= ASKED_AFTER || !group.can_be_told() => {
                let answer = fail_over(&group, own, new_master, address, old_priority).await;
                asked.insert(group.name, answer);
                until = Instant::now() + ADOPTION_TIME_MAX;
            }
            Some(answer) if is_late => {
                answer.clone()?;
                return Err(by_hand(&group, &group.dissenter(address).await));
            }
            _ => {}
        }
        tokio::time::sleep(POLL_PERIOD).await;
    }
}

/// Lets the sentinels of a group prefer a replica, and waits until they know.
pub async fn prefer(
    group: &SentinelGroup,
    own: &ConnectOptions,
    replica: &mut Connection,
    address: &StoreAddress,
    old_priority: &mut OldPriority,
) -> Result<(), String> {
    let mut sentinel = connect(group, own).await?;
    prefer_by(&mut sentinel, group, replica, address, old_priority).await
}

async fn prefer_by(
    sentinel: &mut Connection,
    group: &SentinelGroup,
    replica: &mut Connection,
    address: &StoreAddress,
    old_priority: &mut OldPriority,
) -> Result<(), String> {
    let until = Instant::now() + PRIORITY_TIME_MAX;
    loop {
        let ask = redis::cmd("SENTINEL").arg("REPLICAS").arg(&group.name).take();
        let replicas: Vec<HashMap<String, String>> =
            sentinel.ask(&ask).await.map_err(|error| by_hand(group, &error.to_string()))?;
        if replicas.len() < 2 {
            return Ok(());
        }
        for replica in &replicas {
            let field = |name: &str| replica.get(name).map_or("", String::as_str);
            if field("slave-priority") == BEST_PRIORITY
                && let Some(replica) = StoreAddress::from_parts(field("ip"), field("port"))
                && same_address(&replica, address).await
            {
                return Ok(());
            }
        }
        if Instant::now() >= until {
            return Err(by_hand(group, &format!("it does not learn the priority of {address}")));
        }
        old_priority.raise(replica).await.map_err(|error| by_hand(group, &error.to_string()))?;
        tokio::time::sleep(POLL_PERIOD * 10).await;
    }
}

/// Asks a sentinel for a failover, which finds the new master in its role already. Does nothing if one of them names that
/// store: the others learn it by its next hello, and a failover would give the role to another store.
async fn fail_over(
    group: &SentinelGroup,
    own: &ConnectOptions,
    new_master: &mut Connection,
    address: &StoreAddress,
    old_priority: &mut OldPriority,
) -> Result<(), String> {
    let (mut found, mut last) = (None, "no sentinel was heard".to_owned());
    for hello in group.hellos() {
        let mut sentinel = open(hello, group, own).await;
        match names(&mut sentinel, group, address).await {
            Ok(true) => return Ok(()),
            Ok(false) => found = found.or(sentinel.ok()),
            Err(error) => last = format!("{}: {error}", hello.sentinel),
        }
    }
    let Some(mut sentinel) = found else { return Err(by_hand(group, &last)) };
    prefer_by(&mut sentinel, group, new_master, address, old_priority).await?;
    let fail_over = redis::cmd("SENTINEL").arg("FAILOVER").arg(&group.name).take();
    sentinel.ask::<()>(&fail_over).await.map_err(|error| by_hand(group, &error.to_string()))?;
    let until = Instant::now() + FAILOVER_TIME_MAX;
    let mut sentinel = Ok(sentinel);
    while Instant::now() < until {
        if names(&mut sentinel, group, address).await.unwrap_or(false) {
            return Ok(());
        }
        tokio::time::sleep(POLL_PERIOD).await;
    }
    Err(by_hand(group, "its failover has not ended in time"))
}

/// Returns whether a sentinel leads its clients to this master. It is asked again if it names another one, because it may have
/// read the question before a hello that had arrived earlier.
async fn names(
    sentinel: &mut Result<Connection, StoreError>,
    group: &SentinelGroup,
    master: &StoreAddress,
) -> Result<bool, String> {
    for _ in 0..2 {
        let (host, port) = ask_master(sentinel, group).await?;
        if let Some(named) = StoreAddress::from_parts(&host, &port.to_string())
            && same_address(&named, master).await
        {
            return Ok(true);
        }
    }
    Ok(false)
}

async fn ask_master(
    sentinel: &mut Result<Connection, StoreError>,
    group: &SentinelGroup,
) -> Result<(String, u16), String> {
    let ask = redis::cmd("SENTINEL").arg("GET-MASTER-ADDR-BY-NAME").arg(&group.name).take();
    let sentinel = sentinel.as_mut().map_err(|error| error.to_string())?;
    sentinel.ask(&ask).await.map_err(|error| error.to_string())
}

/// Connects to a sentinel, and logs in if it asks for that. The login of the store must not reach an address that anybody can
/// publish, and that of the sentinels only the host of one that is connected with this node's store.
async fn open(hello: &Hello, group: &SentinelGroup, own: &ConnectOptions) -> Result<Connection, StoreError> {
    let (address, bytes_max) = (hello.sentinel.clone(), Some(ANSWER_BYTES_MAX));
    let options = ConnectOptions { address, credentials: None, bytes_max, ..own.clone() };
    let mut sentinel = Connection::open(&options).await?;
    let Some(login) = &group.login else { return Ok(sentinel) };
    let ask = redis::cmd("SENTINEL").arg("GET-MASTER-ADDR-BY-NAME").arg(&group.name).take();
    match sentinel.ask::<redis::Value>(&ask).await {
        Err(StoreError::Redis(error))
            if matches!(error.code(), Some("NOAUTH" | "NOPERM")) && is_connected(hello, own).await? =>
        {
            Connection::open(&ConnectOptions { credentials: Some(login.clone()), ..options }).await
        }
        _ => Ok(sentinel),
    }
}

/// Returns whether this node's store has, or soon gets, a connection from the host of this sentinel, with the name that the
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

/// Connects to the first sentinel of a group that accepts it.
async fn connect(group: &SentinelGroup, own: &ConnectOptions) -> Result<Connection, String> {
    let mut last = "no sentinel was heard".to_owned();
    for hello in group.hellos() {
        match open(hello, group, own).await {
            Ok(sentinel) => return Ok(sentinel),
            Err(error) => last = format!("{}: {error}", hello.sentinel),
        }
    }
    Err(by_hand(group, &last))
}

fn by_hand(group: &SentinelGroup, why: &str) -> String {
    let name = &group.name;
    format!(
        "the sentinels of \"{name}\" do not know the new master yet ({why}): run SENTINEL FAILOVER {name} on one of them"
    )
}
