# Unit tests for "promtool test rules". Each series has one sample per minute. Each test checks that
# an alert is not firing at one evaluation time and is firing one minute later.
rule_files: [../../../packaging/monitoring/rules.yaml]
evaluation_interval: 1m
tests:
  - name: another cluster's leader is ignored
    interval: 1m
    input_series:
      - {series: 'up{job="lockd", instance="a"}', values: 1x30}
      - {series: 'lockd_raft_is_leader{job="lockd", instance="a"}', values: 1 0 1 1 1 0x25}
      - {series: 'up{job="lockd-eu", instance="a"}', values: 1x30}
      - {series: 'lockd_raft_is_leader{job="lockd-eu", instance="a"}', values: 1x30}
      - {series: 'up{job="web", instance="a"}', values: 1x30}
    promql_expr_test:
      - {eval_time: 5m, expr: &firing 'sum without (alertname, alertstate, severity) (ALERTS{alertname="LockdNoLeader", alertstate="firing"})'}
      - {eval_time: 6m, expr: *firing, exp_samples: [{labels: '{job="lockd"}', value: 1}]}

  - name: all nodes are down
    interval: 1m
    input_series:
      - {series: 'up{job="lockd", instance="a"}', values: 1x4 0x25}
      - {series: 'lockd_raft_is_leader{job="lockd", instance="a"}', values: 1x4 stale}
    promql_expr_test:
      - {eval_time: 5m, expr: &firing 'sum without (alertname, alertstate, severity) (ALERTS{alertname="LockdNoLeader", alertstate="firing"})'}
      - {eval_time: 6m, expr: *firing, exp_samples: [{labels: '{job="lockd"}', value: 1}]}

  - name: the last target disappears
    interval: 1m
    input_series:
      - {series: 'up{job="lockd", instance="a"}', values: 1x4 stale}
      - {series: 'up{job="web", instance="a"}', values: 1x30}
    promql_expr_test:
      - {eval_time: 9m, expr: &firing 'sum without (alertname, alertstate, severity) (ALERTS{alertname="LockdNotScraped", alertstate="firing"})'}
      - {eval_time: 10m, expr: *firing, exp_samples: [{labels: '{}', value: 1}]}

  - name: a brief restart does not fire
    interval: 1m
    input_series:
      - {series: 'up{job="lockd", instance="a"}', values: 1x4 0x25}
      - {series: 'up{job="lockd", instance="b"}', values: 1x7 0 0 0 1x10}
      - {series: 'up{job="web", instance="a"}', values: 0x30}
    promql_expr_test:
      - {eval_time: 9m, expr: &firing 'sum without (alertname, alertstate, severity) (ALERTS{alertname="LockdNodeDown", alertstate="firing"})'}
      - {eval_time: 10m, expr: *firing, exp_samples: [{labels: '{job="lockd", instance="a"}', value: 1}]}

  - name: a pod disappears
    interval: 1m
    input_series:
      - {series: 'up{job="lockd", instance="a"}', values: 1x30}
      - {series: 'up{job="lockd", instance="b"}', values: 1x30}
      - {series: 'up{job="lockd", instance="c"}', values: 1x4 stale}
      - {series: 'lockd_raft_follower_lag{job="lockd", instance="a", lockd_node_name="b"}', values: 0x30}
      - {series: 'lockd_raft_follower_lag{job="lockd", instance="a", lockd_node_name="c"}', values: 0x30}
    promql_expr_test:
      - {eval_time: 14m, expr: &firing 'sum without (alertname, alertstate, severity) (ALERTS{alertname="LockdMemberMissing", alertstate="firing"})'}
      - {eval_time: 15m, expr: *firing, exp_samples: [{labels: '{job="lockd"}', value: 1}]}

  - name: a node loses the leader, and then hangs
    interval: 1m
    input_series:
      - {series: 'up{job="lockd", instance="a"}', values: 1x30}
      - {series: 'lockd_raft_is_leader{job="lockd", instance="a"}', values: 1x30}
      - {series: 'lockd_raft_has_leader{job="lockd", instance="a"}', values: 1x30}
      - {series: 'up{job="lockd", instance="b"}', values: 1x30}
      - {series: 'lockd_raft_has_leader{job="lockd", instance="b"}', values: 1x4 0 0 stale}
      - {series: 'up{job="web", instance="a"}', values: 1x30}
    promql_expr_test:
      - {eval_time: 9m, expr: &firing 'sum without (alertname, alertstate, severity) (ALERTS{alertname="LockdNodeCutOff", alertstate="firing"})'}
      - {eval_time: 10m, expr: *firing, exp_samples: [{labels: '{job="lockd", instance="b"}', value: 1}]}

  - name: elections are summed across nodes, excluding transfers
    interval: 1m
    input_series:
      - {series: 'lockd_raft_elections_won_total{job="lockd", instance="a", lockd_cause="transfer"}', values: 0+1x30}
      - {series: 'lockd_raft_elections_won_total{job="lockd", instance="a", lockd_cause="timeout"}', values: 0x15 1 2x14}
      - {series: 'lockd_raft_elections_won_total{job="lockd", instance="b", lockd_cause="silence"}', values: 0x15 1x4 2x9}
    promql_expr_test:
      - {eval_time: 21m, expr: &firing 'sum without (alertname, alertstate, severity) (ALERTS{alertname="LockdFrequentElections", alertstate="firing"})'}
      - {eval_time: 22m, expr: *firing, exp_samples: [{labels: '{job="lockd"}', value: 1}]}

  - name: follower lag persists across a leader change
    interval: 1m
    input_series:
      - {series: 'lockd_raft_follower_lag{job="lockd", instance="a", lockd_node_name="c"}', values: 900x4 2000 2000 stale}
      - {series: 'lockd_raft_follower_lag{job="lockd", instance="b", lockd_node_name="c"}', values: _x7 2000x20}
    promql_expr_test:
      - {eval_time: 9m, expr: &firing 'sum without (alertname, alertstate, severity) (ALERTS{alertname="LockdFollowerBehind", alertstate="firing"})'}
      - {eval_time: 10m, expr: *firing, exp_samples: [{labels: '{job="lockd", lockd_node_name="c"}', value: 1}]}

  - name: one of two disks is slow
    interval: 1m
    input_series:
      - {series: 'lockd_raft_fsync_duration_seconds_bucket{job="lockd", instance="a", le="0.1"}', values: 0+980x30}
      - {series: 'lockd_raft_fsync_duration_seconds_bucket{job="lockd", instance="a", le="0.25"}', values: 0+1000x30}
      - {series: 'lockd_raft_fsync_duration_seconds_bucket{job="lockd", instance="a", le="+Inf"}', values: 0+1000x30}
      - {series: 'lockd_raft_fsync_duration_seconds_bucket{job="lockd", instance="b", le="0.1"}', values: 0+995x30}
      - {series: 'lockd_raft_fsync_duration_seconds_bucket{job="lockd", instance="b", le="0.25"}', values: 0+1000x30}
      - {series: 'lockd_raft_fsync_duration_seconds_bucket{job="lockd", instance="b", le="+Inf"}', values: 0+1000x30}
    promql_expr_test:
      - {eval_time: 10m, expr: &firing 'sum without (alertname, alertstate, severity) (ALERTS{alertname="LockdSlowDisk", alertstate="firing"})'}
      - {eval_time: 11m, expr: *firing, exp_samples: [{labels: '{job="lockd", instance="a"}', value: 1}]}

  - name: the state grows
    interval: 1m
    input_series:
      - {series: 'lockd_disk_free_bytes{job="lockd", instance="a"}', values: 2000000000x30}
      - {series: 'lockd_state_size_bytes{job="lockd", instance="a"}', values: 180000000x4 190000000x25}
    promql_expr_test:
      - {eval_time: 9m, expr: &firing 'sum without (alertname, alertstate, severity) (ALERTS{alertname="LockdLowDiskSpace", alertstate="firing"})'}
      - {eval_time: 10m, expr: *firing, exp_samples: [{labels: '{job="lockd", instance="a"}', value: 1}]}

  - name: a small volume fills up
    interval: 1m
    input_series:
      - {series: 'lockd_disk_size_bytes{job="lockd", instance="a"}', values: 256000000x30}
      - {series: 'lockd_disk_free_bytes{job="lockd", instance="a"}', values: 200000000x4 100000000x25}
      - {series: 'lockd_state_size_bytes{job="lockd", instance="a"}', values: 1000x30}
    promql_expr_test:
      - {eval_time: 9m, expr: &firing 'sum without (alertname, alertstate, severity) (ALERTS{alertname="LockdLowDiskSpace", alertstate="firing"})'}
      - {eval_time: 10m, expr: *firing, exp_samples: [{labels: '{job="lockd", instance="a"}', value: 1}]}

  - name: the disk is full
    interval: 1m
    input_series:
      - {series: 'lockd_disk_full{job="lockd", instance="a"}', values: 0x4 1x25}
    promql_expr_test:
      - {eval_time: 5m, expr: &firing 'sum without (alertname, alertstate, severity) (ALERTS{alertname="LockdDiskFull", alertstate="firing"})'}
      - {eval_time: 6m, expr: *firing, exp_samples: [{labels: '{job="lockd", instance="a"}', value: 1}]}

  - name: a removed node keeps running
    interval: 1m
    input_series:
      - {series: 'lockd_raft_removed{job="lockd", instance="a"}', values: 0x4 1x25}
    promql_expr_test:
      - {eval_time: 9m, expr: &firing 'sum without (alertname, alertstate, severity) (ALERTS{alertname="LockdNodeRemoved", alertstate="firing"})'}
      - {eval_time: 10m, expr: *firing, exp_samples: [{labels: '{job="lockd", instance="a"}', value: 1}]}

  - name: a budget without a limit is never full
    interval: 1m
    input_series:
      - {series: 'lockd_budget_used{job="lockd", instance="a", lockd_budget="state"}', values: 80x4 81x25}
      - {series: 'lockd_budget_limit{job="lockd", instance="a", lockd_budget="state"}', values: 100x30}
      - {series: 'lockd_budget_used{job="lockd", instance="a", lockd_budget="buffers"}', values: 5x30}
      - {series: 'lockd_budget_limit{job="lockd", instance="a", lockd_budget="buffers"}', values: 0x30}
    promql_expr_test:
      - {eval_time: 9m, expr: &firing 'sum without (alertname, alertstate, severity) (ALERTS{alertname="LockdBudgetNearlyFull", alertstate="firing"})'}
      - {eval_time: 10m, expr: *firing, exp_samples: [{labels: '{job="lockd", instance="a", lockd_budget="state"}', value: 1}]}

  - name: an identity nears its quota
    interval: 1m
    input_series:
      - {series: 'lockd_identity_used{job="lockd", instance="a", lockd_identity="shop", lockd_quota="holds"}', values: 90x4 91x25}
      - {series: 'lockd_identity_limit{job="lockd", instance="a", lockd_identity="shop", lockd_quota="holds"}', values: 100x30}
    promql_expr_test:
      - {eval_time: 19m, expr: &firing 'sum without (alertname, alertstate, severity) (ALERTS{alertname="LockdQuotaNearlyFull", alertstate="firing"})'}
      - {eval_time: 20m, expr: *firing, exp_samples: [{labels: '{job="lockd", lockd_identity="shop", lockd_quota="holds"}', value: 1}]}

  - name: client errors are ignored
    interval: 1m
    input_series:
      - {series: 'rpc_server_call_duration_seconds_count{job="lockd", instance="a", rpc_system_name="lockd", error_type="FORBIDDEN"}', values: 0+9x30}
      - {series: 'rpc_server_call_duration_seconds_count{job="lockd", instance="a", rpc_system_name="lockd", error_type="STATE_FULL"}', values: _x4 1+1x25}
    promql_expr_test:
      - {eval_time: 5m, expr: &firing 'sum without (alertname, alertstate, severity) (ALERTS{alertname="LockdFull", alertstate="firing"})'}
      - {eval_time: 6m, expr: *firing, exp_samples: [{labels: '{job="lockd", error_type="STATE_FULL"}', value: 1}]}

  - name: a single burst of overload does not fire
    interval: 1m
    input_series:
      - {series: 'lockd_overloaded_total{job="lockd", instance="a"}', values: 1+1x30}
      - {series: 'lockd_overloaded_total{job="lockd", instance="b"}', values: 1 900x29}
    promql_expr_test:
      - {eval_time: 10m, expr: &firing 'sum without (alertname, alertstate, severity) (ALERTS{alertname="LockdOverloaded", alertstate="firing"})'}
      - {eval_time: 11m, expr: *firing, exp_samples: [{labels: '{job="lockd", instance="a"}', value: 1}]}

  - name: a single client crash does not fire
    interval: 1m
    input_series:
      - {series: 'lockd_session_expired_total{job="lockd", instance="a"}', values: 1+1x30}
      - {series: 'lockd_session_expired_total{job="lockd-eu", instance="a"}', values: 1 50x29}
    promql_expr_test:
      - {eval_time: 15m, expr: &firing 'sum without (alertname, alertstate, severity) (ALERTS{alertname="LockdSessionsExpiring", alertstate="firing"})'}
      - {eval_time: 16m, expr: *firing, exp_samples: [{labels: '{job="lockd"}', value: 1}]}

  - name: two ports share a certificate
    interval: 1m
    input_series:
      - {series: 'lockd_tls_cert_expiry_seconds{job="lockd", instance="a", lockd_port="client"}', values: 605040-60x30}
      - {series: 'lockd_tls_cert_expiry_seconds{job="lockd", instance="a", lockd_port="raft"}', values: 605040-60x30}
    promql_expr_test:
      - {eval_time: 9m, expr: &firing 'sum without (alertname, alertstate, severity) (ALERTS{alertname="LockdCertificateExpiring", alertstate="firing"})'}
      - {eval_time: 10m, expr: *firing, exp_samples: [{labels: '{job="lockd", instance="a"}', value: 1}]}

  - name: a restart resets the counter
    interval: 1m
    input_series:
      - {series: 'lockd_audit_lost_total{job="lockd", instance="a"}', values: 7 7 0 0 0 1x25}
    promql_expr_test:
      - {eval_time: 5m, expr: &firing 'sum without (alertname, alertstate, severity) (ALERTS{alertname="LockdAuditRecordsLost", alertstate="firing"})'}
      - {eval_time: 6m, expr: *firing, exp_samples: [{labels: '{job="lockd", instance="a"}', value: 1}]}

  - name: gateways do not trigger the alerts for nodes
    interval: 1m
    input_series:
      - {series: 'up{job="lockd-gateway", instance="a"}', values: 1x4 0x25}
      - {series: 'up{job="shop/lockd_gateway", instance="b"}', values: 1x30}
    promql_expr_test:
      - {eval_time: 9m, expr: &firing 'sum without (alertname, alertstate, severity) (ALERTS{alertname="LockdGatewayDown", alertstate="firing"})'}
      - {eval_time: 10m, expr: *firing, exp_samples: [{labels: '{job="lockd-gateway", instance="a"}', value: 1}]}
      - eval_time: 20m
        expr: count by (alertname) (ALERTS)
        exp_samples: [{labels: '{alertname="LockdGatewayDown"}', value: 1}, {labels: '{alertname="LockdNotScraped"}', value: 1}]

  - name: a gateway cannot use the cluster
    interval: 1m
    input_series:
      - {series: 'lockd_gateway_ready{job="lockd-gateway", instance="a"}', values: 1 0 1 1 1 0x25}
    promql_expr_test:
      - {eval_time: 6m, expr: &firing 'sum without (alertname, alertstate, severity) (ALERTS{alertname="LockdGatewayNotReady", alertstate="firing"})'}
      - {eval_time: 7m, expr: *firing, exp_samples: [{labels: '{job="lockd-gateway", instance="a"}', value: 1}]}

  - name: a node detects a second cluster
    interval: 1m
    input_series:
      - {series: 'lockd_cluster_conflict{job="lockd", instance="a"}', values: 0x4 1x25}
    promql_expr_test:
      - {eval_time: 5m, expr: &firing 'sum without (alertname, alertstate, severity) (ALERTS{alertname="LockdSecondCluster", alertstate="firing"})'}
      - {eval_time: 6m, expr: *firing, exp_samples: [{labels: '{job="lockd", instance="a"}', value: 1}]}

  - name: two leaders outlast an election
    interval: 1m
    input_series:
      - {series: 'lockd_raft_is_leader{job="lockd", instance="a"}', values: 1x30}
      - {series: 'lockd_raft_is_leader{job="lockd", instance="b"}', values: 0 1 0 0 0 1x25}
      - {series: 'lockd_raft_is_leader{job="lockd-eu", instance="a"}', values: 1x30}
    promql_expr_test:
      - {eval_time: 6m, expr: &firing 'sum without (alertname, alertstate, severity) (ALERTS{alertname="LockdMultipleLeaders", alertstate="firing"})'}
      - {eval_time: 7m, expr: *firing, exp_samples: [{labels: '{job="lockd"}', value: 1}]}

  - name: an embargo
    interval: 1m
    input_series:
      - {series: 'lockd_embargo_remaining_seconds{job="lockd", instance="a"}', values: 0x4 600x25}
    promql_expr_test:
      - {eval_time: 5m, expr: &firing 'sum without (alertname, alertstate, severity) (ALERTS{alertname="LockdEmbargo", alertstate="firing"})'}
      - {eval_time: 6m, expr: *firing, exp_samples: [{labels: '{job="lockd"}', value: 1}]}

  - name: tokens are ahead until the clock catches up
    interval: 1m
    input_series:
      - {series: 'lockd_token_lead_seconds{job="lockd", instance="a"}', values: 0x4 600-60x10}
    promql_expr_test:
      - {eval_time: 5m, expr: &firing 'sum without (alertname, alertstate, severity) (ALERTS{alertname="LockdTokensAheadOfClock", alertstate="firing"})'}
      - {eval_time: 6m, expr: *firing, exp_samples: [{labels: '{job="lockd"}', value: 1}]}
      - {eval_time: 15m, expr: *firing}

  - name: a lasting overload fires, but a burst does not
    interval: 1m
    input_series:
      - {series: 'lockd_overload_delay_duration_seconds_sum{job="lockd", instance="a"}', values: 0 900x8 1500+600x10}
    promql_expr_test:
      - {eval_time: 7m, expr: &firing 'sum without (alertname, alertstate, severity) (ALERTS{alertname="LockdAcquisitionsDelayed", alertstate="firing"})'}
      - {eval_time: 16m, expr: *firing, exp_samples: [{labels: '{job="lockd", instance="a"}', value: 1}]}

  - name: a brief stall does not fire
    interval: 1m
    input_series:
      - {series: 'lockd_disk_stall_seconds{job="lockd", instance="a"}', values: 0 3 0 0 0 30+60x25}
    promql_expr_test:
      - {eval_time: 5m, expr: &firing 'sum without (alertname, alertstate, severity) (ALERTS{alertname="LockdDiskStalled", alertstate="firing"})'}
      - {eval_time: 6m, expr: *firing, exp_samples: [{labels: '{job="lockd", instance="a"}', value: 1}]}

  - name: a reload that fails only while files are copied does not fire
    interval: 1m
    input_series:
      - {series: 'lockd_reload_failed{job="lockd", instance="a"}', values: 0 1 0 0 0 1x25}
    promql_expr_test:
      - {eval_time: 9m, expr: &firing 'sum without (alertname, alertstate, severity) (ALERTS{alertname="LockdReloadFailed", alertstate="firing"})'}
      - {eval_time: 10m, expr: *firing, exp_samples: [{labels: '{job="lockd", instance="a"}', value: 1}]}

  - name: the node with the latest backup is lost, and then backups stop
    interval: 1m
    input_series:
      - {series: 'up{job="lockd", instance="a"}', values: 1x1600}
      - {series: 'lockd_backup_last_success_timestamp_seconds{job="lockd", instance="a"}', values: -200000x1600}
      - {series: 'lockd_backup_last_success_timestamp_seconds{job="lockd", instance="b"}', values: 0x4 stale}
      - {series: 'up{job="lockd-without-backups", instance="a"}', values: 1x1600}
      - {series: 'lockd_backup_last_success_timestamp_seconds{job="lockd-deleted", instance="a"}', values: 0x4 stale}
    promql_expr_test:
      - {eval_time: 1575m, expr: &firing 'sum without (alertname, alertstate, severity) (ALERTS{alertname="LockdBackupTooOld", alertstate="firing"})'}
      - {eval_time: 1576m, expr: *firing, exp_samples: [{labels: '{job="lockd"}', value: 1}]}

  - name: backups never work in one cluster, and work through another node in a second one
    interval: 1m
    input_series:
      - {series: 'lockd_backup_first_attempt_timestamp_seconds{job="lockd", instance="a"}', values: 0x140}
      - {series: 'lockd_backup_first_attempt_timestamp_seconds{job="lockd-2", instance="a"}', values: 0x140}
      - {series: 'lockd_backup_last_success_timestamp_seconds{job="lockd-2", instance="b"}', values: 0x4 stale}
    promql_expr_test:
      - {eval_time: 135m, expr: &firing 'sum without (alertname, alertstate, severity) (ALERTS{alertname="LockdBackupNeverSucceeded", alertstate="firing"})'}
      - {eval_time: 136m, expr: *firing, exp_samples: [{labels: '{job="lockd"}', value: 1}]}

  - name: a job fails and later succeeds, which a node without a leader misses
    interval: 1m
    input_series:
      - {series: 'lockd_raft_has_leader{job="lockd", instance="a"}', values: 1x20}
      - {series: 'lockd_raft_has_leader{job="lockd", instance="b"}', values: 1x4 0x15}
      - {series: 'lockd_job_last_outcome{job="lockd", instance="a", lockd_lock_name="x", lockd_outcome="failed"}', values: 1x9 stale}
      - {series: 'lockd_job_last_outcome{job="lockd", instance="b", lockd_lock_name="x", lockd_outcome="failed"}', values: 1x20}
      - {series: 'lockd_job_last_outcome{job="lockd", instance="a", lockd_lock_name="x", lockd_outcome="succeeded"}', values: _x10 1x10}
      - {series: 'lockd_job_last_outcome{job="lockd", instance="a", lockd_lock_name="y", lockd_outcome="interrupted"}', values: _x12 1x8}
    promql_expr_test:
      - {eval_time: 0m, expr: &firing 'sum without (alertname, alertstate, severity) (ALERTS{alertname="LockdJobFailed", alertstate="firing"})', exp_samples: []}
      - {eval_time: 1m, expr: *firing, exp_samples: [{labels: '{job="lockd", lockd_lock_name="x"}', value: 1}]}
      - {eval_time: 11m, expr: *firing, exp_samples: []}
      - {eval_time: 13m, expr: *firing, exp_samples: [{labels: '{job="lockd", lockd_lock_name="y"}', value: 1}]}

  - name: without due times, one job stops running, and another keeps succeeding
    interval: 1m
    input_series:
      - {series: 'lockd_raft_has_leader{job="lockd", instance="a"}', values: 1x1600}
      - {series: 'lockd_raft_has_leader{job="lockd", instance="b"}', values: 1x1600}
      - {series: 'lockd_job_last_success_timestamp_seconds{job="lockd", instance="a", lockd_lock_name="stopped"}', values: 60x1600}
      - {series: 'lockd_job_last_success_timestamp_seconds{job="lockd", instance="a", lockd_lock_name="healthy"}', values: 0+60x1600}
      - {series: 'lockd_job_last_success_timestamp_seconds{job="lockd", instance="b", lockd_lock_name="healthy"}', values: 0x1600}
    promql_expr_test:
      - {eval_time: 1562m, expr: &firing 'sum without (alertname, alertstate, severity) (ALERTS{alertname="LockdJobNotSucceeding", alertstate="firing"})', exp_samples: []}
      - {eval_time: 1563m, expr: *firing, exp_samples: [{labels: '{job="lockd", lockd_lock_name="stopped"}', value: 1}]}

  - name: each job has its own due time, and a node without a leader still has a forgotten job
    interval: 1m
    input_series:
      - {series: 'lockd_raft_has_leader{job="lockd", instance="a"}', values: 1x20}
      - {series: 'lockd_raft_has_leader{job="lockd", instance="b"}', values: 0x20}
      - {series: 'lockd_job_due_timestamp_seconds{job="lockd", instance="a", lockd_lock_name="frequent"}', values: 300x9 3000x10}
      - {series: 'lockd_job_due_timestamp_seconds{job="lockd", instance="a", lockd_lock_name="weekly"}', values: 400000x20}
      - {series: 'lockd_job_last_success_timestamp_seconds{job="lockd", instance="a", lockd_lock_name="weekly"}', values: -200000x20}
      - {series: 'lockd_job_due_timestamp_seconds{job="lockd", instance="b", lockd_lock_name="forgotten"}', values: 60x20}
      - {series: 'lockd_job_last_success_timestamp_seconds{job="lockd", instance="b", lockd_lock_name="forgotten"}', values: -200000x20}
    promql_expr_test:
      - {eval_time: 6m, expr: *firing, exp_samples: []}
      - {eval_time: 7m, expr: *firing, exp_samples: [{labels: '{job="lockd", lockd_lock_name="frequent"}', value: 1}]}
      - {eval_time: 10m, expr: *firing, exp_samples: []}

  - name: a scheduled job is overdue, then misses its period, fails in the next one and recovers
    interval: 1m
    input_series:
      - {series: 'lockd_raft_has_leader{job="lockd", instance="a"}', values: 1x60}
      - {series: 'lockd_raft_has_leader{job="lockd", instance="b"}', values: 0x60}
      - {series: 'lockd_job_status{job="lockd", instance="a", lockd_lock_name="x", lockd_schedule="@daily UTC", lockd_status="succeeded"}', values: 1x4 stale _x44 1x10}
      - {series: 'lockd_job_status{job="lockd", instance="a", lockd_lock_name="x", lockd_schedule="@daily UTC", lockd_status="overdue"}', values: _x5 1x4 stale}
      - {series: 'lockd_job_status{job="lockd", instance="a", lockd_lock_name="x", lockd_schedule="@daily UTC", lockd_status="missed"}', values: _x10 1x19 stale}
      - {series: 'lockd_job_status{job="lockd", instance="a", lockd_lock_name="x", lockd_schedule="@daily UTC", lockd_status="failed"}', values: _x30 1x19 stale}
      - {series: 'lockd_job_due_timestamp_seconds{job="lockd", instance="a", lockd_lock_name="x"}', values: 290x49 90000x10}
      - {series: 'lockd_job_missed_timestamp_seconds{job="lockd", instance="a", lockd_lock_name="x"}', values: _x10 600x50}
      - {series: 'lockd_job_last_success_timestamp_seconds{job="lockd", instance="a", lockd_lock_name="x"}', values: 1x49 3000x10}
      - {series: 'lockd_job_last_outcome{job="lockd", instance="a", lockd_lock_name="x", lockd_outcome="failed"}', values: _x30 1x19 stale}
    promql_expr_test:
      - {eval_time: 5m, expr: &jobs 'sum by (alertname, lockd_lock_name) (ALERTS{alertname=~"LockdJob.*", alertstate="firing"})', exp_samples: []}
      - {eval_time: 6m, expr: *jobs, exp_samples: [{labels: '{alertname="LockdJobNotSucceeding", lockd_lock_name="x"}', value: 1}]}
      - {eval_time: 11m, expr: *jobs, exp_samples: [{labels: '{alertname="LockdJobMissed", lockd_lock_name="x"}', value: 1}]}
      - {eval_time: 29m, expr: *jobs, exp_samples: [{labels: '{alertname="LockdJobMissed", lockd_lock_name="x"}', value: 1}]}
      - {eval_time: 49m, expr: *jobs, exp_samples: [{labels: '{alertname="LockdJobFailed", lockd_lock_name="x"}', value: 1}, {labels: '{alertname="LockdJobMissed", lockd_lock_name="x"}', value: 1}]}
      - {eval_time: 50m, expr: *jobs, exp_samples: []}

  - name: a weekday job is quiet on Sunday, even if a node without a leader reports it as missed
    interval: 1m
    input_series:
      - {series: 'lockd_raft_has_leader{job="lockd", instance="a"}', values: 1x20}
      - {series: 'lockd_raft_has_leader{job="lockd", instance="b"}', values: 0x20}
      - {series: 'lockd_job_status{job="lockd", instance="a", lockd_lock_name="x", lockd_schedule="0 3 * * 1-5 UTC", lockd_status="succeeded"}', values: 1x20}
      - {series: 'lockd_job_last_success_timestamp_seconds{job="lockd", instance="a", lockd_lock_name="x"}', values: -200000x20}
      - {series: 'lockd_job_missed_timestamp_seconds{job="lockd", instance="a", lockd_lock_name="x"}', values: -900000x20}
      - {series: 'lockd_job_status{job="lockd", instance="b", lockd_lock_name="x", lockd_schedule="0 3 * * 1-5 UTC", lockd_status="missed"}', values: 1x20}
      - {series: 'lockd_job_missed_timestamp_seconds{job="lockd", instance="b", lockd_lock_name="x"}', values: 60x20}
    promql_expr_test:
      - {eval_time: 10m, expr: *jobs, exp_samples: []}

  - name: a frequent job misses one period between two scrapes
    interval: 1m
    input_series:
      - {series: 'lockd_raft_has_leader{job="lockd", instance="a"}', values: 1x30}
      - {series: 'lockd_raft_has_leader{job="lockd", instance="b"}', values: 0x30}
      - {series: 'lockd_job_status{job="lockd", instance="a", lockd_lock_name="x", lockd_schedule="10s", lockd_status="succeeded"}', values: 1x30}
      - {series: 'lockd_job_last_success_timestamp_seconds{job="lockd", instance="a", lockd_lock_name="x"}', values: 0+60x30}
      - {series: 'lockd_job_missed_timestamp_seconds{job="lockd", instance="a", lockd_lock_name="x"}', values: _x5 270x25}
    promql_expr_test:
      - {eval_time: 5m, expr: &firing 'sum without (alertname, alertstate, severity) (ALERTS{alertname="LockdJobMissed", alertstate="firing"})'}
      - {eval_time: 6m, expr: *firing, exp_samples: [{labels: '{job="lockd", lockd_lock_name="x"}', value: 1}]}
      - {eval_time: 19m, expr: *jobs, exp_samples: [{labels: '{alertname="LockdJobMissed", lockd_lock_name="x"}', value: 1}]}
      - {eval_time: 20m, expr: *jobs, exp_samples: []}

  - name: a retry that follows a failure in an earlier period is quiet until it hangs
    interval: 1m
    input_series:
      - {series: 'lockd_raft_has_leader{job="lockd", instance="a"}', values: 1x20}
      - {series: 'lockd_raft_has_leader{job="lockd", instance="b"}', values: 0x20}
      - {series: 'lockd_job_status{job="lockd", instance="a", lockd_lock_name="x", lockd_schedule="@daily UTC", lockd_status="running"}', values: 1x9 stale}
      - {series: 'lockd_job_status{job="lockd", instance="a", lockd_lock_name="x", lockd_schedule="@daily UTC", lockd_status="hung"}', values: _x10 1x10}
      - {series: 'lockd_job_last_outcome{job="lockd", instance="a", lockd_lock_name="x", lockd_outcome="failed"}', values: 1x20}
      - {series: 'lockd_job_due_timestamp_seconds{job="lockd", instance="a", lockd_lock_name="x"}', values: 590x20}
      - {series: 'lockd_job_status{job="lockd", instance="b", lockd_lock_name="y", lockd_schedule="@daily UTC", lockd_status="hung"}', values: 1x20}
    promql_expr_test:
      - {eval_time: 10m, expr: *jobs, exp_samples: []}
      - {eval_time: 11m, expr: 'sum without (alertname, alertstate, severity) (ALERTS{alertname="LockdJobHung", alertstate="firing"})', exp_samples: [{labels: '{job="lockd", lockd_lock_name="x"}', value: 1}]}
      - {eval_time: 20m, expr: *jobs, exp_samples: [{labels: '{alertname="LockdJobHung", lockd_lock_name="x"}', value: 1}]}

  - name: shards stay free in a pool with members
    interval: 1m
    input_series:
      - {series: 'lockd_raft_has_leader{job="lockd", instance="a"}', values: 1x20}
      - {series: 'lockd_pool_members{job="lockd", instance="a", lockd_pool_name="x"}', values: 0x4 2x15}
      - {series: 'lockd_pool_items{job="lockd", instance="a", lockd_pool_name="x", lockd_state="free"}', values: 3x11 0x8}
    promql_expr_test:
      - {eval_time: 9m, expr: &firing 'sum without (alertname, alertstate, severity) (ALERTS{alertname="LockdShardsUnowned", alertstate="firing"})'}
      - {eval_time: 10m, expr: *firing, exp_samples: [{labels: '{job="lockd", lockd_pool_name="x"}', value: 1}]}
      - {eval_time: 15m, expr: *firing}

  - name: a failing shard has an owner now and then
    interval: 1m
    input_series:
      - {series: 'lockd_raft_has_leader{job="lockd", instance="a"}', values: 1x20}
      - {series: 'lockd_pool_members{job="lockd", instance="a", lockd_pool_name="x"}', values: 2x20}
      - {series: 'lockd_pool_items{job="lockd", instance="a", lockd_pool_name="x", lockd_state="delayed"}', values: 1 1 1 0 1 1 1 0 1}
    promql_expr_test:
      - {eval_time: 4m, expr: *firing}
      - {eval_time: 5m, expr: *firing, exp_samples: [{labels: '{job="lockd", lockd_pool_name="x"}', value: 1}]}
      - {eval_time: 7m, expr: *firing, exp_samples: [{labels: '{job="lockd", lockd_pool_name="x"}', value: 1}]}

  - name: a first start, a rollout, a pool without members and an outdated node are quiet
    interval: 1m
    input_series:
      - {series: 'lockd_raft_has_leader{job="lockd", instance="a"}', values: 1x20}
      - {series: 'lockd_pool_members{job="lockd", instance="a", lockd_pool_name="x"}', values: 0x4 2x15}
      - {series: 'lockd_pool_items{job="lockd", instance="a", lockd_pool_name="x", lockd_state="free"}', values: 900x5 0x3 400 0 0 400 0x6}
      - {series: 'lockd_pool_items{job="lockd", instance="a", lockd_pool_name="x", lockd_state="moving"}', values: 0x5 50x14}
      - {series: 'lockd_pool_items{job="lockd", instance="a", lockd_pool_name="x", lockd_state="overdue"}', values: 0x9 1 1 0x8}
      - {series: 'lockd_pool_members{job="lockd", instance="a", lockd_pool_name="gpus"}', values: 0x20}
      - {series: 'lockd_pool_items{job="lockd", instance="a", lockd_pool_name="gpus", lockd_state="free"}', values: 4x20}
      - {series: 'lockd_raft_has_leader{job="lockd", instance="b"}', values: 0x20}
      - {series: 'lockd_pool_members{job="lockd", instance="b", lockd_pool_name="x"}', values: 2x20}
      - {series: 'lockd_pool_items{job="lockd", instance="b", lockd_pool_name="x", lockd_state="free"}', values: 1x20}
      - {series: 'lockd_pool_items{job="lockd", instance="b", lockd_pool_name="x", lockd_state="overdue"}', values: 1x20}
    promql_expr_test:
      - {eval_time: 20m, expr: 'count_over_time(ALERTS{alertname=~"LockdShard.*", alertstate="firing"}[20m])'}

  - name: a member does not release a shard
    interval: 1m
    input_series:
      - {series: 'lockd_raft_has_leader{job="lockd", instance="a"}', values: 1x20}
      - {series: 'lockd_pool_items{job="lockd", instance="a", lockd_pool_name="x", lockd_state="overdue"}', values: 0x4 1x15}
    promql_expr_test:
      - {eval_time: 9m, expr: &firing 'sum without (alertname, alertstate, severity) (ALERTS{alertname="LockdShardMoveOverdue", alertstate="firing"})'}
      - {eval_time: 10m, expr: *firing, exp_samples: [{labels: '{job="lockd", lockd_pool_name="x"}', value: 1}]}

  - name: the job table fills up
    interval: 1m
    input_series:
      - {series: 'lockd_raft_has_leader{job="lockd", instance="a"}', values: 1x20}
      - {series: 'lockd_job_table_free{job="lockd", instance="a"}', values: 1x4 0x15}
    promql_expr_test:
      - {eval_time: 9m, expr: &firing 'sum without (alertname, alertstate, severity) (ALERTS{alertname="LockdJobTableFull", alertstate="firing"})'}
      - {eval_time: 10m, expr: *firing, exp_samples: [{labels: '{job="lockd"}', value: 1}]}
