# Windows Server 2022 on NFS, with a CD-ROM and a Service for remote desktop.
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: files-root}
spec: {storageClassName: nfs, accessModes: [ReadWriteMany], volumeMode: Filesystem, resources: {requests: {storage: 16Mi}}}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: files-iso}
spec: {storageClassName: nfs, accessModes: [ReadOnlyMany], volumeMode: Filesystem, resources: {requests: {storage: 16Mi}}}
---
apiVersion: v1
kind: Service
metadata: {name: remote-desktop}
spec:
  selector: {kubevirt.io/domain: files}
  ports: [{name: rdp, port: 3389}]
---
apiVersion: kubevirt.io/v1
kind: VirtualMachine
metadata:
  name: files
spec:
  runStrategy: Always
  template:
    metadata:
      labels: {kubevirt.io/domain: files}
    spec:
      evictionStrategy: LiveMigrate
      domain:
        devices:
          disks:
          - {name: root, disk: {bus: virtio}, bootOrder: 1}
          - {name: installer, cdrom: {bus: sata}, bootOrder: 2}
          - {name: drivers, cdrom: {bus: sata}}
          interfaces: [{name: default, masquerade: {}}]
      networks: [{name: default, pod: {}}]
      volumes:
      - {name: root, persistentVolumeClaim: {claimName: files-root}}
      - {name: installer, persistentVolumeClaim: {claimName: files-iso}}
      - {name: drivers, containerDisk: {image: "images.example/virtio-win:1"}}
