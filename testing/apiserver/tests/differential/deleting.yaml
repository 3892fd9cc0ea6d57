- script: deleteoptions
  steps:
  - {do: POST /api/v1/namespaces/$ns/configmaps, is: new a, body: {apiVersion: v1, kind: ConfigMap, metadata: {name: a, labels: {l: a}}}, only: [/kind], save: {uid_a: /metadata/uid, rv_a: /metadata/resourceVersion}}
  - {do: POST /api/v1/namespaces/$ns/configmaps, is: new b, body: {apiVersion: v1, kind: ConfigMap, metadata: {name: b, labels: {l: b}}}, only: [/kind], save: {uid_b: /metadata/uid, rv_b: /metadata/resourceVersion}}
  - {do: POST /api/v1/namespaces/$ns/configmaps, is: new c, body: {apiVersion: v1, kind: ConfigMap, metadata: {name: c, labels: {l: c}}}, only: [/kind], save: {uid_c: /metadata/uid, rv_c: /metadata/resourceVersion}}
  - {do: POST /api/v1/namespaces/$ns/configmaps, is: new d, body: {apiVersion: v1, kind: ConfigMap, metadata: {name: d, labels: {l: d}}}, only: [/kind], save: {uid_d: /metadata/uid, rv_d: /metadata/resourceVersion}}
  - {do: POST /api/v1/namespaces/$ns/configmaps, is: new e, body: {apiVersion: v1, kind: ConfigMap, metadata: {name: e, labels: {l: e}}}, only: [/kind], save: {uid_e: /metadata/uid, rv_e: /metadata/resourceVersion}}
  - {do: POST /api/v1/namespaces/$ns/configmaps, is: new f, body: {apiVersion: v1, kind: ConfigMap, metadata: {name: f, labels: {l: f}}}, only: [/kind], save: {uid_f: /metadata/uid, rv_f: /metadata/resourceVersion}}
  - {do: POST /api/v1/namespaces/$ns/configmaps, is: new g, body: {apiVersion: v1, kind: ConfigMap, metadata: {name: g, labels: {l: g}}}, only: [/kind], save: {uid_g: /metadata/uid, rv_g: /metadata/resourceVersion}}
  - {do: POST /api/v1/namespaces/$ns/configmaps, is: new h, body: {apiVersion: v1, kind: ConfigMap, metadata: {name: h, labels: {l: h}}}, only: [/kind], save: {uid_h: /metadata/uid, rv_h: /metadata/resourceVersion}}
  - {is: another uid, do: DELETE /api/v1/namespaces/$ns/configmaps/a, body: {apiVersion: v1, kind: DeleteOptions, preconditions: {uid: x}}}
  - {is: another version, do: DELETE /api/v1/namespaces/$ns/configmaps/a, body: {apiVersion: v1, kind: DeleteOptions, preconditions: {resourceVersion: '1'}}}
  - {is: the uid of another, do: DELETE /api/v1/namespaces/$ns/configmaps/a, body: {apiVersion: v1, kind: DeleteOptions, preconditions: {uid: $uid_b}}}
  - {is: its uid and another version, do: DELETE /api/v1/namespaces/$ns/configmaps/a, body: {apiVersion: v1, kind: DeleteOptions, preconditions: {uid: $uid_a, resourceVersion: '1'}}}
  - {is: both right, do: DELETE /api/v1/namespaces/$ns/configmaps/a, body: {apiVersion: v1, kind: DeleteOptions, preconditions: {uid: $uid_a, resourceVersion: $rv_a}}}
  - {is: a bad policy, do: DELETE /api/v1/namespaces/$ns/configmaps/b, body: {apiVersion: v1, kind: DeleteOptions, propagationPolicy: Sometimes}}
  - {is: two policies, do: DELETE /api/v1/namespaces/$ns/configmaps/b, body: {apiVersion: v1, kind: DeleteOptions, propagationPolicy: Orphan, orphanDependents: true}}
  - {is: a grace below zero, do: DELETE /api/v1/namespaces/$ns/configmaps/b, body: {apiVersion: v1, kind: DeleteOptions, gracePeriodSeconds: -1}}
  - {is: a bad dry run, do: DELETE /api/v1/namespaces/$ns/configmaps/b, body: {apiVersion: v1, kind: DeleteOptions, dryRun: [Some]}}
  - {is: a dry run, do: DELETE /api/v1/namespaces/$ns/configmaps/b, body: {apiVersion: v1, kind: DeleteOptions, dryRun: [All]}}
  - {is: a dry run by query, do: 'DELETE /api/v1/namespaces/$ns/configmaps/b?dryRun=All'}
  - {is: a bad dry run by query, do: 'DELETE /api/v1/namespaces/$ns/configmaps/b?dryRun=Some'}
  - {is: a bad policy by query, do: 'DELETE /api/v1/namespaces/$ns/configmaps/b?propagationPolicy=Sometimes'}
  - {is: a bad grace by query, do: 'DELETE /api/v1/namespaces/$ns/configmaps/b?gracePeriodSeconds=x'}
  - {is: a bad flag by query, do: 'DELETE /api/v1/namespaces/$ns/configmaps/b?orphanDependents=maybe'}
  - {is: by query, do: 'DELETE /api/v1/namespaces/$ns/configmaps/b?propagationPolicy=Background&gracePeriodSeconds=5'}
  - {is: another kind of options, do: DELETE /api/v1/namespaces/$ns/configmaps/c, body: {apiVersion: v1, kind: Pod}}
  - {is: another version of options, do: DELETE /api/v1/namespaces/$ns/configmaps/c, body: {apiVersion: v2, kind: DeleteOptions}}
  - {is: options without a kind, do: DELETE /api/v1/namespaces/$ns/configmaps/c, body: {gracePeriodSeconds: 3}}
  - {is: options that are no JSON, do: DELETE /api/v1/namespaces/$ns/configmaps/d, text: '{'}
  - {is: options in YAML, do: DELETE /api/v1/namespaces/$ns/configmaps/d, type: yaml, text: 'kind: DeleteOptions

    apiVersion: v1

    '}
  - {is: in the foreground, do: DELETE /api/v1/namespaces/$ns/configmaps/e, body: {apiVersion: v1, kind: DeleteOptions, propagationPolicy: Foreground}, only: [/kind, /metadata/finalizers, /status]}
  - {is: orphaning, do: DELETE /api/v1/namespaces/$ns/configmaps/f, body: {apiVersion: v1, kind: DeleteOptions, propagationPolicy: Orphan}, only: [/kind, /metadata/finalizers, /status]}
  - {is: absent, do: DELETE /api/v1/namespaces/$ns/configmaps/zz, body: {apiVersion: v1, kind: DeleteOptions, preconditions: {uid: x}}}
  - {is: 'all of a label, dry', do: 'DELETE /api/v1/namespaces/$ns/configmaps?labelSelector=l%3Dg&dryRun=All', only: [/kind, /items/0/metadata/name]}
  - {is: g is there, do: GET /api/v1/namespaces/$ns/configmaps/g, only: [/metadata/name]}
  - {is: all of a label, do: 'DELETE /api/v1/namespaces/$ns/configmaps?labelSelector=l%3Dg', only: [/kind, /items/0/metadata/name, /items/1/metadata/name]}
  - {is: all by field, do: 'DELETE /api/v1/namespaces/$ns/configmaps?fieldSelector=metadata.name%3Dh', only: [/kind, /items/0/metadata/name, /items/1/metadata/name]}
  - {is: a bad limit, do: 'DELETE /api/v1/namespaces/$ns/configmaps?limit=x'}
  - {is: 'all, bad policy', do: DELETE /api/v1/namespaces/$ns/configmaps, body: {apiVersion: v1, kind: DeleteOptions, propagationPolicy: Sometimes}}
- script: deletions-of-storage
  steps:
  - {is: a class, do: POST /apis/storage.k8s.io/v1/storageclasses, body: {apiVersion: storage.k8s.io/v1, kind: StorageClass, metadata: {name: deleted}, provisioner: a.example.com}, only: [/metadata/name]}
  - {is: the class goes, do: DELETE /apis/storage.k8s.io/v1/storageclasses/deleted, only: [/kind, /status, /metadata/name]}
  - {is: an attachment, do: POST /apis/storage.k8s.io/v1/volumeattachments, body: {apiVersion: storage.k8s.io/v1, kind: VolumeAttachment, metadata: {name: deleted}, spec: {attacher: a.example.com, nodeName: a, source: {persistentVolumeName: a}}}, only: [/metadata/name]}
  - {is: the attachment goes, do: DELETE /apis/storage.k8s.io/v1/volumeattachments/deleted, only: [/kind, /metadata/name]}
