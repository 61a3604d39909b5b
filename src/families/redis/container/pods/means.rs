//! Checks that the next pods will really have Segue: that its image can be pulled, and that a rollback won't remove it.

use serde_json::Value;

use super::{
    Kubectl, Problem, ProblemKind,
    admission::{self, Admission},
};
use crate::inject::{INIT, Summary, items};

/// Reports an image unless a pod of the namespace has pulled it, or a node has it.
pub(super) fn check_image(kubectl: &Kubectl, image: &str, pods: &[Value]) -> Option<Problem> {
    if pods.iter().any(|pod| has_pulled(pod, image)) {
        return None;
    }
    if kubectl.list("nodes").unwrap_or_default().iter().any(|node| holds(node, image)) {
        return None;
    }
    let text =
        "no pod here has pulled Segue's image yet, and a server's next pod stays down if it can't".to_owned();
    let remedy = format!(
        "try it in this namespace with kubectl run segue-pull --restart=Never --image={image} -- --version, and check again once \
         that pod has completed; or skip this with --assume-pullable"
    );
    Some(Problem::new(ProblemKind::Unpulled, format!("image/{image}"), text, &remedy))
}

fn has_pulled(pod: &Value, image: &str) -> bool {
    [("initContainers", "initContainerStatuses"), ("containers", "containerStatuses")].into_iter().any(
        |(specs, statuses)| {
            let users: Vec<_> =
                items(&pod["spec"][specs]).iter().filter(|spec| spec["image"] == image).collect();
            let mut pulled = items(&pod["status"][statuses])
                .iter()
                .filter(|status| status["imageID"].as_str().is_some_and(|id| !id.is_empty()));
            pulled.any(|status| users.iter().any(|spec| spec["name"] == status["name"]))
        },
    )
}

/// A node lists an image without a registry under the default one.
fn holds(node: &Value, image: &str) -> bool {
    let names = items(&node["status"]["images"]).iter().flat_map(|held| items(&held["names"]));
    let mut prefixes = names.filter_map(|name| name.as_str()?.strip_suffix(image));
    prefixes.any(|prefix| prefix.is_empty() || prefix.ends_with("/library/"))
}

/// Reports a filtered template whose images `kubectl set image` has changed in a way that harms the next pod.
pub(super) fn check_template(workload: &Value, pod: &Summary, pods: &[Value]) -> Option<Problem> {
    let image = &pod.image;
    let text = if pod.segue_image.as_ref() == Some(image)
        && !pods.iter().any(|pod| has_got_segue_from(pod, image))
    {
        format!(
            "its container {INIT} has the server's image {image} instead of Segue's, as after kubectl set image '*=…', so its next pod can't start"
        )
    } else {
        let outdated = pod.prepare_image.as_ref().filter(|own| *own != image)?;
        format!("its server has the image {image}, but its files would be prepared for {outdated}")
    };
    let remedy = "pass its manifest through segue inject again, and always change the image that way";
    Some(Problem::new(ProblemKind::NoSegue, admission::label(workload), text, remedy))
}

/// A custom image may have both Segue and the server.
fn has_got_segue_from(pod: &Value, image: &str) -> bool {
    let init = |list| items(list).iter().find(|container| container["name"] == INIT);
    init(&pod["spec"]["initContainers"]).is_some_and(|spec| spec["image"] == image)
        && init(&pod["status"]["initContainerStatuses"])
            .is_some_and(|status| status["state"]["terminated"]["exitCode"] == 0)
}

/// Reports a workload whose template has Segue, if the revision that a rollback would restore gets none.
pub(super) fn check_revision(kubectl: &Kubectl, workload: &Value, current: &Summary) -> Option<Problem> {
    let object = admission::label(workload);
    let revisions = match kubectl.list(if workload["kind"] == "Deployment" {
        "replicasets"
    } else {
        "controllerrevisions"
    }) {
        Ok(revisions) => revisions,
        Err(error) => {
            let text = format!("its earlier revisions can't be read, and may lack Segue: {error}");
            return Some(Problem::new(
                ProblemKind::Unchecked,
                object,
                text,
                "run this with the rights of kubectl rollout history",
            ));
        }
    };
    let (pod, earlier) = with_previous_image(workload, current, &revisions)?;
    let gets_segue = || matches!(admission::dry_run(kubectl, &pod), Admission::Admitted(next) if Summary::of(&next).is_some_and(|next| next.has_segue));
    if earlier.has_segue || gets_segue() {
        return None;
    }
    let text = format!(
        "its revision with {} has no Segue, so after helm rollback or kubectl rollout undo, nothing would convert its files",
        earlier.image
    );
    let remedy = "go back with an upgrade to the old image that passes through segue inject, or enable the admission policy first";
    Some(Problem::new(ProblemKind::NoSegue, object, text, remedy))
}

