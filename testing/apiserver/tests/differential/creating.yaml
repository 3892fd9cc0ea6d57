- script: createoptions
  steps:
  - {is: a dry run, do: 'POST /api/v1/namespaces/$ns/configmaps?dryRun=All', body: {apiVersion: v1, kind: ConfigMap, metadata: {name: a}}}
  - {is: a bad dry run, do: 'POST /api/v1/namespaces/$ns/configmaps?dryRun=Some', body: {apiVersion: v1, kind: ConfigMap, metadata: {name: a}}}
  - {is: two dry runs, do: 'POST /api/v1/namespaces/$ns/configmaps?dryRun=All&dryRun=All', body: {apiVersion: v1, kind: ConfigMap, metadata: {name: a}}, only: [/metadata/name, /message]}
  - {is: an empty dry run, do: 'POST /api/v1/namespaces/$ns/configmaps?dryRun=', body: {apiVersion: v1, kind: ConfigMap, metadata: {name: dry}}, only: [/metadata/name, /message]}
  - {is: a long manager, do: 'POST /api/v1/namespaces/$ns/configmaps?fieldManager=mmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmm', body: {apiVersion: v1, kind: ConfigMap, metadata: {name: a}}}
  - {is: a manager with a break, do: 'POST /api/v1/namespaces/$ns/configmaps?fieldManager=a%0Ab', body: {apiVersion: v1, kind: ConfigMap, metadata: {name: a}}}
  - {is: pretty, do: 'POST /api/v1/namespaces/$ns/configmaps?pretty=true', body: {apiVersion: v1, kind: ConfigMap, metadata: {name: pretty}}, only: [/metadata/name]}
  - {is: an unknown option, do: 'POST /api/v1/namespaces/$ns/configmaps?nonsense=1', body: {apiVersion: v1, kind: ConfigMap, metadata: {name: unknown}}, only: [/metadata/name]}
  - {is: generated, do: POST /api/v1/namespaces/$ns/configmaps, body: {apiVersion: v1, kind: ConfigMap, metadata: {generateName: gen-}}, only: [/metadata/generateName, /kind]}
  - {is: a name and a prefix, do: POST /api/v1/namespaces/$ns/configmaps, body: {apiVersion: v1, kind: ConfigMap, metadata: {name: both, generateName: gen-}}, only: [/metadata/name, /metadata/generateName]}
  - {is: neither, do: POST /api/v1/namespaces/$ns/configmaps, body: {apiVersion: v1, kind: ConfigMap, metadata: {}}}
  - {is: no metadata, do: POST /api/v1/namespaces/$ns/configmaps, body: {apiVersion: v1, kind: ConfigMap}}
  - {is: metadata of null, do: POST /api/v1/namespaces/$ns/configmaps, body: {apiVersion: v1, kind: ConfigMap, metadata: null}}
  - {is: a name with a dot at the end, do: POST /api/v1/namespaces/$ns/configmaps, body: {apiVersion: v1, kind: ConfigMap, metadata: {name: a.}}}
  - {is: a long name, do: POST /api/v1/namespaces/$ns/configmaps, body: {apiVersion: v1, kind: ConfigMap, metadata: {name: nnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnn}}}
  - {is: another namespace, do: POST /api/v1/namespaces/$ns/configmaps, body: {apiVersion: v1, kind: ConfigMap, metadata: {name: a, namespace: default}}}
  - {is: bad keys of labels, do: POST /api/v1/namespaces/$ns/configmaps, body: {apiVersion: v1, kind: ConfigMap, metadata: {name: a, labels: {? '' : x, a/b/c: x, /a: x, a/: x, A_B.com/x: x, xxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxx: x}}}}
  - {is: bad values of labels, do: POST /api/v1/namespaces/$ns/configmaps, body: {apiVersion: v1, kind: ConfigMap, metadata: {name: a, labels: {a: xxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxx, b: '-', c: x y}}}}
  - {is: bad annotations, do: POST /api/v1/namespaces/$ns/configmaps, body: {apiVersion: v1, kind: ConfigMap, metadata: {name: a, annotations: {a b: x, /x: 'y', UP/x: z}}}}
  - {is: bad finalizers, do: POST /api/v1/namespaces/$ns/configmaps, body: {apiVersion: v1, kind: ConfigMap, metadata: {name: a, finalizers: ['', a, a/b/c, x_/y]}}}
  - {is: owners, do: POST /api/v1/namespaces/$ns/configmaps, body: {apiVersion: v1, kind: ConfigMap, metadata: {name: a, ownerReferences: [{apiVersion: '', kind: '', name: '', uid: ''}, {apiVersion: a/b/c, kind: K, name: own, uid: u}, {apiVersion: v1, kind: K, name: own, uid: u, controller: true}, {apiVersion: v1, kind: L, name: own, uid: u, controller: true}]}}}
  - {is: the same owner twice, do: POST /api/v1/namespaces/$ns/configmaps, body: {apiVersion: v1, kind: ConfigMap, metadata: {name: twice, ownerReferences: [{apiVersion: v1, kind: K, name: own, uid: u}, {apiVersion: v1, kind: K, name: own, uid: u}]}}, only: [/metadata/ownerReferences]}
  - {is: bad keys of data, do: POST /api/v1/namespaces/$ns/configmaps, body: {apiVersion: v1, kind: ConfigMap, metadata: {name: a}, data: {a b: x, ? '' : 'y', ..: z, ..x: z}, binaryData: {a/b: YQ==}}}
  - {is: a number as a name, do: POST /api/v1/namespaces/$ns/configmaps, body: {apiVersion: v1, kind: ConfigMap, metadata: {name: 5}}}
  - {is: a list of metadata, do: POST /api/v1/namespaces/$ns/configmaps, body: {apiVersion: v1, kind: ConfigMap, metadata: []}}
  - {is: a list, do: POST /api/v1/namespaces/$ns/configmaps, text: '[]'}
  - {is: a text, do: POST /api/v1/namespaces/$ns/configmaps, text: '"x"'}
  - {is: 'null', do: POST /api/v1/namespaces/$ns/configmaps, text: 'null'}
  - {is: nothing, do: POST /api/v1/namespaces/$ns/configmaps, text: ''}
  - {is: no JSON, do: POST /api/v1/namespaces/$ns/configmaps, text: '{'}
  - {is: two, do: POST /api/v1/namespaces/$ns/configmaps, text: '{}{}'}
  - {is: an empty object, do: POST /api/v1/namespaces/$ns/configmaps, body: {}}
  - {is: a kind of a number, do: POST /api/v1/namespaces/$ns/configmaps, body: {apiVersion: v1, kind: 5}}
  - {is: a list object, do: POST /api/v1/namespaces/$ns/configmaps, body: {apiVersion: v1, kind: List, items: []}}
  - {is: yaml, do: POST /api/v1/namespaces/$ns/configmaps, text: 'apiVersion: v1

    kind: ConfigMap

    metadata: {name: yam}

    data: {a: "1"}

    ', type: yaml, only: [/metadata/name, /data]}
  - {is: no yaml, do: POST /api/v1/namespaces/$ns/configmaps, text: 'a: [b', type: yaml}
  - {is: json as yaml, do: POST /api/v1/namespaces/$ns/configmaps, text: '{"apiVersion":"v1","kind":"ConfigMap","metadata":{"name":"jsy"}}', type: yaml, only: [/metadata/name]}
  - {is: unknown media, do: POST /api/v1/namespaces/$ns/configmaps, body: {apiVersion: v1, kind: ConfigMap, metadata: {name: a}}, type: text/plain}
  - {is: a charset, do: POST /api/v1/namespaces/$ns/configmaps, body: {apiVersion: v1, kind: ConfigMap, metadata: {name: charset}}, type: application/json; charset=utf-8, only: [/metadata/name]}
  - {is: in an absent namespace, do: POST /api/v1/namespaces/absent/configmaps, body: {apiVersion: v1, kind: ConfigMap, metadata: {name: a}}}
  - {is: without a namespace, do: POST /api/v1/configmaps, body: {apiVersion: v1, kind: ConfigMap, metadata: {name: a}}}
  - {is: by name, do: POST /api/v1/namespaces/$ns/configmaps/a, body: {apiVersion: v1, kind: ConfigMap, metadata: {name: a}}}

- script: both-names
  steps:
  - {is: a name and a prefix, do: POST /api/v1/namespaces/$ns/configmaps, body: {apiVersion: v1, kind: ConfigMap, metadata: {generateName: q-, name: q}}, only: [/metadata/name, /metadata/generateName]}
  - {is: the same name, do: POST /api/v1/namespaces/$ns/configmaps, body: {apiVersion: v1, kind: ConfigMap, metadata: {generateName: q-, name: q}}}
  - {is: the same name tried, do: 'POST /api/v1/namespaces/$ns/configmaps?dryRun=All', body: {apiVersion: v1, kind: ConfigMap, metadata: {generateName: q-, name: q}}}
