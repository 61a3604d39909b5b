//! The rule by which a rollback is judged at format level 11, whose log entry carries no verdict.
//!
//! Every sidecar assesses the evidence while it applies such an entry, and so does one that replays an old log. They must all reach
//! the verdict of Segue 0.5, with the same words, because its concerns become part of the agreed state. Today's assessment still
//! does, which the test below ensures. Before you change a threshold or a finding of that assessment, copy it here as it is.

use crate::{rollback::consent::Verdict, transaction::Transaction};

pub(crate) fn verdict(transaction: &Transaction) -> Verdict {
    Verdict::of(transaction)
}

#[cfg(test)]
mod tests {
    use segue_api::{assessment::Usage, facts::Evidence};

    use super::*;
    use crate::rollback::consent::tests::{MIB, assessed, evidence};

    /// The FNV-1a hash of the verdicts of Segue 0.5 on [`all_evidence`].
    const DIGEST: u64 = 7_856_831_167_620_022_295;

    /// Returns evidence on both sides of every threshold, and for every finding.
    fn all_evidence() -> Vec<Evidence> {
        let mut all = Vec::new();
        for mib in 1..=120 {
            for (evicts, is_full, spare_mib) in [(false, false, 1000), (true, false, 40), (true, true, 1000)]
            {
                let mut needy = evidence(mib, Some(0));
                let usage = Usage {
                    evicts,
                    is_full,
                    spare_bytes: Some(spare_mib * MIB),
                    keys: 1000,
                    ..needy.signs.usage
                };
                needy.signs.usage = usage;
                let mut drifted = needy.clone();
                drifted.signs.usage.data_bytes = mib * MIB;
                all.extend([needy, Evidence { need: None, ..drifted.clone() }, drifted]);
            }
        }
        let mut hindered = evidence(60, Some(3));
        hindered.build_problem = Some("it is gone".to_owned());
        hindered.untranslated = Some("translation is off".to_owned());
        hindered.signs.newer_commands.insert("HEXPIRE".to_owned());
        let unread = Evidence { content: Some(Err("it is down".to_owned())), ..evidence(60, None) };
        let changed = Evidence { may_have_newer_content: true, ..evidence(60, Some(0)) };
        all.extend([hindered, unread, changed, evidence(60, None), evidence(60, Some(1))]);
        all
    }

    #[test]
    fn the_verdicts_are_those_of_the_release_that_introduced_them() {
        let verdicts: Vec<_> = all_evidence().iter().map(|evidence| verdict(&assessed(evidence))).collect();
        let bytes = serde_json::to_vec(&verdicts).unwrap();
        let mix = |hash: u64, byte: &u8| (hash ^ u64::from(*byte)).wrapping_mul(0x100_0000_01b3);
        assert_eq!(bytes.iter().fold(0xcbf2_9ce4_8422_2325, mix), DIGEST);
    }
}
