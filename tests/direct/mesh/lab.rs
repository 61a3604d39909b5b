//! Meshes on loopback, inside the test process.

use std::{
    collections::VecDeque,
    net::{SocketAddr, TcpListener},
    path::PathBuf,
    sync::Arc,
    time::Duration,
};

use segue::{
    config::{Mesh, MeshMember, StoreAddress},
    consensus::{Consensus, ConsensusStatus, ProposeError, StateMachine, raft},
    tls::{self, AuthClients, Files, Keys},
};
use segue_lab::{port, test_ca::Certificate};
use serde::{Deserialize, Serialize};
use tempfile::TempDir;
use tokio::{runtime::Handle, time::timeout};

/// Timeout for each step, generous enough for a slow machine.
pub const STEP_TIME_MAX: Duration = Duration::from_secs(60);

/// A state machine that keeps the most recently proposed texts in order. It responds with the number of texts proposed earlier.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Notes {
    count: usize,
    pub last: VecDeque<String>,
}

const NOTES_KEPT: usize = 20;

impl StateMachine for Notes {
    type Entry = String;
    type Response = usize;

    fn apply(&mut self, entry: String) -> usize {
        self.last.push_back(entry);
        if self.last.len() > NOTES_KEPT {
            self.last.pop_front();
        }
        self.count += 1;
        self.count - 1
    }
}

pub type Member = Arc<dyn Consensus<Notes>>;

/// The members of a mesh. They keep their addresses and directories across restarts.
pub struct Lab {
    folder: TempDir,
    members: Vec<MeshMember>,
    keys: Vec<Option<Keys>>,
    /// Sockets that keep the members' ports reserved until they start.
    listeners: Vec<Option<TcpListener>>,
    pub metrics: Vec<raft::Metrics>,
    pub verify_name: bool,
    pub election_timeout: Duration,
    pub propose_timeout: Duration,
}

impl Lab {
    /// Creates a lab with the members `n1` to `n<count>`.
    pub fn new(count: usize) -> Self {
        let mut lab = Self {
            folder: tempfile::tempdir().unwrap(),
            members: Vec::new(),
            keys: Vec::new(),
            listeners: Vec::new(),
            metrics: Vec::new(),
            verify_name: false,
            election_timeout: Duration::from_secs(1),
            propose_timeout: Duration::from_secs(30),
        };
        for number in 1..=count {
            lab.add(&format!("n{number}"), false);
        }
        lab
    }

    pub fn add(&mut self, id: &str, witness: bool) {
        // `port::free` avoids the ports that any outgoing connection may take while the member is stopped.
        let address = SocketAddr::from(([127, 0, 0, 1], port::free().unwrap()));
        let listener = TcpListener::bind(address).unwrap();
        let address = StoreAddress::from(address);
        self.members.push(MeshMember { id: id.into(), address, witness });
        self.listeners.push(Some(listener));
        self.keys.push(None);
        self.metrics.push(raft::Metrics::new().unwrap());
    }

    /// Changes this member's address to `to` in the config of any member started later.
    pub fn redirect(&mut self, at: usize, to: SocketAddr) {
        self.members[at].address = to.into();
    }

    pub fn remove_last(&mut self) {
        self.members.pop();
    }

    pub fn set_keys(&mut self, at: usize, files: &Certificate) {
        let Certificate { certificate, key, ca } = files.clone();
        let files = Files { certificate, key, ca };
        let settings = tls::TlsOptions { files, auth_clients: AuthClients::Yes, verify_name: false };
        self.keys[at] = Some(Keys::read(settings).unwrap());
    }

    /// Disables TLS for future starts of this member.
    pub fn remove_keys(&mut self, at: usize) {
        self.keys[at] = None;
    }

    pub fn address(&self, at: usize) -> SocketAddr {
        self.members[at].address.socket_addr().unwrap()
    }

    pub fn folder(&self, at: usize) -> PathBuf {
        self.folder.path().join(&*self.members[at].id).join("mesh")
    }

