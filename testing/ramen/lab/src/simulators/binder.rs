//! Kubernetes' volume controller, the protection of claims and volumes, and the array's provisioner. Ramen restores
//! and releases volumes by their rules, so these are followed more closely than in the other labs.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Result;
use farshore_lab::objects::{annotation, is_deleting, label, name_of, namespace_of, text};
use futures::future::BoxFuture;
use serde_json::{Value, json};

use super::{
    Again, Change, Key, Queue, RETRY, Seen, Simulator, Site, bytes, ceph, claims_of, ensure, key,
    set_finalizer,
};
use crate::classes::{PROVISIONER, STRETCHED};
use crate::{PV, PVC, SNAPSHOT, SNAPSHOT_CONTENT, TEST_LABEL};

const CLAIM_PROTECTION: &str = "kubernetes.io/pvc-protection";
const VOLUME_PROTECTION: &str = "kubernetes.io/pv-protection";
const BIND_COMPLETED: &str = "pv.kubernetes.io/bind-completed";
const SELECTED_NODE: &str = "volume.kubernetes.io/selected-node";

pub(super) fn start(site: &Site) {
    let binder = Binder {
        site: site.clone(),
        reserved: BTreeMap::new(),
        spare: BTreeSet::new(),
    };
    site.run(
        binder,
        [PVC, PV, "Pod"].map(|kind| site.objects(kind, "")).into(),
    );
}

struct Binder {
    site: Site,
    /// The last volume that was seen to wait for each claim.
    reserved: BTreeMap<Key, String>,
    /// The volumes that were seen without a claim.
    spare: BTreeSet<String>,
}

impl Simulator for Binder {
    fn changed(&mut self, change: &Change<'_>, queue: &mut Queue) {
        let (object, spec) = (change.object, &change.object["spec"]);
        match change.key.0 {
            PVC => {
                queue.now(change.key.clone());
                if let Some(volume) = spec["volumeName"].as_str() {
                    queue.now(key(PV, "", volume));
                }
            }
            PV => {
                queue.now(change.key.clone());
                if let Some(name) = spec["claimRef"]["name"].as_str() {
                    let claim = key(PVC, text(&spec["claimRef"]["namespace"]), name);
                    if text(&spec["claimRef"]["uid"]).is_empty() {
                        self.reserved.insert(claim.clone(), name_of(object).into());
                    }
                    queue.now(claim);
                } else {
                    self.spare.insert(name_of(object).into());
                }
            }
            _ => {
                claims_of(object).for_each(|claim| queue.now(key(PVC, namespace_of(object), claim)))
            }
        }
    }

    fn reconcile<'a>(&'a mut self, key: &'a Key, _: &'a Seen) -> BoxFuture<'a, Again> {
        Box::pin(async move {
            let object = self.site.objects(key.0, &key.1).get(&key.2).await?;
            match key.0 {
                _ if object.is_null() => Ok(None),
                PVC if self.site.is_left_to_lab(&object).await? => {
                    // Its class may be created later.
                    Ok((object["status"]["phase"] != "Bound").then_some(RETRY))
                }
                PVC => self.claim(key, &object).await,
                _ if self.site.shared && object["spec"]["csi"]["driver"] != PROVISIONER => Ok(None),
                _ if ceph::keeps_released(&self.site, &object) => Ok(Some(RETRY)),
                _ => self.volume(&object).await.map(|()| None),
            }
        })
    }
}

