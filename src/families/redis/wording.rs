//! Redis-specific wording for the messages of `segue init` and `segue check`.

use segue_store::family::Wording;

pub const WORDING: Wording = Wording {
    manager: "Sentinel",
    manager_guide: "docs/master.md, With Sentinel",
    unprotected: "the server has no password, so its protected-mode refuses everyone there whose address no [[peer]] names; \
                  for others, set a password in the server, or auth_clients = \"yes\" under [tls]",
    tls_port: "tls-port",
    enable_tls: "set tls-replication yes there (in a cluster with shards, tls-cluster yes too)",
    example_program: "/opt/redis-VERSION/bin/redis-server",
    example_user: "redis",
};
