//! The objects that the application's objects name.

use std::collections::BTreeSet;

use farshore_common::needs::{References, problems};
use farshore_common::object::{annotation, is_deleted, path, phase};
use farshore_common::pod::{Need, Reference};
use farshore_common::projection::Claim;
use farshore_common::text::shell;
use farshore_common::{Problem, words};
use k8s_openapi::api::networking::v1::Ingress;
use k8s_openapi::api::rbac::v1::RoleBinding;

use super::{Launch, Observed, Report, Severity, Standby, is_restoring};
use crate::kinds;

/// The application's objects on one cluster.
#[derive(Clone, Debug, Default)]
pub struct Objects {
    pub launches: Vec<Launch>,
    /// All PVCs of its namespaces.
    pub claims: Vec<Claim>,
    pub ingresses: Vec<Ingress>,
    pub role_bindings: Vec<RoleBinding>,
}

impl Objects {
    /// All that they name.
    pub fn references(&self) -> BTreeSet<Reference> {
        self.users().0.into_keys().collect()
    }

    pub(super) fn users(&self) -> References {
        let mut all = References::default();
        for launch in &self.launches {
            launch.add_references(&self.claims, &mut all);
        }
        self.ingresses.iter().for_each(|it| all.add_ingress(it));
        self.role_bindings
            .iter()
            .for_each(|it| all.add_role_binding(it));
        all
    }
}

pub(super) fn judge(seen: &Observed, standby: &Standby, report: &mut Report) {
    let source = seen.needs.source.as_ref();
    let launches = standby.objects.launches.iter();
    let launched: BTreeSet<_> = launches
        .map(|launch| launch.reference().to_string())
        .collect();
    for (reference, (need, mut users)) in standby.objects.users().0 {
        let key = reference.to_string();
        users.retain(|user| {
            launched.contains(user) || source.is_none_or(|source| source.referrers.contains(user))
        });
        if users.is_empty()
            || !standby.absent.contains(&reference)
            || (need < Need::Start && source.is_some_and(|source| source.dangling.contains(&key)))
        {
            continue;
        }
        let was_classless = reference.kind == kinds::INGRESS_CLASS
            && source.is_some_and(|source| users.is_subset(&source.classless));
        let users = words::list(&Vec::from_iter(users));
        let problem = problems::lacks(seen.source, seen.target, &reference, &users);
        if source.is_some_and(|source| source.claims.contains(&key)) {
            report.add(Severity::Restorable, seen.sync_again(problem.run("")));
            continue;
        }
        let severity = if need == Need::Later || was_classless {
            Severity::Differs
        } else if !reference.namespace.is_empty() && is_restoring(seen.resources) {
            report.unsettled = true;
            Severity::Restorable
        } else {
            Severity::Missing
        };
        report.add(severity, problem.advise(remedy(&reference)));
    }
    judge_claims(seen, standby, report);
}

fn remedy(reference: &Reference) -> &'static str {
    match reference.kind {
        kinds::STORAGE_CLASS => "Create it there, or set restorePolicy.storageClassMapping",
        kinds::INGRESS_CLASS => "Create it there, or set restorePolicy.ingressClassMapping",
        kinds::CSI_DRIVER => "",
        kinds::PERSISTENT_VOLUME_CLAIM => "Create it there, or include it in the instance and sync",
        _ if reference.namespace.is_empty() => "Syncs do not copy cluster-scoped objects",
        _ => "Check that the instance's filters include it and sync, or copy it",
    }
}

/// PVCs that no class would provision, and those that have lost their volume.
fn judge_claims(seen: &Observed, standby: &Standby, report: &mut Report) {
    let has_default = standby.storage_classes.iter().any(|class| {
        [
            "storageclass.kubernetes.io",
            "storageclass.beta.kubernetes.io",
        ]
        .iter()
        .any(|domain| annotation(class, &format!("{domain}/is-default-class")) == "true")
    });
    for launch in &standby.objects.launches {
        for (claim, need) in launch.claims(&standby.objects.claims) {
            let is_classless = claim.spec.storage_class_name.is_none()
                && annotation(&claim, "volume.beta.kubernetes.io/storage-class").is_empty();
            let fact = launch.cannot_start(seen.target);
            let problem = if phase(&claim) == "Lost" && !is_deleted(&claim) {
                Problem::new(fact, format!("PVC {} has lost its volume", path(&claim)))
                    .advise("Delete the PVC there, then sync the data")
                    .run(seen.on_standby(format_args!("-n {} get pvc", shell(launch.namespace()))))
            } else if need == Need::Start && is_classless && !has_default {
                Problem::new(
                    fact,
                    "one of its PVCs names no class, and there is no default StorageClass",
                )
                .run(seen.on_standby("get storageclasses"))
            } else {
                continue;
            };
            report.add(Severity::Missing, problem);
        }
    }
}
