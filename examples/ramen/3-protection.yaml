# Protects both. They share a replication group, so they fail over only when both request it:
#   kubectl -n app-1-ns patch drpc app-1 --type merge -p '{"spec":{"action":"Failover","failoverCluster":"west"}}'
#   kubectl -n app-2-ns patch drpc app-2 --type merge -p '{"spec":{"action":"Failover","failoverCluster":"west"}}'
# To fail back, set {"spec":{"action":"Relocate","preferredCluster":"east"}} for each.
apiVersion: ramendr.openshift.io/v1alpha1
kind: DRPlacementControl
metadata:
  name: app-1
  namespace: app-1-ns
  annotations:
    # This storage does not report its link. Monitor that in the storage system.
    farshore.io/accept: UnseenLink
spec:
  drPolicyRef:
    name: policy-0m
  placementRef:
    kind: Placement
    name: app-1
  preferredCluster: east
  pvcSelector:
    matchLabels:
      app: app-1
---
apiVersion: ramendr.openshift.io/v1alpha1
kind: DRPlacementControl
metadata:
  name: app-2
  namespace: app-2-ns
  annotations:
    # This storage does not report its link. Monitor that in the storage system.
    farshore.io/accept: UnseenLink
spec:
  drPolicyRef:
    name: policy-0m
  placementRef:
    kind: Placement
    name: app-2
  preferredCluster: east
  pvcSelector:
    matchLabels:
      app: app-2
