use bytes::{BufMut, BytesMut};
use segue_core::{FaultKind, Grade, Limits, Loss, LossPolicy};

use super::{
    content::Content,
    editor::{Deferred, Editor},
    encoding::{self, Damage},
    item_state::{ItemState, module_type},
    layout::{self, DecidedBy, Fallback, FieldKind, Item, OPCODE_FIRST, Op, Role, Step, TargetField},
    rewriter::ItemEnd,
    strings::PartialString,
    target::Target,
    templates::Templates,
    versions::{self, Codes},
};
use crate::modules::{json, json_numbers::Scanner};

/// Parses RDB items one at a time using the tables in [`layout`], and emits the parts that the target can load. It can pause
/// after any byte and resume on the next call.
///
/// The stack depth is bounded by the nesting of the layouts, regardless of the input.
#[derive(Debug)]
pub struct Walk {
    pub target: Target,
    policy: LossPolicy,
    /// Whether the output is discarded. If so, listpacks aren't converted, since that conversion never causes a loss.
    pub is_check: bool,
    codes: Codes,
    /// Whether the snapshot ends with a checksum.
    pub has_checksum: bool,
    pub item: &'static Item,
    pub fate: Fate,
    stack: Vec<Frame>,
    /// The string currently being read.
    pub text: Option<PartialString>,
    pub state: ItemState,
    pub content: Content,
    pub templates: Templates,
    /// The part of [`Self::text`] buffered so far, or the most recent output of its LZF decoder.
    pub buffer: Vec<u8>,
    /// Reusable scratch buffer for decompressing listpacks. `ziplist` is the equivalent for building ziplists.
    pub unpacked: Vec<u8>,
    pub ziplist: Vec<u8>,
    pub code: u8,
    pub item_ends: Option<Vec<ItemEnd>>,
    /// The number of input bytes up to the end of the last whole item, and the number of keys in them.
    pub whole_bytes: u64,
    pub whole_keys: u64,
    /// Byte offset of the current item in the snapshot.
    start: u64,
}

/// How an RDB item is handled.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fate {
    /// The item passes unchanged.
    Native,
    /// The item is converted to another encoding, usually an older one.
    Older,
    LeftOut,
}

/// Why a call to [`Walk::run`] returned.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reached {
    /// The input ran out in the middle of an item.
    InputEnd,
    ItemEnd,
}

#[derive(Clone, Copy, Debug)]
struct Frame {
    steps: &'static [Step],
    next: usize,
    /// Repetitions left, including the current one.
    times: u64,
}

/// Name of the synthetic consumer that is given the pending entries not assigned to any consumer.
const NACKED_CONSUMER: &[u8] = b"segue:nacked";

/// The default for both stream idempotence settings: 100 seconds, and 100 IDs per producer.
const IDEMPOTENCE_DEFAULT: u64 = 100;

const NO_TTL: i64 = -1;

/// The latest hash field expiry time that Redis supports, in Unix ms.
const FIELD_TTL_MAX: i64 = (1 << 46) - 1;

/// Maximum size of an incomplete token left in the input between calls. The longest token is a score in text form.
pub const TOKEN_BYTES_MAX: usize = 254;

/// The type bytes of listpack-encoded hashes, sorted sets, lists and sets.
const LISTPACKS: [u8; 4] = [16, 17, 18, 20];

impl Walk {
    pub fn new(target: Target, policy: LossPolicy) -> Self {
        Self {
            target,
            policy,
            is_check: false,
            codes: Codes::Redis,
            has_checksum: true,
            item: &layout::UNKNOWN,
            fate: Fate::Native,
            stack: Vec::new(),
            text: None,
            state: ItemState::default(),
            content: Content::default(),
            templates: Templates::default(),
            buffer: Vec::new(),
            unpacked: Vec::new(),
            ziplist: Vec::new(),
            code: 0,
            item_ends: None,
            whole_bytes: 0,
            whole_keys: 0,
            start: 0,
        }
    }

    pub fn deferred(limits: &Limits) -> Deferred {
        Deferred::new(limits.held_bytes_max)
    }

    /// Sets the RDB version of the input, which must be a supported version.
    pub fn read_as(&mut self, version: u16) {
        self.codes = versions::codes(version).unwrap_or(Codes::Redis);
        self.has_checksum = versions::has_checksum(version);
    }

