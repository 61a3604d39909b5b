//! Rescues the packaged server of a systemd host, with the README's command.

use super::*;
use crate::readme;

const APT: &str =
    "DEBIAN_FRONTEND=noninteractive apt-get -qq -y -oDpkg::Options::=--force-confold --allow-downgrades";
const KEYS: &str = "2000";
const CLI: &str = "-a secret --no-auth-warning";
const SOCKET: &str = "-s /run/redis/redis-server.sock";

struct Patient {
    host: Machine,
    _folder: tempfile::TempDir,
    _network: segue_lab::netns::Network,
}

impl Patient {
    /// Boots a host with Redis 8.0, these config lines and some keys. `place` is how its client reaches it.
    fn start(lines: &str, place: &str) -> Result<Self> {
        let (network, folder) = (network(1)?, tempfile::tempdir()?);
        let host = Machine::boot(&network.hosts[0], &debian_root::prepare()?, folder.path().join("disk"))?;
        copy(env!("CARGO_BIN_EXE_segue").as_ref(), &host.path("/usr/bin/segue"))?;
        host.run(&format!(
            "dpkg-query -W -f '${{Package}}=${{Version}} ' redis-tools redis-server >/root/old && {APT} purge redis-sentinel && \
             {APT} install redis-server && printf 'requirepass secret\\n{lines}\\n' >>/etc/redis/redis.conf && \
             systemctl enable redis-server && systemctl restart redis-server && \
             redis-cli {CLI} {place} eval \"for i = 1, {KEYS} do redis.call('sadd', i, 'a', i) end\" 0"
        ))?;
        host.run("redis-server --version | grep v=8.0")?;
        Ok(Self { host, _folder: folder, _network: network })
    }

    /// Runs a command, and checks its exit code and parts of its output, which must fit on a screen.
    fn expect(&self, command: &str, code: u8, parts: &[&str]) -> Result<String> {
        let output = self.host.run(&format!("{{ {command}; }} 2>&1; echo \"exit $?\""))?;
        println!("$ {command}\n{output}");
        let rows: usize = output.lines().map(|line| line.chars().count().div_ceil(80)).sum();
        ensure!(output.trim_end().ends_with(&format!("exit {code}")) && rows <= 24, "{command}");
        ensure!(
            parts.iter().all(|part| output.contains(part)),
            "the output of {command} lacks one of {parts:?}"
        );
        Ok(output)
    }

    /// Lists the content, mode and owner of the servers' files.
    fn files(&self) -> Result<String> {
        self.host.run(
            "find /etc/redis /etc/valkey /var/lib/redis /var/lib/valkey -name 'segue-originals-*' -prune -o -type f \
             -printf '%m %u %g ' -exec sha256sum {} \\; 2>/dev/null | sort",
        )
    }

    /// Rescues the server, writes to it, and undoes the rescue with the command that it has printed.
    fn rescue_and_undo(&self, client: &str, parts: &[&str]) -> Result<()> {
        let before = self.files()?;
        let command = readme::rescue()?;
        self.expect(&format!("{command} --dry-run"), 0, parts)?;
        ensure!(self.files()? == before, "a dry run has changed a file");
        let output =
            self.expect(&format!("{command} --yes"), 0, &["is running with 2,000 keys, and can save"])?;
        self.expect(&format!("{client} {CLI} dbsize && {client} {CLI} set later 1"), 0, &[KEYS, "OK"])?;
        self.expect(&format!("{client} dbsize"), 0, &["NOAUTH"])?;
        self.expect(command, 0, &["is running with 2,001 keys, so nothing was changed"])?;

        let undo = output.lines().find(|line| line.contains("--undo")).context("no undo")?;
        self.expect(undo, 0, &["as they were before"])?;
        let after = self.files()?;
        ensure!(after == before, "before:\n{before}\nafter:\n{after}");
        Ok(())
    }
}

#[test]
fn a_server_that_apt_has_downgraded_gets_its_keys_back() -> Result<()> {
    let patient = Patient::start("locale-collate C", "")?;
    patient.host.run(&format!("{APT} install $(cat /root/old); ! systemctl is-active redis-server"))?;

    let before = patient.files()?;
    // The marker with which an upgrade keeps the unit down.
    patient.host.run("mkdir /run/segue-down && ln -s /proc/1 /run/segue-down/redis-server.service")?;
    for target in ["", "/var/lib/redis -- redis-server"] {
        patient.expect(&format!("segue rescue --yes {target}"), 1, &["an upgrade is restarting"])?;
    }
    patient.host.run("rm -r /run/segue-down")?;
    patient.host.run(
        "systemd-run --unit other --collect systemd-socket-activate --listen 127.0.0.1:6379 --accept true",
    )?;
    let refusal = patient.expect(
        "segue rescue --yes",
        1,
        &["Address already in use", "originals are back in place"],
    )?;
    ensure!(!refusal.contains("Bad directive"), "an earlier error is shown");
    ensure!(patient.files()? == before && patient.host.run("ls -A /var/lib/redis")?.trim() == "dump.rdb");
    patient.host.run("systemctl stop other; ! systemctl start redis-server")?;

    patient.rescue_and_undo("redis-cli", &["comment out locale-collate", "convert dump.rdb"])
}

