//! Generates a command from its documented syntax, with random options, argument order and letter case.

use fastrand::Rng;

use super::{
    Argument, Documented, Word,
    values::{Keys, text, value},
};

/// Probability, in percent, that an optional argument is included.
const OPTIONS_PERCENT: u8 = 45;

/// State for generating one command.
pub struct Writer<'a> {
    random: &'a mut Rng,
    keys: &'a mut Keys,
    command: &'a Documented,
    letters: Letters,
    /// The number of repetitions that a count argument such as `numkeys` specified for the next repeated argument.
    announced: Option<usize>,
    /// The number of keys written by the last repeated argument.
    keys_count: usize,
}

#[derive(Clone, Copy)]
enum Letters {
    Capital,
    Small,
    Mixed,
}

/// A run of words that stay together when arguments are reordered.
#[derive(Clone)]
struct Part {
    words: Vec<Word>,
    can_move: bool,
}

impl<'a> Writer<'a> {
    pub fn write(command: &'a Documented, random: &'a mut Rng, keys: &'a mut Keys) -> Vec<Word> {
        let letters = match random.u8(..4) {
            0 => Letters::Small,
            1 => Letters::Mixed,
            _ => Letters::Capital,
        };
        let mut writer = Self { random, keys, command, letters, announced: None, keys_count: 1 };
        let mut words: Vec<_> = command.name.iter().map(|name| writer.token(name)).collect();
        let mut parts = writer.parts(&command.arguments);
        writer.reorder(&mut parts);
        words.extend(parts.into_iter().flat_map(|part| part.words));
        words
    }

    /// Reorders the options in half of all commands, because newer servers accept many undocumented orders.
    fn reorder(&mut self, parts: &mut Vec<Part>) {
        let movable: Vec<_> =
            (0..parts.len()).filter(|at| parts.get(*at).is_some_and(|part| part.can_move)).collect();
        if movable.is_empty() || self.random.bool() {
            return;
        }
        let mut shuffled = movable.clone();
        self.random.shuffle(&mut shuffled);
        for (at, other) in movable.iter().zip(shuffled) {
            parts.swap(*at, other);
        }
        if self.random.u8(..3) == 0 {
            let from = *movable.get(self.random.usize(..movable.len())).unwrap_or(&0);
            let part = parts.remove(from);
            let to = if self.random.bool() { parts.len() } else { self.random.usize(..=parts.len()) };
            if self.random.u8(..4) == 0 {
                // Many parsers accept an option twice.
                parts.insert(from, part.clone());
            }
            parts.insert(to, part);
        }
    }

    fn parts(&mut self, arguments: &[Argument]) -> Vec<Part> {
        let mut parts = Vec::new();
        for argument in arguments {
            if !argument.is_optional || self.random.u8(..100) < OPTIONS_PERCENT {
                parts.extend(self.argument(argument));
            }
        }
        parts
    }

    fn argument(&mut self, argument: &Argument) -> Vec<Part> {
        if !argument.is_multiple {
            return self.once(argument);
        }
        let count = match (self.announced.take(), &*argument.name) {
            (_, "weight") => self.keys_count,
            (_, "id") if self.command.name.iter().any(|name| name == "XREADGROUP") => self.keys_count,
            (Some(announced), _) => announced,
            (None, _) => self.random.usize(1..=3),
        };
        let mut words = Vec::new();
        for number in 0..count {
            let token = argument.token.as_ref().filter(|_| number == 0 || argument.repeats_token);
            words.extend(token.map(|token| self.token(token)));
            words.extend(self.content(argument).into_iter().flat_map(|part| part.words));
        }
        let has_key = |argument: &Argument| argument.kind == "key";
        if has_key(argument) || argument.inside.iter().any(has_key) {
            self.keys_count = count;
        }
        vec![Part { words, can_move: argument.token.is_some() }]
    }

    fn once(&mut self, argument: &Argument) -> Vec<Part> {
        let mut parts = self.content(argument);
        if let Some(token) = argument.token.as_ref().map(|token| self.token(token)) {
            match parts.first_mut() {
                Some(first) => {
                    first.words.insert(0, token);
                    first.can_move = true;
                }
                None => parts.push(Part { words: vec![token], can_move: argument.is_optional }),
            }
        }
        parts
    }

    /// Generates an argument's content, without its leading keyword.
    fn content(&mut self, argument: &Argument) -> Vec<Part> {
        match &*argument.kind {
            "pure-token" => Vec::new(),
            "oneof" => {
                let Some(chosen) = self.random.choice(&argument.inside) else { return Vec::new() };
                let mut parts = self.argument(chosen);
                if argument.is_optional
                    && let Some(first) = parts.first_mut()
                {
                    first.can_move = true;
                }
                parts
            }
            "block" => self.block(argument),
            _ => {
                let counts = argument.name.strip_prefix("num").is_some_and(|what| what != "links");
                let words = if counts {
                    let count = self.random.usize(1..=3);
                    self.announced = Some(count);
                    vec![text(&count.to_string())]
                } else if argument.name == "vector" {
                    // The documentation omits the number of components.
                    ["2", "0.5", "1"].map(text).to_vec()
                } else {
                    vec![value(argument, self.command, self.random, self.keys)]
                };
                vec![Part { words, can_move: false }]
            }
        }
    }

    /// Generates a `block` argument. Its options may be reordered, but every other word stays attached to the preceding word.
    fn block(&mut self, block: &Argument) -> Vec<Part> {
        let mut parts: Vec<Part> = Vec::new();
        for argument in &block.inside {
            if argument.is_optional && self.random.u8(..100) >= OPTIONS_PERCENT {
                continue;
            }
            for part in self.argument(argument) {
                let is_word = matches!(part.words.first(), Some(Word::Text(word)) if word.first().is_some_and(u8::is_ascii_alphabetic));
                match parts.last_mut() {
                    Some(last) if !(argument.is_optional && part.can_move && is_word) => {
                        last.words.extend(part.words)
                    }
                    _ => parts.push(part),
                }
            }
        }
        if let (Some(first), true) = (parts.first_mut(), block.is_optional) {
            first.can_move = true;
        }
        parts
    }

    fn token(&mut self, token: &str) -> Word {
        let letters = self.letters;
        let letter = |letter: char| match letters {
            Letters::Capital => letter.to_ascii_uppercase(),
            Letters::Small => letter.to_ascii_lowercase(),
            Letters::Mixed if self.random.bool() => letter.to_ascii_lowercase(),
            Letters::Mixed => letter.to_ascii_uppercase(),
        };
        Word::Text(token.chars().map(letter).collect::<String>().into())
    }
}
