//! Checks of the example files under `config/`.

use std::{collections::BTreeSet, fs, path::Path};

/// An alert on a metric that does not exist would never fire, and nobody would notice. docs/metrics.md is generated
/// from the code.
#[test]
fn alerts_and_pages_use_only_metrics_that_exist() {
    let registered = metrics_in("docs/metrics.md");
    let files = [
        ("config/monitoring/prometheus-alerts.yml", 20),
        ("docs/troubleshooting.md", 4),
        ("config/monitoring/grafana-dashboard.json", 15),
    ];
    for (file, metrics_min) in files {
        let used = metrics_in(file);
        assert!(used.len() >= metrics_min, "{file} uses too few metrics: {used:?}");
        let is_known = |name: &String| {
            let histogram = name.trim_end_matches("_sum").trim_end_matches("_count");
            registered.contains(name) || registered.contains(histogram)
        };
        let missing: Vec<_> = used.iter().filter(|name| !is_known(name)).collect();
        assert!(missing.is_empty(), "{file} uses metrics that are not in docs/metrics.md: {missing:?}");
    }
}

/// The alert tests themselves are run by `monitoring::` in tests/matrix.
#[test]
fn every_alert_has_a_runbook_entry_and_a_test() {
    let alerts = read("config/monitoring/prometheus-alerts.yml");
    let tests = read("config/monitoring/prometheus-alerts-test.yml")
        + &read("config/monitoring/prometheus-alerts-days-test.yml");
    let names: Vec<_> = alerts.lines().filter_map(|line| line.trim().strip_prefix("- alert: ")).collect();
    assert!(names.len() >= 20, "config/monitoring/prometheus-alerts.yml has too few alerts: {names:?}");
    for name in &names {
        let link = format!("runbook: \"docs/troubleshooting.md#{}\"\n", name.to_lowercase());
        assert!(alerts.contains(&link), "{name} lacks the annotation {link}");
        assert!(
            tests.contains(&format!("alertname: {name}\n        exp_alerts:\n")),
            "no test in config/monitoring/prometheus-alerts-test.yml fires {name}"
        );
    }
}

/// A sidecar does not start if its config does not match the socket unit.
#[test]
fn the_socket_unit_has_the_addresses_of_the_config() {
    let listens = |file: &str, key: &str| -> BTreeSet<String> {
        let text = read(file);
        let values = text.lines().filter_map(|line| line.strip_prefix(key));
        values.map(|value| value.trim_matches([' ', '=', '"']).to_owned()).collect()
    };
    let unit = listens("config/systemd/segue.socket", "ListenStream");
    assert_eq!(unit.len(), 2);
    let config = listens("config/segue.toml", "listen");
    assert!(
        config.is_superset(&unit),
        "config/systemd/segue.socket has addresses that config/segue.toml lacks: {unit:?}, {config:?}"
    );
}

#[test]
fn every_link_between_pages_leads_to_a_file_and_a_heading() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let mut links = 0;
    for page in segue_lab::pages(root).unwrap() {
        let text = without_code(&fs::read_to_string(&page).unwrap());
        for link in text.split("](").skip(1).filter_map(|rest| rest.split(')').next()) {
            if link.contains("://") {
                continue;
            }
            links += 1;
            let (file, heading) = link.split_once('#').unwrap_or((link, ""));
            let target = if file.is_empty() { page.clone() } else { page.with_file_name(file) };
            assert!(target.exists(), "{} links to {link}, which does not exist", page.display());
            let leaves_book = page.starts_with(root.join("docs")) && file.starts_with("..");
            assert!(!leaves_book, "{} links to {link}, which the book doesn't contain", page.display());
            let is_heading = |line: &str| line.starts_with('#') && anchor(line) == heading;
            assert!(
                heading.is_empty() || fs::read_to_string(&target).unwrap().lines().any(is_heading),
                "{} links to {link}, and there is no such heading",
                page.display()
            );
        }
    }
    assert!(links > 100, "only {links} links were found");
}

/// Returns a page without its code blocks.
fn without_code(page: &str) -> String {
    page.split("```").step_by(2).collect()
}

/// Returns the URL fragment that links to a heading.
fn anchor(heading: &str) -> String {
    let text = heading.trim_start_matches('#').trim().to_lowercase();
    let kept = text.chars().filter(|c| c.is_alphanumeric() || [' ', '-', '_'].contains(c));
    kept.map(|c| if c == ' ' { '-' } else { c }).collect()
}

fn read(file: &str) -> String {
    fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join(file)).unwrap()
}

/// Returns every word of a file that looks like the name of a metric.
fn metrics_in(file: &str) -> BTreeSet<String> {
    read(file)
        .split(|c: char| !c.is_ascii_alphanumeric() && c != '_')
        .filter(|word| word.starts_with("segue_") || word.starts_with("process_"))
        .map(str::to_owned)
        .collect()
}
