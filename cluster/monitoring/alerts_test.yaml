# What the alerts say of clusters in trouble: `promtool test rules alerts_test.yaml`.
rule_files: [alerts.yaml]
evaluation_interval: 15s

tests:
  - name: nothing is wrong
    interval: 15s
    input_series:
      - {series: 'up{job="ringfence", instance="a"}', values: "1x40"}
      - {series: 'up{job="ringfence", instance="b"}', values: "1x40"}
      - {series: 'ringfence_leader{job="ringfence", instance="a"}', values: "1x40"}
      - {series: 'ringfence_leader{job="ringfence", instance="b"}', values: "1x40"}
      - {series: 'ringfence_member_reachable{job="ringfence", instance="a", member="2"}', values: "1x40"}
      - {series: 'ringfence_certificate_left_seconds{job="ringfence", instance="a", port="client"}', values: "2000000x40"}
    alert_rule_test:
      - {eval_time: 10m, alertname: RingfenceNoLeader}
      - {eval_time: 10m, alertname: RingfenceMemberDown}
      - {eval_time: 10m, alertname: RingfenceMemberUnreachable}
      - {eval_time: 10m, alertname: RingfenceCertificateExpires}
      - {eval_time: 10m, alertname: RingfenceCertificateExpired}

  - name: a repairs its files at once, b can't, c's checks don't finish, and d has none
    interval: 1m
    input_series:
      - {series: 'ringfence_alarm{job="ringfence", instance="a", kind="damaged"}', values: "1 0x10"}
      - {series: 'ringfence_alarm{job="ringfence", instance="a", kind="repaired"}', values: "0 1x10"}
      - {series: 'ringfence_alarm{job="ringfence", instance="b", kind="damaged"}', values: "1x10"}
      - {series: 'ringfence_files_checked_timestamp_seconds{job="ringfence", instance="a"}', values: "0+60x240"}
      - {series: 'ringfence_files_checked_timestamp_seconds{job="ringfence", instance="c"}', values: "0x240"}
      - {series: 'ringfence_files_checked_timestamp_seconds{job="ringfence", instance="d"}', values: "0x240"}
      - {series: 'ringfence_scrub_interval_seconds{job="ringfence", instance="a"}', values: "3600x240"}
      - {series: 'ringfence_scrub_interval_seconds{job="ringfence", instance="c"}', values: "3600x240"}
      - {series: 'ringfence_scrub_interval_seconds{job="ringfence", instance="d"}', values: "0x240"}
    alert_rule_test:
      - {eval_time: 30s, alertname: RingfenceFilesDamaged}
      - eval_time: 5m
        alertname: RingfenceFilesDamaged
        exp_alerts:
          - exp_labels: {severity: critical, job: ringfence, instance: b, kind: damaged}
            exp_annotations: {summary: "b has damaged files, and hasn't repaired them"}
      - eval_time: 5m
        alertname: RingfenceFilesRepaired
        exp_alerts:
          - exp_labels: {severity: warning, job: ringfence, instance: a, kind: repaired}
            exp_annotations: {summary: "a has repaired damaged files: check its disk"}
      - {eval_time: 2h, alertname: RingfenceFilesUnchecked}
      - eval_time: 4h
        alertname: RingfenceFilesUnchecked
        exp_alerts:
          - exp_labels: {severity: warning, job: ringfence, instance: c}
            exp_annotations: {summary: "c last checked its files 4h 0m 0s ago"}

  - name: all members die at once, after two minutes
    interval: 15s
    input_series:
      - {series: 'up{job="ringfence", instance="a"}', values: "1x8 0x40"}
      - {series: 'up{job="ringfence", instance="b"}', values: "1x8 0x40"}
      - {series: 'ringfence_leader{job="ringfence", instance="a"}', values: "1x8 stale"}
      - {series: 'ringfence_leader{job="ringfence", instance="b"}', values: "1x8 stale"}
    alert_rule_test:
      - {eval_time: 2m, alertname: RingfenceNoLeader}
      - eval_time: 3m
        alertname: RingfenceNoLeader
        exp_alerts:
          - exp_labels: {severity: critical, job: ringfence}
            exp_annotations: {summary: "No member knows a leader: nothing is written"}

  - name: all members vanish together with their targets
    interval: 15s
    input_series:
      - {series: 'up{job="ringfence", instance="a"}', values: "1x8 stale"}
      - {series: 'ringfence_leader{job="ringfence", instance="a"}', values: "1x8 stale"}
    alert_rule_test:
      - eval_time: 3m
        alertname: RingfenceNoLeader
        exp_alerts:
          - exp_labels: {severity: critical, job: ringfence}
            exp_annotations: {summary: "No member knows a leader: nothing is written"}

  - name: a majority is gone, and the member that is left follows nobody
    interval: 15s
    input_series:
      - {series: 'up{job="ringfence", instance="a"}', values: "1x40"}
      - {series: 'up{job="ringfence", instance="b"}', values: "0x40"}
      - {series: 'up{job="ringfence", instance="c"}', values: "0x40"}
      - {series: 'ringfence_leader{job="ringfence", instance="a"}', values: "0x40"}
    alert_rule_test:
      - eval_time: 1m
        alertname: RingfenceNoLeader
        exp_alerts:
          - exp_labels: {severity: critical, job: ringfence}
            exp_annotations: {summary: "No member knows a leader: nothing is written"}

  - name: one member vanishes together with its target, and another one is down
    interval: 15s
    input_series:
      - {series: 'up{job="ringfence", instance="a"}', values: "1x40"}
      - {series: 'up{job="ringfence", instance="b"}', values: "0x40"}
      - {series: 'ringfence_leader{job="ringfence", instance="a"}', values: "1x40"}
      - {series: 'ringfence_member_reachable{job="ringfence", instance="a", member="3"}', values: "0x40"}
    alert_rule_test:
      - {eval_time: 5m, alertname: RingfenceNoLeader}
      - eval_time: 5m
        alertname: RingfenceMemberUnreachable
        exp_alerts:
          - exp_labels: {severity: warning, job: ringfence, member: "3"}
            exp_annotations: {summary: "The leader can't reach member 3"}
      - eval_time: 5m
        alertname: RingfenceMemberDown
        exp_alerts:
          - exp_labels: {severity: warning, job: ringfence, instance: b}
            exp_annotations: {summary: "b doesn't answer"}

  - name: certificates end
    interval: 15s
    input_series:
      - {series: 'ringfence_certificate_left_seconds{job="ringfence", instance="a", port="client"}', values: "864000x40"}
      - {series: 'ringfence_certificate_left_seconds{job="ringfence", instance="a", port="peer"}', values: "-5x40"}
    alert_rule_test:
      - eval_time: 1m
        alertname: RingfenceCertificateExpires
        exp_alerts:
          - exp_labels: {severity: warning, job: ringfence, instance: a, port: client}
            exp_annotations: {summary: "The certificate of a's client port expires in 10d 0h 0m 0s"}
      - eval_time: 1m
        alertname: RingfenceCertificateExpired
        exp_alerts:
          - exp_labels: {severity: critical, job: ringfence, instance: a, port: peer}
            exp_annotations: {summary: "The certificate of a's peer port has expired: new connections are refused"}

  - name: each member raises another alarm
    interval: 15s
    input_series:
      - {series: 'ringfence_alarm{job="ringfence", instance="a", kind="quarantined"}', values: "1x60"}
      - {series: 'ringfence_alarm{job="ringfence", instance="b", kind="differs"}', values: "1x60"}
      - {series: 'ringfence_alarm{job="ringfence", instance="c", kind="log_reverted"}', values: "1x60"}
      - {series: 'ringfence_alarm{job="ringfence", instance="g", kind="nothing_commits"}', values: "1x60"}
      - {series: 'ringfence_alarm{job="ringfence", instance="d", kind="other_instance"}', values: "1x60"}
      - {series: 'ringfence_alarm{job="ringfence", instance="e", kind="unsafe_founding"}', values: "1x60"}
      - {series: 'ringfence_alarm{job="ringfence", instance="h", kind="clock_skew"}', values: "1x60"}
      - {series: 'ringfence_alarm{job="ringfence", instance="b", kind="quarantined"}', values: "0x60"}
      - {series: 'ringfence_recovering{job="ringfence", instance="a"}', values: "1x60"}
      - {series: 'ringfence_recovering{job="ringfence", instance="f"}', values: "1x60"}
    alert_rule_test:
      - eval_time: 10m
        alertname: RingfenceQuarantined
        exp_alerts:
          - exp_labels: {severity: critical, job: ringfence, instance: a, kind: quarantined}
            exp_annotations: {summary: "a is quarantined: its state differs from the majority's, and writes may have been lost"}
      - eval_time: 10m
        alertname: RingfenceStatesDiffer
        exp_alerts:
          - exp_labels: {severity: critical, job: ringfence, instance: b, kind: differs}
            exp_annotations: {summary: "The state of b differs from the leader's, and writes may have been lost"}
      - eval_time: 10m
        alertname: RingfenceNothingCommits
        exp_alerts:
          - exp_labels: {severity: critical, job: ringfence, instance: g, kind: nothing_commits}
            exp_annotations: {summary: "g applies none of its leader's entries"}
      - eval_time: 10m
        alertname: RingfenceLogReverted
        exp_alerts:
          - exp_labels: {severity: critical, job: ringfence, instance: c, kind: log_reverted}
            exp_annotations: {summary: "c saw a member lose entries that it had acknowledged"}
      - eval_time: 10m
        alertname: RingfenceOtherInstance
        exp_alerts:
          - exp_labels: {severity: warning, job: ringfence, instance: d, kind: other_instance}
            exp_annotations: {summary: "d met a member of another cluster of the same name"}
      - eval_time: 10m
        alertname: RingfenceUnsafeFounding
        exp_alerts:
          - exp_labels: {severity: warning, job: ringfence, instance: e, kind: unsafe_founding}
            exp_annotations: {summary: "e would found a second cluster if it lost its disk"}
      - eval_time: 10m
        alertname: RingfenceClockSkew
        exp_alerts:
          - exp_labels: {severity: warning, job: ringfence, instance: h, kind: clock_skew}
            exp_annotations: {summary: "The clock of h differs from the other members'"}
      - eval_time: 10m
        alertname: RingfenceRecovering
        exp_alerts:
          - exp_labels: {severity: warning, job: ringfence, instance: f}
            exp_annotations: {summary: "f has an empty disk, and doesn't take part yet"}

  - name: one member is cut off, one was removed, and one is down
    interval: 15s
    input_series:
      - {series: 'ringfence_is_leader{job="ringfence", instance="a"}', values: "1x60"}
      - {series: 'ringfence_leader{job="ringfence", instance="a"}', values: "1x60"}
      - {series: 'ringfence_leader{job="ringfence", instance="b"}', values: "0x60"}
      - {series: 'ringfence_leader{job="ringfence", instance="c"}', values: "0x60"}
      - {series: 'ringfence_removed{job="ringfence", instance="b"}', values: "0x60"}
      - {series: 'ringfence_removed{job="ringfence", instance="c"}', values: "1x60"}
      - {series: 'ringfence_peer_reachable{job="ringfence", instance="b", member="5"}', values: "0x60"}
      - {series: 'ringfence_peer_reachable{job="ringfence", instance="a", member="5"}', values: "1x60"}
      - {series: 'ringfence_peer_reachable{job="ringfence", instance="a", member="4"}', values: "0x60"}
      - {series: 'ringfence_peer_reachable{job="ringfence", instance="b", member="4"}', values: "0x60"}
    alert_rule_test:
      - eval_time: 10m
        alertname: RingfenceMemberCutOff
        exp_alerts:
          - exp_labels: {severity: warning, job: ringfence, instance: b}
            exp_annotations: {summary: "b is cut off from the leader, and refuses requests"}
      - eval_time: 10m
        alertname: RingfenceMemberRemoved
        exp_alerts:
          - exp_labels: {severity: warning, job: ringfence, instance: c}
            exp_annotations: {summary: "c was removed from its cluster, and still runs"}
      - eval_time: 10m
        alertname: RingfenceLinkDown
        exp_alerts:
          - exp_labels: {severity: warning, job: ringfence, instance: b, member: "5"}
            exp_annotations: {summary: "b can't reach member 5, but another member can"}

  - name: an outage ends between two scrapes
    interval: 15s
    input_series:
      - {series: 'ringfence_outages_total{job="ringfence", instance="a"}', values: "0x8 1x60"}
      - {series: 'up{job="ringfence", instance="a"}', values: "1x70"}
      - {series: 'ringfence_leader{job="ringfence", instance="a"}', values: "1x70"}
    alert_rule_test:
      - {eval_time: 2m, alertname: RingfenceOutage}
      - eval_time: 3m
        alertname: RingfenceOutage
        exp_alerts:
          - exp_labels: {severity: warning, job: ringfence}
            exp_annotations: {summary: "The cluster had an outage within the last 10 minutes"}
      - {eval_time: 15m, alertname: RingfenceOutage}

  - name: one member misses a scrape, and later all do
    interval: 15s
    input_series:
      - {series: 'up{job="ringfence", instance="a"}', values: "1 0 1x6 0 1x60"}
      - {series: 'up{job="ringfence", instance="b"}', values: "1x8 0 1x60"}
      - {series: 'ringfence_leader{job="ringfence", instance="b"}', values: "1x8 stale 1x60"}
    alert_rule_test:
      - {eval_time: 2m, alertname: RingfenceOutage}
      - eval_time: 3m
        alertname: RingfenceOutage
        exp_alerts:
          - exp_labels: {severity: warning, job: ringfence}
            exp_annotations: {summary: "The cluster had an outage within the last 10 minutes"}
      - {eval_time: 15m, alertname: RingfenceOutage}

  - name: one member crashes eight times, and an operator restarts another twice
    interval: 15s
    input_series:
      - {series: 'process_start_time_seconds{job="ringfence", instance="a"}', values: "0+20x8 160x80"}
      - {series: 'process_start_time_seconds{job="ringfence", instance="b"}', values: "0x3 50x3 110x80"}
    alert_rule_test:
      - eval_time: 3m
        alertname: RingfenceMemberRestarts
        exp_alerts:
          - exp_labels: {severity: warning, instance: a, job: ringfence}
            exp_annotations: {summary: "a restarted 8 times in 15 minutes"}
      - {eval_time: 20m, alertname: RingfenceMemberRestarts}

  - name: a lone member grows to two voters and a learner, which is promoted late
    interval: 1m
    input_series:
      - {series: 'ringfence_voters{job="ringfence", instance="a"}', values: "1x15 2x15 3x5"}
      - {series: 'ringfence_learners{job="ringfence", instance="a"}', values: "0x15 1x15 0x5"}
      - {series: 'ringfence_voters_spare{job="ringfence", instance="a"}', values: "0x31 1x5"}
    alert_rule_test:
      - {eval_time: 15m, alertname: RingfenceNoSpareVoter}
      - eval_time: 30m
        alertname: RingfenceNoSpareVoter
        exp_alerts:
          - exp_labels: {severity: warning, job: ringfence}
            exp_annotations: {summary: "The cluster stops if one more voter fails"}
      - {eval_time: 33m, alertname: RingfenceNoSpareVoter}

  - name: requests fail for a minute, and later for good
    interval: 15s
    input_series:
      - {series: 'ringfence_requests_total{job="ringfence", instance="a", outcome="ok"}', values: "0+1500x110"}
      - {series: 'ringfence_requests_total{job="ringfence", instance="a", outcome="failed"}', values: "0x8 1500+1500x3 6000x47 7500+1500x40"}
      - {series: 'ringfence_refusals_total{job="ringfence", instance="a", reason="OVERLOADED"}', values: "0x8 1500+1500x3 6000x47 7500+1500x40"}
    alert_rule_test:
      - {eval_time: 7m30s, alertname: RingfenceRequestsFail}
      - {eval_time: 7m30s, alertname: RingfenceOverloaded}
      - eval_time: 22m
        alertname: RingfenceRequestsFail
        exp_alerts:
          - exp_labels: {severity: critical, job: ringfence}
            exp_annotations: {summary: "50% of all requests fail"}
      - eval_time: 22m
        alertname: RingfenceOverloaded
        exp_alerts:
          - exp_labels: {severity: warning, job: ringfence}
            exp_annotations: {summary: "100 requests a second are refused for want of room"}

  - name: two disks fill up, and one of the targets is removed
    interval: 1m
    input_series:
      - {series: 'ringfence_disk_free_bytes{job="ringfence", instance="a"}', values: "1000-5x70"}
      - {series: 'ringfence_disk_free_bytes{job="ringfence", instance="b"}', values: "1000-5x2 stale"}
      - {series: 'ringfence_watches_behind{job="ringfence", instance="b"}', values: "1x2 stale"}
      - {series: 'ringfence_recovering{job="ringfence", instance="b"}', values: "1x2 stale"}
    alert_rule_test:
      - {eval_time: 6m, alertname: RingfenceWatchesBehind}
      - {eval_time: 6m, alertname: RingfenceRecovering}
      - eval_time: 70m
        alertname: RingfenceDiskFillsUp
        exp_alerts:
          - exp_labels: {severity: warning, instance: a, job: ringfence}
            exp_annotations: {summary: "The disk of a will be full within a day"}

  - name: nightly stops succeeding, while only one member knows of report's successes
    interval: 1m
    input_series:
      - {series: 'ringfence_job_last_success_timestamp_seconds{job="ringfence", instance="a", name="nightly"}', values: "60x120"}
      - {series: 'ringfence_job_last_success_timestamp_seconds{job="ringfence", instance="a", name="report"}', values: "0+60x120"}
      - {series: 'ringfence_job_last_success_timestamp_seconds{job="ringfence", instance="b", name="report"}', values: "0x120"}
      - {series: 'ringfence_job_overdue_after_seconds{job="ringfence", instance="a", name="nightly"}', values: "3600x120"}
      - {series: 'ringfence_job_overdue_after_seconds{job="ringfence", instance="b", name="report"}', values: "3600x120"}
    alert_rule_test:
      - {eval_time: 59m, alertname: RingfenceJobOverdue}
      - eval_time: 70m
        alertname: RingfenceJobOverdue
        exp_alerts:
          - exp_labels: {severity: warning, job: ringfence, name: nightly}
            exp_annotations: {summary: "The job nightly hasn't succeeded in time"}

  - name: a team's first loss names its user, and another one none
    interval: 1m
    input_series:
      - {series: 'ringfence_lock_lost_timestamp_seconds{job="ringfence", instance="a", cause="expired", user="web"}', values: "_x20 1200x30"}
      - {series: 'ringfence_lock_lost_timestamp_seconds{job="ringfence", instance="a", cause="expired"}', values: "0x21 1300x30"}
      - {series: 'ringfence_lock_lost_timestamp_seconds{job="ringfence", instance="a", cause="forced"}', values: "0x50"}
      - {series: 'ringfence_locks_lost_total{job="ringfence", instance="a", cause="expired"}', values: "0x19 1 1 2x30"}
    alert_rule_test:
      - eval_time: 23m
        alertname: RingfenceLocksLost
        exp_alerts:
          - exp_labels: {severity: warning, job: ringfence, cause: expired, user: web}
            exp_annotations: {summary: "Locks of web were lost within the last 10 minutes: expired"}
          - exp_labels: {severity: warning, job: ringfence, cause: expired}
            exp_annotations: {summary: "Locks were lost within the last 10 minutes: expired"}
      - {eval_time: 40m, alertname: RingfenceLocksLost}

  - name: teams monitor too many names
    interval: 1m
    input_series:
      - {series: 'ringfence_monitors_left_out{job="ringfence", instance="a"}', values: "0x5 3x10"}
    alert_rule_test:
      - {eval_time: 4m, alertname: RingfenceMonitorsLeftOut}
      - eval_time: 10m
        alertname: RingfenceMonitorsLeftOut
        exp_alerts:
          - exp_labels: {severity: warning, job: ringfence}
            exp_annotations: {summary: "3 names aren't monitored, because there are too many"}

  - name: one lock expires
    interval: 1m
    input_series:
      - {series: 'ringfence_locks_lost_total{job="ringfence", instance="a", cause="expired"}', values: "0x5 1x30"}
      - {series: 'ringfence_locks_lost_total{job="ringfence", instance="a", cause="forced"}', values: "3x35"}
    alert_rule_test:
      - eval_time: 8m
        alertname: RingfenceLocksLost
        exp_alerts:
          - exp_labels: {severity: warning, job: ringfence, cause: expired}
            exp_annotations: {summary: "Locks were lost within the last 10 minutes: expired"}
      - {eval_time: 20m, alertname: RingfenceLocksLost}
