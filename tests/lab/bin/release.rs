//! `cargo release`: writes the static binary, the packages, the image and their checksums for this architecture to `target/dist`.

use std::{env::consts::ARCH, fs, process::Command};

use anyhow::{Context, Result};
use segue_lab::{
    build, image,
    package::{self, run},
    workspace,
};

const VERSION: &str = env!("CARGO_PKG_VERSION");

fn main() -> Result<()> {
    Command::new("rpmbuild")
        .arg("--version")
        .output()
        .context("the RPM needs rpmbuild: apt-get install rpm")?;
    let (dist, binary) = (workspace().join("target/dist"), build::static_sidecar(&["--release"])?);
    let _absent = fs::remove_dir_all(&dist);
    fs::create_dir_all(&dist)?;
    run(Command::new("strip")
        .arg("-o")
        .arg(dist.join(format!("segue-{VERSION}-linux-{ARCH}")))
        .arg(&binary))?;
    let deb = package::make(&binary, "release", &["--no-dbgsym", "--strip", "--no-separate-debug-symbols"])?;
    fs::copy(&deb, dist.join(deb.file_name().context("the package has no name")?))?;
    package::rpm(&deb, &dist)?;
    image::segue(
        &binary,
        &format!("segue:{VERSION}"),
        &dist.join(format!("segue-{VERSION}-image-{ARCH}.tar")),
    )?;
    run(Command::new("sh")
        .args(["-c", r#"sha256sum segue* >"$0" && cat "$0""#, &format!("SHA256SUMS-{ARCH}")])
        .current_dir(dist))
}
