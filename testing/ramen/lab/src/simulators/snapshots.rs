//! The snapshot controller and the array's side of it. A VolumeSnapshot is cut and bound at once, and gets ready later. Until
//! then its claim cannot go. Its VolumeSnapshotContent has the handle of the data, by which a second content can import it.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::Result;
use farshore_lab::objects::{is_deleting, label, name_of, namespace_of, text, uid_of};
use futures::future::BoxFuture;
use serde_json::{Value, json};
use tokio::time::Instant;

use super::{
    Again, Change, Key, Queue, RETRY, Seen, Simulator, Site, bytes, ensure, key, set_finalizer,
};
use crate::classes::{CEPH_PROVISIONER, PROVISIONER};
use crate::{PV, PVC, SNAPSHOT, SNAPSHOT_CONTENT as CONTENT, TEST_LABEL};

const SOURCE_PROTECTION: &str = "snapshot.storage.kubernetes.io/pvc-as-source-protection";
const BOUND_PROTECTION: &str =
    "snapshot.storage.kubernetes.io/volumesnapshotcontent-bound-protection";
const READY_AFTER: Duration = Duration::from_secs(2);

pub(super) fn start(site: &Site) {
    let controller = Controller {
        site: site.clone(),
        cuts: BTreeMap::new(),
    };
    site.run(
        controller,
        [SNAPSHOT, CONTENT]
            .map(|kind| site.objects(kind, ""))
            .into(),
    );
}

struct Controller {
    site: Site,
    /// When each snapshot was cut, and the size of its volume then. The key is its UID, which is also its handle.
    cuts: BTreeMap<String, (Instant, Value)>,
}

impl Simulator for Controller {
    fn changed(&mut self, change: &Change<'_>, queue: &mut Queue) {
        if self.site.shared && !is_of_array(change.key.0, change.object) {
            return;
        }
        queue.now(change.key.clone());
        if change.key.0 == SNAPSHOT {
            queue.now(key(PVC, &change.key.1, claim_of(change.object)));
            queue.now(key(CONTENT, "", &content_of(change.object)));
        }
    }

    fn reconcile<'a>(&'a mut self, key: &'a Key, seen: &'a Seen) -> BoxFuture<'a, Again> {
        Box::pin(async move {
            if key.2.is_empty() {
                return Ok(None);
            }
            let objects = self.site.objects(key.0, &key.1);
            let object = objects.get(&key.2).await?;
            if object.is_null() {
                return Ok(None);
            }
            if key.0 == SNAPSHOT {
                return self.snapshot(&object).await;
            }
            if key.0 == CONTENT {
                return self.reclaim(&object).await.map(|()| None);
            }
            let is_read = seen.within(SNAPSHOT, &key.1).any(|snapshot| {
                claim_of(snapshot) == key.2 && is_bound(snapshot) && !has_ended(snapshot)
            });
            if !(is_read && is_deleting(&object)) {
                set_finalizer(&objects, &object, SOURCE_PROTECTION, is_read).await?;
            }
            Ok(None)
        })
    }
}

impl Controller {
    async fn snapshot(&mut self, snapshot: &Value) -> Again {
        if has_ended(snapshot) {
            // A resumed lab has snapshots that this controller did not cut.
            if let Some(size) = snapshot["status"].get("restoreSize") {
                let cut = self.cuts.entry(uid_of(snapshot).into());
                cut.or_insert_with(|| (Instant::now(), size.clone()));
            }
            return Ok(None);
        }
        if snapshot["spec"]["source"]["volumeSnapshotContentName"].is_string() {
            return self.import(snapshot).await;
        }
        let (site, uid) = (self.site.name, uid_of(snapshot));
        let snapshots = self.site.objects(SNAPSHOT, namespace_of(snapshot));
        let Some((cut, size)) = self.cuts.get(uid).filter(|_| is_bound(snapshot)) else {
            if let Err(why) = self.cut(snapshot).await? {
                return self.refuse(snapshot, &why).await;
            }
            let status = json!({
                "boundVolumeSnapshotContentName": content_of(snapshot), "creationTime": self.site.clock.time(),
                "readyToUse": false, "error": null,
            });
            snapshots.patch_status(snapshot, status).await?;
            return Ok(Some(RETRY));
        };
        let left = READY_AFTER.saturating_sub(cut.elapsed());
        if !left.is_zero() {
            return Ok(Some(left));
        }
        if !self.is_stuck() {
            let contents = self.site.objects(CONTENT, "");
            let ready = json!({ "readyToUse": true, "restoreSize": bytes(size) });
            contents.merge_status(&content_of(snapshot), ready).await?;
            let status = json!({ "readyToUse": true, "restoreSize": size });
            snapshots.patch_status(snapshot, status).await?;
            self.site.array.mark_ready(site, uid);
        }
        Ok(None)
    }

