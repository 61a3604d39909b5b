//! A real Docker engine with Compose, in a [`Sandbox`].

use std::{
    fs,
    os::unix::fs::symlink,
    path::{Path, PathBuf},
    process::Command,
};

use anyhow::Result;

use crate::{
    ARCHITECTURE,
    child::write_script,
    kubernetes,
    programs::Programs,
    sandbox::Sandbox,
    stores::{Apt, Store, run},
    workspace,
};

/// The Debian packages to fetch, by suite. runc comes from Debian 12 because the Debian 13 build needs a newer glibc.
const DEBIAN: [(&str, &[&str]); 2] = [
    ("bookworm", &["runc", "gosu"]),
    ("trixie", &["containerd", "docker.io", "docker-cli", "docker-compose"]),
];
const PLUGINS: &str = "usr/libexec/docker/cli-plugins";

/// Fetches the Docker engine's binaries, unless they are already cached.
pub fn fetch() -> Result<Programs> {
    let dir = workspace().join("target/peers/docker");
    Programs::unpack_once(&dir, |downloads, root| {
        DEBIAN.iter().try_for_each(|(suite, names)| {
            let names = names.iter().map(|name| (*name).to_owned()).collect();
            Apt::open(&dir.join("apt"), &[suite], ARCHITECTURE)?.unpack(&names, &downloads.join(suite), root)
        })
    })
}

/// A running engine. Dropping it kills all of its containers.
pub struct Docker {
    node: Sandbox,
    tools: PathBuf,
}

impl Docker {
    pub fn start() -> Result<Self> {
        let tools = fetch()?.root().to_owned();
        let dir = tempfile::Builder::new().prefix("segue-docker-").tempdir()?;
        fs::write(dir.path().join("node.sh"), include_str!("node.sh"))?;
        fs::create_dir(dir.path().join("client"))?;
        symlink(tools.join(PLUGINS), dir.path().join("client/cli-plugins"))?;
        let socket = socket(dir.path());
        Ok(Self { node: Sandbox::start(dir, &tools, &[("DOCKER_HOST", &socket)])?, tools })
    }

    /// Returns the working directory for commands. The engine can mount files from it.
    pub fn dir(&self) -> &Path {
        self.node.dir()
    }

    /// Runs `docker` with space-separated arguments, and returns its output.
    pub fn docker(&self, arguments: &str) -> Result<String> {
        run("run docker", self.command().args(arguments.split(' ')))
    }

    /// Runs the `segue` in [`Self::dir`] with space-separated arguments and this engine's `docker`, and returns its output.
    pub fn segue(&self, arguments: &str) -> Result<String> {
        let mut segue = self.client(&self.dir().join("segue"));
        run("run segue", segue.env("PATH", self.tools.join("usr/bin")).args(arguments.split(' ')))
    }

    /// Adds a server image whose entrypoint and working directory mimic the official images.
    pub fn add_server(&self, image: &str, build: &str) -> Result<()> {
        let archive = kubernetes::fetch()?.root().join(format!("images/{}.tar", Store::want(build)?.name()));
        let loaded = run("load an image", self.command().args(["load", "--input"]).arg(archive))?;
        let base = loaded.split_whitespace().last().unwrap_or_default();
        let entrypoint = self.dir().join("docker-entrypoint.sh");
        write_script(&entrypoint, include_str!("entrypoint.sh"))?;

        self.docker(&format!("create --name=draft {base} sh"))?;
        for file in [entrypoint, self.tools.join("usr/sbin/gosu")] {
            run("add a file", self.command().arg("cp").arg(file).arg("draft:/usr/bin/"))?;
        }
        let changes = ["--change=WORKDIR /data", r#"--change=ENTRYPOINT ["docker-entrypoint.sh"]"#];
        run("make an image", self.command().arg("commit").args(changes).args(["draft", image]))?;
        self.docker("rm draft").map(drop)
    }

    fn command(&self) -> Command {
        self.client(&self.tools.join("usr/bin/docker"))
    }

    fn client(&self, program: &Path) -> Command {
        let mut docker = Command::new(program);
        docker.env_clear().current_dir(self.dir());
        docker.env("DOCKER_HOST", socket(self.dir())).env("DOCKER_CONFIG", self.dir().join("client"));
        docker.env("COMPOSE_PROJECT_NAME", "lab");
        docker
    }
}

fn socket(dir: &Path) -> String {
    format!("unix://{}/docker.sock", dir.display())
}
