//! The rules for a pod. An init container installs them once, so the sidecar needs no privileges.

use segue_config::intercept::{OUTBOUND_LISTEN_PORT_DEFAULT, POD_GROUP};

use super::{InterceptError, apply::nft};

/// The UIDs of the Istio and Linkerd proxies. Their traffic is exempt because they forward the sidecar's own connections, which
/// would otherwise loop.
const MESH_PROXY_USERS: &str = "1337, 2102";

/// Redirects this network namespace's outgoing connections to `ports` on other hosts, except those made by the sidecar's group.
/// The rule runs before a service mesh's rules, so a link passes through the sidecar first and then through the service mesh.
///
/// # Errors
/// `nft` is missing, or this process lacks CAP_NET_ADMIN.
pub fn install(ports: &[u16]) -> Result<(), InterceptError> {
    let ports = ports.iter().map(u16::to_string).collect::<Vec<_>>().join(", ");
    let rules = format!(
        "table inet segue
        delete table inet segue
        table inet segue {{
            chain outbound {{
                type nat hook output priority -101; policy accept;
                oifname != \"lo\" tcp dport {{ {ports} }} meta skgid != {POD_GROUP} meta skuid != {{ {MESH_PROXY_USERS} }} \
                    redirect to :{OUTBOUND_LISTEN_PORT_DEFAULT}
            }}
        }}\n"
    );
    nft(&["-f", "-"], &rules).map(drop)
}
