# Fedora from a Git repository: a shared-access claim without a volume mode, and the marks of Argo CD.
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: builder-root
  labels: {app.kubernetes.io/instance: builders}
  annotations: {argocd.argoproj.io/sync-wave: "1"}
spec: {accessModes: [ReadWriteMany], resources: {requests: {storage: 16Mi}}}
---
apiVersion: kubevirt.io/v1
kind: VirtualMachine
metadata:
  name: builder
  labels: {app.kubernetes.io/instance: builders}
  annotations: {argocd.argoproj.io/sync-wave: "2"}
spec:
  running: true
  template:
    spec:
      hostname: build-01
      domain:
        machine: {type: q35}
        devices: {disks: [{name: root, disk: {bus: virtio}, bootOrder: 1}]}
      volumes: [{name: root, persistentVolumeClaim: {claimName: builder-root}}]
