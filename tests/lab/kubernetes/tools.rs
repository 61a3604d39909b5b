//! The binaries of a Kubernetes node, and the images that the tests run on it.

use std::{
    fs::{self, File},
    os::unix::fs::symlink,
    path::{Path, PathBuf},
    process::Command,
};

use anyhow::{Context, Result};

use crate::{
    ARCHITECTURE, build,
    child::write_script,
    image,
    programs::Programs,
    stores::{Apt, Store, conda, run},
    workspace,
};

/// Name of the image that contains the `segue` binary built from this tree.
pub const IMAGE: &str = concat!("segue:", env!("CARGO_PKG_VERSION"));
/// The server images, each paired with the server build that it contains.
const SERVERS: [(&str, &str); 3] =
    [("redis:7.0", "redis-7.0.15"), ("redis:8.0", "redis-8.0.2"), ("valkey:8.1", "valkey-8.1.1")];
const CONDA: [(&str, &str); 4] = [
    (
        "kubernetes-server-1.34.3-h6950dcc_0",
        "631a0431adb3dde7c9599b4dc0f8b8b2c53d2c7bb3b1dc558f66adef0024c907",
    ),
    ("kubernetes-node-1.34.3-h6950dcc_0", "d1f62e267993e810823d9feecd9937b0295115d285a703e345630a9df4131c16"),
    (
        "kubernetes-client-1.34.3-h6950dcc_0",
        "1d64241b9bc5bd6513094543b98e19ce80918b9df392cee6e001aebaafadcc8e",
    ),
    ("coredns-1.8.4-ha8f183a_0.tar.bz2", "c08a38880c25d4e5ac2be81f308530d3be55a25b7ee6cbeea67552a449273c7e"),
];
const HELM: (&str, &str) =
    ("kubernetes-helm-4.2.0-h519d9b9_0", "3ffe57d53a8e727ac8c896efad0c2cd334bda2aa9d79332a0b63beccbbff693b");
/// The Debian packages to fetch, by suite. runc comes from Debian 12 because the Debian 13 build needs a newer glibc.
const DEBIAN: [(&str, &[&str]); 2] = [
    ("bookworm", &["runc", "busybox-static"]),
    ("trixie", &["containerd", "containernetworking-plugins", "etcd-server", "catatonit"]),
];

fn directory() -> PathBuf {
    workspace().join("target/peers/kubernetes")
}

/// Fetches the node's binaries and builds the server images, unless they are already cached.
pub fn fetch() -> Result<Programs> {
    let dir = directory();
    Programs::unpack_once(&dir, |downloads, root| {
        for (suite, names) in DEBIAN {
            let names = names.iter().map(|name| (*name).to_owned()).collect();
            Apt::open(&dir.join("apt"), &[suite], ARCHITECTURE)?.unpack(
                &names,
                &downloads.join(suite),
                root,
            )?;
        }
        CONDA.iter().try_for_each(|(package, sha256)| conda::unpack(package, sha256, downloads, root))?;
        write_network_tools(&dir, downloads, root)?;
        fs::create_dir_all(root.join("images"))?;
        let pause = tempfile::tempdir()?;
        fs::copy(root.join("usr/bin/catatonit"), pause.path().join("pause"))?;
        image::write(
            "pause:lab",
            ARCHITECTURE,
            &[pause.path()],
            &["/pause", "-P"],
            &root.join("images/pause.tar"),
        )?;
        SERVERS.iter().try_for_each(|(name, build)| write_server(name, &Store::want(build)?, root))
    })
}

/// Fetches Helm, unless it is already cached.
pub(super) fn fetch_helm() -> Result<Programs> {
    let (package, sha256) = HELM;
    Programs::unpack_once(&directory().join("helm"), |downloads, root| {
        fs::create_dir_all(downloads)?;
        conda::unpack(package, sha256, downloads, root)
    })
}

/// Returns a directory with the node's binaries in `usr` and the container images in `images`. Segue's image is always rebuilt,
/// by default with the tests' binary.
pub(super) fn prepare(segue: Option<&Path>) -> Result<PathBuf> {
    let (tools, dir) = (fetch()?, directory());
    let lock = File::create(dir.join(".lock"))?;
    lock.lock()?;
    let segue = segue.map_or_else(build::static_test_sidecar, |segue| Ok(segue.to_owned()))?;
    // Another node may be importing the previous one.
    image::segue(&segue, IMAGE, &dir.join("next.tar"))?;
    fs::rename(dir.join("next.tar"), tools.root().join("images/segue.tar"))?;
    Ok(tools.root().to_owned())
}

/// Unpacks `ip` and `nft` with their libraries, and writes wrapper scripts that work wherever the directory is mounted.
fn write_network_tools(dir: &Path, downloads: &Path, root: &Path) -> Result<()> {
    let (apt, names) = (Apt::open(&dir.join("apt"), &["bookworm"], ARCHITECTURE)?, ["iproute2", "nftables"]);
    let mut packages = apt.libraries(&names)?;
    packages.extend(names.map(str::to_owned));
    apt.unpack(&packages, &downloads.join("net"), &root.join("net/root"))?;
    for (name, path) in [("ip", "bin/ip"), ("nft", "usr/sbin/nft")] {
        let libraries = "$root/lib/x86_64-linux-gnu:$root/usr/lib/x86_64-linux-gnu";
        let run = format!("$root/lib64/ld-linux-x86-64.so.2 --library-path {libraries} $root/{path}");
        write_script(
            &root.join("net").join(name),
            &format!("#!/bin/sh\nroot=${{0%/*}}/root\nexec {run} \"$@\"\n"),
        )?;
    }
    Ok(())
}

/// Builds an image with a server and BusyBox. As in the official images, Valkey's binaries are also available under their Redis
/// names.
fn write_server(name: &str, server: &Store, tools: &Path) -> Result<()> {
    let (layer, server_root) = (tempfile::tempdir()?, server.folder.join("root"));
    let busybox = tools.join("bin/busybox");
    for dir in ["usr/bin", "data", "etc", "tmp"] {
        fs::create_dir_all(layer.path().join(dir))?;
    }
    fs::copy(&busybox, layer.path().join("usr/bin/busybox")).context("no BusyBox")?;
    let applets = run("list the commands of BusyBox", Command::new(busybox).arg("--list"))?;
    let applets = applets
        .lines()
        .filter(|name| *name != "busybox")
        .map(|name| (format!("usr/bin/{name}"), "busybox".to_owned()));
    let aliases =
        ["server", "cli"].map(|kind| (format!("usr/bin/redis-{kind}"), format!("{}-{kind}", server.family)));
    let merged = ["bin", "lib", "lib64"].map(|dir| (dir.to_owned(), format!("usr/{dir}")));
    let links = applets.chain(aliases).chain(merged).filter(|(name, _)| !server_root.join(name).exists());
    link(layer.path(), links.map(|(name, target)| (name.into(), target.into())))?;
    image::write(
        name,
        ARCHITECTURE,
        &[&server_root, layer.path()],
        &[],
        &tools.join(format!("images/{}.tar", server.name())),
    )
}

/// Creates symbolic links under `root`, each given as a `(name, target)` pair.
fn link(root: &Path, links: impl IntoIterator<Item = (PathBuf, PathBuf)>) -> Result<()> {
    links.into_iter().try_for_each(|(name, target)| {
        let name = root.join(name);
        name.parent().map_or(Ok(()), fs::create_dir_all)?;
        Ok(symlink(target, name)?)
    })
}
