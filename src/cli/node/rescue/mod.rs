//! `segue rescue`: makes a server start again.

mod text;

use std::{ffi::OsString, path::PathBuf, sync::Arc};

use clap::Args;
use segue_container::Waiver;
use segue_ops::{Error, deploy::quote};
use segue_rescue::{Context, Interruption, Options, Report, RescueOutcome, Selection};

use crate::cli::{
    Failure, LossChoice, container, init::questions::Prompts, output::progress, print, print_prose,
    signals::interruptible,
};

#[derive(Clone, Debug, Args)]
#[command(after_help = "\
Examples:
  sudo segue rescue                              the failed unit or container
  sudo segue rescue cache                        a unit, container or service
  segue rescue /data -- redis-server redis.conf  a volume, in the server's image

It converts files that are too new, disables options and modules that the installed release lacks, cuts damaged files, rebuilds a \
manifest, corrects owners, and finds data that the server ignores. The server must load a repaired copy before its files are replaced, \
and the originals are kept.")]
pub struct Arguments {
    /// Unit, container, Compose service, config file or data directory of the server [default: the unit or container that has failed].
    #[arg(value_name = "TARGET")]
    target: Option<PathBuf>,
    /// Binary of the server [default: the one in the unit or in COMMAND, or else in PATH].
    #[arg(long, value_name = "FILE", requires = "target")]
    program: Option<PathBuf>,
    /// Handling of content that the server can't hold or rejects [default: $SEGUE_LOSS, or refuse].
    #[arg(long)]
    loss: Option<LossChoice>,
    /// Start from this snapshot or append-only file in the data directory, instead of the server's own data.
    #[arg(long, value_name = "NAME", conflicts_with = "undo")]
    from: Option<PathBuf>,
    /// Proceed in spite of a refusal: `wider-access` or `master` [default: $SEGUE_WAIVE].
    #[arg(long, value_name = "CHECKS", value_delimiter = ',', value_parser = waiver)]
    waive: Vec<Waiver>,
    /// Restore the files from before the last rescue, after stopping the server's unit or container.
    #[arg(long)]
    undo: bool,
    /// Only show what would be changed.
    #[arg(long)]
    dry_run: bool,
    /// Don't ask for confirmation. Implied when not in a terminal, unless data is given up.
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
    if args.command.iter().any(|word| word == "--undo") {
        return Err(Error::invalid("--undo is among the server's options: put it before the --").into());
    }
    let progress = progress::for_operator();
    let selection = Selection {
        target: args.target.clone(),
        program: args.program.clone(),
        command: args.command.clone(),
    };
    let loss = args.loss.unwrap_or_else(|| container::server::loss_or_default(&environment, &progress));
    let is_waived = |waiver: &Waiver| args.waive.contains(waiver) || waiver.is_given(&environment);
    let options = Options {
        undoes: args.undo,
        is_dry_run: args.dry_run,
        from: args.from.clone(),
        accepts_losses: loss == LossChoice::Degrade,
        snapshot_age_max: container::snapshot_age_max(&environment, &progress),
        waivers: WAIVERS.into_iter().filter(is_waived).collect(),
    };
    let consent = |plan: &Report| {
        if !args.json {
            let _closed = print_prose(&text::plan(plan));
        } else if asks && !args.yes {
            progress::notify(&text::plan(plan));
        }
        if args.dry_run || args.yes {
            return !args.dry_run;
        }
        if asks { Prompts::new(true).confirm().is_ok() } else { !plan.dialogue.needs_consent }
    };
    let context = Context { progress: &progress, consent: &consent, interruption, environment: &environment };
    let report = segue_rescue::run(&selection, &options, &context);
    let report = match report.map_err(|error| format!("{error:#}")) {
        Ok(report) => report,
        Err(problem) => {
            if args.json {
                print(&format!("{:#}\n", serde_json::json!({ "outcome": "failed", "problem": problem })))?;
            }
            return Err(Failure::failed(text::escaped(&problem)));
        }
    };

    let undo = report.originals.is_some().then(|| undo_command(&report, environment));
    if args.json {
        let mut json = serde_json::to_value(&report).map_err(Failure::failed)?;
        json["undo"] = undo.into();
        print(&format!("{json:#}\n"))?;
    } else {
        let _closed = print_prose(&text::result(&report))?;
        let how =
            if report.supervisor().is_some() { "run" } else { "stop the server, and run in the same place" };
        undo.map_or(Ok(()), |command| print(&format!("To undo the rescue, {how}:\n  {command}\n")))?;
    }
    match (report.outcome, report.problem) {
        (_, Some(problem)) => Err(Failure::failed(text::escaped(&problem))),
        (RescueOutcome::Planned, _) if args.dry_run => Ok(()),
        (RescueOutcome::Planned, _) if asks => Err(Failure::failed("cancelled; nothing was changed")),
        (RescueOutcome::Planned, _) => Err(Failure::failed(
            "a plan that may give up data needs your consent, so nothing was changed: add --yes",
        )),
        _ => Ok(()),
    }
}

/// Carries out a task in a container's image, for the rescue on its host.
pub fn in_container(environment: fn(&str) -> Option<String>) -> Result<(), Failure> {
    segue_rescue::serve_in_container(&environment).map_err(|error| Failure::failed(format_args!("{error:#}")))
}

/// Returns the command that undoes a rescue.
fn undo_command(report: &Report, environment: fn(&str) -> Option<String>) -> String {
    let own = std::env::args()
        .next()
        .filter(|word| word.contains('/'))
        .and_then(|own| std::path::absolute(own).ok());
    let mut words = Vec::from_iter(environment("SUDO_USER").map(|_| "sudo".to_owned()));
    words.push(own.map_or_else(|| "segue".to_owned(), |own| own.display().to_string()));
    words.extend(["rescue", "--undo"].map(str::to_owned));
    words.extend(report.dialogue.selection.iter().cloned());
    let is_plain = |word: &str| {
        !word.is_empty() && word.chars().all(|own| own.is_ascii_alphanumeric() || "-_./@".contains(own))
    };
    words
        .iter()
        .map(|word| if is_plain(word) { word.clone() } else { quote(word) })
        .collect::<Vec<_>>()
        .join(" ")
}
