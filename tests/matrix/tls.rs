//! Tests links between servers that use TLS, which the sidecar decrypts and re-encrypts.

use std::{fs, path::Path};

use anyhow::{Context, Result, bail, ensure};
use rustix::process::{Pid, Signal, kill_process};
use segue_lab::{
    child::wait_for,
    data, port,
    server::{Options, Server},
    sidecar::{Config, Sidecar},
    stores::Store,
    test_ca::{Certificate, TestCa},
};

use crate::{
    cluster::{Cluster, SYNC_TIME_MAX, WAIT_MS, link_is_up},
    resync::{await_syncs, cut_by_replica},
};

/// A server with a plain port for the tests and a TLS port for links.
struct TlsStore {
    server: Server,
    tls_port: u16,
}

impl TlsStore {
    fn start(name: &str, certificate: &Certificate, arguments: &[&str]) -> Result<Self> {
        let tls_port = port::free()?;
        let port_text = tls_port.to_string();
        let files = certificate.store_arguments();
        let mut all = vec!["--tls-port", &port_text, "--tls-replication", "yes"];
        all.extend(files.iter().map(String::as_str));
        all.extend(arguments);
        let server = Server::start(&Store::want(name)?, Options::new().arguments(&all))?;
        Ok(Self { server, tls_port })
    }
}

/// Starts the sidecar of `n1`, whose server is on port `store`. The peer `n2` is on port `peer` and dials the link.
fn sidecar(store: u16, peer: u16, certificate: &Certificate, more: &str) -> Result<(Sidecar, u16)> {
    let link = port::free()?;
    let config = Config::node("n1", format!("127.0.0.1:{store}")).peer("n2", format!("127.0.0.1:{peer}"));
    let config = config.link(link, "store").lines("[log]").set("level", "trace");
    Ok((config.lines(certificate.sidecar_table()).lines(more).start()?, link))
}

/// Starts both servers and the sidecar between them, all with certificates from one CA. Doesn't start replication.
fn cluster(authority: &TestCa, master: &str, replica: &str) -> Result<Cluster> {
    cluster_with(authority, (master, &[]), (replica, &[]), "")
}

/// Like [`cluster`], with extra arguments for each server and extra config lines.
pub fn cluster_with(
    authority: &TestCa,
    (master, of_master): (&str, &[&str]),
    (replica, of_replica): (&str, &[&str]),
    more: &str,
) -> Result<Cluster> {
    let master = TlsStore::start(master, &authority.issue("n1")?, of_master)?;
    let replica = TlsStore::start(replica, &authority.issue("n2")?, of_replica)?;
    let (sidecar, link_port) = sidecar(master.tls_port, replica.tls_port, &authority.issue("segue")?, more)?;
    Ok(Cluster { master: master.server, sidecar, replica: replica.server, link_port })
}

fn reload(sidecar: &Sidecar, reloads: f64) -> Result<()> {
    kill_process(Pid::from_raw(sidecar.pid().cast_signed()).context("no pid")?, Signal::HUP)?;
    let sample = "segue_config_reloads_total{outcome=\"loaded\"}";
    wait_for(SYNC_TIME_MAX, || Ok((sidecar.metric(sample)? == Some(reloads)).then_some(())))?
        .with_context(|| format!("the config was not reloaded {reloads} times\n{}", sidecar.log_text()))
}

