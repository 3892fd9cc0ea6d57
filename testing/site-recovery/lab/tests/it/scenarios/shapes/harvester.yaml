# As Harvester writes a VM: an affinity for the nodes of its network, and cloud-init from a Secret.
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: web-disk-0}
spec: {accessModes: [ReadWriteMany], volumeMode: Block, resources: {requests: {storage: 16Mi}}}
---
apiVersion: v1
kind: Secret
metadata: {name: web-init}
stringData: {userdata: "#cloud-config\n", networkdata: ""}
---
apiVersion: kubevirt.io/v1
kind: VirtualMachine
metadata:
  name: web
  labels: {harvesterhci.io/creator: harvester}
  annotations: {harvesterhci.io/vmRunStrategy: RerunOnFailure}
spec:
  runStrategy: RerunOnFailure
  template:
    metadata:
      labels: {harvesterhci.io/vmName: web}
    spec:
      hostname: web
      evictionStrategy: LiveMigrateIfPossible
      terminationGracePeriodSeconds: 120
      affinity:
        nodeAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            nodeSelectorTerms:
            - matchExpressions: [{key: network.harvesterhci.io/office, operator: In, values: ["true"]}]
      domain:
        resources: {limits: {cpu: "2", memory: 2Gi}, requests: {cpu: 125m, memory: 1365Mi}}
        devices:
          disks: [{name: root, disk: {bus: virtio}, bootOrder: 1}, {name: init, disk: {bus: virtio}}]
          interfaces: [{name: default, bridge: {}, macAddress: "02:11:22:33:44:02"}]
      networks: [{name: default, multus: {networkName: default/office}}]
      volumes:
      - {name: root, persistentVolumeClaim: {claimName: web-disk-0}}
      - {name: init, cloudInitNoCloud: {secretRef: {name: web-init}, networkDataSecretRef: {name: web-init}}}
