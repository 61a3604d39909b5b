//! Checks that every caller of the judge gets the same findings for the same config.

use std::{collections::BTreeSet, fs, path::Path, process::Command};

use anyhow::{Context, Result, ensure};
use segue_lab::{
    child::{ChildProcess, wait_for},
    client,
    inited::Site,
    port,
    server::START_TIME_MAX,
    stores::Store,
    tier,
};

const SEGUE: &str = env!("CARGO_BIN_EXE_segue");
const SOURCE: &str = "valkey-9.1";
const TARGETS: [&str; 3] = ["redis-6.2", "valkey-8.1", "redis-7.0"];
/// A restriction that none of the targets has.
const DATABASE_RULE: &str = "user app on >pw ~* &* db=1 +@all";
const LINES: [&str; 6] = [
    "enable-debug-command no",
    "enable-module-command local",
    "enable-protected-configs yes",
    "shutdown-timeout 5",
    "user none on >pw ~* &* resetdbs +@all",
    "user any on >pw ~* &* alldbs +@all",
];

/// Extracts what a refusal objects to.
fn objections(said: &str) -> BTreeSet<String> {
    let unwrapped = said.split_whitespace().collect::<Vec<_>>().join(" ");
    let findings = unwrapped.split(" doesn't accept ").skip(1);
    findings.filter_map(|finding| Some(finding.split_once(" in /")?.0.to_owned())).collect()
}

fn segue(dir: &Path, words: &[&str], variables: &[(&str, &str)]) -> Result<(bool, String)> {
    let output = Command::new(SEGUE).args(words).envs(variables.iter().copied()).current_dir(dir).output()?;
    Ok((output.status.success(), String::from_utf8([output.stdout, output.stderr].concat())?))
}

/// Returns what a pod's sidecar reports to `segue pods --to`, while the source runs on `dir`.
fn describe_pod(dir: &Path, target: &str) -> Result<String> {
    let (state, port) = (tempfile::tempdir()?, port::free()?);
    let mut server = Command::new(Store::want(SOURCE)?.server);
    server.arg(dir.join("server.conf")).args(["--bind", "127.0.0.1", "--logfile", "/dev/null", "--port"]);
    let _server = ChildProcess::spawn(server.arg(port.to_string()).current_dir(dir))?;
    wait_for(START_TIME_MAX, || Ok(client::connect(port).ok()))?.context("no server")?;
    let config = format!(
        "node = {{ id = 'a', protocol = 'redis', store = '127.0.0.1:{port}' }}\nstate = {{ dir = '.' }}\n\
         admin = {{ listen = '127.0.0.1:{}' }}\nlink = [{{ listen = '127.0.0.1:{}', to = 'store' }}]",
        port::free()?,
        port::free()?
    );
    fs::write(state.path().join("segue.toml"), config)?;
    fs::write(state.path().join("prepared-dir"), dir.as_os_str().as_encoded_bytes())?;
    Ok(segue(state.path(), &["describe-pod", "--config", "segue.toml", "--to", target], &[])?.1)
}

#[test]
fn the_same_config_gives_the_same_findings_everywhere_and_a_waiver_accepts_them() -> Result<()> {
    for seed in tier::seeds(0..2, 0..12)? {
        let mut random = fastrand::Rng::with_seed(seed);
        let target = TARGETS[seed as usize % TARGETS.len()];
        let drawn = LINES.into_iter().filter(|_| random.bool()).chain([DATABASE_RULE]);
        let lines: String = drawn.map(|line| format!("{line}\n")).collect();
        compare_callers(&lines, target).with_context(|| format!("seed {seed}, to {target}:\n{lines}"))?;
    }
    Ok(())
}

fn compare_callers(lines: &str, target: &str) -> Result<()> {
    let mut site = Site::new(SEGUE.as_ref(), &[SOURCE, target], 1)?;
    site.nodes[0].configure(lines)?;
    site.start(SOURCE, &[])?;
    site.init(&[], "")?;
    let refusal = site.upgrade(&format!("start --to {target}")).err().context("the preflight has passed")?;
    let expected = objections(&format!("{refusal:#}"));
    ensure!(expected.contains("db=1 of user app"), "{refusal:#}");
    site.upgrade(&format!("start --to {target} --waive wider-access"))?;

    let volume = tempfile::tempdir()?;
    let (dir, config) = (volume.path(), volume.path().join("server.conf"));
    fs::write(&config, lines)?;
    let described = describe_pod(dir, target)?;
    ensure!(objections(&described) == expected, "{described}");
    let server = Store::want(target)?.server;
    let command = ["--program", server.to_str().context("no UTF-8")?, "--", "redis-server", "server.conf"];
    for caller in [&["prepare", ".", "--only"][..], &["rescue", "."]] {
        fs::write(&config, lines)?;
        let words = [caller, &command].concat();
        let (is_done, said) = segue(dir, &words, &[])?;
        ensure!(!is_done && objections(&said) == expected && fs::read_to_string(&config)? == lines, "{said}");
        let (is_done, said) = segue(dir, &words, &[("SEGUE_WAIVE", "wider-access")])?;
        ensure!(
            is_done && said.contains("waived") && !fs::read_to_string(&config)?.contains("db=1"),
            "{said}"
        );
    }
    Ok(())
}
