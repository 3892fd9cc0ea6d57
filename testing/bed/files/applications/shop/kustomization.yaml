# The manual's application on TopoLVM, with a release's label and without hooks.
resources: [../../../../../examples/testudo/postgresql.yaml]
labels:
  - pairs: {app.kubernetes.io/instance: shop}
    includeSelectors: true
patches:
  - patch: |
      {$patch: delete, apiVersion: v1, kind: Namespace, metadata: {name: shop}}
  - target: {kind: StatefulSet}
    patch: |
      - {op: remove, path: /spec/template/metadata/annotations}
      - {op: add, path: /spec/volumeClaimTemplates/0/spec/storageClassName, value: topolvm}
