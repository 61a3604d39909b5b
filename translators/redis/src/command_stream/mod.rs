//! Rewrites the command stream from a master to an older replica.

mod large_set;

use bytes::{BufMut, Bytes, BytesMut};
use segue_core::{
    Effect, Effects, FaultKind, Grade, Limits, Loss, LossPolicy, Note, Side, StreamKey, StreamPosition,
    TappedMessage, effect::CommandNames,
};

use crate::{
    offsets::OffsetMap,
    releases::{Since, since},
    resp::{self, Command, CommandEnd, CommandReader, Head},
    resume_state,
    rules::{
        self, Passage, Rewritten, Rules, SCRIPTS,
        databases::{self, DATABASE},
        names::Names,
    },
    tapped,
};
use large_set::LargeSet;

const REPLICA: Side = Side::Dialer;
const PING: &[u8] = b"*1\r\n$4\r\nPING\r\n";

/// Rewrites the command stream and maps between master and replica offsets.
///
/// Padding is written before the command that it pads, because a replica counts blank lines toward its offset only when the next
/// command runs.
pub struct CommandStream {
    rules: Rules,
    names: Names,
    limits: Limits,
    policy: LossPolicy,
    identity: ReplicationIdentity,
    map: OffsetMap,
    /// The replica's offset after the last command. It excludes trailing blank lines, which count only once another command runs.
    applied: u64,
    reader: CommandReader,
    large_set: Option<LargeSet>,
    in_transaction: bool,
    /// The database currently selected on this link.
    db: Option<u64>,
    /// Whether the next command would make the offsets diverge while the replica still uses the master's replication ID.
    diverging: bool,
    /// Whether any data has been dropped from this stream.
    lost: bool,
    /// Whether the first data loss still has to be recorded in the saved state.
    loss_unsaved: bool,
    /// Whether keys are missing on the replica even though it supports their types. This is recorded in the saved state, so that
    /// the replica's next link starts with a full sync.
    lacks_keys: bool,
    /// Number of bytes appended to the journal since the whole offset map was last saved.
    journal_bytes: usize,
    /// Whether this stream continues an earlier link after a partial resync. The master may then send `EVALSHA` for scripts whose
    /// compatibility with the replica only the earlier link has checked.
    is_resumed: bool,
    /// See [`Fed::NeedsFullSync`].
    needs_full_sync: bool,
    /// The output of one call, held back until the state that it depends on has been saved.
    output: Effects,
}

/// The replication ID under which the replica receives the stream.
///
/// The master, sub-replicas and servers without a sidecar all assume that equal offsets under the same ID mean equal data. A
/// replica may therefore use the master's ID only as long as its offset has never diverged from the master's. Before the first
/// divergence, the stream is given a separate ID.
#[derive(Debug)]
pub struct ReplicationIdentity {
    /// The replication ID of the master.
    pub master_replid: String,
    pub follower: String,
    /// A separate replication ID used only by this replica, if it has one.
    pub own_replid: Option<String>,
    /// The storage key of the state saved under the previous replica-specific replication ID. That state is kept until the
    /// replica acknowledges an offset under the new ID.
    pub earlier: Option<StreamKey>,
    /// Whether the replica is missing content that the loss policy allowed to be dropped.
    pub incomplete: bool,
    /// Whether the receiver is a tool rather than a replica. It can't resume after a disconnect, so no state is saved for it.
    pub is_reader: bool,
}

impl ReplicationIdentity {
    /// Returns the key under which the state of a stream with a replica-specific replication ID is saved. The key doesn't include
    /// the replica's name, because only one server ever receives that ID.
    pub const fn own_key(id: String) -> StreamKey {
        StreamKey { stream: id, follower: String::new() }
    }

    fn master_key(&self) -> StreamKey {
        StreamKey { stream: self.master_replid.clone(), follower: self.follower.clone() }
    }
}

/// Returns whether the offsets are bound to diverge soon, because translation makes a `SET` with a TTL longer and such writes are
/// very common.
pub fn diverges_soon(mut rules: Rules, limits: &Limits) -> bool {
    // An older master sends the command as its client did, in a form that every replica understands.
    if !SENDS_TIMED_SET.has(rules.pair().from) {
        return false;
    }
    let timed =
        ["SET", "key", "value", "PXAT", "4102444800000"].map(|word| Bytes::from_static(word.as_bytes()));
    rules.rewrite(timed.into(), limits).commands.len() > 1
}

/// Releases that replicate `SET` with an absolute expiry time (`PXAT`).
const SENDS_TIMED_SET: Since = since::common(6, 2);

