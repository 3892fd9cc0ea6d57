//! A VolumeReplication or VolumeGroupReplication: which one a PVC has, what it is made of, and what its status means.

use farshore_common::meta;
use farshore_common::object::{is_deleted, items, label, name, namespace, text};
use farshore_ramen_api::API_VERSION;
use farshore_ramen_api::meta::{UNSCHEDULED, labels, own_vgr};
use farshore_ramen_api::vrg::Role;
use serde_json::{Value, json};

use super::classify::ClassifiedPvc;
use super::{Observed, pvc};
use crate::Write;
use crate::kinds::{Kind, VGR, VR};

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

/// How far the volumes of a replication are.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum Verdict {
    /// Not in the desired state yet, for this reason.
    Waiting(String),
    /// They do not get there, for this reason.
    Failed(String),
    /// Primary, and not replicated, for this reason.
    Degraded(String),
    /// In that state, and data is on its way.
    Replicating,
    /// In that state, and both sides have the same.
    Synced,
    /// In that state, says a provider that tells no more.
    ProviderManaged,
}

impl Verdict {
    pub fn is_reached(&self) -> bool {
        !matches!(self, Self::Waiting(_) | Self::Failed(_))
    }

    pub fn is_protected(&self) -> bool {
        matches!(self, Self::Synced | Self::ProviderManaged)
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
    pub fn of(o: &Observed, claim: &Value, group: &str) -> Self {
        let namespace = namespace(claim).to_owned();
        Self::shared(o).unwrap_or_else(|| match group {
            "" => Self {
                kind: VR,
                namespace,
                name: name(claim).into(),
            },
            id => Self {
                kind: VGR,
                namespace,
                name: own_vgr(id, meta::name(&o.vrg.metadata)),
            },
        })
    }

    /// The replication of a PVC that is held. Its labels tell, whatever has become of the classes since.
    pub fn of_held(o: &Observed, claim: &Value) -> Self {
        Self::of(o, claim, label(claim, labels::CONSISTENCY_GROUP))
    }

    pub fn find<'a>(&self, o: &'a Observed) -> Option<&'a Value> {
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
                    json!(o.vrg.spec.pvc_selector)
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

    /// Asks for a state, unless it is asked for already.
    pub fn request_role(&self, found: &Value, role: Role, resync: bool) -> Option<Write> {
        let differs = !wants(found, role) || (found["spec"]["autoResync"] == true) != resync;
        let patch = json!({"spec": {"replicationState": role, "autoResync": resync}});
        (differs && !is_deleted(found)).then(|| Write::patch(self.kind, found, patch))
    }

    /// What its status says of this role.
    pub fn verdict(&self, o: &Observed, found: &Value, role: Role) -> Verdict {
        let (status, generation) = (&found["status"], &found["metadata"]["generation"]);
        let said = |otherwise: &str, message: &Value| match text(message) {
            "" => format!("{self} {otherwise}"),
            message => format!("{self} {otherwise} ({message})"),
        };
        let not_yet = said(
            &format!("is not {} yet", role.achieved()),
            &status["message"],
        );
        if is_deleted(found) {
            return Verdict::Waiting(format!("{self} is being deleted"));
        }
        let provider_managed = o.global().is_some()
            && o.vrg
                .spec
                .async_
                .as_ref()
                .is_some_and(|spec| spec.scheduling_interval == UNSCHEDULED);
        // A provider that vouches need not tell the generation. Where it does, an old answer is none.
        let answered = status["observedGeneration"] == *generation
            || (provider_managed && status["observedGeneration"].as_i64().unwrap_or(0) == 0);
        let arrived = status["state"] == role.achieved().as_str();
        if wants(found, role) && !answered && arrived && status["observedGeneration"].is_null() {
            return Verdict::Waiting(format!(
                "{self} reports no observedGeneration; its state alone is accepted only in a global group with interval {UNSCHEDULED}"
            ));
        }
        if !wants(found, role) || !answered {
            return Verdict::Waiting(not_yet);
        }
        if provider_managed && arrived {
            return Verdict::ProviderManaged;
        }
        let condition = |type_: &str| {
            items(&status["conditions"])
                .find(|c| c["type"] == type_ && c["observedGeneration"] == *generation)
        };
        let is = |type_, truth: &str| condition(type_).is_some_and(|c| c["status"] == truth);
        let checks: &[&str] = if role == Role::Primary {
            &["Validated", "Completed"]
        } else {
            &["Completed"]
        };
        if let Some(failed) = checks
            .iter()
            .filter_map(|type_| condition(type_))
            .find(|c| c["status"] == "False")
        {
            let message = failed
                .get("message")
                .filter(|message| *message != "")
                .unwrap_or(&status["message"]);
            return Verdict::Failed(said(&format!("cannot become {}", role.achieved()), message));
        }
        match role {
            _ if condition("Completed").is_none() && arrived => {
                Verdict::Waiting(format!("{self} reports no condition Completed"))
            }
            _ if !is("Completed", "True") => Verdict::Waiting(not_yet),
            Role::Primary if is("Degraded", "True") => {
                Verdict::Degraded(said("is degraded", &status["message"]))
            }
            Role::Primary => Verdict::Replicating,
            Role::Secondary if is("Resyncing", "True") && is("Degraded", "True") => {
                Verdict::Replicating
            }
            Role::Secondary if is("Resyncing", "False") && is("Degraded", "False") && arrived => {
                Verdict::Synced
            }
            Role::Secondary => {
                Verdict::Waiting(said("is demoted but not in sync", &status["message"]))
            }
        }
    }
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
