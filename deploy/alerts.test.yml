# Tests of alerts.yml for `promtool test rules`; deploy/check.sh runs them. Series have one value a minute.
# Each check lists all alerts that fire at that time, so it also shows that the others are silent.
rule_files: [alerts.yml]
evaluation_interval: 1m

tests:
  - name: nothing is scraped
    interval: 1m
    promql_expr_test:
      - expr: &firing count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 3m
        exp_samples:
          - {labels: '{alertname="NoActiveController"}', value: 1}
          - {labels: '{alertname="BrokerNotReady"}', value: 1}

  - name: a healthy cluster, with a topic of one replica and a standby that knows less
    interval: 1m
    input_series:
      - &controller {series: 'ottla_controller_active_count{job="a", instance="c1"}', values: 1x70}
      - &broker {series: 'ottla_broker_ready{job="a", instance="b1"}', values: 1x70}
      - {series: 'up{job="a", instance="b1"}', values: 1x70}
      - {series: 'up{job="a", instance="c1"}', values: 1x70}
      - {series: 'up{job="other", instance="database"}', values: 0x70}
      - {series: 'ottla_replica_manager_at_min_isr_partition_count{job="a", instance="b1"}', values: 4x70}
      - {series: 'ottla_replica_manager_under_replicated_partitions{job="a", instance="b1"}', values: 0x70}
      - {series: 'ottla_controller_active_count{job="a", instance="c2"}', values: 0x70}
      - {series: 'ottla_controller_offline_partitions_count{job="a", instance="c2"}', values: 3x70}
    promql_expr_test:
      - {expr: *firing, eval_time: 65m, exp_samples: []}

  - name: two healthy clusters
    interval: 1m
    input_series:
      - *controller
      - *broker
      - {series: 'ottla_controller_active_count{job="b", instance="c1"}', values: 1x70}
    promql_expr_test:
      - {expr: *firing, eval_time: 10m, exp_samples: []}

  - name: one of two clusters has lost all controllers
    interval: 1m
    input_series:
      - *controller
      - *broker
      - {series: 'ottla_broker_ready{job="b", instance="b1"}', values: 1x70}
    promql_expr_test:
      - {expr: *firing, eval_time: 0m, exp_samples: []}
      - {expr: *firing, eval_time: 1m, exp_samples: [{labels: '{alertname="NoActiveController"}', value: 1}]}

  - name: two active controllers
    interval: 1m
    input_series:
      - *controller
      - *broker
      - {series: 'ottla_controller_active_count{job="a", instance="c2"}', values: 0 1x70}
    promql_expr_test:
      - {expr: *firing, eval_time: 1m, exp_samples: []}
      - {expr: *firing, eval_time: 2m, exp_samples: [{labels: '{alertname="NoActiveController"}', value: 1}]}

  - name: offline partitions
    interval: 1m
    input_series:
      - *controller
      - *broker
      - {series: 'ottla_controller_offline_partitions_count{job="a", instance="c1"}', values: 0 2x70}
    promql_expr_test:
      - {expr: *firing, eval_time: 1m, exp_samples: []}
      - {expr: *firing, eval_time: 2m, exp_samples: [{labels: '{alertname="PartitionsWithoutLeader"}', value: 1}]}

  - name: below min ISR
    interval: 1m
    input_series:
      - *controller
      - *broker
      - {series: 'ottla_replica_manager_under_min_isr_partition_count{job="a", instance="b1"}', values: 0 2x70}
    promql_expr_test:
      - {expr: *firing, eval_time: 1m, exp_samples: []}
      - {expr: *firing, eval_time: 2m, exp_samples: [{labels: '{alertname="PartitionsBelowMinIsr"}', value: 1}]}

  - name: an unclean election
    interval: 1m
    input_series:
      - *controller
      - *broker
      - {series: 'ottla_controller_unclean_leader_elections_total{job="a", instance="c1"}', values: 0 0 1x70}
    promql_expr_test:
      - {expr: *firing, eval_time: 1m, exp_samples: []}
      - {expr: *firing, eval_time: 2m, exp_samples: [{labels: '{alertname="UncleanLeaderElection"}', value: 1}]}
      - {expr: *firing, eval_time: 20m, exp_samples: []}

  - name: a broker runs and is fenced
    interval: 1m
    input_series:
      - *controller
      - *broker
      - {series: 'ottla_broker_ready{job="a", instance="b2"}', values: 1 0x70}
    promql_expr_test:
      - {expr: *firing, eval_time: 3m, exp_samples: []}
      - {expr: *firing, eval_time: 4m, exp_samples: [{labels: '{alertname="BrokerNotReady"}', value: 1}]}

  - name: a broker is down, then taken out of the targets
    interval: 1m
    input_series:
      - *controller
      - *broker
      - {series: 'ottla_broker_ready{job="a", instance="b2"}', values: 1 stale}
      - {series: 'up{job="a", instance="b2"}', values: 1 0x30 stale}
    promql_expr_test:
      - {expr: *firing, eval_time: 3m, exp_samples: []}
      - {expr: *firing, eval_time: 4m, exp_samples: [{labels: '{alertname="BrokerNotReady"}', value: 1}]}
      - {expr: *firing, eval_time: 30m, exp_samples: [{labels: '{alertname="BrokerNotReady"}', value: 1}]}
      - {expr: *firing, eval_time: 33m, exp_samples: []}

  - name: a disk fails
    interval: 1m
    input_series:
      - *controller
      - *broker
      - {series: 'ottla_log_directory_offline{job="a", instance="b1"}', values: 0 1x70}
    promql_expr_test:
      - {expr: *firing, eval_time: 1m, exp_samples: []}
      - {expr: *firing, eval_time: 2m, exp_samples: [{labels: '{alertname="LogDirectoryOffline"}', value: 1}]}

  - name: the first failed fsync makes the series
    interval: 1m
    input_series:
      - *controller
      - *broker
      - {series: 'ottla_log_flush_failures_total{job="a", instance="b1"}', values: _ 1x70}
    promql_expr_test:
      - {expr: *firing, eval_time: 0m, exp_samples: []}
      - {expr: *firing, eval_time: 1m, exp_samples: [{labels: '{alertname="FlushFailed"}', value: 1}]}

  - name: a disk fills up
    interval: 1m
    input_series:
      - *controller
      - *broker
      - {series: 'ottla_log_directory_usable_bytes{job="a", instance="b1"}', values: 11 11 9 9 4x10}
      - {series: 'ottla_log_directory_total_bytes{job="a", instance="b1"}', values: 100x70}
      - {series: 'ottla_log_directory_full{job="a", instance="b1"}', values: 0x3 1x10}
    promql_expr_test:
      - {expr: *firing, eval_time: 2m, exp_samples: []}
      - {expr: *firing, eval_time: 3m, exp_samples: [{labels: '{alertname="DiskFillsUp"}', value: 1}]}
      - expr: *firing
        eval_time: 5m
        exp_samples:
          - {labels: '{alertname="DiskFillsUp"}', value: 1}
          - {labels: '{alertname="DiskFull"}', value: 1}

  - name: a replica is missing
    interval: 1m
    input_series:
      - *controller
      - *broker
      - {series: 'ottla_replica_manager_at_min_isr_partition_count{job="a", instance="b1"}', values: 4x70}
      - {series: 'ottla_replica_manager_under_replicated_partitions{job="a", instance="b1"}', values: 4x70}
    promql_expr_test:
      - {expr: *firing, eval_time: 4m, exp_samples: []}
      - {expr: *firing, eval_time: 5m, exp_samples: [{labels: '{alertname="PartitionsUnderReplicated"}', value: 1}]}
      - expr: *firing
        eval_time: 10m
        exp_samples:
          - {labels: '{alertname="PartitionsUnderReplicated"}', value: 1}
          - {labels: '{alertname="PartitionsAtMinIsr"}', value: 1}

  - name: a fenced broker
    interval: 1m
    input_series:
      - *controller
      - *broker
      - {series: 'ottla_controller_fenced_broker_count{job="a", instance="c1"}', values: 1x70}
    promql_expr_test:
      - {expr: *firing, eval_time: 4m, exp_samples: []}
      - {expr: *firing, eval_time: 5m, exp_samples: [{labels: '{alertname="BrokersFenced"}', value: 1}]}

  - name: a standby is down
    interval: 1m
    input_series:
      - *controller
      - *broker
      - {series: 'ottla_controller_active_count{job="a", instance="c2"}', values: 0 stale}
      - {series: 'up{job="a", instance="c2"}', values: 1 0x70}
    promql_expr_test:
      - {expr: *firing, eval_time: 5m, exp_samples: []}
      - {expr: *firing, eval_time: 6m, exp_samples: [{labels: '{alertname="ControllerDown"}', value: 1}]}

  - name: a failed replica
    interval: 1m
    input_series:
      - *controller
      - *broker
      - {series: 'ottla_replica_manager_offline_replica_count{job="a", instance="b1"}', values: 1x70}
    promql_expr_test:
      - {expr: *firing, eval_time: 4m, exp_samples: []}
      - {expr: *firing, eval_time: 5m, exp_samples: [{labels: '{alertname="ReplicasOffline"}', value: 1}]}

  - name: cleanup waits for a table, briefly and then for good
    interval: 1m
    input_series:
      - *controller
      - *broker
      - {series: 'ottla_replica_manager_table_held_bytes{job="a", instance="b1"}', values: 9 9 0 9x67}
    promql_expr_test:
      - {expr: *firing, eval_time: 62m, exp_samples: []}
      - {expr: *firing, eval_time: 63m, exp_samples: [{labels: '{alertname="TableHoldsCleanup"}', value: 1}]}

  - name: the ISR shrinks after a restart, and again without one
    interval: 1m
    input_series:
      - *controller
      - *broker
      - {series: 'ottla_replica_manager_isr_shrinks_total{job="a", instance="b1"}', values: 0 1x18 2x20}
      - {series: 'ottla_process_start_time_seconds{job="a", instance="b1"}', values: 0x70}
    promql_expr_test:
      - {expr: *firing, eval_time: 2m, exp_samples: []}
      - {expr: *firing, eval_time: 19m, exp_samples: []}
      - {expr: *firing, eval_time: 20m, exp_samples: [{labels: '{alertname="IsrShrinks"}', value: 1}]}
      - {expr: *firing, eval_time: 30m, exp_samples: []}

  - name: leaders stay away from their preferred replicas
    interval: 1m
    input_series:
      - *controller
      - *broker
      - {series: 'ottla_controller_preferred_replica_imbalance_count{job="a", instance="c1"}', values: 5x70}
    promql_expr_test:
      - {expr: *firing, eval_time: 29m, exp_samples: []}
      - {expr: *firing, eval_time: 30m, exp_samples: [{labels: '{alertname="LeadersImbalanced"}', value: 1}]}

  - name: an uncleanable log
    interval: 1m
    input_series:
      - *controller
      - *broker
      - {series: 'ottla_log_cleaner_uncleanable_partitions{job="a", instance="b1"}', values: 0 1x70}
    promql_expr_test:
      - {expr: *firing, eval_time: 0m, exp_samples: []}
      - {expr: *firing, eval_time: 1m, exp_samples: [{labels: '{alertname="LogNotCleaned"}', value: 1}]}

  - name: two elections, then a third
    interval: 1m
    input_series:
      - *controller
      - *broker
      - {series: 'ottla_controller_elections_total{job="a", instance="c1"}', values: 1x20 2 2 2 3x30}
      - {series: 'ottla_controller_elections_total{job="a", instance="c2"}', values: 0x21 1x30}
    promql_expr_test:
      - {expr: *firing, eval_time: 23m, exp_samples: []}
      - {expr: *firing, eval_time: 24m, exp_samples: [{labels: '{alertname="ControllersReplaceEachOther"}', value: 1}]}
      - {expr: *firing, eval_time: 45m, exp_samples: []}

  - name: a broker is a moment behind the metadata, then stops applying it
    interval: 1m
    input_series:
      - *controller
      - *broker
      - {series: 'ottla_controller_committed_offset{job="a", instance="c1"}', values: 5+100x70}
      - {series: 'ottla_metadata_applied_offset{job="a", instance="b1"}', values: 0+100x10 1000x20}
    promql_expr_test:
      - {expr: *firing, eval_time: 11m, exp_samples: []}
      - {expr: *firing, eval_time: 12m, exp_samples: [{labels: '{alertname="MetadataBehind"}', value: 1}]}

  - name: a skipped metadata record
    interval: 1m
    input_series:
      - *controller
      - *broker
      - {series: 'ottla_controller_metadata_errors_total{job="a", instance="c1"}', values: _ 1x70}
    promql_expr_test:
      - {expr: *firing, eval_time: 0m, exp_samples: []}
      - {expr: *firing, eval_time: 1m, exp_samples: [{labels: '{alertname="MetadataContradicts"}', value: 1}]}

  - name: one fsync in 200 is slow, and Fetch waits for records
    interval: 1m
    input_series:
      - *controller
      - *broker
      - {series: 'ottla_log_flush_seconds_bucket{job="a", instance="b1", le="0.1"}', values: 0+995x70}
      - {series: 'ottla_log_flush_seconds_bucket{job="a", instance="b1", le="0.25"}', values: 0+1000x70}
      - {series: 'ottla_log_flush_seconds_bucket{job="a", instance="b1", le="+Inf"}', values: 0+1000x70}
      - {series: 'ottla_request_seconds_bucket{job="a", instance="b1", request="Fetch", le="0.5"}', values: 0+100x70}
      - {series: 'ottla_request_seconds_bucket{job="a", instance="b1", request="Fetch", le="1"}', values: 0+1000x70}
      - {series: 'ottla_request_seconds_bucket{job="a", instance="b1", request="Fetch", le="+Inf"}', values: 0+1000x70}
    promql_expr_test:
      - {expr: *firing, eval_time: 30m, exp_samples: []}

  - name: one fsync in 20 is slow
    interval: 1m
    input_series:
      - *controller
      - *broker
      - {series: 'ottla_log_flush_seconds_bucket{job="a", instance="b1", le="0.1"}', values: 0+950x70}
      - {series: 'ottla_log_flush_seconds_bucket{job="a", instance="b1", le="0.25"}', values: 0+1000x70}
      - {series: 'ottla_log_flush_seconds_bucket{job="a", instance="b1", le="+Inf"}', values: 0+1000x70}
    promql_expr_test:
      - {expr: *firing, eval_time: 10m, exp_samples: []}
      - {expr: *firing, eval_time: 11m, exp_samples: [{labels: '{alertname="DiskSlow"}', value: 1}]}

  - name: a burst saturates a disk, then an overload that lasts, and neither blames the disk
    interval: 1m
    input_series:
      - *controller
      - *broker
      - {series: 'ottla_log_dir_write_wait_seconds_total{job="a", instance="b1", directory="/a"}', values: 0+60x3 180x15 240+60x50}
      - {series: 'ottla_log_flush_seconds_bucket{job="a", instance="b1", le="0.1"}', values: 0+1000x19 19000x50}
      - {series: 'ottla_log_flush_seconds_bucket{job="a", instance="b1", le="0.25"}', values: 0+1000x70}
      - {series: 'ottla_log_flush_seconds_bucket{job="a", instance="b1", le="+Inf"}', values: 0+1000x70}
    promql_expr_test:
      - {expr: *firing, eval_time: 12m, exp_samples: []}
      - {expr: *firing, eval_time: 29m, exp_samples: []}
      - {expr: *firing, eval_time: 40m, exp_samples: [{labels: '{alertname="DiskSaturated"}', value: 1}]}

  - name: commits wait for a follower during a burst, then for good
    interval: 1m
    input_series:
      - *controller
      - *broker
      - {series: 'ottla_follower_wait_seconds_total{job="a", instance="b1", follower="3"}', values: 0+60x3 180x15 240+60x50}
    promql_expr_test:
      - {expr: *firing, eval_time: 12m, exp_samples: []}
      - {expr: *firing, eval_time: 40m, exp_samples: [{labels: '{alertname="FollowerSlow"}', value: 1}]}

  - name: a controller's fsync is slow
    interval: 1m
    input_series:
      - *controller
      - *broker
      - {series: 'ottla_controller_log_flush_seconds_bucket{job="a", instance="c1", le="0.25"}', values: 0+950x70}
      - {series: 'ottla_controller_log_flush_seconds_bucket{job="a", instance="c1", le="0.5"}', values: 0+1000x70}
      - {series: 'ottla_controller_log_flush_seconds_bucket{job="a", instance="c1", le="+Inf"}', values: 0+1000x70}
    promql_expr_test:
      - {expr: *firing, eval_time: 5m, exp_samples: []}
      - {expr: *firing, eval_time: 6m, exp_samples: [{labels: '{alertname="ControllerDiskSlow"}', value: 1}]}

  - name: Produce is slow
    interval: 1m
    input_series:
      - *controller
      - *broker
      - {series: 'ottla_request_seconds_bucket{job="a", instance="b1", request="Produce", le="0.5"}', values: 0+950x70}
      - {series: 'ottla_request_seconds_bucket{job="a", instance="b1", request="Produce", le="1"}', values: 0+1000x70}
      - {series: 'ottla_request_seconds_bucket{job="a", instance="b1", request="Produce", le="+Inf"}', values: 0+1000x70}
    promql_expr_test:
      - {expr: *firing, eval_time: 10m, exp_samples: []}
      - {expr: *firing, eval_time: 11m, exp_samples: [{labels: '{alertname="ProduceSlow"}', value: 1}]}

  - name: disk work is refused
    interval: 1m
    input_series:
      - *controller
      - *broker
      - {series: 'ottla_disk_busy_total{job="a", instance="b1"}', values: 0+3x70}
    promql_expr_test:
      - {expr: *firing, eval_time: 5m, exp_samples: []}
      - {expr: *firing, eval_time: 6m, exp_samples: [{labels: '{alertname="DiskTooBusy"}', value: 1}]}

  - name: a burst of errors, then errors that last
    interval: 1m
    input_series:
      - *controller
      - *broker
      - {series: 'ottla_request_errors_total{job="a", instance="b1", request="Produce", error="NOT_ENOUGH_REPLICAS"}', values: 0 5000x18 5060+60x30}
    promql_expr_test:
      - {expr: *firing, eval_time: 11m, exp_samples: []}
      - {expr: *firing, eval_time: 29m, exp_samples: []}
      - {expr: *firing, eval_time: 30m, exp_samples: [{labels: '{alertname="RequestsFail"}', value: 1}]}

  - name: file descriptors run out
    interval: 1m
    input_series:
      - *controller
      - *broker
      - {series: 'ottla_process_open_fds{job="a", instance="b1"}', values: 800 801x70}
      - {series: 'ottla_process_max_fds{job="a", instance="b1"}', values: 1000x70}
    promql_expr_test:
      - {expr: *firing, eval_time: 5m, exp_samples: []}
      - {expr: *firing, eval_time: 6m, exp_samples: [{labels: '{alertname="FileDescriptorsLow"}', value: 1}]}

  - name: a task panics
    interval: 1m
    input_series:
      - *controller
      - *broker
      - {series: 'ottla_process_recent_panics{job="a", instance="b1"}', values: 0x4 1x60}
    promql_expr_test:
      - {expr: *firing, eval_time: 4m, exp_samples: []}
      - {expr: *firing, eval_time: 6m, exp_samples: [{labels: '{alertname="TaskPanicked"}', value: 1}]}

  - name: a certificate enters its last 14 days
    interval: 1m
    input_series:
      - *controller
      - *broker
      - {series: 'ottla_certificate_expiry_seconds{job="a", instance="b1"}', values: 1209600-60x70}
    promql_expr_test:
      - {expr: *firing, eval_time: 5m, exp_samples: []}
      - {expr: *firing, eval_time: 6m, exp_samples: [{labels: '{alertname="CertificateExpires"}', value: 1}]}

  - name: a clock is behind
    interval: 1m
    input_series:
      - *controller
      - *broker
      - {series: 'ottla_clock_ahead_seconds{job="a", instance="b1"}', values: -4 -95x70}
    promql_expr_test:
      - {expr: *firing, eval_time: 5m, exp_samples: []}
      - {expr: *firing, eval_time: 6m, exp_samples: [{labels: '{alertname="ClockWrong"}', value: 1}]}

  - name: the cluster's time is unknown
    interval: 1m
    input_series:
      - *controller
      - *broker
      - {series: 'ottla_deletion_clock_known{job="a", instance="b1"}', values: 1 0x70}
    promql_expr_test:
      - {expr: *firing, eval_time: 10m, exp_samples: []}
      - {expr: *firing, eval_time: 11m, exp_samples: [{labels: '{alertname="ClusterTimeUnknown"}', value: 1}]}

  - name: a stray replica
    interval: 1m
    input_series:
      - *controller
      - *broker
      - {series: 'ottla_aside_bytes{job="a", instance="b1"}', values: 4096x70}
    promql_expr_test:
      - {expr: *firing, eval_time: 59m, exp_samples: []}
      - {expr: *firing, eval_time: 60m, exp_samples: [{labels: '{alertname="DataLiesAside"}', value: 1}]}

  - name: a hanging transaction
    interval: 1m
    input_series:
      - *controller
      - *broker
      - {series: 'ottla_partition_hanging_transactions{job="a", instance="b1"}', values: 1x70}
    promql_expr_test:
      - {expr: *firing, eval_time: 4m, exp_samples: []}
      - {expr: *firing, eval_time: 5m, exp_samples: [{labels: '{alertname="TransactionHangs"}', value: 1}]}

  - name: a mirror link cannot copy a partition
    interval: 1m
    input_series:
      - *controller
      - *broker
      - {series: 'ottla_mirror_stalled_partitions{job="a", instance="b1", link="old"}', values: 1x70}
      - {series: 'ottla_mirror_sync_problems{job="a", instance="b1", link="old"}', values: 0x70}
    promql_expr_test:
      - {expr: *firing, eval_time: 4m, exp_samples: []}
      - {expr: *firing, eval_time: 5m, exp_samples: [{labels: '{alertname="MirrorStalled"}', value: 1}]}

  - name: the object store is down
    interval: 1m
    input_series:
      - *controller
      - *broker
      - {series: 'ottla_tier_store_available{job="a", instance="b1"}', values: 0x70}
      - {series: 'ottla_tier_overdue_seconds{job="a", instance="b1"}', values: 0+60x70}
    promql_expr_test:
      - {expr: *firing, eval_time: 9m, exp_samples: []}
      - {expr: *firing, eval_time: 10m, exp_samples: [{labels: '{alertname="TieringStalled"}', value: 1}]}

  - name: the store's owner is in doubt
    interval: 1m
    input_series:
      - *controller
      - *broker
      - {series: 'ottla_tier_ownership_in_doubt{job="a", instance="b1"}', values: 1x70}
    promql_expr_test:
      - {expr: *firing, eval_time: 9m, exp_samples: []}
      - {expr: *firing, eval_time: 10m, exp_samples: [{labels: '{alertname="TieringStalled"}', value: 1}]}

  - name: a remote segment is damaged
    interval: 1m
    input_series:
      - *controller
      - *broker
      - {series: 'ottla_tier_damaged_objects_total{job="a", instance="b1"}', values: 0x5 1x64}
    promql_expr_test:
      - {expr: *firing, eval_time: 5m, exp_samples: []}
      - {expr: *firing, eval_time: 7m, exp_samples: [{labels: '{alertname="TieredObjectDamaged"}', value: 1}]}
      - {expr: *firing, eval_time: 30m, exp_samples: []}

  - name: Prometheus may not describe the cluster
    interval: 1m
    input_series:
      - *controller
      - *broker
      - {series: 'ottla_metrics_names_withheld{job="a", instance="b1"}', values: 1x70}
    promql_expr_test:
      - {expr: *firing, eval_time: 14m, exp_samples: []}
      - {expr: *firing, eval_time: 16m, exp_samples: [{labels: '{alertname="MetricNamesWithheld"}', value: 1}]}

  - name: a group has stopped
    interval: 1m
    input_series:
      - *controller
      - *broker
      - {series: 'ottla_group_lag_seconds{job="a", instance="b1"}', values: 0+60x70}
    promql_expr_test:
      - {expr: *firing, eval_time: 20m, exp_samples: []}
      - {expr: *firing, eval_time: 21m, exp_samples: [{labels: '{alertname="ConsumerBehind"}', value: 1}]}

  - name: records expire, the coordinator changes, and more records expire
    interval: 1m
    input_series:
      - {series: 'ottla_group_unprocessed_records{job="a", instance="b1"}', values: 500x70 stale}
      - {series: 'ottla_group_unprocessed_records{job="a", instance="b2"}', values: _x73 500x70 600x20}
    promql_expr_test:
      - {expr: &unprocessed 'count(ALERTS{alertname="RecordsNotProcessed", alertstate="firing"})', eval_time: 6m, exp_samples: [{value: 1}]}
      - {expr: *unprocessed, eval_time: 85m, exp_samples: []}
      - {expr: *unprocessed, eval_time: 155m, exp_samples: [{value: 1}]}

  - name: a group is far behind and catches up
    interval: 1m
    input_series:
      - *controller
      - *broker
      - {series: 'ottla_group_lag_seconds{job="a", instance="b1"}', values: 9000-60x70}
    promql_expr_test:
      - {expr: *firing, eval_time: 30m, exp_samples: []}

  - name: a repair, damage without an intact copy, and a scrubber that has stopped
    interval: 1m
    input_series:
      - *controller
      - *broker
      - {series: 'ottla_replica_repairs_total{job="a", instance="b1"}', values: 0x4 1x65}
      - {series: 'ottla_replica_damaged_ranges{job="a", instance="b1"}', values: 0x29 1x9 0x30}
      - {series: 'ottla_replica_unrepairable_ranges{job="a", instance="b1"}', values: 0x29 1x9 0x30}
      - {series: 'ottla_scrub_last_pass_age_seconds{job="a", instance="b1"}', values: 1206600+60x70}
    promql_expr_test:
      - {expr: *firing, eval_time: 6m, exp_samples: [{labels: '{alertname="ReplicaDamaged"}', value: 1}]}
      - {expr: *firing, eval_time: 25m, exp_samples: []}
      - expr: *firing
        eval_time: 31m
        exp_samples:
          - {labels: '{alertname="RecordsUnreadable"}', value: 1}
          - {labels: '{alertname="ReplicaDamaged"}', value: 1}
      - {expr: *firing, eval_time: 55m, exp_samples: [{labels: '{alertname="ScrubberOverdue"}', value: 1}]}
