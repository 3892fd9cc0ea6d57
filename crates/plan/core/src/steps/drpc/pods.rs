//! Whether an application runs where Ramen has placed it. Ramen only decides the placement; GitOps or a restore deploys it.

use farshore_common::kind::{CRON_JOB, DEPLOYMENT, Kind, POD, STATEFUL_SET};
use farshore_common::kubevirt::{RunStrategy, Vm, VolumeSource};
use farshore_common::{CauseKind, ObjectRef, meta, object, pod, words};
use farshore_ramen_api::DRPlacementControl;
use k8s_openapi::api::apps::v1::{Deployment, StatefulSet};
use k8s_openapi::api::batch::v1::CronJob;
use k8s_openapi::api::core::v1::{Pod, PodSpec};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::facts::{Key, Query, VM};
use crate::sites::{self, Identity};
use crate::steps::request::Scope;

/// The state of the pods that use an application's protected PVCs.
pub(super) enum Pods {
    Ready,
    /// It is deployed, and nothing asks for a pod.
    KeptOff,
    /// What is missing.
    NotReady(String),
    /// Why they cannot be read for now.
    Unread(String),
    /// Why they cannot be seen. A recovery does not wait for a credential.
    Unverified(String),
}

/// One application on the run's target.
struct Application<'a> {
    scope: &'a Scope<'a>,
    namespaces: Vec<&'a String>,
    claims: &'a [String],
}

impl Application<'_> {
    fn list<T: DeserializeOwned>(&self, kind: Kind) -> Result<Vec<T>, Pods> {
        let mut all = Vec::new();
        let target = self.scope.target;
        let keys = self
            .namespaces
            .iter()
            .filter_map(|n| Key::on(target, kind, n, ""));
        for key in keys {
            let found = self.scope.facts.ask::<Vec<T>>(Query::List(key)).known();
            all.extend(found.map_err(|cause| unread(&cause))?.unwrap_or_default());
        }
        Ok(all)
    }

    fn mounts(&self, spec: Option<&PodSpec>) -> bool {
        let volumes = spec.into_iter().flat_map(|spec| &spec.volumes).flatten();
        let mut claims = volumes.flat_map(|volume| &volume.persistent_volume_claim);
        claims.any(|claim| self.claims.contains(&claim.claim_name))
    }

    /// The Deployments and StatefulSets that use the claims, with their wanted and ready replicas.
    fn controllers(&self) -> Result<Vec<(String, i32, i32)>, Pods> {
        let (deployments, sets) = (
            self.list::<Deployment>(DEPLOYMENT),
            self.list::<StatefulSet>(STATEFUL_SET),
        );
        let mut all = Vec::new();
        for it in deployments? {
            let spec = it.spec.unwrap_or_default();
            if self.mounts(spec.template.spec.as_ref()) {
                let ready = it.status.and_then(|s| s.ready_replicas).unwrap_or(0);
                let name = title(DEPLOYMENT, &it.metadata);
                all.push((name, spec.replicas.unwrap_or(1), ready));
            }
        }
        for it in sets? {
            let (spec, set) = (it.spec.unwrap_or_default(), meta::name(&it.metadata));
            let creates = spec
                .volume_claim_templates
                .iter()
                .flatten()
                .any(|template| {
                    let stem = format!("{}-{set}", meta::name(&template.metadata));
                    let mut stems = self
                        .claims
                        .iter()
                        .filter_map(|claim| claim.rsplit_once('-'));
                    stems.any(|(own, _ordinal)| own == stem)
                });
            if creates || self.mounts(spec.template.spec.as_ref()) {
                let ready = it.status.and_then(|s| s.ready_replicas).unwrap_or(0);
                let name = title(STATEFUL_SET, &it.metadata);
                all.push((name, spec.replicas.unwrap_or(1), ready));
            }
        }
        Ok(all)
    }

    /// Its state if neither a pod nor a controller uses the claims.
    fn without_pods(&self) -> Result<Pods, Pods> {
        let (crons, vms) = (self.list::<CronJob>(CRON_JOB), self.list::<Value>(VM));
        let (mut jobs, all) = (
            crons?
                .into_iter()
                .filter_map(|cron| cron.spec?.job_template.spec),
            vms?,
        );
        let mut vms = Vec::new();
        for vm in all.iter().map(Vm) {
            if vm
                .volumes()
                .any(|it| it.source() == VolumeSource::Malformed)
            {
                let name = object::path(vm.0);
                return Err(Pods::Unread(format!("VM {name} has a malformed volume")));
            }
            let mut claims = vm.volumes().filter_map(|it| it.claim());
            if claims.any(|claim| self.claims.iter().any(|own| own == claim)) {
                vms.push(vm);
            }
        }
        let is_manual = |vm: &Vm| vm.run_strategy() == RunStrategy::Manual;
        Ok(if vms.iter().any(|vm| !vm.is_halted() && !is_manual(vm)) {
            Pods::NotReady("its VM has no pod".into())
        } else if vms.iter().any(is_manual) {
            Pods::Unverified(
                "its VM has the run strategy Manual, and is off until you start it".into(),
            )
        } else if !vms.is_empty() {
            Pods::KeptOff
        } else if jobs.any(|job| self.mounts(job.template.spec.as_ref())) {
            Pods::Unverified("only a CronJob uses its PVCs so far".into())
        } else {
            Pods::NotReady("nothing that uses its PVCs is deployed".into())
        })
    }

    fn state(&self) -> Result<Pods, Pods> {
        let (pods, controllers) = (self.list::<Pod>(POD), self.controllers());
        let (mut pods, controllers) = (pods?, controllers?);
        pods.retain(|it| {
            let phase = it.status.as_ref().and_then(|s| s.phase.as_deref());
            let mut owners = it.metadata.owner_references.iter().flatten();
            // Such as a backup, beside the application itself.
            let is_beside = !controllers.is_empty() && owners.any(|it| it.kind == "Job");
            self.mounts(it.spec.as_ref())
                && !matches!(phase, Some("Succeeded" | "Failed"))
                && it.metadata.deletion_timestamp.is_none()
                && !is_beside
        });
        let short = controllers
            .iter()
            .filter(|(_, wanted, ready)| ready < wanted);
        let unready = pods.iter().filter(|it| !pod::is_ready(it));
        let unready = unready.map(|it| title(POD, &it.metadata));
        let unready = Vec::from_iter(short.map(|(name, ..)| name.clone()).chain(unready));
        Ok(if !unready.is_empty() {
            Pods::NotReady(format!("not ready: {}", words::list(&unready)))
        } else if !pods.is_empty() {
            Pods::Ready
        } else if controllers.iter().any(|(_, wanted, _)| *wanted > 0) {
            Pods::NotReady("no pod uses its PVCs".into())
        } else if !controllers.is_empty() {
            Pods::KeptOff
        } else {
            self.without_pods()?
        })
    }
}

