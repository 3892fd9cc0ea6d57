//! Fencing through csi-addons, on clusters that have both shared and replicated storage; and what a takeover finds on the hub.

use anyhow::Result;
use farshore_lab::lab::secret;
use farshore_lab::objects::{annotation, items, name_of};
use farshore_ramen_lab::classes::{self, FENCE_SECRET, METRO, PROVISIONER, VOLUME};
use farshore_ramen_lab::{App, NAMESPACE, Options, SITES, Transport};
use serde_json::{Value, json};

use super::steps::*;
use super::{CheckedUser, lab_of, pass};

const FENCE: &str = "NetworkFence";
const EAST: &str = "10.1.0.0/16";

on_both_transports!(a_cluster_is_fenced_and_unfenced_beside_replicated_storage);

impl CheckedUser {
    async fn set_cluster(&self, name: &str, spec: Value) -> Result<()> {
        let clusters = self.objects("hub", "DRCluster", "");
        clusters.patch(name, json!({ "spec": spec })).await?;
        Ok(())
    }

    async fn set_fence(&self, name: &str, state: &str) -> Result<()> {
        self.set_cluster(name, json!({ "clusterFence": state }))
            .await
    }

    /// Waits until a DRCluster's condition has this status and reason, and these words.
    async fn cluster_reports(
        &self,
        name: &str,
        [kind, status, reason]: [&str; 3],
        parts: &[&str],
    ) -> Result<Value> {
        let reports = |cluster: &Value| {
            tells(cluster, kind, status, parts) && said(cluster, kind)[1] == reason
        };
        let cluster = self
            .until(self.objects("hub", "DRCluster", ""), name, reports)
            .await?;
        println!("{name} {kind}: {:?}", said(&cluster, kind));
        Ok(cluster)
    }

    /// The NetworkFences of west, and their ManifestWorks and views.
    async fn fence_objects(&self) -> Result<Vec<String>> {
        let mut all = self.objects("west", FENCE, "").list("").await?;
        if self.ramen.options.transport == Transport::Ocm {
            for kind in ["ManifestWork", "ManagedClusterView"] {
                let carriers = self.objects("hub", kind, "west").list("").await?;
                all.extend(
                    carriers
                        .into_iter()
                        .filter(|one| name_of(one).contains("-nf-m")),
                );
            }
        }
        Ok(Vec::from_iter(
            all.iter().map(|one| name_of(one).to_owned()),
        ))
    }
}

