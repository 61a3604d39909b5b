//! Rulesets for whole configs, compared literally.

use std::path::Path;

use segue_config::{Config, KnownProtocol};

use super::*;

fn plan(intercept: &str) -> Plan {
    plan_with("open", intercept)
}

#[test]
fn hosts_that_are_not_included_pass_in_either_family() {
    let rules =
        plan("mode = \"redirect\"\nstore_user = \"redis\"\ninclude = [\"10.77.0.2\", \"10.8.0.0/16\"]")
            .ruleset();
    let clients = "\t\tip saddr != { 10.77.0.2/32, 10.8.0.0/16 } counter accept comment \"inbound clients ipv4\"\n\
                   \t\tmeta nfproto ipv6 counter accept comment \"inbound clients ipv6\"\n\t\tmeta nfproto ipv4 tcp dport";
    assert!(rules.contains(clients), "{rules}");
}

#[test]
fn a_peer_on_the_same_host_is_intercepted_on_loopback() {
    let rules = |store| plan_at(store, "open", "mode = \"tproxy\"\noutbound_ports = []").ruleset();
    let (shared, alone) = (rules("10.77.0.2:7002"), rules("10.77.0.1:7002"));
    assert!(shared.contains("inbound ours") && !shared.contains("inbound loopback"), "{shared}");
    assert!(alone.contains("inbound loopback"), "{alone}");
}

fn plan_with(on_failure: &str, intercept: &str) -> Plan {
    plan_at("127.0.0.1:6379", on_failure, intercept)
}

fn plan_at(store: &str, on_failure: &str, intercept: &str) -> Plan {
    let text = format!(
        r#"
        [node]
        id = "n1"
        protocol = "redis"
        store = "{store}"
        [[peer]]
        id = "n2"
        store = "10.77.0.2:6379"
        [[peer]]
        id = "n3"
        store = "[fd77::3]:6380"
        [intercept]
        on_failure = "{on_failure}"
        {intercept}
        "#
    );
    let redis = [KnownProtocol { name: "redis", releases: &[], bus_port_offset: Some(10_000) }];
    let config = Config::parse(Path::new("segue.toml"), &text, &redis).unwrap();
    Plan::of(&config).unwrap()
}

#[test]
fn redirect_of_both_families() {
    let plan = plan(
        "mode = \"redirect\"\nstore_user = \"redis\"\nexclude = [\"10.0.0.0/8\", \"fd00::/8\", \"10.1.0.0/16\"]",
    );
    assert_eq!(
        plan.ruleset(),
        r#"table inet segue_n1
delete table inet segue_n1
table inet segue_n1 {
	chain inbound {
		type nat hook prerouting priority dstnat; policy accept;
		ip saddr 10.0.0.0/8 counter accept comment "inbound exclude 10.0.0.0/8"
		ip6 saddr fd00::/8 counter accept comment "inbound exclude fd00::/8"
		ip saddr 10.1.0.0/16 counter accept comment "inbound exclude 10.1.0.0/16"
		meta nfproto ipv4 tcp dport { 6379 } fib daddr type local counter redirect to :15001 comment "inbound ipv4"
		meta nfproto ipv6 tcp dport { 6379 } fib daddr type local counter redirect to :15001 comment "inbound ipv6"
	}
	chain outbound {
		type nat hook output priority -100; policy accept;
		meta mark & 0xff == 0x6d counter accept comment "outbound ours"
		ip daddr 10.0.0.0/8 counter accept comment "outbound exclude 10.0.0.0/8"
		ip6 daddr fd00::/8 counter accept comment "outbound exclude fd00::/8"
		ip daddr 10.1.0.0/16 counter accept comment "outbound exclude 10.1.0.0/16"
		meta nfproto ipv4 meta skuid "redis" tcp dport { 6379, 6380 } counter redirect to :15002 comment "outbound ipv4"
		meta nfproto ipv6 meta skuid "redis" tcp dport { 6379, 6380 } counter redirect to :15002 comment "outbound ipv6"
	}
}
"#
    );
    assert_eq!(plan.removal(), "table inet segue_n1\ndelete table inet segue_n1\n");
    assert_eq!(plan.routes(), Vec::<Vec<String>>::new());
}

#[test]
fn tproxy_of_one_family_closed() {
    let plan = plan_with(
        "closed",
        "mode = \"tproxy\"\nipv6 = false\nstore_user = \"999\"\nmark = 256\ninbound_listen_port = 7001\n\
         exclude = [\"fd00::/8\"]",
    );
    assert_eq!(
        plan.ruleset(),
        r#"table inet segue_n1
delete table inet segue_n1
table inet segue_n1 {
	chain inbound {
		type filter hook prerouting priority mangle; policy accept;
		iifname "lo" counter accept comment "inbound loopback"
		meta nfproto ipv4 tcp dport { 6379 } fib daddr type local counter tproxy ip to :7001 accept comment "inbound ipv4"
		meta nfproto ipv4 tcp dport { 6379 } fib daddr type local tcp flags & (fin | syn | rst | ack) == syn counter reject with tcp reset comment "inbound closed ipv4"
	}
	chain bridged {
		type filter hook prerouting priority -2147483648; policy accept;
		tcp flags & (syn | ack) != syn accept
		iifname "lo" accept
		meta nfproto ipv4 tcp dport { 6379 } fib daddr type local tproxy ip to :7001 accept
	}
	chain answers {
		type route hook output priority mangle; policy accept;
		meta mark & 0xffff == 0x100 fib saddr type != local ct mark set ct mark & 0xffff0000 | 0x101 accept
		ct mark & 0xffff == 0x101 meta mark set meta mark & 0xffff0000 | 0x101 accept
	}
	chain outbound {
		type nat hook output priority -100; policy accept;
		meta mark & 0xffff == 0x100 counter accept comment "outbound ours"
		meta nfproto ipv4 meta skuid 999 tcp dport { 6379, 6380 } counter redirect to :15002 comment "outbound ipv4"
	}
}
"#
    );
    let routes: Vec<String> = plan.routes().iter().map(|arguments| arguments.join(" ")).collect();
    assert_eq!(
        routes,
        [
            "-4 route add local 0.0.0.0/0 dev lo table 257",
            "-4 rule add pref 110 fwmark 0x101/0xffff lookup 257"
        ]
    );
    let removals: Vec<String> = plan.route_removals().iter().map(|arguments| arguments.join(" ")).collect();
    assert_eq!(
        removals,
        [
            "-4 rule del pref 110 fwmark 0x101 lookup 257",
            "-4 rule del pref 110 fwmark 0x101/0xffff lookup 257",
            "-4 route del local 0.0.0.0/0 dev lo table 257"
        ]
    );
}

