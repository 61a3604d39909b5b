use bytes::{Buf, BufMut, Bytes, BytesMut};
use segue_core::{FaultKind, Grade, Limits, Loss, LossPolicy, Refusal, Release, Verdict};

use super::{
    Layout,
    familiar::{self, Familiar, Form},
    layout_at,
};
use crate::{
    configuration::TargetStore,
    modules::json,
    rdb::{self, Content, Progress},
    releases::{Pair, StoreKind, verdict},
    resp::{self, Command, CommandEnd, CommandReader, Head},
    rules::{self, Passage, RESTORE_PAYLOAD_AT, Rewritten, Rules, commands, is_restore, names::Names},
};

/// A streaming rewriter that converts the files of an AOF to a format that another release can load.
///
/// If the target release can load the source's files directly, only module content is rewritten, because a release name doesn't
/// say which modules a server has loaded.
///
/// Feed the files in the order in which a server loads them, calling [`Rewriter::end_file`] after each. For a target with
/// [`Layout::File`], all output must be written to a single file.
///
/// Memory use is bounded: a command being rewritten and the deferred parts of the snapshot take at most
/// [`Limits::held_bytes_max`]. Everything else is streamed through.
pub struct Rewriter {
    rules: Rules,
    names: Names,
    policy: LossPolicy,
    limits: Limits,
    layout: Layout,
    /// Whether the target can load everything that the source release writes, apart from module content.
    loads_all: bool,
    /// Whether the input may be a plain RDB file, in which case trailing bytes are ignored as a server would ignore them.
    may_be_rdb: bool,
    /// Number of trailing bytes ignored after the end of an RDB file.
    ignored_bytes: u64,
    stage: Stage,
    reader: CommandReader,
    familiar: Familiar,
    in_transaction: bool,
    /// Whether `MULTI` and `EXEC` are omitted.
    unwraps_transactions: bool,
    /// The database currently selected in the input.
    db: u64,
    highest_db: u64,
    /// The database currently selected in the output.
    written_db: u64,
    files_ended: u64,
    /// Number of bytes read and written for the current file.
    done: Kept,
    /// The input and output byte counts at the end of the last command that left no transaction open.
    kept: Kept,
    /// Summary of the input so far, excluding the snapshot currently being read.
    content: Content,
    caveat: Option<&'static str>,
    /// The number of keys in the snapshots that have ended.
    snapshot_keys: u64,
}

enum Stage {
    Start,
    Snapshot(Box<rdb::Rewriter>),
    BehindSnapshot,
    Commands,
    /// Discarding trailing bytes after the end of an RDB file.
    Ignored,
}

/// Whether an AOF file ended cleanly or was truncated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ending {
    Whole,
    /// The file ends in the middle of a command or transaction, as after a crash. Every release loads the last file up to its
    /// last complete command (`aof-load-truncated yes`), so the output must be truncated to this point.
    CutOff(Kept),
}

/// A position in one AOF file, as corresponding byte counts in the input and the output.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Kept {
    /// Number of input bytes up to this position.
    pub read_bytes: u64,
    /// Number of output bytes up to this position.
    pub written_bytes: u64,
}

/// The start of a file that consists of whole keys, commands and transactions.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Whole {
    pub bytes: u64,
    /// The number of keys in the snapshots so far.
    pub keys: u64,
    /// Whether it ends within a snapshot.
    pub is_in_snapshot: bool,
}

/// Maximum length of an annotation line, well above anything that a server writes.
const ANNOTATION_BYTES_MAX: usize = 1024;

