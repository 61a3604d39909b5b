//! The tasks of a helper, which runs as root in the container's image.

use std::{
    fs,
    io::{self, Write},
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use anyhow::{Context as _, Result, anyhow, ensure};
use rustix::thread::{CapabilitySet, remove_capability_from_bounding_set};
use segue_base::poll::Poller;
use segue_container::Environment;
use segue_ops::Progress;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::{
    Container, probe,
    protocol::{Call, Invocation, Message, Reply, Request, SharedReport, Task},
};
use crate::{
    Context, Interruption, Options, Report,
    query::Client,
    steps,
    subject::{Subject, servers_in},
};

const POLL_PERIOD: Duration = Duration::from_millis(20);

/// A helper's connection to the Segue on the host.
#[derive(Clone)]
pub(crate) struct HostLink {
    /// The name of the real container.
    pub name: String,
    volumes: Vec<PathBuf>,
}

impl HostLink {
    pub(super) fn of(container: &Container) -> Self {
        Self { name: container.name().to_owned(), volumes: container.volumes() }
    }

    /// Returns whether a change to `path` reaches the real container.
    pub fn is_on_volume(&self, path: &Path) -> bool {
        let path = path.canonicalize().unwrap_or_else(|_| path.to_owned());
        self.volumes.iter().any(|volume| path.starts_with(volume.canonicalize().as_ref().unwrap_or(volume)))
    }

    pub fn call<T: DeserializeOwned>(&self, call: Call) -> Result<T> {
        send(&Message::Call(call))?;
        Ok(serde_json::from_value(receive::<Reply>()?.map_err(|why| anyhow!(why))?)?)
    }
}

fn send(message: &Message) -> Result<()> {
    Ok(writeln!(io::stdout().lock(), "{}", serde_json::to_string(message)?)?)
}

fn receive<T: DeserializeOwned>() -> Result<T> {
    let mut line = String::new();
    ensure!(io::stdin().read_line(&mut line)? > 0, "the rescue on the host has exited");
    Ok(serde_json::from_str(&line)?)
}

/// Carries out the task that the Segue on the host sends.
///
/// # Errors
/// Fails if that Segue can't be reached. The task's own failure is sent there.
pub fn serve_in_container(environment: Environment<'_>) -> Result<()> {
    let Request { container, task } = receive()?;
    let progress: Progress = Arc::new(|event| {
        // The next call notices if the host is gone.
        let _unsent = send(&Message::Progress(event));
    });
    let result = limit_capabilities(&container).and_then(|()| run(&container, task, environment, &progress));
    send(&Message::Done(result.map_err(|error| format!("{error:#}"))))
}

fn run(
    container: &Container,
    task: Task,
    environment: Environment<'_>,
    progress: &Progress,
) -> Result<Value> {
    Ok(match task {
        Task::Probe => json!(probe::run(container)?),
        Task::Rescue(invocation, options) => {
            json!(SharedReport::of(&rescue(container, &invocation, &options, environment, progress)?))
        }
        Task::Query(invocation, patience) => {
            let subject = subject(container, &invocation)?;
            let poller = Poller::new(patience, POLL_PERIOD);
            loop {
                // A start script may run a server for a moment before the real one.
                let client =
                    servers_in(&subject.dir).next().map(|process| Client::of(&subject, process, environment));
                let answer = client.map(|client| client.await_loaded(progress)).transpose()?.flatten();
                if answer.is_some() || !poller.again_blocking() {
                    break json!(answer);
                }
            }
        }
        Task::Save(invocation) => {
            let subject = subject(container, &invocation)?;
            let process = servers_in(&subject.dir).next().context("it has exited")?;
            json!(Client::of(&subject, process, environment).save()?)
        }
    })
}

fn rescue(
    container: &Container,
    invocation: &Invocation,
    options: &Options,
    environment: Environment<'_>,
    progress: &Progress,
) -> Result<Report> {
    let (subject, host) = (subject(container, invocation)?, HostLink::of(container));
    ensure!(
        host.is_on_volume(&subject.dir),
        "{0} keeps its data in {1}, which is not on a volume. Copy it out with docker cp {0}:{1} DIR, mount DIR there, and run \
         the rescue again",
        host.name,
        subject.dir.display()
    );
    let doubt = invocation
        .unobserved
        .as_ref()
        .map(|why| format!("the container's command has all options, because {why}"));
    let with_doubt = |mut report: Report| {
        report.assumptions.extend(doubt.clone());
        report
    };
    // No answer is no consent.
    let consent = |plan: &Report| {
        host.call(Call::Consent(Box::new(SharedReport::of(&with_doubt(plan.clone()))))).unwrap_or(false)
    };
    let context =
        Context { progress, consent: &consent, interruption: &Interruption::default(), environment };
    steps::run(&subject, options, &context).map(with_doubt)
}

/// Recreates the files that the start script writes, and reads the server's config.
fn subject(container: &Container, invocation: &Invocation) -> Result<Subject> {
    for (path, content) in &invocation.generated {
        let written =
            path.parent().map_or(Ok(()), fs::create_dir_all).and_then(|()| fs::write(path, content));
        written.with_context(|| format!("cannot write {}", path.display()))?;
    }
    Subject::of_container(invocation, HostLink::of(container))
}

/// Denies the processes that this thread starts the capabilities that the real container lacks. Segue itself keeps them.
fn limit_capabilities(container: &Container) -> Result<()> {
    let lists = |names: &[String], capability: &str| {
        let matches = |name: String| ["ALL", capability].contains(&name.trim_start_matches("CAP_"));
        names.iter().map(|name| name.to_uppercase()).any(matches)
    };
    let (added, dropped) = (&container.host_config.cap_add, &container.host_config.cap_drop);
    for (name, capability) in CapabilitySet::all().iter_names() {
        if lists(dropped, name) && !lists(added, name) {
            match remove_capability_from_bounding_set(capability) {
                // The kernel is older than that capability.
                Ok(()) | Err(rustix::io::Errno::INVAL) => {}
                Err(error) => return Err(error).with_context(|| format!("cannot drop CAP_{name}")),
            }
        }
    }
    Ok(())
}
