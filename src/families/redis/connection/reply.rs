//! Classifies a server's error replies. This is the only place that knows their codes and wording.

use redis::RedisError;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReplyKind {
    /// The server requires a login, and there was none.
    NoLogin,
    /// The user's ACL rules forbid this.
    Forbidden(Forbidden),
    /// Protected mode admits no client from another host.
    Protected,
    Loading,
    /// A script or a module's command is blocking the server.
    Busy,
    /// A replica without a link serves no stale data.
    MasterDown,
    /// The server won't execute this command, for a reason that has no code of its own.
    Rejected(Rejection),
    Other,
}

/// What a user may not use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Forbidden {
    Command,
    Key,
    Channel,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rejection {
    /// The release lacks the command, or it was renamed.
    UnknownCommand,
    /// The release lacks the subcommand or option.
    UnknownArgument,
    /// Another save or a rewrite is in progress.
    AlreadySaving,
    NoSuchDatabase,
    Other,
}

impl ReplyKind {
    /// Returns `None` if the error is not a reply, as when the connection has failed. A pipeline is judged by its first error.
    pub fn of(error: &RedisError) -> Option<Self> {
        if let Some(code) = error.code() {
            return Some(Self::parse(code, error.detail().unwrap_or_default()));
        }
        let replies = error.clone().into_server_errors()?;
        let (_, first) = replies.first()?;
        Some(Self::parse(first.code(), first.details().unwrap_or_default()))
    }

    fn parse(code: &str, text: &str) -> Self {
        match code {
            "NOAUTH" => Self::NoLogin,
            "NOPERM" => Self::Forbidden(Forbidden::parse(text)),
            "DENIED" => Self::Protected,
            "LOADING" => Self::Loading,
            "BUSY" => Self::Busy,
            "MASTERDOWN" => Self::MasterDown,
            "ERR" => Self::Rejected(Rejection::parse(text)),
            _ => Self::Other,
        }
    }

    /// Returns whether the server lacks the command or one of its arguments.
    pub const fn is_unknown(self) -> bool {
        matches!(self, Self::Rejected(Rejection::UnknownCommand | Rejection::UnknownArgument))
    }
}

impl Forbidden {
    /// Classifies the text of a `NOPERM` error, which `ACL DRYRUN` returns as an ordinary string.
    pub(crate) fn parse(text: &str) -> Self {
        match (text.contains("permissions to run") || !text.contains("access"), text.contains("channel")) {
            (true, _) => Self::Command,
            (false, true) => Self::Channel,
            (false, false) => Self::Key,
        }
    }
}

impl Rejection {
    fn parse(text: &str) -> Self {
        const PHRASES: [(&str, Rejection); 5] = [
            ("unknown command", Rejection::UnknownCommand),
            ("unknown ", Rejection::UnknownArgument),
            ("in progress", Rejection::AlreadySaving),
            ("is active", Rejection::AlreadySaving),
            ("db index is out of range", Rejection::NoSuchDatabase),
        ];
        let text = text.to_ascii_lowercase();
        PHRASES.into_iter().find(|(phrase, _)| text.contains(phrase)).map_or(Self::Other, |(_, kind)| kind)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn kind(reply: &str) -> Option<ReplyKind> {
        let value = redis::parse_redis_value(format!("-{reply}\r\n").as_bytes()).unwrap();
        ReplyKind::of(&value.extract_error().unwrap_err())
    }

    #[test]
    fn the_wordings_of_different_releases_have_one_kind() {
        use ReplyKind::Rejected;
        for (reply, expected) in [
            ("ERR unknown command `ACL`, with args beginning with: ", Rejected(Rejection::UnknownCommand)),
            (
                "ERR Unknown subcommand or wrong number of arguments for 'DRYRUN'",
                Rejected(Rejection::UnknownArgument),
            ),
            ("ERR Background save already in progress", Rejected(Rejection::AlreadySaving)),
            ("ERR DB index is out of range", Rejected(Rejection::NoSuchDatabase)),
            ("ERR syntax error", Rejected(Rejection::Other)),
            (
                "NOPERM User access has no permissions to run the 'get' command",
                ReplyKind::Forbidden(Forbidden::Command),
            ),
            ("NOPERM No permissions to access a key", ReplyKind::Forbidden(Forbidden::Key)),
            ("NOPERM No permissions to access a channel", ReplyKind::Forbidden(Forbidden::Channel)),
            ("NOAUTH Authentication required.", ReplyKind::NoLogin),
            ("LOADING Redis is loading the dataset in memory", ReplyKind::Loading),
            ("OOM command not allowed", ReplyKind::Other),
        ] {
            assert_eq!(kind(reply), Some(expected), "{reply}");
        }
    }

    #[test]
    fn a_failed_connection_is_no_reply_whatever_its_text() {
        assert_eq!(ReplyKind::of(&std::io::Error::other("unknown command").into()), None);
    }
}
