- script: finalizers
  steps:
  - {do: POST /api/v1/namespaces/$ns/configmaps, body: {apiVersion: v1, kind: ConfigMap, metadata: {name: a, labels: {g: h}, finalizers: [example.com/one, example.com/two]}}}
  - {is: delete, do: DELETE /api/v1/namespaces/$ns/configmaps/a}
  - {is: delete again, do: DELETE /api/v1/namespaces/$ns/configmaps/a}
  - {is: still there, do: GET /api/v1/namespaces/$ns/configmaps/a}
  - {is: a new finalizer, do: PATCH /api/v1/namespaces/$ns/configmaps/a, type: merge, body: {metadata: {finalizers: [example.com/one, example.com/three]}}}
  - {is: data may change, do: PATCH /api/v1/namespaces/$ns/configmaps/a, type: merge, body: {data: {k: v}}}
  - {is: the time may not go, do: PATCH /api/v1/namespaces/$ns/configmaps/a, type: merge, body: {metadata: {deletionTimestamp: null}}}
  - {is: create meanwhile, do: POST /api/v1/namespaces/$ns/configmaps, body: {apiVersion: v1, kind: ConfigMap, metadata: {name: a}}}
  - {is: one away, do: PATCH /api/v1/namespaces/$ns/configmaps/a, type: merge, body: {metadata: {finalizers: [example.com/two]}}}
  - {is: dry run of the last, do: "PATCH /api/v1/namespaces/$ns/configmaps/a?dryRun=All", type: merge, body: {metadata: {finalizers: []}}}
  - {is: and the last, do: PATCH /api/v1/namespaces/$ns/configmaps/a, type: merge, body: {metadata: {finalizers: []}}}
  - {is: gone, do: GET /api/v1/namespaces/$ns/configmaps/a}

- script: collections
  steps:
  - {do: POST /api/v1/namespaces/$ns/configmaps, body: {apiVersion: v1, kind: ConfigMap, metadata: {name: a, labels: {g: h}, finalizers: [example.com/one]}}}
  - {do: POST /api/v1/namespaces/$ns/configmaps, body: {apiVersion: v1, kind: ConfigMap, metadata: {name: b, labels: {g: h}}}}
  - {do: POST /api/v1/namespaces/$ns/configmaps, body: {apiVersion: v1, kind: ConfigMap, metadata: {name: c, labels: {g: i}}}}
  - {is: by label, do: "DELETE /api/v1/namespaces/$ns/configmaps?labelSelector=g%3Dh"}
  - {is: what is left, do: GET /api/v1/namespaces/$ns/configmaps}
  - {is: by field, do: "DELETE /api/v1/namespaces/$ns/configmaps?fieldSelector=metadata.name%3Dc"}
  - {is: nothing to delete, do: "DELETE /api/v1/namespaces/$ns/configmaps?labelSelector=g%3Dz"}
  - {is: bad selector, do: "DELETE /api/v1/namespaces/$ns/configmaps?labelSelector=g%20in"}
  - {is: of all namespaces, do: DELETE /api/v1/configmaps}
  - {is: bad policy, do: DELETE /api/v1/namespaces/$ns/configmaps/a, body: {apiVersion: v1, kind: DeleteOptions, propagationPolicy: Sideways}}
  - {is: policy twice, do: DELETE /api/v1/namespaces/$ns/configmaps/a, body: {apiVersion: v1, kind: DeleteOptions, propagationPolicy: Background, orphanDependents: true}}
  - {is: bad options, do: DELETE /api/v1/namespaces/$ns/configmaps/a, body: {apiVersion: v1, kind: ConfigMap}}
  - {is: negative grace, do: "DELETE /api/v1/namespaces/$ns/configmaps/a?gracePeriodSeconds=x"}

