//! `segue tap`: shows live messages before and after translation.

use std::{
    fmt::Write as _,
    time::{Duration, UNIX_EPOCH},
};

use clap::Args;
use segue_api::tap::{TapLine, TappedMessage};
use segue_ops::client;

use crate::cli::{AdminArgs, Failure, output::table::escape_control, print_more};

/// The last timestamp with a four-digit year, in Unix milliseconds.
const TIME_MAX_MS: u64 = 253_402_300_799_999;

#[derive(Args, Clone, Debug)]
#[command(after_help = "\
Examples:
  segue tap                            the next 100 messages that a rule changes
  segue tap --peer n2 --rule set-pxat  only those of one peer and one rule

Command names, keys and options are shown, but only the length of values, and never passwords. Only the replication stream is \
watched, not snapshots or cluster buses.")]
pub struct TapArgs {
    /// Only this link, by its ID in segue status.
    #[arg(long, value_name = "ID", conflicts_with = "peer")]
    pub link: Option<u64>,
    /// Only links with this peer, as shown by segue status.
    #[arg(long, value_name = "NAME")]
    pub peer: Option<String>,
    /// Only messages to which this rule applies, such as set-pxat.
    #[arg(long, value_name = "RULE")]
    pub rule: Option<String>,
    /// Exit after this many messages.
    #[arg(long, value_name = "NUMBER", default_value_t = 100, value_parser = clap::value_parser!(u64).range(1..))]
    pub limit: u64,
    /// Show values too, up to 256 bytes of each. Requires admin access.
    #[arg(long)]
    pub show_values: bool,
    /// Print the lines of `GET /v1/tap`.
    #[arg(long)]
    pub json: bool,
    #[command(flatten)]
    pub admin: AdminArgs,
}

/// Prints messages before and after translation, until `--limit` is reached or Ctrl-C is pressed.
///
/// # Errors
/// Fails if the sidecar is unreachable, rejects the request, or closes the stream before the limit is reached.
pub async fn run(args: &TapArgs) -> Result<(), Failure> {
    tokio::select! {
        shown = show(args) => shown,
        _ = tokio::signal::ctrl_c() => Ok(()),
    }
}

async fn show(args: &TapArgs) -> Result<(), Failure> {
    let mut lines = client::lines(&args.admin.sidecar()?, &path(args)).await?;
    let mut left = args.limit;
    while left > 0 {
        let Some(line) = lines.next().await? else {
            return Err(Failure::failed(
                "the sidecar closed the output: the link closed, the sidecar is stopping, or an hour has passed",
            ));
        };
        let parsed: TapLine = serde_json::from_slice(&line).map_err(|e| {
            Failure::failed(format_args!(
                "a line of the sidecar can't be read, perhaps because its version differs: {e}"
            ))
        })?;
        left -= u64::from(matches!(parsed, TapLine::Message(_)));
        let text =
            if args.json { String::from_utf8_lossy(&line).into_owned() + "\n" } else { render(&parsed) };
        if print_more(&text)?.is_break() {
            return Ok(());
        }
    }
    Ok(())
}

fn path(args: &TapArgs) -> String {
    let mut query = form_urlencoded::Serializer::new(String::new());
    query.append_pair("values", if args.show_values { "true" } else { "false" });
    let link = args.link.map(|id| id.to_string());
    for (name, value) in [("link", &link), ("peer", &args.peer), ("rule", &args.rule)] {
        if let Some(value) = value {
            query.append_pair(name, value);
        }
    }
    format!("/v1/tap?{}", query.finish())
}

fn render(line: &TapLine) -> String {
    let message = match line {
        TapLine::Message(message) => message,
        TapLine::Dropped { dropped } => {
            return format!("{dropped} messages are missing here: there were more than could be shown\n");
        }
    };
    let TappedMessage { at_unix_ms, link, peer, rules, original, sent, losses } = message;
    let at =
        humantime::format_rfc3339_millis(UNIX_EPOCH + Duration::from_millis((*at_unix_ms).min(TIME_MAX_MS)));
    let peer = peer.as_deref().unwrap_or("-");
    let mut text = format!("{at}  link {link}  {}  {}\n", escape_control(peer), rules.join(", "));
    let mut add = |sign: &str, what: &str| {
        // Writing to a string can't fail.
        let _ = writeln!(text, "  {sign} {}", escape_control(what));
    };
    add("-", &original.join(" "));
    sent.iter().for_each(|words| add("+", &words.join(" ")));
    losses.iter().for_each(|loss| add("!", &format!("omitted: {} ({})", loss.what, loss.kind)));
    text
}

#[cfg(test)]
mod tests {
    use segue_api::tap::TappedLoss;

    use super::*;

    #[test]
    fn a_message_is_shown_with_all_that_was_sent_in_its_place() {
        let words = |text: &str| text.split(' ').map(str::to_owned).collect::<Vec<_>>();
        let message = TappedMessage {
            at_unix_ms: 1_800_000_000_123,
            link: 3,
            peer: Some("n2".to_owned()),
            rules: vec!["set-pxat".to_owned()],
            original: words("SET k v PXAT 9"),
            sent: vec![words("SET k v"), words("PEXPIREAT k 9")],
            losses: vec![TappedLoss { kind: "array".to_owned(), what: "a\x1b".to_owned() }],
        };
        assert_eq!(
            render(&TapLine::Message(message)),
            "2027-01-15T08:00:00.123Z  link 3  n2  set-pxat\n  - SET k v PXAT 9\n  + SET k v\n  + PEXPIREAT k 9\n  \
             ! omitted: a\\u{1b} (array)\n"
        );
    }
}
