//! Generates the Kubernetes MutatingAdmissionPolicy that injects Segue into pods.

use segue_ops::Error;
use serde_json::{Value, json};

use super::{Add, NAME, Term, filter::to_yaml, input, patch, predecessor};

const DEPLOYMENTS: &str = "segue-deployments";

/// Returns the YAML of the policies, and of their bindings to namespaces labeled `segue=enabled`.
///
/// # Errors
/// Fails if YAML serialization fails.
pub fn policy(image: &str, is_front: bool, api_version: &str) -> Result<String, Error> {
    let operations: Vec<_> = patch(image).iter().map(Add::cel).collect();
    let variables = input::cel_variables(is_front)
        .map(|(name, expression)| json!({ "name": name, "expression": expression }));
    let resource = |kind: &str, name: &str, spec: Value| {
        let version = format!("admissionregistration.k8s.io/{api_version}");
        to_yaml(&json!({ "apiVersion": version, "kind": kind, "metadata": { "name": name }, "spec": spec }))
    };
    let pods =
        json!({ "apiGroups": [""], "apiVersions": ["v1"], "operations": ["CREATE"], "resources": ["pods"] });
    let constraints = json!({ "resourceRules": [pods] });
    let is_wanted = json!({ "name": "has-a-server", "expression": input::cel_is_wanted() });
    let policy = json!({
        "matchConstraints": constraints,
        "matchConditions": [
            is_wanted,
            { "name": "lacks-segue", "expression": format!("!object.spec.?volumes.orValue([]).exists(v, v.name == '{NAME}')") },
        ],
        // A pod that starts without Segue may lose its data.
        "failurePolicy": "Fail",
        "reinvocationPolicy": "Never",
        "variables": variables,
        "mutations": [{ "patchType": "JSONPatch", "jsonPatch": { "expression": operations.join(" +\n") } }],
    });
    let namespaces = json!({ "namespaceSelector": { "matchLabels": { NAME: "enabled" } } });
    let binding = json!({ "policyName": NAME, "matchResources": namespaces });
    let every_deployment = json!({ "selector": {}, "parameterNotFoundAction": "Allow" });
    let deployments_binding =
        json!({ "policyName": DEPLOYMENTS, "matchResources": namespaces, "paramRef": every_deployment });
    let documents = [
        resource("MutatingAdmissionPolicy", NAME, policy)?,
        resource("MutatingAdmissionPolicyBinding", NAME, binding)?,
        resource("MutatingAdmissionPolicy", DEPLOYMENTS, predecessor::policy(&constraints, &is_wanted))?,
        resource("MutatingAdmissionPolicyBinding", DEPLOYMENTS, deployments_binding)?,
    ];
    Ok(documents.join("---\n"))
}

impl Add {
    fn cel(&self) -> String {
        let operation = format!(
            "[JSONPatch{{op: 'add', path: '/spec' + {}, value: {}}}]",
            self.path.cel(),
            self.value.cel()
        );
        match self.condition {
            Some(condition) => format!("(({}) ? {operation} : [])", condition.cel()),
            None => operation,
        }
    }
}

impl Term {
    fn cel(&self) -> String {
        match self {
            Self::Literal(value) => literal(value),
            Self::Input(input) => input.cel(),
            Self::List(items) => list(items.iter().map(Self::cel)),
            Self::Object(fields) => map(fields.iter().map(|(key, value)| (*key, value.cel()))),
            Self::Join(parts) => format!("({})", parts.iter().map(Self::cel).collect::<Vec<_>>().join(" + ")),
            Self::If(input, choices) => {
                format!("(({}) ? {} : {})", input.cel(), choices[0].cel(), choices[1].cel())
            }
        }
    }
}

fn literal(value: &Value) -> String {
    match value {
        Value::Array(items) => list(items.iter().map(literal)),
        Value::Object(fields) => map(fields.iter().map(|(key, value)| (&**key, literal(value)))),
        scalar => scalar.to_string(),
    }
}

/// Renders a CEL list literal. Each element is wrapped in `dyn()`, because the API server only accepts homogeneous literals.
fn list(items: impl Iterator<Item = String>) -> String {
    format!("[{}]", items.map(|item| format!("dyn({item})")).collect::<Vec<_>>().join(", "))
}

fn map<'a>(fields: impl Iterator<Item = (&'a str, String)>) -> String {
    format!(
        "{{{}}}",
        fields.map(|(key, value)| format!("'{key}': dyn({value})")).collect::<Vec<_>>().join(", ")
    )
}
