- script: events
  steps:
  - {is: an old event, do: POST /api/v1/namespaces/$ns/events, body: {apiVersion: v1, kind: Event, metadata: {name: old}, involvedObject: {kind: Pod, name: p, namespace: $ns, uid: u}, reason: Started, message: hello, type: Normal, source: {component: me, host: here}, firstTimestamp: "2020-01-01T00:00:00Z", lastTimestamp: "2020-01-01T00:00:00Z", count: 3}}
  - {is: its new face, do: GET /apis/events.k8s.io/v1/namespaces/$ns/events/old}
  - {is: a new event, do: POST /apis/events.k8s.io/v1/namespaces/$ns/events, body: {apiVersion: events.k8s.io/v1, kind: Event, metadata: {name: new}, regarding: {kind: Pod, name: p, namespace: $ns}, eventTime: "2020-01-01T00:00:00.000000Z", reportingController: example.com/me, reportingInstance: me-1, action: Run, reason: Started, note: hello, type: Normal}}
  - {is: its old face, do: GET /api/v1/namespaces/$ns/events/new}
  - {is: a series, do: PATCH /apis/events.k8s.io/v1/namespaces/$ns/events/new, type: merge, body: {series: {count: 2, lastObservedTime: "2020-01-01T00:00:01.000000Z"}}}
  - {is: its old face with the series, do: GET /api/v1/namespaces/$ns/events/new, only: [/series, /count, /reportingComponent, /source]}
  - {is: without an action, do: POST /apis/events.k8s.io/v1/namespaces/$ns/events, body: {apiVersion: events.k8s.io/v1, kind: Event, metadata: {name: bad}, regarding: {kind: Pod, name: p, namespace: $ns}, eventTime: "2020-01-01T00:00:00.000000Z", reportingController: example.com/me, reportingInstance: me-1, reason: Started, type: Normal}}
  - {is: without everything, do: POST /apis/events.k8s.io/v1/namespaces/$ns/events, body: {apiVersion: events.k8s.io/v1, kind: Event, metadata: {name: bad}, regarding: {kind: Pod, name: p, namespace: $ns}, eventTime: "2020-01-01T00:00:00.000000Z"}}
  - {is: of another namespace, do: POST /api/v1/namespaces/$ns/events, body: {apiVersion: v1, kind: Event, metadata: {name: bad}, involvedObject: {kind: Pod, name: p, namespace: elsewhere}, reason: a}}
  - {is: of a cluster object, do: POST /api/v1/namespaces/$ns/events, body: {apiVersion: v1, kind: Event, metadata: {name: node}, involvedObject: {kind: Node, name: "n"}, reason: a}}
  - {is: in the default namespace, do: POST /api/v1/namespaces/default/events, body: {apiVersion: v1, kind: Event, metadata: {name: node-$ns}, involvedObject: {kind: Node, name: "n"}, reason: a}, only: [/involvedObject, /reason]}
  - {is: by object, do: "GET /api/v1/namespaces/$ns/events?fieldSelector=involvedObject.name%3Dp,reason%3DStarted", only: [/items/0/metadata/name, /items/1/metadata/name, /items/2]}
  - {is: a table, do: GET /api/v1/namespaces/$ns/events, accept: table, only: [/columnDefinitions]}
  - {is: new ones by object, do: "GET /apis/events.k8s.io/v1/namespaces/$ns/events?fieldSelector=regarding.name%3Dp"}
  - {is: a large message, do: PATCH /api/v1/namespaces/$ns/events/old, type: merge, body: {count: 4, message: again}}

