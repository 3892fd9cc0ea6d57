//! The copy of a plan on each site, from which `kubectl dr recover` restores it.

use std::collections::BTreeMap;

use farshore_common::credential::{self, Credential};
use farshore_common::hub::{self, Access, Body, Hub, Refusal, Slot, Stored, epoch_in};
use farshore_common::kind::CONFIG_MAP;
use farshore_common::object::annotation;
use farshore_common::{Cause, Seen, conditions, meta, migrate};
use farshore_plan_api::plan::{
    RecoveryPlanSpec, RecoveryPlanStatus, Verification, condition, reason,
};
use farshore_plan_api::{COPY, RecoveryPlan, SITE_NAMESPACE};
use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use sha2::{Digest, Sha256};

use crate::facts::{Command, Facts, Key, PLAN, Query, Settings};
use crate::migrate::{STEPS, UnsignedCopy};
use crate::sites;

/// Where a ConfigMap has a plan's copy.
pub const SLOT: Slot = Slot {
    body: Body::Data("plan.json"),
    saved_at: None,
    epoch: None,
};

/// The reasons of `Copied` by which another hub has the plan.
const REFUSALS: [&str; 3] = [reason::SUPERSEDED, hub::NOT_RECOVERED, hub::NEWER_FORMAT];

/// What a site keeps. The plan only names its Secrets.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct PlanCopy {
    /// The site that has this copy.
    pub site: String,
    pub namespace: String,
    pub name: String,
    /// When the hub's object was created.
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

/// A plan's ConfigMap on a site.
pub(crate) struct OnSite {
    /// The epoch of the hub that `kubectl dr recover` has given it to.
    pub claimed: i64,
    pub copy: Option<Stored>,
    version: Value,
}

impl OnSite {
    pub fn of(map: &Value) -> Self {
        Self {
            claimed: annotation(map, hub::EPOCH).parse().unwrap_or(0),
            copy: SLOT.read(map),
            version: map["metadata"]["resourceVersion"].clone(),
        }
    }

    /// None if it is damaged, or has a newer format.
    pub fn decoded(&self) -> Option<PlanCopy> {
        let mut copy = self.copy.clone()?;
        // It has the plan's spec where the plan has it, and no kind.
        migrate::open(STEPS, PLAN.kind, &mut copy.content);
        copy.decode()
    }
}

/// Whether a hub may write a plan's copy on `site`, which is one of `all`.
pub(crate) fn check(
    plan: &RecoveryPlan,
    hub: &Hub,
    site: &OnSite,
    all: &[&OnSite],
) -> Result<(), Refusal> {
    let uid = hub.uid.as_deref();
    let is_own = |it: &&&OnSite| {
        (it.copy.as_ref()).is_some_and(|it| uid.is_some() && it.writer.uid.as_deref() == uid)
    };
    // A plan that GitOps has created again has lost its annotation, but the claim on its other site still shows the grant.
    let held = all
        .iter()
        .filter(is_own)
        .filter_map(|it| Some(it.claimed.min(it.copy.as_ref()?.writer.epoch)));
    // Whoever edits the plan can set the annotation, so it counts only up to the hub's own epoch.
    let granted = held.fold(
        epoch_in(&plan.metadata, hub::EPOCH).min(hub.epoch),
        i64::max,
    );
    let unsigned = match &site.copy {
        Some(copy) if copy.writer.uid.is_none() => {
            UnsignedCopy::judge(site.decoded().and_then(|it| it.created), plan)
        }
        _ => UnsignedCopy::default(),
    };
    let claimed = site.claimed.max(unsigned.claimed);
    let access = Access {
        uid,
        granted,
        highest: granted,
    };
    access.check(claimed, site.copy.as_ref(), || unsigned.is_own)
}

/// The sites that have a kubeconfig, with the plan's ConfigMap there.
fn read<'a>(plan: &'a RecoveryPlan, facts: &Facts) -> Vec<(&'a str, Key, Seen<OnSite>)> {
    let name = format!(
        "plan-{:.16}",
        hex::encode(Sha256::digest(meta::path(&plan.metadata)))
    );
    let all = [&plan.spec.recovery, &plan.spec.primary].into_iter();
    Vec::from_iter(all.filter_map(|site| {
        let key = Key::on(site, CONFIG_MAP, SITE_NAMESPACE, &name)?;
        let seen = sites::get::<Value>(&plan.spec, &key, facts).map(OnSite::of);
        Some((site.name.as_str(), key, seen))
    }))
}

/// Reports each credential that its site rejects, or that expires soon. The copy is what every credential may read.
pub(crate) fn report_credentials(
    plan: &RecoveryPlan,
    all: &mut Vec<Condition>,
    facts: &Facts,
    now: Timestamp,
) {
    let (namespace, sites) = (meta::namespace(&plan.metadata), read(plan, facts));
    let types = Vec::from_iter(
        sites
            .iter()
            .map(|(site, ..)| credential::condition_for(site)),
    );
    all.retain(|it| !it.type_.starts_with(credential::CONDITION) || types.contains(&it.type_));
    for ((site, key, seen), type_) in sites.into_iter().zip(&types) {
        let secret = key.site.as_ref().map_or("", |(_, secret)| &secret.name);
        let name = farshore_common::text::shell(site);
        let credential = Credential {
            site: site.into(),
            stored_in: format!("Secret {namespace}/{secret}"),
            renew: format!("kubectl dr renew plans --site {name} -n {namespace}"),
            grant: format!("kubectl --context {name} apply -f charts/plan-access.yaml"),
        };
        // Only after a read does the operator have the current kubeconfig.
        let expires = match seen.unknown() {
            None => facts
                .ask::<Time>(Query::Expiry(key))
                .present()
                .map(|at| at.0),
            Some(_) => None,
        };
        let problem = credential.problem(seen.unknown(), expires, now);
        credential::report(all, type_, problem, plan.metadata.generation, now);
    }
}

