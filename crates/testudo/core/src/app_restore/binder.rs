//! Bind first, compare, then write. Only a bound PVC shows its storage, and Velero writes to a PVC as soon as it binds.
//!
//! So new PVCs come from a Velero Restore of their own, the binder. It has no PVs, and Velero restores no files without them.
//! It has pods only if a PVC waits for its first consumer. They mount nothing, and are deleted before the data is restored.

use std::collections::BTreeMap;
use std::time::Duration;

use farshore_common::object::{self, find, items, namespace, phase, text};
use farshore_common::{Seen, words};
use farshore_testudo_api::app_restore::{AppRestoreSpec, RestorePhase, Volume, reason};
use farshore_testudo_api::restore_policy::ResourceModifierRule;
use farshore_testudo_api::{names, velero};
use farshore_velero::errors;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use serde::Deserialize;
use serde_json::{Value, json};

use super::placement::{self, Placements};
use super::plan::mapped;
use super::prepare::{collected_claims, gated};
use super::{Pass, Plan, Step, Target, binding, by_hand, is_active, is_overdue, is_queued, verify};
use crate::kinds::{PERSISTENT_VOLUME_CLAIM as CLAIM, POD};
use crate::modifiers::system::{self, patch, rule};
use crate::modifiers::{BackedUpPod, for_velero, is_trafficless};
use crate::readiness::Fault;
use crate::volumes::claim_name;

/// How far `status.since` may lag while the binder is at work. The limits of the later checks count from it.
const SINCE_LAG: Duration = Duration::from_secs(20);

/// Whether the binder has ended, and has left PVCs unbound.
pub fn has_left_unbound(spec: &AppRestoreSpec, plan: &Plan, target: &Target) -> bool {
    let has_ended = |binder: &Value| !is_queued(binder) && !is_active(binder);
    target.binder.as_ref().is_some_and(has_ended)
        && !binding::unbound(spec, plan, target).is_empty()
}

