//! Provides the I/O for one link's session: answers its queries, saves its state and records its notes.

use std::{
    net::SocketAddr,
    sync::{Arc, OnceLock, atomic::Ordering::Relaxed},
    time::{Duration, Instant},
};

use bytes::Bytes;
use parking_lot::{Mutex, MutexGuard};
use segue_api::ReleaseSource;
use segue_config::{self as config, LinkTarget};
use segue_core::{
    Answer, Capabilities, End, Grade, LossPolicy, Mode, Note, PeerName, PeerSettings, Question, Refusal,
    Release, RoleMessage, Side, StreamKey, Verdict,
};
use segue_store::directory::ResolvedRelease;

use super::stream_state::Journal;
use crate::{
    context::{RelayContext, unix_now_s},
    link::{Link, admission::Limit, presumed_release, route::has_peer_at},
    replication::{
        followed::Followed,
        refusals::LastRefusal,
        role_order::{RoleOrder, Turn},
        unfit_master, without_login,
    },
    status::notices::{
        count_for_rollback, count_shadowed, log_caveat, log_loss, log_reader, warn_of_releases,
    },
    translation::{
        settings::{Settings, TranslationSettings},
        upgrade_pin::check_pin,
    },
};

/// How long to wait for the same replica's previous link to save its state and close.
const SUPERSEDE_TIME_MAX: Duration = Duration::from_secs(2);

/// During a manual failover, how long to wait for the replication stream to reach the offset at which the master has paused its
/// clients. Giving up is harmless, because the master announces that offset again every 100 ms.
const STREAM_DELAY_MAX: Duration = Duration::from_millis(50);
const STREAM_CHECK_PERIOD: Duration = Duration::from_millis(1);

/// A server's name, and its release if that is known.
pub type NamedStore = (PeerName, Option<ResolvedRelease>);

/// What the session and the relay know about a link's login, beyond a question and its answer.
#[derive(Default)]
pub struct Handshake {
    /// The login with which the master has accepted the dialer.
    login: Option<config::Credentials>,
    /// Set if a release in the answer is only presumed.
    pub is_presumed: bool,
}

impl Handshake {
    pub fn of(session: &dyn segue_core::Session) -> Self {
        let login = session.dialer_login().map(|(user, password)| config::Credentials {
            username: user.map(str::to_owned),
            password_file: std::path::PathBuf::new(),
            password: config::Secret::new(password.to_owned()),
        });
        Self { login, is_presumed: false }
    }
}

pub struct SessionHost {
    pub context: Arc<RelayContext>,
    /// ID of the link.
    id: u64,
    pub configured: config::Link,
    /// True if the listener sees the sidecar's address instead of the dialer's.
    hides_dialer: bool,
    /// The operator's settings as of just before the session opened, kept to detect later changes.
    settings: Arc<Settings>,
    /// ID of the main link, if this link carries the snapshot of a dual-channel sync.
    main_link: OnceLock<u64>,
    /// The file of the most recently saved stream state, kept open for appending, and the key of that state.
    journal: Mutex<Option<(StreamKey, Journal)>>,
    /// The state that keeps cluster bus role announcements in order, for the dialer and for the listener. These references keep
    /// it alive between messages.
    role_orders: Mutex<[Option<RoleOrder>; 2]>,
}

impl SessionHost {
    pub fn new(context: Arc<RelayContext>, id: u64, configured: config::Link, hides_dialer: bool) -> Self {
        let settings = context.sessions.translation.settings();
        let main_link = OnceLock::new();
        let journal = Mutex::default();
        Self {
            context,
            id,
            configured,
            hides_dialer,
            settings,
            main_link,
            journal,
            role_orders: Mutex::default(),
        }
    }