    /// Starts a new item by consuming its code, which is at offset `position` in the snapshot. `has_key` is false for DUMP
    /// payloads, whose values have no key.
    pub fn begin(
        &mut self,
        code: u8,
        position: u64,
        has_key: bool,
        editor: &mut Editor<'_>,
    ) -> Result<(), FaultKind> {
        (self.code, self.start) = (code, position);
        self.state.reset(has_key);
        self.item = match layout::find(self.codes, code) {
            Some(item) => item,
            None if code >= OPCODE_FIRST || !has_key => return Err(self.unknown()),
            None => &layout::UNKNOWN,
        };
        let (mut becomes, mut body) = (code, self.item.body);
        let lacks_database =
            self.target.configuration.lacks_database(self.state.db) && self.item.is_of_database();
        // Such a value is lost as a whole, whatever else it would lose.
        self.state.lost = lacks_database;
        self.fate = match self.item.older {
            _ if lacks_database => Fate::LeftOut,
            _ if self.target.loads(self.item) || self.is_check && LISTPACKS.contains(&code) => Fate::Native,
            Fallback::As(forms) => match forms.iter().find(|form| self.target.loads_type(form.code)) {
                Some(form) => {
                    becomes = form.code;
                    body = form.body.unwrap_or(body);
                    Fate::Older
                }
                None => Fate::LeftOut,
            },
            Fallback::Hint | Fallback::Lost(_) => Fate::LeftOut,
        };
        self.content.has_data |= self.item.role == Role::Value || self.item.decided == DecidedBy::Engine;
        self.content.is_changed |= self.fate != Fate::Native;
        match self.item.role {
            Role::Attribute => editor.defer(),
            Role::Alone => editor.commit(),
            Role::Value => {}
        }
        match (self.fate, self.item.decided) {
            // Other attributes of the same key stay.
            (Fate::LeftOut, _) if self.item.role != Role::Attribute => editor.discard(),
            (_, DecidedBy::Module | DecidedBy::Database | DecidedBy::Engine)
            | (Fate::Older, DecidedBy::FieldTtls) => editor.defer(),
            _ if self.item.role == Role::Value => editor.commit(),
            _ => {}
        }
        match self.fate {
            Fate::Native => editor.pass(1)?,
            Fate::LeftOut => editor.skip(1),
            Fate::Older => {
                editor.room(1)?;
                editor.skip(1);
                editor.put(&[becomes]);
            }
        }
        self.push(body, 1);
        if has_key && self.item.role == Role::Value {
            self.push(layout::KEY, 1);
        }
        Ok(())
    }

    /// Returns how many bytes of the current item have been dropped, up to offset `position` in the snapshot.
    pub fn left_out_bytes(&self, position: u64) -> u64 {
        if self.fate == Fate::LeftOut { position.saturating_sub(self.start) } else { 0 }
    }

    /// Processes the current item until it is complete or the input runs out.
    pub fn run(&mut self, editor: &mut Editor<'_>, losses: &mut Vec<Loss>) -> Result<Reached, FaultKind> {
        loop {
            if self.text.is_some() && !self.run_text(editor, losses)? {
                return Ok(Reached::InputEnd);
            }
            let Some(frame) = self.stack.last_mut() else { break };
            let Some(step) = frame.steps.get(frame.next) else {
                frame.next = 0;
                frame.times -= 1;
                if frame.times == 0 {
                    self.stack.pop();
                }
                continue;
            };
            if !self.step(*step, editor, losses)? {
                return Ok(Reached::InputEnd);
            }
        }
        self.end(losses)?;
        Ok(Reached::ItemEnd)
    }

