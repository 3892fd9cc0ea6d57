apiVersion: v1
kind: Namespace
metadata:
  name: shop
---
# With a node, so that each can get its image before the VM starts.
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: db01-root, namespace: shop, annotations: {volume.kubernetes.io/selected-node: east-1}}
spec: {storageClassName: topolvm, accessModes: [ReadWriteOnce], volumeMode: Block, resources: {requests: {storage: 2Gi}}}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: db01-log, namespace: shop, annotations: {volume.kubernetes.io/selected-node: east-1}}
spec: {storageClassName: topolvm, accessModes: [ReadWriteOnce], volumeMode: Block, resources: {requests: {storage: 128Mi}}}
