# Alert rules of Prometheus for a Muster cluster: rule_files: [alerts.yml]. Every metric: docs/reference/metrics.md.
groups:
  - name: muster
    rules:
      - alert: MusterDown
        expr: up{job="muster"} == 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: '{{ $labels.instance }} does not answer, or refuses the key'
      - alert: MusterStoreUnhealthy
        expr: muster_store_healthy == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: The store of the controller cannot be written; no task is taken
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
          summary: 'The disk for tasks of {{ $labels.node }} is {{ $value | humanizePercentage }} full'
      - alert: MusterMemoryFull
        expr: muster_node_memory_usage_ratio > 0.95
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: 'The memory of {{ $labels.node }} is {{ $value | humanizePercentage }} full'
      - alert: MusterGpuHot
        expr: muster_gpu_temperature_celsius > 85
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: 'GPU {{ $labels.gpu }} of {{ $labels.node }} has {{ $value }} °C'
      - alert: MusterGpuLost
        expr: muster_gpu_ok == 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: 'GPU {{ $labels.gpu }} of {{ $labels.node }} is lost, or has no driver'
      - alert: MusterClockDrift
        expr: abs(muster_node_clock_drift_seconds) > 5
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: 'The clock of {{ $labels.node }} is {{ $value }} s off'
      - alert: MusterTasksFail
        expr: increase(muster_state_changes_total{kind="task",state=~"failed|timeout"}[15m]) > 10
        labels: { severity: warning }
        annotations:
          summary: 'More than ten tasks in 15 minutes ended as {{ $labels.state }}'
      - alert: MusterServiceShort
        expr: muster_service_replicas_ready < muster_service_replicas
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: 'Service {{ $labels.service }} has {{ $value }} replicas ready, fewer than it should'
      - alert: MusterControllerCopied
        expr: increase(muster_state_changes_total{kind="cluster",state="copy_found"}[1h]) > 0
        labels: { severity: critical }
        annotations:
          summary: A copy of the controller was started; if nobody of you did that, muster ca regen --compromised
      - alert: MusterQueueStands
        expr: muster_queue_depth > 0 and on(instance) muster_tasks{state="running"} == 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: Tasks wait and none runs; muster why TASK says what is missing
      - alert: MusterControllerSlow
        expr: muster_event_loop_delay_p99_seconds > 0.5
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: The controller is half a second late; its machine has too much to do
