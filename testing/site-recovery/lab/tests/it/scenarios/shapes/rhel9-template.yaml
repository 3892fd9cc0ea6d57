# RHEL 9 from a template: a cloned root disk and inline cloud-init.
apiVersion: kubevirt.io/v1
kind: VirtualMachine
metadata:
  name: rhel9
  labels: {app: rhel9, vm.kubevirt.io/template: rhel9-server-small}
  annotations: {vm.kubevirt.io/validations: '[{"name": "least-memory", "rule": "integer", "min": 1610612736}]'}
spec:
  runStrategy: RerunOnFailure
  dataVolumeTemplates:
  - metadata: {name: rhel9}
    spec:
      sourceRef: {kind: DataSource, name: rhel9, namespace: os-images}
      storage: {resources: {requests: {storage: 16Mi}}}
  template:
    metadata:
      labels: {kubevirt.io/domain: rhel9}
      annotations: {vm.kubevirt.io/os: rhel9}
    spec:
      terminationGracePeriodSeconds: 180
      domain:
        memory: {guest: 2Gi}
        features: {smm: {enabled: true}}
        firmware: {bootloader: {efi: {}}}
        devices:
          rng: {}
          disks: [{name: root, disk: {bus: virtio}}, {name: init, disk: {bus: virtio}}]
          interfaces: [{name: default, masquerade: {}, model: virtio}]
      networks: [{name: default, pod: {}}]
      volumes:
      - {name: root, dataVolume: {name: rhel9}}
      - {name: init, cloudInitNoCloud: {userData: "#cloud-config\nuser: operator\n"}}
