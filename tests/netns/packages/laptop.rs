//! Tests the whole workflow from a laptop that reaches two hosts by SSH and the third through a jump host, but can't reach any
//! server.
//!
//! With `SEGUE_ARTIFACT=FILE`, that binary, `.deb` or `.rpm` is installed on the laptop in place of the tests' own build.

use std::{collections::BTreeSet, env};

use super::*;

const PASSWORD: &str = "pa$$;w&o|rd`";
pub const DEPLOY: &str = "segue deploy --store db1 --ssh admin";
/// Paths that are allowed to change, because they belong to the new server release, its data or the system's own records.
const MAY_DIFFER: [&str; 10] = [
    "valkey",
    "redis",
    "/var/lib/dpkg/",
    "/var/lib/apt/",
    "/var/cache/",
    "/var/lib/systemd/",
    "/etc/ld.so.cache",
    "/var/lib/rpm/",
    "/etc/systemd/system/sentinel.service",
    ".sudo_as_admin_successful",
];
const ACCOUNTS: [&str; 6] =
    ["/etc/passwd", "/etc/shadow", "/etc/group", "/etc/gshadow", "/etc/subuid", "/etc/subgid"];

pub struct Site {
    pub laptop: Machine,
    pub machines: Vec<Machine>,
    pub clients: Host,
    folder: tempfile::TempDir,
    _network: segue_lab::netns::Network,
}

impl Site {
    /// Boots three hosts with a master, its replicas and their Sentinels.
    pub fn start() -> Result<Self> {
        let site = Self::without_servers()?;
        for machine in &site.machines {
            machine.start_store("apt", &site.machines[0].host)?;
        }
        site.machines[0].await_secondaries()?;
        Ok(site)
    }

    pub fn without_servers() -> Result<Self> {
        let (network, root, folder) = (network(HOSTS + 2)?, debian_root::prepare()?, tempfile::tempdir()?);
        let (clients, hosts) = network.hosts.split_last().context("no host")?;
        let boot = |host: &Host| Machine::boot(host, &root, folder.path().join(host.ipv4()));
        let mut machines = hosts.iter().map(boot).collect::<Result<Vec<_>>>()?;
        let laptop = machines.pop().context("no laptop")?;
        let key =
            laptop.run("ssh-keygen -q -t ed25519 -N '' -f ~/.ssh/id_ed25519 && cat ~/.ssh/id_ed25519.pub")?;
        let (mut config, mut known) = (String::new(), String::new());
        for (number, machine) in (1..).zip(&machines) {
            config += &format!("Host db{number}\n  HostName {}\n", machine.host.ipv4());
            known += &machine.admit(&key)?;
        }
        fs::write(laptop.path("/root/.ssh/config"), config + "  ProxyJump admin@db1\n")?;
        fs::write(laptop.path("/root/.ssh/known_hosts"), known)?;
        let [one, two] = [0, 1].map(|number| machines[number].host.ipv4());
        laptop.filter(&format!(
            "oif != lo ip daddr != {{ {one}, {two} }} drop; oif != lo tcp dport != 22 drop"
        ))?;
        let artifact =
            PathBuf::from(env::var_os("SEGUE_ARTIFACT").unwrap_or(env!("CARGO_BIN_EXE_segue").into()));
        let (file, install) = match artifact.extension().and_then(|extension| extension.to_str()) {
            Some("deb") => {
                ("/root/segue.deb", "apt-get -q install -y --no-install-recommends /root/segue.deb")
            }
            Some("rpm") => ("/root/segue.rpm", "rpm --install --nodeps /root/segue.rpm"),
            _ => ("/usr/bin/segue", "true"),
        };
        copy(&artifact, &laptop.path(file)).and_then(|()| laptop.run(install))?;
        if env::var_os("SEGUE_ARTIFACT").is_none() {
            // Every deployment hashes and uploads the binary, a third of which is symbols.
            package::run(Command::new("strip").arg(laptop.path(file)))?;
        }
        Ok(Self { laptop, machines, clients: clients.clone(), folder, _network: network })
    }