/// Journal size above which the whole offset map is saved again.
const JOURNAL_BYTES_MAX: usize = 1 << 20;

/// The result of feeding input to the command stream: translation either continues, or needs the session to act first.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Fed {
    Continues,
    /// The next command requires a replica-specific replication ID, which can only be assigned when the replica reconnects.
    NeedsOwnReplid,
    /// The next command can't be translated until these command names have been resolved by querying the servers.
    NeedsNames(Vec<Bytes>),
    /// The next command is an `EVALSHA` of a script that only an earlier link has checked for compatibility with the replica, and a
    /// full sync makes the master resend its body. Or it is a large `SET` that can't be completed.
    NeedsFullSync,
}

impl CommandStream {
    /// Creates the stream for a replica whose position is in `map`.
    pub fn new(
        rules: Rules,
        limits: Limits,
        policy: LossPolicy,
        identity: ReplicationIdentity,
        map: OffsetMap,
        out: &mut Effects,
    ) -> Self {
        let stream = Self {
            rules,
            names: if identity.is_reader { Names::default() } else { Names::of_replica() },
            limits,
            policy,
            identity,
            applied: map.replica(),
            map,
            reader: CommandReader::default(),
            large_set: None,
            in_transaction: false,
            db: None,
            diverging: false,
            lost: false,
            loss_unsaved: false,
            lacks_keys: false,
            journal_bytes: 0,
            is_resumed: false,
            needs_full_sync: false,
            output: Effects::new(),
        };
        if stream.identity.own_replid.is_some() && !stream.identity.is_reader {
            out.note(Note::OwnOffsets);
        }
        out.note(Note::Shift(stream.map.shift()));
        stream
    }

    /// Records the values dropped from the preceding snapshot, since later commands in the stream may refer to them.
    pub fn lost_in_snapshot(&mut self, losses: &[Loss], out: &mut Effects) {
        losses.iter().for_each(|loss| self.rules.lost_in_snapshot(loss));
        if !self.rules.missing_keys().is_empty() {
            self.lacks_keys = true;
            self.save_master_state(out);
            self.save_whole(out);
        }
    }

    /// Marks this stream as resuming an earlier link, whose scripts it hasn't seen.
    pub const fn resumed(&mut self) {
        self.is_resumed = true;
    }

    pub const fn map(&self) -> &OffsetMap {
        &self.map
    }

    pub const fn position(&self) -> StreamPosition {
        StreamPosition { master: self.map.master(), replica: self.applied }
    }

    /// Saves the replica's state under the master's replication ID.
    pub fn save_master_state(&self, out: &mut Effects) {
        if self.identity.is_reader {
            return;
        }
        let ReplicationIdentity { own_replid, incomplete, .. } = &self.identity;
        let key = self.identity.master_key();
        out.push(if own_replid.is_none() && self.lacks_keys {
            Effect::Save(key, resume_state::unknown())
        } else if own_replid.is_some() || self.diverging {
            Effect::Save(key, resume_state::forked(*incomplete))
        } else if *incomplete {
            Effect::Save(key, resume_state::incomplete())
        } else {
            Effect::Forget(key)
        });
    }

    /// Records that the replica has loaded the snapshot that precedes this stream. `left_out` is true if content was dropped from
    /// the snapshot.
    pub fn snapshot_loaded(&mut self, left_out: bool, out: &mut Effects) {
        self.identity.incomplete = left_out || self.lost;
        if !self.diverging {
            self.save_master_state(out);
        }
        self.save_whole(out);
    }

    /// Returns the master's offset for an offset that the replica acknowledged.
    pub fn acknowledge(&mut self, replica: u64, out: &mut Effects) -> u64 {
        if let Some(earlier) = self.identity.earlier.take() {
            out.push(Effect::Forget(earlier));
        }
        self.names.acknowledged();
        self.map.acknowledge(replica)
    }

    pub fn feed(&mut self, input: &mut BytesMut, out: &mut Effects) -> Result<Fed, FaultKind> {
        let mut output = std::mem::take(&mut self.output);
        output.set_tapped(out.is_tapped());
        let fed = self.translate(input, &mut output);
        self.journal(out);
        out.append(&mut output);
        self.output = output;
        let fed = fed?;
        if self.needs_full_sync {
            return Ok(Fed::NeedsFullSync);
        }
        Ok(if self.diverging { Fed::NeedsOwnReplid } else { fed })
    }