- script: leases
  steps:
  - {is: create, do: POST /apis/coordination.k8s.io/v1/namespaces/$ns/leases, body: {apiVersion: coordination.k8s.io/v1, kind: Lease, metadata: {name: a}, spec: {holderIdentity: me, leaseDurationSeconds: 15, acquireTime: "2020-01-01T00:00:00.000000Z", renewTime: "2020-01-01T00:00:00.000000Z", leaseTransitions: 1}}}
  - {is: no duration, do: PATCH /apis/coordination.k8s.io/v1/namespaces/$ns/leases/a, type: merge, body: {spec: {leaseDurationSeconds: 0}}}
  - {is: fewer transitions, do: PATCH /apis/coordination.k8s.io/v1/namespaces/$ns/leases/a, type: merge, body: {spec: {leaseTransitions: -1}}}
  - {is: bad time, do: PATCH /apis/coordination.k8s.io/v1/namespaces/$ns/leases/a, type: merge, body: {spec: {renewTime: now}}}
  - {is: short time, do: PATCH /apis/coordination.k8s.io/v1/namespaces/$ns/leases/a, type: merge, body: {spec: {renewTime: "2020-01-01T00:00:00Z"}}}
  - {is: put without a version, do: PUT /apis/coordination.k8s.io/v1/namespaces/$ns/leases/a, body: {apiVersion: coordination.k8s.io/v1, kind: Lease, metadata: {name: a}, spec: {holderIdentity: you}}}
  - {is: create by put, do: PUT /apis/coordination.k8s.io/v1/namespaces/$ns/leases/b, body: {apiVersion: coordination.k8s.io/v1, kind: Lease, metadata: {name: b}, spec: {holderIdentity: you}}}

