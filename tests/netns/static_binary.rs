//! Tests the statically linked binary in a root directory that has none of this machine's libraries.

use std::{fs, process::Command};

use anyhow::{Result, ensure};
use segue_lab::build;

/// With this line, a lookup that tries to load the module never gets to the files.
const NSSWITCH: &str = "hosts: absent [UNAVAIL=return] files\n";

#[test]
fn names_are_looked_up_without_the_modules_of_the_host() -> Result<()> {
    let root = tempfile::tempdir()?;
    ["dev", "etc", "tmp"].iter().try_for_each(|name| fs::create_dir(root.path().join(name)))?;
    let devices = ["/dev/null", "/dev/random", "/dev/urandom"];
    ensure!(
        Command::new("cp").arg("--archive").args(devices).arg(root.path().join("dev")).status()?.success()
    );
    fs::write(root.path().join("etc/nsswitch.conf"), NSSWITCH)?;
    fs::write(root.path().join("etc/hosts"), "127.0.0.1 db1.test\n")?;
    fs::copy(build::static_test_sidecar()?, root.path().join("segue"))?;

    // Nothing listens in the new network namespace, so only a name that was found leads to a refused connection.
    let script = "ip link set lo up && exec chroot \"$0\" /segue hand-over --store \"$1\":6379";
    for (name, expected) in [("db1.test", "Connection refused"), ("typo.test", "failed to lookup address")] {
        let output = Command::new("unshare")
            .args(["--net", "sh", "-c", script])
            .arg(root.path())
            .arg(name)
            .output()?;
        let errors = String::from_utf8_lossy(&output.stderr);
        ensure!(
            output.status.code() == Some(1) && errors.contains(expected),
            "{name}: {}: {errors}",
            output.status
        );
    }
    Ok(())
}