    /// Applies the servers' answers to [`Fed::NeedsNames`]. Returns true if the replica has rejected a script that was sent to it
    /// and needs a full sync.
    pub fn learn_names(
        &mut self,
        replica: CommandNames,
        master: CommandNames,
        script_refusal: Option<String>,
    ) -> bool {
        self.names.learn(self.without_scripts(replica), master);
        self.names.learn_script_refusal(script_refusal)
    }

    /// Treats the scripting commands as missing on a replica without Lua, where they exist but only return errors.
    fn without_scripts(&self, replica: CommandNames) -> CommandNames {
        let is_script = |name: &String| SCRIPTS.iter().any(|script| name.eq_ignore_ascii_case(script));
        if !self.rules.pair().rdb.lacks_lua {
            return replica;
        }
        Ok(replica?.into_iter().map(|name| name.filter(|name| !is_script(name))).collect())
    }

    fn translate(&mut self, input: &mut BytesMut, out: &mut Effects) -> Result<Fed, FaultKind> {
        // The first `passed` bytes pass unchanged, and go out in one piece.
        let mut passed = 0;
        loop {
            if let Some(set) = self.large_set.take() {
                self.large_set = self.continue_large_set(set, input, out)?;
                if self.large_set.is_some() || self.needs_full_sync {
                    break;
                }
            }
            if self.reader.is_idle() {
                let rest = input.get(passed..).unwrap_or_default();
                match resp::head(rest)? {
                    Head::Incomplete => break,
                    // Another sidecar's padding has no meaning, and is not needed while the replica's offset is
                    // ahead.
                    Head::Blank(len) if self.map.shift() > 0 => {
                        self.pass(input.split_to(passed).freeze(), out);
                        passed = 0;
                        self.absorb_shift(input.split_to(len).len(), 0, "blank-line", out);
                        continue;
                    }
                    Head::Blank(len) => {
                        passed += len;
                        continue;
                    }
                    Head::Command { argc, name, end } => {
                        let Some(passage) = self.passage(name, argc, rest)? else { break };
                        if !matches!(passage, Passage::Collect) && !self.names.is_due() {
                            if let Passage::Checked { bytes, .. } = passage {
                                passed += bytes;
                                self.applied = self.map.replica() + passed as u64;
                                continue;
                            }
                            self.reader.pass(argc);
                            passed += end;
                        } else if let Some(question) = self.names.question(name, &self.rules) {
                            self.pass(input.split_to(passed).freeze(), out);
                            return Ok(Fed::NeedsNames(question));
                        } else {
                            self.reader.collect();
                            self.pass(input.split_to(passed).freeze(), out);
                            passed = 0;
                        }
                    }
                    Head::Foreign => {
                        let byte = rest.first().copied().unwrap_or_default().escape_ascii().to_string();
                        return Err(FaultKind::Malformed {
                            what: "command stream",
                            detail: format!("\"{byte}\" where a command was expected"),
                        });
                    }
                }
            }
            if self.reader.is_collecting()
                && let Some(set) = self.begin_large_set(input, out)
            {
                self.large_set = Some(set);
                self.reader = CommandReader::default();
                continue;
            }
            match self.reader.read(input, &mut passed, self.limits.held_bytes_max)? {
                None => break,
                Some(CommandEnd::Passed) => self.applied = self.map.replica() + passed as u64,
                Some(CommandEnd::Collected(raw, command)) => {
                    self.command(raw, command, out)?;
                    if self.diverging || self.needs_full_sync {
                        break;
                    }
                }
            }
        }
        self.pass(input.split_to(passed).freeze(), out);
        Ok(Fed::Continues)
    }

    /// Decides whether a command can pass through without being collected. Returns `None` if that takes more input.
    fn passage(&self, name: &[u8], argc: u64, command: &[u8]) -> Result<Option<Passage>, FaultKind> {
        let original = self.names.original(name);
        if is_special(original)
            || self.rules.needs_database(original, self.map.leaves_out())
            || !self.names.is_kept(name)
        {
            return Ok(Some(Passage::Collect));
        }
        let passage = self.rules.passage(original, argc, command, &self.limits);
        self.rules.unless_key_is_missing(passage, original, command, &self.limits)
    }

