# A definition whose fields get other types than what is stored has.
- script: retyped
  steps:
  - {is: a definition, do: POST /apis/apiextensions.k8s.io/v1/customresourcedefinitions, body: {apiVersion: apiextensions.k8s.io/v1, kind: CustomResourceDefinition, metadata: {name: olds.retyped.example.com}, spec: {group: retyped.example.com, scope: Namespaced, names: {plural: olds, singular: old, kind: Old}, versions: [{name: v1, served: true, storage: true, subresources: {status: {}}, schema: {openAPIV3Schema: {type: object, properties: {spec: {type: object, properties: {a: {type: string}, n: {type: integer}}}, status: {type: object, properties: {x: {type: integer}}}}}}}]}}, only: [/kind]}
  - {is: is served, do: GET /apis/retyped.example.com/v1/namespaces/$ns/olds, until: {code: 200}, only: [/kind]}
  - {is: a text, do: POST /apis/retyped.example.com/v1/namespaces/$ns/olds, body: {apiVersion: retyped.example.com/v1, kind: Old, metadata: {name: a}, spec: {a: x}}}
  - {is: it becomes a number, do: PATCH /apis/apiextensions.k8s.io/v1/customresourcedefinitions/olds.retyped.example.com, type: json-patch, body: [{op: replace, path: /spec/versions/0/schema/openAPIV3Schema/properties/spec/properties/a/type, value: integer}], only: [/kind]}
  - {is: it holds, do: 'POST /apis/retyped.example.com/v1/namespaces/$ns/olds?dryRun=All', body: {apiVersion: retyped.example.com/v1, kind: Old, metadata: {name: b}, spec: {a: x}}, until: {code: 422}, only: [/kind]}
  - {is: another field applied, do: 'PATCH /apis/retyped.example.com/v1/namespaces/$ns/olds/a?fieldManager=one', type: apply, body: {apiVersion: retyped.example.com/v1, kind: Old, metadata: {name: a}, spec: {n: 1}}}
  - {is: a number applied, do: 'PATCH /apis/retyped.example.com/v1/namespaces/$ns/olds/a?fieldManager=one&force=true', type: apply, body: {apiVersion: retyped.example.com/v1, kind: Old, metadata: {name: a}, spec: {a: 1}}}
  - {is: a status applied, do: 'PATCH /apis/retyped.example.com/v1/namespaces/$ns/olds/a/status?fieldManager=one', type: apply, body: {apiVersion: retyped.example.com/v1, kind: Old, metadata: {name: a}, status: {x: 1}}}
  - {is: a status patched, do: 'PATCH /apis/retyped.example.com/v1/namespaces/$ns/olds/a/status', type: merge, body: {status: {x: 1}}}
  - {is: a number patched, do: 'PATCH /apis/retyped.example.com/v1/namespaces/$ns/olds/a', type: merge, body: {spec: {a: 1}}}
  - {is: applied at last, do: 'PATCH /apis/retyped.example.com/v1/namespaces/$ns/olds/a?fieldManager=one', type: apply, body: {apiVersion: retyped.example.com/v1, kind: Old, metadata: {name: a}, spec: {n: 1}}}