    pub async fn answer(&self, link: &Link, question: Question, handshake: &mut Handshake) -> Answer {
        match question {
            Question::Ends { listening_port, address, is_accepted, joins } => {
                match joins.and_then(|key| self.context.sessions.pairing.join(link, &key)) {
                    Some((main_link, offer)) => self.join(link, main_link, offer),
                    None => self.resolve_ends(link, listening_port, address, is_accepted, handshake).await,
                }
            }
            Question::AwaitPaired => self.await_paired(link).await,
            Question::Bus { listening_port, address } => self.bus(link, listening_port, address).await,
            Question::Client => self.client(link).await,
            Question::Stream(stream) => self.stream(link, &stream),
            Question::CanHandOver => Answer::CanHandOver(self.can_hand_over(link).await),
            Question::ReplicaOffset { master, offset } => {
                let offset = self.replica_offset(link, master, offset).await;
                Answer::ReplicaOffset { master, offset }
            }
            Question::CommandNames(names) => self.command_names(link, &names).await,
            Question::Content(content) => {
                let listener = link.info().listener.name.clone().unwrap_or_default();
                Answer::Content(self.context.directory.content(&listener, &content).await)
            }
        }
    }

    async fn resolve_ends(
        &self,
        link: &Link,
        listening_port: Option<u16>,
        address: Option<String>,
        is_accepted: bool,
        handshake: &mut Handshake,
    ) -> Answer {
        let mut ends = self.stores(link, listening_port, address, is_accepted).await;
        if is_accepted {
            handshake.is_presumed =
                without_login::complete(&self.context, &mut ends, handshake.login.as_ref()).await;
        }
        let [mut dialer, listener] = ends;
        if listening_port.is_some() {
            self.context.links.supersede(link, &dialer.0, &listener.0, SUPERSEDE_TIME_MAX).await;
        } else {
            // A replica announces its port. A backup that is taken on the replica's host must not end the replica's
            // link, or share its refusals.
            dialer.0 = link.dialer_address().ip().to_canonical().to_string().into();
        }
        let (refuse_early, refused_before) = match self.last_refusal(&dialer, &listener.0).await {
            Some(LastRefusal::Repeated(refusal)) => (Some(Box::new(refusal)), None),
            Some(LastRefusal::Due(refusal)) => (None, Some(Box::new(refusal))),
            None => (None, None),
        };
        let answer = Answer::Ends {
            dialer: end(&dialer),
            listener: end(&listener),
            refuse_early,
            refused_before,
            joined: None,
            settings: self
                .settings_for_unknown([&dialer, &listener])
                .or_else(|| self.settings_for([&dialer.0, &listener.0])),
        };
        set_ends(link, [dialer, listener]);
        answer
    }

    /// Checks whether a sync would wipe the link's replica because its master is empty or outdated. If so, records a refusal and returns
    /// true.
    pub async fn refuses_unfit_master(&self, link: &Link) -> bool {
        let Some((reason, detail)) = unfit_master::refusal(&self.context, link).await else { return false };
        let peer = link.peer(self.context.directory.own_name());
        self.context.refuse(link.id, &self.configured, peer, reason, detail);
        true
    }

    /// Returns the latest refusal of a replica that has not connected since. While the replica is in its backoff period, also
    /// checks whether the master still has the key that caused the refusal.
    async fn last_refusal(&self, (name, known): &NamedStore, master: &PeerName) -> Option<LastRefusal> {
        let refusals = &self.context.sessions.refusals;
        let known = known.as_ref().map(|known| (&known.release, &known.capabilities));
        let last = refusals.last(name, known, Instant::now());
        let key = match &last {
            Some(LastRefusal::Repeated(Refusal::Loss { loss, .. })) => loss.content(),
            _ => None,
        };
        let Some(key) = key else { return last };
        refusals.on_held(name, &self.context.directory.content(master, &key).await);
        refusals.last(name, known, Instant::now())
    }