fn title(kind: Kind, metadata: &ObjectMeta) -> String {
    let (namespace, name) = meta::namespace_and_name(metadata);
    ObjectRef::new(kind.kind, namespace, name).to_string()
}

fn unread(cause: &farshore_common::Cause) -> Pods {
    match cause.kind {
        CauseKind::Unreachable | CauseKind::Conflict | CauseKind::Other => {
            Pods::Unread(cause.to_string())
        }
        _ => Pods::Unverified(cause.to_string()),
    }
}

/// The pods of a DRPC on the run's target.
pub(super) fn on_target(scope: &Scope, drpc: &DRPlacementControl) -> Pods {
    let target = scope.target;
    if target.kubeconfig_secret_ref.is_none() {
        return Pods::Unverified(format!(
            "the plan has no kubeconfigSecretRef for {}",
            target.name
        ));
    }
    let vrg = drpc.vrg_meta();
    let Some(vrg) = vrg.filter(|vrg| !vrg.protectedpvcs.is_empty() && !vrg.namespace.is_empty())
    else {
        return Pods::Unverified("it reports no PVCs".into());
    };
    if let Identity::Wrong(cause) | Identity::Unknown(cause) =
        sites::identity(scope.plan, &target.name, scope.facts)
    {
        return unread(&cause);
    }
    let application = Application {
        scope,
        namespaces: match &drpc.spec.protected_namespaces[..] {
            [] => vec![&vrg.namespace],
            all => all.iter().collect(),
        },
        claims: &vrg.protectedpvcs,
    };
    application.state().unwrap_or_else(|unread| unread)
}
