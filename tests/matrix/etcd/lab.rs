//! A one- or three-member etcd cluster on loopback, and sidecars that use it for consensus.

use std::{
    fs::{self, File},
    path::PathBuf,
    process::Stdio,
    time::Duration,
};

use anyhow::{Context, Result, ensure};
use segue::{
    config::{Credentials, Etcd, Secret},
    consensus::{etcd, raft::Metrics},
    tls::ClientFiles,
};
use segue_core::PeerName;
use segue_lab::{
    child::{ChildProcess, wait_for},
    port,
    programs::Programs,
    test_ca::Certificate,
};
use tempfile::TempDir;
use tokio::runtime::Handle;

use super::contract::{Joined, PATIENCE};

/// The members of an etcd cluster. They are killed when this value is dropped.
pub struct Server {
    programs: Programs,
    folder: TempDir,
    members: Vec<Member>,
    tls: Option<Certificate>,
    login: Option<&'static str>,
    /// Extra arguments for any member started later.
    pub arguments: Vec<String>,
    /// Lease duration for the sidecars' keys, longer than any stall on a slow machine.
    pub lease: Duration,
    /// Number of sidecars in the configs.
    pub sidecars: usize,
}

struct Member {
    name: String,
    client_port: u16,
    peer_port: u16,
    child: Option<ChildProcess>,
}

impl Server {
    pub fn start(count: usize, tls: Option<Certificate>) -> Result<Self> {
        let programs = Programs::etcd()?;
        let folder = tempfile::Builder::new().prefix("segue-etcd-").tempdir()?;
        let ports: [u16; 6] = port::free_ports()?;
        let members = ports.chunks(2).take(count).enumerate();
        let members = members
            .map(|(number, ports)| Member {
                name: format!("m{number}"),
                client_port: ports[0],
                peer_port: ports[1],
                child: None,
            })
            .collect();
        let mut server = Self {
            programs,
            folder,
            members,
            tls,
            login: None,
            arguments: Vec::new(),
            lease: Duration::from_secs(15),
            sidecars: 3,
        };
        for at in 0..count {
            server.spawn(at)?;
        }
        server.await_healthy()?;
        Ok(server)
    }

    /// Restarts a killed member with its existing data.
    pub fn start_again(&mut self, at: usize) -> Result<()> {
        self.spawn(at)?;
        self.await_healthy()
    }

    pub fn kill(&mut self, at: usize) -> Result<()> {
        self.members[at].child.take().with_context(|| format!("member {at} of etcd does not run"))?.kill()?;
        Ok(())
    }

    /// Saves a backup of the data.
    pub fn back_up(&self) -> Result<()> {
        self.ctl(&["snapshot", "save", &self.folder.path().join("backup").to_string_lossy()]).map(drop)
    }

    /// Restores the only member from the backup. It then handles `writes` writes on a different port before the sidecars can reach
    /// it.
    pub fn restore(&mut self, writes: usize) -> Result<()> {
        let Member { name, client_port, peer_port, .. } = &self.members[0];
        let (client_port, peer) = (*client_port, format!("http://127.0.0.1:{peer_port}"));
        let [backup, data] = ["backup", name].map(|name| self.folder.path().join(name).display().to_string());
        let options =
            format!("--name={name} --initial-cluster={name}={peer} --initial-advertise-peer-urls={peer}");
        self.kill(0)?;
        fs::remove_dir_all(&data)?;
        let restore = ["snapshot", "restore", &backup, "--data-dir", &data];
        self.ctl(&restore.into_iter().chain(options.split(' ')).collect::<Vec<_>>())?;
        [self.members[0].client_port] = port::free_ports()?;
        self.start_again(0)?;
        for _ in 0..writes {
            self.ctl(&["put", "/other", "value"])?;
        }
        self.ctl(&["defrag"])?;
        self.kill(0)?;
        self.members[0].client_port = client_port;
        self.start_again(0)
    }

    pub fn pid(&self, at: usize) -> u32 {
        self.members[at].child.as_ref().unwrap().pid()
    }

