# Windows Server 2022 whose persistent TPM and EFI come from a preference: the VM's spec does not show them.
apiVersion: instancetype.kubevirt.io/v1beta1
kind: VirtualMachinePreference
metadata: {name: server2022}
spec:
  devices: {preferredTPM: {persistent: true}}
  firmware: {preferredEfi: {secureBoot: true, persistent: true}}
---
apiVersion: kubevirt.io/v1
kind: VirtualMachine
metadata:
  name: server2022
spec:
  runStrategy: Always
  preference: {kind: VirtualMachinePreference, name: server2022}
  dataVolumeTemplates:
  - metadata: {name: server2022}
    spec:
      sourceRef: {kind: DataSource, name: win2k22, namespace: os-images}
      storage: {resources: {requests: {storage: 16Mi}}}
  template:
    spec:
      domain:
        memory: {guest: 4Gi}
        devices:
          disks: [{name: root, disk: {bus: sata}}]
          interfaces: [{name: default, masquerade: {}}]
      networks: [{name: default, pod: {}}]
      volumes: [{name: root, dataVolume: {name: server2022}}]
