# Prometheus alerting rules for lockd. Scrape each cluster as a separate job with "lockd" in its name.
# Scrape gateways as a separate job with "lockd-gateway" in its name.
groups:
  - name: lockd
    rules:
      - alert: LockdNoLeader
        expr: count by (job) (up{job=~".*lockd.*", job!~".*lockd[-_]gateway.*"}) unless on (job) lockd_raft_is_leader == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: No scraped node is the leader.
          description: The cluster cannot grant locks without a leader. Restart the failed nodes with their existing data.

      - alert: LockdSecondCluster
        expr: lockd_cluster_conflict == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: A node has detected a second cluster, which may grant the same locks.
          description: Find the other cluster with `lockd doctor`, and stop its nodes.

      # This also covers two clusters that have no contact with each other.
      - alert: LockdMultipleLeaders
        expr: count by (job) (lockd_raft_is_leader == 1) > 1
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: The scraped nodes have more than one leader.
          description: If the job has several clusters by design, split it. Otherwise, stop the nodes of the wrong cluster.

      - alert: LockdEmbargo
        expr: max by (job) (lockd_embargo_remaining_seconds) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: The cluster grants no locks, because it was restored or recovered.
          description: When no client relies on the old cluster anymore, run `lockd cluster end-wait`.

      - alert: LockdNotScraped
        expr: absent(up{job=~".*lockd.*", job!~".*lockd[-_]gateway.*"})
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: Prometheus has no lockd targets.
          description: Check that the nodes exist, and that their job name contains `lockd`.

      - alert: LockdNodeDown
        expr: up{job=~".*lockd.*", job!~".*lockd[-_]gateway.*"} == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Prometheus cannot scrape a node.
          description: Start the node, or check its HTTP port.

      # A pod that cannot be scheduled is not a scrape target, so LockdNodeDown does not detect it.
      - alert: LockdMemberMissing
        expr: max by (job) (count by (job, instance) (lockd_raft_follower_lag)) + 1 > count by (job) (up)
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: The cluster has more members than Prometheus has targets.
          description: Identify the member with `lockd cluster status`, then start it, add it as a target, or remove it.

      # A node that is still joining or is hung exports no Raft gauges.
      - alert: LockdNodeCutOff
        expr: (up == 1 unless on (job, instance) lockd_raft_has_leader == 1) and on (job) lockd_raft_is_leader == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The cluster has a leader, but one node is not in contact with it.
          description: Run `lockd health --ready` on the node to find the cause.

      # Leadership transfers, such as those during a rolling restart, are excluded.
      - alert: LockdFrequentElections
        expr: sum by (job) (increase(lockd_raft_elections_won_total{lockd_cause!="transfer"}[15m])) > 3.5
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: The cluster lost its leader more than three times in 15 minutes.
          description: Run `lockd doctor`. Check for CPU throttling, slow disks and packet loss.

      - alert: LockdFollowerBehind
        expr: max by (job, lockd_node_name) (lockd_raft_follower_lag) > 1000
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: A follower is more than 1,000 entries behind.
          description: Check its disk and its connection to the leader.

      - alert: LockdSlowDisk
        expr: histogram_quantile(0.99, rate(lockd_raft_fsync_duration_seconds_bucket[5m])) > 0.1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: The p99 latency of log writes exceeds 100 ms.
          description: Disk latency delays every grant. Use a dedicated SSD for the node.

      # LockdSlowDisk sees only the writes that have completed.
      - alert: LockdDiskStalled
        expr: lockd_disk_stall_seconds > 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: A node's log writes hang.
          description: Repair the disk or replace the node. Grants wait while a majority of the voters is affected.

      - alert: LockdLowDiskSpace
        expr: lockd_disk_free_bytes < 5 * lockd_state_size_bytes + 2^30 unless lockd_disk_free_bytes > 0.4 * (lockd_disk_size_bytes < 2^31)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Free disk space is below five times the state size plus 1 GiB, or below 40% on a volume smaller than 2 GiB.
          description: Free up disk space. A node with less than `--min-free` cannot be the leader.

      - alert: LockdDiskFull
        expr: lockd_disk_full == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: A node has too little disk space to accept new locks.
          description: Free up disk space, enlarge the volume, or lower `--min-free`.

      - alert: LockdNodeRemoved
        expr: lockd_raft_removed == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: A node is still running after its removal from the cluster.
          description: Stop it and remove it from the clients' endpoints. Do not recover it.

      - alert: LockdBudgetNearlyFull
        expr: lockd_budget_used / (lockd_budget_limit > 0) > 0.8
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: A node uses more than 80% of a budget.
          description: Run `lockd status NODE` to identify the top consumers.

      - alert: LockdQuotaNearlyFull
        expr: max by (job, lockd_identity, lockd_quota) (lockd_identity_used / lockd_identity_limit) > 0.9
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: An identity uses more than 90% of a quota.
          description: Run `lockd access usage`. Check for a leak, or raise the quota.

      - alert: LockdFull
        expr: sum by (job, error_type) (rate(rpc_server_call_duration_seconds_count{rpc_system_name="lockd", error_type=~"DISK_FULL|STATE_FULL"}[5m])) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: The cluster is rejecting requests because its disk or state size limit has been reached.
          description: Free up disk space, release locks, or raise `--max-state`.

      - alert: LockdOverloaded
        expr: rate(lockd_overloaded_total[5m]) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: A node is continuously rejecting requests or connections due to overload.
          description: >-
            Run `lockd status NODE` to see which budget is exhausted. If LockdAcquisitionsDelayed
            fires too, callers are canceling delayed requests, so resolve that alert first.

      # The rate is the average number of waiting acquisitions.
      - alert: LockdAcquisitionsDelayed
        expr: rate(lockd_overload_delay_duration_seconds_sum[2m]) > 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Clients request more locks than the cluster can grant.
          description: Holders are not affected. Reduce the rate of lock requests, or use faster disks or CPUs.

      # Clients may let leases expire intentionally, so alert on expired sessions rather than lost holds.
      - alert: LockdSessionsExpiring
        expr: sum by (job) (rate(lockd_session_expired_total[5m])) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: Sessions are expiring continuously.
          description: Clients are crashing or losing connectivity. `lockd history NAME` shows which holders lost a lock.

      - alert: LockdCertificateExpiring
        expr: min by (job, instance) (lockd_tls_cert_expiry_seconds) < 7 * 86400
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: A certificate expires within seven days.
          description: Replace the certificate file. No restart is required.

      - alert: LockdReloadFailed
        expr: lockd_reload_failed == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: A node or gateway still uses its previous certificates, access rules or settings.
          description: Fix the file that the log names, and send SIGHUP. Do not restart the process before that.

      - alert: LockdAuditRecordsLost
        expr: increase(lockd_audit_lost_total[15m]) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: Audit log records were lost.
          description: Check whether the audit log's disk is full or slow.

      # Only the node that served a backup has its time, so the range bridges the loss of that node.
      # A cluster that has never had a scheduled backup exports no such series.
      - alert: LockdBackupTooOld
        expr: time() - max by (job) (max_over_time(lockd_backup_last_success_timestamp_seconds[7d])) > 26 * 3600 and on (job) up
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: The last scheduled backup is more than 26 hours old.
          description: Run `journalctl -u lockd-backup`, or read the log of the CronJob.

      - alert: LockdBackupNeverSucceeded
        expr: time() - min by (job) (lockd_backup_first_attempt_timestamp_seconds) > 2 * 3600 unless on (job) max_over_time(lockd_backup_last_success_timestamp_seconds[7d])
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: Scheduled backups began more than two hours ago, and none has succeeded.
          description: Run `journalctl -u lockd-backup`, or read the log of the CronJob.

      - alert: LockdTokensAheadOfClock
        expr: max by (job) (lockd_token_lead_seconds) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: Fencing tokens are ahead of the clock, so a restore can lower them.
          description: Check the clocks and save a new backup. To restore an earlier one, pass the last value of `lockd_token_floor` as `--token-floor`.

      # A node that is cut off from the leader has an outdated job table.
      # With a schedule, a failure counts only in its own period.
      - alert: LockdJobFailed
        expr: >-
          max by (job, lockd_lock_name) (
          lockd_job_last_outcome{lockd_outcome=~"failed|interrupted"} and on (job, instance) lockd_raft_has_leader == 1
          unless on (job, instance, lockd_lock_name) lockd_job_status{lockd_schedule!="", lockd_status!~"failed|interrupted"}
          )
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: The last run of a job failed or was interrupted.
          description: Run `lockd jobs` for the host and the cause.

      # The first two terms cover jobs without a schedule. Those that have no interval and have only failed lack a due time.
      - alert: LockdJobNotSucceeding
        expr: >-
          time() - (
          max by (job, lockd_lock_name) (lockd_job_due_timestamp_seconds and on (job, instance) lockd_raft_has_leader == 1)
          or
          max by (job, lockd_lock_name) (lockd_job_last_success_timestamp_seconds and on (job, instance) lockd_raft_has_leader == 1) + 26 * 3600
          ) > 0
          unless on (job, lockd_lock_name) (lockd_job_status{lockd_schedule!=""} and on (job, instance) lockd_raft_has_leader == 1)
          or
          max by (job, lockd_lock_name) (lockd_job_status{lockd_schedule!="", lockd_status="overdue"} and on (job, instance) lockd_raft_has_leader == 1)
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: A job is overdue. It has not started on schedule, or has not succeeded within its expected interval.
          description: Run `lockd why NAME`, and check the job's scheduler. Retire a job with `lockd jobs forget NAME`.

      # The alert lasts until the next success, and at least 15 minutes, so that it catches one period of a frequent job.
      - alert: LockdJobMissed
        expr: >-
          max by (job, lockd_lock_name) (
          (
          time() - lockd_job_missed_timestamp_seconds < 15 * 60
          or
          lockd_job_missed_timestamp_seconds unless lockd_job_last_success_timestamp_seconds >= lockd_job_missed_timestamp_seconds
          or
          lockd_job_status{lockd_status="missed"}
          ) and on (job, instance) lockd_raft_has_leader == 1
          )
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: A period of a job ended without a success.
          description: Run `lockd why NAME` for the last run, and `lockd history NAME` for the attempts. Retire a job with `lockd jobs forget NAME`.

      - alert: LockdJobHung
        expr: max by (job, lockd_lock_name) (lockd_job_status{lockd_status="hung"} and on (job, instance) lockd_raft_has_leader == 1)
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: A run of a job has outlasted its period, and blocks the next run.
          description: Run `lockd why NAME` to find the process. Limit future runs with `--at-most`.

      - alert: LockdJobTableFull
        expr: max by (job) (lockd_job_table_free and on (job, instance) lockd_raft_has_leader == 1) == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The job table is full, so new jobs are rejected or not monitored.
          description: Remove retired jobs with `lockd jobs forget NAME`, and keep other locks out of `--job-prefixes`.

      # A shard that keeps failing has an owner for moments. The median ignores them, and also brief rebalances.
      # Free items are normal in a pool without members.
      - alert: LockdShardsUnowned
        expr: >-
          max by (job, lockd_pool_name) (
          quantile_over_time(0.5, lockd_pool_items{lockd_state=~"free|delayed"}[5m]) > 0
          and on (job, instance, lockd_pool_name) lockd_pool_members > 0
          and on (job, instance) lockd_raft_has_leader == 1
          )
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: A pool has members, but some of its shards have no owner most of the time.
          description: Find the shards with `lockd pool show NAME`. Check `lockd history NAME/ITEM` for failing work, and `lockd access usage` for a full quota.

      - alert: LockdShardMoveOverdue
        expr: max by (job, lockd_pool_name) (lockd_pool_items{lockd_state="overdue"} and on (job, instance) lockd_raft_has_leader == 1) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: A member has not released a shard that must move.
          description: Find the owner with `lockd pool show NAME`. Restart that member, or run `lockd break NAME/ITEM`.

      - alert: LockdGatewayDown
        expr: up{job=~".*lockd[-_]gateway.*"} == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Prometheus cannot scrape a gateway.
          description: Start the gateway, or check its `--listen-http` address.

      - alert: LockdGatewayNotReady
        expr: lockd_gateway_ready == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: A gateway cannot serve its callers.
          description: The gateway's log and its `/ready` path report the reason.
