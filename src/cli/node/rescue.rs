//! `segue rescue`: makes a server start again.

use std::{ffi::OsString, path::PathBuf, sync::Arc};

use clap::Args;
use segue_container::Waiver;
use segue_ops::{deploy::quote, escape_control};
use segue_rescue::{self as rescue, Context, Interruption, Kind, Options, Outcome, Report, counted};

use crate::cli::{
    Failure, LossChoice, container, init::questions::Prompts, output::progress, print, print_prose,
    signals::interruptible,
};

#[derive(Clone, Debug, Args)]
#[command(after_help = "\
Examples:
  sudo segue rescue                              the failed unit of this host
  sudo segue rescue redis-server@cache           a particular unit
  segue rescue /data                             a volume, in the server's image
  segue rescue /data -- redis-server redis.conf  the same, with server options

It converts files that are too new, disables options and modules that the installed release lacks, cuts damaged files, and brings \
over what Redis has left behind for Valkey. The server must load a repaired copy before anything is changed, and the originals are kept.")]
pub struct Arguments {
    /// Unit, config file or data directory of the server [default: the unit that has failed].
    #[arg(value_name = "TARGET")]
    target: Option<PathBuf>,
    /// Binary of the server [default: the one in the unit or in COMMAND, or else in PATH].
    #[arg(long, value_name = "FILE", requires = "target")]
    program: Option<PathBuf>,
    /// Handling of content that the server can't hold or rejects [default: $SEGUE_LOSS, or refuse].
    #[arg(long)]
    loss: Option<LossChoice>,
    /// Proceed in spite of a refusal: `wider-access` or `master` [default: $SEGUE_WAIVE].
    #[arg(long, value_name = "CHECKS", value_delimiter = ',', value_parser = waiver)]
    waive: Vec<Waiver>,
    /// Stop the server, and restore the files from before the last rescue.
    #[arg(long)]
    undo: bool,
    /// Only show what would be changed.
    #[arg(long)]
    dry_run: bool,
    /// Don't ask for confirmation. Implied when not in a terminal, unless a file is damaged.
    #[arg(long)]
    yes: bool,
    /// Print JSON.
    #[arg(long)]
    json: bool,
    /// Command that starts the server, if TARGET is a directory. It is read, but not run.
    #[arg(last = true, value_name = "COMMAND", requires = "target")]
    command: Vec<OsString>,
}

const WAIVERS: [Waiver; 2] = [Waiver::WiderAccess, Waiver::Master];

fn waiver(name: &str) -> Result<Waiver, String> {
    let found = WAIVERS.into_iter().find(|waiver| waiver.to_string() == name);
    found.ok_or_else(|| format!("expected {}", WAIVERS.map(|waiver| waiver.to_string()).join(" or ")))
}

/// Runs the rescue. `asks` is whether there is a terminal to ask on.
pub async fn run(
    args: Arguments,
    asks: bool,
    environment: fn(&str) -> Option<String>,
) -> Result<(), Failure> {
    let interruption = Arc::new(Interruption::default());
    let shared = interruption.clone();
    let work = move || Ok(rescue(&args, asks, environment, &shared));
    interruptible(work, "run the rescue again to see where the server stands")
        .await
        .inspect_err(|_| interruption.clean_up())?
}

fn rescue(
    args: &Arguments,
    asks: bool,
    environment: fn(&str) -> Option<String>,
    interruption: &Interruption,
) -> Result<(), Failure> {
    let progress = progress::for_operator();
    let options = Options {
        target: args.target.clone(),
        program: args.program.clone(),
        command: args.command.clone(),
        loss: args.loss.unwrap_or_else(|| container::server::loss_or_default(&environment, &progress)).into(),
        snapshot_age_max: container::snapshot_age_max(&environment, &progress),
        waivers: args
            .waive
            .iter()
            .copied()
            .chain(WAIVERS.into_iter().filter(|waiver| waiver.is_given(&environment)))
            .collect(),
    };
    let consent = |plan: &Report| {
        if !args.json {
            let _closed = print_prose(&plan_text(plan));
        } else if asks && !args.yes {
            progress::notify(&plan_text(plan));
        }
        if args.dry_run || args.yes {
            return !args.dry_run;
        }
        if asks { Prompts::new(true).confirm().is_ok() } else { !cuts_files(plan) }
    };
    let context = Context { progress: &progress, consent: &consent, interruption, environment: &environment };
    let report = if args.undo { rescue::undo(&options, &context) } else { rescue::run(&options, &context) };
    let report = match report.map_err(|error| format!("{error:#}")) {
        Ok(report) => report,
        Err(problem) => {
            if args.json {
                print(&format!("{:#}\n", serde_json::json!({ "outcome": "failed", "problem": problem })))?;
            }
            return Err(Failure::failed(lines_of_text(&problem)));
        }
    };

    let undo = report.originals.is_some().then(|| undo_command(args, &report, environment));
    if args.json {
        let mut json = serde_json::to_value(&report).map_err(Failure::failed)?;
        json["undo"] = undo.into();
        print(&format!("{json:#}\n"))?;
    } else {
        let _closed = print_prose(&result_text(&report))?;
        undo.map_or(Ok(()), |command| print(&format!("To undo the rescue, run:\n  {command}\n")))?;
    }
    match (report.outcome, report.problem) {
        (_, Some(problem)) => Err(Failure::failed(lines_of_text(&problem))),
        (Outcome::Planned, _) if args.dry_run => Ok(()),
        (Outcome::Planned, _) if asks => Err(Failure::failed("cancelled; nothing was changed")),
        (Outcome::Planned, _) => Err(Failure::failed(
            "cutting a damaged file needs your consent, so nothing was changed: add --yes",
        )),
        _ => Ok(()),
    }
}

