//! The generated files of an installation: the chart's CRDs from the API types, plain manifests and the OLM bundle from
//! the chart.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;

use anyhow::{Context, bail};
use farshore_chart::{APPLY_POLICIES, CONSOLE, PROTECTIONZONE_CONTROLLER, Release, olm_policy};
use serde_json::{Value, json};

use crate::reach;
use crate::repo::root;

/// The folders that hold generated files and nothing else, in the order of their names.
pub const FOLDERS: [&str; 6] = [
    PLAN_CRDS,
    RAMEN_CLUSTER_CRDS,
    RAMEN_HUB_CRDS,
    CRDS,
    TESTUDO_CRDS,
    "deploy",
];
/// Stands for the user's registry. The domain is reserved, so nothing is ever pulled from a stranger.
pub const REGISTRY: &str = "registry.example/farshore";
/// The targets of the Containerfile that run in a cluster.
pub const IMAGES: [&str; 7] = [
    "protectionzone",
    "tsr-manager",
    "workload-manager",
    "drbd-node-agent",
    "anchor",
    "must-gather",
    "console",
];

const CRDS: &str = "charts/site-recovery-protectionzone-controller/crds";
const TESTUDO_CRDS: &str = "charts/testudo-operator/crds";
const PLAN_CRDS: &str = "charts/plan-operator/crds";
const RAMEN_HUB_CRDS: &str = "charts/ramen-hub/crds";
const RAMEN_CLUSTER_CRDS: &str = "charts/ramen-dr-cluster/crds";
const NAMESPACE: &str = "site-recovery-system";
const PACKAGE: &str = "farshore-site-recovery";
const VERSION: &str = env!("CARGO_PKG_VERSION");

/// Replaces the contents of [`FOLDERS`], and the policies of [`reach`].
pub fn write() -> anyhow::Result<()> {
    let mut files = render()?;
    files.extend(reach::render()?);
    for folder in FOLDERS
        .map(|f| root().join(f))
        .iter()
        .filter(|f| f.exists())
    {
        fs::remove_dir_all(folder)?;
    }
    for (path, text) in files {
        let path = root().join(path);
        fs::create_dir_all(path.parent().context("a file has a folder")?)?;
        fs::write(&path, text).with_context(|| format!("writing {}", path.display()))?;
    }
    Ok(())
}

fn binds_group(binding: &Value) -> bool {
    binding["subjects"][0]["kind"] == "Group"
}

