//! Sets up the path from a benchmark client to its server, either direct or through a proxy.

use std::{
    fmt,
    fs::{self, File},
    net::TcpStream,
    path::Path,
    process::{Command, Stdio},
    time::Duration,
};

use anyhow::{Context, Result, bail};
use segue_lab::{
    child::{ChildProcess, wait_for},
    port,
    programs::Programs,
    sidecar::{Config, Sidecar},
    usage,
};
use serde_json::json;
use tempfile::TempDir;

const START_TIME_MAX: Duration = Duration::from_secs(30);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Rival {
    Direct,
    Segue,
    Haproxy,
    Nginx,
    Envoy,
    /// The minimal baseline proxy; see [`super::bare`].
    Bare,
    /// Segue with a `to = "master"` link, which tracks each client's session state.
    Carrying,
    /// Envoy's Redis proxy instead of its TCP proxy.
    EnvoyRedis,
}

impl Rival {
    pub const ALL: [Self; 8] = [
        Self::Direct,
        Self::Segue,
        Self::Haproxy,
        Self::Nginx,
        Self::Envoy,
        Self::Bare,
        Self::Carrying,
        Self::EnvoyRedis,
    ];

    #[must_use]
    pub const fn label(self) -> &'static str {
        match self {
            Self::Direct => "direct",
            Self::Segue => "segue",
            Self::Haproxy => "haproxy",
            Self::Nginx => "nginx",
            Self::Envoy => "envoy",
            Self::Bare => "bare",
            Self::Carrying => "carrying",
            Self::EnvoyRedis => "envoy-redis",
        }
    }
}

impl fmt::Display for Rival {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.label())
    }
}

/// The loopback ports of the backend servers.
#[derive(Clone, Copy, Debug)]
pub struct Targets {
    pub redis: u16,
    /// Port of the benchmark's built-in backend server.
    pub tool: u16,
}

/// A running proxy, which is stopped on drop. For [`Rival::Direct`], no process runs.
#[derive(Debug)]
pub struct Proxy {
    pub rival: Rival,
    /// Ports on which the proxy accepts connections to the targets.
    pub ports: Targets,
    running: Running,
    _folder: Option<TempDir>,
}

#[derive(Debug)]
enum Running {
    Nothing,
    Sidecar(Box<Sidecar>),
    Program(ChildProcess),
}

impl Proxy {
    /// Starts a proxy that supports `links_max` concurrent connections. For [`Rival::Bare`], runs the benchmark binary itself with
    /// `--bare`.
    ///
    /// # Errors
    /// The proxy fails to start.
    pub fn start(rival: Rival, targets: Targets, links_max: u64, segue: &Path) -> Result<Self> {
        let [redis, tool] = port::free_ports()?;
        let ports = Targets { redis, tool };
        let folder = tempfile::Builder::new().prefix(&format!("segue-{rival}-")).tempdir()?;
        let (running, ports) = match rival {
            Rival::Direct => (Running::Nothing, targets),
            Rival::Segue | Rival::Carrying => {
                let config = segue_config(rival, ports, targets, links_max)?;
                (Running::Sidecar(Box::new(Sidecar::start(segue, &config)?)), ports)
            }
            Rival::Haproxy => {
                let file = folder.path().join("haproxy.cfg");
                fs::write(&file, haproxy_config(ports, targets, links_max))?;
                let mut command = Programs::proxies()?.command("haproxy")?;
                command.arg("-db").arg("-f").arg(&file);
                (Running::Program(launch(rival, &mut command, folder.path(), ports)?), ports)
            }
            Rival::Nginx => {
                let (programs, file) = (Programs::proxies()?, folder.path().join("nginx.conf"));
                fs::write(&file, nginx_config(&programs, folder.path(), ports, targets, links_max)?)?;
                let mut command = programs.command("nginx")?;
                command.arg("-p").arg(folder.path()).arg("-e").arg("stderr").arg("-c").arg(&file);
                (Running::Program(launch(rival, &mut command, folder.path(), ports)?), ports)
            }
            Rival::Envoy | Rival::EnvoyRedis => {
                let mut command = Programs::envoy()?.command("envoy")?;
                command.args(["--disable-hot-restart", "--log-level", "error", "--config-yaml"]);
                command.arg(envoy_config(rival, ports, targets, links_max));
                (Running::Program(launch(rival, &mut command, folder.path(), ports)?), ports)
            }
            Rival::Bare => {
                let mut command = Command::new(std::env::current_exe()?);
                command.arg("--bare").args(
                    [ports.redis, targets.redis, ports.tool, targets.tool].map(|port| port.to_string()),
                );
                (Running::Program(launch(rival, &mut command, folder.path(), ports)?), ports)
            }
        };
        Ok(Self { rival, ports, running, _folder: Some(folder) })
    }

    /// Returns the process ID of the proxy, if there is one.
    #[must_use]
    pub fn pid(&self) -> Option<u32> {
        match &self.running {
            Running::Nothing => None,
            Running::Sidecar(sidecar) => Some(sidecar.pid()),
            Running::Program(child) => Some(child.pid()),
        }
    }

    /// Returns the CPU time that the proxy has used, in seconds, or 0 without a proxy.
    ///
    /// # Errors
    /// The proxy has exited.
    pub fn cpu_s(&self) -> Result<f64> {
        self.pid().map_or(Ok(0.0), usage::cpu_s)
    }

