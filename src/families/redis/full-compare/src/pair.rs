//! Connections to the two servers being compared.

use anyhow::{Context, Result, bail};
use redis::{Cmd, Connection, ConnectionLike, FromRedisValue, Value};

pub struct Pair {
    pub first: Side,
    pub second: Side,
    /// How much later a key may expire on the second server, in milliseconds.
    pub later_ms_max: i64,
}

/// A connection to one of the two servers, with flags for the optional commands that it supports.
pub struct Side {
    connection: Connection,
    /// Whether the server supports `PEXPIRETIME`, as Redis 7.0 and later and all its forks do.
    pub knows_expiretime: bool,
    /// Whether the server supports `HPEXPIRETIME`, which was added in Redis 7.4 and Valkey 9.0.
    pub knows_field_expiretime: bool,
}

impl Pair {
    /// Sends the same commands to both servers, and returns the first and second server's replies.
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

    /// Sends the commands as a pipeline, and returns their replies in order.
    ///
    /// # Errors
    /// Fails if the server doesn't respond or any reply is an error.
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

    /// Sends the commands as a pipeline, and returns their replies in order, including error replies.
    ///
    /// # Errors
    /// Fails if the server doesn't respond.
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

/// Converts a reply to the type `T`.
pub fn parse<T: FromRedisValue>(answer: Value) -> Result<T> {
    Ok(redis::from_redis_value(answer)?)
}
