//! Every form (syntax variant) of every write command that a client can send to a master. Together they cover everything that a
//! master can send to its replicas.
//!
//! The text files in this directory list one form per line, as `name | set-up | command`. Steps are separated by ` ; ` and words by
//! spaces. A double-quoted word may contain spaces, and `\n` for a newline. Within a word:
//!
//! - a leading `@` expands to the form's own key, `f:<name>:`, so `@1` is that key with `1` appended;
//! - `dump(@)` expands to the `DUMP` payload of that key, and `functions()` to the reply to `FUNCTION DUMP`.
//!
//! A step that starts with `&` is a blocking command. The following steps run while it blocks, and `& join` waits for its reply.
//! `~ 30` sleeps for 30 ms. `gone COMMAND …` polls until the command returns 0 or nil.

mod step;

use anyhow::{Context, Result, ensure};

use crate::client;
use step::{Runner, Step};

/// One syntax variant of a write command, with the steps that set it up and run it.
#[derive(Debug)]
pub struct Form {
    pub name: &'static str,
    steps: Vec<Step>,
}

/// Whether the server accepted a form of a command.
#[derive(Debug, PartialEq, Eq)]
pub enum Taken {
    Yes,
    /// The server rejected a command with the given error.
    No(String),
}

/// The files that list the forms. The first file's commands flush the server, so it must stay first.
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

/// Returns all command forms, in the order in which they must run.
///
/// # Errors
/// One of the files contains an invalid line.
pub fn all() -> Result<Vec<Form>> {
    let lines = FILES.iter().flat_map(|file| file.lines());
    lines.filter(|line| !line.is_empty() && !line.starts_with('#')).map(Form::parse).collect()
}

/// Returns a form for each ordered pair of the options in `combinations.txt`. No server accepts some of them.
///
/// # Errors
/// The file contains an invalid line.
pub fn combinations() -> Result<Vec<Form>> {
    let mut forms = Vec::new();
    for line in include_str!("combinations.txt").lines().filter(|line| !line.starts_with('#')) {
        let (template, options) = line.rsplit_once(" | ").with_context(|| format!("no options: `{line}`"))?;
        let (name, steps) = template.split_once(" |").with_context(|| format!("no name: `{line}`"))?;
        for first in options.split(" , ") {
            for second in options.split(" , ") {
                let name = format!("{name}/{first}/{second}").replace(' ', "_").replace(['@', '*'], "+");
                let steps = steps.replacen('%', first, 1).replacen('%', second, 1);
                forms.push(Form::parse(format!("{name} |{steps}").leak())?);
            }
        }
    }
    Ok(forms)
}

impl Form {
    /// Returns the name of the form that a key belongs to.
    #[must_use]
    pub fn of_key(key: &[u8]) -> Option<&str> {
        let name = key.strip_prefix(b"f:")?.split(|&byte| byte == b':').next()?;
        std::str::from_utf8(name).ok()
    }

    /// Runs the form against the server on the given loopback port.
    ///
    /// # Errors
    /// The server doesn't respond. A rejected command is not an error.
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
