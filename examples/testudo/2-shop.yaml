# On east: the application. In the lab, farshore/lab-writer creates, changes and deletes files in its volumes every second.
apiVersion: v1
kind: Namespace
metadata:
  name: shop
---
apiVersion: v1
kind: ConfigMap
metadata: { name: settings, namespace: shop }
data: { currency: EUR }
---
apiVersion: v1
kind: Service
metadata: { name: db, namespace: shop }
spec:
  clusterIP: None
  selector: { app: db }
  ports: [{ port: 5432 }]
---
apiVersion: apps/v1
kind: StatefulSet
metadata: { name: db, namespace: shop }
spec:
  replicas: 2
  serviceName: db
  selector:
    matchLabels: { app: db }
  template:
    metadata:
      labels: { app: db }
    spec:
      initContainers:
        - name: migrate
          image: farshore/lab-writer:1
          volumeMounts: [{ name: data, mountPath: /data }]
      containers:
        - name: db
          image: farshore/lab-writer:1
          volumeMounts: [{ name: data, mountPath: /data }]
  volumeClaimTemplates:
    - metadata: { name: data }
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: { storage: 1Gi }
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: { name: uploads, namespace: shop }
spec:
  accessModes: [ReadWriteOnce]
  resources:
    requests: { storage: 1Gi }
---
apiVersion: apps/v1
kind: Deployment
metadata: { name: web, namespace: shop }
spec:
  replicas: 1
  selector:
    matchLabels: { app: web }
  template:
    metadata:
      labels: { app: web }
    spec:
      containers:
        - name: proxy
          image: nginx:1.27
          volumeMounts: [{ name: settings, mountPath: /etc/shop }]
        - name: web
          image: farshore/lab-writer:1
          volumeMounts: [{ name: uploads, mountPath: /uploads }]
      volumes:
        - name: settings
          configMap: { name: settings }
        - name: uploads
          persistentVolumeClaim: { claimName: uploads }
