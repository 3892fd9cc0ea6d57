apiVersion: v1
kind: Namespace
metadata:
  name: shop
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
      volumes:
        - {name: root, persistentVolumeClaim: {claimName: app01-root}}
        - {name: data, persistentVolumeClaim: {claimName: app01-data}}
