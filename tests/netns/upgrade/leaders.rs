//! Tests upgrades of clusters whose clients find the master through a load balancer, a virtual IP address or a name. The
//! `master_moved` hook redirects them, using the example `config/hooks/lead-clients.sh`.

use std::{
    fs,
    net::SocketAddr,
    process::{Command, Stdio},
    sync::Arc,
    time::Duration,
};

use anyhow::{Context, Result, ensure};
use segue_lab::{
    acked_writes::Finder,
    child::write_script,
    child::{ChildProcess, wait_for},
    cluster::{Cluster, HANG_TIME, MasterMoved, Plan, Site, write_to},
    dns,
    netns::Host,
    programs::Programs,
    stores::Store,
    workspace,
};
use tempfile::TempDir;

use super::{masters::Watch, upgrade};
use crate::lab::STORE_PORT;

const START_TIME_MAX: Duration = Duration::from_secs(20);
const VIRTUAL_ADDRESS: &str = "10.77.0.100";
/// Address of HAProxy, which runs on the fourth host along with the clients.
const BALANCER: &str = "10.77.0.4:7000";
const RUNTIME_API: &str = "10.77.0.4:9999";
/// Address of the Consul or DNS server, which also runs on the clients' host.
const NAME_SERVER: &str = "10.77.0.4";
const CONSUL_SERVICE: &str = "redis-master";
const CONSUL_DNS_PORT: u16 = 8600;
const ZONE: &str = "example.org";
const MASTER_NAME: &str = "redis.example.org";
const DNS_KEY: &str =
    "key \"segue\" { algorithm hmac-sha256; secret \"c2VndWUgbGVhZHMgY2xpZW50cyB0byB0aGUgbWFzdGVy\"; };\n";

/// The example script, with a directory containing the binaries that it runs.
struct Script {
    folder: TempDir,
    programs: Programs,
}

impl Script {
    fn new() -> Result<Self> {
        let script = Self { folder: tempfile::tempdir()?, programs: Programs::leaders()? };
        for name in ["socat", "arping"] {
            script.add_program(&script.programs, name)?;
        }
        let redis_cli = Store::want("redis-8.0")?.folder.join("bin/redis-cli");
        let text = format!("#!/bin/sh\nexec {redis_cli:?} \"$@\"\n");
        write_script(&script.folder.path().join("redis-cli"), &text)?;
        Ok(script)
    }

    fn add_program(&self, programs: &Programs, name: &str) -> Result<()> {
        let command = programs.command(name)?;
        let words = [command.get_program()].into_iter().chain(command.get_args());
        let words: Vec<_> = words.map(|word| format!("{word:?}")).collect();
        let text = format!("#!/bin/sh\nexec {} \"$@\"\n", words.join(" "));
        write_script(&self.folder.path().join(name), &text)
    }

    /// Returns the command line that runs the script with `arguments`.
    fn call(&self, arguments: &[&str]) -> Vec<String> {
        let path =
            format!("PATH={}:{}", self.folder.path().display(), std::env::var("PATH").unwrap_or_default());
        let script = workspace().join("config/hooks/lead-clients.sh").display().to_string();
        let arguments = arguments.iter().map(|argument| (*argument).to_owned());
        ["env".to_owned(), path, script].into_iter().chain(arguments).collect()
    }

    fn command(&self, arguments: &[&str]) -> Command {
        let mut command = Command::new("env");
        command.args(self.call(arguments).iter().skip(1));
        command
    }
}

/// Upgrades the cluster and rolls it back, each with a switchover, while clients locate the master only through `finder`.
fn assert_clients_are_led(lab: &Cluster, finder: Finder) -> Result<()> {
    let (writers, watch) = (write_to(finder, &lab.clients)?, Watch::start(lab.sites()));
    for goes_back in [false, true] {
        let master = lab.master()?;
        if goes_back {
            lab.command(&["rollback"])?;
            lab.await_phase("rolled-back")?;
        } else {
            upgrade(lab)?;
        }
        ensure!(!Arc::ptr_eq(lab.master()?, master), "the role has not moved");
        let moved_at = writers.acknowledged();
        let writes_go_on = wait_for(HANG_TIME, || Ok((writers.acknowledged() > moved_at).then_some(())))?;
        writes_go_on.with_context(|| format!("clients can't write after the move\n{}", lab.logs()))?;
    }
    let history = writers.stop()?;
    println!("{} writes, longest pause {:?}", history.writes.len(), history.longest_pause);
    watch.assert_never_two_masters()?;
    lab.assert_nothing_lost(&history)?;
    let pause = history.longest_pause;
    ensure!(pause <= HANG_TIME, "clients could not write for {pause:?}\n{}", lab.logs());
    Ok(())
}

