//! The example manifest for Kubernetes: against the published schema, and by running what its pods would run on hosts of their own.

use std::{
    fs::{self, File},
    path::{Path, PathBuf},
    process::{Command, Stdio},
    time::Duration,
};

use anyhow::{Context, Result, ensure};
use segue_lab::{
    child::{ChildProcess, wait_for},
    netns::Host,
    sidecar::Sidecar,
    stores::Store,
    workspace,
};
use serde_json::Value;
use tempfile::TempDir;

use crate::lab::{SYNC_TIME_MAX, network};

const PODS: u8 = 3;
/// The oldest version of Kubernetes with sidecars of this kind.
const OLDEST: &str = "1.29";
const PASSWORD: &str = "secret-of-the-pods";

/// The manifest's parts that a pod needs.
struct Manifest {
    /// Files of the ConfigMap, by their names.
    files: Value,
}

impl Manifest {
    /// Checks the manifest against the schema, and reads it.
    fn check() -> Result<Self> {
        let tools = workspace().join("target/peers/kubernetes-validate");
        if !tools.join("bin/kubernetes-validate").exists() {
            let mut install = Command::new("python3");
            install.args(["-m", "pip", "install", "--quiet", "--target"]).arg(&tools);
            run(install.arg("kubernetes-validate"))?;
        }
        let python = || {
            let mut command = Command::new("python3");
            command.env("PYTHONPATH", &tools).env("PYTHONDONTWRITEBYTECODE", "1");
            command
        };
        let manifest = workspace().join("config/kubernetes/kubernetes.yaml");
        let validate = tools.join("bin/kubernetes-validate");
        run(python().arg(validate).args(["--strict", "-k", OLDEST]).arg(&manifest))?;
        let to_json =
            "import json, sys, yaml; print(json.dumps(list(yaml.safe_load_all(open(sys.argv[1])))))";
        let objects: Vec<Value> = serde_json::from_str(&run(python().args(["-c", to_json]).arg(&manifest))?)?;
        let files =
            objects.into_iter().find(|object| object["kind"] == "ConfigMap").context("no ConfigMap")?;
        Ok(Self { files: files["data"].clone() })
    }

    fn file(&self, name: &str) -> Result<&str> {
        self.files[name].as_str().with_context(|| format!("the ConfigMap has no {name}"))
    }
}

fn run(command: &mut Command) -> Result<String> {
    let output = command.stdin(Stdio::null()).output()?;
    let printed = String::from_utf8_lossy(&output.stdout).into_owned();
    let errors = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "{command:?}: {printed}{errors}");
    Ok(printed)
}

/// A pod: a sidecar, and a store that is replaced with its data.
struct Pod<'a> {
    name: String,
    host: &'a Host,
    manifest: &'a Manifest,
    /// Contains the scripts.
    folder: TempDir,
    sidecar: Sidecar,
    store: Option<(ChildProcess, Store, TempDir)>,
}

impl<'a> Pod<'a> {
    fn start(number: usize, hosts: &'a [Host], manifest: &'a Manifest, release: &str) -> Result<Self> {
        let host = hosts.get(number).context("no such host")?;
        let (name, folder) = (format!("redis-{number}"), tempfile::tempdir()?);
        fs::write(folder.path().join("password"), PASSWORD)?;
        for script in ["start", "stop"] {
            fs::write(folder.path().join(script), manifest.file(script)?)?;
        }
        let path = |file: &str| folder.path().join(file).display().to_string();
        let mut config =
            manifest.file(&format!("{name}.toml"))?.replace("/run/secrets/redis/password", &path("password"));
        config = config.replace("/var/lib/segue", &path("state"));
        for (number, host) in hosts.iter().enumerate() {
            config = config.replace(&format!("redis-{number}.redis:"), &format!("{}:", host.ipv4()));
        }
        config += "[admin]\nlisten = \"127.0.0.1:9901\"\n";
        let sidecar = host.enter(|| Sidecar::start(Path::new(env!("CARGO_BIN_EXE_segue")), &config))?;
        let mut pod = Self { name, host, manifest, folder, sidecar, store: None };
        pod.start_store(release)?;
        Ok(pod)
    }

