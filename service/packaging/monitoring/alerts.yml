# Prometheus alert rules for Coord. They expect one scrape job for each cluster, named "coord" or "coord-NAME".
# critical: clients are failing, or are about to. warning: look at it within a day.
groups:
  - name: coord-availability
    rules:
      - alert: CoordClusterUnavailable
        expr: sum by (job) (coord_is_leader) == 0 or sum by (job) (up{job=~"coord(-.+)?"}) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }}: no member that Prometheus can reach is the leader"
          description: Writes fail without a leader. /readyz of a running member names the missing members.
      - alert: CoordNothingCommits
        expr: max by (job) (coord_commits_stalled) == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }} has a leader, but no write commits"
          description: Check the disks of all members, and the links between them.
      - alert: CoordMemberUnfit
        expr: coord_unfit == 1
        for: 3m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is unfit to lead"
          description: "`coordctl status` names the cause."
      - alert: CoordClockWrong
        expr: coord_clock_wrong == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: its clock differs from a majority's by more than 5 s"
          description: "`coordctl status` says which clocks are in doubt. Fix them before you stop another member."
      - alert: CoordMemberDown
        expr: up{job=~"coord(-.+)?"} == 0
        for: 3m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot be scraped"
          description: The cluster tolerates one failure less. Restart the member, or rebuild it.
      - alert: CoordMemberHasNoLeader
        expr: coord_has_leader == 0 and on (job) sum by (job) (coord_is_leader) > 0
        for: 3m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} knows no leader, although the cluster has one"
          description: It is cut off from its peers, or waits to be added. Its /readyz has the cause.
      - alert: CoordPeerUnreachable
        expr: count by (job, peer) (coord_peer_reachable == 0)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.peer }} cannot be reached by {{ $value }} of its peers"
          description: The logs of those peers have the cause.
      - alert: CoordLeaderChangesOften
        expr: max by (job) (increase(coord_leader_changes_total[15m])) > 4
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}: the leader changed more than 4 times in 15 minutes"
          description: Look for packet loss and CPU starvation, or raise election-ms.
      - alert: CoordRequestsFail
        expr: >-
          sum by (job, instance)
            (rate(coord_request_errors_total{code=~"internal|noQuorum|deadlineExceeded|overloaded"}[5m]))
          > 0.05 * sum by (job, instance) (rate(coord_request_duration_seconds_count[5m]))
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} fails more than 5% of its requests"
          description: coord_request_errors_total has the error codes.

  - name: coord-performance
    rules:
      - alert: CoordRequestsSlow
        expr: >-
          histogram_quantile(0.99, sum by (job, instance, le)
            (rate(coord_request_duration_seconds_bucket[5m]))) > 0.5
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: 1% of the requests take more than 500 ms"
          description: The "slow request" lines of its log show where the time goes.
      - alert: CoordQueueTimeouts
        expr: increase(coord_queue_timeouts_total[2m]) > 20
        for: 3m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: requests time out in the queue {{ $labels.queue }}"
          description: coordctl top shows who causes the load.
      - alert: CoordLogSyncSlow
        expr: histogram_quantile(0.99, rate(coord_log_sync_duration_seconds_bucket[5m])) > 0.1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: 1% of the log's syncs take more than 100 ms"
          description: Every write waits for the disks of a majority. Use a faster disk, or one that is not shared.
      - alert: CoordEventLoopBlocked
        expr: >-
          increase(coord_event_loop_turn_duration_seconds_count[10m])
          - ignoring (le) increase(coord_event_loop_turn_duration_seconds_bucket{le="0.25"}[10m]) > 3
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} was blocked for more than 250 ms, repeatedly"
          description: Longer pauses cause elections. Look for CPU starvation or swapping.
      - alert: CoordFollowerBehind
        expr: coord_peer_lag_entries > 10000 and coord_peer_reachable == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.peer }} is more than 10,000 entries behind the leader"
          description: Its disk is slow or full, or its network is slow.
      - alert: CoordApplyBehind
        expr: coord_apply_lag_entries > 5000
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has more than 5,000 committed entries to apply"
          description: Its reads wait for them. Check its CPU, and how long its checkpoints take.
      - alert: CoordWatchBehind
        expr: coord_watch_lag_max_revisions > 10000
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has a watch that is more than 10,000 revisions behind"
          description: Its client reads too slowly, or the member is too busy. The watch fails once its position is compacted.

  - name: coord-resources
    rules:
      - alert: CoordDataDamaged
        expr: coord_scrub_damage == 1
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has a damaged record, and the quorum depends on it"
          description: The member stops when a request needs the record. Its log has the file and the next step.
      - alert: CoordDiskFull
        expr: coord_disk_full == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has no disk space for new data"
          description: New data is refused while the leader or a majority is full. Free some space, or delete keys.
      - alert: CoordDiskLow
        expr: coord_disk_free_bytes < 2 * coord_disk_reserve_bytes
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is low on disk space"
          description: Below the reserve, history is compacted early, and then new data is refused.
      - alert: CoordQuotaNearlyUsed
        expr: coord_quota_used / coord_quota_limit > 0.9
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} uses over 90% of {{ $labels.quota }}{{ with $labels.prefix }} for {{ . }}{{ end }}"
          description: Requests beyond the quota are refused. Raise the setting, or find the client.
      - alert: CoordFileDescriptorsLow
        expr: process_open_fds{job=~"coord(-.+)?"} / process_max_fds > 0.8
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} uses over 80% of its file descriptors"
          description: Raise LimitNOFILE, or find the client that keeps connections open.

  - name: coord-security
    rules:
      # A short-lived certificate alerts only in the last fifth, and then tenth, of its life.
      - alert: CoordCertificateExpiresSoon
        expr: >-
          coord_tls_expiry_timestamp_seconds - time() < 21 * 86400
          unless coord_tls_expiry_timestamp_seconds - time() >= coord_tls_lifetime_seconds / 5
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: the {{ $labels.certificate }} certificate expires within 21 days"
          description: Replace the file; no restart is needed. If that is done, `coordctl status` says why it is not used.
      - alert: CoordCertificateExpires
        expr: >-
          coord_tls_expiry_timestamp_seconds - time() < 2 * 86400
          unless coord_tls_expiry_timestamp_seconds - time() >= coord_tls_lifetime_seconds / 10
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }}: the {{ $labels.certificate }} certificate expires within 2 days"
          description: After that, new connections fail. Replace the file. The member needs no restart.
      - alert: CoordLoginExpiresSoon
        expr: min by (job) (coord_login_expiry_timestamp_seconds) - time() < 30 * 86400
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}: the certificate of a connected user expires within 30 days"
          description: "`coordctl user logins` names the user. Renew its file, and run `coordctl user logins NAME --reconnect`."
      - alert: CoordLoginsFail
        expr: sum by (job) (rate(coord_logins_total{result!="succeeded"}[5m])) > 0.2
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}: more than 12 logins a minute fail"
          description: A client has an old password, or someone is guessing. The audit log has the addresses.
      - alert: CoordAuditRecordsDropped
        expr: increase(coord_audit_records_dropped_total[15m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has dropped audit records"
          description: Check the disk of its audit log.

  - name: coord-locks
    rules:
      # Every member counts each loss.
      - alert: CoordHoldLost
        expr: max by (job, cause) (increase(coord_holds_lost_total[10m])) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}: a client lost a lock, leadership, shard or key ({{ $labels.cause }})"
          description: "`coordctl events --since 1h` names the client, what it lost, and why."
      # A member that is cut off sees no new leader of the election.
      - alert: CoordElectionHasNoLeader
        expr: max by (job, name) (coord_election_leaderless and on (job, instance) coord_has_leader == 1) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}: the election {{ $labels.name }} has no leader"
          description: "Its leader's session expired, and nobody took over. `coordctl elect --history` names that leader. This alert ends after an hour at the latest."

  - name: coord-groups
    rules:
      - alert: CoordHandOverLingers
        expr: max by (job) (coord_shard_handover_max_seconds) > 300
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}: a shard has been wanted back for {{ $value | humanizeDuration }}"
          description: A worker does not stop its work. Find it with `coordctl group list` and `coordctl group show`.
      # Looks back, because work that fails now and then clears its mark in between.
      - alert: CoordShardDoesNotRun
        expr: max by (job, group, shard, trouble) (max_over_time(coord_shard_trouble[2m])) > 0
        for: 7m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}: shard {{ $labels.shard }} of the group {{ $labels.group }} is {{ $labels.trouble }}"
          description: "`coordctl group show` names its worker, and the reason."

  - name: coord-jobs
    rules:
      # Only the leader counts, because a member that is cut off sees no run being done.
      - alert: CoordJobDoesNotSucceed
        expr: max by (job, name, trouble) (coord_job_trouble and on (job, instance) coord_is_leader == 1) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}: the job {{ $labels.name }} is marked {{ $labels.trouble }}"
          description: "`coordctl job show` lists its runs. `coordctl job forget` removes a job that is no longer needed."

  - name: coord-upgrades
    rules:
      # Looks back, so that a restart of the members or of Prometheus does not start the week again.
      - alert: CoordUpgradeUnfinished
        expr: >-
          max by (job) (coord_feature_level) < max by (job) (coord_feature_level_supported)
          and on (job) max by (job) (last_over_time(coord_feature_level_supported[1d] offset 7d)) > max by (job) (coord_feature_level)
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}: the upgrade began a week ago, and is not finished"
          description: Upgrade every member, and run `coordctl upgrade finish`. Until then some rules are those of the previous version.

  - name: coord-backups
    rules:
      # For daily backups. The newest value counts, because a member may be behind.
      - alert: CoordBackupOld
        expr: time() - (max by (job) (coord_backup_last_success_timestamp_seconds) > 0) > 26 * 3600
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}: the last backup is {{ $value | humanizeDuration }} old"
          description: See the log of coord-backup.service, or of the job that runs `coordctl snapshot save`.
      - alert: CoordNeverBackedUp
        expr: max by (job) (coord_backup_last_success_timestamp_seconds) == 0
        for: 26h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }} has never been backed up"
          description: Enable coord-backup.timer, or schedule `coordctl snapshot save DIR --keep N`.
      # Over a day, because a member forgets the value when it restarts.
      - alert: CoordArchiveBehind
        expr: time() - (max by (job) (max_over_time(coord_archive_complete_timestamp_seconds[1d])) > 0) > 300
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}: the archive lacks the last {{ $value | humanizeDuration }}"
          description: See the log of coord-archive.service, or of the job that runs `coordctl snapshot follow`.
      - alert: CoordArchiveGap
        expr: time() - (max by (job) (max_over_time(coord_archive_gap_timestamp_seconds[1d])) > 0) < 24 * 3600
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}: the archive has a new gap, or is damaged"
          description: "`coordctl snapshot status` lists what can be replayed. The log of `snapshot follow` has the cause."
      # No member sees a `follow` with a wrong address, so this cannot depend on an attempt.
      - alert: CoordNoArchive
        expr: max by (job) (max_over_time(coord_archive_complete_timestamp_seconds[1d])) == 0
        for: 1h
        labels: {severity: info}
        annotations:
          summary: "{{ $labels.job }} has no archive that can be replayed"
          description: See the log of `coordctl snapshot follow`. Silence this alert if scheduled backups are enough.
