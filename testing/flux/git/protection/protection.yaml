apiVersion: siterecovery.trilio.io/v1alpha1
kind: ProtectionRequest
metadata: {name: db01, namespace: dr-metro}
spec: {vmName: db01, vmNamespace: machines, sourceCluster: east}
---
apiVersion: siterecovery.trilio.io/v1alpha1
kind: ProtectionGroup
metadata: {name: machines, namespace: dr-metro}
spec:
  members: [{protectionRequestRef: db01}]
