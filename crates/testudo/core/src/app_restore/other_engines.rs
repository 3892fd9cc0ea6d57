//! A restore of data leaves out the PVCs that Site Recovery or Ramen protects, with the pods that bring them along.
//!
//! A PVC stays in the plan if a pod of the instance mounts it, and the restore is then refused: a failover would start that
//! pod without its data.

use std::collections::{BTreeMap, BTreeSet};

use farshore_common::object::{Object, labels, name, namespace, path};
use farshore_common::projection::{Claim, Pod};
use farshore_common::words;
use farshore_testudo_api::velero::RestoreSpec;
use serde::Deserialize;
use serde_json::Value;

use crate::kinds::{PERSISTENT_VOLUME_CLAIM as CLAIM, POD};
use crate::other_engines::{is_their_pod, protector};
use crate::selectors::require_in_restore;

/// What was taken out of a backup.
#[derive(Clone, Debug, Default)]
pub(super) struct OtherEngines {
    /// Each PVC, with its engine.
    claims: Vec<String>,
    /// Labels that only those PVCs and pods have. Velero can leave an object out by nothing else.
    labels: BTreeSet<(String, String)>,
}

impl OtherEngines {
    /// `backup` has the objects by their plural.
    pub(super) fn take_from(backup: &mut BTreeMap<&'static str, Vec<Value>>) -> Self {
        let of = |plural: &str| backup.get(plural).map_or(&[][..], Vec::as_slice);
        let mut taken = Self::default();
        let saved = of(CLAIM.plural).iter().chain(of(POD.plural));
        if saved.into_iter().all(|object| protector(object).is_none()) {
            return taken;
        }
        let claims: Vec<Claim> = typed(of(CLAIM.plural));
        let (mut their_pods, mut own_pods): (Vec<Pod>, Vec<Pod>) = typed(of(POD.plural))
            .into_iter()
            .partition(|pod| is_their_pod(pod, &claims));
        let own_claims = claims.iter().filter(|claim| protector(claim).is_none());
        let mut kept = BTreeSet::from_iter(own_claims.flat_map(|claim| pairs(claim)));
        kept.extend(own_pods.iter().flat_map(|pod| pairs(pod)));
        let mut take = |object: &dyn Object| {
            // The engine's label first, since it is the same for all objects of one workload.
            let key = protector(object).and_then(|engine| engine.label());
            let own = pairs(object).into_iter().filter(|it| !kept.contains(it));
            let label = own.min_by_key(|(other, _)| Some(other.as_str()) != key);
            taken.labels.extend(label.clone());
            label.is_some()
        };
        own_pods.extend(their_pods.extract_if(.., |pod| !take(pod)));
        let mut their_claims = Vec::new();
        for claim in &claims {
            let mounts = |pod: &Pod| namespace(pod) == namespace(claim) && pod.uses(name(claim));
            if let Some(engine) = protector(claim)
                && !own_pods.iter().any(mounts)
                && take(claim)
            {
                their_claims.push((path(claim), engine));
            }
        }
        let mut remove = |plural, paths: Vec<String>| {
            let objects = backup.entry(plural).or_default();
            objects.retain(|object| !paths.contains(&path(object)));
        };
        remove(POD.plural, their_pods.iter().map(path).collect());
        remove(
            CLAIM.plural,
            their_claims
                .iter()
                .map(|(claim, _)| claim.clone())
                .collect(),
        );
        taken.claims = (their_claims.iter())
            .map(|(claim, engine)| format!("PVC {claim} ({engine})"))
            .collect();
        taken
    }

    /// Narrows the template of a restore. Returns the sentence that names what it no longer takes.
    pub(super) fn narrow(&self, template: &mut RestoreSpec) -> Option<String> {
        for (key, value) in &self.labels {
            require_in_restore(template, key, "NotIn", &[value]);
        }
        (!self.claims.is_empty()).then(|| {
            format!(
                "Left out, because another engine protects them: {}.",
                words::list(&self.claims)
            )
        })
    }
}

fn pairs(object: &dyn Object) -> Vec<(String, String)> {
    labels(object).into_owned().into_iter().collect()
}

fn typed<'a, T: Deserialize<'a>>(objects: &'a [Value]) -> Vec<T> {
    (objects.iter())
        .filter_map(|object| T::deserialize(object).ok())
        .collect()
}
