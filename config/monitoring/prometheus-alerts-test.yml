# Fires every alert of prometheus-alerts.yml but one, which prometheus-alerts-days-test.yml has:
# promtool test rules config/monitoring/prometheus-alerts-*test.yml
rule_files: [prometheus-alerts.yml]
evaluation_interval: 1m

tests:
  # A single refusal is enough, although its counter has just appeared and has not increased.
  - interval: 1m
    input_series:
      - series: segue_refusals_total{job="segue",instance="n1",reason="loss"}
        values: _x10 1x30
      - series: segue_losses_total{job="segue",instance="n1",kind="array",grade="data"}
        values: 0x10 2x30
      - series: segue_losses_total{job="segue",instance="n1",kind="stream-counters",grade="bookkeeping"}
        values: _x10 9x30
    alert_rule_test:
      - { eval_time: 9m, alertname: SegueLinkRefused }
      - eval_time: 12m
        alertname: SegueLinkRefused
        exp_alerts:
          - exp_labels: { severity: critical, instance: n1, reason: loss }
            exp_annotations:
              summary: "n1: links are refused (loss)"
              description: "A replica has lost its master. `segue status` shows the link and the remedy."
              runbook: "docs/troubleshooting.md#seguelinkrefused"
      - { eval_time: 25m, alertname: SegueLinkRefused }
      - eval_time: 12m
        alertname: SegueContentLost
        exp_alerts:
          - exp_labels: { severity: warning, instance: n1, kind: array }
            exp_annotations:
              summary: "n1: content was omitted for an older replica (array)"
              description: "loss = \"degrade\" permits this. `segue losses` lists the keys and the remedy."
              runbook: "docs/troubleshooting.md#seguecontentlost"
      - { eval_time: 25m, alertname: SegueContentLost }

  # The data outgrows what was assessed.
  - interval: 1m
    input_series:
      - series: segue_upgrade_rollback_possible{job="segue",cluster="orders",instance="n1",answer="yes"}
        values: 1x20 0x20
      - series: segue_upgrade_rollback_possible{job="segue",cluster="orders",instance="n1",answer="unknown"}
        values: 0x20 1x20
    alert_rule_test:
      - { eval_time: 30m, alertname: SegueRollbackAtRisk }
      - eval_time: 38m
        alertname: SegueRollbackAtRisk
        exp_alerts:
          - exp_labels: { severity: warning, cluster: orders }
            exp_annotations:
              summary: "orders: a rollback would do harm, or is no longer known to be safe"
              description: "`segue upgrade assess` reads the data, and shows what the old release couldn't hold."
              runbook: "docs/troubleshooting.md#seguerollbackatrisk"

  # Of two clusters, one is paused and has no leader.
  - interval: 1m
    input_series:
      - series: segue_upgrade_paused{job="segue",cluster="orders",instance="n1"}
        values: 0x5 1x10
      - series: segue_upgrade_paused{job="segue",cluster="users",instance="m1"}
        values: 0x15
      - series: segue_mesh_leader{job="segue",cluster="orders",instance="n1"}
        values: 0x15
      - series: segue_mesh_leader{job="segue",cluster="orders",instance="n2"}
        values: 1x5 0x10
      - series: segue_mesh_leader{job="segue",cluster="users",instance="m1"}
        values: 1x15
      - series: segue_build_info{job="segue",cluster="orders",instance="n1",version="0.1.0"}
        values: 1x90
      - series: segue_build_info{job="segue",cluster="users",instance="m1",version="0.2.0"}
        values: 1x90
    alert_rule_test:
      - { eval_time: 5m, alertname: SegueUpgradePaused }
      - eval_time: 8m
        alertname: SegueUpgradePaused
        exp_alerts:
          - exp_labels: { severity: warning, cluster: orders }
            exp_annotations:
              summary: "orders: the upgrade is paused and waits for a decision"
              description: "`segue upgrade explain` on any node shows the cause and the remedy."
              runbook: "docs/troubleshooting.md#segueupgradepaused"
      - { eval_time: 5m, alertname: SegueMeshWithoutLeader }
      - eval_time: 8m
        alertname: SegueMeshWithoutLeader
        exp_alerts:
          - exp_labels: { severity: warning, cluster: orders }
            exp_annotations:
              summary: "orders: no sidecar leads the mesh, so no upgrade can proceed"
              description: "Links are not affected. A majority of the voters must reach each other: start those that are down."
              runbook: "docs/troubleshooting.md#seguemeshwithoutleader"
      - { eval_time: 80m, alertname: SegueVersionsDiffer }

  # A single cluster, without a label.
  - interval: 1m
    input_series:
      - series: segue_upgrade_transaction{job="segue",instance="n1",phase="rolling-back"}
        values: 0 1x10
      - series: segue_links{job="segue",instance="n1",verdict="rewrite"}
        values: 1x20
      - series: segue_link_bytes_total{job="segue",instance="n1",peer="n2",from="listener"}
        values: 0+100x5 500x15
      - series: segue_limit{job="segue",instance="n1",limit="links_max"}
        values: 100x20
      - series: segue_limit_used{job="segue",instance="n1",limit="links_max"}
        values: 10x5 85x15
      - series: up{job="segue",instance="n1"}
        values: 1x5 0x15
    alert_rule_test:
      - eval_time: 3m
        alertname: SegueUpgradeGoesBack
        exp_alerts:
          - exp_labels: { severity: warning }
            exp_annotations:
              summary: "the upgrade is being rolled back"
              description: "A node has failed, and on_failure has started a rollback. When it is done, fix the cause that `segue upgrade status` shows, and start again."
              runbook: "docs/troubleshooting.md#segueupgradegoesback"
      - { eval_time: 5m, alertname: SegueLinkSilent }
      - eval_time: 12m
        alertname: SegueLinkSilent
        exp_alerts:
          - exp_labels: { severity: critical, instance: n1 }
            exp_annotations:
              summary: "n1: no data passes any of its links"
              description: "A server hangs, or the network drops packets. Check `segue status --watch`, and PING the server."
              runbook: "docs/troubleshooting.md#seguelinksilent"
      - eval_time: 8m
        alertname: SegueLimitNear
        exp_alerts:
          - exp_labels: { severity: warning, job: segue, instance: n1, limit: links_max }
            exp_annotations:
              summary: "n1: links_max is used to more than 80 %"
              description: "At the limit, connections are refused or wait. Check `segue status --details` for the cause before you raise it."
              runbook: "docs/troubleshooting.md#seguelimitnear"
      - eval_time: 8m
        alertname: SegueDown
        exp_alerts:
          - exp_labels: { severity: critical, job: segue, instance: n1 }
            exp_annotations:
              summary: "n1: the sidecar does not answer"
              description: "Its links are closed too. Check `systemctl status segue`, and that Prometheus reaches metrics.listen. Replicas resume once the sidecar runs. After `segue remove`, delete the target from the scrape config."
              runbook: "docs/troubleshooting.md#seguedown"

  # A master goes down at 5m, and nobody takes over until 10m. The other cluster has a master whose disk is full.
  - interval: 30s
    input_series:
      - series: segue_store_state{job="segue",cluster="orders",instance="n1",state="master"}
        values: 1x9 0x30
      - series: segue_store_state{job="segue",cluster="orders",instance="n2",state="master"}
        values: 0x19 1x20
      - series: segue_store_state{job="segue",cluster="orders",instance="n1",state="secondary"}
        values: 0x40
      - series: segue_store_state{job="segue",cluster="orders",instance="n2",state="secondary"}
        values: 1x9 0x30
      - series: segue_store_state{job="segue",cluster="users",instance="m1",shard="2",state="master"}
        values: 0x40
      - series: segue_store_state{job="segue",cluster="users",instance="m1",shard="2",state="read-only"}
        values: 1x40
      - series: segue_store_state{job="segue",cluster="users",instance="m2",shard="2",state="secondary"}
        values: 1x40
      - series: segue_store_state{job="segue",cluster="users",instance="m2",shard="2",state="master"}
        values: 0x40
    alert_rule_test:
      - eval_time: 4m
        alertname: SegueNoWritableMaster
        exp_alerts:
          - exp_labels: { severity: critical, cluster: users, shard: "2" }
            exp_annotations:
              summary: "users: shard 2: clients can't write: no master accepts writes"
              description: "`segue upgrade explain` shows the role of every server. If the master is down, start it or promote the replica with the newest data. If it refuses writes, its sidecar's log has the reason: MISCONF, NOREPLICAS or OOM."
              runbook: "docs/troubleshooting.md#seguenowritablemaster"
      - eval_time: 7m
        alertname: SegueNoWritableMaster
        exp_alerts:
          - exp_labels: { severity: critical, cluster: users, shard: "2" }
            exp_annotations:
              summary: "users: shard 2: clients can't write: no master accepts writes"
              description: "`segue upgrade explain` shows the role of every server. If the master is down, start it or promote the replica with the newest data. If it refuses writes, its sidecar's log has the reason: MISCONF, NOREPLICAS or OOM."
              runbook: "docs/troubleshooting.md#seguenowritablemaster"
          - exp_labels: { severity: critical, cluster: orders }
            exp_annotations:
              summary: "orders: clients can't write: no master accepts writes"
              description: "`segue upgrade explain` shows the role of every server. If the master is down, start it or promote the replica with the newest data. If it refuses writes, its sidecar's log has the reason: MISCONF, NOREPLICAS or OOM."
              runbook: "docs/troubleshooting.md#seguenowritablemaster"
      - eval_time: 12m
        alertname: SegueNoWritableMaster
        exp_alerts:
          - exp_labels: { severity: critical, cluster: users, shard: "2" }
            exp_annotations:
              summary: "users: shard 2: clients can't write: no master accepts writes"
              description: "`segue upgrade explain` shows the role of every server. If the master is down, start it or promote the replica with the newest data. If it refuses writes, its sidecar's log has the reason: MISCONF, NOREPLICAS or OOM."
              runbook: "docs/troubleshooting.md#seguenowritablemaster"

  # The host of the master is gone with its sidecar. As long as a replica has a link, another process serves there.
  - interval: 30s
    input_series:
      - series: segue_store_state{job="segue",instance="n2",state="master"}
        values: 0x40
      - series: segue_store_state{job="segue",instance="n2",state="secondary"}
        values: 1x19 0x20
    alert_rule_test:
      - { eval_time: 9m, alertname: SegueNoWritableMaster }
      - eval_time: 12m
        alertname: SegueNoWritableMaster
        exp_alerts:
          - exp_labels: { severity: critical }
            exp_annotations:
              summary: "clients can't write: no master accepts writes"
              description: "`segue upgrade explain` shows the role of every server. If the master is down, start it or promote the replica with the newest data. If it refuses writes, its sidecar's log has the reason: MISCONF, NOREPLICAS or OOM."
              runbook: "docs/troubleshooting.md#seguenowritablemaster"

  # Everything else that can happen to the servers and the links of a node, from 10m on.
  - interval: 1m
    input_series:
      - series: segue_store_manager_disagrees{job="segue",instance="n1",manager="cache"}
        values: 0x10 1x30
      - series: segue_store_state{job="segue",instance="n1",state="unlinked"}
        values: 0x10 1x30
      - series: process_start_time_seconds{job="segue",instance="n1"}
        values: 100x10 700 760 820x20
      - series: segue_faults_total{job="segue",instance="n1",kind="checksum"}
        values: _x10 1x30
      - series: segue_dial_failures_total{job="segue",instance="n1",peer="n2"}
        values: 0x10 1+1x30
      - series: segue_accept_failures_total{job="segue",instance="n1",listen="127.0.0.1:7000"}
        values: 0x10 1+1x30
      - series: segue_intercept_repairs_total{job="segue",instance="n1"}
        values: 0x10 1x30
      - series: segue_config_reloads_total{job="segue",instance="n1",outcome="refused"}
        values: 0x10 1x30
      - series: segue_mesh_tls_renewals_total{job="segue",instance="n1",outcome="refused"}
        values: 0x10 1x30
      - series: segue_tls_certificate_expiry_timestamp_seconds{job="segue",instance="n1",file="ca_file"}
        values: 2000000x10 87120x30
      - series: segue_mesh_certificate_expiry_timestamp_seconds{job="segue",instance="n1",file="certificate_file"}
        values: 2000000x10 87120x30
      - series: segue_state_failures_total{job="segue",instance="n1",step="save"}
        values: 0x10 1x30
      - series: segue_held_bytes{job="segue",instance="n1"}
        values: 0x10 536870912x30
      - series: segue_upgrade_second_masters_total{job="segue",instance="n1"}
        values: 0x10 1x30
      - series: segue_translation_spoken{job="segue",instance="n1",release="redis-6.0"}
        values: 1x10 0x30
      - series: segue_mesh_member{job="segue",instance="n1"}
        values: 1x10 0x30
      - series: segue_mesh_refusals_total{job="segue",instance="n1",reason="tls"}
        values: 0x10 1+1x30
    alert_rule_test:
      - { eval_time: 9m, alertname: SegueManagerDisagrees }
      - eval_time: 15m
        alertname: SegueManagerDisagrees
        exp_alerts:
          - exp_labels: { severity: critical, manager: cache }
            exp_annotations:
              summary: "the Sentinels of \"cache\" and the servers disagree on who is master"
              description: "Clients may reach the wrong server. Compare SENTINEL GET-MASTER-ADDR-BY-NAME with ROLE. With one master, correct each Sentinel with SENTINEL REMOVE and MONITOR. With two, demote the one that the Sentinels don't report; its latest writes are lost."
              runbook: "docs/troubleshooting.md#seguemanagerdisagrees"
      - { eval_time: 9m, alertname: SegueSecondaryUnlinked }
      - eval_time: 20m
        alertname: SegueSecondaryUnlinked
        exp_alerts:
          - exp_labels: { severity: warning, job: segue, instance: n1, state: unlinked }
            exp_annotations:
              summary: "n1: the server has no link to its master"
              description: "The replica is falling behind and can't take over. Check `segue status` for a refused link, and otherwise the server's log."
              runbook: "docs/troubleshooting.md#seguesecondaryunlinked"
      - { eval_time: 9m, alertname: SegueRestartsOften }
      - eval_time: 15m
        alertname: SegueRestartsOften
        exp_alerts:
          - exp_labels: { severity: warning, job: segue, instance: n1 }
            exp_annotations:
              summary: "n1: the sidecar has restarted 3 times in 15 minutes"
              description: "Each restart closes the links. Read `journalctl -u segue`. If the kernel killed the sidecar, it has too little memory for held_bytes_total_max."
              runbook: "docs/troubleshooting.md#seguerestartsoften"
      - { eval_time: 9m, alertname: SegueLinkFault }
      - eval_time: 12m
        alertname: SegueLinkFault
        exp_alerts:
          - exp_labels: { severity: critical, instance: n1, kind: checksum }
            exp_annotations:
              summary: "n1: a link was closed because of unexpected bytes (checksum)"
              description: "The data is damaged, the peer is not a server, or Segue has a bug. The log has the position in the stream."
              runbook: "docs/troubleshooting.md#seguelinkfault"
      - { eval_time: 9m, alertname: SegueStoreUnreachable }
      - eval_time: 20m
        alertname: SegueStoreUnreachable
        exp_alerts:
          - exp_labels: { severity: warning, instance: n1, peer: n2 }
            exp_annotations:
              summary: "n1: the server of n2 can't be reached"
              description: "Check that the peer's server is running, and that this host can reach its address."
              runbook: "docs/troubleshooting.md#seguestoreunreachable"
      - { eval_time: 9m, alertname: SegueConnectionsNotAccepted }
      - eval_time: 15m
        alertname: SegueConnectionsNotAccepted
        exp_alerts:
          - exp_labels: { severity: critical, instance: n1, listen: "127.0.0.1:7000" }
            exp_annotations:
              summary: "n1: connections at 127.0.0.1:7000 can't be accepted"
              description: "The system is out of file descriptors or memory; the log has the error. Raise LimitNOFILE, or free some memory."
              runbook: "docs/troubleshooting.md#segueconnectionsnotaccepted"
      - { eval_time: 9m, alertname: SegueInterceptionRemoved }
      - eval_time: 12m
        alertname: SegueInterceptionRemoved
        exp_alerts:
          - exp_labels: { severity: warning, instance: n1 }
            exp_annotations:
              summary: "n1: somebody else removed the interception rules"
              description: "The rules have been restored. Configure the firewall to keep other tables when it reloads."
              runbook: "docs/troubleshooting.md#segueinterceptionremoved"
      - { eval_time: 9m, alertname: SegueConfigNotReloaded }
      - eval_time: 12m
        alertname: SegueConfigNotReloaded
        exp_alerts:
          - exp_labels: { severity: warning, instance: n1 }
            exp_annotations:
              summary: "n1: a changed configuration was not applied"
              description: "The previous config stays in use. Run `segue check` to see the error, correct it, and reload."
              runbook: "docs/troubleshooting.md#segueconfignotreloaded"
      - { eval_time: 9m, alertname: SegueCertificatesNotRenewed }
      - eval_time: 12m
        alertname: SegueCertificatesNotRenewed
        exp_alerts:
          - exp_labels: { severity: warning, instance: n1 }
            exp_annotations:
              summary: "n1: changed certificate files are not usable"
              description: "The previous certificates stay in use. The log identifies the file; check that certificate and key match."
              runbook: "docs/troubleshooting.md#seguecertificatesnotrenewed"
      - { eval_time: 9m, alertname: SegueCertificateExpires }
      - eval_time: 12m
        alertname: SegueCertificateExpires
        exp_alerts:
          - exp_labels: { severity: warning, job: segue, instance: n1, file: ca_file }
            exp_annotations:
              summary: "n1: ca_file of [tls] expires in 1d 0h 0m 0s"
              description: "Replace the file; no restart is needed. After it expires, new TLS links fail."
              runbook: "docs/troubleshooting.md#seguecertificateexpires"
      - { eval_time: 9m, alertname: SegueMeshCertificateExpires }
      - eval_time: 12m
        alertname: SegueMeshCertificateExpires
        exp_alerts:
          - exp_labels: { severity: warning, job: segue, instance: n1, file: certificate_file }
            exp_annotations:
              summary: "n1: certificate_file of [mesh] expires in 1d 0h 0m 0s"
              description: "Run `segue deploy` again, or run `segue init --renew` and copy mesh.crt and mesh.key to each node. After it expires, this sidecar drops out of the mesh."
              runbook: "docs/troubleshooting.md#seguemeshcertificateexpires"
      - { eval_time: 9m, alertname: SegueStateNotSaved }
      - eval_time: 12m
        alertname: SegueStateNotSaved
        exp_alerts:
          - exp_labels: { severity: warning, instance: n1, step: save }
            exp_annotations:
              summary: "n1: the state of a link could not be saved (save)"
              description: "Check the free space and permissions of state.dir. Until then, a restart can cost a full sync."
              runbook: "docs/troubleshooting.md#seguestatenotsaved"
      - { eval_time: 9m, alertname: SegueHeldBytesHigh }
      - eval_time: 20m
        alertname: SegueHeldBytesHigh
        exp_alerts:
          - exp_labels: { severity: warning, instance: n1 }
            exp_annotations:
              summary: "n1: 512MiB are buffered"
              description: "A replica reads more slowly than its master writes. `segue status --details` shows its link under HELD."
              runbook: "docs/troubleshooting.md#segueheldbyteshigh"
      - { eval_time: 9m, alertname: SegueSecondMaster }
      - eval_time: 12m
        alertname: SegueSecondMaster
        exp_alerts:
          - exp_labels: { severity: critical, job: segue, instance: n1 }
            exp_annotations:
              summary: "n1: the server was a second master during an upgrade"
              description: "The server has been demoted, and what clients wrote to it is lost: see segue_upgrade_second_master_writes_total and the log. Make whatever starts it use a config with replicaof."
              runbook: "docs/troubleshooting.md#seguesecondmaster"
      - { eval_time: 9m, alertname: SegueRollbackWouldLoseContent }
      - eval_time: 15m
        alertname: SegueRollbackWouldLoseContent
        exp_alerts:
          - exp_labels: { severity: info, instance: n1, release: redis-6.0 }
            exp_annotations:
              summary: "n1: links are no longer pinned to redis-6.0, which the upgrade comes from"
              description: "Clients use content that the old release can't hold, or an operator has changed the mode. To keep a lossless rollback, stop those clients and delete what `segue losses` lists."
              runbook: "docs/troubleshooting.md#seguerollbackwouldlosecontent"
      - { eval_time: 9m, alertname: SegueMeshMemberOut }
      - eval_time: 15m
        alertname: SegueMeshMemberOut
        exp_alerts:
          - exp_labels: { severity: warning, job: segue, instance: n1 }
            exp_annotations:
              summary: "n1 takes no part in the mesh"
              description: "Links are not affected. `segue upgrade explain` on that node shows the cause, such as a full disk. The sidecar rejoins automatically."
              runbook: "docs/troubleshooting.md#seguemeshmemberout"
      - { eval_time: 9m, alertname: SegueMeshRefused }
      - eval_time: 20m
        alertname: SegueMeshRefused
        exp_alerts:
          - exp_labels: { severity: warning, instance: n1, reason: tls }
            exp_annotations:
              summary: "n1: refuses another member of the mesh, or a stranger (tls)"
              description: "A refused sidecar can't take part in upgrades. The log has its address."
              runbook: "docs/troubleshooting.md#seguemeshrefused"

  # A sidecar that lost its [mesh] during an upgrade, and another one that was not updated.
  - interval: 1m
    input_series:
      - series: segue_translation_spoken{job="segue",instance="n1",release="redis-6.0"}
        values: 1x150
      - series: segue_translation_spoken{job="segue",instance="n2",release="redis-6.0"}
        values: 1x150
      - series: segue_mesh_leader{job="segue",instance="n2"}
        values: 1x150
      - series: segue_build_info{job="segue",instance="n1",version="0.1.0"}
        values: 1x150
      - series: segue_build_info{job="segue",instance="n2",version="0.2.0"}
        values: 1x150
    alert_rule_test:
      - eval_time: 2h
        alertname: SegueHeldWithoutMesh
        exp_alerts:
          - exp_labels: { severity: warning, instance: n1, release: redis-6.0 }
            exp_annotations:
              summary: "n1: links stay on redis-6.0 because the sidecar can't learn that an upgrade has ended"
              description: "The [mesh] was removed during an upgrade. Restore it and restart, or unpin the links with `segue translate auto`."
              runbook: "docs/troubleshooting.md#segueheldwithoutmesh"
      - eval_time: 2h
        alertname: SegueVersionsDiffer
        exp_alerts:
          - exp_labels: { severity: info }
            exp_annotations:
              summary: "the sidecars of this cluster run different versions"
              description: "Update the sidecars that run the older version."
              runbook: "docs/troubleshooting.md#segueversionsdiffer"

  # A server that rejects the password may well be a working master.
  - interval: 1m
    input_series:
      - { series: 'segue_login_rejected{instance="n1"}', values: 1x8 }
      - { series: 'segue_store_state{instance="n1", state="master"}', values: 0x8 }
      - { series: 'segue_store_state{instance="n1", state="secondary"}', values: 0x8 }
      - { series: 'segue_store_state{instance="n1", state="down"}', values: 1x8 }
      - { series: 'segue_store_state{instance="n2", state="down"}', values: 0x4 1x4 }
    promql_expr_test:
      - eval_time: 7m
        expr: count(ALERTS{alertname="SegueNoWritableMaster", alertstate="firing"})
        exp_samples: [{ labels: "{}", value: 1 }]
    alert_rule_test:
      - eval_time: 3m
        alertname: SegueNoWritableMaster
      - eval_time: 3m
        alertname: SegueLoginRejected
        exp_alerts:
          - exp_labels: { severity: warning, instance: n1 }
            exp_annotations:
              summary: "n1: the server rejects the sidecar's password"
              description: "No upgrade can proceed, and a link to the master may miss a failover. Run `segue deploy` again, or update password_file on every node and reload the sidecars. In a pod, set SEGUE_PASSWORD."
              runbook: "docs/troubleshooting.md#segueloginrejected"

  # Translation that is off counts only in a pod.
  - interval: 1m
    input_series:
      - { series: 'segue_translation_off{namespace="cache", pod="redis-0"}', values: 0x5 1x20 }
      - { series: 'segue_translation_off{instance="n1"}', values: 1x25 }
    alert_rule_test:
      - { eval_time: 9m, alertname: SegueTranslationOff }
      - eval_time: 20m
        alertname: SegueTranslationOff
        exp_alerts:
          - exp_labels: { severity: warning, namespace: cache, pod: redis-0 }
            exp_annotations:
              summary: "cache/redis-0: the sidecar doesn't translate"
              description: "A replica can't sync from a newer master, so don't roll back. If the sidecar's log reports a rejected login, set SEGUE_PASSWORD in the server's container. Otherwise run `segue translate auto` in the sidecar."
              runbook: "docs/troubleshooting.md#seguetranslationoff"

  # A sidecar with a limit of 40 MiB buffers exactly a quarter of that, and then one byte more.
  - interval: 1m
    input_series:
      - { series: 'segue_limit{instance="n1", limit="held_bytes_total_max"}', values: 41943040x25 }
      - { series: 'segue_limit{instance="n1", limit="links_max"}', values: 8192x25 }
      - { series: 'segue_held_bytes{instance="n1"}', values: 10485760x10 10485761x15 }
    alert_rule_test:
      - { eval_time: 9m, alertname: SegueHeldBytesHigh }
      - eval_time: 20m
        alertname: SegueHeldBytesHigh
        exp_alerts:
          - exp_labels: { severity: warning, instance: n1 }
            exp_annotations:
              summary: "n1: 10MiB are buffered"
              description: "A replica reads more slowly than its master writes. `segue status --details` shows its link under HELD."
              runbook: "docs/troubleshooting.md#segueheldbyteshigh"

  # A finding alerts at once, and ends with its cause.
  - interval: 1m
    input_series:
      - { series: 'segue_upgrade_harm{cluster="orders", instance="n1", cause="commands-failing"}', values: 0x9 2x5 0x5 }
      - { series: 'segue_upgrade_harm{cluster="orders", instance="n2", cause="commands-failing"}', values: 0x9 2x5 0x5 }
    alert_rule_test:
      - { eval_time: 9m, alertname: SegueNewReleaseHarms }
      - eval_time: 10m
        alertname: SegueNewReleaseHarms
        exp_alerts:
          - exp_labels: { severity: critical, cluster: orders, cause: commands-failing }
            exp_annotations:
              summary: "orders: the new release appears to do harm (commands-failing)"
              description: "The upgrade is held. `segue upgrade status` shows the finding. Roll back, or waive it."
              runbook: "docs/troubleshooting.md#seguenewreleaseharms"
      - { eval_time: 17m, alertname: SegueNewReleaseHarms }

  # Several sidecars report what the probes have found, and the cluster gets one alert.
  - interval: 1m
    input_series:
      - { series: 'segue_upgrade_broken_routes{cluster="orders", instance="n1"}', values: 0x10 1x15 }
      - { series: 'segue_upgrade_broken_routes{cluster="orders", instance="n2"}', values: 0x10 1x15 }
      - { series: 'segue_upgrade_probe_lost_writes{cluster="orders", instance="n1"}', values: 0x10 1x15 }
      - { series: 'segue_upgrade_probe_lost_writes{cluster="orders", instance="n2"}', values: 0x10 1x15 }
    alert_rule_test:
      - { eval_time: 9m, alertname: SegueRouteBroken }
      - eval_time: 20m
        alertname: SegueRouteBroken
        exp_alerts:
          - exp_labels: { severity: critical, cluster: orders }
            exp_annotations:
              summary: "orders: a route to the master has stopped working during the upgrade"
              description: "Applications that use it can't write. `segue upgrade explain` identifies the route. Point it to the current master, or roll back."
              runbook: "docs/troubleshooting.md#segueroutebroken"
      - { eval_time: 9m, alertname: SegueWritesLost }
      - eval_time: 20m
        alertname: SegueWritesLost
        exp_alerts:
          - exp_labels: { severity: critical, cluster: orders }
            exp_annotations:
              summary: "orders: acknowledged writes have disappeared during the upgrade"
              description: "Segue's probes have lost writes, so applications may have too. Read `segue upgrade report`, and look for a failover or a second master. The alert ends an hour after the last loss."
              runbook: "docs/troubleshooting.md#seguewriteslost"

  # An upgrade and its rollback restart a server twice, and an operator has requested that rollback.
  - interval: 15s
    input_series:
      - { series: 'segue_dial_failures_total{instance="n1", peer="n2"}', values: 0x4 4x9 9x9 12x30 }
      - { series: 'segue_mesh_refusals_total{instance="n1", reason="tls"}', values: 0x4 4x9 9x9 12x30 }
      - { series: 'segue_accept_failures_total{instance="n1", listen="127.0.0.1:7000"}', values: 0x4 1x50 }
      - { series: 'segue_refusals_total{instance="n1", reason="unknown-release"}', values: _x4 1x9 2x40 }
      - { series: 'segue_upgrade_transaction{instance="n1", phase="rolling-back"}', values: 1x50 }
      - { series: 'segue_upgrade_rollback_automatic{instance="n1"}', values: 0x50 }
    alert_rule_test:
      - { eval_time: 4m, alertname: SegueConnectionsNotAccepted }
      - { eval_time: 4m, alertname: SegueLinkRefused }
      - { eval_time: 4m, alertname: SegueUpgradeGoesBack }
      - { eval_time: 8m, alertname: SegueStoreUnreachable }
      - { eval_time: 8m, alertname: SegueMeshRefused }

  # Each of these causes lasts, and is then removed.
  - interval: 1m
    input_series:
      - { series: 'segue_dial_failures_total{instance="n1", peer="n2"}', values: 0+60x10 600x80 }
      - { series: 'segue_refusals_total{instance="n1", reason="unknown-release"}', values: 0+2x10 20x80 }
      - { series: 'segue_config_reload_failed{instance="n1"}', values: 0 1x10 0x80 }
      - { series: 'segue_config_reloads_total{instance="n1", outcome="refused"}', values: 0 1x9 2x80 }
      - { series: 'segue_upgrade_transaction{instance="n1", phase="rolling-back"}', values: 1x10 0x80 }
      - { series: 'segue_upgrade_rollback_automatic{instance="n1"}', values: 1x10 0x80 }
      - { series: 'segue_upgrade_probe_lost_writes{instance="n1"}', values: 0 3x90 }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertstate="firing"})', eval_time: 9m, exp_samples: [{ labels: "{}", value: 5 }] }
      - expr: group by (alertname) (ALERTS)
        eval_time: 13m
        exp_samples:
          - { labels: '{alertname="SegueLinkRefused"}', value: 1 }
          - { labels: '{alertname="SegueWritesLost"}', value: 1 }
      - { expr: ALERTS, eval_time: 65m, exp_samples: [] }
