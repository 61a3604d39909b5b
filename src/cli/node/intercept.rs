//! `segue intercept`: manages the nftables rules that redirect connections to the sidecar.

use std::path::PathBuf;

use clap::{Args, Subcommand};
use segue_config::{Config, FailMode, KnownProtocol};
use segue_intercept::{
    self as intercept, InterceptError, Plan, guard, replicas,
    verify::{Outcome, Proof},
    watch,
};
use serde_json::{Value, json};

use crate::cli::{ConfigArgs, Exit, Failure, print};

#[derive(Clone, Debug, Args)]
pub struct InterceptArgs {
    #[command(subcommand)]
    pub command: InterceptCommand,
}

#[derive(Clone, Debug, Subcommand)]
pub enum InterceptCommand {
    /// Print the rules and routes that `install` adds.
    Show(ShowArgs),
    /// Add the rules and routes, or replace those of an earlier call.
    Install(InstallArgs),
    /// Test each installed rule with a connection.
    Verify(VerifyArgs),
    /// Remove all rules and routes, also those that a crash left behind.
    Remove(RemoveArgs),
    /// Restore the rules if something else removes them. Once no sidecar runs, remove them if on_failure is "open".
    Guard(ConfigArgs),
}

#[derive(Clone, Debug, Args)]
pub struct ShowArgs {
    #[command(flatten)]
    pub config: ConfigArgs,
    /// Print JSON: the arguments of each call of ip, and the ruleset for nft.
    #[arg(long)]
    pub json: bool,
}

#[derive(Clone, Debug, Args)]
pub struct InstallArgs {
    #[command(flatten)]
    pub config: ConfigArgs,
    /// Print the result as JSON.
    #[arg(long)]
    pub json: bool,
}

#[derive(Clone, Debug, Args)]
pub struct VerifyArgs {
    #[command(flatten)]
    pub config: ConfigArgs,
    /// Print JSON.
    #[arg(long)]
    pub json: bool,
}

#[derive(Clone, Debug, Args)]
pub struct RemoveArgs {
    #[command(flatten)]
    pub config: ConfigArgs,
    /// Do nothing unless on_failure is "open" and no sidecar runs; for the service manager's stop hook.
    #[arg(long)]
    pub if_open: bool,
    /// Print as JSON whether the rules were removed.
    #[arg(long)]
    pub json: bool,
}

impl InterceptArgs {
    pub(crate) fn config(&self) -> &PathBuf {
        match &self.command {
            InterceptCommand::Guard(args) => &args.config,
            InterceptCommand::Install(args) => &args.config.config,
            InterceptCommand::Show(args) => &args.config.config,
            InterceptCommand::Verify(args) => &args.config.config,
            InterceptCommand::Remove(args) => &args.config.config,
        }
    }
}

/// Runs a `segue intercept` subcommand.
///
/// # Errors
/// Fails if the config is invalid or has no `[intercept]` table, `nft` or `ip` is missing or fails, or a rule fails verification.
pub fn run(args: &InterceptArgs, protocols: &[KnownProtocol<'_>]) -> Result<(), Failure> {
    let config = Config::load(args.config(), protocols)?;
    let (Some(plan), Some(settings)) = (replicas::plan(&config), &config.intercept) else {
        let message = format!(
            "segue: {} has no [intercept] table; add one, or use [[link]] tables without interception",
            args.config().display()
        );
        return Err(Failure { exit: Exit::Usage, message });
    };
    match &args.command {
        InterceptCommand::Show(args) if args.json => {
            let shown = json!({ "routes": plan.routes(), "ruleset": plan.ruleset() });
            print(&format!("{shown:#}\n"))
        }
        InterceptCommand::Show(_) => print(&script(&plan)),
        InterceptCommand::Install(args) => {
            watch::change(&config.state.dir, Some(&plan), || intercept::install(&plan))?;
            if args.json { print_done("installed", true) } else { Ok(()) }
        }
        InterceptCommand::Verify(args) => report(&intercept::verify::verify(&plan, &config)?, args.json),
        InterceptCommand::Remove(args) => {
            let keep = args.if_open
                && (settings.on_failure == FailMode::Closed || guard::is_running(&config.state.dir)?);
            if !keep {
                watch::withdraw(&plan, &config.state.dir, || intercept::remove(&plan))?;
            }
            if args.json { print_done("removed", !keep) } else { Ok(()) }
        }
        InterceptCommand::Guard(args) => {
            let read_plan = || replicas::plan(&Config::load(&args.config, protocols).ok()?);
            Ok(guard::guard(plan, &read_plan, settings.on_failure, &config.state.dir)?)
        }
    }
}

/// Prints the outcome as JSON, such as `{"installed": true}`.
fn print_done(what: &str, is_done: bool) -> Result<(), Failure> {
    print(&format!("{:#}\n", json!({ what: is_done })))
}

/// Renders the commands that `segue intercept install` would run as a shell script.
fn script(plan: &Plan) -> String {
    let mut text = String::new();
    for arguments in plan.routes() {
        text.push_str(&format!("ip {}\n", arguments.join(" ")));
    }
    text + "nft -f - <<'END'\n" + &plan.ruleset() + "END\n"
}

/// Prints the verification result for each rule, and returns an error if any rule failed.
fn report(proofs: &[Proof], as_json: bool) -> Result<(), Failure> {
    let text = if as_json {
        format!("{:#}\n", proofs.iter().map(to_json).collect::<Value>())
    } else {
        proofs.iter().map(|proof| format!("{proof}\n")).collect()
    };
    print(&text)?;
    let failed = proofs.iter().filter(|proof| matches!(proof.outcome, Outcome::NotProved(_))).count();
    if failed == 0 {
        return Ok(());
    }
    Err(Failure::failed(format_args!(
        "{failed} of {} rules are not proved; each line above names the reason",
        proofs.len()
    )))
}

fn to_json(Proof { rule, outcome }: &Proof) -> Value {
    let (outcome, reason) = match outcome {
        Outcome::Proved => ("proved", None),
        Outcome::StandsBy => ("stands-by", None),
        Outcome::Unneeded(reason) => ("not-needed", Some(*reason)),
        Outcome::NotProved(reason) => ("not-proved", Some(&**reason)),
    };
    json!({ "rule": rule, "outcome": outcome, "reason": reason })
}

impl From<InterceptError> for Failure {
    fn from(error: InterceptError) -> Self {
        Self::failed(error)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_test_of_a_rule_is_told_with_its_reason() {
        let proof = |outcome| Proof { rule: "inbound ipv4".to_owned(), outcome };
        let expected = json!({ "rule": "inbound ipv4", "outcome": "not-proved", "reason": "no answer" });
        assert_eq!(to_json(&proof(Outcome::NotProved("no answer".to_owned()))), expected);
        assert_eq!(to_json(&proof(Outcome::Proved))["reason"], Value::Null);
    }
}
