# Alert rules for Prometheus. Scrape each node once, and all nodes of a cluster under one job, of any name.
# docs/alerts.md has a section for each alert; alerts.test.yml tests them.
groups:
  - name: ottla
    rules:
      - alert: NoActiveController
        # Brokers count as 0, so that a cluster whose controllers are all down still has a sum.
        expr: |
          sum by (job) (ottla_controller_active_count or 0 * ottla_broker_ready) != 1
          or absent(ottla_controller_active_count or ottla_broker_ready)
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The cluster does not have exactly one active controller."
          runbook: docs/alerts.md#noactivecontroller

      - alert: PartitionsWithoutLeader
        # Only the active controller is sure to have the current metadata.
        expr: max by (job) (ottla_controller_offline_partitions_count and ottla_controller_active_count == 1) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} partitions are offline because they have no leader."
          runbook: docs/alerts.md#partitionswithoutleader

      - alert: PartitionsBelowMinIsr
        expr: sum by (job) (ottla_replica_manager_under_min_isr_partition_count) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} partitions are below min.insync.replicas and reject produce requests with acks=all."
          runbook: docs/alerts.md#partitionsbelowminisr

      - alert: UncleanLeaderElection
        expr: sum by (job) (increase(ottla_controller_unclean_leader_elections_total[15m])) > 0
        labels: {severity: critical}
        annotations:
          summary: "An unclean leader election made an out-of-sync replica the leader. Acknowledged records may be lost."
          runbook: docs/alerts.md#uncleanleaderelection

      - alert: BrokerNotReady
        # The second line is a target that was a broker and is down, or is still opening its logs.
        expr: |
          ottla_broker_ready == 0
          or (up and last_over_time(ottla_broker_ready[1d]) unless ottla_broker_ready)
          or absent(ottla_broker_ready)
        for: 3m
        labels: {severity: critical}
        annotations:
          summary: "Broker {{ $labels.instance }} is down or not ready."
          runbook: docs/alerts.md#brokernotready

      - alert: LogDirectoryOffline
        expr: ottla_log_directory_offline > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Log directory {{ $labels.directory }} on {{ $labels.instance }} is offline."
          runbook: docs/alerts.md#logdirectoryoffline

      - alert: FlushFailed
        expr: ottla_log_flush_failures_total > 0
        labels: {severity: critical}
        annotations:
          summary: "An fsync failed on {{ $labels.instance }}."
          runbook: docs/alerts.md#flushfailed

      - alert: DiskFillsUp
        expr: ottla_log_directory_usable_bytes / ottla_log_directory_total_bytes < 0.1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Log directory {{ $labels.directory }} on {{ $labels.instance }} has only {{ $value | humanizePercentage }} free disk space."
          runbook: docs/alerts.md#diskfillsup

      - alert: DiskFull
        expr: ottla_log_directory_full > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Log directory {{ $labels.directory }} on {{ $labels.instance }} is full and rejects produce requests."
          runbook: docs/alerts.md#diskfull

      - alert: PartitionsUnderReplicated
        expr: sum by (job) (ottla_replica_manager_under_replicated_partitions) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} partitions are under-replicated."
          runbook: docs/alerts.md#partitionsunderreplicated

      - alert: PartitionsAtMinIsr
        # A partition with one replica is always at its minimum, so only leaders that miss a replica count.
        expr: |
          sum by (job) (
            ottla_replica_manager_at_min_isr_partition_count and ottla_replica_manager_under_replicated_partitions > 0
          ) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Some partitions are at min.insync.replicas. If they lose another replica, they reject produce requests with acks=all."
          runbook: docs/alerts.md#partitionsatminisr

      - alert: BrokersFenced
        expr: max by (job) (ottla_controller_fenced_broker_count and ottla_controller_active_count == 1) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} registered brokers are fenced."
          runbook: docs/alerts.md#brokersfenced

      - alert: ControllerDown
        expr: up == 0 and last_over_time(ottla_controller_active_count[1d])
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Controller {{ $labels.instance }} is down."
          runbook: docs/alerts.md#controllerdown

      - alert: ReplicasOffline
        expr: ottla_replica_manager_offline_replica_count > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} replicas on {{ $labels.instance }} are offline."
          runbook: docs/alerts.md#replicasoffline

      - alert: IsrShrinks
        expr: |
          sum by (job) (increase(ottla_replica_manager_isr_shrinks_total[5m])) > 0
          unless on (job) (time() - ottla_process_start_time_seconds < 600 and ottla_broker_ready)
        labels: {severity: warning}
        annotations:
          summary: "ISRs are shrinking although no broker was restarted."
          runbook: docs/alerts.md#isrshrinks

      - alert: LeadersImbalanced
        expr: max by (job) (ottla_controller_preferred_replica_imbalance_count and ottla_controller_active_count == 1) > 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} partitions are not led by their preferred replica."
          runbook: docs/alerts.md#leadersimbalanced

      - alert: RecordsUnreadable
        expr: ottla_replica_unrepairable_ranges > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} damaged ranges on {{ $labels.instance }} have no intact copy. Consumers stop at them."
          runbook: docs/alerts.md#recordsunreadable

      - alert: ReplicaDamaged
        # Most repairs end between two scrapes, so the counter is their only trace.
        expr: ottla_replica_damaged_ranges > 0 or increase(ottla_replica_repairs_total[15m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has a damaged replica, or has just repaired one."
          runbook: docs/alerts.md#replicadamaged

      - alert: ScrubberOverdue
        expr: ottla_scrub_last_pass_age_seconds > 14 * 86400
        labels: {severity: warning}
        annotations:
          summary: "The scrubber of {{ $labels.instance }} has not completed a pass for two weeks."
          runbook: docs/alerts.md#scrubberoverdue

      - alert: LogNotCleaned
        expr: ottla_log_cleaner_uncleanable_partitions > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} partitions on {{ $labels.instance }} cannot be compacted by the log cleaner."
          runbook: docs/alerts.md#lognotcleaned

      - alert: ControllersReplaceEachOther
        # increase() extrapolates: two elections come out as a little more than 2.
        expr: sum by (job) (increase(ottla_controller_elections_total[15m])) > 2.5
        labels: {severity: warning}
        annotations:
          summary: "There were more than two controller elections in 15 minutes."
          runbook: docs/alerts.md#controllersreplaceeachother

      - alert: MetadataBehind
        # Against the offset of a minute ago: nodes are not scraped at the same moment.
        expr: |
          ottla_metadata_applied_offset
          < on (job) group_left () max by (job) (ottla_controller_committed_offset offset 1m)
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "Broker {{ $labels.instance }} lags behind the metadata log and uses stale metadata."
          runbook: docs/alerts.md#metadatabehind

      - alert: MetadataContradicts
        expr: ottla_controller_metadata_errors_total > 0
        labels: {severity: warning}
        annotations:
          summary: "Controller {{ $labels.instance }} skipped an inconsistent record in the metadata log."
          runbook: docs/alerts.md#metadatacontradicts

      - alert: DiskSlow
        # The syncs of a saturated disk are long because of their bytes. DiskSaturated covers it.
        expr: |
          histogram_quantile(0.99, rate(ottla_log_flush_seconds_bucket[5m])) > 0.1
          unless on (job, instance) rate(ottla_log_dir_write_wait_seconds_total[5m]) > 0.5
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The p99 fsync latency on {{ $labels.instance }} is {{ $value | humanizeDuration }}."
          runbook: docs/alerts.md#diskslow

      - alert: DiskSaturated
        # Below the threshold that silences DiskSlow, so that a disk near it raises at least one of them.
        expr: rate(ottla_log_dir_write_wait_seconds_total[5m]) > 0.25
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Writers wait for log directory {{ $labels.directory }} on {{ $labels.instance }} {{ $value | humanizePercentage }} of the time."
          runbook: docs/alerts.md#disksaturated

      - alert: FollowerSlow
        expr: rate(ottla_follower_wait_seconds_total[5m]) > 0.25
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Writes on {{ $labels.instance }} wait long for broker {{ $labels.follower }} {{ $value | humanizePercentage }} of the time."
          runbook: docs/alerts.md#followerslow

      - alert: ControllerDiskSlow
        expr: histogram_quantile(0.99, rate(ottla_controller_log_flush_seconds_bucket[5m])) > 0.25
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The p99 fsync latency on controller {{ $labels.instance }} is {{ $value | humanizeDuration }}."
          runbook: docs/alerts.md#controllerdiskslow

      - alert: DiskTooBusy
        expr: increase(ottla_disk_busy_total[5m]) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Broker {{ $labels.instance }} rejects requests because its disks are overloaded."
          runbook: docs/alerts.md#disktoobusy

      - alert: ProduceSlow
        expr: histogram_quantile(0.99, rate(ottla_request_seconds_bucket{request="Produce"}[5m])) > 0.5
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The p99 latency of produce requests on {{ $labels.instance }} is {{ $value | humanizeDuration }}."
          runbook: docs/alerts.md#produceslow

      - alert: RequestsFail
        # A change of leader makes a burst of errors, which has left the window before the alert fires.
        expr: sum by (job, request, error) (rate(ottla_request_errors_total[5m])) > 0.1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.request }} requests keep failing with {{ $labels.error }}."
          runbook: docs/alerts.md#requestsfail

      - alert: FileDescriptorsLow
        expr: ottla_process_open_fds / ottla_process_max_fds > 0.8
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} uses {{ $value | humanizePercentage }} of its file descriptors."
          runbook: docs/alerts.md#filedescriptorslow

      - alert: TaskPanicked
        expr: ottla_process_recent_panics > 0
        labels: {severity: warning}
        annotations:
          summary: "A task on {{ $labels.instance }} has panicked."
          runbook: docs/alerts.md#taskpanicked

      - alert: CertificateExpires
        expr: ottla_certificate_expiry_seconds < 14 * 86400
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The certificate of listener {{ $labels.listener }} on {{ $labels.instance }} expires within 14 days."
          runbook: docs/alerts.md#certificateexpires

      - alert: ClockWrong
        expr: abs(ottla_clock_ahead_seconds) > 5
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The clock of {{ $labels.instance }} is off by {{ $value | humanizeDuration }}."
          runbook: docs/alerts.md#clockwrong

      - alert: ClusterTimeUnknown
        expr: ottla_deletion_clock_known == 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Time-based retention is paused on {{ $labels.instance }} because the broker does not know the cluster time."
          runbook: docs/alerts.md#clustertimeunknown

      - alert: DataLiesAside
        expr: ottla_aside_bytes > 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.path }} on {{ $labels.instance }} is a stray replica that uses disk space."
          runbook: docs/alerts.md#dataliesaside

      - alert: TransactionHangs
        expr: ottla_partition_hanging_transactions > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} hanging transactions on {{ $labels.instance }} block read_committed consumers."
          runbook: docs/alerts.md#transactionhangs

      - alert: MirrorStalled
        expr: ottla_mirror_stalled_partitions + ottla_mirror_sync_problems > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Mirror link {{ $labels.link }} has {{ $value }} problems on {{ $labels.instance }}."
          runbook: docs/alerts.md#mirrorstalled

      - alert: TieringStalled
        expr: ottla_tier_store_available == 0 or ottla_tier_overdue_seconds > 60 or ottla_tier_ownership_in_doubt == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot use the object store, or its uploads or deletions are overdue."
          runbook: docs/alerts.md#tieringstalled

      - alert: TieredObjectDamaged
        expr: increase(ottla_tier_damaged_objects_total[15m]) > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} needs an object in tiered storage that is missing or damaged."
          runbook: docs/alerts.md#tieredobjectdamaged

      - alert: TableHoldsCleanup
        expr: ottla_replica_manager_table_held_bytes > 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has kept records for an hour that wait for an Iceberg table."
          runbook: docs/alerts.md#tableholdscleanup

      - alert: MetricNamesWithheld
        expr: ottla_metrics_names_withheld == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Prometheus is not authorized to read the topic and group series of {{ $labels.instance }}, so lag alerts cannot fire."
          runbook: docs/alerts.md#metricnameswithheld

      - alert: ConsumerBehind
        expr: max by (job, group, topic) (ottla_group_lag_seconds > 300 unless deriv(ottla_group_lag_seconds[10m]) < 0)
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Consumer group {{ $labels.group }} has a lag of {{ $value | humanizeDuration }} on topic {{ $labels.topic }}."
          runbook: docs/alerts.md#consumerbehind

      - alert: RecordsNotProcessed
        # The count has appeared or risen. The range bridges a change of coordinator.
        expr: >-
          max by (job, group, topic, reason) (ottla_group_unprocessed_records)
          unless max by (job, group, topic, reason) (ottla_group_unprocessed_records)
          <= max by (job, group, topic, reason) (max_over_time(ottla_group_unprocessed_records[15m] offset 1h))
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Group {{ $labels.group }} has not processed {{ $value }} records of topic {{ $labels.topic }} ({{ $labels.reason }})."
          runbook: docs/alerts.md#recordsnotprocessed
