//! `cargo demo`, with the `segue` of this build and the shortest options.

use std::process::Stdio;

use anyhow::{Result, ensure};
use segue_lab::cargo::cargo;

/// Runs the demo, and looks at its last line.
fn assert_nothing_lost(options: &[&str]) -> Result<()> {
    let mut demo = cargo();
    demo.args(["run", "--quiet", "--profile", "test", "--example", "demo", "--", "--soak-seconds", "0"]);
    demo.args(["--sidecar", env!("CARGO_BIN_EXE_segue")]).args(options);
    let output = demo.stdin(Stdio::null()).output()?;
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    let (printed, errors) = (text(&output.stdout), text(&output.stderr));
    let result = printed.lines().last().unwrap_or_default();
    ensure!(
        output.status.success() && result.contains(" writes acknowledged, 0 lost, "),
        "the demo fails with {options:?}: {errors}\n{printed}"
    );
    Ok(())
}

#[test]
#[ignore = "too long for every change: upgrades two clusters twice"]
fn both_demos_end_without_a_lost_write() -> Result<()> {
    assert_nothing_lost(&[])?;
    assert_nothing_lost(&["--cluster"])
}
