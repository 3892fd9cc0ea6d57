//! Checks before a restore, and the creation of the Velero Restore.

use std::time::Duration;

use farshore_common::object::{find, is_deleted, is_owned_by, items, label, name, namespace, text};
use farshore_testudo_api::app_restore::{
    FILES_IGNORED, OBJECTS_LEFT_OUT, OBJECTS_REDIRECTED, Part, RestorePhase, VolumeState, reason,
};
use farshore_testudo_api::meta::{MANAGER, labels};
use farshore_testudo_api::restore_policy::ResourceModifierRule;
use farshore_testudo_api::sync::condition;
use farshore_testudo_api::{names, velero};
use serde_json::{Value, json};

use super::binding::Claims;
use super::controllers::Controllers;
use super::held::Held;
use super::placement::{self, Placements};
use super::plan::{mapped, only_for, takes};
use super::redirect::Redirects;
use super::{
    Pass, Plan, Step, Target, batch, binding, certificates, drill_copy, endpoints, left_out, prune,
    route_hosts, scan, skeleton, vm_routes,
};
use crate::copies::velero_timeout;
use crate::kinds;
use crate::modifiers::system::{patch, rule};
use crate::modifiers::{BackedUpPod, Refusal, for_velero, images};
use crate::readiness::Fault;
use crate::velero_durations;
use crate::volumes::failure;

/// How long a restore may be unable to begin.
const LIMIT: Duration = Duration::from_mins(5);
/// The same for a target in use: time for pods to stop, or for a namespace to go.
const IN_USE_LIMIT: Duration = Duration::from_mins(1);
/// The most bytes of an in-memory volume that are restored into memory: a trafficless pod has little.
const IN_MEMORY_LIMIT: i64 = 32 << 20;
/// The most bytes of a PVC outside the backup that are restored to a node's own disk, and dropped there.
const ON_NODE_LIMIT: i64 = 1 << 30;

/// The scheduling gate of a trafficless pod that has no work to do.
const NOTHING_TO_RESTORE: &str = "testudo.softcdata.com/nothing-to-restore";

