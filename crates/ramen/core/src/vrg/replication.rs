//! A VolumeReplication or VolumeGroupReplication: which one a PVC has, and what it is made of.

use farshore_common::converge::Write;
use farshore_common::meta;
use farshore_common::names::cut;
use farshore_common::object::{
    deletion_time, has_finalizer, is_deleted, label, name, namespace, text,
};
use farshore_ramen_api::API_VERSION;
use farshore_ramen_api::meta::{labels, own_vgr};
use farshore_ramen_api::vrg::{Role, State};
use jiff::SignedDuration;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};

use super::classify::ClassifiedPvc;
use super::{Observed, Pass, pvc, removed};
use crate::kinds::{Kind, VGR, VR};
use crate::stored::Pvc;
use crate::with_finalizer;

const CSI_ADDONS_FINALIZER: &str = "replication.storage.openshift.io";
/// After this time, the storage is taken to refuse the deletion of a VolumeReplication.
const STUCK: SignedDuration = SignedDuration::from_mins(1);

/// The name of a replication.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct ReplicationRef {
    pub kind: Kind,
    pub namespace: String,
    pub name: String,
}

impl std::fmt::Display for ReplicationRef {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} {}/{}", self.kind.kind, self.namespace, self.name)
    }
}

impl ReplicationRef {
    /// The shared VGR.
    pub fn shared(o: &Observed) -> Option<Self> {
        Some(Self {
            kind: VGR,
            namespace: o.operator_namespace.clone(),
            name: o.global()?.into(),
        })
    }

    pub fn is_shared(&self, o: &Observed) -> bool {
        Self::shared(o).as_ref() == Some(self)
    }

    /// The replications that are the VRG's own.
    pub fn owned(o: &Observed) -> impl Iterator<Item = Self> {
        o.replications
            .iter()
            .filter(|found| o.owns(found))
            .map(|found| Self {
                kind: if found["kind"] == VR.kind { VR } else { VGR },
                namespace: namespace(found).into(),
                name: name(found).into(),
            })
    }

    /// The replication of a PVC in this replication group, or in none.
    pub fn of(o: &Observed, claim: &Pvc, group: &str) -> Self {
        let namespace = namespace(claim).to_owned();
        Self::shared(o).unwrap_or_else(|| match group {
            "" => Self {
                kind: VR,
                namespace,
                name: name(claim).into(),
            },
            id => Self::of_group(o, claim, id),
        })
    }

    /// A VGR keeps the name that it has. A new one gets RamenDR's name, which is cut at 63 characters, unless that is taken.
    fn of_group(o: &Observed, claim: &Pvc, id: &str) -> Self {
        let named = |name: &str| Self {
            kind: VGR,
            namespace: namespace(claim).into(),
            name: name.into(),
        };
        let is_it = |found: &Value| o.owns(found) && group_of(found) == id;
        let mut here = o.replications.iter();
        if let Some(found) = here.find(|vgr| namespace(vgr) == namespace(claim) && is_it(vgr)) {
            return named(name(found));
        }
        let usual = named(&own_vgr(id, meta::name(&o.vrg.metadata)));
        let digest = Sha256::digest(format!("{}/{id}", meta::path(&o.vrg.metadata)));
        let digest = hex::encode(digest);
        let unique = format!("{}-{digest:.8}", cut(&usual.name, 54));
        // The label has come from the other cluster, where a vendor may expect the same name.
        if usual.existing(o).is_some() || label(claim, labels::VGR_OWNER) == unique {
            named(&unique)
        } else {
            usual
        }
    }

    /// The replication of a PVC that is held. Its labels tell, whatever has become of the classes since.
    pub fn of_held(o: &Observed, claim: &Pvc) -> Self {
        Self::of(o, claim, label(claim, labels::CONSISTENCY_GROUP))
    }

