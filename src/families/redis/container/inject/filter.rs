//! Injects Segue into the pods in a stream of Kubernetes manifests. Documents without a server pass through byte for byte.

use segue_family_redis::node::PRODUCTS;
use segue_ops::Error;
use serde_json::Value;
use serde_saphyr::options::DuplicateKeyPolicy;

use super::{
    Add, BINARY, INIT, NAME, PREPARE, STATE_VOLUME, Term, annotations,
    input::{Input, Pod, items},
    own_command, patch, predecessor,
};
use crate::{
    pods::admission,
    prepare::pod::{LOSS_VARIABLE, RECORD_VARIABLE},
};

const WORKLOADS: [&str; 4] = ["StatefulSet", "Deployment", "DaemonSet", "ReplicaSet"];

#[derive(Debug, Default)]
pub struct Filtered {
    pub manifests: String,
    /// Number of pods and pod templates that Segue was injected into.
    pub count: usize,
    pub warnings: Vec<String>,
}

/// Injects Segue into every pod in `manifests` that runs a server, replacing any earlier injection.
///
/// # Errors
/// Fails if a document that may have a server is not valid YAML. Others are left for Kubernetes to judge.
pub fn filter(manifests: &str, image: &str, is_front: bool) -> Result<Filtered, Error> {
    let patch = patch(image);
    let mut filtered = Filtered::default();
    for (line, document) in documents(manifests.trim_start_matches('\u{feff}')) {
        let original = match parse(document) {
            Ok(original) => original,
            Err(error) if may_have_server(document) => {
                return Err(Error::invalid(format_args!(
                    "the document at line {line} may have a server, but is not valid YAML: {error}"
                )));
            }
            Err(_) => {
                filtered.manifests += document;
                continue;
            }
        };
        let mut changed = original.clone();
        filtered.count += inject(&mut changed, &patch, is_front, &mut filtered.warnings);
        if changed == original {
            filtered.manifests += document;
        } else {
            filtered.manifests +=
                &format!("{}{}", if document.starts_with("---") { "---\n" } else { "" }, to_yaml(&changed)?);
        }
    }
    Ok(filtered)
}

/// Parses a document as Kubernetes does: file modes such as 0755 are octal, and the last of repeated keys counts.
fn parse(document: &str) -> Result<Value, serde_saphyr::Error> {
    let mut options = serde_saphyr::Options::default();
    options.legacy_octal_numbers = true;
    options.duplicate_keys = DuplicateKeyPolicy::LastWins;
    serde_saphyr::from_str_with_options(document, options)
}

/// Returns whether a document that can't be parsed might be a server's workload, which must not go without Segue unnoticed.
fn may_have_server(document: &str) -> bool {
    let is_workload = |line: &str| {
        line.contains("kind") && WORKLOADS.iter().chain(&["Pod"]).any(|kind| line.contains(kind))
    };
    let text = document.to_lowercase();
    document.lines().any(is_workload)
        && text.contains("containers")
        && PRODUCTS.iter().any(|product| text.contains(product))
}

/// Returns `pod` with the changes that the admission policy would apply.
pub(crate) fn with_segue(mut pod: Value, is_front: bool) -> Value {
    inject(&mut pod, &patch(NAME), is_front, &mut Vec::new());
    pod
}

pub(super) fn to_yaml(value: &Value) -> Result<String, Error> {
    serde_saphyr::to_string(value).map_err(Error::failed)
}

/// Splits a YAML stream at each `---`, and returns each document with its starting line number.
fn documents(stream: &str) -> Vec<(usize, &str)> {
    let mut starts = vec![(1, 0)];
    let mut offset = 0;
    let line_end = if stream.contains('\n') { '\n' } else { '\r' };
    for (index, line) in stream.split_inclusive(line_end).enumerate() {
        let is_marker =
            line.strip_prefix("---").is_some_and(|rest| rest.chars().next().is_none_or(char::is_whitespace));
        starts.extend((is_marker && offset > 0).then_some((index + 1, offset)));
        offset += line.len();
    }
    let ends = starts.iter().skip(1).map(|(_, start)| *start).chain([stream.len()]);
    starts.iter().zip(ends).map(|((line, start), end)| (*line, &stream[*start..end])).collect()
}

