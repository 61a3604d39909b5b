//! Tests rollouts on real Kubernetes under a constant write load. Each test starts its own cluster.

mod catalogue;
mod client;
mod first_use;
mod helm;
mod set;

use std::{
    io::Write,
    process::{Command, Stdio},
    thread,
    time::Duration,
};

use anyhow::{Context, Result, ensure};
use segue_lab::{
    child::wait_for,
    cluster::HANG_TIME,
    command,
    kubernetes::{IMAGE, Kubernetes},
    tier,
};
use serde_json::{Value, json};
use set::{EXAMPLE, PASSWORD, Set, Shape};

/// Runs `segue inject`, and returns the processed manifests.
fn inject(manifests: &str) -> Result<String> {
    let mut command = Command::new(env!("CARGO_BIN_EXE_segue"));
    command.args(["inject", "--image", IMAGE, "-"]);
    let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
    child.stdin.take().context("no input")?.write_all(manifests.as_bytes())?;
    Ok(String::from_utf8(child.wait_with_output()?.stdout)?)
}

/// Starts a cluster, and waits until the policy is in force for the namespace `default`.
fn cluster() -> Result<Kubernetes> {
    let cluster = Kubernetes::start()?;
    let policy =
        cluster.run_client(Command::new(env!("CARGO_BIN_EXE_segue")).args(["inject", "--image", IMAGE]))?;
    ensure!(policy.status.success(), "{}", String::from_utf8_lossy(&policy.stderr));
    cluster.kubectl_with("apply -f -", &String::from_utf8(policy.stdout)?)?;
    cluster.kubectl("label namespace default segue=enabled")?;
    let admit = || cluster.kubectl("run probe --image=redis:7.0 --port=6379 --dry-run=server -o json");
    let admitted =
        wait_for(Duration::from_secs(60), || Ok(admit().ok().filter(|pod| pod.contains("segue-init"))))?;
    admitted.with_context(|| format!("the policy has no effect: {:?}", admit()))?;
    Ok(cluster)
}

fn both(one: impl FnOnce() -> Result<()> + Send, other: impl FnOnce() -> Result<()>) -> Result<()> {
    thread::scope(|scope| {
        let (one, other) = (scope.spawn(one), other());
        one.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)).and(other)
    })
}

/// A change of the image, and the name of the namespace in which it is tested.
#[derive(Clone, Copy)]
struct Rollout {
    name: &'static str,
    from: &'static str,
    to: &'static str,
}

const TO_NEWER: Rollout = Rollout { name: "newer", from: "redis:7.0", to: "redis:8.0" };
const TO_VALKEY: Rollout = Rollout { name: "valkey", from: "redis:8.0", to: "valkey:8.1" };

fn there_and_back(shape: Shape, sample: Rollout) -> Result<()> {
    let cluster = cluster()?;
    let journey = |Rollout { name, from, to }| {
        let mut set = Set::install(&cluster, name, shape, from, true)?;
        let there = set.under_writes(|set| set.set_image(to).and_then(|()| set.await_rollout(to)))?;
        let back = set.under_writes(|set| {
            set.kubectl("rollout undo statefulset/redis").and_then(|_| set.await_rollout(from))
        })?;
        for (lost, pause) in [there, back] {
            ensure!(lost == 0, "{name}: {lost} writes were lost\n{}", set.describe());
            let has_limit = shape != Shape::FixedMaster;
            ensure!(!has_limit || pause < HANG_TIME, "{name}: no write for {pause:?}\n{}", set.describe());
        }
        Ok(())
    };
    tier::rows(&[sample], &[TO_NEWER, TO_VALKEY])?.into_iter().try_for_each(journey)
}

