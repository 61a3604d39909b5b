//! Detects which container runs the server, and on which port. Each rule is implemented in both CEL and Rust, and the two must
//! agree.
//!
//! The rules are deliberately permissive, since a false positive only adds an idle sidecar.

use serde_json::Value;

use super::input::{annotation, cel_annotation, items};

const PORT_DEFAULT: u64 = 6379;
const SENTINEL_PORT: u64 = 26379;
const PRODUCTS: [&str; 3] = ["redis", "valkey", "redict"];
/// The suffixes that can follow the product name in an image that runs only a server, as in `redis-stack`.
const VARIANTS: [&str; 5] = ["", "-stack", "-stack-server", "-bundle", "-cluster"];

/// The official images, also as a mirror lists them. They look up their entrypoint in a `PATH` that begins with an empty directory.
const OFFICIAL: [&str; 2] = ["library/redis", "valkey/valkey"];

/// Returns the index of the server's container. In order of preference, that is the annotated container, one that declares the
/// server's port, or one that runs a server image.
pub(super) fn index(pod: &Value) -> Option<usize> {
    let containers = items(&pod["spec"]["containers"]);
    if let Some(name) = annotation(pod, "container").filter(|name| !name.is_empty()) {
        return containers.iter().position(|container| container["name"] == name);
    }
    let port = annotation(pod, "port").map_or(Some(PORT_DEFAULT), |text| text.parse().ok());
    let has_port =
        |container: &Value| is_of_product(container) && ports(container).any(|own| Some(own) == port);
    containers.iter().position(has_port).or_else(|| containers.iter().position(runs_server))
}

pub(super) fn cel_has_server() -> String {
    let [preferred, other] = cel_conditions();
    format!("object.spec.containers.exists(c, {preferred} || {other})")
}

pub(super) fn cel_index() -> String {
    let [preferred, other] = cel_conditions();
    let index = |condition: &str| format!("object.spec.containers.map(c, {condition}).indexOf(true)");
    format!("object.spec.containers.exists(c, {preferred}) ? {} : {}", index(&preferred), index(&other))
}

/// Returns two CEL conditions that test whether a container `c` runs the server, mirroring [`index`]. The first uses the pod's
/// annotations and the container's ports, and the second is the fallback based on its image.
fn cel_conditions() -> [String; 2] {
    let name = cel_annotation("container", "''");
    let port = cel_annotation("port", &format!("'{PORT_DEFAULT}'"));
    let products = PRODUCTS.join("|");
    let variants = VARIANTS.join("|");
    let ports = "c.?ports.orValue([])";
    let command = cel_command_line("c");
    [
        format!(
            "({name} != '' ? c.name == {name} : {} && {ports}.exists(p, string(p.containerPort) == {port}))",
            cel_is_of_product()
        ),
        format!(
            "({name} == '' && c.image.matches('(^|/)({products})({variants})([:@][^/]*)?$') && \
             !{command}.contains('sentinel') && !{ports}.exists(p, p.containerPort == {SENTINEL_PORT}) && \
             (size({ports}) > 0 || {command}.matches('^$|^-|^[^ ]*[.]conf|-server')))"
        ),
    ]
}

fn runs_server(container: &Value) -> bool {
    let name = image_name(container).split([':', '@']).next().unwrap_or_default();
    let is_plain = PRODUCTS
        .iter()
        .any(|product| name.strip_prefix(product).is_some_and(|rest| VARIANTS.contains(&rest)));
    let command = command_line(container);
    let is_sentinel = command.contains("sentinel") || ports(container).any(|port| port == SENTINEL_PORT);
    let first = command.split(' ').next().unwrap_or_default();
    let is_for_server = command.is_empty()
        || first.starts_with('-')
        || first.contains(".conf")
        || command.contains("-server");
    is_plain && !is_sentinel && (ports(container).next().is_some() || is_for_server)
}

/// Returns the names of any other containers that run a server, besides the one at `index`.
pub(super) fn other_servers(pod: &Value, index: usize) -> Vec<String> {
    let others = items(&pod["spec"]["containers"]).iter().enumerate().filter(|(at, _)| *at != index);
    let servers = others.map(|(_, container)| container).filter(|container| runs_server(container));
    servers.filter_map(|container| container["name"].as_str()).map(str::to_owned).collect()
}

/// Returns the server's port. The annotation takes precedence, then 6379 if the container declares it, then its first declared
/// port. If it declares none, the `--port` in its command is used, or else 6379.
pub(super) fn port(pod: &Value, server: &Value) -> String {
    let is_default = annotation(pod, "container").is_some() || ports(server).any(|port| port == PORT_DEFAULT);
    let own = match ports(server).next() {
        Some(first) => (!is_default).then_some(first),
        None => port_option(&command_line(server)),
    };
    annotation(pod, "port").map_or_else(|| own.unwrap_or(PORT_DEFAULT).to_string(), str::to_owned)
}

fn port_option(command: &str) -> Option<u64> {
    let values = command.split("--port ").skip(1).filter(|rest| !rest.starts_with('0'));
    values
        .filter_map(|rest| rest.split(|letter: char| !letter.is_ascii_digit()).next())
        .find_map(|digits| digits.parse().ok())
}

