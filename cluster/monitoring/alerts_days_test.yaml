# Tests the alerts that take days. At the pace of alerts_test.yaml, that would take a minute.
rule_files: [alerts.yaml]
evaluation_interval: 1h

tests:
  - name: a new cluster's only backup is at 10 hours, and its member restarts at 12
    interval: 1h
    input_series:
      - {series: 'ringfence_backup_timestamp_seconds{job="ringfence", instance="a"}', values: "0x9 36000x1 0x30"}
    alert_rule_test:
      - {eval_time: 5h, alertname: RingfenceBackupMissing}
      - {eval_time: 35h, alertname: RingfenceBackupMissing}
      - eval_time: 37h
        alertname: RingfenceBackupMissing
        exp_alerts:
          - exp_labels: {severity: warning, job: ringfence}
            exp_annotations: {summary: "The cluster has had no backup for 26 hours"}
