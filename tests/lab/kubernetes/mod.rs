//! A real single-node Kubernetes cluster with containerd, kube-proxy and CoreDNS, running in a [`Sandbox`].

mod tools;

use std::{
    fs::{self, File},
    io::Write,
    net::{Ipv4Addr, UdpSocket},
    os::{fd::AsFd, unix::fs::chown},
    path::{Path, PathBuf},
    process::{Command, Stdio},
    thread,
    time::Duration,
};

use anyhow::{Context, Result, ensure};
use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};
use serde_json::json;
pub use tools::{IMAGE, fetch};

use crate::sandbox::{ROOT, Sandbox};

const NODE: &str = "10.201.0.1";
const PODS: &str = "10.202.0.0/24";
const SERVICES: &str = "10.203.0.0/24";
/// Number of persistent volumes available for claims to bind to.
const VOLUMES: usize = 12;

/// A running cluster. Dropping it kills all of its processes.
pub struct Kubernetes {
    node: Sandbox,
    tools: PathBuf,
}

impl Kubernetes {
    /// Starts a cluster that serves MutatingAdmissionPolicy.
    pub fn start() -> Result<Self> {
        Self::start_with(&[("POLICIES", "on")], None)
    }

    /// Starts a cluster whose API server has the default feature gates and APIs.
    pub fn start_without_policies() -> Result<Self> {
        Self::start_with(&[], None)
    }

    /// Like [`Self::start_without_policies`], with this statically linked binary in Segue's image.
    pub fn start_with_binary(segue: &Path) -> Result<Self> {
        Self::start_with(&[], Some(segue))
    }

    fn start_with(settings: &[(&str, &str)], segue: Option<&Path>) -> Result<Self> {
        let (tools, dir) =
            (tools::prepare(segue)?, tempfile::Builder::new().prefix("segue-node-").tempdir()?);
        write_configs(dir.path())?;
        let kubeconfig = dir.path().join("kubeconfig").display().to_string();
        let variables = [("KUBECONFIG", &*kubeconfig), ("NODE", NODE), ("SERVICES", SERVICES)];
        let cluster = Self { node: Sandbox::start(dir, &tools, &[&variables, settings].concat())?, tools };
        (0..VOLUMES)
            .map(|number| cluster.volume(number))
            .collect::<Result<String>>()
            .and_then(|all| cluster.kubectl_with("apply -f -", &all))?;
        Ok(cluster)
    }

    fn volume(&self, number: usize) -> Result<String> {
        let path = self.node.dir().join(format!("volume-{number}"));
        fs::create_dir(&path).and_then(|()| chown(&path, Some(ROOT), Some(ROOT)))?;
        let anywhere = json!({ "matchExpressions": [{ "key": "kubernetes.io/os", "operator": "Exists" }] });
        let spec = json!({
            "local": { "path": path }, "accessModes": ["ReadWriteOnce"], "capacity": { "storage": "10Gi" },
            "nodeAffinity": { "required": { "nodeSelectorTerms": [anywhere] } },
        });
        Ok(json!({ "apiVersion": "v1", "kind": "PersistentVolume", "metadata": { "name": format!("volume-{number}") }, "spec": spec }).to_string())
    }

    /// Runs `kubectl` with space-separated arguments, and returns its output.
    pub fn kubectl(&self, arguments: &str) -> Result<String> {
        self.kubectl_with(arguments, "")
    }

    pub fn kubectl_with(&self, arguments: &str, input: &str) -> Result<String> {
        let mut kubectl = Command::new(self.tools.join("usr/bin/kubectl"));
        kubectl.env("KUBECONFIG", self.node.dir().join("kubeconfig")).env("HOME", self.node.dir());
        self.run(kubectl.args(arguments.split(' ')), input)
    }

    /// Runs a program that uses `kubectl` or `helm`, and returns its output whether or not it succeeds.
    pub fn run_client(&self, command: &mut Command) -> Result<std::process::Output> {
        // The developer's own variables could point Helm to another cluster or plugin directory.
        command.env_clear();
        command.env("KUBECONFIG", self.node.dir().join("kubeconfig")).env("HOME", self.node.dir());
        let helm = tools::fetch_helm()?;
        let roots = [&self.tools, helm.root(), Path::new("/")];
        command.env("PATH", std::env::join_paths(roots.map(|root| root.join("usr/bin")))?);
        self.enter(|| Ok(command.output()?))
    }

    /// Kills a container, given its ID from the pod's status.
    pub fn kill(&self, container: &str) -> Result<()> {
        let mut ctr = Command::new(self.tools.join("usr/bin/ctr"));
        ctr.arg("--address").arg(format!("/proc/{}/root/run/containerd/containerd.sock", self.node.pid()));
        let id = container.trim_start_matches("containerd://");
        self.run(ctr.args(["-n", "k8s.io", "tasks", "kill", "--all", "-s", "KILL", id]), "").map(drop)
    }

    fn run(&self, command: &mut Command, input: &str) -> Result<String> {
        let mut child = self.enter(|| {
            Ok(command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn()?)
        })?;
        child.stdin.take().context("no input")?.write_all(input.as_bytes())?;
        let output = child.wait_with_output()?;
        ensure!(output.status.success(), "{command:?}: {}", String::from_utf8_lossy(&output.stderr));
        Ok(String::from_utf8(output.stdout)?)
    }