- script: owners
  steps:
  - {do: POST /api/v1/namespaces/$ns/configmaps, body: {apiVersion: v1, kind: ConfigMap, metadata: {name: bg}}, save: {bg: /metadata/uid}}
  - {do: POST /api/v1/namespaces/$ns/configmaps, body: {apiVersion: v1, kind: ConfigMap, metadata: {name: bgchild, ownerReferences: [{apiVersion: v1, kind: ConfigMap, name: bg, uid: $bg}]}}}
  - {is: seen by the collector, do: GET /api/v1/namespaces/$ns/configmaps/bgchild}
  - {is: background, do: DELETE /api/v1/namespaces/$ns/configmaps/bg, body: {apiVersion: v1, kind: DeleteOptions, propagationPolicy: Background}}
  - {is: child goes, do: GET /api/v1/namespaces/$ns/configmaps/bgchild, until: {code: 404}}
  - {do: POST /api/v1/namespaces/$ns/configmaps, body: {apiVersion: v1, kind: ConfigMap, metadata: {name: fg}}, save: {fg: /metadata/uid}}
  - {do: POST /api/v1/namespaces/$ns/configmaps, body: {apiVersion: v1, kind: ConfigMap, metadata: {name: fgchild, finalizers: [example.com/hold], ownerReferences: [{apiVersion: v1, kind: ConfigMap, name: fg, uid: $fg, blockOwnerDeletion: true}]}}}
  - {is: foreground, do: DELETE /api/v1/namespaces/$ns/configmaps/fg, body: {apiVersion: v1, kind: DeleteOptions, propagationPolicy: Foreground}}
  - {is: child is deleted, do: GET /api/v1/namespaces/$ns/configmaps/fgchild, until: {code: 200, values: {/metadata/deletionGracePeriodSeconds: 0}}, only: [/metadata/finalizers, /metadata/deletionGracePeriodSeconds]}
  - {is: owner waits, do: GET /api/v1/namespaces/$ns/configmaps/fg, only: [/metadata/finalizers]}
  - {is: child let go, do: PATCH /api/v1/namespaces/$ns/configmaps/fgchild, type: json-patch, body: [{op: remove, path: /metadata/finalizers/0}], only: [/metadata/name]}
  - {is: owner goes, do: GET /api/v1/namespaces/$ns/configmaps/fg, until: {code: 404}}
  - {do: POST /api/v1/namespaces/$ns/configmaps, body: {apiVersion: v1, kind: ConfigMap, metadata: {name: or}}, save: {or: /metadata/uid}}
  - {do: POST /api/v1/namespaces/$ns/configmaps, body: {apiVersion: v1, kind: ConfigMap, metadata: {name: orchild, ownerReferences: [{apiVersion: v1, kind: ConfigMap, name: or, uid: $or}]}}}
  - {is: orphan, do: "DELETE /api/v1/namespaces/$ns/configmaps/or?propagationPolicy=Orphan"}
  - {is: orphaned owner goes, do: GET /api/v1/namespaces/$ns/configmaps/or, until: {code: 404}}
  - {is: orphan stays, do: GET /api/v1/namespaces/$ns/configmaps/orchild, only: [/metadata/ownerReferences, /metadata/name]}
  - {do: POST /api/v1/namespaces/$ns/configmaps, body: {apiVersion: v1, kind: ConfigMap, metadata: {name: lost, ownerReferences: [{apiVersion: v1, kind: ConfigMap, name: never, uid: 00000000-0000-0000-0000-000000000000}]}}}
  - {is: without an owner it goes, do: GET /api/v1/namespaces/$ns/configmaps/lost, until: {code: 404}}
  - {is: an apps owner, do: POST /apis/apps/v1/namespaces/$ns/replicasets, body: {apiVersion: apps/v1, kind: ReplicaSet, metadata: {name: rs}, spec: {replicas: 0, selector: {matchLabels: {a: b}}, template: {metadata: {labels: {a: b}}, spec: {containers: [{name: c, image: i}]}}}}, save: {rs: /metadata/uid}, only: [/kind, /spec/replicas, /metadata/generation]}
  - {do: POST /api/v1/namespaces/$ns/configmaps, body: {apiVersion: v1, kind: ConfigMap, metadata: {name: rschild, ownerReferences: [{apiVersion: apps/v1, kind: ReplicaSet, name: rs, uid: $rs, controller: true, blockOwnerDeletion: true}]}}}
  - {is: delete the apps owner, do: DELETE /apis/apps/v1/namespaces/$ns/replicasets/rs}
  - {is: its child goes, do: GET /api/v1/namespaces/$ns/configmaps/rschild, until: {code: 404}}

