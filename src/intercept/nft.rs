//! Converts a plan to text for nft(8) and ip(8).

use std::{
    collections::BTreeSet,
    fmt::{self, Write},
};

use segue_config::{Direction, InterceptMode, StoreProcess};

use super::{
    plan::{Action, Family, Match, Plan, Rule},
    probe_host::HOST_LINK_PREFIX,
};

/// Priority of the policy routing rule, between `local` (0) and `main` (32766).
const ROUTE_PRIORITY: u32 = 110;

/// The first priority of a hook. Of several chains that have it, the newest runs first.
const FIRST_PRIORITY: i32 = i32::MIN;

/// Which of a plan's two nftables tables to generate: the main one or the guard's standby copy.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Table<'a> {
    Installed,
    /// The guard's standby table, with its name. Its chains run right after those of the installed table.
    Standby(&'a str),
}

impl Plan {
    /// Returns the ruleset for `nft -f -`, which atomically replaces the rules of any earlier plan.
    #[must_use]
    pub fn ruleset(&self) -> String {
        let mut text = self.removal();
        // Writing to a String cannot fail.
        let _infallible = self.write_table(&mut text, Table::Installed);
        text
    }

    /// Returns the ruleset for a standby table called `name`, owned by the process that adds it. Its rules make the same
    /// decisions as [`Plan::ruleset`], so they have no effect while that ruleset is installed. They have no counters or names.
    #[must_use]
    pub fn standby_ruleset(&self, name: &str) -> String {
        let mut text = String::new();
        let _infallible = self.write_table(&mut text, Table::Standby(name));
        text
    }

    /// Like [`Self::standby_ruleset`], but with [`Self::exemptions`].
    pub(crate) fn exempting_ruleset(&self, name: &str) -> String {
        let table = self.standby_ruleset(name);
        format!("{}{}}}\n", table.strip_suffix("}\n").unwrap_or(&table), self.exemptions())
    }

    /// Returns the chains that exempt bypassing clients from connection tracking.
    fn exemptions(&self) -> String {
        let ports = self.captured_ports();
        if ports.is_empty() {
            return String::new();
        }
        let ports = set(&ports);
        let mut requests = String::new();
        let mut replies = String::new();
        for rule in &self.inbound {
            let Match::Outside(family, included) = &rule.when else { continue };
            let outside = |end: &str| match &**included {
                [] => format!("meta nfproto {family}"),
                ranges => format!("{} {end} != {}", protocol(*family), set(ranges)),
            };
            requests += &format!("{} tcp dport {ports} fib daddr type local notrack\n", outside("saddr"));
            replies += &format!("{} tcp sport {ports} notrack\n", outside("daddr"));
        }
        if requests.is_empty() {
            return String::new();
        }
        // What the server's user sends is redirected even if it stays on this host, as a Sentinel's connection does.
        let redirected = self.outbound.iter().filter(|rule| matches!(rule.when, Match::FromStore(..)));
        let kept: String =
            redirected.map(|rule| self.matches(&rule.when, Direction::Outbound) + " accept\n").collect();
        let chain = |hook: &str, rules: &str| {
            format!(
                "chain untracked_{hook} {{\ntype filter hook {hook} priority raw; policy accept;\n{rules}}}\n"
            )
        };
        // NAT chains never see an untracked packet, so the rules of a redirect couldn't be proved with one.
        let probe = |interface: &str| format!("{interface} \"{HOST_LINK_PREFIX}*\" accept\n");
        chain("prerouting", &(probe("iifname") + &requests))
            + &chain("output", &[probe("oifname"), kept, requests, replies].concat())
    }

    fn captured_ports(&self) -> Vec<u16> {
        let mut captured = BTreeSet::new();
        for rule in &self.inbound {
            if let Match::ToStore(_, ports) = &rule.when {
                captured.extend(ports.iter().copied());
            }
        }
        Vec::from_iter(captured)
    }

    /// Returns commands for `nft -f -` that remove the table, and succeed even if it does not exist.
    #[must_use]
    pub fn removal(&self) -> String {
        let table = &self.table;
        format!("table inet {table}\ndelete table inet {table}\n")
    }

    /// Returns commands for `nft -f -` that stop intercepting new connections, while existing ones keep going through the
    /// sidecar.
    #[must_use]
    pub fn release(&self) -> String {
        let mut text = format!("{}table inet {} {{\n", self.removal(), self.table);
        // The kernel stops translating redirected connections when its last NAT chain or its last `ct` expression is removed.
        if self.mode == InterceptMode::Redirect || !self.outbound.is_empty() {
            text +=
                "\tchain kept {\n\t\ttype nat hook prerouting priority dstnat; ct status dnat accept\n\t}\n";
        }
        if self.mode == InterceptMode::Tproxy {
            let _infallible = self.write_reply_chain(&mut text, Table::Installed);
        }
        text + "}\n"
    }

