//! Compares the settings that the nodes report.

use std::collections::{BTreeMap, BTreeSet};

use segue_api::{facts::FullStatus, settings::NodeSettings, upgrade::UpgradeNode};
use segue_ops::escape_control;

use crate::wording::names;

/// Returns a line for each way in which other nodes differ from the responding one.
pub fn differences(status: &FullStatus) -> Vec<String> {
    let own = status.settings.get(&*status.node).map(|own| &own.current);
    let mut translations: BTreeMap<_, Vec<_>> = BTreeMap::new();
    let mut outdated = Vec::new();
    for (node, settings) in current(status).filter(|(node, _)| node.id != status.node) {
        let Some(NodeSettings { current, has_exceptions, has_refused_reload, .. }) = settings else {
            continue;
        };
        if node.store.is_some() && (Some(current) != own || *has_exceptions) {
            let exceptions = if *has_exceptions { ", with exceptions" } else { "" };
            translations.entry(escape_control(&format!("{current}{exceptions}"))).or_default().push(&node.id);
        }
        if *has_refused_reload {
            outdated.push(&node.id);
        }
    }
    let mut lines: Vec<_> = translations
        .into_iter()
        .map(|(what, nodes)| format!("translation on {}: {what}", names(nodes)))
        .collect();
    if !outdated.is_empty() {
        lines.push(format!("the last reload failed on {}: segue status there shows why", names(outdated)));
    }
    lines
}

/// Pairs each node with its settings, unless its sidecar has stopped answering since it reported them.
pub(super) fn current(status: &FullStatus) -> impl Iterator<Item = (&UpgradeNode, Option<&NodeSettings>)> {
    let absent: BTreeSet<_> =
        status.mesh.members.iter().filter(|member| !member.reachable).map(|member| &member.id).collect();
    status
        .nodes
        .iter()
        .map(move |node| (node, status.settings.get(&*node.id).filter(|_| !absent.contains(&node.id))))
}

#[cfg(test)]
mod tests {
    use segue_api::settings::Toggles;

    use super::*;
    use crate::cli::upgrade::tests::upgrading;

    fn with_n2_off() -> FullStatus {
        let off = Toggles { mode: "off".to_owned(), ..Toggles::default() };
        let n2 = NodeSettings { current: off, has_refused_reload: true, ..NodeSettings::default() };
        FullStatus {
            settings: [("n1".into(), NodeSettings::default()), ("n2".into(), n2)].into(),
            ..upgrading()
        }
    }

    #[test]
    fn only_nodes_that_differ_are_listed() {
        assert_eq!(
            differences(&with_n2_off()),
            [
                "translation on n2: off, loss refuse",
                "the last reload failed on n2: segue status there shows why"
            ]
        );
    }
}
