# No one reaches further through Farshore than without it: the author of a field must have the permission for what it reaches.
# `cargo xtask manifests` makes each chart's templates/reach.yaml from this table. A test fails for a text field of a spec that is
# not in it. src/reach/table.rs describes the format.

permissions:
  runCode: {verb: run-code}
  getSecret: {verb: get, resource: secrets, name: Value}
  getSecrets: {verb: get, resource: secrets}
  planOperator: {verb: update, resource: recoveryruns.farshore.io, subresource: status, namespace: All}

  protectVms: {verb: create, resource: protectionrequests.siterecovery.trilio.io}
  failOverVms: {verb: create, resource: failoverrequests.siterecovery.trilio.io}

  protectNamespaces: {verb: create, resource: disasterinstances.testudo.softcdata.com}
  getOperatorSecret: {verb: get, resource: secrets, namespace: Release, name: Value}
  getOperatorSecrets: {verb: get, resource: secrets, namespace: Release}
  testudoOperator: {verb: update, resource: disasterinstances.testudo.softcdata.com, subresource: status}

  drpcHere: {verb: create, resource: drplacementcontrols.ramendr.openshift.io}
  drpcThere: {verb: create, resource: drplacementcontrols.ramendr.openshift.io, namespace: Value}
  drpcAnywhere: {verb: create, resource: drplacementcontrols.ramendr.openshift.io, namespace: RamenOps}
  ramenHub: {verb: update, resource: drplacementcontrols.ramendr.openshift.io, subresource: status, namespace: All}
  movePlacements: {verb: update, resource: placements.cluster.open-cluster-management.io}
  movePlacementRules: {verb: update, resource: placementrules.apps.open-cluster-management.io}
  vrgHere: {verb: create, resource: volumereplicationgroups.ramendr.openshift.io}
  vrgThere: {verb: create, resource: volumereplicationgroups.ramendr.openshift.io, namespace: Value}
  vrgAnywhere: {verb: create, resource: volumereplicationgroups.ramendr.openshift.io, namespace: RamenOps}
  ramenCluster: {verb: update, resource: volumereplicationgroups.ramendr.openshift.io, subresource: status, namespace: All}

# Fields of these names, and all below them, hold no name of a namespace or of an object in any kind.
plain: [
  accessKey, appType, bucket, captureInterval, checksumAlgorithm, cidr, cidrs, clusterID, csumsAlgorithm, description, message,
  minimumMetadataSize, reason, recoveryPointThinning, region, replicationSchedules, replicationState, resources, retention, schedule,
  schedulingInterval, secretKey, storageType, thinning, timeZone, timeout, trigger, ttl, verifyAlgorithm, verifySchedule, window]

