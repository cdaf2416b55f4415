# Alert rules for `quorate serve`, and for programs on `quorate-raft` with the feature `metrics`.
#
# Give each cluster a scrape job whose name begins with `quorate`, or the same job in a namespace of
# its own. The job must scrape every member, also one that is not ready.
#
# `count_over_time(…[7m:15s]) > 20` means "for more than five of the last seven minutes". Unlike
# `for`, it goes on counting after an election. A rolling restart stays below it, unless members
# are missing for that long.
#
# Only a leader exports the verdict. So QuorateNeedsAttention also reads the gauges of each member.
groups:
  - name: quorate
    rules:
      - alert: QuorateMemberDown
        expr: up{job=~"quorate.*"} == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ $labels.instance }} does not answer. Start it, and keep its data unless
            `quorate status` advises replacing it. An empty node also counts as down while it waits
            for a cluster.
      - alert: QuorateMemberFlaps
        expr: resets(up{job=~"quorate.*"}[15m]) > 4
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ $labels.instance }} has gone down at least five times in 15 minutes. Check its log
            and its memory limit.
      - alert: QuorateNeedsAttention
        expr: count_over_time((max by (job, namespace) (quorate_needs_attention > 0 or quorate_silent_voters > 0 or quorate_healing > 0 or quorate_disk_slow > 0))[7m:15s]) > 20
        labels: {severity: warning}
        annotations:
          summary: >-
            A member is unhealthy or lacks its vote, or a limit is reached. `quorate status` names
            the cause.
      # A cluster of one or two voters is healthy at 0. A replacement counts as the voter that it
      # should be.
      - alert: QuorateNoFailureTolerance
        expr: count_over_time((max by (job, namespace) (quorate_failure_tolerance == 0 and quorate_needs_attention > 0 and quorate_voters + quorate_unpromoted_learners >= 3))[7m:15s]) > 20
        labels: {severity: critical}
        annotations:
          summary: >-
            The next failure of a voter can stop all writes. Stop no other node, and repair the
            member that `quorate status` names.
      - alert: QuorateMemberCutOff
        expr: (quorate_has_leader{job=~"quorate.*"} == 0 unless quorate_groups) and on (job, namespace) max_over_time(quorate_has_leader[1m]) > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ $labels.instance }} knows no leader, although other members do. Check that they reach
            its Raft port at the address that it advertises.
      - alert: QuorateNoLeader
        expr: max by (job, namespace) (quorate_has_leader) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: >-
            The cluster has no leader, so nothing can be written. Start a majority of the members.
      - alert: QuorateClusterGone
        expr: count by (job, namespace) (last_over_time(up{job=~"quorate.*"}[1h])) unless max by (job, namespace) (up{job=~"quorate.*"}) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: >-
            Prometheus can scrape no member of this cluster. If the members run, check Prometheus's
            CA and token. Its token file must have only one line.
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
      - alert: QuorateTwoLeaders
        expr: count_over_time((sum by (job, namespace) (quorate_is_leader{job=~"quorate.*"} unless quorate_groups) > 1)[3m:15s]) > 8
        labels: {severity: critical}
        annotations:
          summary: >-
            The nodes of this job form more than one cluster (split brain). Run `quorate status`
            with the addresses of all nodes, and stop the wrong cluster.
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
            The state of a member differs from that of the others. `quorate status` names it, or
            reports a tie. Fix the cause, and replace the member whose state is wrong.
      - alert: QuorateMemberStalls
        expr: quorate_disk_stalled > 0 or quorate_state_machine_stalled > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: >-
            The disk or the state machine of {{ $labels.instance }} hangs.
      - alert: QuorateFilesRepaired
        expr: quorate_repaired > 0 unless quorate_repaired offset 1h > 0
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ $labels.instance }} has replaced damaged files. Check its disk.
      - alert: QuorateMemberLags
        expr: count_over_time((max by (job, namespace) (quorate_peer_lag_entries > 10000 or quorate_apply_lag_entries > 10000))[7m:15s]) > 20
        labels: {severity: warning}
        annotations:
          summary: >-
            A member is more than 10,000 entries behind. `quorate status` names it.
      - alert: QuorateDiskAlmostFull
        expr: quorate_disk_free_bytes < 256 * 1024 * 1024
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: >-
            The volume of {{ $labels.instance }} has less than 256 MiB free. The node exits when its
            log cannot grow. Enlarge the volume, or delete the files of other programs.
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