#[test]
fn an_older_replica_syncs_over_tls_and_its_link_survives_renewed_certificates() -> Result<()> {
    let authority = TestCa::new("the lab")?;
    let cluster = cluster(&authority, "redis-8.0", "redis-6.0")?;
    data::fill_core(&mut cluster.master.client()?, 1)?;
    cluster.replicate()?;
    cluster.await_link_up()?;
    cluster.assert_equal()?;
    let link = cluster.link_status()?;
    ensure!(link["verdict"] == "rewrite", "the link is not rewritten: {link:#}");
    let uses_tls = |end: &str| link[end]["tls"].as_str().is_some_and(|version| version.starts_with("TLSv1."));
    ensure!(uses_tls("dialer") && uses_tls("listener"), "the link does not use TLS at both ends: {link:#}");
    ensure!(
        link["listener"]["release"]["learned"] == "probe",
        "the sidecar did not ask the master over TLS for its release: {link:#}"
    );

    // A renewed certificate must not disturb a link that is up.
    authority.issue("segue")?;
    reload(&cluster.sidecar, 1.0)?;
    redis::cmd("SET").arg("k").arg("v").arg("EX").arg(1000).exec(&mut cluster.master.client()?)?;
    cluster.assert_equal()?;
    ensure!(
        cluster.link_status()?["id"] == link["id"] && cluster.syncs()? == (1, 0),
        "the renewed certificate cut the link"
    );

    // The next link uses the new certificate, and resumes where the cut one ended.
    cut_by_replica(&cluster)?;
    await_syncs(&cluster, |(_, partial)| partial == 1)?;
    redis::cmd("SET").arg("k2").arg("v").arg("EX").arg(1000).exec(&mut cluster.master.client()?)?;
    cluster.assert_equal()?;
    ensure!(cluster.syncs()? == (1, 1), "expected one full and one partial sync: {:?}", cluster.syncs()?);
    Ok(())
}

#[test]
fn a_tls_link_between_equal_releases_passes_unchanged() -> Result<()> {
    let authority = TestCa::new("the lab")?;
    let cluster = cluster(&authority, "redis-7.0", "redis-7.0")?;
    let mut master = cluster.master.client()?;
    data::fill_core(&mut master, 1)?;
    // This value is larger than all buffers on the way.
    redis::cmd("SETRANGE").arg("big").arg(16 << 20).arg("end").exec(&mut master)?;
    cluster.replicate()?;
    cluster.await_link_up()?;
    redis::cmd("SETRANGE").arg("big").arg(24 << 20).arg("end").exec(&mut master)?;
    redis::cmd("SET").arg("bulk").arg(vec![b'x'; 24 << 20]).exec(&mut master)?;
    cluster.assert_equal()?;
    let link = cluster.link_status()?;
    ensure!(
        link["verdict"] == "same" && link["held_bytes"] == 0,
        "expected an unchanged link without buffered bytes: {link:#}"
    );
    redis::cmd("CLIENT").arg("KILL").arg("TYPE").arg("REPLICA").exec(&mut master)?;
    await_syncs(&cluster, |(_, partial)| partial == 1)?;
    cluster.assert_equal()?;
    Ok(())
}

/// Releases before 6.0 don't support TLS, so the replica's side of the link is plain.
#[test]
fn a_replica_without_tls_follows_a_master_with_tls() -> Result<()> {
    let authority = TestCa::new("the lab")?;
    let master = TlsStore::start("redis-8.0", &authority.issue("n1")?, &[])?;
    let replica = Server::start(&Store::want("redis-5.0")?, Options::new())?;
    data::fill_core(&mut master.server.client()?, 1)?;
    let (sidecar, link_port) = sidecar(master.tls_port, replica.port(), &authority.issue("segue")?, "")?;
    let file = sidecar.folder().join("segue.toml");
    let plain = fs::read_to_string(&file)?
        .replace("to = \"store\"", "to = \"store\"\ntls = false")
        .replace("id = \"n2\"", "id = \"n2\"\ntls = false");
    fs::write(&file, plain)?;
    reload(&sidecar, 1.0)?;
    let cluster = Cluster { master: master.server, sidecar, replica, link_port };
    cluster.replicate()?;
    cluster.await_link_up()?;
    cluster.assert_equal()?;
    let link = cluster.link_status()?;
    ensure!(
        link["dialer"]["tls"].is_null() && link["listener"]["tls"].is_string(),
        "expected TLS on the master's side only: {link:#}"
    );
    Ok(())
}

