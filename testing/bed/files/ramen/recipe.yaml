# On both sites, because the original reads it on each.
apiVersion: v1
kind: List
items:
  - {apiVersion: v1, kind: Namespace, metadata: {name: recipe}}
  - apiVersion: ramendr.openshift.io/v1alpha1
    kind: Recipe
    metadata: {name: recipe, namespace: recipe}
    spec:
      appType: bed
      groups:
        - {name: all, type: resource, backupRef: all, includedNamespaces: [recipe], labelSelector: {matchLabels: {app: recipe}}}
      hooks:
        - name: deployment
          type: check
          namespace: recipe
          selectResource: deployment
          labelSelector: {matchLabels: {app: recipe}}
          timeout: 120
          chks: [{name: ready, condition: "{$.spec.replicas} == {$.status.readyReplicas}"}]
      workflows:
        - {name: backup, sequence: [{hook: deployment/ready}, {group: all}]}
        - {name: restore, sequence: [{group: all}, {hook: deployment/ready}]}
