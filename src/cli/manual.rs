//! `segue completions` and `segue man`: generate shell completions and man pages for packaging.

use std::{fs, io, path::PathBuf};

use clap::Args;

pub use super::released::{complete, write_pages as write};
use super::{Failure, print};

#[derive(Clone, Debug, Args)]
#[command(after_help = "\
Examples:
  segue completions bash > /etc/bash_completion.d/segue
  segue completions zsh > ~/.zfunc/_segue
  segue completions fish > ~/.config/fish/completions/segue.fish")]
pub struct CompletionsArgs {
    #[arg(value_name = "SHELL")]
    pub shell: clap_complete::Shell,
}

#[derive(Clone, Debug, Args)]
pub struct ManArgs {
    /// Directory for the pages, a file for each command. It is created if it is missing.
    #[arg(value_name = "DIR")]
    pub folder: PathBuf,
}

/// Prints the completion script for the given shell.
///
/// # Errors
/// Fails if stdout can't be written.
pub(crate) fn print_completions(
    args: &CompletionsArgs,
    mut definition: clap::Command,
) -> Result<(), Failure> {
    let mut script = Vec::new();
    clap_complete::generate(args.shell, &mut definition, "segue", &mut script);
    print(&String::from_utf8_lossy(&script))
}

/// Writes the man pages to the given directory.
///
/// # Errors
/// Fails if the directory isn't writable.
pub(crate) fn write_pages(args: &ManArgs, definition: clap::Command) -> Result<(), Failure> {
    let written: io::Result<()> =
        fs::create_dir_all(&args.folder).and_then(|()| clap_mangen::generate_to(definition, &args.folder));
    written.map_err(|error| {
        Failure::failed(format_args!("cannot write man pages to {}: {error}", args.folder.display()))
    })
}

#[cfg(test)]
mod tests {
    use clap::ValueEnum;

    use super::{super::line::definition, *};

    #[test]
    fn every_command_has_a_page_with_its_flags() {
        let folder = tempfile::tempdir().unwrap();
        let args = ManArgs { folder: folder.path().join("new") };
        write(&args).unwrap();
        let page = fs::read_to_string(args.folder.join("segue-upgrade-start.1")).unwrap();
        assert!(page.contains("finalize") && page.starts_with(".ie"), "{page}");
        for command in definition().get_subcommands().filter(|command| !command.is_hide_set()) {
            let name = format!("segue-{}.1", command.get_name());
            assert!(args.folder.join(&name).exists(), "{name}");
        }
    }

    #[test]
    fn every_shell_completes_the_commands() {
        for shell in clap_complete::Shell::value_variants() {
            let mut script = Vec::new();
            clap_complete::generate(*shell, &mut definition(), "segue", &mut script);
            let script = String::from_utf8(script).unwrap();
            assert!(script.contains("rollback"), "{shell}");
        }
    }
}
