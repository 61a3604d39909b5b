//! Input handling for the `mesh` fuzz target.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

const PATHS: [&str; 7] = ["/append", "/vote", "/snapshot", "/hello", "/propose", "/elect", "/word/10"];
const HELLO: &str = r#"{"mesh":null,"members":[],"voters":[]}"#;

/// Sends an input as a request from n2, and returns the response. The input's first byte selects the path.
///
/// `post` sends a request, given its path, headers and body. `mesh` is the ID of n2's mesh, which is the one that the member under
/// test joined most recently.
pub fn call(input: &[u8], mesh: &AtomicU64, post: impl Fn(&str, &str, &[u8]) -> Vec<u8>) -> Vec<u8> {
    let Some((&path, body)) = input.split_first() else { return Vec::new() };
    let path = PATHS[usize::from(path) % PATHS.len()];
    // An election takes seconds, and no member reads this body.
    if path == "/elect" && body != b"null" {
        return Vec::new();
    }
    let send = |path: &str, body: &[u8]| {
        post(path, &format!("segue-node: n2\r\nsegue-mesh: {}\r\n", mesh.load(Relaxed)), body)
    };
    let answer = send(path, body);
    if !answer.starts_with(b"HTTP/1.1 409") {
        return answer;
    }
    mesh.store(joined_mesh(&send("/hello", HELLO.as_bytes())), Relaxed);
    send(path, body)
}

/// Returns the mesh ID in a member's greeting, or 0 if there is none.
fn joined_mesh(greeting: &[u8]) -> u64 {
    let greeting = String::from_utf8_lossy(greeting);
    let mesh = greeting.split("\"mesh\":").nth(1).and_then(|rest| rest.split(',').next());
    mesh.and_then(|mesh| mesh.parse().ok()).unwrap_or_default()
}
