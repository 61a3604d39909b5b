//! The first use of Segue on a Deployment, whose running server leaves no sign of itself on its volume.

use super::*;

const TIME_MAX: Duration = Duration::from_secs(240);
const WORKLOAD: &str = "
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: NAME}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: NAME}
spec:
  strategy: {type: STRATEGY}
  selector: {matchLabels: {app: NAME}}
  template:
    metadata: {labels: {app: NAME}}
    spec:
      containers: [{name: redis, image: 'redis:8.0', command: [redis-server, --dir, /data], volumeMounts: [{name: data, mountPath: /data}]}]
      volumes: [{name: data, persistentVolumeClaim: {claimName: NAME}}]
";

#[test]
fn unsaved_keys_survive_with_either_strategy() -> Result<()> {
    let cluster = cluster()?;
    cluster.kubectl("create namespace shop")?;
    let await_output = |arguments: &str, text: &str| {
        let has_text = || {
            std::thread::sleep(Duration::from_secs(1));
            Ok(cluster.kubectl(&format!("-n shop {arguments}")).ok().filter(|output| output.contains(text)))
        };
        wait_for(TIME_MAX, has_text)?.with_context(|| format!("{arguments} never prints {text}"))
    };
    let await_reply = |name: &str, command: &str, reply: &str| {
        await_output(&format!("exec deployment/{name} -c redis -- redis-cli {command}"), reply)
    };
    for (name, strategy) in [("rolling", "RollingUpdate"), ("recreated", "Recreate")] {
        cluster.kubectl_with(
            "-n shop apply -f -",
            &WORKLOAD.replace("NAME", name).replace("STRATEGY", strategy),
        )?;
        cluster.kubectl(&format!("-n shop rollout status deployment/{name} --timeout=240s"))?;
        for command in ["SET key saved", "SAVE", "SET key newest"] {
            await_reply(name, command, "OK")?;
        }
    }
    cluster.kubectl("label namespace shop segue=enabled")?;
    await_output("run probe --image=redis:7.0 --port=6379 --dry-run=server -o json", "segue-init")?;
    cluster.kubectl("-n shop set image deployments --all redis=redis:7.0")?;

    let pod = await_output("get pods -l app=rolling --field-selector=status.phase=Pending -o name", "pod/")?;
    let log = await_output(&format!("logs {} -c segue-prepare", pod.trim()), "run: kubectl ")?;
    await_reply("rolling", "GET key", "newest")?;
    let (_, remedy) = log.lines().find_map(|line| line.split_once("run: kubectl ")).context("no remedy")?;
    cluster.kubectl(&remedy.replace('\'', ""))?;
    for name in ["rolling", "recreated"] {
        await_reply(name, "INFO server", "redis_version:7.0")?;
        await_reply(name, "GET key", "newest")?;
    }
    Ok(())
}
