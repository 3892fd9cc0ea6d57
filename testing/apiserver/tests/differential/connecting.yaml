# What admission is shown of connections to pods.

- script: connecting
  steps:
  - {is: a pod, do: POST /api/v1/namespaces/$ns/pods, body: {metadata: {name: a}, spec: {containers: [{name: c, image: i}]}}, only: [/kind]}
  - {is: a policy that tells what it is shown, do: POST /apis/admissionregistration.k8s.io/v1/validatingadmissionpolicies, body: {metadata: {name: connecting}, spec: {matchConstraints: {resourceRules: [{apiGroups: [""], apiVersions: [v1], resources: [pods/exec, pods/attach, pods/portforward], operations: [CONNECT]}]}, validations: [{expression: 'false', messageExpression: "'command ' + (has(object.command) ? object.command.join('|') : '-') + ' stdin ' + (has(object.stdin) ? string(object.stdin) : '-') + ' stdout ' + (has(object.stdout) ? string(object.stdout) : '-') + ' stderr ' + (has(object.stderr) ? string(object.stderr) : '-') + ' container ' + (has(object.container) ? object.container : '-')"}]}}, only: [/kind]}
  - {is: its binding, do: POST /apis/admissionregistration.k8s.io/v1/validatingadmissionpolicybindings, body: {metadata: {name: connecting}, spec: {policyName: connecting, validationActions: [Deny], matchResources: {namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: $ns}}}}}, only: [/kind]}
  - {is: a command, do: 'POST /api/v1/namespaces/$ns/pods/a/exec?command=ls&command=-l&stdout=1&stdin=false&container=c', until: {code: 422}}
  - {is: a command and no streams, do: 'POST /api/v1/namespaces/$ns/pods/a/exec?command=ls'}
  - {is: attached, do: 'POST /api/v1/namespaces/$ns/pods/a/attach?stdin=true&stderr'}
