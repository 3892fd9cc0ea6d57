# Velero's server, without a node agent and without a default location.
apiVersion: v1
kind: List
items:
  - {apiVersion: v1, kind: Namespace, metadata: {name: velero}}
  - apiVersion: v1
    kind: Pod
    metadata: {name: velero, namespace: peers}
    spec:
      serviceAccountName: peer
      containers:
        - name: velero
          image: peer
          command: [velero, server, --namespace=velero, --plugin-dir=../plugins, --log-level=warning]
