# What becomes of the dependents of custom resources when their definition goes.

- script: collected-kinds
  steps:
  - {is: the definition, do: POST /apis/apiextensions.k8s.io/v1/customresourcedefinitions, body: {apiVersion: apiextensions.k8s.io/v1, kind: CustomResourceDefinition, metadata: {name: parents.collected.example.com}, spec: {group: collected.example.com, scope: Namespaced, names: {plural: parents, kind: Parent}, versions: [{name: v1, served: true, storage: false, schema: {openAPIV3Schema: {type: object}}}, {name: v2, served: true, storage: true, schema: {openAPIV3Schema: {type: object}}}]}}, only: [/metadata/name]}
  - {is: it is served, do: GET /apis/collected.example.com/v2/parents, until: {code: 200}, only: [/kind]}
  # The real server's collector learns of new kinds every now and then.
  - {is: an owner that goes, do: POST /apis/collected.example.com/v2/namespaces/$ns/parents, body: {apiVersion: collected.example.com/v2, kind: Parent, metadata: {name: early}}, save: {early: /metadata/uid}, only: [/kind]}
  - {is: owned by it, do: POST /api/v1/namespaces/$ns/configmaps, body: {metadata: {name: early, ownerReferences: [{apiVersion: collected.example.com/v2, kind: Parent, name: early, uid: $early}]}}, only: [/kind]}
  - {is: it goes, do: DELETE /apis/collected.example.com/v2/namespaces/$ns/parents/early, only: [/kind]}
  - {is: what it owned goes with it, do: GET /api/v1/namespaces/$ns/configmaps/early, until: {code: 404}, only: [/kind]}
  - {is: an owner, do: POST /apis/collected.example.com/v2/namespaces/$ns/parents, body: {apiVersion: collected.example.com/v2, kind: Parent, metadata: {name: a}}, save: {uid: /metadata/uid}, only: [/kind]}
  - {is: owned by the first version, do: POST /api/v1/namespaces/$ns/configmaps, body: {metadata: {name: by-v1, ownerReferences: [{apiVersion: collected.example.com/v1, kind: Parent, name: a, uid: $uid}]}}, only: [/kind]}
  - {is: owned by the second version, do: POST /api/v1/namespaces/$ns/configmaps, body: {metadata: {name: by-v2, ownerReferences: [{apiVersion: collected.example.com/v2, kind: Parent, name: a, uid: $uid}]}}, only: [/kind]}
  - {is: owned by a kind that never was, do: POST /api/v1/namespaces/$ns/configmaps, body: {metadata: {name: by-nobody, ownerReferences: [{apiVersion: collected.example.com/v3, kind: Parent, name: a, uid: $uid}]}}, only: [/kind]}
  - {is: the definition goes, do: DELETE /apis/apiextensions.k8s.io/v1/customresourcedefinitions/parents.collected.example.com, only: [/kind]}
  - {is: what one version owned is gone, do: GET /api/v1/namespaces/$ns/configmaps/by-v1, until: {code: 404}, only: [/kind]}
  - {is: what the other version owned is gone, do: GET /api/v1/namespaces/$ns/configmaps/by-v2, until: {code: 404}, only: [/kind]}
  - {is: what nobody is known to own stays, do: GET /api/v1/namespaces/$ns/configmaps/by-nobody, only: [/kind]}
