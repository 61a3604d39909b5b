//! `segue inject`: adds Segue to pods that run a server.
//!
//! The change is defined once, as a JSON patch that is parameterized by [`Input`]s from the pod. [`policy`] renders the patch as
//! CEL for the API server, and [`filter`] applies it directly to manifests.

mod annotations;
mod discovery;
mod filter;
mod helm;
mod input;
mod policy;
pub(crate) mod predecessor;
mod recognize;
mod resources;
mod summary;

pub use discovery::PolicyApi;
pub(crate) use filter::with_segue;
pub use filter::{Filtered, filter};
pub use helm::install_helm_plugin;
pub use policy::policy;
use serde_json::{Value, json};

use crate::{
    buffers::MEMORY_LIMIT_VARIABLE,
    prepare::{
        pod::{LOSS_VARIABLE, RECORD_VARIABLE, REVISION_VARIABLE, TEMPLATE_VARIABLE, WRAPPED_VARIABLE},
        stand_in::ENTRYPOINT,
    },
    ready::PROBE_PERIOD,
};
use input::Input;
pub(crate) use input::items;
pub(crate) use summary::Summary;

/// The name of both the sidecar container and the volume that holds the binary. The other injected containers and volumes use it
/// as a prefix.
pub(crate) const NAME: &str = "segue";
pub(crate) const INIT: &str = "segue-init";
const PREPARE: &str = "segue-prepare";
const STATE_VOLUME: &str = "segue-state";
/// The directory in the pod that holds the `segue` binary and the sidecar's state.
const HOME: &str = "/segue";
pub(crate) const BINARY: &str = "/segue/segue";
const STATE: &str = "/segue/state";
/// The path of the sidecar's config in every container that mounts the state volume.
pub const CONFIG: &str = "/segue/state/segue.toml";
/// The first directory in the `PATH` of the official images.
const STAND_IN_DIR: &str = "/usr/local/sbin";
const RECORD: &str = "/segue/state/preparation.json";

/// Returns a container's command without the `segue prepare` that precedes it in an injected pod.
fn own_command(container: &Value) -> &[Value] {
    match items(&container["command"]) {
        [binary, verb, _dir, separator, own @ ..]
            if binary == BINARY && verb == "prepare" && separator == "--" =>
        {
            own
        }
        own => own,
    }
}

