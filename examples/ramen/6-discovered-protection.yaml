# Protects the volume and the resources of that application. Both clusters need Velero. To fail over:
#   kubectl -n ramen-ops patch drpc shop --type merge -p '{"spec":{"action":"Failover","failoverCluster":"west"}}'
# Then remove it from the former primary:
#   kubectl --context east -n shop delete deployment,configmap,pvc -l app=shop
apiVersion: v1
kind: Namespace
metadata:
  name: ramen-ops
---
apiVersion: cluster.open-cluster-management.io/v1beta1
kind: Placement
metadata:
  name: shop
  namespace: ramen-ops
  annotations:
    cluster.open-cluster-management.io/experimental-scheduling-disable: "true"
spec:
  numberOfClusters: 1
---
apiVersion: ramendr.openshift.io/v1alpha1
kind: DRPlacementControl
metadata:
  name: shop
  namespace: ramen-ops
spec:
  drPolicyRef:
    name: policy-5m
  placementRef:
    kind: Placement
    name: shop
  preferredCluster: east
  protectedNamespaces: [shop]
  pvcSelector:
    matchLabels:
      app: shop
  kubeObjectProtection:
    captureInterval: 1m
    recipeRef:
      namespace: shop
      name: shop
    recipeParameters:
      FLAG: [/tmp/paused]
