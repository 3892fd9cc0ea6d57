apiVersion: v1
kind: ConfigMap
metadata:
  name: release
  labels: {app.kubernetes.io/instance: shop}
data:
  installedOn: "{{ .Values.installedOn }}"
  runsOn: "{{ .Values.runsOn }}"
---
# No workload mounts it.
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: archive
  labels: {app.kubernetes.io/instance: shop}
spec:
  storageClassName: topolvm
  accessModes: [ReadWriteOnce]
  resources:
    requests: {storage: 64Mi}
