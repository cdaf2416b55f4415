# Alert rules for `quorate serve`, and for programs on `quorate-raft` with the feature `metrics`.
#
# Give each cluster a scrape job whose name begins with `quorate`, or the same job in a namespace of
# its own. The job must scrape every member, also one that is not ready.
groups:
  - name: quorate
    rules:
      - alert: QuorateMemberDown
        expr: up{job=~"quorate.*"} == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ $labels.instance }} does not answer. Start it, or replace it. An empty node also
            counts as down while it waits for a cluster.
      - alert: QuorateVoterSilent
        expr: max by (job, namespace) (quorate_silent_voters) > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: >-
            The leader does not hear from a voter, so the cluster survives one failure less.
            `quorate status` names it.
      - alert: QuorateNoLeader
        expr: max by (job, namespace) (quorate_has_leader) == 0 or max by (job, namespace) (up{job=~"quorate.*"}) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: >-
            The cluster has no leader, so nothing can be written. Start a majority of the members.
      - alert: QuorateClusterGone
        expr: count by (job, namespace) (last_over_time(up{job=~"quorate.*"}[1h])) unless count by (job, namespace) (up{job=~"quorate.*"})
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: >-
            Prometheus finds no member of this cluster any more. Check whether its pods exist.
      - alert: QuorateGroupWithoutLeader
        expr: quorate_groups_without_leader > 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: >-
            A group on {{ $labels.instance }} has no leader. Start a majority of its members.
      - alert: QuorateLeaderChangesOften
        expr: sum by (job, namespace) (increase(quorate_elections_won_total[15m]) unless quorate_groups) > 10
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: >-
            The leader changes often. Check the network and the disks.
      - alert: QuorateSecondCluster
        expr: quorate_other_cluster_nodes > 0 or quorate_paused > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: >-
            {{ $labels.instance }} has met a node of another cluster (split brain). See `quorate
            status`. Restart this node after you have removed the other one.
      - alert: QuorateMemberDiverged
        expr: max by (job, namespace) (quorate_diverged_members) > 0
        labels: {severity: critical}
        annotations:
          summary: >-
            The state of a member differs from that of the others. `quorate status` names it. Fix
            the cause, and replace it.
      - alert: QuorateMemberStalls
        expr: quorate_disk_stalled > 0 or quorate_state_machine_stalled > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: >-
            The disk or the state machine of {{ $labels.instance }} hangs.
      - alert: QuorateDiskSlow
        expr: quorate_disk_slow > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: >-
            Each fsync of {{ $labels.instance }} is slow. Check whether its volume is throttled or
            failing.
      - alert: QuorateMemberHealing
        expr: quorate_healing > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: >-
            The log of {{ $labels.instance }} was damaged, and it still lacks entries. Start all
            other members.
      - alert: QuorateFilesRepaired
        expr: quorate_repaired > 0 unless quorate_repaired offset 1h > 0
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ $labels.instance }} has replaced damaged files. Check its disk.
      - alert: QuorateMemberLags
        expr: quorate_peer_lag_entries > 10000 or quorate_apply_lag_entries > 10000
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: >-
            A member is more than 10,000 entries behind. `quorate status` names it.
      - alert: QuorateSnapshotsFail
        expr: increase(quorate_snapshots_failed_total[15m]) > 0
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ $labels.instance }} cannot save a snapshot, so its log grows. It logs the cause.
      - alert: QuorateCertificateUnusable
        expr: rate(quorate_certificate_reloads_failed_total[5m]) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ $labels.instance }} cannot use its new certificate files, and keeps the old ones. It
            logs the cause.
      - alert: QuorateCertificateExpires
        expr: quorate_certificate_expiry_timestamp_seconds - time() < 7 * 86400
        labels: {severity: warning}
        annotations:
          summary: >-
            A certificate of {{ $labels.instance }} expires within a week.
  - name: quorate-serve
    rules:
      - alert: QuorateDataNearLimit
        expr: quorate_state_bytes / quorate_max_state_bytes > 0.8
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: >-
            Writes will soon be refused. Delete keys, or raise --max-data.
      - alert: QuorateLeasesNearLimit
        expr: quorate_leases / quorate_max_leases > 0.8
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: >-
            New leases will soon be refused. Raise --max-leases.
      - alert: QuorateIdempotencyKeysNearLimit
        expr: quorate_idempotency_keys / quorate_max_idempotency_keys > 0.8
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: >-
            Writes with new idempotency keys will soon be refused. Raise --max-idempotency-keys.
      - alert: QuorateLeaseWaitersNearLimit
        expr: quorate_lease_waiters / quorate_max_lease_waiters > 0.8
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: >-
            Further waiters for leases will soon poll, in no order.
      - alert: QuorateConnectionsNearLimit
        expr: quorate_http_connections / quorate_max_http_connections > 0.8
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ $labels.instance }} will soon disconnect idle clients. Raise --max-connections.
      - alert: QuorateWatchersNearLimit
        expr: quorate_watchers / quorate_max_watchers > 0.8
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ $labels.instance }} will soon refuse watchers. Raise --max-connections.
      - alert: QuorateLogLinesDropped
        expr: increase(quorate_dropped_log_lines_total[10m]) > 0
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ $labels.instance }} drops log lines, because nothing reads its stderr in time.
