//! The condition Recoverable: whether the other cluster would have all that the application needs.
//!
//! A primary names what its selectors leave out, and puts what its capture needs of a cluster into `status.needs`. The hub
//! passes that to the secondary, which names what its cluster lacks.

mod captured;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::sync::Arc;

pub use captured::Captured;
use farshore_common::conditions::Truth;
use farshore_common::internal_registry::Image;
use farshore_common::inventory::Id;
use farshore_common::meta::annotation;
use farshore_common::needs::{Api, References, problems};
use farshore_common::object::{find, is_deleted, namespace, path};
use farshore_common::pod::{Need, Reference};
use farshore_common::projection::Pod;
use farshore_common::text::shell;
use farshore_common::{Cause, Problem, words};
use farshore_ramen_api::conditions::RECOVERABLE;
use farshore_ramen_api::inventory::{NeededObject, Needs};
use farshore_ramen_api::meta::annotations::{DESTINATION, IGNORE_NEEDS, PRIMARY_CLUSTER};

use super::{Observed, POLL, Pass, doubts, inventory, user_ranges};
use crate::kinds::{self, Kind, PERSISTENT_VOLUME_CLAIM};

/// The kinds that a secondary looks up. Its StorageClasses are those of templates: the hub compares those of protected PVCs.
const OF_CLUSTER: [Kind; 6] = [
    kinds::STORAGE_CLASS,
    kinds::PRIORITY_CLASS,
    kinds::RUNTIME_CLASS,
    kinds::CSI_DRIVER,
    kinds::INGRESS_CLASS,
    kinds::CLUSTER_ROLE,
];

/// The kind of a needed object that is an image of the internal registry.
const IMAGE: &str = "Image";

/// What was read for the check.
#[derive(Clone, Debug, Default)]
pub struct Check {
    /// The pods of [`Observed::partly_protected`].
    pub pods: Vec<Pod>,
    /// The capture of [`Observed::capture_to_check`].
    pub captured: Option<Arc<Captured>>,
    /// That of [`Observed::capture_to_restore`], if it could be read.
    pub restoring: Option<Arc<Captured>>,
    /// The APIs of [`Observed::asked_needs`] that the cluster does not serve.
    pub unserved: Vec<Api>,
    /// Its objects that the cluster lacks.
    pub absent: BTreeSet<Reference>,
    /// Its images that the cluster's internal registry lacks.
    pub absent_images: BTreeSet<Image>,
    /// Why not all of this could be read.
    pub error: Option<Cause>,
}

struct Finding {
    /// What `ignore-needs` calls its subject.
    need: String,
    problem: Problem,
    /// Whether a relocation would lose data or leave the application down. Only such a finding may hold one.
    is_certain: bool,
}

impl Finding {
    fn warning(problem: Problem) -> Self {
        Self {
            need: String::new(),
            problem,
            is_certain: false,
        }
    }

    fn of_need(need: &str, problem: Problem, is_certain: bool) -> Self {
        let advice =
            format!("To go without it, add \"{need}\" to the DRPC's annotation {IGNORE_NEEDS}");
        Self {
            need: need.into(),
            problem: problem.advise(advice),
            is_certain,
        }
    }
}

/// None for a kind that is not looked up.
pub fn reference(object: &NeededObject) -> Option<Reference> {
    let kind = OF_CLUSTER.into_iter().find(|it| it.kind == object.kind)?;
    Some(Reference::new(kind, "", &object.name))
}

/// None for any other kind of need.
pub fn image(object: &NeededObject) -> Option<Image> {
    if object.kind != IMAGE {
        return None;
    }
    Image::parse(&object.name)
}

impl Observed {
    /// The namespaces in which a running primary sees a PVC that no VRG protects.
    pub fn partly_protected(&self) -> BTreeSet<String> {
        let left_out = (self.claims.iter()).filter(|it| self.is_home() && self.leaves_out(it));
        left_out.map(|it| namespace(it).to_owned()).collect()
    }

    /// What the hub asks a secondary to check its cluster for.
    pub fn asked_needs(&self) -> Option<Needs> {
        if !self.is_standby() {
            return None;
        }
        self.vrg.spec.primary_report.as_ref()?.needs.clone()
    }
}