    /// The object, if this VRG may write it.
    pub fn find<'a>(&self, o: &'a Observed) -> Option<&'a Value> {
        self.existing(o)
            .filter(|found| o.owns(found) || self.is_shared(o))
    }

    /// The object of this name, whoever owns it.
    pub fn existing<'a>(&self, o: &'a Observed) -> Option<&'a Value> {
        o.replications.iter().find(|found| {
            found["kind"] == self.kind.kind
                && namespace(found) == self.namespace
                && name(found) == self.name
        })
    }

    /// Makes it, as primary.
    pub fn create(&self, o: &Observed, pvc: &ClassifiedPvc) -> Write {
        let mut spec = match pvc.group {
            None => json!({
                "volumeReplicationClass": pvc.class.map(name),
                "dataSource": {"apiGroup": "", "kind": "PersistentVolumeClaim", "name": name(pvc.claim)},
            }),
            Some(group) => {
                // The vendor's controller takes every PVC of the group, whichever VRG selects it.
                let mut selector = if group.offloaded {
                    json!({})
                } else {
                    json!(o.selector())
                };
                selector["matchLabels"][labels::CONSISTENCY_GROUP] = json!(group.id);
                let mut spec = json!({"volumeGroupReplicationClassName": name(group.class), "external": group.offloaded, "source": {"selector": selector}});
                if let Some(class) = pvc.class {
                    spec["volumeReplicationClassName"] = json!(name(class));
                }
                spec
            }
        };
        spec["replicationState"] = json!(Role::Primary);
        spec["autoResync"] = json!(false);
        Write::create(
            self.kind,
            json!({"metadata": self.metadata(o), "spec": spec}),
        )
    }

    /// The shared VGR has no owner, and an owner in another namespace would count as gone.
    pub fn metadata(&self, o: &Observed) -> Value {
        let mut metadata = json!({"namespace": self.namespace, "name": self.name});
        let (namespace, name) = meta::namespace_and_name(&o.vrg.metadata);
        if o.global().is_none() {
            metadata["labels"] = pvc::owner_labels(o);
            if namespace == self.namespace {
                let owner = json!({"apiVersion": API_VERSION, "kind": "VolumeReplicationGroup", "name": name, "uid": o.vrg.metadata.uid, "controller": true});
                metadata["ownerReferences"] = json!([owner]);
            }
        }
        metadata["labels"][labels::CREATED_BY_RAMEN] = json!("true");
        metadata
    }

    /// For a VRG that is primary again while the VolumeReplication of its demotion is still being deleted. Ceph refuses to
    /// end the replication of a secondary until the other side is primary, and after a cancelled relocation it never is.
    pub fn end_stuck_deletion(&self, pass: &mut Pass, found: &Value) {
        let single = self.inner(pass.o, found).unwrap_or(found);
        if single["kind"] == VR.kind
            && wants(single, Role::Secondary)
            && has_finalizer(single, CSI_ADDONS_FINALIZER)
            && pass.has_lasted(deletion_time(single), STUCK)
        {
            pass.write(abandon(single));
        }
    }

    /// Asks for a state, unless it is asked for already.
    pub fn request_role(&self, found: &Value, role: Role, resync: bool) -> Option<Write> {
        let differs = !wants(found, role) || (found["spec"]["autoResync"] == true) != resync;
        let patch = json!({"spec": {"replicationState": role, "autoResync": resync}});
        (differs && !is_deleted(found)).then(|| Write::patch(self.kind, found, patch))
    }
}

/// Lets a deleted VolumeReplication go without the storage's consent. Its volume stays as it is.
pub(super) fn abandon(replication: &Value) -> Option<Write> {
    let others = with_finalizer(replication, CSI_ADDONS_FINALIZER, false);
    has_finalizer(replication, CSI_ADDONS_FINALIZER)
        .then(|| Write::patch(VR, replication, json!({"metadata": {"finalizers": others}})))
}

/// Whether a held PVC has left protection, and only waits for its release. Its replica is being deleted, so a failover or
/// relocation that begins now must go without it.
pub(super) fn has_left(o: &Observed, claim: &Pvc) -> bool {
    let mut listed = o.vrg.status.iter().flat_map(|it| &it.protected_pvcs);
    (is_deleted(claim) || !o.selects(claim))
        && o.vrg.state() == Some(State::Primary)
        && !listed.any(|it| it.namespace == namespace(claim) && it.name == name(claim))
        && ReplicationRef::of_held(o, claim)
            .find(o)
            .is_none_or(is_deleted)
        && removed::may_release(o, claim)
}

/// The replication group whose PVCs a VGR selects.
pub(super) fn group_of(vgr: &Value) -> &str {
    text(&vgr["spec"]["source"]["selector"]["matchLabels"][labels::CONSISTENCY_GROUP])
}

/// Whether its spec asks for this role.
pub(super) fn wants(replication: &Value, role: Role) -> bool {
    replication["spec"]["replicationState"] == role.as_str()
}

/// Deletes the VRG's own replications that are not among `needed`, and returns whether none of them is left.
pub(super) fn prune(o: &Observed, needed: &[ReplicationRef]) -> (Vec<Write>, bool) {
    let left: Vec<(ReplicationRef, &Value)> = ReplicationRef::owned(o)
        .filter(|unit| !needed.contains(unit))
        .filter_map(|unit| Some((unit.clone(), unit.find(o)?)))
        .collect();
    let deletions = left
        .iter()
        .filter(|(_, found)| !is_deleted(found))
        .map(|(unit, found)| Write::delete(unit.kind, found));
    (deletions.collect(), left.is_empty())
}
