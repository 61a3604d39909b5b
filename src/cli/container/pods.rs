//! `segue pods`, and the hidden `describe-pod` command that it runs in each sidecar container.

use clap::Args;
use segue_api::{
    TranslationStatus,
    assessment::{Answer, Assessment},
};
use segue_config::KnownProtocol;
use segue_container::{
    Waiver,
    originals::Room,
    pods::{
        self, Allowances, Kubectl, Problem, Server, Survey, Target,
        in_pod::{self, Question, Role},
    },
};
use segue_core::{Mode, Protocol, Release};
use segue_ops::{
    Error,
    client::{self, Sidecar},
};
use segue_redis::{Redis, releases};
use serde_json::json;

use super::{TargetArgs, load, server::prepared_dir};
use crate::cli::{
    Failure,
    output::{
        progress,
        table::{Align, escape_control, table},
    },
    print,
};

#[derive(Clone, Debug, Args)]
#[command(after_help = "\
Examples:
  segue pods -n cache                 list the servers and their problems
  segue pods -n cache --to redis-7.0  also check that the data fits redis-7.0

It uses your kubectl, and changes nothing. With --to, each master makes one snapshot, as for a backup. The exit code is 0 if no \
problem was found, and otherwise 1.")]
pub struct PodsArgs {
    /// Namespace of the servers [default: that of the context].
    #[arg(short, long, value_name = "NAME")]
    namespace: Option<String>,
    /// The kubectl context [default: the current one].
    #[arg(long, value_name = "NAME")]
    context: Option<String>,
    #[command(flatten)]
    release: ReleaseArgs,
    /// Don't require evidence that Segue's image can be pulled.
    #[arg(long)]
    assume_pullable: bool,
    /// Report checks that could not be made as notes, not as problems.
    #[arg(long)]
    allow_unchecked: bool,
    /// Print JSON.
    #[arg(long)]
    json: bool,
}

#[derive(Clone, Debug, Args)]
struct ReleaseArgs {
    /// Release of the next image, such as `redis-7.0`.
    #[arg(long, value_name = "RELEASE")]
    to: Option<Release>,
    /// Modules that the next image loads, such as `ReJSON,bf`, or `all` [default: none].
    #[arg(long, value_name = "NAMES", value_delimiter = ',', requires = "to")]
    modules: Vec<String>,
}

#[derive(Clone, Debug, Args)]
pub struct DescribePodArgs {
    #[command(flatten)]
    target: TargetArgs,
    #[command(flatten)]
    release: ReleaseArgs,
    /// Check a snapshot too, not only the append-only file.
    #[arg(long)]
    memory: bool,
}

pub fn run(args: PodsArgs) -> Result<(), Failure> {
    let ReleaseArgs { to, modules } = args.release;
    if let Some(unknown) = to.as_ref().filter(|to| releases::payload_target(to).is_none()) {
        let message = format!("--to {unknown}: unknown release; `segue verdicts redis` lists the known ones");
        return Err(Error::invalid(message).into());
    }
    let target = to.map(|release| Target { release, modules });
    let allowances =
        Allowances { assumes_pullable: args.assume_pullable, allows_unchecked: args.allow_unchecked };
    let kubectl = Kubectl { namespace: args.namespace, context: args.context };
    let survey = pods::run(&kubectl, target.as_ref(), allowances, &progress::on_stderr())?;
    let Survey { servers, problems, notes, assessment } = &survey;
    if args.json {
        let answer = json!({
            "ok": problems.is_empty(), "servers": servers, "problems": problems, "notes": notes, "assessment": assessment,
        });
        print(&format!("{answer:#}\n"))?;
    } else {
        print(&text(&survey))?;
    }
    match problems.len() {
        0 => Ok(()),
        1 => Err(Failure::failed("1 problem was found")),
        count => Err(Failure::failed(format_args!("{count} problems were found"))),
    }
}

fn text(survey: &Survey) -> String {
    let rows: Vec<_> = survey.servers.iter().map(row).collect();
    let mut text = table(["POD", "ROLE", "RELEASE", "SYNC", "SEGUE"].map(|name| (name, Align::Left)), &rows);
    let mut lines = Vec::new();
    for Server { pod, why_without_state, why_without_segue, .. } in &survey.servers {
        lines.extend(why_without_state.as_ref().map(|why| format!("{pod} can't be queried: {why}")));
        lines.extend(why_without_segue.map(|why| format!("{pod} has no Segue: {why}")));
    }
    lines.extend(survey.notes.iter().map(|note| format!("note: {note}")));
    for Problem { object, text, remedy, .. } in &survey.problems {
        let mut own = text.lines();
        lines.push(format!("problem: {object}: {}", own.next().unwrap_or_default()));
        lines.extend(own.map(|line| format!("  {line}")));
        lines.push(format!("  what to do: {remedy}"));
    }
    if survey.problems.is_empty() {
        let data = survey.assessment.as_ref().map(|Assessment { release, answer, .. }| match answer {
            Answer::Yes => format!(", and {release} can hold the data"),
            _ => format!(", but the notes list what is not known about {release}"),
        });
        lines.push(format!(
            "ready: nothing was found that would stop the next pod{}",
            data.unwrap_or_default()
        ));
    }
    text.push('\n');
    text.extend(lines.iter().map(|line| escape_control(line) + "\n"));
    text
}

fn row(server: &Server) -> [String; 5] {
    let (role, release, sync) = match &server.state {
        None => ("unknown", "-", "-"),
        Some(state) if state.role == Role::Master => ("master", &*state.release, "-"),
        Some(state) => ("replica", &*state.release, if state.in_sync { "in sync" } else { "not in sync" }),
    };
    [&*server.pod, role, release, sync, if server.has_segue { "yes" } else { "no" }].map(escape_control)
}

/// Prints a JSON report on this pod's server: its current release, and what its data would lose in the target release.
pub async fn describe(args: &DescribePodArgs) -> Result<(), Failure> {
    let environment = |name: &str| std::env::var(name).ok().filter(|value| !value.is_empty());
    let redis: &dyn Protocol = &Redis;
    let (config, directory, _state) = load(&args.target, &[KnownProtocol::from(redis)], &environment)?;
    let prepared_dir = prepared_dir(&config.state.dir);
    let modules: Vec<_> = args.release.modules.iter().filter(|name| !name.is_empty()).cloned().collect();
    let question = args.release.to.as_ref().map(|to| Question {
        to,
        modules: &modules,
        includes_memory: args.memory,
        checks_room: !Waiver::DiskFull.is_given(&environment),
        widens_access: Waiver::WiderAccess.is_given(&environment),
        state_dir: &config.state.dir,
        prepared_dir: prepared_dir.as_deref(),
    });
    let mut report =
        in_pod::report(&directory.own_options().await.map_err(Failure::failed)?, question).await?;
    if let Some(state) = &mut report.state {
        state.room = prepared_dir.and_then(|dir| Room::found_in(&dir).ok());
        state.has_sidecar_in_front = Some(config.links.iter().any(|link| !link.listen.ip().is_loopback()));
        let translation =
            client::get(&Sidecar::of_config(config.admin.clone().into()), "/v1/translation").await;
        let translation = translation.and_then(client::typed::<TranslationStatus>);
        state.translates = Some(translation.is_ok_and(|own| own.mode.parse() != Ok(Mode::Off)));
    }
    print(&format!("{}\n", json!(report)))
}