async fn a_cluster_is_fenced_and_unfenced_beside_replicated_storage(
    transport: Transport,
) -> Result<()> {
    let user = registered(transport).await?;
    for site in SITES {
        user.apply_each(site, &classes::manifests(site, METRO))
            .await?;
    }
    let policies = user.objects("hub", "DRPolicy", "");
    let metro = json!({ "metadata": { "name": "policy-metro" }, "spec": { "drClusters": SITES, "schedulingInterval": "", "networkMappingRef": { "name": "map" } } });
    policies.create(metro).await?;
    for (name, sort, other, words) in [
        ("policy-metro", "Metro", "async", "validated"),
        ("policy-5m", "Regional", "sync", METRO),
    ] {
        let valid = |policy: &Value| tells(policy, "Validated", "True", &[words]);
        let policy = user.until(policies.clone(), name, valid).await?;
        assert!(
            policy["status"]["drType"] == sort && policy["status"][other].is_null(),
            "{policy}"
        );
        assert_eq!(
            tells(&policy, "Unsupported", "True", &["networkMappingRef"]),
            sort == "Metro"
        );
    }
    let apps = [App::of("shared", METRO), App::of("mirrored", VOLUME)];
    let (shared, app) = (&apps[..1], &apps[0]);
    user.protect(&apps).await?;
    assert!(user.vrg("east", app).await?["spec"]["sync"].is_object());
    assert!(user.vrg("east", &apps[1]).await?["spec"]["async"].is_object());

    // The storage sees a client that the spec leaves out.
    user.set_cluster("east", json!({ "cidrs": ["10.1.7.0/24"] }))
        .await?;
    user.set_cluster("west", json!({ "cidrs": ["10.2.0.0/16"] }))
        .await?;
    let nodes = user.objects("east", "CSIAddonsNode", NAMESPACE);
    let driver = json!({ "name": PROVISIONER, "endpoint": "pod://plugin", "nodeID": "east-1" });
    let node = nodes
        .create(json!({ "metadata": { "name": "east-1" }, "spec": { "driver": driver } }))
        .await?;
    let clients = json!([{ "networkFenceClassName": METRO, "ClientDetails": [{ "id": "1", "cidrs": ["10.1.0.1/32"] }] }]);
    nodes
        .patch_status(&node, json!({ "networkFenceClientStatus": clients }))
        .await?;
    let unconfigured = ["CIDRsValidated", "False", "DetectedCIDRsUnconfigured"];
    user.cluster_reports("east", unconfigured, &["10.1.0.1/32"])
        .await?;
    let series = "ramen_invalid_cidrs_detected{obj_type=\"DRCluster\",obj_name=\"east\"} 1";
    let metrics = user.metrics("hub").await?;
    assert!(metrics.contains(series), "{metrics}");

    let (error, fenced) = (
        ["Fenced", "False", "FenceError"],
        ["Fenced", "True", "Fenced"],
    );
    user.fault("east down").await?;
    user.ask(app, "Failover", "west").await?;
    user.set_fence("east", "Fenced").await?;
    user.hears(
        app,
        "Available",
        "False",
        &["east is not fenced", "secrets \"fence\" not found"],
    )
    .await?;
    let credentials = secret(NAMESPACE, FENCE_SECRET, json!({ "key": "value" }));
    user.apply("west", &credentials).await?;
    user.cluster_reports("east", error, &["spec.cidrs lacks 10.1.0.1/32"])
        .await?;
    assert!(!user.ramen.array.is_fenced("east"));
    assert_eq!(
        user.drpc(app).await?["status"]["progression"],
        "WaitForFencing"
    );
    user.set_cluster("east", json!({ "cidrs": [EAST] })).await?;
    let east = user.cluster_reports("east", fenced, &[]).await?;
    assert!(user.ramen.array.is_fenced("east") && east["status"]["phase"] == "Fenced");
    let names = user.fence_objects().await?;
    assert_eq!(
        names[..2],
        [
            "network-fence-sc-metro-east",
            "network-fence-sc-metro-east.2"
        ]
    );
    user.fail_over(shared, "west").await?;
    user.lost_nothing(app, "west");

    user.set_fence("west", "Fenced").await?;
    user.cluster_reports("west", error, &["its peer east is fenced"])
        .await?;
    user.set_fence("west", "Unfenced").await?;
    user.cluster_reports("west", ["Clean", "True", "Clean"], &[])
        .await?;
    user.fault("east up").await?;
    user.progressed(app, "Completed").await?;
    user.hears(app, "Protected", "False", &["east is fenced"])
        .await?;
    assert!(user.objects("east", FENCE, "").list("").await?.is_empty());

    // While csi-addons is stopped, the NetworkFences ask for Unfenced and still report the fence's success.
    user.ramen.set_vendor("west", |vendor| vendor.paused = true);
    user.set_fence("east", "Unfenced").await?;
    user.ask(app, "Relocate", "east").await?;
    pass(15).await;
    let fence = user.objects("west", FENCE, "").get(&names[0]).await?;
    assert_eq!(
        [&fence["spec"]["fenceState"], &fence["status"]["result"]],
        ["Unfenced", "Succeeded"]
    );
    user.cluster_reports("east", ["Fenced", "Unknown", "Unfencing"], &["no result"])
        .await?;
    user.hears(
        app,
        "Available",
        "False",
        &["east is fenced", "Unfencing east"],
    )
    .await?;
    assert_eq!(user.places(app), ["west"]);
    user.ramen
        .set_vendor("west", |vendor| vendor.paused = false);
    let east = user
        .cluster_reports("east", ["Clean", "True", "Clean"], &[])
        .await?;
    assert!(!user.ramen.array.is_fenced("east") && east["status"]["phase"] == "Unfenced");
    assert_eq!(annotation(&east, "ramendr.openshift.io/fenced-from"), "");
    assert_eq!(user.fence_objects().await?, [""; 0]);
    user.relocate(shared, "east").await?;
    user.lost_nothing(app, "east");

    let mixed = App::of("mixed", METRO).and_claim(VOLUME);
    user.deploy(&mixed).await?;
    user.apply("hub", &mixed.drpc()).await?;
    let named = ["mixed-1", VOLUME, "do not share it"];
    user.hears(&mixed, "Protected", "False", &named).await?;
    Ok(())
}

fn work(name: &str, labels: Value, manifest: Value) -> Value {
    json!({ "metadata": { "name": name, "labels": labels }, "spec": { "workload": { "manifests": [manifest] } } })
}