/// Gives a plan without a record that of a site's copy.
pub(crate) fn with_record(plan: &RecoveryPlan, facts: &Facts) -> RecoveryPlan {
    let mut status = plan.status.clone().unwrap_or_default();
    if Record::of(&status) == Record::default() {
        let stored = read(plan, facts).into_iter();
        let mut records = stored.filter_map(|(.., seen)| Some(seen.present()?.decoded()?.record));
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

/// Whether a reason of `Copied` says that another hub has the plan. It then neither runs nor is tested here.
pub(crate) fn is_refusal(reason: &str) -> bool {
    REFUSALS.contains(&reason)
}

fn refusal(plan: &RecoveryPlan) -> Option<&Condition> {
    let copied = conditions::get(&plan.status.as_ref()?.conditions, condition::COPIED);
    copied.filter(|it| is_refusal(&it.reason))
}

/// The message of a plan that another hub has.
pub(crate) fn refused(plan: &RecoveryPlan) -> Option<&str> {
    Some(&refusal(plan)?.message)
}

/// The writes that bring the copies up to date, and the condition `Copied`: its reason and message.
pub(crate) fn keep(
    plan: &RecoveryPlan,
    status: &RecoveryPlanStatus,
    facts: &Facts,
    settings: &Settings,
    last_error: Option<&Cause>,
) -> (Vec<Command>, &'static str, String) {
    let (sites, hub) = (read(plan, facts), &settings.hub);
    let present = Vec::from_iter(sites.iter().filter_map(|(.., seen)| seen.present()));
    for (site, _, seen) in &sites {
        match seen.present().map(|it| check(plan, hub, it, &present)) {
            Some(Err(why @ Refusal::Superseded { .. })) => {
                return (Vec::new(), reason::SUPERSEDED, why.problem(site).into());
            }
            Some(Err(why)) => {
                let mut problem = why.problem(site);
                if matches!(why, Refusal::Foreign { .. }) {
                    problem = problem.advise("If its plan only has the same name, rename this one");
                }
                return (Vec::new(), why.reason(), problem.into());
            }
            _ => {}
        }
    }
    // An unreachable site may be the one that has the other hub's copy.
    if let Some(last) =
        refusal(plan).filter(|_| sites.iter().any(|(.., seen)| seen.unknown().is_some()))
    {
        let reason = REFUSALS.into_iter().find(|it| *it == last.reason);
        let reason = reason.unwrap_or(hub::NOT_RECOVERED);
        return (Vec::new(), reason, last.message.clone());
    }
    let (namespace, name) = meta::namespace_and_name(&plan.metadata);
    let both = [&plan.spec.recovery, &plan.spec.primary].into_iter();
    let mut unnamed = both.filter(|site| site.kubeconfig_secret_ref.is_none());
    let mut problem = (unnamed.next())
        .map(|site| format!("The plan has no kubeconfigSecretRef for {}.", site.name));
    let mut commands = Vec::new();
    for (site, key, seen) in sites {
        let own = PlanCopy {
            site: site.into(),
            namespace: namespace.into(),
            name: name.into(),
            created: plan.metadata.creation_timestamp.as_ref().map(|it| it.0),
            generation: plan.metadata.generation,
            spec: plan.spec.clone(),
            values: settings.values.clone(),
            record: Record::of(status),
        };
        let mut map = json!({ "apiVersion": "v1", "kind": "ConfigMap", "metadata": { "name": key.name, "labels": { COPY: "true" } } });
        SLOT.write(&mut map, &own, hub, Timestamp::UNIX_EPOCH);
        let cause = match seen {
            Seen::Present(stored) if stored.copy.as_ref().is_some_and(|it| it.is(&own, hub)) => {
                continue;
            }
            Seen::Present(stored) => {
                map["metadata"]["resourceVersion"] = stored.version.clone();
                commands.push(Command::Patch(key, map));
                // The plan can be restored without its latest record.
                if stored
                    .decoded()
                    .is_some_and(|it| (it.created, it.spec) == (own.created, own.spec))
                {
                    continue;
                }
                last_error.cloned()
            }
            Seen::Absent => {
                commands.push(Command::Create(key, map));
                last_error.cloned()
            }
            Seen::Unknown(cause) => Some(cause),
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
pub fn remove(plan: &RecoveryPlan, facts: &Facts, settings: &Settings) -> Vec<Command> {
    let sites = read(plan, facts);
    let present = Vec::from_iter(sites.iter().filter_map(|(.., seen)| seen.present()));
    let is_own = |it: &OnSite| check(plan, &settings.hub, it, &present).is_ok();
    let own = sites
        .iter()
        .filter(|(.., seen)| seen.present().is_some_and(is_own));
    own.map(|(_, key, _)| Command::Delete(key.clone()))
        .collect()
}
