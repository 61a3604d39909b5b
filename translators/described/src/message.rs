//! Decides whether a message passes through unchanged, and translates it if not.

use bytes::BytesMut;
use segue_core::{Limits, Loss, LossPolicy};

use crate::{
    plan::{AnswerPlan, Expr, Piece, Plan, REQUEST},
    questions::{QUESTIONS_MAX, Question, Questions},
    stop::{Failure, Stop},
    translate::{Memory, Run},
};

/// Size of the message prefix inspected to decide that a message passes through unchanged. If the prefix is inconclusive, the
/// whole message is buffered. The size is fixed so that the result doesn't depend on how the input is split.
pub const LOOK_BYTES: usize = 4 << 10;

/// The context for processing a message: the plan, limits and loss policy.
pub struct Scene<'a> {
    pub plan: &'a Plan,
    /// The compiled translation for the item being processed, which is either a message or an unframed value.
    pub piece: &'a Piece,
    pub limits: &'a Limits,
    pub on_loss: LossPolicy,
    /// Whether the operator configured the sender's release, in which case any release announced in a message is ignored.
    pub is_fixed: bool,
}

/// Field values from the most recently processed message.
#[derive(Debug, Default)]
pub struct Memories {
    measure: Memory,
    pub body: Memory,
}

#[derive(Debug)]
pub struct Judged {
    pub outcome: Outcome,
    pub losses: Vec<Loss>,
    /// The sender's release, if the message announces one.
    pub announced: Option<usize>,
    /// Index of the unframed section that follows the message, if any.
    pub follows: Option<usize>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// More input is needed. Holds the minimum total number of bytes required.
    Wait(usize),
    /// The message passes through unchanged. Holds its size in bytes; some of them may not have arrived yet.
    Same(usize),
    /// The message was translated into the output buffer. Holds the number of input bytes that it occupied.
    Rewritten(usize),
    /// The message is dropped because the receiver has no equivalent. Holds its size in bytes; some of them may not have arrived
    /// yet.
    LeftOut(usize),
    /// The message announced a sender release other than the one the plan was compiled for. Holds the index of that release.
    Learned(usize),
}

impl From<Outcome> for Judged {
    fn from(outcome: Outcome) -> Self {
        Self { outcome, losses: Vec::new(), announced: None, follows: None }
    }
}

