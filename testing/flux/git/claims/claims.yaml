apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: db01-root, namespace: machines}
spec: {storageClassName: lab-block, accessModes: [ReadWriteOnce], volumeMode: Block, resources: {requests: {storage: 16Mi}}}
