apiVersion: kubevirt.io/v1
kind: VirtualMachine
metadata:
  name: db01
  namespace: machines
  annotations: {example.com/version: "@VERSION"}
spec:
  runStrategy: Always
  template:
    spec:
      domain:
        devices:
          disks: [{name: root, disk: {bus: virtio}}]
        resources:
          requests: {memory: 1Gi}
      volumes:
        - {name: root, persistentVolumeClaim: {claimName: db01-root}}