impl Pass<'_> {
    pub(super) fn prepare(&mut self) {
        if let Err(fault) = self.start() {
            let limit = match fault.reason {
                reason::BACKUP_UNAVAILABLE | reason::BUILD_RESTORE_SPEC_FAILED => Duration::ZERO,
                reason::TARGET_IN_USE | reason::NAMESPACE_TERMINATING => IN_USE_LIMIT,
                _ => LIMIT,
            };
            self.wait(fault, self.since(), limit);
        }
    }

    fn start(&mut self) -> Result<(), Fault> {
        let observed = self.observed;
        velero_durations::check(&json!(observed.restore.spec.template))
            .map_err(|why| Fault::new(reason::BUILD_RESTORE_SPEC_FAILED, why))?;
        let target = observed
            .target
            .as_ref()
            .map_err(|why| self.unreachable(why))?;
        if let Some(earlier) = &target.restore {
            self.out
                .steps
                .extend((!is_deleted(earlier)).then_some(Step::DeleteRestore));
            return Err(Fault::new(
                reason::RESTORE_FAILED,
                format!(
                    "the previous Velero Restore {} is not deleted yet",
                    name(earlier)
                ),
            ));
        }
        let plan = observed.plan.as_ref().map_err(Clone::clone)?;
        self.import(target)?;
        let Some(plan) = plan else {
            return Err(Fault::new(
                reason::BACKUP_SYNC_TIMEOUT,
                "Velero has not found the backup in the object store yet",
            ));
        };
        if let Some(lost) = plan
            .volumes
            .iter()
            .find(|v| self.is_data() && v.state == VolumeState::Failed)
        {
            return Err(Fault::new(reason::BACKUP_UNAVAILABLE, failure(lost)));
        }
        let status = &mut self.out.status;
        status.target_namespaces.clone_from(&plan.namespaces);
        let backup = target.backup.as_ref().unwrap_or(&Value::Null);
        status.volumes = plan.volumes_with_hooks(&observed.restore.spec.template, backup);
        status.replicas.clone_from(&plan.replicas);
        let mut narrowed = observed.restore.spec.clone();
        let left_out = left_out::narrow(
            &mut narrowed,
            &plan.contents,
            &target.further_kinds,
            &target.table,
        );
        let left_out = left_out.or_else(|| plan.of_other_engines.narrow(&mut narrowed.template));
        let forbidden = vm_routes::leave_out_forbidden(&mut narrowed, target);
        let left_out = (left_out.into_iter().chain(forbidden)).reduce(|a, b| format!("{a} {b}"));
        if let Some(why) = left_out::unchanged_routes(&narrowed, &plan.contents, &target.table) {
            return Err(Fault::new(reason::BUILD_RESTORE_SPEC_FAILED, why));
        }
        let held = Held::new(&narrowed, &plan.contents, &target.further_kinds);
        status.replicas.extend(held.iter().flat_map(Held::replicas));
        if self.awaits_binder(plan, target) {
            return Ok(());
        }
        for pod in &target.pods {
            if self.owns(pod)
                || target
                    .ended_runs
                    .contains(label(pod, labels::TRAFFICLESS_RUN))
            {
                self.delete_pod(pod);
            }
        }
        if let Some(fault) = self
            .terminating(target)
            .or_else(|| self.in_use(target))
            .or_else(|| fills_the_node(plan).filter(|_| self.is_data()))
        {
            return Err(fault);
        }
        self.create_namespaces(plan, target)?;
        self.delete_remapped(plan, target)?;
        if self.mark_started(target) {
            self.poll_pods();
            return Ok(());
        }
        let Claims {
            rules: mut last_rules,
            steps: marks,
        } = match binding::judge(observed, plan, target) {
            Ok(claims) => claims,
            Err(fault) => {
                self.out
                    .steps
                    .extend(binding::retentions(observed, plan, target));
                // Only the user can resolve this, and the instance reports it once the restore has failed.
                self.wait(fault, self.since(), IN_USE_LIMIT);
                return Ok(());
            }
        };
        if observed.restore.phase() == RestorePhase::Initiating && self.now >= self.since() + LIMIT
        {
            return Err(Fault::new(
                reason::RESTORE_FAILED,
                "the Velero Restore could not be created. See the events of this AppRestore",
            ));
        }
        self.await_workloads(plan, target)?;
        if self.needs_binder(plan, target) {
            return self.request_binder(plan, target, narrowed.template, last_rules);
        }
        let redirects = Redirects::new(&narrowed, &plan.contents);
        let controllers = Controllers::new(&narrowed, &plan.contents, target);
        last_rules.extend(controllers.rules);
        let first_rules = [controllers.first_rules, redirects.rules.clone()].concat();
        let modifiers = self
            .modifiers(held.as_ref(), first_rules, last_rules, plan, target)
            .map_err(|refusal| Fault::new(reason::BUILD_RESTORE_SPEC_FAILED, refusal.message))?;
        if modifiers.is_some() && observed.restore.spec.template.resource_modifier.is_some() {
            let why = "Velero takes one ConfigMap of modifiers. Remove either template.resourceModifier, or resourceModifierRules and imageRewrites";
            return Err(Fault::new(reason::BUILD_RESTORE_SPEC_FAILED, why));
        }
        self.delete_outdated(plan, target)?;
        self.out.steps.extend(marks);
        self.compare(plan, target);
        self.label_claims(plan, target);
        let not_held = |held: &Held| held.not_held(self.cluster());
        for (key, message) in [
            (
                condition::WORKLOADS_NOT_HELD,
                held.as_ref().and_then(not_held),
            ),
            (FILES_IGNORED, scan::ignored_files(&narrowed.template, plan)),
            (OBJECTS_LEFT_OUT, left_out),
            (OBJECTS_REDIRECTED, redirects.message()),
        ] {
            if let Some(message) = message {
                self.out.status.differences.insert(key.into(), message);
            }
        }
        for (key, message) in controllers.messages {
            self.out.status.differences.insert(key.into(), message);
        }
        self.request(narrowed.template.clone(), held.as_ref(), plan, modifiers);
        Ok(())
    }

    fn modifiers(
        &self,
        held: Option<&Held>,
        mut rules: Vec<ResourceModifierRule>,
        last_rules: Vec<ResourceModifierRule>,
        plan: &Plan,
        target: &Target,
    ) -> Result<Option<String>, Refusal> {
        let spec = &self.observed.restore.spec;
        if spec.standby.is_some() && spec.template.preserve_node_ports == Some(false) {
            rules.extend(skeleton::without_node_ports(
                plan.contents.of(kinds::SERVICE),
            ));
            rules.extend(drill_copy::rules(&spec.template, &plan.contents));
        }
        if spec.standby == Some(Part::Resources) {
            rules.extend(endpoints::rules(&plan.contents));
            rules.extend(batch::rules(&plan.contents));
            rules.extend(route_hosts::rules(spec, &plan.contents));
        }
        if target.is_openshift {
            rules.extend(certificates::rules(&plan.contents));
        }
        let workloads = skeleton::WORKLOADS
            .into_iter()
            .flat_map(|kind| plan.contents.of(kind).iter().map(move |w| (kind, w)))
            .filter(|(kind, w)| takes(&spec.template, *kind, w))
            .chain(held.into_iter().flat_map(Held::workloads));
        rules.extend(images::rules(&spec.image_rewrites, workloads)?);
        if spec.standby.is_some() {
            rules.extend(skeleton::with_mapped_classes(
                plan.contents.of(kinds::STATEFUL_SET),
                &spec.resource_modifier_rules,
            ));
        }
        rules.extend_from_slice(&spec.resource_modifier_rules);
        rules.extend(last_rules);
        rules.extend(held.into_iter().flat_map(Held::rules));
        if self.is_data() {
            rules.push(self.own_pods());
            rules.extend(collected_claims(plan));
        }
        let placements = Placements::of(&placement::carriers(spec, plan, target));
        let with_prune = |pod: &Value| {
            let there = mapped(&spec.template, namespace(pod));
            let mut volumes = plan.volumes_through(pod, there);
            volumes.retain(|v| v.state == VolumeState::Pending);
            let extra = (self.is_data() && !volumes.is_empty()).then(|| prune::container(&volumes));
            let has_links = (volumes.iter())
                .any(|v| prune::may_have_links(v, &target.claims) && !self.has_created(v, target));
            let first = (extra.is_some() && has_links).then(|| prune::unlinker(&volumes));
            let gates = (self.is_data() && restores_nothing(pod, &spec.template, plan)).then(gated);
            // In a last sync the application is down until the pod has gone. Only a restore hook needs it to keep running.
            let may_end = scan::is_of_last_sync(pod) && spec.template.hooks.is_none();
            BackedUpPod {
                ends_with_extra: may_end && extra.is_some(),
                pod: with_own_volumes(pod, there, plan),
                first,
                placement: gates.or_else(|| placements.spec(pod)),
                markers: placements.markers(pod),
                fallback_user: target.pod_user(there),
                extra,
            }
        };
        let pods: Vec<BackedUpPod> = plan
            .contents
            .of(kinds::POD)
            .iter()
            .map(with_prune)
            .collect();
        for_velero(&rules, &pods)
    }

    /// The rule that makes the trafficless pods this restore's.
    pub(super) fn own_pods(&self) -> ResourceModifierRule {
        let run = format!(
            "/metadata/labels/{}",
            labels::TRAFFICLESS_RUN.replace('/', "~1")
        );
        rule(
            "pods",
            vec![
                patch("add", &run, &names::label(self.name())),
                // Else each mount gives every file a new ctime, stale or not.
                patch(
                    "add",
                    "/spec/securityContext/fsGroupChangePolicy",
                    "OnRootMismatch",
                ),
            ],
        )
    }

    fn request(
        &mut self,
        mut template: velero::RestoreSpec,
        held: Option<&Held>,
        plan: &Plan,
        modifiers: Option<String>,
    ) {
        let restore = &self.observed.restore;
        let uid = restore.metadata.uid.as_deref().unwrap_or_default();
        if let Some(held) = held {
            held.narrow(&mut template);
        }
        // Existing manifests have `None`, which Velero rejects.
        template.existing_resource_policy = template
            .existing_resource_policy
            .map(|policy| policy.to_lowercase());
        if restore.spec.standby == Some(Part::Resources) {
            endpoints::narrow(&plan.contents, &mut template);
            self.leave_out_unserved(&mut template);
        }
        // An update would replace the marks of the PVCs, and would change those of others.
        if self.observed.record.is_some() {
            template.existing_resource_policy = Some("none".into());
        }
        let modifiers = modifiers.map(|text| (names::modifiers(self.name(), uid), text));
        self.create_restore(&names::restore(self.name()), template, modifiers);
    }

    /// `modifiers` are the name and the content of its ConfigMap.
    pub(super) fn create_restore(
        &mut self,
        restore_name: &str,
        mut template: velero::RestoreSpec,
        modifiers: Option<(String, String)>,
    ) {
        let restore = &self.observed.restore;
        let uid = restore.metadata.uid.as_deref().unwrap_or_default();
        template.backup_name = Some(restore.spec.backup_source.clone());
        let mut spec = velero_durations::converted(json!(template));
        if let Some((name, modifiers)) = modifiers {
            spec["resourceModifier"] = json!({"kind": "ConfigMap", "name": name});
            let labels = json!({labels::MODIFIERS_UID: uid, labels::MANAGED_BY: MANAGER});
            let map =
                json!({"metadata": {"name": name, "labels": labels}, "data": {&name: modifiers}});
            let map = kinds::CONFIG_MAP.manifest(map);
            self.out.steps.push(Step::WriteModifiers(map));
        }
        let limit = velero_timeout(self.timeout(), Some(self.total_bytes()));
        self.out.steps.push(Step::CreateRestore(json!({
            "apiVersion": kinds::RESTORE.api_version,
            "kind": kinds::RESTORE.kind,
            "metadata": {
                "name": restore_name,
                "labels": {labels::APP_RESTORE_NAME: names::label(self.name()), labels::APP_RESTORE_UID: uid},
                "annotations": {velero::POD_VOLUME_TIMEOUT: format!("{}s", limit.as_secs())},
            },
            "spec": spec,
        })));
        self.enter(RestorePhase::Initiating);
        self.out.status.message = None;
        self.poll_pods();
    }
}