#[test]
fn of_two_sidecars_on_a_tls_link_exactly_one_translates() -> Result<()> {
    let authority = TestCa::new("the lab")?;
    let mut cluster = cluster(&authority, "redis-8.0", "redis-6.0")?;
    data::fill_core(&mut cluster.master.client()?, 1)?;
    // This is the older node's own sidecar, for which the newer one's port is the master.
    let (_, own): (String, u16) =
        redis::cmd("CONFIG").arg("GET").arg("tls-port").query(&mut cluster.replica.client()?)?;
    let link = port::free()?;
    let config =
        Config::node("n2", format!("127.0.0.1:{own}")).peer("n1", format!("127.0.0.1:{}", cluster.link_port));
    let older_end = config.link(link, "n1").lines(authority.issue("segue-2")?.sidecar_table()).start()?;
    cluster.link_port = link;
    cluster.replicate()?;
    cluster.await_link_up()?;
    let older = crate::links::assert_only_newer_end_translates(&cluster, &older_end)?;
    ensure!(
        older["dialer"]["tls"].is_string() && older["listener"]["tls"].is_string(),
        "the link does not use TLS at both ends: {older:#}"
    );
    Ok(())
}

/// Waits until the newest refusal has this reason, checks that it is counted, and returns its detail.
fn await_refusal(sidecar: &Sidecar, reason: &str) -> Result<String> {
    let newest = || -> Result<serde_json::Value> { Ok(sidecar.status()?["refusals"][0].clone()) };
    let found = wait_for(SYNC_TIME_MAX, || Ok(Some(newest()?).filter(|newest| newest["reason"] == reason)))?;
    let found = found.with_context(|| {
        format!(
            "no refusal because of {reason}; the newest one is {:#}\n{}",
            newest().unwrap_or_default(),
            sidecar.log_text()
        )
    })?;
    let metric = sidecar.metric(&format!("segue_refusals_total{{reason=\"{reason}\"}}"))?;
    ensure!(metric > Some(0.0), "segue_refusals_total does not count {reason}");
    Ok(found["detail"].as_str().unwrap_or_default().to_owned())
}

fn set(store: &Server, settings: &[(&str, &str)]) -> Result<()> {
    let mut command = redis::cmd("CONFIG");
    command.arg("SET");
    for (key, value) in settings {
        command.arg(*key).arg(*value);
    }
    Ok(command.exec(&mut store.client()?)?)
}

fn use_certificate(store: &Server, certificate: &Certificate) -> Result<()> {
    let text = |path: &Path| path.display().to_string();
    let (certificate, key) = (text(&certificate.certificate), text(&certificate.key));
    set(store, &[("tls-cert-file", &certificate), ("tls-key-file", &key)])
}

/// Forces the replica to reconnect. Does nothing if its link was refused.
fn cut(cluster: &Cluster) -> Result<()> {
    let mut replica = cluster.replica.client()?;
    Ok(redis::cmd("CLIENT").arg("KILL").arg("TYPE").arg("MASTER").exec(&mut replica)?)
}