/// The shortest rollback test, for CI.
#[test]
fn a_rollback_keeps_every_write_and_only_the_sidecars_user_has_control() -> Result<()> {
    let cluster = cluster()?;
    let mut set = Set::install(&cluster, "rollback", Shape::Sentinel, "redis:8.0", true)?;
    let (lost, _) =
        set.under_writes(|set| set.set_image("redis:7.0").and_then(|()| set.await_rollout("redis:7.0")))?;
    ensure!(lost == 0, "{lost} writes were lost\n{}", set.describe());

    let segue = |words: &str| set.kubectl(&format!("exec redis-0 -c segue -- /segue/segue {words}"));
    segue("translate auto")?;
    // As for a container that lacks the sidecar's volume.
    let stranger = "--token-file /etc/hostname";
    segue(&format!("status {stranger}"))?;
    for words in ["translate auto", "tap --show-values"] {
        let refusal = segue(&format!("{words} {stranger}")).err().context("a stranger has control")?;
        ensure!(refusal.to_string().contains("needs the sidecar's Unix socket"), "{refusal}");
    }
    Ok(())
}

#[test]
fn with_sentinel_and_volumes() -> Result<()> {
    there_and_back(Shape::Sentinel, TO_VALKEY)
}

#[test]
fn with_sentinel_and_no_volumes() -> Result<()> {
    there_and_back(Shape::NoVolumes, TO_NEWER)
}

#[test]
fn with_a_fixed_master() -> Result<()> {
    there_and_back(Shape::FixedMaster, TO_VALKEY)
}

#[test]
fn with_tls() -> Result<()> {
    there_and_back(Shape::Tls, TO_NEWER)
}

#[test]
fn as_a_redis_cluster() -> Result<()> {
    there_and_back(Shape::Cluster, TO_NEWER)
}

#[test]
fn in_a_restricted_namespace() -> Result<()> {
    there_and_back(Shape::Restricted, TO_VALKEY)
}

#[test]
fn without_segue_a_rollback_loses_everything_or_is_stuck_until_segue_is_added() -> Result<()> {
    let cluster = cluster()?;
    let loses = || {
        let mut set = Set::install(&cluster, "loses", Shape::NoVolumes, "redis:8.0", false)?;
        set.set_image("redis:7.0").and_then(|()| set.await_rollout("redis:7.0"))?;
        let read = || {
            wait_for(Duration::from_secs(90), || {
                Ok(set.client.query::<bool>(&command!("EXISTS", "first")).ok())
            })
        };
        ensure!(cluster.enter(read)? == Some(false), "the data has survived, or there is no master");
        Ok(())
    };
    let is_stuck = || {
        let mut set = Set::install(&cluster, "stuck", Shape::Sentinel, "redis:8.0", false)?;
        set.await_that("both replicas have the data", |set| Ok(set.count_synced()? == 2))?;
        let (lost, _) = set.under_writes(|set| {
            set.set_image("redis:7.0")?;
            let has_failed = |set: &Set<'_>| {
                Ok(set.kubectl("logs redis-2 -c redis")?.contains("Can't handle RDB format version 12"))
            };
            set.await_that("the first pod fails", has_failed)?;
            set.add_segue()?;
            set.kubectl("delete pod redis-2")?;
            set.await_rollout("redis:7.0")
        })?;
        ensure!(lost == 0, "{}", set.describe());
        Ok(())
    };
    both(loses, is_stuck)
}

#[test]
fn killing_a_container_in_a_mixed_set_loses_nothing() -> Result<()> {
    let cluster = cluster()?;
    let kills = |name: &str, shape: Shape| {
        let mut set = Set::install(&cluster, name, shape, "redis:8.0", true)?;
        set.kubectl(
            r#"patch statefulset/redis -p {"spec":{"updateStrategy":{"rollingUpdate":{"partition":1}}}}"#,
        )?;
        set.set_image("redis:7.0")?;
        let is_mixed = |set: &Set<'_>| {
            Ok(set.pods()?[1]["spec"]["containers"][0]["image"] == "redis:7.0" && set.count_synced()? == 2)
        };
        set.await_that("two older replicas are in sync", is_mixed)?;
        let (lost, _) = set.under_writes(|set| {
            for (pod, container) in [(1, "segue"), (0, "segue"), (0, "redis")] {
                let status = |set: &Set<'_>| {
                    let status = set.pods()?[pod]["status"].take();
                    let mut all = ["initContainerStatuses", "containerStatuses"]
                        .into_iter()
                        .filter_map(|list| status[list].as_array())
                        .flatten();
                    all.find(|status| status["name"] == container).cloned().context("no such container")
                };
                cluster.kill(status(set)?["containerID"].as_str().context("no ID")?)?;
                set.await_that("it is back", |set| {
                    Ok(status(set).map(|status| status["restartCount"] == 1 && status["ready"] == true)?
                        && is_mixed(set)?)
                })?;
            }
            Ok(())
        })?;
        ensure!(lost == 0, "{}", set.describe());
        Ok(())
    };
    both(|| kills("intercept", Shape::Sentinel), || kills("front", Shape::Restricted))
}

