# Protects both VMs. Offline keeps the VM down for the whole initial sync; Online only
# while its disks are swapped.
#
#   kubectl apply -f examples/site-recovery/3-protection.yaml
#   kubectl -n dr-metro wait --for=condition=Protected protectionrequest/db01 protectionrequest/web01 --timeout=300s
apiVersion: siterecovery.trilio.io/v1alpha1
kind: ProtectionRequest
metadata:
  name: db01
  namespace: dr-metro
spec:
  vmName: db01
  vmNamespace: shop
  sourceCluster: east
---
apiVersion: siterecovery.trilio.io/v1alpha1
kind: ProtectionRequest
metadata:
  name: web01
  namespace: dr-metro
spec:
  vmName: web01
  vmNamespace: shop
  sourceCluster: east
  syncMode: Online
