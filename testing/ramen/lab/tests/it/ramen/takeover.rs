//! Applications that RamenDR's operator has protected. The test plays it: everything that it leaves on the hub, on the
//! clusters and in the stores is written here by hand.

use anyhow::Result;
use farshore_lab::objects::{Objects, condition, items, name_of, namespace_of, text};
use farshore_lab::topology::CLUSTERS;
use farshore_ramen_lab::classes::{GLOBAL, GROUP as PLAIN_GROUP, VOLUME};
use farshore_ramen_lab::{
    App, BUCKET, DRPC, GLOBAL_VGR, GROUP, NAMESPACE, PV, PVC, SITES, Transport, VGR, VR, VRG,
};
use flate2::{Compression, write::GzEncoder};
use serde_json::{Value, json};

use super::schemas::{as_ramendrs, install, ours, theirs, without};
use super::steps::*;
use super::{CheckedUser, pass};

const CONTENT: &str = "VolumeGroupReplicationContent";
const CREATED: &str = "ramendr.openshift.io/created-by-ramen";
const LONG_AGO: &str = "2020-01-01T00:00:00Z";
/// The fields of our statuses that RamenDR's lack.
const OURS_ONLY: [&str; 6] = [
    "primary",
    "observedAction",
    "observedEpoch",
    "drType",
    "peerClasses",
    "clusterID",
];

fn of_drpc(key: &str) -> String {
    format!("drplacementcontrol.ramendr.openshift.io/{key}")
}

fn of_vrg(key: &str) -> String {
    format!("volumereplicationgroups.ramendr.openshift.io/{key}")
}

/// Conditions from `Type=Status/Reason` words.
fn conditions(words: &str) -> Value {
    Value::from_iter(words.split(' ').map(|word| {
        let [type_, status, reason] = Vec::from_iter(word.split(['=', '/']))[..] else {
            unreachable!("{word}")
        };
        json!({ "type": type_, "status": status, "reason": reason, "message": "", "observedGeneration": 1, "lastTransitionTime": LONG_AGO })
    }))
}

fn owner(object: &Value) -> Value {
    json!([{
        "apiVersion": object["apiVersion"], "kind": object["kind"], "name": name_of(object), "uid": uid(object),
        "controller": true, "blockOwnerDeletion": true,
    }])
}

/// One application, as that operator protects it on east.
struct Played<'a> {
    user: &'a CheckedUser,
    app: &'a App,
}

