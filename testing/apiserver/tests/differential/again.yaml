# What changes although it reads the same, and what stays although it was left out.

- script: numbers-again
  steps:
  - {do: POST /apis/apiextensions.k8s.io/v1/customresourcedefinitions, body: {apiVersion: apiextensions.k8s.io/v1, kind: CustomResourceDefinition, metadata: {name: nums.again.example.com}, spec: {group: again.example.com, scope: Namespaced, names: {plural: nums, singular: num, kind: Num, listKind: NumList}, versions: [{name: v1, served: true, storage: true, subresources: {status: {}}, schema: {openAPIV3Schema: {type: object, properties: {spec: {type: object, properties: {n: {type: number}, i: {type: integer}, list: {type: array, items: {type: object, properties: {a: {type: string}, b: {type: string, nullable: true}}}}, one: {type: object, x-kubernetes-map-type: atomic, properties: {f: {type: string, x-kubernetes-validations: [{rule: self == oldSelf, message: it stays}]}, g: {type: string}}}}}, status: {type: object, properties: {n: {type: number}}}}}}}]}}, only: [/kind]}
  - {do: POST /apis/again.example.com/v1/namespaces/$ns/nums, until: {code: 201}, body: {apiVersion: again.example.com/v1, kind: Num, metadata: {name: a}, spec: {n: 2, i: 3}}, only: [/kind]}
  - {is: a whole number as it was, do: PATCH /apis/again.example.com/v1/namespaces/$ns/nums/a, type: merge, body: {spec: {n: 2}}, only: [/metadata/generation, /spec]}
  - {is: with a fraction of nothing, do: PATCH /apis/again.example.com/v1/namespaces/$ns/nums/a, type: merge, text: '{"spec":{"n":2.0}}', only: [/metadata/generation, /spec]}
  - {is: once more, do: PATCH /apis/again.example.com/v1/namespaces/$ns/nums/a, type: merge, text: '{"spec":{"n":2.0}}', only: [/metadata/generation, /spec]}
  - {is: an integer that way, do: PATCH /apis/again.example.com/v1/namespaces/$ns/nums/a, type: merge, text: '{"spec":{"i":3.0}}', only: [/metadata/generation, /spec]}
  - {is: a label beside it, do: PATCH /apis/again.example.com/v1/namespaces/$ns/nums/a, type: merge, text: '{"metadata":{"labels":{"a":"b"}}}', only: [/metadata/generation, /spec]}
  - {is: in a status, do: PATCH /apis/again.example.com/v1/namespaces/$ns/nums/a/status, type: merge, text: '{"status":{"n":2.0}}', only: [/metadata/generation, /status]}
  - {is: in a status again, do: PATCH /apis/again.example.com/v1/namespaces/$ns/nums/a/status, type: merge, text: '{"status":{"n":2.0}}', only: [/metadata/generation, /status]}
  - {is: in a spec beside a status, do: PATCH /apis/again.example.com/v1/namespaces/$ns/nums/a/status, type: merge, text: '{"spec":{"n":2.0}}', only: [/metadata/generation, /status]}
  - {is: nulls in a list, do: PATCH /apis/again.example.com/v1/namespaces/$ns/nums/a, type: merge, body: {spec: {list: [{a: x, b: null}]}}, only: [/spec]}
  - {is: nulls in a list that is there, do: PATCH /apis/again.example.com/v1/namespaces/$ns/nums/a, type: merge, body: {spec: {list: [{a: "y", b: null}]}}, only: [/spec]}
  - {is: nulls in a list in full, do: PUT /apis/again.example.com/v1/namespaces/$ns/nums/a, body: {apiVersion: again.example.com/v1, kind: Num, metadata: {name: a}, spec: {list: [{a: z, b: null}]}}, only: [/spec]}
  - {is: below an atomic map, do: PATCH /apis/again.example.com/v1/namespaces/$ns/nums/a, type: merge, body: {spec: {one: {f: "1"}}}, only: [/spec]}
  - {is: changed below an atomic map, do: PATCH /apis/again.example.com/v1/namespaces/$ns/nums/a, type: merge, body: {spec: {one: {f: "2"}}}}
  - {is: changed beside it, do: PATCH /apis/again.example.com/v1/namespaces/$ns/nums/a, type: merge, body: {spec: {one: {g: "2"}}}, only: [/spec]}
  - {do: DELETE /apis/apiextensions.k8s.io/v1/customresourcedefinitions/nums.again.example.com, only: [/code]}

- script: kept-again
  steps:
  - {do: POST /api/v1/namespaces/$ns/services, body: {apiVersion: v1, kind: Service, metadata: {name: s}, spec: {type: LoadBalancer, ports: [{port: 80, nodePort: 31999}]}}, only: [/spec/ports]}
  - {is: no new ports on nodes, do: PATCH /api/v1/namespaces/$ns/services/s, type: merge, body: {spec: {allocateLoadBalancerNodePorts: false}}, only: [/spec/ports, /spec/allocateLoadBalancerNodePorts]}
  - {is: reached inside only, do: PATCH /api/v1/namespaces/$ns/services/s, type: merge, body: {spec: {type: ClusterIP}}, only: [/spec/ports, /spec/allocateLoadBalancerNodePorts]}
  - {do: POST /api/v1/namespaces/$ns/persistentvolumeclaims, body: {apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: c}, spec: {storageClassName: s, accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}, only: [/kind]}
  - {is: limits of a claim, do: PATCH /api/v1/namespaces/$ns/persistentvolumeclaims/c, type: merge, body: {spec: {resources: {limits: {storage: 2Gi}}}}, only: [/code, /reason, /details/causes/0/field]}
  - {is: other attributes of a claim, do: PATCH /api/v1/namespaces/$ns/persistentvolumeclaims/c, type: merge, body: {spec: {volumeAttributesClassName: fast}}, only: [/code, /reason, /details/causes/0/field]}
  - {do: POST /api/v1/persistentvolumes, body: {apiVersion: v1, kind: PersistentVolume, metadata: {name: kept-again}, spec: {capacity: {storage: 1Gi}, accessModes: [ReadWriteOnce], hostPath: {path: /x}}}, only: [/status]}
  - {is: another phase, do: PUT /api/v1/persistentvolumes/kept-again/status, body: {apiVersion: v1, kind: PersistentVolume, metadata: {name: kept-again}, spec: {capacity: {storage: 1Gi}, accessModes: [ReadWriteOnce], hostPath: {path: /x}}, status: {phase: Available}}, only: [/status]}
  - {is: the same phase, do: PUT /api/v1/persistentvolumes/kept-again/status, body: {apiVersion: v1, kind: PersistentVolume, metadata: {name: kept-again}, spec: {capacity: {storage: 1Gi}, accessModes: [ReadWriteOnce], hostPath: {path: /x}}, status: {phase: Available}}, only: [/status]}
  - {is: a phase with its time, do: PATCH /api/v1/persistentvolumes/kept-again/status, type: merge, body: {status: {phase: Failed, lastPhaseTransitionTime: "2024-01-01T00:00:00Z"}}, only: [/status]}
  - {do: DELETE /api/v1/persistentvolumes/kept-again, only: [/kind]}
