# An imported disk whose template names no volume mode, which is Filesystem. The VM has the older field `running`.
apiVersion: kubevirt.io/v1
kind: VirtualMachine
metadata:
  name: alpine
spec:
  running: true
  dataVolumeTemplates:
  - metadata: {name: alpine-root}
    spec:
      source: {registry: {url: "docker://images.example/alpine:3"}}
      pvc: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 16Mi}}}
  template:
    spec:
      terminationGracePeriodSeconds: 0
      domain:
        resources: {requests: {memory: 128Mi}}
        devices: {disks: [{name: root, disk: {bus: virtio}}]}
      volumes: [{name: root, dataVolume: {name: alpine-root}}]
