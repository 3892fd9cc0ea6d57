# Versions of one definition that do not have the same fields: what a write through one of them does to the other's.
- script: versions-apart
  steps:
  - {is: a definition, do: POST /apis/apiextensions.k8s.io/v1/customresourcedefinitions, body: {apiVersion: apiextensions.k8s.io/v1, kind: CustomResourceDefinition, metadata: {name: parts.apart.example.com}, spec: {group: apart.example.com, scope: Namespaced, names: {plural: parts, singular: part, kind: Part}, versions: [{name: v1, served: true, storage: true, subresources: {status: {}}, schema: {openAPIV3Schema: {type: object, properties: {spec: {type: object, properties: {a: {type: string}}}, status: {type: object, properties: {x: {type: integer}}}}}}}, {name: v2, served: true, storage: false, subresources: {status: {}}, schema: {openAPIV3Schema: {type: object, properties: {spec: {type: object, properties: {a: {type: string}, new: {type: string, default: 'n'}}}, status: {type: object, properties: {x: {type: integer}, y: {type: integer, default: 1}}}}}}}]}}, only: [/kind]}
  - {is: is served, do: GET /apis/apart.example.com/v2/namespaces/$ns/parts, until: {code: 200}, only: [/kind]}
  - {is: stored, do: 'POST /apis/apart.example.com/v1/namespaces/$ns/parts?fieldManager=one', body: {apiVersion: apart.example.com/v1, kind: Part, metadata: {name: a}, spec: {a: '1'}}}
  - {is: a status through the other version, do: 'PATCH /apis/apart.example.com/v2/namespaces/$ns/parts/a/status?fieldManager=two', type: merge, body: {status: {x: 1}}}
  - {is: the same status again, do: 'PATCH /apis/apart.example.com/v2/namespaces/$ns/parts/a/status?fieldManager=two', type: merge, body: {status: {x: 1}}}
  - {is: a label through the other version, do: 'PATCH /apis/apart.example.com/v2/namespaces/$ns/parts/a?fieldManager=two', type: merge, body: {metadata: {labels: {l: '1'}}}}
  - {is: the same label again, do: 'PATCH /apis/apart.example.com/v2/namespaces/$ns/parts/a?fieldManager=two', type: merge, body: {metadata: {labels: {l: '1'}}}}
  - {is: as it is stored, do: GET /apis/apart.example.com/v1/namespaces/$ns/parts/a}
  - {is: applied, do: 'PATCH /apis/apart.example.com/v1/namespaces/$ns/parts/b?fieldManager=one', type: apply, body: {apiVersion: apart.example.com/v1, kind: Part, metadata: {name: b}, spec: {a: '1'}}}
  - {is: applied with what only the other version has, do: 'PATCH /apis/apart.example.com/v2/namespaces/$ns/parts/b?fieldManager=one', type: apply, body: {apiVersion: apart.example.com/v2, kind: Part, metadata: {name: b}, spec: {a: '1', new: '3'}}}
  - {is: by another manager, do: 'PATCH /apis/apart.example.com/v2/namespaces/$ns/parts/b?fieldManager=two', type: apply, body: {apiVersion: apart.example.com/v2, kind: Part, metadata: {name: b}, spec: {new: '3'}}}
  - {is: in conflict too, do: 'PATCH /apis/apart.example.com/v2/namespaces/$ns/parts/b?fieldManager=two', type: apply, body: {apiVersion: apart.example.com/v2, kind: Part, metadata: {name: b}, spec: {a: '2', new: '3'}}}
  - {is: with what both have, do: 'PATCH /apis/apart.example.com/v2/namespaces/$ns/parts/b?fieldManager=two', type: apply, body: {apiVersion: apart.example.com/v2, kind: Part, metadata: {name: b, labels: {l: '1'}}, spec: {a: '1'}}}
