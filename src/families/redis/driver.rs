//! The server driver for Redis, Valkey and Redict.

use std::{
    path::PathBuf,
    sync::Arc,
    time::{Duration, Instant},
};

use async_trait::async_trait;
use redis::{RedisResult, Value};
use segue_api::code::Code;
use segue_base::log_throttle::LogThrottle;
use segue_config::{Credentials, StoreAddress};
use segue_core::{PeerName, Protocol, Release};
use segue_store::{
    cause::{Cause, StepError},
    clients::Clients,
    control::{DataPlan, ManagerProcess, Managers, Setup, StartRole, Store, WriteQuorum},
    directory::{DriverOptions, NodeDirectory},
    driver::{
        ClusterDriver, ConnectOptions, Demoted, DriverError, Manager, Moved, RoleListener, StoreStatus,
        Survey, Switchover, SwitchoverControl,
    },
    finding::Occasion,
    origin::Origin,
    position::{Position, Progress},
    switchover::{Fencing, Session, Verdict},
    upkeep::{KeyCount, Upkeep},
};
use tokio::sync::{Mutex, RwLock};

use super::{
    cluster::RedisCluster,
    compare,
    connection::{Connection, connect, not_yet, status},
    sentinels::{OldPriority, SentinelWatch},
    switchover::{self, PauseBackoff, RedisSession, Shared, Tools, links::CallOffs},
    upkeep::{FullSyncs, PersistenceWatch, health},
};
use crate::{
    connection::pool,
    info::Info,
    server::{acl, origin, permissions, write_refusal},
    switchover::{foreign_orders::ForeignOrders, role_notice, settings::TemporarySettings},
};

/// Delay before reconnecting after the server closes a monitoring connection.
const WATCH_RETRY_PERIOD: Duration = Duration::from_secs(1);

/// Settings that override the address that a server announces to its master or to other cluster nodes.
const ANNOUNCEMENTS: [&str; 6] = [
    "replica-announce-ip",
    "replica-announce-port",
    "cluster-announce-ip",
    "cluster-announce-port",
    "cluster-announce-tls-port",
    "cluster-announce-bus-port",
];

/// The kinds of events that the driver monitors, each on a dedicated connection.
enum Watch<'a> {
    Sentinels,
    Promotions(&'a (dyn RoleListener + 'a)),
    ForeignOrders,
}

/// Controls a server using the credentials from the config. The ACL user must be allowed to run `INFO`, `COMMAND`, `CLIENT`,
/// `REPLICAOF`, `CONFIG`, `MULTI` and `EXEC`, and needs read access for key comparison.
pub struct RedisDriver {
    pub(crate) directory: Arc<NodeDirectory>,
    /// Determines the length of the write pause on servers older than 6.2. It is kept across switchover attempts, because each
    /// failed attempt lengthens the next pause.
    pub(crate) backoff: PauseBackoff,
    pub(crate) call_offs: CallOffs,
    pub(crate) sentinels: SentinelWatch,
    pub(crate) cluster: RedisCluster,
    pub(crate) foreign_orders: ForeignOrders,
    pub(crate) full_syncs: FullSyncs,
    pub(crate) persistence: parking_lot::Mutex<PersistenceWatch>,
    pub(crate) latest: parking_lot::Mutex<health::LatestReadings>,
    pub(crate) tools: Tools,
    /// Held during a switchover, so that no other task restores the temporary settings while they are in use.
    switching: Mutex<()>,
    /// Held for reading during each save that Segue has requested.
    pub(crate) saves: Arc<RwLock<()>>,
    /// The keys that the server had while a hook was stopping it.
    pub(crate) paused_count: parking_lot::Mutex<Option<KeyCount>>,
}

impl RedisDriver {
    #[must_use]
    pub fn new(options: DriverOptions) -> Self {
        let DriverOptions { directory, state_dir, program } = options;
        Self {
            cluster: RedisCluster::new(directory.clone()),
            directory,
            backoff: PauseBackoff::default(),
            call_offs: CallOffs::default(),
            sentinels: SentinelWatch::default(),
            foreign_orders: ForeignOrders::default(),
            full_syncs: FullSyncs::default(),
            persistence: parking_lot::Mutex::default(),
            latest: parking_lot::Mutex::default(),
            tools: Tools {
                settings: TemporarySettings::new(state_dir),
                program,
                occasion: Occasion::Step,
                forces_rewrite: false,
                saved_by_caller: Vec::new(),
            },
            switching: Mutex::default(),
            saves: Arc::default(),
            paused_count: parking_lot::Mutex::default(),
        }
    }

