//! Holds and releases an application's [`Automation`] with its workloads. A patch that is refused delays a step for a short
//! time, and is then reported: it must not keep production down.

use std::collections::BTreeMap;
use std::time::Duration;

use farshore_common::inventory::Resource;
use farshore_common::words;
use farshore_testudo_api::meta::annotations::ORIGINAL_FIELDS;
use farshore_testudo_api::operation::condition::AUTOMATION_NOT_RELEASED;

use super::Action;
use super::step::{Outcome, Side, Step, wait};
use crate::application::{Application, Automation};
use crate::sync::follow::Id;

/// How long a step waits for automation to be held or released.
const PATIENCE: Duration = Duration::from_secs(15);

fn unread(application: &Application) -> Option<String> {
    let why = application.automation_unread.as_ref()?;
    Some(format!("any automation that could not be read ({why})"))
}

/// The sentence about the automation that is not held, if there is any.
pub(super) fn not_held(application: &Application, cluster: &str) -> Option<String> {
    let active = application.automation.iter().filter(|it| it.hold.is_some());
    let active = Vec::from_iter(active.map(ToString::to_string).chain(unread(application)));
    (!active.is_empty()).then(|| {
        format!(
            "Testudo could not hold {} on cluster {cluster}, which can start or publish the application again. Suspend each.",
            words::list(&active)
        )
    })
}

impl Step<'_> {
    /// Sends the patches, which go before those of the workloads. `tried` is for how long the side has been stopping.
    pub(super) fn hold_automation(&mut self, side: Side, tried: Duration) -> Outcome<()> {
        let mut active = Vec::new();
        for one in &side.application()?.automation {
            if let Some(patch) = one.hold.clone() {
                let (cluster, object) = (side.cluster.into(), Box::new(one.clone()));
                self.out
                    .actions
                    .push(Action::PatchAutomation(cluster, object, patch));
                active.push(one.to_string());
            }
        }
        active.extend(unread(side.application()?));
        if active.is_empty() || tried >= PATIENCE {
            return Ok(());
        }
        let cause = format!("holding {} on {}", words::list(&active), side.cluster);
        wait(cause, side.show_pods())
    }

    /// What was deleted on the primary stays held on the standby, as a workload does.
    fn is_deleted(&self, one: &Automation) -> bool {
        self.seen.deleted.contains(&Id {
            resource: one.resource.name(),
            namespace: one.namespace.clone(),
            name: one.name.clone(),
        })
    }

    /// Sends the patches, which go after those of the workloads.
    pub(super) fn release_automation(&mut self, side: Side) -> Outcome<()> {
        let (application, cluster) = (side.application()?, side.cluster);
        let mut held = Vec::new();
        for one in &application.automation {
            if let Some(patch) = one.release.clone().filter(|_| !self.is_deleted(one)) {
                let object = Box::new(one.clone());
                self.out
                    .actions
                    .push(Action::PatchAutomation(cluster.into(), object, patch));
                held.push(one.to_string());
            }
        }
        held.extend(unread(application));
        if held.is_empty() {
            farshore_common::conditions::remove(
                &mut self.out.status.conditions,
                AUTOMATION_NOT_RELEASED,
            );
            return Ok(());
        }
        let held = words::list(&held);
        if self.age < PATIENCE {
            return wait(format!("releasing {held} on {cluster}"), side.show_pods());
        }
        let message = format!(
            "Testudo may not have released {held} on cluster {cluster}. Restore the values in each one's annotation {ORIGINAL_FIELDS}, and remove that."
        );
        self.warn(AUTOMATION_NOT_RELEASED, AUTOMATION_NOT_RELEASED, message);
        Ok(())
    }

    /// Once all is released: the next `helm upgrade` must not conflict with Testudo's patches.
    pub(super) fn give_up_fields(&mut self, application: &Application, cluster: &str) {
        let workloads = application.workloads.iter().map(|workload| {
            let api = workload.kind.api();
            let resource = Resource {
                api_version: api.api_version.into(),
                kind: api.kind.into(),
                plural: api.plural.into(),
                is_namespaced: true,
            };
            (resource, &workload.namespace, &workload.name)
        });
        let automation = (application.automation.iter())
            .map(|it| (it.resource.clone(), &it.namespace, &it.name));
        let mut places = BTreeMap::<_, Vec<_>>::new();
        for (resource, namespace, name) in workloads.chain(automation) {
            places
                .entry((resource, namespace.clone()))
                .or_default()
                .push(name.clone());
        }
        for ((resource, namespace), names) in places {
            self.out.actions.push(Action::GiveUpFields {
                cluster: cluster.into(),
                resource,
                namespace,
                names,
            });
        }
    }
}