#[test]
fn haproxy_leads_clients_to_the_new_master() -> Result<()> {
    let script = Script::new()?;
    let api = format!("tcp:{RUNTIME_API}");
    let hook = script.call(&["haproxy", "redis", "{node}", &api]);
    let lab = Cluster::start(Plan {
        master_moved: MasterMoved::Command(hook),
        ..Plan::on_hosts("redis-6.0", "redis-8.0")
    })?;
    // The checks come too late to lead clients, so that only the hook does.
    let mut config = format!(
        "global\n stats socket ipv4@{RUNTIME_API} level admin\n\
         defaults\n mode tcp\n timeout connect 1s\n timeout client 1m\n timeout server 1m\n\
         listen redis\n bind {BALANCER}\n option tcp-check\n\
         \u{20}tcp-check send info\\ replication\\r\\n\n tcp-check expect string role:master\n\
         \u{20}default-server check inter 1h on-marked-down shutdown-sessions\n"
    );
    for node in &lab.nodes {
        config += &format!(" server {} {}:{STORE_PORT}\n", node.id, node.host.ipv4());
    }
    let file = script.folder.path().join("haproxy.cfg");
    fs::write(&file, config)?;
    let _haproxy = lab.clients.enter(|| {
        let mut command = script.programs.command("haproxy")?;
        // It reports each server that is switched on or off.
        ChildProcess::spawn(command.arg("-f").arg(&file).stderr(Stdio::null()))
    })?;
    let mut last = String::new();
    let knows_the_master = wait_for(START_TIME_MAX, || {
        let told = lab.clients.output(&mut script.command(&["haproxy", "redis", "n1", &api]));
        Ok(told.map_err(|error| last = format!("{error:#}")).ok())
    })?;
    knows_the_master.with_context(|| format!("HAProxy can't be told: {last}"))?;
    assert_clients_are_led(&lab, Finder::Stores(vec![BALANCER.parse()?]))
}

#[test]
fn a_virtual_address_moves_to_the_new_master() -> Result<()> {
    let script = Script::new()?;
    let hook = script.call(&["address", VIRTUAL_ADDRESS, "eth0"]);
    let lab = Cluster::start(Plan {
        master_moved: MasterMoved::Command(hook),
        ..Plan::on_hosts("redis-6.2", "redis-8.0")
    })?;
    let port = STORE_PORT.to_string();
    let guards = lab.sites().map(|site| {
        let mut guard = script.command(&["give-up", VIRTUAL_ADDRESS, "127.0.0.1", &port]);
        site.host.enter(|| ChildProcess::spawn(guard.stdin(Stdio::null()).stderr(Stdio::null())))
    });
    let _guards = guards.collect::<Result<Vec<_>>>()?;
    let old = lab.node(0)?;
    old.host.output(&mut script.command(&["address", VIRTUAL_ADDRESS, "eth0"]))?;
    assert_clients_are_led(&lab, Finder::Stores(vec![format!("{VIRTUAL_ADDRESS}:{STORE_PORT}").parse()?]))?;
    let master = &lab.master()?.host;
    let is_given_up = wait_for(START_TIME_MAX, || {
        let has_address = |site: &Arc<Site>| {
            let kept =
                site.host.output(Command::new("ip").args(["address", "show", "to", VIRTUAL_ADDRESS]))?;
            Ok(!kept.is_empty())
        };
        let have = lab.sites().map(has_address).collect::<Result<Vec<_>>>()?;
        let is_master = lab.sites().map(|site| site.host.ipv4() == master.ipv4());
        Ok(is_master.eq(have).then_some(()))
    })?;
    is_given_up.context("another host than the master's has the virtual address")
}

/// Starts a Consul agent on a host. The agent on the clients' host is the server, which the others join.
fn start_consul(script: &Script, host: &Host) -> Result<ChildProcess> {
    let ip = host.ipv4();
    let data = script.folder.path().join(format!("consul-{ip}"));
    let mut command = Programs::consul()?.command("consul")?;
    command
        .args(["agent", "-bind", &ip, "-node", &ip.replace('.', "-"), "-log-level", "warn", "-data-dir"])
        .arg(data);
    if ip == NAME_SERVER {
        command.args(["-server", "-bootstrap-expect", "1", "-client", &format!("{ip} 127.0.0.1")]);
    } else {
        command.args(["-retry-join", NAME_SERVER, "-retry-interval", "1s"]);
    }
    host.enter(|| {
        ChildProcess::spawn(command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null()))
    })
}

/// Runs the hook script to point a name at the initial master, retrying until the name server is ready.
fn lead(script: &Script, host: &Host, call: &[&str]) -> Result<()> {
    let mut last = String::new();
    let led = wait_for(START_TIME_MAX, || {
        let told = host.output(&mut script.command(call));
        Ok(told.map_err(|error| last = format!("{error:#}")).ok())
    })?;
    led.map(drop).with_context(|| format!("the name can't be set: {last}"))
}

