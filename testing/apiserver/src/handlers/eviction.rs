//! Evictions: deletions of pods that disruption budgets have a say in (pkg/registry/core/pod/storage/eviction.go).

use serde_json::{Value, json};

use super::delete::{self, DeleteOptions, Deleted};
use super::write::Managed;
use super::{Call, Reply, read, subresource_body};
use crate::admission::{Kind, Operation};
use crate::error::{ApiError, ApiResult};
use crate::meta;
use crate::request::Endpoint;
use crate::selector::Labels;
use crate::store::Key;

const BUDGETS: &str = "poddisruptionbudgets.policy";
/// Evictions that a budget may have allowed and its controller has not seen yet.
const MOST_UNSEEN: usize = 2000;

/// Evicts a pod, unless its budget says that it must stay.
pub(super) async fn evict(call: &mut Call) -> ApiResult<Reply> {
    let mut eviction = subresource_body::decode(call, "policy", "Eviction")?;
    let kind = Kind::of("policy", "v1", "Eviction");
    subresource_body::admit(call, kind, Operation::Create, &mut eviction).await?;
    if meta::name(&eviction) != call.target.name {
        return Err(ApiError::bad_request(
            "name in URL does not match name in Eviction object",
        ));
    }
    let mut options = DeleteOptions::parse(eviction.get("deleteOptions"), &call.query)?;
    let pod = read::find(call)?;
    let mut spared = None;
    if counts(&pod.value) {
        let budgets = budgets_of(call, &pod.value);
        match budgets.as_slice() {
            [] => {}
            [budget] if !is_ready(&pod.value) && spares_the_unready(budget) => {
                // It may get ready meanwhile, and is to stay then.
                let version = meta::resource_version(&pod.value).to_owned();
                if options.resource_version.is_none() {
                    options.resource_version = Some(version);
                    spared = Some(meta::name(budget).to_owned());
                }
            }
            [budget] => disrupt(call, &Key::of(budget), options.dry_run).await?,
            _ => {
                let why = "This pod has more than one PodDisruptionBudget, which the eviction subresource does not support.";
                return Ok(Reply::json(
                    500,
                    &json!({"kind": "Status", "apiVersion": "v1", "metadata": {}, "status": "Failure", "message": why, "code": 500}),
                ));
            }
        }
    }
    let key = Key::new(&call.target.namespace, &call.target.name);
    if let Err(error) = mark(call, &key, &mut options).await {
        return refused(error, spared);
    }
    let mut warnings = Vec::new();
    let (server, resource) = (&call.server, &call.resource);
    let deleted = delete::delete(server, resource, &key, &options, None, &mut warnings).await;
    match deleted {
        Ok(Deleted::Gone(_)) => call.changed = !options.dry_run,
        Ok(Deleted::Waiting(_, changed)) => call.changed = changed,
        Err(error) => return refused(error, spared),
    }
    Ok(subresource_body::accepted(201))
}

/// An eviction that collided with another write. A pod that its budget `spared` for not being ready may be so by now.
fn refused(error: ApiError, spared: Option<String>) -> ApiResult<Reply> {
    Err(match spared {
        Some(budget) if error.code == 409 => not_now(&unseen(&budget)).retry_after(10),
        _ => error,
    })
}

/// Says in the status of a pod why it goes: controllers count such a pod as disrupted, not as failed.
async fn mark(call: &Call, key: &Key, options: &mut DeleteOptions) -> ApiResult<()> {
    let now = meta::rfc3339(call.server.now());
    let mut next = |pod: &Value| {
        delete::preconditions(&call.resource, key, pod, options)?;
        let mut new = pod.clone();
        let (kind, why) = ("DisruptionTarget", "EvictionByEvictionAPI");
        meta::set_condition(&mut new, kind, true, why, "Eviction API: evicting", &now);
        Ok(new)
    };
    let mut writer = call.server.writer(&call.resource);
    writer.dry_run = options.dry_run;
    let written = writer.update(key, Endpoint::Status, Managed::Done, &mut next);
    let pod = written.await?.object;
    if options.resource_version.is_some() && !options.dry_run {
        options.resource_version = Some(meta::resource_version(&pod.value).to_owned());
    }
    Ok(())
}