impl Played<'_> {
    fn class(&self) -> &str {
        &self.app.classes[0]
    }

    /// One of them has come to east by a failover.
    fn action(&self) -> Option<&str> {
        (self.class() == PLAIN_GROUP).then_some("Failover")
    }

    fn labels(&self, mut labels: Value) -> Value {
        if self.class() == GLOBAL {
            labels[GLOBAL_VGR] = json!(GROUP);
        }
        labels
    }

    fn drpc_annotations(&self) -> Value {
        json!({ of_drpc("drpc-name"): self.app.name, of_drpc("drpc-namespace"): self.app.namespace })
    }

    async fn drpc(&self) -> Result<Value> {
        let App {
            name, namespace, ..
        } = self.app;
        let marks = json!({ "annotations": self.drpc_annotations(), "finalizers": ["drpc.ramendr.openshift.io/finalizer"] });
        let placements = self.user.objects("hub", "Placement", namespace);
        let placement = placements.patch(name, json!({ "metadata": marks })).await?;
        let mut drpc = self.app.drpc();
        drpc["metadata"] = json!({
            "name": name, "finalizers": marks["finalizers"], "ownerReferences": owner(&placement),
            "labels": self.labels(json!({ "cluster.open-cluster-management.io/backup": "ramen" })),
            "annotations": { of_drpc("app-namespace"): namespace, of_drpc("last-app-deployment-cluster"): "east" },
        });
        drpc["spec"]["placementRef"]["namespace"] = json!(namespace);
        if let Some(action) = self.action() {
            let moved =
                json!({ "action": action, "failoverCluster": "east", "preferredCluster": "west" });
            drpc["spec"] = farshore_chart::merged(&drpc["spec"], &moved);
        }
        let controls = self.user.objects("hub", DRPC, namespace);
        let drpc = controls.create(drpc).await?;
        let phase = self.phase();
        let status = json!({
            "phase": phase, "observedGeneration": 1, "actionStartTime": LONG_AGO, "actionDuration": "21.070983011s",
            // One that our enum lacks.
            "progression": if self.class() == VOLUME { "SettingUpVolSyncDest" } else { "Completed" },
            "conditions": conditions(&format!("Available=True/{phase} PeerReady=True/Success Protected=True/Protected")),
            "preferredDecision": { "clusterName": "east", "clusterNamespace": "east" },
            "resourceConditions": { "resourceMeta": {
                "kind": VRG, "name": name, "namespace": namespace, "generation": 1, "resourceVersion": "77",
                "protectedpvcs": [format!("{name}-0")],
            } },
        });
        Ok(controls.patch_status(&drpc, status).await?)
    }

    fn phase(&self) -> &'static str {
        self.action().map_or("Deployed", |_| "FailedOver")
    }

    /// Sends the namespace and the VRG to a site, and returns the VRG with its status.
    async fn vrg(&self, site: &str, drpc: &Value) -> Result<Value> {
        let (
            user,
            App {
                name, namespace, ..
            },
        ) = (self.user, self.app);
        let policy = user
            .objects("hub", "DRPolicy", "")
            .get(&self.app.policy)
            .await?;
        let mut vrg = json!({
            "apiVersion": drpc["apiVersion"], "kind": VRG,
            "metadata": {
                "name": name, "namespace": namespace, "creationTimestamp": null, "labels": self.labels(json!({ CREATED: "true" })),
                "annotations": {
                    of_drpc("destination-cluster"): site, of_drpc("drpc-uid"): uid(drpc),
                    of_drpc("is-cg-enabled"): "", of_drpc("use-volsync-for-pvc-protection"): "",
                },
            },
            "spec": {
                "pvcSelector": drpc["spec"]["pvcSelector"], "s3Profiles": ["s3-east", "s3-west"], "volSync": {},
                "replicationState": if site == "east" { "primary" } else { "secondary" },
                "async": {
                    "schedulingInterval": policy["spec"]["schedulingInterval"], "peerClasses": policy["status"]["async"]["peerClasses"],
                    "replicationClassSelector": {}, "volumeSnapshotClassSelector": {}, "volumeGroupSnapshotClassSelector": {},
                },
            },
            "status": { "kubeObjectProtection": {}, "lastUpdateTime": null },
        });
        if let Some(action) = self.action() {
            vrg["spec"]["action"] = json!(action);
        }
        let metadata = |end: &str| json!({ "name": format!("{name}-{namespace}-{end}"), "labels": { CREATED: "true" }, "annotations": self.drpc_annotations() });
        let home =
            json!({ "apiVersion": "v1", "kind": "Namespace", "metadata": { "name": namespace } });
        let works = user.objects("hub", "ManifestWork", site);
        let spec = json!({ "workload": { "manifests": [home] }, "deleteOption": { "propagationPolicy": "Orphan" } });
        works
            .create(json!({ "metadata": metadata("ns-mw"), "spec": spec }))
            .await?;
        user.until(
            user.objects(site, "Namespace", ""),
            namespace,
            Value::is_object,
        )
        .await?;
        works.create(json!({ "metadata": metadata("vrg-mw"), "spec": { "workload": { "manifests": [vrg] } } })).await?;
        let scope = json!({ "apiGroup": "ramendr.openshift.io", "version": "v1alpha1", "kind": VRG, "name": name, "namespace": namespace });
        let view = json!({ "metadata": metadata("vrg-mcv"), "spec": { "scope": scope } });
        user.objects("hub", "ManagedClusterView", site)
            .create(view)
            .await?;

        user.until_vrg(site, self.app, Value::is_object).await?;
        let groups = user.objects(site, VRG, namespace);
        let vrg = groups
            .patch(
                name,
                json!({ "metadata": { "finalizers": [of_vrg("vrg-protection")] } }),
            )
            .await?;
        let mut status = json!({
            "observedGeneration": 1, "lastUpdateTime": LONG_AGO, "kubeObjectProtection": {}, "state": "Secondary",
            "conditions": conditions("DataReady=True/Unused DataProtected=True/Unused ClusterDataReady=True/Unused ClusterDataProtected=True/Unused \
                KubeObjectsReady=True/Unused HooksReady=Unknown/Initializing"),
        });
        if site == "east" {
            status["state"] = json!("Primary");
            status["conditions"] = conditions(
                "DataReady=True/Ready DataProtected=False/Replicating ClusterDataReady=True/Restored ClusterDataProtected=True/Uploaded \
                KubeObjectsReady=True/KubeObjectsRestored HooksReady=Unknown/Initializing",
            );
            status["protectedPVCs"] = json!([{
                "name": format!("{name}-0"), "namespace": namespace, "storageClassName": self.class(), "labels": { "app": name },
                "conditions": conditions("DataReady=True/Ready ClusterDataProtected=True/Uploaded DataProtected=False/Replicating"),
            }]);
        }
        Ok(groups.patch_status(&vrg, status).await?)
    }

    /// Marks the PVC and the PV, and returns the replication once it is primary.
    async fn replicate(&self, vrg: &Value) -> Result<Value> {
        let (
            user,
            App {
                name, namespace, ..
            },
        ) = (self.user, self.app);
        let (claim, volume) = (
            user.claim("east", self.app).await?,
            user.volume("east", self.app).await?,
        );
        let owned = json!({ "ramendr.openshift.io/owner-name": name, "ramendr.openshift.io/owner-namespace-name": namespace });
        let mut metadata =
            json!({ "name": name_of(&claim), "labels": owned, "ownerReferences": owner(vrg) });
        let group = |id: &str| json!({ "selector": { "matchLabels": { CONSISTENCY_GROUP: id } } });
        let (kind, within, mut spec) = match self.class() {
            VOLUME => {
                let source = json!({ "apiGroup": "", "kind": PVC, "name": name_of(&claim) });
                (
                    VR,
                    &**namespace,
                    json!({ "volumeReplicationClass": "sc-volume-5m", "dataSource": source }),
                )
            }
            GLOBAL => {
                metadata = json!({ "name": GROUP });
                let spec = json!({ "volumeGroupReplicationClassName": "sc-global-0m", "volumeReplicationClassName": "", "external": true, "source": group("replication-group-01") });
                (VGR, NAMESPACE, spec)
            }
            _ => {
                metadata["name"] = json!(format!("vgr-plain-group-{name}"));
                let mut source = group("plain-group");
                source["selector"]["matchLabels"]["app"] = json!(name);
                (
                    VGR,
                    &**namespace,
                    json!({ "volumeGroupReplicationClassName": "sc-group-5m", "volumeReplicationClassName": "sc-group-5m", "source": source }),
                )
            }
        };
        let mut labels = owned;
        if kind == VGR {
            labels[CONSISTENCY_GROUP] =
                spec["source"]["selector"]["matchLabels"][CONSISTENCY_GROUP].clone();
            labels["volumegroupreplication-owner"] = metadata["name"].clone();
        }
        let finalizers = Value::from_iter(
            items(&claim["metadata"]["finalizers"])
                .cloned()
                .chain([json!(PVC_FINALIZER)]),
        );
        let annotations =
            json!({ of_vrg("vr-protected"): "protected", of_vrg("vr-archived"): "5d41402a" });
        let marks = json!({ "metadata": { "labels": labels, "annotations": annotations, "finalizers": finalizers } });
        user.objects("east", PVC, namespace)
            .patch(name_of(&claim), marks)
            .await?;
        let annotations =
            json!({ of_vrg("vr-retained"): "retained", of_vrg("vr-archived"): "archiveV1-0" });
        let marks = json!({ "metadata": { "annotations": annotations }, "spec": { "persistentVolumeReclaimPolicy": "Retain" } });
        user.objects("east", PV, "")
            .patch(name_of(&volume), marks)
            .await?;

        metadata["labels"][CREATED] = json!("true");
        (spec["replicationState"], spec["autoResync"]) = (json!("primary"), json!(false));
        let replications = user.objects("east", kind, within);
        let made = replications
            .create(json!({ "metadata": metadata, "spec": spec }))
            .await?;
        user.until(replications, name_of(&made), |made| {
            made["status"]["state"] == "Primary"
        })
        .await
    }

    /// It uploads whole objects, most of them without their kind.
    fn upload(&self, folder: &str, mut object: Value) -> Result<()> {
        let own = match namespace_of(&object) {
            _ if folder.ends_with(VRG) => "a".into(),
            "" => name_of(&object).into(),
            namespace => format!("{namespace}/{}", name_of(&object)),
        };
        if let Value::Object(fields) = &mut object {
            fields.retain(|name, _| name != "kind" && name != "apiVersion");
        }
        let mut packed = GzEncoder::new(Vec::new(), Compression::default());
        serde_json::to_writer(&mut packed, &object)?;
        let (key, packed) = (
            format!("{}/{}/{folder}/{own}", self.app.namespace, self.app.name),
            packed.finish()?,
        );
        for site in SITES {
            self.user
                .ramen
                .store(site)
                .put(BUCKET, &key, packed.clone());
        }
        Ok(())
    }

    async fn protect(&self) -> Result<()> {
        let (user, app) = (self.user, self.app);
        user.deploy(app).await?;
        let drpc = self.drpc().await?;
        let vrg = self.vrg("east", &drpc).await?;
        self.vrg("west", &drpc).await?;
        let replication = self.replicate(&vrg).await?;
        self.upload("v1.PersistentVolume", user.volume("east", app).await?)?;
        self.upload("v1.PersistentVolumeClaim", user.claim("east", app).await?)?;
        if self.class() == PLAIN_GROUP {
            let content = text(&replication["spec"]["volumeGroupReplicationContentName"]);
            self.upload(
                &format!("v1alpha1.{CONTENT}"),
                user.objects("east", CONTENT, "").get(content).await?,
            )?;
            self.upload(&format!("v1alpha1.{VGR}"), replication)?;
        }
        self.upload(&format!("v1alpha1.{VRG}"), vrg)
    }
}

