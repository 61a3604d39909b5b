//! Measures the time from deleting a single server's pod until its Service accepts a write again, with and without Segue.
//!
//! It starts a real Kubernetes node in namespaces of its own, so it needs root.

use std::{
    fs,
    net::SocketAddr,
    path::{Path, PathBuf},
    process::Command,
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, ensure};
use clap::Parser;
use segue_lab::{
    child::wait_for,
    client::Info,
    command,
    kubernetes::{IMAGE, Kubernetes},
};
use segue_release::build;

const MANIFEST: &str = include_str!("pod.yaml");
/// As many containers as Segue adds, which do nothing. They show what the kubelet alone takes to start them in turn.
const IDLE_CONTAINERS: &str = r#"initContainers:
        - {name: first, image: "redis:8.0", command: [sh, -c, ":"]}
        - {name: second, image: "redis:8.0", command: [sh, -c, ":"]}
        - {name: sidecar, image: "redis:8.0", restartPolicy: Always, command: [sh, -c, "trap exit TERM; sleep 86400 & wait"]}"#;
const PORT: u16 = 6379;
const START_TIME_MAX: Duration = Duration::from_secs(180);
/// A Service may drop packets while its pod is being replaced.
const ANSWER_TIME_MAX: Duration = Duration::from_millis(100);
/// The kubelet notices changes of containers once in this period. The rounds are spread over it.
const RELIST_PERIOD: Duration = Duration::from_secs(1);
const REST_TIME: Duration = Duration::from_secs(2);

#[derive(Parser)]
struct Arguments {
    #[arg(long, default_value_t = 7, value_parser = clap::value_parser!(u32).range(1..=100))]
    rounds: u32,
    /// How long the container's script takes before it starts the server.
    #[arg(long, default_value_t = 0)]
    script_seconds: u8,
    /// The statically linked segue binary to measure, instead of the one built from this tree.
    #[arg(long)]
    segue: Option<PathBuf>,
}

/// A StatefulSet of one server, in a namespace of its own.
struct Workload<'a> {
    cluster: &'a Kubernetes,
    namespace: &'static str,
    service: SocketAddr,
}

impl<'a> Workload<'a> {
    fn install(cluster: &'a Kubernetes, namespace: &'static str, manifest: &str) -> Result<Self> {
        cluster.kubectl(&format!("create namespace {namespace}"))?;
        cluster.kubectl_with(&format!("-n {namespace} apply -f -"), manifest)?;
        let ip =
            cluster.kubectl(&format!("-n {namespace} get service redis -o jsonpath={{.spec.clusterIP}}"))?;
        let workload = Self { cluster, namespace, service: SocketAddr::new(ip.parse()?, PORT) };
        workload.await_write(None)?;
        Ok(workload)
    }

    /// Deletes the pod, and returns the seconds until its successor accepts a write.
    fn replace_pod(&self) -> Result<f64> {
        let old_server = self.await_write(None)?;
        self.cluster.kubectl(&format!("-n {} delete pod redis-0 --wait=false", self.namespace))?;
        let deleted_at = Instant::now();
        self.await_write(Some(&old_server))?;
        Ok(deleted_at.elapsed().as_secs_f64())
    }

    /// Waits for a write on any server but `except`, and returns that server's run ID.
    fn await_write(&self, except: Option<&str>) -> Result<String> {
        let attempt = || Ok(self.write().ok().filter(|server| Some(server.as_str()) != except));
        let server = self.cluster.enter(|| wait_for(START_TIME_MAX, attempt))?;
        server.with_context(|| format!("the Service in the namespace {} accepts no write", self.namespace))
    }

    fn write(&self) -> Result<String> {
        let client = redis::Client::open(format!("redis://{}/", self.service))?;
        let mut connection = client.get_connection_with_timeout(ANSWER_TIME_MAX)?;
        connection.set_read_timeout(Some(ANSWER_TIME_MAX))?;
        command!("INCR", "writes").exec(&mut connection)?;
        Ok(Info::ask(&mut connection, "server")?.get("run_id").context("INFO has no run_id")?.to_owned())
    }
}

fn with_segue(segue: &Path, manifest: &str) -> Result<String> {
    let file = tempfile::NamedTempFile::new()?;
    fs::write(&file, manifest)?;
    let output =
        Command::new(segue).args(["inject", "--image", IMAGE, "-"]).stdin(file.reopen()?).output()?;
    ensure!(output.status.success(), "segue inject failed: {}", String::from_utf8_lossy(&output.stderr));
    Ok(String::from_utf8(output.stdout)?)
}

fn main() -> Result<()> {
    let Arguments { rounds, script_seconds, segue } = Arguments::parse();
    let segue = segue.map_or_else(build::static_sidecar, Ok)?;
    let cluster = Kubernetes::start_with_binary(&segue)?;
    let manifest = MANIFEST.replace("SCRIPT_SECONDS", &script_seconds.to_string());
    let workloads = [
        Workload::install(&cluster, "plain", &manifest)?,
        Workload::install(&cluster, "idle", &manifest.replace("initContainers: []", IDLE_CONTAINERS))?,
        Workload::install(&cluster, "injected", &with_segue(&segue, &manifest)?)?,
    ];

    println!("seconds from deleting a pod to the next write\n\nround   plain  idle containers   Segue");
    let mut means = [0.0; 3];
    for round in 1..=rounds {
        let mut times = [0.0; 3];
        for (at, workload) in workloads.iter().enumerate() {
            thread::sleep(REST_TIME + RELIST_PERIOD * round / rounds);
            times[at] = workload.replace_pod()?;
            means[at] += times[at] / f64::from(rounds);
        }
        print_row(&round.to_string(), times);
    }
    print_row("mean", means);
    let [plain, idle, injected] = means;
    println!();
    for (name, control) in [("the plain pod", plain), ("idle containers", idle)] {
        println!("against {name}: ratio {:.2}, {:.2} s more", injected / control, injected - control);
    }
    Ok(())
}

fn print_row(title: &str, [plain, idle, injected]: [f64; 3]) {
    println!("{title:<5} {plain:>7.2} {idle:>16.2} {injected:>7.2}");
}