    /// # Errors
    /// The proxy has exited.
    pub fn resident_bytes(&self) -> Result<u64> {
        match &self.running {
            Running::Nothing => Ok(0),
            Running::Sidecar(sidecar) => Ok(sidecar.rss_bytes()?.resident_bytes),
            Running::Program(child) => Ok(child.memory()?.resident_bytes),
        }
    }
}

fn launch(rival: Rival, command: &mut Command, folder: &Path, ports: Targets) -> Result<ChildProcess> {
    let log = File::create(folder.join("log"))?;
    command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log);
    let mut child = ChildProcess::spawn(command)?;
    let log_text = || fs::read_to_string(folder.join("log")).unwrap_or_default();
    let ready = wait_for(START_TIME_MAX, || {
        if let Some(status) = child.exited()? {
            bail!("{rival} ended at once, {status}: {}", log_text());
        }
        let listens = |port| TcpStream::connect(("127.0.0.1", port)).is_ok();
        Ok((listens(ports.redis) && listens(ports.tool)).then_some(()))
    })?;
    ready.with_context(|| format!("{rival} does not listen: {}", log_text()))?;
    Ok(child)
}

fn segue_config(rival: Rival, ports: Targets, targets: Targets, links_max: u64) -> Result<String> {
    let config = Config::node("n1", format!("127.0.0.1:{}", targets.redis));
    let config = config.peer("tool", format!("127.0.0.1:{}", targets.tool));
    let config = config
        .link(ports.redis, if rival == Rival::Carrying { "master" } else { "store" })
        .link(ports.tool, "tool");
    config.lines(format!("[limits]\nlinks_max = {links_max}")).lines("[log]").set("level", "error").finish()
}

/// Returns an HAProxy config that forces splicing, because `splice-auto` never splices in this benchmark.
fn haproxy_config(ports: Targets, targets: Targets, links_max: u64) -> String {
    let listen = |name: &str, from: u16, to: u16| {
        format!("listen {name}\n  bind 127.0.0.1:{from}\n  server s 127.0.0.1:{to}\n")
    };
    format!(
        "global\n  maxconn {links_max}\n  maxpipes 256\ndefaults\n  mode tcp\n  option splice-request\n  option splice-response\n  \
         timeout connect 5s\n  timeout client 10m\n  timeout server 10m\n{}{}",
        listen("redis", ports.redis, targets.redis),
        listen("tool", ports.tool, targets.tool)
    )
}

fn envoy_config(rival: Rival, ports: Targets, targets: Targets, links_max: u64) -> String {
    let address = |port: u16| json!({ "socket_address": { "address": "127.0.0.1", "port_value": port } });
    let listener = |name: &str, port| {
        let kind = "type.googleapis.com/envoy.extensions.filters.network.tcp_proxy.v3.TcpProxy";
        let proxy = match (rival, name) {
            (Rival::EnvoyRedis, "redis") => json!({
                "@type": "type.googleapis.com/envoy.extensions.filters.network.redis_proxy.v3.RedisProxy",
                "stat_prefix": name,
                // Without batching, it writes each command of a pipeline by itself.
                "settings": { "op_timeout": "10s", "max_buffer_size_before_flush": 1024, "buffer_flush_timeout": "0s" },
                "prefix_routes": { "catch_all_route": { "cluster": name } },
            }),
            _ => json!({ "@type": kind, "stat_prefix": name, "cluster": name }),
        };
        json!({ "address": address(port), "filter_chains": [{ "filters": [{ "name": name, "typed_config": proxy }] }] })
    };
    let cluster = |name: &str, port| {
        let endpoints = json!([{ "lb_endpoints": [{ "endpoint": { "address": address(port) } }] }]);
        json!({
            "name": name,
            "load_assignment": { "cluster_name": name, "endpoints": endpoints },
            "circuit_breakers": { "thresholds": [{
                "max_connections": links_max, "max_pending_requests": links_max, "max_requests": links_max,
            }] },
        })
    };
    let listeners = [listener("redis", ports.redis), listener("tool", ports.tool)];
    let clusters = [cluster("redis", targets.redis), cluster("tool", targets.tool)];
    json!({ "static_resources": { "listeners": listeners, "clusters": clusters } }).to_string()
}

fn nginx_config(
    programs: &Programs,
    folder: &Path,
    ports: Targets,
    targets: Targets,
    links_max: u64,
) -> Result<String> {
    let module = programs.find(&["usr/lib/nginx/modules"], "ngx_stream_module.so")?;
    let server = |from: u16, to: u16| {
        format!("  server {{ listen 127.0.0.1:{from}; proxy_pass 127.0.0.1:{to}; proxy_timeout 10m; }}\n")
    };
    Ok(format!(
        "load_module {};\ndaemon off;\nmaster_process off;\npid {}/pid;\nworker_rlimit_nofile {};\n\
         events {{ worker_connections {}; }}\nstream {{\n  tcp_nodelay on;\n{}{}}}\n",
        module.display(),
        folder.display(),
        links_max.saturating_mul(2),
        links_max.saturating_mul(2),
        server(ports.redis, targets.redis),
        server(ports.tool, targets.tool)
    ))
}
