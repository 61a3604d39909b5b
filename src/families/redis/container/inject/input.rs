//! The properties of a pod that determine how Segue is injected into it. Each is implemented twice, in CEL for the admission
//! policy and in Rust for manifests, and the two must agree.

use serde_json::{Value, json};

use super::{recognize, resources};

const METRICS_PORT_DEFAULT: u16 = segue_config::METRICS_DEFAULT.port();
/// The metrics port to use if the pod also runs other applications. They might use OpenTelemetry, whose default port is the same
/// as Segue's.
const METRICS_PORT_RARE: u16 = 29464;

/// Labels, other than `managed-by`, that Kubernetes operators put on the pods that they manage.
const OPERATOR_LABELS: [&str; 2] = ["redis_setup_type", "redisfailovers.databases.spotahome.com/name"];
const MANAGED_BY: &str = "app.kubernetes.io/managed-by";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Input {
    Volumes,
    InitContainers,
    InitCount,
    /// The index of the server's container. The following variants, up to [`Self::Lifecycle`], are fields of that container.
    Index,
    Image,
    PullPolicy,
    WorkingDir,
    Security,
    Env,
    EnvFrom,
    Mounts,
    Resources,
    /// The container's command followed by its arguments.
    Command,
    /// The command alone, which replaces the image's entrypoint.
    Entrypoint,
    Lifecycle,
    /// The container's existing `preStop` hook, as a command line.
    PreStop,
    Port,
    SidecarResources,
    MetricsPort,
    MetricsPortText,
    DataDir,
    HasData,
    /// Whether the data directory is a volume that no other pod can have.
    HasOwnData,
    /// Whether `segue prepare` can precede the server's command. The entrypoint of an image isn't known.
    Wraps,
    /// Whether the container has no command, but its image's entrypoint can get a stand-in.
    HasStandIn,
    /// Whether this is a workload's template, in which `kubectl set image` can outdate the copies of the server's image.
    IsTemplate,
    IsFront,
    Intercepts,
    HandsOver,
}

/// A pod that runs a server and is eligible for injection.
pub(super) struct Pod<'a> {
    pod: &'a Value,
    index: usize,
    is_front: bool,
}

pub(super) fn annotation<'a>(pod: &'a Value, name: &str) -> Option<&'a str> {
    pod["metadata"]["annotations"][format!("segue/{name}")].as_str()
}

pub(super) fn cel_annotation(name: &str, default: &str) -> String {
    format!("object.metadata.?annotations[?'segue/{name}'].orValue({default})")
}

pub(crate) fn items(list: &Value) -> &[Value] {
    list.as_array().map_or(&[], Vec::as_slice)
}

/// Returns the CEL condition that selects pods for injection. Pods with `hostNetwork` are excluded, because their nftables rules
/// would affect the whole host.
pub(super) fn cel_is_wanted() -> String {
    format!(
        "{} != 'false' && !object.spec.?hostNetwork.orValue(false) && {}",
        cel_annotation("inject", "''"),
        recognize::cel_has_server()
    )
}

