//! Questions to the operator.

use std::{
    cell::RefCell,
    io::{self, BufRead, BufReader, Write},
};

use rustix::termios::{LocalModes, OptionalActions, Termios, tcgetattr, tcsetattr};
use segue_ops::init::Questions;

/// Puts questions to the operator, if there is a terminal.
pub struct Prompts {
    terminal: Option<RefCell<Terminal>>,
}

struct Terminal {
    shown: Box<dyn Write>,
    typed: Box<dyn BufRead>,
    /// True if the system shows what is typed.
    echoes: bool,
}

impl Prompts {
    /// With `asks`, standard input and standard error are a terminal.
    pub fn new(asks: bool) -> Self {
        let terminal = || Terminal {
            shown: Box::new(io::stderr()),
            typed: Box::new(BufReader::new(io::stdin())),
            echoes: true,
        };
        Self { terminal: asks.then(|| RefCell::new(terminal())) }
    }

    /// Returns questions that are answered by the lines of a text.
    #[cfg(test)]
    pub fn answered_by(lines: &'static str) -> Self {
        let terminal =
            Terminal { shown: Box::new(io::sink()), typed: Box::new(lines.as_bytes()), echoes: false };
        Self { terminal: Some(RefCell::new(terminal)) }
    }

    fn next_answer(&self, question: &str) -> Option<String> {
        let mut terminal = self.terminal.as_ref()?.borrow_mut();
        let _unwritable = write!(terminal.shown, "{question} ");
        let _unwritable = terminal.shown.flush();
        let mut answer = String::new();
        terminal.typed.read_line(&mut answer).ok()?;
        Some(answer.trim_end_matches(['\r', '\n']).to_owned())
    }
}

impl Prompts {
    /// Asks whether to continue. Without a terminal, the answer is yes.
    pub fn confirm(&self) -> Result<(), crate::cli::Failure> {
        if !self.is_interactive() {
            return Ok(());
        }
        match self.ask("Continue? [y/N]").unwrap_or_default().to_lowercase().as_str() {
            "y" | "yes" => Ok(()),
            _ => Err(crate::cli::Failure::failed("cancelled; nothing was changed")),
        }
    }
}

impl Questions for Prompts {
    fn is_interactive(&self) -> bool {
        self.terminal.is_some()
    }

    fn ask(&self, question: &str) -> Option<String> {
        let answer = self.next_answer(question)?;
        Some(answer.trim().to_owned()).filter(|answer| !answer.is_empty())
    }

    fn ask_secretly(&self, question: &str) -> Option<String> {
        let terminal = self.terminal.as_ref()?;
        let hidden = if terminal.borrow().echoes { HiddenInput::begin() } else { None };
        let answer = self.next_answer(question);
        if hidden.is_some() {
            let _unwritable = writeln!(terminal.borrow_mut().shown);
        }
        answer.filter(|answer| !answer.is_empty())
    }
}

/// Keeps the terminal from showing what is typed, until it is dropped.
struct HiddenInput {
    before: Termios,
}

impl HiddenInput {
    /// Returns `None` without a terminal.
    fn begin() -> Option<Self> {
        let before = tcgetattr(io::stdin()).ok()?;
        let mut hidden = before.clone();
        hidden.local_modes.remove(LocalModes::ECHO);
        tcsetattr(io::stdin(), OptionalActions::Now, &hidden).ok()?;
        Some(Self { before })
    }
}

impl Drop for HiddenInput {
    fn drop(&mut self) {
        let _closed = tcsetattr(io::stdin(), OptionalActions::Now, &self.before);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_question_takes_a_line() {
        let questions = Prompts::answered_by(" a b \r\n c \n\n");
        assert_eq!(questions.ask("?").as_deref(), Some("a b"));
        assert_eq!(questions.ask_secretly("?").as_deref(), Some(" c "));
        assert_eq!((questions.ask("?"), questions.ask_secretly("?")), (None, None));
        assert_eq!(Prompts::new(false).ask("?"), None);
    }
}