/// The master never fails over, so its files are the only authoritative copy.
#[test]
fn killing_prepare_in_a_conversion_loses_nothing() -> Result<()> {
    const KEYS: u64 = 1_000_000;
    let cluster = cluster()?;
    let mut set = Set::install(&cluster, "killed", Shape::FixedMaster, "redis:8.0", true)?;
    for first in (0..KEYS).step_by(2000) {
        let fill = "for i = ARGV[1], ARGV[1] + 1999 do redis.call('sadd', 'set:' .. i, 'a', 'b') end";
        cluster.enter(|| set.client.query::<()>(&command!("EVAL", fill, 0, first)))?;
    }
    let kill_once =
        "until [ -d /data/.segue-staging ]; do sleep 0.02; done; killall -KILL segue; exec sleep 9999";
    let killer = json!({
        "name": "killer", "image": "redis:7.0", "restartPolicy": "Always", "command": ["sh", "-c", kill_once],
        "volumeMounts": [{ "name": "data", "mountPath": "/data" }],
    });
    let older = json!({ "name": "redis", "image": "redis:7.0" });
    let pod = json!({ "shareProcessNamespace": true, "initContainers": [killer], "containers": [older] });
    let patch = json!({ "spec": { "template": { "spec": pod } } }).to_string();
    let (lost, _) = set.under_writes(|set| {
        cluster.kubectl_with("-n killed patch statefulset/redis --patch-file /dev/stdin", &patch)?;
        set.await_rollout("redis:7.0")
    })?;
    let restarts = r#"jsonpath={.status.initContainerStatuses[?(@.name=="segue-prepare")].restartCount}"#;
    ensure!(set.kubectl(&format!("get pod redis-0 -o {restarts}"))? == "1", "not killed\n{}", set.describe());
    let keys: u64 = cluster.enter(|| set.client.query(&command!("DBSIZE")))?;
    let written = u64::try_from(set.client.written)?;
    ensure!(
        lost == 0 && keys > KEYS + written,
        "{lost} writes were lost, {keys} keys are left\n{}",
        set.describe()
    );
    Ok(())
}

#[test]
fn content_that_the_old_release_lacks_stops_the_rollout_at_the_first_pod() -> Result<()> {
    let cluster = cluster()?;
    let stops = |name: &str, shape: Shape| {
        let mut set = Set::install(&cluster, name, shape, "redis:8.0", true)?;
        let commands = [
            command!("HSET", "session", "field", 1),
            command!("HEXPIRE", "session", 86_400, "FIELDS", 1, "field"),
        ];
        cluster.enter(|| {
            commands.iter().try_for_each(|command| set.client.query::<redis::Value>(command).map(drop))
        })?;
        let (lost, _) = set.under_writes(|set| {
            set.set_image("redis:7.0")?;
            set.await_that("the reason is shown", |set| {
                Ok(set.kubectl("describe pod redis-2")?.contains("\"session\""))
            })
        })?;
        let images = set.kubectl("get pods -o jsonpath={..spec.containers[0].image}")?;
        ensure!(lost == 0 && images == "redis:8.0 redis:8.0 redis:7.0", "{}", set.describe());
        let ttl = set.kubectl(&format!(
            "exec redis-0 -c redis -- redis-cli -a {PASSWORD} httl session fields 1 field"
        ))?;
        ensure!(ttl.trim().parse::<i64>()? > 0);
        if shape == Shape::Sentinel {
            set.kubectl("annotate pod redis-2 segue/loss=degrade")?;
            let has_moved_on =
                |set: &Set<'_>| Ok(set.pods()?[1]["spec"]["containers"][0]["image"] == "redis:7.0");
            set.await_that("the loss is accepted, and the rollout continues", has_moved_on)?;
        }
        Ok(())
    };
    both(|| stops("files", Shape::Sentinel), || stops("link", Shape::NoVolumes))
}

