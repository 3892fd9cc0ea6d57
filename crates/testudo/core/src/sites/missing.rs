//! The PVCs that the other cluster could never bind, because it lacks their StorageClass.
//!
//! This is judged before anything is copied, so only what is certain counts. The restore judges the rest, with the backup.

use farshore_common::object::{find, label, name, namespace, path, phase};
use farshore_common::projection::{Claim, Pod};
use farshore_common::storage::Volume;
use farshore_common::words;

use super::Mapping;
use crate::application::excludes;
use crate::modifiers::ClassKind;

/// A PVC of the source, and the class that it would ask the target for.
#[derive(Clone, Copy, Debug)]
pub struct MissingClass<'a> {
    pub claim: &'a Claim,
    pub class: &'a str,
}

/// The PVCs whose mapped class is not among those of the target. Some of them may not [need](Storage::needs) it.
pub fn classes<'a>(
    mapping: Mapping<'a>,
    claims: &[&'a Claim],
    on_target: &[String],
) -> Vec<MissingClass<'a>> {
    if has_own_claim_rules(mapping) {
        return Vec::new();
    }
    let mut missing = Vec::new();
    for &claim in claims {
        let class = mapping.class(ClassKind::Storage, namespace(claim), claim.class());
        if !class.is_empty() && !on_target.iter().any(|known| known == class) {
            missing.push(MissingClass { claim, class });
        }
    }
    missing
}

/// Such a rule may choose another class, or a volume.
fn has_own_claim_rules(mapping: Mapping) -> bool {
    let policy = mapping.policy.into_iter();
    let mut rules = policy.flat_map(|policy| {
        policy
            .modifier_rules
            .iter()
            .chain(&policy.modifier_rule_snapshot)
    });
    rules.any(|rule| {
        let resource = &rule.conditions.group_resource;
        resource.starts_with("persistentvolumeclaims") || resource.contains('*')
    })
}

/// What shows whether a PVC can do without its class.
#[derive(Clone, Debug, Default)]
pub struct Storage {
    /// The source's StorageClasses. Any other class name only pairs a PVC with a static PV.
    pub source_classes: Vec<String>,
    /// The source's pods.
    pub pods: Vec<Pod>,
    pub target_claims: Vec<Claim>,
    pub target_volumes: Vec<Volume>,
}

impl Storage {
    /// Whether the PVC has data to copy, and the target has no volume that it could get.
    pub fn needs(&self, missing: &MissingClass) -> bool {
        let claim = missing.claim;
        let (within, named) = (namespace(claim), name(claim));
        let offers = |pod: &Pod| {
            namespace(pod) == within
                && pod
                    .claims()
                    .any(|(volume, source)| source.claim_name == named && !excludes(pod, volume))
        };
        let could_get = |volume: &Volume| {
            volume.spec.claim_ref.names(within, named)
                || (volume.is_available()
                    && (volume.spec.storage_class_name == missing.class
                        || name(volume) == claim.spec.volume_name))
        };
        phase(claim) == "Bound"
            && label(claim, "velero.io/exclude-from-backup") != "true"
            && self
                .source_classes
                .iter()
                .any(|known| known == claim.class())
            && self.pods.iter().any(offers)
            && find(&self.target_claims, within, named).is_none_or(|live| phase(live) != "Bound")
            && !self.target_volumes.iter().any(could_get)
    }
}

/// One sentence for each class.
pub fn sentences(target: &str, missing: &[MissingClass]) -> String {
    let mut sorted = missing.to_vec();
    sorted.sort_by_key(|one| one.class);
    let sentences = sorted.chunk_by(|a, b| a.class == b.class).map(|same| {
        let claims = words::list_by(same, |one| path(one.claim));
        format!(
            "Cluster {target} has no StorageClass {} for PVC {claims}.",
            same[0].class
        )
    });
    Vec::from_iter(sentences).join(" ")
}