/// Texts by their path in the repository.
pub fn render() -> anyhow::Result<BTreeMap<String, String>> {
    let crds = Vec::from_iter(
        farshore_site_recovery_api::crds::all()
            .iter()
            .map(|crd| json!(crd)),
    );
    let mut files = BTreeMap::new();
    for crd in &crds {
        files.insert(format!("{CRDS}/{}.yaml", name(crd)), yaml([crd])?);
    }
    for (folder, crds) in [
        (PLAN_CRDS, farshore_plan_api::crds()),
        (TESTUDO_CRDS, farshore_testudo_api::crds::all()),
        (RAMEN_HUB_CRDS, farshore_ramen_api::crds::hub()),
        (RAMEN_CLUSTER_CRDS, farshore_ramen_api::crds::cluster()),
    ] {
        for crd in crds.iter().map(|crd| json!(crd)) {
            files.insert(format!("{folder}/{}.yaml", name(&crd)), yaml([&crd])?);
        }
    }
    let namespace =
        json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": NAMESPACE}});
    let objects = without_helm(PROTECTIONZONE_CONTROLLER, json!({}))?;
    files.insert(
        "deploy/site-recovery.yaml".into(),
        yaml([&namespace].into_iter().chain(&objects))?,
    );

    // OLM installs the console too. What differs from cluster to cluster has placeholders.
    let openshift = json!({"openshift": {"appsDomain": "apps.example"}, "login": {"clientSecret": "CLIENT_SECRET"}});
    let console = without_helm(CONSOLE, openshift)?;
    let (mut install, mut deployments, mut policy, mut entrance) =
        (json!({}), Vec::new(), Vec::new(), Vec::new());
    for object in objects.iter().chain(&console) {
        match object["kind"].as_str().unwrap_or_default() {
            "Deployment" => {
                deployments.push(json!({"name": name(object), "label": object["metadata"]["labels"], "spec": object["spec"]}));
            }
            "ClusterRole" => match objects
                .iter()
                .find(|b| b["roleRef"]["name"] == name(object) && !binds_group(b))
            {
                Some(binding) => {
                    install["clusterPermissions"] = json!([{"serviceAccountName": binding["subjects"][0]["name"], "rules": object["rules"]}]);
                }
                None => {
                    files.insert(
                        format!("deploy/olm/manifests/{}.clusterrole.yaml", name(object)),
                        yaml([object])?,
                    );
                }
            },
            "Service" => {
                // OLM chooses the namespace, and `opm` refuses a bundle that names one.
                let mut service = object.clone();
                if let Some(metadata) = service["metadata"].as_object_mut() {
                    metadata.remove("namespace");
                }
                files.insert(
                    format!("deploy/olm/manifests/{}.service.yaml", name(object)),
                    yaml([&service])?,
                );
            }
            "Secret" | "Route" | "OAuthClient" => entrance.push(object),
            // OLM creates only the accounts that a permission names, and its validators refuse a Deployment's account as a file.
            "ServiceAccount" if console.contains(object) => {
                install["permissions"] = json!([{"serviceAccountName": name(object), "rules": []}]);
            }
            // OLM binds roles to service accounts only.
            "ClusterRoleBinding" if binds_group(object) => {
                files.insert(
                    format!(
                        "deploy/olm/manifests/{}.clusterrolebinding.yaml",
                        name(object)
                    ),
                    yaml([object])?,
                );
            }
            // OLM makes these itself.
            "ServiceAccount" | "ClusterRoleBinding" => {}
            // A bundle cannot hold these, so its controller applies them.
            "ValidatingAdmissionPolicy" | "ValidatingAdmissionPolicyBinding" => policy.push(object),
            other => bail!(
                "the chart has a {other}: give it a place in the OLM bundle, in xtask/generate/src/manifests.rs"
            ),
        }
    }
    install["deployments"] = deployments.into();
    files.insert("deploy/console-openshift.yaml".into(), yaml(entrance)?);
    let for_olm = olm_policy()?;
    policy.extend(&for_olm);
    let_controller_apply(&policy, &mut install)?;
    files.insert("deploy/force-policy.yaml".into(), yaml(policy)?);
    files.insert(
        format!("deploy/olm/manifests/{PACKAGE}.clusterserviceversion.yaml"),
        yaml([&service_version(&install, &crds)?])?,
    );
    files.insert(
        "deploy/olm/metadata/annotations.yaml".into(),
        yaml([&json!({"annotations": bundle_labels()})])?,
    );
    Ok(files)
}

/// Tells the bundle's zone controller to apply these admission policies, and permits it no others.
fn let_controller_apply(policies: &[&Value], install: &mut Value) -> anyhow::Result<()> {
    let names = BTreeSet::from_iter(policies.iter().copied().map(name));
    let rule = json!({
        "apiGroups": ["admissionregistration.k8s.io"],
        "resources": ["validatingadmissionpolicies", "validatingadmissionpolicybindings"],
        "resourceNames": names,
        "verbs": ["create", "patch"],
    });
    let variable = json!({"name": APPLY_POLICIES, "value": "true"});
    // The controller's Deployment comes before the console's.
    let environment = "/deployments/0/spec/template/spec/containers/0/env";
    for (place, item) in [
        ("/clusterPermissions/0/rules", rule),
        (environment, variable),
    ] {
        let list = install.pointer_mut(place).and_then(Value::as_array_mut);
        list.with_context(|| format!("the bundle has no {place}"))?
            .push(item);
    }
    Ok(())
}

/// What OLM wants both in the bundle's metadata and as labels of its image.
pub fn bundle_labels() -> BTreeMap<String, &'static str> {
    let all = [
        ("mediatype", "registry+v1"),
        ("manifests", "manifests/"),
        ("metadata", "metadata/"),
        ("package", PACKAGE),
        ("channels", "alpha"),
        ("channel.default", "alpha"),
    ];
    all.map(|(key, value)| {
        (
            format!("operators.operatorframework.io.bundle.{key}.v1"),
            value,
        )
    })
    .into()
}