#[test]
fn consul_names_the_new_master() -> Result<()> {
    let script = Script::new()?;
    let hook = script.call(&["consul", CONSUL_SERVICE, "{new_master_host}", "{new_master_port}"]);
    let lab = Cluster::start(Plan {
        master_moved: MasterMoved::Command(hook),
        ..Plan::on_hosts("redis-7.0", "redis-8.0")
    })?;
    let hosts = [&lab.clients].into_iter().chain(lab.sites().map(|site| &site.host));
    let _agents = hosts.map(|host| start_consul(&script, host)).collect::<Result<Vec<_>>>()?;
    for site in lab.sites() {
        // Each agent has to know the server. The last one that is told names the master.
        lead(
            &script,
            &site.host,
            &["consul", CONSUL_SERVICE, &lab.master()?.host.ipv4(), &STORE_PORT.to_string()],
        )?;
    }
    let mut refused = script.command(&["consul", CONSUL_SERVICE, NAME_SERVER, "no-port"]);
    let refusal =
        lab.clients.output(&mut refused).map_or_else(|error| format!("{error:#}"), |_| String::new());
    ensure!(refusal.contains("the agent refuses it: Request decode failed"), "{refusal:?}");
    let server = SocketAddr::new(NAME_SERVER.parse()?, CONSUL_DNS_PORT);
    let name = dns::Name { name: format!("{CONSUL_SERVICE}.service.consul"), server };
    assert_clients_are_led(&lab, Finder::Name(name, STORE_PORT))
}

#[test]
fn a_dns_server_names_the_new_master() -> Result<()> {
    let (script, programs) = (Script::new()?, Programs::bind()?);
    script.add_program(&programs, "nsupdate")?;
    let file = |name: &str| script.folder.path().join(name);
    let (key, folder) = (file("dns.key").display().to_string(), script.folder.path().display());
    fs::write(&key, DNS_KEY)?;
    fs::write(
        file("zone"),
        format!("$TTL 60\n@ SOA ns.{ZONE}. admin.{ZONE}. 1 3600 600 86400 60\n@ NS ns\nns A {NAME_SERVER}\n"),
    )?;
    let config = format!(
        "include \"{key}\";\n\
         options {{ directory \"{folder}\"; pid-file none; session-keyfile none; listen-on {{ {NAME_SERVER}; }}; listen-on-v6 {{ none; }}; recursion no; }};\n\
         controls {{ }};\n\
         zone \"{ZONE}\" {{ type primary; file \"zone\"; allow-update {{ key segue; }}; }};\n"
    );
    fs::write(file("named.conf"), config)?;
    let hook = script.call(&["dns", MASTER_NAME, "{new_master_host}", &key, NAME_SERVER]);
    let lab = Cluster::start(Plan {
        master_moved: MasterMoved::Command(hook),
        ..Plan::on_hosts("redis-6.0", "redis-7.0")
    })?;
    let _server = lab.clients.enter(|| {
        let mut command = programs.command("named")?;
        command.args(["-f", "-c"]).arg(file("named.conf"));
        ChildProcess::spawn(command.stdin(Stdio::null()).stderr(Stdio::null()))
    })?;
    let master = lab.master()?;
    lead(&script, &master.host, &["dns", MASTER_NAME, &master.host.ipv4(), &key, NAME_SERVER])?;
    let name = dns::Name { name: MASTER_NAME.to_owned(), server: SocketAddr::new(NAME_SERVER.parse()?, 53) };
    assert_clients_are_led(&lab, Finder::Name(name, STORE_PORT))
}

/// The new master accepts writes while the hook hangs, but the old master isn't stopped until the hook finishes. The hook runs
/// again if the sidecar restarts.
#[test]
fn a_hook_that_hangs_delays_the_upgrade_and_runs_again_after_a_restart() -> Result<()> {
    let lab = Cluster::start(Plan::on_hosts("redis-6.2", "redis-8.0"))?;
    let hold = |site: &Arc<Site>| site.folder().join("hold-master_moved");
    for site in lab.sites() {
        fs::write(hold(site), "")?;
    }
    lab.command(&["start", "--to", lab.plan.to])?;
    let status = lab.await_status("the old master waits for the hook", |status| {
        status["transaction"]["pending"].to_string().contains("the hook master_moved has not ended yet")
    })?;
    let pause_ms = status["transaction"]["longest_pause_ms"].as_u64();
    ensure!(pause_ms.is_some_and(|ms| ms < 5000), "writes were paused for {pause_ms:?} ms\n{}", lab.logs());
    let master = lab.master()?;
    let node = lab.nodes.iter().find(|node| node.site.as_ref().is_some_and(|site| Arc::ptr_eq(site, master)));
    let node = node.context("the master has no node")?;
    node.sidecar.kill9()?;
    ensure!(!master.folder().join("moved").exists(), "the hook has ended although it hangs");
    for site in lab.sites() {
        fs::remove_file(hold(site))?;
    }
    node.restart_sidecar()?;
    let has_run = || Ok(master.folder().join("moved").exists().then_some(()));
    wait_for(START_TIME_MAX, has_run)?
        .with_context(|| format!("the hook does not run again\n{}", lab.logs()))?;
    lab.await_phase("upgraded").map(drop)
}
