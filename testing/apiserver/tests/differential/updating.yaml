# How a StatefulSet replaces its pods, where that is said in part.

- script: updating-stateful
  steps:
  - {is: a type alone, do: 'POST /apis/apps/v1/namespaces/$ns/statefulsets?dryRun=All', body: {metadata: {name: a}, spec: {serviceName: a, updateStrategy: {type: RollingUpdate}, selector: {matchLabels: {app: a}}, template: {metadata: {labels: {app: a}}, spec: {containers: [{name: c, image: i}]}}}}, only: [/spec/updateStrategy]}
  - {is: nothing, do: 'POST /apis/apps/v1/namespaces/$ns/statefulsets?dryRun=All', body: {metadata: {name: a}, spec: {serviceName: a, selector: {matchLabels: {app: a}}, template: {metadata: {labels: {app: a}}, spec: {containers: [{name: c, image: i}]}}}}, only: [/spec/updateStrategy]}
  - {is: an empty type, do: 'POST /apis/apps/v1/namespaces/$ns/statefulsets?dryRun=All', body: {metadata: {name: a}, spec: {serviceName: a, updateStrategy: {type: ""}, selector: {matchLabels: {app: a}}, template: {metadata: {labels: {app: a}}, spec: {containers: [{name: c, image: i}]}}}}, only: [/spec/updateStrategy]}
  - {is: empty numbers, do: 'POST /apis/apps/v1/namespaces/$ns/statefulsets?dryRun=All', body: {metadata: {name: a}, spec: {serviceName: a, updateStrategy: {type: RollingUpdate, rollingUpdate: {}}, selector: {matchLabels: {app: a}}, template: {metadata: {labels: {app: a}}, spec: {containers: [{name: c, image: i}]}}}}, only: [/spec/updateStrategy]}
  - {is: numbers alone, do: 'POST /apis/apps/v1/namespaces/$ns/statefulsets?dryRun=All', body: {metadata: {name: a}, spec: {serviceName: a, updateStrategy: {rollingUpdate: {partition: 1}}, selector: {matchLabels: {app: a}}, template: {metadata: {labels: {app: a}}, spec: {containers: [{name: c, image: i}]}}}}, only: [/spec/updateStrategy]}