/// The objects of a chart, without the marks by which Helm would take them for its own.
fn without_helm(chart: &str, mut values: Value) -> anyhow::Result<Vec<Value>> {
    let release = Release {
        name: "site-recovery".into(),
        namespace: NAMESPACE.into(),
    };
    values["image"] = json!({"registry": REGISTRY});
    let mut objects = reach::chart(chart)?.render(&release, &values)?;
    for object in &mut objects {
        for place in [
            "/metadata/labels",
            "/metadata/annotations",
            "/spec/template/metadata/labels",
            "/metadata",
        ] {
            if let Some(Value::Object(marks)) = object.pointer_mut(place) {
                marks.retain(|key, value| {
                    !key.contains("helm.sh/") && value != "Helm" && *value != json!({})
                });
            }
        }
    }
    Ok(objects)
}

fn service_version(install: &Value, crds: &[Value]) -> anyhow::Result<Value> {
    let image = |name: &str| format!("{REGISTRY}/{name}:{VERSION}");
    let owned = crds.iter().map(|crd| {
        let (kind, version) = (&crd["spec"]["names"]["kind"], &crd["spec"]["versions"][0]);
        json!({
            "name": name(crd), "kind": kind, "displayName": kind, "version": version["name"],
            "description": version["schema"]["openAPIV3Schema"]["properties"]["spec"]["description"],
        })
    });
    let mut examples: Vec<Value> = Vec::new();
    for file in [
        "1-zone",
        "3-protection",
        "4-group",
        "5-failover",
        "8-rehearsal",
    ] {
        let text = fs::read_to_string(root().join(format!("examples/site-recovery/{file}.yaml")))?;
        examples.extend(
            serde_saphyr::from_multiple::<Value>(&text)?
                .into_iter()
                .take(1),
        );
    }
    let modes = [
        "OwnNamespace",
        "SingleNamespace",
        "MultiNamespace",
        "AllNamespaces",
    ];
    let modes = modes.map(|mode| json!({"type": mode, "supported": mode == "AllNamespaces"}));
    Ok(json!({
        "apiVersion": "operators.coreos.com/v1alpha1",
        "kind": "ClusterServiceVersion",
        "metadata": {
            "name": format!("{PACKAGE}.v{VERSION}"),
            "annotations": {
                "alm-examples": serde_json::to_string_pretty(&examples)?,
                "capabilities": "Basic Install",
                "categories": "Storage",
                "containerImage": image("protectionzone"),
                "description": "Disaster recovery for KubeVirt virtual machines",
                "operatorframework.io/suggested-namespace": NAMESPACE,
                "operators.openshift.io/must-gather-image": image("must-gather"),
            },
        },
        "spec": {
            "displayName": "Farshore Site Recovery",
            "description": "Replicates the disks of KubeVirt virtual machines between two clusters with DRBD, and fails them over on request. \
                Install it on a third cluster, the hub. For each ProtectionZone it installs the rest.",
            "version": VERSION,
            "maturity": "alpha",
            "minKubeVersion": "1.30.0",
            "provider": {"name": "Farshore"},
            "keywords": ["disaster recovery", "kubevirt", "drbd"],
            "installModes": modes,
            "install": {"strategy": "deployment", "spec": install},
            "customresourcedefinitions": {"owned": Value::from_iter(owned)},
            "relatedImages": IMAGES.map(|name| json!({"name": name, "image": image(name)})),
        },
    }))
}

fn name(object: &Value) -> &str {
    object["metadata"]["name"].as_str().unwrap_or_default()
}

fn yaml<'a>(objects: impl IntoIterator<Item = &'a Value>) -> anyhow::Result<String> {
    let documents: Result<Vec<String>, _> =
        objects.into_iter().map(serde_saphyr::to_string).collect();
    Ok(format!(
        "# Generated by `cargo xtask manifests`. Do not edit.\n{}",
        documents?.join("---\n")
    ))
}
