//! The messages between the host and a helper, one line of JSON each. They go through the helper's standard input and output, so
//! that no password appears in a command line or a log. Both ends are the same binary, so the format may change freely.

use std::{ffi::OsString, path::PathBuf, time::Duration};

use segue_hosts::account::Account;
use segue_ops::Event;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::Container;
use crate::{Options, Report, report::Dialogue};

/// The first line that a helper reads.
#[derive(Serialize, Deserialize)]
pub(super) struct Request {
    pub container: Container,
    pub task: Task,
}

#[derive(Serialize, Deserialize)]
pub(super) enum Task {
    /// Yields an [`Invocation`].
    Probe,
    /// Yields a [`SharedReport`].
    Rescue(Invocation, Options),
    /// Yields the server's answer, or nothing if none has started within that time.
    Query(Invocation, Duration),
    /// Yields whether the server has saved.
    Save(Invocation),
}

/// How the container starts its server.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Invocation {
    pub words: Vec<OsString>,
    pub working_dir: PathBuf,
    pub account: Account,
    /// The config files outside the volumes, as the start script has left them.
    pub generated: Vec<(PathBuf, Vec<u8>)>,
    /// Why the script couldn't be observed. The other fields then describe the container's command instead of the server's.
    pub unobserved: Option<String>,
}

/// A line that a helper writes.
#[derive(Serialize, Deserialize)]
pub(super) enum Message {
    Progress(#[serde(with = "EventFields")] Event),
    /// The host replies with a [`Reply`].
    Call(Call),
    Done(Reply),
}

pub(super) type Reply = Result<Value, String>;

#[derive(Serialize, Deserialize)]
pub(crate) enum Call {
    Consent(Box<SharedReport>),
    HasFailed,
    Query,
    Stop,
    /// Starts the container, and then does what `Query` does.
    Start,
    Save,
    Log,
}

/// A report with the part that `--json` omits.
#[derive(Serialize, Deserialize)]
pub(crate) struct SharedReport(Report, Dialogue);

impl SharedReport {
    pub fn of(report: &Report) -> Self {
        Self(report.clone(), report.dialogue.clone())
    }

    pub fn into_report(self) -> Report {
        Report { dialogue: self.1, ..self.0 }
    }
}

#[derive(Serialize, Deserialize)]
#[serde(remote = "Event")]
enum EventFields {
    Step(String),
    Warning(String),
    ReadStarted(Option<u64>),
    Read(u64),
    ReadFinished,
}
