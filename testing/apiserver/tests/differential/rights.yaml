- script: rights
  steps:
  - {is: a map, do: POST /api/v1/namespaces/$ns/configmaps, body: {apiVersion: v1, kind: ConfigMap, metadata: {name: one}}, only: [/kind]}
  - {is: role, do: POST /apis/rbac.authorization.k8s.io/v1/namespaces/$ns/roles, body: {apiVersion: rbac.authorization.k8s.io/v1, kind: Role, metadata: {name: one}, rules: [{apiGroups: [""], resources: [configmaps], resourceNames: [one], verbs: [list, watch]}, {apiGroups: [coordination.k8s.io], resources: [leases], verbs: [update]}, {apiGroups: [""], resources: [serviceaccounts], resourceNames: [default], verbs: [impersonate]}]}, only: [/kind]}
  - {is: binding, do: POST /apis/rbac.authorization.k8s.io/v1/namespaces/$ns/rolebindings, body: {apiVersion: rbac.authorization.k8s.io/v1, kind: RoleBinding, metadata: {name: one}, roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: one}, subjects: [{kind: User, name: rita, apiGroup: rbac.authorization.k8s.io}]}, only: [/kind]}
  - {is: the named by its field, as: rita, do: "GET /api/v1/namespaces/$ns/configmaps?fieldSelector=metadata.name%3Done", until: {code: 200}, only: [/kind, /items/0/metadata/name]}
  - {is: the named with two signs, as: rita, do: "GET /api/v1/namespaces/$ns/configmaps?fieldSelector=metadata.name%3D%3Done", only: [/kind]}
  - {is: another by its field, as: rita, do: "GET /api/v1/namespaces/$ns/configmaps?fieldSelector=metadata.name%3Dtwo"}
  - {is: all but one by its field, as: rita, do: "GET /api/v1/namespaces/$ns/configmaps?fieldSelector=metadata.name%21%3Done"}
  - {is: all, as: rita, do: GET /api/v1/namespaces/$ns/configmaps}
  - {is: the named is watched, as: rita, do: "GET /api/v1/namespaces/$ns/configmaps?watch=1&fieldSelector=metadata.name%3Done&timeoutSeconds=1", watch: w}
  - {is: events of the named, events: w, only: [/0/type, /0/object/metadata/name]}
  - {is: a lease by update, as: rita, do: PUT /apis/coordination.k8s.io/v1/namespaces/$ns/leases/l, body: {apiVersion: coordination.k8s.io/v1, kind: Lease, metadata: {name: l}, spec: {}}}
  - {is: an event by update, as: rita, do: PUT /api/v1/namespaces/$ns/events/e, body: {apiVersion: v1, kind: Event, metadata: {name: e, namespace: $ns}, involvedObject: {namespace: $ns}}}

- script: accountrights
  steps:
  - {is: binding, do: POST /apis/rbac.authorization.k8s.io/v1/namespaces/$ns/rolebindings, body: {apiVersion: rbac.authorization.k8s.io/v1, kind: RoleBinding, metadata: {name: all}, roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: view}, subjects: [{kind: Group, name: "system:serviceaccounts:$ns", apiGroup: rbac.authorization.k8s.io}]}, only: [/kind]}
  - {is: an account by its group, as: "system:serviceaccount:$ns:any", do: GET /api/v1/namespaces/$ns/configmaps, until: {code: 200}, only: [/kind]}
  - {is: an account with another group, as: "system:serviceaccount:$ns:any", headers: {impersonate-group: devs}, do: GET /api/v1/namespaces/$ns/configmaps}
  - {is: role, do: POST /apis/rbac.authorization.k8s.io/v1/namespaces/$ns/roles, body: {apiVersion: rbac.authorization.k8s.io/v1, kind: Role, metadata: {name: acts}, rules: [{apiGroups: [""], resources: [serviceaccounts], resourceNames: [default], verbs: [impersonate]}]}, only: [/kind]}

- script: booleans
  steps:
  - {is: a watch by True, do: "GET /api/v1/namespaces/$ns/configmaps?watch=True&resourceVersion=0&timeoutSeconds=1", watch: a}
  - {is: its events, events: a, only: [/none]}
  - {is: a watch by nothing, do: "GET /api/v1/namespaces/$ns/configmaps?watch=&timeoutSeconds=1", watch: b}
  - {is: the events of nothing, events: b, only: [/none]}
  - {is: no watch by FALSE, do: "GET /api/v1/namespaces/$ns/configmaps?watch=FALSE", only: [/kind]}
  - {is: no watch by 0, do: "GET /api/v1/namespaces/$ns/configmaps?watch=0", only: [/kind]}
  - {is: a watch that is over, do: "GET /api/v1/namespaces/$ns/configmaps?watch=1&timeoutSeconds=-1", watch: c}
  - {is: the events of what is over, events: c, only: [/none]}

- script: addresses
  steps:
  - {is: a service, do: POST /api/v1/namespaces/$ns/services, body: {apiVersion: v1, kind: Service, metadata: {name: s}, spec: {ports: [{port: 80}]}}, only: [/kind], save: {ip: /spec/clusterIP}}
  - {is: replaced without its address, do: PUT /api/v1/namespaces/$ns/services/s, body: {apiVersion: v1, kind: Service, metadata: {name: s}, spec: {ports: [{port: 81}]}}, only: [/spec/clusterIP, /spec/ports/0/port]}
  - {is: replaced with an empty address, do: PUT /api/v1/namespaces/$ns/services/s, body: {apiVersion: v1, kind: Service, metadata: {name: s}, spec: {clusterIP: "", ports: [{port: 82}]}}, only: [/spec/clusterIP, /spec/ports/0/port]}
  - {is: another account of it, do: "GET /api/v1/namespaces/$ns/services?fieldSelector=metadata.name%3Ds", only: [/items/0/spec/clusterIP]}
  - {is: external now, do: PATCH /api/v1/namespaces/$ns/services/s, type: merge, body: {spec: {type: ExternalName, externalName: a.example.com}}, only: [/spec/clusterIP, /spec/type]}

- script: bindings
  steps:
  - {is: a pod, do: POST /api/v1/namespaces/$ns/pods, body: {apiVersion: v1, kind: Pod, metadata: {name: p}, spec: {containers: [{name: c, image: i}]}}, only: [/kind], until: {code: 201}}
  - {is: a rehearsed binding, do: "POST /api/v1/namespaces/$ns/pods/p/binding?dryRun=All", body: {apiVersion: v1, kind: Binding, metadata: {name: p}, target: {kind: Node, name: node-a}}, only: [/status]}
  - {is: the pod is free, do: GET /api/v1/namespaces/$ns/pods/p, only: [/spec/nodeName]}
  - {is: a job, do: POST /apis/batch/v1/namespaces/$ns/jobs, body: {apiVersion: batch/v1, kind: Job, metadata: {name: j}, spec: {template: {spec: {restartPolicy: Never, containers: [{name: c, image: i}]}}}}, only: [/kind]}
