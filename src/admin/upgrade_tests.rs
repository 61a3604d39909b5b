//! HTTP tests of `/v1/upgrade`, using a local state instead of a mesh.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use async_trait::async_trait;
use parking_lot::Mutex;
use segue_agent::control::UpgradeControl;
use segue_api::{
    AuditStatus,
    cause_code::CauseCode,
    remarks::PlannedCheck,
    upgrade::{NodeProblem, NodeRole, PlanStatus, UpgradeNode, UpgradeStatus},
};
use segue_consensus::{ConsensusStatus, MemberStatus, ProposeError, StateMachine};
use segue_core::PeerName;
use segue_upgrade::{
    request::UpgradeRequest,
    state::{self, Entry, NodeRecord, State},
    steps::{Outcome, Timestamp},
    strategy::UpgradeStrategy,
    topology::{Role, Topology},
    transaction::Transaction,
};
use tokio::time::{Instant, sleep};

use super::{
    Routes,
    tests::{Answer, FakeBackend, FakeServer, start},
    upgrade::{PLAN_TIME_MAX, plan},
};

/// A fake upgrade controller for three nodes, without a mesh. Its clock advances by one second each time it is read.
#[derive(Default)]
pub(crate) struct FakeControl {
    state: Mutex<State>,
    no_majority: AtomicBool,
    losses: AtomicU64,
    now: AtomicU64,
    /// Whether translation has dropped any content on the link to node n2.
    has_left_out: AtomicBool,
    /// How many more times the replicas will be reported as out of sync.
    late_reports: AtomicU64,
    is_master_silent: AtomicBool,
    /// How long the checks of a plan take.
    check_time: Mutex<Duration>,
    /// What every node reports.
    pub problems: Mutex<Vec<NodeProblem>>,
}

impl FakeControl {
    pub fn new() -> Arc<Self> {
        let control = Self::default();
        for (node, master) in [("n1", true), ("n2", false), ("n3", false)] {
            let registered = NodeRecord {
                node: node.into(),
                store: Some(format!("{node}:6379")),
                release: Some("redis-6.0.16".to_owned()),
                master: Some(master),
                in_sync: true,
                number: None,
                sidecar: "0.1.0".to_owned(),
            };
            control.apply(Entry::Register(registered));
        }
        Arc::new(control)
    }

    pub fn set_format(&self, level: u32) {
        self.state.lock().format = level;
    }

    /// Completes all pending steps, and any steps that are scheduled as a result.
    pub fn complete_all(&self) {
        while self.complete_one() {}
    }

    /// Completes the next `steps` steps.
    pub fn complete(&self, steps: usize) {
        for _ in 0..steps {
            assert!(self.complete_one(), "nothing is pending");
        }
    }

    fn complete_one(&self) -> bool {
        let pending = self.state().running().and_then(|running| running.pending.first().cloned());
        let Some(pending) = pending else { return false };
        let id = pending.action.id;
        self.apply(Entry::Claim { at: self.now(), id });
        self.apply(Entry::Ended { at: self.now(), id, outcome: Outcome::Done, output: Vec::new() });
        true
    }

    pub fn start(&self, to: &str) {
        let request = UpgradeRequest { to: to.to_owned(), ..UpgradeRequest::default() };
        let request = request.validate(&self.state(), self.strategy(), self.topology().unwrap()).unwrap();
        self.apply(request.entry("operator".to_owned(), self.now()));
    }

    /// Makes the pending steps time out.
    pub fn time_out(&self) {
        let at = self.now().after(self.strategy().gate_time_max);
        self.apply(Entry::Tick { at });
    }

    pub fn apply(&self, entry: Entry) {
        assert_eq!(self.state.lock().apply(entry), state::EntryResponse::Done);
    }

    /// Applies a new topology that reports the given number of losses.
    pub fn report_losses(&self, losses: u64) {
        self.losses.store(losses, Relaxed);
        self.apply(Entry::Seen { at: self.now(), topology: self.topology().unwrap() });
    }
}

