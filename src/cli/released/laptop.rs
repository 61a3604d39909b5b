//! Routes a command, as clap has matched it, to a cluster that was deployed from this machine.

use clap::{ArgMatches, FromArgMatches, Subcommand, parser::ValueSource};

use super::upgrade::{UpgradeArgs, UpgradeCommand};
use crate::cli::{
    Failure,
    deployed::{
        on_hosts,
        routing::SidecarCommand,
        target::{Place, Placed},
    },
    upgrade,
};
pub use crate::cli::{deployed::target::Target, line::definition as command, operator::Operator};

impl Target {
    /// Resolves the deployed cluster that a command targets. Returns `None` if the command should run locally: `--admin` or
    /// `--config` was given, this host has its own sidecar, or no cluster was deployed from here.
    ///
    /// # Errors
    /// Fails if the cluster is unknown or ambiguous.
    pub fn of(given: &ArgMatches, operator: &Operator) -> Result<Option<Self>, Failure> {
        let name = given.subcommand_name().unwrap_or_default();
        if !SidecarCommand::has_subcommand(name) && !["check", "rehearse"].contains(&name) {
            return Ok(None);
        }
        let own = innermost(given);
        let value = |id| own.try_get_one::<String>(id).ok().flatten().cloned();
        let is_given = |id| has(own, id) && own.value_source(id) == Some(ValueSource::CommandLine);
        let place = Place { cluster: value("cluster"), node: value("node"), ..Place::default() };
        place.resolve(is_given("admin") || is_given("config"), operator)
    }

    /// Runs the command against the target cluster.
    ///
    /// # Errors
    /// Fails if no host is reachable or the command itself fails.
    pub async fn run(self, given: &ArgMatches, operator: &Operator) -> Result<(), Failure> {
        // The matches may come from `Cli`, which lacks the later flags.
        let command = match given.subcommand() {
            Some(("check", own)) => return on_hosts::check(&read(own)?, &self, operator),
            Some(("rehearse", own)) => return on_hosts::rehearse(&read(own)?, &self, operator),
            Some(("status", own)) => SidecarCommand::Status(placed(own)?),
            Some(("losses", own)) => SidecarCommand::Losses(placed(own)?),
            Some(("tap", own)) => SidecarCommand::Tap(placed(own)?),
            Some(("audit", own)) => SidecarCommand::Audit(placed(own)?),
            Some(("translate", own)) => SidecarCommand::Translate(placed(own)?),
            Some(("upgrade", own)) if has(innermost(own), "yes") || !is_released(own) => {
                SidecarCommand::Upgrade(placed(own)?)
            }
            Some(("upgrade", own)) => {
                SidecarCommand::Upgrade(upgrade::Arguments::from(read::<UpgradeArgs>(own)?).into())
            }
            _ => return Err(Failure::failed("this command runs only on a node")),
        };
        command.run_at(Some(&self), operator).await
    }
}

fn is_released(upgrade: &ArgMatches) -> bool {
    upgrade.subcommand_name().is_some_and(UpgradeCommand::has_subcommand)
}

fn innermost(given: &ArgMatches) -> &ArgMatches {
    given.subcommand().map_or(given, |(_, inner)| innermost(inner))
}

fn has(given: &ArgMatches, id: &str) -> bool {
    given.ids().any(|known| known == id)
}

fn read<T: FromArgMatches>(given: &ArgMatches) -> Result<T, Failure> {
    T::from_arg_matches(given).map_err(Failure::failed)
}

fn placed<T: clap::Args>(given: &ArgMatches) -> Result<Placed<T>, Failure> {
    read::<T>(given).map(Placed::from)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::Terminal;

    #[test]
    fn only_commands_without_a_sidecar_of_their_own_go_to_the_cluster() {
        let directory = tempfile::tempdir().unwrap();
        let (terminal, clusters) = (Terminal { draws: false, colors: false }, directory.path().to_owned());
        let operator =
            Operator { user: None, home: None, clusters, asks: false, has_display: false, terminal };
        let is_remote = |line: &str| {
            Target::of(&command().get_matches_from(line.split(' ')), &operator).map(|target| target.is_some())
        };
        assert_eq!(is_remote("segue status"), Ok(false));
        assert!(is_remote("segue status --cluster a").is_err());
        std::fs::create_dir(directory.path().join("a")).unwrap();
        std::fs::write(directory.path().join("a/cluster.json"), r#"{"hosts":[]}"#).unwrap();
        for line in [
            "segue status",
            "segue upgrade report",
            "segue check --live",
            "segue rehearse",
            "segue losses --node n1",
        ] {
            assert_eq!(is_remote(line), Ok(true), "{line}");
        }
        for line in [
            "segue status --admin a:1",
            "segue check --config a",
            "segue run",
            "segue leave",
            "segue remove",
            "segue ui --node n1",
        ] {
            assert_eq!(is_remote(line), Ok(false), "{line}");
        }
    }
}
