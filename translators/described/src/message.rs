//! Judges one message: whether it passes as it is, or what is sent in its place.

use bytes::BytesMut;
use segue_core::{Limits, Loss, LossPolicy};

use crate::{
    plan::{AnswerPlan, Expr, Piece, Plan, REQUEST},
    questions::{QUESTIONS_MAX, Question, Questions},
    stop::{Failure, Stop},
    translate::{Memory, Run},
};

/// Bytes of a message that can tell that it passes unchanged. If they don't, the whole message must be there. The number is
/// fixed, so that it makes no difference how the bytes arrive.
pub const LOOK_BYTES: usize = 4 << 10;

/// The plan, the limits and the policy by which a message is judged.
pub struct Scene<'a> {
    pub plan: &'a Plan,
    /// The translation of the message, or of the value behind one that is judged in its place.
    pub piece: &'a Piece,
    pub limits: &'a Limits,
    pub on_loss: LossPolicy,
    /// The operator has set the sender's release, so a release that a message announces does not count.
    pub is_fixed: bool,
}

/// The values of the message that was judged last.
#[derive(Debug, Default)]
pub struct Memories {
    measure: Memory,
    pub body: Memory,
}

#[derive(Debug)]
pub struct Judged {
    pub outcome: Outcome,
    pub losses: Vec<Loss>,
    /// The release that the message tells of its sender.
    pub announced: Option<usize>,
    /// The part without frames that follows the message.
    pub follows: Option<usize>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// Number of bytes that must be there first.
    Wait(usize),
    /// Size of a message that passes unchanged. Some of its bytes may still be missing.
    Same(usize),
    /// Size of a message that the output has in the receiver's form.
    Rewritten(usize),
    /// Size of a message for which the receiver has no form. Some of its bytes may still be missing.
    LeftOut(usize),
    /// The sender has another release than the plan is for.
    Learned(usize),
}

impl From<Outcome> for Judged {
    fn from(outcome: Outcome) -> Self {
        Self { outcome, losses: Vec::new(), announced: None, follows: None }
    }
}

/// Judges the message at the beginning of the input. `own` are the questions of its sender, `asked` those of the other side.
/// Only [`Outcome::Rewritten`] leaves anything of use in the output.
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
    let (losses, announced) = (std::mem::take(&mut run.losses), run.announced);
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

/// Returns the length of the message, if enough of it is there.
pub fn length(scene: &Scene<'_>, memories: &mut Memories, input: &[u8]) -> Result<Option<usize>, Failure> {
    Ok(find_end(scene, &mut memories.measure, input)?.ok())
}

/// Returns the length of the message, or how many bytes must be there to know it.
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
