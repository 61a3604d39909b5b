//! The `exec` driver, which controls servers through operator-supplied commands.

use std::{
    path::{Path, PathBuf},
    process::Stdio,
    sync::Arc,
    time::Duration,
};

use async_trait::async_trait;
use segue_base::process::{self, ProcessGroup};
use segue_config::{StoreAddress, exec::ExecCommands};
use segue_core::{Capabilities, Protocol, Release};
use serde::{Deserialize, de::DeserializeOwned};
use tokio::{
    io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader, copy, sink},
    process::{Child, ChildStderr, ChildStdin, ChildStdout, Command},
    sync::Mutex,
};

use crate::{
    cause::StepError,
    control::{DataPlan, Managers, Setup, StartRole, Store, Unknown, WriteQuorum},
    directory::NodeDirectory,
    driver::{
        ClusterDriver, ConnectOptions, Demoted, DriverError, Moved, Probe, ServerVersion, StoreStatus,
        Switchover, SwitchoverControl,
    },
    position::{Position, Progress},
    switchover::Fencing,
};

/// Maximum size of a command's output. A command that prints more is killed.
const OUTPUT_BYTES_MAX: u64 = 1 << 20;
/// Number of bytes of a command's stderr that are kept for the error message.
const ERROR_BYTES_MAX: u64 = 1024;

/// Placeholders such as `{store}`, each with the value that replaces it.
#[derive(Default)]
struct Placeholders(Vec<(String, String)>);

impl Placeholders {
    fn address(mut self, name: &str, address: &StoreAddress) -> Self {
        self.0.push((format!("{{{name}}}"), address.to_string()));
        self.0.push((format!("{{{name}_host}}"), address.host().to_owned()));
        self.0.push((format!("{{{name}_port}}"), address.port().to_string()));
        self
    }

    fn number(mut self, name: &str, number: u128) -> Self {
        self.0.push((format!("{{{name}}}"), number.to_string()));
        self
    }

    fn fill(&self, command: &[String]) -> Vec<String> {
        let fill = |argument: &String| {
            self.0.iter().fold(argument.clone(), |filled, (name, value)| filled.replace(name, value))
        };
        command.iter().map(fill).collect()
    }
}

pub struct ExecDriver {
    directory: Arc<NodeDirectory>,
    commands: ExecCommands,
    changes: Changes,
}

impl ExecDriver {
    /// Creates the driver. While a command is modifying the server, its process is recorded in the file `note`, as is done for
    /// hooks.
    #[must_use]
    pub fn new(directory: Arc<NodeDirectory>, commands: ExecCommands, note: Option<PathBuf>) -> Self {
        Self { directory, commands, changes: Changes { note, running: Mutex::default() } }
    }

    fn own_store(&self) -> Result<StoreAddress, DriverError> {
        self.directory.own_store().ok_or_else(DriverError::no_store)
    }

    async fn run<T: DeserializeOwned>(
        &self,
        command: &[String],
        placeholders: &Placeholders,
    ) -> Result<T, DriverError> {
        ask(command, placeholders, self.commands.time_max).await
    }
}

/// Runs the commands that modify a server, one at a time. Any command left running by a killed sidecar is terminated first.
struct Changes {
    note: Option<PathBuf>,
    /// Lock that ensures only one command modifies the server at a time.
    running: Mutex<()>,
}

impl Changes {
    async fn run(
        &self,
        command: &[String],
        time_max: Duration,
        control: Option<&(dyn SwitchoverControl + '_)>,
    ) -> Result<(), DriverError> {
        let Ok(_alone) = self.running.try_lock() else {
            return Err(DriverError::NotYet("another command that changes the server still runs".to_owned()));
        };
        if let Some(note) = &self.note {
            process::end_noted(note).await;
        }
        let output = run(command, time_max, control, self.note.as_deref()).await;
        if let Some(note) = &self.note {
            process::remove_note(note);
        }
        parse_output::<Done>(command, &output?)?.check(command)
    }
}

/// Runs a read-only command and parses its output.
async fn ask<T: DeserializeOwned>(
    command: &[String],
    placeholders: &Placeholders,
    time_max: Duration,
) -> Result<T, DriverError> {
    let command = placeholders.fill(command);
    parse_output(&command, &run(&command, time_max, None, None).await?)
}

/// Queries servers for their release using the operator's `see` command.
pub struct ExecProbe(pub ExecCommands);

#[async_trait]
impl Probe for ExecProbe {
    async fn identify(&self, options: &ConnectOptions) -> Result<(ServerVersion, Capabilities), DriverError> {
        let placeholders = Placeholders::default().address("store", &options.address);
        let time_max = options.limit.max(self.0.time_max);
        let StatusOutput { store, version, .. } = ask(&self.0.see, &placeholders, time_max).await?;
        Ok((ServerVersion { store, version, is_borrowed: false }, Capabilities::default()))
    }

