# Two VMs of a guest cluster write to one disk.
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: quorum}
spec: {accessModes: [ReadWriteMany], volumeMode: Block, resources: {requests: {storage: 16Mi}}}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: left-root}
spec: {accessModes: [ReadWriteOnce], volumeMode: Block, resources: {requests: {storage: 16Mi}}}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: right-root}
spec: {accessModes: [ReadWriteOnce], volumeMode: Block, resources: {requests: {storage: 16Mi}}}
---
apiVersion: kubevirt.io/v1
kind: VirtualMachine
metadata:
  name: left
spec:
  runStrategy: Always
  template:
    spec:
      domain:
        devices: {disks: [{name: root, disk: {bus: virtio}}, {name: quorum, disk: {bus: virtio}, shareable: true}]}
      volumes:
      - {name: root, persistentVolumeClaim: {claimName: left-root}}
      - {name: quorum, persistentVolumeClaim: {claimName: quorum}}
---
apiVersion: kubevirt.io/v1
kind: VirtualMachine
metadata:
  name: right
spec:
  runStrategy: Always
  template:
    spec:
      domain:
        devices: {disks: [{name: root, disk: {bus: virtio}}, {name: quorum, disk: {bus: virtio}, shareable: true}]}
      volumes:
      - {name: root, persistentVolumeClaim: {claimName: right-root}}
      - {name: quorum, persistentVolumeClaim: {claimName: quorum}}