    fn is_stuck(&self) -> bool {
        let site = &self.site;
        site.setting
            .knob(|it| it.stuck_snapshots.contains(site.name))
    }

    /// Binds a snapshot to the pre-provisioned content that it names. Both get ready only if the array has the data.
    async fn import(&self, snapshot: &Value) -> Again {
        let (site, name) = (&self.site, content_of(snapshot));
        let (snapshots, contents) = (
            site.objects(SNAPSHOT, namespace_of(snapshot)),
            site.objects(CONTENT, ""),
        );
        let content = contents.get(&name).await?;
        let (owner, handle) = (
            &content["spec"]["volumeSnapshotRef"],
            text(&content["spec"]["source"]["snapshotHandle"]),
        );
        let is_own = owner["namespace"] == namespace_of(snapshot)
            && owner["name"] == name_of(snapshot)
            && (owner["uid"].is_null() || owner["uid"] == uid_of(snapshot));
        if !is_own {
            let why =
                format!("VolumeSnapshotContent {name} is missing, or is for another snapshot");
            return self.refuse(snapshot, &why).await;
        }
        if owner["uid"].is_null() {
            let patch = json!({
                "metadata": { "finalizers": [BOUND_PROTECTION] }, "spec": { "volumeSnapshotRef": { "uid": uid_of(snapshot) } },
            });
            contents.patch(&name, patch).await?;
        }
        if !is_bound(snapshot) {
            let status = json!({ "boundVolumeSnapshotContentName": name, "readyToUse": false });
            snapshots.patch_status(snapshot, status).await?;
        }
        let exists = content["spec"]["driver"] == PROVISIONER
            && site.array.snapshot_records(site.name, handle).is_some();
        let (true, Some((_, size))) = (exists, self.cuts.get(handle)) else {
            let why = format!("the driver has no snapshot {handle}");
            return self.refuse(snapshot, &why).await;
        };
        if !self.is_stuck() {
            let status =
                json!({ "snapshotHandle": handle, "readyToUse": true, "restoreSize": bytes(size) });
            contents.merge_status(&name, status).await?;
            let status = json!({ "readyToUse": true, "restoreSize": size, "error": null });
            snapshots.patch_status(snapshot, status).await?;
        }
        Ok(None)
    }

    async fn refuse(&self, snapshot: &Value, why: &str) -> Again {
        if snapshot["status"]["error"]["message"] != why {
            let error = json!({ "message": why, "time": self.site.clock.time() });
            let snapshots = self.site.objects(SNAPSHOT, namespace_of(snapshot));
            let status = json!({ "readyToUse": false, "error": error });
            snapshots.patch_status(snapshot, status).await?;
        }
        Ok(Some(RETRY))
    }

    /// A content stays as long as its snapshot. Under the policy Delete it then goes, and takes the data along.
    async fn reclaim(&self, content: &Value) -> Result<()> {
        let (site, spec) = (&self.site, &content["spec"]);
        let owner = &spec["volumeSnapshotRef"];
        if owner["uid"].is_null() {
            return Ok(());
        }
        let snapshots = site.objects(SNAPSHOT, text(&owner["namespace"]));
        let snapshot = snapshots.get(text(&owner["name"])).await?;
        if owner["uid"] == uid_of(&snapshot) {
            return Ok(());
        }
        let (contents, deletes) = (
            site.objects(CONTENT, ""),
            spec["deletionPolicy"] == "Delete",
        );
        if is_deleting(content) {
            if deletes {
                let handle = text(&content["status"]["snapshotHandle"]);
                site.array.delete_snapshot(site.name, handle);
            }
            set_finalizer(&contents, content, BOUND_PROTECTION, false).await?;
        } else if deletes {
            contents.delete(name_of(content)).await?;
        }
        Ok(())
    }

