//! Configs that are accepted, and those that are refused, each with its complete message.

use super::*;

mod accepted;
mod etcd;
mod intercept;
mod mesh;
mod refused;
mod tls;
mod upgrade;

/// A complete example config, which future Segue releases must continue to accept.
const EXAMPLE: &str = r#"[node]
id = "n1"
protocol = "redis"
store = "127.0.0.1:6401"      # where this node's server listens
release = "auto"              # or a fixed one, such as "redis-8.0"

[[peer]]
id = "n2"
store = "127.0.0.1:6402"      # the address the peer's server is known by
release = "auto"              # or a hint for a peer that announces nothing

[[link]]                      # explicit interception, inbound: peers dial 7401 to reach this node's server
listen = "127.0.0.1:7401"
to = "store"
peer = "n2"                   # optional: who dials here, where the address can't tell

[[link]]                      # explicit interception, outbound: this node's server dials 7412 to reach n2
listen = "127.0.0.1:7412"
to = "n2"

[translation]
mode = "auto"                 # auto | off | "redis-6.0" (pin)
loss = "refuse"               # refuse | degrade

[admin]
listen = "127.0.0.1:9901"

[metrics]
listen = "127.0.0.1:9464"
"#;

fn parse(text: &str) -> Result<Config, ConfigError> {
    let releases = ["redis-6.0", "redis-8.0.6", "valkey-9.1"].map(|name| name.parse().unwrap());
    let redis = KnownProtocol { name: "redis", releases: &releases, bus_port_offset: Some(10_000) };
    Config::parse(Path::new("segue.toml"), text, &[redis])
}

/// Returns [`EXAMPLE`] with the first occurrence of `from` replaced by `to`. Panics if `from` doesn't occur.
fn changed(from: &str, to: &str) -> String {
    assert!(EXAMPLE.contains(from), "the example has no {from:?}");
    EXAMPLE.replacen(from, to, 1)
}

#[track_caller]
fn assert_refused(text: &str, messages: &[&str]) {
    let error = parse(text).expect_err("the config was accepted").to_string();
    assert_eq!(error.lines().collect::<Vec<_>>(), messages);
}

/// Returns the warnings of a config, except the one about its open admin API.
fn other_warnings(config: &Config) -> Vec<String> {
    config.warnings.iter().map(ToString::to_string).filter(|warning| !warning.contains("[admin]")).collect()
}