/// Processes the message at the start of `input`. `own` holds the sender's outstanding requests, and `asked` holds the other
/// side's. The bytes written to `out` are only meaningful for [`Outcome::Rewritten`].
pub fn judge(
    scene: &Scene<'_>,
    memories: &mut Memories,
    own: &mut Questions,
    asked: &mut Questions,
    input: &[u8],
    out: &mut BytesMut,
) -> Result<Judged, Failure> {
    let piece = scene.piece;
    let plan = Some(scene.plan).filter(|plan| std::ptr::eq(&plan.message, piece));
    let head = plan.map_or(&[][..], |plan| &plan.head);
    let total = match find_end(scene, &mut memories.measure, input)? {
        Ok(total) => total,
        Err(needed) => return Ok(Outcome::Wait(needed).into()),
    };
    let head_bytes = head.last().map_or(0, |last| last.offset + usize::from(last.number.bytes));
    let looked_at = LOOK_BYTES.max(head_bytes).min(total);
    if input.len() < looked_at {
        return Ok(Outcome::Wait(looked_at).into());
    }
    let held_bytes_max = scene.limits.held_bytes_max;
    let input = &input[..if total > held_bytes_max { looked_at } else { total.min(input.len()) }];
    let memory = &mut memories.body;
    memory.reset(piece.slots, piece.marks);
    for field in head {
        let end = field.offset + usize::from(field.number.bytes);
        if let Some(bytes) = input.get(field.offset..end) {
            memory.slots[usize::from(field.slot)] = field.number.decode(bytes);
        }
    }
    let output_bytes_max = out.len().saturating_add(held_bytes_max);
    let mut run = Run::new(input, total, memory, out, scene.on_loss, output_bytes_max);
    run.is_fixed = scene.is_fixed;
    let is = |run: &Run<'_>, condition: &Expr| run.value(condition).is_ok_and(|value| value != 0);
    let key = |run: &Run<'_>, answers: &AnswerPlan| answers.by.as_ref().and_then(|by| run.value(by).ok());
    let answers = plan.and_then(|plan| plan.answers.as_ref());
    let answer = answers.filter(|answers| is(&run, &answers.is_answer)).map(|answers| key(&run, answers));
    let question =
        answers.filter(|answers| is(&run, &answers.is_question)).map(|answers| (answers, key(&run, answers)));
    if let Some(question) = answer.and_then(|key| asked.get(key)) {
        // The one who answers numbers the question as it has received it.
        run.memory.slots[usize::from(REQUEST[0])] = question.received;
        run.memory.slots[usize::from(REQUEST[1])] = question.asked;
        run.has_question = true;
    }
    let follows = plan.and_then(|plan| plan.unframed.iter().position(|part| is(&run, &part.after)));
    let applied = run.translate(&piece.body);
    let is_whole = input.len() == total;
    let outcome = match applied {
        Ok(()) if run.edits == 0 => Outcome::Same(total),
        Ok(()) => Outcome::Rewritten(total),
        Err(Stop::Learned(release)) => return Ok(Outcome::Learned(release).into()),
        Err(Stop::Gone) => Outcome::LeftOut(total),
        Err(Stop::Incomplete(_)) if is_whole => {
            return Err(Failure::Malformed("the message ends too early".to_owned()));
        }
        Err(Stop::Incomplete(_)) if total > held_bytes_max => return Err(too_large(held_bytes_max)),
        Err(Stop::Incomplete(_)) => return Ok(Outcome::Wait(total).into()),
        Err(Stop::Failed(failure)) => return Err(*failure),
    };
    let losses = std::mem::take(&mut run.losses);
    let announced = run.announced;
    if let Some(key) = answer {
        asked.take(key);
    }
    if let Some((answers, key)) = question.filter(|_| !matches!(outcome, Outcome::LeftOut(_))) {
        let kind = |kind: &Expr| run.value(kind).unwrap_or_default();
        let question = Question { asked: kind(&answers.kind), received: kind(&answers.kind_there) };
        if !own.add(key, question) {
            return Err(Failure::TooLarge {
                what: "the number of questions without an answer",
                limit: "questions_max",
                max: QUESTIONS_MAX,
            });
        }
    }
    Ok(Judged { outcome, losses, announced, follows })
}

/// Returns the length of the message, or `None` if more input is needed to determine it.
pub fn length(scene: &Scene<'_>, memories: &mut Memories, input: &[u8]) -> Result<Option<usize>, Failure> {
    Ok(find_end(scene, &mut memories.measure, input)?.ok())
}

/// Returns the length of the message or, as the inner `Err`, the number of bytes needed to determine it.
fn find_end(scene: &Scene<'_>, memory: &mut Memory, input: &[u8]) -> Result<Result<usize, usize>, Failure> {
    let found = search_end(scene, memory, input);
    if !matches!(found, Ok(Err(_))) {
        memory.reached.clear();
    }
    found
}

fn search_end(scene: &Scene<'_>, memory: &mut Memory, input: &[u8]) -> Result<Result<usize, usize>, Failure> {
    scene.piece.constants.check(input).map_err(Failure::Malformed)?;
    if let Some(frame) = &scene.piece.frame {
        return Ok(frame.read(input));
    }
    memory.reset(scene.piece.slots, 0);
    let held_bytes_max = scene.limits.held_bytes_max;
    let input = &input[..input.len().min(held_bytes_max)];
    // Nothing is written.
    let mut out = BytesMut::new();
    let mut run = Run::new(input, usize::MAX, memory, &mut out, scene.on_loss, usize::MAX);
    run.is_search = true;
    match run.apply(&scene.piece.measure) {
        Ok(()) if run.position() > 0 => Ok(Ok(run.position())),
        Err(Stop::Incomplete(needed)) if needed > held_bytes_max => Err(too_large(held_bytes_max)),
        Err(Stop::Incomplete(needed)) => Ok(Err(needed)),
        Err(Stop::Failed(failure)) => Err(*failure),
        Ok(()) | Err(Stop::Gone | Stop::Learned(_)) => {
            Err(Failure::Malformed("the message has no bytes".to_owned()))
        }
    }
}

fn too_large(max: usize) -> Failure {
    Failure::TooLarge { what: "a message that must be translated", limit: "held_bytes_max", max }
}