    /// Pairs the snapshot link of a dual-channel sync with its main link, and copies the main link's information about both
    /// servers.
    fn join(&self, link: &Link, main_link: u64, offer: Bytes) -> Answer {
        let _ = self.main_link.set(main_link);
        let stores = self.context.links.get(main_link).map(|main_link| {
            let info = main_link.info();
            [&info.dialer, &info.listener].map(|end| (end.name.clone(), end.known.clone()))
        });
        let stores = stores.unwrap_or_default().map(|(name, known)| (name.unwrap_or_default(), known));
        // Whether another attempt may be made was decided for the main link.
        let refuse_early = match self.context.sessions.refusals.last(&stores[0].0, None, Instant::now()) {
            Some(LastRefusal::Repeated(refusal)) => Some(Box::new(refusal)),
            Some(LastRefusal::Due(_)) | None => None,
        };
        let [dialer, listener] = stores.each_ref().map(end);
        let settings = self.settings_for([&dialer.name, &listener.name]);
        set_ends(link, stores);
        Answer::Ends { dialer, listener, refuse_early, refused_before: None, joined: Some(offer), settings }
    }

    /// Returns the translation settings for the remote peer in `names`, the two ends of a link. Returns `None` if the peer has no
    /// overrides and no rules are disabled, so that the session's defaults apply.
    fn settings_for(&self, names: [&PeerName; 2]) -> Option<Box<PeerSettings>> {
        let own = self.context.directory.own_name();
        let peer = names.into_iter().find(|name| *name != own)?;
        let translation = &self.context.sessions.translation;
        let has_own = translation.settings().peers().any(|known| known == peer);
        let TranslationSettings { mode, loss, without_rules } = translation.effective(Some(peer));
        let differs = has_own || !without_rules.is_empty();
        differs.then(|| Box::new(PeerSettings { mode, on_loss: loss, without_rules }))
    }

    /// Returns settings that pass the link through untranslated, if the relay has given up on detecting the release of one of
    /// these servers.
    fn settings_for_unknown(&self, stores: [&NamedStore; 2]) -> Option<Box<PeerSettings>> {
        let context = &self.context;
        let (unknown, _) = stores.into_iter().find(|(_, known)| known.is_none())?;
        let (peer, _) = stores.into_iter().find(|(name, _)| name != context.directory.own_name())?;
        let reason = Refusal::UnknownRelease { side: Side::Dialer }.label();
        if !context.step_aside.is_due(context.sessions.refusals.streak(peer, reason)) {
            return None;
        }
        if let Some(unsaid) = context.log_allowed(&format!("unknown {unknown}")) {
            tracing::warn!(link = self.id, server = %unknown, unsaid, "a server can't be queried, so its link is not translated");
        }
        Some(Box::new(PeerSettings {
            mode: Mode::Off,
            on_loss: LossPolicy::Refuse,
            without_rules: Vec::new(),
        }))
    }

    /// Sends a message from the snapshot link of a dual-channel sync to the session on its main link.
    pub fn send_paired(&self, message: Bytes) {
        if let Some(main_link) = self.main_link.get() {
            self.context.sessions.pairing.send(*main_link, message);
        }
    }

    async fn await_paired(&self, link: &Link) -> Answer {
        let time_max = self.context.config().limits.pairing_timeout;
        let message = tokio::select! {
            biased;
            message = self.context.sessions.pairing.receive(link.id, time_max) => message,
            () = link.end.cancelled() => return Answer::Paired(None),
        };
        if message.is_none() {
            self.context.count_limit_hit(Limit::PairingTime);
        }
        Answer::Paired(message)
    }

    /// Identifies the two servers of a bus link. For a server that doesn't respond, its last known release is used, because
    /// refusing the bus link would make its peers mark it as failed. That is checked once the server responds.
    async fn bus(&self, link: &Link, listening_port: Option<u16>, address: Option<String>) -> Answer {
        let stores = self.stores(link, listening_port, address, true).await;
        let stores = stores.map(|(name, known)| {
            let known = known.or_else(|| {
                let presumed = self.context.directory.last_known(&name)?;
                presumed_release::verify(&self.context, link, name.clone(), presumed.release.clone());
                Some(presumed)
            });
            (name, known)
        });
        let hidden = self.hides_dialer.then(|| link.dialer_address().ip().to_canonical().to_string());
        let answer = stores_answer(&stores, hidden);
        set_ends(link, stores);
        answer
    }

