//! The objects that the application's objects name.

use std::collections::{BTreeMap, BTreeSet};

use farshore_common::object::{annotation, find, is_deleted, items, namespace, path, phase, text};
use farshore_common::pod::{Need, Reference};
use farshore_common::projection::Claim;
use farshore_common::text::shell;
use farshore_common::{Problem, pod, words};
use serde::Deserialize;
use serde_json::Value;

use super::{Launch, Observed, Report, Severity, Standby, is_restoring};
use crate::kinds;

impl Observed<'_> {
    /// The command that copies an object to the standby.
    pub(super) fn copy_command(&self, object: &Reference) -> String {
        let scope = match object.namespace.as_str() {
            "" => String::new(),
            namespace => format!("-n {} ", shell(namespace)),
        };
        format!(
            "kubectl --context {} {scope}get {} {} -o yaml | {}",
            shell(self.source),
            object.kind.kind.to_lowercase(),
            shell(&object.name),
            self.on_standby("create -f -"),
        )
    }
}

/// The application's objects on one cluster.
#[derive(Clone, Debug, Default)]
pub struct Objects {
    pub launches: Vec<Launch>,
    /// All PVCs of its namespaces.
    pub claims: Vec<Claim>,
    pub ingresses: Vec<Value>,
    pub role_bindings: Vec<Value>,
}

/// Who names a reference, and the most that any of them depends on it.
type Users = BTreeMap<Reference, (Need, BTreeSet<String>)>;

impl Objects {
    /// All that they name.
    pub fn references(&self) -> BTreeSet<Reference> {
        self.users().into_keys().collect()
    }

    pub(super) fn users(&self) -> Users {
        let mut all = Users::new();
        let mut add = |reference: Reference, need: Need, user: String| {
            if !reference.name.is_empty() {
                let (most, users) = all.entry(reference).or_default();
                *most = need.max(*most);
                users.insert(user);
            }
        };
        for launch in &self.launches {
            let most = if launch.is_batch() {
                Need::Work
            } else {
                Need::Start
            };
            for (reference, need) in self.of_launch(launch) {
                add(reference, need.min(most), launch.reference().to_string());
            }
        }
        for ingress in &self.ingresses {
            let (spec, user) = (&ingress["spec"], format!("Ingress {}", path(ingress)));
            let class = Reference::new(kinds::INGRESS_CLASS, "", text(&spec["ingressClassName"]));
            add(class, Need::Work, user.clone());
            for tls in items(&spec["tls"]) {
                let secret =
                    Reference::new(kinds::SECRET, namespace(ingress), text(&tls["secretName"]));
                add(secret, Need::Work, user.clone());
            }
        }
        for binding in &self.role_bindings {
            let role = &binding["roleRef"];
            let role = role_of(text(&role["kind"]), namespace(binding), text(&role["name"]));
            add(role, Need::Work, format!("RoleBinding {}", path(binding)));
        }
        all
    }

    fn of_launch(&self, launch: &Launch) -> Vec<(Reference, Need)> {
        let named = pod::dependencies(&launch.pod()).into_iter();
        let mut all = Vec::from_iter(named.map(|it| (it.reference, it.need)));
        // The StatefulSet creates these.
        let own: Vec<_> = launch.claim_templates(launch.ordinals().start).collect();
        all.retain(|(r, _)| {
            r.kind != kinds::PERSISTENT_VOLUME_CLAIM
                || own.iter().all(|(_, claim)| *claim != r.name)
        });
        for (claim, need) in self.claims_of(launch) {
            all.push((
                Reference::new(kinds::STORAGE_CLASS, "", claim.class()),
                need,
            ));
        }
        all
    }

    /// The PVCs of a launch, and the templates of those that do not exist, each with its need of a class.
    fn claims_of(&self, launch: &Launch) -> Vec<(Claim, Need)> {
        let mut all = Vec::new();
        for ordinal in launch.ordinals() {
            for volume in items(&launch.pod_at(ordinal)["spec"]["volumes"]) {
                let name = text(&volume["persistentVolumeClaim"]["claimName"]);
                let mut templates = launch.claim_templates(ordinal);
                let template = templates
                    .find(|(_, claim)| claim == name)
                    .map(|(template, _)| template);
                match find(&self.claims, launch.namespace(), name) {
                    Some(claim) if phase(claim) == "Bound" => {
                        all.push((claim.clone(), Need::Later))
                    }
                    Some(claim) => all.push((claim.clone(), Need::Start)),
                    None => {
                        let template =
                            template.or(volume.pointer("/ephemeral/volumeClaimTemplate"));
                        let claim = template.and_then(|it| Claim::deserialize(it).ok());
                        all.extend(claim.map(|claim| (claim, Need::Start)));
                    }
                }
            }
        }
        all
    }
}

pub(super) fn judge(seen: &Observed, standby: &Standby, report: &mut Report) {
    let source = seen.needs.source.as_ref();
    let launches = standby.objects.launches.iter();
    let launched: BTreeSet<_> = launches
        .map(|launch| launch.reference().to_string())
        .collect();
    for (reference, (need, mut users)) in standby.objects.users() {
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
        let problem = Problem::new(
            format!("Cluster {} lacks {reference}", seen.target),
            format!("it is needed by {}", words::list(&Vec::from_iter(users))),
        );
        if source.is_some_and(|source| source.claims.contains(&key)) {
            report.add(Severity::Restorable, seen.sync_again(problem));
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
        report.add(severity, remedy(seen, &reference, problem));
    }
    judge_claims(seen, standby, report);
}

fn remedy(seen: &Observed, reference: &Reference, problem: Problem) -> Problem {
    let list = seen.on_standby(format_args!("get {}", reference.kind.plural));
    match reference.kind {
        kinds::STORAGE_CLASS => problem
            .advise("Create it there, or set restorePolicy.storageClassMapping")
            .run(list),
        kinds::INGRESS_CLASS => problem
            .advise("Create it there, or set restorePolicy.ingressClassMapping")
            .run(list),
        kinds::CSI_DRIVER => problem.advise("Install the driver there").run(list),
        kinds::PERSISTENT_VOLUME_CLAIM => problem
            .advise("Create it there, or include it in the instance and sync")
            .run(format!("{list} -n {}", shell(&reference.namespace))),
        _ if reference.namespace.is_empty() => problem
            .advise("Syncs do not copy cluster-scoped objects")
            .run(seen.copy_command(reference)),
        _ => problem
            .advise("Check that the instance's filters include it and sync, or copy it")
            .run(seen.copy_command(reference)),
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
        for (claim, need) in standby.objects.claims_of(launch) {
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

/// The role of a binding in this namespace.
pub(super) fn role_of(kind: &str, namespace: &str, name: &str) -> Reference {
    match kind {
        "Role" => Reference::new(kinds::ROLE, namespace, name),
        _ => Reference::new(kinds::CLUSTER_ROLE, "", name),
    }
}
