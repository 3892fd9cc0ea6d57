//! Which PersistentVolume a restored PVC gets, and whether the one that it has may be written.
//!
//! Kubernetes binds a PVC to any available PV that fits. So a new PVC is pointed at a PV that was prepared for it, or left to
//! a provisioner, or not created. That only avoids a wrong binding: the proof is [`mark::may_write`], on the bound volume.

use std::collections::BTreeSet;

use farshore_common::object::{
    annotation, find, items, label, matches, name, namespace, phase, text, uid,
};
use farshore_common::projection::Claim;
use farshore_common::storage::address::SEPARATE_STORAGE;
use farshore_common::storage::mark::{self, Mark, Refusal, Role, Write};
use farshore_common::storage::{Volume, address};
use farshore_common::text::given;
use farshore_common::{quantity, words};
use farshore_testudo_api::app_restore::{
    AppRestoreSpec, INTENDED_VOLUME, Part, Volume as Entry, VolumeState, reason,
};
use farshore_testudo_api::restore_policy::{JsonPatch, ResourceModifierRule};
use farshore_testudo_api::{names, velero};
use serde::Deserialize;
use serde_json::{Value, json};

use super::plan::{class_or_default, last_patch, mapped, mapped_class, only_for};
use super::proof::{self, Proof};
use super::{Observed, Plan, Step, Target, by_hand, refusal};
use crate::claim_marks::{ClaimPatch, FORMER_OWNER};
use crate::kinds::PERSISTENT_VOLUME_CLAIM as CLAIM;
use crate::modifiers::system::{annotate, patch, rule};
use crate::other_engines::protector;
use crate::readiness::Fault;
use crate::volumes::{claim_name, entry};

const VOLUME_NAME: &str = "/spec/volumeName";

/// A PVC that a restore creates or writes to.
struct Binding<'a> {
    spec: &'a AppRestoreSpec,
    plan: &'a Plan,
    target: &'a Target,
    entry: &'a Entry,
    /// The PVC in the backup.
    saved: &'a Value,
    /// The PVC on the target.
    live: Option<&'a Claim>,
}

fn bindings<'a>(spec: &'a AppRestoreSpec, plan: &'a Plan, target: &'a Target) -> Vec<Binding<'a>> {
    let all = plan.contents.of(CLAIM).iter().filter_map(|saved| {
        let there = mapped(&spec.template, namespace(saved));
        let entry = entry(&plan.volumes, there, name(saved))?;
        let live = find(&target.claims, there, name(saved));
        let binding = Binding {
            spec,
            plan,
            target,
            entry,
            saved,
            live,
        };
        let is_data = spec.standby == Some(Part::Data);
        (entry.state.is_carried() || (is_data && (live.is_none() || binding.is_copy())))
            .then_some(binding)
    });
    all.collect()
}

/// The PVCs that must be bound before anything is written, and are not.
pub(super) fn unbound<'a>(
    spec: &'a AppRestoreSpec,
    plan: &'a Plan,
    target: &'a Target,
) -> Vec<&'a Entry> {
    let is_unbound = |binding: &Binding| {
        let is_used = binding.entry.pod.is_some() && binding.source().is_some();
        (binding.entry.state.is_carried() || (binding.is_copy() && is_used))
            && binding.live.is_none_or(|live| phase(live) != "Bound")
    };
    let all = bindings(spec, plan, target).into_iter();
    all.filter(is_unbound).map(|it| it.entry).collect()
}

/// Whether a PVC has yet to bind, or to be compared with the target's other PVs.
pub fn needs_all_volumes(spec: &AppRestoreSpec, plan: &Plan, target: &Target) -> bool {
    (bindings(spec, plan, target).iter()).any(|it| it.bound().and_then(proved_volume).is_none())
        || !by_hand::moved(spec, plan, target).is_empty()
}