impl Rewriter {
    /// Creates a rewriter from one release to another. An unknown release gets the same stand-in as on a replication link;
    /// returns `None` if there is no suitable stand-in.
    #[must_use]
    pub fn new(from: &Release, to: &Release, policy: LossPolicy, limits: Limits) -> Option<Self> {
        let pair = Pair::new(from, to)?;
        let mut rules = Rules::new(pair, policy);
        rules.select(Some(0));
        Some(Self {
            layout: layout_at(rules.pair().to),
            loads_all: verdict(from, to) == Verdict::Same,
            may_be_rdb: false,
            ignored_bytes: 0,
            rules,
            names: Names::default(),
            policy,
            limits,
            stage: Stage::Start,
            reader: CommandReader::default(),
            familiar: Familiar::default(),
            in_transaction: false,
            unwraps_transactions: false,
            db: 0,
            highest_db: 0,
            written_db: 0,
            files_ended: 0,
            done: Kept::default(),
            kept: Kept::default(),
            content: Content::default(),
            caveat: None,
            snapshot_keys: 0,
        })
    }

    /// Applies the configuration of the server that will load the files.
    #[must_use]
    pub fn for_store(self, store: &TargetStore) -> Self {
        Self { names: Names::of_both(&store.renamed), ..self.with_pair(|pair| store.add_to(&mut pair.rdb)) }
    }

    /// Marks these module types as unavailable on the target server, overriding [`Self::for_store`].
    #[doc(hidden)]
    #[must_use]
    pub fn without_module_types(self, types: &[String]) -> Self {
        self.with_pair(|pair| pair.rdb.configuration.modules.exclude(types))
    }

    /// Assumes that Redis and Valkey each had their own JSON module, unless `is_shared`. Call this after the modules are set.
    #[doc(hidden)]
    #[must_use]
    pub fn with_json_module(self, is_shared: bool) -> Self {
        let Pair { from, to, .. } = self.rules.pair();
        let is_to_valkey = to.line == StoreKind::Valkey;
        if is_shared || is_to_valkey == (from.line == StoreKind::Valkey) {
            return self;
        }
        self.with_pair(|pair| pair.rdb.configuration.modules.cross_json(is_to_valkey))
    }

    /// Omits `MULTI` and `EXEC` if `unwraps`, but keeps the commands between them. That loads the same data, because no client runs
    /// during a load. An incomplete transaction is still [cut off](Ending::CutOff) as a whole.
    #[doc(hidden)]
    #[must_use]
    pub fn unwrapping_transactions(self, unwraps: bool) -> Self {
        Self { unwraps_transactions: unwraps, ..self }
    }

    fn with_pair(self, change: impl FnOnce(&mut Pair)) -> Self {
        let mut pair = self.rules.pair().clone();
        change(&mut pair);
        let mut rules = Rules::new(pair, self.policy);
        rules.select(Some(self.db));
        Self { rules, ..self }
    }

    /// Assumes that the target release may have written the file itself. This disables the rules for commands that the target
    /// accepts but that behave differently in newer releases.
    #[doc(hidden)]
    #[must_use]
    pub fn with_targets_meanings(self) -> Self {
        let of_meaning =
            commands::rules().filter(|rule| rule.sent_from.is_some() && !rule.form.starts_with("FUNCTION"));
        let names: Vec<_> = of_meaning.map(|rule| rule.name.to_owned()).collect();
        Self { rules: self.rules.without(&names), ..self }
    }

    /// Returns a summary of the content seen in the input so far.
    #[doc(hidden)]
    #[must_use]
    pub fn content(&self) -> Content {
        let mut content = self.content.clone();
        if let Stage::Snapshot(rewriter) = &self.stage {
            content.add(rewriter.content());
        }
        content
    }

