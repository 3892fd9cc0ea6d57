//! A user's permissions, so that a page can disable its buttons. The hub still authorizes each request.

use farshore_client::rest;
use farshore_plan_api::{RecoveryPlan, RecoveryRun};
use farshore_ramen_api::{DRPlacementControl, DRTest};
use farshore_site_recovery_api::{
    FailoverRequest, ProtectionGroup, ProtectionRequest, TestFailover,
};
use farshore_testudo_api::{DisasterDrill, DisasterInstance, DisasterOperation};
use serde_json::json;

use super::Call;
use crate::error::Result;
use crate::hub::Kind;
use farshore_workloads::response_types;

response_types! {
    /// Your permissions in a namespace. Each is null if granted; otherwise it names the missing permission.
    #[derive(Default)]
    pub struct Rights {
        fail_over: Option<String>,
        force: Option<String>,
        test: Option<String>,
        protect: Option<String>,
        group: Option<String>,
        operate: Option<String>,
        drill: Option<String>,
        place: Option<String>,
        test_application: Option<String>,
        start_run: Option<String>,
        change_run: Option<String>,
        resolve: Option<String>,
        protect_namespace: Option<String>,
        create_plan: Option<String>,
        change_plan: Option<String>,
        delete_plan: Option<String>,
    }
}

/// A sentence that names the permission, if the user lacks it.
pub(super) async fn missing<K: Kind>(call: &Call, verb: &str) -> Result<Option<String>> {
    let (namespace, group, resource) = (call.namespace(), K::group(&()), K::plural(&()));
    let what = json!({"verb": verb, "group": group, "resource": resource});
    let why = format!("You lack the permission to {verb} {resource} in namespace {namespace}.");
    let allowed = rest::allowed(&call.hub().client, None, what, (namespace.as_str(), "")).await?;
    Ok((!allowed).then_some(why))
}

pub async fn of_namespace(call: Call) -> Result<Rights> {
    async fn ask<K: Kind>(call: &Call, verb: &str, answer: &mut Option<String>) -> Result<()> {
        *answer = missing::<K>(call, verb).await?;
        Ok(())
    }
    let mut all = Rights::default();
    futures::try_join!(
        ask::<FailoverRequest>(&call, "create", &mut all.fail_over),
        ask::<FailoverRequest>(&call, "force", &mut all.force),
        ask::<TestFailover>(&call, "create", &mut all.test),
        ask::<ProtectionRequest>(&call, "create", &mut all.protect),
        ask::<ProtectionGroup>(&call, "create", &mut all.group),
        ask::<DisasterOperation>(&call, "create", &mut all.operate),
        ask::<DisasterDrill>(&call, "create", &mut all.drill),
        ask::<DRPlacementControl>(&call, "patch", &mut all.place),
        ask::<DRTest>(&call, "create", &mut all.test_application),
        ask::<RecoveryRun>(&call, "create", &mut all.start_run),
        ask::<RecoveryRun>(&call, "patch", &mut all.change_run),
        ask::<ProtectionRequest>(&call, "patch", &mut all.resolve),
        ask::<DisasterInstance>(&call, "create", &mut all.protect_namespace),
        ask::<RecoveryPlan>(&call, "create", &mut all.create_plan),
        ask::<RecoveryPlan>(&call, "patch", &mut all.change_plan),
        ask::<RecoveryPlan>(&call, "delete", &mut all.delete_plan),
    )?;
    Ok(all)
}
