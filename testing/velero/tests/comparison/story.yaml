# Backups on one cluster, then Restores on another. The first of each have the shapes that Testudo creates.
#
# Steps: backup and restore (with spec, annotations, copies), deleteBackup and synced are recorded; import, create,
# patch (with) and delete prepare the next ones.

observed:
  - /api/v1/namespaces
  - /api/v1/configmaps
  - /api/v1/endpoints
  - /api/v1/persistentvolumeclaims
  - /api/v1/persistentvolumes
  - /api/v1/pods
  - /api/v1/secrets
  - /api/v1/serviceaccounts
  - /api/v1/services
  - /apis/apps/v1/deployments
  - /apis/apps/v1/replicasets
  - /apis/apps/v1/statefulsets
  - /apis/batch/v1/jobs
  - /apis/discovery.k8s.io/v1/endpointslices
  - /apis/example.com/v1/widgets
  - /apis/rbac.authorization.k8s.io/v1/clusterrolebindings
  - /apis/rbac.authorization.k8s.io/v1/rolebindings
  - /apis/scheduling.k8s.io/v1/priorityclasses

both:
  - {apiVersion: v1, kind: ServiceAccount, metadata: {name: default, namespace: velero}}
  - apiVersion: v1
    kind: Pod
    metadata: {name: node-agent, namespace: velero, labels: {name: node-agent, role: node-agent}}
    spec: {nodeName: node, containers: [{name: agent, image: velero}]}
    status: {phase: Running}
  - apiVersion: v1
    kind: Secret
    metadata: {name: keys, namespace: velero}
    stringData: {cloud: "[default]\naws_access_key_id = comparison\naws_secret_access_key = comparison-secret\n"}
  - apiVersion: storage.k8s.io/v1
    kind: StorageClass
    metadata: {name: late}
    provisioner: example.com/none
    volumeBindingMode: WaitForFirstConsumer
  # Available from the start, so that the server's first backup sync does not pass it over. Its next is not in the story.
  - apiVersion: velero.io/v1
    kind: BackupStorageLocation
    metadata: {name: store, namespace: velero}
    spec:
      provider: aws
      objectStorage: {bucket: bucket, prefix: east}
      credential: {name: keys, key: cloud}
      config: {region: us-east-1, s3Url: "http://127.0.0.1:9000", s3ForcePathStyle: "true"}
      backupSyncPeriod: 1h
    status: {phase: Available}