#[test]
fn a_standby_has_the_same_rules_after_those_that_are_installed() {
    for text in ["mode = \"redirect\"\nbus = true", "mode = \"tproxy\"\nexclude = [\"10.0.0.0/8\"]"] {
        let plan = plan_with("closed", &format!("{text}\nstore_user = \"redis\""));
        let standby = plan.standby_ruleset("segue_n1/guard-7");
        let (head, chains) = standby.split_once("flags owner;\n").unwrap();
        assert_eq!(head, "table inet segue_n1/guard-7 {\n\t");
        let decisions = |rules: &str| {
            let lines =
                rules.lines().map(|line| line.split(" comment ").next().unwrap().replace(" counter", ""));
            lines.filter(|line| !line.contains(" hook ")).collect::<Vec<_>>()
        };
        let installed = plan.ruleset();
        let (_, installed) = installed.split_once(" {\n").unwrap();
        assert_eq!(decisions(chains), decisions(installed));
        let priorities = |rules: &str| {
            let after =
                rules.split(" priority ").skip(1).map(|rest| rest.split(';').next().unwrap().to_owned());
            after.collect::<Vec<_>>()
        };
        let later = |priority: String| match &*priority {
            "-100" => "-99".to_owned(),
            "-2147483648" => priority,
            name => format!("{name} + 1"),
        };
        assert_eq!(priorities(chains), priorities(installed).into_iter().map(later).collect::<Vec<_>>());
    }
}

#[test]
fn a_bus_has_separate_rules() {
    let plan = plan_with("closed", "mode = \"tproxy\"\nipv6 = false\nstore_user = \"redis\"\nbus = true");
    let rules = plan.ruleset();
    let names = |rules: Vec<Rule>| rules.into_iter().map(|rule| rule.name).collect::<Vec<_>>();
    let inbound = ["loopback", "ipv4", "closed ipv4", "bus ipv4", "bus closed ipv4"]
        .map(|name| format!("inbound {name}"));
    assert_eq!(names(plan.inbound), inbound);
    assert_eq!(names(plan.outbound), ["outbound ours", "outbound ipv4", "outbound bus ipv4"]);
    let inbound = "tcp dport { 16379 } fib daddr type local counter tproxy ip to :15001";
    let outbound = "meta skuid \"redis\" tcp dport { 16379, 16380 } counter redirect to :15002";
    assert!(rules.contains(inbound) && rules.contains(outbound), "{rules}");
}

#[test]
fn an_open_tproxy_refuses_nothing() {
    let text = "mode = \"tproxy\"\nstore_user = \"redis\"";
    let names = |plan: Plan| plan.inbound.into_iter().map(|rule| rule.name).collect::<Vec<_>>();
    assert_eq!(names(plan(text)), ["inbound loopback", "inbound ipv4", "inbound ipv6"]);
}

#[test]
fn a_store_can_be_identified_by_its_cgroup() {
    let plan = plan("mode = \"redirect\"\nipv6 = false\nstore_cgroup = \"system.slice/redis.service\"");
    assert!(
        plan.ruleset().contains(
            "meta nfproto ipv4 socket cgroupv2 level 2 \"system.slice/redis.service\" tcp dport { 6379, 6380 } \
             counter redirect to :15002"
        ),
        "{}",
        plan.ruleset()
    );
}

#[test]
fn a_store_without_outbound_ports_has_no_outbound_rules() {
    let plan = plan("mode = \"redirect\"\noutbound_ports = []\ninbound_ports = [7000, 6379, 7000]");
    assert!(!plan.ruleset().contains("outbound"), "{}", plan.ruleset());
    assert!(plan.ruleset().contains("iifname \"lo\" counter accept"), "{}", plan.ruleset());
    assert!(plan.ruleset().contains("tcp dport { 6379, 7000 }"), "{}", plan.ruleset());
}

#[test]
fn after_a_release_only_older_connections_are_led_to_the_sidecar() {
    let release = |mode: &str| plan(&format!("mode = \"{mode}\"\nstore_user = \"redis\"")).release();
    let kept = "table inet segue_n1\ndelete table inet segue_n1\ntable inet segue_n1 {\n\
                \tchain kept {\n\t\ttype nat hook prerouting priority dstnat; ct status dnat accept\n\t}\n";
    assert_eq!(release("redirect"), format!("{kept}}}\n"));
    let tproxy = release("tproxy");
    assert!(tproxy.starts_with(kept) && tproxy.contains("chain answers"), "{tproxy}");
    assert!(!tproxy.contains("chain inbound") && !tproxy.contains("chain outbound"), "{tproxy}");
}