    /// The `see` command can't report this, so such a server has to protect itself from the sidecar's address.
    async fn trusts_its_host(&self, _: &ConnectOptions) -> Result<bool, DriverError> {
        Ok(false)
    }

    async fn accepts_other_hosts(
        &self,
        _: &ConnectOptions,
        _: std::net::IpAddr,
        _: bool,
    ) -> Result<bool, DriverError> {
        Ok(true)
    }
}

#[async_trait]
impl Store for ExecDriver {
    async fn status(&self) -> Result<StoreStatus, DriverError> {
        self.status_of(&self.own_store()?).await
    }

    async fn status_of(&self, store: &StoreAddress) -> Result<StoreStatus, DriverError> {
        let output: StatusOutput =
            self.run(&self.commands.see, &Placeholders::default().address("store", store)).await?;
        let follows = output.follows.as_deref().map(str::parse).transpose().map_err(|error| {
            let program = program(&self.commands.see);
            DriverError::Failed(format!("{program} printed an invalid address as \"follows\": {error}"))
        })?;
        Ok(StoreStatus {
            store: output.store,
            version: output.version,
            is_master: output.master,
            link_up: output.linked,
            follows,
            offset: output.offset,
            replication_id: output.history,
            loading: output.loading,
            is_saving: output.unwritten,
            run_id: output.run,
            is_reserve: false,
            followers: None,
        })
    }

    async fn follow(&self, master: &StoreAddress) -> Result<Option<Demoted>, DriverError> {
        let demoted = self.status().await?.is_master.then_some(Demoted { writes: None });
        let placeholders =
            Placeholders::default().address("store", &self.own_store()?).address("master", master);
        let command = placeholders.fill(&self.commands.follow);
        self.changes.run(&command, self.commands.time_max, None).await?;
        Ok(demoted)
    }

