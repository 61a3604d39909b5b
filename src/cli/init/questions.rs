//! Interactive prompts for the operator.

use std::{
    cell::RefCell,
    io::{self, BufRead, BufReader, Write},
};

use rustix::termios::{LocalModes, OptionalActions, Termios, tcgetattr, tcsetattr};
use segue_ops::init::Questions;

/// Prompts the operator for input when a terminal is available.
pub struct Prompts {
    terminal: Option<RefCell<Terminal>>,
}

struct Terminal {
    shown: Box<dyn Write>,
    typed: Box<dyn BufRead>,
    /// Whether the terminal echoes typed input.
    echoes: bool,
}

impl Prompts {
    /// Creates a prompter. Pass `asks = true` only if stdin and stderr are a terminal; otherwise nothing is ever prompted.
    pub fn new(asks: bool) -> Self {
        let terminal = || Terminal {
            shown: Box::new(io::stderr()),
            typed: Box::new(BufReader::new(io::stdin())),
            echoes: true,
        };
        Self { terminal: asks.then(|| RefCell::new(terminal())) }
    }

    /// Creates a prompter for tests that takes its answers from `lines`, one per line.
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
    /// Prompts for confirmation, and fails if the operator declines. Succeeds immediately if there is no terminal.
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

/// A guard that disables terminal echo until it is dropped.
struct HiddenInput {
    before: Termios,
}

impl HiddenInput {
    /// Disables echo, or returns `None` if stdin is not a terminal.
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
