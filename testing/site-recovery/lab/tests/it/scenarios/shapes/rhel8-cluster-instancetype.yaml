# RHEL 8 with an instance type and a preference of the whole cluster. It is started by hand.
apiVersion: kubevirt.io/v1
kind: VirtualMachine
metadata:
  name: rhel8
spec:
  runStrategy: Manual
  instancetype: {name: general.small}
  preference: {name: enterprise-linux}
  dataVolumeTemplates:
  - metadata: {name: rhel8-root}
    spec:
      sourceRef: {kind: DataSource, name: rhel8, namespace: os-images}
      storage: {resources: {requests: {storage: 16Mi}}}
  template:
    spec:
      domain: {devices: {}}
      volumes:
      - {name: root, dataVolume: {name: rhel8-root}}
      - {name: init, cloudInitNoCloud: {userData: "#cloud-config\n"}}