    /// Identifies a client that may be a server migrating keys. Its last known release is used instead of querying it, because a
    /// server is blocked for the duration of a migration.
    async fn client(&self, link: &Link) -> Answer {
        link.info().client = true;
        let directory = &self.context.directory;
        let own = directory.own_name().clone();
        let from = link.dialer_address().ip();
        let (dialer, listener) = match &self.configured.to {
            LinkTarget::Peer(peer) => (Some(own), (peer.clone(), directory.release(peer).await)),
            // A link for clients joins no servers.
            LinkTarget::Master => return Answer::NoStore,
            LinkTarget::Store => {
                if self.configured.peer.is_none() && !has_peer_at(directory, from).await {
                    return Answer::NoStore;
                }
                let named = self.configured.peer.clone().or_else(|| directory.by_address(from, None));
                (named, (own, directory.own_release().await))
            }
        };
        let name = dialer.unwrap_or_else(|| from.to_canonical().to_string().into());
        let known = directory.last_known(&name);
        let stores = [(name, known), listener];
        let answer = stores_answer(&stores, None);
        set_ends(link, stores);
        answer
    }

    /// Identifies the dialer's and the listener's servers, and looks up their releases.
    async fn stores(
        &self,
        link: &Link,
        listening_port: Option<u16>,
        address: Option<String>,
        is_accepted: bool,
    ) -> [NamedStore; 2] {
        let directory = &self.context.directory;
        let own = directory.own_name().clone();
        match &self.configured.to {
            LinkTarget::Store | LinkTarget::Master => {
                let replica = self.identify_replica(link, listening_port, address, is_accepted);
                let (replica, own_known) = tokio::join!(replica, directory.own_release());
                [replica, (own, own_known)]
            }
            LinkTarget::Peer(peer) => {
                let known = async {
                    match peer.parse() {
                        Ok(unlisted) => directory.release_of_peer(unlisted).await,
                        Err(_) => directory.release(peer).await,
                    }
                };
                let (own_known, known) = tokio::join!(directory.own_release(), known);
                [(own, own_known), (peer.clone(), known)]
            }
        }
    }

    /// Identifies the dialing replica from the config, its announced address or its source address, in that order. A server known
    /// only from the dialer's own announcement isn't queried until the master has accepted the dialer. If this link carries only
    /// the snapshot, the release may be known from another link.
    async fn identify_replica(
        &self,
        link: &Link,
        listening_port: Option<u16>,
        address: Option<String>,
        is_accepted: bool,
    ) -> NamedStore {
        let directory = &self.context.directory;
        let from = link.dialer_address().ip().to_canonical();
        let ip = address.as_ref().and_then(|address| address.parse().ok()).unwrap_or(from);
        let announced = address.filter(|host| is_accepted && host.parse::<std::net::IpAddr>().is_err());
        directory.resolve_names().await;
        let by_name = match announced.zip(listening_port) {
            Some((host, port)) => directory.by_name(&host, port).await,
            None => None,
        };
        let named =
            self.configured.peer.clone().or(by_name).or_else(|| directory.by_address(ip, listening_port));
        match (named, listening_port) {
            (Some(name), _) => {
                let known = directory.release(&name).await;
                (name, known)
            }
            (None, Some(port)) => {
                let announced = SocketAddr::new(ip, port);
                let name: PeerName = announced.to_string().into();
                let known = if is_accepted {
                    directory.release_of_peer(announced).await
                } else {
                    self.context.links.known_dialer(&name)
                };
                (name, known)
            }
            (None, None) => (ip.to_string().into(), None),
        }
    }

