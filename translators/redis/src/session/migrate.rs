//! Translates the connection of a server that acts as a client of another: `MIGRATE`, by hand or for a slot
//! that moves.
//!
//! ```text
//! dialer (source)                          listener (target)
//! [AUTH …] [SELECT n]              ->      one line each
//! RESTORE[-ASKING] key ttl payload … ->    one line each; the source deletes each key that got +OK
//! ```
//!
//! It can also be a connection that moves whole slots, `CLUSTER SYNCSLOTS …`. In Valkey the dialer gives the
//! slots, in Redis the listener. The rest is a snapshot and a command stream in the giver's own release. The
//! taker would skip what it does not understand, and the giver would delete it. So the connection is allowed
//! only if the taker understands everything.
//!
//! A dialer that sends any other command is another kind of client, and its bytes pass unchanged from there
//! on. A payload is rewritten for the listener's release. If the listener can't load it or would crash, Segue
//! answers with an error, and the key stays where it is.
//!
//! The dialer's release may be outdated, because a server can't be asked while it migrates. So it never
//! determines how a payload is read. It only lets a payload pass that Segue can't read.
//!
//! A value of a module passes if the listener has the module in a version that reads it. Releases up to 6.0 exit
//! at one that they can't load.
//!
//! Replies keep their order: before Segue itself answers a command, it holds the dialer until the listener
//! has answered everything before.

use bytes::{Bytes, BytesMut};
use segue_core::{
    Capabilities, Effect, Effects, FaultKind, Flow, Grade, Loss, LossPolicy, Mode, Note, Question, Refusal,
    Release, Side, Verdict,
};

use super::{MASTER, Phase, REPLICA, RedisSession, sync::may_precede_sync};
use crate::{
    rdb::{self, Payload, Target},
    releases,
    resp::{self, Command, Head, Pass},
    rules::RESTORE_PAYLOAD_AT as PAYLOAD_AT,
};

pub(super) struct MigrateClient {
    /// Lines that the listener still has to send.
    replies_due: u64,
    /// The listener has sent the start of a line.
    in_line: bool,
    database: u64,
    target: PayloadTarget,
    /// The reason why slots can't move as a whole, if they can't.
    slots_stay: Option<Refusal>,
    /// The verdict has been reported.
    is_decided: bool,
    /// The rest of a command that is too large to be inspected.
    large: Option<(Pass, Large)>,
    /// A reply in place of the listener's, sent after all replies that are due.
    own_reply: Option<String>,
}

/// The form of payloads that the listener needs.
enum PayloadTarget {
    NotYet,
    /// All payloads pass, because the dialer is not a server, or has the same unknown release as the listener.
    Anything,
    /// `loads_all`: as far as is known, the listener understands everything that the dialer sends.
    Target {
        target: Box<Target>,
        loads_all: bool,
    },
    /// The form is unknown, for this reason.
    Unknown(String),
}

/// The treatment of a command that is too large to be inspected.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Large {
    Passes,
    Stops,
}

/// A command on a connection of `MIGRATE`.
enum MigrateCommand {
    Auth,
    Select,
    Restore,
    Cluster,
    Other,
}

fn command_kind(name: &[u8]) -> MigrateCommand {
    match &*name.to_ascii_uppercase() {
        b"AUTH" => MigrateCommand::Auth,
        b"SELECT" => MigrateCommand::Select,
        b"RESTORE" | b"RESTORE-ASKING" => MigrateCommand::Restore,
        b"CLUSTER" => MigrateCommand::Cluster,
        _ => MigrateCommand::Other,
    }
}

/// Counts the listener's replies, which have one line each.
pub(super) fn count_replies(replies: &[u8], due: &mut u64, in_line: &mut bool) {
    for &byte in replies {
        if byte == b'\n' && std::mem::take(in_line) {
            *due = due.saturating_sub(1);
        } else if byte != b'\n' && byte != b'\r' {
            *in_line = true;
        }
    }
}

impl RedisSession {
    /// Begins a client connection. Returns false if the dialer can't be a server, so that its bytes need no
    /// inspection.
    pub(super) fn begin_client(&mut self, name: &[u8]) -> bool {
        let Phase::Handshake { replies_due, in_line } = self.phase else { return false };
        if self.hints.mode == Mode::Off || matches!(command_kind(name), MigrateCommand::Other) {
            return false;
        }
        self.phase = Phase::Client(Box::new(MigrateClient {
            replies_due,
            in_line,
            database: 0,
            target: PayloadTarget::NotYet,
            slots_stay: None,
            is_decided: false,
            large: None,
            own_reply: None,
        }));
        true
    }