    /// Executes one layout step. Returns false if more input is needed.
    fn step(
        &mut self,
        step: Step,
        editor: &mut Editor<'_>,
        losses: &mut Vec<Loss>,
    ) -> Result<bool, FaultKind> {
        let pass = self.passes(step);
        match step.op {
            Op::Number(kind) => {
                let Some((value, size)) = self.number(editor)? else { return Ok(false) };
                editor.take(size, pass)?;
                self.advance();
                self.notice(kind, value, pass, editor, losses)?;
            }
            Op::Bytes(count, kind) => {
                let Some(bytes) = editor.rest().get(..count) else { return Ok(false) };
                editor.take(count, pass)?;
                self.advance();
                if kind != FieldKind::None {
                    let value = bytes.first_chunk().map_or(0, |le| u64::from_le_bytes(*le));
                    self.notice(kind, value, pass, editor, losses)?;
                }
            }
            Op::TextScore => {
                let Some(&len) = editor.rest().first() else { return Ok(false) };
                let size = if len < 253 { 1 + usize::from(len) } else { 1 };
                if editor.rest().len() < size {
                    return Ok(false);
                }
                editor.take(size, pass)?;
                self.advance();
            }
            Op::Repeat(steps) => {
                let Some((times, size)) = self.number(editor)? else { return Ok(false) };
                editor.take(size, pass)?;
                self.advance();
                self.push(steps, times);
            }
            Op::Times(steps) => {
                self.advance();
                self.push(steps, self.state.times);
            }
            Op::Node => {
                let Some((container, size)) = self.number(editor)? else { return Ok(false) };
                let string =
                    layout::node(container).ok_or_else(|| self.damage(Damage("unknown list container")))?;
                editor.take(size, pass && self.fate == Fate::Native)?;
                self.advance();
                self.push(string, 1);
            }
            Op::Element => {
                let Some((kind, size)) = self.number(editor)? else { return Ok(false) };
                let element = layout::element(kind)
                    .ok_or_else(|| self.damage(Damage("unknown kind of array element")))?;
                editor.take(size, pass)?;
                self.advance();
                self.push(element, 1);
            }
            Op::Own(own) => {
                self.advance();
                self.put_field(own, editor, losses)?;
            }
            Op::Consumers(steps) => {
                let Some((consumers, size)) = self.number(editor)? else { return Ok(false) };
                editor.take(size, pass && self.fate != Fate::Older)?;
                if self.fate == Fate::Older {
                    self.state.stream.consumers = consumers;
                    editor.defer();
                }
                self.advance();
                self.push(steps, consumers);
            }
            Op::Nacked => {
                let Some((ids, size)) = self.number(editor)? else { return Ok(false) };
                editor.take(size, pass && self.fate != Fate::Older)?;
                if self.fate == Fate::Older {
                    self.assign_nacked(ids, editor, losses)?;
                }
                self.advance();
                self.push(layout::IDS, ids);
            }
            Op::ModuleValues => {
                let Some((kind, size)) = self.number(editor)? else { return Ok(false) };
                editor.take(size, pass)?;
                if kind == 0 {
                    self.advance();
                } else {
                    let value = layout::module_value(kind);
                    let value = value.ok_or_else(|| self.damage(Damage("unknown kind of module value")))?;
                    if !layout::is_module_number(kind) {
                        self.lose_module_data(losses)?;
                    }
                    self.push(value, 1);
                }
            }
            Op::Text(_) | Op::PlainNode | Op::Packed(_) => {
                if !self.begin_text(step.op, pass, editor, losses)? {
                    return Ok(false);
                }
            }
        }
        Ok(true)
    }

    fn passes(&self, step: Step) -> bool {
        match self.fate {
            Fate::Native => true,
            Fate::Older => step.since.has(self.target.level),
            Fate::LeftOut => false,
        }
    }

