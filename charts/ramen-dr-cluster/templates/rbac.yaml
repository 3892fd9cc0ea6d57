apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: ramen-dr-cluster
  labels:
    {{- include "ramen-dr-cluster.labels" . | nindent 4 }}
rules:
  - apiGroups: ["ramendr.openshift.io"]
    resources: ["volumereplicationgroups"]
    verbs: ["get", "list", "watch", "patch"]
  - apiGroups: ["ramendr.openshift.io"]
    resources: ["drclusterconfigs", "protectedvolumereplicationgrouplists"]
    verbs: ["get", "list", "watch"]
  - apiGroups: ["ramendr.openshift.io"]
    resources: ["volumereplicationgroups/status", "drclusterconfigs/status", "protectedvolumereplicationgrouplists/status"]
    verbs: ["update"]
  # A relocation deletes the PVCs of a removed StatefulSet. No PV is ever deleted.
  - apiGroups: ["apps"]
    resources: ["statefulsets"]
    verbs: ["list"]
  - apiGroups: [""]
    resources: ["persistentvolumeclaims"]
    verbs: ["list", "watch", "create", "patch", "delete"]
  # It deletes only a second PV that it has created to take a snapshot of a former primary's volume.
  - apiGroups: [""]
    resources: ["persistentvolumes"]
    verbs: ["get", "list", "watch", "create", "patch", "delete"]
  - apiGroups: [""]
    resources: ["pods"]
    verbs: ["list", "watch"]
  - apiGroups: ["storage.k8s.io"]
    resources: ["volumeattachments"]
    verbs: ["get", "list", "watch"]
  - apiGroups: ["replication.storage.openshift.io"]
    resources: ["volumereplications"]
    verbs: ["list", "watch", "create", "patch", "delete"]
  - apiGroups: ["replication.storage.openshift.io"]
    resources: ["volumegroupreplications"]
    verbs: ["get", "list", "watch", "create", "patch", "delete"]
  - apiGroups: ["replication.storage.openshift.io"]
    resources: ["volumegroupreplicationcontents"]
    verbs: ["get", "list", "watch", "create", "delete"]
  - apiGroups: ["storage.k8s.io"]
    resources: ["storageclasses"]
    verbs: ["list", "watch"]
  - apiGroups: ["replication.storage.openshift.io"]
    resources: ["volumereplicationclasses", "volumegroupreplicationclasses"]
    verbs: ["list", "watch"]
  - apiGroups: ["csiaddons.openshift.io"]
    resources: ["networkfenceclasses", "csiaddonsnodes"]
    verbs: ["list", "watch"]
  # To remove the finalizer that RamenDR has left.
  - apiGroups: ["ramendr.openshift.io"]
    resources: ["drclusterconfigs"]
    verbs: ["patch"]
  - apiGroups: ["snapshot.storage.k8s.io"]
    resources: ["volumesnapshotclasses"]
    verbs: ["list", "watch"]
  - apiGroups: ["groupsnapshot.storage.k8s.io"]
    resources: ["volumegroupsnapshotclasses"]
    verbs: ["list", "watch"]
  # VolSync. Each PVC's key is in a Secret beside it, which the operator never reads back.
  - apiGroups: ["volsync.backube"]
    resources: ["replicationsources", "replicationdestinations"]
    verbs: ["list", "watch", "create", "patch", "delete"]
  - apiGroups: ["snapshot.storage.k8s.io"]
    resources: ["volumesnapshots"]
    verbs: ["list", "watch", "create", "patch", "delete"]
  - apiGroups: [""]
    resources: ["secrets"]
    verbs: ["create"]
  - apiGroups: ["multicluster.x-k8s.io"]
    resources: ["serviceexports"]
    verbs: ["create"]
  # Tests. Each clones snapshots into new namespaces, and deletes only namespaces with its label.
  - apiGroups: ["ramendr.openshift.io"]
    resources: ["volumereplicationgrouptests"]
    verbs: ["get", "list", "watch", "patch"]
  - apiGroups: ["ramendr.openshift.io"]
    resources: ["volumereplicationgrouptests/status"]
    verbs: ["update"]
  # It also gives a namespace that the hub has created the primary's user ranges.
  - apiGroups: [""]
    resources: ["namespaces"]
    verbs: ["get", "list", "watch", "create", "patch", "delete"]
  - apiGroups: ["networking.k8s.io"]
    resources: ["networkpolicies"]
    verbs: ["create"]
  - apiGroups: ["snapshot.storage.k8s.io"]
    resources: ["volumesnapshotcontents"]
    verbs: ["get", "list", "create", "delete"]
  # It keeps its own CRDs current, which Helm does not.
  - apiGroups: ["apiextensions.k8s.io"]
    resources: ["customresourcedefinitions"]
    verbs: ["get", "list", "watch"]
  - apiGroups: ["apiextensions.k8s.io"]
    resources: ["customresourcedefinitions"]
    resourceNames:
      - drclusterconfigs.ramendr.openshift.io
      - maintenancemodes.ramendr.openshift.io
      - protectedvolumereplicationgrouplists.ramendr.openshift.io
      - recipes.ramendr.openshift.io
      - replicationgroupdestinations.ramendr.openshift.io
      - replicationgroupsources.ramendr.openshift.io
      - volumereplicationgroups.ramendr.openshift.io
      - volumereplicationgrouptests.ramendr.openshift.io
    verbs: ["create", "patch"]
  - apiGroups: [""]
    resources: ["events"]
    verbs: ["create", "patch"]
  # To compare an application's objects between the clusters. Secrets are not read.
  - apiGroups: [""]
    resources: ["configmaps", "limitranges", "persistentvolumeclaims", "podtemplates", "replicationcontrollers", "resourcequotas", "serviceaccounts", "services"]
    verbs: ["get", "list"]
  - apiGroups: ["apps"]
    resources: ["daemonsets", "deployments", "statefulsets"]
    verbs: ["get", "list"]
  - apiGroups: ["batch"]
    resources: ["cronjobs", "jobs"]
    verbs: ["get", "list"]
  - apiGroups: ["autoscaling"]
    resources: ["horizontalpodautoscalers"]
    verbs: ["get", "list"]
  - apiGroups: ["policy"]
    resources: ["poddisruptionbudgets"]
    verbs: ["get", "list"]
  - apiGroups: ["networking.k8s.io"]
    resources: ["ingresses", "networkpolicies"]
    verbs: ["get", "list"]
  - apiGroups: ["rbac.authorization.k8s.io"]
    resources: ["clusterrolebindings", "clusterroles", "rolebindings", "roles"]
    verbs: ["get", "list"]
  - apiGroups: ["admissionregistration.k8s.io"]
    resources: ["mutatingadmissionpolicies", "mutatingadmissionpolicybindings", "mutatingwebhookconfigurations", "validatingadmissionpolicies", "validatingadmissionpolicybindings", "validatingwebhookconfigurations"]
    verbs: ["get", "list"]
  - apiGroups: ["apiregistration.k8s.io"]
    resources: ["apiservices"]
    verbs: ["get", "list"]
  - apiGroups: ["resource.k8s.io"]
    resources: ["resourceclaims", "resourceclaimtemplates"]
    verbs: ["get", "list"]
  - apiGroups: ["apps.openshift.io"]
    resources: ["deploymentconfigs"]
    verbs: ["get", "list"]
  - apiGroups: ["image.openshift.io"]
    resources: ["imagestreams"]
    verbs: ["get", "list"]
  - apiGroups: ["security.openshift.io"]
    resources: ["securitycontextconstraints"]
    verbs: ["get", "list"]
  - apiGroups: ["route.openshift.io"]
    resources: ["routes"]
    verbs: ["get", "list"]
  - apiGroups: ["argoproj.io"]
    resources: ["applications", "applicationsets", "cronworkflows", "rollouts"]
    verbs: ["get", "list"]
  - apiGroups: ["apps.open-cluster-management.io"]
    resources: ["placementrules"]
    verbs: ["get", "list"]
  - apiGroups: ["autoscaling.k8s.io"]
    resources: ["verticalpodautoscalers"]
    verbs: ["get", "list"]
  - apiGroups: ["bitnami.com"]
    resources: ["sealedsecrets"]
    verbs: ["get", "list"]
  - apiGroups: ["cdi.kubevirt.io"]
    resources: ["datavolumes"]
    verbs: ["get", "list"]
  - apiGroups: ["kubevirt.io"]
    resources: ["virtualmachines"]
    verbs: ["get", "list"]
  - apiGroups: ["instancetype.kubevirt.io"]
    resources: ["virtualmachineclusterinstancetypes", "virtualmachineclusterpreferences", "virtualmachineinstancetypes", "virtualmachinepreferences"]
    verbs: ["get", "list"]
  - apiGroups: ["cert-manager.io"]
    resources: ["certificates", "clusterissuers", "issuers"]
    verbs: ["get", "list"]
  - apiGroups: ["cilium.io"]
    resources: ["ciliumnetworkpolicies"]
    verbs: ["get", "list"]
  - apiGroups: ["elbv2.k8s.aws"]
    resources: ["targetgroupbindings"]
    verbs: ["get", "list"]
  - apiGroups: ["external-secrets.io"]
    resources: ["clustersecretstores", "externalsecrets", "secretstores"]
    verbs: ["get", "list"]
  - apiGroups: ["externaldns.k8s.io"]
    resources: ["dnsendpoints"]
    verbs: ["get", "list"]
  - apiGroups: ["gateway.networking.k8s.io"]
    resources: ["gatewayclasses", "gateways", "grpcroutes", "httproutes", "tcproutes", "tlsroutes", "udproutes"]
    verbs: ["get", "list"]
  - apiGroups: ["helm.toolkit.fluxcd.io"]
    resources: ["helmreleases"]
    verbs: ["get", "list"]
  - apiGroups: ["image.toolkit.fluxcd.io"]
    resources: ["imageupdateautomations"]
    verbs: ["get", "list"]
  - apiGroups: ["kustomize.toolkit.fluxcd.io"]
    resources: ["kustomizations"]
    verbs: ["get", "list"]
  - apiGroups: ["source.toolkit.fluxcd.io"]
    resources: ["buckets", "gitrepositories", "helmrepositories", "ocirepositories"]
    verbs: ["get", "list"]
  - apiGroups: ["k8s.cni.cncf.io"]
    resources: ["multi-networkpolicies", "network-attachment-definitions"]
    verbs: ["get", "list"]
  - apiGroups: ["k8s.ovn.org"]
    resources: ["egressfirewalls"]
    verbs: ["get", "list"]
  - apiGroups: ["keda.sh"]
    resources: ["scaledjobs", "scaledobjects"]
    verbs: ["get", "list"]
  - apiGroups: ["monitoring.coreos.com"]
    resources: ["alertmanagerconfigs", "alertmanagers", "podmonitors", "probes", "prometheusagents", "prometheuses", "prometheusrules", "scrapeconfigs", "servicemonitors", "thanosrulers"]
    verbs: ["get", "list"]
  - apiGroups: ["networking.istio.io"]
    resources: ["gateways", "virtualservices"]
    verbs: ["get", "list"]
  - apiGroups: ["security.istio.io"]
    resources: ["authorizationpolicies", "peerauthentications"]
    verbs: ["get", "list"]
  - apiGroups: ["postgresql.cnpg.io"]
    resources: ["scheduledbackups"]
    verbs: ["get", "list"]
  - apiGroups: ["projectcontour.io"]
    resources: ["httpproxies"]
    verbs: ["get", "list"]
  - apiGroups: ["traefik.io"]
    resources: ["ingressroutes", "ingressroutetcps"]
    verbs: ["get", "list"]
  - apiGroups: ["volsync.backube"]
    resources: ["replicationsources"]
    verbs: ["get", "list"]
  {{- /* With --reuse-values, the values may lack the key. */}}
  {{- $settings := default .Values.config .Values.config.kubeObjectProtection }}
  {{- if $settings.disabled }}
  {{- else }}
  # kubeObjectProtection. Velero's namespace may not exist yet, so these cannot be in a Role there.
  - apiGroups: ["velero.io"]
    resources: ["backups", "restores"]
    verbs: ["list", "watch", "create", "delete"]
  - apiGroups: ["velero.io"]
    resources: ["backupstoragelocations"]
    verbs: ["list", "watch", "create", "patch", "delete"]
  {{- if .Values.config.s3StoreProfiles }}
  - apiGroups: [""]
    resources: ["secrets"]
    resourceNames:
      {{- range .Values.config.s3StoreProfiles }}
      - {{ printf "v%s" .s3SecretRef.name | quote }}
      {{- end }}
    verbs: ["get", "patch", "delete"]
  {{- end }}
  # To report those that a capture needs and the standby lacks.
  - apiGroups: ["scheduling.k8s.io"]
    resources: ["priorityclasses"]
    verbs: ["get"]
  - apiGroups: ["node.k8s.io"]
    resources: ["runtimeclasses"]
    verbs: ["get"]
  - apiGroups: ["storage.k8s.io"]
    resources: ["csidrivers", "storageclasses"]
    verbs: ["get"]
  - apiGroups: ["networking.k8s.io"]
    resources: ["ingressclasses"]
    verbs: ["get", "list"]
  # A failback deletes the objects that this cluster has captured and the other has deleted since. A restore gives
  # objects their owners back, and updates ServiceAccounts. No Secrets: the response to either verb can have their content.
  - apiGroups: [""]
    resources: ["configmaps", "serviceaccounts", "services"]
    verbs: ["patch", "delete"]
  - apiGroups: ["apps"]
    resources: ["daemonsets", "deployments"]
    verbs: ["patch", "delete"]
  # It deletes none, but OpenShift lets only those add an owner who may delete the object.
  - apiGroups: ["apps"]
    resources: ["statefulsets"]
    verbs: ["delete"]
  - apiGroups: ["batch"]
    resources: ["cronjobs"]
    verbs: ["patch", "delete"]
  - apiGroups: ["autoscaling"]
    resources: ["horizontalpodautoscalers"]
    verbs: ["patch", "delete"]
  - apiGroups: ["policy"]
    resources: ["poddisruptionbudgets"]
    verbs: ["patch", "delete"]
  - apiGroups: ["networking.k8s.io"]
    resources: ["ingresses", "networkpolicies"]
    verbs: ["patch", "delete"]
  - apiGroups: ["rbac.authorization.k8s.io"]
    resources: ["rolebindings", "roles"]
    verbs: ["patch", "delete"]
  # The resource modifiers of a restore on OpenShift, in Velero's namespace.
  - apiGroups: [""]
    resources: ["configmaps"]
    verbs: ["create"]
  # The hooks of Recipes.
  - apiGroups: [""]
    resources: ["pods/exec"]
    verbs: ["get", "create"]
  - apiGroups: ["apps"]
    resources: ["deployments", "statefulsets"]
    verbs: ["list", "patch"]
  - apiGroups: ["apps"]
    resources: ["daemonsets", "replicasets"]
    verbs: ["list"]
  - apiGroups: ["batch"]
    resources: ["jobs"]
    verbs: ["get", "list", "create", "patch", "delete"]
  - apiGroups: ["ramendr.openshift.io"]
    resources: ["recipes"]
    verbs: ["create", "delete"]
  {{- end }}
  - apiGroups: ["ramendr.openshift.io"]
    resources: ["recipes"]
    verbs: ["list", "watch"]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: ramen-dr-cluster
  labels:
    {{- include "ramen-dr-cluster.labels" . | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: ramen-dr-cluster
subjects:
  - kind: ServiceAccount
    name: ramen-dr-cluster
    namespace: {{ .Release.Namespace }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: ramen-dr-cluster
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "ramen-dr-cluster.labels" . | nindent 4 }}
rules:
  - apiGroups: [""]
    resources: ["configmaps"]
    verbs: ["get", "list", "watch"]
  - apiGroups: [""]
    resources: ["secrets"]
    verbs: ["get"]
  - apiGroups: ["coordination.k8s.io"]
    resources: ["leases"]
    verbs: ["get", "create", "update"]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: ramen-dr-cluster
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "ramen-dr-cluster.labels" . | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: ramen-dr-cluster
subjects:
  - kind: ServiceAccount
    name: ramen-dr-cluster
    namespace: {{ .Release.Namespace }}
