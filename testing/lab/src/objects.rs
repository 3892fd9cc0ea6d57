//! Objects of any kind as plain JSON, as kubectl shows them. No kind costs compile time this way.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::sync::LazyLock;
use std::time::Duration;

use futures::future::BoxFuture;
use futures::stream::{BoxStream, StreamExt};
use kube::api::{
    ApiResource, DynamicObject, GroupVersionKind, ListParams, Object, ObjectMeta, Patch,
    PatchParams,
};
use kube::core::Request;
use kube::runtime::watcher::{self, Event};
use kube::{Api, Client, Resource};
use serde::de::{DeserializeOwned, IgnoredAny};
use serde_json::{Value, json};

/// Group, version, whether namespaced, kinds.
#[rustfmt::skip]
const KINDS: [(&str, &str, bool, &str); 46] = [
    ("", "v1", true, "Pod ReplicationController PersistentVolumeClaim ConfigMap Secret Service Endpoints ServiceAccount Event ResourceQuota LimitRange"),
    ("", "v1", false, "Namespace Node PersistentVolume"),
    ("apps", "v1", true, "Deployment ReplicaSet StatefulSet DaemonSet ControllerRevision"),
    ("discovery.k8s.io", "v1", true, "EndpointSlice"),
    ("coordination.k8s.io", "v1", true, "Lease"),
    ("snapshot.storage.k8s.io", "v1", true, "VolumeSnapshot"),
    ("snapshot.storage.k8s.io", "v1", false, "VolumeSnapshotContent VolumeSnapshotClass"),
    ("groupsnapshot.storage.k8s.io", "v1", true, "VolumeGroupSnapshot"),
    ("groupsnapshot.storage.k8s.io", "v1", false, "VolumeGroupSnapshotContent VolumeGroupSnapshotClass"),
    ("kubevirt.io", "v1", true, "VirtualMachine VirtualMachineInstance VirtualMachineInstanceMigration"),
    ("instancetype.kubevirt.io", "v1beta1", true, "VirtualMachineInstancetype VirtualMachinePreference"),
    ("instancetype.kubevirt.io", "v1beta1", false, "VirtualMachineClusterInstancetype VirtualMachineClusterPreference"),
    ("admissionregistration.k8s.io", "v1", false, "MutatingWebhookConfiguration ValidatingWebhookConfiguration ValidatingAdmissionPolicy ValidatingAdmissionPolicyBinding"),
    ("batch", "v1", true, "Job CronJob"),
    ("autoscaling", "v2", true, "HorizontalPodAutoscaler"),
    ("networking.k8s.io", "v1", true, "Ingress NetworkPolicy"),
    ("networking.k8s.io", "v1", false, "IngressClass"),
    ("storage.k8s.io", "v1", false, "StorageClass VolumeAttachment"),
    ("scheduling.k8s.io", "v1", false, "PriorityClass"),
    ("rbac.authorization.k8s.io", "v1", true, "Role RoleBinding"),
    ("rbac.authorization.k8s.io", "v1", false, "ClusterRole ClusterRoleBinding"),
    ("apiextensions.k8s.io", "v1", false, "CustomResourceDefinition"),
    ("lab.farshore.io", "v1", true, "Database"),
    ("siterecovery.trilio.io", "v1alpha1", true, "ProtectionZone ProtectionRequest ProtectionGroup FailoverRequest \
        ReplicationGroupStatus TestFailover RestoreRequest DRBDResource DRBDReplicationPolicy"),
    ("drbd.io", "v1alpha1", true, "DRBDVolume"),
    ("velero.io", "v1", true, "Backup Restore Schedule BackupStorageLocation PodVolumeBackup PodVolumeRestore \
        DeleteBackupRequest ServerStatusRequest BackupRepository"),
    ("velero.io", "v2alpha1", true, "DataUpload DataDownload"),
    ("testudo.softcdata.com", "v1", false, "Cluster DisasterConfig"),
    ("testudo.softcdata.com", "v1", true, "StorageRepository DisasterPolicy DisasterInstance DataSync ResourceSync \
        AppBackup AppRestore DisasterOperation DisasterDrill DisasterGroup BackupRestoreStatistics \
        OperatorRuntimeConfig BackupPolicy DisasterBackup DisasterJob"),
    ("ramendr.openshift.io", "v1alpha1", true, "DRPlacementControl VolumeReplicationGroup Recipe DRTest \
        VolumeReplicationGroupTest"),
    ("ramendr.openshift.io", "v1alpha1", false, "DRPolicy DRCluster DRClusterConfig DRGlobalGroup MaintenanceMode \
        ProtectedVolumeReplicationGroupList"),
    ("replication.storage.openshift.io", "v1alpha1", true, "VolumeReplication VolumeGroupReplication"),
    ("replication.storage.openshift.io", "v1alpha1", false, "VolumeReplicationClass VolumeGroupReplicationClass \
        VolumeGroupReplicationContent"),
    ("csiaddons.openshift.io", "v1alpha1", false, "NetworkFence NetworkFenceClass"),
    ("csiaddons.openshift.io", "v1alpha1", true, "CSIAddonsNode"),
    ("volsync.backube", "v1alpha1", true, "ReplicationSource ReplicationDestination"),
    ("cluster.open-cluster-management.io", "v1", false, "ManagedCluster"),
    ("cluster.open-cluster-management.io", "v1beta1", true, "Placement PlacementDecision"),
    ("work.open-cluster-management.io", "v1", true, "ManifestWork"),
    ("view.open-cluster-management.io", "v1beta1", true, "ManagedClusterView"),
    ("apps.open-cluster-management.io", "v1", true, "PlacementRule"),
    ("farshore.io", "v1alpha1", true, "RecoveryPlan RecoveryRun"),
    ("externaldns.k8s.io", "v1alpha1", true, "DNSEndpoint"),
    ("monitoring.coreos.com", "v1", true, "PodMonitor PrometheusRule"),
    ("argoproj.io", "v1alpha1", true, "ApplicationSet Rollout"),
    ("apps.openshift.io", "v1", true, "DeploymentConfig"),
];

