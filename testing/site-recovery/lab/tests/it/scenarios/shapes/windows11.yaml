# Windows 11: a persistent TPM and persistent EFI variables in the manifest, and an hour to shut down.
apiVersion: kubevirt.io/v1
kind: VirtualMachine
metadata:
  name: win11
  labels: {vm.kubevirt.io/template: windows11-desktop-medium}
spec:
  runStrategy: RerunOnFailure
  dataVolumeTemplates:
  - metadata: {name: win11}
    spec:
      sourceRef: {kind: DataSource, name: win11, namespace: os-images}
      storage: {resources: {requests: {storage: 16Mi}}}
  template:
    spec:
      terminationGracePeriodSeconds: 3600
      domain:
        memory: {guest: 4Gi}
        cpu: {cores: 2}
        clock: {utc: {}, timer: {hyperv: {}}}
        features: {acpi: {}, smm: {}, hyperv: {relaxed: {}, vapic: {}}}
        firmware: {bootloader: {efi: {secureBoot: true, persistent: true}}}
        devices:
          tpm: {persistent: true}
          disks: [{name: root, disk: {bus: sata}}]
          inputs: [{name: tablet, type: tablet, bus: usb}]
          interfaces: [{name: default, masquerade: {}, model: e1000e}]
      networks: [{name: default, pod: {}}]
      volumes: [{name: root, dataVolume: {name: win11}}]
