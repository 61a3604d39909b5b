//! Tests the status page in a real browser, with real servers.
//!
//! With `SEGUE_SCREENSHOTS=DIR`, the test also saves screenshots of each state there, in light and dark mode and at phone and
//! desktop sizes.

use std::{
    collections::BTreeSet,
    env, fs,
    io::{Read, Write},
    net::TcpStream,
    path::Path,
};

use anyhow::{Context, Result, ensure};
use segue_lab::{browser::Browser, command, data};

use crate::{
    cluster,
    upgrade::{
        harm,
        lab::{Lab, Plan},
    },
};

/// Named screen sizes.
const WINDOWS: [(&str, (u32, u32)); 2] = [("desktop", (1280, 900)), ("phone", (360, 800))];
const ENTER: char = '\u{e007}';
/// Markup and values that a script has failed to format.
const RAW_TEXT: &str = r"`|undefined|NaN|\[object";
const SCREENSHOTS: &str = "SEGUE_SCREENSHOTS";

/// Upgrades a cluster using only the page. The new binary is missing on the first node, so the upgrade pauses there.
#[test]
fn an_operator_upgrades_the_cluster_in_a_browser() -> Result<()> {
    let plan = Plan {
        upgrade: "attempts_max = 1",
        without_program: Some("n2"),
        ..Plan::new("redis-6.0", "redis-8.0")
    };
    let lab = Lab::start(&plan)?;
    let browser = Browser::start(1280, 900)?;
    browser.open(&format!("http://{}/", lab.nodes[0].sidecar.admin()))?;
    browser.forbid_text(RAW_TEXT)?;
    browser
        .await_text("#cluster", &["n1", "master", "n2", "n3", "in sync", "redis-6.0", "passed through"])?;
    browser.await_text("#upgrade", &["No upgrade was started yet"])?;
    assert_readable(&browser, "idle")?;

    refuse_a_link(&lab)?;
    browser.await_text("#refusals", &["unknown-release", "What to do:"])?;
    assert_readable(&browser, "refused")?;

    browser.click("#upgrade button")?;
    browser.await_text("#question", &["No rehearsal on this node yet"])?;
    browser.write("[name=to]", "redis-6.0")?;
    browser.click("#question .answer button")?;
    browser.await_text("#question .refusal", &["all nodes run redis-6.0 already"])?;
    browser.write("[name=to]", "\u{e003}\u{e003}\u{e003}8.0")?;
    browser.await_text("#question-says", &["All nodes are upgraded to redis-8.0"])?;
    browser.write("[name=who]", "operator")?;
    browser.write("[name=reason]", "drill")?;
    browser.click("#question .answer button")?;

    browser.await_text(
        "#upgrade",
        &["Paused (taken-back)", "there is no program bin/redis-8.0", "What to do:"],
    )?;
    browser.await_text(
        "#audit",
        &["operator", "starts the upgrade from redis-6.0 to redis-8.0", "drill", "Journal of the upgrades"],
    )?;
    assert_readable(&browser, "paused")?;

    lab.stores[1].add_release("redis-8.0")?;
    // The hook succeeds, and the server is still down.
    lab.override_hook(2, "start", "exit 0")?;
    answer_by_keyboard(&browser, "Resume…", "Resume the upgrade")?;
    browser.await_text("#upgrade", &["n3: start", "waits for: the store does not answer"])?;
    assert_readable(&browser, "upgrading")?;
    answer_by_keyboard(&browser, "Pause…", "Pause the upgrade")?;
    browser.await_text("#upgrade", &["Paused (operator)"])?;
    lab.stores[2].run("start", "redis-8.0", Some(lab.stores[0].dial_address()))?;
    lab.override_hook(2, "start", "")?;
    answer_by_keyboard(&browser, "Resume…", "Resume the upgrade")?;
    browser.await_text("#upgrade", &["All nodes run redis-8.0, and a rollback is possible"])?;

    answer_by_keyboard(&browser, "Roll back…", "Roll the upgrade back")?;
    browser.await_text("#upgrade", &["all nodes run redis-6.0 as before, with the newest writes"])?;
    assert_readable(&browser, "rolled-back")?;
    let refusals = browser.text("#refusals");
    ensure!(refusals.matches("refused by").count() == 1, "the upgrade has refused a link: {refusals}");
    browser.click_button("Start an upgrade…")?;
    browser.write("[name=to]", "redis-8.0")?;
    browser.click_button("Start the upgrade")?;
    browser.await_text("#upgrade", &["All nodes run redis-8.0, and a rollback is possible"])?;

    change_the_translation_of_a_peer(&browser)?;
    answer_by_keyboard(&browser, "Finalize…", "Finalize the upgrade")?;
    browser.await_text("#upgrade", &["all nodes run redis-8.0, and all links use it"])?;
    browser.await_text("#steps .timeline", &["n1", "n2", "n3"])?;
    browser.await_text("#cluster", &["passed through", "Write rate", "B/s"])?;
    let text = browser.text("main");
    ensure!(!text.contains("release unknown"), "{text}");
    // The refused start above is an error for the browser, too.
    let errors: Vec<_> =
        browser.errors()?.into_iter().filter(|error| !error.contains("/v1/upgrade/start")).collect();
    ensure!(errors.is_empty(), "the page causes errors: {errors:#?}");
    Ok(())
}

#[test]
fn a_finding_is_shown_with_the_comparison_of_the_releases() -> Result<()> {
    let browser = Browser::start(1280, 900)?;
    let lab = harm::with_failing_script()?;
    browser.open(&format!("http://{}/", lab.nodes[0].sidecar.admin()))?;
    browser.forbid_text(RAW_TEXT)?;
    browser.await_text("#upgrade .alarm", &["EVAL keeps failing", "waive commands-failing"])?;
    browser
        .await_text("#upgrade table", &["crashes", "EVAL", "100% failed", "memory per key", "evictions"])?;
    assert_readable(&browser, "harm")
}

