//! The objects of a Velero installation. Its CRDs are not among them: a Job takes those from Velero's own image.

use farshore_common::object::{items, text};
use farshore_testudo_api::cluster::VeleroInstall;
use farshore_testudo_api::meta::MANAGER;
use serde_json::{Value, json};

/// The release of Velero that is installed.
pub const VERSION: &str = "v1.18.1";
/// The release of its AWS plugin.
pub const PLUGIN_VERSION: &str = "v1.13.2";
/// The Deployment. Velero finds its own image under this name.
pub const SERVER: &str = "velero";
/// The DaemonSet. Velero copies its data mover pods from the template under this name.
pub const NODE_AGENT: &str = "node-agent";
/// The ServiceAccount and its ClusterRoleBinding. Another installation may have left those named `velero` behind.
pub const ACCOUNT: &str = "testudo-velero";
/// The Job that applies the CRDs. It is kept, as the record of their version.
pub const CRD_JOB: &str = "testudo-velero-crds";
/// The copy of the registry's credential.
pub const PULL_SECRET: &str = "testudo-velero-registry";
/// The key of a registry's credential in its Secret.
pub const DOCKER_CONFIG: &str = ".dockerconfigjson";
/// Annotation of the ServiceAccount: the Cluster whose spec the installation follows.
pub const OWNER: &str = "testudo.softcdata.com/cluster";

const MANAGED_BY: &str = "app.kubernetes.io/managed-by";
const PLUGIN: &str = "velero-plugin-for-aws";
const DEFAULT_REGISTRY: &str = "docker.io/velero";

/// Whether the operator installed this object.
pub(super) fn is_ours(object: &Value) -> bool {
    object["metadata"]["labels"][MANAGED_BY] == MANAGER
}

/// The images that the operator sets in a workload, each with the version that it sets.
pub(super) fn images(workload: &Value) -> impl Iterator<Item = (&str, &'static str)> {
    let pod = &workload["spec"]["template"]["spec"];
    let containers = items(&pod["containers"]).chain(items(&pod["initContainers"]));
    containers.filter_map(|container| match text(&container["name"]) {
        SERVER | NODE_AGENT => Some((text(&container["image"]), VERSION)),
        PLUGIN => Some((text(&container["image"]), PLUGIN_VERSION)),
        _ => None,
    })
}

/// On the Job: its pod as it was requested.
const TEMPLATE: &str = "testudo.softcdata.com/requested-pod";

/// Whether applying a manifest would leave the object as it is. What others have added does not count.
pub(super) fn is_applied(live: &Value, manifest: &Value) -> bool {
    let has_pull_secret = |of: &Value| {
        items(&of["spec"]["template"]["spec"]["imagePullSecrets"]).any(|s| s["name"] == PULL_SECRET)
    };
    contains(live, manifest) && has_pull_secret(live) == has_pull_secret(manifest)
}

/// Whether a Job was created from this manifest. Its template may differ: admission policies rewrite images.
pub(super) fn is_job_of(live: &Value, manifest: &Value) -> bool {
    let requested = |job: &Value| job["metadata"]["annotations"][TEMPLATE].clone();
    requested(live) == requested(manifest)
}

fn contains(live: &Value, wanted: &Value) -> bool {
    match wanted {
        Value::Null => true,
        Value::Object(fields) => {
            live.is_object() && fields.iter().all(|(name, w)| contains(&live[name], w))
        }
        Value::Array(list) if list.iter().all(Value::is_object) => {
            list.iter().all(|w| items(live).any(|l| contains(l, w)))
        }
        _ => live == wanted,
    }
}

/// The installation that one Cluster asks for.
pub(super) struct Manifests<'a> {
    pub cluster: &'a str,
    pub namespace: &'a str,
    pub spec: &'a VeleroInstall,
}

