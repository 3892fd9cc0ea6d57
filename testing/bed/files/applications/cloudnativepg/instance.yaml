# user.sh appends the recipe of docs/testudo/operators.md to the spec.
apiVersion: testudo.softcdata.com/v1
kind: DisasterInstance
metadata: {name: shop, namespace: disaster-system}
spec:
  config: east-west
  namespaces: [shop]
  dataSyncPolicy: data
  resourceSyncPolicy: resources
  syncFromSnapshots: true
