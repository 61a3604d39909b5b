use std::net::SocketAddr;

use clap::{Parser, error::ErrorKind};
use segue_lab::port;

use super::*;
use crate::admin::{
    Routes,
    tests::{FakeBackend, start},
};

pub(super) const DUMB: Terminal = Terminal { draws: false, colors: false };

fn parse(line: &str) -> Result<Command, clap::Error> {
    Cli::try_parse_from(line.split(' ')).map(|cli| cli.command)
}

fn translate(line: &str) -> TranslateArgs {
    let Command::Translate(args) = parse(line).unwrap() else { panic!("{line} is not translate") };
    args
}

#[test]
fn the_command_line_is_well_defined() {
    line::definition().debug_assert();
}

#[test]
fn every_command_is_parsed() {
    let Command::Run(args) = parse("segue run --config /etc/segue.toml").unwrap() else { panic!() };
    assert_eq!(args.config.config, PathBuf::from("/etc/segue.toml"));
    assert!(!args.takeover);
    let Command::Run(args) = parse("segue run --takeover --config a").unwrap() else { panic!() };
    assert!(args.takeover);
    let Command::Check(args) = parse("segue check --config a").unwrap() else { panic!() };
    assert_eq!((args.config.config, args.live), (PathBuf::from("a"), false));
    let Command::Status(args) = parse("segue status --json --watch --admin [::1]:99").unwrap() else {
        panic!()
    };
    assert!(args.json && args.watch);
    assert_eq!(args.admin.admin, Some("[::1]:99".parse().unwrap()));
    let Command::Losses(args) = parse("segue losses").unwrap() else { panic!() };
    assert!(!args.json);

    let args = translate("segue translate redis-6.0 --loss degrade --reason trial --force");
    assert_eq!(args.mode, ModeChoice::Set(Mode::Pin("redis-6.0".parse().unwrap())));
    assert_eq!(
        (args.loss, args.reason.as_deref(), args.force),
        (Some(LossChoice::Degrade), Some("trial"), true)
    );
    assert_eq!(translate("segue translate auto").mode, ModeChoice::Set(Mode::Auto));
    assert_eq!(translate("segue translate off").mode, ModeChoice::Set(Mode::Off));

    let Command::Convert(args) = parse("segue convert --to redis-6.0 - out.rdb").unwrap() else { panic!() };
    assert_eq!((args.to.to_string().as_str(), args.loss), ("redis-6.0", LossChoice::Refuse));
    assert_eq!((args.input, args.output), ("-".into(), "out.rdb".into()));
}

/// Examples in the documentation may use placeholder values, but every command and flag in them must exist.
#[test]
fn the_commands_in_the_pages_exist() {
    let root = std::path::Path::new(env!("CARGO_MANIFEST_DIR"));
    let mut commands = 0;
    // That page is the help itself.
    for page in segue_lab::pages(root).unwrap().iter().filter(|page| !page.ends_with("commands.md")) {
        let text = std::fs::read_to_string(page).unwrap();
        for line in text.split("```").skip(1).step_by(2).flat_map(str::lines) {
            let line = line.trim().trim_end_matches(" \\");
            let line = line.trim_start_matches("sudo ").trim_start_matches("target/release/");
            let Some(arguments) = line.strip_prefix("segue ") else { continue };
            commands += 1;
            let end = arguments.find(['#', '|', '>', ';', '&']).unwrap_or(arguments.len());
            let words = arguments[..end]
                .trim_end_matches(" 2")
                .split_whitespace()
                .map(|word| word.trim_matches(['"', '\'']));
            let Err(error) = line::definition().try_get_matches_from(std::iter::once("segue").chain(words))
            else {
                continue;
            };
            let is_unknown =
                matches!(error.kind(), ErrorKind::InvalidSubcommand | ErrorKind::UnknownArgument);
            assert!(!is_unknown, "{}: {line}: {error}", page.display());
        }
    }
    assert!(commands > 30, "only {commands} commands were found");
}

