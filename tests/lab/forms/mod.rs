//! Every form of every write command that a client can send to a master, and so everything that a master can send to
//! its replicas.
//!
//! The text files in this directory hold a form in each line: `name | set-up | command`. Steps are separated by ` ; `
//! and words by blanks. A word in double quotes may contain blanks, and `\n` in it is a line end. In a word,
//!
//! - `@` at the beginning is the form's own key, `f:<name>:`, and `@1` is the same key with a `1` at its end;
//! - `dump(@)` is the answer of `DUMP` for that key, and `functions()` is the answer of `FUNCTION DUMP`.
//!
//! A step that begins with `&` is a blocking command: the next steps run while it blocks, and `& join` waits for its
//! answer. `~ 30` waits for 30 ms. `gone COMMAND …` waits until the command answers 0 or nil.

mod step;

use anyhow::{Context, Result, ensure};

use crate::client;
use step::{Runner, Step};

/// A form of a write command.
#[derive(Debug)]
pub struct Form {
    pub name: &'static str,
    steps: Vec<Step>,
}

/// Outcome of a form: whether the server has it.
#[derive(Debug, PartialEq, Eq)]
pub enum Taken {
    Yes,
    /// The server refused a command with this error.
    No(String),
}

/// The forms of the first file empty the server, so it has to stay first.
const FILES: [&str; 8] = [
    include_str!("whole.txt"),
    include_str!("strings.txt"),
    include_str!("keys.txt"),
    include_str!("collections.txt"),
    include_str!("hashes.txt"),
    include_str!("sorted_sets.txt"),
    include_str!("streams.txt"),
    include_str!("newer.txt"),
];

/// Returns all forms, in the order in which they have to run.
///
/// # Errors
/// A line of the files is not a valid form.
pub fn all() -> Result<Vec<Form>> {
    let lines = FILES.iter().flat_map(|file| file.lines());
    lines.filter(|line| !line.is_empty() && !line.starts_with('#')).map(Form::parse).collect()
}

impl Form {
    /// Returns the name of the form that a key belongs to.
    #[must_use]
    pub fn of_key(key: &[u8]) -> Option<&str> {
        let name = key.strip_prefix(b"f:")?.split(|&byte| byte == b':').next()?;
        std::str::from_utf8(name).ok()
    }

    /// Runs the form on the server on this loopback port.
    ///
    /// # Errors
    /// The server does not answer. A refused command is not an error.
    pub fn run(&self, port: u16) -> Result<Taken> {
        let mut runner = Runner::new(client::connect(port)?, port);
        for step in &self.steps {
            if let Some(refused) = runner.run(step).with_context(|| format!("form {}", self.name))? {
                return Ok(Taken::No(refused));
            }
        }
        Ok(Taken::Yes)
    }

    fn parse(line: &'static str) -> Result<Self> {
        let parts: Vec<&'static str> = line.splitn(3, '|').map(str::trim).collect();
        let &[name, set_up, command] = parts.as_slice() else { anyhow::bail!("not a form: `{line}`") };
        ensure!(!command.is_empty(), "form {name} has no command");
        let steps = [set_up, command].into_iter().filter(|steps| !steps.is_empty());
        let steps = steps.flat_map(|steps| steps.split(" ; ")).map(|step| Step::parse(step, name));
        Ok(Self { name, steps: steps.collect::<Result<_>>().with_context(|| format!("form {name}"))? })
    }
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;

    use super::*;

    #[test]
    fn every_form_has_its_own_name() {
        let forms = all().unwrap();
        let names: HashSet<_> = forms.iter().map(|form| form.name).collect();
        assert_eq!(names.len(), forms.len());
        assert!(forms.len() >= 207, "{} forms", forms.len());
    }

    #[test]
    fn the_form_of_a_key_is_found() {
        assert_eq!(Form::of_key(b"f:set_ex:1"), Some("set_ex"));
        assert_eq!(Form::of_key(b"other"), None);
    }
}
