//! What Docker reports about a container, and how to stop and start one.

use std::{
    collections::BTreeMap,
    env,
    ffi::OsString,
    io::{self, Read},
    path::{Path, PathBuf},
};

use anyhow::{Context, Result, bail, ensure};
use segue_container::{PROGRAMS, prepare::stand_in::is_tool};
use segue_family_redis::node::{PRODUCTS, last_log_lines};
use segue_hosts::command::{run, tool};
use serde::{Deserialize, Deserializer, Serialize};

use crate::target::selects_sentinel;

/// The label of Segue's own helpers.
pub(super) const HELPER_LABEL: &str = "segue.rescue";
/// What may follow a product's name in the name of an image with its server.
const IMAGE_SUFFIXES: [&str; 7] =
    ["", "-bundle", "-cluster", "-sentinel", "-server", "-stack", "-stack-server"];
/// The exit codes after `docker stop`: a clean exit, SIGKILL and SIGTERM.
const STOPPED_CODES: [i32; 3] = [0, 137, 143];
/// The number of log lines to read, which covers a crash report.
const LOG_LINES_MAX: &str = "1000";

/// The fields of `docker inspect` that the rescue needs.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(crate) struct Container {
    pub id: String,
    name: String,
    /// The ID of its image, which its tag may no longer refer to.
    pub image: String,
    state: State,
    restart_count: u64,
    pub config: Config,
    pub host_config: HostConfig,
    #[serde(deserialize_with = "or_default")]
    mounts: Vec<Mount>,
}

#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct State {
    running: bool,
    restarting: bool,
    paused: bool,
    #[serde(rename = "OOMKilled")]
    oom_killed: bool,
    exit_code: i32,
    started_at: String,
}

#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(crate) struct Config {
    image: String,
    #[serde(deserialize_with = "or_default")]
    entrypoint: Vec<String>,
    #[serde(deserialize_with = "or_default")]
    cmd: Vec<String>,
    #[serde(deserialize_with = "or_default")]
    pub env: Vec<String>,
    pub user: String,
    pub working_dir: PathBuf,
    #[serde(deserialize_with = "or_default")]
    labels: BTreeMap<String, String>,
}

#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(crate) struct HostConfig {
    auto_remove: bool,
    pub network_mode: String,
    pub userns_mode: String,
    #[serde(deserialize_with = "or_default")]
    pub cap_add: Vec<String>,
    #[serde(deserialize_with = "or_default")]
    pub cap_drop: Vec<String>,
    #[serde(deserialize_with = "or_default")]
    pub group_add: Vec<String>,
}

#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct Mount {
    r#type: String,
    destination: PathBuf,
}

/// Docker writes an empty list as `null`.
fn or_default<'de, T: Default + Deserialize<'de>, D: Deserializer<'de>>(input: D) -> Result<T, D::Error> {
    Option::deserialize(input).map(Option::unwrap_or_default)
}

/// Lists all containers but Segue's helpers. There are none if Docker isn't installed.
pub(crate) fn containers() -> Result<Vec<Container>> {
    let search_path = env::var_os("PATH").unwrap_or_default();
    if !env::split_paths(&search_path).any(|dir| dir.join("docker").is_file()) {
        return Ok(Vec::new());
    }
    let ids = run(&mut tool("docker", &["ps", "--all", "--quiet", "--no-trunc"]))?;
    if ids.trim().is_empty() {
        return Ok(Vec::new());
    }
    // It fails if one of them has been removed meanwhile, but still prints the others.
    let output = tool("docker", &["container", "inspect"]).args(ids.split_whitespace()).output()?;
    let mut all = Container::parse_all(&String::from_utf8_lossy(&output.stdout))?;
    all.retain(|container| container.label(HELPER_LABEL).is_none());
    Ok(all)
}