- script: workloads
  steps:
  - {is: a deployment, do: POST /apis/apps/v1/namespaces/$ns/deployments, body: {apiVersion: apps/v1, kind: Deployment, metadata: {name: a}, spec: {selector: {matchLabels: {a: b}}, template: {metadata: {labels: {a: b}}, spec: {containers: [{name: c, image: i}]}}}}}
  - {is: without a selector, do: POST /apis/apps/v1/namespaces/$ns/deployments, body: {apiVersion: apps/v1, kind: Deployment, metadata: {name: b}, spec: {template: {metadata: {labels: {a: b}}, spec: {containers: [{name: c, image: i}]}}}}}
  - {is: a selector that does not match, do: POST /apis/apps/v1/namespaces/$ns/deployments, body: {apiVersion: apps/v1, kind: Deployment, metadata: {name: b}, spec: {selector: {matchLabels: {a: c}}, template: {metadata: {labels: {a: b}}, spec: {containers: [{name: c, image: i}]}}}}}
  - {is: a statefulset, do: POST /apis/apps/v1/namespaces/$ns/statefulsets, body: {apiVersion: apps/v1, kind: StatefulSet, metadata: {name: a}, spec: {serviceName: s, selector: {matchLabels: {a: b}}, template: {metadata: {labels: {a: b}}, spec: {containers: [{name: c, image: i}]}}}}, only: [/spec/replicas, /spec/podManagementPolicy, /spec/updateStrategy, /spec/revisionHistoryLimit]}
  - {is: a statefulset field that may not change, do: PATCH /apis/apps/v1/namespaces/$ns/statefulsets/a, type: merge, body: {spec: {serviceName: other}}, only: [/spec/serviceName]}
  - {is: a daemonset, do: POST /apis/apps/v1/namespaces/$ns/daemonsets, body: {apiVersion: apps/v1, kind: DaemonSet, metadata: {name: a}, spec: {selector: {matchLabels: {a: b}}, template: {metadata: {labels: {a: b}}, spec: {containers: [{name: c, image: i}]}}}}, only: [/spec/updateStrategy/type, /spec/revisionHistoryLimit, /metadata/annotations]}
  - {is: a job, do: POST /apis/batch/v1/namespaces/$ns/jobs, body: {apiVersion: batch/v1, kind: Job, metadata: {name: a}, spec: {template: {spec: {restartPolicy: Never, containers: [{name: c, image: i}]}}}}, only: [/spec/completions, /spec/parallelism, /spec/backoffLimit]}
  - {is: a job that restarts, do: POST /apis/batch/v1/namespaces/$ns/jobs, body: {apiVersion: batch/v1, kind: Job, metadata: {name: b}, spec: {template: {spec: {containers: [{name: c, image: i}]}}}}}
  - {is: a pod, do: POST /api/v1/namespaces/$ns/pods, body: {apiVersion: v1, kind: Pod, metadata: {name: a}, spec: {containers: [{name: c, image: i}]}}}
  - {is: a pod without containers, do: POST /api/v1/namespaces/$ns/pods, body: {apiVersion: v1, kind: Pod, metadata: {name: b}, spec: {containers: []}}}
  - {is: a pod without an image, do: POST /api/v1/namespaces/$ns/pods, body: {apiVersion: v1, kind: Pod, metadata: {name: b}, spec: {containers: [{name: c}]}}}
  - {is: a pod that changes, do: PATCH /api/v1/namespaces/$ns/pods/a, type: strategic, body: {spec: {containers: [{name: c, image: j}]}}, only: [/spec/containers/0/image]}
  - {is: pod status, do: PATCH /api/v1/namespaces/$ns/pods/a/status, type: strategic, body: {status: {phase: Running, podIP: 10.0.0.1, conditions: [{type: Ready, status: "True"}]}}, only: [/status/phase, /status/podIP, /status/conditions, /status/podIPs, /metadata/generation]}
  - {is: bind, do: POST /api/v1/namespaces/$ns/pods/a/binding, body: {apiVersion: v1, kind: Binding, metadata: {name: a}, target: {kind: Node, name: "n"}}}
  - {is: bound, do: GET /api/v1/namespaces/$ns/pods/a, only: [/spec/nodeName, /status/conditions]}
  - {is: bind again, do: POST /api/v1/namespaces/$ns/pods/a/binding, body: {apiVersion: v1, kind: Binding, metadata: {name: a}, target: {kind: Node, name: "n"}}}
  - {is: delete gracefully, do: DELETE /api/v1/namespaces/$ns/pods/a, only: [/kind, /metadata/deletionGracePeriodSeconds, /metadata/name]}
  - {is: still there, do: GET /api/v1/namespaces/$ns/pods/a, only: [/metadata/deletionGracePeriodSeconds, /metadata/generation]}
  - {is: delete at once, do: "DELETE /api/v1/namespaces/$ns/pods/a?gracePeriodSeconds=0", only: [/kind, /metadata/name]}
  - {is: gone, do: GET /api/v1/namespaces/$ns/pods/a}
  - {is: a service, do: POST /api/v1/namespaces/$ns/services, body: {apiVersion: v1, kind: Service, metadata: {name: a}, spec: {selector: {a: b}, ports: [{port: 80}]}}, only: [/spec/ports, /spec/type, /spec/sessionAffinity]}
  - {is: a service without ports, do: POST /api/v1/namespaces/$ns/services, body: {apiVersion: v1, kind: Service, metadata: {name: b}, spec: {}}}
  - {is: a service with nameless ports, do: POST /api/v1/namespaces/$ns/services, body: {apiVersion: v1, kind: Service, metadata: {name: b}, spec: {ports: [{port: 80}, {port: 81}]}}}
  - {is: a service with a bad port, do: POST /api/v1/namespaces/$ns/services, body: {apiVersion: v1, kind: Service, metadata: {name: b}, spec: {ports: [{port: 0}, {name: x, port: 70000}]}}}
  - {is: a service address that changes, do: PATCH /api/v1/namespaces/$ns/services/a, type: merge, body: {spec: {clusterIP: 10.96.77.77}}, only: [/kind]}
  - {is: a claim, do: POST /api/v1/namespaces/$ns/persistentvolumeclaims, body: {apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: a}, spec: {storageClassName: fast, accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}}
  - {is: a claim without access modes, do: POST /api/v1/namespaces/$ns/persistentvolumeclaims, body: {apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: b}, spec: {storageClassName: fast, resources: {requests: {storage: 1Gi}}}}}
  - {is: a claim without a size, do: POST /api/v1/namespaces/$ns/persistentvolumeclaims, body: {apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: b}, spec: {storageClassName: fast, accessModes: [ReadWriteOnce]}}}
  - {is: a volume, do: POST /api/v1/persistentvolumes, body: {apiVersion: v1, kind: PersistentVolume, metadata: {name: d-work}, spec: {capacity: {storage: 1Gi}, accessModes: [ReadWriteOnce], hostPath: {path: /x}}}, only: [/spec, /status]}
  - {is: a volume without a source, do: POST /api/v1/persistentvolumes, body: {apiVersion: v1, kind: PersistentVolume, metadata: {name: d-work2}, spec: {capacity: {storage: 1Gi}, accessModes: [ReadWriteOnce]}}}
  - {is: a class, do: POST /apis/storage.k8s.io/v1/storageclasses, body: {apiVersion: storage.k8s.io/v1, kind: StorageClass, metadata: {name: d-work}, provisioner: p}}
  - {is: a class that changes, do: PATCH /apis/storage.k8s.io/v1/storageclasses/d-work, type: merge, body: {provisioner: q}}
  - {is: a node, do: POST /api/v1/nodes, body: {apiVersion: v1, kind: Node, metadata: {name: d-work}}, only: [/metadata/name, /spec]}
  - {is: node status, do: PATCH /api/v1/nodes/d-work/status, type: strategic, body: {status: {conditions: [{type: Ready, status: "True"}]}}, only: [/status/conditions]}
  - {is: endpoints, do: POST /api/v1/namespaces/$ns/endpoints, body: {apiVersion: v1, kind: Endpoints, metadata: {name: e}, subsets: [{addresses: [{ip: 10.0.0.1}], ports: [{port: 80}]}]}}
  - {is: bad endpoints, do: POST /api/v1/namespaces/$ns/endpoints, body: {apiVersion: v1, kind: Endpoints, metadata: {name: f}, subsets: [{addresses: [{ip: x}]}]}}