#[test]
#[ignore = "too long for every change: boots a Debian host"]
fn valkey_gets_what_redis_has_left_behind_but_keeps_data_of_its_own() -> Result<()> {
    let patient = Patient::start("appendonly yes", "")?;
    patient.host.run(&format!(
        "cd /etc/redis && echo 'maxmemory 99mb' >more.conf && echo \"include $PWD/more.conf\" >>redis.conf && \
         {APT} remove redis-server redis-tools && {APT} install valkey-server && systemctl start valkey-server"
    ))?;
    patient.host.run("valkey-cli set own 1")?;
    patient.expect("segue rescue --yes", 0, &["nothing was changed", "/var/lib/redis still has data"])?;
    patient.host.run("valkey-cli del own && systemctl stop valkey-server")?;
    patient.rescue_and_undo("valkey-cli", &["valkey has replaced redis", "convert appendonlydir"])?;

    patient.host.run("systemctl start valkey-server")?;
    patient.expect("segue rescue --yes", 0, &["is running with 2,000 keys"])?;
    patient.expect(&format!("valkey-cli {CLI} config get maxmemory"), 0, &["103809024"]).map(drop)
}

#[test]
#[ignore = "too long for every change: boots a Debian host"]
fn a_server_with_only_a_socket_survives_zeros_at_the_end_of_its_log() -> Result<()> {
    let patient =
        Patient::start("appendonly yes\\nport 0\\nunixsocket /run/redis/redis-server.sock", SOCKET)?;
    patient.host.run(
        "systemctl stop redis-server && truncate --size +4096 /var/lib/redis/appendonlydir/*.incr.aof && ! systemctl start redis-server",
    )?;
    patient.expect("segue rescue", 1, &["needs your consent"])?;
    patient.rescue_and_undo(&format!("redis-cli {SOCKET}"), &["ends in 4.00 KiB of zeros"])
}

#[test]
#[ignore = "too long for every change: boots a Debian host"]
fn a_unit_of_ones_own_is_read_as_systemd_reads_it() -> Result<()> {
    let patient = Patient::start("", "")?;
    let host = &patient.host;
    host.run(&format!(
        "systemctl disable --now redis-server && cp /var/lib/redis/dump.rdb /root && rm /var/lib/redis/* && {APT} install $(cat /root/old); \
         systemctl stop redis-server; systemctl reset-failed"
    ))?;
    fs::write(host.path("/etc/default/cache"), "OPTIONS=\"--port 7000 --dir /var/lib/redis/own\"\n")?;
    let starts = [
        "/usr/bin/redis-server ${CONFIG} $OPTIONS --requirepass \"a b\"",
        "/bin/sh -c 'exec /usr/bin/redis-server /etc/redis/own.conf --port 7000 --dir /var/lib/redis/own'",
    ];
    for start in starts {
        let variables = "Environment=CONFIG=/etc/redis/own.conf\nEnvironmentFile=/etc/default/cache";
        fs::write(
            host.path("/etc/systemd/system/cache.service"),
            format!("[Service]\nUser=redis\n{variables}\nExecStart={start}\n"),
        )?;
        host.run(
            "install -D -o redis /root/dump.rdb /var/lib/redis/own/dump.rdb && chown redis /var/lib/redis/own && \
             echo 'locale-collate C' >/etc/redis/own.conf && systemctl daemon-reload && systemctl restart cache; \
             until systemctl is-failed cache; do sleep 0.1; done",
        )?;
        let before = patient.files()?;
        patient.expect("segue rescue", 0, &["cache.service is running with 2,000 keys"])?;
        patient.expect("stat -c %U /etc/redis/own.conf", 0, &["root"])?;
        patient.expect("segue rescue --undo cache", 0, &["also restore /etc/redis/own.conf"])?;
        ensure!(patient.files()? == before);
    }
    host.run("chown root /var/lib/redis/own/dump.rdb && chmod 600 /var/lib/redis/own/dump.rdb")?;
    let before = patient.files()?;
    patient.expect("segue rescue cache", 0, &["make redis the owner of", "is running with 2,000 keys"])?;
    patient.expect("segue rescue --undo cache", 0, &[])?;
    ensure!(patient.files()? == before);
    Ok(())
}

#[test]
#[ignore = "too long for every change: boots a Debian host"]
fn a_unit_is_tried_with_its_groups_and_started_once_its_error_is_corrected() -> Result<()> {
    let patient = Patient::start("", "")?;
    patient.host.run(
        "systemctl stop redis-server && cd /etc/redis && groupadd keys && usermod -aG keys redis && \
         echo 'maxmemory 1 gb' >more.conf && chown root:keys more.conf && chmod 640 more.conf && \
         echo \"include $PWD/more.conf\" >>redis.conf && systemctl start redis-server; \
         until systemctl is-failed redis-server; do sleep 0.1; done",
    )?;
    patient.expect("segue rescue", 1, &["maxmemory 1 gb"])?;
    patient.host.run("echo 'maxmemory 1gb' >/etc/redis/more.conf")?;
    patient.expect("segue rescue", 0, &["is running with 2,000 keys, and can save them"])?;

    patient.host.run(
        "systemd-run --unit watcher /usr/bin/redis-server /etc/redis/missing.conf --sentinel; \
         until systemctl is-failed watcher; do sleep 0.1; done",
    )?;
    patient.expect("segue rescue", 1, &["the Sentinel watcher.service has failed"])?;

    patient.host.run(
        "systemctl reset-failed && systemctl stop redis-server && cp -a /var/lib/redis /srv/redis && \
         printf 'dir /srv/redis\\nunknown-option 1\\n' >>/etc/redis/redis.conf",
    )?;
    let said = patient.expect("segue rescue redis-server", 1, &["save has failed"])?;
    ensure!(!said.contains("can save"), "its unit may not write there");
    Ok(())
}
