# On the hub: the three workloads of the plan shop, each protected by its engine.
apiVersion: siterecovery.trilio.io/v1alpha1
kind: ProtectionRequest
metadata: { name: db01, namespace: dr-metro }
spec: { vmName: db01, vmNamespace: database, sourceCluster: east }
---
apiVersion: siterecovery.trilio.io/v1alpha1
kind: ProtectionGroup
metadata: { name: database, namespace: dr-metro }
spec:
  members: [{ protectionRequestRef: db01 }]
---
# These two policies are optional. Without them, the instance syncs every 15 minutes.
apiVersion: testudo.softcdata.com/v1
kind: DisasterPolicy
metadata: { name: shop-data, namespace: disaster-system }
spec: { type: DataSync, schedule: "@every 1h", state: Enabled }
---
apiVersion: testudo.softcdata.com/v1
kind: DisasterPolicy
metadata: { name: shop-resources, namespace: disaster-system }
spec: { type: ResourceSync, schedule: "@every 1h", state: Enabled }
---
apiVersion: testudo.softcdata.com/v1
kind: DisasterInstance
metadata: { name: shop, namespace: disaster-system }
spec: { config: east-west, namespaces: [shop], dataSyncPolicy: shop-data, resourceSyncPolicy: shop-resources }
---
apiVersion: v1
kind: Namespace
metadata: { name: billing-ns }
---
# The lab's GitOps deploys a claim and a Deployment where this is placed.
apiVersion: cluster.open-cluster-management.io/v1beta1
kind: Placement
metadata:
  name: billing
  namespace: billing-ns
  annotations:
    cluster.open-cluster-management.io/experimental-scheduling-disable: "true"
    lab.farshore.io/app: sc-volume
    lab.farshore.io/first-cluster: east
spec: { numberOfClusters: 1 }
---
apiVersion: ramendr.openshift.io/v1alpha1
kind: DRPlacementControl
metadata: { name: billing, namespace: billing-ns }
spec:
  drPolicyRef: { name: policy-5m }
  placementRef: { kind: Placement, name: billing }
  preferredCluster: east
  pvcSelector:
    matchLabels: { app: billing }
