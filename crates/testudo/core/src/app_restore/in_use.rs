//! Checks that a restore overwrites no running application.

use farshore_common::object::{has_finished, label, name, namespace, path};
use farshore_common::words;
use farshore_testudo_api::app_restore::{Volume, reason};
use farshore_testudo_api::{names, velero};
use serde_json::Value;

use super::plan::mapped;
use super::{Pass, Target, skeleton};
use crate::application;
use crate::kinds::Kind;
use crate::readiness::Fault;

impl Pass<'_> {
    pub(super) fn carried(&self) -> impl Iterator<Item = &Volume> {
        self.out
            .status
            .volumes
            .iter()
            .filter(|volume| volume.state.is_carried())
    }

    /// Names what runs on the target and would be overwritten.
    pub(super) fn in_use(&self, target: &Target) -> Option<Fault> {
        let mut users = Vec::new();
        let recorded = self
            .out
            .status
            .replicas
            .keys()
            .filter_map(|key| self.workload(target, key));
        let mounting = target.workloads.iter().filter(|(_, workload)| {
            self.carried()
                .any(|v| v.namespace == namespace(workload) && skeleton::mounts(workload, &v.pvc))
        });
        for (kind, workload) in recorded
            .chain(mounting)
            .filter(|(kind, w)| skeleton::replicas(*kind, w) > 0)
        {
            users.push(format!("{} {} is not stopped", kind.kind, path(workload)));
        }
        let own = self.velero_restore().map(|_| names::restore(self.name()));
        for pod in target
            .pods
            .iter()
            .filter(|pod| Some(label(pod, velero::RESTORE_NAME)) != own.as_deref())
        {
            users.extend(
                self.carried()
                    .filter(|v| v.namespace == namespace(pod))
                    .find_map(|v| {
                        if !has_finished(pod) && pod.uses(&v.pvc) {
                            return Some(format!("pod {} uses PVC {}", path(pod), v.pvc));
                        }
                        // Velero leaves a pod that exists alone, and its volumes too.
                        (v.pod.as_deref() == Some(name(pod))).then(|| {
                            format!(
                                "pod {} has the name of the pod that must restore PVC {}",
                                path(pod),
                                v.pvc
                            )
                        })
                    }),
            );
        }
        (!users.is_empty()).then(|| Fault::new(reason::TARGET_IN_USE, words::list(&users)))
    }

    /// The target's workload for a key of `status.replicas`.
    pub(super) fn workload<'t>(&self, target: &'t Target, key: &str) -> Option<&'t (Kind, Value)> {
        let (source, rest) = key.split_once('/')?;
        let (resource, wanted) = rest.split_once('/')?;
        let there = mapped(&self.observed.restore.spec.template, source);
        target.workloads.iter().find(|(kind, w)| {
            application::resource(*kind) == resource && namespace(w) == there && name(w) == wanted
        })
    }
}
