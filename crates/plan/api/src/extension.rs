//! The later fields of each kind. See [`farshore_common::extension`] for why they are not in the released structs.

use std::collections::BTreeMap;
use std::fmt;

pub use farshore_common::extension::Extended;
use farshore_common::extension::{Extensible, NoFields};
use farshore_common::progress::Progress;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use schemars::JsonSchema;
use serde::de::value::MapAccessDeserializer;
use serde::de::{DeserializeSeed, IntoDeserializer, MapAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize};

use crate::dns::{Dns, DnsSteps};
use crate::plan::Step;

impl Extensible for crate::RecoveryPlan {
    type SpecExtension = PlanSpecExtension;
    type StatusExtension = NoFields;
}

/// The later fields of a RecoveryPlan's spec. [`ExtendedSpec`](crate::spec::ExtendedSpec) has each of them too.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct PlanSpecExtension {
    /// The steps.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub steps: Vec<ExtendedStep>,
    /// Starts an unplanned run, as the plan's author, when one of its ProtectionGroups has the condition FailoverDue. A
    /// workload that could lose data waits for an approval.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub automatic: bool,
}

/// A step with its later fields.
#[derive(JsonSchema, Clone, Debug, PartialEq, Serialize)]
#[non_exhaustive]
pub struct ExtendedStep {
    /// The released fields. Lists do not merge, so a plan would lose them when it is serialized.
    #[serde(flatten)]
    #[schemars(skip)]
    pub step: Step,
    /// Points a DNS name at the run's target, through external-dns on the hub, and waits until its servers agree.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub dns: Option<Dns>,
}

/// Not derived: serde buffers flattened fields, and an error in one would then lose its path.
impl<'de> Deserialize<'de> for ExtendedStep {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_map(StepVisitor)
    }
}

struct StepVisitor;

impl<'de> Visitor<'de> for StepVisitor {
    type Value = ExtendedStep;

    fn expecting(&self, f: &mut fmt::Formatter) -> fmt::Result {
        f.write_str("a step")
    }

    fn visit_map<M: MapAccess<'de>>(self, all: M) -> Result<ExtendedStep, M::Error> {
        let mut fields = StepFields { all, dns: None };
        let step = Step::deserialize(MapAccessDeserializer::new(&mut fields))?;
        let dns = fields.dns;
        Ok(ExtendedStep { step, dns })
    }
}

/// Passes a step's released fields on, and keeps the later ones.
struct StepFields<M> {
    all: M,
    dns: Option<Dns>,
}

impl<'de, M: MapAccess<'de>> MapAccess<'de> for StepFields<M> {
    type Error = M::Error;

    fn next_key_seed<K: DeserializeSeed<'de>>(
        &mut self,
        seed: K,
    ) -> Result<Option<K::Value>, M::Error> {
        while let Some(key) = self.all.next_key::<String>()? {
            match key.as_str() {
                "dns" => self.dns = self.all.next_value()?,
                _ => return seed.deserialize(key.into_deserializer()).map(Some),
            }
        }
        Ok(None)
    }

    fn next_value_seed<V: DeserializeSeed<'de>>(&mut self, seed: V) -> Result<V::Value, M::Error> {
        self.all.next_value_seed(seed)
    }
}

impl Extensible for crate::RecoveryRun {
    type SpecExtension = RunSpecExtension;
    type StatusExtension = RunStatusExtension;
}

/// The later fields of a RecoveryRun's spec.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct RunSpecExtension {
    /// In a restore: no workload keeps its present data as an undo point.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub skip_undo_point: bool,
    /// Set by the operator on a run that an automatic plan has started.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub automatic: bool,
}

/// The later fields of a RecoveryRun's status.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct RunStatusExtension {
    /// The copies of data that the running actions wait for, in sum.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub progress: Option<Progress>,
    /// For each running action that has copied data: when it last made progress. A default timeout counts from then.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub last_progress_times: BTreeMap<String, Time>,
    /// The field dns of each step that had one when the run began.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub dns: DnsSteps,
}
