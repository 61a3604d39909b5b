//! The released interface of `segue rehearse`, which requires `--to` and `--scratch`.

use std::path::{Path, PathBuf};

use clap::{ArgMatches, Args, FromArgMatches};
use segue_config::{Config, KnownProtocol};
use segue_core::Release;
use segue_family_redis::rehearse::{ScratchCommand, parse_command};

use crate::cli::{
    ConfigArgs, Failure,
    node::rehearse::{Arguments, HELP, KEYS_MAX, execute, previous_release, provided_server},
};

#[derive(Clone, Debug, Args)]
#[command(after_help = HELP)]
pub struct RehearseArgs {
    #[command(flatten)]
    pub config: ConfigArgs,
    /// Older release, such as redis-6.0 [default: the one from before the latest upgrade].
    #[arg(long, value_name = "RELEASE")]
    pub to: Release,
    /// Command that runs a server of the older release, listening on {port}. It runs in an empty directory, unless it uses {dir} for its data [default: the release as [upgrade.host] provides it].
    #[arg(long, value_name = "COMMAND", value_parser = parse_command)]
    pub scratch: ScratchCommand,
    /// Like --scratch, for a reference server of the live release [default: the live server's binary].
    #[arg(long, value_name = "COMMAND", value_parser = parse_command)]
    pub reference: Option<ScratchCommand>,
    /// Number of newly written keys to compare after the snapshot; without a reference server, of all keys.
    #[arg(long, value_name = "N", default_value_t = KEYS_MAX, value_parser = clap::value_parser!(u64).range(1..=KEYS_MAX))]
    pub keys: u64,
    /// Directory for the temporary files, which take as much space as two snapshots [default: that of the system].
    #[arg(long, value_name = "DIR")]
    pub dir: Option<PathBuf>,
    /// Print JSON.
    #[arg(long)]
    pub json: bool,
}

/// Rehearses a rollback. `program` is the path of this binary.
///
/// # Errors
/// Fails if the older release would lose data, the scratch server is unsuitable, or replication from the live server fails.
pub async fn run(
    args: &RehearseArgs,
    protocols: &[KnownProtocol<'_>],
    program: &Path,
) -> Result<(), Failure> {
    let RehearseArgs { config, to, scratch, reference, keys, dir, json } = args.clone();
    let args = Arguments { config, to: Some(to), scratch: Some(scratch), reference, keys, dir, json };
    execute(args, protocols, program).await
}

/// Returns extra command-line arguments that supply defaults for `--to` and `--scratch` if they were omitted.
///
/// # Errors
/// Fails if there is no previous upgrade to take the release from, or the old release can't be obtained.
pub async fn defaults(given: &ArgMatches, protocols: &[KnownProtocol<'_>]) -> Result<Vec<String>, Failure> {
    let Arguments { config, to, scratch, .. } =
        Arguments::from_arg_matches(given).map_err(Failure::failed)?;
    let mut words = Vec::new();
    if to.is_some() && scratch.is_some() {
        return Ok(words);
    }
    let config = Config::load(&config.config, protocols)?;
    let to = if let Some(to) = to {
        to
    } else {
        let previous = previous_release(&config).await?;
        words.push(format!("--to={previous}"));
        previous
    };
    if scratch.is_none() {
        words.push(format!("--scratch={}", provided_server(&config, &to).await?.to_json()));
    }
    Ok(words)
}
