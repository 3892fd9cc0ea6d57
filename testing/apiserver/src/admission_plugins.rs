//! What an object gets from the server as a whole.

use serde_json::{Value, json};

use crate::error::{ApiError, ApiResult};
use crate::registry::ResourceInfo;
use crate::state::Server;
use crate::store::Key;
use crate::{builtin, meta, priority, quantity};

fn annotation<'o>(object: &'o Value, key: &str) -> Option<&'o Value> {
    meta::get(object, "annotations")?.get(key)
}

/// Whether what a new object of this kind gets is there before any webhook sees it: in Kubernetes it comes from
/// admission, too, and that of the server goes first.
pub(crate) fn before_webhooks(resource: &ResourceInfo) -> bool {
    matches!(
        resource.table.as_str(),
        "pods" | "persistentvolumeclaims" | "ingresses.networking.k8s.io"
    )
}

impl Server {
    /// What an object gets from the server as a whole, or is refused for: all that it does not tell alone.
    pub fn settle(
        &self,
        resource: &ResourceInfo,
        new: &mut Value,
        old: Option<&Value>,
    ) -> ApiResult<()> {
        match (resource.table.as_str(), old) {
            ("pods", None) => {
                self.prioritise(resource, new)?;
                self.run_by_class(resource, new)?;
                self.mount_token(new);
                self.pull_secrets(new);
                Ok(())
            }
            ("pods", Some(old)) => {
                builtin::keep_scheduling(new, old);
                Ok(())
            }
            ("persistentvolumeclaims", None) => {
                self.default_storage_class(new);
                Ok(())
            }
            ("persistentvolumeclaims", Some(old)) => self.may_grow(resource, new, old),
            ("ingresses.networking.k8s.io", None) => {
                self.default_ingress_class(new);
                Ok(())
            }
            ("services", _) => self.allot(resource, new, old),
            (priority::TABLE, _) => self.one_default_class(resource, new),
            _ => Ok(()),
        }
    }

    /// Refuses a new pod, or a new or grown claim, that the LimitRanges or ResourceQuotas of its namespace do not allow.
    pub fn within_allowance(
        &self,
        resource: &ResourceInfo,
        new: &Value,
        old: Option<&Value>,
    ) -> ApiResult<()> {
        let resized = |old: &Value| old["spec"]["resources"] != new["spec"]["resources"];
        let counts = match resource.table.as_str() {
            "pods" => old.is_none(),
            "persistentvolumeclaims" => old.is_none_or(resized),
            _ => false,
        };
        if !counts {
            return Ok(());
        }
        self.within_limits(resource, new)?;
        self.within_quotas(resource, new, old)
    }

    /// Gives a claim that names no class the default one.
    fn default_storage_class(&self, claim: &mut Value) {
        let named = annotation(claim, "volume.beta.kubernetes.io/storage-class").is_some();
        let asked = claim.pointer("/spec/storageClassName");
        let marks = [
            "storageclass.kubernetes.io/is-default-class",
            "storageclass.beta.kubernetes.io/is-default-class",
        ];
        if !named
            && asked.is_none_or(Value::is_null)
            && let Some(class) = self.marked_class("storageclasses.storage.k8s.io", &marks)
        {
            claim["spec"]["storageClassName"] = json!(class);
        }
    }

    /// A claim grows only where its class says that its volumes can.
    fn may_grow(&self, resource: &ResourceInfo, new: &Value, old: &Value) -> ApiResult<()> {
        let size = |o: &Value| {
            let size = o.pointer("/spec/resources/requests/storage");
            size.and_then(Value::as_str).and_then(quantity::nanos)
        };
        // One that is not bound does not change at all, by its own rules.
        if size(new) <= size(old) || old.pointer("/status/phase") != Some(&json!("Bound")) {
            return Ok(());
        }
        let class = Key::new("", &meta::field_text(new, "spec.storageClassName"));
        let class = self.store.get("storageclasses.storage.k8s.io", &class);
        if class.is_some_and(|c| c.value["allowVolumeExpansion"] == true) {
            return Ok(());
        }
        let why = "only dynamically provisioned pvc can be resized and the storageclass that provisions the pvc must support resize";
        Err(ApiError::forbidden(resource, meta::name(new), why))
    }

    /// Gives an Ingress that names no class the default one.
    fn default_ingress_class(&self, ingress: &mut Value) {
        let named = annotation(ingress, "kubernetes.io/ingress.class").is_some();
        let asked = ingress.pointer("/spec/ingressClassName");
        let marks = ["ingressclass.kubernetes.io/is-default-class"];
        if !named
            && asked.is_none_or(Value::is_null)
            && let Some(class) = self.marked_class("ingressclasses.networking.k8s.io", &marks)
        {
            ingress["spec"]["ingressClassName"] = json!(class);
        }
    }

