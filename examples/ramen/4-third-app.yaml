# A third application joins while the group is on east. Its DRPC places it.
apiVersion: v1
kind: Namespace
metadata:
  name: app-3-ns
---
apiVersion: cluster.open-cluster-management.io/v1beta1
kind: Placement
metadata:
  name: app-3
  namespace: app-3-ns
  annotations:
    cluster.open-cluster-management.io/experimental-scheduling-disable: "true"
    lab.farshore.io/app: sc-global
spec:
  numberOfClusters: 1
---
apiVersion: ramendr.openshift.io/v1alpha1
kind: DRPlacementControl
metadata:
  name: app-3
  namespace: app-3-ns
  annotations:
    # This storage does not report its link. Monitor that in the storage system.
    farshore.io/accept: UnseenLink
spec:
  drPolicyRef:
    name: policy-0m
  placementRef:
    kind: Placement
    name: app-3
  preferredCluster: east
  pvcSelector:
    matchLabels:
      app: app-3
