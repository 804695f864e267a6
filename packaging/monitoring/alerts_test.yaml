# promtool test rules FILE: each alert fires, and none when all is well.
rule_files: [alerts.yaml]
evaluation_interval: 10s
tests:
  - name: StrataNoMajority
    interval: 1m
    input_series:
      - {series: 'strata_raft_has_leader{job="strata", instance="one:8080"}', values: '1 0x20'}
    alert_rule_test:
      - eval_time: 8m
        alertname: StrataNoMajority
        exp_alerts:
          - exp_labels: {job: 'strata', instance: 'one:8080', severity: 'critical'}
            exp_annotations:
              summary: 'one:8080 has no leader: writes to strong paths fail'
              description: 'The member cannot reach a quorum. Start the other members, or repair the network between them.'
              runbook_url: 'https://github.com/strata-coord/strata/blob/main/docs/troubleshooting.md#stratanomajority'
  - name: StrataStopDelayed
    interval: 1m
    input_series:
      - {series: 'strata_stop_delayed{job="strata", instance="two:8080", reason="member one is unavailable"}', values: '1x20'}
    alert_rule_test:
      - {eval_time: 1m, alertname: StrataStopDelayed, exp_alerts: []}
      - eval_time: 2m
        alertname: StrataStopDelayed
        exp_alerts:
          - exp_labels: {job: 'strata', instance: 'two:8080', reason: 'member one is unavailable', severity: 'warning'}
            exp_annotations:
              summary: 'two:8080 is waiting to stop: member one is unavailable'
              description: 'The quorum needs this member. Repair the other member before this one is killed, which the Helm chart allows after ten minutes.'
              runbook_url: 'https://github.com/strata-coord/strata/blob/main/docs/troubleshooting.md#stratastopdelayed'
  - name: StrataDiverged
    interval: 1m
    input_series:
      - {series: 'strata_diverged{job="strata", instance="one:8080"}', values: '0 1x20'}
      - {series: 'strata_diverged{job="strata", instance="two:8080"}', values: '0x21'}
    alert_rule_test:
      - eval_time: 8m
        alertname: StrataDiverged
        exp_alerts:
          - exp_labels: {job: 'strata', instance: 'one:8080', severity: 'critical'}
            exp_annotations:
              summary: 'one:8080 is quarantined because its replica differs from the majority'
              description: 'The member serves no replicated routes. Run "strata verify" to list the paths that differ, and then replace its data directory.'
              runbook_url: 'https://github.com/strata-coord/strata/blob/main/docs/troubleshooting.md#stratadiverged'
  - name: StrataChecksumConflict
    interval: 1m
    input_series:
      - {series: 'strata_checksum_conflict{job="strata", instance="one:8080"}', values: '0 1x20'}
      - {series: 'strata_checksum_conflict{job="strata", instance="two:8080"}', values: '0x21'}
    alert_rule_test:
      - eval_time: 8m
        alertname: StrataChecksumConflict
        exp_alerts:
          - exp_labels: {job: 'strata', instance: 'one:8080', severity: 'critical'}
            exp_annotations:
              summary: 'the replica of one:8080 differs from another voter, and no majority agrees'
              description: 'Clients may read different data from different members. Start the missing voters, and run "strata verify".'
              runbook_url: 'https://github.com/strata-coord/strata/blob/main/docs/troubleshooting.md#stratachecksumconflict'
  - name: a quarantine is not reported as a lost quorum
    interval: 1m
    input_series:
      - {series: 'strata_diverged{job="strata", instance="one:8080"}', values: '1x20'}
      - {series: 'strata_read_only{job="strata", instance="one:8080"}', values: '1x20'}
    alert_rule_test:
      - {eval_time: 8m, alertname: StrataNoMajority, exp_alerts: []}
  - name: a lagging member is not reported as a lost quorum
    interval: 1m
    input_series:
      - {series: 'strata_lagging{job="strata", instance="one:8080"}', values: '1x20'}
      - {series: 'strata_lagging{job="strata", instance="two:8080"}', values: '0x20'}
      - {series: 'strata_diverged{job="strata", instance="one:8080"}', values: '0x20'}
      - {series: 'strata_read_only{job="strata", instance="one:8080"}', values: '1x20'}
    alert_rule_test:
      - {eval_time: 8m, alertname: StrataNoMajority, exp_alerts: []}
      - eval_time: 8m
        alertname: StrataMemberLagging
        exp_alerts:
          - exp_labels: {job: 'strata', instance: 'one:8080', severity: 'warning'}
            exp_annotations:
              summary: 'one:8080 has fallen behind the quorum'
              description: 'The member is read-only until it catches up, and its clients fail over. Check its disk and its link to the leader.'
              runbook_url: 'https://github.com/strata-coord/strata/blob/main/docs/troubleshooting.md#a-member-lags'
  - name: StrataMemberDown
    interval: 1m
    input_series:
      - {series: 'up{job="strata", instance="one:8080"}', values: '1 0x20'}
    alert_rule_test:
      - eval_time: 8m
        alertname: StrataMemberDown
        exp_alerts:
          - exp_labels: {job: 'strata', instance: 'one:8080', severity: 'warning'}
            exp_annotations:
              summary: 'member one:8080 is down'
              description: 'Prometheus cannot scrape the member. Another failure may cause the cluster to lose its quorum. Restart or replace the member.'
              runbook_url: 'https://github.com/strata-coord/strata/blob/main/docs/troubleshooting.md#stratamemberdown'
  - name: StrataMemberDead
    interval: 1m
    input_series:
      - {series: 'strata_members{job="strata", instance="one:8080", state="dead"}', values: '0 2x20'}
      - {series: 'strata_members{job="strata", instance="two:8080", state="dead"}', values: '0 1x20'}
    alert_rule_test:
      - eval_time: 8m
        alertname: StrataMemberDead
        exp_alerts:
          - exp_labels: {job: 'strata', severity: 'warning'}
            exp_annotations:
              summary: '2 members of strata are marked dead'
              description: 'Run "strata members" to list the dead members. Restart them, or remove those that are permanently lost.'
              runbook_url: 'https://github.com/strata-coord/strata/blob/main/docs/troubleshooting.md#stratamemberdead'
  - name: StrataNotReady
    interval: 1m
    input_series:
      - {series: 'strata_ready{job="strata", instance="one:8080"}', values: '0x20'}
    alert_rule_test:
      - eval_time: 8m
        alertname: StrataNotReady
        exp_alerts:
          - exp_labels: {job: 'strata', instance: 'one:8080', severity: 'critical'}
            exp_annotations:
              summary: 'one:8080 is not ready to serve clients'
              description: 'The /readyz endpoint of the member reports the cause.'
              runbook_url: 'https://github.com/strata-coord/strata/blob/main/docs/troubleshooting.md#stratanotready'
  - name: StrataHangs
    interval: 1m
    input_series:
      - {series: 'strata_hangs{job="strata", instance="one:8080"}', values: '0 2x20'}
    alert_rule_test:
      - eval_time: 8m
        alertname: StrataHangs
        exp_alerts:
          - exp_labels: {job: 'strata', instance: 'one:8080', severity: 'critical'}
            exp_annotations:
              summary: 'one:8080 has a stalled operation'
              description: 'Client requests may be delayed or time out. Run "strata status" to see what the process is blocked on.'
              runbook_url: 'https://github.com/strata-coord/strata/blob/main/docs/troubleshooting.md#stratahangs'
  - name: StrataBehind
    interval: 1m
    input_series:
      - {series: 'strata_raft_commit_index{job="strata", instance="one:8080"}', values: '20000x20'}
      - {series: 'strata_raft_applied_index{job="strata", instance="one:8080"}', values: '5000x20'}
    alert_rule_test:
      - eval_time: 8m
        alertname: StrataBehind
        exp_alerts:
          - exp_labels: {job: 'strata', instance: 'one:8080', severity: 'warning'}
            exp_annotations:
              summary: 'one:8080 has 15000 committed log entries that it has not applied'
              description: 'The member cannot keep up with the write rate. Check its CPU and disk load.'
              runbook_url: 'https://github.com/strata-coord/strata/blob/main/docs/troubleshooting.md#stratabehind'
  - name: StrataStale
    interval: 1m
    input_series:
      - {series: 'strata_staleness_seconds{job="strata", instance="one:8080"}', values: '45x20'}
    alert_rule_test:
      - eval_time: 8m
        alertname: StrataStale
        exp_alerts:
          - exp_labels: {job: 'strata', instance: 'one:8080', severity: 'warning'}
            exp_annotations:
              summary: 'reads of readonly paths at one:8080 may be up to 45 s stale'
              description: 'The process is not receiving updates from the leader. Check the network and the quorum.'
              runbook_url: 'https://github.com/strata-coord/strata/blob/main/docs/troubleshooting.md#stratastale'
  - name: StrataElections
    interval: 1m
    input_series:
      - {series: 'strata_raft_term{job="strata", instance="one:8080"}', values: '1 2 3 4 5 6x15'}
    alert_rule_test:
      - eval_time: 8m
        alertname: StrataElections
        exp_alerts:
          - exp_labels: {job: 'strata', instance: 'one:8080', severity: 'warning'}
            exp_annotations:
              summary: 'one:8080 saw 5 leader elections in 10 minutes'
              description: 'Frequent elections are usually caused by an overloaded host, a slow disk or packet loss.'
              runbook_url: 'https://github.com/strata-coord/strata/blob/main/docs/troubleshooting.md#strataelections'
  - name: StrataClientsRefused
    interval: 1m
    input_series:
      - {series: 'strata_connections_refused_total{job="strata", instance="one:8080"}', values: '0+5x20'}
      - {series: 'strata_connections_dropped_total{job="strata", instance="one:8080"}', values: '0x20'}
    alert_rule_test:
      - eval_time: 8m
        alertname: StrataClientsRefused
        exp_alerts:
          - exp_labels: {job: 'strata', instance: 'one:8080', severity: 'warning'}
            exp_annotations:
              summary: 'one:8080 is rejecting or dropping client connections'
              description: 'Clients have exceeded a connection or memory limit. The server log names the limit.'
              runbook_url: 'https://github.com/strata-coord/strata/blob/main/docs/troubleshooting.md#strataclientsrefused'
  - name: StrataOverloaded
    interval: 1m
    input_series:
      - {series: 'strata_writes_waiting{job="strata", instance="one:8080"}', values: '60x20'}
    alert_rule_test:
      - eval_time: 8m
        alertname: StrataOverloaded
        exp_alerts:
          - exp_labels: {job: 'strata', instance: 'one:8080', severity: 'warning'}
            exp_annotations:
              summary: 'one:8080 is delaying writes because the cluster is overloaded'
              description: 'Backpressure is active. Run "strata top" to find the busiest clients, and consider a rate limit.'
              runbook_url: 'https://github.com/strata-coord/strata/blob/main/docs/troubleshooting.md#strataoverloaded'
  - name: StrataServicesKept
    interval: 1m
    input_series:
      - {series: 'strata_eventual_kept{job="strata", instance="one:8080"}', values: '7x20'}
    alert_rule_test:
      - eval_time: 8m
        alertname: StrataServicesKept
        exp_alerts:
          - exp_labels: {job: 'strata', instance: 'one:8080', severity: 'warning'}
            exp_annotations:
              summary: 'one:8080 is retaining 7 service registrations of unreachable members'
              description: 'Without a quorum, the member cannot determine whether these registrations have expired. Restore the quorum.'
              runbook_url: 'https://github.com/strata-coord/strata/blob/main/docs/troubleshooting.md#strataserviceskept'
  - name: StrataServiceEmpty
    interval: 1m
    input_series:
      - {series: 'strata_discovery_instances{job="strata", instance="one:8080", service="api", state="passing"}', values: '0x20'}
      - {series: 'strata_discovery_instances{job="strata", instance="one:8080", service="api", state="critical"}', values: '3x20'}
    alert_rule_test:
      - eval_time: 8m
        alertname: StrataServiceEmpty
        exp_alerts:
          - exp_labels: {job: 'strata', instance: 'one:8080', service: 'api', severity: 'critical'}
            exp_annotations:
              summary: 'service api has no passing instances'
              description: 'Run "strata services" to see the state of each instance and its cause.'
              runbook_url: 'https://github.com/strata-coord/strata/blob/main/docs/troubleshooting.md#strataserviceempty'
  - name: StrataServiceLost lasts one hour, with one alert for all members
    interval: 1m
    input_series:
      - {series: 'strata_discovery_instances{job="strata", instance="one:8080", service="api", state="passing"}', values: '1x5 stale'}
      - {series: 'strata_discovery_instances{job="strata", instance="two:8080", service="api", state="passing"}', values: '1x5 stale'}
      - {series: 'strata_discovery_services{job="strata", instance="one:8080"}', values: '1x5 0x80'}
      - {series: 'strata_discovery_services{job="strata", instance="two:8080"}', values: '1x5 0x80'}
    alert_rule_test:
      - {eval_time: 5m, alertname: StrataServiceLost}
      - eval_time: 8m
        alertname: StrataServiceLost
        exp_alerts:
          - exp_labels: {job: 'strata', service: 'api', severity: 'warning'}
            exp_annotations:
              summary: 'service api has lost all its instances'
              description: 'Its instances have stopped, or their health checks have removed them. The alert resolves one hour after the last one was ready.'
              runbook_url: 'https://github.com/strata-coord/strata/blob/main/docs/troubleshooting.md#strataservicelost'
      - eval_time: 64m
        alertname: StrataServiceLost
        exp_alerts:
          - exp_labels: {job: 'strata', service: 'api', severity: 'warning'}
            exp_annotations:
              summary: 'service api has lost all its instances'
              description: 'Its instances have stopped, or their health checks have removed them. The alert resolves one hour after the last one was ready.'
              runbook_url: 'https://github.com/strata-coord/strata/blob/main/docs/troubleshooting.md#strataservicelost'
      - {eval_time: 66m, alertname: StrataServiceLost}
  - name: StrataServiceLost among many services, with a target label "service"
    interval: 1m
    input_series:
      - {series: 'strata_discovery_instances{job="strata", instance="one:8080", service="strata", exported_service="api", state="warning"}', values: '1x5 0 stale'}
      - {series: 'strata_discovery_services{job="strata", instance="one:8080", service="strata"}', values: '500x20'}
    alert_rule_test:
      - eval_time: 15m
        alertname: StrataServiceLost
        exp_alerts:
          - exp_labels: {job: 'strata', service: 'api', severity: 'warning'}
            exp_annotations:
              summary: 'service api has lost all its instances'
              description: 'Its instances have stopped, or their health checks have removed them. The alert resolves one hour after the last one was ready.'
              runbook_url: 'https://github.com/strata-coord/strata/blob/main/docs/troubleshooting.md#strataservicelost'
  - name: StrataServiceLost resolves when an instance registers
    interval: 1m
    input_series:
      - {series: 'strata_discovery_instances{job="strata", instance="one:8080", service="api", state="passing"}', values: '1x5 stale _x5 1x10'}
      - {series: 'strata_discovery_services{job="strata", instance="one:8080"}', values: '1x20'}
    alert_rule_test:
      - eval_time: 10m
        alertname: StrataServiceLost
        exp_alerts:
          - exp_labels: {job: 'strata', service: 'api', severity: 'warning'}
            exp_annotations:
              summary: 'service api has lost all its instances'
              description: 'Its instances have stopped, or their health checks have removed them. The alert resolves one hour after the last one was ready.'
              runbook_url: 'https://github.com/strata-coord/strata/blob/main/docs/troubleshooting.md#strataservicelost'
      - {eval_time: 13m, alertname: StrataServiceLost}
  - name: StrataServiceLost ignores services that are not lost
    interval: 1m
    input_series:
      # One member restarts, and has not loaded the service yet.
      - {series: 'strata_discovery_instances{job="strata-a", instance="one:8080", service="api", state="passing"}', values: '1x5 stale'}
      - {series: 'strata_discovery_services{job="strata-a", instance="one:8080"}', values: '1x20'}
      - {series: 'strata_discovery_instances{job="strata-a", instance="two:8080", service="api", state="passing"}', values: '1x20'}
      - {series: 'strata_discovery_services{job="strata-a", instance="two:8080"}', values: '1x20'}
      # The only scrape target disappears.
      - {series: 'strata_discovery_instances{job="strata-b", instance="one:8080", service="api", state="passing"}', values: '1x5 stale'}
      - {series: 'strata_discovery_services{job="strata-b", instance="one:8080"}', values: '1x5 stale'}
      # An agent no longer watches the service.
      - {series: 'strata_discovery_instances{job="strata-c", instance="one:8080", service="api", state="passing"}', values: '1x5 stale'}
      - {series: 'strata_discovery_services{job="strata-c", instance="one:8080"}', values: '1x20'}
      - {series: 'strata_info{job="strata-c", instance="one:8080", role="agent"}', values: '1x20'}
      # The service is no longer among the first 100.
      - {series: 'strata_discovery_instances{job="strata-d", instance="one:8080", service="api", state="passing"}', values: '1x5 stale'}
      - {series: 'strata_discovery_instances{job="strata-d", instance="one:8080", service="api", state="warning"}', values: '1 0x4 stale'}
      - {series: 'strata_discovery_services{job="strata-d", instance="one:8080"}', values: '100x5 101x15'}
      # A total of protected services disappears.
      - {series: 'strata_discovery_instances{job="strata-e", instance="one:8080", service="(protected)", state="passing"}', values: '1x5 stale'}
      - {series: 'strata_discovery_services{job="strata-e", instance="one:8080"}', values: '1x20'}
      # StrataServiceEmpty reports a service whose instances are marked.
      - {series: 'strata_discovery_instances{job="strata-f", instance="one:8080", service="api", state="passing"}', values: '1x5 0x15'}
      - {series: 'strata_discovery_instances{job="strata-f", instance="one:8080", service="api", state="critical"}', values: '0x5 1x15'}
      - {series: 'strata_discovery_services{job="strata-f", instance="one:8080"}', values: '1x20'}
    alert_rule_test:
      - {eval_time: 15m, alertname: StrataServiceLost}
  - name: StrataServiceKept
    interval: 1m
    input_series:
      - {series: 'strata_discovery_kept{job="strata", instance="one:8080", service="api"}', values: '1x20'}
    alert_rule_test:
      - eval_time: 8m
        alertname: StrataServiceKept
        exp_alerts:
          - exp_labels: {job: 'strata', instance: 'one:8080', service: 'api', severity: 'critical'}
            exp_annotations:
              summary: 'callers of service api are using its last known instances'
              description: 'The last ready instances lost their sessions, or the cluster is unreachable. Check whether the instances are still running.'
              runbook_url: 'https://github.com/strata-coord/strata/blob/main/docs/troubleshooting.md#strataservicekept'
  - name: service alerts with a target label "service"
    interval: 1m
    input_series:
      - {series: 'strata_discovery_instances{job="strata", instance="one:8080", service="strata", exported_service="api", state="passing"}', values: '0x20'}
      - {series: 'strata_discovery_instances{job="strata", instance="one:8080", service="strata", exported_service="api", state="critical"}', values: '3x20'}
      - {series: 'strata_discovery_instances{job="strata", instance="one:8080", service="strata", exported_service="web", state="passing"}', values: '2x20'}
      - {series: 'strata_discovery_kept{job="strata", instance="one:8080", service="strata", exported_service="api"}', values: '1x20'}
    alert_rule_test:
      - eval_time: 8m
        alertname: StrataServiceEmpty
        exp_alerts:
          - exp_labels: {job: 'strata', instance: 'one:8080', service: 'api', severity: 'critical'}
            exp_annotations:
              summary: 'service api has no passing instances'
              description: 'Run "strata services" to see the state of each instance and its cause.'
              runbook_url: 'https://github.com/strata-coord/strata/blob/main/docs/troubleshooting.md#strataserviceempty'
      - eval_time: 8m
        alertname: StrataServiceKept
        exp_alerts:
          - exp_labels: {job: 'strata', instance: 'one:8080', service: 'api', exported_service: 'api', severity: 'critical'}
            exp_annotations:
              summary: 'callers of service api are using its last known instances'
              description: 'The last ready instances lost their sessions, or the cluster is unreachable. Check whether the instances are still running.'
              runbook_url: 'https://github.com/strata-coord/strata/blob/main/docs/troubleshooting.md#strataservicekept'
  - name: StrataShardsUnavailable
    interval: 1m
    input_series:
      - {series: 'strata_shard_unavailable_shards{job="strata", instance="one:8080", group="/locks/users"}', values: '0 8x20'}
      - {series: 'strata_shard_unavailable_shards{job="strata", instance="two:8080", group="/locks/users"}', values: '0 8x20'}
      - {series: 'strata_shard_unavailable_shards{job="strata", instance="one:8080"}', values: '0 2x20'}
      - {series: 'strata_shard_unavailable_shards{job="strata", instance="one:8080", group="/locks/failover"}', values: '0x6 1 1 0x12'}
      - {series: 'strata_shard_moving_shards{job="strata", instance="one:8080", group="/locks/users"}', values: '0 7x20'}
      - {series: 'strata_shard_moving_shards{job="strata", instance="two:8080", group="/locks/users"}', values: '0 7x20'}
      - {series: 'strata_shard_unavailable_shards{job="strata", instance="one:8080", group="/locks/rebalance"}', values: '0 16x20'}
      - {series: 'strata_shard_moving_shards{job="strata", instance="one:8080", group="/locks/rebalance"}', values: '0 16x20'}
    alert_rule_test:
      - eval_time: 8m
        alertname: StrataShardsUnavailable
        exp_alerts:
          - exp_labels: {job: 'strata', group: '/locks/users', severity: 'critical'}
            exp_annotations:
              summary: '8 shards of /locks/users have no ready primary'
              description: 'Run "strata shards PATH" to see the cause, and start or repair the instances. If the group is no longer needed, retire it by deleting its znodes with "strata rm -r PATH".'
              runbook_url: 'https://github.com/strata-coord/strata/blob/main/docs/troubleshooting.md#stratashardsunavailable'
          - exp_labels: {job: 'strata', severity: 'critical'}
            exp_annotations:
              summary: '2 shards of protected groups have no ready primary'
              description: 'Run "strata shards PATH" to see the cause, and start or repair the instances. If the group is no longer needed, retire it by deleting its znodes with "strata rm -r PATH".'
              runbook_url: 'https://github.com/strata-coord/strata/blob/main/docs/troubleshooting.md#stratashardsunavailable'
  - name: StrataShardsUnavailable with a target label "group"
    interval: 1m
    input_series:
      - {series: 'strata_shard_unavailable_shards{job="strata", instance="one:8080", group="production", exported_group="/locks/users"}', values: '0 8x20'}
      - {series: 'strata_shard_unavailable_shards{job="strata", instance="one:8080", group="production"}', values: '0 2x20'}
    alert_rule_test:
      - eval_time: 8m
        alertname: StrataShardsUnavailable
        exp_alerts:
          - exp_labels: {job: 'strata', group: '/locks/users', severity: 'critical'}
            exp_annotations:
              summary: '8 shards of /locks/users have no ready primary'
              description: 'Run "strata shards PATH" to see the cause, and start or repair the instances. If the group is no longer needed, retire it by deleting its znodes with "strata rm -r PATH".'
              runbook_url: 'https://github.com/strata-coord/strata/blob/main/docs/troubleshooting.md#stratashardsunavailable'
          - exp_labels: {job: 'strata', severity: 'critical'}
            exp_annotations:
              summary: '2 shards of protected groups have no ready primary'
              description: 'Run "strata shards PATH" to see the cause, and start or repair the instances. If the group is no longer needed, retire it by deleting its znodes with "strata rm -r PATH".'
              runbook_url: 'https://github.com/strata-coord/strata/blob/main/docs/troubleshooting.md#stratashardsunavailable'
  - name: StrataConfigurationOld
    interval: 1m
    input_series:
      - {series: 'strata_config_expired{job="strata", instance="one:8080", path="/config/app"}', values: '0x20'}
      - {series: 'strata_config_problem{job="strata", instance="one:8080", path="/config/app"}', values: '1x20'}
    alert_rule_test:
      - eval_time: 8m
        alertname: StrataConfigurationOld
        exp_alerts:
          - exp_labels: {job: 'strata', instance: 'one:8080', path: '/config/app', severity: 'warning'}
            exp_annotations:
              summary: 'one:8080 is using a stale value of /config/app'
              description: 'The current value cannot be read or decoded, or the cluster is unreachable. The application log reports the cause.'
              runbook_url: 'https://github.com/strata-coord/strata/blob/main/docs/troubleshooting.md#strataconfigurationold'
  - name: StrataFilesOld
    interval: 1m
    input_series:
      - {series: 'strata_synced_files_old{job="strata", instance="one:8080"}', values: '2x20'}
    alert_rule_test:
      - eval_time: 8m
        alertname: StrataFilesOld
        exp_alerts:
          - exp_labels: {job: 'strata', instance: 'one:8080', severity: 'warning'}
            exp_annotations:
              summary: '2 synced files at one:8080 may be stale'
              description: 'File sync cannot update these files. Run "strata status" to list them with the cause.'
              runbook_url: 'https://github.com/strata-coord/strata/blob/main/docs/troubleshooting.md#stratafilesold'
  - name: a stopped voter that is no longer a target
    interval: 1m
    input_series:
      - {series: 'strata_voters{job="strata", instance="one:8080"}', values: '3x20'}
      - {series: 'strata_voters_available{job="strata", instance="one:8080"}', values: '3 2x20'}
      - {series: 'strata_voters{job="strata", instance="two:8080"}', values: '3x20'}
      - {series: 'strata_voters_available{job="strata", instance="two:8080"}', values: '3 2x20'}
      - {series: 'strata_voters{job="strata", instance="three:8080"}', values: '3 stale'}
      - {series: 'strata_voters_available{job="strata", instance="three:8080"}', values: '3 stale'}
    alert_rule_test:
      - eval_time: 8m
        alertname: StrataVoterUnavailable
        exp_alerts:
          - exp_labels: {job: 'strata', severity: 'warning'}
            exp_annotations:
              summary: 'strata has 1 unavailable voters'
              description: 'Run "strata status" to list the unavailable voters and the remaining failure tolerance. Start, replace or remove those voters.'
              runbook_url: 'https://github.com/strata-coord/strata/blob/main/docs/troubleshooting.md#stratavoterunavailable'
  - name: a voter stays unavailable while its vote is suspended
    interval: 1m
    input_series:
      - {series: 'strata_voters{job="strata", instance="one:8080"}', values: '4 4 3x20'}
      - {series: 'strata_voters_available{job="strata", instance="one:8080"}', values: '4 3x20'}
      - {series: 'strata_voters_suspended{job="strata", instance="one:8080"}', values: '0 0 1x20'}
    alert_rule_test:
      - eval_time: 3m
        alertname: StrataVoterUnavailable
        exp_alerts:
          - exp_labels: {job: 'strata', severity: 'warning'}
            exp_annotations:
              summary: 'strata has 1 unavailable voters'
              description: 'Run "strata status" to list the unavailable voters and the remaining failure tolerance. Start, replace or remove those voters.'
              runbook_url: 'https://github.com/strata-coord/strata/blob/main/docs/troubleshooting.md#stratavoterunavailable'
  - name: a partitioned voter counts once
    interval: 1m
    input_series:
      - {series: 'strata_voters{job="strata", instance="one:8080"}', values: '5x20'}
      - {series: 'strata_voters_available{job="strata", instance="one:8080"}', values: '4x20'}
      - {series: 'strata_voters{job="strata", instance="three:8080"}', values: '5x20'}
      - {series: 'strata_voters_available{job="strata", instance="three:8080"}', values: '1x20'}
    alert_rule_test:
      - eval_time: 8m
        alertname: StrataVoterUnavailable
        exp_alerts:
          - exp_labels: {job: 'strata', severity: 'warning'}
            exp_annotations:
              summary: 'strata has 1 unavailable voters'
              description: 'Run "strata status" to list the unavailable voters and the remaining failure tolerance. Start, replace or remove those voters.'
              runbook_url: 'https://github.com/strata-coord/strata/blob/main/docs/troubleshooting.md#stratavoterunavailable'
  - name: a restart or a single voter is no outage
    interval: 1m
    input_series:
      - {series: 'strata_voters{job="strata", instance="one:8080"}', values: '3x20'}
      - {series: 'strata_voters_available{job="strata", instance="one:8080"}', values: '3 2 3x20'}
      - {series: 'strata_voters{job="strata-dev", instance="one:8080"}', values: '1x20'}
      - {series: 'strata_voters_available{job="strata-dev", instance="one:8080"}', values: '1x20'}
    alert_rule_test:
      - {eval_time: 110s, alertname: StrataVoterUnavailable}
      - {eval_time: 8m, alertname: StrataVoterUnavailable}
  - name: a replacement that is never promoted
    interval: 1m
    input_series:
      - {series: 'strata_voters{job="strata", instance="one:8080"}', values: '3 2x20'}
      - {series: 'strata_voters{job="strata-dev", instance="one:8080"}', values: '1x20'}
    alert_rule_test:
      - eval_time: 12m
        alertname: StrataTwoVoters
        exp_alerts:
          - exp_labels: {job: 'strata', severity: 'warning'}
            exp_annotations:
              summary: 'strata has two voters and tolerates no failure'
              description: 'The cluster loses its quorum if either voter fails. Add a third voter, or check why a replacement has not been promoted.'
              runbook_url: 'https://github.com/strata-coord/strata/blob/main/docs/troubleshooting.md#stratatwovoters'
  - name: StrataVotersWiped
    interval: 1m
    input_series:
      - {series: 'strata_voters{job="strata", instance="one:8080"}', values: '3x20'}
      - {series: 'strata_voters_wiped{job="strata", instance="one:8080"}', values: '1x5 2x15'}
    alert_rule_test:
      - {eval_time: 5m, alertname: StrataVotersWiped}
      - eval_time: 8m
        alertname: StrataVotersWiped
        exp_alerts:
          - exp_labels: {job: 'strata', severity: 'critical'}
            exp_annotations:
              summary: 'strata has no quorum because 2 voters have lost their data'
              description: 'Restore their data directories, or run "strata recover" on a member that still has its data.'
              runbook_url: 'https://github.com/strata-coord/strata/blob/main/docs/troubleshooting.md#stratavoterswiped'
  - name: only agents are left in the job
    interval: 1m
    input_series:
      - {series: 'strata_raft_term{job="strata", instance="one:8080"}', values: '2x3 stale'}
      - {series: 'strata_info{job="strata", instance="web:8080", role="agent"}', values: '1x20'}
      - {series: 'strata_info{job="strata-agents", instance="web:8080", role="agent"}', values: '1x20'}
    alert_rule_test:
      - {eval_time: 3m, alertname: StrataNoMembers}
      - eval_time: 8m
        alertname: StrataNoMembers
        exp_alerts:
          - exp_labels: {job: 'strata', severity: 'critical'}
            exp_annotations:
              summary: 'no member of strata reports metrics'
              description: 'Start the members, or repair the scrape configuration.'
              runbook_url: 'https://github.com/strata-coord/strata/blob/main/docs/troubleshooting.md#stratanomembers'
  - name: an agent and a member of one job are down for hours
    interval: 1m
    input_series:
      - {series: 'up{job="strata", instance="one:8080"}', values: '1 1 0x130'}
      - {series: 'strata_info{job="strata", instance="one:8080", role="voter"}', values: '1 1 stale'}
      - {series: 'up{job="strata", instance="web:8080"}', values: '1 1 0x130'}
      - {series: 'strata_info{job="strata", instance="web:8080", role="agent"}', values: '1 1 stale'}
    alert_rule_test:
      - eval_time: 2h
        alertname: StrataMemberDown
        exp_alerts:
          - exp_labels: {job: 'strata', instance: 'one:8080', severity: 'warning'}
            exp_annotations:
              summary: 'member one:8080 is down'
              description: 'Prometheus cannot scrape the member. Another failure may cause the cluster to lose its quorum. Restart or replace the member.'
              runbook_url: 'https://github.com/strata-coord/strata/blob/main/docs/troubleshooting.md#stratamemberdown'
      - eval_time: 2h
        alertname: StrataAgentDown
        exp_alerts:
          - exp_labels: {job: 'strata', instance: 'web:8080', severity: 'warning'}
            exp_annotations:
              summary: 'agent web:8080 is down'
              description: 'Prometheus cannot scrape the agent, so its clients are probably not being served. The quorum is not affected. Restart the agent.'
              runbook_url: 'https://github.com/strata-coord/strata/blob/main/docs/troubleshooting.md#strataagentdown'
  - name: agents that were never up are recognized by job name or target label
    interval: 1m
    input_series:
      - {series: 'up{job="strata-agents", instance="web:8080"}', values: '0x20'}
      - {series: 'up{job="strata", instance="db:8080", role="agent"}', values: '0x20'}
    alert_rule_test:
      - {eval_time: 8m, alertname: StrataMemberDown}
      - eval_time: 8m
        alertname: StrataAgentDown
        exp_alerts:
          - exp_labels: {job: 'strata-agents', instance: 'web:8080', severity: 'warning'}
            exp_annotations:
              summary: 'agent web:8080 is down'
              description: 'Prometheus cannot scrape the agent, so its clients are probably not being served. The quorum is not affected. Restart the agent.'
              runbook_url: 'https://github.com/strata-coord/strata/blob/main/docs/troubleshooting.md#strataagentdown'
          - exp_labels: {job: 'strata', instance: 'db:8080', role: 'agent', severity: 'warning'}
            exp_annotations:
              summary: 'agent db:8080 is down'
              description: 'Prometheus cannot scrape the agent, so its clients are probably not being served. The quorum is not affected. Restart the agent.'
              runbook_url: 'https://github.com/strata-coord/strata/blob/main/docs/troubleshooting.md#strataagentdown'
  - name: StrataAgentDisconnected
    interval: 1m
    input_series:
      - {series: 'strata_ready{job="strata", instance="web:8080"}', values: '0x20'}
      - {series: 'strata_info{job="strata", instance="web:8080", role="agent"}', values: '1x20'}
    alert_rule_test:
      - {eval_time: 8m, alertname: StrataNotReady}
      - eval_time: 8m
        alertname: StrataAgentDisconnected
        exp_alerts:
          - exp_labels: {job: 'strata', instance: 'web:8080', severity: 'warning'}
            exp_annotations:
              summary: 'agent web:8080 is not connected to any member'
              description: 'The agent serves only cached reads. Its /readyz endpoint reports the cause.'
              runbook_url: 'https://github.com/strata-coord/strata/blob/main/docs/troubleshooting.md#strataagentdisconnected'
  - name: certificates
    interval: 1m
    input_series:
      - {series: 'strata_certificate_expiry_timestamp_seconds{job="strata", instance="one:8080", use="member"}', values: '300x20'}
      - {series: 'strata_certificate_expiry_timestamp_seconds{job="strata", instance="one:8080", use="member_ca"}', values: '31536000x20'}
      - {series: 'strata_certificate_expiry_timestamp_seconds{job="strata", instance="web:8080", use="agent"}', values: '864480x20'}
    alert_rule_test:
      - eval_time: 8m
        alertname: StrataCertificateExpired
        exp_alerts:
          - exp_labels: {job: 'strata', instance: 'one:8080', use: 'member', severity: 'critical'}
            exp_annotations:
              summary: 'the member certificate of one:8080 has expired'
              description: 'Open connections keep working, but new ones fail. Renew the certificate before the next restart or election.'
              runbook_url: 'https://github.com/strata-coord/strata/blob/main/docs/troubleshooting.md#stratacertificateexpired'
      - eval_time: 8m
        alertname: StrataCertificateExpiring
        exp_alerts:
          - exp_labels: {job: 'strata', instance: 'web:8080', use: 'agent', severity: 'warning'}
            exp_annotations:
              summary: 'the agent certificate of web:8080 expires in 10d 0h 0m 0s'
              description: 'Renew the certificate. The process reloads the files without a restart.'
              runbook_url: 'https://github.com/strata-coord/strata/blob/main/docs/troubleshooting.md#stratacertificateexpiring'
  - name: client certificates
    interval: 1m
    input_series:
      - {series: 'strata_client_certificates_expiring{job="strata", instance="one:8080", listener="zookeeper"}', values: '2x9 stale'}
    alert_rule_test:
      - eval_time: 8m
        alertname: StrataClientCertificateExpiring
        exp_alerts:
          - exp_labels: {job: 'strata', instance: 'one:8080', listener: 'zookeeper', severity: 'warning'}
            exp_annotations:
              summary: '2 client certificates at the zookeeper listener of one:8080 expire soon or have expired'
              description: 'A client cannot reconnect with an expired certificate. Run "strata status" to list the clients. Renew their certificates, and reconnect the clients that remain listed.'
              runbook_url: 'https://github.com/strata-coord/strata/blob/main/docs/troubleshooting.md#strataclientcertificateexpiring'
      - eval_time: 11m
        alertname: StrataClientCertificateExpiring
        exp_alerts: []
  - name: disk space
    interval: 1m
    input_series:
      - {series: 'strata_disk_free_bytes{job="strata", instance="one:8080"}', values: '268435456x8 0x10'}
      - {series: 'strata_disk_reserve_bytes{job="strata", instance="one:8080"}', values: '67108864x20'}
      - {series: 'strata_disk_free_bytes{job="strata", instance="two:8080"}', values: '10737418240x20'}
      - {series: 'strata_disk_reserve_bytes{job="strata", instance="two:8080"}', values: '67108864x20'}
    alert_rule_test:
      - eval_time: 8m
        alertname: StrataDiskLow
        exp_alerts:
          - exp_labels: {job: 'strata', instance: 'one:8080', severity: 'warning'}
            exp_annotations:
              summary: 'one:8080 has 256MiB of free disk space'
              description: 'Writes can fail once free space falls below the reserve. Free some space or enlarge the volume.'
              runbook_url: 'https://github.com/strata-coord/strata/blob/main/docs/troubleshooting.md#stratadisklow'
      - {eval_time: 8m, alertname: StrataDiskFull}
      - eval_time: 12m
        alertname: StrataDiskFull
        exp_alerts:
          - exp_labels: {job: 'strata', instance: 'one:8080', severity: 'critical'}
            exp_annotations:
              summary: 'one:8080 has less free disk space than its reserve'
              description: 'The cluster rejects writes, except deletes, once a majority of the voters are below their reserve. Free some space or enlarge the volume.'
              runbook_url: 'https://github.com/strata-coord/strata/blob/main/docs/troubleshooting.md#stratadiskfull'
  - name: memory budget
    interval: 1m
    input_series:
      - {series: 'strata_memory_data_bytes{job="strata", instance="one:8080"}', values: '850x8 990x10'}
      - {series: 'strata_memory_budget_bytes{job="strata", instance="one:8080"}', values: '1000x20'}
      - {series: 'strata_memory_data_bytes{job="strata", instance="two:8080"}', values: '990x20'}
    alert_rule_test:
      - eval_time: 8m
        alertname: StrataMemoryLow
        exp_alerts:
          - exp_labels: {job: 'strata', instance: 'one:8080', severity: 'warning'}
            exp_annotations:
              summary: 'the data of one:8080 uses 85% of its memory budget'
              description: 'Writes that add data are rejected once the budget is full. Raise the memory limit of the members, or delete znodes.'
              runbook_url: 'https://github.com/strata-coord/strata/blob/main/docs/troubleshooting.md#stratamemorylow'
      - {eval_time: 8m, alertname: StrataMemoryFull}
      - eval_time: 12m
        alertname: StrataMemoryFull
        exp_alerts:
          - exp_labels: {job: 'strata', instance: 'one:8080', severity: 'critical'}
            exp_annotations:
              summary: 'the data of one:8080 fills its memory budget'
              description: 'Writes that add data are rejected or, if the budget is not enforced, the member may run out of memory. Raise the memory limit of the members, or delete znodes.'
              runbook_url: 'https://github.com/strata-coord/strata/blob/main/docs/troubleshooting.md#stratamemoryfull'
  - name: StrataSlowFsync
    interval: 1m
    input_series:
      - {series: 'strata_fsync_duration_seconds_bucket{job="strata", instance="one:8080", le="0.128"}', values: '0x20'}
      - {series: 'strata_fsync_duration_seconds_bucket{job="strata", instance="one:8080", le="0.512"}', values: '0+60x20'}
      - {series: 'strata_fsync_duration_seconds_bucket{job="strata", instance="one:8080", le="+Inf"}', values: '0+60x20'}
      - {series: 'strata_fsync_duration_seconds_bucket{job="strata", instance="two:8080", le="0.128"}', values: '0+60x20'}
      - {series: 'strata_fsync_duration_seconds_bucket{job="strata", instance="two:8080", le="0.512"}', values: '0+60x20'}
      - {series: 'strata_fsync_duration_seconds_bucket{job="strata", instance="two:8080", le="+Inf"}', values: '0+60x20'}
      - {series: 'strata_fsync_duration_seconds_bucket{job="strata", instance="three:8080", le="0.128"}', values: '7x20'}
      - {series: 'strata_fsync_duration_seconds_bucket{job="strata", instance="three:8080", le="0.512"}', values: '7x20'}
      - {series: 'strata_fsync_duration_seconds_bucket{job="strata", instance="three:8080", le="+Inf"}', values: '7x20'}
    alert_rule_test:
      - eval_time: 15m
        alertname: StrataSlowFsync
        exp_alerts:
          - exp_labels: {job: 'strata', instance: 'one:8080', severity: 'warning'}
            exp_annotations:
              summary: 'p99 fsync latency at one:8080 is 508.2ms'
              description: 'Slow fsyncs delay writes and cause elections. Use a faster or dedicated disk.'
              runbook_url: 'https://github.com/strata-coord/strata/blob/main/docs/troubleshooting.md#strataslowfsync'
  - name: all is well
    interval: 1m
    input_series:
      - {series: 'up{job="strata", instance="one:8080"}', values: '1x20'}
      - {series: 'strata_ready{job="strata", instance="one:8080"}', values: '1x20'}
      - {series: 'strata_hangs{job="strata", instance="one:8080"}', values: '0x20'}
      - {series: 'strata_raft_has_leader{job="strata", instance="one:8080"}', values: '1x20'}
      - {series: 'strata_read_only{job="strata", instance="one:8080"}', values: '0x20'}
      - {series: 'strata_members{job="strata", instance="one:8080", state="dead"}', values: '0x20'}
      - {series: 'strata_raft_commit_index{job="strata", instance="one:8080"}', values: '100+60x20'}
      - {series: 'strata_raft_applied_index{job="strata", instance="one:8080"}', values: '98+60x20'}
      - {series: 'strata_staleness_seconds{job="strata", instance="one:8080"}', values: '0.1x20'}
      - {series: 'strata_raft_term{job="strata", instance="one:8080"}', values: '2x20'}
      - {series: 'strata_connections_refused_total{job="strata", instance="one:8080"}', values: '4x20'}
      - {series: 'strata_connections_dropped_total{job="strata", instance="one:8080"}', values: '0x20'}
      - {series: 'strata_writes_waiting{job="strata", instance="one:8080"}', values: '0 60 0x20'}
      - {series: 'strata_eventual_kept{job="strata", instance="one:8080"}', values: '0x20'}
      - {series: 'strata_discovery_instances{job="strata", instance="one:8080", service="api", state="passing"}', values: '2x20'}
      - {series: 'strata_discovery_instances{job="strata", instance="one:8080", service="api", state="critical"}', values: '1x20'}
      - {series: 'strata_discovery_kept{job="strata", instance="one:8080", service="api"}', values: '0x20'}
      - {series: 'strata_config_expired{job="strata", instance="one:8080", path="/config/app"}', values: '0x20'}
      - {series: 'strata_config_problem{job="strata", instance="one:8080", path="/config/app"}', values: '0x20'}
      - {series: 'strata_shard_unavailable_shards{job="strata", instance="one:8080", group="/locks/users"}', values: '0x20'}
      - {series: 'strata_synced_files_old{job="strata", instance="one:8080"}', values: '0x20'}
    alert_rule_test:
      - {eval_time: 8m, alertname: StrataNoMajority}
      - {eval_time: 8m, alertname: StrataNoMembers}
      - {eval_time: 8m, alertname: StrataMemberDown}
      - {eval_time: 8m, alertname: StrataMemberDead}
      - {eval_time: 8m, alertname: StrataNotReady}
      - {eval_time: 8m, alertname: StrataHangs}
      - {eval_time: 8m, alertname: StrataBehind}
      - {eval_time: 8m, alertname: StrataStale}
      - {eval_time: 8m, alertname: StrataElections}
      - {eval_time: 8m, alertname: StrataClientsRefused}
      - {eval_time: 2m, alertname: StrataOverloaded}
      - {eval_time: 8m, alertname: StrataServicesKept}
      - {eval_time: 8m, alertname: StrataServiceEmpty}
      - {eval_time: 8m, alertname: StrataServiceLost}
      - {eval_time: 8m, alertname: StrataServiceKept}
      - {eval_time: 8m, alertname: StrataShardsUnavailable}
      - {eval_time: 8m, alertname: StrataConfigurationOld}
      - {eval_time: 8m, alertname: StrataFilesOld}
