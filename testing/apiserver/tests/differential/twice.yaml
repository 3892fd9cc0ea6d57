# A deletion that was asked for before is admitted like the first.

- script: deleted-twice
  steps:
  - {is: a map that is held, do: POST /api/v1/namespaces/$ns/configmaps, body: {metadata: {name: a, finalizers: [example.com/hold]}}, only: [/kind]}
  - {is: deleted, do: DELETE /api/v1/namespaces/$ns/configmaps/a, only: [/kind]}
  - {is: a policy against that, do: POST /apis/admissionregistration.k8s.io/v1/validatingadmissionpolicies, body: {metadata: {name: deleted-twice}, spec: {matchConstraints: {resourceRules: [{apiGroups: [""], apiVersions: [v1], resources: [configmaps], operations: [DELETE]}]}, validations: [{expression: 'false', message: it stays}]}}, only: [/kind]}
  - {is: its binding, do: POST /apis/admissionregistration.k8s.io/v1/validatingadmissionpolicybindings, body: {metadata: {name: deleted-twice}, spec: {policyName: deleted-twice, validationActions: [Deny], matchResources: {namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: $ns}}}}}, only: [/kind]}
  - {is: deleted again, do: DELETE /api/v1/namespaces/$ns/configmaps/a, until: {code: 422}}
