# Fedora on a bridged network, with an imported Filesystem disk.
apiVersion: kubevirt.io/v1
kind: VirtualMachine
metadata:
  name: fedora
spec:
  runStrategy: Always
  dataVolumeTemplates:
  - metadata: {name: fedora-root}
    spec:
      source: {http: {url: "https://images.example/fedora.qcow2"}}
      pvc: {storageClassName: nfs, accessModes: [ReadWriteMany], resources: {requests: {storage: 16Mi}}}
  template:
    metadata:
      annotations: {kubevirt.io/allow-pod-bridge-network-live-migration: "true"}
    spec:
      evictionStrategy: LiveMigrate
      domain:
        devices:
          disks: [{name: root, disk: {bus: virtio}}, {name: init, disk: {bus: virtio}}]
          interfaces: [{name: pod, masquerade: {}}, {name: office, bridge: {}}]
      networks: [{name: pod, pod: {}}, {name: office, multus: {networkName: default/office}}]
      volumes:
      - {name: root, dataVolume: {name: fedora-root}}
      - {name: init, cloudInitNoCloud: {networkData: "version: 2\n", userData: "#cloud-config\n"}}
