# A domain controller on a bridged network alone, with persistent EFI variables and no TPM.
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: dc-system}
spec: {accessModes: [ReadWriteMany], volumeMode: Block, resources: {requests: {storage: 16Mi}}}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: dc-directory}
spec: {accessModes: [ReadWriteMany], volumeMode: Block, resources: {requests: {storage: 16Mi}}}
---
apiVersion: kubevirt.io/v1
kind: VirtualMachine
metadata:
  name: dc
spec:
  runStrategy: Always
  template:
    spec:
      domain:
        firmware: {serial: dc-0001, bootloader: {efi: {secureBoot: false, persistent: true}}}
        devices:
          autoattachPodInterface: false
          disks: [{name: root, disk: {bus: virtio}}, {name: data, disk: {bus: virtio}, cache: none}]
          interfaces: [{name: office, bridge: {}, macAddress: "02:11:22:33:44:01"}]
      networks: [{name: office, multus: {networkName: default/office}}]
      volumes:
      - {name: root, persistentVolumeClaim: {claimName: dc-system}}
      - {name: data, persistentVolumeClaim: {claimName: dc-directory}}
