//! A volume is written only on proof. Its claim carries a mark with its owner and its last role, and the writer checks both
//! on the bound volume just before its first write. A name, a binding or a lack of evidence against a volume is no proof.

use std::collections::BTreeMap;
use std::fmt;

use serde_json::{Value, json};

use super::address::overlaps;
use super::volume::Volume;
use crate::object::{Object, annotation, is_deleted, label, name, namespace, uid};
use crate::projection::Claim;
use crate::{Cause, ObjectRef, Problem, words};

/// Annotation of a claim: `<engine>/<identity>` of what protects it.
pub const OWNER: &str = "farshore.io/owner";
/// Annotation of a claim: its last [`Role`].
pub const ROLE: &str = "farshore.io/role";
/// Annotation of a claim: the UID of the PersistentVolume that was proved to be its own.
pub const VOLUME: &str = "farshore.io/volume";
/// Annotation of a claim: its own UID, as the consent to overwrite it. A copy of the manifest carries no consent.
pub const OVERWRITE: &str = "farshore.io/overwrite";
/// None of these may be copied to another claim.
pub const ANNOTATIONS: [&str; 4] = [OWNER, ROLE, VOLUME, OVERWRITE];

/// An engine that writes to volumes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Engine {
    SiteRecovery,
    Testudo,
    Ramen,
}

impl Engine {
    const ALL: [Self; 3] = [Self::SiteRecovery, Self::Testudo, Self::Ramen];

    fn key(self) -> &'static str {
        match self {
            Self::SiteRecovery => "site-recovery",
            Self::Testudo => "testudo",
            Self::Ramen => "ramen",
        }
    }

    /// The label that it puts on objects for as long as it protects them.
    pub fn label(self) -> Option<&'static str> {
        match self {
            Self::SiteRecovery => Some("siterecovery.trilio.io/protection-request"),
            Self::Testudo => None,
            Self::Ramen => Some("ramendr.openshift.io/owner-name"),
        }
    }

    /// Another engine that protects this object. Two engines would overwrite each other's replica, and each could start the
    /// workload on another cluster.
    pub fn other_than(self, object: &dyn Object) -> Option<Self> {
        let marked = Mark::read(object).map(|mark| mark.owner.engine);
        let protects = |engine: &Self| {
            let is_labelled = engine
                .label()
                .is_some_and(|key| !label(object, key).is_empty());
            // Ramen labels every claim that it protects, and its mark may outlast the protection.
            is_labelled || (marked == Some(*engine) && *engine != Self::Ramen)
        };
        Self::ALL
            .into_iter()
            .filter(|engine| *engine != self)
            .find(protects)
    }
}

impl fmt::Display for Engine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::SiteRecovery => "Site Recovery",
            Self::Testudo => "Testudo",
            Self::Ramen => "Ramen",
        })
    }
}

/// What protects a claim.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Owner<'a> {
    pub engine: Engine,
    /// Unique within the engine, and the same on a rebuilt hub.
    pub identity: &'a str,
}

/// What a claim was last used as.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// The workload has written to it, so it may hold data that exists nowhere else.
    Primary,
    /// Only its owner has written to it.
    Standby,
}

impl Role {
    /// The value of [`ROLE`].
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Primary => "primary",
            Self::Standby => "standby",
        }
    }
}

/// The mark of a claim.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Mark<'a> {
    pub owner: Owner<'a>,
    pub role: Role,
    /// The value of [`VOLUME`]. A claim that is not bound yet has none.
    pub volume: Option<&'a str>,
}

impl<'a> Mark<'a> {
    /// The mark that a claim has. A role that cannot be read counts as primary.
    pub fn read(claim: &'a dyn Object) -> Option<Self> {
        let (key, identity) = annotation(claim, OWNER).split_once('/')?;
        let engine = Engine::ALL.into_iter().find(|engine| engine.key() == key)?;
        let is_standby = annotation(claim, ROLE) == Role::Standby.as_str();
        Some(Self {
            owner: Owner { engine, identity },
            role: if is_standby {
                Role::Standby
            } else {
                Role::Primary
            },
            volume: Some(annotation(claim, VOLUME)).filter(|uid| !uid.is_empty()),
        })
    }

    /// The annotations of a new claim.
    pub fn annotations(&self) -> BTreeMap<String, String> {
        let owner = format!("{}/{}", self.owner.engine.key(), self.owner.identity);
        let mut all = BTreeMap::from([
            (OWNER.into(), owner),
            (ROLE.into(), self.role.as_str().into()),
        ]);
        all.extend(self.volume.map(|uid| (VOLUME.into(), uid.into())));
        all
    }

    /// The merge patch that gives a claim this mark, unless it has it. It uses up a consent, and fails on another claim of
    /// the same name.
    pub fn patch(&self, claim: &dyn Object) -> Option<Value> {
        if Mark::read(claim) == Some(*self) && annotation(claim, OVERWRITE).is_empty() {
            return None;
        }
        let wanted = self.annotations();
        let annotations = BTreeMap::from(ANNOTATIONS.map(|key| (key, wanted.get(key))));
        Some(json!({"metadata": {"uid": uid(claim), "annotations": annotations}}))
    }
}

