//! A node's hooks.

use segue_upgrade::steps::Generation;

use crate::{
    checks::{Data, Seen},
    server::{Role, at_port},
    setup::NEW,
    world::{Ms, World, note},
};

/// The hooks of every node. [`World::run_hook`] interprets their arguments.
pub const HOOKS: &str = r#"[upgrade.hooks]
stop = ["/bin/sh", "stop"]
set_aside = ["/bin/sh", "set_aside", "{data}"]
install = ["/bin/sh", "install", "{release}"]
start = ["/bin/sh", "start", "{master_port}", "{master_host}"]
event = ["/bin/sh", "event"]
"#;

pub const MASTER_MOVED: &str = "master_moved = [\"/bin/sh\", \"master_moved\"]\n";

impl World {
    pub fn run_hook(&mut self, at: usize, arguments: &[String]) -> bool {
        note!(self, "{} runs the hook {arguments:?}", self.names[at]);
        // A hook ends with its host.
        if self.sidecars[at].has_lost_state || self.faults.fails_hook(&mut self.rng, &self.setup, self.now) {
            return false;
        }
        let restart = self.setup.strategy.master_restart.filter(|_| self.is_agreed(at));
        let (can_start, converts) =
            (self.can_start(at), self.setup.has_sample_hooks && !self.has_newer_content(at));
        let server = &mut self.servers[at];
        match (&*arguments[0], arguments.get(1).map_or("", String::as_str)) {
            ("master_moved", _) => {
                self.balancer = Some(at);
                self.seen.insert(Seen::BalancerMoved);
            }
            // A process that hangs ignores the signal.
            ("stop", _) if server.frozen_until == Ms::MAX => return false,
            ("stop", _) => {
                self.check_stop(at);
                self.check_quorum(at);
                self.check_only_copy(at);
                self.stop(at);
            }
            ("start", _) if server.is_running => {}
            _ if server.is_running => return false,
            ("set_aside", "keep") => {}
            ("set_aside", "convert") => return self.convert_only_copy(at),
            ("set_aside", _) if converts => server.files = None,
            // The master returns to a copy from before its upgrade, unless the old release reads its files.
            ("set_aside", _)
                if restart
                    .is_some_and(|restart| !restart.is_one_way || server.files < Some(Generation::New)) =>
            {
                server.files = None;
            }
            ("set_aside", _) => {
                (server.files, server.data, server.history) = (None, Data::EMPTY, self.ledger.new_history());
                server.is_emptied = true;
                server.save();
            }
            ("install", release) => {
                server.installed = if release == NEW { Generation::New } else { Generation::Old };
            }
            _ if server.files > Some(server.installed) || !can_start => return false,
            (_, port) => {
                self.check_pin(at);
                self.save_role(at, port.parse().map_or(Role::Master, |port| Role::ReplicaOf(at_port(port))));
                self.start(at);
            }
        }
        true
    }
}
