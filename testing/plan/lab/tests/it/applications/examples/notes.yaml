# The least application, as `kubectl get -o yaml` lists it.
apiVersion: v1
kind: List
items:
  - apiVersion: v1
    kind: Service
    metadata: {name: notes}
    spec: {selector: {app: notes}, ports: [{port: 80}]}
  - apiVersion: v1
    kind: PersistentVolumeClaim
    metadata: {name: notes}
    spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
  - apiVersion: apps/v1
    kind: Deployment
    metadata: {name: notes}
    spec:
      selector: {matchLabels: {app: notes}}
      template:
        metadata: {labels: {app: notes}}
        spec:
          containers: [{name: notes, image: example.com/notes:1, volumeMounts: [{name: data, mountPath: /data}]}]
          volumes: [{name: data, persistentVolumeClaim: {claimName: notes}}]
