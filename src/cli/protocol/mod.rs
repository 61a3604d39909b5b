//! `segue protocol`: validates and inspects protocol descriptions.

mod capture;
mod decode;

use std::{
    fmt::Write as _,
    path::{Path, PathBuf},
};

use clap::{Args, Subcommand};
use segue_core::{Protocol as _, Release, Side};
use segue_described::{Described, ShownMessage, diff, show};
use serde_json::{Value, json};

use super::{Exit, Failure, print};
use crate::registry::{self, DescriptionError};

#[derive(Clone, Debug, Args)]
pub struct ProtocolArgs {
    #[command(subcommand)]
    pub command: ProtocolCommand,
}

#[derive(Clone, Debug, Subcommand)]
pub enum ProtocolCommand {
    /// Check a description, and list its releases.
    Check(CheckArgs),
    /// Show what becomes of each message between two releases.
    Show(ShowArgs),
    /// Check that a new version of a description can take the place of the old one.
    Diff(DiffArgs),
    /// Show the messages in a capture.
    Decode(DecodeArgs),
}

#[derive(Clone, Debug, Args)]
pub struct CheckArgs {
    /// Description (.ksy), or the name of one that comes with Segue.
    #[arg(value_name = "FILE")]
    pub file: String,
    /// Print the result as JSON.
    #[arg(long)]
    pub json: bool,
}

#[derive(Clone, Debug, Args)]
pub struct ShowArgs {
    /// Description (.ksy), or the name of one that comes with Segue.
    #[arg(value_name = "FILE")]
    pub file: String,
    /// Release of the sender.
    #[arg(long, value_name = "RELEASE")]
    pub from: Release,
    /// Release of the receiver.
    #[arg(long, value_name = "RELEASE")]
    pub to: Release,
    /// Print the result as JSON.
    #[arg(long)]
    pub json: bool,
}

#[derive(Clone, Debug, Args)]
pub struct DiffArgs {
    /// Current protocol description.
    #[arg(value_name = "OLD")]
    pub old: String,
    /// New protocol description.
    #[arg(value_name = "NEW")]
    pub new: String,
    /// Print the result as JSON.
    #[arg(long)]
    pub json: bool,
}

#[derive(Clone, Debug, Args)]
pub struct DecodeArgs {
    /// Description (.ksy), or the name of one that comes with Segue.
    #[arg(value_name = "FILE")]
    pub file: String,
    /// Capture by tcpdump or Wireshark (pcap or pcapng, plain or gzipped), or the bytes that one end has sent.
    #[arg(value_name = "CAPTURE")]
    pub capture: PathBuf,
    /// Release of both ends, where the messages don't report it [default: the newest].
    #[arg(long, value_name = "RELEASE")]
    pub release: Option<Release>,
    /// Side that sent the bytes, if the file is a raw stream instead of a packet capture.
    #[arg(long, value_name = "END", default_value = "dialer", value_parser = side)]
    pub sender: Side,
    /// Only connections to this port.
    #[arg(long, value_name = "PORT")]
    pub port: Option<u16>,
    /// Print each message as a line of JSON.
    #[arg(long)]
    pub json: bool,
}

fn side(text: &str) -> Result<Side, String> {
    Side::BOTH
        .into_iter()
        .find(|side| side.label() == text)
        .ok_or_else(|| "expected dialer or listener".to_owned())
}

/// Runs a `segue protocol` subcommand.
///
/// # Errors
/// Fails if a file can't be read, a description is invalid, a release is unknown, or `diff` finds an incompatible change.
pub fn run(args: &ProtocolArgs) -> Result<(), Failure> {
    match &args.command {
        ProtocolCommand::Check(args) => check(args),
        ProtocolCommand::Show(args) => show_pair(args),
        ProtocolCommand::Diff(args) => compare(args),
        ProtocolCommand::Decode(args) => decode::run(args),
    }
}

