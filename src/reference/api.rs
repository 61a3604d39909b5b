//! Generates `docs/api.md` from the admin API's routes and the types of their bodies.

use std::collections::BTreeSet;

use super::{code, json_types::JsonTypes, table};
use crate::admin::{self, BODY_BYTES_MAX};

type Types = &'static [&'static str];

const COMMAND: Types = &["CommandBody"];
const START: Types = &["UpgradeRequest", "StartTerms"];

/// Each request with its purpose, the types of its body, and those of its response.
#[rustfmt::skip]
const ROUTES: &[(&str, &str, Types, Types)] = &[
    ("GET /", "The status page.", &[], &[]),
    ("GET /livez", "Succeeds while the sidecar runs.", &[], &[]),
    ("GET /readyz", "Succeeds while it accepts links.", &[], &[]),
    ("GET /v1/status", "This sidecar and its links.", &[], &["Status"]),
    ("GET /v1/losses", "The content that it has omitted.", &[], &["ObservedLosses"]),
    ("GET /v1/tap", "Streams a line for each translated message. Parameters: `link`, `peer`, `rule`, `values=true`.", &[], &["TapLine"]),
    ("GET /v1/audit", "Who has changed what.", &[], &["AuditStatus"]),
    ("GET /v1/challenge", "The challenge for a proof of identity.", &[], &["Challenge"]),
    ("PUT /v1/config/reload", "Reloads the config file.", &[], &["ConfigStatus"]),
    ("GET /v1/translation", "This sidecar's translation.", &[], &["TranslationStatus"]),
    ("PUT /v1/translation", "Changes it.", &["TranslationChange"], &["TranslationStatus"]),
    ("PUT /v1/translation/all", "Changes it on all nodes.", &["TranslationChange"], &[]),
    ("GET /v1/upgrade", "All nodes, and the latest upgrade.", &[], &["Diagnosed"]),
    ("GET /v1/upgrade/report", "The record of the latest upgrade.", &[], &["Report", "Remarks"]),
    ("POST /v1/upgrade/plan", "Lists an upgrade's steps, and changes nothing.", START, &["PlanStatus", "Remarks"]),
    ("POST /v1/upgrade/start", "Starts an upgrade.", START, &[]),
    ("POST /v1/upgrade/pause", "Pauses it.", COMMAND, &[]),
    ("POST /v1/upgrade/resume", "Resumes it.", COMMAND, &[]),
    ("POST /v1/upgrade/abort", "Cancels it, if no node has changed.", COMMAND, &[]),
    ("POST /v1/upgrade/assess", "Starts an assessment, whose result is `rollback` in `GET /v1/upgrade`.", COMMAND, &[]),
    ("POST /v1/upgrade/rollback", "Starts a rollback.", COMMAND, &[]),
    ("POST /v1/upgrade/finalize", "Finalizes the upgrade.", COMMAND, &[]),
    ("POST /v1/upgrade/waive", "Waives checks for it.", &["WaiveBody"], &[]),
    ("POST /v1/upgrade/forget", "Drops a node that is gone.", &["ForgetBody"], &[]),
    ("POST /v1/upgrade/hand-over", "Records that `segue hand-over` moves this node's role, so that it doesn't count as a failover.", &["HandOverBody"], &[]),
];

const SOURCES: [&str; 8] = [
    "src/api",
    "src/assessment",
    "src/admin/upgrade.rs",
    "src/diagnosis/causes.rs",
    "src/diagnosis/health.rs",
    "src/diagnosis/mod.rs",
    "src/ops/token.rs",
    "src/upgrade/request.rs",
];

#[test]
fn every_route_is_described() {
    let described: BTreeSet<_> = ROUTES.iter().map(|(request, ..)| (*request).to_owned()).collect();
    assert_eq!(described, BTreeSet::from_iter(admin::advertised()));
}

#[test]
fn the_page_is_current() {
    let types = JsonTypes::read(&SOURCES);
    let links = |names: Types| names.iter().map(|name| types.link(name)).collect::<Vec<_>>().join(" and ");
    let rows = ROUTES.iter().map(|(request, purpose, body, response)| {
        [code([request]), (*purpose).to_owned(), links(body), links(response)]
    });
    let routes = table(["request", "purpose", "body", "response"], rows);
    let page = format!(
        "# HTTP API\n\nA sidecar serves this on `admin.listen`, and `/metrics`, `/livez` and `/readyz` on `metrics.listen`. Changes need \
         [proof of identity](security.md#proof-of-identity).\n\nBodies are JSON of at most {BODY_BYTES_MAX} bytes. Where two types are listed, \
         one object has the fields of both. A command for the cluster returns `{{\"done\": true}}` once the sidecars have agreed on it, \
         and a failure returns `{{\"error\": TEXT}}`. Later releases may add fields. A point in time whose name ends in `_ms` counts milliseconds since the Unix epoch.\n\n{routes}{}",
        types.linked_sections()
    );
    super::check("api", &page);
}
