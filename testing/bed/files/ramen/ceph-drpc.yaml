apiVersion: ramendr.openshift.io/v1alpha1
kind: DRPlacementControl
metadata: {name: shop, namespace: ramen-ops}
spec:
  drPolicyRef: {name: policy-1m}
  placementRef: {}
  preferredCluster: east
  protectedNamespaces: [shop]
  pvcSelector: {matchLabels: {}}
  kubeObjectProtection: {captureInterval: 5m}
