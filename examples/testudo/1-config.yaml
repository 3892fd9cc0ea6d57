# On the hub, after the Clusters east and west and the StorageRepository lab: the pair, and two optional schedules.
# Without them, an instance syncs every 15 minutes.
apiVersion: testudo.softcdata.com/v1
kind: DisasterConfig
metadata:
  name: east-west
spec:
  sourceCluster: east
  targetCluster: west
  storageRepository: lab
---
apiVersion: testudo.softcdata.com/v1
kind: DisasterPolicy
metadata:
  name: data-every-minute
  namespace: disaster-system
spec:
  type: DataSync
  schedule: "* * * * *"
  state: Enabled
---
apiVersion: testudo.softcdata.com/v1
kind: DisasterPolicy
metadata:
  name: resources-every-minute
  namespace: disaster-system
spec:
  type: ResourceSync
  schedule: "* * * * *"
  state: Enabled
