//! Which PersistentVolume a restored PVC gets. A restore overwrites and prunes that volume, and Kubernetes binds a PVC to any
//! available PV that fits. So a new PVC gets a PV that was prepared for it, or a newly provisioned one, or is not created.

use std::collections::BTreeSet;

use farshore_common::object::{
    annotation, creation_time, find, is_deleted, items, label, matches, name, namespace, text, uid,
};
use farshore_common::projection::Claim;
use farshore_common::{quantity, words};
use farshore_testudo_api::app_restore::{
    AppRestoreSpec, INTENDED_VOLUME, Part, Volume, VolumeState, reason,
};
use farshore_testudo_api::restore_policy::{JsonPatch, ResourceModifierRule};
use farshore_testudo_api::velero;
use serde::Deserialize;
use serde_json::{Value, json};

use super::left_out::other_engine;
use super::plan::{last_patch, mapped, mapped_class, only_for};
use super::{Observed, Plan, Target, storage};
use crate::kinds::{PERSISTENT_VOLUME, PERSISTENT_VOLUME_CLAIM as CLAIM};
use crate::modifiers::system::{annotate, patch, rule};
use crate::readiness::Fault;
use crate::volumes::{claim_name, entry};

const VOLUME_NAME: &str = "/spec/volumeName";
/// Value of [`INTENDED_VOLUME`] for a PVC that was left to a provisioner. No PV can have this name.
const PROVISIONED: &str = "Provisioned";

/// A PVC that a restore creates or writes to.
struct Binding<'a> {
    spec: &'a AppRestoreSpec,
    plan: &'a Plan,
    target: &'a Target,
    entry: &'a Volume,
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
        let is_created = live.is_none() && spec.standby == Some(Part::Data);
        (is_created || entry.state.is_carried()).then_some(Binding {
            spec,
            plan,
            target,
            entry,
            saved,
            live,
        })
    });
    all.collect()
}

/// Whether a PVC has yet to bind, so that the target's PVs must be listed.
pub fn has_unbound(spec: &AppRestoreSpec, plan: &Plan, target: &Target) -> bool {
    (bindings(spec, plan, target).iter()).any(|it| it.bound().is_none())
}

/// The PVs to read where they are not listed. There are none for dynamically provisioned disks.
pub fn volumes_to_read(spec: &AppRestoreSpec, plan: &Plan, target: &Target) -> BTreeSet<String> {
    let mut names = BTreeSet::new();
    for binding in bindings(spec, plan, target) {
        if binding.bound().is_some_and(|it| binding.has_own_disk(it)) {
            continue;
        }
        names.extend(binding.bound().map(|it| it.spec.volume_name.clone()));
        names.extend(binding.named().map(String::from));
    }
    names
}

/// The rules that bind the new PVCs, or why a volume is not known to be the intended one.
pub(super) fn rules(
    observed: &Observed,
    plan: &Plan,
    target: &Target,
) -> Result<Vec<ResourceModifierRule>, Fault> {
    // Velero takes one ConfigMap of modifiers.
    let may_modify = observed.resource_modifier.is_none();
    let mut rules = Vec::new();
    for binding in bindings(&observed.restore.spec, plan, target) {
        binding.check_engine()?;
        if let Some(live) = binding.bound() {
            binding.check_bound(live)?;
            continue;
        }
        let may_patch = may_modify && binding.live.is_none();
        let patches = binding.choose(may_patch)?;
        if may_patch && !patches.is_empty() {
            rules.push(only_for(binding.saved, rule(CLAIM.plural, patches)));
        }
    }
    Ok(rules)
}

fn is_static(volume: &Value) -> bool {
    annotation(volume, "pv.kubernetes.io/provisioned-by").is_empty()
}

/// Provisioners name a volume after the UID of its PVC, with a prefix of their choice.
fn is_provisioned_for(claim: &Claim) -> bool {
    !uid(claim).is_empty() && claim.spec.volume_name.ends_with(uid(claim))
}

fn is_available(volume: &Value) -> bool {
    volume["spec"]["claimRef"].is_null() && !is_deleted(volume)
}

fn bind_to(volume: &Value) -> Vec<JsonPatch> {
    let class = json!(text(&volume["spec"]["storageClassName"])).to_string();
    vec![
        patch("add", VOLUME_NAME, name(volume)),
        patch("add", "/spec/storageClassName", &class),
    ]
}