impl Binder {
    async fn claim(&self, key: &Key, claim: &Value) -> Again {
        let claims = self.site.objects(PVC, &key.1);
        if is_deleting(claim) {
            let pods = self.site.objects("Pod", &key.1).list("").await?;
            let uses = |pod: &Value| {
                pod["spec"]["nodeName"].is_string() && claims_of(pod).any(|c| c == key.2)
            };
            if !pods.iter().any(uses) {
                set_finalizer(&claims, claim, CLAIM_PROTECTION, false).await?;
            }
            return Ok(None);
        }
        if set_finalizer(&claims, claim, CLAIM_PROTECTION, true).await? {
            return Ok(None);
        }
        let volume = self.volume_for(key, claim).await?;
        // A claim that says it was bound does not take a volume that merely waits for its name.
        let was_bound = !annotation(claim, BIND_COMPLETED).is_empty();
        let owner = &volume["spec"]["claimRef"];
        let own = owner["uid"] == claim["metadata"]["uid"];
        let free = owner.is_null() || (!was_bound && waits_for(&volume, key));
        if !volume.is_null() && (own || (free && !is_deleting(&volume))) {
            return self.bind(claim, &volume).await.map(|()| None);
        }
        if was_bound && claim["status"]["phase"] != "Lost" {
            claims
                .patch_status(claim, json!({ "phase": "Lost" }))
                .await?;
        }
        Ok(Some(RETRY))
    }

    /// The volume that a claim names, one that waits for it, a spare one, or a new one; `null` if there is none.
    async fn volume_for(&self, key: &Key, claim: &Value) -> Result<Value> {
        let (volumes, spec) = (self.site.objects(PV, ""), &claim["spec"]);
        if !text(&spec["volumeName"]).is_empty() {
            return Ok(volumes.get(text(&spec["volumeName"])).await?);
        }
        if let Some(name) = self.reserved.get(key) {
            let volume = volumes.get(name).await?;
            if waits_for(&volume, key)
                || volume["spec"]["claimRef"]["uid"] == claim["metadata"]["uid"]
            {
                return Ok(volume);
            }
        }
        let class = match text(&spec["storageClassName"]) {
            "" => Value::Null,
            name => self.site.objects("StorageClass", "").get(name).await?,
        };
        let awaits_a_pod = class["volumeBindingMode"] == "WaitForFirstConsumer"
            && annotation(claim, SELECTED_NODE).is_empty();
        if class.is_null() || awaits_a_pod {
            return Ok(Value::Null);
        }
        let uid = text(&claim["metadata"]["uid"]);
        for name in &self.spare {
            let volume = volumes.get(name).await?;
            let owner = &volume["spec"]["claimRef"];
            let is_free = owner.is_null() && !is_deleting(&volume);
            if volume["spec"]["storageClassName"] == name_of(&class)
                && (is_free || owner["uid"] == uid)
            {
                return Ok(volume);
            }
        }
        let handle = format!("{}-{uid}", self.site.name);
        let stretched = class["parameters"][STRETCHED] == "true";
        if spec["dataSource"]["kind"] != SNAPSHOT {
            self.site.array.create(self.site.name, &handle, stretched);
        } else if !self.restore(claim, &handle).await? {
            return Ok(Value::Null);
        }
        let volume = json!({
            "metadata": {
                "name": format!("pvc-{uid}"), "finalizers": [VOLUME_PROTECTION],
                "annotations": { "pv.kubernetes.io/provisioned-by": class["provisioner"] },
            },
            "spec": {
                "capacity": spec["resources"]["requests"], "accessModes": spec["accessModes"],
                "volumeMode": spec["volumeMode"], "storageClassName": name_of(&class),
                "persistentVolumeReclaimPolicy": class["reclaimPolicy"], "claimRef": reference(claim),
                "csi": { "driver": class["provisioner"], "volumeHandle": handle, "fsType": "ext4" },
            },
        });
        ensure(&volumes, volume).await
    }

    /// Makes a volume from the snapshot that a claim names. Returns whether that snapshot is ready, and fits.
    async fn restore(&self, claim: &Value, handle: &str) -> Result<bool> {
        let (site, spec) = (&self.site, &claim["spec"]);
        let snapshots = site.objects(SNAPSHOT, namespace_of(claim));
        let snapshot = snapshots.get(text(&spec["dataSource"]["name"])).await?;
        let status = &snapshot["status"];
        let fits =
            bytes(&spec["resources"]["requests"]["storage"]) >= bytes(&status["restoreSize"]);
        if status["readyToUse"] != true || is_deleting(&snapshot) || !fits {
            return Ok(false);
        }
        let (contents, namespaces) = (
            site.objects(SNAPSHOT_CONTENT, ""),
            site.objects("Namespace", ""),
        );
        let content = contents
            .get(text(&status["boundVolumeSnapshotContentName"]))
            .await?;
        let namespace = namespaces.get(namespace_of(claim)).await?;
        let is_test = !label(&namespace, TEST_LABEL).is_empty();
        let test_namespace = is_test.then_some(namespace_of(claim));
        let source = text(&content["status"]["snapshotHandle"]);
        Ok(site
            .array
            .restore(site.name, source, handle, test_namespace))
    }

