# A configuration of Alertmanager that sends Farshore's alerts to a webhook. It is not a Kubernetes manifest.
# Set the URL at the end. docs/operations/prometheus.md shows how to give it to the Prometheus Operator.
route:
  # This drops all other alerts. If you have a configuration already, add the routes and the receiver below to it.
  receiver: none
  routes:
    - receiver: farshore
      matchers:
        - alertname =~ "(SiteRecovery|Testudo|Ramen|RecoveryPlan|Farshore).+"
      group_by: [alertname, namespace, exported_namespace]
      # An approval times out after 15 minutes by default, so do not wait for the usual 5.
      group_wait: 10s
      group_interval: 1m
      repeat_interval: 4h
      routes:
        - matchers:
            - alertname = "RecoveryPlanApprovalWaiting"
          repeat_interval: 5m
    # The alerts that keep RamenDR's names have no common prefix.
    - receiver: farshore
      matchers:
        - alertname =~ "GlobalActionConsensusBlocked|WorkloadUnprotected|VolumeSynchronizationDelay|DRActionStalled|ApplicationCleanupPending|UnsupportedConsistencyGroupingEnabled"
      group_by: [alertname, obj_namespace]
receivers:
  - name: none
  - name: farshore
    webhook_configs:
      - url: https://hooks.example/farshore
        send_resolved: true
