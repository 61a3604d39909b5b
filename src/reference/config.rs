//! Generates `docs/configuration.md`. Tests check its keys and defaults against the config parser.

use std::collections::BTreeSet;

use segue_config::{ConfigError, Settings, hook::Placeholder};
use segue_core::Protocol;
use segue_lab::test_ca::TestCa;
use segue_redis::Redis;

use super::{code, table};
use Preset::{Is, Like, Required, Unset};

#[derive(Clone, Copy)]
enum Preset {
    Required,
    Unset,
    /// A TOML value that has the same effect as omitting the key.
    Is(&'static str),
    /// A prose description of a default that depends on other settings.
    Like(&'static str),
}

struct Table {
    header: &'static str,
    about: &'static str,
    /// The table's rows: one or more space-separated key names, their default, and their meaning.
    keys: &'static [(&'static str, Preset, &'static str)],
}

const INTRODUCTION: &str = "# Configuration

A sidecar reads one TOML file of up to 1 MiB, in UTF-8. `segue deploy` and `segue init` write it, `segue sample` prints examples, and
`segue check --config FILE` reports every error with its line. Unknown keys are errors. Relative paths start at the file's directory.

Times are strings such as `\"90s\"` or `\"1h 30m\"`, up to 366 days, unless the key ends in a unit. Certificates and keys are PEM files.

";

#[rustfmt::skip]
const TABLES: &[Table] = &[
    Table { header: "[node]", about: "This node and its server.", keys: &[
        ("id", Required, "Up to 64 letters, digits, `-`, `_` and `.`, starting with a letter or digit. `store` is reserved."),
        ("protocol", Required, "`\"redis\"` for Redis, Valkey and Redict; `\"passthrough\"` for any TCP protocol whose releases are compatible; `\"moosefs\"`, `\"zookeeper\"` or the path of a [`.ksy` file](described.md)."),
        ("store", Required, "The server's `host:port`."),
        ("release", Is("\"auto\""), "`\"auto\"` queries the server. A fixed release, such as `\"redis-8.0\"`, prevents upgrades. A described protocol needs one, unless its messages or the [`see` command](driver.md) report it."),
        ("username password_file", Unset, "The sidecar's [login](rights.md). The file holds only the password, up to 4,096 bytes."),
        ("sentinel_username sentinel_password_file", Unset, "The login for [Sentinels](master.md#with-sentinel). It is sent only to hosts from which a Sentinel is connected to the server."),
        ("bus_port", Like("the server's port + 10000"), "The port of the cluster bus."),
        ("tls", Like("`true` with `[tls]`"), "Whether the server uses TLS."),
        ("number", Like("the order of the IDs"), "Position among the replicas in an upgrade, lowest first: 0 to 65535."),
        ("witness", Is("false"), "Makes this a [witness](mesh.md#two-nodes), which needs only `id`."),
    ] },
    Table { header: "[[peer]]", about: "Another node.", keys: &[
        ("id store", Required, "As in the peer's own `[node]`."),
        ("release", Is("\"auto\""), "The release to assume if the peer reports none that Segue knows, or only imitates Redis."),
        ("username password_file bus_port tls witness", Like("those of the keys in `[node]`"), "The same settings for the peer. It doesn't inherit their values from `[node]`."),
        ("mesh", Unset, "The peer's `mesh.listen`. Without it, the peer is not a member of the mesh."),
        ("dial", Like("this node's link to the peer, or its `store`"), "The address that this node's server replicates from while the peer is master."),
    ] },
    Table { header: "[[link]]", about: "An address at which the sidecar accepts connections. Except on a witness, at least one link or `[intercept]` is required. \
        If a server's `protected-mode` may refuse other hosts, its links admit only peers and clients with a certificate.", keys: &[
        ("listen", Required, "IP address and port."),
        ("to", Required, "`\"store\"` for replicas of this node, a peer's ID for this node's server to replicate from, or `\"master\"` for [clients](clients.md)."),
        ("carry", Is("true"), "With `to = \"master\"`: whether connections survive a switchover."),
        ("peer", Unset, "With `to = \"store\"`: the peer that connects here, if its address doesn't identify it."),
        ("bus", Is("false"), "Carries the cluster bus. The server must announce its links as `cluster-announce-port` and `cluster-announce-bus-port`."),
        ("tls", Like("`true` with `[tls]`"), "Whether incoming connections use TLS."),
    ] },
    Table { header: "[translation]", about: "A release is written `redis-8.0`. Where a patch changed the protocol, as `redis-8.0.6` did, the short name means the most conservative patch.", keys: &[
        ("mode", Is("\"auto\""), "`\"auto\"` sends each peer what its release understands, a release sends nothing newer, `\"off\"` passes all bytes unchanged, and `\"shadow:redis-6.0\"` acts as `\"auto\"` but counts what 6.0 would lose."),
        ("loss", Is("\"refuse\""), "For [content that the receiver can't hold](redis.md#losses): `\"refuse\"` closes the link, `\"degrade\"` omits and counts it."),
        ("second_connection", Is("\"strip\""), "For dual-channel syncs on translated links: `\"strip\"` makes the servers use one connection. `\"translate\"` allows two, which must pass through the same sidecar; set it on every sidecar of the link, and give Valkey's `masteruser` the right `+sync`."),
    ] },
    Table { header: "[intercept]", about: "[Redirection by the kernel](intercept.md).", keys: &[
        ("mode", Required, "With `\"redirect\"` the server sees the sidecar's address, with `\"tproxy\"` the peer's."),
        ("on_failure", Required, "While no sidecar runs, `\"open\"` lets servers connect directly, and `\"closed\"` refuses connections."),
        ("store_user store_cgroup", Unset, "The server's user, or its cgroup v2, such as `\"system.slice/redis-server.service\"`. One is required unless `outbound_ports = []`."),
        ("inbound_ports", Like("the server's port"), "Ports of this node to intercept."),
        ("outbound_ports", Like("the peers' ports"), "Ports of other nodes to intercept."),
        ("bus", Is("false"), "Also intercepts the cluster bus. Don't list its ports above."),
        ("plain_ports", Unset, "With `[tls]`: other ports that don't use TLS."),
        ("include", Like("all"), "Address ranges whose incoming connections are intercepted."),
        ("exclude", Unset, "Address ranges to leave alone, such as `[\"10.9.0.0/16\"]`."),
        ("ipv4 ipv6", Is("true"), "Address families to intercept."),
        ("inbound_listen_port", Is("15001"), "Where the sidecar receives incoming connections. With `mark = 0`, `0` opens no such port."),
        ("outbound_listen_port", Is("15002"), "Where it receives outgoing ones."),
        ("mark", Is("0x6d"), "Firewall mark of the sidecar's own connections. The next number is used too, also as a routing table, which rules out 252 to 254. Only the bytes that these two occupy are changed. `0` sets no mark."),
    ] },
    Table { header: "[tls]", about: "[TLS between servers](tls.md).", keys: &[
        ("certificate_file key_file", Required, "The sidecar's certificate, and its key without a passphrase."),
        ("client_certificate_file client_key_file", Like("the pair above"), "What the sidecar presents to servers, if its certificate is only for `serverAuth`."),
        ("ca_file", Required, "The CAs of the servers and their clients."),
        ("auth_clients", Is("\"yes\""), "Whether incoming connections need a certificate: `\"yes\"`, `\"no\"` or `\"optional\"`."),
        ("verify_name", Is("false"), "Requires a server's certificate to match the host in `store`."),
    ] },
    Table { header: "[mesh]", about: "[Agreement between the sidecars](mesh.md), which upgrades need. Set either `listen` for the built-in Raft, or `etcd`.", keys: &[
        ("listen", Unset, "This sidecar's address for the others."),
        ("certificate_file key_file ca_file", Unset, "Mutual TLS between the sidecars, required unless all are on loopback."),
        ("verify_name", Is("false"), "Requires a member's certificate to have its ID as DNS name or common name."),
        ("election_timeout_ms", Is("1000"), "Silence after which the Raft leader is replaced: 100 to 60000."),
        ("propose_timeout_ms", Is("5000"), "Timeout of an agreement, with Raft or etcd: 100 to 600000."),
        ("etcd", Unset, "URLs of 1 to 16 members of an etcd."),
        ("etcd_cluster", Unset, "This cluster's unique name in etcd. Required with `etcd`."),
        ("etcd_prefix", Is("\"/segue/\""), "Prefix of all keys, ending in `/`."),
        ("etcd_user etcd_password_file", Unset, "A login with `readwrite` permission for the prefix."),
        ("etcd_ca_file", Unset, "The CA of etcd's certificates. Required for `https`."),
        ("etcd_certificate_file etcd_key_file", Unset, "A client certificate."),
        ("etcd_lease_s", Is("5"), "Silence after which a sidecar loses the leadership: 2 to 60."),
    ] },
    Table { header: "[upgrade]", about: "The keys up to `return_master` are read on the node that runs `segue upgrade start`, whose flags override most of them.", keys: &[
        ("order", Is("\"secondaries-first\""), "Or `\"master-first\"`."),
        ("first", Unset, "IDs of replicas to upgrade before the others."),
        ("batch", Is("1"), "Replicas, or shards, to upgrade at once: 1 to 64."),
        ("canary", Is("0"), "Number of nodes after which the upgrade waits for `canary_soak`."),
        ("canary_soak", Like("`\"0s\"`"), "The length of that wait."),
        ("hold_before_master", Is("false"), "Pauses before the master is touched."),
        ("standby", Is("false"), "Leaves [one replica of each shard](standby.md) on the old release until `finalize`: `true`, or a list with the IDs of those replicas."),
        ("restart_master_within", Unset, "Restarts [a master that can't hand over its role](driver.md#a-master-that-keeps-its-role) in place, with this deadline. For [a single server](supported.md#a-single-server) whose files `[upgrade.host]` adapts, it is one hour."),
        ("one_way_master", Like("`false`"), "With `restart_master_within`: rules out a rollback once the new master has served."),
        ("soak", Is("\"0s\""), "Time on the new release before `finalize` is allowed."),
        ("finalize", Is("\"manual\""), "Or a delay, such as `\"after 24h\"`."),
        ("on_failure", Is("\"pause\""), "`\"rollback\"` rolls back all nodes once one has failed or an upgraded server has crashed, unless that would lose data."),
        ("attempts_max", Is("3"), "Attempts for each step: 1 to 16."),
        ("step_time_max", Like("5 minutes without progress"), "Timeout of a step."),
        ("gate_time_max", Like("10 minutes without progress"), "Time after which a closed gate pauses the upgrade."),
        ("return_master", Is("false"), "Finally moves the master role back to the node that had it, [whose address keeps working](clients.md#a-fixed-address) meanwhile."),
        ("ignore_settings", Unset, "Settings, `\"user NAME\"` and `\"module NAME\"` that may [differ](hosts.md#what-the-preflight-proves) between nodes and after a restart, and each `\"server PORT\"` that may share the package."),
        ("save_roles", Is("\"auto\""), "How a server's new role gets into its [config files](switchover.md#saving-the-roles): `\"auto\"`, `\"rewrite\"` or `\"off\"`, which needs `[upgrade.hooks]`. For `hand-over`, `SEGUE_SAVE_ROLES` overrides it."),
        ("losses_max", Is("0"), "Omitted items at which gates still open."),
        ("lag_bytes_max", Is("1048576"), "Lag at which a replica still counts as in sync."),
        ("sample_keys", Is("100"), "Keys to compare with the master at a gate. The Redis driver compares at most 10,000."),
        ("disk_free_bytes_min", Is("67108864"), "Free space required in `state.dir` and `data_dir`."),
        ("data_dir", Unset, "The server's data directory."),
        ("pause_time_max", Is("\"5s\""), "Longest write pause of a switchover."),
        ("start_as_secondary", Is("false"), "Declares that the server starts as a replica although the `start` hook doesn't receive the master."),
        ("driver", Is("\"redis\""), "`\"exec\"` uses [your own commands](driver.md)."),
        ("host hooks exec", Unset, "The tables below."),
    ] },
    Table { header: "[upgrade.host]", about: "Makes Segue [restart the server itself](hosts.md).", keys: &[
        ("kind", Required, "`\"packages\"` or `\"directory\"`."),
        ("program", Unset, "For directories: the path of the server's binary, with `VERSION` in place of its number."),
        ("socket", Like("`/run/segue-host.sock` for packages"), "The socket of the unit that runs steps as root. Without one, they run as the sidecar's user."),
    ] },
    Table { header: "[upgrade.hooks]", about: "[Hooks](hooks.md), each a list of a binary and its arguments, which may contain [placeholders](#placeholders). The first four are required without `[upgrade.host]`.", keys: &[
        ("stop", Unset, "Stop the server, and keep it stopped."),
        ("set_aside", Unset, "If `{data}` is `move`, the next release can't read the data files: convert or move them. If it is `keep`, leave them."),
        ("install", Unset, "Install `{release}`, which in a rollback is the old one."),
        ("start", Unset, "Start the server as a replica of `{master}`. In a Redis Cluster, keep `nodes.conf`, omit `replicaof` and set `start_as_secondary`."),
        ("check_start", Unset, "Check that `{release}` would start (`check-start.sh`). It runs for both releases in the preflight, and again before a rollback. Without it, Segue scans the config for unknown options."),
        ("save_snapshot", Unset, "Save a snapshot on one replica per shard before the upgrade (`save-snapshot.sh`), and print its location last."),
        ("master_moved", Unset, "[Redirect clients](master.md#load-balancers) to this node."),
        ("event", Unset, "[Send a notification](deploy.md#get-notified)."),
        ("time_max", Like("5 minutes without progress"), "Timeout of each hook."),
    ] },
    Table { header: "[upgrade.exec]", about: "The commands of [`driver = \"exec\"`](driver.md).", keys: &[
        ("see follow switch compare", Required, "Each a list of a binary and its arguments."),
        ("time_max", Is("\"30s\""), "Timeout of each command."),
    ] },
    Table { header: "[admin]", about: "The [admin API](operations.md#access) and the status page.", keys: &[
        ("listen", Is("\"127.0.0.1:9901\""), "Its TCP address."),
        ("socket", Like("`admin.sock` in `state.dir`"), "A Unix socket with the same API, for the sidecar's user, root and `group`."),
        ("group", Unset, "A group of the sidecar's user whose members may use the socket. Requires `socket`."),
        ("token_file", Unset, "Changes and values then need the socket, this token or a certificate. Generated configs set it."),
        ("hide_keys", Is("false"), "Requires the same proof for `segue tap` and for the names of keys. Other clients don't get the keys in a message. Text from a hook, a server, a translator or an older sidecar is cut at its first quotation mark. Generated configs set it."),
        ("certificate_file key_file ca_file", Unset, "The port also accepts TLS. Changes and values then need the socket, the token or a certificate from this CA."),
        ("hosts", Unset, "Additional host names by which clients reach the API, if they contain a dot."),
    ] },
    Table { header: "[metrics]", about: "The [metrics](metrics.md).", keys: &[
        ("listen", Like("`\"127.0.0.1:9464\"` without this table"), "The address of `/metrics`."),
    ] },
    Table { header: "[state]", about: "What must survive a restart.", keys: &[
        ("dir", Like("`\"segue-state\"` without this table"), "Its directory."),
    ] },
    Table { header: "[log]", about: "The log goes to standard error.", keys: &[
        ("format", Is("\"text\""), "Or `\"json\"`."),
        ("level", Is("\"info\""), "`\"error\"`, `\"warn\"`, `\"info\"`, `\"debug\"` or `\"trace\"`."),
    ] },
    Table { header: "[limits]", about: "`segue status --details` shows the use of each limit. Timeouts range from 1 ms to an hour. \
        Each link also needs two file descriptors, and stops reading while 128 KiB or a full pipe wait for its receiver.", keys: &[
        ("links_max", Is("20000"), "Open links, up to 65535. Further connections are refused."),
        ("undecided_links_max", Is("10000"), "Of those, links not yet identified as a client or a replica."),
        ("held_bytes_max", Is("67108864"), "Largest command or packed value that can be rewritten, 64 KiB to 16 GiB. A larger one closes the link, unless it is [streamed](redis.md#large-values)."),
        ("held_bytes_total_max", Is("1073741824"), "Bytes buffered by all links, up to 1 TiB. At the limit, new connections are refused and links take turns with large values. Memory peaks at this plus `held_bytes_max`, plus an eighth."),
        ("handshake_bytes_max", Is("65536"), "Largest command before the stream starts, 1 KiB to 16 MiB."),
        ("offset_marks_max", Is("262144"), "Entries in a link's offset map, 16 to 67108864. Beyond that, acknowledgements are rounded down."),
        ("pipes_max", Is("128"), "Kernel pipes for bulk data, up to 4096; without one, data is copied. Each takes two descriptors and up to 256 KiB, the first 16 up to 1 MiB."),
        ("handshake_timeout_ms", Is("10000"), "Time to complete a command before the stream starts. Idle connections are not affected."),
        ("dial_timeout_ms", Is("5000"), "Time to connect to a server."),
        ("probe_timeout_ms", Is("2000"), "Time for a server to report its release."),
        ("tls_handshake_timeout_ms", Is("5000"), "Time for a TLS handshake."),
        ("pairing_timeout_ms", Is("5000"), "Time for the second connection of a dual-channel sync to arrive."),
        ("drain_ms", Is("10000"), "Time for a snapshot to finish before its link is closed."),
    ] },
];

#[rustfmt::skip]
const PLACEHOLDERS: &[[&str; 2]] = &[
    ["`{release}`, `{from}`, `{to}`", "the release that the node is to run; those of the upgrade, also in a rollback"],
    ["`{data}`", "`move` or `keep`, for `set_aside`"],
    ["`{node}`, `{store}`", "the node's ID and its server's address"],
    ["`{master}`", "the address to replicate from"],
    ["`{old_master}`, `{new_master}`", "for `master_moved`: the old master's own address, and the one at which other nodes reach the new master"],
    ["`{{`, `}}`", "a literal brace"],
];

/// Returns two sample configs that together cover every variant of every config table.
fn configs(ca: &TestCa) -> [String; 2] {
    let common = format!(
        "[node]\nid = 'n1'\nprotocol = 'redis'\nstore = '127.0.0.1:6401'\n[[link]]\nlisten = '127.0.0.1:7400'\nto = 'master'\n\
         [translation]\n[intercept]\nmode = 'redirect'\non_failure = 'open'\nstore_user = 'root'\n\
         [admin]\n[metrics]\nlisten = '127.0.0.1:9464'\n[state]\ndir = 'segue-state'\n[log]\n[limits]\n{}\n\
         [[peer]]\nid = 'n2'\nstore = '127.0.0.2:6401'\n",
        ca.issue("segue").unwrap().sidecar_table().trim()
    );
    [
        format!(
            "{common}mesh = '127.0.0.2:9902'\n[mesh]\nlisten = '127.0.0.1:9902'\n[upgrade]\n[upgrade.host]\nkind = 'directory'\nprogram = '/opt/redis-VERSION/redis-server'\n"
        ),
        format!(
            "{common}[mesh]\netcd = ['http://127.0.0.1:2379']\netcd_cluster = 'c'\n[upgrade]\ndriver = 'exec'\n\
             [upgrade.exec]\nsee = ['true']\nfollow = ['true']\nswitch = ['true']\ncompare = ['true']\n\
             [upgrade.hooks]\nstop = ['true']\nset_aside = ['true']\ninstall = ['true']\nstart = ['true', '{{master}}']\n"
        ),
    ]
}

fn parse(ca: &TestCa, text: &str) -> Result<Settings, ConfigError> {
    let mut settings =
        Settings::parse(&ca.folder().join("segue.toml"), text, &[(&Redis as &dyn Protocol).into()])?;
    // Warnings have line numbers, which an added key changes.
    settings.config.warnings.clear();
    Ok(settings)
}

fn with_line(config: &str, header: &str, line: &str) -> Option<String> {
    let header = format!("{header}\n");
    config.contains(&header).then(|| config.replacen(&header, &format!("{header}{line}\n"), 1))
}

/// Returns the valid keys that the parser lists in its error for the unknown key in `text`.
fn expected(ca: &TestCa, text: &str) -> Vec<String> {
    let error = parse(ca, text).unwrap_err().to_string();
    let (_, names) = error.split_once("expected one of ").unwrap_or_else(|| panic!("{error}"));
    names.trim().split(", ").map(str::to_owned).collect()
}

#[test]
fn the_tables_have_exactly_the_keys_of_the_parser() {
    let ca = TestCa::new("docs").unwrap();
    let configs = configs(&ca);
    for Table { header, keys, .. } in TABLES {
        let texts = configs.iter().filter_map(|config| with_line(config, header, "zzz = 1"));
        let known: BTreeSet<_> = texts.flat_map(|text| expected(&ca, &text)).collect();
        let listed = keys.iter().flat_map(|(names, ..)| names.split(' '));
        assert_eq!(listed.map(str::to_owned).collect::<BTreeSet<_>>(), known, "{header}");
    }
    for name in expected(&ca, &format!("zzz = 1\n{}", configs[0])) {
        assert!(TABLES.iter().any(|table| table.header.trim_matches(['[', ']']) == name), "{name}");
    }
}

#[test]
fn each_default_has_the_effect_of_omitting_its_key() {
    let ca = TestCa::new("docs").unwrap();
    let configs = configs(&ca).map(|text| (parse(&ca, &text).unwrap(), text));
    for Table { header, keys, .. } in TABLES {
        for (names, default, _) in *keys {
            let Is(value) = default else { continue };
            for line in names.split(' ').map(|name| format!("{name} = {value}")) {
                let is_unchanged = |(config, text): &(Settings, String)| {
                    with_line(text, header, &line)
                        .is_some_and(|text| parse(&ca, &text).is_ok_and(|other| other == *config))
                };
                assert!(configs.iter().any(is_unchanged), "{header} {line} is not the default");
            }
        }
    }
}

#[test]
fn the_page_is_current() {
    let mut page = INTRODUCTION.to_owned();
    for Table { header, about, keys } in TABLES {
        let rows = keys.iter().map(|(names, default, meaning)| {
            let default = match default {
                Required => "required".to_owned(),
                Unset => "none".to_owned(),
                Is(value) => code([value]),
                Like(text) => (*text).to_owned(),
            };
            [code(names.split(' ')), default, (*meaning).to_owned()]
        });
        page += &format!("## `{header}`\n\n{about}\n\n{}", table(["key", "default", "meaning"], rows));
    }
    let placeholders = table(["placeholder", "value"], PLACEHOLDERS.iter().map(|row| row.map(str::to_owned)));
    page += &format!(
        "## Placeholders\n\n{placeholders}Each address also comes in parts, such as `{{master_host}}` and `{{master_port}}`."
    );
    for placeholder in Placeholder::ALL {
        let whole = placeholder.name().trim_end_matches("_host").trim_end_matches("_port");
        assert!(placeholders.contains(&format!("`{{{whole}}}`")), "{whole}");
    }
    super::check("configuration", &page);
}
