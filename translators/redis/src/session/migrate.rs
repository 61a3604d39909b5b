//! Translates the connection that one server opens to another for `MIGRATE`, whether run manually or during a slot migration.
//!
//! ```text
//! dialer (source)                          listener (target)
//! [AUTH …] [SELECT n]              ->      one line each
//! RESTORE[-ASKING] key ttl payload … ->    one line each; the source deletes each key that got +OK
//! ```
//!
//! The connection may instead carry an atomic slot migration (`CLUSTER SYNCSLOTS …`), where the source is the dialer in Valkey
//! and the listener in Redis. It continues with a snapshot and a command stream in the source's own format. The target would skip
//! anything it doesn't understand and the source would then delete it, so the migration is allowed only if the target understands
//! everything.
//!
//! A dialer that sends any other command is an ordinary client, and its traffic is forwarded unchanged from then on. `RESTORE`
//! payloads are rewritten for the listener's release. If the listener can't load one or would crash on it, Segue replies with an
//! error and the key stays on the source.
//!
//! The dialer's release may be stale, because a server can't be queried while it is migrating keys. It is therefore never used to
//! interpret a payload, only to decide whether to forward one that Segue can't parse.
//!
//! A module value is forwarded if the listener has a version of the module that can read it. Releases up to 6.0 exit when given a
//! module value that they can't load.
//!
//! Replies stay in order: before Segue answers a command itself, it pauses the dialer until the listener has answered all earlier
//! commands.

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
    /// Number of single-line replies still expected from the listener.
    replies_due: u64,
    /// Whether the listener is in the middle of a reply line.
    in_line: bool,
    database: u64,
    target: PayloadTarget,
    /// Why atomic slot migration (`CLUSTER SYNCSLOTS`) must be refused on this link, if it must.
    slots_stay: Option<Refusal>,
    /// Whether the verdict for this connection (translate or pass through) has been reported to the relay.
    is_decided: bool,
    /// The remainder of a command that is too large to inspect, and whether to forward it.
    large: Option<(Pass, Large)>,
    /// A reply from Segue to send instead of the listener's, once all outstanding replies have been forwarded.
    own_reply: Option<String>,
}

/// The DUMP payload format that the listener requires.
enum PayloadTarget {
    NotYet,
    /// All payloads pass through, because the dialer isn't a server or runs the same unknown release as the listener.
    Anything,
    /// Payloads are rewritten for `target`. `loads_all` is true if the listener is believed to understand everything that the
    /// dialer sends.
    Target {
        target: Box<Target>,
        loads_all: bool,
    },
    /// The payload format that the listener requires couldn't be determined. Holds the reason.
    Unknown(String),
}

/// Whether a command that is too large to inspect is forwarded or rejected.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Large {
    Passes,
    Stops,
}

/// The kinds of command expected on a `MIGRATE` connection.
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

/// Decrements `due` for each single-line reply that ends in `replies`. `in_line` carries a partial line across calls.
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
    /// Starts treating the connection as a possible `MIGRATE` client. Returns false if the dialer can't be a server, in which
    /// case its traffic needs no inspection.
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

    /// Switches back to the handshake phase if the client turns out to be a tool requesting a snapshot. For example, `redis-cli
    /// -n 1 --rdb` sends `SELECT` first.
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

    /// Records the releases and capabilities of the servers at both ends. `stores` is `None` if the dialer isn't a server.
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

    /// Returns the release whose payload format is sent to a server running `target`. An operator's pin applies, but an upgrade's
    /// pin doesn't: that only restricts replication links, where it can be lifted for newer content.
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
    /// Returns the number of replies still expected, and whether the listener is in the middle of a reply line.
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

    /// Returns whether the command starts an atomic slot migration that must be refused. If so, queues an error reply.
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

    /// Decides whether to forward a value that is too large to inspect. `value_type` is the payload's first byte, if known.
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
