# On the hub: start the standby without the primary cluster. Writes since the last sync are lost.
apiVersion: testudo.softcdata.com/v1
kind: DisasterOperation
metadata:
  name: shop-source-lost
  namespace: disaster-system
spec:
  instanceName: shop
  operationType: failover
  force: true
  skipFinalSync: true
  skipScaleDownSource: true
