//! Judges from the nodes' evidence whether a rollback is possible.

use std::{cmp::Reverse, collections::BTreeSet};

use segue_api::{
    assessment::{Answer, Assessment, Finding, Topic, Usage},
    facts::Evidence,
};
use segue_core::PeerName;

use crate::{compat::Feature, transaction::Transaction};

const ASSESS: &str = "run segue upgrade assess";

/// The nodes of one shard that answer, with their evidence.
type Answering<'a> = [(&'a PeerName, &'a Evidence)];

impl Transaction {
    /// Returns `None` if a rollback would return no node, or if the sidecars gather no evidence.
    #[doc(hidden)]
    #[must_use]
    pub fn assess_rollback(&self) -> Option<Assessment> {
        let evidence = &self.facts()?.evidence;
        let shards = self.returning_shards();
        if evidence.is_empty() || shards.is_empty() {
            return None;
        }
        let release = self.from.to_string();
        let proven = self.shards_with_old_master();
        let old_replicas = self.old_replicas();
        let mut findings = Vec::new();
        let mut commands = BTreeSet::new();
        for (shard, nodes) in shards {
            let mut answering = Vec::new();
            for &node in &nodes {
                let current = if self.topology.answers(node) { evidence.get(node) } else { None };
                let Some(own) = current else {
                    findings.push(
                        Finding::new(
                            Topic::Prerequisites,
                            Answer::Unknown,
                            "its server or its sidecar does not answer".to_owned(),
                        )
                        .on(node),
                    );
                    continue;
                };
                answering.push((node, own));
                commands.extend(own.signs.newer_commands.iter().cloned());
                findings.extend(judge_prerequisites(own).map(|finding| finding.on(node)));
            }
            if proven.contains(&shard) {
                let finding = Finding::new(
                    Topic::Content,
                    Answer::Yes,
                    format!("its master holds the same data with {release}"),
                );
                findings.extend(nodes.first().map(|node| finding.on(node)));
                continue;
            }
            findings.push(match old_replicas.get(&shard) {
                Some(replica) => {
                    let text = format!("this replica holds the same data with {release}");
                    Finding::new(Topic::Content, Answer::Yes, text).on(replica)
                }
                None => self.judge_content(&release, &nodes, &answering),
            });
            // If no node answers, the evidence that they last recorded still counts.
            if answering.is_empty() {
                answering.extend(nodes.iter().filter_map(|node| evidence.get_key_value(*node)));
            }
            findings.extend(judge_memory(&release, &answering));
        }
        for (standby, why) in self.outdated_standbys() {
            findings.push(Finding::new(Topic::Content, Answer::No, why.clone()).on(standby));
        }
        findings.extend(Finding::of_commands(&release, &commands));
        findings.extend(evidence.values().find_map(|own| Finding::of_caveat(&own.signs)));
        Some(Assessment::new(release, findings))
    }

    fn judge_content(&self, release: &str, nodes: &[&PeerName], answering: &Answering<'_>) -> Finding {
        let remedy =
            if answering.is_empty() { "run segue upgrade assess once the server answers" } else { ASSESS };
        let doubt = |text: String| Finding::new(Topic::Content, Answer::Unknown, text).with_remedy(remedy);
        let has_changed = answering.is_empty() || answering.iter().any(|(_, own)| own.may_have_newer_content);
        let changed = || doubt(format!("clients may have stored content that {release} can't hold"));
        let reader =
            self.inquiry().and_then(|inquiry| nodes.iter().find(|node| inquiry.readers.contains(**node)));
        let Some(reader) = reader else {
            if has_changed || self.topology.rollback_only.values().any(|losses| *losses > 0) {
                return changed();
            }
            return Finding::new(
                Topic::Content,
                Answer::Yes,
                format!("no command has stored anything that {release} can't hold"),
            );
        };
        let content = self.facts().and_then(|facts| facts.evidence.get(*reader)?.content.as_ref());
        let read =
            content.map(|content| Finding::of_content(release, content.as_ref().map_err(String::as_str)));
        let is_answered = self.inquiry_for(reader).is_none();
        match read {
            // What was found stays found until the data is read again.
            Some(found) if found.answer == Answer::No => found,
            Some(found) if is_answered && (!has_changed || found.answer == Answer::Unknown) => found,
            _ if is_answered => changed(),
            _ if self.has(Feature::Repairs) => doubt(format!(
                "the assessment has not finished, so it is not known whether {release} can hold the data"
            )),
            _ => doubt("the data has not been read to its end".to_owned()),
        }
        .on(reader)
    }
}

fn judge_prerequisites(evidence: &Evidence) -> impl Iterator<Item = Finding> {
    let against = |text| Finding::new(Topic::Prerequisites, Answer::No, text);
    let build = evidence.build_problem.as_ref().map(|problem| {
        against(format!("at the last assessment, {problem}"))
            .with_remedy("repair that, and run segue upgrade assess again")
    });
    build.into_iter().chain(evidence.untranslated.clone().map(against))
}

/// Judges every server by the shard's newest need, because any may become master, and returns the worst finding.
fn judge_memory(release: &str, answering: &Answering<'_>) -> Option<Finding> {
    let needs = answering.iter().filter_map(|(_, own)| own.need?.updated(&own.signs.usage));
    let need = needs.max_by_key(|need| need.at_ms);
    let unweighed = answering.iter().find_map(|(_, own)| own.unweighed.as_deref());
    let is_full = answering.iter().any(|(_, own)| own.signs.usage.is_full);
    let judge = |(node, own): &(&PeerName, &Evidence)| {
        let need = need.as_ref().ok_or(unweighed.unwrap_or("that has not been tried with the present data"));
        Finding::of_memory(release, &Usage { is_full, ..own.signs.usage }, need).on(node)
    };
    let worst = answering.iter().map(judge).min_by_key(|finding| Reverse(finding.answer))?;
    let is_untried = worst.answer == Answer::Unknown && need.is_none() && unweighed.is_none();
    Some(if is_untried { worst.with_remedy(ASSESS) } else { worst })
}