/// Returns the name and expression of each admission policy variable that the CEL form of an [`Input`] refers to, in dependency
/// order.
pub(super) fn cel_variables(is_front: bool) -> [(&'static str, String); 4] {
    let mounts = Input::Mounts.cel();
    let is_claim = "object.spec.volumes.exists(v, v.name == m.name && has(v.persistentVolumeClaim))";
    let dirs = format!(
        "{mounts}.map(m, m.mountPath.matches('/data/?$'), m.mountPath) + {mounts}.map(m, {is_claim}, m.mountPath) + ['']"
    );
    let level = "namespaceObject.metadata.?labels[?'pod-security.kubernetes.io/enforce'].orValue('')";
    let mode = if is_front {
        "'front'".to_owned()
    } else {
        format!("{level} in ['baseline', 'restricted'] ? 'front' : ''")
    };
    [
        ("index", recognize::cel_index()),
        ("server", "dyn(object.spec.containers[variables.index])".to_owned()),
        ("dir", cel_annotation("data-dir", &format!("({dirs})[0]"))),
        ("front", format!("{} == 'front'", cel_annotation("mode", &mode))),
    ]
}

impl Input {
    pub fn cel(self) -> String {
        let field = |name: &str, default: &str| format!("variables.server.?{name}.orValue({default})");
        match self {
            Self::Volumes => "dyn(object.spec).?volumes.orValue([])".to_owned(),
            Self::InitContainers => "dyn(object.spec).?initContainers.orValue([])".to_owned(),
            Self::InitCount => format!("string(size({}))", Self::InitContainers.cel()),
            Self::Index => "string(variables.index)".to_owned(),
            Self::Image => field("image", "''"),
            Self::PullPolicy => field("imagePullPolicy", "''"),
            Self::WorkingDir => field("workingDir", "''"),
            Self::Security => field("securityContext", "{}"),
            Self::Env => field("env", "[]"),
            Self::EnvFrom => field("envFrom", "[]"),
            Self::Mounts => field("volumeMounts", "[]"),
            Self::Resources => field("resources", "{}"),
            Self::Command => format!("({} + {})", field("command", "[]"), field("args", "[]")),
            Self::Entrypoint => field("command", "[]"),
            Self::Wraps => format!("{} && size({}) > 0", Self::HasData.cel(), Self::Entrypoint.cel()),
            Self::HasStandIn => format!(
                "{} && size({}) == 0 && {}",
                Self::HasData.cel(),
                Self::Entrypoint.cel(),
                recognize::cel_is_official()
            ),
            Self::IsTemplate => "false".to_owned(),
            Self::Lifecycle => field("lifecycle", "{}"),
            Self::PreStop => field(
                "lifecycle.preStop.sleep.seconds.optMap(s, ['sleep', string(s)])",
                &field("lifecycle.preStop.exec.command", "[]"),
            ),
            Self::Port => recognize::cel_port(),
            Self::SidecarResources => resources::cel(),
            Self::MetricsPort => {
                let given = cel_annotation("metrics-port", "''");
                let is_alone = recognize::cel_has_only_products();
                format!(
                    "({given}.matches('^[1-9][0-9]{{0,4}}$') && int({given}) < 65535 ? int({given}) : \
                     ({is_alone} ? {METRICS_PORT_DEFAULT} : {METRICS_PORT_RARE}))"
                )
            }
            Self::MetricsPortText => format!("string({})", Self::MetricsPort.cel()),
            Self::DataDir => "variables.dir".to_owned(),
            Self::HasData => "variables.dir != ''".to_owned(),
            Self::HasOwnData => format!(
                "{}.exists(m, m.mountPath == variables.dir && \
                 object.spec.volumes.exists(v, v.name == m.name && (has(v.emptyDir) || has(v.ephemeral))))",
                Self::Mounts.cel()
            ),
            Self::IsFront => "variables.front".to_owned(),
            Self::Intercepts => "!variables.front".to_owned(),
            Self::HandsOver => {
                let is_operated = format!(
                    "object.metadata.?labels[?'{MANAGED_BY}'].orValue('').contains('operator') || \
                     {OPERATOR_LABELS:?}.exists(name, object.metadata.?labels[?name].hasValue())"
                );
                let wanted = cel_annotation("hand-over", &format!("{is_operated} ? 'false' : 'true'"));
                format!("{wanted} != 'false' && !variables.server.?lifecycle.preStop.httpGet.hasValue()")
            }
        }
    }
}

impl<'a> Pod<'a> {
    /// Wraps a pod manifest, or returns `None` if the pod has no server or is exempt from injection.
    pub fn of(pod: &'a Value, is_front: bool) -> Option<Self> {
        let index = recognize::index(pod)?;
        let is_front = annotation(pod, "mode").map_or(is_front, |mode| mode == "front");
        (annotation(pod, "inject") != Some("false") && pod["spec"]["hostNetwork"] != true).then_some(Self {
            pod,
            index,
            is_front,
        })
    }

    /// Returns the value of the property `input` for this pod. A missing field yields null, or an empty list or object if
    /// injection appends to that field.
    pub fn value(&self, input: Input) -> Value {
        let Self { pod, index, .. } = self;
        let spec = &self.pod["spec"];
        let server = &spec["containers"][index];
        let hook = &server["lifecycle"]["preStop"];
        let labels = &pod["metadata"]["labels"];
        let object = |field: &Value| if field.is_object() { field.clone() } else { json!({}) };
        match input {
            Input::Volumes => items(&spec["volumes"]).into(),
            Input::InitContainers => items(&spec["initContainers"]).into(),
            Input::InitCount => items(&spec["initContainers"]).len().to_string().into(),
            Input::Index => index.to_string().into(),
            Input::Image => server["image"].clone(),
            Input::PullPolicy => server["imagePullPolicy"].clone(),
            Input::WorkingDir => server["workingDir"].clone(),
            Input::Security => object(&server["securityContext"]),
            Input::Env => items(&server["env"]).into(),
            Input::EnvFrom => server["envFrom"].clone(),
            Input::Mounts => items(&server["volumeMounts"]).into(),
            Input::Resources => server["resources"].clone(),
            Input::Command => [items(&server["command"]), items(&server["args"])].concat().into(),
            Input::Entrypoint => items(&server["command"]).into(),
            Input::Wraps => (!self.data_dir().is_empty() && !items(&server["command"]).is_empty()).into(),
            Input::HasStandIn => (self.lacks_command() && recognize::is_official(server)).into(),
            Input::IsTemplate => (pod["kind"] != "Pod").into(),
            Input::Lifecycle => object(&server["lifecycle"]),
            Input::PreStop => match hook["sleep"]["seconds"].as_u64() {
                Some(seconds) => json!(["sleep", seconds.to_string()]),
                None => items(&hook["exec"]["command"]).into(),
            },
            Input::Port => recognize::port(pod, server).into(),
            Input::SidecarResources => resources::of_sidecar(pod, server),
            Input::MetricsPort => self.metrics_port().into(),
            Input::MetricsPortText => self.metrics_port().to_string().into(),
            Input::DataDir => self.data_dir().into(),
            Input::HasData => (!self.data_dir().is_empty()).into(),
            Input::HasOwnData => self.has_own_data().into(),
            Input::IsFront => self.is_front.into(),
            Input::Intercepts => (!self.is_front).into(),
            Input::HandsOver => {
                let is_operated = labels[MANAGED_BY].as_str().is_some_and(|name| name.contains("operator"))
                    || OPERATOR_LABELS.iter().any(|name| !labels[name].is_null());
                let is_wanted = annotation(pod, "hand-over").map_or(!is_operated, |wanted| wanted != "false");
                (is_wanted && hook["httpGet"].is_null()).into()
            }
        }
    }

    /// Returns whether the server has files to prepare, and is started by its image's entrypoint.
    fn lacks_command(&self) -> bool {
        !self.data_dir().is_empty()
            && items(&self.pod["spec"]["containers"][self.index]["command"]).is_empty()
    }

    /// Returns whether only the init container, with its copy of the image, would prepare the server's files.
    pub fn relies_on_copy(&self) -> bool {
        self.lacks_command() && !recognize::finds_stand_in(&self.pod["spec"]["containers"][self.index])
    }

    fn metrics_port(&self) -> u16 {
        let given = annotation(self.pod, "metrics-port").filter(|text| !text.starts_with(['0', '+']));
        let default =
            if recognize::has_only_products(self.pod) { METRICS_PORT_DEFAULT } else { METRICS_PORT_RARE };
        given.and_then(|text| text.parse().ok()).filter(|port| *port < u16::MAX).unwrap_or(default)
    }

    fn has_own_data(&self) -> bool {
        let spec = &self.pod["spec"];
        let mounts = items(&spec["containers"][self.index]["volumeMounts"]);
        let Some(mount) = mounts.iter().find(|mount| mount["mountPath"] == self.data_dir()) else {
            return false;
        };
        let volume = items(&spec["volumes"]).iter().find(|volume| volume["name"] == mount["name"]);
        volume.is_some_and(|volume| volume["emptyDir"].is_object() || volume["ephemeral"].is_object())
    }

    fn data_dir(&self) -> &str {
        let spec = &self.pod["spec"];
        let mounts = items(&spec["containers"][self.index]["volumeMounts"]);
        // The volumes of a StatefulSet's claims are not in its template.
        let is_claim = |mount: &&Value| {
            let volume = items(&spec["volumes"]).iter().find(|volume| volume["name"] == mount["name"]);
            volume.is_none_or(|volume| volume["persistentVolumeClaim"].is_object())
        };
        let named = mounts
            .iter()
            .filter_map(|mount| mount["mountPath"].as_str())
            .find(|path| path.ends_with("/data") || path.ends_with("/data/"));
        let claimed = || mounts.iter().find(is_claim)?["mountPath"].as_str();
        annotation(self.pod, "data-dir").or(named).or_else(claimed).unwrap_or_default()
    }
}
