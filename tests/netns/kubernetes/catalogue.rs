//! Tests realistic pod specs with and without Segue, and what `segue pods` reports about them.

use super::{set::PASSWORD, *};

const READY_TIME_MAX: Duration = Duration::from_secs(240);

/// Each pod's name and containers. Segue must be injected into those named `server-…`.
const PODS: [(&str, &str); 10] = [
    ("asleep", "{command: [sleep, '9999'], ports: [{containerPort: 6379}]}"),
    ("worker", "{command: [sleep, '9999']}"),
    ("server-no-ports", "{command: [redis-server]}"),
    ("server-other-port", "{command: [redis-server, --port, '6380'], ports: [{containerPort: 6380}]}"),
    ("server-undeclared-port", "{command: [redis-server, --port, '7000']}"),
    (
        "server-hidden-password",
        "{command: [sh, -c, 'exec redis-server --requirepass $P'], env: [{name: P, value: a}]}",
    ),
    ("server-unused-password", "{command: [redis-server], env: [{name: REDIS_PASSWORD, value: a}]}"),
    ("server-no-info", "{command: [redis-server, --rename-command, INFO, '', --rename-command, CONFIG, '']}"),
    ("server-guaranteed", "{command: [redis-server], resources: {limits: {cpu: 100m, memory: 256Mi}}}"),
    ("server-burstable", "{command: [redis-server], resources: {limits: {memory: 30Mi}}}"),
];

fn container(fields: &str) -> String {
    format!("{{name: redis, image: 'redis:7.0', {}", &fields[1..])
}

#[test]
fn the_label_makes_no_pod_worse() -> Result<()> {
    let cluster = cluster()?;
    cluster.kubectl("create namespace plain")?;
    let pod = |(name, fields): (&str, &str)| {
        let spec = format!("{{automountServiceAccountToken: false, containers: [{}]}}", container(fields));
        format!("---\n{{apiVersion: v1, kind: Pod, metadata: {{name: {name}}}, spec: {spec}}}\n")
    };
    let mut classes = Vec::new();
    for namespace in ["plain", "default"] {
        wait_for(READY_TIME_MAX, || {
            Ok(cluster.kubectl(&format!("-n {namespace} get serviceaccount default")).ok())
        })?;
        cluster.kubectl_with(&format!("-n {namespace} apply -f -"), &PODS.map(pod).concat())?;
        let seconds = READY_TIME_MAX.as_secs();
        cluster
            .kubectl(&format!("-n {namespace} wait --for=condition=Ready pods --all --timeout={seconds}s"))?;
        classes.push(cluster.kubectl(&format!("-n {namespace} get pods -o jsonpath={{..status.qosClass}}"))?);
    }
    assert_eq!(classes[0], classes[1]);
    for (name, _) in PODS.iter().filter(|(name, _)| name.starts_with("server-")) {
        cluster.kubectl(&format!("exec {name} -c segue -- /segue/segue status"))?;
    }
    let listed = ["server-undeclared-port master", "server-no-info can't be queried"];
    expect_survey(&cluster, "-n default", 1, &listed)?;
    expect_survey(&cluster, "-n default --allow-unchecked", 0, &listed)
}

/// Runs `segue pods`, and checks its exit code and parts of its output.
fn expect_survey(cluster: &Kubernetes, arguments: &str, code: i32, parts: &[&str]) -> Result<()> {
    let output = cluster
        .run_client(Command::new(env!("CARGO_BIN_EXE_segue")).arg("pods").args(arguments.split(' ')))?;
    let text = String::from_utf8([output.stderr, output.stdout].concat())?;
    println!("$ segue pods {arguments}\n{text}");
    let words = text.split_whitespace().collect::<Vec<_>>().join(" ");
    ensure!(
        output.status.code() == Some(code) && parts.iter().all(|part| words.contains(part)),
        "expected {code}, {parts:?}"
    );
    Ok(())
}

#[test]
fn a_survey_lists_the_keys_that_cannot_go_back() -> Result<()> {
    let cluster = cluster()?;
    let mut set = Set::install(&cluster, "data", Shape::Sentinel, "redis:8.0", true)?;
    set.await_that("both replicas have the data", |set| Ok(set.count_synced()? == 2))?;
    let survey = |code, parts: &[&str]| expect_survey(&cluster, "-n data --to redis-7.0", code, parts);
    survey(0, &["redis-0 master redis-8.0", "in sync yes", "redis-7.0 can hold the data"])?;

    let mut run =
        |command: redis::Cmd| cluster.enter(|| set.client.query::<redis::Value>(&command).map(drop));
    run(command!("HSETEX", "session", "EX", 86_400, "FIELDS", 1, "field", 1))?;
    survey(1, &["1 key has content", "HPERSIST", "\"session\""])?;
    run(command!("HPERSIST", "session", "FIELDS", 1, "field"))?;
    survey(1, &["can't hold some of its append-only file", "BGREWRITEAOF"])
}