    /// Ends the client connection if the dialer turns out to be a reader. `redis-cli -n 1 --rdb` selects a
    /// database first.
    fn returns_to_handshake(&mut self, input: &[u8]) -> Result<bool, FaultKind> {
        let Phase::Client(client) = &self.phase else { return Ok(false) };
        if self.pinned_for_reader().is_none() || client.large.is_some() || client.own_reply.is_some() {
            return Ok(false);
        }
        let is_reader = match resp::head(input)? {
            Head::Command { name, .. } => may_precede_sync(name),
            Head::Foreign => self.may_be_inline_request(input),
            Head::Incomplete | Head::Blank(_) => false,
        };
        if is_reader {
            self.phase = Phase::Handshake { replies_due: client.replies_due, in_line: client.in_line };
        }
        Ok(is_reader)
    }

    pub(super) fn take_from_client(
        &mut self,
        input: &mut BytesMut,
        out: &mut Effects,
    ) -> Result<Flow, FaultKind> {
        loop {
            if self.returns_to_handshake(input)? {
                return self.take_from_dialer(input, out);
            }
            let Phase::Client(client) = &mut self.phase else { return Ok(Flow::More) };
            if let Some((pass, large)) = &mut client.large {
                let piece = input.split_to(pass.advance(input)?).freeze();
                if *large == Large::Passes {
                    out.send(MASTER, piece);
                }
                if !pass.done() {
                    return Ok(Flow::More);
                }
                client.large = None;
            }
            if let Some(reply) = client.own_reply.take() {
                if client.replies_due > 0 {
                    client.own_reply = Some(reply);
                    return Ok(Flow::Hold);
                }
                out.send_slice(REPLICA, reply.as_bytes());
            }
            let (argc, command_kind, end) = match resp::head(input)? {
                Head::Incomplete => return self.bounded(input),
                Head::Blank(len) => {
                    out.send(MASTER, input.split_to(len).freeze());
                    continue;
                }
                Head::Foreign => (0, MigrateCommand::Other, 0),
                Head::Command { argc, name, end } => (argc, command_kind(name), end),
            };
            let limits = self.limits;
            let (limit, max) = match (&command_kind, &client.target) {
                (MigrateCommand::Other, _)
                | (MigrateCommand::Restore | MigrateCommand::Cluster, PayloadTarget::Anything) => {
                    self.pass_client(out);
                    return self.take_from_dialer(input, out);
                }
                (MigrateCommand::Restore | MigrateCommand::Cluster, PayloadTarget::NotYet) => {
                    out.push(Effect::Ask(Question::Client));
                    self.waiting = true;
                    return Ok(Flow::Hold);
                }
                (MigrateCommand::Restore, _) => {
                    client.decide(out);
                    ("held_bytes_max", limits.held_bytes_max)
                }
                // A list of slots can be long.
                (MigrateCommand::Cluster, _) => ("held_bytes_max", limits.held_bytes_max),
                (MigrateCommand::Auth | MigrateCommand::Select, _) => {
                    ("handshake_bytes_max", limits.handshake_bytes_max)
                }
            };
            match self.collect.take(input, limit, max) {
                Ok(None) => return Ok(Flow::More),
                Ok(Some((raw, command))) if matches!(command_kind, MigrateCommand::Restore) => {
                    client.restore(raw, &command, &limits, self.hints.on_loss, out);
                }
                Ok(Some((raw, command))) if matches!(command_kind, MigrateCommand::Cluster) => {
                    if !client.keeps_slots(&command, out) {
                        out.send(MASTER, raw);
                        self.pass_on(out);
                        return Ok(Flow::More);
                    }
                }
                Ok(Some((raw, command))) => client.setup(raw, &command, &command_kind, out),
                Err(FaultKind::TooLarge { limit, max, .. })
                    if matches!(command_kind, MigrateCommand::Restore) =>
                {
                    let seen = input.get(..max).unwrap_or(input);
                    let value_type = resp::first_byte(seen, PAYLOAD_AT)?;
                    if value_type.is_none() && input.len() < max {
                        return Ok(Flow::More);
                    }
                    self.collect = resp::Collect::default();
                    let front = input.split_to(end).freeze();
                    let large = client.large(value_type, front, out);
                    client.large = Some((Pass::new(argc.saturating_sub(1)), large));
                    if large == Large::Stops {
                        client.refuse(&format!("the value is larger than {limit} = {max} bytes"), None, out);
                    }
                }
                Err(fault) => return Err(fault),
            }
        }
    }