source:
  objects:
    - apiVersion: v1
      kind: Namespace
      metadata: {name: shop, labels: {istio-injection: enabled}, annotations: {owner: sales}}
    - {apiVersion: v1, kind: Namespace, metadata: {name: empty}}
    - {apiVersion: v1, kind: ServiceAccount, metadata: {name: default, namespace: shop}}
    - apiVersion: v1
      kind: ServiceAccount
      metadata: {name: app, namespace: shop, labels: {tier: one}}
      imagePullSecrets: [{name: old}]
      secrets: [{name: app-token-abcde}, {name: robot}]
    - &token
      apiVersion: v1
      kind: Secret
      metadata:
        name: robot
        namespace: shop
        annotations: {kubernetes.io/service-account.name: app, kubernetes.io/service-account.uid: of-the-source}
      type: kubernetes.io/service-account-token
      stringData: {token: of-the-source, ca.crt: of-the-source, namespace: shop}
    - <<: *token
      metadata: {name: app-token-abcde, namespace: shop, annotations: {kubernetes.io/service-account.name: app}}
    - {apiVersion: v1, kind: ConfigMap, metadata: {name: settings, namespace: shop}, data: {kept: one, dropped: one}}
    - {apiVersion: v1, kind: ConfigMap, metadata: {name: frozen, namespace: shop}, data: {value: one}}
    - {apiVersion: v1, kind: ConfigMap, metadata: {name: gone, namespace: shop}}
    - {apiVersion: v1, kind: ConfigMap, metadata: {name: private, namespace: shop, labels: {velero.io/exclude-from-backup: "true"}}}
    - {apiVersion: v1, kind: Service, metadata: {name: allocated, namespace: shop}, spec: {type: NodePort, selector: {app: web}, ports: [{port: 80}]}}
    - {apiVersion: v1, kind: Service, metadata: {name: chosen, namespace: shop}, spec: {type: NodePort, ports: [{port: 80, nodePort: 30007}]}}
    - apiVersion: v1
      kind: Service
      metadata:
        name: applied
        namespace: shop
        annotations: {kubectl.kubernetes.io/last-applied-configuration: '{"spec":{"ports":[{"port":80}]}}'}
      spec: {type: NodePort, ports: [{port: 80, nodePort: 30008}]}
    - {apiVersion: v1, kind: Service, metadata: {name: external, namespace: shop}, spec: {clusterIP: None, ports: [{port: 5432}]}}
    - {apiVersion: v1, kind: Endpoints, metadata: {name: external, namespace: shop}, subsets: [{addresses: [{ip: 192.0.2.1}], ports: [{port: 5432}]}]}
    - apiVersion: discovery.k8s.io/v1
      kind: EndpointSlice
      metadata: {name: external, namespace: shop, labels: {kubernetes.io/service-name: external}}
      addressType: IPv4
      endpoints: [{addresses: [192.0.2.1]}]
    - apiVersion: apps/v1
      kind: Deployment
      metadata: {name: web, namespace: shop}
      spec: &workload
        replicas: 2
        selector: {matchLabels: {app: web}}
        template: {metadata: {labels: {app: web}}, spec: {containers: [{name: app, image: "web:1"}]}}
    - apiVersion: apps/v1
      kind: ReplicaSet
      metadata: {name: web-1, namespace: shop, ownerReferences: [{apiVersion: apps/v1, kind: Deployment, name: web, uid: web}]}
      spec: *workload
    - {apiVersion: apps/v1, kind: StatefulSet, metadata: {name: db, namespace: shop}, spec: *workload}
    - apiVersion: batch/v1
      kind: Job
      metadata: {name: migrate, namespace: shop}
      spec: {template: {spec: {restartPolicy: Never, containers: [{name: job, image: job}]}}}
    - {apiVersion: rbac.authorization.k8s.io/v1, kind: ClusterRole, metadata: {name: shop}}
    - &binding
      apiVersion: rbac.authorization.k8s.io/v1
      kind: ClusterRoleBinding
      metadata: {name: shop}
      roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: shop}
      subjects: [{kind: ServiceAccount, name: app, namespace: shop}]
    - {<<: *binding, kind: RoleBinding, metadata: {name: app, namespace: shop}}
    - {apiVersion: scheduling.k8s.io/v1, kind: PriorityClass, metadata: {name: high}, value: 1000}
    - apiVersion: apiextensions.k8s.io/v1
      kind: CustomResourceDefinition
      metadata: {name: widgets.example.com}
      spec:
        group: example.com
        scope: Namespaced
        names: {kind: Widget, plural: widgets}
        versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object}}}]
    - {apiVersion: example.com/v1, kind: Widget, metadata: {name: one, namespace: shop}}
    - &volume
      apiVersion: v1
      kind: PersistentVolume
      metadata: {name: db, labels: {disk: fast}}
      spec:
        <<: &storage {capacity: {storage: 1Gi}, accessModes: [ReadWriteMany], nfs: {server: east, path: /}}
        persistentVolumeReclaimPolicy: Delete
        claimRef: {namespace: shop, name: db, uid: claim}
      status: {phase: Bound}
    - <<: *volume
      metadata: {name: unmounted}
      spec: {<<: *storage, persistentVolumeReclaimPolicy: Retain, claimRef: {namespace: shop, name: unmounted, uid: claim}}
    - &claim
      apiVersion: v1
      kind: PersistentVolumeClaim
      metadata:
        name: db
        namespace: shop
        annotations: {pv.kubernetes.io/bind-completed: "yes", volume.kubernetes.io/selected-node: node, own: kept}
      spec:
        <<: &request {accessModes: [ReadWriteMany], resources: {requests: {storage: 1Gi}}, storageClassName: late}
        volumeName: db
      status: {phase: Bound}
    - {<<: *claim, metadata: {name: unmounted, namespace: shop}, spec: {<<: *request, volumeName: unmounted}}
    - &pod
      apiVersion: v1
      kind: Pod
      metadata: {name: db-0, namespace: shop, labels: {app: db}}
      spec:
        nodeName: node
        priorityClassName: high
        containers: [{name: app, image: db, volumeMounts: [{name: data, mountPath: /data}, {name: scratch, mountPath: /tmp}]}]
        volumes: [{name: data, persistentVolumeClaim: {claimName: db}}, {name: scratch, emptyDir: {}}, {name: unused, emptyDir: {}}]
      status: {phase: Running}
    - <<: *pod
      metadata: {name: sharer, namespace: shop}
      spec:
        nodeName: node
        automountServiceAccountToken: false
        containers: [{name: app, image: db, volumeMounts: [{name: data, mountPath: /data}]}]
        volumes: [{name: data, persistentVolumeClaim: {claimName: db}}]
    - <<: *pod
      metadata: {name: waiting, namespace: shop}
      spec: &small
        nodeName: node
        automountServiceAccountToken: false
        containers: [{name: app, image: db, volumeMounts: [{name: scratch, mountPath: /tmp}]}]
        volumes: [{name: scratch, emptyDir: {}}]
      status: {phase: Pending}
    - {<<: *pod, metadata: {name: done, namespace: shop}, spec: *small, status: {phase: Succeeded}}
    - {<<: *pod, metadata: {name: lonely, namespace: shop, labels: {app: lonely}}, spec: {<<: *small, nodeName: agentless}}

  steps:
    - backup: agentless
      spec: &lonely
        <<: &common {includedNamespaces: [shop], excludedNamespaces: [velero, kube-system], snapshotVolumes: false, storageLocation: store}
        includedResources: &data [namespaces, pods, persistentvolumeclaims, persistentvolumes]
        defaultVolumesToFsBackup: true
        labelSelector: {matchLabels: {app: lonely}}
    - delete: /api/v1/namespaces/shop/pods/lonely
    - backup: resources
      spec: &resources
        <<: *common
        includedNamespaces: [shop, empty]
        excludedResources: &derived [pods, persistentvolumeclaims, persistentvolumes, controllerrevisions.apps, events, events.events.k8s.io]
    - backup: data
      spec: {<<: *common, includedResources: *data, defaultVolumesToFsBackup: true}
    - backup: no-namespace
      spec: {<<: *common, includedResources: [persistentvolumeclaims, persistentvolumes]}
    - backup: unfiltered
      spec: {<<: *common, labelSelector: {matchLabels: {app: db}}}
    - backup: nothing
      spec: {<<: *common, includedNamespaces: [empty, absent], includedResources: [pods]}
    - backup: absent-namespace
      spec: {<<: *common, includedNamespaces: [absent], includedResources: *data}
    - backup: hook-without-on-error
      spec:
        <<: &db {<<: *lonely, labelSelector: {matchLabels: {app: db}}}
        hooks:
          resources:
            - &hook
              name: freeze
              labelSelector: {matchLabels: {app: db}}
              pre: [{exec: {container: absent, command: [freeze]}}]
              post: &thaw [{exec: {container: absent-too, command: [thaw], onError: Fail}}]
    - backup: fatal-hook
      spec: {<<: *db, hooks: {resources: [{<<: *hook, pre: [{exec: {container: absent, command: [freeze], onError: Fail}}]}]}}
    - backup: failed-copies
      spec: *db
      copies: {status: {phase: Failed, message: given up}}
    - backup: canceled-copies
      annotations: {velero.io/pod-volume-timeout: 40s}
      spec: &thawed {<<: *db, hooks: {resources: [{name: thaw, labelSelector: {matchLabels: {app: db}}, post: *thaw}]}}
      copies: {spec: {cancel: true}}
    - backup: stuck-copies
      annotations: {velero.io/pod-volume-timeout: 20s}
      spec: *thawed
      copies: {}
    - backup: invalid
      spec: {<<: *db, storageLocation: absent, excludedNamespaces: [shop], orLabelSelectors: [{}]}
    - deleteBackup: unfiltered
    - deleteBackup: never-taken

    - patch: /api/v1/namespaces/shop
      with: {metadata: {labels: {added: later}}}
    - patch: /api/v1/namespaces/shop/configmaps/settings
      with: {data: {kept: two, dropped: null}}
    - patch: /api/v1/namespaces/shop/configmaps/frozen
      with: {data: {value: two}}
    - patch: /api/v1/namespaces/shop/serviceaccounts/app
      with: {metadata: {labels: {tier: two}}, imagePullSecrets: [{name: new}], automountServiceAccountToken: false}
    - patch: /apis/apps/v1/namespaces/shop/deployments/web
      with: {spec: {template: {spec: {containers: [{name: app, image: "web:2"}]}}}}
    - delete: /api/v1/namespaces/shop/configmaps/gone
    - backup: resources-again
      spec: *resources

    - patch: /api/v1/namespaces/shop/pods/db-0
      with:
        metadata:
          annotations:
            backup.velero.io/backup-volumes-excludes: scratch,unused
            hook.backup.velero.io/container: absent
            hook.backup.velero.io/command: '["freeze", "now"]'
    - patch: /api/v1/namespaces/shop/pods/sharer
      with: {metadata: {labels: {velero.io/exclude-from-backup: "true"}}}
    - patch: /api/v1/namespaces/shop/persistentvolumeclaims/unmounted
      with: {metadata: {labels: {app: unmounted}}}
    - backup: annotated
      spec: {<<: *db, labelSelector: null, orLabelSelectors: [{matchLabels: {app: db}}, {matchLabels: {app: unmounted}}]}
    - patch: /api/v1/namespaces/shop/persistentvolumeclaims/db
      with: {metadata: {labels: {velero.io/exclude-from-backup: "true"}}}
    - backup: excluded-claim
      spec: *db
    - create:
        <<: *pod
        metadata: {name: claimless, namespace: shop, labels: {app: claimless}}
        spec: {<<: *small, nodeName: null, volumes: [{name: scratch, persistentVolumeClaim: {claimName: absent}}]}
        status: {phase: Pending}
    - backup: absent-claim
      spec: {<<: *db, labelSelector: {matchLabels: {app: claimless}}}