async fn edit_status(
    objects: Objects,
    edit: impl Fn(&mut serde_json::Map<String, Value>),
) -> Result<()> {
    for mut object in objects.list("").await? {
        object["status"].as_object_mut().map(&edit);
        objects.replace_status(&object).await?;
    }
    Ok(())
}

/// A lab in which no operator runs, with RamenDR's CRDs and three of its applications.
async fn as_ramendr_leaves_it() -> Result<(CheckedUser, [App; 3])> {
    // Its DRClusters, DRPolicies and their works and views are ours, but for some fields of the statuses.
    let user = registered(Transport::Ocm).await?;
    for cluster in CLUSTERS {
        user.set_operator(cluster, false).await?;
    }
    for kind in ["DRCluster", "DRPolicy"] {
        edit_status(user.objects("hub", kind, ""), |status| {
            status.retain(|name, _| !OURS_ONLY.contains(&name.as_str()))
        })
        .await?;
    }
    for site in SITES {
        let finalizers = json!({ "metadata": { "finalizers": ["drclusterconfigs.ramendr.openshift.io/finalizer"] } });
        user.objects(site, "DRClusterConfig", "")
            .patch(site, finalizers)
            .await?;
    }
    for cluster in CLUSTERS {
        let all: Result<Vec<Value>> = ours(cluster).iter().map(theirs).collect();
        install(
            &user,
            cluster,
            all?.into_iter()
                .map(|crd| as_ramendrs(without(crd, &OURS_ONLY))),
        )
        .await?;
    }
    let apps = [
        App::of("volume", VOLUME),
        App::of("plain", PLAIN_GROUP),
        App::global("global"),
    ];
    for app in &apps {
        Box::pin(Played { user: &user, app }.protect()).await?;
    }
    pass(40).await;
    Ok((user, apps))
}

