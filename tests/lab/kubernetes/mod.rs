//! A real Kubernetes of one node, with containerd, kube-proxy and CoreDNS. It needs root and cgroup v2.
//!
//! The node has namespaces of every kind and no route out. Its root is an unprivileged user of the host, so the kubelet can't
//! change the host's settings.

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
use tempfile::TempDir;
pub use tools::{IMAGE, fetch};

use crate::{
    child::{ChildProcess, wait_for},
    netns, read_log, tail,
};

const NODE: &str = "10.201.0.1";
const PODS: &str = "10.202.0.0/24";
const SERVICES: &str = "10.203.0.0/24";
/// The host's ID of the node's root.
const ROOT: u32 = 3_000_000;
const START_TIME_MAX: Duration = Duration::from_secs(240);
/// Number of volumes that claims can bind.
const VOLUMES: usize = 12;

/// A running cluster. Dropping it kills all of its processes.
pub struct Kubernetes {
    /// Parent of the node's first process, which is in all of its namespaces except that for PIDs.
    parent: ChildProcess,
    cgroup: PathBuf,
    tools: PathBuf,
    dir: TempDir,
}

impl Kubernetes {
    pub fn start() -> Result<Self> {
        let (tools, dir) = (tools::prepare()?, tempfile::Builder::new().prefix("segue-node-").tempdir()?);
        let at = dir.path();
        write_configs(at)?;
        let own = fs::read_to_string("/proc/self/cgroup")?;
        let own = own.lines().find_map(|line| line.strip_prefix("0::/")).context("no cgroup v2")?;
        let cgroup = netns::cgroups()?.join(own).join(at.file_name().unwrap_or_default());
        fs::create_dir(&cgroup)?;
        for owned in [at, &cgroup] {
            let entries = fs::read_dir(owned)?.flatten().map(|entry| entry.path());
            entries.chain([owned.to_owned()]).try_for_each(|path| chown(path, Some(ROOT), Some(ROOT)))?;
        }

        // The host's root mounts the tools, because the node's may not be able to enter the workspace. The node begins once it has
        // read a line, which is sent when its users are mapped.
        let script = "mkdir tools && mount --bind \"$1\" tools && echo $$ >\"$2/cgroup.procs\" && exec unshare --user --keep-caps sh -c '\
             read -r _ && exec setpriv --reuid=0 --regid=0 --clear-groups \
             unshare --mount --net --pid --uts --ipc --cgroup --mount-proc --fork --kill-child sh node.sh'";
        let (reader, mut go) = std::io::pipe()?;
        let log = File::create(at.join("node.log"))?;
        let mut start = Command::new("unshare");
        start.args(["--mount", "sh", "-c", script, "sh"]).args([&tools, &cgroup]).current_dir(at).env_clear();
        start.env(
            "PATH",
            format!(
                "{0}/tools/usr/bin:{0}/tools/usr/sbin:{0}/tools/net:/usr/sbin:/usr/bin:/sbin:/bin",
                at.display()
            ),
        );
        start
            .env("KUBECONFIG", at.join("kubeconfig"))
            .env("HOME", at)
            .envs([("NODE", NODE), ("SERVICES", SERVICES)]);
        let parent = ChildProcess::spawn(start.stdin(reader).stdout(log.try_clone()?).stderr(log))?;
        let cluster = Self { parent, cgroup, tools, dir };

        let map = |name: &str| {
            fs::write(format!("/proc/{}/{name}", cluster.parent.pid()), format!("0 {ROOT} 65536"))
        };
        wait_for(START_TIME_MAX, || Ok(map("uid_map").ok()))?.context("the node has no user namespace")?;
        map("gid_map").and_then(|()| go.write_all(b"\n"))?;
        let has = |file: &str| cluster.dir.path().join(file).exists();
        wait_for(START_TIME_MAX, || Ok((has("ready") || has("failed")).then_some(())))?;
        ensure!(has("ready"), "the node does not start:\n{}", cluster.logs());
        (0..VOLUMES)
            .map(|number| cluster.volume(number))
            .collect::<Result<String>>()
            .and_then(|all| cluster.kubectl_with("apply -f -", &all))?;
        Ok(cluster)
    }

