# Prometheus alert rules for members and agents. They expect one job per cluster that scrapes the
# admin listeners of its members. Agents may be in the same job or in another one. Job names must
# contain "strata". docs/operations.md explains each alert.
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
        expr: strata_raft_has_leader == 0 or strata_read_only == 1
        for: 10s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has no leader: strong paths refuse writes"
          description: Start the other members, or repair the network between them.
      # The remaining members report this, so it also fires for a voter that is no longer a target.
      # min ignores a partitioned member, which reaches none of the others.
      - alert: StrataVoterUnavailable
        expr: min by (job) (strata_voters - strata_voters_available) > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }} has {{ $value }} unavailable voters"
          description: '"strata status" names them and shows the remaining failure tolerance. Start, replace or remove them.'
      # A voter leaves the configuration while it is replaced, so it no longer counts as unavailable.
      - alert: StrataTwoVoters
        expr: max by (job) (strata_voters) == 2
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }} has two voters and tolerates no failure"
          description: Add a third voter, or check why its replacement has not been promoted.
      - alert: StrataVotersWiped
        expr: max by (job) (strata_voters_wiped and 2 * strata_voters_wiped >= strata_voters)
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }} has no quorum because {{ $value }} voters have lost their data"
          description: Restore their data directories, or run "strata recover" on a member that still has its data.
      - alert: StrataNoMembers
        expr: group by (job) (last_over_time(strata_raft_term[1d])) unless on (job) strata_raft_term
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "no member of {{ $labels.job }} reports metrics"
          description: Start the members, or repair the scrape configuration.
      - alert: StrataMemberDown
        expr: up{job=~".*strata.*"} == 0 unless on (job, instance) instance:strata_agent:info
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} does not answer"
          description: One more loss may cost the majority. Start it again, or replace it.
      - alert: StrataAgentDown
        expr: up == 0 and on (job, instance) instance:strata_agent:info
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "agent {{ $labels.instance }} is down"
          description: Its clients are not served. The quorum is not affected.
      - alert: StrataAgentDisconnected
        expr: strata_ready == 0 and on (job, instance) instance:strata_agent:info
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "agent {{ $labels.instance }} has no member"
          description: It serves only cached reads. Its /readyz reports the cause.
      - alert: StrataMemberDead
        expr: max by (job) (strata_members{state="dead"}) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} members of {{ $labels.job }} are gone"
          description: '"strata members" names them. Start them, or remove those that never come back.'
      - alert: StrataNotReady
        expr: strata_ready == 0 unless on (job, instance) instance:strata_agent:info
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} serves no clients"
          description: Its /readyz says why.
      - alert: StrataHangs
        expr: strata_hangs > 0
        for: 10s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} hangs"
          description: '"strata status" says what it waits for. Its clients get no answers, or late ones.'
      - alert: StrataCertificateExpiring
        expr: strata_certificate_expiry_timestamp_seconds - time() > 0 < 30 * 86400
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "the {{ $labels.use }} certificate of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}"
          description: Renew it. The process reloads the files without a restart.
      - alert: StrataCertificateExpired
        expr: strata_certificate_expiry_timestamp_seconds <= time()
        labels: {severity: critical}
        annotations:
          summary: "the {{ $labels.use }} certificate of {{ $labels.instance }} has expired"
          description: Open connections keep working, but new ones fail. Renew it before the next restart or election.
      - alert: StrataDiskLow
        expr: strata_disk_free_bytes < 8 * strata_disk_reserve_bytes
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has {{ $value | humanize1024 }}B of free disk space"
          description: Free some space or enlarge the volume before only the reserve is left.
      - alert: StrataDiskFull
        expr: strata_disk_free_bytes < strata_disk_reserve_bytes
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has less free disk space than its reserve"
          description: Writes are refused once this affects a majority of the voters. Deletes still work.
      - alert: StrataSlowFsync
        expr: histogram_quantile(0.99, rate(strata_fsync_duration_seconds_bucket[5m])) > 0.25
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "the 99th percentile of fsync latency at {{ $labels.instance }} is {{ $value | humanizeDuration }}"
          description: Slow fsyncs delay writes and cause elections. Use a faster or dedicated disk.
      - alert: StrataBehind
        expr: strata_raft_commit_index - strata_raft_applied_index > 10000
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is {{ $value }} entries behind"
          description: Its processor or its disk can't keep up.
      - alert: StrataStale
        expr: strata_staleness_seconds > 30
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} answers readonly paths from {{ $value }} s ago"
          description: It does not hear from the leader.
      - alert: StrataElections
        expr: changes(strata_raft_term[10m]) > 3
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} elections at {{ $labels.instance }} within 10 minutes"
          description: A machine is overloaded, a disk is slow, or the network loses packets.
      - alert: StrataClientsRefused
        expr: increase(strata_connections_refused_total[5m]) + increase(strata_connections_dropped_total[5m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} refuses clients"
          description: They exceed a limit, which the log of the member names.
      - alert: StrataOverloaded
        expr: min_over_time(strata_writes_waiting[1m]) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is sent more writes than the cluster can take"
          description: '"strata top" says who sends them, and how to limit them.'
      - alert: StrataServicesKept
        expr: strata_eventual_kept > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} shows {{ $value }} registrations of members that are gone"
          description: Only a majority can say whether they live.
      - alert: StrataServiceEmpty
        expr: >-
          sum by (job, instance, service) (strata_discovery_instances{state="passing"}) == 0
          and sum by (job, instance, service) (strata_discovery_instances) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "no instance of {{ $labels.service }} is well"
          description: '"strata services" says of each what is wrong.'
      - alert: StrataServiceKept
        expr: strata_discovery_kept == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "most instances of {{ $labels.service }} have vanished at once"
          description: Callers go on with those from before. Look whether they are alive.
      - alert: StrataConfigurationOld
        expr: strata_config_expired == 1 or strata_config_problem == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} goes on with an old value of {{ $labels.path }}"
          description: The document can't be read, or the cluster is out of reach. The program's log says which.
      - alert: StrataFilesOld
        expr: strata_synced_files_old > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} files at {{ $labels.instance }} may be old"
          description: '"strata status" names them, and says why.'