    /// Describes how the commands so far may have another result on the target, although no loss was reported.
    #[doc(hidden)]
    #[must_use]
    pub const fn caveat(&self) -> Option<&'static str> {
        self.caveat
    }

    /// Also accepts a plain RDB file as input. As on a server, trailing bytes are ignored, such as a replication EOF mark that a
    /// tool saved along with the file.
    #[must_use]
    pub fn or_rdb(self) -> Self {
        Self { may_be_rdb: true, ..self }
    }

    /// Returns the number of trailing bytes ignored after the end of an RDB file.
    #[must_use]
    pub const fn ignored_bytes(&self) -> u64 {
        self.ignored_bytes
    }

    /// Consumes as much as possible from the front of `input`, appends the rewritten bytes to `out`, and adds any dropped content
    /// to `losses`. An incomplete unit is left in `input`.
    ///
    /// # Errors
    ///
    /// The same as for [`rdb::Rewriter::feed`]. Do not call this again after an error.
    pub fn feed(
        &mut self,
        input: &mut BytesMut,
        out: &mut BytesMut,
        losses: &mut Vec<Loss>,
    ) -> Result<(), FaultKind> {
        let mut editor = Editor { done: self.done, input, out };
        let fed = self.advance(&mut editor, losses);
        self.done = editor.done;
        fed
    }

    /// Finishes the current file so that the next one can be fed. `left` is the file's unconsumed input.
    ///
    /// # Errors
    ///
    /// [`FaultKind::Truncated`] if the file ends inside a snapshot, because no release can load a partial snapshot.
    pub fn end_file(&mut self, left: &[u8]) -> Result<Ending, FaultKind> {
        if let Stage::Snapshot(rewriter) = &self.stage {
            rewriter.finish()?;
        }
        let whole = left.is_empty() && self.reader.is_idle() && !self.in_transaction;
        let ending = if whole { Ending::Whole } else { Ending::CutOff(self.kept) };
        self.leave_file();
        Ok(ending)
    }

    /// Moves on to the next file, even if the current one is incomplete.
    #[doc(hidden)]
    pub fn leave_file(&mut self) {
        self.content = self.content();
        // Every file is loaded by a client of its own, which begins in database 0.
        (self.stage, self.reader, self.in_transaction, self.db) =
            (Stage::Start, CommandReader::default(), false, 0);
        self.rules.select(Some(self.db));
        if self.layout == Layout::Folder {
            self.written_db = 0;
        }
        self.files_ended = self.files_ended.saturating_add(1);
        (self.done, self.kept) = (Kept::default(), Kept::default());
    }

    /// Returns the highest database number selected so far.
    #[must_use]
    pub const fn highest_database(&self) -> u64 {
        self.highest_db
    }

    /// Returns the number of bytes of the current file consumed so far.
    #[must_use]
    pub const fn position(&self) -> u64 {
        self.done.read_bytes
    }

    /// Returns how much of the current file is whole. This may also be called after an error.
    #[doc(hidden)]
    #[must_use]
    pub fn whole(&self) -> Whole {
        let Stage::Snapshot(rewriter) = &self.stage else {
            return Whole { bytes: self.kept.read_bytes, keys: self.snapshot_keys, is_in_snapshot: false };
        };
        let (bytes, keys) = rewriter.whole_items();
        Whole { bytes, keys: self.snapshot_keys.saturating_add(keys), is_in_snapshot: true }
    }

    fn advance(&mut self, editor: &mut Editor<'_>, losses: &mut Vec<Loss>) -> Result<(), FaultKind> {
        loop {
            match &mut self.stage {
                Stage::Start => match editor.input.first() {
                    None => return Ok(()),
                    // Every snapshot begins with an upper-case letter (`REDIS`, `VALKEY`), and no command
                    // does.
                    Some(first) if !first.is_ascii_uppercase() => self.stage = Stage::Commands,
                    Some(_) if self.layout == Layout::File && self.files_ended > 0 => {
                        return Err(malformed("a snapshot that is not at the start of the AOF"));
                    }
                    Some(_) => {
                        let target = self.rules.pair().rdb.clone();
                        let rewriter = rdb::Rewriter::new(target, self.policy, self.limits);
                        self.stage = Stage::Snapshot(Box::new(rewriter));
                    }
                },
                Stage::Snapshot(rewriter) => {
                    let known = losses.len();
                    let progress = rewriter.feed(editor.input, editor.out, losses);
                    let lost = losses.get(known..).unwrap_or_default();
                    lost.iter().for_each(|loss| self.rules.lost_in_snapshot(loss));
                    editor.done = Kept { read_bytes: rewriter.position(), written_bytes: rewriter.emitted() };
                    if progress? == Progress::More {
                        return Ok(());
                    }
                    self.kept = editor.done;
                    self.snapshot_keys = self.snapshot_keys.saturating_add(rewriter.whole_items().1);
                    self.content.add(rewriter.content());
                    self.highest_db = self.highest_db.max(rewriter.database());
                    self.stage = Stage::BehindSnapshot;
                }
                Stage::BehindSnapshot => {
                    let Some(first) = editor.input.first() else { return Ok(()) };
                    let is_ignored = self.may_be_rdb && !begins_commands(*first);
                    self.stage = if is_ignored { Stage::Ignored } else { Stage::Commands };
                }
                Stage::Ignored => {
                    let len = editor.input.len();
                    self.ignored_bytes = self.ignored_bytes.saturating_add(len as u64);
                    editor.skip(len);
                    return Ok(());
                }
                Stage::Commands => {
                    // The first `passed` bytes pass unchanged, and are moved in one piece.
                    let mut passed = 0;
                    let read = self.commands(editor, &mut passed, losses);
                    editor.pass(passed);
                    return read;
                }
            }
        }
    }

    fn commands(
        &mut self,
        editor: &mut Editor<'_>,
        passed: &mut usize,
        losses: &mut Vec<Loss>,
    ) -> Result<(), FaultKind> {
        loop {
            self.pass_familiar(editor, passed);
            let is_annotation = self.reader.is_idle() && editor.input.get(*passed) == Some(&b'#');
            let ended = if is_annotation {
                self.annotation(editor, passed)?
            } else {
                self.next_command(editor, passed, losses)?
            };
            if !ended {
                return Ok(());
            }
            if !self.in_transaction {
                self.kept = editor.after(*passed);
            }
        }
    }

    /// Fast path: passes through a run of commands already known to need no rewriting. Does nothing while commands must be
    /// checked individually: when the output has a different database selected, the target lacks the current database, or keys
    /// have been dropped.
    fn pass_familiar(&mut self, editor: &Editor<'_>, passed: &mut usize) {
        let is_plain =
            self.written_db == self.db && !self.leaves_out() && self.rules.missing_keys().is_empty();
        if !is_plain || !self.reader.is_idle() {
            return;
        }
        let rest = editor.input.get(*passed..).unwrap_or_default();
        let run = self.familiar.run(rest, self.in_transaction, self.limits.held_bytes_max);
        if let Some(stop) = run.last_stop {
            self.kept = editor.after(*passed + stop);
        }
        self.in_transaction = run.in_transaction;
        *passed += run.bytes;
    }

    /// Passes an annotation through, or drops it if the target doesn't support annotations. Returns false if the annotation is
    /// incomplete.
    fn annotation(&self, editor: &mut Editor<'_>, passed: &mut usize) -> Result<bool, FaultKind> {
        let Some(len) = annotation_len(editor.input.get(*passed..).unwrap_or_default())? else {
            return Ok(false);
        };
        if self.layout == Layout::Folder {
            *passed += len;
        } else {
            editor.pass(std::mem::take(passed));
            editor.skip(len);
        }
        Ok(true)
    }

    /// Continues the current command, or begins the next one. Returns false while the command is incomplete.
    fn next_command(
        &mut self,
        editor: &mut Editor<'_>,
        passed: &mut usize,
        losses: &mut Vec<Loss>,
    ) -> Result<bool, FaultKind> {
        if self.reader.is_idle() {
            let rest = editor.input.get(*passed..).unwrap_or_default();
            match resp::head(rest)? {
                Head::Incomplete => return Ok(false),
                Head::Command { argc, name, end } => {
                    let is_select = self.names.original(name).eq_ignore_ascii_case(b"SELECT");
                    self.content.has_data |= !is_select;
                    let Some(passage) = self.passage(name, argc, rest)? else { return Ok(false) };
                    if !is_restore(self.names.original(name)) {
                        self.familiar.learn_passed(name, argc, rest, passage);
                    }
                    if self.written_db != self.db && !is_select && !self.leaves_out() {
                        editor.pass(std::mem::take(passed));
                        editor.put(&select(self.db));
                        self.written_db = self.db;
                    }
                    if !matches!(passage, Passage::Collect) {
                        self.reader.pass(argc);
                        *passed += end;
                    } else {
                        editor.pass(std::mem::take(passed));
                        self.reader.collect();
                    }
                }
                Head::Blank(_) | Head::Foreign => {
                    let byte = rest.first().copied().unwrap_or_default().escape_ascii();
                    return Err(malformed(&format!("\"{byte}\" where a command was expected")));
                }
            }
        }
        let before = editor.input.len();
        let end = self.reader.read(editor.input, passed, self.limits.held_bytes_max)?;
        editor.done.read_bytes += (before - editor.input.len()) as u64;
        match end {
            None => return Ok(false),
            Some(CommandEnd::Passed) => {}
            Some(CommandEnd::Collected(raw, command)) => self.command(&raw, command, editor, losses)?,
        }
        Ok(true)
    }

    /// Decides whether a command can pass through without being collected. Returns `None` if that takes more input.
    fn passage(&self, name: &[u8], argc: u64, command: &[u8]) -> Result<Option<Passage>, FaultKind> {
        let is_kept = self.names.is_kept(name);
        let name = self.names.original(name);
        if is_special(name) || !is_kept || self.rules.needs_database(name, self.leaves_out()) {
            return Ok(Some(Passage::Collect));
        }
        if !self.loads_all || !is_restore(name) || argc <= RESTORE_PAYLOAD_AT as u64 {
            let passage = if !self.loads_all {
                self.rules.passage(name, argc, command, &self.limits)
            } else if self.rules.knows(name) && !self.rules.follows_losses(name) {
                Some(Passage::ByCount)
            } else {
                Some(Passage::Collect)
            };
            return self.rules.unless_key_is_missing(passage, name, command, &self.limits);
        }
        // Payloads can be larger than the limit, so only those of modules are collected.
        let held_bytes_max = self.limits.held_bytes_max;
        let start = command.get(..held_bytes_max).unwrap_or(command);
        Ok(match resp::first_byte(start, RESTORE_PAYLOAD_AT)? {
            Some(rdb::TYPE_MODULE_2) => Some(Passage::Collect),
            Some(_) => Some(Passage::Single),
            None if start.len() < held_bytes_max => None,
            None => Some(Passage::Collect),
        })
    }

    fn command(
        &mut self,
        raw: &Bytes,
        command: Command,
        editor: &mut Editor<'_>,
        losses: &mut Vec<Loss>,
    ) -> Result<(), FaultKind> {
        let name = command.first().cloned().unwrap_or_default();
        let original = self.names.original(&name).to_ascii_uppercase();
        let form = match &*original {
            b"MULTI" => {
                self.in_transaction = true;
                Some(Form::Multi)
            }
            b"EXEC" => {
                self.in_transaction = false;
                Some(Form::Exec)
            }
            b"SELECT" => {
                let db = command.get(1).and_then(|db| resp::integer(db));
                self.db = db.and_then(|db| u64::try_from(db).ok()).unwrap_or(self.db);
                self.highest_db = self.highest_db.max(self.db);
                self.rules.select(Some(self.db));
                // The commands behind it are omitted, and counted one by one.
                if self.leaves_out() {
                    return Ok(());
                }
                self.written_db = self.db;
                None
            }
            _ => return self.rewrite(raw, command, editor, losses),
        };
        if form.is_some() && self.unwraps_transactions {
            self.content.is_changed = true;
            return Ok(());
        }
        if !rules::is_usual_framing(&original, command.len()) || !self.names.is_kept(&name) {
            return self.rewrite(raw, command, editor, losses);
        }
        if let Some(form) = form {
            self.familiar.learn(&name, 1, form);
        }
        editor.put(raw);
        Ok(())
    }

    /// Returns whether the target server lacks the current database.
    fn leaves_out(&self) -> bool {
        self.rules.lacks_database(Some(self.db))
    }

    fn rewrite(
        &mut self,
        raw: &Bytes,
        command: Command,
        editor: &mut Editor<'_>,
        losses: &mut Vec<Loss>,
    ) -> Result<(), FaultKind> {
        if let Some(name) = command.first()
            && name.eq_ignore_ascii_case(json::INCREMENT.as_bytes())
            && self.rules.pair().rdb.configuration.modules.dialects_of(name).is_some()
        {
            self.caveat = Some(json::CAVEAT);
        }
        let left_out = self.leaves_out();
        let is_timed_set = familiar::is_timed_set(&command);
        let Rewritten { commands, rules, losses: lost, .. } =
            self.names.rewrite(&mut self.rules, command, &self.limits, self.in_transaction, left_out);
        if rules.is_empty() {
            if is_timed_set {
                self.familiar.learn(b"SET", familiar::TIMED_SET_ARGC, Form::TimedSet);
            }
            editor.put(raw);
            return Ok(());
        }
        for lost in lost {
            let loss = lost.at(self.db);
            if loss.grade == Grade::Data && self.policy == LossPolicy::Refuse {
                let to = self.rules.pair().to_release.clone();
                return Err(FaultKind::Refused(Refusal::Loss { to, loss: Box::new(loss) }));
            }
            losses.push(loss);
        }
        let mut older = BytesMut::new();
        resp::write_together(&mut older, &commands, self.in_transaction || self.unwraps_transactions);
        self.content.is_changed |= older != *raw;
        editor.put(&older);
        self.rules.missing_keys().check(&self.limits)
    }
}