    /// Returns the directory that holds the changes to a host's disk.
    pub fn disk(&self, host: usize) -> PathBuf {
        self.folder.path().join(self.machines[host].host.ipv4())
    }

    pub fn boot(&mut self, host: usize, disk: PathBuf) -> Result<()> {
        self.machines[host] = Machine::boot(&self.machines[host].host, &debian_root::prepare()?, disk)?;
        Ok(())
    }

    pub fn assert_all_run(&self, release: &str) -> Result<()> {
        let releases = self.machines.iter().map(Machine::releases).collect::<Result<Vec<_>>>()?.concat();
        ensure!(releases.iter().all(|own| own.starts_with(release)), "not all run {release}: {releases:?}");
        Ok(())
    }

    /// Runs a command on the laptop, and checks its exit code and parts of its output.
    pub fn expect(&self, command: &str, code: u8, parts: &[&str]) -> Result<String> {
        let output =
            self.laptop.run(&format!("export USER=operator; {{ {command}; }} 2>&1; echo \"exit $?\""))?;
        println!("$ {command}\n{output}");
        let words = output.split_whitespace().collect::<Vec<_>>().join(" ");
        ensure!(words.ends_with(&format!("exit {code}")), "expected exit code {code} from {command}");
        let missing: Vec<_> = parts.iter().filter(|part| !words.contains(**part)).collect();
        ensure!(missing.is_empty(), "the output of {command} lacks {missing:?}");
        Ok(output)
    }

    /// Waits until the status output contains `part`. Outside an upgrade, nodes report only every few seconds.
    pub fn await_status(&self, part: &str) -> Result<()> {
        wait_for(SETTLE_TIME_MAX, || Ok(self.laptop.run("segue status")?.contains(part).then_some(())))?;
        let status = self.expect("segue status", 0, &[part])?;
        ensure!(status.lines().count() <= 24 && status.lines().all(|line| line.chars().count() <= 80));
        Ok(())
    }

    pub fn write(&self) -> Result<Writers> {
        let addresses = self.machines.iter().map(|machine| machine.host.address(STORE_PORT)).collect();
        self.clients.enter(|| Ok(Writers::start(addresses, WRITES_PER_S)))
    }

    pub fn assert_nothing_lost(&self, writers: Writers) -> Result<()> {
        let master =
            self.machines.iter().find(|machine| machine.is_master()).context("there is no master")?;
        master.await_secondaries()?;
        let history = writers.stop()?;
        let lost = master.host.enter(|| history.lost(STORE_PORT))?;
        println!("{} writes, longest pause {:?}", history.writes.len(), history.longest_pause);
        ensure!(lost.is_empty(), "{} of {} acknowledged writes are lost", lost.len(), history.writes.len());
        Ok(())
    }

    fn files(&self) -> Result<Vec<BTreeSet<String>>> {
        let list = "find / -xdev \\( -path /var/log -o -path /tmp/'systemd-*' -o -path /var/tmp/'systemd-*' \\) -prune -o -type d -print -o \
                    -printf '%p %s %T@ %m\\n'; nft list ruleset; grep -h segue /etc/passwd /etc/group; ps -eo comm | grep segue || :";
        self.machines
            .iter()
            .map(|machine| Ok(machine.run(list)?.lines().map(str::to_owned).collect()))
            .collect()
    }

