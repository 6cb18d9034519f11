# Alerts for lockd. Each cluster is one job, with "lockd" in its name.
groups:
  - name: lockd
    rules:
      - alert: LockdNoLeader
        expr: count by (job) (up{job=~".*lockd.*"}) unless on (job) lockd_raft_is_leader == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: No node that Prometheus reaches is the leader.
          description: Without a leader nothing is granted. Start the nodes that are down, with their disks.

      - alert: LockdNotScraped
        expr: absent(up{job=~".*lockd.*"})
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: Prometheus knows no node of lockd.
          description: Check that the nodes exist, and that the name of their job contains `lockd`.

      - alert: LockdNodeDown
        expr: up{job=~".*lockd.*"} == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Prometheus cannot scrape a node.
          description: Start the node, or check its HTTP port.

      # A pod that cannot be scheduled is no target, so it is never down.
      - alert: LockdMemberMissing
        expr: max by (job) (count by (job, instance) (lockd_raft_follower_lag)) + 1 > count by (job) (up)
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: The cluster has more members than Prometheus has targets.
          description: Find the member with `lockd cluster status`. Start it, scrape it or remove it.

      # A node that still joins, or hangs, shows no gauges of Raft.
      - alert: LockdNodeCutOff
        expr: (up == 1 unless on (job, instance) lockd_raft_has_leader == 1) and on (job) lockd_raft_is_leader == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The cluster has a leader, but a node does not know it.
          description: Run `lockd health --ready` on the node to see why.

      # The handovers of a rolling restart do not count.
      - alert: LockdFrequentElections
        expr: sum by (job) (increase(lockd_raft_elections_won_total{lockd_cause!="transfer"}[15m])) > 3.5
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: The leader was lost more than three times in 15 minutes.
          description: Run `lockd doctor`. Look for CPU limits, slow disks and lost packets.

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
          summary: More than 1 % of the writes to the log take over 100 ms.
          description: Every grant waits for the disk. Give the node an SSD of its own.

      - alert: LockdLowDiskSpace
        expr: lockd_disk_free_bytes < 5 * lockd_state_size_bytes + 2^30 unless lockd_disk_free_bytes > 0.4 * (lockd_disk_size_bytes < 2^31)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Less disk space is free than five times the state plus 1 GiB, or than 40 % of a volume under 2 GiB.
          description: Make room. Below `--min-free` the node does not lead.

      - alert: LockdDiskFull
        expr: lockd_disk_full == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: A node has too little disk space to accept new locks.
          description: Free some space, enlarge the volume, or lower `--min-free`.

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
          summary: A node uses more than 80 % of a budget.
          description: Run `lockd status NODE` to see who takes most.

      - alert: LockdQuotaNearlyFull
        expr: max by (job, lockd_identity, lockd_quota) (lockd_identity_used / lockd_identity_limit) > 0.9
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: An identity uses more than 90 % of a quota.
          description: Run `lockd access usage`. Look for a leak, or raise the quota.

      - alert: LockdFull
        expr: sum by (job, error_type) (rate(rpc_server_call_duration_seconds_count{rpc_system_name="lockd", error_type=~"DISK_FULL|STATE_FULL"}[5m])) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: The cluster refuses requests because disks or memory are full.
          description: Make room on the disks, release locks, or raise `--max-state`.

      - alert: LockdOverloaded
        expr: rate(lockd_overloaded_total[5m]) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: A node keeps turning requests or connections away.
          description: Run `lockd status NODE` to see which budget is full.

      # Leases may be left to expire, so a lost hold is no reason for an alert.
      - alert: LockdSessionsExpiring
        expr: sum by (job) (rate(lockd_session_expired_total[5m])) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: Sessions keep expiring.
          description: Clients crash or are cut off. `lockd history NAME` shows who lost a lock.

      - alert: LockdCertificateExpiring
        expr: min by (job, instance) (lockd_tls_cert_expiry_seconds) < 7 * 86400
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: A certificate expires within seven days.
          description: Replace its file. The node needs no restart.

      - alert: LockdAuditRecordsLost
        expr: increase(lockd_audit_lost_total[15m]) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: Records of the audit log were lost.
          description: Check whether its disk is full or slow.