/// Finds a container by its name or ID, or by its Compose service. The project in the working directory takes precedence.
pub(crate) fn named<'a>(all: &'a [Container], name: &str) -> Result<Option<&'a Container>> {
    const SHORT_ID_CHARS: usize = 12;
    let is_named =
        |own: &&Container| own.name() == name || name.len() >= SHORT_ID_CHARS && own.id.starts_with(name);
    if let Some(container) = all.iter().find(is_named) {
        return Ok(Some(container));
    }
    let is_of_service =
        |own: &&Container| own.label("com.docker.compose.service") == Some(name) && !own.is_one_off();
    let mut found: Vec<_> = all.iter().filter(is_of_service).collect();
    let working_dir = env::current_dir().ok();
    let is_here = |own: &&Container| {
        own.label("com.docker.compose.project.working_dir").map(Path::new) == working_dir.as_deref()
    };
    if found.iter().any(is_here) {
        found.retain(is_here);
    }
    only_one(found, &format!("several containers belong to a service {name}"))
}

/// Finds the server that has failed. Unless the host `has_units`, one that hasn't will do.
pub(crate) fn most_needy(all: &[Container], has_units: bool) -> Result<Option<&Container>> {
    let servers: Vec<_> = all.iter().filter(|own| own.runs_server() && !own.is_one_off()).collect();
    let failed: Vec<_> = servers.iter().copied().filter(|own| own.has_failed()).collect();
    if !failed.is_empty() || has_units {
        return only_one(failed, "several containers have failed");
    }
    // One that keeps crashing may be in one of its attempts.
    let restarted: Vec<_> = servers.iter().copied().filter(|own| own.restart_count > 0).collect();
    only_one(if restarted.len() == 1 { restarted } else { servers }, "no container has failed")
}

fn only_one<'a>(found: Vec<&'a Container>, problem: &str) -> Result<Option<&'a Container>> {
    let names: Vec<_> = found.iter().map(|container| container.name()).collect();
    ensure!(found.len() <= 1, "{problem}: specify one of {}", names.join(", "));
    Ok(found.first().copied())
}

impl Container {
    pub fn parse_all(json: &str) -> Result<Vec<Self>> {
        serde_json::from_str(json).context("cannot read the output of docker inspect")
    }

    pub fn name(&self) -> &str {
        self.name.trim_start_matches('/')
    }

    fn label(&self, name: &str) -> Option<&str> {
        self.config.labels.get(name).map(String::as_str)
    }

    fn is_one_off(&self) -> bool {
        self.label("com.docker.compose.oneoff") == Some("True")
    }

    /// Returns its entrypoint and command, without a `segue prepare` in front of them.
    pub fn words(&self) -> Vec<String> {
        let words = [&*self.config.entrypoint, &self.config.cmd].concat();
        let is_prepared =
            matches!(&*words, [program, verb, ..] if program.ends_with("segue") && verb == "prepare");
        match words.iter().position(|word| word == "--") {
            Some(end) if is_prepared => words[end + 1..].to_vec(),
            _ => words,
        }
    }

    fn runs_server(&self) -> bool {
        let words = self.words();
        let mentions_server =
            |word: &String| PROGRAMS.iter().any(|program| word.contains(program)) || selects_sentinel(word);
        let image = self.config.image.rsplit('/').next().unwrap_or_default();
        let image = image.split([':', '@']).next().unwrap_or_default();
        let is_of_product =
            |product: &&str| image.strip_prefix(product).is_some_and(|rest| IMAGE_SUFFIXES.contains(&rest));
        let runs_client = is_tool(&words.iter().map(OsString::from).collect::<Vec<_>>());
        !runs_client && (words.iter().any(mentions_server) || PRODUCTS.iter().any(is_of_product))
    }

    pub fn has_failed(&self) -> bool {
        let State { running, restarting, oom_killed, exit_code, .. } = self.state;
        restarting || !running && (oom_killed || !STOPPED_CODES.contains(&exit_code))
    }

    /// Identifies its present run, or returns `None` if it is down.
    pub fn run(&self) -> Option<String> {
        (self.state.running && !self.state.restarting).then(|| self.state.started_at.clone())
    }

