# A test of the alerting rules in ../alerts.yml. Each instance has one condition, or none.
rule_files: [alerts.yml]
tests:
  - interval: 1m
    input_series:
      - {series: 'revkv_disk_free_bytes{instance="healthy"}', values: 50000000000-1000000x60}
      - {series: 'revkv_disk_free_bytes{instance="full"}', values: 500000000+0x60}
      - {series: 'revkv_disk_free_bytes{instance="filling"}', values: 50000000000-500000000x60}
      - {series: 'revkv_compaction_failures_total{instance="healthy"}', values: 0+0x30 1+0x30}
      - {series: 'revkv_compaction_failures_total{instance="failing"}', values: 0+1x60}
      - {series: 'revkv_fsync_duration_seconds_bucket{instance="healthy",le="0.01"}', values: 0+100x60}
      - {series: 'revkv_fsync_duration_seconds_bucket{instance="healthy",le="+Inf"}', values: 0+100x60}
      - {series: 'revkv_fsync_duration_seconds_bucket{instance="disk",le="1"}', values: 0+100x60}
      - {series: 'revkv_fsync_duration_seconds_bucket{instance="disk",le="+Inf"}', values: 0+100x60}
      - {series: 'revkv_commit_round_trip_seconds_bucket{instance="network",le="1"}', values: 0+100x60}
      - {series: 'revkv_commit_round_trip_seconds_bucket{instance="network",le="+Inf"}', values: 0+100x60}
      - {series: 'revkv_bucket_limit_rejections_total{instance="healthy",bucket="b"}', values: 0+0x57 1+0x3}
      - {series: 'revkv_bucket_limit_rejections_total{instance="rejecting",bucket="b"}', values: 0+5x60}
      - {series: 'revkv_bucket_cache_age_seconds{instance="healthy",bucket="b"}', values: 10+0x60}
      - {series: 'revkv_bucket_cache_age_seconds{instance="stale",bucket="b"}', values: 0+60x60}
      - {series: 'revkv_write_failures_total{instance="healthy"}', values: 0+0x30 1+0x30}
      - {series: 'revkv_write_failures_total{instance="readonly"}', values: 0+1x60}
      - {series: 'revkv_write_wait_seconds{instance="healthy"}', values: 0.5+0x60}
      - {series: 'revkv_write_wait_seconds{instance="hung"}', values: 0+60x60}
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 1h
        exp_samples:
          - {labels: '{alertname="RevkvDiskNearlyFull",instance="full"}', value: 1}
          - {labels: '{alertname="RevkvDiskNearlyFull",instance="filling"}', value: 1}
          - {labels: '{alertname="RevkvCompactionFailing",instance="failing"}', value: 1}
          - {labels: '{alertname="RevkvSlowCommits",instance="disk"}', value: 1}
          - {labels: '{alertname="RevkvSlowCommits",instance="network"}', value: 1}
          - {labels: '{alertname="RevkvWritesRejected",instance="rejecting"}', value: 1}
          - {labels: '{alertname="RevkvCacheStale",instance="stale"}', value: 1}
          - {labels: '{alertname="RevkvWritesFailing",instance="readonly"}', value: 1}
          - {labels: '{alertname="RevkvWritesHang",instance="hung"}', value: 1}
