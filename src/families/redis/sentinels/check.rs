//! Preflight checks that the Sentinels and the sidecars won't conflict during an upgrade.

use std::{future::pending, time::Duration};

use segue_api::code::Code;
use segue_base::poll::Poller;
use segue_config::StoreAddress;
use segue_store::{
    cause::{Cause, StepError},
    driver::{ConnectOptions, DriverError, Manager},
};

use super::{
    super::connection::{Connection, StoreError, client_field, connect, not_yet, same_address},
    CHANNEL, HELLO_AGE_MAX, OwnAddresses, SentinelWatch, check_way,
    view::views,
};
use crate::{info::Info, switchover::role_notice::count_listeners};

const POLL_PERIOD: Duration = Duration::from_millis(200);

impl SentinelWatch {
    /// Checks that the Sentinel setup is safe for a switchover. Fails if the Sentinels know a server by two addresses, or by an
    /// address that reaches a different server, because they would then make a master its own replica or point replicas away from
    /// the sidecars. Also fails if they can't be informed of a new master. Returns warnings about missing permissions that would
    /// delay informing them.
    pub async fn check(
        &self,
        own: &mut Connection,
        info: &Info,
        options: &ConnectOptions,
    ) -> Result<Vec<String>, StepError> {
        self.listen_during(self.check_heard(own, info, options), options).await
    }

    /// Waits for a hello message from every Sentinel, then returns the Sentinel groups that monitor this node's server.
    pub async fn find(&self, options: &ConnectOptions) -> Result<Vec<Manager>, DriverError> {
        let mut own = connect(options).await?;
        self.listen_during(self.await_hellos(&mut own, options), options).await?;
        Ok(self.managers())
    }

    /// Runs `task` while listening for Sentinel hello messages. Commands such as `segue check` need this because they have no
    /// background listener.
    pub async fn listen_during<T>(&self, task: impl Future<Output = T>, options: &ConnectOptions) -> T {
        let listen = async {
            // Without the right to listen, `task` hears nobody and says so.
            // A switchover ends the connection without an error.
            while self.listen(options).await.is_ok() {
                tokio::time::sleep(POLL_PERIOD).await;
            }
            pending::<!>().await
        };
        tokio::select! {
            done = task => done,
            never = listen => match never {},
        }
    }

    async fn check_heard(
        &self,
        own: &mut Connection,
        info: &Info,
        options: &ConnectOptions,
    ) -> Result<Vec<String>, StepError> {
        self.await_hellos(own, options).await?;
        let Some(manager) = self.managers().into_iter().next() else { return Ok(Vec::new()) };
        let addresses = OwnAddresses::ask(options).await.map_err(not_yet(options))?;
        if info.is_master() {
            for replica in info.replicas() {
                let address = StoreAddress::from_parts(&replica.ip, &replica.port.to_string());
                if let Some(address) = address
                    && addresses.include(&address).await
                {
                    return Err(own_replica(&manager, &address));
                }
            }
        }
        // After a move of the role, a Sentinel names the old master until its next hello.
        let poller = Poller::new(HELLO_AGE_MAX, POLL_PERIOD);
        loop {
            let info = own.info().await.map_err(not_yet(options))?;
            let Some(manager) = self.managers().into_iter().next() else { return Ok(Vec::new()) };
            let Some(follows) = info.follows().filter(|_| !info.is_master()) else { break };
            if same_address(&follows, &manager.master).await {
                break;
            }
            if !poller.again().await {
                return Err(other_address(&manager, &follows, options));
            }
        }
        let mut missing = Vec::new();

        for group in self.groups() {
            for view in views(&group, options).await.unwrap_or_default() {
                view.check_run_ids()
                    .map_err(|why| StepError::Failed(Cause::Family(Code::ManagerAddress, why)))?;
            }
            missing.extend(check_way(&group, options, own, options).await?);
        }
        Ok(missing)
    }

    /// Waits for a hello message from every Sentinel that is subscribed on this node's server. Fails if none arrives, because the
    /// Sentinels would then have to detect a switchover on their own, which causes minutes of downtime.
    pub async fn await_hellos(
        &self,
        own: &mut Connection,
        options: &ConnectOptions,
    ) -> Result<(), StepError> {
        let poller = Poller::new(HELLO_AGE_MAX, POLL_PERIOD);
        loop {
            let heard: u64 = self.groups().iter().map(|group| group.heard.len() as u64).sum();
            let listening = count(own).await.map_err(not_yet(options))?;
            if heard >= listening {
                return Ok(());
            }
            if !poller.again().await {
                return if heard > 0 { Ok(()) } else { Err(unheard(listening, options)) };
            }
        }
    }
}

/// Counts the Sentinels subscribed to a server's hello channel. If `PUBSUB NUMSUB` isn't allowed, they are counted by their
/// connection names instead.
pub async fn count(store: &mut Connection) -> Result<u64, StoreError> {
    match count_listeners(store, CHANNEL).await {
        Ok(listening) => Ok(listening as u64),
        // The command may also be renamed.
        Err(StoreError::Redis(error)) if error.code().is_some() => {
            Ok(count_by_name(&store.ask::<String>(redis::cmd("CLIENT").arg("LIST")).await?))
        }
        Err(error) => Err(error),
    }
}

/// Counts the Sentinels in `CLIENT LIST` output. Each has one pub/sub connection, with a name such as `sentinel-5f1c0a2b-pubsub`.
fn count_by_name(clients: &str) -> u64 {
    let is_sentinel = |line: &&str| {
        client_field(line, "name")
            .is_some_and(|name| name.starts_with("sentinel-") && name.ends_with("-pubsub"))
    };
    clients.lines().filter(is_sentinel).count() as u64
}

fn unheard(listening: u64, options: &ConnectOptions) -> StepError {
    StepError::Failed(Cause::Family(
        Code::ManagerRights,
        format!(
            "{}: {listening} Sentinels watch this server, and the sidecar can't hear them: its user needs +psubscribe, +publish \
         and the channel {CHANNEL} (ACL SETUSER … &{CHANNEL})",
            options.address
        ),
    ))
}

fn own_replica(manager: &Manager, address: &StoreAddress) -> StepError {
    let who = &manager.description;
    StepError::Failed(Cause::Family(
        Code::ManagerAddress,
        format!(
            "the master lists a replica at its own address {address}, and the {who} would make it a replica of itself: set \
         replica-announce-ip on each server, or intercept with mode = \"tproxy\""
        ),
    ))
}

fn other_address(manager: &Manager, follows: &StoreAddress, options: &ConnectOptions) -> StepError {
    let Manager { description: who, master, .. } = manager;
    StepError::failed(format!(
        "{} follows {follows}, and the {who} know the master as {master}, so they would take it off its sidecar: \
         intercept the links ([intercept]), or let stores announce the links that lead to them \
         (replica-announce-port) and Sentinels monitor those",
        options.address
    ))
}
