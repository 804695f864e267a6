# promtool test rules FILE. This case spans days, so it has a longer evaluation interval than those in
# alerts_test.yaml.
rule_files: [alerts.yaml]
evaluation_interval: 10m
tests:
  - name: backups
    interval: 1h
    input_series:
      # One backup after 10 hours, from a member that then restarts.
      - {series: 'strata_last_backup_timestamp_seconds{job="strata", instance="one:8080"}', values: '0x9 36000 0x30'}
      - {series: 'strata_last_backup_timestamp_seconds{job="strata", instance="two:8080"}', values: '0x40'}
      - {series: 'strata_last_backup_timestamp_seconds{job="strata-never", instance="three:8080"}', values: '0x40'}
    alert_rule_test:
      - {eval_time: 25h, alertname: StrataBackupOld}
      - eval_time: 27h
        alertname: StrataBackupOld
        exp_alerts:
          - exp_labels: {job: 'strata-never', severity: 'warning'}
            exp_annotations:
              summary: 'strata-never has not been backed up for 26 hours'
              description: 'Check the log of the backup timer or CronJob, or schedule backups.'
              runbook_url: 'https://github.com/strata-coord/strata/blob/main/docs/troubleshooting.md#stratabackupold'
      - eval_time: 37h
        alertname: StrataBackupOld
        exp_alerts:
          - exp_labels: {job: 'strata', severity: 'warning'}
            exp_annotations:
              summary: 'strata has not been backed up for 26 hours'
              description: 'Check the log of the backup timer or CronJob, or schedule backups.'
              runbook_url: 'https://github.com/strata-coord/strata/blob/main/docs/troubleshooting.md#stratabackupold'
          - exp_labels: {job: 'strata-never', severity: 'warning'}
            exp_annotations:
              summary: 'strata-never has not been backed up for 26 hours'
              description: 'Check the log of the backup timer or CronJob, or schedule backups.'
              runbook_url: 'https://github.com/strata-coord/strata/blob/main/docs/troubleshooting.md#stratabackupold'
