# On the hub: make the former primary the standby. This overwrites its volumes, after saving any writes that only it has.
apiVersion: testudo.softcdata.com/v1
kind: DisasterOperation
metadata:
  name: shop-reprotect
  namespace: disaster-system
spec:
  instanceName: shop
  operationType: reprotect