#[test]
fn a_link_with_wrong_tls_settings_is_refused_with_the_reason() -> Result<()> {
    let (authority, other) = (TestCa::new("the lab")?, TestCa::new("another lab")?);
    let cluster = cluster(&authority, "redis-7.0", "redis-7.0")?;
    set(&cluster.replica, &[("tls-replication", "no")])?;
    cluster.replicate()?;
    let detail = await_refusal(&cluster.sidecar, "plain-on-tls")?;
    ensure!(detail.starts_with("dialer 127.0.0.1:"), "the refusal does not name the dialer: {detail}");
    set(&cluster.replica, &[("tls-replication", "yes")])?;
    cluster.await_link_up()?;

    let foreign = other.issue("n2")?;
    for (certificate, reason) in [
        (&foreign, "tls-unknown-ca"),
        (&authority.issue_expired("n2-expired")?, "tls-certificate-expired"),
        (&authority.issue_for_servers("n2-server")?, "tls-certificate"),
    ] {
        use_certificate(&cluster.replica, certificate)?;
        cut(&cluster)?;
        await_refusal(&cluster.sidecar, reason)?;
    }
    use_certificate(&cluster.replica, &authority.issue("n2")?)?;
    cluster.await_link_up()?;

    // Here the replica does not accept the sidecar's certificate.
    set(&cluster.replica, &[("tls-ca-cert-file", &foreign.ca.display().to_string())])?;
    cut(&cluster)?;
    let detail = await_refusal(&cluster.sidecar, "tls-alert")?;
    ensure!(detail.contains("unknown CA"), "the refusal does not name the TLS alert: {detail}");
    set(&cluster.replica, &[("tls-ca-cert-file", &authority.folder().join("ca.crt").display().to_string())])?;
    cluster.await_link_up()?;

    // Here the master does not accept it.
    let files = ["segue.crt", "segue.key"];
    let before = files.map(|file| fs::read(authority.folder().join(file)));
    let ours = other.issue("segue")?;
    for (from, to) in [&ours.certificate, &ours.key].into_iter().zip(files) {
        fs::copy(from, authority.folder().join(to))?;
    }
    reload(&cluster.sidecar, 1.0)?;
    // The replica must accept it, because it would refuse the link first otherwise.
    let both = authority.folder().join("both.crt");
    let read = |path: &Path| fs::read_to_string(path);
    fs::write(&both, read(&foreign.ca)? + &read(&authority.folder().join("ca.crt"))?)?;
    set(&cluster.replica, &[("tls-ca-cert-file", &both.display().to_string())])?;
    cut(&cluster)?;
    let refused_by_master = wait_for(SYNC_TIME_MAX, || {
        let refusal = cluster.sidecar.status()?["refusals"][0].clone();
        let detail = refusal["detail"].as_str().unwrap_or_default();
        Ok((refusal["reason"] == "tls-alert" && detail.starts_with("listener ")).then_some(()))
    })?;
    refused_by_master.with_context(|| format!("no refusal by the master\n{}", cluster.sidecar.log_text()))?;
    for (bytes, to) in before.into_iter().zip(files) {
        fs::write(authority.folder().join(to), bytes?)?;
    }

    // The dialer uses TLS on a link that is plain by the config.
    let file = cluster.sidecar.folder().join("segue.toml");
    fs::write(&file, fs::read_to_string(&file)?.replace("to = \"store\"", "to = \"store\"\ntls = false"))?;
    reload(&cluster.sidecar, 2.0)?;
    await_refusal(&cluster.sidecar, "tls-on-plain")?;
    ensure!(!link_is_up(&cluster.replica)?, "the link came up in spite of the wrong setting");
    if !cluster
        .sidecar
        .log_text()
        .contains("the other end uses TLS, but the config expects a plain connection")
    {
        bail!("the log does not name the unexpected TLS: {}", cluster.sidecar.log_text());
    }
    fs::write(&file, fs::read_to_string(&file)?.replace("to = \"store\"\ntls = false", "to = \"store\""))?;
    reload(&cluster.sidecar, 3.0)?;
    cluster.await_link_up()?;
    check_ciphers_and_names(&cluster, &authority)?;
    cluster.assert_equal().map(drop)
}

/// Checks a replica that has no cipher in common with the sidecar, and a master whose certificate is for a different host.
fn check_ciphers_and_names(cluster: &Cluster, authority: &TestCa) -> Result<()> {
    set(&cluster.replica, &[("tls-protocols", "TLSv1.2"), ("tls-ciphers", "AES128-SHA")])?;
    cut(cluster)?;
    await_refusal(&cluster.sidecar, "tls-failed")?;
    set(&cluster.replica, &[("tls-protocols", "TLSv1.2 TLSv1.3")])?;
    cluster.await_link_up()?;

    use_certificate(&cluster.master, &authority.issue_for_host("elsewhere", "elsewhere.example")?)?;
    let file = cluster.sidecar.folder().join("segue.toml");
    let before = fs::read_to_string(&file)?;
    fs::write(&file, before.replace("[tls]", "[tls]\nverify_name = true"))?;
    reload(&cluster.sidecar, 4.0)?;
    cut(cluster)?;
    await_refusal(&cluster.sidecar, "tls-wrong-name")?;
    fs::write(&file, before)?;
    reload(&cluster.sidecar, 5.0)?;
    cluster.await_link_up()
}