pub(super) fn run(pass: &mut Pass) {
    let o = pass.o;
    let (mut reason, mut all) = ("PartlyProtected", Vec::new());
    pass.status.has_user_ranges = o.has_user_ranges();
    if !o.is_primary() {
        pass.status.needs = o.asked_needs();
        (reason, all) = ("StandbyIncomplete", lacking(o));
        all.extend(user_ranges::follow(pass).into_iter().map(|found| Finding {
            is_certain: found.prevents_start,
            ..Finding::warning(found.problem)
        }));
    } else if o.is_home() {
        if let Some(captured) = &o.needs.captured {
            pass.status.needs = of_cluster(o, captured);
            pass.status.namespaces_with_set_users = captured.namespaces_with_set_users();
        } else if o.vrg.spec.kube_object_protection.is_none() {
            pass.status.needs = None;
            pass.status.namespaces_with_set_users.clear();
        }
        user_ranges::report(pass);
        all.extend(terminating(o).map(Finding::warning));
        all.extend(left_out(o));
    }
    if let Some(why) = &o.needs.error {
        if all.is_empty() {
            reason = "CheckFailed";
        }
        all.push(Finding::warning(Problem::new(
            "Cannot check what the application needs",
            why.clone(),
        )));
    }
    // No watch reports that these are fixed.
    if o.needs.error.is_some() || (o.is_standby() && !all.is_empty()) {
        pass.requeue = pass.requeue.min(POLL);
    }
    let named = Vec::from_iter(all.iter().map(|it| it.need.clone()));
    doubts::record(pass, &named);
    for (own, problem) in inventory::run(pass, &named) {
        if all.is_empty() {
            reason = own;
        }
        all.push(Finding::warning(problem));
    }
    all.sort_by_key(|it| !it.is_certain);
    let truth = match all.iter().any(|it| it.is_certain) {
        true => Truth::False,
        false => Truth::Unknown,
    };
    match problems::lines(all.iter().map(|it| it.problem.to_string()).collect()) {
        Some(message) => pass.report.set(RECOVERABLE, truth, reason, message),
        None => pass.report.remove(RECOVERABLE),
    }
}

fn of_cluster(o: &Observed, captured: &Captured) -> Option<Needs> {
    let mut objects = Vec::new();
    for (it, (need, users)) in captured.outside().0 {
        if OF_CLUSTER.contains(&it.kind) && !o.accepts(&id(&it)) {
            objects.push(NeededObject {
                kind: it.kind.kind.into(),
                name: it.name,
                essential: need == Need::Start,
                needed_by: words::list(&Vec::from_iter(users)),
            });
        }
    }
    for (image, essential, workloads) in captured.images() {
        if !image.is_accepted(&o.vrg.metadata) {
            objects.push(NeededObject {
                kind: IMAGE.into(),
                name: image.reference.clone(),
                essential,
                needed_by: words::list(&Vec::from_iter(workloads)),
            });
        }
    }
    let apis = captured.apis().filter(|api| {
        let crd = Id::new(kinds::DEFINITION.kind, "", &api.resource());
        !(o.ignores(&crd.name) || o.accepts(&crd))
    });
    let needs = Needs {
        apis: apis.cloned().collect(),
        objects,
        ..Needs::default()
    };
    (needs != Needs::default()).then_some(needs)
}

fn id(object: &Reference) -> Id {
    Id::new(object.kind.kind, &object.namespace, &object.name)
}

fn lacking(o: &Observed) -> Vec<Finding> {
    let [source, target] =
        [PRIMARY_CLUSTER, DESTINATION].map(|key| annotation(&o.vrg.metadata, key));
    // A Recipe may install it in a hook, skip it or tolerate the error.
    let restores_all = o.recipe_ref().is_none();
    // GitOps deploys after the restore, and may bring a class along.
    let is_discovered = !o.vrg.spec.protected_namespaces.is_empty();
    let mut all = Vec::new();
    for api in &o.needs.unserved {
        all.push(Finding::of_need(
            &api.resource(),
            problems::unserved(target, api),
            restores_all,
        ));
    }
    for object in o.asked_needs().unwrap_or_default().objects {
        let is_certain = object.essential && restores_all && is_discovered;
        if let Some(absent) = image(&object).filter(|it| o.needs.absent_images.contains(it)) {
            all.push(Finding {
                is_certain,
                ..Finding::warning(absent.missing(&object.needed_by, target))
            });
        }
        if let Some(absent) = reference(&object).filter(|it| o.needs.absent.contains(it)) {
            let problem = problems::lacks(source, target, &absent, &object.needed_by);
            all.push(Finding::of_need(&absent.to_string(), problem, is_certain));
        }
    }
    all
}

