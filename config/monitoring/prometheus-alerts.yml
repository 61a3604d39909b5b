# Alerts on the metrics of the sidecars. They expect the job name "segue" and, if you have several clusters, a label
# `cluster` on the targets, as in prometheus.yml. metrics.md explains the metrics. `runbook` names the entry of each alert in
# troubleshooting.md.
# Check: promtool check rules FILE; promtool test rules config/monitoring/prometheus-alerts-*test.yml
#
# To Prometheus, a counter that has just appeared has not increased. "unless … offset" catches its first value.
# An alert for a lasting failure must not count failures long after they have stopped, or separate restarts would add up to one
# outage. It looks at the last minute, or with `irate` at the last two scrapes if those are further apart.
groups:
  - name: segue
    rules:
      - alert: SegueDown
        expr: up{job="segue"} == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }}: the sidecar does not answer"
          description: "Its links are closed too. Check `systemctl status segue`, and that Prometheus reaches metrics.listen. Replicas resume once the sidecar runs. After `segue remove`, delete the target from the scrape config."
          runbook: "docs/troubleshooting.md#seguedown"

      - alert: SegueLoginRejected
        expr: segue_login_rejected == 1
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }}: the server rejects the sidecar's password"
          description: "No upgrade can proceed, and a link to the master may miss a failover. Run `segue deploy` again, or update password_file on every node and reload the sidecars. In a pod, set SEGUE_PASSWORD."
          runbook: "docs/troubleshooting.md#segueloginrejected"

      - alert: SegueNoWritableMaster
        # A master whose sidecar is down may serve all the same. Then its replicas are linked to it.
        # A shard in which every silent server merely rejects the login is left to SegueLoginRejected.
        expr: >
          sum by (cluster, shard) (segue_store_state{state="master"}) == 0
          and (
            sum by (cluster, shard) (segue_store_state{state="read-only"}) > 0
            or sum by (cluster, shard) (segue_store_state{state="secondary"}) == 0
            unless (
              sum by (cluster, shard) (segue_store_state{state="down"} and on (cluster, instance) segue_login_rejected == 1)
              == sum by (cluster, shard) (segue_store_state{state="down"})
            )
          )
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "{{ with $labels.cluster }}{{ . }}: {{ end }}{{ with $labels.shard }}shard {{ . }}: {{ end }}clients can't write: no master accepts writes"
          description: "`segue upgrade explain` shows the role of every server. If the master is down, start it or promote the replica with the newest data. If it refuses writes, its sidecar's log has the reason: MISCONF, NOREPLICAS or OOM."
          runbook: "docs/troubleshooting.md#seguenowritablemaster"

      - alert: SegueManagerDisagrees
        expr: max by (cluster, manager) (segue_store_manager_disagrees) == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ with $labels.cluster }}{{ . }}: {{ end }}the Sentinels of \"{{ $labels.manager }}\" and the servers disagree on who is master"
          description: "Clients may reach the wrong server. Compare SENTINEL GET-MASTER-ADDR-BY-NAME with ROLE. With one master, correct each Sentinel with SENTINEL REMOVE and MONITOR. With two, demote the one that the Sentinels don't report; its latest writes are lost."
          runbook: "docs/troubleshooting.md#seguemanagerdisagrees"

      - alert: SegueSecondaryUnlinked
        expr: segue_store_state{state="unlinked"} == 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }}: the server has no link to its master"
          description: "The replica is falling behind and can't take over. Check `segue status` for a refused link, and otherwise the server's log."
          runbook: "docs/troubleshooting.md#seguesecondaryunlinked"

      - alert: SegueRestartsOften
        expr: changes(process_start_time_seconds{job="segue"}[15m]) > 2
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }}: the sidecar has restarted {{ $value }} times in 15 minutes"
          description: "Each restart closes the links. Read `journalctl -u segue`. If the kernel killed the sidecar, it has too little memory for held_bytes_total_max."
          runbook: "docs/troubleshooting.md#seguerestartsoften"

      - alert: SegueLinkRefused
        # A server that is stopped or demoted during its handshake misses the query for its release, and succeeds at its next attempt.
        expr: >
          (
            sum by (instance, reason) (increase(segue_refusals_total[5m])) > 0
            or sum by (instance, reason) (segue_refusals_total unless segue_refusals_total offset 5m) > 0
          )
          unless sum by (instance, reason) (
            segue_refusals_total{reason="unknown-release"} - segue_refusals_total offset 5m >= 0
            or segue_refusals_total{reason="unknown-release"}
          ) < 3
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }}: links are refused ({{ $labels.reason }})"
          description: "A replica has lost its master. `segue status` shows the link and the remedy."
          runbook: "docs/troubleshooting.md#seguelinkrefused"

      - alert: SegueLinkFault
        expr: >
          sum by (instance, kind) (increase(segue_faults_total[5m])) > 0
          or sum by (instance, kind) (segue_faults_total unless segue_faults_total offset 5m) > 0
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }}: a link was closed because of unexpected bytes ({{ $labels.kind }})"
          description: "The data is damaged, the peer is not a server, or Segue has a bug. The log has the position in the stream."
          runbook: "docs/troubleshooting.md#seguelinkfault"

      - alert: SegueStoreUnreachable
        expr: >
          sum by (instance, peer) (increase(segue_dial_failures_total[1m])) > 0
          or sum by (instance, peer) (irate(segue_dial_failures_total[5m])) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }}: the server of {{ $labels.peer }} can't be reached"
          description: "Check that the peer's server is running, and that this host can reach its address."
          runbook: "docs/troubleshooting.md#seguestoreunreachable"

      - alert: SegueConnectionsNotAccepted
        expr: >
          sum by (instance, listen) (increase(segue_accept_failures_total[1m])) > 0
          or sum by (instance, listen) (irate(segue_accept_failures_total[5m])) > 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }}: connections at {{ $labels.listen }} can't be accepted"
          description: "The system is out of file descriptors or memory; the log has the error. Raise LimitNOFILE, or free some memory."
          runbook: "docs/troubleshooting.md#segueconnectionsnotaccepted"

      - alert: SegueLimitNear
        expr: segue_limit_used / (segue_limit > 0) > 0.8
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }}: {{ $labels.limit }} is used to more than 80 %"
          description: "At the limit, connections are refused or wait. Check `segue status --details` for the cause before you raise it."
          runbook: "docs/troubleshooting.md#seguelimitnear"

      - alert: SegueInterceptionRemoved
        expr: sum by (instance) (increase(segue_intercept_repairs_total[5m])) > 0
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }}: somebody else removed the interception rules"
          description: "The rules have been restored. Configure the firewall to keep other tables when it reloads."
          runbook: "docs/troubleshooting.md#segueinterceptionremoved"

      - alert: SegueConfigNotReloaded
        # Sidecars before 0.7 only count their reloads.
        expr: >
          max by (instance) (segue_config_reload_failed) == 1
          or sum by (instance) (increase(segue_config_reloads_total{outcome="refused"}[5m])) > 0
          unless on (instance) segue_config_reload_failed
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }}: a changed configuration was not applied"
          description: "The previous config stays in use. Run `segue check` to see the error, correct it, and reload."
          runbook: "docs/troubleshooting.md#segueconfignotreloaded"

      - alert: SegueCertificatesNotRenewed
        expr: >
          sum by (instance) (increase(segue_tls_renewals_total{outcome="refused"}[15m])) > 0
          or sum by (instance) (increase(segue_mesh_tls_renewals_total{outcome="refused"}[15m])) > 0
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }}: changed certificate files are not usable"
          description: "The previous certificates stay in use. The log identifies the file; check that certificate and key match."
          runbook: "docs/troubleshooting.md#seguecertificatesnotrenewed"

      - alert: SegueCertificateExpires
        expr: segue_tls_certificate_expiry_timestamp_seconds - time() < 14 * 24 * 3600
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }}: {{ $labels.file }} of [tls] expires in {{ $value | humanizeDuration }}"
          description: "Replace the file; no restart is needed. After it expires, new TLS links fail."
          runbook: "docs/troubleshooting.md#seguecertificateexpires"

      - alert: SegueMeshCertificateExpires
        expr: segue_mesh_certificate_expiry_timestamp_seconds - time() < 14 * 24 * 3600
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }}: {{ $labels.file }} of [mesh] expires in {{ $value | humanizeDuration }}"
          description: "Run `segue deploy` again, or run `segue init --renew` and copy mesh.crt and mesh.key to each node. After it expires, this sidecar drops out of the mesh."
          runbook: "docs/troubleshooting.md#seguemeshcertificateexpires"

      - alert: SegueContentLost
        expr: >
          sum by (instance, kind) (increase(segue_losses_total{grade="data"}[5m])) > 0
          or sum by (instance, kind) (segue_losses_total{grade="data"} unless segue_losses_total{grade="data"} offset 5m) > 0
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }}: content was omitted for an older replica ({{ $labels.kind }})"
          description: "loss = \"degrade\" permits this. `segue losses` lists the keys and the remedy."
          runbook: "docs/troubleshooting.md#seguecontentlost"

      - alert: SegueStateNotSaved
        expr: sum by (instance, step) (increase(segue_state_failures_total[10m])) > 0
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }}: the state of a link could not be saved ({{ $labels.step }})"
          description: "Check the free space and permissions of state.dir. Until then, a restart can cost a full sync."
          runbook: "docs/troubleshooting.md#seguestatenotsaved"

      - alert: SegueLinkSilent
        # A master pings its replicas every few seconds, so a working link is never silent for long.
        expr: >
          sum by (instance) (segue_links{verdict=~"same|downshift|rewrite"}) > 0
          and sum by (instance) (rate(segue_link_bytes_total[2m])) == 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }}: no data passes any of its links"
          description: "A server hangs, or the network drops packets. Check `segue status --watch`, and PING the server."
          runbook: "docs/troubleshooting.md#seguelinksilent"

      - alert: SegueHeldBytesHigh
        # A quarter of the limit is 256 MiB by default. In a pod, the limit is derived from the sidecar's memory limit.
        expr: >
          sum by (instance) (segue_held_bytes) > 256 * 1024 * 1024
          or sum by (instance) (segue_held_bytes) > sum by (instance) (segue_limit{limit="held_bytes_total_max"}) / 4
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }}: {{ $value | humanize1024 }}B are buffered"
          description: "A replica reads more slowly than its master writes. `segue status --details` shows its link under HELD."
          runbook: "docs/troubleshooting.md#segueheldbyteshigh"

      - alert: SegueTranslationOff
        # On a host, only an operator turns translation off. pod-monitor.yaml provides the labels of a pod.
        expr: segue_translation_off{pod!=""} == 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.namespace }}/{{ $labels.pod }}: the sidecar doesn't translate"
          description: "A replica can't sync from a newer master, so don't roll back. If the sidecar's log reports a rejected login, set SEGUE_PASSWORD in the server's container. Otherwise run `segue translate auto` in the sidecar."
          runbook: "docs/troubleshooting.md#seguetranslationoff"

      - alert: SegueRouteBroken
        expr: max by (cluster) (segue_upgrade_broken_routes) > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ with $labels.cluster }}{{ . }}: {{ end }}a route to the master has stopped working during the upgrade"
          description: "Applications that use it can't write. `segue upgrade explain` identifies the route. Point it to the current master, or roll back."
          runbook: "docs/troubleshooting.md#segueroutebroken"

      - alert: SegueNewReleaseHarms
        expr: max by (cluster, cause) (segue_upgrade_harm) > 0
        labels: { severity: critical }
        annotations:
          summary: "{{ with $labels.cluster }}{{ . }}: {{ end }}the new release appears to do harm ({{ $labels.cause }})"
          description: "The upgrade is held. `segue upgrade status` shows the finding. Roll back, or waive it."
          runbook: "docs/troubleshooting.md#seguenewreleaseharms"

      - alert: SegueWritesLost
        # The count remains until the next upgrade.
        expr: >
          max by (cluster) (segue_upgrade_probe_lost_writes) > 0
          unless (
            max by (cluster) (segue_upgrade_probe_lost_writes offset 1h) > 0
            and max by (cluster) (changes(segue_upgrade_probe_lost_writes[1h])) == 0
          )
        labels: { severity: critical }
        annotations:
          summary: "{{ with $labels.cluster }}{{ . }}: {{ end }}acknowledged writes have disappeared during the upgrade"
          description: "Segue's probes have lost writes, so applications may have too. Read `segue upgrade report`, and look for a failover or a second master. The alert ends an hour after the last loss."
          runbook: "docs/troubleshooting.md#seguewriteslost"

      - alert: SegueUpgradePaused
        expr: max by (cluster) (segue_upgrade_paused) == 1
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ with $labels.cluster }}{{ . }}: {{ end }}the upgrade is paused and waits for a decision"
          description: "`segue upgrade explain` on any node shows the cause and the remedy."
          runbook: "docs/troubleshooting.md#segueupgradepaused"

      - alert: SegueSecondMaster
        expr: increase(segue_upgrade_second_masters_total[15m]) > 0
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }}: the server was a second master during an upgrade"
          description: "The server has been demoted, and what clients wrote to it is lost: see segue_upgrade_second_master_writes_total and the log. Make whatever starts it use a config with replicaof."
          runbook: "docs/troubleshooting.md#seguesecondmaster"

      - alert: SegueUpgradeGoesBack
        # A rollback that an operator has requested is no news. Sidecars before 0.7 don't report who has begun it.
        expr: >
          max by (cluster) (
            segue_upgrade_transaction{phase="rolling-back"} unless on (cluster, instance) segue_upgrade_rollback_automatic == 0
          ) == 1
        labels: { severity: warning }
        annotations:
          summary: "{{ with $labels.cluster }}{{ . }}: {{ end }}the upgrade is being rolled back"
          description: "A node has failed, and on_failure has started a rollback. When it is done, fix the cause that `segue upgrade status` shows, and start again."
          runbook: "docs/troubleshooting.md#segueupgradegoesback"

      - alert: SegueUpgradeNotFinalized
        expr: max by (cluster) (segue_upgrade_transaction{phase="upgraded"}) == 1
        for: 3d
        labels: { severity: info }
        annotations:
          summary: "{{ with $labels.cluster }}{{ . }}: {{ end }}all nodes are upgraded, and their links still use the old release"
          description: "Run `segue upgrade finalize` once you no longer need to roll back."
          runbook: "docs/troubleshooting.md#segueupgradenotfinalized"

      - alert: SegueRollbackAtRisk
        expr: max by (cluster) (segue_upgrade_rollback_possible{answer!="yes"}) == 1
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "{{ with $labels.cluster }}{{ . }}: {{ end }}a rollback would do harm, or is no longer known to be safe"
          description: "`segue upgrade assess` reads the data, and shows what the old release couldn't hold."
          runbook: "docs/troubleshooting.md#seguerollbackatrisk"

      - alert: SegueRollbackWouldLoseContent
        expr: max by (instance, release) (segue_translation_spoken) == 0
        for: 1m
        labels: { severity: info }
        annotations:
          summary: "{{ $labels.instance }}: links are no longer pinned to {{ $labels.release }}, which the upgrade comes from"
          description: "Clients use content that the old release can't hold, or an operator has changed the mode. To keep a lossless rollback, stop those clients and delete what `segue losses` lists."
          runbook: "docs/troubleshooting.md#seguerollbackwouldlosecontent"

      - alert: SegueHeldWithoutMesh
        expr: max by (instance, release) (segue_translation_spoken) == 1 unless on (instance) segue_mesh_leader
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }}: links stay on {{ $labels.release }} because the sidecar can't learn that an upgrade has ended"
          description: "The [mesh] was removed during an upgrade. Restore it and restart, or unpin the links with `segue translate auto`."
          runbook: "docs/troubleshooting.md#segueheldwithoutmesh"

      - alert: SegueVersionsDiffer
        expr: count by (cluster) (count by (cluster, version) (segue_build_info)) > 1
        for: 1h
        labels: { severity: info }
        annotations:
          summary: "{{ with $labels.cluster }}{{ . }}: {{ end }}the sidecars of this cluster run different versions"
          description: "Update the sidecars that run the older version."
          runbook: "docs/troubleshooting.md#segueversionsdiffer"

      - alert: SegueMeshMemberOut
        expr: segue_mesh_member == 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} takes no part in the mesh"
          description: "Links are not affected. `segue upgrade explain` on that node shows the cause, such as a full disk. The sidecar rejoins automatically."
          runbook: "docs/troubleshooting.md#seguemeshmemberout"

      - alert: SegueMeshWithoutLeader
        expr: sum by (cluster) (segue_mesh_leader) == 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ with $labels.cluster }}{{ . }}: {{ end }}no sidecar leads the mesh, so no upgrade can proceed"
          description: "Links are not affected. A majority of the voters must reach each other: start those that are down."
          runbook: "docs/troubleshooting.md#seguemeshwithoutleader"

      - alert: SegueMeshRefused
        expr: >
          sum by (instance, reason) (increase(segue_mesh_refusals_total[1m])) > 0
          or sum by (instance, reason) (irate(segue_mesh_refusals_total[5m])) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }}: refuses another member of the mesh, or a stranger ({{ $labels.reason }})"
          description: "A refused sidecar can't take part in upgrades. The log has its address."
          runbook: "docs/troubleshooting.md#seguemeshrefused"
