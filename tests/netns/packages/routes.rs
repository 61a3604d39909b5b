//! Runs an application on each route at once, and compares what it experiences with what the plan and the report say.

use segue_api::routes::{
    Outlook::{self, *},
    Route,
};
use segue_lab::test_ca::TestCa;

use super::{
    laptop::{DEPLOY, Site},
    *,
};

const FLOATING: &str = "10.77.0.100";
const WAIVERS: &str = "--waive stranded-clients,floating-address";
const WAIT: &str = "--wait --timeout 5m";
/// The address of the bridge for containers, which is the same on every host.
const BRIDGE: &str = "172.17.0.1";
const IN_CONTAINER: &str = "[Service]\nNetworkNamespacePath=/run/netns/container";
/// How far a figure of the report may be from an observer's, unless it is within a fifth. An observer restarts its client after
/// each error, and shares two processors with four hosts.
const ERROR_S_MAX: f64 = 0.6;
/// The same for an address that moves. Each client notices that only at its own next retransmission or timeout.
const FLOATING_ERROR_S_MAX: f64 = 2.0;

/// A service that increments a counter with `redis-cli`, and logs each reply.
struct Application {
    name: &'static str,
    route: &'static str,
    /// `None` if it runs on another host than the master, and otherwise more lines of its unit.
    beside_master: Option<&'static str>,
    options: &'static str,
    with_switchover: Outlook,
    with_restart: Outlook,
}

const fn application(
    name: &'static str,
    route: &'static str,
    beside_master: Option<&'static str>,
    options: &'static str,
    [with_switchover, with_restart]: [Outlook; 2],
) -> Application {
    Application { name, route, beside_master, options, with_switchover, with_restart }
}

#[rustfmt::skip]
const APPLICATIONS: [Application; 9] = [
    application("plain", "10.77.0.1:6379", None, "-h 10.77.0.1", [Carried, Downtime]),
    application("ipv6", "[fd77::1]:6379", None, "-h fd77::1", [Carried, Downtime]),
    application("tls", "10.77.0.1:6380 (TLS)", None, "-h 10.77.0.1 -p 6380 --tls --cacert /etc/redis/ca", [Carried, Downtime]),
    application("container", "10.77.0.1:6379", Some(IN_CONTAINER), "-h 10.77.0.1", [Carried, Downtime]),
    application("bridge", "172.17.0.1:6379", Some(IN_CONTAINER), "-h 172.17.0.1", [Carried, Downtime]),
    application("floating", "floating 10.77.0.100:6379", None, "-h 10.77.0.100", [Floats, Downtime]),
    application("loopback", "127.0.0.1:6379", Some(""), "", [Stranded, Downtime]),
    application("socket", "/run/redis/redis.sock", Some(""), "-s /run/redis/redis.sock", [Stranded, Downtime]),
    application("shop", "shop.service", Some("Requires=redis-server.service\nBindsTo=redis.service\nAfter=redis.service"), "", [Restarted, Restarted]),
];