    /// Checks that no files have changed, except those of newly installed packages and paths that contain one of `allowed`.
    fn assert_same_files(&self, before: &[BTreeSet<String>], allowed: &[&str]) -> Result<()> {
        for ((machine, before), now) in self.machines.iter().zip(before).zip(self.files()?) {
            let added = machine
                .run("find /var/lib/dpkg/info -name '*.list' -newer /etc/sudoers.d/admin -exec cat {} +")?;
            let added: BTreeSet<_> = added.lines().collect();
            let is_allowed = |line: &str| {
                let is_packaged = added.contains(line.split(' ').next().unwrap_or_default());
                !line.contains("segue")
                    && (is_packaged || allowed.iter().chain(&ACCOUNTS).any(|part| line.contains(part)))
            };
            let changed: Vec<_> =
                before.symmetric_difference(&now).filter(|line| !is_allowed(line)).collect();
            ensure!(changed.is_empty(), "{}: {changed:#?}", machine.host.ipv4());
        }
        Ok(())
    }
}

impl Machine {
    /// Replaces the rules for outgoing packets.
    pub fn filter(&self, rules: &str) -> Result<()> {
        let table =
            format!("table ip test {{ chain out {{ type filter hook output priority -300; {rules}; }}; }}");
        self.run(&format!(
            "nft destroy table ip test{}",
            if rules.is_empty() { String::new() } else { format!(" && nft '{table}'") }
        ))
        .map(drop)
    }
}

#[test]
#[ignore = "boots four Debian hosts, and installs packages: `cargo verify --end-to-end` runs it"]
fn five_commands_upgrade_a_cluster_and_leave_no_trace() -> Result<()> {
    let site = Site::start()?;
    let before = site.files()?;
    let writers = site.write()?;

    site.expect(DEPLOY, 0, &["db3 admin@db3 replica redis-7.0.15 install", "ready:"])?;
    site.await_status("db1, direct")?;
    for machine in &site.machines {
        machine.run("printf '[upgrade.hooks]\\nevent = [\"logger\", \"-t\", \"event\"]\\n' >>/etc/segue/segue.toml && systemctl reload segue")?;
    }
    site.expect("segue check --live --to valkey-8.1", 0, &["ready:"])?;
    site.expect(
        "segue upgrade start --to valkey-8.1 --watch --hold-before-master",
        3,
        &["the upgrade is paused"],
    )?;
    site.await_status("db1, passed through")?;
    site.await_status("next: segue upgrade resume, or segue upgrade rollback")?;
    site.expect("segue remove", 1, &["is not over", "nothing was removed"])?;
    site.expect("segue upgrade resume --watch", 0, &["a rollback is possible"])?;
    site.await_status("translated")?;
    let losses = ["db1", "db2", "db3"].map(|node| format!("{node}: nothing was omitted in replication"));
    site.expect("segue losses", 0, &losses.each_ref().map(String::as_str))?;
    access::assert_hosts_are_protected(&site)?;
    access::assert_page_is_protected(&site)?;
    site.expect("segue rehearse", 0, &["redis-7.0", "different 0"])?;
    let declined = "echo n | script -qec 'segue upgrade finalize' /dev/null";
    site.expect(declined, 1, &["no longer roll back to redis-7.0", "nothing was changed"])?;
    site.expect("segue upgrade finalize", 0, &["Success"])?;
    site.expect("segue hand-over --cluster db1 --json", 0, &["\"moved\": true"])?;
    let parts = [
        "| operator | finalize |",
        "| redis-7.0.15 | valkey-8.1.",
        "3 of 3 nodes",
        "before-upgrade.rdb",
        "of cluster db1",
        "db1: handed the master role to db",
        "## Rehearsals",
    ];
    let report = site.expect("segue upgrade report >change.md && cat change.md", 0, &parts)?;
    let events: Vec<_> = site
        .machines
        .iter()
        .map(|host| host.run("journalctl -qo cat -t event | cut -d'\"' -f4 | xargs"))
        .collect::<Result<_>>()?;
    assert_eq!(events.concat().trim(), "started paused upgraded done");
    site.expect(
        "segue remove && test ! -e ~/.local/state/segue/db1",
        0,
        &["Segue is removed", "before-upgrade.rdb"],
    )?;
    site.expect("cmp change.md ~/.local/state/segue/db1-*.md", 0, &[])?;

    site.assert_nothing_lost(writers)?;
    for machine in &site.machines {
        let backups = machine.run(
            "find /etc /var/lib -xdev -name 'before-*' -o -name 'aside*' -o -name '*.orig' -o -name '*.bak'",
        )?;
        ensure!(backups.lines().all(|backup| report.contains(backup)), "the report doesn't list {backups}");
    }
    site.assert_same_files(&before, &MAY_DIFFER)
}

