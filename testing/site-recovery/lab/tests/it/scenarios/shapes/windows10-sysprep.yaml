# Windows 10 with an answer file and its installation medium. One template is used by no volume.
apiVersion: v1
kind: ConfigMap
metadata: {name: answers}
data: {autounattend.xml: <unattend/>}
---
apiVersion: kubevirt.io/v1
kind: VirtualMachine
metadata:
  name: win10
spec:
  runStrategy: Always
  dataVolumeTemplates:
  - metadata: {name: win10-iso}
    spec:
      source: {http: {url: "https://images.example/win10.iso"}}
      storage: {resources: {requests: {storage: 8Mi}}}
  - metadata: {name: win10-spare}
    spec:
      source: {blank: {}}
      storage: {resources: {requests: {storage: 8Mi}}}
  - metadata: {name: win10-root}
    spec:
      source: {blank: {}}
      storage: {resources: {requests: {storage: 16Mi}}}
  template:
    spec:
      domain:
        devices:
          disks:
          - {name: installer, cdrom: {bus: sata}, bootOrder: 2}
          - {name: root, disk: {bus: sata}, bootOrder: 1}
          - {name: answers, cdrom: {bus: sata}}
      volumes:
      - {name: installer, dataVolume: {name: win10-iso}}
      - {name: root, dataVolume: {name: win10-root}}
      - {name: answers, sysprep: {configMap: {name: answers}}}