    fn command(&mut self, raw: Bytes, command: Command, out: &mut Effects) -> Result<(), FaultKind> {
        let name = command.first().cloned().unwrap_or_default();
        let original = self.names.original(&name).to_ascii_uppercase();
        let is_usual = rules::is_usual_framing(&original, command.len());
        match &*original {
            b"MULTI" => self.in_transaction = true,
            b"EXEC" => self.in_transaction = false,
            b"SELECT" => {
                let db = command.get(1).and_then(|db| databases::number(db));
                self.rules.select(db);
                if self.rules.lacks_database(db) {
                    return self.leave_database(raw.len(), db, out);
                }
                self.map.leave_out(false);
                let is_repeated = is_usual && db.is_some() && db == self.db;
                if is_repeated && self.map.shift() > 0 && !self.in_transaction {
                    self.absorb_shift(raw.len(), 0, "select", out);
                    return Ok(());
                }
                self.db = db.or(self.db);
            }
            // A PING only keeps the link alive. A blank line does the same and is shorter, but the replica acknowledges it only
            // with the next command, so an idle link needs every other PING.
            b"PING" if self.map.shift() > 0 && !self.in_transaction && self.applied == self.map.replica() => {
                self.absorb_shift(raw.len(), 1, "ping", out);
                return Ok(());
            }
            _ => return self.rewrite(raw, command, out),
        }
        if !is_usual || !self.names.is_kept(&name) {
            return self.rewrite(raw, command, out);
        }
        self.pass_command(raw, out);
        Ok(())
    }

    fn rewrite(&mut self, raw: Bytes, command: Command, out: &mut Effects) -> Result<(), FaultKind> {
        let left_out = self.map.leaves_out();
        if self.is_resumed
            && let [name, script, ..] = command.as_slice()
            && self.rules.is_unjudged(self.names.original(name), script)
        {
            self.needs_full_sync = true;
            return Ok(());
        }
        let name = command.first().cloned().unwrap_or_default();
        let original = out.is_tapped().then(|| tapped::words(&command, &self.names));
        let rewritten =
            self.names.rewrite(&mut self.rules, command, &self.limits, self.in_transaction, left_out);
        self.names.note_sent(&rewritten.commands);
        if rewritten.rules.is_empty() {
            self.pass_command(raw, out);
            return Ok(());
        }
        let Rewritten { commands, rules, losses, .. } = rewritten;
        let losses: Vec<_> = losses.into_iter().map(|lost| lost.at(self.db.unwrap_or(0))).collect();
        if self.rules.pair().rdb.passes_in_spite_of(&losses)
            && self.names.is_kept(&name)
            && self.rules.missing_keys().is_empty()
        {
            self.pass_command(raw, out);
            return Ok(());
        }
        self.refuse(&losses)?;
        let mut older = BytesMut::new();
        resp::write_together(&mut older, &commands, self.in_transaction);
        self.diverging = self.identity.own_replid.is_none() && older.len() > raw.len();
        if self.diverging {
            return Ok(());
        }
        if let Some(original) = original {
            let sent = commands.iter().map(|command| tapped::words(command, &self.names)).collect();
            let message = TappedMessage { rules: rules.clone(), original, sent, losses: losses.clone() };
            out.note(Note::Tapped(Box::new(message)));
        }
        for loss in losses {
            self.lost |= loss.grade == Grade::Data;
            self.loss_unsaved |= self.lost && !self.identity.incomplete;
            out.note(Note::Lost(loss));
        }
        for rule in rules {
            out.note(Note::Translated(rule));
        }
        self.emit(raw.len(), &older, out);
        self.rules.missing_keys().check(&self.limits)
    }

    /// Handles a `SELECT` of a database that the replica lacks. The commands that follow are dropped and counted individually.
    fn leave_database(&mut self, taken: usize, db: Option<u64>, out: &mut Effects) -> Result<(), FaultKind> {
        let db = db.unwrap_or(0);
        let what = format!("database {db}, which the replica lacks");
        self.refuse(&[Loss { kind: DATABASE, grade: Grade::Data, what, key: None, db }])?;
        // Only the state of an own stream tells the next link what to omit.
        self.diverging = self.identity.own_replid.is_none();
        if !self.diverging {
            self.db = Some(db);
            self.emit(taken, &[], out);
            self.map.leave_out(true);
            out.note(Note::Translated(DATABASE));
        }
        Ok(())
    }

    fn refuse(&self, losses: &[Loss]) -> Result<(), FaultKind> {
        losses.iter().try_for_each(|loss| self.rules.pair().rdb.check_loss(loss, self.policy))
    }

    fn pass_command(&mut self, raw: Bytes, out: &mut Effects) {
        self.pass(raw, out);
        self.applied = self.map.replica();
    }

    fn pass(&mut self, raw: Bytes, out: &mut Effects) {
        self.map.passed(raw.len() as u64);
        out.send(REPLICA, raw);
    }

    /// Sends the translated command `older` in place of `taken` input bytes. Blank lines pad it to the original length, less any
    /// lead that the replica's offset has over the master's.
    fn emit(&mut self, taken: usize, older: &[u8], out: &mut Effects) {
        self.emit_rest(taken, 0, older, out);
    }