    /// Returns the arguments of the `ip` commands that set up the plan's policy routing, which delivers packets with the delivery
    /// mark locally regardless of their destination. Each command adds one rule or route.
    #[must_use]
    pub fn routes(&self) -> Vec<Vec<String>> {
        self.route_commands("add", &self.selector())
    }

    /// Returns the `ip` commands that undo [`Plan::routes`], in reverse order. They also remove rules left by older releases,
    /// which matched the mark without a mask.
    #[must_use]
    pub fn route_removals(&self) -> Vec<Vec<String>> {
        let whole_mark = self.route_commands("del", &format!("{:#x}", self.delivery_mark));
        let older_rules =
            whole_mark.into_iter().filter(|arguments| arguments.iter().any(|word| word == "rule"));
        older_rules.chain(self.route_commands("del", &self.selector()).into_iter().rev()).collect()
    }

    /// Returns, for each IP version that needs routes, the arguments of the `ip` commands that list the rule and the route.
    #[must_use]
    pub fn route_tables(&self) -> Vec<[Vec<String>; 2]> {
        if self.mode == InterceptMode::Redirect {
            return Vec::new();
        }
        let tables = self.families.iter().map(|family| {
            let flag = if *family == Family::Ipv4 { "-4" } else { "-6" };
            let table = self.delivery_mark.to_string();
            ["rule", "route"].map(|list| [flag, list, "show", "table", &table].map(str::to_owned).to_vec())
        });
        tables.collect()
    }

    /// Returns the delivery mark and its mask in ip(8)'s `mark/mask` syntax.
    fn selector(&self) -> String {
        format!("{:#x}/{:#x}", self.delivery_mark, self.mark_mask())
    }

    fn route_commands(&self, verb: &str, mark: &str) -> Vec<Vec<String>> {
        if self.mode == InterceptMode::Redirect {
            return Vec::new();
        }
        let table = self.delivery_mark;
        let priority = ROUTE_PRIORITY;
        let arguments = |command: String| command.split(' ').map(str::to_owned).collect();
        let commands = |family: &Family| {
            let (flag, everything) = match family {
                Family::Ipv4 => ("-4", "0.0.0.0/0"),
                Family::Ipv6 => ("-6", "::/0"),
            };
            [
                arguments(format!("{flag} route {verb} local {everything} dev lo table {table}")),
                arguments(format!("{flag} rule {verb} pref {priority} fwmark {mark} lookup {table}")),
            ]
        };
        self.families.iter().flat_map(commands).collect()
    }

    fn write_table(&self, text: &mut String, table: Table<'_>) -> fmt::Result {
        let (name, owner) = match table {
            Table::Installed => (&*self.table, ""),
            Table::Standby(name) => (name, "\tflags owner;\n"),
        };
        write!(text, "table inet {name} {{\n{owner}\tchain inbound {{\n")?;
        let hook = match self.mode {
            InterceptMode::Redirect => "type nat hook prerouting priority dstnat",
            InterceptMode::Tproxy => "type filter hook prerouting priority mangle",
        };
        writeln!(text, "\t\t{hook}{}; policy accept;", table.after())?;
        for rule in &self.inbound {
            writeln!(text, "\t\t{}", self.rule(rule, Direction::Inbound, table))?;
        }
        text.push_str("\t}\n");
        if self.mode == InterceptMode::Tproxy {
            self.write_bridge_chain(text)?;
            self.write_reply_chain(text, table)?;
        }
        if !self.outbound.is_empty() {
            // -100 is the priority `dstnat`. Older versions of nft accept this name only in prerouting.
            let priority = if table == Table::Installed { -100 } else { -99 };
            writeln!(
                text,
                "\tchain outbound {{\n\t\ttype nat hook output priority {priority}; policy accept;"
            )?;
            for rule in &self.outbound {
                writeln!(text, "\t\t{}", self.rule(rule, Direction::Outbound, table))?;
            }
            text.push_str("\t}\n");
        }
        text.push_str("}\n");
        Ok(())
    }

    /// Writes the chain for connections that arrive through a bridge, such as those of containers.
    ///
    /// With `bridge-nf-call-iptables`, a packet passes `inbound` while it is still on the bridge, and the kernel then forgets the
    /// socket that `tproxy` has chosen. At the IP layer, it skips the rest of the hook from the first priority on. Only a chain
    /// that has that priority, and is newer than the host's first bridge, gets to choose the socket again.
    fn write_bridge_chain(&self, text: &mut String) -> fmt::Result {
        writeln!(
            text,
            "\tchain bridged {{\n\t\ttype filter hook prerouting priority {FIRST_PRIORITY}; policy accept;"
        )?;
        writeln!(text, "\t\ttcp flags & (syn | ack) != syn accept")?;
        for rule in self.inbound.iter().filter(|rule| rule.action != Action::Refuse) {
            writeln!(text, "\t\t{}", self.bare_rule(rule, Direction::Inbound).join(" "))?;
        }
        text.write_str("\t}\n")
    }

