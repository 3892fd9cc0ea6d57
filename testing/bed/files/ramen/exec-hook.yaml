# On east: a pod on the real node, and a Recipe that runs a command in it before each capture.
apiVersion: v1
kind: List
items:
  - {apiVersion: v1, kind: Namespace, metadata: {name: hook}}
  - {apiVersion: v1, kind: ServiceAccount, metadata: {name: hook, namespace: hook}}
  - apiVersion: v1
    kind: Pod
    metadata: {name: on-node, namespace: hook, labels: {on-node: "true"}}
    spec:
      nodeName: east-1.bed.example
      serviceAccountName: hook
      automountServiceAccountToken: false
      terminationGracePeriodSeconds: 0
      containers: [{name: shell, image: "docker.io/library/busybox:1.36", command: [sleep, "86400"]}]
  - apiVersion: ramendr.openshift.io/v1alpha1
    kind: Recipe
    metadata: {name: hook, namespace: hook}
    spec:
      appType: bed
      groups:
        - {name: all, type: resource, backupRef: all, includedNamespaces: [hook], labelSelector: {matchLabels: {app: hook}}}
      hooks:
        - name: shell
          type: exec
          namespace: hook
          selectResource: pod
          labelSelector: {matchLabels: {on-node: "true"}}
          timeout: 120
          ops: [{name: flush, container: shell, command: "sh -c 'test ! -e /tmp/refuse && echo flushed >>/tmp/hook'"}]
      workflows:
        - {name: backup, sequence: [{hook: shell/flush}, {group: all}]}
        - {name: restore, sequence: [{group: all}]}
