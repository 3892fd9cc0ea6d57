# The operator's release, which user.sh puts beside a copy of this file, for a slow node without a registry.
resources: [cloudnative-pg.yaml]
patches:
  - target: {kind: Deployment}
    patch: |
      - {op: add, path: /spec/template/spec/containers/0/args/-, value: --leader-elect=false}
      - {op: add, path: /spec/template/spec/containers/0/imagePullPolicy, value: Never}
      - {op: remove, path: /spec/template/spec/containers/0/resources/limits}
      - {op: remove, path: /spec/template/spec/containers/0/livenessProbe}
      - {op: remove, path: /spec/template/spec/containers/0/readinessProbe}
      - {op: add, path: /spec/template/spec/containers/0/startupProbe/timeoutSeconds, value: 30}
      - {op: add, path: /spec/template/spec/containers/0/startupProbe/failureThreshold, value: 720}
  - patch: |
      apiVersion: admissionregistration.k8s.io/v1
      kind: MutatingWebhookConfiguration
      metadata: {name: cnpg-mutating-webhook-configuration}
      webhooks: [{name: mcluster.cnpg.io, timeoutSeconds: 30}]
  - patch: |
      apiVersion: admissionregistration.k8s.io/v1
      kind: ValidatingWebhookConfiguration
      metadata: {name: cnpg-validating-webhook-configuration}
      webhooks: [{name: vcluster.cnpg.io, timeoutSeconds: 30}]