impl Manifests<'_> {
    fn image(&self, name: &str, version: &str) -> String {
        let registry = self.spec.image_registry.as_deref().unwrap_or_default();
        match registry.trim().trim_matches('/') {
            "" => format!("{DEFAULT_REGISTRY}/{name}:{version}"),
            registry => format!("{registry}/{name}:{version}"),
        }
    }

    fn metadata(&self, name: &str) -> Value {
        let labels = json!({"component": "velero", MANAGED_BY: MANAGER});
        json!({"name": name, "namespace": self.namespace, "labels": labels})
    }

    pub fn namespace(&self) -> Value {
        // The node agent and the data movers mount directories of the node.
        let labels =
            json!({"pod-security.kubernetes.io/enforce": "privileged", MANAGED_BY: MANAGER});
        json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": self.namespace, "labels": labels}})
    }

    pub fn account(&self) -> Value {
        let mut metadata = self.metadata(ACCOUNT);
        metadata["annotations"] = json!({OWNER: self.cluster});
        json!({"apiVersion": "v1", "kind": "ServiceAccount", "metadata": metadata})
    }

    pub fn binding(&self) -> Value {
        json!({
            "apiVersion": "rbac.authorization.k8s.io/v1", "kind": "ClusterRoleBinding",
            "metadata": {"name": ACCOUNT, "labels": {MANAGED_BY: MANAGER}},
            "roleRef": {"apiGroup": "rbac.authorization.k8s.io", "kind": "ClusterRole", "name": "cluster-admin"},
            "subjects": [{"kind": "ServiceAccount", "name": ACCOUNT, "namespace": self.namespace}],
        })
    }

    /// `credential` is in base64.
    pub fn pull_secret(&self, credential: &str) -> Value {
        json!({
            "apiVersion": "v1", "kind": "Secret", "metadata": self.metadata(PULL_SECRET),
            "type": "kubernetes.io/dockerconfigjson", "data": {DOCKER_CONFIG: credential},
        })
    }

    /// A pod that runs `/velero` with these arguments.
    fn pod(&self, name: &str, args: &[&str]) -> Value {
        let pull_secrets = self
            .spec
            .pull_secret()
            .map(|_| [json!({"name": PULL_SECRET})]);
        json!({
            "serviceAccountName": ACCOUNT,
            "nodeSelector": {"kubernetes.io/os": "linux"},
            "imagePullSecrets": pull_secrets,
            "containers": [{
                "name": name, "image": self.image("velero", VERSION), "imagePullPolicy": "IfNotPresent",
                "command": ["/velero"], "args": args,
                "env": [
                    from_field("VELERO_NAMESPACE", "metadata.namespace"),
                    {"name": "VELERO_SCRATCH_DIR", "value": "/scratch"},
                ],
                "volumeMounts": [{"name": "scratch", "mountPath": "/scratch"}],
            }],
            "volumes": [{"name": "scratch", "emptyDir": {}}],
        })
    }

    /// The plugin's image copies its program to `/target`.
    fn pod_with_plugin(&self, args: &[&str]) -> Value {
        let mut pod = self.pod(SERVER, args);
        pod["initContainers"] = json!([{
            "name": PLUGIN, "image": self.image(PLUGIN, PLUGIN_VERSION), "imagePullPolicy": "IfNotPresent",
            "volumeMounts": [{"name": "plugins", "mountPath": "/target"}],
        }]);
        mount(
            &mut pod,
            json!({"name": "plugins", "emptyDir": {}}),
            json!({"mountPath": "/plugins"}),
        );
        pod
    }

    /// It has the plugin only to show that both images can be pulled, before a running Velero is stopped for them.
    pub fn crd_job(&self) -> Value {
        let mut pod = self.pod_with_plugin(&["install", "--crds-only", "--apply"]);
        pod["restartPolicy"] = json!("Never");
        let mut metadata = self.metadata(CRD_JOB);
        metadata["annotations"][TEMPLATE] = json!(pod.to_string());
        json!({
            "apiVersion": "batch/v1", "kind": "Job", "metadata": metadata,
            "spec": {"backoffLimit": 2, "template": {"spec": pod}},
        })
    }

    pub fn server(&self) -> Value {
        let mut pod = self.pod_with_plugin(&["server", "--uploader-type=kopia"]);
        pod["containers"][0]["ports"] = json!([{"name": "metrics", "containerPort": 8085}]);
        json!({
            "apiVersion": "apps/v1", "kind": "Deployment", "metadata": self.metadata(SERVER),
            "spec": {
                "replicas": 1,
                // A server that starts fails every Backup in progress, so the old one must not begin any meanwhile.
                "strategy": {"type": "Recreate"},
                "selector": {"matchLabels": {"deploy": SERVER}},
                "template": {"metadata": {"labels": {"component": "velero", "deploy": SERVER}}, "spec": pod},
            },
        })
    }

    /// The pod must have one container. Its image, account, volumes and pull secrets are also those of the data movers.
    pub fn node_agent(&self) -> Value {
        let mut pod = self.pod(NODE_AGENT, &["node-agent", "server"]);
        pod["securityContext"] = json!({"runAsUser": 0});
        push(
            &mut pod["containers"][0]["env"],
            from_field("NODE_NAME", "spec.nodeName"),
        );
        for (name, on_node, path) in [
            ("host-pods", "/var/lib/kubelet/pods", "/host_pods"),
            (
                "host-plugins",
                "/var/lib/kubelet/plugins",
                "/var/lib/kubelet/plugins",
            ),
        ] {
            mount(
                &mut pod,
                json!({"name": name, "hostPath": {"path": on_node}}),
                json!({"mountPath": path, "mountPropagation": "HostToContainer"}),
            );
        }
        let labels = json!({"component": "velero", "name": NODE_AGENT, "role": NODE_AGENT});
        json!({
            "apiVersion": "apps/v1", "kind": "DaemonSet", "metadata": self.metadata(NODE_AGENT),
            "spec": {
                "selector": {"matchLabels": {"name": NODE_AGENT}},
                "template": {"metadata": {"labels": labels}, "spec": pod},
            },
        })
    }
}

fn from_field(name: &str, path: &str) -> Value {
    json!({"name": name, "valueFrom": {"fieldRef": {"apiVersion": "v1", "fieldPath": path}}})
}

fn push(list: &mut Value, item: Value) {
    if let Value::Array(list) = list {
        list.push(item);
    }
}

fn mount(pod: &mut Value, volume: Value, mut mount: Value) {
    mount["name"] = volume["name"].clone();
    push(&mut pod["containers"][0]["volumeMounts"], mount);
    push(&mut pod["volumes"], volume);
}
