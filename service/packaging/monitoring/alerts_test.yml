# Cases for `promtool test rules`. In each, the instance or job "bad" must fire and "good" must not.
rule_files: [alerts.yml]
evaluation_interval: 1m

tests:
  - name: availability
    interval: 1m
    input_series:
      # Healthy, but for one election. Another service's job is down.
      - {series: 'up{job="coord",instance="good"}', values: 1x20}
      - {series: 'coord_is_leader{job="coord",instance="good"}', values: 1x10 0 1x8}
      - {series: 'coord_has_leader{job="coord",instance="good"}', values: 1x10 0 1x8}
      - {series: 'coord_leader_changes_total{job="coord",instance="good"}', values: 1x10 2x9}
      - {series: 'coord_peer_reachable{job="coord",instance="good",peer="good"}', values: 1x17 0 0 0}
      - {series: 'up{job="coordinator",instance="good"}', values: 0x20}
      # One member is cut off.
      - {series: 'coord_has_leader{job="coord",instance="bad"}', values: 0x20}
      - {series: 'coord_peer_reachable{job="coord",instance="good",peer="bad"}', values: 0x20}
      # No quorum, and no member at all.
      - {series: 'coord_is_leader{job="coord-minority",instance="left"}', values: 0x20}
      - {series: 'coord_has_leader{job="coord-minority",instance="left"}', values: 0x20}
      - {series: 'up{job="coord-gone",instance="bad"}', values: 0x20}
      - {series: 'coord_leader_changes_total{job="coord-unstable",instance="bad"}', values: 0+1x20}
      - {series: 'coord_request_duration_seconds_count{job="coord",instance="good"}', values: 0+1000x20}
      - {series: 'coord_request_errors_total{job="coord",instance="good",code="overloaded"}', values: 0+10x20}
      - {series: 'coord_request_errors_total{job="coord",instance="good",code="lockBusy"}', values: 0+500x20}
      - {series: 'coord_request_duration_seconds_count{job="coord",instance="bad"}', values: 0+1000x20}
      - {series: 'coord_request_errors_total{job="coord",instance="bad",code="noQuorum"}', values: 0+100x20}
    promql_expr_test:
      - expr: count by (alertname, job, instance, peer) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - {value: 1, labels: '{alertname="CoordClusterUnavailable",job="coord-minority"}'}
          - {value: 1, labels: '{alertname="CoordClusterUnavailable",job="coord-gone"}'}
          - {value: 1, labels: '{alertname="CoordMemberDown",job="coord-gone",instance="bad"}'}
          - {value: 1, labels: '{alertname="CoordMemberHasNoLeader",job="coord",instance="bad"}'}
          - {value: 1, labels: '{alertname="CoordPeerUnreachable",job="coord",peer="bad"}'}
          - {value: 1, labels: '{alertname="CoordLeaderChangesOften",job="coord-unstable"}'}
          - {value: 1, labels: '{alertname="CoordRequestsFail",job="coord",instance="bad"}'}
      - expr: ALERTS{alertname="CoordClusterUnavailable",job="coord",alertstate="firing"}
        eval_time: 11m
        exp_samples: []

  - name: sick members
    interval: 1m
    input_series:
      - {series: 'coord_commits_stalled{job="good"}', values: 0x9 1}
      - {series: 'coord_commits_stalled{job="bad"}', values: 1x10}
      - {series: 'coord_unfit{job="good"}', values: 0x9 1}
      - {series: 'coord_unfit{job="bad"}', values: 1x10}
      - {series: 'coord_clock_wrong{job="good"}', values: 0x9 1}
      - {series: 'coord_clock_wrong{job="bad"}', values: 1x10}
    promql_expr_test:
      - expr: count by (alertname, job) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - {value: 1, labels: '{alertname="CoordNothingCommits",job="bad"}'}
          - {value: 1, labels: '{alertname="CoordMemberUnfit",job="bad"}'}
          - {value: 1, labels: '{alertname="CoordClockWrong",job="bad"}'}

  - name: performance
    interval: 1m
    input_series:
      - {series: 'coord_request_duration_seconds_bucket{instance="good",le="0.5"}', values: 0+995x20}
      - {series: 'coord_request_duration_seconds_bucket{instance="good",le="1"}', values: 0+1000x20}
      - {series: 'coord_request_duration_seconds_bucket{instance="good",le="+Inf"}', values: 0+1000x20}
      - {series: 'coord_request_duration_seconds_bucket{instance="bad",le="0.5"}', values: 0+950x20}
      - {series: 'coord_request_duration_seconds_bucket{instance="bad",le="1"}', values: 0+1000x20}
      - {series: 'coord_request_duration_seconds_bucket{instance="bad",le="+Inf"}', values: 0+1000x20}
      - {series: 'coord_log_sync_duration_seconds_bucket{instance="good",le="0.1"}', values: 0+995x20}
      - {series: 'coord_log_sync_duration_seconds_bucket{instance="good",le="1"}', values: 0+1000x20}
      - {series: 'coord_log_sync_duration_seconds_bucket{instance="good",le="+Inf"}', values: 0+1000x20}
      - {series: 'coord_log_sync_duration_seconds_bucket{instance="bad",le="0.1"}', values: 0+950x20}
      - {series: 'coord_log_sync_duration_seconds_bucket{instance="bad",le="1"}', values: 0+1000x20}
      - {series: 'coord_log_sync_duration_seconds_bucket{instance="bad",le="+Inf"}', values: 0+1000x20}
      - {series: 'coord_event_loop_turn_duration_seconds_bucket{instance="good",le="0.25"}', values: 0+1000x20}
      - {series: 'coord_event_loop_turn_duration_seconds_count{instance="good"}', values: 0+1000x19 20001}
      - {series: 'coord_event_loop_turn_duration_seconds_bucket{instance="bad",le="0.25"}', values: 0+999x20}
      - {series: 'coord_event_loop_turn_duration_seconds_count{instance="bad"}', values: 0+1000x20}
      - {series: 'coord_queue_timeouts_total{instance="good",queue="writes"}', values: 0x17 500 500 500}
      - {series: 'coord_queue_timeouts_total{instance="bad",queue="writes"}', values: 0+60x20}
      # A peer that is down lags too, and has an alert of its own.
      - {series: 'coord_peer_lag_entries{peer="good"}', values: 20000x20}
      - {series: 'coord_peer_reachable{peer="good"}', values: 1x18 0 0}
      - {series: 'coord_peer_lag_entries{peer="bad"}', values: 20000x20}
      - {series: 'coord_peer_reachable{peer="bad"}', values: 1x20}
      - {series: 'coord_apply_lag_entries{instance="good"}', values: 0x18 9000 9000}
      - {series: 'coord_apply_lag_entries{instance="bad"}', values: 9000x20}
      - {series: 'coord_watch_lag_max_revisions{instance="good"}', values: 500x20}
      - {series: 'coord_watch_lag_max_revisions{instance="bad"}', values: 20000x20}
    promql_expr_test:
      - expr: count by (alertname, instance, peer) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - {value: 1, labels: '{alertname="CoordRequestsSlow",instance="bad"}'}
          - {value: 1, labels: '{alertname="CoordQueueTimeouts",instance="bad"}'}
          - {value: 1, labels: '{alertname="CoordLogSyncSlow",instance="bad"}'}
          - {value: 1, labels: '{alertname="CoordEventLoopBlocked",instance="bad"}'}
          - {value: 1, labels: '{alertname="CoordFollowerBehind",peer="bad"}'}
          - {value: 1, labels: '{alertname="CoordApplyBehind",instance="bad"}'}
          - {value: 1, labels: '{alertname="CoordWatchBehind",instance="bad"}'}

  - name: resources
    interval: 1m
    input_series:
      - {series: 'coord_scrub_damage{instance="good"}', values: 0x20}
      - {series: 'coord_scrub_damage{instance="bad"}', values: 1x20}
      - {series: 'coord_disk_full{instance="good"}', values: 0x20}
      - {series: 'coord_disk_full{instance="bad"}', values: 1x20}
      - {series: 'coord_disk_free_bytes{instance="good"}', values: 300x20}
      - {series: 'coord_disk_reserve_bytes{instance="good"}', values: 100x20}
      - {series: 'coord_disk_free_bytes{instance="bad"}', values: 150x20}
      - {series: 'coord_disk_reserve_bytes{instance="bad"}', values: 100x20}
      - {series: 'coord_quota_used{instance="good",quota="max-watches"}', values: 80x20}
      - {series: 'coord_quota_limit{instance="good",quota="max-watches"}', values: 100x20}
      - {series: 'coord_quota_used{instance="bad",quota="max-prefix-keys",prefix="/a/"}', values: 95x20}
      - {series: 'coord_quota_limit{instance="bad",quota="max-prefix-keys",prefix="/a/"}', values: 100x20}
      - {series: 'process_open_fds{job="other",instance="good"}', values: 90x20}
      - {series: 'process_max_fds{job="other",instance="good"}', values: 100x20}
      - {series: 'process_open_fds{job="coord",instance="bad"}', values: 90x20}
      - {series: 'process_max_fds{job="coord",instance="bad"}', values: 100x20}
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - {value: 1, labels: '{alertname="CoordDataDamaged",instance="bad"}'}
          - {value: 1, labels: '{alertname="CoordDiskFull",instance="bad"}'}
          - {value: 1, labels: '{alertname="CoordDiskLow",instance="bad"}'}
          - {value: 1, labels: '{alertname="CoordQuotaNearlyUsed",instance="bad"}'}
          - {value: 1, labels: '{alertname="CoordFileDescriptorsLow",instance="bad"}'}
    alert_rule_test:
      - alertname: CoordQuotaNearlyUsed
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, instance: bad, quota: max-prefix-keys, prefix: /a/}
            exp_annotations:
              summary: bad uses over 90% of max-prefix-keys for /a/
              description: Requests beyond the quota are refused. Raise the setting, or find the client.

  - name: security
    interval: 1m
    input_series:
      # The clock starts at 0. These expire after 30, 10 and 1 days.
      - {series: 'coord_tls_expiry_timestamp_seconds{instance="good"}', values: 2592000x20}
      - {series: 'coord_tls_expiry_timestamp_seconds{instance="soon"}', values: 864000x20}
      - {series: 'coord_tls_expiry_timestamp_seconds{instance="bad"}', values: 86400x20}
      - {series: 'coord_tls_lifetime_seconds{instance="soon"}', values: 31536000x20}
      # These live for a day, and expire after 8, 4 and 1 hours.
      - {series: 'coord_tls_expiry_timestamp_seconds{instance="short-good"}', values: 28800x20}
      - {series: 'coord_tls_expiry_timestamp_seconds{instance="short-soon"}', values: 14400x20}
      - {series: 'coord_tls_expiry_timestamp_seconds{instance="short-bad"}', values: 3600x20}
      - {series: 'coord_tls_lifetime_seconds{instance="short-good"}', values: 86400x20}
      - {series: 'coord_tls_lifetime_seconds{instance="short-soon"}', values: 86400x20}
      - {series: 'coord_tls_lifetime_seconds{instance="short-bad"}', values: 86400x20}
      # These expire after 31 and 29 days.
      - {series: 'coord_login_expiry_timestamp_seconds{job="good",instance="a"}', values: 2678400x20}
      - {series: 'coord_login_expiry_timestamp_seconds{job="bad",instance="a"}', values: 2678400x20}
      - {series: 'coord_login_expiry_timestamp_seconds{job="bad",instance="b"}', values: 2505600x20}
      - {series: 'coord_logins_total{job="good",result="succeeded"}', values: 0+600x20}
      - {series: 'coord_logins_total{job="good",result="failed"}', values: 0+1x20}
      - {series: 'coord_logins_total{job="bad",result="throttled"}', values: 0+60x20}
      - {series: 'coord_audit_records_dropped_total{instance="good"}', values: 7x20}
      - {series: 'coord_audit_records_dropped_total{instance="bad"}', values: 0x18 1 1}
    promql_expr_test:
      - expr: count by (alertname, job, instance) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - {value: 1, labels: '{alertname="CoordCertificateExpiresSoon",instance="soon"}'}
          - {value: 1, labels: '{alertname="CoordCertificateExpiresSoon",instance="bad"}'}
          - {value: 1, labels: '{alertname="CoordCertificateExpires",instance="bad"}'}
          - {value: 1, labels: '{alertname="CoordCertificateExpiresSoon",instance="short-soon"}'}
          - {value: 1, labels: '{alertname="CoordCertificateExpiresSoon",instance="short-bad"}'}
          - {value: 1, labels: '{alertname="CoordCertificateExpires",instance="short-bad"}'}
          - {value: 1, labels: '{alertname="CoordLoginExpiresSoon",job="bad"}'}
          - {value: 1, labels: '{alertname="CoordLoginsFail",job="bad"}'}
          - {value: 1, labels: '{alertname="CoordAuditRecordsDropped",instance="bad"}'}

  - name: groups
    interval: 1m
    input_series:
      - {series: 'coord_shard_handover_max_seconds{job="good",instance="a"}', values: 0+60x4 0+60x5}
      - {series: 'coord_shard_handover_max_seconds{job="bad",instance="a"}', values: 0+60x10}
      - {series: 'coord_shard_trouble{job="good",group="g",shard="3",trouble="waiting"}', values: _x5 1x2 stale}
      - {series: 'coord_shard_trouble{job="bad",group="g",shard="3",trouble="failing"}', values: 1x4 stale 1x4}
    promql_expr_test:
      - expr: count by (alertname, job) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - {value: 1, labels: '{alertname="CoordHandOverLingers",job="bad"}'}
          - {value: 1, labels: '{alertname="CoordShardDoesNotRun",job="bad"}'}

  - name: lost holds, and elections without a leader
    interval: 1m
    input_series:
      # "good" had its losses long ago, and restarts.
      - {series: 'coord_holds_lost_total{job="good",instance="a",cause="expired"}', values: 3x5 0x5}
      - {series: 'coord_holds_lost_total{job="bad",instance="a",cause="expired"}', values: 0x9 1}
      - {series: 'coord_has_leader{job="c",instance="a"}', values: 1x10}
      - {series: 'coord_has_leader{job="c",instance="b"}', values: 0x10}
      - {series: 'coord_election_leaderless{job="c",instance="a",name="brief"}', values: _x10 1}
      - {series: 'coord_election_leaderless{job="c",instance="b",name="unseen"}', values: 1x10}
      - {series: 'coord_election_leaderless{job="c",instance="a",name="billing"}', values: _x8 1x2}
    promql_expr_test:
      - expr: count by (alertname, job, name) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - {value: 1, labels: '{alertname="CoordHoldLost",job="bad"}'}
          - {value: 1, labels: '{alertname="CoordElectionHasNoLeader",job="c",name="billing"}'}

  - name: jobs
    interval: 1m
    input_series:
      - {series: 'coord_is_leader{job="c",instance="a"}', values: 1x10}
      - {series: 'coord_is_leader{job="c",instance="b"}', values: 0x10}
      - {series: 'coord_job_trouble{job="c",instance="a",name="retried",trouble="failed"}', values: _x7 1x3}
      - {series: 'coord_job_trouble{job="c",instance="b",name="unseen",trouble="overdue"}', values: 1x10}
      - {series: 'coord_job_trouble{job="c",instance="a",name="billing",trouble="failed"}', values: 1x10}
      - {series: 'coord_job_trouble{job="c",instance="a",name="report",trouble="overdue"}', values: 1x10}
    promql_expr_test:
      - expr: count by (alertname, name) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - {value: 1, labels: '{alertname="CoordJobDoesNotSucceed",name="billing"}'}
          - {value: 1, labels: '{alertname="CoordJobDoesNotSucceed",name="report"}'}

  - name: backups
    interval: 5m
    input_series:
      # The clock starts at 0. "good" has a backup after 20 hours, which one member has missed.
      - {series: 'coord_backup_last_success_timestamp_seconds{job="good",instance="a"}', values: 0x239 72000x90}
      - {series: 'coord_backup_last_success_timestamp_seconds{job="good",instance="b"}', values: 0x330}
      - {series: 'coord_backup_last_success_timestamp_seconds{job="bad",instance="a"}', values: 60x330}
      - {series: 'coord_backup_last_success_timestamp_seconds{job="never",instance="a"}', values: 0x330}
    promql_expr_test:
      - expr: count by (alertname, job) (ALERTS{alertstate="firing"})
        eval_time: 25h
        exp_samples: []
      - expr: count by (alertname, job) (ALERTS{alertstate="firing"})
        eval_time: 27h
        exp_samples:
          - {value: 1, labels: '{alertname="CoordBackupOld",job="bad"}'}
          - {value: 1, labels: '{alertname="CoordNeverBackedUp",job="never"}'}

  - name: upgrades that stay unfinished
    interval: 5m
    input_series:
      # All begin after an hour. "finished" ends after a day, and "back" returns to the old version.
      - {series: 'coord_feature_level{job="open",instance="a"}', values: 9x2100}
      - {series: 'coord_feature_level_supported{job="open",instance="a"}', values: 9x11 10x1000 _x20 10x1070}
      - {series: 'coord_feature_level{job="finished",instance="a"}', values: 9x299 10x1800}
      - {series: 'coord_feature_level_supported{job="finished",instance="a"}', values: 9x11 10x2088}
      - {series: 'coord_feature_level{job="back",instance="a"}', values: 9x2100}
      - {series: 'coord_feature_level_supported{job="back",instance="a"}', values: 9x11 10x300 9x1787}
    promql_expr_test:
      - expr: count by (alertname, job) (ALERTS{alertstate="firing"})
        eval_time: 168h
        exp_samples: []
      - expr: count by (alertname, job) (ALERTS{alertstate="firing"})
        eval_time: 170h
        exp_samples:
          - {value: 1, labels: '{alertname="CoordUpgradeUnfinished",job="open"}'}

  - name: archives with a gap, or without a start
    interval: 1m
    input_series:
      # The member of "gap" restarts after the gap. The archive of "slow" starts after half an hour.
      - {series: 'coord_archive_gap_timestamp_seconds{job="gap",instance="a"}', values: 0x5 360x3 0x70}
      - {series: 'coord_archive_gap_timestamp_seconds{job="slow",instance="a"}', values: 0x70}
      - {series: 'coord_archive_complete_timestamp_seconds{job="slow",instance="a"}', values: 0x29 1800+60x70}
      - {series: 'coord_archive_complete_timestamp_seconds{job="slow",instance="b"}', values: 0x70}
      - {series: 'coord_archive_complete_timestamp_seconds{job="none",instance="a"}', values: 0x70}
    promql_expr_test:
      - expr: count by (alertname, job) (ALERTS{alertstate="firing"})
        eval_time: 65m
        exp_samples:
          - {value: 1, labels: '{alertname="CoordArchiveGap",job="gap"}'}
          - {value: 1, labels: '{alertname="CoordNoArchive",job="none"}'}

  - name: archives
    interval: 1m
    input_series:
      # The archive of "good" moves to another member. That of "bad" stops, and its member restarts.
      - {series: 'coord_archive_complete_timestamp_seconds{job="good",instance="a"}', values: 0+60x5 300x14}
      - {series: 'coord_archive_complete_timestamp_seconds{job="good",instance="b"}', values: 0x5 360+60x14}
      - {series: 'coord_archive_complete_timestamp_seconds{job="bad",instance="a"}', values: 0+60x5 0x14}
      - {series: 'coord_archive_complete_timestamp_seconds{job="none",instance="a"}', values: 0x20}
    promql_expr_test:
      - expr: count by (alertname, job) (ALERTS{alertstate="firing"})
        eval_time: 9m
        exp_samples: []
      - expr: count by (alertname, job) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - {value: 1, labels: '{alertname="CoordArchiveBehind",job="bad"}'}