/// The merge patch that removes a claim's mark, if it has one.
pub fn removal(claim: &dyn Object) -> Option<Value> {
    Mark::read(claim)?;
    let annotations = BTreeMap::from(ANNOTATIONS.map(|key| (key, Value::Null)));
    Some(json!({"metadata": {"uid": uid(claim), "annotations": annotations}}))
}

/// Whether a user has agreed that this very claim is overwritten.
pub fn has_consent(claim: &dyn Object) -> bool {
    !uid(claim).is_empty() && annotation(claim, OVERWRITE) == uid(claim)
}

/// A first write to a volume.
#[derive(Clone, Copy, Debug)]
pub struct Write<'a> {
    pub owner: Owner<'a>,
    pub claim: &'a Claim,
    /// The PersistentVolume that the claim names, if it exists.
    pub volume: Option<&'a Volume>,
    /// Whether the owner has chosen this very volume, or a user has prepared it for the claim in the engine's own way.
    pub is_volume_intended: bool,
    /// The volumes that production uses, which the write must not change.
    pub production: &'a [Volume],
    /// Whether those are on the claim's cluster.
    pub is_same_cluster: bool,
}

/// Why a volume is not written.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Refusal {
    /// The claim is being deleted.
    Deleted,
    /// Another engine protects the claim.
    OtherEngine(Engine),
    /// The claim has no mark.
    Unmarked,
    /// Its mark names this other owner.
    OtherOwner(String),
    /// Its last role is primary.
    WasPrimary,
    /// It has no volume yet. Nothing speaks against the claim itself.
    Unbound,
    /// Its volume leads to the storage of this PersistentVolume of production.
    SharesStorage(String),
    /// Its volume, of this name, was neither provisioned nor prepared for it.
    UnprovenVolume(String),
}

/// The part of [`may_write`] that needs no volume, so that a foreign claim is refused before anything mounts it.
pub fn may_use(owner: Owner, claim: &dyn Object) -> Result<(), Refusal> {
    if is_deleted(claim) {
        return Err(Refusal::Deleted);
    }
    if let Some(engine) = owner.engine.other_than(claim) {
        return Err(Refusal::OtherEngine(engine));
    }
    if has_consent(claim) {
        return Ok(());
    }
    let mark = Mark::read(claim).ok_or(Refusal::Unmarked)?;
    if mark.owner != owner {
        return Err(Refusal::OtherOwner(annotation(claim, OWNER).into()));
    }
    if mark.role == Role::Primary {
        return Err(Refusal::WasPrimary);
    }
    Ok(())
}

/// Whether a volume may be written, and the mark that records it. No consent allows a write to production's own storage.
pub fn may_write<'a>(write: &Write<'a>) -> Result<Mark<'a>, Refusal> {
    let claim = write.claim;
    may_use(write.owner, claim)?;
    let volume = write.volume.filter(|volume| volume.is_bound_to(claim));
    let volume = volume.ok_or(Refusal::Unbound)?;
    let is_shared = |used: &&Volume| overlaps(used, volume, write.is_same_cluster);
    if let Some(used) = write.production.iter().find(is_shared) {
        return Err(Refusal::SharesStorage(name(used).into()));
    }
    let is_recorded = Mark::read(claim).and_then(|mark| mark.volume) == Some(uid(volume));
    if !(is_recorded
        || write.is_volume_intended
        || volume.is_provisioned_for(claim)
        || has_consent(claim))
    {
        return Err(Refusal::UnprovenVolume(name(volume).into()));
    }
    Ok(Mark {
        owner: write.owner,
        role: Role::Standby,
        volume: Some(uid(volume)),
    })
}

impl Refusal {
    /// Whether [`OVERWRITE`] lifts it.
    pub fn takes_consent(&self) -> bool {
        matches!(
            self,
            Self::Unmarked | Self::OtherOwner(_) | Self::WasPrimary | Self::UnprovenVolume(_)
        )
    }

    /// The refusal with its way out. `fact` says what waits or fails.
    pub fn problem(&self, fact: impl Into<String>, cluster: &str, claim: &dyn Object) -> Problem {
        let object = ObjectRef::new("PVC", namespace(claim), name(claim)).on(cluster);
        let problem = Problem::new(fact, Cause::of(object, self));
        if matches!(self, Self::SharesStorage(_)) {
            return problem.advise("Bind it to a separate volume");
        }
        if !self.takes_consent() {
            return problem;
        }
        let consent = format!(
            "annotate --overwrite pvc {} {OVERWRITE}={}",
            name(claim),
            uid(claim)
        );
        problem
            .advise("The following command lets Farshore erase all data in that PVC")
            .run(words::kubectl(cluster, namespace(claim), &consent))
    }
}

