//! The text of `segue --help`.

use clap::Command;

use super::output::table::WIDTH_MAX;

/// The visible commands, grouped by use.
const GROUPS: [(&str, &[&str]); 6] = [
    ("Commands for a server that no longer starts", &["rescue"]),
    (
        "Commands for servers on hosts",
        &["deploy", "check", "upgrade", "rehearse", "ui", "scrape-config", "remove"],
    ),
    ("Commands for containers and Kubernetes", &["prepare", "inject", "pods", "ready", "hand-over"]),
    ("Commands for a running sidecar", &["status", "losses", "translate", "tap", "audit"]),
    ("Commands for a setup by hand", &["init", "run", "intercept", "leave", "sample"]),
    ("Commands for files and reference", &["convert", "verdicts", "protocol", "completions"]),
];

pub const EXAMPLES: &str = "\
Examples:
  sudo segue rescue                           make a failed server start again
  segue deploy --store db1 --ssh admin        set up a cluster over SSH
  segue init --store 10.0.0.1:6379            or only write its files
  segue check --config FILE                   check a config file
  segue check --live --to redis-8.0           check before an upgrade
  segue run --config FILE                     run the sidecar
  segue run --takeover --config FILE          replace the running sidecar
  segue status --watch                        watch the nodes and their links
  segue translate redis-6.0                   send nothing newer than redis-6.0
  segue rehearse                              show what a rollback would keep
  segue upgrade start --to redis-8.0 --watch  upgrade the cluster, node by node
  segue convert --to redis-6.0 IN OUT         make a file readable for redis-6.0
  segue prepare /data -- valkey-server        convert the files, then start
  segue inject --image IMAGE                  make Kubernetes rollbacks safe
  segue verdicts redis --to redis-6.0         list what redis-6.0 can receive

Exit codes: 0 done; 1 failed or refused; 2 wrong command line or config file. With --wait, segue upgrade has more.";

/// Replaces the list of subcommands with one list for each group, which clap can't do itself.
pub fn grouped(definition: Command) -> Command {
    let entry = |name: &&'static str| {
        Some(Command::new(*name).about(definition.find_subcommand(name)?.get_about()?.clone()))
    };
    let style = definition.get_styles().get_header();
    let mut template = "{about-with-newline}\n{usage-heading} {usage}\n\n".to_owned();
    for (heading, names) in GROUPS {
        let list = Command::new("group")
            .subcommands(names.iter().filter_map(entry))
            .disable_help_subcommand(true)
            .term_width(WIDTH_MAX)
            .help_template("{subcommands}")
            .render_help();
        template += &format!("{style}{heading}:{style:#}\n{}\n", list.ansi());
    }
    template += &format!("{style}Options:{style:#}\n{{options}}{{after-help}}");
    definition.help_template(template)
}
