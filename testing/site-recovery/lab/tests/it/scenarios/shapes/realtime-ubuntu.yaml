# Real-time Ubuntu on a prepared node, with huge pages and node-local storage.
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: controller-root}
spec: {storageClassName: lab-local, accessModes: [ReadWriteOnce], volumeMode: Block, resources: {requests: {storage: 16Mi}}}
---
apiVersion: kubevirt.io/v1
kind: VirtualMachine
metadata:
  name: controller
spec:
  runStrategy: Always
  template:
    metadata:
      annotations: {cpu-load-balancing.crio.io: disable}
    spec:
      nodeSelector: {example.com/realtime: "true"}
      tolerations: [{key: example.com/realtime, operator: Exists}]
      domain:
        cpu: {cores: 2, model: host-passthrough, dedicatedCpuPlacement: true, isolateEmulatorThread: true, realtime: {}}
        memory: {guest: 2Gi, hugepages: {pageSize: 1Gi}}
        devices: {autoattachMemBalloon: false, disks: [{name: root, disk: {bus: virtio}}]}
      volumes: [{name: root, persistentVolumeClaim: {claimName: controller-root}}]
