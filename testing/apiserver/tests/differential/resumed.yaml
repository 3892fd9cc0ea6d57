# Watches that go on from before their definition changed.

- script: resumed
  steps:
  - {is: the definition, do: POST /apis/apiextensions.k8s.io/v1/customresourcedefinitions, body: {apiVersion: apiextensions.k8s.io/v1, kind: CustomResourceDefinition, metadata: {name: waves.resumed.example.com}, spec: {group: resumed.example.com, scope: Namespaced, names: {plural: waves, kind: Wave}, versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object}}}]}}, only: [/metadata/name]}
  - {is: it is served, do: GET /apis/resumed.example.com/v1/waves, until: {code: 200}, only: [/kind]}
  - {is: a wave, do: POST /apis/resumed.example.com/v1/namespaces/$ns/waves, body: {apiVersion: resumed.example.com/v1, kind: Wave, metadata: {name: a}}, only: [/kind]}
  - {is: another wave, do: POST /apis/resumed.example.com/v1/namespaces/$ns/waves, body: {apiVersion: resumed.example.com/v1, kind: Wave, metadata: {name: b}}, only: [/kind]}
  - {is: a first page, do: 'GET /apis/resumed.example.com/v1/namespaces/$ns/waves?limit=1', save: {rv: /metadata/resourceVersion, next: /metadata/continue}, only: [/kind]}
  - {is: a label of the definition, do: PATCH /apis/apiextensions.k8s.io/v1/customresourcedefinitions/waves.resumed.example.com, type: merge, body: {metadata: {labels: {a: b}}}, only: [/kind]}
  - {is: from before a label, do: 'GET /apis/resumed.example.com/v1/namespaces/$ns/waves?watch=true&resourceVersion=$rv&timeoutSeconds=1', watch: labelled, only: [/kind]}
  - {events: labelled}
  - {is: the definition changes, do: PATCH /apis/apiextensions.k8s.io/v1/customresourcedefinitions/waves.resumed.example.com, type: merge, body: {spec: {names: {shortNames: [wv]}}}, only: [/kind]}
  - {is: it has changed, do: GET /apis/resumed.example.com/v1, until: {code: 200, values: {/resources/0/shortNames: [wv]}}, only: [/kind]}
  - {is: it is watched again, do: 'GET /apis/resumed.example.com/v1/namespaces/$ns/waves?watch=true&resourceVersion=0&timeoutSeconds=1', until: {code: 200}, only: [/kind]}
  - {is: from before the change, do: 'GET /apis/resumed.example.com/v1/namespaces/$ns/waves?watch=true&resourceVersion=$rv&timeoutSeconds=1', watch: changed, only: [/kind]}
  - {events: changed, only: [/0/type, /0/object/reason, /0/object/code]}
  - {is: the next page, do: 'GET /apis/resumed.example.com/v1/namespaces/$ns/waves?limit=1&continue=$next', only: [/items/0/metadata/name]}
  - {is: the list of then, do: 'GET /apis/resumed.example.com/v1/namespaces/$ns/waves?resourceVersion=$rv&resourceVersionMatch=Exact', only: [/items/1/metadata/name]}
