# What the request and the kind bring with them: entries that are sent, endpoints, kubectl, built-in kinds.
- name: fields that nobody owned before the first apply are kept
  ops:
  - {store: {spec: {size: 1, color: red}}}
  - {apply: a, object: {spec: {size: 2}}, conflicts: 'Apply failed with 1 conflict: conflict with "before-first-apply" using example.com/v1: .spec.size'}
  - {apply: a, object: {spec: {size: 1}}}
  object: {spec: {size: 1, color: red}}
  managed: {before-first-apply: {f:spec: {.: {}, f:color: {}, f:size: {}}}, a: {f:spec: {f:size: {}}}}

- name: clearing the entries with one empty entry stops the tracking
  ops:
  - {apply: a, object: {spec: {size: 1}}}
  - {update: u, object: {metadata: {managedFields: [{}]}, spec: {size: 1}}}
  - {update: u, object: {spec: {size: 2}}}
  object: {spec: {size: 2}}
  managed: {}

- name: an empty list of entries does not clear them
  ops:
  - {apply: a, object: {spec: {size: 1}}}
  - {update: u, object: {metadata: {managedFields: []}, spec: {size: 1}}}
  object: {spec: {size: 1}}
  managed: {a: {f:spec: {f:size: {}}}}

- name: entries in an applied object are refused
  ops:
  - {apply: a, object: {metadata: {managedFields: [{manager: x, operation: Apply}]}, spec: {size: 1}}, invalid: metadata.managedFields must be nil}
  object: {}

- name: another version in the applied object is refused
  ops:
  - {apply: a, object: {apiVersion: example.com/v2, spec: {size: 1}}, invalid: 'Specified patch version: example.com/v2, expected: example.com/v1'}
  object: {}

- name: through the status of a custom resource all but its spec is applied and owned
  ops:
  - {apply: a, object: {spec: {size: 1}}}
  - {apply: c, subresource: status, object: {metadata: {labels: {l: v}}, spec: {size: 9}, status: {ready: true}}}
  object: {spec: {size: 1}, status: {ready: true}}
  managed: {a: {f:spec: {f:size: {}}}, c/status: {f:metadata: {f:labels: {f:l: {}}}, f:status: {f:ready: {}}}}

- name: a status conflict names the subresource
  ops:
  - {apply: c, subresource: status, object: {status: {ready: true}}}
  - {apply: d, subresource: status, object: {status: {ready: false}}, conflicts: 'Apply failed with 1 conflict: conflict with "c" with subresource "status": .status.ready'}
  object: {status: {ready: true}}

- name: finalizers of several managers merge
  ops:
  - {apply: a, object: {metadata: {finalizers: [one]}}}
  - {apply: b, object: {metadata: {finalizers: [two]}}}
  - {apply: a, object: {spec: {size: 1}}}
  object: {spec: {size: 1}}
  managed:
    a: {f:spec: {f:size: {}}}
    b: {f:metadata: {f:finalizers: {'v:"two"': {}}}}

- name: owner references are whole items by uid
  ops:
  - {apply: a, object: {metadata: {ownerReferences: [{apiVersion: v1, kind: Pod, name: p, uid: u1}]}}}
  object: {}
  managed: {a: {f:metadata: {f:ownerReferences: {'k:{"uid":"u1"}': {}}}}}

- name: kubectl takes over what its client-side apply wrote
  ops:
  - update: kubectl-client-side-apply
    object:
      metadata: {annotations: {kubectl.kubernetes.io/last-applied-configuration: '{"apiVersion":"example.com/v1","kind":"Widget","metadata":{"name":"w"},"spec":{"size":1}}'}}
      spec: {size: 1, color: red}
  - {apply: other, object: {spec: {size: 3}}, conflicts: 'Apply failed with 1 conflict: conflict with "kubectl-client-side-apply" using example.com/v1: .spec.size'}
  - {apply: kubectl, object: {spec: {color: blue}}, conflicts: 'Apply failed with 1 conflict: conflict with "kubectl-client-side-apply" using example.com/v1: .spec.color'}
  - {apply: kubectl, object: {spec: {size: 2}}}
  object: {spec: {size: 2, color: red}}
  managed:
    kubectl: {f:spec: {f:size: {}}}
    kubectl-client-side-apply: {f:metadata: {f:annotations: {.: {}, f:kubectl.kubernetes.io/last-applied-configuration: {}}}, f:spec: {.: {}, f:color: {}}}