#[tokio::test(start_paused = true)]
async fn a_fence_of_the_original_is_adopted_and_the_works_of_others_stay() -> Result<()> {
    let user = lab_of(Options {
        metro: true,
        ..Options::default()
    })
    .await?;
    user.register().await?;
    user.set_operator("hub", false).await?;
    user.apply(
        "west",
        &secret(NAMESPACE, FENCE_SECRET, json!({ "key": "value" })),
    )
    .await?;
    let (works, ramens) = (
        user.objects("hub", "ManifestWork", "west"),
        json!({ "ramendr.openshift.io/created-by-ramen": "true" }),
    );
    let name = "network-fence-sc-metro-east";
    let fence = json!({
        "apiVersion": "csiaddons.openshift.io/v1alpha1", "kind": FENCE, "metadata": { "name": name, "labels": ramens },
        "spec": { "networkFenceClassName": METRO, "driver": "", "secret": {}, "fenceState": "Fenced", "cidrs": [EAST] },
    });
    works
        .create(work(
            "east-sc-metro-west-nf-mw",
            json!({ "app": "NF" }),
            fence,
        ))
        .await?;
    let operator = farshore_lab::lab::namespace("ramen-operator");
    works
        .create(work("ramen-dr-cluster", ramens, operator))
        .await?;
    let mode = json!({
        "apiVersion": "ramendr.openshift.io/v1alpha1", "kind": "MaintenanceMode", "metadata": { "name": "vendor" },
        "spec": { "storageProvisioner": PROVISIONER, "targetID": "vendor" },
    });
    works
        .create(work(
            "vendors-own",
            json!({ "ramendr.openshift.io/maintenancemodes": "" }),
            mode,
        ))
        .await?;
    let configs = user.objects("west", "DRClusterConfig", "");
    let finalizers = json!({ "metadata": { "finalizers": ["drclusterconfigs.ramendr.openshift.io/finalizer"] } });
    configs.patch("west", finalizers).await?;
    user.set_cluster("east", json!({ "cidrs": [EAST], "clusterFence": "Fenced" }))
        .await?;
    let fences = user.objects("west", FENCE, "");
    let before = user
        .until(fences.clone(), name, |fence| {
            fence["status"]["result"] == "Succeeded"
        })
        .await?;

    user.set_operator("hub", true).await?;
    user.cluster_reports("east", ["Fenced", "True", "Fenced"], &[])
        .await?;
    // The DRCluster did not show that fence, so its success may be an old one.
    let all = fences.list("").await?;
    assert_eq!(
        (&all[0], name_of(&all[1])),
        (&before, &*format!("{name}.2"))
    );
    user.set_fence("east", "Unfenced").await?;
    user.cluster_reports("east", ["Clean", "True", "Clean"], &["successfully"])
        .await?;
    assert!(!user.ramen.array.is_fenced("east"));
    assert_eq!(user.fence_objects().await?, [""; 0]);

    // The work agent's refusal is quoted, and the user's word ends the attempt.
    let roles = user.objects("west", "ClusterRole", "");
    let rules = roles.get("ramen-work-agent").await?["rules"].clone();
    let read_only = items(&rules).cloned().map(|mut rule| {
        rule["verbs"] = json!(["get", "list", "watch"]);
        rule
    });
    roles
        .patch(
            "ramen-work-agent",
            json!({ "rules": Vec::from_iter(read_only) }),
        )
        .await?;
    pass(2).await;
    user.set_fence("east", "Fenced").await?;
    user.cluster_reports(
        "east",
        ["Fenced", "False", "FenceError"],
        &["networkfences", "forbidden"],
    )
    .await?;
    let policies = user.objects("hub", "DRPolicy", "");
    policies.create(json!({ "metadata": { "name": "hourly" }, "spec": { "drClusters": SITES, "schedulingInterval": "1h" } })).await?;
    user.cluster_reports(
        "west",
        ["Validated", "False", "DRClusterConfigInProgress"],
        &["drclusterconfigs", "forbidden"],
    )
    .await?;
    user.set_fence("east", "ManuallyUnfenced").await?;
    user.cluster_reports("east", ["Clean", "True", "Clean"], &[])
        .await?;
    assert_eq!(user.fence_objects().await?, [""; 0]);
    roles
        .patch("ramen-work-agent", json!({ "rules": rules }))
        .await?;

    for policy in ["hourly", "policy-metro"] {
        policies.delete(policy).await?;
    }
    let clusters = user.objects("hub", "DRCluster", "");
    clusters.delete("west").await?;
    user.until(clusters, "west", Value::is_null).await?;
    user.until(configs, "west", Value::is_null).await?;
    user.until(works.clone(), "drcconfig-mw", Value::is_null)
        .await?;
    let left = works.list("").await?;
    assert_eq!(
        Vec::from_iter(left.iter().map(name_of)),
        ["ramen-dr-cluster", "vendors-own"]
    );
    let views = user
        .objects("hub", "ManagedClusterView", "west")
        .list("")
        .await?;
    assert!(views.is_empty(), "{views:?}");
    Ok(())
}