/// Whether a pod serves or may do so: the others can go without harm.
fn counts(pod: &Value) -> bool {
    let phase = meta::field_text(pod, "status.phase");
    let idle = matches!(phase.as_str(), "Succeeded" | "Failed" | "Pending");
    !idle && !meta::is_deleting(pod)
}

fn is_ready(pod: &Value) -> bool {
    let conditions = meta::field(pod, "status.conditions").and_then(Value::as_array);
    let mut conditions = conditions.into_iter().flatten();
    conditions.any(|c| c["type"] == "Ready" && c["status"] == "True")
}

/// The budgets that a pod belongs to. One without a selector has no pods.
fn budgets_of(call: &Call, pod: &Value) -> Vec<Value> {
    let namespace = Some(meta::namespace(pod));
    let budgets = call.server.store.list(BUDGETS, namespace).objects;
    let selects = |budget: &Value| {
        let selector = budget
            .pointer("/spec/selector")
            .map(Labels::from_label_selector);
        let selector = selector.and_then(Result::ok);
        selector.is_some_and(|s| !s.is_everything() && s.matches(meta::labels(pod)))
    };
    let budgets = budgets.iter().map(|b| &b.value);
    budgets.filter(|b| selects(b)).cloned().collect()
}

fn number(budget: &Value, field: &str) -> i64 {
    let number = budget.get("status").and_then(|s| s.get(field));
    number.and_then(Value::as_i64).unwrap_or(0)
}

/// Whether pods that are not ready can go without asking: always, or as long as enough others are healthy.
fn spares_the_unready(budget: &Value) -> bool {
    let wanted = number(budget, "desiredHealthy");
    let enough = wanted > 0 && number(budget, "currentHealthy") >= wanted;
    enough || meta::field_text(budget, "spec.unhealthyPodEvictionPolicy") == "AlwaysAllow"
}

/// Takes one disruption off what a budget allows.
async fn disrupt(call: &Call, key: &Key, dry_run: bool) -> ApiResult<()> {
    let budgets = call.server.builtin("policy", "poddisruptionbudgets");
    let now = meta::rfc3339(call.server.now());
    let mut writer = call.server.writer(&budgets);
    writer.manager = "kube-apiserver";
    writer.dry_run = dry_run;
    let pod = call.target.name.clone();
    let mut next = |budget: &Value| {
        let name = meta::name(budget);
        if number(budget, "observedGeneration") < meta::generation(budget) {
            return Err(not_now(&unseen(name)).retry_after(10));
        }
        let allowed = number(budget, "disruptionsAllowed");
        let evicted = budget.pointer("/status/disruptedPods");
        let evicted = evicted
            .and_then(Value::as_object)
            .map_or(0, |pods| pods.len());
        let refuse = |why: &str| Err(ApiError::forbidden(&budgets, name, why));
        if allowed < 0 {
            return refuse("pdb disruptions allowed is negative");
        }
        if evicted > MOST_UNSEEN {
            return refuse(
                "DisruptedPods map too big - too many evictions not confirmed by PDB controller",
            );
        }
        if allowed == 0 {
            return Err(not_now(&format!(
                "The disruption budget {name} needs {} healthy pods and has {} currently",
                number(budget, "desiredHealthy"),
                number(budget, "currentHealthy")
            )));
        }
        let mut new = budget.clone();
        new["status"]["disruptionsAllowed"] = json!(allowed - 1);
        new["status"]["disruptedPods"][&pod] = json!(now);
        if allowed == 1 {
            let kind = "DisruptionAllowed";
            meta::set_condition(&mut new, kind, false, "InsufficientPods", "", &now);
        }
        Ok(new)
    };
    let written = writer.update(key, Endpoint::Status, Managed::Track, &mut next);
    written.await.map(drop)
}

fn unseen(budget: &str) -> String {
    format!("The disruption budget {budget} is still being processed by the server.")
}

/// The pod may go later.
fn not_now(why: &str) -> ApiError {
    let message = "Cannot evict pod as it would violate the pod's disruption budget.";
    let cause = json!({"reason": "DisruptionBudget", "message": why});
    ApiError::new(429, "TooManyRequests", message).causes(vec![cause])
}