    /// Writes what is missing of a binding, and gives the claim the size that it asks for.
    async fn bind(&self, claim: &Value, volume: &Value) -> Result<()> {
        let (volumes, claims) = (
            self.site.objects(PV, ""),
            self.site.objects(PVC, namespace_of(claim)),
        );
        let size = &claim["spec"]["resources"]["requests"];
        if volume["spec"]["claimRef"]["uid"] != claim["metadata"]["uid"]
            || volume["spec"]["capacity"] != *size
        {
            let patch = json!({
                "metadata": { "resourceVersion": volume["metadata"]["resourceVersion"] },
                "spec": { "claimRef": reference(claim), "capacity": size },
            });
            volumes.patch(name_of(volume), patch).await?;
        }
        self.set_phase(volume, "Bound").await?;
        if annotation(claim, BIND_COMPLETED).is_empty() {
            let patch = json!({
                "metadata": { "uid": claim["metadata"]["uid"], "annotations": { BIND_COMPLETED: "yes" } },
                "spec": { "volumeName": name_of(volume) },
            });
            claims.patch(name_of(claim), patch).await?;
        }
        if claim["status"]["phase"] != "Bound" || claim["status"]["capacity"] != *size {
            let status = json!({ "phase": "Bound", "accessModes": claim["spec"]["accessModes"], "capacity": size });
            claims.patch_status(claim, status).await?;
        }
        Ok(())
    }

    async fn volume(&self, volume: &Value) -> Result<()> {
        let (volumes, spec) = (self.site.objects(PV, ""), &volume["spec"]);
        if !is_deleting(volume) && set_finalizer(&volumes, volume, VOLUME_PROTECTION, true).await? {
            return Ok(());
        }
        let owner = &spec["claimRef"];
        let mut phase = "Available";
        if !text(&owner["uid"]).is_empty() {
            let claims = self.site.objects(PVC, text(&owner["namespace"]));
            if claims.get(text(&owner["name"])).await?["metadata"]["uid"] == owner["uid"] {
                return Ok(());
            }
            phase = "Released";
        }
        if volume["status"]["phase"] != phase {
            return self.set_phase(volume, phase).await;
        }
        if phase == "Released" && spec["persistentVolumeReclaimPolicy"] == "Delete" {
            self.site
                .array
                .delete(self.site.name, text(&spec["csi"]["volumeHandle"]));
            if !is_deleting(volume) {
                volumes.delete(name_of(volume)).await?;
            }
        }
        if is_deleting(volume) {
            set_finalizer(&volumes, volume, VOLUME_PROTECTION, false).await?;
        }
        Ok(())
    }

    async fn set_phase(&self, volume: &Value, phase: &str) -> Result<()> {
        if volume["status"]["phase"] != phase {
            let volumes = self.site.objects(PV, "");
            volumes
                .patch_status(volume, json!({ "phase": phase }))
                .await?;
        }
        Ok(())
    }
}

/// Whether a volume is reserved for whichever claim has this name.
fn waits_for(volume: &Value, (_, namespace, name): &Key) -> bool {
    let owner = &volume["spec"]["claimRef"];
    owner["namespace"] == **namespace && owner["name"] == **name && text(&owner["uid"]).is_empty()
}

fn reference(claim: &Value) -> Value {
    let metadata = &claim["metadata"];
    json!({ "apiVersion": "v1", "kind": PVC, "namespace": metadata["namespace"], "name": metadata["name"], "uid": metadata["uid"] })
}
