//! The rules for a pod. An init container installs them once, so the sidecar needs no privileges.

use segue_config::intercept::{OUTBOUND_LISTEN_PORT_DEFAULT, POD_GROUP};

use super::{InterceptError, apply::nft};

/// Redirects the connections of this network namespace to these ports on other hosts, except those of the sidecar's group.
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
                oifname != \"lo\" tcp dport {{ {ports} }} meta skgid != {POD_GROUP} redirect to :{OUTBOUND_LISTEN_PORT_DEFAULT}
            }}
        }}\n"
    );
    nft(&["-f", "-"], &rules).map(drop)
}
