# On the hub: test a failover from the latest backups, next to the standby. Deleting the drill cleans it up.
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