impl Application {
    fn machine<'a>(&self, site: &'a Site) -> &'a Machine {
        if self.beside_master.is_some() { &site.machines[0] } else { &site.laptop }
    }

    fn start(&self, site: &Site) -> Result<()> {
        let Self { name, options, .. } = self;
        let lines = self.beside_master.unwrap_or_default();
        start_client(self.machine(site), name, &format!("{options} incr {name}"), lines)?;
        self.take_log(site).map(drop)
    }

    /// Waits for a new write, and returns the lines since the last call.
    fn take_log(&self, site: &Site) -> Result<String> {
        let file = self.machine(site).path(&format!("/run/{}.log", self.name));
        let read = || fs::read_to_string(&file).unwrap_or_default();
        let before = counts(&read()).len();
        let log = wait_for(SETTLE_TIME_MAX, || Ok(Some(read()).filter(|log| counts(log).len() > before)))?;
        let log =
            log.with_context(|| format!("{} can't write: {:?}", self.name, read().trim().lines().last()))?;
        fs::write(&file, "")?;
        Ok(log)
    }

    /// Returns the longest time between two writes, in seconds.
    fn assert_experienced(&self, site: &Site, outlook: Outlook) -> Result<f64> {
        let log = self.take_log(site)?;
        ensure!(counts(&log).is_sorted_by(|one, next| one < next), "{} has lost a write", self.name);
        let errors: Vec<_> =
            replies(&log).map(|(_, reply)| reply).filter(|reply| reply.parse::<u64>().is_err()).collect();
        let was_read_only = log.contains("READONLY");
        let is_as_planned = match outlook {
            // Its connection is closed once.
            Carried => errors.len() <= 1 && !was_read_only && !log.contains("Could not connect"),
            Downtime => !errors.is_empty() && !was_read_only,
            Stranded => was_read_only,
            Floats => site.machines[1].run("journalctl -qu keepalived")?.contains("Entering MASTER STATE"),
            Restarted => errors.contains(&"started"),
            Discovery | LeftToHooks | NoDiscovery | Untried => false,
        };
        ensure!(is_as_planned, "{} was to be {outlook:?}, but has seen {errors:?}", self.name);
        let writes: Vec<_> = replies(&log).filter(|(_, reply)| reply.parse::<u64>().is_ok()).collect();
        Ok(writes.windows(2).map(|pair| pair[1].0 - pair[0].0).fold(0.0, f64::max))
    }
}

/// Starts a unit that repeats a command with `redis-cli`, and logs each reply with its time.
fn start_client(machine: &Machine, name: &str, command: &str, unit_lines: &str) -> Result<()> {
    let script = format!(
        "(echo started; while sleep 0.02; do /usr/sbin/client -r -1 -i 0.02 {command}; done) 2>&1 |\n\
         while read -r reply; do echo \"$EPOCHREALTIME $reply\"; done\n"
    );
    fs::write(machine.path(&format!("/etc/{name}.sh")), script)?;
    let unit = format!(
        "[Unit]\n{unit_lines}\n[Service]\nUser=nobody\nGroup=redis\nStandardOutput=append:/run/{name}.log\nExecStart=bash /etc/{name}.sh\n"
    );
    fs::write(machine.path(&format!("/etc/systemd/system/{name}.service")), unit)?;
    machine.run(&format!("systemctl start {name}")).map(drop)
}

fn replies(log: &str) -> impl Iterator<Item = (f64, &str)> {
    let lines = log.lines().filter_map(|line| line.split_once(' '));
    lines.filter_map(|(time, reply)| Some((time.parse().ok()?, reply))).filter(|(_, reply)| !reply.is_empty())
}

fn counts(log: &str) -> Vec<u64> {
    replies(log).filter_map(|(_, reply)| reply.parse().ok()).collect()
}

/// Returns for how many seconds a host's server hasn't answered its local observer since the last call.
fn take_absence(machine: &Machine) -> Result<f64> {
    let file = machine.path("/run/observer.log");
    let log = fs::read_to_string(&file)?;
    fs::write(&file, "")?;
    let (mut answered_at, mut is_away, mut absence) = (None, false, 0.0);
    for (time, reply) in replies(&log) {
        if reply != "PONG" {
            is_away = true;
        } else if let (Some(before), true) = (answered_at.replace(time), std::mem::take(&mut is_away)) {
            absence += time - before;
        }
    }
    Ok(absence)
}

/// Compares a figure in the report's line that contains `row` with what an observer has measured.
fn assert_reported(report: &str, row: &str, read: fn(&[&str]) -> Option<f64>, observed_s: f64) -> Result<()> {
    let mut lines = report.lines().filter(|line| line.replace('\\', "").contains(row));
    let reported_s = lines.find_map(|line| read(&line.split(" | ").collect::<Vec<_>>()));
    let reported_s = reported_s.with_context(|| format!("no measurement for {row} in {report}"))?;
    let error_s_max = if row.contains("floating") { FLOATING_ERROR_S_MAX } else { ERROR_S_MAX };
    println!("{row} reported {reported_s:.2} s, observed {observed_s:.2} s");
    ensure!(
        (reported_s - observed_s).abs() <= error_s_max.max(observed_s / 5.0),
        "{row} has {reported_s} s, but {observed_s} s were observed"
    );
    Ok(())
}