impl<'a> Binding<'a> {
    fn bound(&self) -> Option<&'a Claim> {
        self.live.filter(|it| !it.spec.volume_name.is_empty())
    }

    fn sources(&self) -> &'a [Value] {
        self.plan.contents.of(PERSISTENT_VOLUME)
    }

    /// Its PV in the backup.
    fn source(&self) -> Option<&'a Value> {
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

    fn has_own_disk(&self, live: &Claim) -> bool {
        is_provisioned_for(live) && !self.source().is_some_and(storage::is_share)
    }

    /// The PV that the user has named for it, in a rule or in the PVC. A name that Kubernetes or an earlier restore chose
    /// means nothing on another cluster.
    fn named(&self) -> Option<&'a str> {
        let by_rule = last_patch(self.spec, CLAIM.plural, self.saved, VOLUME_NAME);
        if let Some(named) = by_rule.and_then(|patch| patch.value.as_deref()) {
            return Some(named.trim_matches('"')).filter(|it| !it.is_empty());
        }
        let source = self.source().filter(|it| is_static(it))?;
        let is_chosen = ["pv.kubernetes.io/bound-by-controller", INTENDED_VOLUME]
            .iter()
            .any(|key| !annotation(self.saved, key).is_empty());
        (!self.is_copy() && (!is_chosen || self.is_in_place())).then(|| name(source))
    }

    /// That PV, if this PVC could bind it.
    fn named_volume(&self) -> Option<&'a Value> {
        let volume = find(&self.target.volumes, "", self.named()?)?;
        (is_available(volume) || self.is_reserved(volume)).then_some(volume)
    }

    fn is_reserved(&self, volume: &Value) -> bool {
        let claim = &volume["spec"]["claimRef"];
        claim["namespace"] == self.entry.namespace
            && claim["name"] == self.entry.pvc
            && ["", self.live.map_or("", uid)].contains(&text(&claim["uid"]))
            && !is_deleted(volume)
    }

    fn fault(&self, reason: &'static str, why: &str) -> Fault {
        Fault::new(reason, format!("{} {why}", claim_name(self.entry)))
    }

    /// Two engines would overwrite each other's replica, and each could start the workload on another cluster.
    fn check_engine(&self) -> Result<(), Fault> {
        let mut engine = self.live.and_then(|it| other_engine(it));
        if self.spec.standby.is_some() && !self.is_in_place() {
            engine = engine.or(other_engine(self.saved));
        } else if self.spec.standby.is_none() && self.is_in_place() {
            return Ok(());
        }
        let Some(engine) = engine else { return Ok(()) };
        let why =
            format!("is protected by {engine}. Leave it and its workload out with a labelSelector");
        Err(self.fault(reason::TARGET_IN_USE, &why))
    }

    /// `what` names the volume.
    fn check_storage(&self, volume: &Value, what: &str) -> Result<(), Fault> {
        if self.is_in_place() || !self.is_written() {
            return Ok(());
        }
        let is_shared = |it: &&Value| storage::overlaps(it, volume, self.is_on_source_cluster());
        let Some(source) = self.sources().iter().find(is_shared) else {
            return Ok(());
        };
        let why = format!(
            "would write to {what}, which overlaps the source's own storage (PV {}). Bind it to a separate volume",
            name(source)
        );
        Err(self.fault(reason::TARGET_IN_USE, &why))
    }

    /// A PVC that the user or an earlier release has bound is adopted, unless there is evidence against its volume.
    fn check_bound(&self, live: &Claim) -> Result<(), Fault> {
        let bound = live.spec.volume_name.as_str();
        if self.has_own_disk(live) {
            return Ok(());
        }
        let Some(volume) = find(&self.target.volumes, "", bound) else {
            let why =
                format!("names PV {bound}, which does not exist. Create the PV, or delete the PVC");
            return Err(self.fault(reason::TARGET_PVC_NOT_READY, &why));
        };
        self.check_storage(volume, &format!("PV {bound}"))?;
        let intended = annotation(live, INTENDED_VOLUME);
        if intended == bound || is_provisioned_for(live) {
            return Ok(());
        }
        let is_restored = !label(live, velero::BACKUP_NAME).is_empty();
        let is_new = !is_static(volume) && creation_time(volume) >= creation_time(live);
        let evidence = if self.is_in_place() {
            if is_new || self.is_source(volume) {
                return Ok(());
            }
            "the backup was taken of other storage".into()
        } else if intended == PROVISIONED && !is_new {
            "it was meant to get a new volume".into()
        } else if !["", PROVISIONED].contains(&intended) {
            format!("it was meant to get PV {intended}")
        } else if is_restored
            && let Some(named) = self.named_volume().filter(|it| name(*it) != bound)
        {
            format!("PV {} was prepared for it", name(named))
        } else {
            return Ok(());
        };
        let accept = format!(
            "annotate --overwrite pvc {} {INTENDED_VOLUME}={bound}",
            name(live)
        );
        let why = format!(
            "is bound to PV {bound}, but {evidence}. Bind it to its own volume. Only if all files in {bound} may be erased, accept it ({})",
            words::kubectl(&self.spec.cluster, namespace(live), &accept)
        );
        Err(self.fault(reason::TARGET_IN_USE, &why))
    }

    /// Whether a PV of the source's cluster is the one that was backed up, even if its object was recreated.
    fn is_source(&self, volume: &Value) -> bool {
        self.source().is_none_or(|source| {
            (!uid(source).is_empty() && uid(source) == uid(volume))
                || (storage::contains(source, volume, true)
                    && storage::contains(volume, source, true))
        })
    }

    /// The patches for a PVC that has no volume yet. Without `may_patch`, only a reservation directs its binding.
    fn choose(&self, may_patch: bool) -> Result<Vec<JsonPatch>, Fault> {
        let reserved = self.target.volumes.iter().find(|it| self.is_reserved(it));
        let is_usable = |it: &&Value| may_patch && (!self.is_in_place() || self.is_source(it));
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
        let mut patches = Vec::new();
        match self.restored_source() {
            Some(source) if is_static(source) => patches = bind_to(source),
            Some(_) => {}
            None => self.check_provisioning()?,
        }
        if self.spec.standby.is_some() {
            patches.push(annotate(INTENDED_VOLUME, PROVISIONED));
        }
        Ok(patches)
    }

    /// Velero restores a retained PV without data as it is. That suits a share which both clusters mount and no sync copies.
    fn restored_source(&self) -> Option<&'a Value> {
        let source = self.source()?;
        let is_restored = !self.is_written()
            && self.spec.template.include_cluster_resources != Some(false)
            && source["spec"]["persistentVolumeReclaimPolicy"] != "Delete"
            && find(&self.target.volumes, "", name(source)).is_none();
        (is_restored && self.class() == text(&source["spec"]["storageClassName"])).then_some(source)
    }

    /// Pruning a volume would erase another PV inside it. A drill must not write into one either.
    fn check_neighbors(&self, volume: &Value, what: &str) -> Result<(), Fault> {
        // A PVC without data in this backup may have some in the next.
        let stays_unwritten = !self.is_written() && self.entry.state == VolumeState::Excluded;
        if stays_unwritten || (self.is_in_place() && self.is_source(volume)) {
            return Ok(());
        }
        let is_hit = |other: &&Value| {
            name(*other) != name(volume)
                && (storage::contains(volume, other, true)
                    || (self.is_copy() && storage::contains(other, volume, true)))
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

    /// Whether another PV of the target stands for one with which this PVC shares its storage on the source too.
    fn shares_on_source(&self, other: &Value) -> bool {
        let user = &other["spec"]["claimRef"];
        let counterpart = self.sources().iter().find(|source| {
            if user.is_null() {
                return !self.is_copy() && name(*source) == name(other);
            }
            let claim = &source["spec"]["claimRef"];
            user["name"] == claim["name"]
                && user["namespace"] == mapped(&self.spec.template, text(&claim["namespace"]))
        });
        (counterpart.zip(self.source())).is_some_and(|(it, own)| storage::overlaps(it, own, true))
    }

    /// The name of its StorageClass on the target.
    fn class(&self) -> &'a str {
        let given = match self.live {
            Some(live) => live.spec.storage_class_name.as_deref(),
            None => mapped_class(self.spec, self.saved),
        };
        let is_default =
            |it: &&Value| annotation(*it, "storageclass.kubernetes.io/is-default-class") == "true";
        let default = self.target.storage_classes.iter().find(is_default);
        given.or(default.map(name)).unwrap_or_default()
    }

    /// Whether Kubernetes could bind it to this PV. It prefers that to provisioning a volume.
    fn could_bind(&self, volume: &Value) -> bool {
        let (asked, has) = (&self.saved["spec"], &volume["spec"]);
        let size = |it: &Value| quantity::bytes(text(&it["storage"]));
        let fits = size(&has["capacity"]) >= size(&asked["resources"]["requests"])
            && (has["volumeMode"] == "Block") == (asked["volumeMode"] == "Block")
            && items(&asked["accessModes"])
                .all(|mode| items(&has["accessModes"]).any(|it| it == mode))
            && Deserialize::deserialize(&asked["selector"])
                .ok()
                .is_none_or(|it| matches(&it, volume));
        // The backup does not tell what such a PVC asks for.
        let may_differ = self.live.is_some()
            || ["/spec/resources", "/spec/accessModes", "/spec/selector"]
                .iter()
                .any(|path| last_patch(self.spec, CLAIM.plural, self.saved, path).is_some());
        is_available(volume)
            && text(&has["storageClassName"]) == self.class()
            && (fits || may_differ)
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
                .is_some_and(|it| is_static(it) || self.class().is_empty()),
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
            if let Some(volume) = class.and_then(|it| storage::predicted(it, there, claim)) {
                let what = format!("a folder of StorageClass {}", self.class());
                self.check_storage(&volume, &what)?;
                self.check_neighbors(&volume, &what)?;
            }
            return Ok(());
        };
        let mut why = format!(
            "{why}. Reserve a PV whose files may be erased, with spec.claimRef {{namespace: {there}, name: {claim}}} and no uid. Or map the PVC to another StorageClass"
        );
        if self.target.volume_list_forbidden {
            why.push_str(". To let Testudo find a reserved PV, apply charts/testudo-access.yaml");
        }
        Err(self.fault(reason::TARGET_PVC_NOT_READY, &why))
    }
}