    fn spawn(&mut self, at: usize) -> Result<()> {
        let Member { name, client_port, peer_port, .. } = &self.members[at];
        let peer = |port: u16| format!("http://127.0.0.1:{port}");
        let cluster: Vec<_> =
            self.members.iter().map(|member| format!("{}={}", member.name, peer(member.peer_port))).collect();
        let mut command = self.programs.command("etcd")?;
        command.args(["--name", name, "--initial-cluster", &cluster.join(",")]);
        command.args(["--listen-peer-urls", &peer(*peer_port)]);
        command.args(["--initial-advertise-peer-urls", &peer(*peer_port)]);
        for option in ["--listen-client-urls", "--advertise-client-urls"] {
            command.args([option, &self.url(*client_port)]);
        }
        // Data that a killed process has written survives without a sync, and a slow disk would delay every write.
        command.arg("--unsafe-no-fsync");
        command.args(&self.arguments);
        if let Some(Certificate { certificate, key, ca }) = &self.tls {
            command.arg("--cert-file").arg(certificate).arg("--key-file").arg(key);
            command.arg("--client-cert-auth").arg("--trusted-ca-file").arg(ca);
        }
        let log = File::options().create(true).append(true).open(self.folder.path().join("log"))?;
        command.arg("--data-dir").arg(self.folder.path().join(name));
        command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log);
        self.members[at].child = Some(ChildProcess::spawn(&mut command)?);
        Ok(())
    }

    fn await_healthy(&self) -> Result<()> {
        let mut output_text = String::new();
        let healthy = wait_for(PATIENCE, || match self.ctl(&["endpoint", "health"]) {
            Ok(_) => Ok(Some(())),
            Err(error) => {
                output_text = error.to_string();
                Ok(None)
            }
        })?;
        let log = fs::read_to_string(self.folder.path().join("log")).unwrap_or_default();
        healthy.with_context(|| format!("etcd is not healthy: {output_text}\n{log}"))
    }

    fn url(&self, port: u16) -> String {
        format!("{}://127.0.0.1:{port}", if self.tls.is_some() { "https" } else { "http" })
    }

    pub fn endpoints(&self) -> impl Iterator<Item = String> {
        self.members.iter().map(|member| self.url(member.client_port))
    }

    /// Returns the lines of `[mesh]` for the sidecars of a cluster.
    pub fn mesh_lines(&self) -> &'static str {
        format!("etcd = {:?}\netcd_cluster = \"lab\"\n", self.endpoints().collect::<Vec<_>>()).leak()
    }

    /// Runs etcdctl on the running members, and returns its output.
    pub fn ctl(&self, arguments: &[&str]) -> Result<String> {
        let running: Vec<_> = self
            .members
            .iter()
            .filter(|member| member.child.is_some())
            .map(|member| self.url(member.client_port))
            .collect();
        let mut command = self.programs.command("etcdctl")?;
        command.env("ETCDCTL_API", "3").args(["--endpoints", &running.join(",")]);
        command.args(["--dial-timeout", "30s", "--command-timeout", "30s"]);
        if let Some(Certificate { certificate, key, ca }) = &self.tls {
            command.arg("--cert").arg(certificate).arg("--key").arg(key).arg("--cacert").arg(ca);
        }
        if let Some(login) = self.login {
            command.args(["--user", login]);
        }
        let output = command.args(arguments).stdin(Stdio::null()).output()?;
        let output_bytes = [output.stdout, output.stderr].concat();
        let output_text = String::from_utf8_lossy(&output_bytes).into_owned();
        ensure!(output.status.success(), "etcdctl {}: {output_text}", arguments.join(" "));
        Ok(output_text)
    }

    /// Stores `state` the way the sidecars of a large cluster do when they start a log.
    pub fn begin_log(&self, state: &str) -> Result<()> {
        self.ctl(&["put", "/segue/lab/snapshot", r#"{"id":0,"position":0}"#])?;
        self.ctl(&["put", "/segue/lab/snapshot/0000000000000000000/0000", state])?;
        self.ctl(&["put", "/segue/lab/state", r#""kept as a snapshot and a log""#]).map(drop)
    }

    /// Enables authentication. The user `segue`, with password `the password`, may access the keys under `/segue/`.
    pub fn require_login(&mut self) -> Result<()> {
        for arguments in [
            &["user", "add", "root:the root"][..],
            &["user", "grant-role", "root", "root"],
            &["user", "add", "segue:the password"],
            &["role", "add", "segue"],
            &["role", "grant-permission", "segue", "--prefix=true", "readwrite", "/segue/"],
            &["user", "grant-role", "segue", "segue"],
            &["auth", "enable"],
        ] {
            self.ctl(arguments)?;
        }
        self.login = Some("root:the root");
        Ok(())
    }

    /// Returns the options that a sidecar of this node would read from its config.
    pub fn options(&self, node: &str) -> etcd::EtcdOptions {
        let tls = self.tls.clone();
        etcd::EtcdOptions {
            node: node.into(),
            etcd: Etcd {
                endpoints: self.endpoints().map(|endpoint| endpoint.parse().unwrap()).collect(),
                prefix: "/segue/".to_owned(),
                cluster: "lab".to_owned(),
                members: names(self.sidecars),
                login: None,
                tls: tls.map(|Certificate { certificate, key, ca }| ClientFiles {
                    ca,
                    certificate: Some((certificate, key)),
                }),
                lease: self.lease,
                propose_timeout: Duration::from_secs(30),
            },
            folder: self.state_folder(node),
            metrics: Metrics::new().unwrap(),
        }
    }

    fn state_folder(&self, node: &str) -> PathBuf {
        let folder = self.folder.path().join(format!("state-of-{node}"));
        fs::create_dir_all(&folder).unwrap();
        folder
    }

    pub fn join(&self, node: &str) -> Joined {
        etcd::start(self.options(node), &Handle::current()).unwrap()
    }

    pub fn join_all(&self) -> Vec<Joined> {
        ["n1", "n2", "n3"].map(|node| self.join(node)).to_vec()
    }
}

pub fn names(count: usize) -> Vec<PeerName> {
    (1..=count).map(|number| format!("n{number}").into()).collect()
}

pub fn login(password: &str) -> Credentials {
    Credentials {
        username: Some("segue".to_owned()),
        password_file: "password".into(),
        password: Secret::new(password.to_owned()),
    }
}
