//! The pods that a failover would create, and what admission says about them.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Deref;

use farshore_common::kind::Kind;
use farshore_common::pod::{self, Dependency};
use farshore_common::projection::Pod;
use farshore_common::text::shell;
use farshore_common::{Cause, Problem, needs};
use farshore_velero::errors::quote;
use serde::Deserialize;
use serde_json::Value;

use super::{Observed, Report, Severity, Standby};
use crate::application::{Application, Workload, WorkloadKind};
use crate::kinds;

/// A workload as it would run.
#[derive(Clone, Debug)]
pub struct Launch {
    pub api: Kind,
    /// The workload, once `release` is applied.
    workload: needs::Workload,
    /// The merge patch that starts it.
    pub release: Value,
}

/// What admission did with a dry run.
#[derive(Clone, Debug, Default, PartialEq)]
pub enum Admission {
    /// The pod as it would be stored: with defaults, limits and sidecars.
    Admitted(Value),
    /// A ResourceQuota has no room for it now.
    OverQuota(Cause),
    Refused(Cause),
    /// The credential may not try.
    #[default]
    Untried,
}

/// The dry runs of one launch.
#[derive(Clone, Debug, Default)]
pub struct Trial {
    pub pod: Admission,
    /// Why the patch that starts the workload was refused.
    pub release: Option<Cause>,
}

impl Launch {
    /// What a failover starts. Without a record it starts one replica of each workload that is no batch.
    pub fn all(standby: &Application, record: Option<&BTreeMap<String, i32>>) -> Vec<Self> {
        let held = standby.workloads.iter().filter(|w| w.replicas == 0);
        let launch = |workload: &Workload| {
            let replicas = match record {
                Some(record) => (*record.get(&workload.key(&workload.namespace))?).into(),
                None => i64::from(!workload.kind.is_batch()),
            };
            Self::of(workload, replicas)
        };
        held.filter_map(launch).collect()
    }

    /// What runs on the source.
    pub fn running(source: &Application) -> Vec<Self> {
        let running = source.running();
        running.filter_map(|w| Self::of(w, w.replicas)).collect()
    }

    /// None for a workload without a pod template, such as an operator's resource.
    fn of(workload: &Workload, replicas: i64) -> Option<Self> {
        let (mut object, release) = (workload.object.clone(), workload.release(replicas));
        json_patch::merge(&mut object, &release);
        let api = workload.kind.api();
        let launch = Self {
            api,
            workload: needs::Workload::new(api.api_version, api.kind, object)?,
            release,
        };
        // A listed kind's operator may complete a template in any way.
        let is_literal = !matches!(workload.kind, WorkloadKind::Listed(_));
        (replicas > 0 && is_literal).then_some(launch)
    }
}

impl Deref for Launch {
    type Target = needs::Workload;

    fn deref(&self) -> &needs::Workload {
        &self.workload
    }
}

impl Standby {
    /// Each launch with its pod: as admitted, or else as submitted. A template that is no pod fails its dry run instead.
    pub(super) fn pods_to_start(&self) -> impl Iterator<Item = (&Launch, Pod)> {
        let launches = self.objects.launches.iter().zip(&self.trials);
        launches.filter_map(|(launch, trial)| {
            let pod = match &trial.pod {
                Admission::Admitted(pod) => Pod::deserialize(pod),
                _ => Pod::deserialize(&launch.pod()),
            };
            Some((launch, pod.ok()?))
        })
    }
}

/// `explained` are the namespaces in which a quota's refusal says nothing new.
pub(super) fn judge(
    seen: &Observed,
    standby: &Standby,
    explained: &BTreeSet<&str>,
    report: &mut Report,
) {
    for (launch, trial) in standby.objects.launches.iter().zip(&standby.trials) {
        // Admission refuses a pod for these too, and they are reported by name.
        let lacks =
            pod::dependencies(&launch.pod())
                .iter()
                .any(|Dependency { reference, .. }| {
                    [
                        kinds::PRIORITY_CLASS,
                        kinds::RUNTIME_CLASS,
                        kinds::SERVICE_ACCOUNT,
                    ]
                    .contains(&reference.kind)
                        && standby.absent.contains(reference)
                });
        let of_pod = match &trial.pod {
            Admission::OverQuota(_) if explained.contains(launch.namespace()) => None,
            Admission::OverQuota(why) | Admission::Refused(why) if !lacks => Some(why),
            _ => None,
        };
        for (what, why) in [("its pod", of_pod), ("starting it", trial.release.as_ref())] {
            let Some(why) = why else { continue };
            let why = quote(&why.to_string());
            let cause = format!("a dry run of {what} is refused ({why})");
            let problem = Problem::new(launch.cannot_start(seen.target), cause)
                .advise("Fix what refuses it there, or change the workload and sync")
                .run(seen.on_standby(format_args!(
                    "describe namespace {}",
                    shell(launch.namespace())
                )));
            report.add(Severity::Missing, problem);
        }
    }
}
