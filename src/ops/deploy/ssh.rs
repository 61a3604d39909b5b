//! A remote shell that uses the system's `ssh` client.
//!
//! All commands share one connection, so the operator authenticates only once per host. Commands and their input are sent over
//! the shell's standard input, so secrets never appear on a command line.

use std::{
    fmt,
    io::{self, BufRead, BufReader, Read, Write},
    process::{Child, ChildStdin, ChildStdout, Command, Stdio},
    thread::{self, JoinHandle},
};

use segue_hosts::command::tail;
use serde::{Deserialize, Serialize};

use crate::{
    Error, escape_control,
    init::{Instance, Questions},
};

/// Delimiter line that separates the sections of the remote shell's output.
const MARK: &str = "--segue-4f1c9a7e--";
/// Maximum number of prompts for the sudo password. This matches sudo's own default.
const PASSWORD_TRIES_MAX: usize = 3;
const OPTIONS: [&str; 4] =
    ["ConnectTimeout=10", "ServerAliveInterval=10", "RemoteCommand=none", "RequestTTY=no"];

/// The host, user and jump hosts that `ssh` needs to connect to a machine.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Destination {
    /// An alias from the SSH config, a host name or an IP address.
    pub host: String,
    pub user: Option<String>,
    /// Jump hosts to pass to `ssh -J`, for a host that the SSH config doesn't cover.
    pub jump: Option<String>,
}

impl fmt::Display for Destination {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.user.iter().try_for_each(|user| write!(f, "{user}@"))?;
        f.write_str(&self.host)
    }
}

impl Destination {
    pub(super) fn command(&self, options: &[&str]) -> Command {
        let mut ssh = Command::new("ssh");
        ssh.args(self.user.iter().flat_map(|user| ["-l", user]));
        ssh.args(self.jump.iter().flat_map(|jump| ["-J", jump]));
        ssh.args(options).arg("--").arg(&self.host);
        ssh
    }
}

#[derive(Debug, Default, PartialEq, Eq)]
pub struct Output {
    pub code: u8,
    pub stdout: String,
    pub stderr: String,
}

impl Output {
    /// Returns a failed command's standard error, cleaned up for use in an error message.
    #[must_use]
    pub fn reason(&self) -> String {
        let lines = self.stderr.lines().map(|line| escape_control(line.trim_start_matches("segue: ")));
        lines.collect::<Vec<_>>().join("\n")
    }
}

/// A shell on a remote host. Dropping it closes the SSH connection.
pub struct Shell {
    pub destination: Destination,
    /// The sidecar instance on the remote host that commands apply to.
    pub instance: Instance,
    ssh: Child,
    input: Option<ChildStdin>,
    output: BufReader<ChildStdout>,
    /// The thread that collects `ssh`'s standard error. It finishes when `ssh` exits.
    errors: Option<JoinHandle<String>>,
    has_upload: bool,
}

impl Shell {
    /// Opens a shell on `destination`, passing the extra `options` to ssh. Unless `may_prompt` is set, ssh doesn't prompt for a
    /// password or to confirm a host key.
    ///
    /// # Errors
    /// The connection fails. The message includes ssh's error and a suggested fix.
    pub fn open(destination: &Destination, options: &[&str], may_prompt: bool) -> Result<Self, Error> {
        let settings = OPTIONS.into_iter().chain((!may_prompt).then_some("BatchMode=yes"));
        let options: Vec<_> =
            settings.flat_map(|setting| ["-o", setting]).chain(options.iter().copied()).collect();
        Self::start(destination.command(&options).arg("sh"), destination)
    }

    pub(super) fn has_ended(&mut self) -> bool {
        !matches!(self.ssh.try_wait(), Ok(None))
    }

    fn start(command: &mut Command, destination: &Destination) -> Result<Self, Error> {
        let started = command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn();
        let mut ssh = started
            .map_err(|error| Error::failed(format_args!("cannot run ssh ({error}): install OpenSSH")))?;
        let (Some(output), Some(mut errors)) = (ssh.stdout.take(), ssh.stderr.take()) else {
            return Err(Error::failed("ssh has no pipes"));
        };
        let errors = thread::spawn(move || {
            let mut bytes = Vec::new();
            let _partial = errors.read_to_end(&mut bytes);
            String::from_utf8_lossy(&bytes).into_owned()
        });
        let destination = destination.clone();
        let input = ssh.stdin.take();
        let output = BufReader::new(output);
        let mut shell = Self {
            destination,
            instance: Instance::default(),
            ssh,
            input,
            output,
            errors: Some(errors),
            has_upload: false,
        };
        // This also skips whatever the login scripts print.
        match shell.say(&format!("PATH=$PATH:/usr/sbin:/sbin; echo; echo {MARK}")) {
            Ok(()) => Ok(shell),
            Err(_) => Err(refusal(&shell.destination.clone(), &shell.close())),
        }
    }