# What of jobs and pods may not change.
- script: settled
  steps:
  - {is: a job, do: POST /apis/batch/v1/namespaces/$ns/jobs, body: {apiVersion: batch/v1, kind: Job, metadata: {name: j}, spec: {completions: 1, template: {spec: {restartPolicy: Never, containers: [{name: c, image: i}]}}}}, only: [/kind]}
  - {is: its parallelism, do: PATCH /apis/batch/v1/namespaces/$ns/jobs/j, type: merge, body: {spec: {parallelism: 3}}, only: [/spec/parallelism]}
  - {is: its completions, do: PATCH /apis/batch/v1/namespaces/$ns/jobs/j, type: merge, body: {spec: {completions: 2}}}
  - {is: a pod, do: POST /api/v1/namespaces/$ns/pods, body: {apiVersion: v1, kind: Pod, metadata: {name: p}, spec: {activeDeadlineSeconds: 50, tolerations: [{key: a, operator: Exists}], containers: [{name: c, image: i}]}}, only: [/kind]}
  - {is: its image, do: PATCH /api/v1/namespaces/$ns/pods/p, type: json-patch, body: [{op: replace, path: /spec/containers/0/image, value: j}], only: [/spec/containers/0/image]}
  - {is: a toleration more, do: PATCH /api/v1/namespaces/$ns/pods/p, type: json-patch, body: [{op: add, path: /spec/tolerations/-, value: {key: b, operator: Exists}}], only: [/spec/tolerations/0/key]}
  - {is: a toleration less, do: PATCH /api/v1/namespaces/$ns/pods/p, type: json-patch, body: [{op: remove, path: /spec/tolerations/0}]}
  - {is: a shorter time, do: PATCH /api/v1/namespaces/$ns/pods/p, type: merge, body: {spec: {activeDeadlineSeconds: 40}}, only: [/spec/activeDeadlineSeconds]}
  - {is: a longer time, do: PATCH /api/v1/namespaces/$ns/pods/p, type: merge, body: {spec: {activeDeadlineSeconds: 60}}}
  - {is: a container more, do: PATCH /api/v1/namespaces/$ns/pods/p, type: json-patch, body: [{op: add, path: /spec/containers/-, value: {name: d, image: j}}]}
