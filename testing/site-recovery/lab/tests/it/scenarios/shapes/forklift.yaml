# Migrated from VMware: a dotted name, the old machine's identity, and a size that its class rounds up.
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: plan-vm-4711-x7k2p
  labels: {migration: wave-3, vmID: vm-4711}
spec:
  storageClassName: rounding
  accessModes: [ReadWriteMany]
  volumeMode: Block
  resources: {requests: {storage: "11010049"}}
---
apiVersion: kubevirt.io/v1
kind: VirtualMachine
metadata:
  name: erp.corp.example
  labels: {migration: wave-3, vmID: vm-4711}
spec:
  runStrategy: Always
  template:
    spec:
      domain:
        firmware: {uuid: 4213a9c0-55e1-7b3d-0c2f-8e64d1b7a905, serial: VMware-42 13 a9 c0, bootloader: {bios: {}}}
        devices:
          disks: [{name: root, disk: {bus: virtio}, serial: 6000C29f-0001}]
          interfaces: [{name: net-0, bridge: {}, macAddress: "00:50:56:9a:12:34"}]
      networks: [{name: net-0, multus: {networkName: default/office}}]
      volumes: [{name: root, persistentVolumeClaim: {claimName: plan-vm-4711-x7k2p}}]