#[async_trait]
impl UpgradeControl for FakeControl {
    fn node(&self) -> PeerName {
        "n1".into()
    }

    fn now(&self) -> Timestamp {
        Timestamp(self.now.fetch_add(1000, Relaxed))
    }

    fn state(&self) -> Arc<State> {
        Arc::new(self.state.lock().clone())
    }

    fn consensus_status(&self) -> Arc<ConsensusStatus> {
        let members = ["n1", "n2", "n3"];
        let member = |name: &str| MemberStatus { name: name.into(), votes: true, reachable: true };
        Arc::new(ConsensusStatus {
            backend: "raft",
            leads: true,
            leader: Some("n1".into()),
            members: members.map(member).into(),
            failed: None,
        })
    }

    fn strategy(&self) -> UpgradeStrategy {
        UpgradeStrategy::default()
    }

    fn topology(&self) -> Result<Topology, String> {
        let master_moves =
            self.state.lock().transaction.as_ref().map_or(0, |running| running.topology.master_moves);
        let losses = self.losses.load(Relaxed);
        let losses = (losses > 0).then(|| ("n1".into(), losses)).into_iter().collect();
        let mut topology = Topology { losses, seen_at: self.now(), master_moves, ..Topology::of_nodes(3) };
        if self.late_reports.try_update(Relaxed, Relaxed, |left| left.checked_sub(1)).is_ok() {
            topology.members.values_mut().for_each(|member| member.in_sync = member.role == Role::Master);
        }
        if self.is_master_silent.load(Relaxed) {
            let master = topology.members.get_mut("n1").unwrap();
            (master.role, master.reachable) = (Role::Secondary, false);
        }
        Ok(topology)
    }

    fn add_reported(&self, nodes: &mut [UpgradeNode]) {
        nodes.iter_mut().for_each(|node| node.problems.extend(self.problems.lock().clone()));
    }

    fn lacking(&self) -> Vec<PeerName> {
        Vec::from_iter(self.has_left_out.load(Relaxed).then(|| "n2".into()))
    }

    async fn failing_checks(&self, _: &Transaction, _: &[CauseCode]) -> Vec<PlannedCheck> {
        let time = *self.check_time.lock();
        sleep(time).await;
        Vec::new()
    }

    async fn propose(&self, entry: Entry) -> Result<state::EntryResponse, ProposeError> {
        if self.no_majority.load(Relaxed) {
            return Err(ProposeError::NoMajority("1 of 3 answers".to_owned()));
        }
        Ok(self.state.lock().apply(entry))
    }
}

async fn start_with_control() -> (FakeServer, Arc<FakeControl>) {
    let control = FakeControl::new();
    (start(Routes::Admin, FakeBackend::with(control.clone())).await, control)
}

async fn send(server: &FakeServer, method: &str, path: &str, body: &str) -> Answer {
    let length = body.len();
    let head = format!("{method} {path} HTTP/1.1\r\nHost: segue\r\nContent-Length: {length}\r\n\r\n");
    server.send(&(head + body)).await
}

async fn post(server: &FakeServer, action: &str, body: &str) -> Answer {
    send(server, "POST", &format!("/v1/upgrade/{action}"), body).await
}

async fn status(server: &FakeServer) -> UpgradeStatus {
    let answer = server.get("/v1/upgrade").await;
    assert_eq!(answer.status(), "200", "{}", answer.body);
    serde_json::from_str(&answer.body).unwrap()
}

const TO_8: &str = r#"{"to":"redis-8.0","who":"operator"}"#;

#[tokio::test]
async fn a_sidecar_without_a_mesh_answers_404() {
    let server = start(Routes::Admin, FakeBackend::default()).await;
    for answer in [server.get("/v1/upgrade").await, post(&server, "start", TO_8).await] {
        assert_eq!(answer.status(), "404");
        assert!(answer.error().contains("add [mesh] and [upgrade]"), "{}", answer.body);
    }
}