fn cuts_files(plan: &Report) -> bool {
    plan.repairs
        .iter()
        .any(|repair| matches!(repair.kind, Kind::CutLog { .. } | Kind::SalvageSnapshot { .. }))
}

fn name(report: &Report) -> &str {
    report.unit.as_deref().unwrap_or(&report.release)
}

/// Escapes the control characters that a damaged file or a log may have put into a message.
fn lines_of_text(text: &str) -> String {
    text.split('\n').map(escape_control).collect::<Vec<_>>().join("\n")
}

fn plan_text(plan: &Report) -> String {
    let is_undo = plan.repairs.iter().any(|repair| matches!(repair.kind, Kind::Undo { .. }));
    let mut text = String::new();
    if !is_undo {
        let causes: Vec<_> = plan.repairs.iter().map(|repair| &*repair.cause).collect();
        text += &format!(
            "{} doesn't start with its data, because {}.\n",
            plan.unit.as_deref().unwrap_or("The server"),
            causes.join(", and ")
        );
    }
    text += &format!("In {}, Segue will:\n", plan.directory.display());
    for repair in &plan.repairs {
        text += &format!("  - {}\n", repair.change);
    }
    if let Some(keys) = plan.keys {
        let start = plan.unit.as_ref().map(|unit| format!(", and start {unit}")).unwrap_or_default();
        text += &format!("  - keep the originals{start}\n");
        text += &format!("A trial start has loaded {} from a repaired copy.\n", counted(keys, "key"));
    }
    lines_of_text(&(text + &warnings_text(&plan.warnings)))
}

fn warnings_text(warnings: &[String]) -> String {
    warnings.iter().map(|warning| format!("warning: {warning}\n")).collect()
}

fn result_text(report: &Report) -> String {
    let name = name(report);
    let keys = report.keys.map(|keys| format!(" with {}", counted(keys, "key"))).unwrap_or_default();
    let mut text = match (report.outcome, &report.unit) {
        (Outcome::Planned, _) => return String::new(),
        (Outcome::Running, _) => format!("{name} is running{keys}, so nothing was changed.\n"),
        (Outcome::Startable, unit) => {
            let start = unit.as_ref().map(|unit| format!(" To start it, run: systemctl start {unit}"));
            format!(
                "{name} starts{keys} from its files, so nothing was changed.{}\n",
                start.unwrap_or_default()
            )
        }
        (Outcome::Repaired, _) => "The files are repaired. Start the server as usual.\n".to_owned(),
        (Outcome::Started, _) => {
            let saves = if report.can_save == Some(true) { ", and can save them" } else { "" };
            format!("{name} is running{keys}{saves}.\n")
        }
        (Outcome::Undone, None) => "The files are as they were before the rescue.\n".to_owned(),
        (Outcome::Undone, Some(_)) => {
            format!("The files are as they were before the rescue, and {name} is stopped.\n")
        }
    };
    if let Some(originals) = &report.originals {
        text += &format!(
            "The originals are in {}; delete that once you have checked the data.\n",
            originals.display()
        );
    }
    if let Some(set_aside) = &report.set_aside {
        text += &format!("The files that they have replaced are in {}.\n", set_aside.display());
    }
    lines_of_text(&(text + &warnings_text(&report.warnings[report.planned_warnings..])))
}

/// Returns this command's line with `--undo`.
fn undo_command(args: &Arguments, report: &Report, environment: fn(&str) -> Option<String>) -> String {
    let own = std::env::args()
        .next()
        .filter(|word| word.contains('/'))
        .and_then(|own| std::path::absolute(own).ok());
    let mut words = Vec::from_iter(environment("SUDO_USER").map(|_| "sudo".to_owned()));
    words.push(own.map_or_else(|| "segue".to_owned(), |own| own.display().to_string()));
    words.extend(["rescue", "--undo"].map(str::to_owned));
    let absolute =
        |path: &PathBuf| std::path::absolute(path).unwrap_or_else(|_| path.clone()).display().to_string();
    match &report.unit {
        Some(unit) => words.push(unit.clone()),
        None => words.extend(args.target.iter().map(absolute)),
    }
    words.extend(
        args.program.iter().flat_map(|program| ["--program".to_owned(), program.display().to_string()]),
    );
    words.extend((!args.command.is_empty()).then(|| "--".to_owned()));
    words.extend(args.command.iter().map(|word| word.to_string_lossy().into_owned()));
    let is_plain = |word: &str| {
        !word.is_empty() && word.chars().all(|own| own.is_ascii_alphanumeric() || "-_./@".contains(own))
    };
    words
        .iter()
        .map(|word| if is_plain(word) { word.clone() } else { quote(word) })
        .collect::<Vec<_>>()
        .join(" ")
}