standby:
  objects:
    - apiVersion: v1
      kind: ConfigMap
      metadata: {name: skeleton, namespace: velero}
      data:
        rules: |
          version: v1
          resourceModifierRules:
            - conditions: {groupResource: "{deployments,statefulsets,replicasets}.apps"}
              patches: [{operation: add, path: /spec/replicas, value: "0"}]
            - conditions: {groupResource: jobs.batch, namespaces: [shop]}
              mergePatches: [{patchData: '{"spec": {"suspend": true}}'}]
            - conditions: {groupResource: deployments.apps, matches: [{path: /spec/replicas, value: "2"}]}
              patches: [{operation: add, path: /metadata/annotations, value: '{"replicas": "2"}'}]
    - apiVersion: v1
      kind: ConfigMap
      metadata: {name: trafficless, namespace: velero}
      data:
        rules: |
          version: v1
          resourceModifierRules:
            - conditions: {groupResource: pods}
              mergePatches: [{patchData: '{"spec": {"priorityClassName": null, "preemptionPolicy": null}}'}]
            - conditions: {groupResource: pods}
              patches: [{operation: add, path: /metadata/labels, value: '{"trafficless": "true"}'}]
            - conditions: {groupResource: pods, resourceNameRegex: "^db-0$", labelSelector: {matchLabels: {app: db}}}
              strategicPatches: [{patchData: '{"spec": {"containers": [{"name": "app", "image": "busybox", "command": ["sleep", "3600"]}]}}'}]
            # Without cluster resources, Velero leaves a claim pointing at the source's volume.
            - conditions: {groupResource: persistentvolumeclaims, namespaces: [shop], matches: [{path: /spec/volumeName, value: db}]}
              patches: [{operation: remove, path: /spec/volumeName}]
    - apiVersion: v1
      kind: ConfigMap
      metadata: {name: broken, namespace: velero}
      data:
        rules: |
          version: v1
          resourceModifierRules:
            - {conditions: &settings {groupResource: configmaps, resourceNameRegex: settings}, patches: [{operation: remove, path: /data/absent}]}
            - {conditions: *settings, patches: [{operation: replace, path: /data/absent, value: x}]}
            - {conditions: *settings, patches: [{operation: add, path: /spec/absent, value: x}]}
            - {conditions: *settings, patches: [{operation: remove, path: /spec/absent}]}
            - {conditions: *settings, patches: [{operation: replace, path: /spec/absent, value: x}]}
            - {conditions: *settings, patches: [{operation: test, path: /data/kept, value: other}, {operation: remove, path: /data}]}

  steps:
    - patch: /apis/velero.io/v1/namespaces/velero/backupstoragelocations/store
      with: {spec: {accessMode: ReadOnly}}
    - synced: data
    - restore: resources
      spec: &sync
        backupName: resources
        includedNamespaces: [shop, empty]
        excludedResources: *derived
        restorePVs: false
        existingResourcePolicy: update
        preserveNodePorts: true
        resourceModifier: {kind: ConfigMap, name: skeleton}
    - import: data
    - restore: data
      spec: &copy
        backupName: data
        includedNamespaces: [shop]
        includedResources: *data
        restorePVs: true
        existingResourcePolicy: none
        resourceModifier: {kind: ConfigMap, name: trafficless}
        hooks: {resources: [{name: check, labelSelector: {matchLabels: {app: db}}, postHooks: [{init: {initContainers: [{name: check, image: db, command: [check]}]}}]}]}
    - restore: data-onto-pods
      spec: *copy
    - delete: /api/v1/namespaces/shop/pods/db-0
    - restore: failed-copies
      spec: {<<: *copy, labelSelector: {matchLabels: {app: db}}}
      copies: {status: {phase: Failed, message: given up}}
    - delete: /api/v1/namespaces/shop/pods/db-0
    - restore: no-priority-class
      spec: {<<: *copy, labelSelector: {matchLabels: {app: db}}, resourceModifier: null}
    - patch: /api/v1/namespaces/shop/configmaps/settings
      with: {data: {own: of-the-standby}}
    - patch: /api/v1/namespaces/shop/configmaps/frozen
      with: {immutable: true}
    - restore: no-policy
      spec: {backupName: resources-again, includedNamespaces: [shop], includedResources: [configmaps, secrets, services]}
    - restore: update
      spec: {<<: *sync, backupName: resources-again}
    - restore: drill
      spec:
        <<: *sync
        namespaceMapping: {shop: drill}
        preserveNodePorts: false
        excludedResources: []
        includeClusterResources: false
        includedResources: [services, serviceaccounts, rolebindings, clusterrolebindings, secrets]
    - restore: drill-data
      spec: {<<: *copy, backupName: annotated, namespaceMapping: {shop: drill}, existingResourcePolicy: update, includeClusterResources: false, hooks: null}
    - restore: excluded-claim
      spec: {<<: *copy, backupName: excluded-claim, namespaceMapping: {shop: drill}, orLabelSelectors: [{matchLabels: {app: db}}]}
    - restore: cluster-resources
      spec:
        backupName: resources
        includedNamespaces: [shop]
        namespaceMapping: {shop: drill}
        includedResources: [namespaces, clusterrolebindings, customresourcedefinitions, widgets.example.com]
        includeClusterResources: true
    - restore: bare-namespace
      spec: {backupName: no-namespace, includedNamespaces: [shop], namespaceMapping: {shop: bare}}
    - restore: broken-modifiers
      spec: {<<: *sync, namespaceMapping: {shop: bare}, includedResources: [configmaps], resourceModifier: {kind: ConfigMap, name: broken}}
    - delete: /api/v1/namespaces/bare
    - restore: terminating
      spec: {backupName: resources, includedNamespaces: [shop], namespaceMapping: {shop: bare}, includedResources: [configmaps]}
    - restore: nothing
      spec: {backupName: nothing, includedNamespaces: [empty]}
    - restore: unknown-backup
      spec: {backupName: unknown, existingResourcePolicy: None, includedResources: [nodes]}
    - restore: no-modifiers
      spec: {backupName: resources, resourceModifier: {kind: ConfigMap, name: absent}}
    - deleteBackup: data