pub(super) fn cel_port() -> String {
    let ports = "variables.server.?ports.orValue([])";
    let name = cel_annotation("container", "''");
    let with_default = format!("({} + ' --port {PORT_DEFAULT}')", cel_command_line("variables.server"));
    let option = format!("{with_default}.find('--port [1-9][0-9]*').replace('--port ', '')");
    let is_default = format!("{name} != '' || {ports}.exists(p, p.containerPort == {PORT_DEFAULT})");
    let declared = format!("{is_default} ? '{PORT_DEFAULT}' : string({ports}[0].containerPort)");
    cel_annotation("port", &format!("size({ports}) == 0 ? {option} : ({declared})"))
}

pub(super) fn words(container: &Value) -> impl Iterator<Item = &str> {
    super::own_command(container).iter().chain(items(&container["args"])).filter_map(Value::as_str)
}

fn command_line(container: &Value) -> String {
    words(container).collect::<Vec<_>>().join(" ")
}

fn cel_command_line(container: &str) -> String {
    format!("({container}.?command.orValue([]) + {container}.?args.orValue([])).join(' ')")
}

/// Returns whether every container in the pod has a Redis-related image, such as the server, its exporter or Sentinel.
pub(super) fn has_only_products(pod: &Value) -> bool {
    items(&pod["spec"]["containers"]).iter().all(is_of_product)
}

pub(super) fn cel_has_only_products() -> String {
    format!("object.spec.containers.all(c, {})", cel_is_of_product())
}

pub(super) fn is_official(container: &Value) -> bool {
    let image = container["image"].as_str().unwrap_or_default();
    let path = image.rsplit_once('/').map(|(path, _)| path).filter(|path| *path != "docker.io");
    let owner = path.and_then(|path| path.rsplit('/').next()).unwrap_or("library");
    let name = image_name(container).split([':', '@']).next().unwrap_or_default();
    OFFICIAL.contains(&&*format!("{owner}/{name}"))
}

/// Returns whether a stand-in would be found before the container's entrypoint.
pub(super) fn finds_stand_in(container: &Value) -> bool {
    let is_first = |path: &Value| path.as_str().is_some_and(|path| path.starts_with(super::STAND_IN_DIR));
    let mut paths = items(&container["env"]).iter().filter(|variable| variable["name"] == "PATH");
    is_official(container) && paths.all(|path| is_first(&path["value"]))
}

pub(super) fn cel_is_official() -> String {
    format!(
        "variables.server.image.matches('^((docker[.]io/)?redis|(.*/)?({}))([:@][^/]*)?$')",
        OFFICIAL.join("|")
    )
}

fn is_of_product(container: &Value) -> bool {
    PRODUCTS.iter().any(|product| image_name(container).contains(product))
}

fn cel_is_of_product() -> String {
    format!("c.image.matches('({})[^/]*$')", PRODUCTS.join("|"))
}

fn image_name(container: &Value) -> &str {
    container["image"].as_str().and_then(|image| image.rsplit('/').next()).unwrap_or_default()
}

fn ports(container: &Value) -> impl Iterator<Item = u64> {
    items(&container["ports"]).iter().filter_map(|port| port["containerPort"].as_u64())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_official_image_is_recognized_in_any_registry() {
        let is_official = |image: &str| is_official(&serde_json::json!({ "image": image }));
        for image in
            ["redis", "docker.io/redis:7", "a.org:1/b/library/redis@sha256:1", "valkey/valkey:8-alpine"]
        {
            assert!(is_official(image), "{image}");
        }
        for image in ["bitnami/redis", "a.org/redis:7", "valkey", "redis-stack", "valkey/valkey-bundle"] {
            assert!(!is_official(image), "{image}");
        }
    }

    #[test]
    fn a_server_is_recognized_with_any_port_or_none() {
        let cases = [
            ("{image: 'redis:7.0'}", Some((0, "6379"))),
            (
                "{image: 'a/valkey-bundle@sha256:1', args: [--port, '6380'], ports: [{containerPort: 6380}]}",
                Some((0, "6380")),
            ),
            (
                "{image: redis, command: [sleep, '9']}, {image: redis, command: [sh, -c, redis-server]}",
                Some((1, "6379")),
            ),
            (
                "{image: redis}, {image: my-redis, ports: [{containerPort: 1}, {containerPort: 6379}]}",
                Some((1, "6379")),
            ),
            ("{image: redis, command: [sh, -c, 'exec redis-server --port 7000;']}", Some((0, "7000"))),
            ("{image: redis, args: [--port, '0']}", Some((0, "6379"))),
            ("{image: redis, command: [redis-cli, ping]}", None),
            ("{image: redis, args: [s.conf, --sentinel]}", None),
            ("{image: redis, command: [start.sh], ports: [{containerPort: 26379}]}", None),
            ("{image: redis_exporter, ports: [{containerPort: 9121}]}", None),
            ("{image: redis/redisinsight}", None),
        ];
        for (containers, expected) in cases {
            let pod: Value =
                serde_saphyr::from_str(&format!("spec: {{containers: [{containers}]}}")).unwrap();
            let found = index(&pod).map(|index| (index, port(&pod, &pod["spec"]["containers"][index])));
            assert_eq!(found, expected.map(|(index, port)| (index, port.to_owned())), "{containers}");
        }
    }
}