#[test]
#[ignore = "too long for every change: boots four Debian hosts"]
fn each_obstacle_to_a_deployment_is_explained_and_a_rerun_completes_it() -> Result<()> {
    let site = Site::start()?;
    let [n1, n2, n3] = &site.machines[..] else { unreachable!("three hosts were asked for") };
    for machine in &site.machines {
        fs::write(machine.path("/run/password"), PASSWORD)?;
        machine.run(
            "export REDISCLI_AUTH=\"$(cat /run/password)\"; env -u REDISCLI_AUTH redis-cli config set masterauth \"$REDISCLI_AUTH\" \
             requirepass \"$REDISCLI_AUTH\" && redis-cli config rewrite && redis-cli -p 26379 sentinel set mymaster auth-pass \"$REDISCLI_AUTH\"",
        )?;
    }
    let before = site.files()?;

    n3.run("systemctl stop ssh")?;
    site.expect(DEPLOY, 1, &["cannot connect to admin@db3 over SSH", "check that the host is up"])?;
    n3.run("systemctl start ssh")?;
    n2.run("mv /etc/sudoers.d/admin /etc/sudoers.d/admin.off")?;
    site.expect(DEPLOY, 1, &["admin@db2 can't become root", "grant that user sudo"])?;
    n2.run("mv /etc/sudoers.d/admin.off /etc/sudoers.d/admin")?;
    n2.run("echo 'Defaults requiretty' >/etc/sudoers.d/tty")?;
    site.expect(DEPLOY, 1, &["sudo on db2 has requiretty", "Defaults:admin !requiretty"])?;
    n2.run("echo 'Defaults:admin !requiretty' >>/etc/sudoers.d/tty")?;
    site.expect(&format!("{DEPLOY} --dry-run"), 0, &["nothing was changed"])?;
    n2.run("rm /etc/sudoers.d/tty")?;
    site.expect(
        &format!("echo wrong >password; {DEPLOY} --password-file password"),
        1,
        &["db1 rejects the password in password"],
    )?;
    site.expect(
        "segue deploy --store db2:26379 --ssh admin --dry-run",
        0,
        &["db1 admin@db1 master", "nothing was changed"],
    )?;
    site.assert_same_files(&before, &["/var/lib/redis", "sentinel.conf", "/var/lib/rpm/", ".sudo_as"])?;

    // A terminal signals the whole process group.
    let interrupt = |at: &str| {
        format!(
            ": >log; setsid env --default-signal {DEPLOY} >log 2>&1 & until grep -q -e '{at}' -e ^segue: log; do sleep 0.02; done; kill -INT -$!; wait $!; code=$?; cat log; (exit $code)"
        )
    };
    site.expect(&interrupt("inspecting admin@db2"), 1, &["interrupted; nothing was changed"])?;
    site.expect(&interrupt("installing"), 1, &["interrupted; the servers keep running"])?;
    n3.filter(&format!("ip daddr {} tcp flags syn drop", n2.host.ipv4()))?;
    site.expect(
        DEPLOY,
        1,
        &["FAILED db3 → db2", "ufw allow 9902/tcp", "6379 in the firewall", "intercepts nothing"],
    )?;
    ensure!(!n1.run("nft list tables")?.contains("segue"), "a failed deployment has left rules");
    n3.filter("")?;
    site.expect(DEPLOY, 0, &["renew certificate", "ready:"])?;

    // A rerun renews the certificates without a restart, and an update replaces the process.
    let (pid, end) = (|| n1.run("systemctl show --value -p MainPID segue"), n1.certificate_end()?);
    let first = pid()?;
    site.expect("segue deploy", 0, &["ready:"])?;
    wait_for(SETTLE_TIME_MAX, || Ok((n1.certificate_end()? > end).then_some(())))?
        .context("the certificate is the old one")?;
    assert_eq!(pid()?, first);
    site.expect("cp /usr/bin/segue newer && echo >>newer && ./newer deploy", 0, &["update Segue", "ready:"])?;
    assert_ne!(pid()?, first);
    // A colleague's laptop doesn't have the CA.
    site.expect(
        "rm -r ~/.local/state/segue && ./newer deploy --store db1 --ssh admin",
        0,
        &["add this machine's CA", "ready:"],
    )?;
    site.expect("./newer deploy", 0, &["renew certificate", "ready:"])?;

    // The laptop becomes a fourth node.
    site.laptop.filter("")?;
    site.laptop.start_store("apt", &n1.host)?;
    fs::write(site.laptop.path("/run/password"), PASSWORD)?;
    site.laptop.run(&format!(
        "redis-cli config set masterauth \"$(cat /run/password)\" requirepass \"$(cat /run/password)\" && useradd -m -p '*' admin && \
         install -D ~/.ssh/id_ed25519.pub ~admin/.ssh/authorized_keys && echo 'admin ALL=(ALL) NOPASSWD: ALL' >/etc/sudoers.d/admin && \
         systemctl start ssh && echo \"{} $(cat /etc/ssh/ssh_host_ed25519_key.pub)\" >>~/.ssh/known_hosts",
        site.laptop.host.ipv4()
    ))?;
    let has_joined = || {
        Ok(n1
            .run("REDISCLI_AUTH=$(cat /run/password) redis-cli info replication")?
            .matches("online")
            .nth(2)
            .map(drop))
    };
    wait_for(SETTLE_TIME_MAX, has_joined)?.context("the fourth server doesn't replicate")?;
    site.expect("./newer deploy", 0, &["add new nodes", "n4 admin@10.77.0.4 replica", "on 4 nodes"])?;
    site.expect("./newer status --cluster db1", 0, &["4 of 4 sidecars answer"])?;
    n1.run("systemctl stop segue")?;
    site.expect("./newer status --cluster db1", 0, &["through db2"])?;
    site.expect(
        "./newer losses --cluster db1 2>/dev/null",
        0,
        &["db1: unknown", "db2: nothing was omitted"],
    )?;
    site.expect("./newer remove", 0, &["Segue is removed"])?;
    site.assert_same_files(&before, &MAY_DIFFER)
}

