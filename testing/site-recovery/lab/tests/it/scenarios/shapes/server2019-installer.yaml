# The installation of Windows Server 2019: a blank Filesystem disk, two media, and scripts from a ConfigMap.
apiVersion: v1
kind: ConfigMap
metadata: {name: install-scripts}
data: {post-install.ps1: Stop-Computer}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: install-iso}
spec: {accessModes: [ReadWriteOnce], volumeMode: Filesystem, resources: {requests: {storage: 16Mi}}}
---
apiVersion: kubevirt.io/v1
kind: VirtualMachine
metadata:
  name: installer
spec:
  runStrategy: RerunOnFailure
  dataVolumeTemplates:
  - metadata: {name: install-root}
    spec:
      source: {blank: {}}
      pvc: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 16Mi}}}
  template:
    spec:
      domain:
        devices:
          disks:
          - {name: root, disk: {bus: virtio}, bootOrder: 1}
          - {name: installer, cdrom: {bus: sata}, bootOrder: 2}
          - {name: drivers, cdrom: {bus: sata}}
          - {name: scripts, cdrom: {bus: sata}}
      volumes:
      - {name: root, dataVolume: {name: install-root}}
      - {name: installer, persistentVolumeClaim: {claimName: install-iso, readOnly: true}}
      - {name: drivers, containerDisk: {image: "images.example/virtio-win:1"}}
      - {name: scripts, configMap: {name: install-scripts}}
