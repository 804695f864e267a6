# Prometheus alert rules for members and agents. They expect one job per cluster that scrapes the
# admin listeners of its members. Agents may be in the same job or in another one. Job names must
# contain "strata". docs/troubleshooting.md has a runbook for each alert.
groups:
  - name: strata
    rules:
      # Identifies the targets that are agents, and remembers them for as long as they are down.
      - record: instance:strata_agent:info
        expr: >-
          group by (job, instance) (strata_info{role="agent"} or up{job=~".*strata.*", role="agent"}
          or up{job=~".*strata.*", job=~".*agent.*"} == 0 unless on (job) last_over_time(strata_raft_term[1d]))
          or (last_over_time(instance:strata_agent:info[1h]) and on (job, instance) up == 0)
      - alert: StrataNoMajority
        expr: (strata_raft_has_leader == 0 or strata_read_only == 1) unless (strata_diverged == 1 or strata_lagging == 1)
        for: 10s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has no leader: writes to strong paths fail"
          description: The member cannot reach a quorum. Start the other members, or repair the network between them.
          runbook_url: https://github.com/strata-coord/strata/blob/main/docs/troubleshooting.md#stratanomajority
      - alert: StrataMemberLagging
        expr: strata_lagging == 1
        for: 10s
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has fallen behind the quorum"
          description: The member is read-only until it catches up, and its clients fail over. Check its disk and its link to the leader.
          runbook_url: https://github.com/strata-coord/strata/blob/main/docs/troubleshooting.md#a-member-lags
      - alert: StrataDiverged
        expr: strata_diverged == 1
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} is quarantined because its replica differs from the majority"
          description: 'The member serves no replicated routes. Run "strata verify" to list the paths that differ, and then replace its data directory.'
          runbook_url: https://github.com/strata-coord/strata/blob/main/docs/troubleshooting.md#stratadiverged
      - alert: StrataChecksumConflict
        expr: strata_checksum_conflict == 1
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "the replica of {{ $labels.instance }} differs from another voter, and no majority agrees"
          description: 'Clients may read different data from different members. Start the missing voters, and run "strata verify".'
          runbook_url: https://github.com/strata-coord/strata/blob/main/docs/troubleshooting.md#stratachecksumconflict
      # The remaining members report this, so it also fires for a voter that is no longer a target.
      # min ignores a partitioned member, which reaches none of the others.
      - alert: StrataVoterUnavailable
        expr: min by (job) (strata_voters - strata_voters_available) > 0 or min by (job) (strata_voters_suspended) > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }} has {{ $value }} unavailable voters"
          description: 'Run "strata status" to list the unavailable voters and the remaining failure tolerance. Start, replace or remove those voters.'
          runbook_url: https://github.com/strata-coord/strata/blob/main/docs/troubleshooting.md#stratavoterunavailable
      # A voter leaves the configuration while it is replaced, so it no longer counts as unavailable.
      - alert: StrataTwoVoters
        expr: max by (job) (strata_voters) == 2
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }} has two voters and tolerates no failure"
          description: The cluster loses its quorum if either voter fails. Add a third voter, or check why a replacement has not been promoted.
          runbook_url: https://github.com/strata-coord/strata/blob/main/docs/troubleshooting.md#stratatwovoters
      # The chart's pods are killed after ten minutes. An uninstall delays the stop for one minute.
      - alert: StrataStopDelayed
        expr: strata_stop_delayed == 1
        for: 90s
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is waiting to stop: {{ $labels.reason }}"
          description: The quorum needs this member. Repair the other member before this one is killed, which the Helm chart allows after ten minutes.
          runbook_url: https://github.com/strata-coord/strata/blob/main/docs/troubleshooting.md#stratastopdelayed
      - alert: StrataVotersWiped
        expr: max by (job) (strata_voters_wiped and 2 * strata_voters_wiped >= strata_voters)
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }} has no quorum because {{ $value }} voters have lost their data"
          description: 'Restore their data directories, or run "strata recover" on a member that still has its data.'
          runbook_url: https://github.com/strata-coord/strata/blob/main/docs/troubleshooting.md#stratavoterswiped
      - alert: StrataNoMembers
        expr: group by (job) (last_over_time(strata_raft_term[1d])) unless on (job) strata_raft_term
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "no member of {{ $labels.job }} reports metrics"
          description: Start the members, or repair the scrape configuration.
          runbook_url: https://github.com/strata-coord/strata/blob/main/docs/troubleshooting.md#stratanomembers
      - alert: StrataMemberDown
        expr: up{job=~".*strata.*"} == 0 unless on (job, instance) instance:strata_agent:info
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "member {{ $labels.instance }} is down"
          description: Prometheus cannot scrape the member. Another failure may cause the cluster to lose its quorum. Restart or replace the member.
          runbook_url: https://github.com/strata-coord/strata/blob/main/docs/troubleshooting.md#stratamemberdown
      - alert: StrataAgentDown
        expr: up == 0 and on (job, instance) instance:strata_agent:info
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "agent {{ $labels.instance }} is down"
          description: Prometheus cannot scrape the agent, so its clients are probably not being served. The quorum is not affected. Restart the agent.
          runbook_url: https://github.com/strata-coord/strata/blob/main/docs/troubleshooting.md#strataagentdown
      - alert: StrataAgentDisconnected
        expr: strata_ready == 0 and on (job, instance) instance:strata_agent:info
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "agent {{ $labels.instance }} is not connected to any member"
          description: The agent serves only cached reads. Its /readyz endpoint reports the cause.
          runbook_url: https://github.com/strata-coord/strata/blob/main/docs/troubleshooting.md#strataagentdisconnected
      - alert: StrataMemberDead
        expr: max by (job) (strata_members{state="dead"}) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} members of {{ $labels.job }} are marked dead"
          description: 'Run "strata members" to list the dead members. Restart them, or remove those that are permanently lost.'
          runbook_url: https://github.com/strata-coord/strata/blob/main/docs/troubleshooting.md#stratamemberdead
      - alert: StrataNotReady
        expr: strata_ready == 0 unless on (job, instance) instance:strata_agent:info
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} is not ready to serve clients"
          description: The /readyz endpoint of the member reports the cause.
          runbook_url: https://github.com/strata-coord/strata/blob/main/docs/troubleshooting.md#stratanotready
      - alert: StrataHangs
        expr: strata_hangs > 0
        for: 10s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has a stalled operation"
          description: 'Client requests may be delayed or time out. Run "strata status" to see what the process is blocked on.'
          runbook_url: https://github.com/strata-coord/strata/blob/main/docs/troubleshooting.md#stratahangs
      - alert: StrataCertificateExpiring
        expr: strata_certificate_expiry_timestamp_seconds - time() > 0 < 30 * 86400
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "the {{ $labels.use }} certificate of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}"
          description: Renew the certificate. The process reloads the files without a restart.
          runbook_url: https://github.com/strata-coord/strata/blob/main/docs/troubleshooting.md#stratacertificateexpiring
      - alert: StrataCertificateExpired
        expr: strata_certificate_expiry_timestamp_seconds <= time()
        labels: {severity: critical}
        annotations:
          summary: "the {{ $labels.use }} certificate of {{ $labels.instance }} has expired"
          description: Open connections keep working, but new ones fail. Renew the certificate before the next restart or election.
          runbook_url: https://github.com/strata-coord/strata/blob/main/docs/troubleshooting.md#stratacertificateexpired
      - alert: StrataClientCertificateExpiring
        expr: strata_client_certificates_expiring > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} client certificates at the {{ $labels.listener }} listener of {{ $labels.instance }} expire soon or have expired"
          description: 'A client cannot reconnect with an expired certificate. Run "strata status" to list the clients. Renew their certificates, and reconnect the clients that remain listed.'
          runbook_url: https://github.com/strata-coord/strata/blob/main/docs/troubleshooting.md#strataclientcertificateexpiring
      - alert: StrataDiskLow
        expr: strata_disk_free_bytes < 8 * strata_disk_reserve_bytes
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has {{ $value | humanize1024 }}B of free disk space"
          description: Writes can fail once free space falls below the reserve. Free some space or enlarge the volume.
          runbook_url: https://github.com/strata-coord/strata/blob/main/docs/troubleshooting.md#stratadisklow
      - alert: StrataDiskFull
        expr: strata_disk_free_bytes < strata_disk_reserve_bytes
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has less free disk space than its reserve"
          description: The cluster rejects writes, except deletes, once a majority of the voters are below their reserve. Free some space or enlarge the volume.
          runbook_url: https://github.com/strata-coord/strata/blob/main/docs/troubleshooting.md#stratadiskfull
      - alert: StrataMemoryLow
        expr: strata_memory_data_bytes / strata_memory_budget_bytes > 0.8
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "the data of {{ $labels.instance }} uses {{ $value | humanizePercentage }} of its memory budget"
          description: Writes that add data are rejected once the budget is full. Raise the memory limit of the members, or delete znodes.
          runbook_url: https://github.com/strata-coord/strata/blob/main/docs/troubleshooting.md#stratamemorylow
      - alert: StrataMemoryFull
        expr: strata_memory_data_bytes / strata_memory_budget_bytes > 0.95
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "the data of {{ $labels.instance }} fills its memory budget"
          description: Writes that add data are rejected or, if the budget is not enforced, the member may run out of memory. Raise the memory limit of the members, or delete znodes.
          runbook_url: https://github.com/strata-coord/strata/blob/main/docs/troubleshooting.md#stratamemoryfull
      # A member resets the timestamp when it restarts, so the rule considers past samples too. The
      # second condition gives a new cluster time for its first backup.
      - alert: StrataBackupOld
        expr: >-
          max by (job) (max_over_time(strata_last_backup_timestamp_seconds[26h])) < time() - 26 * 3600
          and on (job) last_over_time(strata_last_backup_timestamp_seconds[1d] offset 26h)
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }} has not been backed up for 26 hours"
          description: Check the log of the backup timer or CronJob, or schedule backups.
          runbook_url: https://github.com/strata-coord/strata/blob/main/docs/troubleshooting.md#stratabackupold
      - alert: StrataSlowFsync
        expr: histogram_quantile(0.99, rate(strata_fsync_duration_seconds_bucket[5m])) > 0.25
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "p99 fsync latency at {{ $labels.instance }} is {{ $value | humanizeDuration }}"
          description: Slow fsyncs delay writes and cause elections. Use a faster or dedicated disk.
          runbook_url: https://github.com/strata-coord/strata/blob/main/docs/troubleshooting.md#strataslowfsync
      - alert: StrataBehind
        expr: strata_raft_commit_index - strata_raft_applied_index > 10000
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has {{ $value }} committed log entries that it has not applied"
          description: The member cannot keep up with the write rate. Check its CPU and disk load.
          runbook_url: https://github.com/strata-coord/strata/blob/main/docs/troubleshooting.md#stratabehind
      - alert: StrataStale
        expr: strata_staleness_seconds > 30
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "reads of readonly paths at {{ $labels.instance }} may be up to {{ $value }} s stale"
          description: The process is not receiving updates from the leader. Check the network and the quorum.
          runbook_url: https://github.com/strata-coord/strata/blob/main/docs/troubleshooting.md#stratastale
      - alert: StrataElections
        expr: changes(strata_raft_term[10m]) > 3
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} saw {{ $value }} leader elections in 10 minutes"
          description: Frequent elections are usually caused by an overloaded host, a slow disk or packet loss.
          runbook_url: https://github.com/strata-coord/strata/blob/main/docs/troubleshooting.md#strataelections
      - alert: StrataClientsRefused
        expr: increase(strata_connections_refused_total[5m]) + increase(strata_connections_dropped_total[5m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is rejecting or dropping client connections"
          description: Clients have exceeded a connection or memory limit. The server log names the limit.
          runbook_url: https://github.com/strata-coord/strata/blob/main/docs/troubleshooting.md#strataclientsrefused
      - alert: StrataOverloaded
        expr: min_over_time(strata_writes_waiting[1m]) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is delaying writes because the cluster is overloaded"
          description: 'Backpressure is active. Run "strata top" to find the busiest clients, and consider a rate limit.'
          runbook_url: https://github.com/strata-coord/strata/blob/main/docs/troubleshooting.md#strataoverloaded
      - alert: StrataServicesKept
        expr: strata_eventual_kept > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is retaining {{ $value }} service registrations of unreachable members"
          description: Without a quorum, the member cannot determine whether these registrations have expired. Restore the quorum.
          runbook_url: https://github.com/strata-coord/strata/blob/main/docs/troubleshooting.md#strataserviceskept
      # If the scrape target has a label "service", Prometheus renames Strata's to "exported_service".
      - alert: StrataServiceEmpty
        expr: >-
          sum by (job, instance, service) (label_replace(strata_discovery_instances{state="passing"}, "service", "$1", "exported_service", "(.+)")) == 0
          and sum by (job, instance, service) (label_replace(strata_discovery_instances, "service", "$1", "exported_service", "(.+)")) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "service {{ $labels.service }} has no passing instances"
          description: 'Run "strata services" to see the state of each instance and its cause.'
          runbook_url: https://github.com/strata-coord/strata/blob/main/docs/troubleshooting.md#strataserviceempty
      # The series of a service disappear with its last instance, so the rule reads their history at
      # each member that is still scraped. A member exports only 100 services. If it has more, a missing
      # series proves nothing, and its last value counts instead.
      - alert: StrataServiceLost
        expr: >-
          group by (job, service) (label_replace(
          max_over_time(strata_discovery_instances{state=~"passing|warning", service!~"[(]protected.*", exported_service!~"[(]protected.*"}[1h]) > 0
          and on (job, instance) strata_discovery_services
          unless on (job, instance) instance:strata_agent:info
          unless ignoring (state) (last_over_time(strata_discovery_instances[1h]) > 0 and on (job, instance) strata_discovery_services > 100),
          "service", "$1", "exported_service", "(.+)"))
          unless on (job, service) label_replace(strata_discovery_instances > 0, "service", "$1", "exported_service", "(.+)")
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "service {{ $labels.service }} has lost all its instances"
          description: Its instances have stopped, or their health checks have removed them. The alert resolves one hour after the last one was ready.
          runbook_url: https://github.com/strata-coord/strata/blob/main/docs/troubleshooting.md#strataservicelost
      - alert: StrataServiceKept
        expr: label_replace(strata_discovery_kept, "service", "$1", "exported_service", "(.+)") == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "callers of service {{ $labels.service }} are using its last known instances"
          description: The last ready instances lost their sessions, or the cluster is unreachable. Check whether the instances are still running.
          runbook_url: https://github.com/strata-coord/strata/blob/main/docs/troubleshooting.md#strataservicekept
      # A scrape target's own label "group" is replaced, or removed for the protected groups, which have no
      # path. A long rebalance always has some moving shards, so they do not trigger the alert.
      # The delay exceeds the default PrepareTimeout, within which a failover completes.
      - alert: StrataShardsUnavailable
        expr: >-
          max by (job, group) (label_replace(
          label_replace(strata_shard_unavailable_shards unless strata_shard_unavailable_shards == strata_shard_moving_shards,
          "group", "$1", "exported_group", "(.+)"),
          "group", "", "group", "[^/].*")) > 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: '{{ $value }} shards of {{ or $labels.group "protected groups" }} have no ready primary'
          description: 'Run "strata shards PATH" to see the cause, and start or repair the instances. If the group is no longer needed, retire it by deleting its znodes with "strata rm -r PATH".'
          runbook_url: https://github.com/strata-coord/strata/blob/main/docs/troubleshooting.md#stratashardsunavailable
      - alert: StrataConfigurationOld
        expr: strata_config_expired == 1 or strata_config_problem == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is using a stale value of {{ $labels.path }}"
          description: The current value cannot be read or decoded, or the cluster is unreachable. The application log reports the cause.
          runbook_url: https://github.com/strata-coord/strata/blob/main/docs/troubleshooting.md#strataconfigurationold
      - alert: StrataFilesOld
        expr: strata_synced_files_old > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} synced files at {{ $labels.instance }} may be stale"
          description: 'File sync cannot update these files. Run "strata status" to list them with the cause.'
          runbook_url: https://github.com/strata-coord/strata/blob/main/docs/troubleshooting.md#stratafilesold