    /// Records a number that has just been read. If the number determines whether the current RDB item is kept, converted or
    /// dropped, also makes that decision.
    fn notice(
        &mut self,
        kind: FieldKind,
        value: u64,
        pass: bool,
        editor: &mut Editor<'_>,
        losses: &mut Vec<Loss>,
    ) -> Result<(), FaultKind> {
        let stream = &mut self.state.stream;
        match kind {
            FieldKind::Database => {
                self.state.db = value;
                if self.target.configuration.lacks_database(value) {
                    editor.discard();
                    self.fate = Fate::LeftOut;
                    self.state.lost = true;
                    // With the policy `degrade`, each value is counted instead.
                    if self.policy == LossPolicy::Refuse {
                        self.lose(self.state.database_loss(self.item), losses)?;
                    }
                } else {
                    editor.commit();
                }
            }
            FieldKind::ModuleId if self.fate == Fate::Native => {
                let (name, encoding) = module_type(value);
                self.content.add_module_type(&name);
                if self.target.loads_module_type(&name, encoding) {
                    editor.commit();
                    if (&*name, encoding) == json::SHARED_ENCODING
                        && self.target.configuration.modules.may_round_json(self.target.level)
                    {
                        self.state.json = Some(Scanner::default());
                    }
                } else {
                    editor.discard();
                    self.fate = Fate::LeftOut;
                    self.state.lost = true;
                    self.state.zeros_of = Some(name);
                    if self.item.role == Role::Value {
                        self.lose_module_data(losses)?;
                    }
                }
            }
            FieldKind::ModuleNumber if value != 0 => self.lose_module_data(losses)?,
            FieldKind::StreamLength => stream.length = value,
            FieldKind::StreamMaxDeleted => stream.max_deleted |= !pass && value != 0,
            FieldKind::StreamEntriesAdded if !pass => stream.entries_added = Some(value),
            FieldKind::ConsumerActiveTime => stream.active_time |= !pass,
            FieldKind::IdempotenceSetting => stream.idempotence |= !pass && value != IDEMPOTENCE_DEFAULT,
            FieldKind::IdempotenceAdded => stream.idempotence |= !pass && value != 0,
            FieldKind::Times => self.state.times = value,
            FieldKind::Template => self.templates.define(Some(value)),
            FieldKind::TemplateOf => {
                let chosen = self.templates.choose(Some(value));
                chosen.map_err(|damage| self.damage(damage))?;
                self.state.times = self.templates.fields();
            }
            FieldKind::HashMinTtlKept => {
                self.state.min_ttl = value;
                editor.commit();
            }
            FieldKind::HashFieldTtlKept => {
                let at =
                    value.checked_sub(1).map(|after| i64::try_from(after.saturating_add(self.state.min_ttl)));
                let at = at.transpose().map_err(|_| self.damage(Damage("a TTL out of range")))?;
                self.state.field_ttl = at.unwrap_or(NO_TTL);
            }
            FieldKind::HashFieldTtlAbsolute => {
                let at = i64::try_from(value).map_err(|_| self.damage(Damage("a TTL out of range")))?;
                self.state.field_ttl = if at == 0 { NO_TTL } else { at };
            }
            FieldKind::HashFieldTtlBytes => self.state.field_ttl = value.cast_signed(),
            FieldKind::HashMinTtl | FieldKind::HashFieldTtl if !pass => {
                if value != 0 {
                    self.lose_field_ttls(losses)?;
                }
                editor.commit();
            }
            _ => {}
        }
        Ok(())
    }

    /// Writes a field that exists only in the converted encoding.
    fn put_field(
        &mut self,
        own: TargetField,
        editor: &mut Editor<'_>,
        losses: &mut Vec<Loss>,
    ) -> Result<(), FaultKind> {
        match own {
            TargetField::NoFieldTtls => {
                self.lose_field_ttls(losses)?;
                editor.commit();
            }
            TargetField::KeptFieldTtls => editor.commit(),
            TargetField::Aside => {
                editor.commit();
                editor.defer();
            }
            TargetField::FieldTtlNumber => {
                let at = self.state.field_ttl;
                if at > FIELD_TTL_MAX {
                    self.lose_field_ttls(losses)?;
                }
                let mut number = BytesMut::new();
                let at = if at == NO_TTL { 0 } else { at.clamp(1, FIELD_TTL_MAX) };
                encoding::put_number(at.cast_unsigned(), &mut number);
                editor.commit_after(&number);
            }
            TargetField::FieldTtlBytes => editor.put(&self.state.field_ttl.to_le_bytes()),
            TargetField::HashMinTtl => editor.put(&1_u64.to_le_bytes()),
            TargetField::FieldCount => {
                self.state.times = self.templates.fields();
                encoding::put_number(self.state.times, editor.writer());
            }
            TargetField::FieldName => {
                let name = self.templates.next_field().map(|name| editor.put(name));
                name.map_err(|damage| self.damage(damage))?;
            }
        }
        Ok(())
    }

