//! Checks that the config is complete, and protects the admin API.

use segue_config::admin;

use super::{Inspection, Report};

pub fn access(&Inspection { config, .. }: &Inspection<'_>, report: &mut Report) {
    let node = &*config.node.id;
    if !config.admin.restricts_changes() {
        report.note(node, admin::exposure(config.admin.listen), admin::OPEN_REMEDY);
    }
    if admin::is_token_exposed(config) {
        report.note(node, admin::EXPOSED_TOKEN, admin::EXPOSED_TOKEN_REMEDY);
    }
}

pub fn tables(&Inspection { config, .. }: &Inspection<'_>, report: &mut Report) {
    let node = &*config.node.id;
    if config.mesh.is_none() && config.etcd.is_none() {
        let remedy = "add [mesh] to the config of every node";
        report.failed(node, "there is no [mesh], through which the sidecars agree on an upgrade", remedy);
    }
    if config.node.store.is_some() && config.upgrade.is_none() {
        let remedy = "add [upgrade] with its host or hooks to the config of every node";
        report.failed(node, "the config has no [upgrade] table", remedy);
    }
}
