//! The steps of a form, and the runner that executes them.

use std::thread::{self, JoinHandle};
use std::time::Duration;

use anyhow::{Context, Result, anyhow, bail, ensure};
use redis::{Cmd, Connection, ConnectionLike, Value};

use crate::child::wait_for;
use crate::client::{self, Info};

/// Timeout when waiting for a command to block or for a key to expire.
const WAIT_TIME_MAX: Duration = Duration::from_secs(20);

#[derive(Debug, PartialEq, Eq)]
pub enum Step {
    Run(Vec<Word>),
    /// Runs a command on a separate connection, and continues once it blocks or returns.
    Background(Vec<Word>),
    Join,
    Wait(Duration),
    /// Repeats a command until it returns 0 or nil.
    Gone(Vec<Word>),
}

#[derive(Debug, PartialEq, Eq)]
pub enum Word {
    Text(String),
    Dump(String),
    Functions,
}

impl Step {
    /// Parses a step, expanding its key placeholders with the form name `form`.
    pub fn parse(text: &str, form: &str) -> Result<Self> {
        let words = words(text)?;
        let parse = |words: &[String]| words.iter().map(|word| Word::parse(word, form)).collect();
        Ok(match words.iter().map(String::as_str).collect::<Vec<_>>().as_slice() {
            [] => bail!("a step is empty"),
            ["&", "join"] => Self::Join,
            ["&", ..] => Self::Background(parse(words.get(1..).unwrap_or_default())),
            ["~", ms] => Self::Wait(Duration::from_millis(ms.parse()?)),
            ["gone", ..] => Self::Gone(parse(words.get(1..).unwrap_or_default())),
            _ => Self::Run(parse(&words)),
        })
    }
}

impl Word {
    fn parse(word: &str, form: &str) -> Self {
        let key = |word: &str| word.strip_prefix('@').map(|rest| format!("f:{form}:{rest}"));
        let dumped = word.strip_prefix("dump(").and_then(|rest| key(rest.strip_suffix(')')?));
        match dumped {
            Some(dumped) => Self::Dump(dumped),
            None if word == "functions()" => Self::Functions,
            None => Self::Text(key(word).unwrap_or_else(|| word.to_owned())),
        }
    }
}

/// Splits text into space-separated words. Double-quoted words may contain spaces.
fn words(text: &str) -> Result<Vec<String>> {
    let mut words = Vec::new();
    let mut rest = text.trim();
    while !rest.is_empty() {
        let (word, after) = match rest.strip_prefix('"') {
            Some(quoted) => quoted.split_once('"').context("a quote is not closed")?,
            None => rest.split_once(' ').unwrap_or((rest, "")),
        };
        words.push(word.replace("\\n", "\n"));
        rest = after.trim_start();
    }
    Ok(words)
}

pub struct Runner {
    connection: Connection,
    port: u16,
    background: Option<JoinHandle<Result<Option<String>>>>,
}

impl Runner {
    pub const fn new(connection: Connection, port: u16) -> Self {
        Self { connection, port, background: None }
    }

    /// Runs a step. Returns the server's error message if it rejected the command.
    pub fn run(&mut self, step: &Step) -> Result<Option<String>> {
        match step {
            Step::Run(words) => {
                let command = self.command(words)?;
                ask(&mut self.connection, &command).map(|answer| answer.err())
            }
            Step::Background(words) => self.run_in_background(words),
            Step::Join => {
                let background = self.background.take().context("no command runs in the background")?;
                background.join().map_err(|_| anyhow!("the command in the background panicked"))?
            }
            Step::Wait(time) => {
                thread::sleep(*time);
                Ok(None)
            }
            Step::Gone(words) => {
                let command = self.command(words)?;
                let gone = wait_for(WAIT_TIME_MAX, || {
                    let answer = ask(&mut self.connection, &command)?.map_err(|error| anyhow!(error))?;
                    Ok(matches!(answer, Value::Nil | Value::Int(0)).then_some(()))
                })?;
                ensure!(gone.is_some(), "the command still finds something: {words:?}");
                Ok(None)
            }
        }
    }

    fn run_in_background(&mut self, words: &[Word]) -> Result<Option<String>> {
        let command = self.command(words)?;
        let mut connection = client::connect(self.port)?;
        let background = thread::spawn(move || ask(&mut connection, &command).map(|answer| answer.err()));
        wait_for(WAIT_TIME_MAX, || {
            let blocked = Info::ask(&mut self.connection, "clients")?.number("blocked_clients")? > 0;
            Ok((blocked || background.is_finished()).then_some(()))
        })?
        .context("the command in the background does not block")?;
        // A server that does not know the command answers at once.
        if background.is_finished() {
            return background.join().map_err(|_| anyhow!("the command in the background panicked"))?;
        }
        self.background = Some(background);
        Ok(None)
    }

    fn command(&mut self, words: &[Word]) -> Result<Cmd> {
        let mut command = Cmd::new();
        for word in words {
            match word {
                Word::Text(text) => command.arg(text),
                Word::Dump(key) => {
                    let dump: Vec<u8> = redis::cmd("DUMP").arg(key).query(&mut self.connection)?;
                    command.arg(dump)
                }
                // Without an answer, the argument stays empty: a server without functions refuses the whole command
                // anyway.
                Word::Functions => {
                    let dump = ask(&mut self.connection, redis::cmd("FUNCTION").arg("DUMP"))?;
                    command.arg(match dump {
                        Ok(Value::BulkString(dump)) => dump,
                        _ => Vec::new(),
                    })
                }
            };
        }
        Ok(command)
    }
}

/// Sends a command, and returns its reply or the server's error, including an error nested in a transaction's reply.
fn ask(connection: &mut Connection, command: &Cmd) -> Result<Result<Value, String>> {
    let answers = connection.req_packed_commands(&command.get_packed_command(), 0, 1)?;
    let answer = answers.into_iter().next().context("no answer")?;
    Ok(match error_in(&answer) {
        Some(refused) => Err(refused),
        None => Ok(answer),
    })
}

fn error_in(answer: &Value) -> Option<String> {
    match answer {
        Value::ServerError(error) => Some(error.to_string()),
        Value::Array(answers) => answers.iter().find_map(error_in),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn words_are_parsed_as_keys_dumps_and_text() {
        let step = Step::parse("RESTORE @1 0 dump(@) \"a b\\nc\" functions()", "form").unwrap();
        let text = |text: &str| Word::Text(text.to_owned());
        assert_eq!(
            step,
            Step::Run(vec![
                text("RESTORE"),
                text("f:form:1"),
                text("0"),
                Word::Dump("f:form:".to_owned()),
                text("a b\nc"),
                Word::Functions,
            ])
        );
    }

    #[test]
    fn background_steps_and_waits_are_parsed() {
        assert_eq!(Step::parse("& join", "form").unwrap(), Step::Join);
        assert!(
            matches!(Step::parse("& BLPOP @ 5", "form").unwrap(), Step::Background(words) if words.len() == 3)
        );
        assert_eq!(Step::parse("~ 30", "form").unwrap(), Step::Wait(Duration::from_millis(30)));
        assert!(Step::parse("SET \"a", "form").is_err());
    }
}
