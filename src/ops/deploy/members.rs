//! Reads and edits the member list in a sidecar's existing config. Rerunning `segue deploy` changes only the nodes in that file,
//! and preserves the operator's edits.

use std::net::SocketAddr;

use anyhow::{Context, Result};
use segue_config::StoreAddress;
use serde::Deserialize;
use toml::{Spanned, Value};
use toml_edit::{DocumentMut, Item};

#[derive(Default, Deserialize)]
#[serde(default)]
pub struct Members {
    pub node: Member,
    pub peer: Vec<Member>,
    pub admin: Admin,
    pub mesh: Mesh,
    pub metrics: Metrics,
    intercept: Option<Intercept>,
}

#[derive(Default, Deserialize)]
pub struct Mesh {
    pub listen: Option<StoreAddress>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub struct Member {
    pub id: String,
    pub store: Option<StoreAddress>,
    pub mesh: Option<StoreAddress>,
    pub witness: bool,
    pub username: Option<String>,
}

#[derive(Default, Deserialize)]
pub struct Admin {
    pub listen: Option<StoreAddress>,
    pub token_file: Option<String>,
    ca_file: Option<String>,
}

impl Admin {
    /// Returns whether the admin API is usable without authentication.
    pub const fn is_open(&self) -> bool {
        self.token_file.is_none() && self.ca_file.is_none()
    }
}

#[derive(Default, Deserialize)]
struct Intercept {
    include: Option<Spanned<Vec<String>>>,
}

#[derive(Default, Deserialize)]
pub struct Metrics {
    pub listen: Option<StoreAddress>,
}

impl Metrics {
    /// Returns the listener if other hosts can reach it.
    pub fn open_listener(&self) -> Option<SocketAddr> {
        self.listen.as_ref()?.socket_addr().filter(|listen| !listen.ip().is_loopback())
    }
}

impl Member {
    pub fn address(&self) -> Option<&StoreAddress> {
        self.store.as_ref().or(self.mesh.as_ref())
    }
}

impl Members {
    pub fn parse(config: &str) -> Result<Self> {
        toml::from_str(config).context("the sidecar's segue.toml is invalid; correct or delete it")
    }

    /// Returns whether this config is for a standalone server. Such a config has no other servers and no `[intercept]` table, so
    /// the sidecar couldn't translate for a replica.
    pub fn is_single(&self) -> bool {
        self.node.store.is_some() && self.intercept.is_none() && self.peer.iter().all(|peer| peer.witness)
    }

    fn include(self) -> Option<Spanned<Vec<String>>> {
        self.intercept?.include
    }
}

/// Adds the peers that are in the `fresh` config but not in the `existing` one, and adds their hosts to `[intercept] include`.
pub fn add_joined(existing: &str, fresh: &str) -> Result<String> {
    let old = Members::parse(existing)?;
    let new = Members::parse(fresh)?;
    let document: toml_edit::DocumentMut = fresh.parse()?;
    let tables = document.get("peer").and_then(toml_edit::Item::as_array_of_tables).into_iter().flatten();
    let joined = tables.zip(&new.peer).filter(|(_, peer)| old.peer.iter().all(|known| known.id != peer.id));
    let joined: String = joined.map(|(table, _)| format!("\n[[peer]]\n{table}")).collect();
    let mut text = existing.to_owned();
    // An empty list includes everybody.
    if let (Some(include), Some(all)) =
        (old.include().filter(|include| !include.get_ref().is_empty()), new.include())
        && !joined.is_empty()
    {
        let span = include.span();
        let mut hosts = include.into_inner();
        let missing: Vec<_> = all.into_inner().into_iter().filter(|host| !hosts.contains(host)).collect();
        hosts.extend(missing);
        text.replace_range(span, &Value::from(hosts).to_string());
    }
    Ok(text + &joined)
}

/// Removes a peer from a config, and removes its `addresses` from `[intercept] include`.
pub fn remove_peer(config: &str, id: &str, addresses: &[String]) -> Result<String> {
    let mut document: DocumentMut = config.parse()?;
    match document.get_mut("peer") {
        Some(Item::ArrayOfTables(peers)) => {
            peers.retain(|peer| peer.get("id").and_then(Item::as_str) != Some(id))
        }
        Some(Item::Value(toml_edit::Value::Array(peers))) => {
            peers.retain(|peer| peer.as_inline_table().and_then(|peer| peer.get("id")?.as_str()) != Some(id));
        }
        _ => {}
    }
    let include = document
        .get_mut("intercept")
        .and_then(|table| table.as_table_like_mut()?.get_mut("include")?.as_array_mut());
    let stays = |host: &toml_edit::Value| addresses.iter().all(|address| host.as_str() != Some(address));
    // An empty list would include everybody.
    if let Some(include) = include.filter(|include| include.iter().any(stays)) {
        include.retain(stays);
    }
    Ok(document.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_joins_another_leaves_and_the_operators_edits_stay() {
        let peer = |number| format!("[[peer]]\nid = \"n{number}\"\nstore = \"10.0.0.{number}:6379\"");
        let fresh = format!(
            "[node]\nid = \"n1\"\n\n{}\n\n{}\n\n[intercept]\ninclude = [\"10.0.0.2\", \"10.0.0.3\"]\n",
            peer(2),
            peer(3)
        );
        let edited = format!(
            "# é\r\n[node]\r\nid = 'n1'\r\n{}\r\n[intercept]\r\ninclude = [\r\n'10.0.0.2', '10.9.0.0/16'] # mine",
            peer(2)
        );
        let merged = add_joined(&edited, &fresh).unwrap();
        let expected =
            format!("include = [\"10.0.0.2\", \"10.9.0.0/16\", \"10.0.0.3\"] # mine\n{}\n", peer(3));
        assert!(merged.starts_with("# é\r\n") && merged.ends_with(&expected), "{merged}");
        assert_eq!(add_joined(&merged, &fresh).unwrap(), merged);

        let left = remove_peer(&merged, "n2", &["10.0.0.2".to_owned()]).unwrap();
        let members = Members::parse(&left).unwrap();
        assert_eq!(members.peer.iter().map(|peer| &*peer.id).collect::<Vec<_>>(), ["n3"]);
        assert_eq!(members.include().unwrap().into_inner(), ["10.9.0.0/16", "10.0.0.3"]);
        assert!(left.starts_with("# é") && left.contains("# mine"), "{left}");
    }
}