    /// Runs a closure in the node's network namespace, from which pods and services are reachable.
    pub fn enter<T: Send>(&self, work: impl FnOnce() -> Result<T> + Send) -> Result<T> {
        let network = File::open(format!("/proc/{}/ns/net", self.node.pid()))?;
        let entered = || {
            move_into_link_name_space(network.as_fd(), Some(LinkNameSpaceType::Network))
                .map_err(Into::into)
                .and_then(|()| work())
        };
        thread::scope(|scope| scope.spawn(entered).join())
            .unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    }
}

/// Resolves a fully qualified name to an IPv4 address. The caller must be in the node's network namespace.
pub fn resolve(name: &str) -> Result<Ipv4Addr> {
    if let Ok(address) = name.parse() {
        return Ok(address);
    }
    let mut query = vec![0, 1, 1, 0, 0, 1, 0, 0, 0, 0, 0, 0];
    for label in name.split('.') {
        query.extend([label.len() as u8].iter().chain(label.as_bytes()));
    }
    query.extend([0, 0, 1, 0, 1]);
    let (socket, mut answer) = (UdpSocket::bind((NODE, 0))?, [0; 512]);
    socket.set_read_timeout(Some(Duration::from_millis(500)))?;
    socket.send_to(&query, (NODE, 53))?;
    let length = socket.recv(&mut answer)?;
    // An answer with addresses has no other section, so it ends with one.
    let address = answer[..length].last_chunk::<4>().filter(|_| answer[7] > 0);
    Ok((*address.with_context(|| format!("{name} has no address"))?).into())
}

fn write_configs(dir: &Path) -> Result<()> {
    let (at, token) = (dir.display(), format!("{:032x}", fastrand::u128(..)));
    let named = |field: &str, value| json!([{ "name": "lab", field: value }]);
    let kubeconfig = json!({
        "apiVersion": "v1", "kind": "Config", "current-context": "lab",
        "clusters": named("cluster", json!({ "server": format!("https://{NODE}:6443"), "insecure-skip-tls-verify": true })),
        "users": named("user", json!({ "token": token })),
        "contexts": named("context", json!({ "cluster": "lab", "user": "lab" })),
    });
    let kubelet = json!({
        "apiVersion": "kubelet.config.k8s.io/v1beta1", "kind": "KubeletConfiguration",
        "containerRuntimeEndpoint": "unix:///run/containerd/containerd.sock",
        "clusterDNS": [NODE], "clusterDomain": "cluster.local", "resolvConf": "",
        "authentication": { "anonymous": { "enabled": true }, "webhook": { "enabled": false } },
        "authorization": { "mode": "AlwaysAllow" },
        // The node controls neither the host's resources nor its kernel.
        "featureGates": { "KubeletInUserNamespace": true },
        "cgroupsPerQOS": false, "enforceNodeAllocatable": [], "failSwapOn": false, "localStorageCapacityIsolation": false,
        "makeIPTablesUtilChains": false, "imageGCHighThresholdPercent": 100, "evictionHard": { "nodefs.available": "0%" },
    });
    let proxy = json!({
        "apiVersion": "kubeproxy.config.k8s.io/v1alpha1", "kind": "KubeProxyConfiguration", "mode": "nftables",
        "clientConnection": { "kubeconfig": format!("{at}/kubeconfig") }, "clusterCIDR": PODS,
        "conntrack": { "maxPerCore": 0, "tcpCloseWaitTimeout": "0s", "tcpEstablishedTimeout": "0s" },
    });
    let addresses = json!({ "type": "host-local", "subnet": PODS, "routes": [{ "dst": "10.200.0.0/14" }] });
    let network =
        json!({ "cniVersion": "1.0.0", "name": "lab", "plugins": [{ "type": "ptp", "ipam": addresses }] });
    let containerd = format!(
        "version = 2
        root = '{at}/containerd'
        disabled_plugins = ['io.containerd.internal.v1.opt']
        [plugins.'io.containerd.grpc.v1.cri']
        sandbox_image = 'pause:lab'
        cni.bin_dir = '{at}/tools/usr/lib/cni'
        cni.conf_dir = '{at}'
        disable_apparmor = true
        disable_cgroup = true
        disable_hugetlb_controller = true
        restrict_oom_score_adj = true\n"
    );
    let key = rcgen::KeyPair::generate()?;
    let files = [
        ("node.sh", include_str!("node.sh").to_owned()),
        ("kubeconfig", kubeconfig.to_string()),
        ("kubelet.json", kubelet.to_string()),
        ("proxy.json", proxy.to_string()),
        ("0-lab.conflist", network.to_string()),
        ("containerd.toml", containerd),
        (
            "Corefile",
            format!(
                ". {{\nbind {NODE}\nkubernetes cluster.local {{\nkubeconfig {at}/kubeconfig lab\n}}\n}}\n"
            ),
        ),
        ("tokens", format!("{token},lab,lab,system:masters\n")),
        ("key.pem", key.serialize_pem() + &key.public_key_pem()),
    ];
    Ok(files.iter().try_for_each(|(name, text)| fs::write(dir.join(name), text))?)
}