fn read(file: &str) -> Result<Described, Failure> {
    registry::description(file, Path::new(""))
        .map_err(|error| Failure { exit: Exit::Usage, message: error.to_string() })
}

fn check(args: &CheckArgs) -> Result<(), Failure> {
    let described = match registry::description(&args.file, Path::new("")) {
        Err(DescriptionError::Mistakes(mistakes)) if args.json => {
            let mistake = |mistake: &segue_described::Diagnostic| {
                json!({
                    "line": mistake.place.line,
                    "column": mistake.place.column,
                    "message": mistake.message,
                    "mend": mistake.mend,
                })
            };
            let mistakes: Vec<Value> = mistakes.iter().map(mistake).collect();
            print(&format!("{:#}\n", json!({ "mistakes": mistakes })))?;
            return Err(Failure { exit: Exit::Usage, message: format!("{}: see the mistakes", args.file) });
        }
        read => read.map_err(|error| Failure { exit: Exit::Usage, message: error.to_string() })?,
    };
    let releases: Vec<String> = described.releases().iter().map(ToString::to_string).collect();
    if args.json {
        return print(&format!("{:#}\n", json!({ "mistakes": [], "releases": releases })));
    }
    print(&format!("{}: no mistakes; releases: {}\n", args.file, releases.join(", ")))
}

fn show_pair(args: &ShowArgs) -> Result<(), Failure> {
    let described = read(&args.file)?;
    let from_taken_for = taken_for(&described, &args.from)?.map(|known| known.to_string());
    let to_taken_for = taken_for(&described, &args.to)?.map(|known| known.to_string());
    let messages = show(&described, &args.from, &args.to).unwrap_or_default();
    if args.json {
        let messages: Vec<Value> = messages.iter().map(message_json).collect();
        let shown = json!({
            "from": args.from.to_string(),
            "from_taken_for": from_taken_for,
            "to": args.to.to_string(),
            "to_taken_for": to_taken_for,
            "messages": messages,
        });
        return print(&format!("{shown:#}\n"));
    }
    let name = |release: &Release, taken_for: Option<String>| {
        taken_for.map_or_else(|| release.to_string(), |known| format!("{release} (taken for {known})"))
    };
    print(&render(&name(&args.from, from_taken_for), &name(&args.to, to_taken_for), &messages))
}

/// If the protocol description doesn't list `release`, returns the listed release to use instead, chosen as for a release in a
/// config file. Fails if there is no suitable one.
fn taken_for(described: &Described, release: &Release) -> Result<Option<Release>, Failure> {
    let stand_in = described.stand_in(release);
    let is_listed = described.releases().contains(&release.short()) || described.releases().contains(release);
    if is_listed || stand_in.is_some() {
        return Ok(stand_in);
    }
    let known = registry::nearest_releases(described, &release.to_string());
    let message = format!("segue: the description doesn't know {release}; the nearest releases are {known}");
    Err(Failure { exit: Exit::Usage, message })
}

fn message_json(message: &ShownMessage) -> Value {
    let change = |change: &segue_described::ShownChange| {
        json!({
            "what": change.what,
            "refused": change.is_refused,
            "loss": change.loss.map(|(name, grade)| json!({ "kind": name, "grade": grade.label() })),
        })
    };
    json!({
        "message": message.name,
        "from": message.from.iter().map(|side| side.label()).collect::<Vec<_>>(),
        "changes": message.changes.iter().map(change).collect::<Vec<_>>(),
    })
}

fn render(from: &str, to: &str, messages: &[ShownMessage]) -> String {
    let mut text = format!("from {from} to {to}\n");
    let (same, changed): (Vec<_>, Vec<_>) = messages.iter().partition(|message| message.changes.is_empty());
    for message in changed {
        // Writing to a string can't fail.
        let _ = writeln!(text, "\n{}{}", message.name, sent_by(message));
        for change in &message.changes {
            let refuses_all = change.what.starts_with("refuses");
            let refused = if change.is_refused && !refuses_all {
                "; refuses the link if that loses something"
            } else {
                ""
            };
            let _ = writeln!(text, "  {change}{refused}");
        }
    }
    let names: Vec<String> =
        same.iter().map(|message| format!("{}{}", message.name, sent_by(message))).collect();
    if !names.is_empty() {
        let _ = writeln!(text, "\npass unchanged: {}", names.join(", "));
    }
    text
}

