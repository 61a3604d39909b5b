//! Detects problems that would prevent a workload's next pod from starting.

use serde_json::{Value, json};

use super::{Kubectl, Problem, ProblemKind, name_of};
use crate::inject::{Summary, items};

/// The quota resources that a sidecar counts against, each with its path within a container's `resources`.
const COUNTED: [(&str, [&str; 2]); 6] = [
    ("limits.cpu", ["limits", "cpu"]),
    ("limits.memory", ["limits", "memory"]),
    ("requests.cpu", ["requests", "cpu"]),
    ("requests.memory", ["requests", "memory"]),
    ("cpu", ["requests", "cpu"]),
    ("memory", ["requests", "memory"]),
];
/// Tolerance for floating-point error when comparing quantities. It is well below the smallest unit, `1m`.
const TOLERANCE: f64 = 1e-6;

/// Returns the pod that a StatefulSet or a Deployment would create next.
pub(super) fn next_pod(workload: &Value) -> Value {
    pod_of(workload, &workload["spec"]["template"])
}

/// Returns the pod that a workload would create from a template. A claim template replaces the volume of the same name.
pub(super) fn pod_of(workload: &Value, template: &Value) -> Value {
    let claims = items(&workload["spec"]["volumeClaimTemplates"]).iter().map(name_of);
    let mut volumes = items(&template["spec"]["volumes"]).to_vec();
    volumes.retain(|volume| claims.clone().all(|name| volume["name"] != name));
    let claims = claims.map(|name| json!({ "name": name, "persistentVolumeClaim": { "claimName": name } }));
    volumes.extend(claims);
    let mut spec = template["spec"].as_object().cloned().unwrap_or_default();
    spec.insert("volumes".to_owned(), volumes.into());
    let own = &template["metadata"];
    let metadata =
        json!({ "generateName": "segue-check-", "labels": own["labels"], "annotations": own["annotations"] });
    json!({ "apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec })
}

/// The result of submitting a pod to the API server as a dry run.
pub(super) enum Admission {
    /// The pod was admitted. Holds the pod after defaulting and policy mutations.
    Admitted(Value),
    Rejected {
        error: String,
        remedy: &'static str,
    },
    /// The dry run was inconclusive. Either the user isn't allowed to create pods, or the pod exceeded a quota whose usage still
    /// includes the pod being replaced.
    Unknown,
}

pub(super) fn dry_run(kubectl: &Kubectl, pod: &Value) -> Admission {
    let error = match kubectl.json(&["create", "--dry-run=server", "--filename=-"], &pod.to_string()) {
        Ok(admitted) => {
            let mut pod = pod.clone();
            pod["spec"] = admitted["spec"].clone();
            return Admission::Admitted(pod);
        }
        Err(error) => error.to_string(),
    };
    // kubectl has one exit code for all refusals.
    if error.contains("exceeded quota") || error.contains("cannot create resource") {
        return Admission::Unknown;
    }
    let remedy = if error.contains("NET_ADMIN") {
        "annotate its pod template with segue/mode=front"
    } else {
        "correct its pod template; the annotations segue/cpu and segue/memory set the sidecar's resources"
    };
    Admission::Rejected { error, remedy }
}

/// Reports a Deployment whose next pod would start while the previous one still uses the same files.
pub(super) fn check_strategy(workload: &Value, pod: &Summary) -> Option<Problem> {
    let strategy = &workload["spec"]["strategy"];
    let surge = &strategy["rollingUpdate"]["maxSurge"];
    let overlaps = strategy["type"] != "Recreate" && *surge != 0 && *surge != "0%";
    (workload["kind"] == "Deployment" && overlaps && pod.has_claim).then(|| {
        let text = "its next pod would wait for the claim that the running one uses".to_owned();
        Problem::new(ProblemKind::SharedClaim, label(workload), text, "set its strategy to Recreate")
    })
}

/// Returns a problem for each resource whose quota would be exceeded once the given `sidecars` are added to the namespace.
pub(super) fn check_quota(quota: &Value, sidecars: &[&Value]) -> Vec<Problem> {
    // Which pods a scope covers is the API server's business.
    if !quota["spec"]["scopes"].is_null() || !quota["spec"]["scopeSelector"].is_null() {
        return Vec::new();
    }
    let check = |(name, [kind, resource]): (&str, [&str; 2])| {
        let hard = quota["status"]["hard"][name].as_str()?;
        let used = quota["status"]["used"][name].as_str()?;
        let own: Vec<_> = sidecars.iter().filter_map(|sidecar| sidecar[kind][resource].as_str()).collect();
        let needed: f64 = own.iter().filter_map(|text| quantity(text)).sum();
        let is_exceeded = !own.is_empty() && quantity(used)? + needed > quantity(hard)? + TOLERANCE;
        is_exceeded.then(|| {
            let text = format!(
                "{used} of {hard} of {name} are in use, and the sidecars need {} more",
                own.join(" + ")
            );
            let remedy =
                format!("raise the quota, or give the sidecars less with the annotation segue/{resource}");
            Problem::new(ProblemKind::Quota, label(quota), text, &remedy)
        })
    };
    COUNTED.into_iter().filter_map(check).collect()
}

/// Returns an object's `kind/name`, as used by `kubectl`.
pub(crate) fn label(object: &Value) -> String {
    format!("{}/{}", object["kind"].as_str().unwrap_or_default().to_lowercase(), name_of(object))
}

/// Parses a Kubernetes quantity such as `250m`, `1.5Gi` or `1e3`.
pub(crate) fn quantity(text: &str) -> Option<f64> {
    for (exponent, prefix) in (1..).zip(["K", "M", "G", "T", "P", "E"]) {
        if let Some(number) = text.strip_suffix('i').and_then(|rest| rest.strip_suffix(prefix)) {
            return Some(number.parse::<f64>().ok()? * 1024f64.powi(exponent));
        }
    }
    for (exponent, suffix) in [(-1, "m"), (1, "k"), (2, "M"), (3, "G"), (4, "T"), (5, "P"), (6, "E")] {
        if let Some(number) = text.strip_suffix(suffix) {
            return Some(number.parse::<f64>().ok()? * 1000f64.powi(exponent));
        }
    }
    text.parse().ok()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn a_quota_may_be_used_up_exactly() {
        let sidecar = json!({ "limits": { "cpu": "100m", "memory": "128Mi" } });
        let problems = |memory: &str| {
            let status = json!({
                "hard": { "limits.memory": memory, "limits.cpu": "300m", "requests.cpu": "0" },
                "used": { "limits.memory": "768Mi", "limits.cpu": "100m", "requests.cpu": "0" },
            });
            check_quota(&json!({ "status": status }), &[&sidecar, &sidecar])
        };
        assert!(problems("1Gi").is_empty());
        assert_eq!(problems("1023Mi").len(), 1);
    }

    #[test]
    fn only_overlapping_pods_on_one_claim_are_a_problem() {
        let is_problem = |kind: &str, strategy: Value, volume: &str| {
            let server = json!({ "image": "redis", "volumeMounts": [{ "name": "v", "mountPath": "/data" }] });
            let spec = json!({ "containers": [server], "volumes": [{ "name": "v", volume: {} }] });
            let workload =
                json!({ "kind": kind, "spec": { "strategy": strategy, "template": { "spec": spec } } });
            check_strategy(&workload, &Summary::of(&next_pod(&workload)).unwrap()).is_some()
        };
        let (rolling, claim) = (json!({ "type": "RollingUpdate" }), "persistentVolumeClaim");
        assert!(is_problem("Deployment", rolling.clone(), claim));
        assert!(!is_problem("Deployment", rolling, "emptyDir"));
        assert!(!is_problem("Deployment", json!({ "type": "Recreate" }), claim));
        assert!(!is_problem("Deployment", json!({ "rollingUpdate": { "maxSurge": 0 } }), claim));
        assert!(!is_problem("StatefulSet", Value::Null, claim));
    }

    #[test]
    fn a_claim_template_replaces_the_volume_of_its_name() {
        let template = json!({ "spec": { "volumes": [{ "name": "data", "emptyDir": {} }] } });
        let workload = json!({ "spec": { "template": template, "volumeClaimTemplates": [{ "metadata": { "name": "data" } }] } });
        assert_eq!(
            next_pod(&workload)["spec"]["volumes"],
            json!([{ "name": "data", "persistentVolumeClaim": { "claimName": "data" } }])
        );
    }

    proptest! {
        #[test]
        fn a_quantity_has_one_value_in_every_notation(number in 0..100_000u32) {
            let value = f64::from(number);
            prop_assert_eq!(quantity(&format!("{number}Mi")), Some(value * 1_048_576.0));
            prop_assert_eq!(quantity(&format!("{number}k")), quantity(&format!("{number}e3")));
            let thousandths = quantity(&format!("{number}000m")).unwrap();
            prop_assert!((thousandths - value).abs() < TOLERANCE);
        }
    }
}
