//! A headless Chromium that tests control through chromedriver, using the WebDriver protocol (JSON over HTTP).

use std::{
    path::PathBuf,
    process::{Command, Stdio},
    time::Duration,
};

use anyhow::{Context, Result, bail};
use base64::{Engine, prelude::BASE64_STANDARD};
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::{
    child::{ChildProcess, wait_for},
    port,
};

/// The required binaries. On Debian, they are in the packages `chromium` and `chromium-driver`.
const PROGRAMS: [&str; 2] = ["chromium", "chromedriver"];
/// Command-line options that keep Chromium from contacting its vendor's servers.
const OPTIONS: [&str; 8] = [
    "--headless",
    "--hide-scrollbars",
    "--disable-gpu",
    "--disable-quic",
    "--no-first-run",
    "--disable-background-networking",
    "--disable-component-update",
    "--disable-sync",
];
/// Timeout for chromedriver to start, and for a page to reach the state that a test expects.
pub const PAGE_TIME_MAX: Duration = Duration::from_secs(60);
/// Timeout for Chromium to start on a heavily loaded machine. Chromedriver's own timeout is one minute.
const START_TIME_MAX: Duration = Duration::from_secs(240);
const TAB: char = '\u{e004}';
/// Maximum number of Tab key presses when searching for an element.
const TABS_MAX: usize = 100;
/// The JSON key under which WebDriver returns an element reference.
const ELEMENT: &str = "element-6066-11e4-a52e-4f735466cecf";

/// A browser with one window. Dropping it closes the browser.
#[derive(Debug)]
pub struct Browser {
    agent: ureq::Agent,
    /// URL of the WebDriver session.
    session: String,
    _driver: ChildProcess,
    /// The browser's profile directory.
    _folder: TempDir,
}

/// Returns the binaries that a [`Browser`] needs but that aren't installed.
#[must_use]
pub fn missing() -> Vec<&'static str> {
    PROGRAMS.into_iter().filter(|program| find(program).is_none()).collect()
}

/// Looks up a binary in `PATH`.
#[must_use]
pub fn find(program: &str) -> Option<PathBuf> {
    let folders = std::env::var_os("PATH")?;
    std::env::split_paths(&folders).map(|folder| folder.join(program)).find(|path| path.is_file())
}

impl Browser {
    /// Starts a browser with the given window size.
    ///
    /// # Errors
    /// Chromium or chromedriver is missing or does not start.
    pub fn start(width: u32, height: u32) -> Result<Self> {
        let [chromium, chromedriver] = PROGRAMS.map(find);
        let chromium = chromium.context("chromium is not installed: apt-get install chromium")?;
        let chromedriver =
            chromedriver.context("chromedriver is not installed: apt-get install chromium-driver")?;
        let folder = tempfile::Builder::new().prefix("segue-browser-").tempdir()?;
        let port = port::free()?;
        let mut command = Command::new(chromedriver);
        command.arg(format!("--port={port}")).stdout(Stdio::null()).stderr(Stdio::null());
        let driver = ChildProcess::spawn(&mut command)?;
        let config = ureq::Agent::config_builder().timeout_global(Some(START_TIME_MAX));
        let agent: ureq::Agent = config.http_status_as_error(false).proxy(None).build().into();
        let address = format!("http://127.0.0.1:{port}");
        wait_for(PAGE_TIME_MAX, || Ok(agent.get(format!("{address}/status")).call().ok()))?
            .context("chromedriver does not answer")?;

        let mut options: Vec<_> = OPTIONS.map(str::to_owned).to_vec();
        options.push(format!("--window-size={width},{height}"));
        options.push(format!("--user-data-dir={}", folder.path().display()));
        // Chromium refuses to protect itself as root.
        options.extend(rustix::process::geteuid().is_root().then(|| "--no-sandbox".to_owned()));
        let wanted = json!({ "capabilities": { "alwaysMatch": {
            "goog:chromeOptions": {
                "binary": chromium,
                "args": options,
                "browserStartupTimeout": START_TIME_MAX.as_millis() as u64,
            },
            "goog:loggingPrefs": { "browser": "ALL" },
        } } });
        let answer = send(&agent, &format!("{address}/session"), &wanted)?;
        let id = answer["sessionId"].as_str().context("the new session has no ID")?;
        Ok(Self { session: format!("{address}/session/{id}"), agent, _driver: driver, _folder: folder })
    }

