//! Fuzzes the requests that a sidecar receives from another mesh member.
#![no_main]

mod requests;
mod sidecar;

use std::sync::atomic::AtomicU64;

use libfuzzer_sys::fuzz_target;
use sidecar::{FuzzedSidecar, Port};

const PEERS: &str = "
[[peer]]
id = \"n2\"
store = \"127.0.0.1:2\"
mesh = \"127.0.0.1:3\"
[[peer]]
id = \"n3\"
store = \"127.0.0.1:4\"
mesh = \"127.0.0.1:5\"
";

// The first byte selects the path; 255 sends the rest as it is.
fuzz_target!(|data: &[u8]| {
    static SIDECAR: FuzzedSidecar = FuzzedSidecar::new(PEERS);
    static MESH: AtomicU64 = AtomicU64::new(0);
    if let Some((&u8::MAX, request)) = data.split_first() {
        return SIDECAR.send(Port::Mesh, request);
    }
    requests::call(data, &MESH, |path, headers, body| {
        SIDECAR.request(Port::Mesh, "POST", path, headers, body)
    });
});