/// An object that is read only for its metadata. A CRD's spec, above all, takes long to parse.
pub(crate) type MetadataOnly = Object<Option<IgnoredAny>, IgnoredAny>;

/// The group, version and plural of a kind, and whether it is namespaced. Panics on a kind that `KINDS` lacks.
pub fn resource(kind: &str) -> (ApiResource, bool) {
    // The simulators ask before each request.
    static BY_KIND: LazyLock<BTreeMap<&str, (ApiResource, bool)>> = LazyLock::new(|| {
        let mut all = BTreeMap::new();
        for (group, version, namespaced, kinds) in KINDS {
            for kind in kinds.split_whitespace() {
                let resource = ApiResource::from_gvk(&GroupVersionKind::gvk(group, version, kind));
                all.entry(kind).or_insert((resource, namespaced));
            }
        }
        all
    });
    let known = BY_KIND.get(kind).cloned();
    known.unwrap_or_else(|| panic!("add the kind {kind} to KINDS in {}", file!()))
}

/// As `json!(object)`, without a copy of its spec and status.
fn into_json(mut object: DynamicObject) -> Value {
    let data = std::mem::replace(&mut object.data, json!({}));
    let mut all = json!(object);
    if let (Value::Object(all), Value::Object(data)) = (&mut all, data) {
        all.extend(data);
    }
    all
}

/// The objects of one kind on one cluster.
#[derive(Clone)]
pub struct Objects {
    client: Client,
    resource: ApiResource,
    namespace: Option<String>,
    request: Request,
    params: PatchParams,
}

impl Objects {
    /// Those of a namespace; `""` is all. A kind without namespaces ignores it.
    pub fn new(client: &Client, kind: &str, namespace: &str) -> Self {
        let (resource, namespaced) = resource(kind);
        Self::of(client, resource, if namespaced { namespace } else { "" })
    }

    /// The same for a kind whose name another has in `KINDS`.
    pub fn of(client: &Client, resource: ApiResource, namespace: &str) -> Self {
        let namespace = Some(namespace).filter(|n| !n.is_empty());
        Self {
            client: client.clone(),
            request: Request::new(DynamicObject::url_path(&resource, namespace)),
            resource,
            namespace: namespace.map(str::to_owned),
            params: PatchParams::default(),
        }
    }

    /// The same, with a field manager for its patches.
    pub fn managed_by(mut self, manager: &str) -> Self {
        self.params = PatchParams::apply(manager);
        self
    }

