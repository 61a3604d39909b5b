//! Tests the Compose guide and the README's rescue on a real Docker engine.

use std::{
    fs::{self, Permissions},
    os::unix::fs::PermissionsExt,
    process::Command,
    time::Duration,
};

use anyhow::{Context, Result, ensure};
use segue_lab::{build, child::wait_for, docker::Docker, image};

use crate::readme;

const GUIDE: &str = include_str!("../../docs/compose.md");
const NEW_IMAGE: &str = "valkey/valkey:8.1";
const OLD_IMAGE: &str = "redis:8.0";
const START_TIME_MAX: Duration = Duration::from_secs(60);

/// Returns the lines of the code blocks of the guide's steps in the given language.
fn code(language: &str) -> Vec<&'static str> {
    let steps = GUIDE.split("\n## ").next().unwrap_or_default();
    let blocks = steps.split("```").skip(1).step_by(2).filter_map(|block| block.strip_prefix(language));
    blocks.flat_map(str::lines).filter_map(|line| line.strip_prefix("   ")).collect()
}

fn without_segue(file: &str) -> String {
    file.lines().filter(|line| !line.contains("segue")).map(|line| format!("{line}\n")).collect()
}

fn with_old_image(file: &str) -> String {
    file.replace(NEW_IMAGE, OLD_IMAGE).replace("valkey-server", "redis-server")
}

struct Service(Docker);

impl Service {
    /// Runs the guide's commands on this Compose file. Returns the last command's output once the server responds or has exited.
    fn up(&self, file: &str) -> Result<String> {
        fs::write(self.0.dir().join("compose.yaml"), file)?;
        let mut output = String::new();
        for arguments in code("sh").iter().filter_map(|line| line.strip_prefix("docker ")) {
            output = self.0.docker(arguments)?;
            let has_settled = || {
                let has_exited = self.0.docker("compose ps --quiet")?.trim().is_empty();
                Ok((has_exited || self.keys().is_some()).then_some(()))
            };
            wait_for(START_TIME_MAX, has_settled)?.context("the container hangs")?;
        }
        Ok(output)
    }

    fn ask(&self, command: &str) -> Result<String> {
        self.0.docker(&format!("compose exec --no-TTY cache redis-cli {command}"))
    }

    fn keys(&self) -> Option<u64> {
        self.ask("DBSIZE").ok()?.trim().parse().ok()
    }
}

/// Starts an engine with both images, and puts the static binary beside the Compose file.
fn start_engine() -> Result<Docker> {
    let docker = Docker::start()?;
    docker.add_server(OLD_IMAGE, "redis-8.0.2")?;
    docker.add_server(NEW_IMAGE, "valkey-8.1.1")?;
    let mut install = Command::new("install");
    ensure!(install.arg(build::static_test_sidecar()?).arg(docker.dir().join("segue")).status()?.success());
    Ok(docker)
}

#[test]
fn the_guide_moves_a_volume_to_valkey_and_back() -> Result<()> {
    let docker = start_engine()?;
    let (service, guide) = (Service(docker), code("yaml").join("\n"));
    let before = with_old_image(&without_segue(&guide));

    service.up(&before)?;
    service.ask("HSETEX session EX 9999 FIELDS 1 user 7")?;
    let control = service.up(&without_segue(&guide))?;
    ensure!(service.keys().is_none() && control.contains("Can't handle RDB format"), "{control}");
    let refusal = service.up(&guide)?;
    ensure!(service.keys().is_none() && refusal.contains("\"session\""), "{refusal}");

    service.up(&before)?;
    service.ask("HPERSIST session FIELDS 1 user").and_then(|_| service.ask("BGREWRITEAOF"))?;
    let is_rewritten =
        || Ok(service.ask("INFO persistence")?.contains("rewrite_in_progress:0").then_some(()));
    wait_for(START_TIME_MAX, is_rewritten)?.context("the rewrite doesn't finish")?;

    // A one-off container beside the running server must leave its files alone.
    fs::write(service.0.dir().join("compose.yaml"), &guide)?;
    service.0.docker("compose run --rm --no-TTY cache valkey-server --version")?;
    service.ask("SET meanwhile 1")?;

    let log = service.up(&guide)?;
    ensure!(service.keys() == Some(2) && log.contains("converting"), "{log}");
    let first_process = service.0.docker("compose exec --no-TTY cache cat /proc/1/status")?;
    ensure!(
        first_process.contains("valkey-server") && first_process.contains("Uid:\t999"),
        "{first_process}"
    );
    service.ask("SET afterwards 1")?;
    let log = service.up(&before)?;
    ensure!(service.keys() == Some(3), "{log}");
    Ok(())
}

