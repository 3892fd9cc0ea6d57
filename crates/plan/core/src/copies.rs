//! The copy of a plan on each site, from which `pgctl recover` restores it.

use std::collections::BTreeMap;

use farshore_common::kind::CONFIG_MAP;
use farshore_common::object::text;
use farshore_common::{Cause, Seen, conditions, meta};
use farshore_plan_api::plan::{
    RecoveryPlanSpec, RecoveryPlanStatus, Verification, condition, reason,
};
use farshore_plan_api::{COPY, RecoveryPlan, SITE_NAMESPACE};
use jiff::Timestamp;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use sha2::{Digest, Sha256};

use crate::facts::{Command, Facts, Key, Settings};

/// The key of the ConfigMap.
const DATA: &str = "plan.json";

/// What a site keeps. The plan only names its Secrets.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct PlanCopy {
    /// The site that has this copy.
    pub site: String,
    pub namespace: String,
    pub name: String,
    /// When the hub's object was created. That of a rebuilt hub is later.
    pub created: Option<Timestamp>,
    pub generation: Option<i64>,
    pub spec: RecoveryPlanSpec,
    /// The values of the operator's chart that select its images.
    pub values: Value,
    #[serde(flatten)]
    pub record: Record,
}

/// What the plan's runs have shown. A rebuilt hub has none of the runs.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Record {
    pub last_verified: Option<Verification>,
    pub measured_milliseconds: BTreeMap<String, i64>,
}

impl Record {
    fn of(status: &RecoveryPlanStatus) -> Self {
        Self {
            last_verified: status.last_verified.clone(),
            measured_milliseconds: status.measured_milliseconds.clone(),
        }
    }
}

impl PlanCopy {
    /// The copy in a ConfigMap.
    pub fn of(map: &Value) -> Option<Self> {
        serde_json::from_str(text(&map["data"][DATA])).ok()
    }

    /// Of two copies of a plan, the one with the greater value is newer.
    pub fn age(&self) -> (Option<Timestamp>, Option<i64>) {
        (self.created, self.generation)
    }
}

fn keys(plan: &RecoveryPlan) -> impl Iterator<Item = (&str, Option<Key>)> {
    let name = format!("plan-{:.16x}", Sha256::digest(meta::path(&plan.metadata)));
    [&plan.spec.recovery, &plan.spec.primary]
        .into_iter()
        .map(move |site| {
            let key = site.kubeconfig_secret_ref.clone().map(|secret| Key {
                site: Some((site.name.clone(), secret)),
                ..Key::new(CONFIG_MAP, SITE_NAMESPACE, &name)
            });
            (site.name.as_str(), key)
        })
}

/// Gives a plan without a record that of a site's copy.
pub(crate) fn with_record(plan: &RecoveryPlan, facts: &Facts) -> RecoveryPlan {
    let mut status = plan.status.clone().unwrap_or_default();
    if Record::of(&status) == Record::default() {
        let stored =
            keys(plan).filter_map(|(_, key)| PlanCopy::of(facts.get::<Value>(&key?).present()?));
        let mut records = stored.map(|copy| copy.record);
        let record = records
            .find(|record| *record != Record::default())
            .unwrap_or_default();
        status.last_verified = record.last_verified;
        status.measured_milliseconds = record.measured_milliseconds;
    }
    RecoveryPlan {
        status: Some(status),
        ..plan.clone()
    }
}

/// The message of a plan that a newer hub has taken over.
pub(crate) fn superseded(plan: &RecoveryPlan) -> Option<&str> {
    let copied = conditions::get(&plan.status.as_ref()?.conditions, condition::COPIED)?;
    (copied.reason == reason::SUPERSEDED).then_some(&copied.message)
}

/// The writes that bring the copies up to date, and the condition `Copied`: its reason and message.
pub(crate) fn keep(
    plan: &RecoveryPlan,
    status: &RecoveryPlanStatus,
    facts: &Facts,
    settings: &Settings,
    last_error: Option<&Cause>,
) -> (Vec<Command>, &'static str, String) {
    let (namespace, name) = meta::namespace_and_name(&plan.metadata);
    let (mut commands, mut problem) = (Vec::new(), None);
    for (site, key) in keys(plan) {
        let Some(key) = key else {
            problem.get_or_insert(format!("The plan has no kubeconfigSecretRef for {site}."));
            continue;
        };
        let own = PlanCopy {
            site: site.into(),
            namespace: namespace.into(),
            name: name.into(),
            created: plan.metadata.creation_timestamp.as_ref().map(|time| time.0),
            generation: plan.metadata.generation,
            spec: plan.spec.clone(),
            values: settings.values.clone(),
            record: Record::of(status),
        };
        let mut map = json!({
            "apiVersion": "v1", "kind": "ConfigMap", "metadata": { "name": key.name, "labels": { COPY: "true" } },
            "data": { DATA: json!(own).to_string() },
        });
        let cause = match facts.get::<Value>(&key) {
            Seen::Present(stored) => match PlanCopy::of(&stored) {
                Some(copy) if copy == own => continue,
                Some(copy) if copy.created > own.created => {
                    let message = format!(
                        "A newer hub has this plan on {site}. Delete it here, and use that hub."
                    );
                    return (Vec::new(), reason::SUPERSEDED, message);
                }
                copy => {
                    map["metadata"]["resourceVersion"] =
                        stored["metadata"]["resourceVersion"].clone();
                    commands.push(Command::Patch(key, map));
                    // The plan can be restored without its latest record.
                    if copy.is_some_and(|copy| copy.age() == own.age() && copy.spec == own.spec) {
                        continue;
                    }
                    last_error.cloned()
                }
            },
            Seen::Absent => {
                commands.push(Command::Create(key, map));
                last_error.cloned()
            }
            Seen::Unknown(cause) => match superseded(plan) {
                // This may be the site that has the newer copy.
                Some(message) => return (Vec::new(), reason::SUPERSEDED, message.into()),
                None => Some(cause),
            },
        };
        let cause = cause.map_or(String::new(), |cause| format!(": {cause}"));
        problem.get_or_insert(format!("The copy on {site} is not confirmed{cause}."));
    }
    match problem {
        None => (commands, reason::COPIED, "Both sites have a copy.".into()),
        Some(problem) => {
            let message =
                format!("{problem} If the hub is lost, you may have to apply the plan again.");
            (commands, reason::NOT_COPIED, message)
        }
    }
}

/// The deletion of a plan's own copies. One on an unreachable site stays: a plan must be deletable in a disaster.
pub fn remove(plan: &RecoveryPlan, facts: &Facts) -> Vec<Command> {
    let created = plan.metadata.creation_timestamp.as_ref().map(|time| time.0);
    let is_own = |key: &Key| {
        let copy = facts.get::<Value>(key).present().and_then(PlanCopy::of);
        copy.is_some_and(|copy| copy.created <= created)
    };
    let own = keys(plan).filter_map(|(_, key)| key).filter(is_own);
    own.map(Command::Delete).collect()
}