fn inject(resource: &mut Value, patch: &[Add], is_front: bool, warnings: &mut Vec<String>) -> usize {
    let path = match resource["kind"].as_str().unwrap_or_default() {
        "Pod" => "",
        kind if WORKLOADS.contains(&kind) => "/spec/template",
        _ => {
            let listed = resource.get_mut("items").and_then(Value::as_array_mut).into_iter().flatten();
            return listed.map(|item| inject(item, patch, is_front, warnings)).sum();
        }
    };
    let object = admission::label(resource);
    let Some(target) = resource.pointer_mut(path) else { return 0 };
    warnings.extend(annotations::mistakes(target));
    remove_injection(target);
    let original = target.clone();
    let Some(pod) = Pod::of(&original, is_front) else { return 0 };
    if pod.relies_on_copy() {
        warnings.push(format!(
            "{object}: after kubectl set image, nothing would convert the server's files, because its container has no command and \
             Segue can't precede the entrypoint of {}. Copy that entrypoint into command, or change the image only through this filter",
            pod.value(Input::Image)
        ));
    }
    for Add { path, value, .. } in
        patch.iter().filter(|add| add.condition.is_none_or(|condition| pod.value(condition) == true))
    {
        let path = format!("/spec{}", path.value(&pod).as_str().unwrap_or_default());
        let (parent, key) = path.rsplit_once('/').unwrap_or_default();
        match (target.pointer_mut(parent), key.parse()) {
            (Some(Value::Array(list)), Ok(index)) if index <= list.len() => {
                list.insert(index, value.value(&pod))
            }
            (Some(Value::Object(fields)), _) => drop(fields.insert(key.to_owned(), value.value(&pod))),
            _ => {}
        }
    }
    if resource["kind"] == "Deployment" {
        predecessor::annotate(resource);
    }
    1
}

fn remove_injection(pod: &mut Value) {
    let remove = |owner: &mut Value, field: &str| {
        let is_own =
            |name: &str| [NAME, INIT, PREPARE, STATE_VOLUME, RECORD_VARIABLE, LOSS_VARIABLE].contains(&name);
        if let Some(Value::Array(list)) = owner.get_mut(field) {
            list.retain(|item| !item["name"].as_str().is_some_and(is_own));
        }
    };
    let is_injected = items(&pod["spec"]["initContainers"]).iter().any(|container| container["name"] == INIT);
    let Some(spec) = pod.get_mut("spec").filter(|_| is_injected) else { return };
    remove(spec, "initContainers");
    remove(spec, "volumes");
    for container in spec.get_mut("containers").and_then(Value::as_array_mut).into_iter().flatten() {
        remove(container, "volumeMounts");
        remove(container, "env");
        let own = own_command(container).to_vec();
        if let Some(Value::Array(command)) = container.get_mut("command") {
            *command = own;
        }
        let hook = items(&container["lifecycle"]["preStop"]["exec"]["command"]).to_vec();
        if hook.first().is_some_and(|program| program == BINARY) {
            let own: Vec<_> = hook.into_iter().skip_while(|word| word != "--").skip(1).collect();
            if own.is_empty() {
                container["lifecycle"].as_object_mut().map(|hooks| hooks.remove("preStop"));
            } else {
                container["lifecycle"]["preStop"]["exec"]["command"] = own.into();
            }
        }
    }
}