fn gap_s(cells: &[&str]) -> Option<f64> {
    Some(cells.last()?.strip_prefix("longest gap ")?.strip_suffix(" ms |")?.parse::<f64>().ok()? / 1000.0)
}

fn absence_s(cells: &[&str]) -> Option<f64> {
    cells.get(5)?.strip_suffix(" s")?.parse().ok()
}

/// Deploys Segue beside a master and a replica with keepalived. The replica connects from another address than it announces.
fn start_site() -> Result<Site> {
    let site = Site::without_servers()?;
    let [master, replica, witness] = &site.machines[..] else { unreachable!("three hosts were asked for") };
    let ca = TestCa::new("servers")?;
    let issued = ca.issue("server")?;
    for machine in [master, replica, &site.laptop] {
        for (file, name) in [(&issued.certificate, "crt"), (&issued.key, "key"), (&issued.ca, "ca")] {
            fs::copy(file, machine.path(&format!("/etc/redis/{name}")))?;
        }
        machine.run(
            "chown redis: /etc/redis/* && chmod 600 /etc/redis/key && cp /usr/bin/redis-cli /usr/sbin/client",
        )?;
    }
    site.laptop.filter("")?;
    replica.run(
        "ip address add 10.77.0.102/24 dev eth0 && ip route replace 10.77.0.0/24 dev eth0 src 10.77.0.102",
    )?;
    let recipe = fs::read_to_string(workspace().join("config/examples/keepalived.conf"))?
        .replace("10.0.0.100", FLOATING);
    for (machine, role) in
        [(master, ""), (replica, "replicaof 10.77.0.1 6379\nreplica-announce-ip 10.77.0.2")]
    {
        let lines = format!(
            "bind * ::*\nprotected-mode no\nrepl-diskless-sync-delay 0\nunixsocket /run/redis/redis.sock\nunixsocketperm 770\n\
             tls-port 6380\ntls-auth-clients no\ntls-cert-file /etc/redis/crt\ntls-key-file /etc/redis/key\n\
             tls-ca-cert-file /etc/redis/ca\n{role}"
        );
        machine
            .run(&format!("echo '{lines}' >>/etc/redis/redis.conf && systemctl enable --now redis-server"))?;
        machine.run("apt-get -qq install -y --no-install-recommends keepalived")?;
        fs::write(machine.path("/etc/keepalived/keepalived.conf"), &recipe)?;
        machine.run("systemctl restart keepalived")?;
        machine
            .run(&format!("ip link add docker0 up type bridge && ip address add {BRIDGE}/16 dev docker0"))?;
        start_client(machine, "observer", "ping", "")?;
    }
    // As with Docker, the container's packets pass the host's IP rules while they are on the bridge.
    master.run(&format!(
        "ip link set docker0 type bridge nf_call_iptables 1 && ip netns add container && \
         ip link add veth1 type veth peer name eth0 netns container && ip link set veth1 master docker0 up && \
         ip -n container address add 172.17.0.2/16 dev eth0 && ip -n container link set eth0 up && \
         ip -n container route add default via {BRIDGE}"
    ))?;
    // A probe needs the group that may use the socket.
    master.run("useradd --system --user-group --groups redis segue")?;
    APPLICATIONS.iter().try_for_each(|application| application.start(&site))?;
    site.expect(&format!("{DEPLOY} --witness {}", witness.host.ipv4()), 0, &["ready:"])?;
    Ok(site)
}

