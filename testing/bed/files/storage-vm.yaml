apiVersion: v1
kind: Namespace
metadata:
  name: shop
---
# The node's LUN with two paths. Its class only decides where its replica and DRBD's metadata go.
apiVersion: v1
kind: PersistentVolume
metadata:
  name: san
spec:
  capacity: {storage: 32Mi}
  accessModes: [ReadWriteOnce]
  volumeMode: Block
  storageClassName: topolvm
  claimRef: {namespace: shop, name: app01-san}
  local: {path: /dev/mapper/35000000000000001}
  nodeAffinity:
    required:
      nodeSelectorTerms:
        - matchExpressions: [{key: kubernetes.io/hostname, operator: In, values: [east-1]}]
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: app01-root, namespace: shop}
spec: {storageClassName: topolvm, accessModes: [ReadWriteOnce], volumeMode: Block, resources: {requests: {storage: 32Mi}}}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: app01-data, namespace: shop}
spec: {storageClassName: topolvm, accessModes: [ReadWriteOnce], volumeMode: Filesystem, resources: {requests: {storage: 64Mi}}}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: app01-lvm, namespace: shop}
spec: {storageClassName: topolvm, accessModes: [ReadWriteOnce], volumeMode: Block, resources: {requests: {storage: 32Mi}}}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: app01-san, namespace: shop}
spec: {storageClassName: topolvm, accessModes: [ReadWriteOnce], volumeMode: Block, resources: {requests: {storage: 32Mi}}}
---
# The guest puts LVM on the disk of that name, and a partition table on the others.
apiVersion: kubevirt.io/v1
kind: VirtualMachine
metadata:
  name: app01
  namespace: shop
spec:
  runStrategy: Always
  template:
    spec:
      domain:
        memory: {guest: 32Mi}
        devices:
          disks:
            - {name: root, disk: {bus: virtio}}
            - {name: data, disk: {bus: virtio}}
            - {name: lvm, disk: {bus: virtio}}
            - {name: san, disk: {bus: virtio}}
      volumes:
        - {name: root, persistentVolumeClaim: {claimName: app01-root}}
        - {name: data, persistentVolumeClaim: {claimName: app01-data}}
        - {name: lvm, persistentVolumeClaim: {claimName: app01-lvm}}
        - {name: san, persistentVolumeClaim: {claimName: app01-san}}