/// Returns a suffix such as ` (from the dialer)` for a message that only one side sends.
fn sent_by(message: &ShownMessage) -> String {
    match &*message.from {
        [side] => format!(" (from the {side})"),
        _ => String::new(),
    }
}

fn compare(args: &DiffArgs) -> Result<(), Failure> {
    let differences = diff(&read(&args.old)?, &read(&args.new)?);
    let lines: Vec<String> = differences.iter().map(ToString::to_string).collect();
    if args.json {
        print(&format!("{:#}\n", json!({ "differences": lines })))?;
    } else if lines.is_empty() {
        return print(&format!("{} can take the place of {}\n", args.new, args.old));
    } else {
        print(&lines.iter().map(|line| format!("{line}\n")).collect::<String>())?;
    }
    if lines.is_empty() {
        return Ok(());
    }
    let message = format!(
        "segue: {} says otherwise what {} has said of released messages; add a release for what is new",
        args.new, args.old
    );
    Err(Failure { exit: Exit::Failed, message })
}

#[cfg(test)]
mod tests {
    use segue_core::Grade;
    use segue_described::ShownChange;

    use super::*;

    const FILE: &str = "blockd";

    #[test]
    fn unchanged_messages_are_listed_after_the_others() {
        let change = ShownChange { what: "adds `a`".to_owned(), loss: None, is_refused: true };
        let message = |name: &str, from: &[Side], changes: &[ShownChange]| ShownMessage {
            name: name.to_owned(),
            from: from.to_vec(),
            changes: changes.to_vec(),
        };
        let messages = [
            message("ping", &[Side::Dialer], &[]),
            message("write", &Side::BOTH, std::slice::from_ref(&change)),
        ];
        let text = render("blocks-2.0", "blocks-1.0", &messages);
        assert_eq!(
            text,
            "from blocks-2.0 to blocks-1.0\n\nwrite\n  adds `a`; refuses the link if that loses something\n\n\
             pass unchanged: ping (from the dialer)\n"
        );
    }

    #[test]
    fn moosefs_3_sends_nothing_that_4_lacks() {
        let described = read("moosefs").map_err(|failure| failure.message).unwrap();
        let messages =
            |from: &str, to: &str| show(&described, &from.parse().unwrap(), &to.parse().unwrap()).unwrap();
        let up = messages("moosefs-3.0", "moosefs-4.0");
        let changed = up.iter().filter(|message| !message.changes.is_empty());
        assert_eq!(changed.map(|message| &*message.name).collect::<Vec<_>>(), ["register"]);
    }

    #[test]
    fn an_unknown_file_is_named_with_the_descriptions_that_there_are() {
        let error = read("blockdd").unwrap_err();
        assert_eq!(error.exit, Exit::Usage);
        assert!(error.message.contains("blockdd") && error.message.contains("moosefs"), "{}", error.message);
    }

    #[test]
    fn losses_have_their_grades_in_json() {
        let described = read(FILE).map_err(|failure| failure.message).unwrap();
        let [old, new] = [described.releases().first(), described.releases().last()].map(Option::unwrap);
        let messages: Vec<Value> = show(&described, new, old).unwrap().iter().map(message_json).collect();
        let grades = [Grade::Data, Grade::Bookkeeping].map(|grade| Value::from(grade.label()));
        let losses = messages.iter().flat_map(|message| message["changes"].as_array().unwrap());
        let mut losses = losses.map(|change| &change["loss"]).filter(|loss| !loss.is_null()).peekable();
        assert!(losses.peek().is_some() && losses.all(|loss| grades.contains(&loss["grade"])));
    }
}
