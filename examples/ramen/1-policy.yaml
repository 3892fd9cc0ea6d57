# The two sites, and how they replicate. Apply all files of this folder on the hub.
apiVersion: ramendr.openshift.io/v1alpha1
kind: DRCluster
metadata:
  name: east
spec:
  s3ProfileName: s3-east
---
apiVersion: ramendr.openshift.io/v1alpha1
kind: DRCluster
metadata:
  name: west
spec:
  s3ProfileName: s3-west
---
# The storage replicates by itself, on no schedule of Ramen.
apiVersion: ramendr.openshift.io/v1alpha1
kind: DRPolicy
metadata:
  name: policy-0m
spec:
  drClusters: [east, west]
  schedulingInterval: 0m
---
# The storage replicates every five minutes, and reports each sync.
apiVersion: ramendr.openshift.io/v1alpha1
kind: DRPolicy
metadata:
  name: policy-5m
spec:
  drClusters: [east, west]
  schedulingInterval: 5m
