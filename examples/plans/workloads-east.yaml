# On east, after examples/testudo/2-shop.yaml: the database VM of the plan shop, and the Service that the plan probes.
apiVersion: v1
kind: Namespace
metadata: { name: database }
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: { name: db01-root, namespace: database }
spec:
  storageClassName: lab-block
  accessModes: [ReadWriteOnce]
  volumeMode: Block
  resources:
    requests: { storage: 64Mi }
---
apiVersion: kubevirt.io/v1
kind: VirtualMachine
metadata: { name: db01, namespace: database }
spec:
  runStrategy: Always
  template:
    spec:
      domain:
        devices:
          disks: [{ name: root, disk: { bus: virtio } }]
        resources:
          requests: { memory: 1Gi }
      volumes:
        - name: root
          persistentVolumeClaim: { claimName: db01-root }
---
apiVersion: v1
kind: Service
metadata: { name: web, namespace: shop }
spec:
  selector: { app: web }
  ports: [{ port: 80 }]