    /// Waits until a role announcement may be written to the given side.
    pub async fn role_turn(&self, link: &Link, to: Side, message: RoleMessage) -> Turn {
        let index = usize::from(to == Side::Listener);
        let receiver = link.names()[index].take().unwrap_or_default();
        let sender = message.bytes.get(message.sender.clone()).unwrap_or_default();
        let order = self.context.sessions.role_orders.of(receiver.clone(), sender);
        self.role_orders.lock()[index] = Some(order.clone());
        // A server that has answered on a new connection has also read what was waiting on its others.
        let turn = order.turn(self.id, message, self.context.directory.is_master(&receiver)).await;
        if turn.is_renewed {
            self.on_note(link, Note::Translated("bus-role"));
        }
        turn
    }

    /// Returns whether the dialer's server, a replica, can detect that it has caught up with the listener's server.
    async fn can_hand_over(&self, link: &Link) -> bool {
        let links = &self.context.links;
        if !links.can_hand_over(link) {
            return false;
        }
        if links.followed(link, Side::Listener) != Followed::Unknown
            || self.may_follow_elsewhere(Side::Dialer)
        {
            return true;
        }
        // The replica has connected while no sidecar ran here. Its master does not answer once it has paused its clients, so it
        // is asked now.
        let [Some(replica), Some(master)] = link.names() else { return false };
        let share = self.context.directory.share_offsets(&replica, &master).await;
        links.record_shared_offsets([replica, master], share);
        share
    }

    /// Translates the offset at which a master has paused its clients into the offset that its replica will report once it has
    /// caught up.
    async fn replica_offset(&self, link: &Link, master: Side, offset: u64) -> Option<u64> {
        let deadline = Instant::now() + STREAM_DELAY_MAX;
        loop {
            match self.context.links.followed(link, master) {
                Followed::Unchanged => return Some(offset),
                // Without interception, the replica may reach its master by another way.
                Followed::Unknown => {
                    let is_same = self.may_follow_elsewhere(master.other())
                        || self.context.links.share_offsets(link, master);
                    return is_same.then_some(offset);
                }
                Followed::Rewritten(Some(position)) if position.master == offset => {
                    return Some(position.replica);
                }
                Followed::Rewritten(_) if Instant::now() >= deadline => return None,
                Followed::Rewritten(_) => tokio::time::sleep(STREAM_CHECK_PERIOD).await,
            }
        }
    }

    /// Returns whether the replica on the given side could be connected to its master without going through this sidecar.
    fn may_follow_elsewhere(&self, replica: Side) -> bool {
        let own = if self.configured.to == LinkTarget::Store { Side::Listener } else { Side::Dialer };
        let config = self.context.config();
        config.intercept.as_ref().is_none_or(|rules| replica == own && rules.outbound_ports.is_empty())
    }

    /// Loads a stream's saved state for the server at each end of the link.
    fn stream(&self, link: &Link, stream: &str) -> Answer {
        let (dialer, listener) = {
            let info = link.info();
            (info.dialer.name.clone(), info.listener.name.clone())
        };
        let load = |follower: Option<PeerName>| {
            let key = |follower| StreamKey { stream: stream.to_owned(), follower };
            let states = &self.context.sessions.stream_states;
            states.load(&key(follower?.to_string())).or_else(|| states.load(&key(String::new())))
        };
        Answer::Stream { dialer: load(dialer), listener: load(listener) }
    }

    /// Queries the servers at both ends of `link` for the original names of the commands in `names`, which may have been renamed.
    async fn command_names(&self, link: &Link, names: &[Bytes]) -> Answer {
        let [dialer, listener] = {
            let info = link.info();
            [&info.dialer, &info.listener].map(|end| end.name.clone().unwrap_or_default())
        };
        let directory = &self.context.directory;
        let (dialer, listener, script_refusal) = tokio::join!(
            directory.command_names(&dialer, names),
            directory.command_names(&listener, names),
            directory.script_refusal(&dialer)
        );
        {
            let mut info = link.info();
            info.dialer.names_unknown = dialer.as_ref().err().cloned();
            info.listener.names_unknown = listener.as_ref().err().cloned();
        }
        Answer::CommandNames { dialer, listener, script_refusal }
    }