    fn shared(&self) -> Shared<'_> {
        let Self { directory, backoff, call_offs, sentinels, foreign_orders, tools, .. } = self;
        Shared { directory, backoff, call_offs, sentinels, foreign_orders, tools }
    }

    /// Returns the options for connecting to `store`, or to this node's server if that is `None`.
    pub(crate) async fn options_of(
        &self,
        store: Option<&StoreAddress>,
    ) -> Result<ConnectOptions, DriverError> {
        match store {
            Some(store) => Ok(self.directory.connect_options(store).await),
            None => self.directory.own_options().await,
        }
    }

    /// Restores server settings that a previous sidecar process left modified after an interrupted switchover.
    async fn restore_settings(&self) {
        let _switching = self.switching.lock().await;
        // A server that is not up yet, as on a first start, has nothing to restore and must cause no warning.
        if self.tools.settings.are_saved()
            && let Err(error) =
                async { RedisSession::open(self.shared(), None).await?.restore_settings().await }.await
        {
            tracing::warn!(%error, "settings that an interrupted switchover has changed are not restored yet");
        }
        let dir = self.tools.settings.dir();
        if let Some(store) = OldPriority::left_at(dir)
            && let Ok(mut connection) = Connection::open(&self.directory.connect_options(&store).await).await
        {
            OldPriority::of(dir, &store).restore(&mut connection).await;
        }
    }

    /// Monitors this node's server for the kind of event given by `watch`, reconnecting whenever the connection closes. Never
    /// returns.
    async fn repeat(&self, watch: Watch<'_>) {
        let log_throttle = LogThrottle::default();
        loop {
            let watched = match (self.directory.own_options().await, &watch) {
                (Ok(options), Watch::Sentinels) => self.sentinels.listen(&options).await,
                (Ok(options), Watch::Promotions(listener)) => role_notice::listen(&options, *listener).await,
                (Ok(options), Watch::ForeignOrders) => self.foreign_orders.watch(&options).await,
                (Err(_), _) => Ok(()),
            };
            if let Err(error) = watched
                && let Some(unsaid) = log_throttle.allow("watch", Instant::now())
            {
                let sought = match watch {
                    Watch::Sentinels => "Sentinels",
                    Watch::Promotions(_) => "promotions by other sidecars",
                    Watch::ForeignOrders => "`REPLICAOF` of others",
                };
                tracing::info!(%error, unsaid, "cannot watch this node's server for {sought}");
            }
            tokio::time::sleep(WATCH_RETRY_PERIOD).await;
        }
    }
}

#[async_trait]
impl Store for RedisDriver {
    async fn status(&self) -> Result<StoreStatus, DriverError> {
        let options = self.directory.own_options().await?;
        let info = read_info(&options).await?;
        self.cluster.record_mode(info.is_of_cluster());
        self.persistence.lock().observe(&info);
        self.latest.lock().process = health::process(&info);
        let mut own = status(&info, &options)?;
        if let Some(master) = own.follows.take() {
            own.follows = Some(self.directory.as_configured(master).await);
        }
        Ok(own)
    }

    async fn write_refusal(&self) -> Result<Option<String>, DriverError> {
        let options = self.directory.own_options().await?;
        Ok(write_refusal::reason(&options).await.map_err(not_yet(&options))?.map(|why| why.to_string()))
    }

    async fn preflight(&self) -> Result<Vec<String>, StepError> {
        let options = self.directory.own_options().await?;
        let mut own = connect(&options).await?;
        let info = own.info().await.map_err(not_yet(&options))?;
        if info.is_of_cluster() {
            let why = format!(
                "{} is a node of a cluster, and its shards were not known when the upgrade began: start it again once \
                 `segue upgrade plan` lists them",
                options.address
            );
            return Err(StepError::Failed(Cause::Family(Code::ShardsUnknown, why)));
        }
        if !info.can_pause_writes_only() {
            check_transactions(&mut own, &options).await?;
        }
        if let Some(why) = self.foreign_orders.reason() {
            return Err(StepError::Failed(Cause::Family(
                Code::ForeignOrders,
                format!("{}: {why}", options.address),
            )));
        }
        let mut notes = self.sentinels.check(&mut own, &info, &options).await?;
        let missing =
            permissions::missing_to_hold_writes(&options, &info).await.map_err(not_yet(&options))?;
        if !missing.is_empty() {
            notes.push(format!(
                "{}: the sidecar's user lacks {}, so clients may wait longer when the master's role moves: {}",
                options.address,
                permissions::listed(&missing),
                permissions::remedy(&options, &missing)
            ));
        }
        Ok(notes)
    }