#[test]
fn a_replica_waits_until_the_guides_sidecar_translates_for_it() -> Result<()> {
    let docker = start_engine()?;
    let dir = docker.dir();
    image::segue(&dir.join("segue"), concat!("segue:", env!("CARGO_PKG_VERSION")), &dir.join("segue.tar"))?;
    docker.docker("load --input segue.tar")?;
    let recipe =
        GUIDE.split("\n```yaml\n").nth(1).and_then(|rest| rest.split("```").next()).context("no recipe")?;
    let (without_sidecar, _) = recipe.split_once("  replica-rules:").context("no rules")?;
    let up = |services: &str| {
        let master = "command: [redis-server, --protected-mode, 'no', --repl-diskless-sync-delay, '0']";
        let network = "networks: {default: {ipv4_address: 10.77.0.10}}";
        let rest = "volumes: {replica: {}}\nnetworks: {default: {ipam: {config: [{subnet: 10.77.0.0/24}]}}}";
        // This engine has no DNS.
        let services = services.replace("--replicaof, master", "--replicaof, 10.77.0.10");
        fs::write(
            dir.join("compose.yaml"),
            format!("{services}  master: {{image: '{OLD_IMAGE}', {master}, {network}}}\n{rest}"),
        )?;
        docker.docker("compose up -d")
    };
    let await_output = |command: &str, text: &str| {
        let has_text = || Ok(docker.docker(command).ok().filter(|output| output.contains(text)));
        wait_for(START_TIME_MAX, has_text)?.with_context(|| docker.docker("compose logs").unwrap_or_default())
    };
    let replicates = |value: &str| {
        await_output(&format!("compose exec --no-TTY master redis-cli SET key {value}"), "OK")?;
        await_output("compose exec --no-TTY replica redis-cli GET key", value)
    };
    up(&with_old_image(&without_segue(without_sidecar)))?;
    replicates("first")?;
    await_output("compose exec --no-TTY replica redis-cli INFO persistence", "aof_rewrite_in_progress:0")?;

    up(without_sidecar)?;
    await_output("compose logs replica", "nothing translates")?;
    up(recipe)?;
    replicates("second")?;

    // The files need no conversion now, but the new network has no rules.
    docker.docker("restart lab-replica-1")?;
    await_output("compose logs --tail=3 replica", "nothing translates")?;
    docker.docker("compose restart replica")?;
    replicates("third").map(drop)
}

#[test]
fn the_readmes_rescue_revives_a_crashed_service_and_the_entrypoint_keeps_it_alive() -> Result<()> {
    let service = Service(start_engine()?);
    let plain = format!(
        "services:\n  cache:\n    image: {NEW_IMAGE}\n    command: [valkey-server]\n    volumes: [data:/data]\n"
    );
    let file = |services: &str| format!("{services}\nvolumes:\n  data:\n");
    let write_with_redis = |key: &str| {
        service.up(&with_old_image(&file(&plain)))?;
        service.ask(&format!("SET {key} 1")).and_then(|_| service.ask("SAVE"))
    };
    write_with_redis("first")?;
    let crash = service.up(&file(&plain))?;
    ensure!(service.keys().is_none() && crash.contains("Can't handle RDB format version"), "{crash}");
    let said = service.0.segue(readme::rescue()?.trim_start_matches("sudo segue "))?;
    ensure!(service.keys() == Some(1) && said.contains("is running with 1 key"), "{said}");

    write_with_redis("second")?;
    let entrypoint = "    entrypoint: [/segue, prepare, /data, --, docker-entrypoint.sh]";
    let lasting = plain.replace("[data:/data]", "[./segue:/segue:ro, data:/data]") + entrypoint;
    let log = service.up(&file(&lasting))?;
    ensure!(service.keys() == Some(2), "{log}");
    let without_command: Vec<_> = lasting.lines().filter(|line| !line.contains("command:")).collect();
    let refusal = service.up(&file(&without_command.join("\n")))?;
    ensure!(refusal.contains("command: [valkey-server]"), "{refusal}");
    Ok(())
}

#[test]
fn one_command_on_the_host_revives_each_kind_of_service_and_its_undo_has_no_password() -> Result<()> {
    let service = Service(start_engine()?);
    let config = service.0.dir().join("server.conf");
    let cases = [
        // The image's own volume.
        "command: [SERVER]\n    volumes: [/data]",
        "command: [SERVER]\n    volumes: [/data]\n    cap_drop: [ALL]\n    cap_add: [CHOWN, SETGID, SETUID]",
        "command: [SERVER, --appendonly, 'yes', --masterauth, secret]\n    volumes: [/data]",
        "command: [SERVER, /etc/server.conf]\n    volumes: [/data, ./server.conf:/etc/server.conf]",
    ];
    for fields in cases {
        let file = format!("services:\n  cache:\n    image: {NEW_IMAGE}\n    {fields}\n")
            .replace("SERVER", "valkey-server");
        fs::write(&config, "").and_then(|()| fs::set_permissions(&config, Permissions::from_mode(0o666)))?;
        service.up(&with_old_image(&file))?;
        service.ask("SET key 1").and_then(|_| service.ask("SAVE"))?;
        fs::write(&config, "loadmodule /usr/lib/redis/modules/rejson.so\n")?;
        service.up(&file)?;
        ensure!(service.keys().is_none(), "{fields}");

        let said = service.0.segue("rescue --yes")?;
        ensure!(service.keys() == Some(1) && !said.contains("secret"), "{fields}: {said}");
        let (_, undo) = said.trim_end().rsplit_once("segue ").context("no undo")?;
        service.0.segue(undo)?;
        ensure!(service.up(&file).is_ok() && service.keys().is_none(), "the undo has not restored the files");
        service.0.docker("compose down --volumes")?;
    }
    Ok(())
}
