//! Runs the guide's commands on a cluster without feature gates.

use std::{fs, path::Path, process::Command};

use anyhow::{Context, Result, ensure};
use segue_lab::kubernetes::{IMAGE, Kubernetes};

use super::set::{EXAMPLE, Set, Shape};

const SEGUE: &str = env!("CARGO_BIN_EXE_segue");
const NAMESPACE: &str = "default";
const GUIDE: &str = include_str!("../../../docs/kubernetes.md");

/// Returns the commands of the guide's numbered steps that install the plugin or run Helm.
fn steps() -> Vec<&'static str> {
    let indented = GUIDE.lines().filter_map(|line| line.strip_prefix("   "));
    indented.filter(|line| line.starts_with("helm ") || line.starts_with("segue inject ")).collect()
}

/// Writes the sample as a chart whose servers have a memory limit.
fn write_chart(dir: &Path) -> Result<()> {
    let fields = "image: redis:{{ .Values.image.tag }}\n          resources: {limits: {memory: 256Mi}}";
    fs::create_dir(dir.join("templates"))?;
    fs::write(dir.join("templates/redis.yaml"), EXAMPLE.replace("image: redis:7.0", fields))?;
    fs::write(dir.join("values.yaml"), "image: {tag: '7.0'}\n")?;
    Ok(fs::write(dir.join("Chart.yaml"), "apiVersion: v2\nname: sample\nversion: 0.1.0\n")?)
}

/// Runs a command line of the guide, with its placeholders filled in.
fn run(cluster: &Kubernetes, chart: &Path, line: &str) -> Result<()> {
    let mut words = line.split_whitespace().take_while(|word| *word != "#").map(|word| match word {
        "IMAGE" => IMAGE.as_ref(),
        "CHART" => chart.as_os_str(),
        "RELEASE" => "sample".as_ref(),
        "cache" => NAMESPACE.as_ref(),
        _ => word.as_ref(),
    });
    let name = words.next().context("an empty command")?;
    let program = if name == "segue" { SEGUE.as_ref() } else { name };
    let output = cluster.run_client(Command::new(program).args(words))?;
    ensure!(output.status.success(), "{line}: {}", String::from_utf8_lossy(&output.stderr));
    Ok(())
}

#[test]
fn the_guide_takes_a_release_up_and_back_without_feature_gates() -> Result<()> {
    let [install_plugin, add_segue, upgrade, roll_back] =
        steps().try_into().ok().context("the guide has other steps")?;
    let cluster = Kubernetes::start_without_policies()?;
    let chart = tempfile::tempdir()?;
    write_chart(chart.path())?;
    let run = |line: &str| run(&cluster, chart.path(), line);

    let refusal = run("segue inject --image IMAGE").err().context("a policy was printed")?;
    ensure!(refusal.to_string().contains("--install-helm-plugin"), "{refusal}");

    run("helm install RELEASE CHART --wait")?;
    let mut set = Set::existing(&cluster, NAMESPACE, Shape::Sentinel);
    set.under_writes(|set| set.await_that("both replicas are in sync", |set| Ok(set.count_synced()? == 2)))?;
    run(install_plugin)?;
    // Nothing is written meanwhile, because the pods that stop have no hand-over yet.
    run(add_segue)?;
    for (line, image) in [(upgrade, "redis:8.0"), (roll_back, "redis:7.0")] {
        let (lost, _) = set.under_writes(|set| run(line).and_then(|()| set.await_rollout(image)))?;
        ensure!(lost == 0, "{line}: {lost} writes were lost\n{}", set.describe());
    }

    let metrics = set.kubectl("exec redis-0 -c segue -- wget -qO- http://127.0.0.1:9464/metrics")?;
    let limit_for_128_mib = "segue_limit{limit=\"held_bytes_total_max\"} 44739240\n";
    ensure!(metrics.contains(limit_for_128_mib), "{metrics}");
    Ok(())
}

#[test]
fn without_a_cluster_the_policy_has_the_beta_version() -> Result<()> {
    let no_tools = tempfile::tempdir()?;
    let output = Command::new(SEGUE).arg("inject").env("PATH", no_tools.path()).output()?;
    ensure!(output.status.success() && output.stderr.is_empty(), "{output:?}");
    ensure!(String::from_utf8(output.stdout)?.contains("admissionregistration.k8s.io/v1beta1\n"));
    Ok(())
}