    /// Switches this shell to root with sudo, unless it is root already. `password` caches the sudo password across hosts: it is
    /// tried first, and updated on success.
    ///
    /// # Errors
    /// sudo denies access.
    pub fn become_root(
        &mut self,
        password: &mut Option<String>,
        questions: &dyn Questions,
    ) -> Result<(), Error> {
        if self.run("id -u")?.stdout.trim() == "0" {
            return Ok(());
        }
        let shell = format!("sh -c 'echo {MARK}; exec sh'");
        let mut tried = self.run("sudo -n sh -c true")?;
        if tried.code == 0 {
            return self.say(&format!("exec sudo -n {shell}")).map_err(|_| self.lost());
        }
        if tried.stderr.contains("must have a tty") {
            let user = self.run("id -un")?.stdout;
            return Err(Error::failed(format_args!(
                "sudo on {} has requiretty, and Segue's connection has no terminal: add Defaults:{} !requiretty with visudo, or \
                 deploy with --ssh root",
                self.destination.host,
                escape_control(user.trim())
            )));
        }
        let question = format!("Password for sudo on {}:", self.destination);
        let typed = std::iter::from_fn(|| questions.ask_secretly(&question)).take(PASSWORD_TRIES_MAX);
        for candidate in password.take().into_iter().chain(typed) {
            tried = self.run(&format!("printf '%s\\n' {} | sudo -kS -p '' sh -c true", quote(&candidate)))?;
            if tried.code == 0 {
                let started = self.say(&format!("echo {MARK}; exec sudo -kS -p '' {shell}"));
                return started.and_then(|()| self.say(password.insert(candidate))).map_err(|_| self.lost());
            }
        }
        let prompt =
            if questions.is_interactive() { "" } else { ", run this in a terminal to enter its password" };
        Err(Error::failed(format_args!(
            "{} can't become root ({}): grant that user sudo{prompt}, or deploy with --ssh root",
            self.destination,
            escape_control(&tail(&tried.stderr))
        )))
    }

    /// Runs a script on the remote host, with standard input redirected from `/dev/null`.
    ///
    /// # Errors
    /// The connection is lost.
    pub fn run(&mut self, script: &str) -> Result<Output, Error> {
        let line = format!(
            "{{ errors=$({{ {script}\n}} 2>&1 >&3 3>&- </dev/null); }} 3>&1; printf '\\n{MARK}\\n%s\\n%s\\n{MARK}\\n' \
             $? \"$errors\"\n"
        );
        let mut exchange = || {
            self.send(&mut line.as_bytes())?;
            let mut stdout = self.receive()?;
            let rest = self.receive()?;
            stdout.pop();
            let (code, stderr) = rest.split_once('\n').unwrap_or_default();
            io::Result::Ok(Output {
                code: code.parse().unwrap_or(u8::MAX),
                stdout,
                stderr: stderr.trim().to_owned(),
            })
        };
        exchange().map_err(|_| self.lost())
    }

    /// Runs a script, and returns an error if its exit code is nonzero.
    pub(super) fn succeed(&mut self, script: &str) -> Result<(), Error> {
        let output = self.run(script)?;
        if output.code != 0 {
            return Err(Error::failed(format_args!("{}: {}", self.destination.host, output.reason())));
        }
        Ok(())
    }

    /// Uploads an executable to a temporary file in `directory`, and returns its path. The remote shell deletes the file when it
    /// exits.
    ///
    /// # Errors
    /// The file can't be written, or the connection is lost.
    pub fn upload(&mut self, program: &[u8], directory: &str) -> Result<String, Error> {
        let bytes = program.len();
        self.has_upload = true;
        // The shell must have read this line before the content is sent. If the file can't be written, the rest is discarded.
        let receive = format!(
            "new={}/.segue-$$; trap 'rm -f \"$new\"' EXIT; trap exit HUP PIPE TERM; echo {MARK}; head -c {bytes} | \
             {{ failure=$(cat 2>&1 >\"$new\") || {{ echo \"$failure\"; cat >/dev/null; }}; }}; echo {MARK}",
            quote(directory)
        );
        let sent = self.say(&receive).and_then(|()| self.send(&mut &*program)).and_then(|()| self.receive());
        let failure = sent.map_err(|_| self.lost())?;
        let placed = self.run("chmod 755 \"$new\" && printf %s \"$new\"")?;
        if failure.is_empty() && placed.code == 0 {
            return Ok(placed.stdout);
        }
        let why = escape_control(&tail(&(failure + &placed.stderr)));
        Err(Error::failed(format_args!("cannot write to {directory} on {}: {why}", self.destination)))
    }

    /// Blocks until the connection is lost, and returns the resulting error.
    pub fn wait(mut self) -> Error {
        let _closed = self.receive();
        self.lost()
    }

