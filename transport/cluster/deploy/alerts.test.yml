# promtool test rules alerts.test.yml
#
# Each alert has a cluster in which it fires, and a similar one in which no alert ever does.
rule_files: [alerts.yml]
tests:
  - name: QuorateMemberDown
    interval: 1m
    input_series:
      - {series: 'up{job="quorate-bad",instance="a"}', values: '1 1 0x10'}
      - {series: 'up{job="quorate-good",instance="a"}', values: '1 0 0 1x10'}
      - {series: 'up{job="quorate-bad",instance="b"}', values: '1x12'}
      - {series: 'up{job="quorate-good",instance="b"}', values: '1x12'}
    promql_expr_test:
      - expr: &fired group by (alertname, job) (max_over_time(ALERTS{alertstate="firing"}[1h]))
        eval_time: 12m
        exp_samples: [{labels: '{alertname="QuorateMemberDown",job="quorate-bad"}', value: 1}]
  - name: A voter is killed every 40 s, and another one goes through three rollouts
    interval: 20s
    input_series:
      - {series: 'up{job="quorate-bad",instance="a"}', values: '1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1'}
      - {series: 'up{job="quorate-good",instance="a"}', values: '1 0 1x5 0 1x5 0 1x25'}
    promql_expr_test:
      - expr: *fired
        eval_time: 12m
        exp_samples:
          - {labels: '{alertname="QuorateMemberFlaps",job="quorate-bad"}', value: 1}
  - name: The replacement of a dead voter stays a learner, or gets its vote
    interval: 1m
    input_series:
      - {series: 'quorate_failure_tolerance{job="quorate-bad",instance="a"}', values: '1 0x12'}
      - {series: 'quorate_needs_attention{job="quorate-bad",instance="a"}', values: '0 1x12'}
      - {series: 'quorate_voters{job="quorate-bad",instance="a"}', values: '3 3 3 2x10'}
      - {series: 'quorate_unpromoted_learners{job="quorate-bad",instance="a"}', values: '0 0 0 1x10'}
      - {series: 'quorate_failure_tolerance{job="quorate-good",instance="a"}', values: '1 0 0 0 1x9'}
      - {series: 'quorate_needs_attention{job="quorate-good",instance="a"}', values: '0 1 1 1 0x9'}
      - {series: 'quorate_voters{job="quorate-good",instance="a"}', values: '3 3 3 2 3x9'}
      - {series: 'quorate_unpromoted_learners{job="quorate-good",instance="a"}', values: '0 0 0 1 0x9'}
    promql_expr_test:
      - expr: *fired
        eval_time: 12m
        exp_samples:
          - {labels: '{alertname="QuorateNeedsAttention",job="quorate-bad"}', value: 1}
          - {labels: '{alertname="QuorateNoFailureTolerance",job="quorate-bad"}', value: 1}
  - name: One or two voters are healthy at 0, and five have one to spare
    interval: 1m
    input_series:
      - {series: 'quorate_failure_tolerance{job="quorate-one",instance="a"}', values: '0x12'}
      - {series: 'quorate_needs_attention{job="quorate-one",instance="a"}', values: '0x12'}
      - {series: 'quorate_voters{job="quorate-one",instance="a"}', values: '1x12'}
      - {series: 'quorate_unpromoted_learners{job="quorate-one",instance="a"}', values: '0x12'}
      - {series: 'quorate_failure_tolerance{job="quorate-two",instance="a"}', values: '0x12'}
      - {series: 'quorate_needs_attention{job="quorate-two",instance="a"}', values: '0x12'}
      - {series: 'quorate_voters{job="quorate-two",instance="a"}', values: '2x12'}
      - {series: 'quorate_unpromoted_learners{job="quorate-two",instance="a"}', values: '0x12'}
      - {series: 'quorate_failure_tolerance{job="quorate-full",instance="a"}', values: '0x12'}
      - {series: 'quorate_needs_attention{job="quorate-full",instance="a"}', values: '1x12'}
      - {series: 'quorate_voters{job="quorate-full",instance="a"}', values: '1x12'}
      - {series: 'quorate_unpromoted_learners{job="quorate-full",instance="a"}', values: '0x12'}
      - {series: 'quorate_failure_tolerance{job="quorate-five",instance="a"}', values: '1x12'}
      - {series: 'quorate_needs_attention{job="quorate-five",instance="a"}', values: '1x12'}
      - {series: 'quorate_voters{job="quorate-five",instance="a"}', values: '5x12'}
      - {series: 'quorate_unpromoted_learners{job="quorate-five",instance="a"}', values: '0x12'}
      - {series: 'quorate_failure_tolerance{job="quorate-five",instance="b"}', values: '0x12'}
      - {series: 'quorate_needs_attention{job="quorate-five",instance="b"}', values: '0x12'}
      - {series: 'quorate_voters{job="quorate-five",instance="b"}', values: '0x12'}
      - {series: 'quorate_unpromoted_learners{job="quorate-five",instance="b"}', values: '0x12'}
    promql_expr_test:
      - expr: *fired
        eval_time: 12m
        exp_samples:
          - {labels: '{alertname="QuorateNeedsAttention",job="quorate-full"}', value: 1}
          - {labels: '{alertname="QuorateNeedsAttention",job="quorate-five"}', value: 1}
  - name: A rolling restart takes 90 s for each node, without a pause
    interval: 30s
    input_series:
      - {series: 'quorate_failure_tolerance{job="quorate-good",instance="a"}', values: '1 0x8 1x15'}
      - {series: 'quorate_needs_attention{job="quorate-good",instance="a"}', values: '0 1x8 0x15'}
      - {series: 'quorate_voters{job="quorate-good",instance="a"}', values: '3x25'}
      - {series: 'quorate_unpromoted_learners{job="quorate-good",instance="a"}', values: '0x25'}
      - {series: 'up{job="quorate-good",instance="a"}', values: '1x6 0x2 1x15'}
      - {series: 'up{job="quorate-good",instance="b"}', values: '1 0x2 1x21'}
      - {series: 'up{job="quorate-good",instance="c"}', values: '1x3 0x2 1x18'}
    promql_expr_test:
      - expr: *fired
        eval_time: 12m
        exp_samples: []
  - name: The alerts keep firing through a change of the leader
    interval: 30s
    input_series:
      - {series: 'quorate_failure_tolerance{job="quorate-bad",instance="a"}', values: '0x25'}
      - {series: 'quorate_needs_attention{job="quorate-bad",instance="a"}', values: '1x17 0x7'}
      - {series: 'quorate_voters{job="quorate-bad",instance="a"}', values: '3x17 0x7'}
      - {series: 'quorate_unpromoted_learners{job="quorate-bad",instance="a"}', values: '0x25'}
      - {series: 'quorate_failure_tolerance{job="quorate-bad",instance="b"}', values: '0x25'}
      - {series: 'quorate_needs_attention{job="quorate-bad",instance="b"}', values: '0x18 1x6'}
      - {series: 'quorate_voters{job="quorate-bad",instance="b"}', values: '0x18 3x6'}
      - {series: 'quorate_unpromoted_learners{job="quorate-bad",instance="b"}', values: '0x25'}
      - {series: 'quorate_peer_lag_entries{job="quorate-bad",instance="a"}', values: '20000x17 0x7'}
      - {series: 'quorate_peer_lag_entries{job="quorate-bad",instance="b"}', values: '0x18 20000x6'}
    promql_expr_test:
      - expr: group by (alertname, job) (count_over_time(ALERTS{alertstate="firing"}[5m30s]) == 6)
        eval_time: 12m
        exp_samples:
          - {labels: '{alertname="QuorateNeedsAttention",job="quorate-bad"}', value: 1}
          - {labels: '{alertname="QuorateNoFailureTolerance",job="quorate-bad"}', value: 1}
          - {labels: '{alertname="QuorateMemberLags",job="quorate-bad"}', value: 1}
  - name: QuorateNeedsAttention without a verdict
    interval: 1m
    input_series:
      - {series: 'quorate_silent_voters{job="quorate-silent",instance="a"}', values: '1 1 0x10'}
      - {series: 'quorate_silent_voters{job="quorate-silent",instance="b"}', values: '0 0 1x10'}
      - {series: 'quorate_healing{job="quorate-repair",instance="a"}', values: '1x12'}
      - {series: 'quorate_disk_slow{job="quorate-slow",instance="a"}', values: '1x12'}
      - {series: 'quorate_silent_voters{job="quorate-good",instance="a"}', values: '0 1 1 0x10'}
      - {series: 'quorate_healing{job="quorate-good",instance="a"}', values: '1 1 0x12'}
      - {series: 'quorate_disk_slow{job="quorate-good",instance="a"}', values: '0 1 1 0x12'}
    promql_expr_test:
      - expr: *fired
        eval_time: 12m
        exp_samples:
          - {labels: '{alertname="QuorateNeedsAttention",job="quorate-silent"}', value: 1}
          - {labels: '{alertname="QuorateNeedsAttention",job="quorate-repair"}', value: 1}
          - {labels: '{alertname="QuorateNeedsAttention",job="quorate-slow"}', value: 1}
  - name: QuorateMemberCutOff
    interval: 1m
    input_series:
      - {series: 'quorate_has_leader{job="quorate-bad",instance="a"}', values: '1x12'}
      - {series: 'quorate_has_leader{job="quorate-bad",instance="b"}', values: '1 0x12'}
      - {series: 'quorate_has_leader{job="quorate-good",instance="a"}', values: '1x12'}
      - {series: 'quorate_has_leader{job="quorate-good",instance="b"}', values: '1 0 0 1x10'}
    promql_expr_test:
      - expr: *fired
        eval_time: 12m
        exp_samples:
          - {labels: '{alertname="QuorateMemberCutOff",job="quorate-bad"}', value: 1}
  - name: QuorateTwoLeaders
    interval: 1m
    input_series:
      - {series: 'quorate_is_leader{job="quorate-bad",instance="a"}', values: '1x12'}
      - {series: 'quorate_is_leader{job="quorate-bad",instance="b"}', values: '1x12'}
      - {series: 'quorate_is_leader{job="quorate-good",instance="a"}', values: '1 1 0x10'}
      - {series: 'quorate_is_leader{job="quorate-good",instance="b"}', values: '0 1x12'}
      - {series: 'quorate_is_leader{job="quorate-host",instance="a"}', values: '5x12'}
      - {series: 'quorate_groups{job="quorate-host",instance="a"}', values: '9x12'}
    promql_expr_test:
      - expr: *fired
        eval_time: 12m
        exp_samples:
          - {labels: '{alertname="QuorateTwoLeaders",job="quorate-bad"}', value: 1}
  - name: A wrong token fails all scrapes, which says nothing about the leader
    interval: 1m
    input_series:
      - {series: 'up{job="quorate-bad",instance="a"}', values: '1 0x12'}
      - {series: 'quorate_has_leader{job="quorate-bad",instance="a"}', values: '1 stale'}
    promql_expr_test:
      - expr: *fired
        eval_time: 12m
        exp_samples:
          - {labels: '{alertname="QuorateClusterGone",job="quorate-bad"}', value: 1}
          - {labels: '{alertname="QuorateMemberDown",job="quorate-bad"}', value: 1}
  - name: QuorateNoLeader
    interval: 1m
    input_series:
      - {series: 'quorate_has_leader{job="quorate-bad",instance="a"}', values: '0x12'}
      - {series: 'quorate_has_leader{job="quorate-good",instance="a"}', values: '0 0 1x10'}
      - {series: 'quorate_has_leader{job="quorate-good",instance="b"}', values: '1x12'}
    promql_expr_test:
      - expr: *fired
        eval_time: 12m
        exp_samples: [{labels: '{alertname="QuorateNoLeader",job="quorate-bad"}', value: 1}]
  - name: QuorateClusterGone
    interval: 1m
    input_series:
      - {series: 'up{job="quorate-bad",instance="a"}', values: '1 1 stale'}
      - {series: 'up{job="quorate-good",instance="a"}', values: '1 1 stale'}
      - {series: 'up{job="quorate-good",instance="b"}', values: '_ _ _ 1x12'}
    promql_expr_test:
      - expr: *fired
        eval_time: 12m
        exp_samples: [{labels: '{alertname="QuorateClusterGone",job="quorate-bad"}', value: 1}]
  - name: QuorateGroupWithoutLeader
    interval: 1m
    input_series:
      - {series: 'quorate_groups_without_leader{job="quorate-bad",instance="a"}', values: '1x12'}
      - {series: 'quorate_groups_without_leader{job="quorate-good",instance="a"}', values: '0 1 0x12'}
    promql_expr_test:
      - expr: *fired
        eval_time: 12m
        exp_samples: [{labels: '{alertname="QuorateGroupWithoutLeader",job="quorate-bad"}', value: 1}]
  - name: QuorateLeaderChangesOften
    interval: 1m
    input_series:
      - {series: 'quorate_elections_won_total{job="quorate-bad",instance="a"}', values: '0+3x12'}
      - {series: 'quorate_elections_won_total{job="quorate-good",instance="a"}', values: '0+3x12'}
      - {series: 'quorate_groups{job="quorate-good",instance="a"}', values: '9x12'}
    promql_expr_test:
      - expr: *fired
        eval_time: 12m
        exp_samples: [{labels: '{alertname="QuorateLeaderChangesOften",job="quorate-bad"}', value: 1}]
  - name: QuorateSecondCluster
    interval: 1m
    input_series:
      - {series: 'quorate_other_cluster_nodes{job="quorate-bad",instance="a"}', values: '0x12'}
      - {series: 'quorate_paused{job="quorate-bad",instance="a"}', values: '1x12'}
      - {series: 'quorate_other_cluster_nodes{job="quorate-good",instance="a"}', values: '0x12'}
      - {series: 'quorate_paused{job="quorate-good",instance="a"}', values: '0x12'}
    promql_expr_test:
      - expr: *fired
        eval_time: 12m
        exp_samples: [{labels: '{alertname="QuorateSecondCluster",job="quorate-bad"}', value: 1}]
  - name: QuorateMemberDiverged
    interval: 1m
    input_series:
      - {series: 'quorate_diverged_members{job="quorate-bad",instance="a"}', values: '0 1x12'}
      - {series: 'quorate_diverged_members{job="quorate-good",instance="a"}', values: '0x12'}
    promql_expr_test:
      - expr: *fired
        eval_time: 12m
        exp_samples: [{labels: '{alertname="QuorateMemberDiverged",job="quorate-bad"}', value: 1}]
  - name: QuorateMemberStalls
    interval: 1m
    input_series:
      - {series: 'quorate_disk_stalled{job="quorate-bad",instance="a"}', values: '0x12'}
      - {series: 'quorate_state_machine_stalled{job="quorate-bad",instance="a"}', values: '1x12'}
      - {series: 'quorate_disk_stalled{job="quorate-good",instance="a"}', values: '0 1 0x12'}
    promql_expr_test:
      - expr: *fired
        eval_time: 12m
        exp_samples: [{labels: '{alertname="QuorateMemberStalls",job="quorate-bad"}', value: 1}]
  - name: QuorateFilesRepaired
    interval: 1m
    input_series:
      - {series: 'quorate_repaired{job="quorate-bad",instance="a"}', values: '0 1x12'}
      - {series: 'quorate_repaired{job="quorate-good",instance="a"}', values: '0x12'}
    promql_expr_test:
      - expr: *fired
        eval_time: 12m
        exp_samples: [{labels: '{alertname="QuorateFilesRepaired",job="quorate-bad"}', value: 1}]
  - name: QuorateMemberLags
    interval: 1m
    input_series:
      - {series: 'quorate_peer_lag_entries{job="quorate-bad",instance="a"}', values: '20000x12'}
      - {series: 'quorate_apply_lag_entries{job="quorate-good",instance="a"}', values: '20000 20000 10x12'}
    promql_expr_test:
      - expr: *fired
        eval_time: 12m
        exp_samples: [{labels: '{alertname="QuorateMemberLags",job="quorate-bad"}', value: 1}]
  - name: QuorateDiskAlmostFull
    interval: 1m
    input_series:
      - {series: 'quorate_disk_free_bytes{job="quorate-bad",instance="a"}', values: '900000000 200000000x12'}
      - {series: 'quorate_disk_free_bytes{job="quorate-good",instance="a"}', values: '300000000 200000000x2 300000000x12'}
    promql_expr_test:
      - expr: *fired
        eval_time: 12m
        exp_samples: [{labels: '{alertname="QuorateDiskAlmostFull",job="quorate-bad"}', value: 1}]
  - name: QuorateSnapshotsFail
    interval: 1m
    input_series:
      - {series: 'quorate_snapshots_failed_total{job="quorate-bad",instance="a"}', values: '0 0 1x12'}
      - {series: 'quorate_snapshots_failed_total{job="quorate-good",instance="a"}', values: '1x12'}
    promql_expr_test:
      - expr: *fired
        eval_time: 12m
        exp_samples: [{labels: '{alertname="QuorateSnapshotsFail",job="quorate-bad"}', value: 1}]
  - name: QuorateCertificateUnusable
    interval: 1m
    input_series:
      - {series: 'quorate_certificate_reloads_failed_total{job="quorate-bad",instance="a"}', values: '0+60x12'}
      - {series: 'quorate_certificate_reloads_failed_total{job="quorate-good",instance="a"}', values: '0 1x12'}
    promql_expr_test:
      - expr: *fired
        eval_time: 12m
        exp_samples: [{labels: '{alertname="QuorateCertificateUnusable",job="quorate-bad"}', value: 1}]
  - name: QuorateCertificateExpires
    interval: 1m
    input_series:
      - {series: 'quorate_certificate_expiry_timestamp_seconds{job="quorate-bad",instance="a"}', values: '86400x12'}
      - {series: 'quorate_certificate_expiry_timestamp_seconds{job="quorate-good",instance="a"}', values: '864000x12'}
    promql_expr_test:
      - expr: *fired
        eval_time: 12m
        exp_samples: [{labels: '{alertname="QuorateCertificateExpires",job="quorate-bad"}', value: 1}]
  - name: QuorateDataNearLimit
    interval: 1m
    input_series:
      - {series: 'quorate_state_bytes{job="quorate-bad",instance="a"}', values: '90x12'}
      - {series: 'quorate_max_state_bytes{job="quorate-bad",instance="a"}', values: '100x12'}
      - {series: 'quorate_state_bytes{job="quorate-good",instance="a"}', values: '70x12'}
      - {series: 'quorate_max_state_bytes{job="quorate-good",instance="a"}', values: '100x12'}
    promql_expr_test:
      - expr: *fired
        eval_time: 12m
        exp_samples: [{labels: '{alertname="QuorateDataNearLimit",job="quorate-bad"}', value: 1}]
  - name: QuorateLeasesNearLimit
    interval: 1m
    input_series:
      - {series: 'quorate_leases{job="quorate-bad",instance="a"}', values: '90x12'}
      - {series: 'quorate_max_leases{job="quorate-bad",instance="a"}', values: '100x12'}
      - {series: 'quorate_leases{job="quorate-good",instance="a"}', values: '70x12'}
      - {series: 'quorate_max_leases{job="quorate-good",instance="a"}', values: '100x12'}
    promql_expr_test:
      - expr: *fired
        eval_time: 12m
        exp_samples: [{labels: '{alertname="QuorateLeasesNearLimit",job="quorate-bad"}', value: 1}]
  - name: QuorateIdempotencyKeysNearLimit
    interval: 1m
    input_series:
      - {series: 'quorate_idempotency_keys{job="quorate-bad",instance="a"}', values: '90x12'}
      - {series: 'quorate_max_idempotency_keys{job="quorate-bad",instance="a"}', values: '100x12'}
      - {series: 'quorate_idempotency_keys{job="quorate-good",instance="a"}', values: '70x12'}
      - {series: 'quorate_max_idempotency_keys{job="quorate-good",instance="a"}', values: '100x12'}
    promql_expr_test:
      - expr: *fired
        eval_time: 12m
        exp_samples: [{labels: '{alertname="QuorateIdempotencyKeysNearLimit",job="quorate-bad"}', value: 1}]
  - name: QuorateLeaseWaitersNearLimit
    interval: 1m
    input_series:
      - {series: 'quorate_lease_waiters{job="quorate-bad",instance="a"}', values: '90x12'}
      - {series: 'quorate_max_lease_waiters{job="quorate-bad",instance="a"}', values: '100x12'}
      - {series: 'quorate_lease_waiters{job="quorate-good",instance="a"}', values: '70x12'}
      - {series: 'quorate_max_lease_waiters{job="quorate-good",instance="a"}', values: '100x12'}
    promql_expr_test:
      - expr: *fired
        eval_time: 12m
        exp_samples: [{labels: '{alertname="QuorateLeaseWaitersNearLimit",job="quorate-bad"}', value: 1}]
  - name: QuorateConnectionsNearLimit
    interval: 1m
    input_series:
      - {series: 'quorate_http_connections{job="quorate-bad",instance="a"}', values: '90x12'}
      - {series: 'quorate_max_http_connections{job="quorate-bad",instance="a"}', values: '100x12'}
      - {series: 'quorate_http_connections{job="quorate-good",instance="a"}', values: '70x12'}
      - {series: 'quorate_max_http_connections{job="quorate-good",instance="a"}', values: '100x12'}
    promql_expr_test:
      - expr: *fired
        eval_time: 12m
        exp_samples: [{labels: '{alertname="QuorateConnectionsNearLimit",job="quorate-bad"}', value: 1}]
  - name: QuorateWatchersNearLimit
    interval: 1m
    input_series:
      - {series: 'quorate_watchers{job="quorate-bad",instance="a"}', values: '90x12'}
      - {series: 'quorate_max_watchers{job="quorate-bad",instance="a"}', values: '100x12'}
      - {series: 'quorate_watchers{job="quorate-good",instance="a"}', values: '70x12'}
      - {series: 'quorate_max_watchers{job="quorate-good",instance="a"}', values: '100x12'}
    promql_expr_test:
      - expr: *fired
        eval_time: 12m
        exp_samples: [{labels: '{alertname="QuorateWatchersNearLimit",job="quorate-bad"}', value: 1}]
  - name: QuorateLogLinesDropped
    interval: 1m
    input_series:
      - {series: 'quorate_dropped_log_lines_total{job="quorate-bad",instance="a"}', values: '0 0 0 0 5x12'}
      - {series: 'quorate_dropped_log_lines_total{job="quorate-good",instance="a"}', values: '5x12'}
    promql_expr_test:
      - expr: *fired
        eval_time: 12m
        exp_samples: [{labels: '{alertname="QuorateLogLinesDropped",job="quorate-bad"}', value: 1}]
