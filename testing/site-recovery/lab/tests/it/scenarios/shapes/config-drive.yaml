# A config drive from a Secret, and an SSH key that it brings into the guest.
apiVersion: v1
kind: Secret
metadata: {name: user-data}
stringData: {userdata: "#cloud-config\n"}
---
apiVersion: v1
kind: Secret
metadata: {name: ssh-keys}
stringData: {operator: ssh-ed25519 not-a-key}
---
apiVersion: kubevirt.io/v1
kind: VirtualMachine
metadata:
  name: ledger
  labels: {appname: ledger}
spec:
  runStrategy: Always
  dataVolumeTemplates:
  - metadata: {name: ledger-root, labels: {appname: ledger}}
    spec:
      source: {registry: {url: "docker://images.example/cirros:1"}}
      storage: {accessModes: [ReadWriteMany], volumeMode: Block, resources: {requests: {storage: 16Mi}}}
  template:
    spec:
      accessCredentials:
      - sshPublicKey: {source: {secret: {secretName: ssh-keys}}, propagationMethod: {configDrive: {}}}
      domain:
        devices: {disks: [{name: root, disk: {bus: virtio}}, {name: init, disk: {bus: virtio}}]}
      volumes:
      - {name: root, dataVolume: {name: ledger-root}}
      - {name: init, cloudInitConfigDrive: {secretRef: {name: user-data}}}
