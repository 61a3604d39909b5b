//! A complete sidecar for a key-value store whose nodes exchange one JSON object per line.
//!
//! Release 2.0 calls the operation `put` by the name `set`, and can give a key a `ttl`.

use std::process::ExitCode;

use segue::{
    bytes::BytesMut,
    protocol::{
        Answer, Effect, Effects, Fault, FaultKind, Flow, Grade, Hints, Limits, Loss, LossPolicy, Mode, Note,
        Protocol, Question, Refusal, Release, Session, Side, Verdict,
    },
};
use serde_json::{Map, Value};

fn main() -> ExitCode {
    segue::main_with(Kv { releases: [1, 2].map(|major| Release::new("kv", major, 0, None)) })
}

struct Kv {
    releases: [Release; 2],
}

impl Protocol for Kv {
    fn name(&self) -> &'static str {
        "kv"
    }

    fn releases(&self) -> &[Release] {
        &self.releases
    }

    fn recognize(&self, store: &str, version: &str) -> Option<Release> {
        format!("{store}-{version}").parse().ok()
    }

    fn verdict(&self, from: &Release, to: &Release) -> Verdict {
        if from.major() == to.major() { Verdict::Same } else { Verdict::Rewrite }
    }

    fn open(&self, hints: Hints, limits: Limits) -> Box<dyn Session> {
        Box::new(KvSession { hints, limits, ends: None, taken: [0; 2], searched: [0; 2] })
    }
}

/// One connection. Each array has an entry for the dialer and one for the listener.
struct KvSession {
    hints: Hints,
    limits: Limits,
    ends: Option<[Option<Release>; 2]>,
    /// Number of bytes consumed.
    taken: [u64; 2],
    /// Number of waiting bytes that are known to hold no line break.
    searched: [usize; 2],
}

impl Session for KvSession {
    fn feed(&mut self, from: Side, input: &mut BytesMut, out: &mut Effects) -> Result<Flow, Fault> {
        let Some(ends) = &self.ends else {
            out.push(Effect::Ask(Question::Ends {
                listening_port: None,
                address: None,
                is_accepted: false,
                joins: None,
            }));
            return Ok(Flow::Hold);
        };
        let at = usize::from(from == Side::Listener);
        let fault = |kind, position| Fault { kind, side: from, position };
        let Some(to) = &ends[1 - at] else {
            return Err(fault(FaultKind::Refused(Refusal::UnknownRelease { side: from.other() }), 0));
        };
        while let Some(end) = input[self.searched[at]..].iter().position(|byte| *byte == b'\n') {
            let line = input.split_to(std::mem::take(&mut self.searched[at]) + end + 1);
            let message =
                translate(&line, to, self.hints.on_loss, out).map_err(|kind| fault(kind, self.taken[at]))?;
            out.send_slice(from.other(), format!("{message}\n").as_bytes());
            self.taken[at] += line.len() as u64;
        }
        self.searched[at] = input.len();
        let max = self.limits.held_bytes_max;
        if input.len() > max {
            return Err(fault(
                FaultKind::TooLarge { what: "a line", limit: "held_bytes_max", max },
                self.taken[at],
            ));
        }
        Ok(Flow::More)
    }

    fn answer(&mut self, answer: Answer, out: &mut Effects) -> Result<(), Fault> {
        let Answer::Ends { dialer, listener, .. } = answer else { return Ok(()) };
        if self.hints.mode == Mode::Off || dialer.release.is_some() && dialer.release == listener.release {
            out.note(Note::Decided { verdict: Verdict::Same, target: None });
            out.push(Effect::Splice);
        } else {
            out.note(Note::Decided { verdict: Verdict::Rewrite, target: dialer.release.clone() });
        }
        self.ends = Some([dialer.release, listener.release]);
        Ok(())
    }

    fn finish(&mut self, _: &mut Effects) {}

    fn held_bytes(&self) -> usize {
        0
    }
}

/// Returns a message in the form of this release.
fn translate(line: &[u8], to: &Release, on_loss: LossPolicy, out: &mut Effects) -> Result<Value, FaultKind> {
    let mut message: Map<String, Value> = serde_json::from_slice(line)
        .map_err(|error| FaultKind::Malformed { what: "line", detail: error.to_string() })?;
    let is_old = to.major() < 2;
    if let Some(op) = message.get_mut("op").filter(|op| **op == if is_old { "set" } else { "put" }) {
        *op = if is_old { "put" } else { "set" }.into();
        out.note(Note::Translated("set"));
    }
    if is_old && message.remove("ttl").is_some() {
        let loss = Loss {
            kind: "ttl",
            grade: Grade::Data,
            what: "the expiry of a key".to_owned(),
            key: None,
            db: 0,
        };
        match on_loss {
            LossPolicy::Degrade => out.note(Note::Lost(loss)),
            _ => return Err(FaultKind::Refused(Refusal::Loss { to: to.clone(), loss: Box::new(loss) })),
        }
    }
    Ok(message.into())
}