charts:
  site-recovery-protectionzone-controller:
    protectionzones.siterecovery.trilio.io:
      checked:
        - {field: "spec.clusters[].kubeconfigSecretRef.name", needs: [getSecret]}
        # It runs privileged on the sites' nodes, as a holder of the kubeconfigs could.
        - {field: spec.moduleLoader, needs: [getSecrets]}
        - {field: "spec.clusters[].imageRegistry", needs: [getSecrets]}
      exempt:
        spec.clusters[].name: It names the site within the zone.
        spec.clusters[].kubeconfigSecretRef.key: A key of the checked Secret.
        spec.anchor.priorityClassName: Any pod may name a class.
        spec.featureGates: Switches.
        spec.defaultPolicy: As in a DRBDReplicationPolicy.
    drbdreplicationpolicies.siterecovery.trilio.io:
      exempt:
        spec.net.sharedSecretRef: Only the node agent reads it, to authenticate the peer.
        spec.metadataStorageClasses: Any PVC may name a class.
        spec.storageClassMappings: Any PVC may name a class.
        spec.networkMappings: The permission to write a policy is the one to connect the zone's VMs.
    protectionrequests.siterecovery.trilio.io:
      checked:
        - {field: spec.vmNamespace, needs: [protectVms]}
        - {field: spec.vmName, needs: [protectVms]}
      exempt:
        spec.sourceCluster: One of the zone's two sites.
        spec.placement: Any pod may name a node.
        spec.replicationPolicyRef: It is in the same namespace.
    protectiongroups.siterecovery.trilio.io:
      checked:
        - {field: spec.rule, needs: [protectVms]}
        - {field: spec.witness.failover, where: "v == 'Automatic'", example: Automatic, needs: [failOverVms]}
        - {field: "spec.hooks.preFailover[]", needs: [runCode]}
        - {field: "spec.hooks.postFailover[]", needs: [runCode]}
      exempt:
        spec.members: Only VMs that a ProtectionRequest of the same namespace protects.
        spec.stoppedVMs: Only a mirror has it, which the manager writes. It selects among the mirror's members.
    failoverrequests.siterecovery.trilio.io:
      requester: AtCreation
      checked:
        - {field: "spec.hooks.preFailover[]", needs: [runCode]}
        - {field: "spec.hooks.postFailover[]", needs: [runCode]}
        - &run {field: "metadata.labels[farshore.io/run]", needs: [planOperator]}
      exempt:
        spec.protectionGroupRef: It is in the same namespace.
        spec.targetCluster: One of the zone's two sites.
        spec.point: A point of that group.
        spec.vms: Members of that group.
    testfailovers.siterecovery.trilio.io:
      requester: AtCreation
      checked:
        - {field: "spec.hooks.verify[]", needs: [runCode]}
        - *run
      exempt:
        spec.protectionGroupRef: It is in the same namespace.
        spec.targetCluster: One of the zone's two sites.
        spec.point: A point of that group.
        spec.vmNames: Members of the group. They start in a new namespace.
    restorerequests.siterecovery.trilio.io:
      requester: AtCreation
      checked: [*run]
      exempt:
        spec.protectionGroupRef: It is in the same namespace.
        spec.targetCluster: One of the zone's two sites.
        spec.point: A point of that group.
        spec.vms: VMs of that point.
        spec.copy.name: Nothing is overwritten.
        spec.copy.namespace: The manager enters only the original's namespace, a new one, or one that consents.
    drbdresources.siterecovery.trilio.io:
      exempt:
        spec: Only the manager writes it. Its claims and its VM are in its own namespace.
    drbdvolumes.drbd.io: &record
      exempt:
        spec: An operator's record. Nothing acts on what it names.
    replicationgroupstatuses.siterecovery.trilio.io: *record
    rpoevents.siterecovery.trilio.io: *record

  # Its operator serves one namespace. To create instances there is the permission to protect the sites' namespaces.
  testudo-operator:
    clusters.testudo.softcdata.com:
      checked:
        # The operator gives a registered cluster the keys of repositories.
        - {field: spec.kubeConfigSecretRef, needs: [getOperatorSecrets]}
        - {field: spec.kubeConfig, needs: [getOperatorSecrets]}
        - {field: spec.token, needs: [getOperatorSecrets]}
        - {field: spec.endpoint, needs: [getOperatorSecrets]}
        - {field: spec.veleroNamespace, needs: [getOperatorSecrets]}
        - {field: "metadata.annotations[testudo.softcdata.com/ensure-storage]", needs: [getOperatorSecrets]}
        - {field: spec.veleroInstall.registryCredentialSecretRef.name, needs: [getOperatorSecret]}
        - {field: spec.veleroInstall.imageRegistry, needs: [runCode]}
        - {field: spec.site.helperImage, needs: [runCode]}
        - {field: spec.site.registries, needs: [runCode]}
      exempt:
        spec.site.storageClasses: Any PVC may name a class.
        spec.site.ingressClasses: Any Ingress may name a class.
        spec.veleroInstall.bslEndpoint: The permission to write Clusters is the one to set up the sites.
        spec.imageSources: It has no effect.
    storagerepositories.testudo.softcdata.com:
      checked:
        - {field: spec.credentialSecretRef.name, needs: [getSecret]}
        - {field: spec.caSecretRef.name, needs: [getSecret]}
      exempt:
        spec.endpoint: The permission to write repositories is the one to choose where backups go.
    disasterconfigs.testudo.softcdata.com:
      exempt:
        spec: It has no namespace, and pairs only Clusters, repositories and policies that were registered.
    disasterpolicies.testudo.softcdata.com: {}
    disasterinstances.testudo.softcdata.com:
      checked:
        - {field: "spec.namespaces[]", needs: [protectNamespaces]}
        - {field: spec.config, needs: [protectNamespaces]}
        - {field: spec.restorePolicy.resourceSelection, needs: [protectNamespaces]}
        - {field: spec.veleroHooks, needs: [runCode]}
        # These can rewrite the standby's pods.
        - {field: "spec.holdKinds[]", needs: [runCode]}
        - {field: "spec.restorePolicy.modifierRules[]", needs: [runCode]}
        - {field: "spec.restorePolicy.modifierRuleSnapshot[]", needs: [runCode]}
        - {field: "spec.restorePolicy.bulkModifierActions[]", needs: [runCode]}
      exempt:
        spec.labelSelector: It selects within the checked namespaces.
        spec.dataSyncPolicy: It is in the same namespace.
        spec.resourceSyncPolicy: It is in the same namespace.
        spec.podRestoreMethod: A keyword.
        spec.restorePolicy.execution: Keywords and durations.
        spec.restorePolicy.modifierRuleSnapshotHash: A digest.
        spec.restorePolicy.ingressClassMapping: Any Ingress may name a class.
        spec.restorePolicy.storageClassMapping: Any PVC may name a class.
    disastergroups.testudo.softcdata.com:
      exempt:
        spec.levels: Instances of the same namespace.
    disasterdrills.testudo.softcdata.com:
      requester: AtCreation
      checked:
        - {field: spec.veleroHooks, needs: [runCode]}
        - {field: "spec.restorePolicy.modifierRules[]", needs: [runCode]}
        - {field: "spec.restorePolicy.modifierRuleSnapshot[]", needs: [runCode]}
        - {field: "spec.restorePolicy.bulkModifierActions[]", needs: [runCode]}
        - *run
      exempt:
        spec.instanceName: It is in the same namespace.
        spec.groupName: It is in the same namespace.
        spec.point: A point of that instance.
        spec.targetCluster: A registered Cluster.
        spec.namespaceMapping: The operator enters only a namespace that the drill has created.
        spec.restorePolicy.resourceSelection: It selects within the instance's backup.
        spec.restorePolicy.execution: Keywords and durations.
        spec.restorePolicy.modifierRuleSnapshotHash: A digest.
        spec.restorePolicy.ingressClassMapping: Any Ingress may name a class.
        spec.restorePolicy.storageClassMapping: Any PVC may name a class.
    disasteroperations.testudo.softcdata.com:
      requester: AtCreation
      checked:
        - {field: spec.drillConfig.veleroHooks, needs: [runCode, testudoOperator]}
        - {field: "spec.drillConfig.restorePolicy.modifierRules[]", needs: [runCode, testudoOperator]}
        - {field: "spec.drillConfig.restorePolicy.modifierRuleSnapshot[]", needs: [runCode, testudoOperator]}
        - {field: "spec.drillConfig.restorePolicy.bulkModifierActions[]", needs: [runCode, testudoOperator]}
        - *run
      exempt:
        spec.instanceName: It is in the same namespace.
        spec.groupName: It is in the same namespace.
        spec.point: A point of that instance.
        spec.discardWritesOn: One of the instance's two clusters.
        spec.drillConfig.targetCluster: A registered Cluster.
        spec.drillConfig.namespaceMapping: The operator enters only a namespace that the drill has created.
        spec.drillConfig.restorePolicy.resourceSelection: It selects within the instance's backup.
        spec.drillConfig.restorePolicy.execution: Keywords and durations.
        spec.drillConfig.restorePolicy.modifierRuleSnapshotHash: A digest.
        spec.drillConfig.restorePolicy.ingressClassMapping: Any Ingress may name a class.
        spec.drillConfig.restorePolicy.storageClassMapping: Any PVC may name a class.
    datasyncs.testudo.softcdata.com:
      checked:
        - {field: spec.trafficlessConfig, needs: [runCode, testudoOperator]}
      exempt:
        spec.instance: It is in the same namespace.
    resourcesyncs.testudo.softcdata.com:
      exempt:
        spec.instance: It is in the same namespace.
        spec.excludeResources: It only narrows.
        spec.standbyModifier: The key of an annotation.
    # An empty template means all namespaces, so the whole of it counts.
    appbackups.testudo.softcdata.com:
      checked:
        - {field: spec.cluster, needs: [protectNamespaces, testudoOperator]}
        - {field: spec.template, needs: [protectNamespaces, testudoOperator]}
        - {field: spec.template.hooks, needs: [runCode, testudoOperator]}
      exempt:
        spec.action.targetBackup: One of its own backups.
        spec.disasterPolicy: It is in the same namespace.
    # A restore creates whatever its backup has, in any namespace.
    apprestores.testudo.softcdata.com:
      checked:
        - {field: spec.cluster, needs: [runCode, testudoOperator]}
        - {field: spec.sourceCluster, needs: [runCode, testudoOperator]}
        - {field: spec.storageRepository, needs: [runCode, testudoOperator]}
        - {field: spec.backupSource, needs: [runCode, testudoOperator]}
        - {field: spec.template, needs: [runCode, testudoOperator]}
        - {field: "spec.resourceModifierRules[]", needs: [runCode, testudoOperator]}
        - {field: "spec.imageRewrites[]", needs: [runCode, testudoOperator]}
      exempt:
        spec.action.type: A keyword.
    operatorruntimeconfigs.testudo.softcdata.com:
      exempt:
        spec: Intervals and limits.
    backuprestorestatisticses.testudo.softcdata.com: *record
    backuppolicies.testudo.softcdata.com: {}
    disasterbackups.testudo.softcdata.com: &unserved
      exempt:
        spec: No operator serves this kind.
    disasterjobs.testudo.softcdata.com: *unserved

  # To create DRPCs in a namespace is the permission for the sites' namespaces of that name; in the ops namespace, for all.
  ramen-hub:
    drplacementcontrols.ramendr.openshift.io:
      requester: AtEachAction
      checked:
        - field: "metadata.annotations[drplacementcontrol.ramendr.openshift.io/app-namespace]"
          # A Recipe and its parameters run commands in that namespace.
          anew: &recipe-changes >-
            has(object.spec) && has(object.spec.kubeObjectProtection) && has(object.spec.kubeObjectProtection.recipeRef)
            && (!has(oldObject.spec.kubeObjectProtection) || object.spec.kubeObjectProtection != oldObject.spec.kubeObjectProtection)
          renewal: &recipe {spec: {kubeObjectProtection: {recipeRef: {}}}}
          needs: [drpcThere, drpcAnywhere, ramenHub]
        - {field: "metadata.annotations[ramendr.openshift.io/allow-tests]", needs: [drpcThere, drpcAnywhere]}
        # Without app-namespace, the DRPC acts where the placement's ApplicationSet deploys. Whoever may update the placement can
        # already move and remove that application.
        - field: spec.placementRef.name
          where: >-
            v != '' && !(has(o.metadata.annotations) && 'drplacementcontrol.ramendr.openshift.io/app-namespace' in o.metadata.annotations
            && o.metadata.annotations['drplacementcontrol.ramendr.openshift.io/app-namespace'] != '')
          needs: [movePlacements, movePlacementRules, drpcAnywhere]
        - {field: "spec.protectedNamespaces[]", needs: [drpcAnywhere]}
        - {field: spec.kubeObjectProtection.recipeRef.namespace, needs: [drpcThere, drpcAnywhere]}
        # These choose the hooks and their arguments, which whoever may only fail over must not.
        - {field: spec.kubeObjectProtection.recipeRef.name, needs: [drpcHere]}
        - {field: spec.kubeObjectProtection.recipeParameters, needs: [drpcHere]}
        - field: status.resourceConditions.resourceMeta.namespace
          anew: *recipe-changes
          renewal: *recipe
          needs: [drpcThere, drpcAnywhere, ramenHub]
        - {field: "metadata.annotations[farshore.io/run]", needs: [planOperator]}
      exempt:
        spec.placementRef: The operator refuses another namespace.
        spec.drPolicyRef: A policy is offered to all namespaces.
        spec.preferredCluster: One of the policy's two clusters.
        spec.failoverCluster: One of the policy's two clusters.
        spec.pvcSelector: It selects within the checked namespaces.
        spec.kubeObjectProtection.kubeObjectSelector: It selects within the checked namespaces.
        spec.volSyncSpec: Only entries for the VRG's own PVCs count.
    drtests.ramendr.openshift.io:
      requester: AtCreation
      checked:
        - {field: status.vrgNamespace, needs: [drpcThere, ramenHub]}
        - *run
      exempt:
        spec.drpcName: It is in the same namespace, and needs allow-tests if its application is not. The copy starts in new namespaces.
    # A DRPC without the annotation takes its namespace from the ApplicationSet that follows its Placement.
    applicationsets.argoproj.io:
      checked:
        - field: spec.template.spec.destination.namespace
          where: >-
            has(o.spec.generators) && o.spec.generators.exists(g, has(g.clusterDecisionResource)
            || ['matrix', 'merge'].exists(k, k in g && has(g[k].generators)
            && g[k].generators.exists(n, has(n.clusterDecisionResource) || has(n.matrix) || has(n.merge))))
          anew: object.spec.generators != oldObject.spec.generators
          renewal: {spec: {generators: [{clusterDecisionResource: {}}]}}
          beside: {spec: {generators: [{list: {}}, {matrix: {generators: [{clusterDecisionResource: {}}]}}]}}
          needs: [drpcThere, drpcAnywhere]
    drpolicies.ramendr.openshift.io: &cluster-wide
      exempt:
        spec: It has no namespace, and names only clusters, stores and classes.
    drclusters.ramendr.openshift.io: *cluster-wide
    drglobalgroups.ramendr.openshift.io: {}

  ramen-dr-cluster:
    volumereplicationgroups.ramendr.openshift.io:
      checked:
        - {field: "spec.protectedNamespaces[]", needs: [vrgAnywhere]}
        - {field: spec.kubeObjectProtection.recipeRef.namespace, needs: [vrgThere, vrgAnywhere]}
        - {field: spec.kubeObjectProtection.recipeRef.name, needs: [vrgHere]}
        - {field: spec.kubeObjectProtection.recipeParameters, needs: [vrgHere]}
        - field: spec.primaryReport.needs.userRanges[]
          example: {namespace: shop, users: 1000680000/10000}
          needs: [vrgAnywhere]
      exempt:
        spec.pvcSelector: It selects within the checked namespaces.
        spec.kubeObjectProtection.kubeObjectSelector: It selects within the checked namespaces.
        spec.volSync: Only entries for the VRG's own PVCs count.
        spec.primaryReport: It is compared, and a failback deletes only what this VRG has captured in its own namespaces.
        spec.s3Profiles: A store is offered to all namespaces, each under its own prefix.
        spec.async: Any PVC may use a class.
        spec.sync: Any PVC may use a class.
        spec.staticIPTranslationSpec: It has no effect.
    recipes.ramendr.openshift.io:
      checked:
        - field: spec.groups[]
          where: has(v.includeClusterResources) && v.includeClusterResources
          example: {includeClusterResources: true}
          needs: [vrgAnywhere, ramenCluster]
      exempt:
        spec.hooks: &scope It acts only for a VRG that names it, and the operator holds it to that VRG's namespaces.
        spec.jobs: *scope
        spec.volumes: *scope
        spec.workflows: It names the Recipe's own groups and hooks.
    volumereplicationgrouptests.ramendr.openshift.io:
      exempt:
        spec.vrgName: It is in the same namespace. The copy starts in new namespaces.
    drclusterconfigs.ramendr.openshift.io:
      exempt:
        spec.leavingVRGs: It has no namespace, and only the hub writes it.
    maintenancemodes.ramendr.openshift.io: *cluster-wide
    protectedvolumereplicationgrouplists.ramendr.openshift.io: *cluster-wide
    replicationgroupsources.ramendr.openshift.io: *unserved
    replicationgroupdestinations.ramendr.openshift.io: *unserved

  # A plan has more references than a policy may ask about, so its webhook applies the rule: crates/plan/core/src/access.rs.
  plan-operator:
    recoveryplans.farshore.io:
      exempt:
        spec.primary: &webhook The webhook checks the author, and the user of each run.
        spec.recovery: *webhook
        spec.steps[].protectionGroup: *webhook
        spec.steps[].disasterInstance: *webhook
        spec.steps[].disasterGroup: *webhook
        spec.steps[].drPlacementControls: *webhook
        spec.steps[].job: *webhook
        spec.steps[].probe: *webhook
        spec.steps[].dns: *webhook
        spec.steps[].name: It names the step.
        spec.steps[].dependsOn: Steps of the same plan.
        spec.steps[].approval: It only narrows who may approve.
    recoveryruns.farshore.io:
      exempt:
        spec.planRef: *webhook
        spec.planUid: It only narrows.
        spec.targetCluster: One of the plan's two sites.
        spec.requestedBy: The webhook sets it.
        spec.approvals: The webhook sets the user.
