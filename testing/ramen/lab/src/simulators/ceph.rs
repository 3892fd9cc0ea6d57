//! csi-addons with ceph-csi, for the class `sc-ceph`. The states and delays are those of Ceph 16.2, and the answers follow
//! the source code of ceph-csi 3.12. Only the profile production has transfers that take time.

use std::time::Duration;

use farshore_lab::objects::text;
use serde_json::Value;

use super::Site;
use super::vendor_status::Outcome;
use crate::array::{Group, Image, Standing};
use crate::classes::CEPH;
use crate::{Role, Vendor};

/// csi-addons' finalizer on a VolumeReplication.
pub(super) const FINALIZER: &str = "replication.storage.openshift.io";
/// Between two of csi-addons' calls for a volume that is not primary.
pub(super) const REQUEUE: Duration = Duration::from_secs(15);
/// After this time ceph-csi ends a forced promotion.
const PROMOTION_TIMEOUT: Duration = Duration::from_mins(2);
/// From a demotion until rbd-mirror has deleted the image for its resync, and until it has recreated it.
const DELETED: Duration = Duration::from_secs(30);
const RECREATED: Duration = Duration::from_secs(45);

pub(super) fn manages(replication: &Value) -> bool {
    text(&replication["spec"]["volumeReplicationClass"]).starts_with(CEPH)
}

/// A secondary image must be replaying, which it is from the first byte of a copy on.
fn allows_deletion(image: Image) -> bool {
    let is_secondary = image.role == Some(Role::Secondary) || image.is_receiving;
    !is_secondary || image.has_primary_peer
}

/// Whether a released PV stays although its reclaim policy is Delete.
pub(super) fn keeps_released(site: &Site, volume: &Value) -> bool {
    let spec = &volume["spec"];
    let is_due = text(&spec["storageClassName"]).starts_with(CEPH)
        && spec["persistentVolumeReclaimPolicy"] == "Delete"
        && volume["status"]["phase"] == "Released";
    let handle = text(&spec["csi"]["volumeHandle"]);
    is_due
        && (site.setting.vendor(site.name).provisioner_stopped
            || !allows_deletion(site.array.image(site.name, handle)))
}

/// One VolumeReplication, whose spec is `age` old.
pub(super) struct Request<'a> {
    pub site: &'a Site,
    pub object: &'a Value,
    pub group: &'a Group<'a>,
    pub age: Duration,
}

impl Request<'_> {
    fn handle(&self) -> &str {
        self.group.handles.first().map_or("", String::as_str)
    }

    fn image(&self) -> Image {
        self.site.array.image(self.site.name, self.handle())
    }

    pub fn allows_deletion(&self) -> bool {
        allows_deletion(self.image())
    }

    /// `None` while the call has not returned.
    pub fn carry_out(&self, knobs: &Vendor) -> Option<Outcome> {
        match self.object["spec"]["replicationState"] == "primary" {
            true => self.promote(knobs),
            false => Some(self.demote()),
        }
    }

    fn promote(&self, knobs: &Vendor) -> Option<Outcome> {
        let (array, site, image) = (&self.site.array, self.site.name, self.image());
        let failed = |error: &str| {
            let message = format!(
                "failed to promote image {:?} with error: {error}",
                self.handle()
            );
            Outcome::Failed("FailedToPromote", message)
        };
        if image.is_receiving && !array.connected() && !knobs.rbd_mirror_stopped {
            let error = "an error (timeout: context deadline exceeded) and stderror () occurred while running rbd";
            return (self.age >= PROMOTION_TIMEOUT).then(|| failed(error));
        }
        if image.is_receiving && image.is_complete {
            array.roll_back(site, self.handle());
        }
        Some(match image.role {
            None if !image.is_receiving => self.not_found("FailedToPromote"),
            _ if !image.is_complete => failed(
                "an error (exit status 22) and stderror (cannot rollback) occurred while running rbd",
            ),
            _ => match array.promote(site, self.group, false) {
                Ok(()) => Outcome::Promoted(array.mirrors(site, self.group).err()),
                Err(why) => failed(&why),
            },
        })
    }

    fn demote(&self) -> Outcome {
        if self.image().role.is_none() {
            return self.not_found("FailedToDemote");
        }
        let resync = (self.object["spec"]["autoResync"] == true).then_some(Duration::ZERO);
        let standing = match self.site.array.demote(self.site.name, self.group, resync) {
            Ok(standing) => standing,
            Err(why) => return Outcome::Failed("FailedToDemote", why),
        };
        let failed = |why: &str| Outcome::Failed("FailedToResync", why.into());
        match standing {
            // csi-addons' first answer precedes its first resync call.
            _ if self.age < REQUEUE || self.object["status"]["state"] != "Secondary" => {
                Outcome::Demoted(Standing::Diverged)
            }
            Standing::Diverged => failed(
                "failed to get last sync info: no snapshot details: last sync time not found",
            ),
            Standing::Resyncing if self.age < DELETED => {
                failed("awaiting initial resync due to split brain")
            }
            Standing::Resyncing if self.age < RECREATED => self.not_found("FailedToDemote"),
            Standing::Resyncing => failed(
                "failed to get last sync info: empty local snapshot timestamp: last sync time not found",
            ),
            // ceph-csi calls a volume ready only when both sites are demoted.
            Standing::InSync if self.image().has_primary_peer => {
                Outcome::Demoted(Standing::Resyncing)
            }
            Standing::InSync => Outcome::Demoted(Standing::InSync),
        }
    }

    fn not_found(&self, reason: &'static str) -> Outcome {
        let message = format!("volume {} not found: image not found", self.handle());
        Outcome::Failed(reason, message)
    }
}
