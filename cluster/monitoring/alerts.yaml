# Alerts for Prometheus: name this file under `rule_files`. One job scrapes all members of one cluster; its name is `ringfence`.
# docs/monitoring.md says what to do about each.
groups:
  - name: ringfence
    rules:
      - alert: RingfenceMemberDown
        expr: up{job="ringfence"} == 0
        for: 2m
        labels: {severity: warning}
        annotations: {summary: "{{ $labels.instance }} doesn't answer"}

      # The leader still knows members that Prometheus has lost together with their targets.
      - alert: RingfenceMemberUnreachable
        expr: max by (job, member) (ringfence_member_reachable) == 0
        for: 1m
        labels: {severity: warning}
        annotations: {summary: "The leader can't reach member {{ $labels.member }}"}

      # Members that don't answer know no leader, nor do those whose targets went within the last day.
      - alert: RingfenceNoLeader
        expr: max by (job) (ringfence_leader or 0 * last_over_time(up{job="ringfence"}[1d])) == 0
        for: 15s
        labels: {severity: critical}
        annotations: {summary: "No member knows a leader: nothing is written"}

      # An outage may end before RingfenceNoLeader fires. A restart of all members resets the counter.
      - alert: RingfenceOutage
        expr: |
          max by (job) (increase(ringfence_outages_total[10m])) > 0
            or min_over_time((max by (job) (up{job="ringfence"}))[10m:5s]) == 0
              and max by (job) (ringfence_leader) > 0
        labels: {severity: warning}
        annotations: {summary: "The cluster had an outage within the last 10 minutes"}

      # A member that crashes is back before RingfenceMemberDown fires. No runbook restarts one thrice.
      - alert: RingfenceMemberRestarts
        expr: changes(process_start_time_seconds{job="ringfence"}[15m]) > 2
        labels: {severity: warning}
        annotations: {summary: "{{ $labels.instance }} restarted {{ $value }} times in 15 minutes"}

      - alert: RingfenceNoSpareVoter
        expr: max by (job) (ringfence_voters_spare) == 0 and max by (job) (ringfence_voters + ringfence_learners) > 1
        for: 10m
        labels: {severity: warning}
        annotations: {summary: "The cluster stops if one more voter fails"}

      - alert: RingfenceMemberCutOff
        expr: |
          (ringfence_leader == 0 unless ringfence_recovering == 1 unless ringfence_removed == 1)
            and on (job) max by (job) (ringfence_is_leader) == 1
        for: 1m
        labels: {severity: warning}
        annotations: {summary: "{{ $labels.instance }} is cut off from the leader, and refuses requests"}

      # A member that is down altogether has its own alerts.
      - alert: RingfenceLinkDown
        expr: ringfence_peer_reachable == 0 and on (job, member) max by (job, member) (ringfence_peer_reachable) == 1
        for: 1m
        labels: {severity: warning}
        annotations: {summary: "{{ $labels.instance }} can't reach member {{ $labels.member }}, but another member can"}

      - alert: RingfenceMemberRemoved
        expr: ringfence_removed == 1
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "{{ $labels.instance }} was removed from its cluster, and still runs"}

      - alert: RingfenceQuarantined
        expr: ringfence_alarm{kind="quarantined"} == 1
        labels: {severity: critical}
        annotations: {summary: "{{ $labels.instance }} is quarantined: its state differs from the majority's, and writes may have been lost"}

      - alert: RingfenceStatesDiffer
        expr: ringfence_alarm{kind="differs"} == 1
        labels: {severity: critical}
        annotations: {summary: "The state of {{ $labels.instance }} differs from the leader's, and writes may have been lost"}

      - alert: RingfenceNothingCommits
        expr: ringfence_alarm{kind="nothing_commits"} == 1
        for: 1m
        labels: {severity: critical}
        annotations: {summary: "{{ $labels.instance }} applies none of its leader's entries"}

      - alert: RingfenceLogReverted
        expr: ringfence_alarm{kind="log_reverted"} == 1
        labels: {severity: critical}
        annotations: {summary: "{{ $labels.instance }} saw a member lose entries that it had acknowledged"}

      # A repair usually ends within seconds.
      - alert: RingfenceFilesDamaged
        expr: ringfence_alarm{kind="damaged"} == 1
        for: 2m
        labels: {severity: critical}
        annotations: {summary: "{{ $labels.instance }} has damaged files, and hasn't repaired them"}

      - alert: RingfenceFilesRepaired
        expr: ringfence_alarm{kind="repaired"} == 1
        labels: {severity: warning}
        annotations: {summary: "{{ $labels.instance }} has repaired damaged files: check its disk"}

      # The check of a large log may outlast a short interval.
      - alert: RingfenceFilesUnchecked
        expr: |
          time() - ringfence_files_checked_timestamp_seconds
            > 2 * (ringfence_scrub_interval_seconds > 0) + 3600
        labels: {severity: warning}
        annotations: {summary: "{{ $labels.instance }} last checked its files {{ $value | humanizeDuration }} ago"}

      - alert: RingfenceOtherInstance
        expr: ringfence_alarm{kind="other_instance"} == 1
        labels: {severity: warning}
        annotations: {summary: "{{ $labels.instance }} met a member of another cluster of the same name"}

      - alert: RingfenceUnsafeFounding
        expr: ringfence_alarm{kind="unsafe_founding"} == 1
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "{{ $labels.instance }} would found a second cluster if it lost its disk"}

      - alert: RingfenceClockSkew
        expr: ringfence_alarm{kind="clock_skew"} == 1
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "The clock of {{ $labels.instance }} differs from the other members'"}

      - alert: RingfenceLeaderChanges
        expr: max by (job) (changes(ringfence_raft_term[1h])) > 5
        labels: {severity: warning}
        annotations: {summary: "{{ $value }} elections in an hour"}

      - alert: RingfenceMemberLags
        expr: ringfence_follower_lag_entries > 10000
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "Member {{ $labels.member }} lacks {{ $value }} entries of the log"}

      - alert: RingfenceDiskFull
        expr: ringfence_disk_full == 1
        labels: {severity: critical}
        annotations: {summary: "The disk of {{ $labels.instance }} is full: it takes no writes"}

      # A range outlives a removed target, so this rule and others also ask for a current sample.
      - alert: RingfenceDiskFillsUp
        expr: predict_linear(ringfence_disk_free_bytes[6h], 86400) < 0 and ringfence_disk_free_bytes
        for: 1h
        labels: {severity: warning}
        annotations: {summary: "The disk of {{ $labels.instance }} will be full within a day"}

      - alert: RingfenceRecovering
        expr: |
          min_over_time(ringfence_recovering[5m]) == 1 and ringfence_recovering
            unless ignoring (kind) ringfence_alarm{kind="quarantined"} == 1
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "{{ $labels.instance }} has an empty disk, and doesn't take part yet"}

      - alert: RingfenceDiskStalls
        expr: max_over_time(ringfence_disk_stalled[5m]) == 1
        labels: {severity: warning}
        annotations: {summary: "The disk of {{ $labels.instance }} stalls"}

      - alert: RingfenceDiskSlow
        expr: histogram_quantile(0.99, sum by (job, instance, le) (rate(ringfence_log_sync_seconds_bucket[5m]))) > 0.1
        for: 10m
        labels: {severity: warning}
        annotations: {summary: "One sync in a hundred takes {{ $value }} s on {{ $labels.instance }}"}

      - alert: RingfenceCertificateExpires
        expr: ringfence_certificate_left_seconds < 14 * 86400 and ringfence_certificate_left_seconds > 0
        labels: {severity: warning}
        annotations: {summary: "The certificate of {{ $labels.instance }}'s {{ $labels.port }} port expires in {{ $value | humanizeDuration }}"}

      - alert: RingfenceCertificateExpired
        expr: ringfence_certificate_left_seconds <= 0
        labels: {severity: critical}
        annotations: {summary: "The certificate of {{ $labels.instance }}'s {{ $labels.port }} port has expired: new connections are refused"}

      - alert: RingfenceStateNearlyFull
        expr: max by (job) (ringfence_state_memory_bytes / ringfence_state_memory_bytes_max) > 0.9
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "The state has {{ $value | humanizePercentage }} of its room"}

      # A short burst stays in a rate for five minutes, so these two also look at the last minute.
      - alert: RingfenceRequestsFail
        expr: |
          sum by (job) (rate(ringfence_requests_total{outcome="failed"}[5m]))
            / sum by (job) (rate(ringfence_requests_total[5m])) > 0.01
          unless sum by (job) (rate(ringfence_requests_total{outcome="failed"}[1m]))
            <= 0.01 * sum by (job) (rate(ringfence_requests_total[1m]))
        for: 5m
        labels: {severity: critical}
        annotations: {summary: "{{ $value | humanizePercentage }} of all requests fail"}

      - alert: RingfenceOverloaded
        expr: |
          sum by (job) (rate(ringfence_refusals_total{reason=~"OVERLOADED|RESOURCE_EXHAUSTED"}[5m])) > 1
          unless sum by (job) (rate(ringfence_refusals_total{reason=~"OVERLOADED|RESOURCE_EXHAUSTED"}[1m])) <= 1
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "{{ $value }} requests a second are refused for want of room"}

      - alert: RingfenceWatchesBehind
        expr: min_over_time(ringfence_watches_behind[10m]) > 0 and ringfence_watches_behind
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "{{ $value }} watches of {{ $labels.instance }} don't keep up"}

      # Each member knows the successes that it has seen, and a new one has seen none.
      - alert: RingfenceJobOverdue
        expr: |
          time() - max by (job, name) (ringfence_job_last_success_timestamp_seconds)
            > max by (job, name) (ringfence_job_overdue_after_seconds)
        for: 1m
        labels: {severity: warning}
        annotations: {summary: "The job {{ $labels.name }} hasn't succeeded in time"}

      - alert: RingfenceMonitorsLeftOut
        expr: max by (job) (ringfence_monitors_left_out) > 0
        for: 1m
        labels: {severity: warning}
        annotations: {summary: "{{ $value }} names aren't monitored, because there are too many"}

      # Only a loss under a monitored name has a user. Members before version 0.10 only count losses.
      - alert: RingfenceLocksLost
        expr: |
          time() - (max by (job, cause, user) (max_over_time(ringfence_lock_lost_timestamp_seconds[10m])) > 0) < 600
            or on (job, cause) sum by (job, cause) (increase(ringfence_locks_lost_total[10m])) > 0
        labels: {severity: warning}
        annotations: {summary: "Locks{{ with $labels.user }} of {{ . }}{{ end }} were lost within the last 10 minutes: {{ $labels.cause }}"}

      # A member forgets its last backup when it restarts. A cluster gets a day for its first one.
      - alert: RingfenceBackupMissing
        expr: |
          time() - max by (job) (max_over_time(ringfence_backup_timestamp_seconds[26h])) > 26 * 3600
            and on (job) max by (job) (last_over_time(ringfence_backup_timestamp_seconds[1d] offset 26h))
        labels: {severity: warning}
        annotations: {summary: "The cluster has had no backup for 26 hours"}
