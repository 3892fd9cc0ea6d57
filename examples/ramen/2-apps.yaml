# Two applications. The lab's GitOps deploys a claim of the class sc-global and a Deployment where each is placed.
apiVersion: v1
kind: Namespace
metadata:
  name: app-1-ns
---
apiVersion: cluster.open-cluster-management.io/v1beta1
kind: Placement
metadata:
  name: app-1
  namespace: app-1-ns
  annotations:
    cluster.open-cluster-management.io/experimental-scheduling-disable: "true"
    lab.farshore.io/app: sc-global
    lab.farshore.io/first-cluster: east
spec:
  numberOfClusters: 1
---
apiVersion: v1
kind: Namespace
metadata:
  name: app-2-ns
---
apiVersion: cluster.open-cluster-management.io/v1beta1
kind: Placement
metadata:
  name: app-2
  namespace: app-2-ns
  annotations:
    cluster.open-cluster-management.io/experimental-scheduling-disable: "true"
    lab.farshore.io/app: sc-global
    lab.farshore.io/first-cluster: east
spec:
  numberOfClusters: 1
