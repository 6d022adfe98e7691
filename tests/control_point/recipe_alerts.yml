# Cases for `promtool test rules`. Each compares the complete set of firing alerts, so an alert that
# fires too early, or for the healthy board b, fails the case.
rule_files:
  - ../../docs/operating/prometheus/alerts.yml

tests:
  - name: a board goes offline, and another stops reporting its state
    interval: 1m
    input_series:
      - { series: 'up{job="roundel", instance="a"}', values: 0x10 }
      - { series: 'up{job="roundel", instance="b"}', values: 1x10 }
      - { series: 'up{job="roundel", instance="c"}', values: 1x10 }
      - { series: 'up{job="printer", instance="d"}', values: 0x10 }
      - { series: 'roundel_members{job="roundel", instance="b"}', values: 3x10 }
      - { series: 'roundel_members_alive{job="roundel", instance="b"}', values: 2x10 }
    promql_expr_test:
      - expr: &firing count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 4m
      - expr: *firing
        eval_time: 5m
        exp_samples:
          - { labels: '{alertname="RoundelBoardUnreachable", instance="a"}', value: 1 }
          - { labels: '{alertname="RoundelBoardUnresponsive", instance="c"}', value: 1 }
          - { labels: '{alertname="RoundelMemberOffline"}', value: 1 }

  - name: one restart is normal, three are not
    interval: 1m
    input_series:
      - { series: 'roundel_boot{job="roundel", instance="a"}', values: 7 8 9 10x40 }
      - { series: 'roundel_boot{job="roundel", instance="b"}', values: 7 8x42 }
    promql_expr_test:
      - expr: *firing
        eval_time: 5m
        exp_samples:
          - { labels: '{alertname="RoundelBoardRestarting", instance="a"}', value: 1 }
      - { expr: *firing, eval_time: 40m }

  - name: a board without storage is not also reported as full
    interval: 1m
    input_series:
      - { series: 'roundel_diskless{job="roundel", instance="a"}', values: 1x20 }
      - { series: 'roundel_diskless{job="roundel", instance="b"}', values: 0x20 }
      - { series: 'roundel_diskless{job="roundel", instance="c"}', values: 0x20 }
      - { series: 'roundel_store_free_bytes{job="roundel", instance="a"}', values: 0x20 }
      - { series: 'roundel_store_free_bytes{job="roundel", instance="b"}', values: 2147483648x20 }
      - { series: 'roundel_store_free_bytes{job="roundel", instance="c"}', values: 1342177280x20 }
    promql_expr_test:
      - expr: *firing
        eval_time: 15m
        exp_samples:
          - { labels: '{alertname="RoundelBoardDiskless", instance="a"}', value: 1 }
          - { labels: '{alertname="RoundelDiskSpaceLow", instance="c"}', value: 1 }
    alert_rule_test:
      - alertname: RoundelDiskSpaceLow
        eval_time: 15m
        exp_alerts:
          - exp_labels: { job: roundel, instance: c, severity: warning }
            exp_annotations:
              summary: c has 1.25GiB free.
              description: Free some space before the board starts to refuse puts.

  - name: damage is reported for an hour, whether found at startup or later
    interval: 1m
    input_series:
      - { series: 'roundel_store_corrupt_total{job="roundel", instance="a"}', values: 0 0 1x70 }
      - { series: 'roundel_store_corrupt_total{job="roundel", instance="b"}', values: 0x72 }
      - { series: 'roundel_logs_damaged_total{job="roundel", instance="b"}', values: 0x72 }
      - { series: 'roundel_logs_damaged_total{job="roundel", instance="c"}', values: 1x72 }
      - { series: 'roundel_uptime_seconds{job="roundel", instance="b"}', values: 0+60x72 }
      - { series: 'roundel_uptime_seconds{job="roundel", instance="c"}', values: 0+60x72 }
    promql_expr_test:
      - expr: *firing
        eval_time: 30m
        exp_samples:
          - { labels: '{alertname="RoundelStoreDamaged", instance="a"}', value: 1 }
          - { labels: '{alertname="RoundelStoreDamaged", instance="c"}', value: 1 }
      - { expr: *firing, eval_time: 70m }

  - name: failed puts are reported, and gets of missing keys are not
    interval: 1m
    input_series:
      - series: 'roundel_operations_total{job="roundel", instance="a", operation="put", outcome="ok"}'
        values: 0+8x20
      - series: 'roundel_operations_total{job="roundel", instance="a", operation="put", outcome="error"}'
        values: 0+2x20
      - series: 'roundel_operations_total{job="roundel", instance="b", operation="put", outcome="ok"}'
        values: 0+99x20
      - series: 'roundel_operations_total{job="roundel", instance="b", operation="put", outcome="error"}'
        values: 0+1x20
      - series: 'roundel_operations_total{job="roundel", instance="b", operation="get", outcome="error"}'
        values: 0+500x20
    promql_expr_test:
      - expr: *firing
        eval_time: 15m
        exp_samples:
          - { labels: '{alertname="RoundelPutsFailing", instance="a"}', value: 1 }

  - name: missing replicas and problems are reported only if they last
    interval: 1m
    input_series:
      - { series: 'roundel_under_replicated{job="roundel", instance="a"}', values: 12x20 }
      - { series: 'roundel_under_replicated{job="roundel", instance="b"}', values: 12x10 0x9 }
      - { series: 'roundel_problems{job="roundel", instance="a"}', values: 1x20 }
      - { series: 'roundel_problems{job="roundel", instance="b"}', values: 1x10 0x9 }
    promql_expr_test:
      - { expr: *firing, eval_time: 10m }
      - expr: *firing
        eval_time: 15m
        exp_samples:
          - { labels: '{alertname="RoundelUnderReplicated", instance="a"}', value: 1 }
          - { labels: '{alertname="RoundelProblemReported", instance="a"}', value: 1 }
