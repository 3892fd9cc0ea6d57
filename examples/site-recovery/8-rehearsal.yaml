# Starts test VMs of the group on the standby cluster, cut off from the network, and removes them after an hour.
#
#   kubectl apply -f examples/site-recovery/8-rehearsal.yaml
#   kubectl -n dr-metro wait --for=condition=Started testfailover/friday --timeout=300s
#   kubectl -n dr-metro delete testfailover friday
apiVersion: siterecovery.trilio.io/v1alpha1
kind: TestFailover
metadata:
  name: friday
  namespace: dr-metro
spec:
  protectionGroupRef:
    name: shop
  ttlSeconds: 3600
