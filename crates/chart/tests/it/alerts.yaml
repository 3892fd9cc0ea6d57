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

  - name: a failed test failover alerts until one passes, unless it is old or soon deleted
    interval: 1m
    input_series:
      - series: siterecovery_test_failover_end_timestamp_seconds{zone="metro", group="shop", test="friday", result="Failed"}
        values: 0x120
      - series: siterecovery_test_failover_end_timestamp_seconds{zone="metro", group="shop", test="monday", result="Completed"}
        values: _x100 6000x2 stale
      - series: siterecovery_test_failover_end_timestamp_seconds{zone="metro", group="blog", test="old", result="Failed"}
        values: -7200x120
      - series: siterecovery_test_failover_end_timestamp_seconds{zone="metro", group="blog", test="of-a-plan", result="Failed"}
        values: _x3 180x2 stale
    promql_expr_test:
      - expr: count by (test) (ALERTS{alertname=~"SiteRecoveryTestFailed", alertstate="firing"})
        eval_time: 99m
        exp_samples: [{ labels: '{test="friday"}', value: 1 }]
      - expr: count by (test) (ALERTS{alertname=~"SiteRecoveryTestFailed", alertstate="firing"})
        eval_time: 110m
        exp_samples: []
    alert_rule_test:
      - alertname: SiteRecoveryTestFailed
        eval_time: 5m
        exp_alerts:
          - exp_labels: { zone: metro, group: shop, test: friday, severity: warning }
            exp_annotations:
              summary: TestFailover friday of ProtectionGroup shop has failed
              description: "Run: kubectl dr explain tf/friday --zone metro"
              runbook_url: docs/site-recovery/test.md#if-it-differs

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

  - name: a failed failover or drill of Testudo alerts until a later success, unless it is old
    interval: 1m
    input_series:
      - series: testudo_failover_end_timestamp_seconds{namespace="dr", kind="DisasterInstance", name="shop", operation="to-west", type="failover", result="Failed"}
        values: 0x120
      - series: testudo_failover_end_timestamp_seconds{namespace="dr", kind="DisasterInstance", name="shop", operation="first", type="cancel", result="Failed"}
        values: _x80 4800x40
      - series: testudo_failover_end_timestamp_seconds{namespace="dr", kind="DisasterInstance", name="shop", operation="second", type="cancel", result="Completed"}
        values: _x100 6000x20
      - series: testudo_failover_end_timestamp_seconds{namespace="dr", kind="DisasterInstance", name="blog", operation="old", type="failover", result="Failed"}
        values: -7200x120
      - series: testudo_drill_end_timestamp_seconds{namespace="dr", kind="DisasterInstance", name="shop", drill="friday", result="Failed"}
        values: 0x120
      - series: testudo_drill_end_timestamp_seconds{namespace="dr", kind="DisasterInstance", name="shop", drill="monday", result="Completed"}
        values: _x90 5400x2 stale
      - series: testudo_drill_end_timestamp_seconds{namespace="dr", kind="DisasterInstance", name="blog", drill="old", result="Failed"}
        values: -7200x120
    promql_expr_test:
      - expr: count by (operation, drill) (ALERTS{alertname=~"Testudo(Failover|Drill)Failed", alertstate="firing"})
        eval_time: 89m
        exp_samples: [{ labels: '{operation="to-west"}', value: 1 }, { labels: '{drill="friday"}', value: 1 }]
      - expr: count by (operation, drill) (ALERTS{alertname=~"Testudo(Failover|Drill)Failed", alertstate="firing"})
        eval_time: 99m
        exp_samples: [{ labels: '{operation="to-west"}', value: 1 }]
      - expr: count by (operation, drill) (ALERTS{alertname=~"Testudo(Failover|Drill)Failed", alertstate="firing"})
        eval_time: 100m
        exp_samples: []
    alert_rule_test:
      - alertname: TestudoFailoverFailed
        eval_time: 0m
        exp_alerts:
          - exp_labels: { namespace: dr, kind: DisasterInstance, name: shop, operation: to-west, severity: critical }
            exp_annotations:
              summary: Failover to-west of DisasterInstance shop has failed
              description: "Check whether it was rolled back. Run: kubectl dr explain do/dr/to-west"
              runbook_url: docs/testudo/troubleshooting.md#a-failover-failed
      - alertname: TestudoDrillFailed
        eval_time: 5m
        exp_alerts:
          - exp_labels: { namespace: dr, kind: DisasterInstance, name: shop, drill: friday, severity: warning }
            exp_annotations:
              summary: Drill friday of DisasterInstance shop has failed
              description: "Run: kubectl dr explain drill/dr/friday"
              runbook_url: docs/testudo/test.md#if-it-differs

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
              description: Its syncs fail, take too long, or are not scheduled often enough.
              runbook_url: docs/testudo/troubleshooting.md#a-sync-fails

  - name: a relocation that rolled back alerts until its action is removed, unless it is old
    interval: 1m
    input_series:
      - series: ramen_rollback_timestamp_seconds{obj_namespace="apps", obj_name="shop"}
        values: 0x99 stale
      - series: ramen_rollback_timestamp_seconds{obj_namespace="apps", obj_name="blog"}
        values: -7200x120
    promql_expr_test:
      - expr: count by (obj_name) (ALERTS{alertname=~"RamenRelocationFailed", alertstate="firing"})
        eval_time: 99m
        exp_samples: [{ labels: '{obj_name="shop"}', value: 1 }]
      - expr: count by (obj_name) (ALERTS{alertname=~"RamenRelocationFailed", alertstate="firing"})
        eval_time: 100m
        exp_samples: []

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

  - name: an approval alerts at once with its command, until it is given
    interval: 1m
    input_series:
      - series: farshore_plan_approval_deadline_timestamp_seconds{namespace="dr", plan="shop", run="one", step="go-live", pod="a"}
        values: 900x4 stale
      - series: farshore_plan_approval_deadline_timestamp_seconds{namespace="dr", plan="shop", run="one", step="go-live", pod="b"}
        values: 900x4 stale
    alert_rule_test:
      - alertname: RecoveryPlanApprovalWaiting
        eval_time: 0m
        exp_alerts:
          - exp_labels: { namespace: dr, plan: shop, run: one, step: go-live, severity: critical }
            exp_annotations:
              summary: RecoveryPlan dr/shop waits for the approval of step go-live
              description: "The step fails at 1970-01-01 00:15:00 +0000 UTC. Run: kubectl dr -n dr run approve one go-live"
              runbook_url: docs/plans/run.md#3-approve
      - { alertname: RecoveryPlanApprovalWaiting, eval_time: 5m, exp_alerts: [] }

  - name: a failed run alerts until a later run completes, even one that is then deleted
    interval: 1m
    input_series:
      - series: farshore_plan_run_end_timestamp_seconds{namespace="dr", plan="shop", run="earlier", mode="Planned", result="Completed", pod="a"}
        values: -60x200
      - series: farshore_plan_run_end_timestamp_seconds{namespace="dr", plan="shop", run="one", mode="Planned", result="Failed", pod="a"}
        values: 0x200
      - series: farshore_plan_run_end_timestamp_seconds{namespace="dr", plan="shop", run="one", mode="Planned", result="Failed", pod="b"}
        values: 0x200
      # None of these three resolves it.
      - series: farshore_plan_run_end_timestamp_seconds{namespace="dr", plan="shop", run="test", mode="Test", result="Completed", pod="a"}
        values: _x10 600x190
      - series: farshore_plan_run_end_timestamp_seconds{namespace="dr", plan="shop", run="aborted", mode="Planned", result="Aborted", pod="a"}
        values: _x10 600x190
      - series: farshore_plan_run_end_timestamp_seconds{namespace="dr", plan="blog", run="other", mode="Planned", result="Completed", pod="a"}
        values: _x10 600x190
      - series: farshore_plan_run_end_timestamp_seconds{namespace="dr", plan="shop", run="two", mode="Unplanned", result="Completed", pod="a"}
        values: _x150 9000x2 stale
    promql_expr_test:
      - expr: count by (run) (ALERTS{alertname=~"RecoveryPlan(Run|Test)Failed", alertstate="firing"})
        eval_time: 149m
        exp_samples: [{ labels: '{run="one"}', value: 1 }]
      - expr: count by (run) (ALERTS{alertname=~"RecoveryPlan(Run|Test)Failed", alertstate="firing"})
        eval_time: 150m
        exp_samples: []
      - expr: count by (run) (ALERTS{alertname=~"RecoveryPlan(Run|Test)Failed", alertstate="firing"})
        eval_time: 190m
        exp_samples: []
    alert_rule_test:
      - alertname: RecoveryPlanRunFailed
        eval_time: 0m
        exp_alerts:
          - exp_labels: { namespace: dr, plan: shop, run: one, mode: Planned, severity: critical }
            exp_annotations:
              summary: Planned run one of RecoveryPlan dr/shop has failed
              description: "Its record shows where each workload is. Run: kubectl dr -n dr run status one"
              runbook_url: docs/plans/run.md#if-it-differs

  - name: failed runs and tests from before an upgrade do not alert
    interval: 1m
    input_series:
      - series: farshore_plan_run_end_timestamp_seconds{namespace="dr", plan="shop", run="one", mode="Planned", result="Failed", pod="a"}
        values: -7200x20
      - series: farshore_plan_run_end_timestamp_seconds{namespace="dr", plan="shop", run="test", mode="Test", result="Failed", pod="a"}
        values: -7200x20
    promql_expr_test:
      - expr: count by (run) (ALERTS{alertname=~"RecoveryPlan(Run|Test)Failed", alertstate="firing"})
        eval_time: 0m
        exp_samples: []
      - expr: count by (run) (ALERTS{alertname=~"RecoveryPlan(Run|Test)Failed", alertstate="firing"})
        eval_time: 20m
        exp_samples: []

  - name: a failed test of a plan alerts again after an outage of the operator, until it is deleted or one passes
    interval: 1m
    input_series:
      - series: farshore_plan_run_end_timestamp_seconds{namespace="dr", plan="shop", run="one", mode="Test", result="Failed", pod="a"}
        values: 0x69 stale _x29 0x19 stale
      - series: farshore_plan_run_end_timestamp_seconds{namespace="dr", plan="blog", run="two", mode="Test", result="Failed", pod="a"}
        values: _x5 300x125
      - series: farshore_plan_run_end_timestamp_seconds{namespace="dr", plan="blog", run="three", mode="Test", result="Completed", pod="a"}
        values: _x20 1200x110
    promql_expr_test:
      - expr: count by (run) (ALERTS{alertname=~"RecoveryPlan(Run|Test)Failed", alertstate="firing"})
        eval_time: 10m
        exp_samples: [{ labels: '{run="one"}', value: 1 }, { labels: '{run="two"}', value: 1 }]
      - expr: count by (run) (ALERTS{alertname=~"RecoveryPlan(Run|Test)Failed", alertstate="firing"})
        eval_time: 110m
        exp_samples: [{ labels: '{run="one"}', value: 1 }]
      - expr: count by (run) (ALERTS{alertname=~"RecoveryPlan(Run|Test)Failed", alertstate="firing"})
        eval_time: 120m
        exp_samples: []
    alert_rule_test:
      - alertname: RecoveryPlanTestFailed
        eval_time: 0m
        exp_alerts:
          - exp_labels: { namespace: dr, plan: shop, run: one, severity: warning }
            exp_annotations:
              summary: Test one of RecoveryPlan dr/shop has failed
              description: "Run: kubectl dr -n dr run status one"
              runbook_url: docs/plans/test.md#see-the-result

  - name: a hold that disarms a witness alerts no one, and a witness that stays disarmed does, whatever its reasons
    interval: 1m
    input_series:
      - series: siterecovery_witness_armed{zone="metro", group="held", reason="Armed"}
        values: 1x9 stale _x4 1x20
      - series: siterecovery_witness_armed{zone="metro", group="held", reason="ReplicationHeld"}
        values: _x10 0x4 stale
      - series: siterecovery_witness_armed{zone="metro", group="cut", reason="ClusterUnreachable"}
        values: 0x9 stale
      - series: siterecovery_witness_armed{zone="metro", group="cut", reason="WritesSuspended"}
        values: _x10 0x20
    promql_expr_test:
      - expr: count by (alertname, group) (ALERTS{alertname=~"SiteRecovery(WitnessNotArmed|GuestsPaused)", alertstate="firing"})
        eval_time: 16m
        exp_samples:
          - { labels: '{alertname="SiteRecoveryWitnessNotArmed", group="cut"}', value: 1 }
          - { labels: '{alertname="SiteRecoveryGuestsPaused", group="cut"}', value: 1 }

  - name: with OpenShift's labels, alerts name the object's namespace, and plans of one name stay apart
    interval: 1m
    input_series:
      - series: farshore_plan_run_end_timestamp_seconds{namespace="system", exported_namespace="a", plan="shop", run="one", mode="Planned", result="Failed"}
        values: 0x100
      - series: farshore_plan_run_end_timestamp_seconds{namespace="system", exported_namespace="b", plan="shop", run="one", mode="Planned", result="Completed"}
        values: _x10 600x90
      - series: siterecovery_drbd_split_brain{namespace="system", exported_namespace="shop", vm="db01"}
        values: 1x100
    alert_rule_test:
      - alertname: RecoveryPlanRunFailed
        eval_time: 90m
        exp_alerts:
          - exp_labels: { namespace: system, exported_namespace: a, plan: shop, run: one, mode: Planned, severity: critical }
            exp_annotations:
              summary: Planned run one of RecoveryPlan a/shop has failed
              description: "Its record shows where each workload is. Run: kubectl dr -n a run status one"
              runbook_url: docs/plans/run.md#if-it-differs
      - alertname: SiteRecoverySplitBrain
        eval_time: 1m
        exp_alerts:
          - exp_labels: { namespace: system, exported_namespace: shop, vm: db01, severity: critical }
            exp_annotations:
              summary: "shop/db01: both sites wrote to its disks"
              description: Replication has stopped until you choose the side to keep.
              runbook_url: docs/site-recovery/troubleshooting.md#split-brain

  - name: the zone controller and a manager count as down only by their own metrics, and a zone's rules ignore other zones
    interval: 1m
    input_series:
      - { series: 'farshore_build_info{process="protectionzone"}', values: 1x9 stale _x49 1x40 }
      - { series: 'siterecovery_zone_ready{zone="metro"}', values: 1x9 stale _x49 1x40 }
      - { series: 'siterecovery_ports_total{zone="metro"}', values: _x70 100x30 }
      - { series: 'siterecovery_ports_total{zone="other"}', values: 100x100 }
      - { series: 'siterecovery_rpo_violated{zone="other", group="shop"}', values: 1x100 }
    promql_expr_test:
      - expr: count by (alertname, zone) (ALERTS{alertname=~"SiteRecovery(.*Silent|RPOViolated)", alertstate="firing"})
        eval_time: 55m
        exp_samples:
          - { labels: '{alertname="SiteRecoveryManagerSilent", zone="metro"}', value: 1 }
          - { labels: '{alertname="SiteRecoveryZoneControllerSilent", zone="metro"}', value: 1 }
      - expr: ALERTS{alertname=~"SiteRecovery(.*Silent|RPOViolated)"}
        eval_time: 75m
        exp_samples: []

  - name: a credential's problem is one alert for each site after 15 minutes, until the credential is renewed
    interval: 1m
    input_series:
      - { series: 'ramen_cluster_credential_problem{obj_name="east", pod="a"}', values: 1x9 0x40 }
      - { series: 'ramen_cluster_credential_problem{obj_name="west", pod="a"}', values: 1x29 0x20 }
      - { series: 'ramen_cluster_credential_problem{obj_name="west", pod="b"}', values: 1x29 0x20 }
      - { series: 'farshore_plan_credential_problem{namespace="system", exported_namespace="dr", plan="shop", cluster="east"}', values: 1x9 0x40 }
      - { series: 'farshore_plan_credential_problem{namespace="system", exported_namespace="dr", plan="shop", cluster="west"}', values: 1x29 0x20 }
    promql_expr_test:
      - { expr: 'ALERTS{alertname=~".*CredentialProblem", alertstate="firing"}', eval_time: 9m, exp_samples: [] }
      - { expr: 'ALERTS{alertname=~".*CredentialProblem"}', eval_time: 31m, exp_samples: [] }
    alert_rule_test:
      - alertname: RamenCredentialProblem
        eval_time: 16m
        exp_alerts:
          - exp_labels: { obj_name: west, severity: warning }
            exp_annotations:
              summary: The credential of DRCluster west is rejected, or expires soon
              description: Failover needs it. The condition CredentialProblem has the cause.
              runbook_url: docs/operations/monitoring.md#ramen
      - alertname: RecoveryPlanCredentialProblem
        eval_time: 16m
        exp_alerts:
          - exp_labels: { namespace: system, exported_namespace: dr, plan: shop, cluster: west, severity: warning }
            exp_annotations:
              summary: The credential of RecoveryPlan dr/shop for west is rejected, or expires soon
              description: Its runs need it. The condition CredentialProblem.west has the cause.
              runbook_url: docs/operations/monitoring.md#recovery-plans
