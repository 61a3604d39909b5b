//! Fetches binaries from conda-forge. apt's helper downloads, verifies and decompresses them, so no conda tool is needed.

use std::{
    fs::{self, File},
    io,
    path::Path,
    process::Command,
};

use anyhow::{Context, Result};

use super::step;

const CHANNEL: &str = "https://conda.anaconda.org/conda-forge/linux-64";
const APT_HELPER: &str = "/usr/lib/apt/apt-helper";

/// Downloads a package, and unpacks its binaries into `root/usr/bin`.
pub fn unpack(package: &str, sha256: &str, downloads: &Path, root: &Path) -> Result<()> {
    let is_old_format = package.ends_with(".tar.bz2");
    let name = if is_old_format { package.to_owned() } else { format!("{package}.conda") };
    let (file, tar) = (downloads.join(&name), downloads.join("payload.tar"));
    step::run_retried(package, || {
        let mut command = Command::new(APT_HELPER);
        command.args(["-oAPT::Sandbox::User=root", "download-file", &format!("{CHANNEL}/{name}")]);
        command.arg(&file).arg(format!("SHA256:{sha256}"));
        command
    })?;
    let payload = if is_old_format { file.clone() } else { downloads.join("payload.tar.zst") };
    if !is_old_format {
        let mut archive = zip::ZipArchive::new(File::open(&file)?)?;
        let mut packed =
            archive.by_name(&format!("pkg-{package}.tar.zst")).context("the package has no payload")?;
        io::copy(&mut packed, &mut File::create(&payload)?)?;
    }
    let status =
        Command::new(APT_HELPER).arg("cat-file").arg(&payload).stdout(File::create(&tar)?).status()?;
    anyhow::ensure!(status.success(), "cannot decompress {package}");
    fs::create_dir_all(root.join("usr"))?;
    step::run(package, Command::new("tar").arg("-xf").arg(&tar).arg("-C").arg(root.join("usr")).arg("bin"))
        .map(drop)
}
