//! Lets a Deployment's pod know when the pod that it replaces can no longer be using their volume.
//!
//! A server that only saves snapshots leaves no sign on the volume, so the evidence has to come from the Deployment.

use serde_json::{Value, json};

/// The number of seconds after a pod's start by which its predecessor has stopped. It is absent if that may keep running.
pub const ANNOTATION: &str = "segue/volume-free-after";
const GRACE_DEFAULT_S: u64 = 30;

/// Annotates the pod template of a Deployment whose strategy stops the old pod first.
pub(super) fn annotate(deployment: &mut Value) {
    let spec = &deployment["spec"];
    let surge = &spec["strategy"]["rollingUpdate"]["maxSurge"];
    let seconds = if spec["strategy"]["type"] == "Recreate" {
        0
    } else if *surge == 0 || *surge == "0%" {
        spec["template"]["spec"]["terminationGracePeriodSeconds"].as_u64().unwrap_or(GRACE_DEFAULT_S)
    } else {
        return;
    };
    let Some(Value::Object(metadata)) = deployment.pointer_mut("/spec/template/metadata") else { return };
    let mut annotations = metadata.get("annotations").and_then(Value::as_object).cloned().unwrap_or_default();
    annotations.entry(ANNOTATION).or_insert(seconds.to_string().into());
    metadata.insert("annotations".to_owned(), annotations.into());
}

/// Returns the spec of the admission policy that does the same for pods, with each Deployment of their namespace as its parameter.
/// It can also see that a Deployment has no old pod left, as in a rescue.
pub(super) fn policy(constraints: &Value, is_wanted: &Value) -> Value {
    let is_owner = "object.metadata.?generateName.orValue('') == \
                    params.metadata.name + '-' + object.metadata.?labels[?'pod-template-hash'].orValue('') + '-'";
    let recreates = "params.spec.strategy.type == 'Recreate'";
    let has_no_surge = "string(params.spec.strategy.?rollingUpdate.maxSurge.orValue(1)) in ['0', '0%']";
    let count = |field: &str| format!("params.?status.?{field}.orValue(0)");
    let has_no_old_pod =
        format!("{} == 0 && {} == {}", count("readyReplicas"), count("updatedReplicas"), count("replicas"));
    let seconds = format!(
        "{recreates} ? '0' : string(object.spec.?terminationGracePeriodSeconds.orValue({GRACE_DEFAULT_S}))"
    );
    let patch = format!(
        "(has(object.metadata.annotations) ? [] : [JSONPatch{{op: 'add', path: '/metadata/annotations', value: {{}}}}]) + \
         [JSONPatch{{op: 'add', path: '/metadata/annotations/' + jsonpatch.escapeKey('{ANNOTATION}'), value: {seconds}}}]"
    );
    json!({
        "paramKind": { "apiVersion": "apps/v1", "kind": "Deployment" },
        "matchConstraints": constraints,
        "matchConditions": [
            is_wanted,
            { "name": "is-its-pod", "expression": is_owner },
            { "name": "lacks-the-annotation", "expression": format!("!object.metadata.?annotations[?'{ANNOTATION}'].hasValue()") },
            { "name": "stops-the-old-pod", "expression": format!("{recreates} || {has_no_surge} || {has_no_old_pod}") },
        ],
        // Without the annotation, the pod waits.
        "failurePolicy": "Ignore",
        "reinvocationPolicy": "Never",
        "mutations": [{ "patchType": "JSONPatch", "jsonPatch": { "expression": patch } }],
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_strategy_without_overlap_frees_the_volume() {
        let annotation = |strategy: Value| {
            let mut deployment = json!({ "spec": { "strategy": strategy, "template": { "metadata": {} } } });
            annotate(&mut deployment);
            deployment["spec"]["template"]["metadata"]["annotations"][ANNOTATION].clone()
        };
        assert_eq!(annotation(json!({ "type": "Recreate" })), "0");
        assert_eq!(annotation(json!({ "rollingUpdate": { "maxSurge": 0 } })), "30");
        assert_eq!(annotation(Value::Null), Value::Null);
    }
}