- name: a deployment's containers, ports and environment merge by their keys
  kind: Deployment
  ops:
  - apply: chart
    object: {spec: {replicas: 1, template: {metadata: {labels: {app: x}}, spec: {containers: [{name: c, image: "i:1", env: [{name: A, value: "1"}], ports: [{containerPort: 80}]}]}}}}
  - {update: hpa, object: {spec: {replicas: 4, template: {metadata: {labels: {app: x}}, spec: {containers: [{name: c, image: "i:1", env: [{name: A, value: "1"}], ports: [{containerPort: 80, protocol: TCP}]}]}}}}}
  - {apply: agent, object: {spec: {template: {spec: {containers: [{name: c, env: [{name: B, value: "2"}]}]}}}}}
  - apply: chart
    object: {spec: {template: {metadata: {labels: {app: x}}, spec: {containers: [{name: c, image: "i:2", env: [{name: A, value: "1"}], ports: [{containerPort: 80}]}]}}}}
  object: {spec: {replicas: 4, template: {metadata: {labels: {app: x}}, spec: {containers: [{name: c, image: "i:2", env: [{name: A, value: "1"}, {name: B, value: "2"}], ports: [{containerPort: 80, protocol: TCP}]}]}}}}
  managed:
    hpa:
      f:spec:
        f:replicas: {}
        f:template: {f:spec: {f:containers: {'k:{"name":"c"}': {f:ports: {'k:{"containerPort":80,"protocol":"TCP"}': {f:protocol: {}}}}}}}
    agent:
      f:spec: {f:template: {f:spec: {f:containers: {'k:{"name":"c"}': {.: {}, f:env: {'k:{"name":"B"}': {.: {}, f:name: {}, f:value: {}}}, f:name: {}}}}}}
  skip-managed: [chart]

- name: a built-in selector is one field
  kind: Service
  ops:
  - {apply: a, object: {spec: {selector: {app: x}, ports: [{port: 80}]}}}
  - {apply: b, object: {spec: {selector: {tier: y}}}, conflicts: 'Apply failed with 1 conflict: conflict with "a": .spec.selector'}
  object: {spec: {selector: {app: x}, ports: [{port: 80}]}}
  managed: {a: {f:spec: {f:ports: {'k:{"port":80,"protocol":"TCP"}': {.: {}, f:port: {}}}, f:selector: {}}}}

- name: a config map's data is a granular map
  kind: ConfigMap
  ops:
  - {update: u, object: {data: {x: "1"}}}
  - {apply: a, object: {data: {y: "2"}}}
  - {apply: a, object: {data: {z: "3"}}}
  object: {data: {x: "1", z: "3"}}
  managed: {u: {f:data: {.: {}, f:x: {}}}, a: {f:data: {f:z: {}}}}

- name: an update through status owns and takes nothing else
  ops:
  - {apply: a, object: {spec: {size: 1}}}
  - {update: u, subresource: status, object: {spec: {size: 2}, status: {ready: true}}}
  object: {spec: {size: 2}, status: {ready: true}}
  managed: {a: {f:spec: {f:size: {}}}, u/status: {f:status: {.: {}, f:ready: {}}}}

- name: an applier of the status and of the rest has two entries
  ops:
  - {apply: a, object: {spec: {size: 1}}}
  - {apply: a, subresource: status, object: {status: {ready: true}}}
  - {apply: a, object: {spec: {size: 2}}}
  object: {spec: {size: 2}, status: {ready: true}}
  managed: {a: {f:spec: {f:size: {}}}, a/status: {f:status: {f:ready: {}}}}