/// What would differ after a restart or a resync, and the carriers of the VRGs.
async fn identities(user: &CheckedUser) -> Result<Vec<String>> {
    let mut all = Vec::new();
    for kind in ["Pod", PVC, PV, VR, VGR, CONTENT, VRG] {
        for site in SITES {
            let objects = user.objects(site, kind, "").list("").await?;
            for object in objects
                .iter()
                .filter(|object| kind != "Pod" || namespace_of(object) != NAMESPACE)
            {
                let generation = [VR, VGR]
                    .contains(&kind)
                    .then(|| &object["metadata"]["generation"]);
                all.push(format!(
                    "{site} {kind} {} {} {generation:?}",
                    name_of(object),
                    uid(object)
                ));
            }
        }
    }
    for kind in ["ManifestWork", "ManagedClusterView", "PlacementDecision"] {
        let objects = user.objects("hub", kind, "").list("").await?;
        all.extend(
            objects
                .iter()
                .map(|object| format!("{kind} {} {}", name_of(object), uid(object))),
        );
    }
    Ok(all)
}

async fn set_operators(user: &CheckedUser, clusters: &[&str]) -> Result<()> {
    for cluster in clusters {
        user.set_operator(cluster, true).await?;
    }
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn nothing_restarts_or_resyncs_a_failover_works_and_everything_is_released() -> Result<()> {
    let (user, apps) = Box::pin(as_ramendr_leaves_it()).await?;
    let (before, starts) = (identities(&user).await?, user.ramen.array.starts(0).len());
    let keys = user.keys("west");

    // The CRDs are forgotten at first.
    set_operators(&user, &["east", "west", "hub"]).await?;
    for app in &apps {
        user.hears(
            app,
            "Protected",
            "False",
            &["lacks", "-f charts/ramen-hub/crds"],
        )
        .await?;
        for site in SITES {
            let why = [
                "Reconciliation is paused",
                "CRD volumereplicationgroups.ramendr.openshift.io lacks",
                "-f charts/ramen-dr-cluster/crds",
            ];
            user.hears_on(site, app, "CRDCurrent", "False", &why)
                .await?;
        }
    }
    assert_eq!(
        user.drpc(&apps[0]).await?["status"]["progression"],
        "SettingUpVolSyncDest"
    );
    for cluster in ["east", "west", "hub"] {
        install(&user, cluster, ours(cluster)).await?;
    }
    for app in &apps {
        let phase = Played { user: &user, app }.phase();
        user.settled(std::slice::from_ref(app), phase).await?;
    }
    pass(120).await;
    assert_eq!(identities(&user).await?, before);
    assert_eq!(user.ramen.array.starts(0).len(), starts);
    assert_eq!(user.keys("west"), keys);
    for app in &apps {
        let drpc = user.drpc(app).await?;
        assert!(
            condition(&drpc, "CRDCurrent").is_null() && condition(&drpc, "Unsupported").is_null(),
            "{drpc}"
        );
    }

    user.fail_over(&apps, "west").await?;
    user.settled(&apps, "FailedOver").await?;
    user.disable(&apps).await?;
    user.are_released(&apps, "west").await?;
    user.are_clean(&SITES).await?;
    for kind in ["ManifestWork", "ManagedClusterView"] {
        let mut left = user.objects("hub", kind, "").list("").await?;
        left.retain(|object| {
            apps.iter()
                .any(|app| name_of(object).contains(&app.namespace))
        });
        assert!(left.is_empty(), "{left:?}");
    }
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn with_the_primary_lost_a_failover_restores_what_ramendr_has_uploaded() -> Result<()> {
    let (user, apps) = Box::pin(as_ramendr_leaves_it()).await?;
    for cluster in CLUSTERS {
        install(&user, cluster, ours(cluster)).await?;
    }
    user.fault("east down").await?;
    user.until(
        user.objects("hub", "ManagedCluster", ""),
        "east",
        |cluster| condition(cluster, "ManagedClusterConditionAvailable")["status"] != "True",
    )
    .await?;
    set_operators(&user, &["west", "hub"]).await?;
    for app in &apps {
        user.hears(app, "Available", "False", &["fails over to west"])
            .await?;
    }
    let compared = user.ramen.oracle.compared();
    user.fail_over(&apps, "west").await?;
    assert_eq!(user.ramen.oracle.compared() - compared, apps.len());

    user.fault("east up").await?;
    set_operators(&user, &["east"]).await?;
    user.settled(&apps, "FailedOver").await
}