/// Returns the pod of the workload's latest revision whose server has another image.
fn with_previous_image(workload: &Value, current: &Summary, revisions: &[Value]) -> Option<(Value, Summary)> {
    let is_own = |revision: &&Value| {
        items(&revision["metadata"]["ownerReferences"])
            .iter()
            .any(|owner| owner["uid"] == workload["metadata"]["uid"])
    };
    let mut own: Vec<_> = revisions.iter().filter(is_own).collect();
    own.sort_by_key(|revision| {
        let annotated = || {
            revision["metadata"]["annotations"]["deployment.kubernetes.io/revision"].as_str()?.parse().ok()
        };
        revision["revision"].as_u64().or_else(annotated)
    });
    own.into_iter().rev().find_map(|revision| {
        let pod = admission::pod_of(workload, &revision.get("data").unwrap_or(revision)["spec"]["template"]);
        let summary = Summary::of(&pod).filter(|summary| summary.image != current.image)?;
        Some((pod, summary))
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_a_container_that_has_got_its_image_is_evidence() {
        let pod = |id: &str| {
            json!({
                "spec": { "initContainers": [{ "name": "a", "image": "segue:1" }] },
                "status": { "initContainerStatuses": [{ "name": "a", "imageID": id }] },
            })
        };
        assert!(has_pulled(&pod("sha256:1"), "segue:1"));
        assert!(!has_pulled(&pod(""), "segue:1") && !has_pulled(&pod("sha256:1"), "segue:2"));
        let node = json!({ "status": { "images": [{ "names": ["registry.example.org/segue:1"] }] } });
        assert!(holds(&node, "registry.example.org/segue:1") && !holds(&node, "segue:1"));
    }

    #[test]
    fn an_image_that_was_changed_past_the_filter_is_a_problem() {
        let server = json!({ "image": "redis:8.0", "volumeMounts": [{ "name": "v", "mountPath": "/data" }] });
        let mut pod =
            crate::inject::with_segue(json!({ "kind": "Pod", "spec": { "containers": [server] } }), false);
        let check = |pod: &Value| check_template(pod, &Summary::of(pod).unwrap(), &[]);
        assert!(check(&pod).is_none());
        pod["spec"]["containers"][0]["image"] = "redis:7.0".into();
        assert!(check(&pod).is_none(), "its entrypoint has a stand-in");
        pod["spec"]["containers"][0]["image"] = "bitnami/redis:7.0".into();
        assert!(check(&pod).unwrap().text.ends_with("prepared for redis:8.0"));
    }

    #[test]
    fn a_server_with_a_command_may_get_another_image_but_segue_may_not() {
        let mounts = json!([{ "name": "v", "mountPath": "/data" }]);
        let server = json!({ "image": "redis:8.0", "command": ["redis-server"], "volumeMounts": mounts });
        let mut pod =
            crate::inject::with_segue(json!({ "kind": "Pod", "spec": { "containers": [server] } }), false);
        let check = |pod: &Value| check_template(pod, &Summary::of(pod).unwrap(), std::slice::from_ref(pod));
        pod["spec"]["containers"][0]["image"] = "redis:7.0".into();
        assert!(check(&pod).is_none());
        pod["spec"]["initContainers"][0]["image"] = "redis:7.0".into();
        assert!(check(&pod).unwrap().text.contains("instead of Segue's"));
        pod["status"] = json!({ "initContainerStatuses": [{ "name": INIT, "state": { "terminated": { "exitCode": 0 } } }] });
        assert!(check(&pod).is_none(), "that image has Segue too");
    }

    #[test]
    fn a_rollback_restores_the_latest_own_revision_with_another_image() {
        let spec = |image: &str| json!({ "template": { "spec": { "containers": [{ "image": image }] } } });
        let workload = json!({ "metadata": { "uid": "own" }, "spec": spec("redis:8.0") });
        let revisions = [(10, "own", "redis:7.0"), (9, "own", "redis:6.2"), (11, "own", "redis:8.0"), (12, "other", "redis:7.4")].map(
            |(number, uid, image)| json!({ "revision": number, "metadata": { "ownerReferences": [{ "uid": uid }] }, "data": { "spec": spec(image) } }),
        );
        let current = Summary::of(&admission::next_pod(&workload)).unwrap();
        assert_eq!(with_previous_image(&workload, &current, &revisions).unwrap().1.image, "redis:7.0");
    }
}