#[test]
fn a_wrong_command_line_exits_with_2() {
    for (line, kind) in [
        ("segue rehearse", ErrorKind::MissingRequiredArgument),
        ("segue stop", ErrorKind::InvalidSubcommand),
        ("segue translate sideways", ErrorKind::ValueValidation),
        ("segue convert --to redis8 a b", ErrorKind::ValueValidation),
        ("segue status --admin localhost", ErrorKind::ValueValidation),
        ("segue status --admin a:1 --config b", ErrorKind::ArgumentConflict),
    ] {
        let error = parse(line).unwrap_err();
        assert_eq!((error.kind(), error.exit_code()), (kind, 2), "{line}");
    }
}

/// Every command must support `--json`, except those that run until stopped, serve as a container's entrypoint, hook or probe, or
/// generate input for other programs.
#[test]
fn every_command_with_an_answer_gives_it_as_json() {
    const WITHOUT_ANSWER: [&str; 7] = [
        "segue ui",
        "segue run",
        "segue intercept guard",
        "segue prepare",
        "segue inject",
        "segue ready",
        "segue completions",
    ];
    fn without_json(command: &clap::Command, name: &str, found: &mut Vec<String>) {
        if !command.has_subcommands() && !command.get_arguments().any(|each| each.get_long() == Some("json"))
        {
            found.push(name.to_owned());
        }
        for inner in command.get_subcommands().filter(|inner| !inner.is_hide_set()) {
            without_json(inner, &format!("{name} {}", inner.get_name()), found);
        }
    }
    let mut found = Vec::new();
    without_json(&line::definition(), "segue", &mut found);
    assert_eq!(found, WITHOUT_ANSWER);
}

/// The config path defaults to `/etc/segue/segue.toml`, where the package and `segue init` put the file.
#[test]
fn commands_that_read_the_whole_config_know_where_it_usually_is() {
    let scratch = ["segue", "rehearse", "--to", "redis-6.0", "--scratch", "redis-server --port {port}"];
    let commands: [&[&str]; 4] =
        [&scratch, &["segue", "check", "--live"], &["segue", "leave"], &["segue", "intercept", "verify"]];
    for words in commands {
        let command = Cli::try_parse_from(words).unwrap().command;
        assert_eq!(command.config_file(), Some(Path::new("/etc/segue/segue.toml")), "{words:?}");
    }
}

#[test]
fn the_version_is_that_of_the_package() {
    let error = parse("segue --version").unwrap_err();
    assert_eq!(error.to_string(), concat!("segue ", env!("CARGO_PKG_VERSION"), "\n"));
    assert_eq!(error.exit_code(), 0);
}

#[test]
fn the_admin_address_comes_from_a_flag_a_file_or_the_default() {
    let address = |args: AdminArgs| args.sidecar().unwrap().to_string();
    assert_eq!(address(AdminArgs::default()), "127.0.0.1:9901");
    assert_eq!(address(AdminArgs { admin: Some("b:1".parse().unwrap()), ..AdminArgs::default() }), "b:1");
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(file.path(), "[admin]\nlisten = \"0.0.0.0:99\"\n").unwrap();
    let from_file = AdminArgs { config: Some(file.path().to_owned()), ..AdminArgs::default() };
    assert_eq!(address(from_file.clone()), "127.0.0.1:99");
    std::fs::write(file.path(), "[admin]\nlisten = 99\n").unwrap();
    assert_eq!(from_file.sidecar().unwrap_err().exit, Exit::Usage);
}

fn at(address: SocketAddr) -> AdminArgs {
    AdminArgs { admin: Some(AdminAddress::Tcp(address.into())), ..AdminArgs::default() }
}

