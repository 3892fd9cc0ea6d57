# The driver, and csi-addons' manager and sidecar. The driver's controller runs beside Ceph.
apiVersion: storage.k8s.io/v1
kind: CSIDriver
metadata: {name: rbd.csi.ceph.com}
# ceph-csi 3.12 does nothing to attach a volume, so the bed has no attacher.
spec: {attachRequired: false, fsGroupPolicy: File}
---
apiVersion: v1
kind: Namespace
metadata: {name: ceph-csi}
---
# Ramen looks for the manual's mapping here. The driver has it as a file.
apiVersion: v1
kind: ConfigMap
metadata: {name: ceph-csi-config, namespace: ceph-csi}
data:
  cluster-mapping.json: '[{"clusterIDMapping": {"east": "west"}, "RBDPoolIDMapping": [{"1": "1"}]}]'
---
apiVersion: v1
kind: Pod
metadata: {name: csi-addons, namespace: peers}
spec:
  serviceAccountName: peer
  nodeSelector: {kubernetes.io/hostname: stand-in}
  containers:
    - name: csi-addons
      image: peer
      command: [csi-addons-manager, --enable-auth=false, --namespace=peers]
---
# The sidecar requires a pod with an owner.
apiVersion: apps/v1
kind: Deployment
metadata: {name: sidecar, namespace: peers}
spec:
  selector: {matchLabels: {app: sidecar}}
  template:
    metadata: {labels: {app: sidecar}}
    spec:
      serviceAccountName: peer
      nodeSelector: {kubernetes.io/hostname: stand-in}
      containers:
        - name: csi-addons-sidecar
          image: peer
          env:
            - {name: POD, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: POD_UID, valueFrom: {fieldRef: {fieldPath: metadata.uid}}}
          command:
            - sh
            - -c
            - >-
              exec csi-addons-sidecar --csi-addons-address "$PWD/ceph/tmp/csi-addons.sock" --controller-port 9070
              --enable-auth=false --node-id stand-in --namespace peers --pod "$POD" --pod-uid "$POD_UID"
