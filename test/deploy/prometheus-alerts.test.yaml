# promtool test rules test/deploy/prometheus-alerts.test.yaml
rule_files: [../../deploy/prometheus-alerts.yaml]
evaluation_interval: 1m
tests:
  - interval: 1m
    input_series:
      - { series: 'g_counter_build_info{instance="a",job="g-counter"}', values: '1x30' }
      - { series: 'up{instance="a",job="g-counter"}', values: '1x30' }
      - { series: 'g_counter_writable{instance="a"}', values: '1x9 0x20' }
      - { series: 'g_counter_state{instance="a",state="joining"}', values: '1x12 0x17' }
      - { series: 'g_counter_state{instance="a",state="serving"}', values: '0x12 1x7 0x9' }
      - { series: 'g_counter_state{instance="a",state="out"}', values: '0x20 1x9' }
      - { series: 'g_counter_peers{instance="a",state="unreachable"}', values: '0x9 1x20' }
      - { series: 'g_counter_replication_lag_seconds{instance="a"}', values: '0x9 90x20' }
      - { series: 'g_counter_http_requests_total{instance="a",status="200"}', values: '0+98x30' }
      - { series: 'g_counter_http_requests_total{instance="a",status="503"}', values: '0+2x30' }
      - { series: 'g_counter_http_requests_total{instance="a",status="429"}', values: '0x9 1+1x20' }
      - { series: 'process_open_fds{instance="a",job="g-counter"}', values: '10x9 95x20' }
      - { series: 'process_max_fds{instance="a",job="g-counter"}', values: '100x30' }
      - { series: 'g_counter_limit_used_ratio{instance="a",flag="--max-counters"}', values: '0.85x20 0.95x9' }
      - { series: 'g_counter_limit_used_ratio{instance="a",flag="--max-visitors"}', values: '0.79x9 0.8x20' }
      # The certificate expires two weeks and ten minutes after the start of the test.
      - {
          series: 'g_counter_certificate_end_time_seconds{instance="a",flag="--tls-cert"}',
          values: '1210200x30',
        }
      - { series: 'g_counter_etcd_claims_lost_total{instance="a"}', values: '0x9 1+1x20' }
    alert_rule_test:
      - { eval_time: 9m, alertname: GCounterReadOnly, exp_alerts: [] }
      - { eval_time: 9m, alertname: GCounterPeerUnreachable, exp_alerts: [] }
      - { eval_time: 25m, alertname: GCounterDown, exp_alerts: [] }
      - eval_time: 25m
        alertname: GCounterReadOnly
        exp_alerts:
          - exp_labels: { severity: critical, instance: a }
            exp_annotations: { summary: a accepts no increments. }
      - eval_time: 11m
        alertname: GCounterNotServing
        exp_alerts:
          - exp_labels: { severity: warning, instance: a, state: joining }
            exp_annotations: { summary: a has been joining for ten minutes. }
      - { eval_time: 15m, alertname: GCounterNotServing, exp_alerts: [] }
      - { eval_time: 15m, alertname: GCounterRemoved, exp_alerts: [] }
      - eval_time: 25m
        alertname: GCounterRemoved
        exp_alerts:
          - exp_labels: { severity: critical, instance: a, state: out }
            exp_annotations: { summary: 'a was removed from its cluster, but is still running.' }
      - eval_time: 25m
        alertname: GCounterPeerUnreachable
        exp_alerts:
          - exp_labels: { severity: warning, instance: a, state: unreachable }
            exp_annotations: { summary: a cannot reach 1 of its peers. }
      - eval_time: 25m
        alertname: GCounterReplicationLag
        exp_alerts:
          - exp_labels: { severity: warning, instance: a }
            exp_annotations: { summary: A peer has been missing changes from a for 90 s. }
      - eval_time: 25m
        alertname: GCounterErrors
        exp_alerts:
          - exp_labels: { severity: warning, instance: a }
            exp_annotations:
              summary: a answers more than 1% of requests with a 5xx error.
      - { eval_time: 9m, alertname: GCounterOverloaded, exp_alerts: [] }
      - eval_time: 25m
        alertname: GCounterOverloaded
        exp_alerts:
          - exp_labels: { severity: warning, instance: a }
            exp_annotations: { summary: a refuses more than 0.1% of requests with 429. }
      - eval_time: 25m
        alertname: GCounterFileDescriptors
        exp_alerts:
          - exp_labels: { severity: warning, instance: a, job: g-counter }
            exp_annotations: { summary: a is using more than 90% of its file descriptors. }
      - { eval_time: 9m, alertname: GCounterLimit, exp_alerts: [] }
      - eval_time: 20m
        alertname: GCounterLimit
        exp_alerts:
          - &visitors
            exp_labels: { severity: warning, instance: a, flag: --max-visitors }
            exp_annotations: { summary: a has used 80% of --max-visitors. }
      - eval_time: 28m
        alertname: GCounterLimit
        exp_alerts:
          - *visitors
          - exp_labels: { severity: warning, instance: a, flag: --max-counters }
            exp_annotations: { summary: a has used 95% of --max-counters. }
      - { eval_time: 5m, alertname: GCounterCertificate, exp_alerts: [] }
      - eval_time: 25m
        alertname: GCounterCertificate
        exp_alerts:
          - exp_labels: { severity: warning, instance: a, flag: --tls-cert }
            exp_annotations: { summary: The certificate of a in --tls-cert expires in 13d 23h 45m 0s. }
      - { eval_time: 9m, alertname: GCounterEtcdClaims, exp_alerts: [] }
      - eval_time: 25m
        alertname: GCounterEtcdClaims
        exp_alerts:
          - exp_labels: { severity: warning, instance: a }
            exp_annotations: { summary: a keeps losing its slot in etcd. }
  - interval: 1m
    input_series:
      - { series: 'g_counter_build_info{instance="a",job="g-counter"}', values: '1x9' }
      - { series: 'up{instance="a",job="g-counter"}', values: '1x9 0x2000 1x20' }
      - { series: 'up{instance="other",job="other"}', values: '0x2030' }
    alert_rule_test:
      - { eval_time: 9m, alertname: GCounterDown, exp_alerts: [] }
      # The alert keeps firing until the server answers. After a day, only the alert itself still identifies the server.
      - &down
        eval_time: 25m
        alertname: GCounterDown
        exp_alerts:
          - exp_labels: { severity: critical }
            exp_annotations: { summary: Prometheus cannot scrape a g-counter server. }
          - exp_labels: { severity: critical, instance: a, job: g-counter }
            exp_annotations: { summary: Prometheus cannot scrape a g-counter server. }
      - { <<: *down, eval_time: 30h }
      - eval_time: 2025m
        alertname: GCounterDown
        exp_alerts:
          - exp_labels: { severity: critical }
            exp_annotations: { summary: Prometheus cannot scrape a g-counter server. }
