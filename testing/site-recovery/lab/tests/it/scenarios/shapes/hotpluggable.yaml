# A CD-ROM and a data disk that the manifest marks as hotpluggable.
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: root}
spec: {accessModes: [ReadWriteOnce], volumeMode: Block, resources: {requests: {storage: 16Mi}}}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: data}
spec: {accessModes: [ReadWriteMany], volumeMode: Block, resources: {requests: {storage: 16Mi}}}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: tools-iso}
spec: {accessModes: [ReadWriteOnce], volumeMode: Filesystem, resources: {requests: {storage: 16Mi}}}
---
apiVersion: kubevirt.io/v1
kind: VirtualMachine
metadata:
  name: workstation
spec:
  runStrategy: Always
  template:
    spec:
      domain:
        devices:
          disks:
          - {name: root, disk: {bus: virtio}}
          - {name: data, disk: {bus: scsi}, serial: data01}
          - {name: tools, cdrom: {bus: sata}}
          - {name: empty-tray, cdrom: {bus: sata}}
      volumes:
      - {name: root, persistentVolumeClaim: {claimName: root}}
      - {name: data, persistentVolumeClaim: {claimName: data, hotpluggable: true}}
      - {name: tools, persistentVolumeClaim: {claimName: tools-iso, hotpluggable: true}}