/// The PVs to read where they are not listed: those of the PVCs that are written to, or that become a standby.
pub fn volumes_to_read(spec: &AppRestoreSpec, plan: &Plan, target: &Target) -> BTreeSet<String> {
    let mut names = BTreeSet::new();
    for binding in bindings(spec, plan, target) {
        names.extend(binding.bound().map(|it| it.spec.volume_name.clone()));
        names.extend(binding.named().map(String::from));
    }
    for claim in &target.claims {
        let is_listed = entry(&plan.volumes, namespace(claim), name(claim)).is_some();
        let may_be_demoted = Mark::read(claim).map_or(is_listed, |it| it.role == Role::Primary);
        if spec.standby == Some(Part::Data) && may_be_demoted && phase(claim) == "Bound" {
            names.insert(claim.spec.volume_name.clone());
        }
    }
    names
}

/// What a restore does to the target's PVCs.
#[derive(Debug)]
pub(super) struct Claims {
    /// The rules that bind and mark the new ones.
    pub rules: Vec<ResourceModifierRule>,
    /// The writes to those that exist, just before the data is restored.
    pub steps: Vec<Step>,
}

/// Refuses unless each PVC that is written to is the restore's own, and has or will get its own volume.
pub(super) fn judge(observed: &Observed, plan: &Plan, target: &Target) -> Result<Claims, Fault> {
    by_hand::check_data_mover(observed, plan, target)?;
    // Velero takes one ConfigMap of modifiers.
    let may_modify = observed.restore.spec.template.resource_modifier.is_none();
    let mut claims = Claims {
        rules: Vec::new(),
        steps: Vec::new(),
    };
    if may_modify {
        claims.rules.extend(mark_rule(observed, plan));
    }
    let all = bindings(&observed.restore.spec, plan, target);
    for binding in &all {
        binding.check_engine()?;
        if let Some(live) = binding.live {
            claims.steps.extend(binding.prove(observed, live)?);
        }
        if binding.bound().is_some() {
            continue;
        }
        let may_patch = may_modify && binding.live.is_none();
        let patches = binding.choose(may_patch)?;
        if may_patch && !patches.is_empty() {
            let rule = only_for(binding.saved, rule(CLAIM.plural, patches));
            claims.rules.push(rule);
        }
    }
    for claim in &target.claims {
        if !all.iter().any(|binding| binding.live == Some(claim)) {
            claims.steps.extend(demotion(observed, plan, target, claim));
        }
    }
    Ok(claims)
}

/// Keeps each volume that a provisioner may have handed out a second time. Deleting its PVC would erase the other's files.
pub(super) fn retentions(observed: &Observed, plan: &Plan, target: &Target) -> Vec<Step> {
    let binder = names::binder(name(&observed.restore.metadata));
    let all = bindings(&observed.restore.spec, plan, target);
    let retention = |binding: &Binding| {
        let live = binding.bound()?;
        let volume = find(&target.volumes, "", &live.spec.volume_name)?;
        let is_at_risk = label(live, velero::RESTORE_NAME) == binder
            && volume.spec.persistent_volume_reclaim_policy == "Delete"
            && binding.possible_alias(volume).is_some();
        is_at_risk.then(|| Step::RetainVolume(name(volume).into()))
    };
    all.iter().filter_map(retention).collect()
}

/// The rule under which a new PVC has the mark of the restore's instance, if any, and none of the source's.
fn mark_rule(observed: &Observed, plan: &Plan) -> Option<ResourceModifierRule> {
    let mut patches = Vec::new();
    for key in mark::ANNOTATIONS
        .into_iter()
        .chain([INTENDED_VOLUME, FORMER_OWNER])
    {
        if (plan.contents.of(CLAIM).iter()).any(|saved| !annotation(saved, key).is_empty()) {
            patches.push(JsonPatch {
                operation: "remove".into(),
                value: None,
                ..annotate(key, "")
            });
        }
    }
    if observed.record.is_some() {
        let mark = Mark {
            owner: proof::owner(observed),
            role: Role::Standby,
            volume: None,
        };
        patches.extend((mark.annotations().iter()).map(|(key, value)| annotate(key, value)));
    }
    (!patches.is_empty()).then(|| rule(CLAIM.plural, patches))
}

