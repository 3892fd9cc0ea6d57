# Brings back the deleted VMs of the group from a recovery point, and protects them again. Fill in the point and its site:
#
#   kubectl dr points pg/shop
#   kubectl create --dry-run=server -f examples/site-recovery/9-deleted-vm.yaml
#   kubectl create -f examples/site-recovery/9-deleted-vm.yaml
#   kubectl -n dr-metro wait --for=condition=Complete restorerequest/shop-back --timeout=600s
apiVersion: siterecovery.trilio.io/v1alpha1
kind: RestoreRequest
metadata:
  name: shop-back
  namespace: dr-metro
spec:
  protectionGroupRef:
    name: shop
  point: west-20260301-090000
  targetCluster: west