# Kinds that are older than the garbage collector leave their dependents behind, unless somebody says otherwise.
- script: orphaning
  steps:
  - {is: a job, do: POST /apis/batch/v1/namespaces/$ns/jobs, body: {apiVersion: batch/v1, kind: Job, metadata: {name: j}, spec: {template: {spec: {restartPolicy: Never, containers: [{name: c, image: i}]}}}}, only: [/kind]}
  - {is: a job without a policy, do: DELETE /apis/batch/v1/namespaces/$ns/jobs/j, only: [/kind, /status, /metadata/finalizers, /metadata/deletionGracePeriodSeconds]}
  - {is: the job goes, do: GET /apis/batch/v1/namespaces/$ns/jobs/j, until: {code: 404}}
  - {is: a job with a hold, do: POST /apis/batch/v1/namespaces/$ns/jobs, body: {apiVersion: batch/v1, kind: Job, metadata: {name: h, finalizers: [example.com/hold]}, spec: {template: {spec: {restartPolicy: Never, containers: [{name: c, image: i}]}}}}, only: [/kind]}
  - {is: in the background, do: DELETE /apis/batch/v1/namespaces/$ns/jobs/h, body: {apiVersion: v1, kind: DeleteOptions, propagationPolicy: Background}, only: [/kind, /metadata/finalizers]}
  - {is: a job in the background, do: POST /apis/batch/v1/namespaces/$ns/jobs, body: {apiVersion: batch/v1, kind: Job, metadata: {name: b}, spec: {template: {spec: {restartPolicy: Never, containers: [{name: c, image: i}]}}}}, save: {back: /metadata/uid}, only: [/kind]}
  - {is: with a child, do: POST /api/v1/namespaces/$ns/configmaps, body: {apiVersion: v1, kind: ConfigMap, metadata: {name: bchild, ownerReferences: [{apiVersion: batch/v1, kind: Job, name: b, uid: $back}]}}, only: [/kind]}
  - {is: goes at once, do: DELETE /apis/batch/v1/namespaces/$ns/jobs/b, body: {apiVersion: v1, kind: DeleteOptions, propagationPolicy: Background}, only: [/kind, /status]}
  - {is: and its child, do: GET /api/v1/namespaces/$ns/configmaps/bchild, until: {code: 404}}
  - {is: jobs of a collection, do: POST /apis/batch/v1/namespaces/$ns/jobs, body: {apiVersion: batch/v1, kind: Job, metadata: {name: l, labels: {l: l}}, spec: {template: {spec: {restartPolicy: Never, containers: [{name: c, image: i}]}}}}, only: [/kind]}
  - {is: all of a label, do: "DELETE /apis/batch/v1/namespaces/$ns/jobs?labelSelector=l%3Dl", only: [/kind]}
  - {is: they go, do: GET /apis/batch/v1/namespaces/$ns/jobs/l, until: {code: 404}}
  - {is: a replication controller, do: POST /api/v1/namespaces/$ns/replicationcontrollers, body: {apiVersion: v1, kind: ReplicationController, metadata: {name: r}, spec: {replicas: 0, selector: {a: b}, template: {metadata: {labels: {a: b}}, spec: {containers: [{name: c, image: i}]}}}}, only: [/kind]}
  - {is: without a policy, do: DELETE /api/v1/namespaces/$ns/replicationcontrollers/r, only: [/kind, /metadata/finalizers]}
  - {is: the controller goes, do: GET /api/v1/namespaces/$ns/replicationcontrollers/r, until: {code: 404}}
  - {is: an owner of a job, do: POST /api/v1/namespaces/$ns/configmaps, body: {apiVersion: v1, kind: ConfigMap, metadata: {name: top}}, save: {top: /metadata/uid}, only: [/kind]}
  - {is: an owned job, do: POST /apis/batch/v1/namespaces/$ns/jobs, body: {apiVersion: batch/v1, kind: Job, metadata: {name: o, ownerReferences: [{apiVersion: v1, kind: ConfigMap, name: top, uid: $top}]}, spec: {template: {spec: {restartPolicy: Never, containers: [{name: c, image: i}]}}}}, save: {owned: /metadata/uid}, only: [/kind]}
  - {is: what the job owns, do: POST /api/v1/namespaces/$ns/configmaps, body: {apiVersion: v1, kind: ConfigMap, metadata: {name: bottom, ownerReferences: [{apiVersion: batch/v1, kind: Job, name: o, uid: $owned}]}}, only: [/kind]}
  - {is: the owner goes, do: DELETE /api/v1/namespaces/$ns/configmaps/top, only: [/status]}
  - {is: the owned job goes, do: GET /apis/batch/v1/namespaces/$ns/jobs/o, until: {code: 404}}
  - {is: and all below it, do: GET /api/v1/namespaces/$ns/configmaps/bottom, until: {code: 404}}

