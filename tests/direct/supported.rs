//! Checks that each row of the tables of supported setups has a test.

use std::fs;

/// A substring that identifies each row, paired with the name of the row's test.
const TESTS: [(&str, &str); 16] = [
    ("with Sentinel", "five_commands_upgrade_a_cluster_and_leave_no_trace"),
    ("without Sentinel", "a_client_with_a_fixed_address_hardly_notices_an_upgrade_and_a_rollback"),
    ("several servers on a host", "six_cluster_nodes_on_three_hosts_go_to_a_newer_redis"),
    ("several groups", "one_of_two_groups_is_upgraded_while_the_other_restarts"),
    ("a single server", "a_single_server_with_an_append_only_file_is_restarted_with_its_data"),
    ("hosts of their own", "a_sentinel_on_a_host_of_its_own_is_upgraded_at_the_end"),
    ("over loopback", "a_cluster_is_upgraded_with_what_init_has_written"),
    ("share a port", "layouts_that_deploy_lacks_are_refused_with_another_way"),
    ("has no replica", "a_master_without_a_replica_in_sync_is_refused_with_the_remedy"),
    ("systemd | apt", "five_commands_upgrade_a_cluster_and_leave_no_trace"),
    ("systemd | dnf", "a_release_in_another_module_stream_is_installed_once_that_is_enabled"),
    ("systemd | a directory", "a_unit_that_starts_from_a_directory_is_deployed_with_its_program"),
    ("as a daemon", "settings_users_and_data_survive_wherever_they_come_from"),
    ("supervisord", "the_printed_hooks_work_under_supervisord"),
    ("runit", "the_printed_hooks_work_under_runit"),
    ("anything else", "a_server_under_a_supervisor_without_hooks_is_refused"),
];
const DIRECTORIES: [&str; 4] = ["tests/netns/packages", "tests/matrix", "tests/matrix/node", "src/upgrade"];

#[test]
fn each_supported_setup_has_a_test() {
    let root = segue_lab::workspace();
    let entries = DIRECTORIES.iter().flat_map(|directory| fs::read_dir(root.join(directory)).unwrap());
    let sources: String =
        entries.filter_map(|entry| fs::read_to_string(entry.unwrap().path()).ok()).collect();
    let page = fs::read_to_string(root.join("docs/supported.md")).unwrap();
    let (tables, _) = page.split_once("\n## ").unwrap();
    let rows: Vec<_> =
        tables.lines().filter(|line| line.starts_with("| ") && !line.ends_with("set up with |")).collect();
    assert_eq!(rows.len(), TESTS.len());
    for (row, (part, test)) in rows.into_iter().zip(TESTS) {
        assert!(row.contains(part) && sources.contains(test), "{row} has no test {test}");
    }
}