impl Term {
    fn value(&self, pod: &Pod<'_>) -> Value {
        match self {
            Self::Literal(value) => value.clone(),
            Self::Input(input) => pod.value(*input),
            Self::List(items) => items.iter().map(|item| item.value(pod)).collect(),
            Self::Object(fields) => fields
                .iter()
                .map(|(key, term)| (*key, term.value(pod)))
                .filter(|field| !field.1.is_null())
                .collect(),
            Self::Join(parts) => {
                let parts: Vec<_> = parts.iter().map(|part| part.value(pod)).collect();
                let text = parts.iter().map(Value::as_str).collect::<Option<String>>();
                text.map_or_else(|| parts.iter().flat_map(items).cloned().collect(), Value::from)
            }
            Self::If(input, choices) => choices[usize::from(pod.value(*input) != true)].value(pod),
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use serde_json::json;

    use super::*;

    const SERVICE: &str = "# comment\r\nkind: Service\r\nspec: {ports: [{port: 6379}]}\r\n";
    const SET: &str = "---
kind: StatefulSet
spec:
  template:
    metadata: {annotations: {on: 'yes', mode: '0755'}}
    spec:
      volumes: [{name: scripts, configMap: {defaultMode: 0755}}]
      containers:
        - {name: proxy, image: example.org/redis/haproxy, ports: [{containerPort: 6379}]}
        - name: server
          image: example.org/valkey:8
          ports: [{containerPort: 6379}]
          volumeMounts: [{name: scripts, mountPath: /scripts}, {name: claim, mountPath: /srv/db}]
          lifecycle: {preStop: {exec: {command: [sh, -c, 'exit 0']}}}
";

    fn injected(manifests: &str) -> String {
        filter(manifests, "segue:1", false).unwrap().manifests
    }

    fn spec(manifest: &str) -> Value {
        serde_saphyr::from_str::<Value>(&injected(manifest)).unwrap()["spec"]["template"]["spec"].take()
    }

    #[test]
    fn the_server_keeps_its_hook_and_its_values_keep_their_meaning() {
        let spec = spec(SET);
        assert_eq!(spec["volumes"][0]["configMap"]["defaultMode"], 0o755);
        assert!(spec["containers"][0]["lifecycle"].is_null());
        let hook = items(&spec["containers"][1]["lifecycle"]["preStop"]["exec"]["command"]);
        assert!(hook[1] == "hand-over" && hook.ends_with(items(&json!(["--", "sh", "-c", "exit 0"]))));
        assert_eq!(spec["initContainers"][1]["command"][2], "/srv/db");
        let output = injected(SET);
        assert!(output.contains("\"on\": \"yes\"") && output.contains("mode: \"0755\""), "{output}");
    }

    #[test]
    fn a_second_run_changes_only_what_has_changed() {
        let once = injected(&[SERVICE, SET, "---\n", SERVICE].concat());
        assert!(once.starts_with(SERVICE) && once.ends_with(SERVICE));
        assert_eq!(injected(&once), once);
        let (start, end) = once.split_once("valkey:8").unwrap();
        assert_eq!(injected(&[start, "valkey:9", end].concat()), once.replace("valkey:8", "valkey:9"));
    }

    #[test]
    fn a_servers_own_command_is_preceded_by_prepare_once() {
        assert!(spec(SET)["containers"][1]["command"].is_null(), "the image's entrypoint is unknown");
        let own =
            SET.replace("name: server", "name: server\n          command: [start]\n          args: [now]");
        let spec = spec(&own);
        assert_eq!(spec["containers"][1]["command"], json!([BINARY, "prepare", "/srv/db", "--", "start"]));
        assert_eq!(
            spec["initContainers"][1]["command"],
            json!([BINARY, "prepare", "/srv/db", "--only", "--", "start", "now"])
        );
        let once = injected(&own);
        assert_eq!(injected(&once), once);
        let removed = injected(&once.replace("mode: \"0755\"", "segue/inject: 'false'"));
        assert!(!removed.contains("SEGUE_") && !removed.contains(BINARY), "{removed}");
    }

    #[test]
    fn without_a_command_an_official_image_gets_a_stand_in_and_any_other_a_warning() {
        let warnings = |manifest: &str| filter(manifest, "segue:1", false).unwrap().warnings;
        assert!(warnings(SET)[0].contains("kubectl set image") && !injected(SET).contains("subPath"));
        let official = SET.replace("example.org/valkey:8", "valkey/valkey:8");
        let server = &spec(&official)["containers"][1];
        assert_eq!(server["volumeMounts"][4]["mountPath"], "/usr/local/sbin/docker-entrypoint.sh");
        assert!(server["command"].is_null() && warnings(&official).is_empty());
        assert_eq!(injected(&injected(&official)), injected(&official));
        assert_eq!(
            warnings(
                &official.replace("name: server", "name: server\n          env: [{name: PATH, value: /bin}]")
            )
            .len(),
            1
        );
    }

    #[test]
    fn line_ends_make_no_difference() {
        let stream = [SET, SET].concat();
        for line_end in ["\r\n", "\r"] {
            assert_eq!(injected(&stream.replace('\n', line_end)), injected(&stream));
        }
    }

    #[test]
    fn annotations_and_operators_turn_parts_off() {
        let with = |metadata: &str| spec(&SET.replace("{annotations: {on: 'yes', mode: '0755'}}", metadata));
        assert!(with("{annotations: {segue/inject: 'false'}}")["initContainers"].is_null());
        let operated = with(
            "{labels: {app.kubernetes.io/managed-by: redis-operator}, annotations: {segue/mode: front}}",
        );
        assert_eq!(operated["containers"][1]["lifecycle"]["preStop"]["exec"]["command"][0], "sh");
        assert!(!operated.to_string().contains("NET_ADMIN"));
    }

    #[test]
    fn invalid_yaml_is_reported_only_if_it_may_hide_a_server() {
        for other in ["---\na: [\n", "---\nkind: ConfigMap\ndata: {redis: .inf, redis: !odd b}\n"] {
            let stream = [SERVICE, other].concat();
            assert_eq!(filter(&stream, "segue:1", false).unwrap().manifests, stream);
        }
        let broken = "---\nkind: Pod\nspec: {containers: [{image: redis}\n";
        let error = filter(&[SERVICE, broken].concat(), "segue:1", false).unwrap_err().to_string();
        assert!(error.starts_with("the document at line 4 "), "{error}");
    }

    #[test]
    fn the_last_of_repeated_keys_counts() {
        let manifest = SET.replace("name: server", "name: server\n          args: [a]\n          args: [b]");
        assert_eq!(spec(&manifest)["containers"][1]["args"], json!(["b"]));
    }

    proptest! {
        #[test]
        fn any_text_in_a_pod_survives(text in "(\\PC|[\n\t ]|---|0[0-9]+|yes|null|~){0,12}") {
            let manifest = SET.replace("name: server", &format!("name: server\n          args: [{}]", json!(text)));
            prop_assert_eq!(&spec(&manifest)["containers"][1]["args"][0], &json!(text));
        }
    }
}
