# Cases for `promtool test rules`: alerts that wait too long for a test with a running Prometheus.
rule_files: [rules.json]
tests:
  - name: a process counts as down five minutes after its last replica, and no longer when it is back
    interval: 1m
    input_series:
      - series: farshore_build_info{process="testudo-operator", pod="a"}
        values: 1x4 stale
      - series: farshore_build_info{process="testudo-operator", pod="b"}
        values: 1x14 stale _x9 1x5
    promql_expr_test:
      - { expr: 'ALERTS{alertname="TestudoOperatorDown"}', eval_time: 14m, exp_samples: [] }
      - expr: count(ALERTS{alertname="TestudoOperatorDown", alertstate="firing"})
        eval_time: 21m
        exp_samples: [{ value: 1 }]
      - { expr: 'ALERTS{alertname="TestudoOperatorDown"}', eval_time: 27m, exp_samples: [] }

  - name: reconcile errors alert only if they go on
    interval: 1m
    input_series:
      - series: farshore_reconcile_errors_total{process="ramen-hub", kind="DRPolicy", namespace="ramen-system"}
        values: 0 50x30
      - series: farshore_reconcile_errors_total{process="ramen-hub", kind="DRCluster", namespace="ramen-system"}
        values: 0+1x30
    promql_expr_test:
      - expr: count by (kind) (count_over_time(ALERTS{alertname="RamenHubReconcileErrors", alertstate="firing"}[30m]))
        eval_time: 30m
        exp_samples: [{ labels: '{kind="DRCluster"}', value: 1 }]

  - name: an old standby is one alert, however many replicas report it
    interval: 1m
    input_series:
      - series: testudo_instance_rpo_seconds{name="shop", namespace="disaster-system", pod="a"}
        values: 10800x10
      - series: testudo_instance_rpo_seconds{name="shop", namespace="disaster-system", pod="b"}
        values: 10800x10
      - series: testudo_instance_rpo_seconds{name="blog", namespace="disaster-system", pod="a"}
        values: 7200x10
    alert_rule_test:
      - alertname: TestudoRPOExceeded
        eval_time: 6m
        exp_alerts:
          - exp_labels: { name: shop, namespace: disaster-system, severity: critical }
            exp_annotations:
              summary: The standby of DisasterInstance shop is 3h 0m 0s old
              description: Its syncs fail, take too long, or have no schedule.
              runbook_url: docs/testudo/troubleshooting.md#a-sync-fails

  - name: an instance that is not protected is not also reported as not recoverable
    interval: 1m
    input_series:
      - { series: 'testudo_instance_protected{name="shop"}', values: 0x40 }
      - { series: 'testudo_instance_recoverable{name="shop"}', values: 0x40 }
      - { series: 'testudo_instance_protected{name="blog"}', values: 1x40 }
      - { series: 'testudo_instance_recoverable{name="blog"}', values: 0x40 }
    promql_expr_test:
      - expr: count by (alertname, name) (ALERTS{alertname=~"TestudoInstance.*", alertstate="firing"})
        eval_time: 35m
        exp_samples:
          - { labels: '{alertname="TestudoInstanceNotProtected", name="shop"}', value: 1 }
          - { labels: '{alertname="TestudoInstanceNotRecoverable", name="blog"}', value: 1 }
