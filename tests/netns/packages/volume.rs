//! Moves a single server whose data is on a volume to Valkey and back, while Redis's packages and config file are still maintained.

use super::{laptop::Site, *};

const WAIT: &str = "--yes --wait --timeout 5m";
const APT: &str = "DEBIAN_FRONTEND=noninteractive apt-get -qq -y -oDpkg::Options::=--force-confold";

#[test]
#[ignore = "too long for every change: boots four Debian hosts"]
fn the_old_products_packages_and_edits_cost_no_data() -> Result<()> {
    let site = Site::without_servers()?;
    let host = &site.machines[0];
    let unit = host.become_kind("apt")?;
    host.run(&format!(
        "mount -t tmpfs -o mode=750,uid=$(id -u redis),gid=$(id -g redis) volume /var/lib/redis && \
         echo 'shutdown-on-sigterm nosave' >>/etc/redis/redis.conf && systemctl enable --now {unit} && redis-cli set kept 1"
    ))?;
    site.expect("segue deploy --store db1 --ssh admin", 0, &["ready:"])?;

    site.expect(&format!("segue upgrade start --to valkey-8.1 {WAIT}"), 0, &[])?;
    host.run("echo 'slowlog-max-len 999' >>/etc/redis/redis.conf")?;
    site.expect(&format!("segue upgrade rollback {WAIT}"), 0, &["kept as /etc/redis/redis.conf.replaced-1"])?;
    host.run("grep -q 'slowlog-max-len 999' /etc/redis/redis.conf.replaced-1")?;
    host.run("! dpkg-statoverride --list /var/lib/redis && ! ls /etc/dpkg/dpkg.cfg.d/keep-*")?;

    site.expect(
        &format!("segue upgrade start --to valkey-8.1 {WAIT} && segue upgrade finalize"),
        0,
        &["Success"],
    )?;
    let installed = "$(dpkg-query -W -f '${Package}=${Version} ' redis-tools redis-server)";
    for change in [format!("install --reinstall {installed}"), "purge redis-server redis-tools".to_owned()] {
        host.run(&format!("{APT} {change}"))?;
        ensure!(host.run("test -f /var/lib/redis/dump.rdb && valkey-cli save")?.trim() == "OK", "{change}");
        host.run("systemctl restart valkey-server")?;
        ensure!(host.run("valkey-cli get kept")?.trim() == "1", "{change}");
    }
    Ok(())
}