#[test]
fn the_policy_and_the_filter_make_the_same_pod() -> Result<()> {
    let cluster = cluster()?;
    cluster.kubectl("create namespace plain")?;
    cluster.kubectl_with("-n plain apply --dry-run=server -f -", &inject(EXAMPLE)?)?;
    let server = "name: db, image: 'example.org/valkey:8', ports: [{containerPort: 6379}]";
    let pods = [
        format!("}}, spec: {{containers: [{{{server}}}]}}"),
        format!("}}, spec: {{hostNetwork: true, containers: [{{{server}}}]}}"),
        format!(", labels: {{redis_setup_type: cluster}}}}, spec: {{containers: [{{{server}, lifecycle: {{preStop: {{sleep: {{seconds: 3}}}}}}}}]}}"),
        format!("}}, spec: {{containers: [{{{server}, lifecycle: {{preStop: {{httpGet: {{port: 80}}}}}}}}]}}"),
        format!(
            ", annotations: {{segue/mode: front}}}}, spec: {{initContainers: [{{name: first, image: a}}], \
             volumes: [{{name: v, persistentVolumeClaim: {{claimName: c}}}}], containers: [{{name: proxy, image: haproxy, \
             ports: [{{containerPort: 6379}}]}}, {{{server}, args: [--port, '6379'], envFrom: [{{secretRef: {{name: s}}}}], \
             resources: {{limits: {{memory: 1Gi}}, requests: {{memory: 1Gi}}}}, volumeMounts: [{{name: v, mountPath: /srv}}], \
             lifecycle: {{postStart: {{exec: {{command: [a]}}}}, preStop: {{sleep: {{seconds: 3}}}}}}}}]}}"
        ),
        ", annotations: {segue/memory: 64Mi, segue/metrics-port: '9000'}}, spec: {containers: [{name: db, image: redis}]}".to_owned(),
        ", annotations: {segue/metrics-port: many}}, spec: {containers: [{name: app, image: redis, command: [sleep, '9']}, \
         {name: web, image: shop}, {name: db, image: 'valkey:8', ports: [{containerPort: 7000}], \
         resources: {limits: {cpu: 1, memory: 1Gi}}}]}".to_owned(),
        "}, spec: {volumes: [{name: v, emptyDir: {}}], containers: [{name: db, image: redis, command: [redis-server], \
         args: [--dir, /data], env: [{name: A, value: b}], volumeMounts: [{name: v, mountPath: /data}]}]}".to_owned(),
        "}, spec: {volumes: [{name: v, emptyDir: {}}], containers: [{name: db, image: 'redis:7', \
         volumeMounts: [{name: v, mountPath: /data}]}]}".to_owned(),
        "}, spec: {containers: [{name: db, image: redis, args: [s.conf, --sentinel]}]}".to_owned(),
        ", annotations: {segue/container: db, segue/port: '7000', segue/data-dir: /db}}, spec: {containers: [{name: db, image: own}]}".to_owned(),
    ];
    for pod in pods {
        let manifest = format!("---\n{{apiVersion: v1, kind: Pod, metadata: {{name: p{pod}}}\n");
        // The token's volume has a random name.
        let manifest = manifest.replace("spec: {", "spec: {automountServiceAccountToken: false, ");
        let admit = |namespace: &str, manifest: &str| {
            let pod = cluster
                .kubectl_with(&format!("-n {namespace} create --dry-run=server -o json -f -"), manifest)?;
            anyhow::Ok(serde_json::from_str::<Value>(&pod)?["spec"].take())
        };
        let (filtered, by_policy) = (inject(&manifest)?, admit("default", &manifest)?);
        assert_eq!(by_policy, admit("plain", &filtered)?, "{manifest}");
        assert_eq!(by_policy, admit("default", &filtered)?, "injected twice: {manifest}");
    }
    Ok(())
}
