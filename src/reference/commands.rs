//! Generates `docs/commands.md` from the CLI definition.

use clap::Command;

fn section(command: &mut Command, page: &mut String) {
    let name = command.get_bin_name().unwrap_or("segue").to_owned();
    let level = "#".repeat(name.split(' ').count().max(2));
    let help = command.render_long_help().to_string();
    let help: Vec<_> = help.lines().map(str::trim_end).collect();
    *page += &format!("{level} {name}\n\n```text\n{}\n```\n\n", help.join("\n"));
    for inner in command.get_subcommands_mut() {
        if !inner.is_hide_set() && inner.get_name() != "help" {
            section(inner, page);
        }
    }
}

#[test]
fn the_page_is_current() {
    // A fixed width makes the page independent of the terminal.
    let mut command = crate::cli::line::definition().term_width(100);
    command.build();
    let mut page = "# Commands\n\n".to_owned();
    section(&mut command, &mut page);
    super::check("commands", &page);
}