/// Explains why nothing is protected although the selector matches.
fn terminating(o: &Observed) -> Option<Problem> {
    let members = Vec::from_iter(o.members());
    let first = *members.first()?;
    members
        .iter()
        .all(|it| is_deleted(it) && !o.holds(it))
        .then(|| {
            let fact = format!("PVC {} is not protected", words::list_by(&members, path));
            Problem::new(fact, "it is being deleted")
                .run(o.kubectl(&format!("-n {} describe pvc", shell(namespace(first)))))
        })
}

fn left_out(o: &Observed) -> Vec<Finding> {
    let captured = o.needs.captured.as_deref();
    let mut named = captured.map(Captured::outside).unwrap_or_default();
    let written = add_mounted(o, &mut named);
    let mut all = Vec::new();
    let mut report = |need: String, problem: Problem, is_certain: bool| {
        if !o.ignores(&need) {
            all.push(Finding::of_need(&need, problem, is_certain));
        }
    };
    let is_filtered = o.filters_captures();
    for (it, (need, users)) in named.0 {
        let (counts, advice) = if it.kind == PERSISTENT_VOLUME_CLAIM {
            let claim = find(&o.claims, &it.namespace, &it.name);
            (
                claim.is_some_and(|claim| o.leaves_out(claim)),
                "Give it the labels that select PVCs",
            )
        } else {
            // What a complete capture lacks, the primary lacks too.
            let matters = is_filtered || need == Need::Start;
            (
                matters && !it.namespace.is_empty(),
                "Check that it exists, and that kubeObjectSelector or the Recipe includes it",
            )
        };
        if counts && !o.accepts(&id(&it)) {
            let cause = format!("it is needed by {}", words::list(&Vec::from_iter(users)));
            let list = format!(
                "-n {} get {} --show-labels",
                shell(&it.namespace),
                it.kind.plural
            );
            let problem = Problem::new(format!("{it} is not protected"), cause);
            // The standby may have its own copy of anything but written data.
            report(
                it.to_string(),
                problem.advise(advice).run(o.kubectl(&list)),
                written.contains(&it),
            );
        }
    }
    if let Some(captured) = captured.filter(|_| is_filtered) {
        let here = annotation(&o.vrg.metadata, DESTINATION);
        for release in captured.releases.unrecorded() {
            let (home, name) = release.split_once('/').unwrap_or_default();
            let records = format!("sh.helm.release.v1.{name}.*");
            if o.accepts(&Id::new(kinds::SECRET.kind, home, &records)) {
                continue;
            }
            report(
                format!("Helm release {release}"),
                problems::unrecorded(here, &release),
                false,
            );
        }
    }
    all
}

/// Adds the PVCs of each pod that mounts a selected one. Without a capture, only that shows which pods are the application's.
/// Returns those that a long-running pod can write to.
fn add_mounted(o: &Observed, named: &mut References) -> BTreeSet<Reference> {
    let mut written = BTreeSet::new();
    for pod in &o.needs.pods {
        let (home, user) = (namespace(pod), format!("Pod {}", path(pod)));
        let is_selected = |name: &str| find(&o.claims, home, name).is_some_and(|it| o.selects(it));
        if !pod.claims().any(|(_, it)| is_selected(&it.claim_name)) {
            continue;
        }
        // Such as a Job that dumps a database to a second volume.
        let is_batch = matches!(&*pod.spec.restart_policy, "Never" | "OnFailure");
        for (_, source) in pod.claims() {
            let claim = Reference::new(PERSISTENT_VOLUME_CLAIM, home, &source.claim_name);
            if !is_batch && source.read_only != Some(true) {
                written.insert(claim.clone());
            }
            named.add(claim, Need::Start, &user);
        }
    }
    written
}