/// The input and output buffers, with counts of the bytes read and written.
struct Editor<'a> {
    input: &'a mut BytesMut,
    out: &'a mut BytesMut,
    done: Kept,
}

impl Editor<'_> {
    fn pass(&mut self, len: usize) {
        self.out.put_slice(self.input.get(..len).unwrap_or_default());
        self.done.written_bytes += len as u64;
        self.skip(len);
    }

    fn skip(&mut self, len: usize) {
        self.input.advance(len);
        self.done.read_bytes += len as u64;
    }

    fn put(&mut self, bytes: &[u8]) {
        self.out.put_slice(bytes);
        self.done.written_bytes += bytes.len() as u64;
    }

    /// Returns what the byte counts will be after another `passed` bytes are copied through.
    const fn after(&self, passed: usize) -> Kept {
        let Kept { read_bytes, written_bytes } = self.done;
        Kept { read_bytes: read_bytes + passed as u64, written_bytes: written_bytes + passed as u64 }
    }
}

/// Returns whether `first` can start the command section that follows an AOF's RDB preamble.
#[must_use]
pub const fn begins_commands(first: u8) -> bool {
    matches!(first, b'*' | b'#')
}

/// Returns the length of the annotation at the start of `input`, including its newline, or `None` if it is incomplete.
fn annotation_len(input: &[u8]) -> Result<Option<usize>, FaultKind> {
    let window = input.get(..ANNOTATION_BYTES_MAX).unwrap_or(input);
    match window.iter().position(|&byte| byte == b'\n') {
        Some(end) => Ok(Some(end + 1)),
        None if window.len() == ANNOTATION_BYTES_MAX => Err(malformed("an annotation without an end")),
        None => Ok(None),
    }
}

fn select(db: u64) -> BytesMut {
    let mut command = BytesMut::new();
    resp::write(&mut command, &["SELECT".to_owned(), db.to_string()]);
    command
}

/// Returns whether a command changes the transaction state or the selected database.
fn is_special(name: &[u8]) -> bool {
    ["MULTI", "EXEC", "SELECT"].iter().any(|special| name.eq_ignore_ascii_case(special.as_bytes()))
}

fn malformed(detail: &str) -> FaultKind {
    FaultKind::Malformed { what: "AOF", detail: detail.to_owned() }
}
