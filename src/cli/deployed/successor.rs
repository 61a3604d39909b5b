//! The value of `segue hand-over --to`.

use std::str::FromStr;

use segue_config::{Config, StoreAddress, address::ParseStoreAddressError};
use segue_ops::{Error, deploy::Cluster};

#[derive(Clone, Debug, PartialEq)]
pub enum Successor {
    Address(StoreAddress),
    Node(String),
}

impl FromStr for Successor {
    type Err = ParseStoreAddressError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        if text.contains(':') || text.is_empty() {
            text.parse().map(Self::Address)
        } else {
            Ok(Self::Node(text.to_owned()))
        }
    }
}

impl Successor {
    pub fn in_config(&self, config: &Config) -> Result<StoreAddress, Error> {
        match self {
            Self::Address(address) => Ok(address.clone()),
            Self::Node(name) => match config.peer(name) {
                Some(peer) => Ok(peer.store.clone()),
                None => Err(Error::invalid(format_args!(
                    "--to {name}: expected HOST:PORT, or the name of a peer in --config"
                ))),
            },
        }
    }

    /// Resolves a name on the deploying machine, because a host's Segue may know only addresses.
    pub fn in_cluster(&self, cluster: &Cluster) -> Result<StoreAddress, Error> {
        match self {
            Self::Address(address) => Ok(address.clone()),
            Self::Node(name) => {
                let nodes = cluster.select(Some(name))?;
                let address = nodes
                    .first()
                    .and_then(|node| StoreAddress::from_parts(&node.address, &node.port?.to_string()));
                address.ok_or_else(|| {
                    Error::invalid(format_args!(
                        "--to {name}: no server of that node is known; specify HOST:PORT"
                    ))
                })
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wrong_address_is_not_taken_for_a_name() {
        assert_eq!("db4-7001".parse().ok(), Some(Successor::Node("db4-7001".to_owned())));
        assert!(matches!("db4:7001".parse(), Ok(Successor::Address(_))));
        assert!("db4:port".parse::<Successor>().is_err() && "".parse::<Successor>().is_err());
    }
}