    /// Takes the snapshot in the array and creates its content, or returns why that is refused.
    async fn cut(&mut self, snapshot: &Value) -> Result<Result<(), String>> {
        let (site, name) = (&self.site, claim_of(snapshot));
        let class = text(&snapshot["spec"]["volumeSnapshotClassName"]);
        if name.is_empty() || class.is_empty() {
            return Ok(Err("the lab needs a PVC and a VolumeSnapshotClass".into()));
        }
        let claim = site.objects(PVC, namespace_of(snapshot)).get(name).await?;
        if claim["status"]["phase"] != "Bound" || is_deleting(&claim) {
            return Ok(Err(format!("PVC {name} is not bound, or is being deleted")));
        }
        let volumes = site.objects(PV, "");
        let volume = volumes.get(text(&claim["spec"]["volumeName"])).await?;
        let (csi, classes) = (
            &volume["spec"]["csi"],
            site.objects("VolumeSnapshotClass", ""),
        );
        let found = classes.get(class).await?;
        if found["driver"] != csi["driver"] {
            return Ok(Err(format!(
                "the driver has no VolumeSnapshotClass {class}"
            )));
        }
        let (handle, uid) = (text(&csi["volumeHandle"]), uid_of(snapshot));
        if !site.array.snapshot(site.name, handle, uid) {
            return Ok(Err(format!("volume {handle} does not exist")));
        }
        let owner = json!({ "kind": SNAPSHOT, "namespace": namespace_of(snapshot), "name": name_of(snapshot), "uid": uid });
        let content = json!({
            "metadata": { "name": content_of(snapshot), "finalizers": [BOUND_PROTECTION] },
            "spec": {
                "driver": csi["driver"], "deletionPolicy": found["deletionPolicy"], "volumeSnapshotClassName": class,
                "source": { "volumeHandle": handle }, "volumeSnapshotRef": owner,
            },
        });
        let contents = site.objects(CONTENT, "");
        let content = ensure(&contents, content).await?;
        let status = json!({ "snapshotHandle": uid, "readyToUse": false });
        contents.patch_status(&content, status).await?;
        let size = volume["spec"]["capacity"]["storage"].clone();
        self.cuts.insert(uid.into(), (Instant::now(), size));
        Ok(Ok(()))
    }
}

/// Whether a snapshot or a content is the array's. Those of other engines have the lab's own controller.
fn is_of_array(kind: &str, object: &Value) -> bool {
    let drivers = [PROVISIONER, CEPH_PROVISIONER];
    if kind == CONTENT {
        return drivers.contains(&text(&object["spec"]["driver"]));
    }
    let class = text(&object["spec"]["volumeSnapshotClassName"]);
    drivers.contains(&class) || class.starts_with("sc-") || !label(object, TEST_LABEL).is_empty()
}

fn claim_of(snapshot: &Value) -> &str {
    text(&snapshot["spec"]["source"]["persistentVolumeClaimName"])
}

/// The name of the content that a snapshot has, or will have.
fn content_of(snapshot: &Value) -> String {
    match snapshot["spec"]["source"]["volumeSnapshotContentName"].as_str() {
        Some(name) => name.into(),
        None => format!("snapcontent-{}", uid_of(snapshot)),
    }
}

pub(super) fn is_bound(snapshot: &Value) -> bool {
    snapshot["status"]["boundVolumeSnapshotContentName"].is_string()
}

fn has_ended(snapshot: &Value) -> bool {
    snapshot["status"]["readyToUse"] == true || is_deleting(snapshot)
}
