//! Prints which tests a plain `cargo test` omits, and why. Otherwise it would look as if all tests had passed.

fn main() {
    // cargo-nextest queries every test program for its list of tests.
    if std::env::args().any(|argument| argument == "--list") {
        return;
    }
    println!(
        "omitted: tests/matrix and tests/lab/tests need real servers; `cargo verify` fetches them and runs these tests"
    );
    println!("omitted without --workspace: tests/sim; `cargo verify` runs it");
    println!("omitted: the target kaitai needs Node.js, npm and pip; `cargo verify` runs it");
    println!("omitted: tests/netns needs root and real servers; `cargo verify` runs these tests as root");
}