    /// Saves a stream's state. The state is on disk before the session's next effect is applied.
    pub async fn save(&self, key: StreamKey, state: Bytes) {
        let context = self.context.clone();
        let saved = tokio::task::spawn_blocking(move || {
            let saved = context.sessions.stream_states.save(&key, &state);
            saved.map(|journal| (key, journal))
        });
        match saved.await {
            Ok(Ok(journal)) => *self.journal() = Some(journal),
            Ok(Err(error)) => {
                *self.journal() = None;
                self.on_state_error("save", &error);
            }
            Err(error) => {
                tracing::error!(link = self.id, %error, "saving the state of a stream was interrupted");
            }
        }
    }

    /// Appends to a stream's saved state. The data reaches the OS, but not necessarily the disk, before the session's next effect
    /// is applied. After an error, nothing more is appended, because a gap in the file would be worse than a truncated file.
    pub fn append(&self, key: &StreamKey, entry: &[u8]) {
        let mut journal = self.journal();
        let Some((_, open)) = journal.as_mut().filter(|(of, _)| of == key) else { return };
        if let Err(error) = open.append(entry) {
            *journal = None;
            self.on_state_error("append", &error);
        }
    }

    /// Deletes a stream's saved state.
    pub async fn forget(&self, key: StreamKey) {
        if let Err(error) = self.context.sessions.stream_states.delete(&key) {
            self.on_state_error("forget", &error);
        }
    }

    fn on_state_error(&self, step: &str, error: &std::io::Error) {
        self.context.metrics.state_failures.with_label_values(&[step]).inc();
        tracing::error!(link = self.id, %error, step, "cannot save the state of a stream: the replica's next link may need a full sync");
    }