/// The fields of the spec of a trafficless pod that has no work to do.
pub(super) fn gated() -> Value {
    json!({"schedulingGates": [{"name": NOTHING_TO_RESTORE}]})
}

/// Whether a pod has no PVC to bind, no files to receive and no hook to run. Velero cannot leave it out of a restore, but it
/// need not start.
fn restores_nothing(pod: &Value, template: &velero::RestoreSpec, plan: &Plan) -> bool {
    let has_data = items(&pod["spec"]["volumes"]).any(|volume| {
        volume["persistentVolumeClaim"].is_object()
            || plan.contents.copy(pod, text(&volume["name"])).is_some()
    });
    let annotations = pod["metadata"]["annotations"].as_object();
    let mut keys = annotations.into_iter().flat_map(|all| all.keys());
    !has_data
        && template.hooks.is_none()
        && !keys.any(|key| key.contains(".hook.restore.velero.io/"))
}

/// The claim of an ephemeral volume would stay for ever, and keep a pod of that name from starting. With its owner, which
/// the target does not have, the garbage collector takes it.
pub(super) fn collected_claims(plan: &Plan) -> impl Iterator<Item = ResourceModifierRule> {
    let claims = plan.contents.of(kinds::PERSISTENT_VOLUME_CLAIM).iter();
    claims
        .filter(|claim| is_owned_by(claim, "Pod"))
        .map(|claim| {
            let owners = claim["metadata"]["ownerReferences"].to_string();
            let patches = vec![patch("add", "/metadata/ownerReferences", &owners)];
            only_for(claim, rule("persistentvolumeclaims", patches))
        })
}

