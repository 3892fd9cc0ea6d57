apiVersion: v1
kind: Namespace
metadata: {name: velero}
---
# The server runs outside the nodes, but a restore reads its image from here.
apiVersion: apps/v1
kind: Deployment
metadata: {name: velero, namespace: velero, labels: {component: velero}}
spec:
  replicas: 0
  selector: {matchLabels: {component: velero}}
  template:
    metadata: {labels: {component: velero}}
    spec:
      containers: [{name: velero, image: "velero/velero:v1.18.1"}]
---
apiVersion: velero.io/v1
kind: BackupStorageLocation
metadata: {name: default, namespace: velero}
spec:
  provider: aws
  default: true
  objectStorage: {bucket: backups}
  config: {region: us-east-1, s3ForcePathStyle: "true", s3Url: "http://@STORE", checksumAlgorithm: ""}
