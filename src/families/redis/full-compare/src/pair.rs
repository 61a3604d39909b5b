//! The two servers of a comparison.

use anyhow::{Context, Result, bail};
use redis::{Cmd, Connection, ConnectionLike, FromRedisValue, Value};

pub struct Pair {
    pub first: Side,
    pub second: Side,
    /// Number of milliseconds by which a key may expire later in the second server.
    pub later_ms_max: i64,
}

/// A connection to one server, and which optional commands its release has.
pub struct Side {
    connection: Connection,
    /// True for Redis from 7.0 on, and for all its forks.
    pub knows_expiretime: bool,
    /// True for Redis from 7.4 on and Valkey from 9.0 on.
    pub knows_field_expiretime: bool,
}

impl Pair {
    /// Sends the same commands to both servers, and returns the answers of the first and of the second.
    pub fn both(&mut self, commands: &[Cmd]) -> Result<(Vec<Value>, Vec<Value>)> {
        Ok((self.first.ask(commands)?, self.second.ask(commands)?))
    }

    pub fn both_one<T: FromRedisValue>(&mut self, command: &Cmd) -> Result<(T, T)> {
        Ok((self.first.ask_one(command.clone())?, self.second.ask_one(command.clone())?))
    }
}

impl Side {
    pub fn open(mut connection: Connection) -> Result<Self> {
        let knows = |connection: &mut Connection, command: &str| -> Result<bool> {
            // The answer has an entry for the command, which is nil if the release does not have it.
            let known: Vec<Value> = redis::cmd("COMMAND").arg("INFO").arg(command).query(connection)?;
            Ok(known.iter().any(|entry| matches!(entry, Value::Array(parts) if !parts.is_empty())))
        };
        let knows_expiretime = knows(&mut connection, "PEXPIRETIME")?;
        let knows_field_expiretime = knows(&mut connection, "HPEXPIRETIME")?;
        Ok(Self { connection, knows_expiretime, knows_field_expiretime })
    }

    /// Returns the databases that hold keys.
    pub fn databases(&mut self) -> Result<Vec<u64>> {
        let info: String = redis::cmd("INFO").arg("keyspace").query(&mut self.connection)?;
        let database = |line: &str| line.strip_prefix("db")?.split_once(':')?.0.parse().ok();
        Ok(info.lines().filter_map(database).collect())
    }

    /// Sends commands, and returns their answers in the same order.
    ///
    /// # Errors
    /// The server does not answer, or answers one of the commands with an error.
    pub fn ask(&mut self, commands: &[Cmd]) -> Result<Vec<Value>> {
        let answers = self.ask_each(commands)?;
        for (answer, command) in answers.iter().zip(commands) {
            if let Value::ServerError(error) = answer {
                let shown = command.get_packed_command();
                bail!("the server answered {error} to {}", super::difference::show(&shown));
            }
        }
        Ok(answers)
    }

    /// Sends commands, and returns their answers in the same order, which may be errors.
    ///
    /// # Errors
    /// The server does not answer.
    pub fn ask_each(&mut self, commands: &[Cmd]) -> Result<Vec<Value>> {
        if commands.is_empty() {
            return Ok(Vec::new());
        }
        let mut packed = Vec::new();
        for command in commands {
            command.write_packed_command(&mut packed);
        }
        Ok(self.connection.req_packed_commands(&packed, 0, commands.len())?)
    }

    pub fn ask_one<T: FromRedisValue>(&mut self, command: Cmd) -> Result<T> {
        let answer = self.ask(std::slice::from_ref(&command))?.pop().context("no answer")?;
        parse(answer)
    }
}

/// Converts an answer to the type that the command documents.
pub fn parse<T: FromRedisValue>(answer: Value) -> Result<T> {
    Ok(redis::from_redis_value(answer)?)
}
