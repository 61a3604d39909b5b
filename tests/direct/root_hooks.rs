//! Tests `config/hooks/run-as-root.sh` against mock systemd commands.

use std::{fs, path::Path, time::Duration};

use segue::process::{self, CommandResult};

/// Mock of `systemctl start UNIT`, which runs the hook but doesn't show its output.
const SYSTEMCTL: &str = r#"#!/bin/sh
words=${2#segue-hook@}
words=$(echo "${words%.service}" | tr _ ' ')
sh "$(dirname "$0")/run-as-root.sh" --in-unit "$words" >/dev/null 2>&1 && exit
echo "Job for $2 failed because the control process exited with error code." >&2
exit 1
"#;
/// Mock of `systemd-escape -- WORDS`.
const ESCAPE: &str = "#!/bin/sh\necho \"$2\" | tr ' ' _\n";
const TIME_MAX: Duration = Duration::from_secs(60);

fn write(folder: &Path, name: &str, text: &str) {
    segue_lab::child::write_script(&folder.join(name), text).unwrap();
}

/// Runs a hook script consisting of `lines`, the way the sidecar would.
async fn run(lines: &str) -> CommandResult {
    let folder = tempfile::tempdir().unwrap();
    let (folder, at) = (folder.path(), folder.path().display());
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("config/hooks/run-as-root.sh");
    let script = fs::read_to_string(script).unwrap();
    let script = script.replace("/run/segue-hooks", &format!("{at}/outputs"));
    write(folder, "run-as-root.sh", &script.replace("/etc/segue/hooks/", &format!("{at}/")));
    write(folder, "systemctl", SYSTEMCTL);
    write(folder, "systemd-escape", ESCAPE);
    write(folder, "install", &format!("#!/bin/sh\n{lines}\n"));
    let path = format!("PATH={at}:/usr/local/bin:/usr/bin:/bin");
    let script = format!("{at}/run-as-root.sh");
    let segue = format!("SEGUE={}", env!("CARGO_BIN_EXE_segue"));
    let words = [&path, &segue, "sh", &script, "install", "redis-8.0"].map(str::to_owned);
    process::run("/usr/bin/env", &words, TIME_MAX).await
}

#[tokio::test]
async fn a_failed_hook_is_explained_by_its_own_last_lines() {
    let failed = run("seq 1 9; echo \"no package of $1\" >&2; exit 3").await;
    let why = "/usr/bin/env ended with exit status: 1: 6; 7; 8; 9; no package of redis-8.0";
    assert_eq!(failed.explained(), Err(why.to_owned()));
}

#[tokio::test]
async fn a_hook_that_fails_without_a_word_is_explained_by_systemd() {
    let why = run("exit 3").await.explained().unwrap_err();
    assert!(why.contains("Job for segue-hook@install_redis-8.0.service failed"), "{why}");
}

/// A hook that saves a snapshot prints the snapshot's location as its last line.
#[tokio::test]
async fn the_output_of_a_hook_that_succeeds_is_passed_on() {
    let done = run("echo saving >&2; echo /var/backups/1.rdb").await;
    assert_eq!((done.ended, done.errors), (Ok(()), Vec::new()));
    assert_eq!(done.output, ["saving", "/var/backups/1.rdb"]);
}