#[test]
#[ignore = "too long for every change: boots four Debian hosts"]
fn the_readmes_commands_print_no_warning_for_a_healthy_group() -> Result<()> {
    let site = Site::start()?;
    for machine in &site.machines {
        machine.run("redis-cli acl deluser unsaved && redis-cli config set maxmemory-policy noeviction")?;
    }
    // This laptop also scrapes the metrics.
    site.laptop.filter("")?;
    site.laptop.run(&format!("echo {} db1 >>/etc/hosts", site.machines[0].host.ipv4()))?;
    let run_quietly = |command: &str| {
        let output = site.expect(command, 0, &[])?;
        let is_remark = |line: &str| line.contains("warning") || line.trim_start().starts_with("note");
        ensure!(!output.lines().any(is_remark), "{command}");
        Ok(output)
    };
    for example in crate::readme::examples() {
        let missing = example.missing_from(&run_quietly(example.command)?);
        ensure!(missing.is_none(), "{} did not print {missing:?}", example.command);
    }
    site.assert_all_run("redis-7.0")?;

    run_quietly("segue upgrade start --to valkey-8.1 --watch")?;
    run_quietly("segue upgrade finalize")?;
    run_quietly("segue hand-over --to db3")?;
    run_quietly("segue upgrade report > change-4711.md")?;
    run_quietly("segue remove")?;
    site.assert_all_run("valkey-8.1")
}
