# A VM that release 0.1.0 can protect: one Block disk, and no other state.
apiVersion: v1
kind: Namespace
metadata:
  name: shop
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: db01
  namespace: shop
spec:
  accessModes: [ReadWriteOnce]
  volumeMode: Block
  resources:
    requests:
      storage: 64Mi
---
apiVersion: kubevirt.io/v1
kind: VirtualMachine
metadata:
  name: db01
  namespace: shop
spec:
  runStrategy: Always
  template:
    spec:
      domain:
        memory: {guest: 512Mi}
        devices:
          disks:
            - {name: rootdisk, disk: {bus: virtio}}
      volumes:
        - name: rootdisk
          persistentVolumeClaim: {claimName: db01}