/// Links are coloured by verdict, and nodes by release.
#[test]
fn losses_verdicts_and_releases_are_seen_in_a_browser() -> Result<()> {
    let cluster = cluster::Plan { loss: "degrade", ..cluster::Plan::new("redis-8.0", "redis-6.0") }.link()?;
    let browser = Browser::start(1280, 900)?;
    browser.open(&format!("http://{}/", cluster.sidecar.admin()))?;
    browser.await_text("#cluster .link", &["translated"])?;
    ensure!(browser.text("#losses").is_empty(), "the page has an empty card");
    let colour = |selector: &str| browser.style(selector, "color");
    let verdict = colour("#cluster .verdict")?;
    ensure!(verdict != colour("body")?, "the verdict has no colour of its own");
    let releases = [colour("[data-release=old] .release")?, colour("[data-release=new] .release")?];
    ensure!(releases[0] != releases[1], "both releases have the colour {}", releases[0]);

    let mut master = cluster.master.client()?;
    command!("HSET", "session", "field", "x").exec(&mut master)?;
    command!("HEXPIRE", "session", 10_000, "FIELDS", 1, "field").exec(&mut master)?;
    browser.await_text("#losses", &["hash-field-ttl", "data", "n2", "1 loss since this sidecar started"])
}

/// The replica can't hold the master's data, but would be sent it anyway if translation were switched off.
#[test]
fn a_refused_link_is_drawn_and_the_translation_is_switched_off_only_by_force() -> Result<()> {
    let cluster = cluster::Plan::new("redis-8.0", "redis-6.0").start()?;
    data::fill_newer(&mut cluster.master.client()?, data::Newer::VectorSets)?;
    cluster.replicate()?;
    let browser = Browser::start(1280, 900)?;
    browser.open(&format!("http://{}/", cluster.sidecar.admin()))?;
    browser.await_text("#cluster .link[data-verdict=refused]", &["refused: loss"])?;
    browser.await_text("#cluster .node", &["n1", "Refuses n2: loss"])?;

    browser.click_button("Change the translation…")?;
    browser.write("[name=mode]", "off")?;
    browser.write("[name=for_s]", "10")?;
    browser.click_button("Change the translation")?;
    browser.await_text("#question .refusal", &["n2 of an older release would lose its link"])?;
    browser.click("[name=force]")?;
    browser.click_button("Change the translation")?;
    browser.await_text("#translation", &["off, for ", ", then auto"])?;
    browser.await_text("#audit", &["translation off, loss refuse, for 10m, forced"])
}

/// Checks that the page, in its current state, fits every screen size and changes colours in dark mode. Takes screenshots if
/// requested.
fn assert_readable(browser: &Browser, state: &str) -> Result<()> {
    for (device, size) in WINDOWS {
        let mut backgrounds = BTreeSet::new();
        for (scheme, dark) in [("light", false), ("dark", true)] {
            browser.set_view(size, dark)?;
            backgrounds.insert(browser.style("body", "background-color")?);
            let overflow = browser.overflow()?;
            ensure!(overflow == 0, "{state}: the page is {overflow} pixels wider than a {device}");
            if let Some(folder) = env::var_os(SCREENSHOTS) {
                let file = Path::new(&folder).join(format!("{state}-{device}-{scheme}.png"));
                fs::write(&file, browser.screenshot()?).with_context(|| file.display().to_string())?;
            }
        }
        ensure!(backgrounds.len() == 2, "{state}: the page is as light in the dark: {backgrounds:?}");
    }
    browser.set_view(WINDOWS[0].1, false)
}

/// Activates a button and answers the dialog that it opens, using only the keyboard.
fn answer_by_keyboard(browser: &Browser, button: &str, answer: &str) -> Result<()> {
    browser.await_text("#upgrade .buttons", &[button])?;
    browser.tab_to(button)?;
    browser.press(ENTER)?;
    browser.tab_to(answer)?;
    browser.press(ENTER)
}

fn change_the_translation_of_a_peer(browser: &Browser) -> Result<()> {
    for (mode, shown) in [("redis-7.0", true), ("as the other links", false)] {
        browser.click_button("Change the translation…")?;
        browser.write("[name=scope]", "n1 with n2")?;
        browser.write("[name=mode]", mode)?;
        browser.click_button("Change the translation")?;
        browser.await_text(
            "#audit",
            &[if shown { "translation with n2 redis-7.0" } else { "translation with n2 auto" }],
        )?;
        ensure!(
            browser.text("#translation").contains("With n2") == shown,
            "{}",
            browser.text("#translation")
        );
    }
    Ok(())
}

/// Triggers a refusal by requesting n1's replication stream as an unknown server.
fn refuse_a_link(lab: &Lab) -> Result<()> {
    let mut stream = TcpStream::connect(("127.0.0.1", lab.stores[0].link))?;
    let handshake = [
        command!("PING"),
        command!("REPLCONF", "listening-port", 1),
        command!("REPLCONF", "capa", "eof", "capa", "psync2"),
        command!("PSYNC", "?", -1),
    ];
    let mut last = String::new();
    for command in handshake {
        stream.write_all(&command.get_packed_command())?;
        let mut answer = [0; 512];
        let length = stream.read(&mut answer)?;
        last = String::from_utf8_lossy(&answer[..length]).into_owned();
    }
    ensure!(last.contains("Segue refuses this link"), "the link is not refused: {last}");
    Ok(())
}
