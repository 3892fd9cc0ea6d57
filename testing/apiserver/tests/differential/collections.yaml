# Many objects at once: pages, and what is deleted together.

- script: deleting-some
  steps:
  - {is: 'map a', do: 'POST /api/v1/namespaces/$ns/configmaps', body: {apiVersion: v1, kind: ConfigMap, metadata: {name: a, labels: {of: all}}}, only: [/kind]}
  - {is: 'map b', do: 'POST /api/v1/namespaces/$ns/configmaps', body: {apiVersion: v1, kind: ConfigMap, metadata: {name: b, labels: {of: all}}}, only: [/kind]}
  - {is: 'map c', do: 'POST /api/v1/namespaces/$ns/configmaps', body: {apiVersion: v1, kind: ConfigMap, metadata: {name: c, labels: {of: all}}}, only: [/kind]}
  - {is: 'with a uid that none has', do: 'DELETE /api/v1/namespaces/$ns/configmaps?labelSelector=of', body: {apiVersion: v1, kind: DeleteOptions, preconditions: {uid: x}}}
  - {is: 'with a version that none has', do: 'DELETE /api/v1/namespaces/$ns/configmaps?labelSelector=of', body: {apiVersion: v1, kind: DeleteOptions, preconditions: {resourceVersion: "1"}}}
  - {is: 'one of them for trying', do: 'DELETE /api/v1/namespaces/$ns/configmaps?labelSelector=of&limit=1&dryRun=All', only: [/items/0/metadata/name, /items/1/metadata/name, /items/2/metadata/name, /metadata]}
  - {is: 'one of them', do: 'DELETE /api/v1/namespaces/$ns/configmaps?labelSelector=of&limit=1', only: [/items/0/metadata/name, /items/1/metadata/name, /items/2/metadata/name, /metadata]}
  - {is: 'what is left', do: 'GET /api/v1/namespaces/$ns/configmaps?labelSelector=of', only: [/items/0/metadata/name, /items/1/metadata/name, /items/2/metadata/name, /metadata]}
  - {is: 'a page of any version', do: 'GET /api/v1/namespaces/$ns/configmaps?labelSelector=of&limit=1&resourceVersion=0', only: [/items/0/metadata/name, /items/1/metadata/name, /items/2/metadata/name, /metadata]}
  - {is: 'a page of the newest version', do: 'GET /api/v1/namespaces/$ns/configmaps?labelSelector=of&limit=1', only: [/items/0/metadata/name, /items/1/metadata/name, /items/2/metadata/name, /metadata]}
  - {is: 'a page not older than any', do: 'GET /api/v1/namespaces/$ns/configmaps?labelSelector=of&limit=1&resourceVersion=0&resourceVersionMatch=NotOlderThan', only: [/items/0/metadata/name, /items/1/metadata/name, /items/2/metadata/name, /metadata]}
  - {is: 'no page', do: 'GET /api/v1/namespaces/$ns/configmaps?labelSelector=of&limit=0', only: [/items/0/metadata/name, /items/1/metadata/name, /items/2/metadata/name, /metadata]}
  - {is: 'created with a version for trying', do: 'POST /api/v1/namespaces/$ns/configmaps?dryRun=All', body: {apiVersion: v1, kind: ConfigMap, metadata: {name: d, resourceVersion: "5"}}, only: [/metadata]}
  - {is: 'created with a version', do: 'POST /api/v1/namespaces/$ns/configmaps', body: {apiVersion: v1, kind: ConfigMap, metadata: {name: d, resourceVersion: "5"}}}
