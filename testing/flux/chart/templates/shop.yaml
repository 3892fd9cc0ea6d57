apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: uploads}
spec:
  accessModes: [ReadWriteOnce]
  resources:
    requests: {storage: 1Gi}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  replicas: 1
  # No deadline, or Helm would wait for the condition Progressing, which the lab does not report.
  progressDeadlineSeconds: 2147483647
  selector:
    matchLabels: {app: web}
  template:
    metadata:
      labels: {app: web, version: "{{ .Chart.Version }}"}
    spec:
      containers:
        - name: web
          image: farshore/lab-writer:1
          envFrom: [{secretRef: {name: login}}]
          volumeMounts: [{name: uploads, mountPath: /uploads}]
      volumes:
        - name: uploads
          persistentVolumeClaim: {claimName: uploads}