    async fn status_of(&self, store: &StoreAddress) -> Result<StoreStatus, DriverError> {
        let options = self.directory.connect_options(store).await;
        status(&read_info(&options).await?, &options)
    }

    async fn branch_offset(&self, store: Option<&StoreAddress>) -> Option<u64> {
        let options = self.options_of(store).await.ok()?;
        read_info(&options).await.ok()?.branch_offset()
    }

    async fn origin(&self, store: Option<&StoreAddress>) -> Origin {
        let Ok(options) = self.options_of(store).await else { return Origin::default() };
        origin::query(&options).await
    }

    async fn write_quorum(&self, store: Option<&StoreAddress>) -> Result<WriteQuorum, DriverError> {
        let options = self.options_of(store).await?;
        write_refusal::quorum(&options).await.map_err(|error| match &error {
            reply if reply.is_unavailable() => DriverError::Failed(format!(
                "{}: CONFIG is disabled, or the sidecar may not run it",
                options.address
            )),
            _ => not_yet(&options)(error),
        })
    }

    async fn write_role(&self, role: StartRole<'_>) -> Result<(), DriverError> {
        self.edit_role(role).await
    }

    async fn rewrite_config(&self) -> Result<(), DriverError> {
        self.rewrite_if_safe().await
    }

    async fn follow(&self, master: &StoreAddress) -> Result<Option<Demoted>, DriverError> {
        self.open(None).await?.follow(master).await
    }

    async fn switch_over(
        &self,
        switchover: &Switchover,
        control: &(dyn SwitchoverControl + '_),
    ) -> Result<Moved, StepError> {
        let _switching = self.switching.lock().await;
        let _orders = self.foreign_orders.begin_switchover();
        switchover::switch_over(self.shared(), switchover, control).await
    }

    async fn promote(&self) -> Result<(), DriverError> {
        let mut own = self.open(None).await?;
        own.promote().await?;
        own.release().await
    }

    async fn has_followed_since(&self, replication_id: &str) -> bool {
        let Ok(options) = self.directory.own_options().await else { return true };
        // If it is unknown, a hook that runs in vain is better than one that is omitted.
        read_info(&options).await.map_or(true, |info| info.has_followed_since(replication_id))
    }

    fn progress(&self, replica: &Position<'_>, master: &Position<'_>) -> Progress {
        replica.bytes_behind(master)
    }

    fn data_plan(&self, protocol: &dyn Protocol, writer: &Release, reader: &Release) -> DataPlan {
        DataPlan::by_link(protocol, writer, reader)
    }

    fn fencing(&self) -> Option<&dyn Fencing> {
        Some(self)
    }

    fn setup(&self) -> &dyn Setup {
        self
    }

    fn managers(&self) -> &dyn Managers {
        self
    }

    fn cluster(&self) -> Option<&dyn ClusterDriver> {
        Some(&self.cluster)
    }

    async fn wait_until_down(&self) {
        let Ok(options) = self.directory.own_options().await else { return std::future::pending().await };
        if let Ok(mut connection) = Connection::open(&options).await {
            // With this as its last command, a switchover doesn't count the connection as an application's.
            let _closed_already = connection.ask::<String>(redis::cmd("INFO").arg("clients")).await;
            connection.closed().await;
        }
    }

    async fn compare(&self, master: &StoreAddress, keys: usize) -> Result<Vec<String>, DriverError> {
        let own = self.directory.own_options().await?;
        let master = self.directory.connect_options(master).await;
        compare::compare(&own, &master, keys).await
    }
}

#[async_trait]
impl Fencing for RedisDriver {
    async fn open(&self, server: Option<&StoreAddress>) -> Result<Box<dyn Session + '_>, DriverError> {
        Ok(Box::new(RedisSession::open(self.shared(), server).await?))
    }

