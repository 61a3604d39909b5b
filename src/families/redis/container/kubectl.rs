//! Runs the user's own `kubectl`, so that their kubeconfig and credentials apply.

use std::process::Command;

use segue_base::tool::{self, ToolError};
use segue_ops::Error;
use serde_json::Value;

/// Runs `kubectl` with an optional namespace and context.
#[derive(Default)]
pub struct Kubectl {
    pub namespace: Option<String>,
    pub context: Option<String>,
}

impl Kubectl {
    /// Runs `kubectl` and returns its stdout. If it fails, the error holds the end of its stderr.
    pub(crate) fn run(&self, arguments: &[&str], input: &str) -> Result<String, Error> {
        let mut command = Command::new("kubectl");
        command.args(self.namespace.iter().map(|name| format!("--namespace={name}")));
        command.args(self.context.iter().map(|name| format!("--context={name}")));
        tool::run(command.args(arguments), Some(input)).map_err(|error| match error {
            ToolError::NotStarted(error) => Error::failed(format_args!("cannot run kubectl: {error}")),
            ToolError::Failed(printed) => {
                let own = printed.rsplit_once("command terminated with exit code").map_or("", |(own, _)| own);
                let own = if own.trim().is_empty() { &printed } else { own.trim_start_matches("segue: ") };
                Error::failed(segue_hosts::command::tail(own))
            }
        })
    }

    pub(crate) fn json(&self, arguments: &[&str], input: &str) -> Result<Value, Error> {
        let text = self.run(&[arguments, &["--output=json"]].concat(), input)?;
        serde_json::from_str(&text)
            .map_err(|error| Error::failed(format_args!("kubectl has printed no JSON: {error}")))
    }

    pub(crate) fn list(&self, kinds: &str) -> Result<Vec<Value>, Error> {
        Ok(crate::inject::items(&self.json(&["get", kinds], "")?["items"]).to_vec())
    }

    pub(crate) fn exec(
        &self,
        pod: &str,
        container: &str,
        command: &[&str],
        input: &str,
    ) -> Result<String, Error> {
        let (container, stdin) =
            (format!("--container={container}"), format!("--stdin={}", !input.is_empty()));
        self.run(&[&["exec", pod, &container, &stdin, "--"], command].concat(), input)
    }
}
