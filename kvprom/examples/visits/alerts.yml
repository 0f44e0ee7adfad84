# Alerting rules for the metrics of kvprom. Adjust the thresholds to your disks and your network.
groups:
  - name: revkv
    rules:
      - alert: RevkvDiskNearlyFull
        expr: revkv_disk_free_bytes < 1e9 or predict_linear(revkv_disk_free_bytes[1h], 4 * 3600) < 0
        for: 10m
        annotations:
          summary: The disk has less than 1 GB free, or will be full in four hours. Writes will then fail.
      - alert: RevkvCompactionFailing
        expr: increase(revkv_compaction_failures_total[10m]) > 0
        for: 15m
        annotations:
          summary: Garbage accumulates. The Logger of the database reports the cause.
      - alert: RevkvSlowCommits
        expr: >
          histogram_quantile(0.99, rate(revkv_fsync_duration_seconds_bucket[5m])) > 0.5 or
          histogram_quantile(0.99, rate(revkv_commit_round_trip_seconds_bucket[5m])) > 0.5
        for: 10m
        annotations:
          summary: One in 100 fsyncs or round trips takes more than half a second.
      - alert: RevkvWritesFailing
        expr: increase(revkv_write_failures_total[5m]) > 0
        for: 1m
        annotations:
          summary: The store fails writes, for example because the disk is full or read-only.
      - alert: RevkvWritesHang
        expr: revkv_write_wait_seconds > 15
        for: 1m
        annotations:
          summary: A write or an fsync has waited for the disk for more than 15 seconds.
      - alert: RevkvWritesRejected
        expr: increase(revkv_bucket_limit_rejections_total[5m]) > 0
        for: 10m
        annotations:
          summary: Bucket {{ $labels.bucket }} is full, or receives values that are too large.
      - alert: RevkvCacheStale
        expr: revkv_bucket_cache_age_seconds > 30
        for: 1m
        annotations:
          summary: Reads of bucket {{ $labels.bucket }} may miss the writes of other processes.