#[tokio::test]
async fn changes_are_sent_and_refusals_are_reported() {
    let sidecar = start(Routes::Admin, FakeBackend::default()).await;
    let admin = format!("--admin {}", sidecar.address);
    let pin = translate(&format!("segue translate redis-6.0 --loss degrade --reason trial {admin}"));
    translate::run(&pin, Some("operator".to_owned())).await.unwrap();
    let change = sidecar.last_change();
    assert_eq!(
        (change.mode.as_deref(), change.loss.as_deref(), change.who.as_deref(), change.reason.as_deref()),
        (Some("redis-6.0"), Some("degrade"), Some("operator"), Some("trial"))
    );

    let off = translate(&format!("segue translate off {admin}"));
    let refused = translate::run(&off, None).await.unwrap_err();
    assert_eq!(refused, Failure { exit: Exit::Failed, message: "segue: n2 depends on it".to_owned() });
    let forced = translate(&format!("segue translate off --force {admin}"));
    translate::run(&forced, None).await.unwrap();
    assert!(sidecar.last_change().force);
}

#[tokio::test]
async fn status_and_losses_are_fetched() {
    let sidecar = start(Routes::Admin, FakeBackend::default()).await;
    let admin = at(sidecar.address);
    let client = admin.sidecar().unwrap();
    let pages = async |json| {
        let status = StatusArgs { admin: admin.clone(), json, watch: false, details: false };
        let losses = LossesArgs { admin: admin.clone(), json };
        [status::page(&client, &status).await.unwrap(), losses::page(&client, &losses).await.unwrap()]
    };

    let [status, losses] = pages(false).await;
    assert!(status.contains("n1") && status.contains("127.0.0.1:6401"), "{status}");
    assert!(losses.contains("vector-set") && losses.contains(crate::admin::tests::KEY), "{losses}");

    let [status, losses] = pages(true).await.map(|page| page.parse::<serde_json::Value>().unwrap());
    assert_eq!(status["node"]["id"], "n1");
    assert_eq!(losses["counts"][0]["count"], 2);
}

/// clap wraps an overlong line at the left margin, which would break up an example.
#[test]
fn the_examples_in_the_help_fit_80_columns() {
    let mut commands = vec![line::definition()];
    while let Some(command) = commands.pop() {
        let text = command.get_after_help().map(ToString::to_string).unwrap_or_default();
        for line in text.lines().filter(|line| line.starts_with(' ')) {
            assert!(line.chars().count() <= 80, "{line}");
        }
        commands.extend(command.get_subcommands().cloned());
    }
}

#[tokio::test]
async fn an_unreachable_sidecar_is_reported_with_a_remedy() {
    let free = SocketAddr::from(([127, 0, 0, 1], port::free().unwrap()));
    let admin = at(free);
    let failure = losses::run(&LossesArgs { admin, json: false }).await.unwrap_err();
    assert_eq!(
        failure.message,
        format!(
            "segue: cannot reach the sidecar at {free}: Connection refused (os error 111); check that it is running, \
             and specify its [admin] address with --admin HOST:PORT or --config FILE. To set up a cluster from this \
             machine, or to attach to one, run segue deploy --store HOST"
        )
    );
}

#[tokio::test]
async fn the_metrics_port_answers_with_its_own_pages() {
    let metrics = start(Routes::Metrics, FakeBackend::default()).await;
    let admin = at(metrics.address);
    let failure = losses::run(&LossesArgs { admin, json: false }).await.unwrap_err();
    assert_eq!(failure.message, "segue: no such page; there are /metrics, /livez and /readyz");
}

#[test]
fn a_local_config_supplies_credentials_only_for_its_own_address() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("segue.toml");
    let is_used = |admin: &str, address: &str| {
        std::fs::write(&file, format!("[admin]\n{admin}")).unwrap();
        local_sidecar(&["/nonexistent", file.to_str().unwrap()], &address.parse().unwrap()).is_some()
    };
    assert!(is_used("", "127.0.0.1:9901") && is_used("", "localhost:9901"));
    assert!(is_used("listen = '0.0.0.0:9901'", "127.0.0.1:9901"));
    assert!(!is_used("", "192.0.2.1:9901") && !is_used("", "/run/other.sock"));
    assert!(!is_used("listen = '127.0.0.1:9911'", "127.0.0.1:9901"));
}
