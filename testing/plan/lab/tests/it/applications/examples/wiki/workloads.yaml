# Source: wiki/templates/workloads.yaml
apiVersion: v1
kind: ConfigMap
metadata: {name: wiki}
data: {title: Wiki}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: wiki}
spec:
  serviceName: wiki
  selector: {matchLabels: {app: wiki}}
  template:
    metadata: {labels: {app: wiki}}
    spec:
      serviceAccountName: wiki
      securityContext: {runAsNonRoot: true, fsGroup: 1001}
      containers:
        - name: wiki
          image: example.com/wiki:1
          envFrom: [{configMapRef: {name: wiki}}, {secretRef: {name: made-by-the-hook}}]
          volumeMounts: [{name: pages, mountPath: /pages}]
  volumeClaimTemplates:
    - metadata: {name: pages}
      spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
---
apiVersion: batch/v1
kind: CronJob
metadata: {name: reindex}
spec:
  schedule: "0 2 * * *"
  jobTemplate: {spec: {template: {spec: {restartPolicy: Never, containers: [{name: reindex, image: example.com/wiki:1}]}}}}
---
apiVersion: batch/v1
kind: Job
metadata: {name: migrate, annotations: {helm.sh/hook: "pre-install,pre-upgrade"}}
spec: {template: {spec: {restartPolicy: Never, containers: [{name: migrate, image: example.com/wiki:1}]}}}
---
apiVersion: v1
kind: Pod
metadata: {name: test-connection, annotations: {helm.sh/hook: test}}
spec: {restartPolicy: Never, containers: [{name: test, image: example.com/wiki:1}]}
