# On the hub: sync once more, stop the application, and start it on the other cluster.
apiVersion: testudo.softcdata.com/v1
kind: DisasterOperation
metadata:
  name: shop-failover
  namespace: disaster-system
spec:
  instanceName: shop
  operationType: failover
