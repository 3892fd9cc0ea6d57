# An application that is in no Git repository, and its Recipe. Apply this on east:
#   kubectl --context east apply -f examples/ramen/5-discovered-app.yaml
apiVersion: v1
kind: Namespace
metadata:
  name: shop
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: shop-0
  namespace: shop
  labels:
    app: shop
spec:
  storageClassName: sc-volume
  accessModes: [ReadWriteOnce]
  resources:
    requests:
      storage: 1Gi
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: settings
  namespace: shop
  labels:
    app: shop
data:
  color: green
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: shop
  namespace: shop
  labels:
    app: shop
spec:
  replicas: 1
  selector:
    matchLabels:
      app: shop
  template:
    metadata:
      labels:
        app: shop
    spec:
      containers:
        - name: shop
          image: busybox:1.37
          command: [sleep, infinity]
          volumeMounts:
            - name: data
              mountPath: /data
      volumes:
        - name: data
          persistentVolumeClaim:
            claimName: shop-0
---
# It travels to west with the captures.
apiVersion: ramendr.openshift.io/v1alpha1
kind: Recipe
metadata:
  name: shop
  namespace: shop
spec:
  appType: shop
  groups:
    - name: config
      type: resource
      includedNamespaces: [shop]
      includedResourceTypes: [configmaps, secrets]
      restoreOverwriteResources: true
    - name: workloads
      type: resource
      includedNamespaces: [shop]
      includedResourceTypes: [deployments, services]
  hooks:
    - name: writes
      type: exec
      namespace: shop
      selectResource: deployment
      nameSelector: shop
      timeout: 60
      ops:
        - name: pause
          command: touch ${FLAG}
          inverseOp: resume
        - name: resume
          command: mv ${FLAG} /tmp/resumed
    - name: shop
      type: check
      namespace: shop
      selectResource: deployment
      nameSelector: shop
      chks:
        - name: ready
          condition: "{$.spec.replicas} == {$.status.readyReplicas}"
  workflows:
    - name: backup
      sequence:
        - hook: writes/pause
        - group: config
        - group: workloads
        - hook: writes/resume
    - name: restore
      sequence:
        - group: config
        - group: workloads
        - hook: shop/ready