    fn journal(&self) -> MutexGuard<'_, Option<(StreamKey, Journal)>> {
        self.journal.lock()
    }

    /// Records that this link's bytes are copied unchanged from now on.
    pub fn on_spliced(&self, link: &Link) {
        // A link that belongs to another one carries nothing but a snapshot, which is under way until both ends close.
        if self.main_link.get().is_none() {
            link.snapshot_under_way.store(false, Relaxed);
        }
        let mut info = link.info();
        info.client |= info.verdict.is_none();
    }

    pub fn on_note(&self, link: &Link, note: Note) {
        let context = &*self.context;
        let sessions = &context.sessions;
        match note {
            Note::Learned(side, release) => {
                let mut info = link.info();
                let end = if side == Side::Dialer { &mut info.dialer } else { &mut info.listener };
                if end.known.as_ref().is_some_and(ResolvedRelease::is_fixed) {
                    return;
                }
                let capabilities = end.known.take().map(|known| known.capabilities).unwrap_or_default();
                let known =
                    ResolvedRelease::new(&*context.protocol, release, ReleaseSource::Wire, capabilities);
                if let Some(name) = &end.name {
                    context.directory.record_release(name, known.clone());
                }
                end.known = Some(known);
            }
            Note::Decided { verdict, target } => {
                // Where releases make no difference, there was nothing to decide.
                if !context.protocol.releases().is_empty() {
                    tracing::info!(
                        link = link.id,
                        verdict = verdict.label(),
                        target = target.as_ref().map(tracing::field::display),
                        "link decided"
                    );
                }
                let awaits_snapshot = verdict == Verdict::Rewrite && !self.configured.bus;
                let peer = link.peer(context.directory.own_name());
                let way_back = sessions.translation.way_back(peer.as_ref());
                let counts_way_back = verdict == Verdict::Same && !self.configured.bus && way_back.is_some();
                link.counts_way_back.store(counts_way_back, Relaxed);
                let has_shadow =
                    matches!(sessions.translation.effective(peer.as_ref()).mode, Mode::Shadow(_));
                link.is_shadowed.store(has_shadow && verdict == Verdict::Same && !counts_way_back, Relaxed);
                {
                    let mut info = link.info();
                    if verdict == Verdict::Same
                        && let Some(name) = &info.dialer.name
                    {
                        // Whatever it was refused for before, it now understands its master.
                        sessions.refusals.on_linked(name, Instant::now());
                    }
                    link.snapshot_under_way.store(awaits_snapshot && !info.client, Relaxed);
                    if !matches!(verdict, Verdict::Refuse(_)) {
                        info.verdict = Some(verdict);
                    }
                    info.target = target;
                }
                warn_of_releases(context, link);
                log_caveat(context, link);
                check_pin(context, link);
                context.end_if_changed(link, &self.settings);
            }
            Note::Translated(rule) => {
                link.rewritten.fetch_add(1, Relaxed);
                context.metrics.messages_translated.with_label_values(&[rule]).inc();
            }
            Note::Tapped(message) => {
                context.taps.send(link.id, link.peer(context.directory.own_name()), *message);
            }
            Note::SnapshotAccepted => {
                if let Some(name) = &link.info().dialer.name {
                    sessions.refusals.on_linked(name, Instant::now());
                }
            }
            Note::PlainReader => {
                // No server follows another one by this link, so an upgrade need not wait for it.
                link.info().client = true;
                log_reader(context, link);
            }
            Note::Lost(loss) => {
                if loss.grade == Grade::Data {
                    link.losses.fetch_add(1, Relaxed);
                }
                context.metrics.losses.with_label_values(&[loss.kind, loss.grade.label()]).inc();
                let peer = link.peer(context.directory.own_name());
                log_loss(context, link, &loss, peer.as_deref());
                sessions.losses.record(&loss, peer.as_ref(), unix_now_s());
            }
            Note::Shadowed(shadowed) if link.counts_way_back.load(Relaxed) => {
                count_for_rollback(context, link, &shadowed);
            }
            Note::Shadowed(shadowed) => count_shadowed(context, link, shadowed),
            Note::Shift(bytes) => {
                // The first one comes when the stream begins, which is behind the snapshot if this link carried it.
                if !sessions.pairing.has_offer(link.id) {
                    link.snapshot_under_way.store(false, Relaxed);
                }
                link.shift_bytes.store(bytes, Relaxed);
            }
            Note::Synced => {
                sessions.pairing.withdraw(link.id);
                link.snapshot_under_way.store(false, Relaxed);
            }
            Note::OwnOffsets => link.own_offsets.store(true, Relaxed),
            Note::Refused(refusal) => {
                let peer = link.peer(context.directory.own_name());
                context.refuse(link.id, &self.configured, peer, refusal.label(), refusal.to_string());
            }
        }
    }
}

fn end(store: &NamedStore) -> End {
    let is_fixed = store.1.as_ref().is_some_and(ResolvedRelease::is_fixed);
    End { name: store.0.clone(), release: release(store), is_fixed, capabilities: capabilities(store) }
}

fn stores_answer(stores: &[NamedStore; 2], hidden: Option<String>) -> Answer {
    let [dialer, listener] = stores.each_ref().map(release);
    Answer::Stores { dialer, listener, capabilities: stores.each_ref().map(capabilities), hidden }
}

fn capabilities((_, known): &NamedStore) -> Capabilities {
    known.as_ref().map(|known| known.capabilities.clone()).unwrap_or_default()
}

fn release((_, known): &NamedStore) -> Option<Release> {
    known.as_ref().map(|known| known.release.clone())
}

fn set_ends(link: &Link, [dialer, listener]: [NamedStore; 2]) {
    let mut info = link.info();
    (info.dialer.name, info.dialer.known) = (Some(dialer.0), dialer.1);
    (info.listener.name, info.listener.known) = (Some(listener.0), listener.1);
}