    /// Writes the chain for the server's replies. The sidecar connects to the server using the peer's address, so the replies
    /// must be routed back to the sidecar instead of the peer. They are identified by their conntrack mark.
    fn write_reply_chain(&self, text: &mut String, table: Table<'_>) -> fmt::Result {
        let own = self.matches(&Match::Own, Direction::Outbound);
        let delivery = self.delivery_mark;
        let mask = self.mark_mask();
        let others = !self.mark_mask();
        let after = table.after();
        writeln!(
            text,
            "\tchain answers {{\n\t\ttype route hook output priority mangle{after}; policy accept;"
        )?;
        writeln!(
            text,
            "\t\t{own} fib saddr type != local ct mark set ct mark & {others:#x} | {delivery:#x} accept\n\
             \t\tct mark & {mask:#x} == {delivery:#x} meta mark set meta mark & {others:#x} | {delivery:#x} accept\n\t}}"
        )
    }

    fn rule(&self, rule: &Rule, direction: Direction, table: Table<'_>) -> String {
        let [matches, action] = self.bare_rule(rule, direction);
        match table {
            Table::Installed => format!("{matches} counter {action} comment \"{}\"", rule.name),
            Table::Standby(_) => format!("{matches} {action}"),
        }
    }

    /// Returns a rule's matches and its action.
    fn bare_rule(&self, rule: &Rule, direction: Direction) -> [String; 2] {
        let matches = self.matches(&rule.when, direction);
        let action = match (rule.action, direction, &rule.when) {
            (Action::Accept, ..) => "accept".to_owned(),
            (Action::Capture(port), Direction::Inbound, Match::ToStore(family, _))
                if self.mode == InterceptMode::Tproxy =>
            {
                let ip = protocol(*family);
                // The address is this host's, so the packet needs no mark to be delivered here. With `src_valid_mark`, one would
                // make the kernel take the peer for this host.
                format!("tproxy {ip} to :{port} accept")
            }
            (Action::Capture(port), ..) => format!("redirect to :{port}"),
            (Action::Refuse, ..) => "reject with tcp reset".to_owned(),
        };
        // Only new connections are refused. Those from before the rules continue.
        let is_new =
            if rule.action == Action::Refuse { " tcp flags & (fin | syn | rst | ack) == syn" } else { "" };
        [matches + is_new, action]
    }

    fn matches(&self, when: &Match, direction: Direction) -> String {
        match when {
            Match::Loopback => "iifname \"lo\"".to_owned(),
            Match::Own => format!("meta mark & {:#x} == {:#x}", self.mark_mask(), self.mark),
            Match::Remote(range) => {
                let ip = if range.address().is_ipv4() { "ip" } else { "ip6" };
                let address = match direction {
                    Direction::Inbound => "saddr",
                    Direction::Outbound => "daddr",
                };
                format!("{ip} {address} {range}")
            }
            Match::Outside(family, ranges) if ranges.is_empty() => format!("meta nfproto {family}"),
            Match::Outside(family, ranges) => format!("{} saddr != {}", protocol(*family), set(ranges)),
            Match::ToStore(family, ports) => {
                format!("meta nfproto {family} tcp dport {} fib daddr type local", set(ports))
            }
            Match::FromStore(family, store, ports) => {
                let store = match store {
                    StoreProcess::User(user) => format!("meta skuid {}", quoted_user(user)),
                    StoreProcess::Cgroup(path) => {
                        let level = path.split('/').count();
                        format!("socket cgroupv2 level {level} \"{path}\"")
                    }
                };
                format!("meta nfproto {family} {store} tcp dport {}", set(ports))
            }
        }
    }
}

impl Table<'_> {
    /// Returns the offset to append to a chain's named priority, so that standby chains run after the installed ones.
    fn after(self) -> &'static str {
        match self {
            Self::Installed => "",
            Self::Standby(_) => " + 1",
        }
    }
}

/// Returns the nft keyword for an IP version.
fn protocol(family: Family) -> &'static str {
    match family {
        Family::Ipv4 => "ip",
        Family::Ipv6 => "ip6",
    }
}

/// Quotes a user name, since it could collide with an nft keyword. A numeric UID is left unquoted.
fn quoted_user(user: &str) -> String {
    if user.bytes().all(|b| b.is_ascii_digit()) { user.to_owned() } else { format!("\"{user}\"") }
}

fn set(elements: &[impl ToString]) -> String {
    let elements: Vec<String> = elements.iter().map(ToString::to_string).collect();
    format!("{{ {} }}", elements.join(", "))
}

#[cfg(test)]
#[path = "nft_tests.rs"]
mod tests;