    /// Takes the releases and the capabilities of the servers at the two ends; `None` if the dialer is not a server.
    pub(super) fn client_is(
        &mut self,
        stores: Option<(Option<Release>, Option<Release>, [Capabilities; 2])>,
    ) {
        let (known, slots_stay) = match stores {
            None => (PayloadTarget::Anything, None),
            Some((dialer, listener, capabilities)) => (
                self.payloads_for(dialer.as_ref(), listener.as_ref(), &capabilities),
                self.slots_stay(dialer.as_ref(), listener.as_ref()),
            ),
        };
        if let Phase::Client(client) = &mut self.phase {
            client.target = known;
            client.slots_stay = slots_stay;
        }
    }

    /// Returns the release whose form a server gets. An upgrade pins only the links on which the target replicates:
    /// there, the pin can give way to newer content.
    fn form_for<'a>(&'a self, target: &'a Release) -> &'a Release {
        match &self.hints.mode {
            Mode::Pin(pin) => releases::older(pin, target).unwrap_or(target),
            Mode::Auto | Mode::Off | Mode::Shadow(_) | Mode::Upgrade(_) => target,
        }
    }

    fn slots_stay(&self, dialer: Option<&Release>, listener: Option<&Release>) -> Option<Refusal> {
        let (Some(dialer), Some(listener)) = (dialer, listener) else {
            let side = if dialer.is_none() { Side::Dialer } else { Side::Listener };
            return Some(Refusal::UnknownRelease { side });
        };
        let (from, to) = if dialer.store() == "valkey" { (dialer, listener) } else { (listener, dialer) };
        let understood = self.form_for(to);
        let stay = releases::verdict(from, understood) != Verdict::Same;
        stay.then(|| Refusal::SlotMigration { from: from.clone(), to: understood.clone() })
    }

    fn payloads_for(
        &self,
        source: Option<&Release>,
        target: Option<&Release>,
        capabilities: &[Capabilities; 2],
    ) -> PayloadTarget {
        let Some(target) = target else {
            return PayloadTarget::Unknown("the release of the target is unknown".to_owned());
        };
        let target = self.form_for(target);
        let loads_all = source.is_some_and(|source| releases::verdict(source, target) == Verdict::Same);
        match releases::payload_target(target) {
            // The tables lack what such servers exchange.
            _ if loads_all && !releases::is_known(target) => PayloadTarget::Anything,
            Some(mut target) => {
                target.configuration.modules =
                    releases::payload_modules(source, &target, capabilities, loads_all);
                PayloadTarget::Target { target: Box::new(target), loads_all }
            }
            None => PayloadTarget::Unknown(format!("the payloads that {target} loads are unknown")),
        }
    }
}

impl MigrateClient {
    /// Returns how many lines the listener still has to send, and whether it has sent the start of one.
    pub(super) const fn replies_due(&self) -> (u64, bool) {
        (self.replies_due, self.in_line)
    }

    pub(super) fn take_replies(&mut self, input: &mut BytesMut, out: &mut Effects) {
        count_replies(input, &mut self.replies_due, &mut self.in_line);
        out.send(REPLICA, input.split().freeze());
    }

    fn decide(&mut self, out: &mut Effects) {
        if !std::mem::replace(&mut self.is_decided, true) {
            let target = match &self.target {
                PayloadTarget::Target { target, .. } => Some(target.release.clone()),
                PayloadTarget::NotYet | PayloadTarget::Anything | PayloadTarget::Unknown(_) => None,
            };
            out.note(Note::Decided { verdict: Verdict::Rewrite, target });
        }
    }

    fn pass(&mut self, command: Bytes, out: &mut Effects) {
        self.replies_due += 1;
        out.send(MASTER, command);
    }

    fn setup(&mut self, raw: Bytes, command: &Command, command_kind: &MigrateCommand, out: &mut Effects) {
        if matches!(command_kind, MigrateCommand::Select)
            && let Some(database) = command.get(1).and_then(|number| resp::integer(number))
        {
            self.database = u64::try_from(database).unwrap_or(0);
        }
        self.pass(raw, out);
    }

