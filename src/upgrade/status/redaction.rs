//! Hides the names of keys in the agreed state. Whatever is derived from the result, such as a status or a report, has none either.
//!
//! The released entries and types store messages as plain text. From format level 12 on, a step therefore adds the typed parts of
//! its message in an entry of its own. Any other text is left to the conservative decoder in [`legacy`].

use segue_api::{
    assessment::{Finding, LostKind},
    facts::Facts,
    legacy,
    message::{HIDDEN, Message},
    standby::Standby,
};

use crate::{
    state::{EntryResponse, State},
    transaction::{Phase, Transaction},
};

/// Number of typed messages that a transaction keeps. Older ones are hidden like untyped text.
const MESSAGES_MAX: usize = 32;

/// Maximum length of the text of such a message.
const MESSAGE_BYTES_MAX: usize = 2048;

impl Transaction {
    pub(crate) fn note_message(&mut self, message: Message) -> EntryResponse {
        let Some(observed) = &mut self.observed else { return EntryResponse::Stale };
        if !observed.messages.contains(&message) && message.to_string().len() <= MESSAGE_BYTES_MAX {
            observed.messages.insert(0, message);
            observed.messages.truncate(MESSAGES_MAX);
        }
        EntryResponse::Done
    }
}

/// Returns a copy of the state for clients that must not see keys.
#[must_use]
pub fn without_keys(state: &State) -> State {
    let mut state = state.clone();
    let observed = state.transaction.as_mut().and_then(|transaction| transaction.observed.as_mut());
    let messages = observed.map(|observed| std::mem::take(&mut observed.messages)).unwrap_or_default();
    let redactor =
        Redactor(messages.iter().map(|message| (message.to_string(), message.without_keys())).collect());
    state.journal.iter_mut().for_each(|line| redactor.text(&mut line.text));
    state.history.iter_mut().for_each(|past| redactor.phase(&mut past.phase));
    state.transaction.iter_mut().for_each(|transaction| redactor.transaction(transaction));
    state
}

/// The text of each typed message, with its hidden form.
struct Redactor(Vec<(String, String)>);

impl Redactor {
    /// The planner may have put its own words before a step's message.
    fn text(&self, text: &mut String) {
        let typed = |(plain, hidden): &(String, String)| {
            let before = text.strip_suffix(plain.as_str())?;
            (legacy::without_keys(before) == before).then(|| format!("{before}{hidden}"))
        };
        *text = self.0.iter().find_map(typed).unwrap_or_else(|| legacy::without_keys(text));
    }

    fn phase(&self, phase: &mut Phase) {
        if let Phase::RollingBack { reason } | Phase::RolledBack { reason } | Phase::Failed { reason } = phase
        {
            self.text(reason);
        }
    }

    fn transaction(&self, transaction: &mut Transaction) {
        self.phase(&mut transaction.phase);
        let paused = transaction.paused.iter_mut().map(|pause| &mut pause.why);
        let waits = transaction.pending.iter_mut().filter_map(|pending| pending.waits_for.as_mut());
        let blocked = transaction.nodes.values_mut().filter_map(|node| node.blocked.as_mut());
        paused.chain(waits).chain(blocked).for_each(|text| self.text(text));
        if let Some(facts) = transaction.facts_mut() {
            self.facts(facts);
        }
    }

    fn facts(&self, facts: &mut Facts) {
        for evidence in facts.evidence.values_mut() {
            match &mut evidence.content {
                Some(Ok(content)) => hide_examples(&mut content.kinds),
                Some(Err(why)) => self.text(why),
                None => {}
            }
            evidence.unweighed.iter_mut().chain(&mut evidence.build_problem).for_each(|why| self.text(why));
        }
        for Finding { text, lost, .. } in facts.consent.iter_mut().flat_map(|consent| &mut consent.concerns) {
            self.text(text);
            hide_examples(lost);
        }
        for standby in facts.standbys.values_mut() {
            if let Standby::Outdated(why) | Standby::GivenUp(why) = standby {
                self.text(why);
            }
        }
        let failures = facts.routes.values_mut().flatten().filter_map(|route| route.probed.failure.as_mut());
        failures.for_each(|why| self.text(why));
    }
}

fn hide_examples(kinds: &mut [LostKind]) {
    for example in kinds.iter_mut().flat_map(|kind| &mut kind.examples) {
        HIDDEN.clone_into(&mut example.key);
    }
}

#[cfg(test)]
mod tests {
    use segue_api::message::Part;

    use super::*;
    use crate::rollback::consent::tests::{assessed, evidence};

    fn message(bytes: usize) -> Message {
        Message(vec![Part::Text("x".repeat(bytes))])
    }

    fn kept(lengths: impl IntoIterator<Item = usize>) -> Vec<Message> {
        let mut upgrade = assessed(&evidence(60, None));
        for bytes in lengths {
            assert_eq!(upgrade.note_message(message(bytes)), EntryResponse::Done);
        }
        upgrade.observed.unwrap().messages
    }

    #[test]
    fn typed_messages_are_limited_in_number_and_length() {
        assert_eq!(kept([MESSAGE_BYTES_MAX, MESSAGE_BYTES_MAX + 1]), [message(MESSAGE_BYTES_MAX)]);
        assert_eq!(kept(0..MESSAGES_MAX).last(), Some(&message(0)));
        assert_eq!(kept(0..=MESSAGES_MAX).last(), Some(&message(1)));
    }
}