#[test]
fn in_front_mode_a_rollback_without_translation_is_predicted_and_harmless() -> Result<()> {
    let cluster = cluster()?;
    let set = Set::install(&cluster, "front", Shape::Restricted, "redis:8.0", false)?;
    set.await_that("both replicas have the data", |set| Ok(set.count_synced()? == 2))?;
    set.add_segue()?;
    expect_survey(&cluster, "-n front --to redis-7.0", 1, &["pod/redis-0: no sidecar is in front"])?;

    set.set_image("redis:7.0")?;
    set.await_that("the first replica waits with its files unchanged", |set| {
        let log = set.kubectl("logs redis-2 -c segue-prepare")?;
        Ok(log.contains("nothing translates") && !log.contains("originals"))
    })?;

    set.kubectl("set env statefulset/redis SEGUE_MASTER_CHECK=off")?;
    set.kubectl("delete pod redis-2")?;
    set.await_that("the replica has failed to sync, keeps its key and can't be promoted", |set| {
        let has_failed = set.kubectl("logs redis-2 -c redis")?.contains("Can't handle RDB format");
        let info = set.kubectl(&format!("exec redis-2 -c redis -- redis-cli -a {PASSWORD} info"))?;
        Ok(has_failed && info.contains("slave_priority:0") && info.contains("db0:keys=1,"))
    })
}

#[test]
fn a_survey_finds_what_would_stop_the_next_pod() -> Result<()> {
    let cluster = cluster()?;
    cluster.kubectl("create namespace shop")?;
    let server = container(
        "{command: [redis-server], resources: {limits: {memory: 256Mi}}, volumeMounts: [{name: data, mountPath: /data}]}",
    );
    let deployment = |volume: &str| {
        let template = format!(
            "{{metadata: {{labels: {{app: a}}}}, spec: {{containers: [{server}], volumes: [{{name: data, {volume}}}]}}}}"
        );
        let spec = format!("{{selector: {{matchLabels: {{app: a}}}}, template: {template}}}");
        format!("---\n{{apiVersion: apps/v1, kind: Deployment, metadata: {{name: cache}}, spec: {spec}}}")
    };
    cluster.kubectl_with("-n shop apply -f -", &deployment("emptyDir: {}"))?;
    cluster.kubectl("-n shop rollout status deployment/cache --timeout=240s")?;
    expect_survey(&cluster, "-n shop", 0, &["lacks the label segue=enabled", "ready:"])?;
    expect_survey(&cluster, "-n shop --to redis-6.2", 1, &["would not get Segue", "was not checked"])?;

    let range = "{apiVersion: v1, kind: LimitRange, metadata: {name: least}, spec: {limits: [{type: Container, min: {memory: 64Mi}}]}}";
    cluster.kubectl_with("-n shop apply -f -", &format!("---\n{range}"))?;
    expect_survey(&cluster, "-n shop", 1, &["with Segue, its next pod would be rejected", "segue/memory"])?;
    cluster.kubectl("-n shop delete limitrange least")?;

    cluster.kubectl("label namespace shop pod-security.kubernetes.io/enforce=baseline")?;
    expect_survey(&cluster, "-n shop", 0, &["segue inject --mode front"])?;
    cluster.kubectl("label namespace shop pod-security.kubernetes.io/enforce-")?;

    cluster.kubectl("label namespace shop segue=enabled")?;
    cluster.kubectl("-n shop create quota exact --hard=limits.memory=256Mi")?;
    wait_for(READY_TIME_MAX, || {
        Ok(cluster.kubectl("-n shop get quota exact")?.contains("256Mi/256Mi").then_some(()))
    })?;
    expect_survey(
        &cluster,
        "-n shop",
        1,
        &["master redis-7.0", "before Segue was enabled", "resourcequota/exact", "need 128Mi more"],
    )?;

    cluster.kubectl("-n shop delete quota exact")?;
    cluster.kubectl("-n shop label namespace shop pod-security.kubernetes.io/enforce=restricted")?;
    cluster.kubectl_with("-n shop replace -f -", &deployment("persistentVolumeClaim: {claimName: data}"))?;
    expect_survey(&cluster, "-n shop", 1, &["violates PodSecurity", "set its strategy to Recreate"])
}
