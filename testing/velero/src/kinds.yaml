# The fields of Velero 1.18's kinds. `name!` is required, `[x]` is a list, `a|b` an enumeration, and a capitalized word
# one of `types`.
#
# Two things differ from the real definitions. A duration must be Go's: the real API server accepts any text, which
# Velero then cannot decode. The phase of a Backup or Restore may be any text, so that a test can show a future one.
types:
  Selector:
    matchLabels: map
    matchExpressions: [{key!: string, operator!: string, values: [string]}]
  Reference: {apiGroup: string, kind!: string, name!: string}
  SecretKey: {name: string, key!: string, optional: boolean}
  Pod: {apiVersion: string, kind: string, namespace: string, name: string, uid: string}
  Bytes: {totalBytes: integer, bytesDone: integer}
  HookStatus: {hooksAttempted: integer, hooksFailed: integer}
  CopyPhase: New|Accepted|Prepared|InProgress|Canceling|Canceled|Completed|Failed
  BackupHook:
    exec!: {container: string, command!: command, onError: Continue|Fail, timeout: duration}
  Scope: &scope
    includedNamespaces: [string]
    excludedNamespaces: [string]
    includedResources: [string]
    excludedResources: [string]
    labelSelector: Selector
  Outcome: &outcome
    phase: string
    validationErrors: [string]
    failureReason: string
    warnings: integer
    errors: integer
    startTimestamp: time
    completionTimestamp: time
    hookStatus: HookStatus
  CopySpec: &copySpec
    pod!: Pod
    volume!: string
    backupStorageLocation!: string
    repoIdentifier!: string
    uploaderType: kopia|restic|
    uploaderSettings: map
    cancel: boolean
  CopyStatus: &copyStatus
    phase: CopyPhase
    message: string
    acceptedTimestamp: time
    startTimestamp: time
    completionTimestamp: time
    progress: Bytes
  BackupSpec:
    <<: *scope
    metadata: {labels: map}
    includedClusterScopedResources: [string]
    excludedClusterScopedResources: [string]
    includedNamespaceScopedResources: [string]
    excludedNamespaceScopedResources: [string]
    orLabelSelectors: [Selector]
    includeClusterResources: boolean
    snapshotVolumes: boolean
    ttl: duration
    volumeGroupSnapshotLabelKey: string
    hooks:
      resources:
        - <<: *scope
          name!: string
          pre: [BackupHook]
          post: [BackupHook]
    storageLocation: string
    volumeSnapshotLocations: [string]
    defaultVolumesToFsBackup: boolean
    defaultVolumesToRestic: boolean
    orderedResources: map
    csiSnapshotTimeout: duration
    itemOperationTimeout: duration
    resourcePolicy: Reference
    snapshotMoveData: boolean
    datamover: string
    uploaderConfig: {parallelFilesUpload: integer}

kinds:
  Backup:
    spec: BackupSpec
    status:
      <<: *outcome
      version: integer
      formatVersion: string
      expiration: time
      queuePosition: integer
      progress: {totalItems: integer, itemsBackedUp: integer}
  Restore:
    spec:
      <<: *scope
      backupName: string
      scheduleName: string
      namespaceMapping: map
      orLabelSelectors: [Selector]
      restorePVs: boolean
      restoreStatus: {includedResources: [string], excludedResources: [string]}
      preserveNodePorts: boolean
      includeClusterResources: boolean
      hooks:
        resources:
          - <<: *scope
            name!: string
            postHooks:
              - exec:
                  container: string
                  command!: command
                  onError: Continue|Fail
                  execTimeout: duration
                  waitTimeout: duration
                  waitForReady: boolean
                init: {initContainers: [any], timeout: duration}
      # No enumeration: it is the controller that refuses a wrong value.
      existingResourcePolicy: string
      itemOperationTimeout: duration
      resourceModifier: Reference
      uploaderConfig: {writeSparseFiles: boolean, parallelFilesDownload: integer}
    status:
      <<: *outcome
      progress: {totalItems: integer, itemsRestored: integer}
  Schedule:
    columns: {Status: .status.phase, Schedule: .spec.schedule}
    spec: {template!: BackupSpec, schedule!: string, useOwnerReferencesInBackup: boolean, paused: boolean, skipImmediately: boolean}
    status: {phase: New|Enabled|FailedValidation, lastBackup: time, lastSkipped: time, validationErrors: [string]}
  BackupStorageLocation:
    shortNames: [bsl]
    columns: {Phase: .status.phase}
    spec:
      provider!: string
      objectStorage!: {bucket!: string, prefix: string, caCert: bytes, caCertRef: SecretKey}
      config: map
      credential: SecretKey
      default: boolean
      accessMode: ReadOnly|ReadWrite
      backupSyncPeriod: duration
      validationFrequency: duration
    status: {phase: Available|Unavailable, lastSyncedTime: time, lastValidationTime: time, message: string}
  PodVolumeBackup:
    columns: {Status: .status.phase, Node: .spec.node}
    spec:
      <<: *copySpec
      node!: string
      tags: map
    status:
      <<: *copyStatus
      path: string
      snapshotID: string
      incrementalBytes: integer
  PodVolumeRestore:
    columns: {Status: .status.phase, Node: .status.node}
    spec:
      <<: *copySpec
      snapshotID!: string
      sourceNamespace!: string
      snapshotSize: integer
    status:
      <<: *copyStatus
      node: string
  BackupRepository:
    spec:
      volumeNamespace!: string
      backupStorageLocation!: string
      repositoryType: kopia|restic|
      maintenanceFrequency!: duration
      repositoryConfig: map
    status: {phase: New|Ready|NotReady, message: string, lastMaintenanceTime: time}
  DeleteBackupRequest:
    columns: {BackupName: .spec.backupName, Status: .status.phase}
    spec: {backupName!: string}
    status: {phase: New|InProgress|Processed, errors: [string]}
  ServerStatusRequest:
    shortNames: [ssr]
    spec: {}
    status: {phase: New|Processed, processedTimestamp: time, serverVersion: string, plugins: [{name!: string, kind!: string}]}
  DownloadRequest:
    spec:
      target!:
        name!: string
        kind!: BackupLog|BackupContents|BackupVolumeSnapshots|BackupItemOperations|BackupResourceList|BackupResults|BackupVolumeInfos|RestoreLog|RestoreResults|RestoreResourceList|RestoreItemOperations
    status: {phase: New|Processed, downloadURL: string, expiration: time}
  # File-system backup makes none of these. They are defined so that they can be listed.
  VolumeSnapshotLocation: {shortNames: [vsl], spec: any, status: any}
  DataUpload: {version: v2alpha1, spec: any, status: any}
  DataDownload: {version: v2alpha1, spec: any, status: any}