    /// Opens a page and waits until it has loaded.
    ///
    /// # Errors
    /// The page fails to load.
    pub fn open(&self, url: &str) -> Result<()> {
        self.send("url", &json!({ "url": url })).map(drop)
    }

    /// Clicks the element that matches a CSS selector, as soon as it is clickable.
    ///
    /// # Errors
    /// No element matches, or another element covers it.
    pub fn click(&self, selector: &str) -> Result<()> {
        self.act(selector, "click", &json!({}))
    }

    /// Clicks the button with the given label.
    pub fn click_button(&self, text: &str) -> Result<()> {
        self.act_on("xpath", &format!("//button[normalize-space()='{text}']"), "click", &json!({}))
    }

    /// Types text into the element that matches a CSS selector.
    pub fn write(&self, selector: &str, text: &str) -> Result<()> {
        self.act(selector, "value", &json!({ "text": text }))
    }

    fn act(&self, selector: &str, action: &str, body: &Value) -> Result<()> {
        self.act_on("css selector", selector, action, body)
    }

    fn act_on(&self, using: &str, selector: &str, action: &str, body: &Value) -> Result<()> {
        let mut why = None;
        let done = wait_for(PAGE_TIME_MAX, || {
            let found = self.send("element", &json!({ "using": using, "value": selector }));
            let acted = found.and_then(|element| {
                let id = element[ELEMENT].as_str().context("the element has no ID")?;
                self.send(&format!("element/{id}/{action}"), body)
            });
            Ok(acted.map_err(|error| why = Some(error)).ok().map(drop))
        })?;
        done.with_context(|| {
            format!("{action} on {selector} fails: {why:?}; the page:\n{}", self.text("body"))
        })
    }

    /// Sends a key press, such as `\u{e007}` for Enter, to the focused element.
    pub fn press(&self, key: char) -> Result<()> {
        let stroke = ["keyDown", "keyUp"].map(|action| json!({ "type": action, "value": key }));
        let keyboard = json!({ "type": "key", "id": "keyboard", "actions": stroke });
        self.send("actions", &json!({ "actions": [keyboard] })).map(drop)
    }

    /// Presses Tab until the element with the given text has focus.
    ///
    /// # Errors
    /// No such element can be reached with the keyboard.
    pub fn tab_to(&self, text: &str) -> Result<()> {
        for _ in 0..TABS_MAX {
            self.press(TAB)?;
            let focused =
                "const { innerText, name } = document.activeElement; return innerText || name || ''";
            let focused = self.send("execute/sync", &json!({ "script": focused, "args": [] }))?;
            if focused.as_str().is_some_and(|focused| focused.trim() == text) {
                return Ok(());
            }
        }
        bail!("the keyboard does not lead to {text}; the page:\n{}", self.text("body"))
    }

    /// Sets the viewport size, and whether the browser prefers a dark color scheme.
    pub fn set_view(&self, (width, height): (u32, u32), dark: bool) -> Result<()> {
        // A window can't be as narrow as a phone.
        let size = json!({ "width": width, "height": height, "deviceScaleFactor": 1, "mobile": false });
        let command = json!({ "cmd": "Emulation.setDeviceMetricsOverride", "params": size });
        self.send("goog/cdp/execute", &command)?;
        let scheme = if dark { "dark" } else { "light" };
        let features = json!([{ "name": "prefers-color-scheme", "value": scheme }]);
        let command = json!({ "cmd": "Emulation.setEmulatedMedia", "params": { "features": features } });
        self.send("goog/cdp/execute", &command).map(drop)
    }

    /// Returns the page's horizontal overflow in pixels.
    pub fn overflow(&self) -> Result<i64> {
        let script = "return document.documentElement.scrollWidth - document.documentElement.clientWidth";
        let overflow = self.send("execute/sync", &json!({ "script": script, "args": [] }))?;
        overflow.as_i64().context("the page has no width")
    }

