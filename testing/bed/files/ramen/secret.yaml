# The keys of both stores.
apiVersion: v1
kind: List
items:
  - {apiVersion: v1, kind: Namespace, metadata: {name: ramen-system}}
  - apiVersion: v1
    kind: Secret
    metadata: {name: s3, namespace: ramen-system}
    stringData: {AWS_ACCESS_KEY_ID: bed-access, AWS_SECRET_ACCESS_KEY: bed-secret}
