# Fails back to east: the same operation in the other direction.
#
#   kubectl apply -f examples/site-recovery/6-failback.yaml
#   kubectl -n dr-metro wait --for=condition=Complete failoverrequest/shop-to-east --timeout=300s
apiVersion: siterecovery.trilio.io/v1alpha1
kind: FailoverRequest
metadata:
  name: shop-to-east
  namespace: dr-metro
spec:
  protectionGroupRef:
    name: shop
  targetCluster: east
  failoverType: planned
