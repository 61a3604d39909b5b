//! `docs/security.md`, with the ports and file names that the code uses.

use segue_config::{
    ADMIN_DEFAULT, METRICS_DEFAULT,
    admin::TOKEN_FILE,
    intercept::{INBOUND_LISTEN_PORT_DEFAULT, OUTBOUND_LISTEN_PORT_DEFAULT},
};
use segue_hosts::helper::ROOT_STATE_DIR;
use segue_ops::init::{Instance, SECRET_FILES, USUAL, hooks::PASSWORD_FILE};

use super::table;

#[rustfmt::skip]
const PRIVILEGES: &[[&str; 3]] = &[
    ["the sidecar", "the user `segue`, in a sandboxed unit; with interception also `CAP_NET_ADMIN`", "Relaying links, and keeping the nftables rules in place."],
    ["`segue intercept install` and `remove`", "root, when the unit starts and stops", "Adding and deleting the rules."],
    ["`segue-host@.service`", "root, for one step at a time", "Stopping, installing and starting the server. [A request](hosts.md#kinds-of-host) contains no path or command."],
    ["`segue-hook@.service`", "root, only [if you set it up](hooks.md#run-hooks-as-root)", "Running root-owned scripts in `/etc/segue/hooks`."],
    ["`segue deploy`, `remove`, `check --live`, `rehearse`", "SSH as root or with sudo", "Installing, checking and removing the sidecars. Other commands need only TCP forwarding and the token."],
    ["the sidecar's login to the servers", "[these ACL rules](rights.md)", "Reading the state, and moving the master role. With `deploy`, it is the server's own password unless you specify `--username`."],
    ["the init container `segue-init`", "`NET_ADMIN`, except in [front mode](kubernetes.md#restricted-namespaces)", "Redirecting the server's connections within its pod."],
];

#[rustfmt::skip]
const PROOFS: &[[&str; 2]] = &[
    ["root and the sidecar's user", "the Unix socket. Commands find it in the config of a pod, or in `/etc/segue/segue.toml` if that has the address they query. Otherwise add `--config`."],
    ["members of the group `segue`", "the token in `admin.token` beside that config, which commands read themselves"],
    ["the operator's machine", "a copy of that token. If it is missing or out of date, the command fetches it with sudo."],
    ["other clients", "the token, by `--token-file` or an `Authorization: Bearer` header; or a [client certificate](configuration.md#admin)"],
];

#[rustfmt::skip]
fn ports() -> Vec<[String; 3]> {
    let row = |port: String, purpose: &str, protection: &str| [port, purpose.to_owned(), protection.to_owned()];
    vec![
        row(USUAL.mesh.to_string(), "The mesh. **The only new port that a firewall must allow between deployed hosts.**", "Mutual TLS, with the cluster's own CA."),
        row(ADMIN_DEFAULT.port().to_string(), "The admin API and the status page.", "Loopback only. Anybody there can read the status; changes need [proof of identity](#proof-of-identity)."),
        row(METRICS_DEFAULT.port().to_string(), "Metrics and health probes.", "Loopback only; in a pod, the pod's address. It has no login, and shows no keys or values."),
        row(format!("{INBOUND_LISTEN_PORT_DEFAULT}, {OUTBOUND_LISTEN_PORT_DEFAULT}"), "Intercepted connections, inbound and outbound.", "The server's own login and TLS. With `tproxy`, a firewall sees only the server's port."),
        row(format!("{}, {}", USUAL.link, USUAL.bus_link), "Explicit links for replication and the cluster bus, from `init --links`.", "The server's own login and TLS. The server sees the sidecar's address instead of the client's."),
    ]
}

#[rustfmt::skip]
fn secrets() -> Vec<[String; 3]> {
    let row = |file: String, content: &str, readers: &str| [file, content.to_owned(), readers.to_owned()];
    let sidecar = Instance::default();
    let beside_config = |name: &str| format!("`{}/{name}`", sidecar.directory());
    let group = "root and the group `segue`";
    vec![
        row(beside_config(PASSWORD_FILE), "The password of the servers.", group),
        row(beside_config("sentinel.password"), "The password of the Sentinels, if they have one.", group),
        row(beside_config(TOKEN_FILE), "The token of the admin API.", group),
        row(beside_config("mesh.key"), "The sidecar's key for the mesh.", group),
        row(beside_config("store.key"), "With TLS, the sidecar's key for the servers. `deploy` copies the server's own.", group),
        row(format!("`{}`", sidecar.state_dir()), "The upgrade's journal with the output of hooks, and the scripts of carried clients.", "the user `segue`"),
        row(format!("`{ROOT_STATE_DIR}`"), "The server's settings from before the upgrade.", "root"),
        row("`~/.local/state/segue/NAME`".to_owned(), "On the operator's machine: the key of the mesh's CA, and every token. After `init`, the CA is in `segue-nodes/ca`.", "the operator"),
    ]
}

#[test]
fn the_page_is_current() {
    let secrets = table(["file", "content", "readable by"], secrets());
    for file in SECRET_FILES.iter().filter(|file| !file.ends_with(".crt")) {
        assert!(secrets.contains(file), "{file}");
    }
    let page = format!(
        "# Security\n\nThe ports, privileges and secrets of a sidecar whose config comes from `deploy`, `init` or `inject`. Each further \
         sidecar on a host adds 10 to these ports, and has its server's port in its paths.\n\n\
         ## Ports\n\n{}## Privileges\n\n{}## Secrets\n\n{secrets}\
         ## Proof of identity\n\n[The admin API](operations.md#access) accepts these:\n\n{}\
         ## Routes of the admin API\n\n\
         * `GET /v1/{{status,losses,translation,audit,tap,upgrade,upgrade/report,challenge}}`\n\
         * `PUT /v1/{{translation,translation/all,config/reload}}`\n\
         * `POST /v1/upgrade/{{plan,start,pause,resume,abort,rollback,finalize,forget}}`, which return 404 without a mesh, 409 in the \
         wrong phase, and 503 without a majority\n\n\
         A request without the proof that it needs gets 401.",
        table(["port", "purpose", "protection"], ports()),
        table(["part", "runs with", "needed for"], PRIVILEGES.iter().map(|row| row.map(str::to_owned))),
        table(["who", "proof"], PROOFS.iter().map(|row| row.map(str::to_owned))),
    );
    super::check("security", &page);
}
