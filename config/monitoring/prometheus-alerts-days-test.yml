# The alert that waits for days, with an evaluation each hour: promtool test rules config/monitoring/prometheus-alerts-days-test.yml
rule_files: [prometheus-alerts.yml]
evaluation_interval: 1h

tests:
  - interval: 1h
    input_series:
      - series: segue_upgrade_transaction{job="segue",instance="n1",phase="upgraded"}
        values: 1x100
    alert_rule_test:
      - { eval_time: 71h, alertname: SegueUpgradeNotFinalized }
      - eval_time: 73h
        alertname: SegueUpgradeNotFinalized
        exp_alerts:
          - exp_labels: { severity: info }
            exp_annotations:
              summary: "all nodes are upgraded, and their links still use the old release"
              description: "Run `segue upgrade finalize` once you no longer need to roll back."
              runbook: "docs/troubleshooting.md#segueupgradenotfinalized"