    /// The kind of this name, if [`Self::new`] takes it.
    pub fn known(kind: &str) -> Option<&'static str> {
        let mut all = KINDS.iter().flat_map(|k| k.3.split_whitespace());
        all.find(|known| *known == kind)
    }

    /// Their group, version and plural.
    pub fn resource(&self) -> &ApiResource {
        &self.resource
    }

    /// Their kind.
    pub fn kind(&self) -> &str {
        &self.resource.kind
    }

    /// One of them, or `null` if there is none of this name.
    pub async fn get(&self, name: &str) -> kube::Result<Value> {
        or_null(self.send(self.request.get(name, &Default::default())).await)
    }

    /// Those that a label selector matches; `""` matches all.
    pub async fn list(&self, labels: &str) -> kube::Result<Vec<Value>> {
        let request = self.request.list(&ListParams::default().labels(labels));
        match self.send(request).await?["items"].take() {
            Value::Array(items) => Ok(items),
            _ => Ok(Vec::new()),
        }
    }

    /// Creates one; `apiVersion` and `kind` are filled in.
    pub async fn create(&self, object: Value) -> kube::Result<Value> {
        self.post_new(object, false).await
    }

    /// Asks whether one could be created.
    pub async fn create_dry_run(&self, object: Value) -> kube::Result<Value> {
        self.post_new(object, true).await
    }

    async fn post_new(&self, mut object: Value, dry_run: bool) -> kube::Result<Value> {
        let params = kube::api::PostParams {
            dry_run,
            field_manager: None,
        };
        object["apiVersion"] = json!(self.resource.api_version);
        object["kind"] = json!(self.resource.kind);
        let body = object.to_string().into_bytes();
        self.send(self.request.create(&params, body)).await
    }

    /// Applies a merge patch.
    pub async fn patch(&self, name: &str, patch: Value) -> kube::Result<Value> {
        self.send(self.request.patch(name, &self.params, &Patch::Merge(patch)))
            .await
    }

    /// Merges fields into the status of one, if it is there.
    pub async fn merge_status(&self, name: &str, status: Value) -> kube::Result<Value> {
        self.patch_subresource(name, json!({ "status": status }))
            .await
    }

    async fn patch_subresource(&self, name: &str, patch: Value) -> kube::Result<Value> {
        let request =
            self.request
                .patch_subresource("status", name, &self.params, &Patch::Merge(patch));
        or_null(self.send(request).await)
    }

    /// Sends an object to a subresource of one.
    pub async fn post(&self, name: &str, subresource: &str, object: Value) -> kube::Result<Value> {
        let body = object.to_string().into_bytes();
        self.send(
            self.request
                .create_subresource(subresource, name, &Default::default(), body),
        )
        .await
    }

    /// Replaces one, unless it has changed since it was read.
    pub async fn replace(&self, object: &Value) -> kube::Result<Value> {
        let body = object.to_string().into_bytes();
        self.send(
            self.request
                .replace(name_of(object), &Default::default(), body),
        )
        .await
    }

    /// Replaces the status of one, unless it has changed since it was read.
    pub async fn replace_status(&self, object: &Value) -> kube::Result<Value> {
        let (name, body) = (name_of(object), object.to_string().into_bytes());
        let request = self
            .request
            .replace_subresource("status", name, &Default::default(), body);
        or_null(self.send(request).await)
    }

    /// Merges fields into the status of an object, unless another has taken its name since.
    pub async fn patch_status(&self, object: &Value, status: Value) -> kube::Result<Value> {
        let patch = json!({ "metadata": { "uid": object["metadata"]["uid"] }, "status": status });
        self.patch_subresource(name_of(object), patch).await
    }

    /// Deletes one, if it is there.
    pub async fn delete(&self, name: &str) -> kube::Result<()> {
        or_null(
            self.send(self.request.delete(name, &Default::default()))
                .await,
        )
        .map(drop)
    }

    /// Polls one (`null` while it is absent) until it is as wanted, and returns it.
    pub fn until<'a>(
        &'a self,
        name: &'a str,
        (interval, timeout): (Duration, Duration),
        wanted: &'a (dyn Fn(&Value) -> bool + Sync),
    ) -> BoxFuture<'a, anyhow::Result<Value>> {
        Box::pin(async move {
            let deadline = tokio::time::Instant::now() + timeout;
            loop {
                match self.get(name).await {
                    Ok(object) if wanted(&object) => return Ok(object),
                    last if tokio::time::Instant::now() >= deadline => {
                        let last = last.map_or_else(|e| e.to_string(), |o| o["status"].to_string());
                        let kind = self.kind();
                        anyhow::bail!(
                            "timed out after {timeout:?} waiting for {kind} {name}: {last}"
                        );
                    }
                    _ => tokio::time::sleep(interval).await,
                }
            }
        })
    }

    /// Each object of all namespaces as it is now and after every change, and whether it is gone.
    pub fn changes(&self) -> BoxStream<'static, (Value, bool)> {
        self.changes_as(into_json)
    }

    /// The same, for a reader that needs only the metadata.
    pub(crate) fn metadata_changes(&self) -> BoxStream<'static, (ObjectMeta, bool)> {
        self.changes_as(|object: MetadataOnly| object.metadata)
    }

    fn changes_as<K, T>(&self, convert: fn(K) -> T) -> BoxStream<'static, (T, bool)>
    where
        K: Resource<DynamicType = ApiResource> + Clone + Debug + DeserializeOwned + Send + 'static,
        T: Send + 'static,
    {
        let api: Api<K> = Api::all_with(self.client.clone(), &self.resource);
        let events = watcher::watcher(api, watcher::Config::default().timeout(60));
        let changes = events.filter_map(move |event| async move {
            match event {
                Ok(Event::Apply(object) | Event::InitApply(object)) => {
                    Some((convert(object), false))
                }
                Ok(Event::Delete(object)) => Some((convert(object), true)),
                Ok(Event::Init | Event::InitDone) => None,
                Err(_) => {
                    tokio::time::sleep(Duration::from_secs(1)).await;
                    None
                }
            }
        });
        changes.boxed()
    }

    /// What a watch of them brings, with the beginning and the end of each list.
    pub fn events(&self) -> BoxStream<'static, Event<Value>> {
        let api: Api<DynamicObject> = match &self.namespace {
            Some(namespace) => Api::namespaced_with(self.client.clone(), namespace, &self.resource),
            None => Api::all_with(self.client.clone(), &self.resource),
        };
        let plain = |mut object: DynamicObject| {
            object.metadata.managed_fields = None;
            into_json(object)
        };
        let events = watcher::watcher(api, watcher::Config::default().timeout(60));
        let events = events.filter_map(move |event| async move {
            Some(match event {
                Ok(Event::Apply(object)) => Event::Apply(plain(object)),
                Ok(Event::InitApply(object)) => Event::InitApply(plain(object)),
                Ok(Event::Delete(object)) => Event::Delete(plain(object)),
                Ok(Event::Init) => Event::Init,
                Ok(Event::InitDone) => Event::InitDone,
                Err(_) => {
                    tokio::time::sleep(Duration::from_secs(1)).await;
                    return None;
                }
            })
        });
        events.boxed()
    }

    fn send(
        &self,
        request: Result<http::Request<Vec<u8>>, kube::core::request::Error>,
    ) -> BoxFuture<'_, kube::Result<Value>> {
        Box::pin(async move {
            self.client
                .request(request.map_err(kube::Error::BuildRequest)?)
                .await
        })
    }
}

