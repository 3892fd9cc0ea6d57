# On the hub.
apiVersion: v1
kind: List
items:
  - {apiVersion: ramendr.openshift.io/v1alpha1, kind: DRCluster, metadata: {name: east}, spec: {s3ProfileName: s3-east}}
  - {apiVersion: ramendr.openshift.io/v1alpha1, kind: DRCluster, metadata: {name: west}, spec: {s3ProfileName: s3-west}}
  - apiVersion: ramendr.openshift.io/v1alpha1
    kind: DRPolicy
    metadata: {name: policy-1m}
    spec: {drClusters: [east, west], schedulingInterval: 1m}
  - apiVersion: ramendr.openshift.io/v1alpha1
    kind: DRPolicy
    metadata: {name: policy-0m}
    spec: {drClusters: [east, west], schedulingInterval: 0m}
