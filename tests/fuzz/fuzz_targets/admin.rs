//! Fuzzes the admin API. The sidecar is the only member of its mesh, so commands take effect.
#![no_main]

mod sidecar;

use libfuzzer_sys::fuzz_target;
use sidecar::{FuzzedSidecar, Port};

/// The admin API's routes, each with the HTTP method that it accepts for changes.
const PAGES: [(&str, &str); 15] = [
    ("PUT", "/v1/translation"),
    ("PUT", "/v1/translation/all"),
    ("POST", "/v1/upgrade/plan"),
    ("POST", "/v1/upgrade/start"),
    ("POST", "/v1/upgrade/pause"),
    ("POST", "/v1/upgrade/resume"),
    ("POST", "/v1/upgrade/abort"),
    ("POST", "/v1/upgrade/rollback"),
    ("POST", "/v1/upgrade/finalize"),
    ("PUT", "/v1/config/reload"),
    ("GET", "/v1/status"),
    ("GET", "/v1/upgrade"),
    ("GET", "/v1/losses"),
    ("GET", "/v1/translation"),
    ("GET", "/readyz"),
];

// The first byte selects the page; 255 sends the rest as it is.
fuzz_target!(|data: &[u8]| {
    static SIDECAR: FuzzedSidecar = FuzzedSidecar::new("");
    let Some((&page, body)) = data.split_first() else { return };
    if page == u8::MAX {
        return SIDECAR.send(Port::Admin, body);
    }
    let (method, path) = PAGES[usize::from(page) % PAGES.len()];
    // Without this field, the sidecar waits for seconds before a rollback.
    let body: &[u8] = if path.ends_with("/rollback") { br#"{"accept_losses":true}"# } else { body };
    SIDECAR.request(Port::Admin, method, path, "", body);
});