/// `null` in place of the error `not found`.
pub fn or_null(answer: kube::Result<Value>) -> kube::Result<Value> {
    match answer {
        Err(kube::Error::Api(status)) if status.code == 404 => Ok(Value::Null),
        other => other,
    }
}

/// A string, or `""` for anything else.
pub fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

/// The elements of an array; none of anything else.
pub fn items(value: &Value) -> std::slice::Iter<'_, Value> {
    value.as_array().map_or(&[][..], Vec::as_slice).iter()
}

/// `metadata.name`.
pub fn name_of(object: &Value) -> &str {
    text(&object["metadata"]["name"])
}

/// `metadata.namespace`.
pub fn namespace_of(object: &Value) -> &str {
    text(&object["metadata"]["namespace"])
}

/// `metadata.uid`.
pub fn uid_of(object: &Value) -> &str {
    text(&object["metadata"]["uid"])
}

/// The value of a label, or `""`.
pub fn label<'a>(object: &'a Value, key: &str) -> &'a str {
    text(&object["metadata"]["labels"][key])
}

/// The value of an annotation, or `""`.
pub fn annotation<'a>(object: &'a Value, key: &str) -> &'a str {
    text(&object["metadata"]["annotations"][key])
}

/// Whether its deletion has begun.
pub fn is_deleting(object: &Value) -> bool {
    !object["metadata"]["deletionTimestamp"].is_null()
}

/// Whether it has this finalizer.
pub fn has_finalizer(object: &Value, finalizer: &str) -> bool {
    items(&object["metadata"]["finalizers"]).any(|own| own == finalizer)
}

/// The condition of this type, or `null`.
pub fn condition<'a>(object: &'a Value, kind: &str) -> &'a Value {
    let found = items(&object["status"]["conditions"]).find(|c| c["type"] == kind);
    found.unwrap_or(&Value::Null)
}

/// Whether a label selector, or a term of a node selector, matches these labels.
pub fn selects(selector: &Value, labels: &Value) -> bool {
    let mut exact = selector["matchLabels"].as_object().into_iter().flatten();
    exact.all(|(key, value)| labels[key] == *value)
        && items(&selector["matchExpressions"]).all(|expression| {
            let label = &labels[text(&expression["key"])];
            let listed = items(&expression["values"]).any(|value| value == label);
            let number = |value: &Value| text(value).parse::<i64>().ok();
            let numbers = number(label).zip(number(&expression["values"][0]));
            match text(&expression["operator"]) {
                "Gt" => numbers.is_some_and(|(own, bound)| own > bound),
                "Lt" => numbers.is_some_and(|(own, bound)| own < bound),
                "In" => listed,
                "NotIn" => !listed,
                "Exists" => !label.is_null(),
                "DoesNotExist" => label.is_null(),
                _ => false,
            }
        })
}