impl Pass<'_> {
    /// Whether a PVC has to be bound before the data is restored.
    pub(super) fn needs_binder(&self, plan: &Plan, target: &Target) -> bool {
        let spec = &self.observed.restore.spec;
        (self.is_data() || spec.standby.is_none())
            && !binding::unbound(spec, plan, target).is_empty()
    }

    /// Whether this restore's binder has created a PVC.
    pub(super) fn has_created(&self, volume: &Volume, target: &Target) -> bool {
        let claim = find(&target.claims, &volume.namespace, &volume.pvc);
        claim.is_some_and(|claim| {
            object::label(claim, velero::RESTORE_NAME) == names::binder(self.name())
        })
    }

    /// Creates the binder. `claim_rules` choose and mark the volumes.
    pub(super) fn request_binder(
        &mut self,
        plan: &Plan,
        target: &Target,
        mut template: velero::RestoreSpec,
        claim_rules: Vec<ResourceModifierRule>,
    ) -> Result<(), Fault> {
        by_hand::check_binder(self.observed, plan, target)?;
        let spec = &self.observed.restore.spec;
        // Velero drops the source's volume name only together with the PV.
        let mut rules = vec![system::volume_name_cleanup(&[])];
        rules.extend_from_slice(&spec.resource_modifier_rules);
        if !rules.iter().any(is_trafficless) {
            let command = ["true".into()];
            rules.push(system::trafficless(
                target
                    .helper_image
                    .as_deref()
                    .unwrap_or(system::DEFAULT_IMAGE),
                &command,
                &BTreeMap::new(),
            ));
        }
        rules.extend(claim_rules);
        rules.extend(collected_claims(plan));
        rules.push(self.own_pods());
        rules.push(rule(
            POD.plural,
            vec![patch("remove", "/spec/initContainers", "")],
        ));
        let carriers = placement::carriers(spec, plan, target);
        let placements = Placements::of(&carriers);
        let unbound = binding::unbound(spec, plan, target);
        let consumer = |pod: &Value| {
            let mut volumes = plan.volumes_through(pod, mapped(&spec.template, namespace(pod)));
            volumes.retain(|volume| volume.state.is_carried() || unbound.contains(volume));
            BackedUpPod {
                pod: without_mounts(pod, &volumes),
                extra: None,
                ends_with_extra: false,
                first: None,
                placement: (volumes.is_empty().then(gated)).or_else(|| placements.spec(pod)),
                markers: placements.markers(pod),
                fallback_user: target.pod_user(mapped(&spec.template, namespace(pod))),
            }
        };
        let pods = Vec::from_iter(plan.contents.of(POD).iter().map(consumer));
        let modifiers = for_velero(&rules, &pods)
            .map_err(|refusal| Fault::new(reason::BUILD_RESTORE_SPEC_FAILED, refusal.message))?;

        template.included_resources = vec![CLAIM.plural.into()];
        // The selector of a restore by hand may reach a PVC only through its pod.
        if spec.standby.is_none() || placements.bind_volumes() {
            template.included_resources.push(POD.plural.into());
        }
        template.excluded_resources.clear();
        template.include_cluster_resources = Some(false);
        template.existing_resource_policy = Some("none".into());
        template.hooks = None;
        let name = names::binder(self.name());
        self.create_restore(&name, template, modifiers.map(|text| (name.clone(), text)));
        Ok(())
    }

    /// Follows the binder. Returns whether the restore has to wait for it, or has failed with it.
    pub(super) fn awaits_binder(&mut self, plan: &Plan, target: &Target) -> bool {
        let (observed, Some(binder)) = (self.observed, &target.binder) else {
            return false;
        };
        if observed.restore.phase() == RestorePhase::Pending {
            self.out.steps.push(Step::DeleteBinder);
            let why = format!(
                "the previous Velero Restore {} is not deleted yet",
                object::name(binder)
            );
            let limit = observed.settings.volume_restore_max_wait;
            self.wait(Fault::new(reason::RESTORE_FAILED, why), self.since(), limit);
            return true;
        }
        let status = velero::Status::deserialize(&binder["status"]).unwrap_or_default();
        let unbound = binding::unbound(&observed.restore.spec, plan, target);
        let fault = if is_queued(binder) || is_active(binder) {
            let why = format!(
                "Velero Restore {} is creating the PVCs",
                object::name(binder)
            );
            Fault::new(reason::TIMEOUT_EXCEEDED, why)
        } else if let Some(volume) = unbound.first() {
            let is_missing = |v: &&Volume| find(&target.claims, &v.namespace, &v.pvc).is_none();
            let has_pods = items(&binder["spec"]["includedResources"]).any(|it| it == POD.plural);
            let lacks_pod = |v: &&Volume| {
                (v.pod.as_ref()).is_some_and(|pod| find(&target.pods, &v.namespace, pod).is_none())
            };
            let has_failed = status.phase().starts_with("Failed")
                || (status.errors > Some(0) && has_pods && unbound.iter().any(lacks_pod));
            match verify::unbound(volume, target, self.cluster()) {
                Some(fault) if !has_failed && !unbound.iter().any(is_missing) => fault,
                _ => {
                    self.fail(failure(binder, &unbound, target));
                    return true;
                }
            }
        } else {
            let own = Vec::from_iter(target.pods.iter().filter(|pod| self.owns(pod)));
            let Some(first) = own.first() else {
                return false;
            };
            let why = format!("pod {} is terminating", object::path(first));
            own.into_iter().for_each(|pod| self.delete_pod(pod));
            Fault::new(reason::TIMEOUT_EXCEEDED, why)
        };
        // The time in Velero's queue does not count.
        let mut limit = observed.settings.volume_restore_max_wait;
        if !is_queued(binder) {
            limit = limit.min(self.timeout().limit().unsigned_abs());
        } else if target.busy && is_overdue(&self.out.status, &observed.settings, self.now) {
            self.out.status.last_progress_time = Some(Time(self.now));
        }
        if self.now >= self.since() + SINCE_LAG {
            self.out.status.since = Some(Time(self.now));
        }
        let started = status
            .start_timestamp
            .map_or(self.last_progress(), |at| at.0);
        self.poll_pods();
        self.wait(fault, self.last_progress().max(started), limit);
        true
    }
}

/// A pod with only these PVCs. The scheduler binds them, and the kubelet mounts no volume that no container uses.
fn without_mounts(pod: &Value, volumes: &[&Volume]) -> Value {
    let is_kept = |volume: &&Value| {
        let claim = text(&volume["persistentVolumeClaim"]["claimName"]);
        volumes.iter().any(|kept| kept.pvc == claim)
    };
    let mut changed = pod.clone();
    changed["spec"]["volumes"] = items(&pod["spec"]["volumes"])
        .filter(is_kept)
        .cloned()
        .collect();
    if let Some(first) = changed.pointer_mut("/spec/containers/0") {
        first["volumeMounts"] = json!([]);
    }
    changed
}

/// Why a binder that has ended binds no more.
fn failure(binder: &Value, unbound: &[&Volume], target: &Target) -> Fault {
    let mut why = format!(
        "Velero Restore {} is {}, and has not bound {}",
        object::name(binder),
        phase(binder),
        words::list_by(unbound, |volume| claim_name(volume))
    );
    let stored = target.messages.as_ref().and_then(Seen::present);
    let mut said = stored.map(errors::of).unwrap_or_default();
    said.extend(binder["status"]["failureReason"].as_str().map(Into::into));
    said.extend(items(&binder["status"]["validationErrors"]).map(|it| text(it).into()));
    if !said.is_empty() {
        why += &format!(". Velero reports: {}", errors::quote_all(&said));
    }
    Fault::new(reason::TARGET_PVC_NOT_READY, why)
}
