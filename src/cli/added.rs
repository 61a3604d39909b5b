//! Subcommands that are defined outside [`Command`](super::Command) and [`UpgradeCommand`](super::upgrade::UpgradeCommand).
//!
//! Library users match those enums exhaustively, so adding a variant would be a breaking change. To add a command, add a variant
//! here and put its arguments and implementation in their own module. Help, completions, man pages and the reference pick it up
//! automatically.

use clap::{ArgMatches, FromArgMatches, Subcommand};

use super::{
    Failure,
    container::pods::{self, DescribePodArgs, PodsArgs},
    forget::{self, ForgetArgs},
    laptop::Operator,
};

/// `segue NAME`.
#[derive(Debug, Subcommand)]
pub enum TopLevel {
    /// Show the servers of a Kubernetes namespace, and check a rollout before it begins.
    Pods(PodsArgs),
    /// Describe this pod's server for `segue pods`.
    #[command(hide = true)]
    DescribePod(DescribePodArgs),
}

/// `segue upgrade NAME`.
#[derive(Debug, Subcommand)]
pub enum OfUpgrade {
    /// Drop a node that is gone for good, during an upgrade or outside one.
    Forget(ForgetArgs),
}

#[derive(Debug)]
pub enum Added<T = TopLevel, U = OfUpgrade> {
    TopLevel(T),
    OfUpgrade(U),
}

impl<T: Subcommand, U: Subcommand> Added<T, U> {
    /// Adds the subcommands defined in this module to `released`, the clap command that is derived from the public command enums.
    pub fn extend(released: clap::Command) -> clap::Command {
        // An enum's own description would replace that of its parent, so only its subcommands are taken.
        let subcommands = |augment: fn(clap::Command) -> clap::Command| {
            augment(clap::Command::new("added")).get_subcommands().cloned().collect::<Vec<_>>()
        };
        released
            .subcommands(subcommands(T::augment_subcommands))
            .mut_subcommand("upgrade", |upgrade| upgrade.subcommands(subcommands(U::augment_subcommands)))
    }

    /// Parses one of the additional subcommands, or returns `None` if `given` holds any other command.
    pub fn parse(given: &ArgMatches) -> Result<Option<Self>, clap::Error> {
        Ok(match given.subcommand() {
            Some(("upgrade", inner)) if inner.subcommand_name().is_some_and(U::has_subcommand) => {
                Some(Self::OfUpgrade(FromArgMatches::from_arg_matches(inner)?))
            }
            Some((name, _)) if T::has_subcommand(name) => {
                Some(Self::TopLevel(FromArgMatches::from_arg_matches(given)?))
            }
            _ => None,
        })
    }
}

impl Added {
    pub async fn run(self, given: &ArgMatches, operator: &Operator) -> Result<(), Failure> {
        match self {
            Self::TopLevel(TopLevel::Pods(args)) => pods::run(args),
            Self::TopLevel(TopLevel::DescribePod(args)) => pods::describe(&args).await,
            Self::OfUpgrade(OfUpgrade::Forget(args)) => forget::run(args, given, operator).await,
        }
    }
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::*;
    use crate::cli::Cli;

    #[derive(Debug, Subcommand)]
    enum Example {
        Greet { name: String },
    }

    #[test]
    fn an_added_command_is_parsed_beside_the_released_ones() {
        type WithExample = Added<Example, Example>;
        let definition = WithExample::extend(Cli::command());
        assert_eq!(definition.get_about(), Cli::command().get_about());
        let parse =
            |line: &str| WithExample::parse(&definition.clone().get_matches_from(line.split(' '))).unwrap();
        assert!(
            matches!(parse("segue greet a"), Some(Added::TopLevel(Example::Greet { name })) if name == "a")
        );
        assert!(
            matches!(parse("segue upgrade greet b"), Some(Added::OfUpgrade(Example::Greet { name })) if name == "b")
        );
        assert!(parse("segue status").is_none() && parse("segue upgrade pause").is_none());
    }
}