    /// Sends a line to the remote shell, and waits for the next delimiter line.
    fn say(&mut self, line: &str) -> io::Result<()> {
        self.send(&mut format!("{line}\n").as_bytes())?;
        self.receive().map(drop)
    }

    fn send(&mut self, bytes: &mut dyn Read) -> io::Result<()> {
        let input = self.input.as_mut().ok_or(io::ErrorKind::BrokenPipe)?;
        io::copy(bytes, input).and_then(|_| input.flush())
    }

    /// Reads the remote shell's output up to the next delimiter line.
    fn receive(&mut self) -> io::Result<String> {
        let mut text = Vec::new();
        loop {
            let start = text.len();
            if self.output.read_until(b'\n', &mut text)? == 0 {
                return Err(io::ErrorKind::UnexpectedEof.into());
            } else if text[start..].trim_ascii_end() == MARK.as_bytes() {
                return Ok(String::from_utf8_lossy(&text[..start]).into_owned());
            }
        }
    }

    /// Closes the connection and returns the last lines of ssh's standard error.
    fn close(&mut self) -> String {
        self.input = None;
        let _exited = self.ssh.wait();
        escape_control(&tail(&self.errors.take().and_then(|errors| errors.join().ok()).unwrap_or_default()))
    }

    fn lost(&mut self) -> Error {
        let why = self.close();
        Error::failed(format_args!("the SSH connection to {} was lost: {why}", self.destination))
    }
}

impl Drop for Shell {
    /// Closes the connection. If the shell has an upload, it is allowed to exit normally so that it deletes the file. Otherwise
    /// ssh is killed, because a tunnel with open connections would keep it running.
    fn drop(&mut self) {
        self.input = None;
        let _has_exited = (!self.has_upload).then(|| self.ssh.kill());
        let _exited = self.ssh.wait();
    }
}

/// Builds the error for a failed SSH connection. ssh exits with 255 whatever the cause, so the remedy is chosen from its message.
fn refusal(destination: &Destination, why: &str) -> Error {
    let remedy = if why.contains("Host key verification failed") {
        format!("verify its host key by connecting once with ssh {destination}")
    } else if why.contains("Permission denied") {
        "specify the user with --ssh, and authorize your key for that user".to_owned()
    } else {
        format!(
            "check that the host is up. If it needs a jump host or has another name, give it an entry in ~/.ssh/config that \
             matches {}",
            destination.host
        )
    };
    Error::failed(format_args!(
        "cannot connect to {destination} over SSH ({}): {remedy}",
        why.trim_start_matches("ssh: ")
    ))
}

/// Quotes `text` as a single shell word.
#[must_use]
pub fn quote(text: &str) -> String {
    format!("'{}'", text.replace('\'', r"'\''"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn local(script: &str) -> Result<Shell, Error> {
        Shell::start(
            Command::new("sh").args(["-c", script]),
            &Destination { host: "db1".to_owned(), ..Destination::default() },
        )
    }

    #[test]
    fn text_stays_text_and_both_streams_return() {
        let mut shell = local("printf 'a banner'; exec sh").unwrap();
        for text in ["", "a\n\n", "it's $(false) `x` \\n \"é\"\n}"] {
            let output = shell.run(&format!("cat; printf %s {}; echo no >&2; exit 3", quote(text))).unwrap();
            assert_eq!(output, Output { code: 3, stdout: text.to_owned(), stderr: "no".to_owned() });
        }
    }

    #[test]
    fn an_upload_arrives_intact_and_ends_with_its_shell() {
        let (directory, program) =
            (tempfile::tempdir().unwrap(), Vec::from_iter((0..=u8::MAX).cycle().take(300_000)));
        let mut shell = local("exec sh").unwrap();
        let missing = shell.upload(&program, "/nonexistent").unwrap_err().to_string();
        assert!(missing.starts_with("cannot write to /nonexistent on db1: "), "{missing}");
        let file = shell.upload(&program, directory.path().to_str().unwrap()).unwrap();
        assert_eq!(std::fs::read(file).unwrap(), program);
        drop(shell);
        assert_eq!(directory.path().read_dir().unwrap().count(), 0);
    }

    #[test]
    fn each_refusal_of_ssh_has_its_remedy() {
        for (why, remedy) in [
            ("Host key verification failed.", "connecting once with ssh db1"),
            ("admin@db1: Permission denied (publickey).", "--ssh"),
            ("ssh: connect to host db1 port 22: Connection timed out", "check that the host is up"),
        ] {
            let error = local(&format!("echo '{why}' >&2; exit 255")).err().unwrap().to_string();
            assert!(error.contains(why.trim_start_matches("ssh: ")) && error.contains(remedy), "{error}");
        }
    }
}