/// Velero can back up the files of a PVC without the PVC. They have no place on the target but an emptyDir.
fn fills_the_node(plan: &Plan) -> Option<Fault> {
    let claims = plan.contents.of(kinds::PERSISTENT_VOLUME_CLAIM);
    let (pod, volume) = plan.contents.of(kinds::POD).iter().find_map(|pod| {
        let is_large_and_left_out = |volume: &&Value| {
            let claim = volume["persistentVolumeClaim"]["claimName"].as_str();
            claim.is_some_and(|claim| find(claims, namespace(pod), claim).is_none())
                && plan.contents.bytes(pod, volume) > ON_NODE_LIMIT
        };
        let mut volumes = pod["spec"]["volumes"].as_array()?.iter();
        Some((pod, volumes.find(is_large_and_left_out)?))
    })?;
    let why = format!(
        "the backup has over 1 GiB of volume {} of pod {}/{} but not its PVC. Restoring it would fill a node's disk. List the volume in the pod annotation backup.velero.io/backup-volumes-excludes",
        volume["name"],
        namespace(pod),
        name(pod)
    );
    Some(Fault::new(reason::BUILD_RESTORE_SPEC_FAILED, why))
}

/// Velero restores a shared claim through one of its pods. Another, on another node, could attach it first and keep that
/// one from starting. So would a claim that is not in the backup.
fn with_own_volumes(pod: &Value, namespace: &str, plan: &Plan) -> Value {
    let mut changed = pod.clone();
    let volumes = changed.pointer_mut("/spec/volumes");
    for volume in volumes.and_then(Value::as_array_mut).into_iter().flatten() {
        let claim = &volume["persistentVolumeClaim"]["claimName"];
        let own = plan.volumes_through(pod, namespace);
        let elsewhere = claim.is_string() && !own.iter().any(|v| *claim == v.pvc);
        let large =
            volume["emptyDir"].is_object() && plan.contents.bytes(pod, volume) > IN_MEMORY_LIMIT;
        if elsewhere || large {
            *volume = json!({"name": volume["name"], "emptyDir": {}});
        }
    }
    changed
}