    /// The newest of the classes that one of these annotations marks as default, and of those the first by name.
    fn marked_class(&self, table: &str, marks: &[&str]) -> Option<String> {
        let age = |class: &Value| {
            let since = meta::get(class, "creationTimestamp").and_then(Value::as_str);
            since.unwrap_or_default().to_owned()
        };
        let classes = self.store.list(table, None);
        let classes = classes.objects.iter().map(|c| &c.value);
        let marked = classes.filter(|class| {
            let mut marks = marks.iter();
            marks.any(|mark| annotation(class, mark).is_some_and(|v| v == "true"))
        });
        let newest = marked.min_by(|a, b| {
            let by_age = age(b).cmp(&age(a));
            by_age.then_with(|| meta::name(a).cmp(meta::name(b)))
        });
        newest.map(|class| meta::name(class).to_owned())
    }

    /// A pod that names no secrets for pulling its images has those of its account.
    fn pull_secrets(&self, pod: &mut Value) {
        let own = pod.pointer("/spec/imagePullSecrets");
        if own
            .and_then(Value::as_array)
            .is_some_and(|own| !own.is_empty())
        {
            return;
        }
        let account = meta::field_text(pod, "spec.serviceAccountName");
        let key = Key::new(meta::namespace(pod), &account);
        let account = self.store.get("serviceaccounts", &key);
        let secrets = account
            .as_ref()
            .and_then(|a| a.value.get("imagePullSecrets"))
            .and_then(Value::as_array);
        if let Some(secrets) = secrets.filter(|s| !s.is_empty()) {
            pod["spec"]["imagePullSecrets"] = json!(secrets);
        }
    }

    /// Gives a pod the token of its account, as a volume that every container mounts.
    fn mount_token(&self, pod: &mut Value) {
        const AT: &str = "/var/run/secrets/kubernetes.io/serviceaccount";
        const VOLUME: &str = "kube-api-access-";
        let account = meta::field_text(pod, "spec.serviceAccountName");
        let key = Key::new(meta::namespace(pod), &account);
        let Some(account) = self.store.get("serviceaccounts", &key) else {
            return;
        };
        let wanted = pod
            .pointer("/spec/automountServiceAccountToken")
            .filter(|own| !own.is_null())
            .or_else(|| account.value.get("automountServiceAccountToken"));
        if wanted == Some(&Value::Bool(false)) {
            return;
        }
        // A webhook that added a container has seen the volume already.
        let volumes = pod.pointer("/spec/volumes").and_then(Value::as_array);
        let mut names = volumes
            .into_iter()
            .flatten()
            .filter_map(|v| v["name"].as_str());
        let there = names
            .find(|name| name.starts_with(VOLUME))
            .map(str::to_owned);
        let made = there.is_none();
        let name = there.unwrap_or_else(|| format!("{VOLUME}{}", self.ident.suffix()));
        let mut mounted = false;
        for list in ["initContainers", "containers"] {
            let containers = pod["spec"].get_mut(list).and_then(Value::as_array_mut);
            for container in containers.into_iter().flatten() {
                let Some(container) = container.as_object_mut() else {
                    continue;
                };
                let mounts = container.entry("volumeMounts").or_insert_with(|| json!([]));
                let Some(mounts) = mounts.as_array_mut() else {
                    continue;
                };
                if !mounts.iter().any(|m| m["mountPath"] == AT) {
                    mounts.push(json!({"name": name, "readOnly": true, "mountPath": AT}));
                    mounted = true;
                }
            }
        }
        if !(mounted && made) {
            return;
        }
        let volume = json!({"name": name, "projected": {"defaultMode": 0o644, "sources": [
            {"serviceAccountToken": {"expirationSeconds": 3607, "path": "token"}},
            {"configMap": {"name": "kube-root-ca.crt", "items": [{"key": "ca.crt", "path": "ca.crt"}]}},
            {"downwardAPI": {"items": [{"path": "namespace", "fieldRef": {"apiVersion": "v1", "fieldPath": "metadata.namespace"}}]}},
        ]}});
        if let Some(spec) = pod["spec"].as_object_mut() {
            let volumes = spec.entry("volumes").or_insert_with(|| json!([]));
            if let Some(volumes) = volumes.as_array_mut() {
                volumes.push(volume);
            }
        }
    }
}
