//! A plan's whole spec, for code that validates, copies or edits it.

use std::ops::{Deref, DerefMut};

use serde::{Deserialize, Serialize};

use crate::RecoveryPlan;
use crate::dns::DnsSteps;
use crate::extension::{Extended, ExtendedStep};
use crate::plan::{RecoveryPlanSpec, Site, TestSchedule};

/// A plan's spec with its later fields. It is serialized as in a manifest, and in that order.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(from = "Manifest", into = "Manifest")]
#[non_exhaustive]
pub struct ExtendedSpec {
    /// The fields of the released type.
    pub released: RecoveryPlanSpec,
    /// The steps' field `dns`.
    pub dns: DnsSteps,
    /// The field `automatic`.
    pub automatic: bool,
}

#[derive(Serialize, Deserialize)]
struct Manifest {
    primary: Site,
    recovery: Site,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    automatic: bool,
    steps: Vec<ExtendedStep>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    test: Option<TestSchedule>,
}

fn dns_steps(steps: &[ExtendedStep]) -> DnsSteps {
    let with_name = |it: &ExtendedStep| Some((it.step.name.clone(), it.dns.clone()?));
    steps.iter().filter_map(with_name).collect()
}

impl From<&Extended<RecoveryPlan>> for ExtendedSpec {
    fn from(plan: &Extended<RecoveryPlan>) -> Self {
        Self {
            released: plan.spec.clone(),
            dns: dns_steps(&plan.extension.spec.steps),
            automatic: plan.extension.spec.automatic,
        }
    }
}

impl From<RecoveryPlanSpec> for ExtendedSpec {
    fn from(released: RecoveryPlanSpec) -> Self {
        Self {
            released,
            ..Self::default()
        }
    }
}

impl From<Manifest> for ExtendedSpec {
    fn from(manifest: Manifest) -> Self {
        Self {
            dns: dns_steps(&manifest.steps),
            automatic: manifest.automatic,
            released: RecoveryPlanSpec {
                primary: manifest.primary,
                recovery: manifest.recovery,
                steps: manifest.steps.into_iter().map(|it| it.step).collect(),
                test: manifest.test,
            },
        }
    }
}

impl From<ExtendedSpec> for Manifest {
    fn from(
        ExtendedSpec {
            released,
            dns,
            automatic,
        }: ExtendedSpec,
    ) -> Self {
        let steps = released.steps.into_iter().map(|step| ExtendedStep {
            dns: dns.get(&step.name).cloned(),
            step,
        });
        Self {
            primary: released.primary,
            recovery: released.recovery,
            automatic,
            steps: steps.collect(),
            test: released.test,
        }
    }
}

impl Deref for ExtendedSpec {
    type Target = RecoveryPlanSpec;

    fn deref(&self) -> &RecoveryPlanSpec {
        &self.released
    }
}

impl DerefMut for ExtendedSpec {
    fn deref_mut(&mut self) -> &mut RecoveryPlanSpec {
        &mut self.released
    }
}
