# On both sites: storage that they share, and how to fence a site off it.
apiVersion: v1
kind: List
items:
  - apiVersion: storage.k8s.io/v1
    kind: StorageClass
    metadata: {name: shared, labels: {ramendr.openshift.io/storageid: shared}}
    provisioner: array.bed.example
    parameters: {kind: shared}
  - apiVersion: csiaddons.openshift.io/v1alpha1
    kind: NetworkFenceClass
    metadata: {name: shared, annotations: {ramendr.openshift.io/storageid: shared}}
    spec:
      provisioner: array.bed.example
      parameters:
        csiaddons.openshift.io/networkfence-secret-name: array
        csiaddons.openshift.io/networkfence-secret-namespace: peers