#[tokio::test(start_paused = true)]
async fn a_plan_is_returned_at_its_deadline_and_says_that_its_checks_are_incomplete() {
    let control = FakeControl::new();
    control.start("redis-8.0");
    let state = control.state();
    for (check_time, is_incomplete) in
        [(PLAN_TIME_MAX, false), (PLAN_TIME_MAX + Duration::from_millis(1), true)]
    {
        *control.check_time.lock() = check_time;
        let deadline = Instant::now() + PLAN_TIME_MAX;
        let notes = plan(&*control, state.running().unwrap(), &[], deadline).await.remarks.notes;
        assert_eq!(Instant::now(), deadline);
        assert_eq!(notes.iter().any(|note| note.contains("have not finished")), is_incomplete, "{notes:?}");
    }
}

#[tokio::test]
async fn a_plan_without_a_master_identifies_the_node_that_does_not_answer() {
    let (server, control) = start_with_control().await;
    control.is_master_silent.store(true, Relaxed);
    let answer = post(&server, "plan", TO_8).await;
    assert_eq!(answer.status(), "409");
    assert!(answer.error().contains("of n1 does not answer"), "{}", answer.body);
}

#[tokio::test]
async fn a_plan_changes_nothing_and_is_reproducible() {
    let (server, _) = start_with_control().await;
    let (first, again) = (post(&server, "plan", TO_8).await, post(&server, "plan", TO_8).await);
    assert_eq!((first.status(), &first.body), ("200", &again.body));
    let plan: PlanStatus = serde_json::from_str(&first.body).unwrap();
    assert_eq!(
        (plan.from.as_str(), plan.to.as_str(), plan.master.as_str()),
        ("redis-6.0", "redis-8.0", "n1")
    );
    assert_eq!(plan.batches, [["n2"], ["n3"], ["n1"]]);
    assert!(
        plan.steps.iter().any(|step| step.does == "pause writes, wait for n2 to catch up, and promote it")
    );
    assert_eq!(status(&server).await.transaction, None);
}

