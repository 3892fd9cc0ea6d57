apiVersion: siterecovery.trilio.io/v1alpha1
kind: ProtectionRequest
metadata:
  name: web01
  namespace: dr-metro
spec:
  vmName: web01
  vmNamespace: shop
  sourceCluster: east
