//! Rescues a container's server from its host, through the `docker` command.
//!
//! The work is done by this same binary, in short-lived *helpers* that have the container's image, environment and volumes. One
//! finds out how the start script invokes the server. The next runs the usual steps, and calls back to the host for whatever
//! concerns the operator or the real container. Further ones join that container's network to query its server.
//!
//! | module | runs | contents |
//! |---|---|---|
//! | this file | on the host | starts the helpers, and answers their calls |
//! | `container` | on the host | what Docker reports about a container |
//! | `helper` | on the host | one helper's process |
//! | `protocol` | on both | their messages |
//! | `inside` | in a helper | its tasks |
//! | `probe` | in a helper | runs the start script up to its call of the server |

mod container;
mod helper;
mod inside;
mod probe;
mod protocol;

use std::time::Duration;

use anyhow::{Result, bail, ensure};
use segue_base::poll::Poller;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

pub(crate) use container::{Container, containers, most_needy, named};
use helper::Helper;
pub(crate) use inside::HostLink;
pub use inside::serve_in_container;
pub(crate) use protocol::{Call, Invocation};
use protocol::{SharedReport, Task};

use crate::{
    Context, Options, Report,
    query::{Answer, SETTLE_TIME},
    service::indented,
    target::{NO_SENTINELS, selects_sentinel},
};

/// How long a start script may take until it starts the server.
const SCRIPT_TIME_MAX: Duration = Duration::from_secs(60);
/// How long Docker may take to report that a container has exited.
const NOTICE_TIME_MAX: Duration = Duration::from_secs(2);
const POLL_PERIOD: Duration = Duration::from_millis(100);

struct Session<'a> {
    container: &'a Container,
    invocation: Invocation,
    context: &'a Context<'a>,
}

pub(crate) fn rescue(container: &Container, options: &Options, context: &Context<'_>) -> Result<Report> {
    check_data_server(container, container.words().iter().any(|word| selects_sentinel(word)))?;
    let invocation: Invocation = Helper::start(container, Task::Probe, context)?.finish()?;
    check_data_server(
        container,
        invocation.words.iter().any(|word| selects_sentinel(&word.to_string_lossy())),
    )?;

    let task = Task::Rescue(invocation.clone(), options.clone());
    let session = Session { container, invocation, context };
    let mut helper = Helper::start(container, task, context)?;
    while let Some(call) = helper.next_call()? {
        let is_stop = matches!(call, Call::Stop);
        if is_stop {
            // From here on, a signal must not leave the container stopped.
            context.interruption.defer(|| session.answer_all(call, &mut helper))?;
        } else {
            helper.reply(session.answer(call))?;
        }
    }
    helper.finish().map(SharedReport::into_report)
}

fn check_data_server(container: &Container, is_sentinel: bool) -> Result<()> {
    let name = container.name();
    if is_sentinel && container.has_failed() {
        bail!(
            "the last start of the Sentinel {name} has failed:{}\n{NO_SENTINELS}",
            indented(container.log()?.split(" | "))
        );
    }
    ensure!(!is_sentinel, "{name} is a Sentinel, and has not failed");
    Ok(())
}

impl Session<'_> {
    fn answer_all(&self, first: Call, helper: &mut Helper<'_>) -> Result<()> {
        helper.reply(self.answer(first))?;
        while let Some(call) = helper.next_call()? {
            helper.reply(self.answer(call))?;
        }
        Ok(())
    }

    fn answer(&self, call: Call) -> Result<Value> {
        let container = self.container;
        Ok(match call {
            Call::Consent(plan) => json!((self.context.consent)(&plan.into_report())),
            Call::HasFailed => json!(container.refreshed()?.has_failed()),
            Call::Query => json!(self.query(SETTLE_TIME)?),
            Call::Stop => container.stop().map(|()| Value::Null)?,
            Call::Start => json!(container.start().and_then(|()| self.query(SCRIPT_TIME_MAX))?),
            Call::Save => self.beside_server(Task::Save(self.invocation.clone()))?,
            Call::Log => json!(container.log()?),
        })
    }

    /// Returns the server's answer, or `None` if the container exits first, or starts no server within `patience`.
    fn query(&self, patience: Duration) -> Result<Option<Answer>> {
        let Some(run) = self.container.refreshed()?.run() else { return Ok(None) };
        let answer = self.beside_server(Task::Query(self.invocation.clone(), patience));
        // The helper is killed with the container, a moment before Docker reports that.
        let poller = Poller::new(NOTICE_TIME_MAX, POLL_PERIOD);
        while self.container.refreshed()?.run().as_ref() == Some(&run) {
            if answer.is_ok() || !poller.again_blocking() {
                return answer;
            }
        }
        Ok(None)
    }

    fn beside_server<T: DeserializeOwned>(&self, task: Task) -> Result<T> {
        Helper::start(self.container, task, self.context)?.finish()
    }
}
