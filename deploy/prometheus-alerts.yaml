# Alerts for g-counter-server. docs/server-reference.md#alerts explains each alert and what to do about it.
groups:
  - name: g-counter
    rules:
      - alert: GCounterDown
        # A target counts as a g-counter server if it has exported g_counter_build_info within the last day, or if this alert
        # was active for it. The alert therefore keeps firing until the target is back or is removed from Prometheus.
        expr: >-
          absent(g_counter_build_info) or up == 0 and on (instance, job)
          (last_over_time(g_counter_build_info[1d]) or last_over_time(ALERTS{alertname="GCounterDown"}[1d]))
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: Prometheus cannot scrape a g-counter server.
      - alert: GCounterReadOnly
        expr: g_counter_writable == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: '{{ $labels.instance }} accepts no increments.'
      - alert: GCounterRemoved
        expr: g_counter_state{state="out"} == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: '{{ $labels.instance }} was removed from its cluster, but is still running.'
      - alert: GCounterNotServing
        expr: g_counter_state{state=~"joining|draining"} == 1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.instance }} has been {{ $labels.state }} for ten minutes.'
      - alert: GCounterPeerUnreachable
        expr: g_counter_peers{state="unreachable"} > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.instance }} cannot reach {{ $value }} of its peers.'
      - alert: GCounterReplicationLag
        expr: g_counter_replication_lag_seconds > 60
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: 'A peer has been missing changes from {{ $labels.instance }} for {{ $value }} s.'
      - alert: GCounterErrors
        expr: >-
          sum by (instance) (rate(g_counter_http_requests_total{status=~"5.."}[5m]))
          > 0.01 * sum by (instance) (rate(g_counter_http_requests_total[5m]))
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.instance }} answers more than 1% of requests with a 5xx error.'
      - alert: GCounterOverloaded
        expr: >-
          sum by (instance) (rate(g_counter_http_requests_total{status="429"}[5m]))
          > 0.001 * sum by (instance) (rate(g_counter_http_requests_total[5m]))
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.instance }} refuses more than 0.1% of requests with 429.'
      - alert: GCounterSlowDisk
        expr: >-
          histogram_quantile(0.99, sum by (instance, le) (rate(g_counter_flush_duration_seconds_bucket[5m]))) > 0.5
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: 'The p99 commit time of {{ $labels.instance }} is {{ $value }} s.'
      - alert: GCounterBusy
        expr: >-
          histogram_quantile(0.99, sum by (instance, le) (rate(g_counter_event_loop_lag_seconds_bucket[5m]))) > 0.25
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: 'The p99 event loop lag of {{ $labels.instance }} is {{ $value }} s.'
      - alert: GCounterFileDescriptors
        expr: process_open_fds / process_max_fds > 0.9 and on (instance, job) g_counter_build_info
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.instance }} is using more than 90% of its file descriptors.'
      - alert: GCounterLimit
        # The alert comes earlier for visitors, because tokens that limit the amount are already refused at 90%.
        expr: g_counter_limit_used_ratio > 0.9 or g_counter_limit_used_ratio{flag="--max-visitors"} >= 0.8
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.instance }} has used {{ $value | humanizePercentage }} of {{ $labels.flag }}.'
      - alert: GCounterCertificate
        expr: g_counter_certificate_end_time_seconds - time() < 14 * 86400
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: 'The certificate of {{ $labels.instance }} in {{ $labels.flag }} expires in {{ $value | humanizeDuration }}.'
      - alert: GCounterEtcdClaims
        expr: increase(g_counter_etcd_claims_lost_total[30m]) > 2
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.instance }} keeps losing its slot in etcd.'