/// Makes a PVC a standby although this backup has no data for it. The proof may be gone when a later one has.
fn demotion(observed: &Observed, plan: &Plan, target: &Target, claim: &Claim) -> Option<Step> {
    let record = observed.record.as_ref()?;
    let proof = proof::proof(observed, target, claim);
    if proof != Proof::ClaimAndVolume || protector(claim).is_some() {
        return None;
    }
    // No backup has the data of an excluded PVC, not even the undo point of a reprotect.
    let planned = entry(&plan.volumes, namespace(claim), name(claim));
    let is_outside = planned.is_none_or(|it| it.state == VolumeState::Excluded);
    if is_outside && phase(claim) == "Bound" && !record.has_copied(claim) {
        return None;
    }
    let mark = Mark {
        owner: proof::owner(observed),
        role: Role::Standby,
        volume: find(&target.volumes, "", &claim.spec.volume_name).map(uid),
    };
    ClaimPatch::marking(claim, &mark).map(Step::MarkClaim)
}

/// The UID of the PV that an earlier restore has proved.
fn proved_volume(claim: &Claim) -> Option<&str> {
    Mark::read(claim)?.volume
}

fn is_retained(volume: &Volume) -> bool {
    volume.spec.persistent_volume_reclaim_policy == "Retain"
}

fn bind_to(volume: &Volume) -> Vec<JsonPatch> {
    let class = json!(volume.spec.storage_class_name).to_string();
    vec![
        patch("add", VOLUME_NAME, name(volume)),
        patch("add", "/spec/storageClassName", &class),
    ]
}