    /// Assigns a stream group's unowned pending entries to a synthetic consumer, for releases that require every entry to have
    /// one.
    fn assign_nacked(
        &mut self,
        ids: u64,
        editor: &mut Editor<'_>,
        losses: &mut Vec<Loss>,
    ) -> Result<(), FaultKind> {
        let mut count = BytesMut::new();
        let consumers = self.state.stream.consumers;
        encoding::put_number(consumers.saturating_add(u64::from(ids > 0)), &mut count);
        if ids > 0 && !self.state.lost {
            self.lose(self.state.nacked_loss(self.item), losses)?;
        }
        editor.commit_after(&count);
        if ids > 0 {
            let out = editor.writer();
            encoding::put_string(NACKED_CONSUMER, out);
            out.put_i64_le(0); // seen at
            if layout::HAS_ACTIVE_TIME.has(self.target.level) {
                out.put_i64_le(-1);
            }
            encoding::put_number(ids, out);
        }
        Ok(())
    }

    pub fn lose_field_ttls(&mut self, losses: &mut Vec<Loss>) -> Result<(), FaultKind> {
        if self.state.lost { Ok(()) } else { self.lose(self.state.field_ttl_loss(self.item), losses) }
    }

    /// Reports the loss of the module data being dropped, once it is known to contain more than zeros.
    fn lose_module_data(&mut self, losses: &mut Vec<Loss>) -> Result<(), FaultKind> {
        let Some(module) = self.state.zeros_of.take() else { return Ok(()) };
        self.lose(self.state.module_loss(self.item, &module), losses)
    }

    fn end(&mut self, losses: &mut Vec<Loss>) -> Result<(), FaultKind> {
        if std::ptr::eq(self.item, &layout::UNKNOWN) {
            return Err(self.unknown());
        }
        if self.state.json.take().is_some_and(Scanner::finish) {
            return self.lose(self.state.json_number_loss(self.item), losses);
        }
        match (self.fate, self.item.older) {
            (Fate::LeftOut, _)
                if self.item.role == Role::Value
                    && self.target.configuration.lacks_database(self.state.db) =>
            {
                self.lose(self.state.database_loss(self.item), losses)
            }
            (Fate::LeftOut, Fallback::Lost(kind)) if !self.state.lost => {
                let loss = self.state.loss(self.item, kind, Grade::Data, self.state.name(self.item));
                self.lose(loss, losses)
            }
            (Fate::Older, _) => {
                losses.extend(self.state.stream_losses(self.item));
                Ok(())
            }
            _ => Ok(()),
        }
    }

    pub fn lose(&mut self, loss: Loss, losses: &mut Vec<Loss>) -> Result<(), FaultKind> {
        self.state.lost = true;
        self.target.check_loss(&loss, self.policy)?;
        losses.push(loss);
        Ok(())
    }

    fn number(&self, editor: &Editor<'_>) -> Result<Option<(u64, usize)>, FaultKind> {
        encoding::number(editor.rest()).map_err(|damage| self.damage(damage))
    }

    fn push(&mut self, steps: &'static [Step], times: u64) {
        if times > 0 && !steps.is_empty() {
            self.stack.push(Frame { steps, next: 0, times });
        }
    }

    pub fn advance(&mut self) {
        if let Some(frame) = self.stack.last_mut() {
            frame.next += 1;
        }
    }

    pub fn damage(&self, Damage(what): Damage) -> FaultKind {
        let detail = format!("{what} in {}{} at byte {}", self.item.name, self.of_key(), self.start);
        FaultKind::Malformed { what: "RDB", detail }
    }

    fn unknown(&self) -> FaultKind {
        let detail = if self.code >= OPCODE_FIRST {
            format!("unknown opcode {} at byte {}", self.code, self.start)
        } else {
            format!("unknown value type {}{} at byte {}", self.code, self.of_key(), self.start)
        };
        FaultKind::Malformed { what: "RDB", detail }
    }

    /// Formats the current key for an error message, if it was captured. Keys of values that pass through unchanged aren't
    /// captured.
    fn of_key(&self) -> String {
        const SHOWN_BYTES_MAX: usize = 64;
        let key = &self.state.text;
        match self.item.role {
            Role::Value if !key.is_empty() => {
                format!(" of key \"{}\"", key.get(..SHOWN_BYTES_MAX).unwrap_or(key).escape_ascii())
            }
            _ => String::new(),
        }
    }
}
