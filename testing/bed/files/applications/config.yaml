# West is the first primary, because it loses power and east is the hub. The story starts each sync.
apiVersion: testudo.softcdata.com/v1
kind: DisasterConfig
metadata: {name: west-east}
spec: {sourceCluster: west, targetCluster: east, storageRepository: default}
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