impl<'a> Binding<'a> {
    fn bound(&self) -> Option<&'a Claim> {
        self.live.filter(|it| !it.spec.volume_name.is_empty())
    }

    fn sources(&self) -> &'a [Volume] {
        &self.plan.sources
    }

    /// Its PV in the backup.
    fn source(&self) -> Option<&'a Volume> {
        find(self.sources(), "", text(&self.saved["spec"]["volumeName"]))
    }

    /// Whether it is restored beside the original, as in a drill.
    fn is_copy(&self) -> bool {
        (self.spec.template.namespace_mapping).contains_key(namespace(self.saved))
    }

    fn is_on_source_cluster(&self) -> bool {
        (self.spec.source_cluster.as_ref())
            .is_none_or(|it| it.is_empty() || *it == self.spec.cluster)
    }

    /// Whether the backup returns to where it was taken, as a recovery point does.
    fn is_in_place(&self) -> bool {
        self.is_on_source_cluster() && !self.is_copy()
    }

    /// A drill's pods also write to the volumes that get no data.
    fn is_written(&self) -> bool {
        self.entry.state.is_carried() || self.is_copy()
    }

    /// The PV that the user has named for it, in a rule or in the PVC. A name that Kubernetes or an earlier restore chose
    /// means nothing on another cluster.
    fn named(&self) -> Option<&'a str> {
        let by_rule = last_patch(self.spec, CLAIM.plural, self.saved, VOLUME_NAME);
        if let Some(named) = by_rule.and_then(|patch| patch.value.as_deref()) {
            return Some(named.trim_matches('"')).filter(|it| !it.is_empty());
        }
        let source = self.source().filter(|it| it.is_static())?;
        let is_chosen = ["pv.kubernetes.io/bound-by-controller", INTENDED_VOLUME]
            .iter()
            .any(|key| !annotation(self.saved, key).is_empty());
        (!self.is_copy() && (!is_chosen || self.is_in_place())).then(|| name(source))
    }

    /// That PV, if this PVC could bind it.
    fn named_volume(&self) -> Option<&'a Volume> {
        let volume = find(&self.target.volumes, "", self.named()?)?;
        (volume.is_available() || self.is_reserved(volume)).then_some(volume)
    }

    fn is_reserved(&self, volume: &Volume) -> bool {
        volume.is_reserved_for(&self.entry.namespace, &self.entry.pvc)
            || self.live.is_some_and(|live| volume.is_held_by(live))
    }

    fn fault(&self, reason: &'static str, why: &str) -> Fault {
        Fault::new(reason, format!("{} {why}", claim_name(self.entry)))
    }

    /// Two engines would overwrite each other's replica, and each could start the workload on another cluster.
    fn check_engine(&self) -> Result<(), Fault> {
        let mut engine = self.live.and_then(|it| protector(it));
        if self.spec.standby.is_some() && !self.is_in_place() {
            engine = engine.or(protector(self.saved));
        } else if self.spec.standby.is_none() && self.is_in_place() {
            return Ok(());
        }
        let Some(engine) = engine else { return Ok(()) };
        let why =
            format!("is protected by {engine}. Leave it and its workload out with a labelSelector");
        Err(self.fault(reason::TARGET_IN_USE, &why))
    }

    /// `what` names the volume.
    fn check_storage(&self, volume: &Volume, what: &str) -> Result<(), Fault> {
        if self.is_in_place() || !self.is_written() {
            return Ok(());
        }
        let is_shared = |it: &&Volume| address::overlaps(it, volume, self.is_on_source_cluster());
        let Some(source) = self.sources().iter().find(is_shared) else {
            return Ok(());
        };
        let why = format!(
            "would write to {what}, which overlaps the source's own storage (PV {}). Bind it to a separate volume",
            name(source)
        );
        Err(self.fault(reason::TARGET_IN_USE, &why))
    }

    /// Refuses a PVC or a volume that is not shown to be the restore's own. Returns the steps that record the proof.
    fn prove(&self, observed: &Observed, live: &Claim) -> Result<Vec<Step>, Fault> {
        let bound = live.spec.volume_name.as_str();
        let volume = find(&self.target.volumes, "", bound);
        let mut proof = proof::proof(observed, self.target, live);
        // A restore by hand to where its backup was taken has no other purpose than to overwrite that PVC.
        if observed.record.is_none() && self.is_in_place() && proof == Proof::None {
            proof = Proof::Claim;
        }
        let owner = proof::owner(observed);
        let mut claim = proof::marked(live, owner, proof);
        if self.spec.standby.is_none() && self.is_in_place() {
            // As in `check_engine`: such a restore belongs to no engine.
            claim.metadata.labels = None;
        }
        let is_volume_intended = proof == Proof::ClaimAndVolume
            || annotation(live, INTENDED_VOLUME) == bound
            || if self.is_in_place() {
                volume.is_some_and(|volume| self.is_source(volume))
            } else {
                self.named() == Some(bound)
            };
        let write = Write {
            owner,
            claim: &claim,
            volume,
            is_volume_intended,
            production: if self.is_in_place() {
                &[]
            } else {
                self.sources()
            },
            is_same_cluster: self.is_on_source_cluster(),
        };
        let (mark, volume) = match (mark::may_write(&write), volume) {
            (Ok(mark), Some(volume)) => (mark, volume),
            (Err(Refusal::Unbound), None) if !bound.is_empty() && self.entry.state.is_carried() => {
                let why = format!(
                    "names PV {bound}, which does not exist. Create the PV, or delete the PVC"
                );
                return Err(self.fault(reason::TARGET_PVC_NOT_READY, &why));
            }
            (Err(Refusal::Unbound), _) if phase(live) != "Bound" => return Ok(Vec::new()),
            (judged, _) => {
                let why = judged.err().unwrap_or(Refusal::Unbound);
                let all = bindings(self.spec, self.plan, self.target);
                let written = Vec::from_iter(all.iter().filter_map(|it| it.live));
                return Err(refusal::fault(observed, self.target, &why, live, &written));
            }
        };
        let is_new = proof != Proof::ClaimAndVolume && proved_volume(live) != mark.volume;
        if is_new {
            self.check_neighbors(volume, &format!("PV {bound}"))?;
            self.check_aliases(volume)?;
        }
        if observed.record.is_none() {
            return Ok(Vec::new());
        }
        let mut steps = Vec::new();
        // Velero copies the source's policy only to a PV that is bound when the Restore of its PVC ends.
        if is_new
            && label(live, velero::RESTORE_NAME) == names::binder(name(&observed.restore.metadata))
            && volume.is_provisioned_for(live)
            && self.source().is_some_and(is_retained)
            && !is_retained(volume)
        {
            steps.push(Step::RetainVolume(bound.into()));
        }
        steps.extend(ClaimPatch::marking(live, &mark).map(Step::MarkClaim));
        Ok(steps)
    }

    /// Whether a PV of the source's cluster is the one that was backed up, even if its object was recreated.
    fn is_source(&self, volume: &Volume) -> bool {
        self.source().is_none_or(|source| {
            (!uid(source).is_empty() && uid(source) == uid(volume))
                || (address::contains(source, volume, true)
                    && address::contains(volume, source, true))
        })
    }

    /// The patches for a PVC that has no volume yet. Without `may_patch`, only a reservation directs its binding.
    fn choose(&self, may_patch: bool) -> Result<Vec<JsonPatch>, Fault> {
        let reserved = self.target.volumes.iter().find(|it| self.is_reserved(it));
        let is_usable = |it: &&Volume| may_patch && (!self.is_in_place() || self.is_source(it));
        if let Some(volume) = reserved.or(self.named_volume().filter(is_usable)) {
            let what = format!("PV {}", name(volume));
            self.check_storage(volume, &what)?;
            self.check_neighbors(volume, &what)?;
            let mut patches = bind_to(volume);
            if self.named() != Some(name(volume))
                || !annotation(self.saved, INTENDED_VOLUME).is_empty()
            {
                patches.push(annotate(INTENDED_VOLUME, name(volume)));
            }
            return Ok(patches);
        }
        if let Some(source) = self.restored_source() {
            return Ok(bind_to(source));
        }
        self.check_provisioning()?;
        Ok(Vec::new())
    }

    /// Velero restores a retained PV without data as it is. That suits a share which both clusters mount and no sync copies.
    fn restored_source(&self) -> Option<&'a Volume> {
        let source = self.source()?;
        let is_restored = !self.is_written()
            && self.spec.template.include_cluster_resources != Some(false)
            && source.spec.persistent_volume_reclaim_policy != "Delete"
            && find(&self.target.volumes, "", name(source)).is_none();
        (is_restored && self.class() == source.spec.storage_class_name).then_some(source)
    }

    /// Pruning a volume would erase another PV inside it. A drill must not write into one either.
    fn check_neighbors(&self, volume: &Volume, what: &str) -> Result<(), Fault> {
        // A PVC without data in this backup may have some in the next.
        let stays_unwritten = !self.is_written() && self.entry.state == VolumeState::Excluded;
        if stays_unwritten || (self.is_in_place() && self.is_source(volume)) {
            return Ok(());
        }
        let is_hit = |other: &&Volume| {
            name(*other) != name(volume)
                && (address::contains(volume, other, true)
                    || (self.is_copy() && address::contains(other, volume, true)))
                && !self.shares_on_source(other)
        };
        let Some(other) = self.target.volumes.iter().find(is_hit) else {
            return Ok(());
        };
        let why = format!(
            "would write to {what}, which overlaps PV {}. Bind it to a separate volume",
            name(other)
        );
        Err(self.fault(reason::TARGET_IN_USE, &why))
    }

    /// A PV of the source or the target that may be the same folder under another name of its server, with its cluster.
    fn possible_alias(&self, volume: &Volume) -> Option<(&'a Volume, &'a str)> {
        // A PVC without data in this backup may have some in the next.
        if (!self.is_written() && self.entry.state == VolumeState::Excluded)
            || (self.is_in_place() && self.is_source(volume))
            || address::is_separate(volume)
            || address::has_unique_folder(volume)
        {
            return None;
        }
        let is_production = |source: &&Volume| {
            !self.is_in_place()
                && (self.is_on_source_cluster() || !address::is_separate(source))
                && address::may_overlap(source, volume)
        };
        if let Some(source) = self.sources().iter().find(is_production) {
            let cluster = given(&self.spec.source_cluster).unwrap_or(&self.spec.cluster);
            return Some((source, cluster));
        }
        let is_hit = |other: &&Volume| {
            name(*other) != name(volume)
                && (address::may_contain(volume, other)
                    || (self.is_copy() && address::may_contain(other, volume)))
                && !self.shares_on_source(other)
        };
        let other = self.target.volumes.iter().find(is_hit)?;
        Some((other, self.spec.cluster.as_str()))
    }

    /// Only the user knows whether two names are two servers.
    fn check_aliases(&self, volume: &Volume) -> Result<(), Fault> {
        let Some((other, cluster)) = self.possible_alias(volume) else {
            return Ok(());
        };
        let (own, other) = (name(volume), name(other));
        let why = format!(
            "is bound to PV {own}, which may be the same folder as PV {other} on {cluster}: their paths match, and one server can have several names. If it is, bind the PVC to a separate volume. If not, confirm that with the following command, and Farshore erases all data in PV {own}"
        );
        let confirm = format!("kubectl annotate --overwrite pv {own} {SEPARATE_STORAGE}=true");
        Err(Fault {
            command: Some(words::in_context(&confirm, &self.spec.cluster)),
            ..self.fault(reason::TARGET_IN_USE, &why)
        })
    }

    /// Whether another PV of the target stands for one with which this PVC shares its storage on the source too.
    fn shares_on_source(&self, other: &Volume) -> bool {
        let user = &other.spec.claim_ref;
        let counterpart = self.sources().iter().find(|source| {
            if user.name.is_empty() {
                return !self.is_copy() && name(*source) == name(other);
            }
            let claim = &source.spec.claim_ref;
            user.names(mapped(&self.spec.template, &claim.namespace), &claim.name)
        });
        (counterpart.zip(self.source())).is_some_and(|(it, own)| address::overlaps(it, own, true))
    }

    /// The name of its StorageClass on the target.
    fn class(&self) -> &'a str {
        let asked = match self.live {
            Some(live) => live.spec.storage_class_name.as_deref(),
            None => mapped_class(self.spec, self.saved),
        };
        class_or_default(asked, &self.target.storage_classes)
    }

    /// Whether Kubernetes could bind it to this PV. It prefers that to provisioning a volume.
    fn could_bind(&self, volume: &Volume) -> bool {
        let (asked, has) = (&self.saved["spec"], &volume.spec);
        let size = quantity::bytes(text(&asked["resources"]["requests"]["storage"]));
        let fits = Some(volume.bytes()) >= size
            && (has.volume_mode == "Block") == (asked["volumeMode"] == "Block")
            && items(&asked["accessModes"])
                .all(|mode| has.access_modes.iter().any(|it| mode == it))
            && Deserialize::deserialize(&asked["selector"])
                .ok()
                .is_none_or(|it| matches(&it, volume));
        // The backup does not tell what such a PVC asks for.
        let may_differ = self.live.is_some()
            || ["/spec/resources", "/spec/accessModes", "/spec/selector"]
                .iter()
                .any(|path| last_patch(self.spec, CLAIM.plural, self.saved, path).is_some());
        volume.is_available() && has.storage_class_name == self.class() && (fits || may_differ)
    }

    /// Checks that a PVC for which nothing is prepared gets a new volume.
    fn check_provisioning(&self) -> Result<(), Fault> {
        let (there, claim) = (&self.entry.namespace, &self.entry.pvc);
        let class = find(&self.target.storage_classes, "", self.class());
        let cannot_provision = match class {
            Some(class) => class["provisioner"] == "kubernetes.io/no-provisioner",
            // A class that the source provisions from may just not be installed yet. Its pending PVC reports that.
            None => self
                .source()
                .is_some_and(|it| it.is_static() || self.class().is_empty()),
        };
        let why = if let Some(other) = self.target.volumes.iter().find(|it| self.could_bind(it)) {
            self.check_storage(other, &format!("PV {}", name(other)))?;
            format!(
                "could bind PV {}, which was not prepared for it",
                name(other)
            )
        } else if cannot_provision && self.is_written() {
            "has no PV that was prepared for it".into()
        } else {
            if let Some(volume) = class.and_then(|it| address::predicted(it, there, claim)) {
                let what = format!("a folder of StorageClass {}", self.class());
                self.check_storage(&volume, &what)?;
                self.check_neighbors(&volume, &what)?;
            }
            return Ok(());
        };
        let why = format!(
            "{why}. Reserve a PV whose files may be erased, with spec.claimRef {{namespace: {there}, name: {claim}}} and no uid. Or map the PVC to another StorageClass"
        );
        Err(self.fault(reason::TARGET_PVC_NOT_READY, &why))
    }
}
