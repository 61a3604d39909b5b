//! What the patch needs to know of a pod. Each input has a form in CEL and one in Rust, which must agree.

use serde_json::{Value, json};

const PORT_DEFAULT: &str = "6379";
const PRODUCTS: [&str; 3] = ["redis", "valkey", "redict"];
/// Labels that operators put on their pods, apart from `managed-by`.
const OPERATOR_LABELS: [&str; 2] = ["redis_setup_type", "redisfailovers.databases.spotahome.com/name"];
const MANAGED_BY: &str = "app.kubernetes.io/managed-by";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Input {
    Volumes,
    InitContainers,
    InitCount,
    /// Position of the server's container. The inputs from here to [`Self::Lifecycle`] are fields of that container.
    Index,
    Image,
    PullPolicy,
    WorkingDir,
    Security,
    Env,
    EnvFrom,
    Mounts,
    Resources,
    Limits,
    Command,
    Lifecycle,
    /// The container's own hook, as a command.
    PreStop,
    Port,
    DataDir,
    HasData,
    IsFront,
    Intercepts,
    HandsOver,
}

/// A pod that has a server.
pub(super) struct Pod<'a> {
    pod: &'a Value,
    index: usize,
    is_front: bool,
}

fn annotation<'a>(pod: &'a Value, name: &str) -> Option<&'a str> {
    pod["metadata"]["annotations"][format!("segue/{name}")].as_str()
}

fn cel_annotation(name: &str, default: &str) -> String {
    format!("object.metadata.?annotations[?'segue/{name}'].orValue({default})")
}

pub(super) fn items(list: &Value) -> &[Value] {
    list.as_array().map_or(&[], Vec::as_slice)
}

/// Returns the condition under which a container `c` is the server's.
fn cel_is_server() -> String {
    let (name, port) = (cel_annotation("container", "''"), Input::Port.cel());
    let products = PRODUCTS.join("|");
    format!(
        "({name} != '' ? c.name == {name} : c.image.matches('({products})[^/]*$') && \
         c.?ports.orValue([]).exists(p, string(p.containerPort) == {port}))"
    )
}

/// Returns the condition under which a pod is changed. Rules in the network namespace of a host would affect the whole host.
pub(super) fn cel_is_wanted() -> String {
    format!(
        "{} != 'false' && !object.spec.?hostNetwork.orValue(false) && object.spec.containers.exists(c, {})",
        cel_annotation("inject", "''"),
        cel_is_server()
    )
}

/// Returns the variables that the inputs use, in the order of their dependencies.
pub(super) fn cel_variables(is_front: bool) -> [(&'static str, String); 4] {
    let mounts = Input::Mounts.cel();
    let is_claim = "object.spec.volumes.exists(v, v.name == m.name && has(v.persistentVolumeClaim))";
    let dirs = format!(
        "{mounts}.map(m, m.mountPath.endsWith('/data'), m.mountPath) + {mounts}.map(m, {is_claim}, m.mountPath) + ['']"
    );
    let level = "namespaceObject.metadata.?labels[?'pod-security.kubernetes.io/enforce'].orValue('')";
    let mode = if is_front {
        "'front'".to_owned()
    } else {
        format!("{level} in ['baseline', 'restricted'] ? 'front' : ''")
    };
    [
        ("index", format!("object.spec.containers.map(c, {}).indexOf(true)", cel_is_server())),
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
            Self::Limits => field("resources.limits", "{}"),
            Self::Command => format!("({} + {})", field("command", "[]"), field("args", "[]")),
            Self::Lifecycle => field("lifecycle", "{}"),
            Self::PreStop => field(
                "lifecycle.preStop.sleep.seconds.optMap(s, ['sleep', string(s)])",
                &field("lifecycle.preStop.exec.command", "[]"),
            ),
            Self::Port => cel_annotation("port", &format!("'{PORT_DEFAULT}'")),
            Self::DataDir => "variables.dir".to_owned(),
            Self::HasData => "variables.dir != ''".to_owned(),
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
    /// Returns `None` for a pod that is not to be changed.
    pub fn of(pod: &'a Value, is_front: bool) -> Option<Self> {
        let port = annotation(pod, "port").unwrap_or(PORT_DEFAULT).parse::<u64>().ok();
        let is_server = |container: &Value| match annotation(pod, "container") {
            Some(name) => container["name"] == name,
            None => {
                let image = container["image"]
                    .as_str()
                    .and_then(|image| image.rsplit('/').next())
                    .unwrap_or_default();
                PRODUCTS.iter().any(|product| image.contains(product))
                    && items(&container["ports"]).iter().any(|it| it["containerPort"].as_u64() == port)
            }
        };
        let index = items(&pod["spec"]["containers"]).iter().position(is_server)?;
        let is_front = annotation(pod, "mode").map_or(is_front, |mode| mode == "front");
        (annotation(pod, "inject") != Some("false") && pod["spec"]["hostNetwork"] != true).then_some(Self {
            pod,
            index,
            is_front,
        })
    }

    /// Returns an input. A field that the pod lacks is null, unless the patch extends it.
    pub fn value(&self, input: Input) -> Value {
        let (Self { pod, index, .. }, spec) = (self, &self.pod["spec"]);
        let server = &spec["containers"][index];
        let (hook, labels) = (&server["lifecycle"]["preStop"], &pod["metadata"]["labels"]);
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
            Input::Limits => server["resources"]["limits"].clone(),
            Input::Command => [items(&server["command"]), items(&server["args"])].concat().into(),
            Input::Lifecycle => object(&server["lifecycle"]),
            Input::PreStop => match hook["sleep"]["seconds"].as_u64() {
                Some(seconds) => json!(["sleep", seconds.to_string()]),
                None => items(&hook["exec"]["command"]).into(),
            },
            Input::Port => annotation(pod, "port").unwrap_or(PORT_DEFAULT).into(),
            Input::DataDir => self.data_dir().into(),
            Input::HasData => (!self.data_dir().is_empty()).into(),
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
            .find(|path| path.ends_with("/data"));
        let claimed = || mounts.iter().find(is_claim)?["mountPath"].as_str();
        annotation(self.pod, "data-dir").or(named).or_else(claimed).unwrap_or_default()
    }
}