    fn volume(&self, number: usize) -> Result<String> {
        let path = self.dir.path().join(format!("volume-{number}"));
        fs::create_dir(&path).and_then(|()| chown(&path, Some(ROOT), Some(ROOT)))?;
        let anywhere = json!({ "matchExpressions": [{ "key": "kubernetes.io/os", "operator": "Exists" }] });
        let spec = json!({
            "local": { "path": path }, "accessModes": ["ReadWriteOnce"], "capacity": { "storage": "10Gi" },
            "nodeAffinity": { "required": { "nodeSelectorTerms": [anywhere] } },
        });
        Ok(json!({ "apiVersion": "v1", "kind": "PersistentVolume", "metadata": { "name": format!("volume-{number}") }, "spec": spec }).to_string())
    }

    /// Returns the end of the node's log, and of that of each daemon that has exited.
    fn logs(&self) -> String {
        let read = |name: &str| read_log(&self.dir.path().join(name));
        let log = |name| format!("{name}:\n{}\n", tail(&read(&format!("{name}.log"))));
        ["node", "kubelet"].into_iter().chain(read("failed").lines()).map(log).collect()
    }

    /// Runs kubectl with arguments that are separated by spaces, and returns its output.
    pub fn kubectl(&self, arguments: &str) -> Result<String> {
        self.kubectl_with(arguments, "")
    }

    pub fn kubectl_with(&self, arguments: &str, input: &str) -> Result<String> {
        let mut kubectl = Command::new(self.tools.join("usr/bin/kubectl"));
        kubectl.env("KUBECONFIG", self.dir.path().join("kubeconfig")).env("HOME", self.dir.path());
        self.run(kubectl.args(arguments.split(' ')), input)
    }

    /// Runs a program that uses `kubectl`, and returns its output whether or not it succeeds.
    pub fn run_client(&self, command: &mut Command) -> Result<std::process::Output> {
        command.env("KUBECONFIG", self.dir.path().join("kubeconfig")).env("HOME", self.dir.path());
        command.env("PATH", self.tools.join("usr/bin"));
        self.enter(|| Ok(command.output()?))
    }

    /// Kills a container by its ID in a pod's status.
    pub fn kill(&self, container: &str) -> Result<()> {
        let mut ctr = Command::new(self.tools.join("usr/bin/ctr"));
        ctr.arg("--address").arg(format!("/proc/{}/root/run/containerd/containerd.sock", self.parent.pid()));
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

    /// Runs a function in the node's network, from which pods and services can be reached.
    pub fn enter<T: Send>(&self, work: impl FnOnce() -> Result<T> + Send) -> Result<T> {
        let network = File::open(format!("/proc/{}/ns/net", self.parent.pid()))?;
        let entered = || {
            move_into_link_name_space(network.as_fd(), Some(LinkNameSpaceType::Network))
                .map_err(Into::into)
                .and_then(|()| work())
        };
        thread::scope(|scope| scope.spawn(entered).join())
            .unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    }
}

/// Returns an address of a fully qualified name. The caller has to be in the node's network.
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

impl Drop for Kubernetes {
    fn drop(&mut self) {
        let _gone = self.parent.kill();
        let _left = wait_for(Duration::from_secs(30), || Ok(remove_cgroup(&self.cgroup).ok()));
    }
}

fn remove_cgroup(cgroup: &Path) -> std::io::Result<()> {
    let children = fs::read_dir(cgroup)?.flatten().map(|entry| entry.path()).filter(|path| path.is_dir());
    children.into_iter().try_for_each(|child| remove_cgroup(&child))?;
    fs::remove_dir(cgroup)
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