    /// Returns the options that the member would read from its config.
    pub fn settings(&mut self, at: usize) -> raft::RaftOptions {
        let address = self.address(at);
        let listener = self.listeners[at].take().unwrap_or_else(|| TcpListener::bind(address).unwrap());
        raft::RaftOptions {
            node: self.members[at].id.clone(),
            mesh: Mesh {
                listen: address,
                keys: self.keys[at].clone(),
                verify_name: self.verify_name,
                members: self.members.clone(),
                election_timeout: self.election_timeout,
                propose_timeout: self.propose_timeout,
            },
            listener,
            folder: self.folder(at),
            metrics: self.metrics[at].clone(),
        }
    }

    pub async fn start(&mut self, at: usize) -> Member {
        raft::start(self.settings(at), &Handle::current()).await.unwrap()
    }

    pub async fn start_all(&mut self) -> Vec<Member> {
        let mut members = Vec::new();
        for at in 0..self.members.len() {
            members.push(self.start(at).await);
        }
        members
    }

    pub fn metric(&self, at: usize, name: &str, label: &str) -> f64 {
        let families = self.metrics[at].gather();
        let family = families.iter().find(|family| family.name() == name).unwrap();
        let labelled = family.get_metric().iter().find(|metric| {
            metric.get_label().is_empty() || metric.get_label().iter().any(|pair| pair.value() == label)
        });
        labelled.map_or(0.0, |metric| metric.get_counter().get_value() + metric.get_gauge().get_value())
    }
}

pub async fn stop(members: &[Member]) {
    for member in members {
        member.stop().await;
    }
}

/// Waits until a leader is elected, and returns its index.
pub async fn leader(members: &[Member]) -> usize {
    let mut polls = tokio::time::interval(Duration::from_millis(20));
    let found = async {
        loop {
            polls.tick().await;
            if let Some(at) = members.iter().position(|member| member.status().borrow().leads) {
                return at;
            }
        }
    };
    timeout(STEP_TIME_MAX, found).await.unwrap_or_else(|_| panic!("nobody leads"))
}

/// Waits until a member's status meets the condition.
pub async fn wait_for_status(member: &Member, what: &str, is_so: impl Fn(&ConsensusStatus) -> bool) {
    let mut status = member.status();
    let waited = timeout(STEP_TIME_MAX, status.wait_for(|status| is_so(status))).await;
    assert!(waited.is_ok_and(|waited| waited.is_ok()), "{what}: {:?}", member.status().borrow());
}

/// Waits until a member's state holds these notes.
pub async fn wait_for_notes(member: &Member, expected: &[String]) {
    let mut state = member.state();
    let waited = timeout(STEP_TIME_MAX, state.wait_for(|state| state.last == expected)).await;
    assert!(waited.is_ok_and(|waited| waited.is_ok()), "{:?} are not {expected:?}", member.state().borrow());
}

/// Proposes `text`, retrying until a response arrives. If a response is lost, the text may end up in the state twice.
pub async fn propose(member: &Member, text: &str) -> usize {
    let proposed = async {
        loop {
            match member.propose(text.to_owned()).await {
                Ok(answer) => return answer,
                Err(ProposeError::Stopped) => panic!("stopped"),
                Err(error) => eprintln!("{text}: {error}"),
            }
        }
    };
    timeout(STEP_TIME_MAX, proposed).await.unwrap_or_else(|_| panic!("{text} was not agreed on in time"))
}

/// Transfers leadership and waits until all members see a new leader. Retries if there was no leader or the old one was re-elected.
pub async fn transfer_leadership(members: &[Member], from: usize) {
    let name = format!("n{}", from + 1);
    let is_done =
        |member: &Member| member.status().borrow().leader.as_ref().is_some_and(|leader| **leader != *name);
    let mut polls = tokio::time::interval(Duration::from_millis(50));
    let handed_over = async {
        while !members.iter().all(is_done) {
            polls.tick().await;
            if let Err(error) = members[from].transfer_leadership().await {
                eprintln!("{name}: {error}");
            }
        }
    };
    timeout(STEP_TIME_MAX, handed_over).await.unwrap_or_else(|_| panic!("{name} still leads"));
}
