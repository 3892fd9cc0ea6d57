# On the hub: keep a standby of the namespace shop on west. The two policies are optional.
apiVersion: testudo.softcdata.com/v1
kind: DisasterInstance
metadata:
  name: shop
  namespace: disaster-system
spec:
  config: east-west
  namespaces: [shop]
  dataSyncPolicy: data-every-minute
  resourceSyncPolicy: resources-every-minute
