//! Each object of a discovered application is carried, or named.

use anyhow::Result;
use farshore_lab::lab::documents;
use farshore_lab::objects::{Objects, condition};
use farshore_ramen_lab::{App, Options, PVC, SITES, Transport};
use kube::core::{ApiResource, GroupVersionKind};
use serde_json::{Value, json};

use super::CheckedUser;
use super::steps::{registered_with, said, uid};

const APP: &str = include_str!("../../../../../../examples/ramen/5-discovered-app.yaml");
const PROTECTION: &str =
    include_str!("../../../../../../examples/ramen/6-discovered-protection.yaml");
const CRD: &str = "
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: sealedsecrets.bitnami.com}
spec:
  group: bitnami.com
  scope: Namespaced
  names: {kind: SealedSecret, plural: sealedsecrets}
  versions: [{name: v1alpha1, served: true, storage: true, schema: {openAPIV3Schema: {type: object}}}]
";
const RBAC: &str = "
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: reader}
rules: [{apiGroups: [''], resources: [configmaps], verbs: [get]}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: reader}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: reader}
subjects: [{kind: ServiceAccount, name: default, namespace: shop}]
";
const OTHERS: &str = "
apiVersion: v1
kind: Service
metadata: {name: shop, namespace: shop}
spec: {type: NodePort, selector: {app: shop}, ports: [{port: 80}]}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: {name: shop, namespace: shop}
spec: {rules: [{host: old.example}]}
";

/// Relocates, and deletes only what the DRPC asks for.
async fn relocate(user: &CheckedUser, app: &App, from: &str, to: &str) -> Result<()> {
    user.ask(app, "Relocate", to).await?;
    let request = "Delete Deployment shop/shop, PVC shop/shop-0";
    user.hears(app, "Available", "False", &[request]).await?;
    for (kind, name) in [("Deployment", "shop"), (PVC, "shop-0")] {
        user.objects(from, kind, "shop").delete(name).await?;
    }
    user.settled(std::slice::from_ref(app), "Relocated").await?;
    let vrg = user.vrg(to, app).await?;
    assert_eq!(said(&vrg, "KubeObjectsReady")[2], "Kube objects restored");
    Ok(())
}

async fn has_nothing_to_accept(user: &CheckedUser, app: &App) -> Result<Value> {
    user.until_drpc(app, |drpc| condition(drpc, "Recoverable").is_null())
        .await
}

#[tokio::test(start_paused = true)]
async fn cluster_roles_are_named_owners_return_and_a_failback_has_the_present_objects() -> Result<()>
{
    let user = registered_with(Options {
        transport: Transport::Ocm,
        velero: true,
        ..Options::default()
    })
    .await?;
    let app = App {
        namespace: "ramen-ops".into(),
        ..App::of("shop", "sc-volume")
    };
    for site in SITES {
        user.apply_all(site, CRD).await?;
        user.until_all(site, "CustomResourceDefinition", "Established")
            .await?;
    }
    for manifests in [APP, RBAC, OTHERS] {
        user.apply_all("east", manifests).await?;
    }
    let on = |site, kind| user.objects(site, kind, "shop");
    let sealed_on = |site| {
        let kind = GroupVersionKind::gvk("bitnami.com", "v1alpha1", "SealedSecret");
        Objects::of(
            &user.lab.cluster(site).admin,
            ApiResource::from_gvk(&kind),
            "shop",
        )
    };
    let sealed = json!({"metadata": {"name": "password"}});
    let sealed = sealed_on("east").create(sealed).await?;
    let owner = json!({"apiVersion": sealed["apiVersion"], "kind": "SealedSecret", "name": "password", "uid": uid(&sealed), "controller": true});
    let secret = json!({"metadata": {"name": "password", "ownerReferences": [owner]}, "data": {"a": "Yg=="}});
    on("east", "Secret").create(secret).await?;
    let mut hub = documents(PROTECTION)?;
    hub[2]["spec"]["kubeObjectProtection"] = json!({"captureInterval": "1m"});
    user.apply_each("hub", &hub).await?;

    let lacks = "cluster west lacks ClusterRole reader, ClusterRoleBinding reader";
    let drpc = user.hears(&app, "Recoverable", "False", &[lacks]).await?;
    assert_eq!(said(&drpc, "Recoverable")[1], "ObjectsNotCarried");
    user.apply_all("west", RBAC).await?;
    has_nothing_to_accept(&user, &app).await?;

    user.settled(std::slice::from_ref(&app), "Deployed").await?;
    relocate(&user, &app, "east", "west").await?;
    // As `helm uninstall` would.
    let bindings = user.objects("east", "ClusterRoleBinding", "");
    bindings.delete("reader").await?;
    let sealed = sealed_on("west").get("password").await?;
    let secret = on("west", "Secret").get("password").await?;
    assert_eq!(
        secret["metadata"]["ownerReferences"][0]["uid"],
        uid(&sealed)
    );
    assert_eq!(secret["data"]["a"], "Yg==");

    let settings = on("east", "ConfigMap").get("settings").await?;
    let owner =
        json!({"apiVersion": "v1", "kind": "ConfigMap", "name": "settings", "uid": uid(&settings)});
    let owned = json!({"metadata": {"name": "owned", "ownerReferences": [owner]}});
    on("east", "Secret").create(owned).await?;
    let address = on("east", "Service").get("shop").await?["spec"]["clusterIP"].take();
    let host = json!({"spec": {"rules": [{"host": "new.example"}]}});
    on("west", "Ingress").patch("shop", host).await?;
    let affinity = json!({"spec": {"sessionAffinity": "ClientIP"}});
    on("west", "Service").patch("shop", affinity).await?;
    on("west", "ConfigMap").delete("settings").await?;
    sealed_on("west").delete("password").await?;
    let named = [
        "cluster east lacks ClusterRoleBinding reader",
        "only cluster east has SealedSecret shop/password.",
    ];
    user.hears(&app, "Recoverable", "False", &named).await?;

    relocate(&user, &app, "west", "east").await?;
    let ingress = on("east", "Ingress").get("shop").await?;
    assert_eq!(ingress["spec"]["rules"][0]["host"], "new.example");
    let service = on("east", "Service").get("shop").await?;
    assert_eq!(service["spec"]["sessionAffinity"], "ClientIP");
    assert_eq!(service["spec"]["clusterIP"], address);
    assert!(on("east", "ConfigMap").get("settings").await?.is_null());
    assert!(on("east", "Secret").get("owned").await?.is_object());
    assert!(sealed_on("east").get("password").await?.is_object());
    has_nothing_to_accept(&user, &app).await.map(drop)
}