    async fn verdict(&self, time_max: Duration) -> Option<Verdict> {
        self.sentinels.verdict(&self.directory.own_options().await.ok()?, time_max).await
    }
}

#[async_trait]
impl Setup for RedisDriver {
    async fn survey(&self, store: &StoreAddress, compares_keys: bool) -> Result<Survey, DriverError> {
        permissions::survey(&self.directory.connect_options(store).await, compares_keys).await
    }

    async fn settings_files(&self) -> Result<Vec<PathBuf>, DriverError> {
        acl::settings_files(&self.directory.own_options().await?).await
    }

    async fn rights(&self) -> Result<Vec<String>, DriverError> {
        acl::rights(&self.directory.own_options().await?).await
    }

    async fn lost_rights(&self, before: &[String]) -> Result<Vec<String>, DriverError> {
        acl::lost_rights(&self.directory.own_options().await?, before).await
    }

    async fn announced(&self) -> Result<Vec<(&'static str, String)>, DriverError> {
        let mut own = connect(&self.directory.own_options().await?).await?;
        let mut announced = Vec::new();
        for name in ANNOUNCEMENTS {
            announced.extend(own.announced(name).await.map(|value| (name, value)));
        }
        Ok(announced)
    }

    fn promotion_command(&self) -> Option<&'static str> {
        Some("REPLICAOF NO ONE")
    }

    fn upkeep(&self) -> Option<&dyn Upkeep> {
        Some(self)
    }

    fn clients(&self) -> Option<&dyn Clients> {
        Some(self)
    }
}

#[async_trait]
impl Managers for RedisDriver {
    fn set_login(&self, login: Option<&Credentials>) {
        self.sentinels.set_login(login);
    }

    async fn watch(&self, listener: &(dyn RoleListener + '_)) {
        tokio::join!(
            self.restore_settings(),
            self.repeat(Watch::Sentinels),
            self.repeat(Watch::Promotions(listener)),
            self.repeat(Watch::ForeignOrders)
        );
    }

    fn known(&self) -> Vec<Manager> {
        self.sentinels.managers()
    }

    async fn find(&self) -> Result<Vec<Manager>, DriverError> {
        self.sentinels.find(&self.directory.own_options().await?).await
    }

    fn silent(&self, since: Option<Instant>) -> Option<String> {
        self.sentinels.silent(since)
    }

    async fn processes(&self) -> Vec<ManagerProcess> {
        super::sentinels::processes(&self.sentinels.groups(), &self.directory).await
    }

    async fn hosts(&self) -> Vec<PeerName> {
        super::sentinels::hosts(&self.sentinels.groups(), &self.directory).await
    }

    fn are_on_own_host(&self) -> bool {
        self.sentinels.are_on_own_host()
    }

    fn needed(&self) -> Option<String> {
        self.sentinels.needed()
    }

    fn foreign_orders(&self) -> Option<String> {
        self.foreign_orders.repeated()
    }

    fn hidden_address(&self) -> &'static str {
        "Sentinels watch the servers, and [intercept] mode = \"redirect\" shows a master its replicas at an address of its own, so \
         that they would make it a replica of itself: use mode = \"tproxy\", or set replica-announce-ip on each server"
    }
}

/// Checks that the sidecar's user may run `MULTI` and `EXEC`, which switchovers need on older servers. The test uses an empty
/// transaction, which has no effect and isn't replicated.
async fn check_transactions(own: &mut Connection, options: &ConnectOptions) -> Result<(), DriverError> {
    let mut transaction = redis::pipe();
    transaction.ignore_errors().cmd("MULTI").cmd("EXEC");
    let answers: Vec<RedisResult<Value>> = own.ask_all(&transaction).await.map_err(not_yet(options))?;
    match answers.into_iter().find_map(Result::err) {
        None => Ok(()),
        Some(error) => Err(DriverError::Failed(format!(
            "{}: the sidecar's user can't run MULTI and EXEC, by which the master's role moves on this release (ACL \
             SETUSER … +multi +exec): {error}",
            options.address
        ))),
    }
}

async fn read_info(options: &ConnectOptions) -> Result<Info, DriverError> {
    pool::info(options, "default").await.map_err(not_yet(options))
}