/// Plans an upgrade with these arguments, runs it, and rolls it back.
fn round_trip(site: &Site, arguments: &str, expected: fn(&Application) -> Outlook) -> Result<()> {
    site.expect(&format!("segue upgrade plan {arguments}"), 0, &["NODE ROUTE CLIENTS EFFECT"])?;
    let mut plan: Value =
        serde_json::from_str(&site.laptop.run(&format!("segue upgrade plan {arguments} --json"))?)?;
    let routes: Vec<Route> = serde_json::from_value(plan["routes"].take())?;
    let planned: BTreeMap<_, _> = routes
        .iter()
        .filter(|route| route.is_in_use)
        .map(|route| (route.way.to_string(), route.outlook))
        .collect();
    assert_eq!(
        planned,
        APPLICATIONS
            .iter()
            .map(|application| (application.route.to_owned(), expected(application)))
            .collect()
    );

    let nodes = [("| db1 | 10.", &site.machines[0]), ("| db2 | 10.", &site.machines[1])];
    nodes.iter().try_for_each(|(_, machine)| take_absence(machine).map(drop))?;
    let mut gaps_s = [0.0_f64; APPLICATIONS.len()];
    for command in [&*format!("start {arguments}"), "rollback"] {
        site.expect(&format!("segue upgrade {command} {WAIT}"), 0, &["probed every 20 ms"])?;
        for (application, gap_s) in APPLICATIONS.iter().zip(&mut gaps_s) {
            *gap_s = gap_s.max(
                application.assert_experienced(site, expected(application)).context(command.to_owned())?,
            );
        }
    }

    let report = site.laptop.run("segue upgrade report")?;
    for (Application { route, .. }, observed_s) in APPLICATIONS.iter().zip(gaps_s) {
        // A unit has no gap, and no other node can reach this host's bridge.
        if !route.ends_with(".service") && !route.starts_with(BRIDGE) {
            assert_reported(&report, &format!("| db1 | {route} |"), gap_s, observed_s)?;
        }
    }
    nodes
        .iter()
        .try_for_each(|(row, machine)| assert_reported(&report, row, absence_s, take_absence(machine)?))
}

#[test]
#[ignore = "too long for every change: boots four Debian hosts"]
fn each_route_fares_as_planned_and_a_broken_one_pauses_the_upgrade() -> Result<()> {
    let site = start_site()?;
    let master = &site.machines[0];
    site.expect(
        "segue check --live --to redis-8.0",
        1,
        &["127.0.0.1:6379, /run/redis/redis.sock", "(client, pid ", FLOATING, "--restart-master"],
    )?;
    round_trip(&site, &format!("--to redis-8.0 {WAIVERS}"), |application| application.with_switchover)?;

    // The preflight sees no client on loopback this time.
    master.run("systemctl stop loopback shop")?;

    site.laptop
        .run(&format!("segue upgrade start --to redis-8.0 {WAIVERS} --hold-before-master {WAIT} || :"))?;
    master.run("systemctl start loopback")?;
    master.run("nft 'table inet test { chain in { type filter hook prerouting priority -400; iif eth0 tcp dport 6380 drop; }; }'")?;
    site.expect(
        &format!("! segue upgrade resume {WAIT}"),
        0,
        &["paused", "10.77.0.1:6380 (TLS) on db1 worked before"],
    )?;
    master.assert_serves(STORE_PORT, "redis-7.0")?;
    master.run("nft delete table inet test")?;
    site.expect(&format!("segue upgrade resume {WAIT} && segue upgrade finalize"), 0, &["Success"])?;
    site.expect("segue upgrade report", 0, &["127.0.0.1:6379 | no writes while a replica | longest gap"])
        .map(drop)
}

#[test]
#[ignore = "too long for every change: boots four Debian hosts"]
fn each_route_survives_a_restart_into_valkey_and_the_purge_of_redis() -> Result<()> {
    let site = start_site()?;
    let master = &site.machines[0];
    let arguments = "--to valkey-8.1 --restart-master";
    round_trip(&site, arguments, |application| application.with_restart)?;

    site.expect(
        &format!("segue upgrade start {arguments} {WAIT} && segue upgrade finalize && segue remove"),
        0,
        &["Success"],
    )?;
    let processes = || master.run("systemctl show --value --property MainPID valkey-server shop");
    let before = processes()?;
    master.run("systemctl start redis-server && apt-get -qq purge -y redis-server")?;
    assert_eq!(processes()?, before);
    master.run("! journalctl -q | grep 'server.service: Found left-over'")?;
    master.run("systemctl stop valkey-server && systemctl start shop")?;
    master.assert_serves(STORE_PORT, "valkey-8.1")?;
    APPLICATIONS.iter().try_for_each(|application| application.take_log(&site).map(drop))
}
