//! The exact command line of a unit that isn't running. `systemctl show` omits its quotes and the values of its variables.

use anyhow::{Context, Result};
use serde::Deserialize;
use serde_json::Value;

use super::Unit;
use crate::command::{run, tool};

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
        // Without a system bus, only arguments with spaces are split wrongly.
        let words = self.exact_words().or_else(|_| self.words())?;
        if words.iter().all(|word| !word.contains('$')) {
            return Ok(words);
        }
        self.expand(&words)
            .with_context(|| format!("cannot expand the variables in the ExecStart of {}", self.0))
    }

    fn exact_words(&self) -> Result<Vec<String>> {
        let mut starts: Value = self.bus_property("ExecStart")?;
        let arguments = starts.pointer_mut("/0/1").context("the unit has no ExecStart")?;
        Ok(serde_json::from_value(arguments.take())?)
    }

    /// Has systemd print the words in a transient unit with the same variables.
    fn expand(&self, words: &[String]) -> Result<Vec<String>> {
        let mut print = tool("systemd-run", &["--quiet", "--pipe", "--wait", "--collect"]);
        for variable in self.bus_property::<Vec<String>>("Environment")? {
            print.arg(format!("--setenv={variable}"));
        }
        for (file, is_optional) in self.bus_property::<Vec<(String, bool)>>("EnvironmentFiles")? {
            print.arg(format!("--property=EnvironmentFile={}{file}", if is_optional { "-" } else { "" }));
        }
        let printed = run(print.args(["--", "printf", r"%s\0"]).args(words))?;
        Ok(printed.split_terminator('\0').map(str::to_owned).collect())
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
