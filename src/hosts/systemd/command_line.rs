//! The exact command line of a unit. `systemctl show` omits its quotes and the values of its variables.

use std::fs;

use anyhow::{Context, Result};
use serde::Deserialize;
use serde_json::Value;

use super::{RUNTIME, TRANSIENT, Unit};
use crate::command::{run, tool};

/// Begins the comment in which the temporary drop-in lists the arguments that it adds.
const APPENDED: &str = "# Appended by Segue: ";

/// A property as `busctl --json` prints it.
#[derive(Deserialize)]
struct Property<T> {
    data: T,
}

impl Unit {
    /// Returns the arguments with which systemd would start the unit's binary, beginning with that.
    ///
    /// # Errors
    /// systemd can't be queried, or can't expand the variables.
    pub fn command_line(&self) -> Result<Vec<String>> {
        self.expanded(self.exact_words()?)
    }

    /// Like [`Self::command_line`], without the arguments that Segue has appended for one start.
    ///
    /// # Errors
    /// systemd can't be queried, or can't expand the variables.
    pub fn own_command_line(&self) -> Result<Vec<String>> {
        self.expanded(without_appended(self.exact_words()?, &self.temporary_drop_in()))
    }

    /// Like [`Self::words`], without the arguments that Segue has appended for one start.
    ///
    /// # Errors
    /// systemd can't be queried.
    pub fn own_words(&self) -> Result<Vec<String>> {
        Ok(without_appended(self.words()?, &self.temporary_drop_in()))
    }

    fn temporary_drop_in(&self) -> String {
        fs::read_to_string(self.file(RUNTIME, TRANSIENT)).unwrap_or_default()
    }

    fn expanded(&self, words: Vec<String>) -> Result<Vec<String>> {
        if words.iter().all(|word| !word.contains('$')) {
            return Ok(words);
        }
        self.expand(&words)
            .with_context(|| format!("cannot expand the variables in the ExecStart of {}", self.0))
    }

    fn exact_words(&self) -> Result<Vec<String>> {
        // Without a system bus, only arguments with spaces are split wrongly.
        self.words_from_bus().or_else(|_| self.words())
    }

    fn words_from_bus(&self) -> Result<Vec<String>> {
        let mut starts: Value = self.bus_property("ExecStart")?;
        let arguments = starts.pointer_mut("/0/1").context("the unit has no ExecStart")?;
        Ok(serde_json::from_value(arguments.take())?)
    }

    /// Has systemd print the words in a transient unit with the same variables.
    fn expand(&self, words: &[String]) -> Result<Vec<String>> {
        // A pipe would need the system bus.
        let output = tempfile::Builder::new().prefix("segue-words-").tempfile_in("/run")?;
        let mut print = tool("systemd-run", &["--quiet", "--collect", "--service-type=oneshot"]);
        print.arg(format!("--property=StandardOutput=file:{}", output.path().display()));
        print.arg("--property=StandardError=journal").args(self.variable_options()?);
        run(print.args(["--", "printf", r"%s\0"]).args(words))?;
        Ok(fs::read_to_string(&output)?.split_terminator('\0').map(str::to_owned).collect())
    }

    /// Returns the options with which `systemd-run` sets the unit's variables.
    fn variable_options(&self) -> Result<Vec<String>> {
        let mut options = match self.bus_property::<Vec<String>>("Environment") {
            Ok(variables) => variables.iter().map(|variable| format!("--setenv={variable}")).collect(),
            // These are quoted for a shell, which systemd can parse unless a value has a dollar sign or a backtick.
            Err(_) => vec![format!("--property=Environment={}", self.property("Environment")?)],
        };
        for line in self.property("EnvironmentFiles")?.lines() {
            let (file, flags) = line.rsplit_once(" (").unwrap_or((line, ""));
            let prefix = if flags.contains("ignore_errors=yes") { "-" } else { "" };
            options.push(format!("--property=EnvironmentFile={prefix}{file}"));
        }
        Ok(options)
    }

    fn bus_property<T: for<'a> Deserialize<'a>>(&self, name: &str) -> Result<T> {
        let escaped: String = self.0.bytes().map(|byte| format!("_{byte:02x}")).collect();
        let object = format!("/org/freedesktop/systemd1/unit/{escaped}");
        let query = [
            "--json=short",
            "get-property",
            "org.freedesktop.systemd1",
            &object,
            "org.freedesktop.systemd1.Service",
            name,
        ];
        Ok(serde_json::from_str::<Property<T>>(&run(&mut tool("busctl", &query))?)?.data)
    }
}

/// Returns the lines of a drop-in that starts `command` with `more` arguments.
pub(super) fn appending(command: &str, more: &[&str]) -> String {
    let more = more.join(" ");
    format!("{APPENDED}{more}\nExecStart=\nExecStart={command} {more}\n")
}

fn without_appended(mut words: Vec<String>, drop_in: &str) -> Vec<String> {
    let listed = drop_in.lines().find_map(|line| line.strip_prefix(APPENDED)).unwrap_or_default();
    let appended: Vec<_> = listed.split_whitespace().map(str::to_owned).collect();
    // systemd may not have loaded the drop-in yet.
    if words.ends_with(&appended) {
        words.truncate(words.len() - appended.len());
    }
    words
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_the_drop_in_has_appended_is_removed() {
        let own = |loaded: &str, drop_in: &str| {
            without_appended(loaded.split(' ').map(str::to_owned).collect(), drop_in).join(" ")
        };
        let drop_in = appending("db --size 1", &["--size", "2"]);
        assert_eq!(own("db --size 1 --size 2", &drop_in), "db --size 1");
        assert_eq!(own("db --size 1", &drop_in), "db --size 1");
        assert_eq!(own("db --size 2", "[Service]\n"), "db --size 2");
    }
}
