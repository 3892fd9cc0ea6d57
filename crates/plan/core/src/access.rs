//! What a user must be allowed to do, so that the operator does it in that user's name.

use farshore_common::kind::{JOB, SECRET};
use farshore_common::{Cause, Seen};
use farshore_plan_api::plan::{Mode, RecoveryPlanSpec, Site, Step};
use farshore_plan_api::run::User;
use serde_json::{Value, json};

use crate::facts::{
    ACCESS_REVIEW, DNS_ENDPOINT, DR_TEST, DRILL, DRPC, FAILOVER, Facts, GROUP, Key, OPERATION,
    Query, TEST,
};
use crate::graph::is_in;
use crate::steps::drpc::test::not_tested;
use crate::validate::{site_namespace, workloads};

/// A verb on an object; without a name, on all of its kind in the namespace.
pub(crate) type Access = (&'static str, Key);

/// The verb on a RecoveryPlan that lets a user's runs do what the plan's author has written into it.
const RUN_VERB: &str = "run";

/// Why a user may not.
pub(crate) enum Refused {
    Denied(String),
    Unknown(Cause),
}

fn to_get(step: &Step) -> impl Iterator<Item = Access> {
    workloads(step).into_iter().map(|(_, key)| ("get", key))
}

fn to_use(site: &Site, namespace: &str) -> Option<Access> {
    let secret = site.kubeconfig_secret_ref.as_ref()?;
    Some(("get", Key::new(SECRET, namespace, &secret.name)))
}

/// What the operator reads for a plan, and shows in its status.
pub(crate) fn to_plan(plan: &RecoveryPlanSpec, namespace: &str) -> Vec<Access> {
    let sites = [&plan.primary, &plan.recovery].into_iter();
    let secrets = sites.filter_map(|site| to_use(site, namespace));
    plan.steps.iter().flat_map(to_get).chain(secrets).collect()
}

/// What a step writes in the plan's own namespace.
fn to_write(step: &Step, namespace: &str) -> Vec<Access> {
    let mut needed = Vec::new();
    if (step.job.is_some() || step.probe.is_some()) && site_namespace(step).is_none() {
        needed.push(("create", Key::new(JOB, namespace, "")));
    }
    if step.dns.is_some() {
        needed
            .extend(["create", "patch"].map(|verb| (verb, Key::new(DNS_ENDPOINT, namespace, ""))));
    }
    needed
}

/// What a plan's author needs, who chooses the Jobs and names of other users' runs. Steps that are as in `old` need nothing,
/// so that a plan can be adapted in a disaster.
pub(crate) fn to_author(
    plan: &RecoveryPlanSpec,
    old: Option<&RecoveryPlanSpec>,
    namespace: &str,
) -> Vec<Access> {
    let mut needed = Vec::new();
    for step in &plan.steps {
        let dns = step.dns.as_ref();
        let is_same = |known: &Step| {
            (&known.name, &known.job, &known.probe, &known.modes)
                == (&step.name, &step.job, &step.probe, &step.modes)
                && known.dns == step.dns
        };
        if old.is_some_and(|old| old.steps.iter().any(is_same)) {
            continue;
        }
        needed.extend(to_write(step, namespace));
        // The operator connects to these addresses from the hub and reports their answers, as a Job there could.
        if dns.is_some_and(|dns| !dns.name_servers.is_empty()) {
            needed.push(("create", Key::new(JOB, namespace, "")));
        }
    }
    needed
}

/// What a plan's last author must still be allowed, so that other users can run it.
pub(crate) fn to_delegate(plan: &RecoveryPlanSpec, namespace: &str) -> Vec<Access> {
    let mut needed = to_author(plan, None, namespace);
    if plan.steps.iter().any(|step| site_namespace(step).is_some()) {
        let sites = [&plan.primary, &plan.recovery].into_iter();
        needed.extend(sites.filter_map(|site| to_use(site, namespace)));
    }
    needed
}

/// What a run does for a step. On a site it has the permissions of the kubeconfig, so it needs to read that.
pub(crate) fn to_run(
    step: &Step,
    namespace: &str,
    mode: Mode,
    target: &Site,
    facts: &Facts,
) -> Vec<Access> {
    let mut needed = Vec::from_iter(to_get(step));
    needed.extend(site_namespace(step).and(to_use(target, namespace)));
    for (_, key) in workloads(step) {
        let (test, failover) = match key.kind == GROUP {
            true => (TEST, FAILOVER),
            false => (DRILL, OPERATION),
        };
        let (kind, verbs): (_, &[_]) = match mode {
            Mode::Test if key.kind == DRPC => match not_tested(step, facts) {
                Some(_) => continue,
                None => (DR_TEST, &["create", "delete"]),
            },
            _ if key.kind == DRPC => {
                needed.push(("patch", key));
                continue;
            }
            Mode::Test => (test, &["create", "delete"]),
            Mode::Unplanned => (failover, &["create"]),
            _ => (failover, &["create", "patch"]),
        };
        needed.extend(
            verbs
                .iter()
                .map(|verb| (*verb, Key::new(kind, &key.namespace, ""))),
        );
    }
    needed.extend(to_write(step, namespace));
    needed
}

/// What the author of an automatic plan needs, whichever site is lost.
pub(crate) fn to_run_automatically(
    plan: &RecoveryPlanSpec,
    namespace: &str,
    facts: &Facts,
) -> Vec<Access> {
    let steps = plan.steps.iter().filter(|it| is_in(it, Mode::Unplanned));
    let to_both = |step| {
        [&plan.primary, &plan.recovery]
            .map(|site| to_run(step, namespace, Mode::Unplanned, site, facts))
    };
    steps.flat_map(to_both).flatten().collect()
}

/// Whether the plan alone decides what this permission is used for: its Jobs, its sites' kubeconfigs, its DNS names, and the
/// removal of a run's own tests. A run chooses only the mode and the site.
fn is_authored((verb, key): &Access) -> bool {
    *verb == "delete" || [JOB, SECRET, DNS_ENDPOINT].contains(&key.kind)
}

/// Whether a user may run steps of `plan`. The engines' requests always need the user's own permissions. For the rest, those
/// of the plan's last author count too, if the user has the verb `run` on the plan. Whoever edits a plan becomes its author,
/// so an edit gains nothing.
pub(crate) fn authorize_run(
    user: &User,
    plan: &Key,
    author: Option<&User>,
    needed: Vec<Access>,
    facts: &Facts,
) -> Result<(), Refused> {
    let (authored, own): (Vec<_>, Vec<_>) = needed.into_iter().partition(is_authored);
    authorize(user, &own, facts)?;
    let lack = match authorize(user, &authored, facts) {
        Err(Refused::Denied(lack)) => lack,
        decided => return decided,
    };
    let delegated = match author {
        Some(author) if author.username == user.username => return Err(Refused::Denied(lack)),
        Some(author) => authorize(user, &[(RUN_VERB, plan.clone())], facts)
            .and_then(|()| authorize(author, &authored, facts)),
        None => Err(Refused::Denied(
            "it has no author, because it was restored or is being deleted".into(),
        )),
    };
    delegated.map_err(|refused| match refused {
        Refused::Denied(why) => Refused::Denied(format!(
            "{lack}. The permissions of the plan's author do not apply: {why}. Ask an administrator to start the run, or fail the \
             workloads over one by one, without the plan's order and its other steps"
        )),
        unknown @ Refused::Unknown(_) => unknown,
    })
}

/// Asks the hub's authorizer. A denial counts before what could not be asked.
pub(crate) fn authorize(user: &User, needed: &[Access], facts: &Facts) -> Result<(), Refused> {
    let mut unknown = None;
    for (verb, key) in needed {
        let group = key
            .kind
            .api_version
            .rsplit_once('/')
            .map_or("", |(group, _)| group);
        let review = json!({
            "apiVersion": ACCESS_REVIEW.api_version, "kind": ACCESS_REVIEW.kind,
            "spec": {
                "user": user.username, "uid": user.uid, "groups": user.groups, "extra": user.extra,
                "resourceAttributes": {
                    "verb": verb, "group": group, "resource": key.kind.plural, "namespace": key.namespace, "name": key.name,
                },
            },
        });
        let query = Query::DryRun(Key::new(ACCESS_REVIEW, "", ""), review.to_string());
        match facts.ask::<Value>(query) {
            Seen::Present(review) if review["status"]["allowed"] == true => {}
            Seen::Unknown(cause) => unknown = Some(cause),
            _ => {
                let what = format!("{} {}", key.kind.plural, key.name);
                return Err(Refused::Denied(format!(
                    "user {} may not {verb} {} in namespace {}",
                    user.username,
                    what.trim_end(),
                    key.namespace
                )));
            }
        }
    }
    unknown.map_or(Ok(()), |cause| Err(Refused::Unknown(cause)))
}