/// The words that follow the claim's name.
impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Deleted => write!(f, "is being deleted"),
            Self::OtherEngine(engine) => write!(f, "is protected by {engine}"),
            Self::Unmarked => write!(f, "was not created by Farshore"),
            Self::OtherOwner(owner) => write!(f, "belongs to {owner}"),
            Self::WasPrimary => write!(f, "was last a primary, and may hold the newest data"),
            Self::Unbound => write!(f, "is not bound"),
            Self::SharesStorage(used) => {
                write!(f, "is bound to storage that production uses (PV {used})")
            }
            Self::UnprovenVolume(volume) => write!(
                f,
                "is bound to PV {volume}, which was neither provisioned nor prepared for it"
            ),
        }
    }
}

#[cfg(test)]
mod tests {
    use serde::Deserialize;

    use super::*;

    const SHOP: Owner = Owner {
        engine: Engine::Testudo,
        identity: "shop",
    };

    fn claim(annotations: Value, volume: &str) -> Claim {
        let metadata =
            json!({"namespace": "shop", "name": "data", "uid": "c1", "annotations": annotations});
        Claim::deserialize(json!({"metadata": metadata, "spec": {"volumeName": volume}})).unwrap()
    }

    fn volume(name: &str, holder: &str, path: &str) -> Volume {
        let holder = json!({"namespace": "shop", "name": "data", "uid": holder});
        let spec = json!({"claimRef": holder, "nfs": {"server": "filer", "path": path}});
        Volume::deserialize(json!({"metadata": {"name": name, "uid": "v1"}, "spec": spec})).unwrap()
    }

    fn judge(claim: &Claim, volume: &Volume) -> Result<(), Refusal> {
        let production = [self::volume("live", "p1", "/live")];
        may_write(&Write {
            owner: SHOP,
            claim,
            volume: Some(volume),
            is_volume_intended: false,
            production: &production,
            is_same_cluster: false,
        })
        .map(drop)
    }

    #[test]
    fn a_claim_needs_its_owners_mark_as_a_standby_or_a_consent_that_names_it() {
        let marked = |owner: &str, role: &str| json!({OWNER: owner, ROLE: role});
        for (annotations, expected) in [
            (marked("testudo/shop", "standby"), Ok(())),
            (json!({}), Err(Refusal::Unmarked)),
            (
                marked("testudo/blog", "standby"),
                Err(Refusal::OtherOwner("testudo/blog".into())),
            ),
            (marked("testudo/shop", "primary"), Err(Refusal::WasPrimary)),
            (marked("testudo/shop", "Stand-by"), Err(Refusal::WasPrimary)),
            (json!({OVERWRITE: "c1"}), Ok(())),
            (json!({OVERWRITE: "true"}), Err(Refusal::Unmarked)),
        ] {
            let found = judge(
                &claim(annotations.clone(), "pvc-c1"),
                &volume("pvc-c1", "c1", "/new"),
            );
            assert_eq!(found, expected, "{annotations}");
        }
    }

    #[test]
    fn a_marked_claim_needs_a_volume_that_is_proved_to_be_its_own() {
        let recorded = |uid: &str| json!({OWNER: "testudo/shop", ROLE: "standby", VOLUME: uid});
        let old = volume("old", "c1", "/old");
        assert_eq!(judge(&claim(recorded("v1"), "old"), &old), Ok(()));
        let unproven = Err(Refusal::UnprovenVolume("old".into()));
        assert_eq!(judge(&claim(recorded("v0"), "old"), &old), unproven);
        let of_another = volume("old", "c0", "/old");
        assert_eq!(
            judge(&claim(recorded("v1"), "old"), &of_another),
            Err(Refusal::Unbound)
        );
    }

    #[test]
    fn no_consent_reaches_productions_storage_or_another_engines_claim() {
        let mut claim = claim(json!({OVERWRITE: "c1"}), "pvc-c1");
        let shared = Err(Refusal::SharesStorage("live".into()));
        assert_eq!(judge(&claim, &volume("pvc-c1", "c1", "/live/data")), shared);
        claim.metadata.labels =
            Some([("ramendr.openshift.io/owner-name".into(), "shop".into())].into());
        let other = Err(Refusal::OtherEngine(Engine::Ramen));
        assert_eq!(judge(&claim, &volume("pvc-c1", "c1", "/new")), other);
    }

    #[test]
    fn marking_uses_up_the_consent_and_is_written_once() {
        let mark = Mark {
            owner: SHOP,
            role: Role::Standby,
            volume: Some("v1"),
        };
        let patch = mark.patch(&claim(json!({OVERWRITE: "c1"}), "pv")).unwrap();
        let annotations =
            json!({OWNER: "testudo/shop", ROLE: "standby", VOLUME: "v1", OVERWRITE: null});
        assert_eq!(
            patch,
            json!({"metadata": {"uid": "c1", "annotations": annotations}})
        );
        assert_eq!(mark.patch(&claim(json!(mark.annotations()), "pv")), None);
    }
}
