# Alerts for Prometheus on the metrics of Weft nodes: list this file under `rule_files`.
# They work at scrape intervals of up to a minute. Each waits for longer than it takes to restart a
# node, so that a rolling restart fires none of them.
# The severity is critical if work has stopped, and otherwise warning.
# docs/operate/alerts.md lists the first action for each alert, and shows how to group them.
groups:
  - name: weft
    rules:
      # Peers with long rounds can look stalled at every scrape. The three minutes therefore begin
      # again if the present stall is not the one of a minute ago. Stages without peers do not
      # report the age of a stall.
      - alert: WeftStageStalled
        expr: >-
          max by (job, cluster, stage) (weft_stage_state{state="stalled"}) == 1 unless (
          max by (job, cluster, stage) (weft_stage_stuck_seconds) < 60 and
          max by (job, cluster, stage) (weft_stage_state{state="stalled"} offset 1m) == 1)
        for: 3m
        labels: {severity: critical}
        annotations:
          summary: "Stage {{ $labels.stage }} is stalled; run `weft stages` to see why"
      # A program that keeps crashing makes its stage alternate between failing and stalled, so a
      # short stall does not interrupt this alert.
      - alert: WeftStageFailing
        expr: >-
          max by (job, cluster, stage) (max_over_time(weft_stage_state{state="failing"}[2m])) == 1
          and max by (job, cluster, stage) (weft_stage_state{state=~"failing|stalled"}) == 1
        for: 3m
        labels: {severity: critical}
        annotations:
          summary: >-
            A program of stage {{ $labels.stage }} has failed, or has set records aside; run
            `weft stages` to see which
      # As in WeftStageStalled, a series of short stalls does not count as a long one.
      - alert: WeftPeerStuck
        expr: >-
          max by (job, cluster, stage, id, name, state) (weft_stage_peer_stuck)
          unless on (job, cluster, stage) (
          max by (job, cluster, stage) (weft_stage_stuck_seconds) < 60 and
          max by (job, cluster, stage) (weft_stage_peer_stuck offset 1m))
        for: 3m
        labels: {severity: warning}
        annotations:
          summary: >-
            The peer of {{ $labels.stage }} on node {{ $labels.id }} ({{ $labels.name }}) is
            {{ $labels.state }}; run `weft stages` to see why
      # A container returns with a new id, and its node cannot be scraped in the meantime. The
      # range is twice Kubernetes' longest back-off. The last clause finds a loop in which each
      # replacement has a new name.
      - alert: WeftPeerCrashLoop
        expr: >-
          max by (job, cluster, stage, name) (max_over_time(weft_stage_peer_crashes[10m])) >= 3
          and max by (job, cluster, stage, name) (max_over_time(weft_crash_loop[10m])) == 1
          or on (job, cluster, stage)
          max by (job, cluster, stage) (max_over_time(weft_crash_loop[10m])) == 1
        labels: {severity: critical}
        annotations:
          summary: >-
            The program{{ with $labels.stage }} of {{ . }}{{ end }}
            {{ with $labels.name }}on {{ . }} has crashed {{ $value }} times{{ else }}keeps
            crashing{{ end }}; check its log
      - alert: WeftNodeDown
        expr: up{job="weft"} == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is not responding; check that its node is running"
      # A pod that cannot be scheduled is not a target, so its `up` is absent rather than 0.
      - alert: WeftNodesAbsent
        expr: absent(up{job="weft"})
        for: 3m
        labels: {severity: critical}
        annotations:
          summary: >-
            Prometheus finds no Weft node; check that the pods are scheduled, and that the scrape
            job is named weft
      - alert: WeftNodeNotActive
        expr: weft_node_healthy == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is not healthy; run `weft health` there to see why"
      # Both sides of a network partition report healthy, even a side with a single node.
      - alert: WeftNodeAlone
        expr: weft_node_alone == 1
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: >-
            {{ $labels.instance }} sees no other live node; run `weft health` there to see which
            nodes it has lost
      - alert: WeftMemberDead
        expr: max by (job, cluster, id, name) (weft_member_state{state="dead"})
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "Node {{ $labels.id }} ({{ $labels.name }}) died and has not returned"
      # A suspended member is readmitted from time to time.
      - alert: WeftMemberSuspended
        expr: >-
          max by (job, cluster, id, name) (
          max_over_time(weft_member_state{state="suspended"}[3m]))
        for: 4m
        labels: {severity: warning}
        annotations:
          summary: >-
            Node {{ $labels.id }} ({{ $labels.name }}) is suspended, because it made checkpoints
            fail; check whether one of its sinks has stopped reading
      # The count has changed within 5 minutes, or begins above 0: a source can come and
      # fail between two scrapes. The earlier count is the last one that was scraped, so that
      # failed scrapes do not make an old loss look new.
      - alert: WeftRecordsLost
        expr: >-
          weft_stage_lost_records_total > 0 unless
          weft_stage_lost_records_total ==
          last_over_time(weft_stage_lost_records_total[1d] offset 5m)
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ printf "%.0f" $value }} records that {{ $labels.instance }} sent to
            {{ $labels.stage }} may have been lost since it started; run `weft stages` to see why
      - alert: WeftCheckpointsFail
        expr: weft_checkpoints_aborted_in_a_row >= 3
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: >-
            The last {{ $value }} checkpoints were aborted;
            run `weft info --checkpoints` to see why
      - alert: WeftCommitsWait
        expr: max by (job, cluster, stage) (weft_commits_waiting)
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "Stage {{ $labels.stage }} cannot commit; run `weft info` to see why"
      # This also fires while no stage has records to commit.
      - alert: WeftCommitTrouble
        expr: weft_commit_trouble == 1
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: >-
            {{ $labels.instance }} has a fault that affects exactly-once commits
            ({{ $labels.cause }}); run `weft health` there to see what to do
      - alert: WeftZoneCritical
        expr: max by (job, cluster) (weft_zone_critical) == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: The loss of one zone would stop all commits; run `weft members` to see which
      - alert: WeftDiskSlow
        expr: max by (job, instance) (weft_disk_slow or weft_stage_sink_slow) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: >-
            A slow disk at {{ $labels.instance }} can delay commits; run `weft health` there to
            see which
      # A worker that is catching up has an old backlog too, but that backlog shrinks.
      - alert: WeftBacklogGrowing
        expr: >-
          weft_stage_backlog_age_seconds > 60 unless
          weft_stage_backlog_bytes < weft_stage_backlog_bytes offset 5m
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: >-
            Stage {{ $labels.stage }} is falling behind at {{ $labels.instance }}, where the oldest
            batch has waited for {{ $value | humanizeDuration }}; run `weft stages` to see why
      # All nodes report the same backlog of a database. The delay leaves out the records of failing
      # keys. Stopped workers report only the age.
      - alert: WeftDatabaseBacklogGrowing
        expr: >-
          (max by (job, cluster, stage) (weft_database_delay_seconds) or
          max by (job, cluster, stage) (weft_database_backlog_age_seconds)) > 60 unless
          max by (job, cluster, stage) (weft_database_backlog_bytes) <
          max by (job, cluster, stage) (weft_database_backlog_bytes offset 5m)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: >-
            The workers of stage {{ $labels.stage }} are falling behind, and the oldest batch has
            waited for {{ $value | humanizeDuration }}; run `weft stages` to see why
      - alert: WeftKeysFailing
        expr: max by (job, cluster, stage) (weft_database_failing_keys) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: >-
            Stage {{ $labels.stage }} cannot process {{ $value }} of its keys; run
            `python3 -m weft.postgres keys` to list them
      - alert: WeftProgramFailing
        expr: weft_stage_failing == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: >-
            A program of stage {{ $labels.stage }} at {{ $labels.instance }} keeps failing; run
            `weft stages` to see its error
      - alert: WeftRecordMemoryFull
        # New streams cannot use the last mebibyte, which is a large part of a small budget.
        expr: weft_record_memory_bytes / (weft_record_memory_limit_bytes - 2^20) > 0.8
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ $labels.instance }} has used over 80% of its memory for records; either the sinks
            are too slow, or shuffle.memory_budget is too small
      # A node under a processor quota spends its time waiting rather than working. Nodes of release
      # 0.12 or earlier do not report that wait.
      - alert: WeftLoopBusy
        expr: >-
          (rate(weft_loop_busy_seconds_total[5m]) + rate(weft_processor_pressure_seconds_total[5m])
          or rate(weft_loop_busy_seconds_total[5m])) > 0.9
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ $labels.instance }} has been working or waiting for a processor over 90% of the
            time; raise its processor quota, or add nodes