    async fn switch_over(
        &self,
        switchover: &Switchover,
        control: &(dyn SwitchoverControl + '_),
    ) -> Result<Moved, StepError> {
        // Asked here as well, because a command may leave the question out.
        if !control.still_wanted().await {
            return Err(StepError::not_yet("the upgrade no longer wants this switchover"));
        }
        let placeholders = Placeholders::default()
            .address("store", &self.own_store()?)
            .address("to", &switchover.to)
            .address("dial", &switchover.dial)
            .number("pause_ms", switchover.pause_time_max.as_millis());
        let command = placeholders.fill(&self.commands.switch);
        let time_max = self.commands.time_max.saturating_add(switchover.pause_time_max);
        self.changes.run(&command, time_max, Some(control)).await?;
        Ok(Moved::default())
    }

    async fn compare(&self, master: &StoreAddress, keys: usize) -> Result<Vec<String>, DriverError> {
        let placeholders = Placeholders::default()
            .address("store", &self.own_store()?)
            .address("master", master)
            .number("keys", keys as u128);
        Ok(self.run::<Compared>(&self.commands.compare, &placeholders).await?.differ)
    }

    async fn write_refusal(&self) -> Result<Option<String>, DriverError> {
        Ok(None)
    }

    async fn wait_until_down(&self) {
        std::future::pending().await
    }

    async fn preflight(&self) -> Result<Vec<String>, StepError> {
        Ok(Vec::new())
    }

    fn progress(&self, replica: &Position<'_>, master: &Position<'_>) -> Progress {
        replica.bytes_behind(master)
    }

    fn data_plan(&self, protocol: &dyn Protocol, writer: &Release, reader: &Release) -> DataPlan {
        DataPlan::by_link(protocol, writer, reader)
    }

    async fn promote(&self) -> Result<(), DriverError> {
        Err(DriverError::Failed("this driver has no way to promote a server; do it by hand".to_owned()))
    }

    async fn has_followed_since(&self, _: &str) -> bool {
        true
    }

    fn fencing(&self) -> Option<&dyn Fencing> {
        None
    }

    fn setup(&self) -> &dyn Setup {
        &Unknown
    }

    fn managers(&self) -> &dyn Managers {
        &Unknown
    }

    fn cluster(&self) -> Option<&dyn ClusterDriver> {
        None
    }

    /// The operator's `follow` and `switch_over` commands have to make a role last.
    async fn write_role(&self, _: StartRole<'_>) -> Result<(), DriverError> {
        Ok(())
    }

    async fn rewrite_config(&self) -> Result<(), DriverError> {
        Ok(())
    }

    /// The commands have no way to report a quorum.
    async fn write_quorum(&self, _: Option<&StoreAddress>) -> Result<WriteQuorum, DriverError> {
        Ok(WriteQuorum::default())
    }
}

/// The output of a command that can't act yet and has changed nothing.
#[derive(Deserialize)]
#[serde(deny_unknown_fields, expecting = "a JSON object")]
struct NotYet {
    not_yet: String,
}

/// The output of the `see` command.
#[derive(Deserialize)]
#[serde(deny_unknown_fields, expecting = "a JSON object")]
struct StatusOutput {
    store: String,
    version: String,
    master: bool,
    #[serde(default)]
    linked: bool,
    follows: Option<String>,
    offset: u64,
    history: String,
    #[serde(default)]
    loading: bool,
    #[serde(default)]
    unwritten: bool,
    run: Option<String>,
}

/// The output of the `follow` and `switch` commands.
#[derive(Deserialize)]
#[serde(deny_unknown_fields, expecting = "a JSON object")]
struct Done {
    done: bool,
}

/// The output of the `compare` command.
#[derive(Deserialize)]
#[serde(deny_unknown_fields, expecting = "a JSON object")]
struct Compared {
    differ: Vec<String>,
}

impl Done {
    fn check(&self, command: &[String]) -> Result<(), DriverError> {
        if self.done {
            return Ok(());
        }
        let program = program(command);
        Err(DriverError::Failed(format!(
            "{program} printed {{\"done\": false}}; if it can't act yet, it has to print {{\"not_yet\": \"why\"}}"
        )))
    }
}

fn parse_output<T: DeserializeOwned>(command: &[String], output: &str) -> Result<T, DriverError> {
    if let Ok(NotYet { not_yet }) = serde_json::from_str(output) {
        return Err(DriverError::NotYet(not_yet));
    }
    serde_json::from_str(output).map_err(|error| {
        let program = program(command);
        DriverError::Failed(format!("{program} did not print the expected JSON document: {error}"))
    })
}

/// Entry point for the `answers` fuzz target: parses the input as the output of each command.
pub fn fuzz_answer(output: &str) {
    drop(parse_output::<StatusOutput>(&[], output));
    drop(parse_output::<Compared>(&[], output));
    drop(parse_output::<Done>(&[], output).and_then(|done| done.check(&[])));
    drop(serde_json::from_str::<Asked>(output));
}

fn program(command: &[String]) -> &str {
    command.first().map(String::as_str).unwrap_or_default()
}

/// An output line with which a command queries the sidecar. It is not part of the command's result.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Asked {
    ask: Question,
}

#[derive(Deserialize)]
#[serde(rename_all = "kebab-case")]
enum Question {
    StillWanted,
}

/// Runs a command and returns its output, excluding query lines. Each query is answered with `yes` or `no` on the command's
/// stdin. If `note` is given, the process is recorded in that file as soon as it starts.
async fn run(
    command: &[String],
    time_max: Duration,
    control: Option<&(dyn SwitchoverControl + '_)>,
    note: Option<&Path>,
) -> Result<String, DriverError> {
    let [program, arguments @ ..] = command else {
        return Err(DriverError::Failed("a command of [upgrade.exec] is empty; name a program".to_owned()));
    };
    let failed = |why: String| DriverError::Failed(format!("{program}: {why}"));
    let mut running = RunningCommand::start(program, arguments).map_err(|error| failed(error.to_string()))?;
    if let Some(note) = note {
        process::write_note(note, program, &running.group);
    }
    match tokio::time::timeout(time_max, running.finish(control)).await {
        Ok(output) => output.map_err(failed),
        Err(_) => Err(failed(format!(
            "it did not finish within {time_max:?} and was killed; if it needs longer, raise time_max in [upgrade.exec]"
        ))),
    }
}

/// A command running in its own process group. If this is dropped before the command exits, the whole group is killed.
struct RunningCommand {
    child: Child,
    stdin: ChildStdin,
    stdout: ChildStdout,
    stderr: ChildStderr,
    group: ProcessGroup,
}

impl RunningCommand {
    fn start(program: &str, arguments: &[String]) -> std::io::Result<Self> {
        let mut command = Command::new(program);
        command.args(arguments).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let (mut child, group) = ProcessGroup::spawn(&mut command)?;
        let pipes = child.stdin.take().zip(child.stdout.take()).zip(child.stderr.take());
        let ((stdin, stdout), stderr) = pipes.ok_or(std::io::ErrorKind::BrokenPipe)?;
        Ok(Self { child, stdin, stdout, stderr, group })
    }

    /// Answers the command's queries until it exits, and returns the rest of its output.
    async fn finish(&mut self, control: Option<&(dyn SwitchoverControl + '_)>) -> Result<String, String> {
        let output = read_output(&mut self.stdout, &mut self.stdin, control);
        let error_text = async { Ok(read_error_text(&mut self.stderr).await) };
        // Returns as soon as the output is too long, because standard error stays open while the command runs.
        let (output, error_text) = tokio::try_join!(output, error_text)?;
        let status = self.child.wait().await.map_err(|error| error.to_string())?;
        self.group.release();
        if status.success() { Ok(output) } else { Err(format!("{status}: {}", error_text.trim())) }
    }
}

async fn read_output(
    stdout: &mut ChildStdout,
    stdin: &mut ChildStdin,
    control: Option<&(dyn SwitchoverControl + '_)>,
) -> Result<String, String> {
    let mut lines = BufReader::new(stdout.take(OUTPUT_BYTES_MAX + 1));
    let mut output = String::new();
    let mut bytes = 0_u64;
    loop {
        let start = output.len();
        let read = lines.read_line(&mut output).await.map_err(|error| error.to_string())?;
        bytes = bytes.saturating_add(read as u64);
        if bytes > OUTPUT_BYTES_MAX {
            return Err(format!("it printed more than {OUTPUT_BYTES_MAX} bytes and was killed"));
        }
        if read == 0 {
            return Ok(output);
        }
        let line = output.get(start..).unwrap_or_default();
        if let Ok(Asked { ask: Question::StillWanted }) = serde_json::from_str(line) {
            output.truncate(start);
            // Outside a switchover, nothing is wanted.
            let is_wanted = match control {
                Some(control) => control.still_wanted().await,
                None => false,
            };
            let answer: &[u8] = if is_wanted { b"yes\n" } else { b"no\n" };
            // An error means that the command does not read the answer. Its output still tells what it has done.
            let _ = stdin.write_all(answer).await;
        }
    }
}

/// Drains stderr so that the command never blocks on it, and returns the first [`ERROR_BYTES_MAX`] bytes.
async fn read_error_text(stderr: &mut ChildStderr) -> String {
    let mut kept = Vec::new();
    let mut beginning = stderr.take(ERROR_BYTES_MAX);
    // Errors are ignored: the text only explains the exit status, which is reported anyway.
    let _ = beginning.read_to_end(&mut kept).await;
    let _ = copy(beginning.into_inner(), &mut sink()).await;
    String::from_utf8_lossy(&kept).into_owned()
}

#[cfg(test)]
mod tests {
    use async_trait::async_trait;

    use super::*;

    fn shell(script: &str) -> Vec<String> {
        ["sh", "-c", script].map(str::to_owned).to_vec()
    }

    #[test]
    fn placeholders_are_filled_in_and_other_braces_stay() {
        let to = "[::1]:6402".parse().unwrap();
        let placeholders = Placeholders::default().address("to", &to).number("pause_ms", 5);
        let command = ["a{to}b", "{to_host} {to_port}", "{pause_ms}", "{ own }", "${HOME}"];
        let filled = placeholders.fill(&command.map(str::to_owned));
        assert_eq!(filled, ["a[::1]:6402b", "::1 6402", "5", "{ own }", "${HOME}"]);
    }

    #[test]
    fn an_answer_is_done_not_yet_or_a_failure() {
        let command = shell("x");
        let done = |text: &str| parse_output::<Done>(&command, text).and_then(|done| done.check(&command));
        assert_eq!(done("{\"done\": true}\n"), Ok(()));
        assert_eq!(done("{\"not_yet\":\"it lags\"}"), Err(DriverError::NotYet("it lags".to_owned())));
        for text in ["", "{}", "done", "{\"done\":false}", "{\"done\":true,\"more\":1}"] {
            assert!(matches!(done(text), Err(DriverError::Failed(_))), "{text}");
        }
    }

    struct Wanted(bool);

    #[async_trait]
    impl SwitchoverControl for Wanted {
        async fn still_wanted(&self) -> bool {
            self.0
        }
    }

    async fn run_shell(script: &str, time_max: Duration, wanted: bool) -> Result<String, String> {
        run(&shell(script), time_max, Some(&Wanted(wanted)), None).await.map_err(|error| error.to_string())
    }

    const LONG: Duration = Duration::from_secs(60);

    #[tokio::test]
    async fn a_question_is_answered_and_is_not_part_of_the_output() {
        let script = r#"echo '{"ask":"still-wanted"}'; read word; printf '{\n"done": "%s"}' $word"#;
        assert_eq!(run_shell(script, LONG, true).await, Ok("{\n\"done\": \"yes\"}".to_owned()));
        assert_eq!(run_shell(script, LONG, false).await, Ok("{\n\"done\": \"no\"}".to_owned()));
    }

    #[tokio::test]
    async fn a_failure_names_the_program_or_its_status_and_error_text() {
        let error = run_shell("echo what a pity >&2; exit 3", LONG, true).await.unwrap_err();
        assert!(error.contains("exit status: 3") && error.contains("what a pity"), "{error}");
        let command = ["/missing/program".to_owned()];
        let error = run(&command, LONG, Some(&Wanted(true)), None).await.unwrap_err().to_string();
        assert!(error.contains("/missing/program"), "{error}");
    }

    #[tokio::test]
    async fn a_command_that_prints_too_much_or_runs_too_long_is_killed() {
        let error = run_shell("yes $(printf %01000d 0)", LONG, true).await.unwrap_err();
        assert!(error.contains("more than 1048576 bytes"), "{error}");
        let error = run_shell("sleep 1000 & sleep 1000", Duration::from_millis(50), true).await.unwrap_err();
        assert!(error.contains("did not finish within 50ms"), "{error}");
        let fits = format!("head -c {OUTPUT_BYTES_MAX} /dev/zero | tr '\\0' 1");
        assert_eq!(run_shell(&fits, LONG, true).await.map(|output| output.len()), Ok(1 << 20));
    }

    #[tokio::test]
    async fn no_command_that_changes_the_store_runs_beside_another_one() {
        let directory = tempfile::tempdir().unwrap();
        let note = directory.path().join("driver.running");
        let changes = || Changes { note: Some(note.clone()), running: Mutex::default() };
        let (killed, next) = (changes(), changes());
        let done = shell(r#"echo '{"done":true}'"#);
        let hangs = shell("sleep 1000");
        let change = async {
            // The file exists before it has its content.
            while !std::fs::read_to_string(&note).is_ok_and(|text| text.ends_with('}')) {
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
            let beside = killed.run(&done, LONG, Some(&Wanted(true))).await;
            assert!(matches!(beside, Err(DriverError::NotYet(_))), "{beside:?}");
            // To the next sidecar, the command is one that a killed one has left.
            next.run(&done, LONG, Some(&Wanted(true))).await
        };
        let (left, changed) = tokio::join!(killed.run(&hangs, LONG, Some(&Wanted(true))), change);
        assert_eq!(changed, Ok(()));
        assert!(left.unwrap_err().to_string().contains("signal: 15"), "it was not ended");
    }

    #[test]
    fn the_output_of_commands_written_for_format_1_is_read() {
        let full = r#"{"store":"redis","version":"7.2.4","master":false,"linked":true,"follows":"10.0.0.1:6379","offset":4096,"history":"5f1c","loading":true,"unwritten":true,"run":"a1"}"#;
        let full: StatusOutput = parse_output(&[], full).unwrap();
        assert_eq!((&*full.store, &*full.version, &*full.history), ("redis", "7.2.4", "5f1c"));
        assert_eq!((full.master, full.linked, full.loading, full.unwritten), (false, true, true, true));
        assert_eq!((full.follows.as_deref(), full.run.as_deref()), (Some("10.0.0.1:6379"), Some("a1")));
        assert_eq!(full.offset, 4096);
        let least = r#"{"store":"mine","version":"1.0","master":true,"offset":0,"history":""}"#;
        let least: StatusOutput = parse_output(&[], least).unwrap();
        assert_eq!((least.linked, least.loading, least.unwritten), (false, false, false));
        assert_eq!((least.follows, least.run), (None, None));
        let compared: Compared = parse_output(&[], r#"{"differ":["k1","k2"]}"#).unwrap();
        assert_eq!(compared.differ, ["k1", "k2"]);
        assert!(parse_output::<Done>(&[], r#"{"done":true}"#).unwrap().done);
        let not_yet = parse_output::<StatusOutput>(&[], r#"{"not_yet":"it loads"}"#).err();
        assert_eq!(not_yet, Some(DriverError::NotYet("it loads".to_owned())));
    }
}
