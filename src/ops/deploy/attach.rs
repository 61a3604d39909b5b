//! Learns a deployed cluster from the config of one host. This changes nothing, and works while other hosts are down.

use segue_config::{ADMIN_DEFAULT, StoreAddress};

use super::{
    Destination, Host, Options, Shell, access, members::Member, node::Neighbour, routes::Routes, ssh::quote,
};
use crate::{Error, init::Questions};

/// Returns the hosts in the config of the first one. There are none if it has no config.
pub fn hosts(first: &Destination, options: &Options, questions: &dyn Questions) -> Result<Vec<Host>, Error> {
    let mut shell = Shell::open(first, &[], questions.is_interactive())?;
    shell.become_root(&mut None, questions)?;
    let members = access::installed_members(&mut shell)?;
    if members.node.id.is_empty() {
        return Ok(Vec::new());
    }
    let admin_port = members.admin.listen.as_ref().map_or(ADMIN_DEFAULT.port(), StoreAddress::port);
    let host = |member: &Member, ssh| {
        let address = member.address().map_or(&*first.host, StoreAddress::host).to_owned();
        Host { id: member.id.clone(), address, ssh, admin_port }
    };
    let routes = Routes::new(first.clone(), options.home.as_deref());
    let mut hosts = vec![host(&members.node, first.clone())];
    for peer in &members.peer {
        let Some(address) = peer.address().map(StoreAddress::host) else { continue };
        let names = shell.run(&format!("timeout 2 getent hosts {}", quote(address)))?.stdout;
        let names = names.split_whitespace().map(str::to_owned).collect();
        hosts.push(host(peer, routes.to(&Neighbour { host: address.to_owned(), ips: Vec::new(), names })));
    }
    Ok(hosts)
}
