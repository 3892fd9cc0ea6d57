# On the hub: start a copy from the last backups beside the standby. Deleting the drill removes the copy.
apiVersion: testudo.softcdata.com/v1
kind: DisasterDrill
metadata:
  name: friday
  namespace: disaster-system
spec:
  instanceName: shop
  namespaceMapping:
    shop: shop-drill
  confirmed: true
