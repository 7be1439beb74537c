# Prometheus alerting rules for a Muster cluster. Load them with `rule_files: [alerts.yml]`.
# docs/reference/metrics.md lists all metrics.
groups:
  - name: muster
    rules:
      - alert: MusterDown
        expr: up{job="muster"} == 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: '{{ $labels.instance }} is unreachable or rejects the API key'
      - alert: MusterStoreUnhealthy
        expr: muster_store_healthy == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: The controller cannot write to its store and is rejecting new tasks
      - alert: MusterNodeOffline
        expr: muster_node_online == 0 and muster_node_draining == 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: 'Node {{ $labels.node }} is not online'
      - alert: MusterDiskFull
        expr: muster_node_disk_usage_ratio > 0.9
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: 'The task disk on {{ $labels.node }} is {{ $value | humanizePercentage }} full'
      - alert: MusterFileSystemFull
        expr: muster_node_filesystem_usage_ratio > 0.9
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.mountpoint }} on {{ $labels.node }} is {{ $value | humanizePercentage }} full'
      - alert: MusterMemoryFull
        expr: muster_node_memory_usage_ratio > 0.95
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: 'Memory usage on {{ $labels.node }} is {{ $value | humanizePercentage }}'
      - alert: MusterGpuHot
        expr: muster_gpu_temperature_celsius > 85
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: 'GPU {{ $labels.gpu }} on {{ $labels.node }} is at {{ $value }} °C'
      - alert: MusterGpuLost
        expr: muster_gpu_ok == 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: 'GPU {{ $labels.gpu }} on {{ $labels.node }} is lost, has no driver, or cannot run tasks'
      - alert: MusterClockDrift
        expr: abs(muster_node_clock_drift_seconds) > 5
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: 'The clock on {{ $labels.node }} is off by {{ $value }} s'
      - alert: MusterTasksFailing
        expr: increase(muster_state_changes_total{kind="task",state=~"failed|timeout"}[15m]) > 10
        labels: { severity: warning }
        annotations:
          summary: 'More than ten tasks ended in state {{ $labels.state }} within 15 minutes'
      - alert: MusterServiceReplicasMissing
        expr: muster_service_replicas_ready < muster_service_replicas
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: 'Service {{ $labels.service }} has {{ $value }} ready replicas, fewer than desired'
      - alert: MusterControllerCopied
        expr: increase(muster_state_changes_total{kind="cluster",state="copy_found"}[1h]) > 0
        labels: { severity: critical }
        annotations:
          summary: A copy of the controller was started; if unexpected, run `muster ca regen --compromised`
      - alert: MusterBackupStale
        expr: muster_backup_stale == 1
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: The automatic backup is missing or stale; run `muster auto-backup status` for the reason
      - alert: MusterFailoverAtRisk
        expr: muster_controller_ready == 0 and on(instance) muster_controllers_survive_failure == 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: 'Controller {{ $labels.node }} is not ready, so the cluster would not survive another failure'
      - alert: MusterQueueStalled
        expr: muster_queue_depth > 0 and on(instance) muster_tasks{state="running"} == 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: Tasks are queued but none is running; run `muster why TASK` for the reason
      - alert: MusterControllerSlow
        expr: muster_event_loop_delay_p99_seconds > 0.5
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: The controller's event loop delay exceeds 0.5 s; its machine is overloaded
