# On the hub: stop the application, sync what it wrote last, and start it on the other cluster.
# The instance's condition ExpectedDowntime has the time that this takes.
apiVersion: testudo.softcdata.com/v1
kind: DisasterOperation
metadata:
  name: shop-failover
  namespace: disaster-system
spec:
  instanceName: shop
  operationType: failover