#[test]
fn logins_pass_through_the_sidecar_and_passwords_are_never_shown() -> Result<()> {
    const SECRETS: [&str; 2] = ["s3cret-of-the-user", "s3cret-of-the-default"];
    let authority = TestCa::new("the lab")?;
    let [user_secret, default_secret] = SECRETS;
    let rule = format!(">{user_secret}");
    let master_arguments =
        ["--user", "follower", "on", &rule, "+psync", "+replconf", "+ping", "--requirepass", default_secret];
    let master = TlsStore::start("redis-8.0", &authority.issue("n1")?, &master_arguments)?;
    let replica_arguments = ["--masteruser", "follower", "--masterauth", user_secret];
    let replica = TlsStore::start("redis-6.0", &authority.issue("n2")?, &replica_arguments)?;
    let password_file = authority.folder().join("password");
    fs::write(&password_file, default_secret)?;
    let (sidecar, link_port) = sidecar(master.tls_port, replica.tls_port, &authority.issue("segue")?, "")?;
    let file = sidecar.folder().join("segue.toml");
    let with_password = format!("id = \"n1\"\npassword_file = {password_file:?}");
    fs::write(&file, fs::read_to_string(&file)?.replace("id = \"n1\"", &with_password))?;
    reload(&sidecar, 1.0)?;
    let cluster = Cluster { master: master.server, sidecar, replica: replica.server, link_port };
    let login = format!("redis://:{default_secret}@127.0.0.1:{}", cluster.master.port());
    let mut client = redis::Client::open(login)?.get_connection()?;
    redis::cmd("SET").arg("k").arg("v").arg("EX").arg(1000).exec(&mut client)?;
    cluster.replicate()?;
    cluster.await_link_up()?;
    redis::cmd("SET").arg("k2").arg("v").arg("EX").arg(1000).exec(&mut client)?;
    let acknowledged: u64 = redis::cmd("WAIT").arg(1).arg(WAIT_MS).query(&mut client)?;
    ensure!(acknowledged == 1, "the replica does not acknowledge a write");
    let value: Option<String> = redis::cmd("GET").arg("k2").query(&mut cluster.replica.client()?)?;
    ensure!(value.as_deref() == Some("v"), "the replica has {value:?}");
    let link = cluster.link_status()?;
    ensure!(
        link["verdict"] == "rewrite" && link["listener"]["release"]["learned"] == "probe",
        "expected a rewritten link and a master that was asked for its release: {link:#}"
    );

    // A failed login must not show the password either.
    redis::cmd("CONFIG")
        .arg("SET")
        .arg("masterauth")
        .arg("s3cret-wrong")
        .exec(&mut cluster.replica.client()?)?;
    redis::cmd("CLIENT").arg("KILL").arg("TYPE").arg("MASTER").exec(&mut cluster.replica.client()?)?;
    wait_for(SYNC_TIME_MAX, || Ok(cluster.replica.log_text().contains("WRONGPASS").then_some(())))?
        .context("the wrong password was not refused")?;
    let log = cluster.sidecar.log_text();
    ensure!(log.contains("DEBUG"), "the level of the log is not as the config says");
    let shown = [
        ("log", log),
        ("status", cluster.sidecar.status()?.to_string()),
        ("losses", cluster.sidecar.losses()?.to_string()),
        ("metrics", cluster.sidecar.metrics()?),
    ];
    for (output, text) in shown {
        ensure!(!text.contains("s3cret"), "a password is in the {output}: {text}");
    }
    Ok(())
}
