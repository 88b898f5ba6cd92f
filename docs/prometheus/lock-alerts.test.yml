# promtool test rules lock-alerts.test.yml
rule_files: [lock-alerts.yml]
tests:
  - name: each instance has one problem, except for the contended one
    interval: 1m
    input_series:
      - { series: 'lock_backend_errors_total{instance="waiting",operation="acquire"}', values: 0+30x10 }
      - series: 'lock_backend_request_duration_seconds_count{instance="waiting",operation="acquire"}'
        values: 0+30x10
      - { series: 'lock_acquisitions_total{instance="cron",outcome="unavailable"}', values: 0x7 1x2 }
      - { series: 'lock_extensions_total{instance="extending",outcome="failed"}', values: 0x8 3x1 }
      - { series: 'lock_extensions_total{instance="extending",outcome="extended"}', values: 0+6x10 }
      - { series: 'lock_losses_total{instance="losing",reason="expired"}', values: 0x8 1x1 }
      - { series: 'lock_oldest_held_age_seconds{instance="stuck"}', values: 3300+60x10 }
      - { series: 'lock_acquisitions_total{instance="contended",outcome="acquired"}', values: 0+1x10 }
      - { series: 'lock_acquisitions_total{instance="contended",outcome="timeout"}', values: 0+100x10 }
      - { series: 'lock_acquisitions_total{instance="contended",outcome="unavailable"}', values: 0x10 }
      - { series: 'lock_losses_total{instance="contended",reason="closed"}', values: 0x8 1x1 }
      - { series: 'lock_oldest_held_age_seconds{instance="contended"}', values: 0+60x10 }
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - { labels: '{alertname="LockAcquisitionsFailing",instance="waiting"}', value: 1 }
          - { labels: '{alertname="LockAcquisitionsFailing",instance="cron"}', value: 1 }
          - { labels: '{alertname="LockExtensionsFailing",instance="extending"}', value: 1 }
          - { labels: '{alertname="LockLost",instance="losing"}', value: 1 }
          - { labels: '{alertname="LockHeldTooLong",instance="stuck"}', value: 1 }