#[tokio::test]
async fn an_upgrade_runs_from_start_to_finalize() {
    let (server, control) = start_with_control().await;
    let body = r#"{"to":"redis-8.0","who":"operator","rules":{"hold_before_master":true}}"#;
    assert_eq!(post(&server, "start", body).await.status(), "200");
    let started = status(&server).await;
    let transaction = started.transaction.unwrap();
    assert_eq!((transaction.phase.as_str(), transaction.pending.len()), ("preflight", 3));
    assert!(transaction.next.unwrap().starts_with("n2: wait until links are up"));
    assert!(started.journal.iter().any(|line| line.text.starts_with("operator starts")));

    control.complete_all();
    let paused = status(&server).await;
    let pause = paused.transaction.clone().unwrap().paused.unwrap();
    assert_eq!((pause.cause.as_str(), pause.advice.as_str()), ("barrier", "segue upgrade resume"));
    let generation = |status: &UpgradeStatus, node: &str| {
        let node = status.nodes.iter().find(|other| other.id == node).unwrap();
        (node.role, node.part.as_ref().unwrap().generation.clone())
    };
    assert_eq!(generation(&paused, "n1"), (NodeRole::Master, "old".to_owned()));
    assert_eq!(generation(&paused, "n2"), (NodeRole::Secondary, "new".to_owned()));

    assert_eq!(post(&server, "resume", "").await.status(), "200");
    let resumed = status(&server).await.transaction.unwrap();
    assert!(resumed.left_ms.unwrap() > 0 && resumed.left_is_at_least, "a master's move was measured already");
    control.complete_all();
    let upgraded = status(&server).await;
    assert_eq!(upgraded.transaction.as_ref().unwrap().phase, "upgraded");
    assert_eq!(generation(&upgraded, "n2"), (NodeRole::Master, "new".to_owned()));
    assert_eq!(post(&server, "finalize", r#"{"who":"deputy"}"#).await.status(), "200");
    control.complete_all();
    let done = status(&server).await;
    assert_eq!(done.transaction.as_ref().map(|done| (done.phase.as_str(), done.over)), Some(("done", true)));
    assert!(done.journal.iter().any(|line| line.text == "deputy: finalize"));

    let over = post(&server, "rollback", "{}").await;
    assert_eq!(over.status(), "409");
    assert_eq!(
        over.error(),
        "the upgrade to redis-8.0 is finalized, so it can't be rolled back; to return all the same, run segue upgrade start --to \
         redis-6.0"
    );
}

/// Starting an upgrade waits for fresh status reports, because a replica that has just caught up may not have reported that yet.
#[tokio::test]
async fn a_start_waits_for_the_reports_of_the_secondaries() {
    let (server, control) = start_with_control().await;
    control.late_reports.store(3, Relaxed);
    let planned = post(&server, "plan", TO_8).await;
    assert_ne!(planned.status(), "200", "a plan shows what is known now: {}", planned.body);
    let started = post(&server, "start", TO_8).await;
    assert_eq!(started.status(), "200", "{}", started.body);
}

#[tokio::test]
async fn invalid_requests_are_refused_with_a_reason() {
    let (server, control) = start_with_control().await;
    let redis = crate::registry::protocol("redis").unwrap();
    let unknown = crate::registry::unknown_release(&*redis, &"redis-8.99".parse().unwrap()).unwrap();
    let unknown = format!("{unknown}; to upgrade to redis-8.99 nevertheless, add --force");
    let cases = [
        (
            r#"{"to":"redis8"}"#,
            "400",
            "redis8 is not the name of a release; a release is named like redis-8.0",
        ),
        (r#"{"to":"redis-6.0"}"#, "409", "all nodes run redis-6.0 already"),
        (r#"{"to":"redis-8.99"}"#, "400", &unknown),
        (r#"{"to":"redis-8.0","rules":{"batch":0}}"#, "400", "batch must be 1 to 64"),
        (
            r#"{"to":"redis-8.0","rules":{"first":["n9"]}}"#,
            "400",
            "first names n9, which is not a node with a server",
        ),
    ];
    for (body, status, message) in cases {
        let answer = post(&server, "start", body).await;
        assert_eq!((answer.status(), answer.error().as_str()), (status, message));
    }
    assert_eq!(post(&server, "plan", r#"{"to":"redis-8.99","force":true}"#).await.status(), "200");
    assert_eq!(post(&server, "start", "").await.status(), "400");
    assert_eq!(post(&server, "pause", r#"{"why":1}"#).await.status(), "400");
    assert_eq!(post(&server, "restart", "").await.status(), "404");
    assert_eq!(server.get("/v1/upgrade/pause").await.status(), "405");

    assert_eq!(post(&server, "start", TO_8).await.status(), "200");
    let second = post(&server, "start", TO_8).await;
    assert_eq!(second.status(), "409");
    assert!(second.error().starts_with("upgrade 1 runs already"), "{}", second.body);

    control.complete_all();
    control.report_losses(2);
    let refused = post(&server, "rollback", "").await;
    assert_eq!(refused.status(), "409");
    assert!(refused.error().contains("2 losses"), "{}", refused.body);
    assert_eq!(post(&server, "rollback", r#"{"accept_losses":true}"#).await.status(), "200");
}

#[tokio::test]
async fn the_audit_tells_who_has_started_an_upgrade_by_force() {
    let (server, _) = start_with_control().await;
    let body = r#"{"to":"redis-8.99","who":"operator (drill)","force":true}"#;
    assert_eq!(post(&server, "start", body).await.status(), "200");
    let audit: AuditStatus = serde_json::from_str(&server.get("/v1/audit").await.body).unwrap();
    let start = audit.entries.iter().find(|entry| entry.what.starts_with("starts the upgrade")).unwrap();
    assert_eq!((&*start.who, start.why.as_deref(), start.forced), ("operator", Some("drill"), true));
}

#[tokio::test]
async fn without_a_majority_the_result_is_unknown() {
    let (server, control) = start_with_control().await;
    control.no_majority.store(true, Relaxed);
    let answer = post(&server, "start", TO_8).await;
    assert_eq!(answer.status(), "503");
    assert_eq!(
        answer.error(),
        "no majority of the mesh answers: 1 of 3 answers; the command may still take effect: see `segue upgrade status`"
    );
}

#[tokio::test]
async fn a_translation_of_all_nodes_is_recorded() {
    let (server, _) = start_with_control().await;
    let incomplete = send(&server, "PUT", "/v1/translation/all", r#"{"loss":"degrade"}"#).await;
    assert_eq!(incomplete.status(), "409");
    for one_peer in [r#"{"mode":"off","peer":"n2"}"#, r#"{"mode":"inherit","loss":"refuse"}"#] {
        let refused = send(&server, "PUT", "/v1/translation/all", one_peer).await;
        assert!(
            refused.error().starts_with("a change of all nodes can't concern a single peer"),
            "{one_peer}"
        );
    }
    let body = r#"{"mode":"redis-6.0","loss":"degrade","who":"operator","reason":"trial"}"#;
    assert_eq!(send(&server, "PUT", "/v1/translation/all", body).await.status(), "200");
    let changes = status(&server).await.translations;
    let [change] = &*changes else { panic!("{changes:?}") };
    assert_eq!((change.who.as_str(), change.reason.as_deref()), ("operator", Some("trial")));
    assert_eq!((change.mode.as_str(), change.loss.as_str()), ("redis-6.0", "degrade"));
}

#[tokio::test]
async fn translation_is_not_switched_off_for_all_while_a_store_needs_it() {
    let (server, control) = start_with_control().await;
    let off = r#"{"mode":"off","loss":"refuse"}"#;
    assert_eq!(send(&server, "PUT", "/v1/translation/all", off).await.status(), "200");

    control.apply(Entry::Register(NodeRecord {
        release: Some("redis-8.0.3".to_owned()),
        ..control.state().nodes["n1"].clone()
    }));
    let refused = send(&server, "PUT", "/v1/translation/all", off).await;
    assert_eq!(refused.status(), "409");
    assert_eq!(
        refused.error(),
        "n2, n3 of an older release would lose its link; upgrade it first, or force the change"
    );
    let forced = r#"{"mode":"off","loss":"refuse","force":true}"#;
    assert_eq!(send(&server, "PUT", "/v1/translation/all", forced).await.status(), "200");
}

#[tokio::test]
async fn losses_are_not_refused_for_all_while_an_older_store_lacks_content() {
    let (server, control) = start_with_control().await;
    let refuse = r#"{"mode":"auto","loss":"refuse"}"#;
    assert_eq!(send(&server, "PUT", "/v1/translation/all", refuse).await.status(), "200");
    control.has_left_out.store(true, Relaxed);
    let refused = send(&server, "PUT", "/v1/translation/all", refuse).await;
    assert_eq!(refused.status(), "409");
    assert!(refused.error().starts_with("content was omitted on the link with n2"), "{}", refused.body);
    let forced = r#"{"mode":"auto","loss":"refuse","force":true}"#;
    assert_eq!(send(&server, "PUT", "/v1/translation/all", forced).await.status(), "200");
    let degrade = r#"{"mode":"auto","loss":"degrade"}"#;
    assert_eq!(send(&server, "PUT", "/v1/translation/all", degrade).await.status(), "200");
}

#[tokio::test]
async fn the_status_includes_the_causes_and_the_outcome() {
    let (server, control) = start_with_control().await;
    let diagnosis = async || server.get("/v1/upgrade").await.body.parse::<serde_json::Value>().unwrap();
    control.start("redis-8.0");
    control.complete(3);
    let cause = &diagnosis().await["causes"][0];
    assert_eq!([&cause["code"], &cause["node"]], ["step-running", "n2"]);

    control.report_losses(2);
    assert_eq!(post(&server, "rollback", r#"{"accept_losses":true}"#).await.status(), "200");
    control.complete_all();
    let outcome = diagnosis().await["outcome"].to_string();
    assert!(outcome.contains("Data was lost: content that redis-6.0 can't hold was omitted."), "{outcome}");
}