    /// Takes a PNG screenshot of the whole page.
    pub fn screenshot(&self) -> Result<Vec<u8>> {
        let params = json!({ "captureBeyondViewport": true });
        let answer =
            self.send("goog/cdp/execute", &json!({ "cmd": "Page.captureScreenshot", "params": params }))?;
        let picture = answer["data"].as_str().context("there is no picture")?;
        Ok(BASE64_STANDARD.decode(picture)?)
    }

    /// Returns the visible text of all elements that match a CSS selector, or an empty string if none match.
    #[must_use]
    pub fn text(&self, selector: &str) -> String {
        let script =
            "return [...document.querySelectorAll(arguments[0])].map((found) => found.innerText).join('\\n')";
        let text = self.send("execute/sync", &json!({ "script": script, "args": [selector] }));
        text.ok().and_then(|text| text.as_str().map(str::to_owned)).unwrap_or_default()
    }

    /// Returns the computed value of a CSS property, such as `rgb(0, 0, 0)` for `color`, for the first element that matches a
    /// selector.
    ///
    /// # Errors
    /// No element matches.
    pub fn style(&self, selector: &str, property: &str) -> Result<String> {
        let script =
            "return getComputedStyle(document.querySelector(arguments[0])).getPropertyValue(arguments[1])";
        let value = self.send("execute/sync", &json!({ "script": script, "args": [selector, property] }))?;
        value.as_str().map(str::to_owned).with_context(|| format!("{selector} has no {property}"))
    }

    /// Waits until the elements that match a CSS selector contain all of the `wanted` strings.
    ///
    /// # Errors
    /// The text doesn't appear within [`PAGE_TIME_MAX`].
    pub fn await_text(&self, selector: &str, wanted: &[&str]) -> Result<()> {
        let mut text = String::new();
        let shown = wait_for(PAGE_TIME_MAX, || {
            text = self.text(selector);
            Ok(wanted.iter().all(|wanted| text.contains(wanted)).then_some(()))
        })?;
        shown.with_context(|| {
            format!("{selector} does not show {wanted:?}, but:\n{text}\nthe page:\n{}", self.text("body"))
        })
    }

    /// Makes the page log an error whenever its text matches a regular expression, however briefly. See [`Self::errors`].
    ///
    /// # Errors
    /// The expression is invalid.
    pub fn forbid_text(&self, pattern: &str) -> Result<()> {
        let script = "const forbidden = new RegExp(`.*(${arguments[0]}).*`);
            const check = () => {
                const found = document.body.innerText.match(forbidden);
                if (found) console.error(`forbidden text: ${found[0]}`);
            };
            new MutationObserver(check).observe(document.body, { subtree: true, childList: true, characterData: true });
            check();";
        self.send("execute/sync", &json!({ "script": script, "args": [pattern] })).map(drop)
    }

    /// Returns the errors in the browser's log: script errors, security policy violations and missing files.
    pub fn errors(&self) -> Result<Vec<String>> {
        let log = self.send("se/log", &json!({ "type": "browser" }))?;
        let errors = log.as_array().into_iter().flatten().filter(|entry| entry["level"] == "SEVERE");
        Ok(errors.map(|entry| entry["message"].to_string()).collect())
    }

    fn send(&self, command: &str, body: &Value) -> Result<Value> {
        send(&self.agent, &format!("{}/{command}", self.session), body)
    }
}

impl Drop for Browser {
    fn drop(&mut self) {
        // Chromium would outlive a chromedriver that is killed.
        drop(self.agent.delete(&self.session).call());
    }
}

fn send(agent: &ureq::Agent, url: &str, body: &Value) -> Result<Value> {
    let request = agent.post(url).header("content-type", "application/json");
    let text = request.send(body.to_string())?.body_mut().read_to_string()?;
    let mut answer: Value = serde_json::from_str(&text).with_context(|| format!("no JSON: {text}"))?;
    let value = answer["value"].take();
    if let Some(error) = value["error"].as_str() {
        bail!("{error}: {}", value["message"].as_str().unwrap_or_default());
    }
    Ok(value)
}
