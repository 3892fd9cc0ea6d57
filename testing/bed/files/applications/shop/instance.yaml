apiVersion: testudo.softcdata.com/v1
kind: DisasterInstance
metadata: {name: shop, namespace: disaster-system}
spec:
  config: west-east
  namespaces: [shop]
  # Helm's Secret does not have this label.
  labelSelector:
    matchLabels: {app.kubernetes.io/instance: shop}
  dataSyncPolicy: data
  resourceSyncPolicy: resources
  syncFromSnapshots: true
