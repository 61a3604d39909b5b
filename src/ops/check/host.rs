//! Checks that the config is complete, and protects the admin API.

use segue_agent::checks::list;
use segue_config::{Config, admin};

use super::findings::Findings;

pub fn check(config: &Config, findings: &mut Findings) {
    let node = &*config.node.id;
    if !config.admin.restricts_changes() {
        findings.note(&list::ACCESS, node, admin::exposure(config.admin.listen), admin::OPEN_REMEDY);
    }
    if config.warnings.iter().any(|warning| warning.message.starts_with(admin::EXPOSED_TOKEN)) {
        findings.note(&list::ACCESS, node, admin::EXPOSED_TOKEN, admin::EXPOSED_TOKEN_REMEDY);
    }
    if config.mesh.is_none() && config.etcd.is_none() {
        let remedy = "add [mesh] to the config of every node";
        findings.failed(
            &list::TABLES,
            node,
            "there is no [mesh], through which the sidecars agree on an upgrade",
            remedy,
        );
    }
    if config.node.store.is_some() && config.upgrade.is_none() {
        let remedy = "add [upgrade] with its host or hooks to the config of every node";
        findings.failed(&list::TABLES, node, "the config has no [upgrade] table", remedy);
    }
}