# A dependent may let its owner go by what it says of it.
- script: unblocking
  steps:
  - {is: an owner, do: POST /api/v1/namespaces/$ns/configmaps, body: {apiVersion: v1, kind: ConfigMap, metadata: {name: a}}, save: {a: /metadata/uid}, only: [/kind]}
  - {is: a child that blocks, do: POST /api/v1/namespaces/$ns/configmaps, body: {apiVersion: v1, kind: ConfigMap, metadata: {name: achild, finalizers: [example.com/hold], ownerReferences: [{apiVersion: v1, kind: ConfigMap, name: a, uid: $a, blockOwnerDeletion: true}]}}, only: [/kind]}
  - {is: in the foreground, do: DELETE /api/v1/namespaces/$ns/configmaps/a, body: {apiVersion: v1, kind: DeleteOptions, propagationPolicy: Foreground}, only: [/metadata/finalizers]}
  - {is: the child is going, do: GET /api/v1/namespaces/$ns/configmaps/achild, until: {code: 200, values: {/metadata/deletionGracePeriodSeconds: 0}}, only: [/metadata/finalizers]}
  - {is: the child blocks no more, do: PATCH /api/v1/namespaces/$ns/configmaps/achild, type: json-patch, body: [{op: replace, path: /metadata/ownerReferences/0/blockOwnerDeletion, value: false}], only: [/metadata/name]}
  - {is: the owner goes, do: GET /api/v1/namespaces/$ns/configmaps/a, until: {code: 404}}
  - {is: another owner, do: POST /api/v1/namespaces/$ns/configmaps, body: {apiVersion: v1, kind: ConfigMap, metadata: {name: b}}, save: {b: /metadata/uid}, only: [/kind]}
  - {is: another child, do: POST /api/v1/namespaces/$ns/configmaps, body: {apiVersion: v1, kind: ConfigMap, metadata: {name: bchild, finalizers: [example.com/hold], ownerReferences: [{apiVersion: v1, kind: ConfigMap, name: b, uid: $b, blockOwnerDeletion: true}]}}, only: [/kind]}
  - {is: in the foreground, do: DELETE /api/v1/namespaces/$ns/configmaps/b, body: {apiVersion: v1, kind: DeleteOptions, propagationPolicy: Foreground}, only: [/metadata/finalizers]}
  - {is: that child is going, do: GET /api/v1/namespaces/$ns/configmaps/bchild, until: {code: 200, values: {/metadata/deletionGracePeriodSeconds: 0}}, only: [/metadata/finalizers]}
  - {is: that child has no owner, do: PATCH /api/v1/namespaces/$ns/configmaps/bchild, type: json-patch, body: [{op: remove, path: /metadata/ownerReferences}], only: [/metadata/name]}
  - {is: that owner goes, do: GET /api/v1/namespaces/$ns/configmaps/b, until: {code: 404}}
  - {is: that child waits, do: GET /api/v1/namespaces/$ns/configmaps/bchild, only: [/metadata/finalizers]}
