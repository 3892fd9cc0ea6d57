# Without a schedule: the story starts each sync, so that it knows what may have changed the standby.
apiVersion: testudo.softcdata.com/v1
kind: DisasterConfig
metadata: {name: east-west}
spec: {sourceCluster: east, targetCluster: west, storageRepository: lab, dataSyncPolicy: data, resourceSyncPolicy: resources}
---
apiVersion: testudo.softcdata.com/v1
kind: DisasterPolicy
metadata: {name: data, namespace: disaster-system}
spec: {type: DataSync, schedule: "@yearly", state: Enabled}
---
apiVersion: testudo.softcdata.com/v1
kind: DisasterPolicy
metadata: {name: resources, namespace: disaster-system}
spec: {type: ResourceSync, schedule: "@yearly", state: Enabled}
