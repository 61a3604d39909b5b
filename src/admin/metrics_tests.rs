//! Tests of the metrics that are exported during an upgrade.

use segue_agent::{control::UpgradeControl, metrics::UpgradeMetrics};

use super::upgrade_tests::FakeControl;

fn scrape(metrics: &UpgradeMetrics, control: &FakeControl) -> String {
    prometheus::TextEncoder::new()
        .encode_to_string(&metrics.gather(&control.node(), &control.state()))
        .unwrap()
}

#[test]
fn the_metrics_have_phase_pause_generations_and_own_steps() {
    let metrics = UpgradeMetrics::new().unwrap();
    let control = FakeControl::new();
    assert!(scrape(&metrics, &control).contains("segue_upgrade_transaction{phase=\"rolling\"} 0"));
    control.start("redis-8.0");
    control.complete(11);
    control.time_out();
    let text = scrape(&metrics, &control);
    for sample in [
        "segue_upgrade_transaction{phase=\"rolling\"} 1",
        "segue_upgrade_paused 1",
        "segue_upgrade_node_generation{node=\"n1\"} 0",
        "segue_upgrade_node_generation{node=\"n2\"} 1",
        "segue_upgrade_step_seconds_count{step=\"preflight\"} 1",
    ] {
        assert!(text.contains(sample), "{sample} is not in\n{text}");
    }
    assert!(!text.contains("step=\"stop\""), "another node's step is counted\n{text}");
    assert_eq!(scrape(&metrics, &control), text, "a step is counted twice");
    assert!(
        !scrape(&UpgradeMetrics::new().unwrap(), &control).contains("_count"),
        "a step of an earlier process is counted"
    );
}
