# The client finds it as it finds the manual's application: by the Secret and the Service `db`.
apiVersion: v1
kind: Namespace
metadata: {name: shop}
---
apiVersion: v1
kind: Secret
metadata: {name: db, namespace: shop}
type: kubernetes.io/basic-auth
stringData: {username: postgres, password: change-me}
---
apiVersion: postgresql.cnpg.io/v1
kind: Cluster
metadata:
  name: pg
  namespace: shop
  # There is no archive, and each WAL segment would start the operator's program.
  annotations: {cnpg.io/skipWalArchiving: enabled}
spec:
  instances: 1
  imageName: docker.io/library/postgres:15-bookworm
  imagePullPolicy: IfNotPresent
  postgresUID: 999
  postgresGID: 999
  storage: {storageClass: topolvm, size: 1Gi}
  enableSuperuserAccess: true
  superuserSecret: {name: db}
  managed:
    services:
      additional:
        - selectorType: rw
          serviceTemplate:
            metadata: {name: db}
  # Few and small files: no second database, and no old WAL.
  bootstrap:
    initdb: {database: postgres, owner: app, dataChecksums: true, walSegmentSize: 1}
  postgresql:
    parameters: {wal_keep_size: "0"}
  # The client never disconnects, so each stop would take the default of 180 s.
  smartShutdownTimeout: 5
  probes:
    startup: {timeoutSeconds: 30}
    readiness: {timeoutSeconds: 30, periodSeconds: 20, failureThreshold: 30}
    liveness:
      timeoutSeconds: 60
      periodSeconds: 600
      isolationCheck: {enabled: false}