    /// Like [`Self::emit`], for a translation whose first commands, of `sent` bytes, have gone out already.
    fn emit_rest(&mut self, taken: usize, sent: usize, older: &[u8], out: &mut Effects) {
        let shift = self.map.shift();
        let room = usize::try_from(shift).unwrap_or(0);
        let padding = taken.saturating_sub(sent + older.len()).saturating_sub(room);
        // If no command follows the blank lines, a PING makes the replica count them at once.
        let ping = if older.is_empty() && !self.in_transaction && padding >= PING.len() { PING } else { b"" };
        let buffer = out.buffer(REPLICA);
        buffer.put_bytes(b'\n', padding - ping.len());
        buffer.put_slice(ping);
        buffer.put_slice(older);
        self.map.translated(taken as u64, (sent + padding + older.len()) as u64);
        if !(older.is_empty() && ping.is_empty()) {
            self.applied = self.map.replica();
        }
        if self.map.shift() != shift {
            out.note(Note::Shift(self.map.shift()));
        }
    }

    /// Reduces the lead of the replica's offset over the master's, by replacing `taken` bytes of no-op input with a shorter run
    /// of blank lines. At least `least` blank lines are sent.
    fn absorb_shift(&mut self, taken: usize, least: usize, rule: &'static str, out: &mut Effects) {
        let room = usize::try_from(self.map.shift()).unwrap_or(0);
        let blank_lines = taken.saturating_sub(room).max(least);
        out.buffer(REPLICA).put_bytes(b'\n', blank_lines);
        // A replica that has the command before also has this, although blank lines count only with the next
        // command.
        self.map.translated(taken as u64, 0);
        self.map.translated(0, blank_lines as u64);
        out.note(Note::Translated(rule));
        out.note(Note::Shift(self.map.shift()));
    }

    /// Persists the offset map changes made since the last call. This must happen before the corresponding output is sent.
    fn journal(&mut self, out: &mut Effects) {
        let loses = std::mem::take(&mut self.loss_unsaved);
        self.identity.incomplete |= loses;
        if self.identity.is_reader {
            self.map.take_steps();
            return;
        }
        let lacked_keys = self.lacks_keys;
        // A command that makes the offsets differ is not sent on this link.
        if !self.diverging {
            self.lacks_keys = !self.rules.missing_keys().is_empty();
        }
        let changes = loses || lacked_keys != self.lacks_keys;
        let Some(own_replid) = &self.identity.own_replid else {
            if changes {
                self.save_master_state(out);
            }
            return;
        };
        if loses {
            out.push(Effect::Save(self.identity.master_key(), resume_state::forked(true)));
        }
        if self.lacks_keys && !changes {
            self.map.take_steps();
        } else if changes || self.journal_bytes > JOURNAL_BYTES_MAX {
            self.save_whole(out);
        } else if let Some(steps) = self.map.take_steps() {
            self.journal_bytes += steps.len();
            out.push(Effect::Append(ReplicationIdentity::own_key(own_replid.clone()), steps));
        }
    }

    /// Saves the whole offset map. Does nothing for a replica that uses the master's replication ID, which needs no map.
    pub fn save_whole(&mut self, out: &mut Effects) {
        let ReplicationIdentity {
            master_replid,
            follower,
            own_replid: Some(own_replid),
            incomplete,
            is_reader: false,
            ..
        } = &self.identity
        else {
            return;
        };
        self.journal_bytes = 0;
        let state = if self.lacks_keys {
            resume_state::unknown()
        } else {
            resume_state::own_replid(master_replid, follower, *incomplete, &mut self.map)
        };
        out.push(Effect::Save(ReplicationIdentity::own_key(own_replid.clone()), state));
    }

    /// Saves the replica's position for the next link.
    pub fn save(mut self, out: &mut Effects) {
        self.save_whole(out);
    }

    /// Forces a full sync the next time this replica connects.
    pub fn force_full_sync(self, out: &mut Effects) {
        if self.identity.is_reader {
            return;
        }
        let master_key = self.identity.master_key();
        let key = self.identity.own_replid.map_or(master_key, ReplicationIdentity::own_key);
        out.push(Effect::Save(key, resume_state::unknown()));
    }
}

/// Returns whether a command controls the stream (transactions, database selection, keepalive) rather than writing data.
fn is_special(name: &[u8]) -> bool {
    ["MULTI", "EXEC", "SELECT", "PING"].iter().any(|special| name.eq_ignore_ascii_case(special.as_bytes()))
}
