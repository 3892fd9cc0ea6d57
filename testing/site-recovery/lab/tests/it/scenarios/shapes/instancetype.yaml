# An instance type and a preference of the VM's own namespace.
apiVersion: instancetype.kubevirt.io/v1beta1
kind: VirtualMachineInstancetype
metadata: {name: large}
spec: {cpu: {guest: 4}, memory: {guest: 2Gi}}
---
apiVersion: instancetype.kubevirt.io/v1beta1
kind: VirtualMachinePreference
metadata: {name: windows}
spec: {devices: {preferredDiskBus: sata}}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: system}
spec: {accessModes: [ReadWriteOnce], volumeMode: Block, resources: {requests: {storage: 16Mi}}}
---
apiVersion: kubevirt.io/v1
kind: VirtualMachine
metadata:
  name: desktop
spec:
  runStrategy: Always
  instancetype: {kind: VirtualMachineInstancetype, name: large}
  preference: {kind: VirtualMachinePreference, name: windows}
  template:
    spec:
      domain:
        firmware: {uuid: 7c0f3b52-1d5e-4f0a-9a41-3b8e6d2c9f10}
        devices: {}
      volumes: [{name: root, persistentVolumeClaim: {claimName: system}}]