    /// Returns a command for a script of the pod, with the environment that the manifest gives it.
    fn script(&self, name: &str, store: &Store) -> Result<Command> {
        ensure!(self.manifest.file(name).is_ok());
        let mut command = Command::new("sh");
        let path: PathBuf = store.folder.join("bin");
        let path = format!("{}:{}", path.display(), std::env::var("PATH").unwrap_or_default());
        command.arg("-eu").arg(self.folder.path().join(name)).env("PATH", path);
        command.env("POD", &self.name).env("PASSWORD", PASSWORD).stdin(Stdio::null());
        Ok(command)
    }

    fn start_store(&mut self, release: &str) -> Result<()> {
        let (store, data) = (Store::want(release)?, tempfile::tempdir()?);
        let mut command = self.script("start", &store)?;
        command.current_dir(data.path()).stdout(File::create(data.path().join("log"))?);
        let process = self.host.enter(|| ChildProcess::spawn(&mut command))?;
        self.store = Some((process, store, data));
        let ready =
            || Ok(self.role().is_ok_and(|role| role == "master" || role == "connected").then_some(()));
        wait_for(SYNC_TIME_MAX, ready)?.with_context(|| {
            format!(
                "{} is not ready with {release}: {:?}\n{}",
                self.name,
                self.role(),
                self.sidecar.log_text()
            )
        })
    }

    /// Replaces the store as Kubernetes does when its image changes.
    fn replace_store(&mut self, release: &str) -> Result<()> {
        let (mut process, store, _data) = self.store.take().context("no store runs")?;
        let mut stop = self.script("stop", &store)?;
        self.host.enter(|| run(&mut stop))?;
        process.terminate()?;
        self.start_store(release)
    }

    /// Returns `master`, or the state of a replica's link.
    fn role(&self) -> Result<String> {
        let role: Vec<redis::Value> = redis::cmd("ROLE").query(&mut self.connect(6379)?)?;
        let word = |place: usize| {
            role.get(place).and_then(|word| redis::from_redis_value::<String>(word.clone()).ok())
        };
        let name = word(0).context("no role")?;
        if name == "master" { Ok(name) } else { word(3).context("no state") }
    }

    fn connect(&self, port: u16) -> Result<redis::Connection> {
        let address = format!("redis://:{PASSWORD}@{}:{port}/", self.host.ipv4());
        self.host.enter(|| {
            let client = redis::Client::open(address)?;
            Ok(client.get_connection_with_timeout(Duration::from_secs(2))?)
        })
    }
}

#[test]
#[ignore = "too long for every change: replaces three pods twice; needs pip"]
fn the_pods_of_the_manifest_change_their_release_and_return() -> Result<()> {
    let (network, manifest) = (network(PODS)?, Manifest::check()?);
    let mut pods = Vec::new();
    for number in 0..usize::from(PODS) {
        pods.push(Pod::start(number, &network.hosts, &manifest, "redis-7.0")?);
    }
    let mut written = 0_u32;
    let mut write = |pods: &[Pod<'_>]| -> Result<()> {
        for pod in pods {
            // A client of the service reaches the master through any pod.
            let writes = || {
                let write = |mut master: redis::Connection| {
                    redis::cmd("RPUSH").arg("writes").arg(written).query::<u32>(&mut master)
                };
                Ok(pod.connect(7400).ok().and_then(|master| write(master).ok()))
            };
            let length = wait_for(SYNC_TIME_MAX, writes)?.context("no write succeeds")?;
            written += 1;
            ensure!(length == written, "{length} of {written} writes are there");
        }
        Ok(())
    };
    write(&pods)?;
    for release in ["redis-8.0", "redis-7.0"] {
        // Kubernetes begins with the last one.
        for number in (0..pods.len()).rev() {
            pods[number].replace_store(release)?;
            write(&pods)?;
        }
        let masters = pods.iter().filter(|pod| pod.role().is_ok_and(|role| role == "master")).count();
        ensure!(masters == 1, "{release}: {masters} masters");
    }
    Ok(())
}