    /// Returns whether the command would move slots as a whole although that is refused. It is then answered
    /// with an error.
    fn keeps_slots(&mut self, cluster: &Command, out: &mut Effects) -> bool {
        let moves =
            cluster.get(1).is_some_and(|command_kind| command_kind.eq_ignore_ascii_case(b"SYNCSLOTS"));
        let Some(refusal) = self.slots_stay.as_ref().filter(|_| moves) else { return false };
        self.own_reply = Some(format!("-ERR Segue refuses this: {refusal}\r\n"));
        out.note(Note::Refused(refusal.clone()));
        true
    }

    /// Handles `RESTORE key ttl payload …`.
    fn restore(
        &mut self,
        raw: Bytes,
        command: &Command,
        limits: &segue_core::Limits,
        on_loss: LossPolicy,
        out: &mut Effects,
    ) {
        let (Some(key), Some(payload)) = (command.get(1), command.get(PAYLOAD_AT)) else {
            // The listener reports the missing arguments.
            return self.pass(raw, out);
        };
        let (target, loads_all) = match &self.target {
            PayloadTarget::Target { target, loads_all } => (target, *loads_all),
            PayloadTarget::Unknown(reason) => {
                let reason = reason.clone();
                return self.refuse(&reason, Some(key), out);
            }
            PayloadTarget::NotYet | PayloadTarget::Anything => return self.pass(raw, out),
        };
        let release = &target.release;
        match rdb::rewrite_payload(payload, target, limits) {
            Ok(Payload::Same) => self.pass(raw, out),
            Ok(Payload::Rewritten(older, losses)) => {
                let data = losses.iter().find(|loss| loss.grade == Grade::Data);
                if let Some(loss) = data.filter(|_| on_loss == LossPolicy::Refuse) {
                    let reason = format!("{release} cannot represent {loss}, and loss = \"refuse\"");
                    return self.refuse(&reason, Some(key), out);
                }
                let cut: Vec<u8> = key.iter().take(Loss::KEY_BYTES_MAX).copied().collect();
                for loss in losses {
                    out.note(Note::Lost(Loss { key: Some(cut.clone()), db: self.database, ..loss }));
                }
                let mut rewritten = command.clone();
                if let Some(argument) = rewritten.get_mut(PAYLOAD_AT) {
                    *argument = older.into();
                }
                out.note(Note::Translated("migrate"));
                let mut written = BytesMut::new();
                resp::write(&mut written, &rewritten);
                self.pass(written.freeze(), out);
            }
            // The key is refused under any policy, because otherwise no server would have it.
            Ok(Payload::None(loss)) => {
                let is_unasked = loss.kind == "module-type" && !target.configuration.modules.are_listed();
                let remedy = if is_unasked {
                    ", unless it has the module: it doesn't report that, because the sidecar's user needs +module there"
                } else {
                    ""
                };
                let reason = format!("{release} cannot represent {loss}{remedy}");
                self.refuse(&reason, Some(key), out);
            }
            Err(_) if loads_all => self.pass(raw, out),
            Err(fault) => self.refuse(&fault.to_string(), Some(key), out),
        }
    }

    /// Decides on a value that can't be inspected. `value_type` is its first byte, if that is known.
    fn large(&mut self, value_type: Option<u8>, front: Bytes, out: &mut Effects) -> Large {
        let PayloadTarget::Target { target, loads_all: true } = &self.target else { return Large::Stops };
        let may_be_of_module = value_type.is_none_or(|value_type| value_type == rdb::TYPE_MODULE_2);
        if may_be_of_module && !target.configuration.modules.pass_unseen() {
            return Large::Stops;
        }
        self.pass(front, out);
        Large::Passes
    }

    fn refuse(&mut self, reason: &str, key: Option<&Bytes>, out: &mut Effects) {
        let key = key.map(|key| key.get(..Loss::KEY_BYTES_MAX).unwrap_or(key).escape_ascii().to_string());
        let of_key = key.map(|key| format!(" of key \"{key}\"")).unwrap_or_default();
        let line = format!("-ERR Segue refuses the value{of_key}: {reason}").replace(['\r', '\n'], " ");
        out.note(Note::Translated("migrate-refused"));
        self.own_reply = Some(line + "\r\n");
    }
}
