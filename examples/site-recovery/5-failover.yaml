# Fails over the group to west.
#
#   kubectl apply -f examples/site-recovery/5-failover.yaml
#   kubectl -n dr-metro wait --for=condition=Complete failoverrequest/shop-to-west --timeout=300s
apiVersion: siterecovery.trilio.io/v1alpha1
kind: FailoverRequest
metadata:
  name: shop-to-west
  namespace: dr-metro
spec:
  protectionGroupRef:
    name: shop
  targetCluster: west
  failoverType: planned
  reason: maintenance of the east site
