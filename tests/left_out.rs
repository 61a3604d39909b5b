//! Prints which tests a plain `cargo test` leaves out, and why. Otherwise it would look as if all tests had passed.

fn main() {
    // cargo-nextest queries every test program for its list of tests.
    if std::env::args().any(|argument| argument == "--list") {
        return;
    }
    println!(
        "left out: tests/matrix and tests/lab/tests need real stores; `cargo verify` fetches them and runs these tests"
    );
    println!("left out without --workspace: tests/sim; `cargo verify` runs it");
    println!("left out: the target kaitai needs Node.js, npm and pip; `cargo verify` runs it");
    println!("left out: tests/netns needs root and real stores; `cargo verify` runs these tests as root");
}