/// A JSON value that may depend on the pod.
#[derive(Clone)]
enum Term {
    Literal(Value),
    Input(Input),
    List(Vec<Term>),
    Object(Vec<(&'static str, Term)>),
    /// The concatenation of several lists or strings.
    Join(Vec<Term>),
    /// A conditional: evaluates to the first term if the given pod property is true, and to the second otherwise.
    If(Input, Box<[Term; 2]>),
}

impl From<Input> for Term {
    fn from(input: Input) -> Self {
        Self::Input(input)
    }
}

impl From<Value> for Term {
    fn from(value: Value) -> Self {
        Self::Literal(value)
    }
}

impl From<&str> for Term {
    fn from(text: &str) -> Self {
        Self::Literal(text.into())
    }
}

macro_rules! list {
    ($($item:expr),* $(,)?) => { Term::List(vec![$($item.into()),*]) };
}
macro_rules! join {
    ($($part:expr),* $(,)?) => { Term::Join(vec![$($part.into()),*]) };
}
macro_rules! object {
    ($($key:literal: $value:expr),* $(,)?) => { Term::Object(vec![$(($key, $value.into())),*]) };
}

fn choose(input: Input, then: impl Into<Term>, otherwise: impl Into<Term>) -> Term {
    Term::If(input, Box::new([then.into(), otherwise.into()]))
}

/// A JSON Patch `add` operation, with a path relative to the pod's `spec`.
struct Add {
    condition: Option<Input>,
    path: Term,
    value: Term,
}

/// Builds the JSON patch that injects Segue into a pod. Segue's containers are placed after the pod's own init containers, which
/// may generate the server's config. All of Segue's containers except `segue-init` run the server's image with the server's user,
/// volumes and environment. That copy of the image can become outdated, so `segue prepare` also precedes the server's own command, or
/// the entrypoint of an official image.
fn patch(image: &str) -> Vec<Add> {
    use Input::*;
    let mounts = json!([{ "name": NAME, "mountPath": HOME }, { "name": STATE_VOLUME, "mountPath": STATE }]);
    let from_pod = |name: &str, path: &str| json!({ "name": name, "valueFrom": { "fieldRef": { "apiVersion": "v1", "fieldPath": path } } });
    let memory_limit = json!({ "resourceFieldRef": { "resource": "limits.memory", "divisor": "1" } });
    let loss = |name: &str| from_pod(name, "metadata.annotations['segue/loss']");
    let record = json!({ "name": RECORD_VARIABLE, "value": RECORD });
    let variables = json!([
        from_pod("SEGUE_POD", "metadata.name"),
        from_pod("SEGUE_NAMESPACE", "metadata.namespace"),
        from_pod("SEGUE_POD_IP", "status.podIP"),
        loss("SEGUE_LOSS"),
        from_pod(REVISION_VARIABLE, "metadata.labels['controller-revision-hash']"),
        record,
        { "name": MEMORY_LIMIT_VARIABLE, "valueFrom": memory_limit },
    ]);
    let predecessor = json!([
        from_pod("SEGUE_TEMPLATE_HASH", "metadata.labels['pod-template-hash']"),
        from_pod("SEGUE_VOLUME_FREE_AFTER", &format!("metadata.annotations['{}']", predecessor::ANNOTATION)),
    ]);
    let variables = join![variables, choose(HasOwnData, list![], predecessor)];
    let settings = list![
        object! { "name": "SEGUE_DATA_DIR", "value": DataDir },
        object! { "name": "SEGUE_METRICS_PORT", "value": MetricsPortText },
    ];
    let settings = join![
        settings,
        choose(IsFront, list![object! { "name": "SEGUE_FRONT_PORT", "value": Port }], list![]),
        choose(Wraps, json!([{ "name": WRAPPED_VARIABLE, "value": "true" }]), list![]),
        choose(HasStandIn, json!([{ "name": WRAPPED_VARIABLE, "value": STAND_IN_DIR }]), list![]),
        choose(IsTemplate, json!([{ "name": TEMPLATE_VARIABLE, "value": "true" }]), list![]),
    ];
    let like_server = |own: Term| {
        let shared = object! {
            "image": Image, "imagePullPolicy": PullPolicy, "workingDir": WorkingDir, "securityContext": Security,
            "env": join![Env, variables.clone(), settings.clone()], "envFrom": EnvFrom, "volumeMounts": join![Mounts, mounts.clone()],
            "terminationMessagePolicy": "FallbackToLogsOnError",
        };
        match (own, shared) {
            (Term::Object(own), Term::Object(shared)) => Term::Object([own, shared].concat()),
            (own, _) => own,
        }
    };
    let security = |user: u32, capabilities: &[&str]| {
        json!({
            "runAsUser": user, "runAsNonRoot": user != 0, "allowPrivilegeEscalation": false, "readOnlyRootFilesystem": true,
            "capabilities": { "drop": ["ALL"], "add": capabilities }, "seccompProfile": { "type": "RuntimeDefault" },
        })
    };
    let init = object! {
        "name": INIT, "image": image, "resources": Resources, "volumeMounts": list![mounts[0].clone()],
        "command": join![list!["segue", "set-up-pod", HOME], choose(IsFront, list![], list!["--intercept", Port])],
        "securityContext": choose(IsFront, security(65534, &[]), security(0, &["NET_ADMIN"])),
        "terminationMessagePolicy": "FallbackToLogsOnError",
    };
    let prepare = like_server(object! {
        "name": PREPARE, "resources": Resources,
        "command": join![list![BINARY, "prepare", DataDir, "--only", "--"], Command],
    });
    let ready = [BINARY, "ready", "--config", CONFIG, "--reason-file", "/dev/termination-log"];
    let sidecar = like_server(object! {
        "name": NAME, "restartPolicy": "Always",
        "command": join![
            list![BINARY, "run", "--state-dir", STATE, "--store", join!["127.0.0.1:", Port]],
            choose(IsFront, list!["--front", "$(SEGUE_POD_IP)"], list![]),
            list!["--"],
            Command,
        ],
        "ports": list![object! { "name": "segue-metrics", "containerPort": MetricsPort }],
        "resources": SidecarResources,
        "readinessProbe": json!({ "exec": { "command": ready }, "periodSeconds": PROBE_PERIOD.as_secs(), "timeoutSeconds": 15 }),
    });
    let hand_over =
        join![list![BINARY, "hand-over", "--config", CONFIG, "--log", "/proc/1/fd/1", "--"], PreStop];
    // The password is in the state directory.
    let volumes = json!([{ "name": NAME, "emptyDir": {} }, { "name": STATE_VOLUME, "emptyDir": { "medium": "Memory" } }]);

    // If an earlier Segue doesn't create that file, the mount is a directory, which a search of `PATH` skips.
    let stand_in = json!([{ "name": NAME, "subPath": ENTRYPOINT, "mountPath": format!("{STAND_IN_DIR}/{ENTRYPOINT}"), "readOnly": true }]);
    let server_env = join![Env, json!([record, loss(LOSS_VARIABLE)])];

    let add = |condition, path: Term, value: Term| Add { condition, path, value };
    let next = |rest: &str| join!["/initContainers/", InitCount, rest];
    let server = |rest: &str| join!["/containers/", Index, rest];
    vec![
        add(None, "/volumes".into(), join![Volumes, volumes]),
        add(None, "/initContainers".into(), join![InitContainers, list![sidecar]]),
        add(
            Some(Intercepts),
            next("/securityContext/runAsGroup"),
            json!(segue_config::intercept::POD_GROUP).into(),
        ),
        add(Some(HasData), next(""), prepare),
        add(None, next(""), init),
        add(None, server("/volumeMounts"), join![Mounts, mounts, choose(HasStandIn, stand_in, list![])]),
        add(Some(Wraps), server("/command"), join![list![BINARY, "prepare", DataDir, "--"], Entrypoint]),
        add(Some(Wraps), server("/env"), server_env.clone()),
        add(Some(HasStandIn), server("/env"), server_env),
        add(Some(HandsOver), server("/lifecycle"), Lifecycle.into()),
        add(
            Some(HandsOver),
            server("/lifecycle/preStop"),
            object! { "exec": object! { "command": hand_over } },
        ),
    ]
}
