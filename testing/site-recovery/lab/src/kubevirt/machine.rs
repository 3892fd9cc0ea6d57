//! The controller of VirtualMachines: run strategies and state change requests.

use std::sync::Arc;
use std::time::Duration;

use farshore_lab::objects::{condition, is_deleting, items, or_null, resource, text};
use farshore_lab::simulators::{Requeue, Sim, SimError};
use kube::api::DynamicObject;
use kube::{Resource, ResourceExt};
use serde_json::{Value, json};

use super::status::{self, FINALIZER, VM, VMI, is_final, reports};
use super::{disks, instancetypes};

const RETRY: Duration = Duration::from_secs(1);

/// The run strategy of a VM's spec, also where that has the older field `running`.
pub(crate) fn run_strategy(spec: &Value) -> &str {
    match spec["runStrategy"].as_str() {
        Some(strategy) => strategy,
        None if spec["running"] == true => "Always",
        None => "Halted",
    }
}

#[derive(PartialEq)]
enum Step {
    Nothing,
    Start,
    Stop,
    /// A failed RerunOnFailure VM is started again through a request.
    StopAndRequestStart,
    /// A start request overrides Halted.
    SetAlways,
}

fn step(vm: &Value, instance: &Value) -> Step {
    let (strategy, request) = (
        run_strategy(&vm["spec"]),
        &vm["status"]["stateChangeRequests"][0],
    );
    if instance.is_null() {
        let requested = request["action"] == "Start";
        return match strategy {
            "Always" | "Once" => Step::Start,
            "RerunOnFailure" if vm["status"]["runStrategy"] != strategy => Step::Start,
            "RerunOnFailure" | "Manual" if requested => Step::Start,
            "Halted" if requested => Step::SetAlways,
            _ => Step::Nothing,
        };
    }
    let requested = request["action"] == "Stop" && request["uid"] == instance["metadata"]["uid"];
    match strategy {
        _ if is_deleting(instance) => Step::Nothing,
        "RerunOnFailure" if instance["status"]["phase"] == "Failed" => Step::StopAndRequestStart,
        "Always" | "RerunOnFailure" if requested || is_final(instance) => Step::Stop,
        "Manual" if requested => Step::Stop,
        "Halted" => Step::Stop,
        _ => Step::Nothing,
    }
}

/// The requests that remain. Only the first is ever acted on.
fn open_requests(vm: &Value, instance: &Value) -> Vec<Value> {
    let mut all = Vec::from_iter(items(&vm["status"]["stateChangeRequests"]).cloned());
    let done = all
        .first()
        .is_some_and(|request| match text(&request["action"]) {
            "Stop" => instance.is_null() || request["uid"] != instance["metadata"]["uid"],
            _ => instance.is_object() && !is_deleting(instance) && !is_final(instance),
        });
    if done {
        all.remove(0);
    }
    all
}

pub(super) async fn reconcile(sim: Arc<Sim>, object: Arc<DynamicObject>) -> Requeue {
    if object.metadata.deletion_timestamp.is_some() {
        return Ok(None);
    }
    let importing = disks::import(&sim, &object).await?;
    let (name, vm) = (object.name_any(), &object.data);
    let (machines, instances) = (sim.beside(&object, VM), sim.beside(&object, VMI));
    let (instance, strategy) = (instances.get(&name).await?, run_strategy(&vm["spec"]));
    let version = json!({ "resourceVersion": object.resource_version() });
    let revisions = instancetypes::revisions(&sim, &object).await?;
    let mut failure = revisions
        .as_ref()
        .err()
        .map(|why| ("FailedFindInstancetype", why.clone()));
    let (step, mut requests) = (step(vm, &instance), open_requests(vm, &instance));
    match (&step, &revisions) {
        (Step::Nothing, _) | (Step::Start, Err(_)) => {}
        (Step::Start, Ok(revisions)) => {
            // These strategies start a VM once, by its status, which the watch may show late.
            if strategy != "Always" && !reports(&machines.get(&name).await?["metadata"], &version) {
                return Ok(Some(RETRY));
            }
            let refusal = start(&sim, &object, revisions).await?;
            failure =
                refusal.map(|why| ("FailedCreate", format!("Failure while starting VMI: {why}")));
        }
        (Step::Stop, _) => instances.delete(&name).await?,
        (Step::StopAndRequestStart, _) => {
            if !requests.iter().any(|request| request["action"] == "Start") {
                requests.push(json!({ "action": "Start" }));
                machines
                    .merge_status(&name, json!({ "stateChangeRequests": requests }))
                    .await?;
            }
            instances.delete(&name).await?;
        }
        (Step::SetAlways, _) => {
            let spec = match vm["spec"]["runStrategy"].is_null() {
                true => json!({ "running": true }),
                false => json!({ "runStrategy": "Always" }),
            };
            or_null(
                machines
                    .patch(&name, json!({ "metadata": version, "spec": spec }))
                    .await,
            )?;
        }
    }
    let (created, again) = (instance.is_object(), importing || failure.is_some());
    let mut status = json!({
        "created": created, "ready": condition(&instance, "Ready")["status"] == "True",
        "printableStatus": status::printable(&instance, step == Step::Start && failure.is_none()),
        "conditions": status::conditions_of_machine(&instance, failure),
    });
    if created || vm["status"]["runStrategy"].is_string() {
        status["runStrategy"] = json!(strategy);
    }
    for revision in revisions.iter().flatten() {
        status[revision.status_field()] = revision.reference.clone();
    }
    if requests.len() < items(&vm["status"]["stateChangeRequests"]).len() {
        // A merge patch would drop a request that was added meanwhile.
        let mut whole = json!(*object);
        whole["status"]["stateChangeRequests"] = json!(requests);
        machines.replace_status(&whole).await?;
    }
    if !reports(&vm["status"], &status) {
        machines.merge_status(&name, status).await?;
    }
    Ok(again.then_some(RETRY))
}

/// Creates the instance, or returns why the API server refuses it.
async fn start(
    sim: &Sim,
    vm: &DynamicObject,
    revisions: &[instancetypes::Revision],
) -> Result<Option<String>, SimError> {
    let template = &vm.data["spec"]["template"];
    let (mut metadata, mut spec) = (template["metadata"].clone(), template["spec"].clone());
    metadata["name"] = json!(vm.name_any());
    metadata["namespace"] = json!(vm.namespace());
    metadata["finalizers"] = json!([FINALIZER]);
    metadata["ownerReferences"] = json!([vm.controller_owner_ref(&resource(VM).0)]);
    for revision in revisions {
        revision.apply(&mut spec);
    }
    if spec["domain"]["firmware"]["uuid"].is_null() {
        spec["domain"]["firmware"]["uuid"] = json!(status::uuid(&vm.name_any()));
    }
    let instance = json!({ "metadata": metadata, "spec": spec });
    match sim.beside(vm, VMI).create(instance).await {
        Err(kube::Error::Api(refusal)) if refusal.code != 409 => Ok(Some(refusal.message)),
        other => farshore_lab::simulators::present_is_fine(other).map(|()| None),
    }
}
