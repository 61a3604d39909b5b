//! Computes the sidecar's resource requests and limits, in both CEL and Rust.
//!
//! The sidecar gets a request or limit wherever the server has one. This preserves the pod's QoS class and satisfies quotas that
//! require them. If the pod has pod-level resources, the sidecar gets neither: they aren't needed, and might not fit.

use serde_json::{Map, Value, json};

use super::input::{annotation, cel_annotation};

struct Resource {
    /// The resource's name, which is also the name of the annotation that overrides both its request and its limit.
    name: &'static str,
    request: &'static str,
    limit: &'static str,
}

const RESOURCES: [Resource; 2] = [
    Resource { name: "cpu", request: "10m", limit: "250m" },
    Resource { name: "memory", request: "32Mi", limit: "128Mi" },
];

pub(super) fn of_sidecar(pod: &Value, server: &Value) -> Value {
    let own = if pod["spec"]["resources"].is_object() { &Value::Null } else { &server["resources"] };
    let own_requests = &own["requests"];
    let own_limits = &own["limits"];
    let text = |quantity: &Value| quantity.as_str().map_or_else(|| quantity.to_string(), str::to_owned);
    // A request defaults to its limit.
    let is_guaranteed = RESOURCES.iter().all(|Resource { name, .. }| {
        !own_limits[name].is_null()
            && (own_requests[name].is_null() || text(&own_requests[name]) == text(&own_limits[name]))
    });
    let mut requests = Map::new();
    let mut limits = Map::new();
    for Resource { name, request, limit } in RESOURCES {
        let fixed = annotation(pod, name).filter(|text| !text.is_empty()).or(is_guaranteed.then_some(limit));
        let has_limit = !own_limits[name].is_null();
        let has_request = has_limit || !own_requests[name].is_null();
        requests
            .extend(fixed.or(has_request.then_some(request)).map(|value| (name.to_owned(), value.into())));
        limits.extend(fixed.or(has_limit.then_some(limit)).map(|value| (name.to_owned(), value.into())));
    }
    json!({ "requests": requests, "limits": limits })
}

pub(super) fn cel() -> String {
    let own = |kind: &str, name: &str| format!("variables.server.?resources.?{kind}[?'{name}']");
    let is_fixed = |Resource { name, .. }: &Resource| {
        let request = own("requests", name);
        let limit = own("limits", name);
        format!("{limit}.hasValue() && {request}.orValue({limit}.value()) == {limit}.value()")
    };
    let is_guaranteed = RESOURCES.iter().map(is_fixed).collect::<Vec<_>>().join(" && ");
    let entry = |resource: &Resource, is_present: String, default: &str| {
        let Resource { name, limit, .. } = resource;
        let given = cel_annotation(name, "''");
        let like_server = format!("{is_guaranteed} ? '{limit}' : ({is_present} ? '{default}' : '')");
        let value =
            format!("{given} != '' ? {given} : (has(dyn(object.spec).resources) ? '' : ({like_server}))");
        format!("?'{name}': optional.ofNonZeroValue({value})")
    };
    let mut requests = Vec::new();
    let mut limits = Vec::new();
    for resource in &RESOURCES {
        let [has_request, has_limit] =
            ["requests", "limits"].map(|kind| own(kind, resource.name) + ".hasValue()");
        requests.push(entry(resource, format!("{has_request} || {has_limit}"), resource.request));
        limits.push(entry(resource, has_limit, resource.limit));
    }
    format!("{{'requests': {{{}}}, 'limits': {{{}}}}}", requests.join(", "), limits.join(", "))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_sidecar_keeps_the_class_of_its_pod() {
        let fixed = "{cpu: 250m, memory: 128Mi}";
        let cases = [
            ("", "{}", "{}", "{}"),
            ("", "{limits: {cpu: 4, memory: 1Gi}, requests: {cpu: '4'}}", fixed, fixed),
            ("", "{limits: {memory: 30Mi}}", "{memory: 32Mi}", "{memory: 128Mi}"),
            ("", "{limits: {cpu: 4, memory: 1Gi}, requests: {cpu: 1}}", "{cpu: 10m, memory: 32Mi}", fixed),
            ("segue/memory: 16Mi", "{requests: {cpu: 1}}", "{cpu: 10m, memory: 16Mi}", "{memory: 16Mi}"),
        ];
        let yaml = |text: String| serde_saphyr::from_str::<Value>(&text).unwrap();
        for (annotations, own, requests, limits) in cases {
            let pod = yaml(format!("metadata: {{annotations: {{{annotations}}}}}"));
            let expected = yaml(format!("{{requests: {requests}, limits: {limits}}}"));
            assert_eq!(of_sidecar(&pod, &yaml(format!("resources: {own}"))), expected, "{own}");
        }
        let pod = yaml("spec: {resources: {limits: {cpu: 4}}}".to_owned());
        assert_eq!(of_sidecar(&pod, &pod["spec"]), json!({ "requests": {}, "limits": {} }));
    }
}
