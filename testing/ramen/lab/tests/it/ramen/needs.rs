//! What an application needs beside its protected volumes.

use anyhow::Result;
use farshore_lab::lab::documents;
use farshore_ramen_lab::{App, Options, Transport};
use serde_json::json;

use super::steps::{registered_with, said};

const APP: &str = include_str!("../../../../../../examples/ramen/5-discovered-app.yaml");
const PROTECTION: &str =
    include_str!("../../../../../../examples/ramen/6-discovered-protection.yaml");
const OF_CLUSTER: &str = "
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: monitors.example.com}
spec:
  group: example.com
  scope: Namespaced
  names: {kind: Monitor, plural: monitors}
  versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object}}}]
---
apiVersion: scheduling.k8s.io/v1
kind: PriorityClass
metadata: {name: gold}
value: 1000
";

#[tokio::test(start_paused = true)]
async fn what_is_left_out_or_lacking_is_named_and_holds_a_relocation_in_virtual_time() -> Result<()>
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
    let mut east = documents(APP)?;
    let mut uploads = east[1].clone();
    uploads["metadata"] = json!({"name": "uploads", "namespace": "shop"});
    east[2]["metadata"]["labels"] = json!({});
    let pod = &mut east[3]["spec"]["template"]["spec"];
    pod["priorityClassName"] = json!("gold");
    pod["containers"][0]["envFrom"] = json!([{"configMapRef": {"name": "settings"}}]);
    pod["volumes"] = json!([pod["volumes"][0], {"name": "uploads", "persistentVolumeClaim": {"claimName": "uploads"}}]);
    let labels = json!({"app": "shop"});
    let monitor = json!({"apiVersion": "example.com/v1", "kind": "Monitor", "metadata": {"name": "shop", "namespace": "shop", "labels": labels}});
    east.extend([uploads, monitor]);
    user.apply_all("east", OF_CLUSTER).await?;
    user.apply_each("east", &east).await?;
    let mut hub = documents(PROTECTION)?;
    hub[2]["spec"]["kubeObjectProtection"] = json!({"kubeObjectSelector": {"matchLabels": labels}});
    user.apply_each("hub", &hub).await?;

    let named = [
        "shop/uploads",
        "ConfigMap shop/settings",
        "monitors.example.com",
        "PriorityClass gold",
    ];
    user.hears(&app, "Protected", "False", &named).await?;
    for (site, reason) in [("east", "PartlyProtected"), ("west", "StandbyIncomplete")] {
        assert_eq!(said(&user.vrg(site, &app).await?, "Recoverable")[1], reason);
    }
    user.ask(&app, "Relocate", "west").await?;
    let drpc = user.hears(&app, "Available", "False", &named).await?;
    assert_eq!(drpc["status"]["primary"]["stage"], "Placed");
    user.change(&app, json!({"action": null, "preferredCluster": "east"}))
        .await?;

    user.apply_all("west", OF_CLUSTER).await?;
    user.annotate(
        &app,
        "ramendr.openshift.io/ignore-needs",
        "PersistentVolumeClaim shop/uploads",
    )
    .await?;
    user.hears(&app, "Protected", "True", &[]).await?;
    // West may have a ConfigMap of its own.
    user.hears(&app, "Recoverable", "Unknown", &named[1..2])
        .await?;
    Ok(())
}
