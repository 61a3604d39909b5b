//! Tests what unprivileged users can do to a deployed cluster, from its hosts and from the operator's laptop.

use std::{
    io::{Read, Write},
    net::TcpStream,
};

use super::{laptop::Site, *};

const AS_NOBODY: &str = "setpriv --reuid=nobody --regid=nogroup --clear-groups";
const AS_MEMBER: &str = "setpriv --reuid=nobody --regid=nogroup --groups=segue";
const PAGE_PORT: u16 = 8080;
/// Commands that change state or reveal user data.
const PROTECTED: [&str; 9] = [
    "upgrade start --to redis-8.0",
    "upgrade pause",
    "upgrade resume",
    "upgrade abort",
    "upgrade rollback",
    "upgrade finalize",
    "translate auto",
    "tap",
    "tap --show-values",
];

/// Checks that a user can read the status with these options, and that every other command is refused for this reason.
fn assert_only_reads(machine: &Machine, options: &str, reason: &str) -> Result<()> {
    let segue = |words: &str| machine.run(&format!("{AS_NOBODY} timeout 20 segue {words} {options}"));
    ensure!(segue("status")?.contains("3 of 3 sidecars answer"));
    segue("upgrade status")?;
    for words in PROTECTED {
        let refusal = segue(words).err().with_context(|| format!("a user without rights has run {words}"))?;
        ensure!(refusal.to_string().contains(reason), "{refusal}");
    }
    Ok(())
}

pub fn assert_hosts_are_protected(site: &Site) -> Result<()> {
    let host = &site.machines[0];
    assert_only_reads(host, "", "needs the sidecar's Unix socket, a token")?;
    ensure!(
        host.run(&format!("{AS_NOBODY} cat /etc/segue/admin.token")).is_err(),
        "everybody can read the token"
    );
    host.run("segue translate auto --reason root")?;
    host.run(&format!("{AS_MEMBER} segue translate auto --reason group")).map(drop)
}

/// Checks access control for `segue ui`, using a shared SSH connection that outlives the command.
pub fn assert_page_is_protected(site: &Site) -> Result<()> {
    let laptop = &site.laptop;
    laptop.run("cp ~/.ssh/config config && printf 'Host *\\nControlMaster auto\\nControlPath ~/.ssh/%%C\\nControlPersist 120\\n' >>~/.ssh/config")?;
    let start = format!(
        "segue ui --port {PAGE_PORT} >ui 2>&1 & echo $! >ui.pid; until grep -qs . ui; do sleep 0.1; done; cat ui"
    );
    let printed = laptop.run(&start)?;
    let link =
        printed.lines().next().and_then(|line| line.strip_prefix(&format!("http://127.0.0.1:{PAGE_PORT}")));
    let link = link.with_context(|| format!("no link in {printed}"))?;
    let send = |request: &str, cookie: &str| laptop.host.enter(|| http(request, cookie));

    assert_only_reads(laptop, &format!("--admin 127.0.0.1:{PAGE_PORT}"), "may only read the status")?;
    ensure!(send("GET /", "")?.contains("<title>Segue</title>"));
    let signed_in = send(&format!("GET {link}"), "")?;
    let cookie = signed_in
        .split("set-cookie: ")
        .nth(1)
        .and_then(|rest| rest.split(';').next())
        .context("no cookie")?;
    ensure!(send("PUT /v1/config/reload", cookie)?.contains(" 200 OK"), "the operator can't change anything");

    laptop.run("pid=$(cat ui.pid); kill $pid; while kill -0 $pid 2>/dev/null; do sleep 0.1; done")?;
    ensure!(send("GET /", cookie).is_err(), "the port is still open");
    laptop.run("ssh -O check admin@db1").context("the connection wasn't shared")?;
    let sockets = laptop.run("ss -Hxl")?;
    ensure!(!sockets.contains("/tmp/segue-"), "the tunnel is still open: {sockets}");
    laptop.run("ssh -O exit admin@db1 && mv config ~/.ssh/config").map(drop)
}

fn http(request: &str, cookie: &str) -> Result<String> {
    let mut stream = TcpStream::connect(("127.0.0.1", PAGE_PORT))?;
    write!(stream, "{request} HTTP/1.1\r\nhost: 127.0.0.1\r\ncookie: {cookie}\r\n\r\n")?;
    let mut response = String::new();
    stream.read_to_string(&mut response)?;
    Ok(response)
}
