# A Filesystem data volume, in a VM that is set up for storage migration.
apiVersion: kubevirt.io/v1
kind: VirtualMachine
metadata:
  name: archive
spec:
  runStrategy: Always
  updateVolumesStrategy: Migration
  dataVolumeTemplates:
  - metadata: {name: archive-root}
    spec:
      source: {blank: {}}
      storage: {volumeMode: Filesystem, accessModes: [ReadWriteOnce], resources: {requests: {storage: 24Mi}}}
  template:
    spec:
      domain:
        devices:
          disks: [{name: root, disk: {bus: virtio}}]
          interfaces: [{name: default, masquerade: {}}]
      networks: [{name: default, pod: {}}]
      volumes: [{name: root, dataVolume: {name: archive-root}}]
