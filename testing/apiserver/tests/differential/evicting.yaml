# Evictions that no budget can decide about.

- script: evicting
  steps:
  - {is: a pod, do: POST /api/v1/namespaces/$ns/pods, body: {metadata: {name: a, labels: {app: a}}, spec: {containers: [{name: c, image: i}]}}, only: [/kind]}
  - {is: it runs, do: PATCH /api/v1/namespaces/$ns/pods/a/status, type: merge, body: {status: {phase: Running}}, only: [/kind]}
  - {is: a budget, do: POST /apis/policy/v1/namespaces/$ns/poddisruptionbudgets, body: {metadata: {name: one}, spec: {minAvailable: 0, selector: {matchLabels: {app: a}}}}, only: [/kind]}
  - {is: another budget, do: POST /apis/policy/v1/namespaces/$ns/poddisruptionbudgets, body: {metadata: {name: two}, spec: {minAvailable: 0, selector: {matchLabels: {app: a}}}}, only: [/kind]}
  - {is: evicted under both, do: POST /api/v1/namespaces/$ns/pods/a/eviction, body: {apiVersion: policy/v1, kind: Eviction, metadata: {name: a}}}