    /// Returns the paths whose content outlasts the container, and that a helper shares with it.
    pub fn volumes(&self) -> Vec<PathBuf> {
        let lasting = self.mounts.iter().filter(|mount| ["bind", "volume"].contains(&&*mount.r#type));
        lasting.map(|mount| mount.destination.clone()).collect()
    }

    pub fn refreshed(&self) -> Result<Self> {
        let mut found = Self::parse_all(&run(&mut tool("docker", &["container", "inspect", &self.id]))?)?;
        let container = found.pop().with_context(|| format!("{} no longer exists", self.name()))?;
        ensure!(!container.state.paused, "{0} is paused: run docker unpause {0}", self.name());
        Ok(container)
    }

    pub fn stop(&self) -> Result<()> {
        if self.host_config.auto_remove {
            bail!(
                "{} was started with --rm, so stopping it would delete it. Nothing was changed",
                self.name()
            );
        }
        run(&mut tool("docker", &["stop", &self.id])).map(drop)
    }

    pub fn start(&self) -> Result<()> {
        run(&mut tool("docker", &["start", &self.id])).map(drop)
    }

    /// Returns the last lines that it has logged, from both of its streams.
    pub fn log(&self) -> Result<String> {
        let (mut reader, writer) = io::pipe()?;
        let mut logs = tool("docker", &["logs", "--tail", LOG_LINES_MAX, &self.id]);
        let mut child = logs.stdout(writer.try_clone()?).stderr(writer).spawn()?;
        // The command holds the pipe open.
        drop(logs);
        let mut text = Vec::new();
        reader.read_to_end(&mut text)?;
        child.wait()?;
        Ok(last_log_lines(&String::from_utf8_lossy(&text)))
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use serde_json::{Value, json};

    use super::*;

    fn container(name: &str, image: &str, command: &[&str], state: Value) -> Container {
        let labels = json!({ "com.docker.compose.service": name.trim_end_matches(char::is_numeric) });
        let config = json!({ "Image": image, "Entrypoint": null, "Cmd": command, "Labels": labels });
        let inspected =
            json!([{ "Id": "f".repeat(64), "Name": format!("/{name}"), "State": state, "Config": config }]);
        Container::parse_all(&inspected.to_string()).unwrap().remove(0)
    }

    #[test]
    fn only_a_server_that_has_failed_is_found_beside_a_unit() {
        let crashed = || json!({ "ExitCode": 1 });
        let mut all = vec![
            container("exporter", "oliver006/redis_exporter:1", &[], crashed()),
            container("client", "redis:7", &["redis-cli", "ping"], crashed()),
            container("stopped", "redis:7", &["redis-server"], json!({ "ExitCode": 137 })),
        ];
        let found = |all: &[Container], has_units| {
            most_needy(all, has_units)
                .map(|found| found.map(|own| own.name().to_owned()))
                .map_err(|error| error.to_string())
        };
        assert_eq!((found(&all, true), found(&all, false)), (Ok(None), Ok(Some("stopped".into()))));
        all.push(container("cache1", "registry:5000/bitnami/valkey@sha256:0", &["run.sh"], crashed()));
        assert_eq!(found(&all, true), Ok(Some("cache1".into())));
        all.push(container(
            "cache2",
            "own",
            &["sh", "-c", "exec redis-server"],
            json!({ "Running": true, "Restarting": true }),
        ));
        assert_eq!(
            found(&all, true),
            Err("several containers have failed: specify one of cache1, cache2".into())
        );

        assert_eq!(named(&all, "cache2").unwrap().map(Container::name), Some("cache2"));
        assert!(named(&all, "cache").is_err() && named(&all, "fff").unwrap().is_none());
    }

    proptest! {
        #[test]
        fn a_command_keeps_its_words_behind_prepare(words in prop::collection::vec("\\PC{0,9}", 0..5)) {
            let prepared = ["/segue", "prepare", "/data", "--"].into_iter().chain(words.iter().map(String::as_str));
            prop_assert_eq!(container("a", "b", &prepared.collect::<Vec<_>>(), json!({})).words(), words);
        }
    }
}
