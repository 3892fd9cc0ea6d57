//! The REST API under `/api/v1`. This table is both the router and the OpenAPI document.

mod actions;
mod call;
mod candidates;
mod endpoints;
mod failover;
mod fleet;
mod instances;
mod operate;
mod permissions;
mod plan;
mod points;
mod protection;
mod ramen;
mod read;
mod recovery;
mod report;
mod site_failover;
mod split_brain;
mod test_failover;
mod testudo;
mod typed;
mod workload_cluster;

use std::sync::Arc;

use axum::Router;
use axum::routing::get;
use farshore_workloads::report::PeriodReport;
use http::{Method, StatusCode};
use serde_json::Value;

use call::Call;
use endpoints::Endpoints;
use test_failover::{ApplicationTest, Drill, Test};

use crate::login::{Credentials, Namespaces, Standing};
use crate::{Console, error};

#[rustfmt::skip]
fn table() -> Endpoints {
    let mut api = Endpoints::default();
    api.elsewhere::<(), Standing>(Method::GET, "/session", "Get the current user, or the login method");
    api.elsewhere::<Credentials, Standing>(Method::POST, "/session", "Log in with a token");
    api.elsewhere::<Namespaces, Standing>(Method::PUT, "/session", "Set the namespaces to show");
    api.elsewhere::<(), Standing>(Method::DELETE, "/session", "Log out");
    api.read("/rights/{namespace}", "Get your permissions in a namespace", permissions::of_namespace);
    api.ask("/typed/duration", "Read a duration, such as 90s or 30d", typed::duration);
    api.ask("/typed/time", "Read a time in the past, such as 2h ago", typed::past);

    api.read("/board", "Get the board: everything that you may read", read::board);
    api.raw("/stream", "Stream the board as server-sent events: all rows first, then changes", "text/event-stream", read::stream);
    api.read("/overview", "List protected workloads, worst first", read::overview);
    api.read("/unprotected", "List the unprotected VMs of all zones", candidates::of_all_zones);
    api.file::<PeriodReport, _>("/report", "Get the report of all workloads for a period", report::parameters(), &["text/html", "text/csv"], report::of_period);
    api.read("/events", "List recent Events", read::events);
    api.read("/health/clusters", "Get the health of clusters and their replication links", read::clusters);
    api.read("/health/replication", "List protected workloads with their data at risk, worst first", read::overview);
    api.read("/health/components", "Get the health of the operators on the hub", read::components);

    api.ask("/actions/plan", "Preview a failover, a failback or a Testudo operation, by its recovery plan if it has one", actions::plan);
    api.change(Method::POST, "/actions", "Request the action of a preview", actions::start);
    api.read("/outages/{cluster}/plan", "Preview the failover of everything that was active on an unreachable cluster", site_failover::plan);
    api.batch("/outages/{cluster}/failover", "Fail the workloads of an unreachable cluster over", site_failover::start);

    api.read("/operations?state&type", "List the operations of all engines, newest first", read::operations);
    api.read("/operations/{kind}/{namespace}/{name}", "Get an operation with its steps", read::operation);
    api.read("/operations/{kind}/{namespace}/{name}/report", "Get the report of an operation", report::of_operation);
    api.raw("/operations/{kind}/{namespace}/{name}/report.html", "Get the report of an operation as a printable page", "text/html", report::page_of_operation);

    api.read("/points/{kind}/{namespace}/{name}", "List the recovery points of a workload, newest first", points::list);
    api.ask("/points/{kind}/{namespace}/{name}/plan", "Preview the restore of a recovery point", points::plan);
    api.change(Method::POST, "/points/{kind}/{namespace}/{name}/restore", "Restore a recovery point", points::restore);
    api.change(Method::POST, "/points/{kind}/{namespace}/{name}", "Take a recovery point", points::take);
    api.read("/points/{kind}/{namespace}/{name}/schedule", "Get the schedule of recovery points", points::present_schedule);
    api.ask("/points/{kind}/{namespace}/{name}/schedule/plan", "Preview a schedule of recovery points", points::plan_schedule);
    api.change(Method::PUT, "/points/{kind}/{namespace}/{name}/schedule", "Change the schedule of recovery points", points::set_schedule);
    api.read("/zones/{zone}/deleted-groups", "List the names of the deleted groups that still have recovery points", points::deleted_groups);

    api.read("/zones", "List zones", read::zones);
    api.read("/zones/{zone}", "Get a zone", read::zone);
    api.read("/zones/{zone}/clusters/{cluster}/vms", "List the unprotected VMs of a workload cluster", candidates::list);
    api.read("/zones/{zone}/vms", "List protected VMs", read::vms);
    api.change(Method::POST, "/zones/{zone}/vms", "Protect a VM", protection::protect);
    api.ask("/zones/{zone}/protections/plan", "Preview the protection of VMs, by name or by rule", fleet::preview::of);
    api.batch("/zones/{zone}/protections", "Protect a few VMs, and create their group", fleet::protect);
    api.read("/zones/{zone}/vms/{name}/dependents", "List the warnings for unprotecting a VM: the recovery points that have it", protection::dependents_of_vm);
    api.remove("/zones/{zone}/vms/{name}", "Stop protecting a VM", protection::unprotect);
    api.ask("/zones/{zone}/vms/{name}/unprotection/plan", "Preview the end of a VM's protection", protection::plan_unprotection);
    api.change(Method::POST, "/zones/{zone}/vms/{name}/unprotection", "Stop protecting a VM, or retire it", protection::unprotect_with);
    api.read("/zones/{zone}/split-brains", "List what each cluster wrote to the VMs that are in split brain", split_brain::writes);
    api.batch("/zones/{zone}/split-brains", "Resolve a split brain", split_brain::resolve);
    api.read("/zones/{zone}/groups", "List groups", read::groups);
    api.change(Method::POST, "/zones/{zone}/groups", "Create a group", protection::create_group);
    api.read("/zones/{zone}/groups/{group}", "Get a group", read::group);
    api.change(Method::PUT, "/zones/{zone}/groups/{group}", "Change the members, order and SLA of a group", protection::change_group);
    api.change(Method::PUT, "/zones/{zone}/groups/{group}/state", "Stop or start the VMs of a group", protection::set_state);
    api.read("/zones/{zone}/groups/{group}/rule", "Get the rule of a group, with its progress", fleet::rule::get);
    api.change(Method::PUT, "/zones/{zone}/groups/{group}/rule", "Protect the VMs that match a rule, in a new or existing group", fleet::rule::set);
    api.remove("/zones/{zone}/groups/{group}/rule", "Stop following the rule of a group", fleet::rule::remove);
    api.read("/zones/{zone}/groups/{group}/dependents", "List the warnings for deleting a group: its plans and recovery points", protection::dependents_of_group);
    api.remove("/zones/{zone}/groups/{group}", "Delete a group", protection::delete_group);
    api.read("/zones/{zone}/groups/{group}/rpo", "Get the RPO history of a group", read::rpo_of_group);
    api.ask("/zones/{zone}/groups/{group}/plan", "Preview a failover", failover::plan);
    api.change(Method::POST, "/zones/{zone}/groups/{group}/failover", "Fail a group over", failover::start);
    api.ask("/zones/{zone}/groups/{group}/test-plan", "Preview a test failover", test_failover::plan::<Test>);
    api.change(Method::POST, "/zones/{zone}/groups/{group}/test-failover", "Start a test failover", test_failover::start::<Test>);
    api.remove("/zones/{zone}/groups/{group}/test-failover/{name}", "Clean up a test failover", test_failover::end_of_group);
    api.read("/zones/{zone}/operations?state&type", "List the operations of a zone, newest first", read::operations);
    api.read("/zones/{zone}/operations/{name}", "Get a failover or test failover with its steps", read::operation_of_zone);
    api.remove("/zones/{zone}/operations/{name}", "Abort a failover", failover::abort);

    api.read("/testudo/instances", "List DisasterInstances", read::instances);
    api.read("/testudo/policies/{namespace}", "List the enabled DisasterPolicies of a namespace", instances::schedules);
    api.change(Method::POST, "/testudo/instances/{namespace}", "Protect namespaces", instances::create);
    api.ask("/testudo/protections/{namespace}/plan", "Preview the protection of namespaces", instances::plan);
    api.read("/testudo/instances/{namespace}/{name}/removal", "Preview the end of an instance's protection", instances::plan_removal);
    api.remove("/testudo/instances/{namespace}/{name}", "Stop protecting the namespaces of an instance", instances::remove);
    api.read("/testudo/instances/{namespace}/{name}/rpo", "Get the RPO history of an instance", read::rpo_of_instance);
    api.ask("/testudo/instances/{namespace}/{name}/plan", "Preview an operation", testudo::plan);
    api.change(Method::POST, "/testudo/instances/{namespace}/{name}/operations", "Start an operation", testudo::start);
    api.ask("/testudo/instances/{namespace}/{name}/test-plan", "Preview a drill", test_failover::plan::<Drill>);
    api.change(Method::POST, "/testudo/instances/{namespace}/{name}/drills", "Start a drill", test_failover::start::<Drill>);
    api.remove("/testudo/drills/{namespace}/{name}", "Clean up a drill", test_failover::end_drill);

    api.read("/ramen/applications", "List DRPlacementControls", read::applications);
    api.read("/ramen/groups", "List global groups with the action that each member requests", read::global_groups);
    api.ask("/ramen/applications/{namespace}/{name}/plan", "Preview the failover or relocation of an application and its group", ramen::plan);
    api.change(Method::POST, "/ramen/actions", "Fail applications over, or relocate them", ramen::start);
    api.ask("/ramen/applications/{namespace}/{name}/test-plan", "Preview a test failover of an application", test_failover::plan::<ApplicationTest>);
    api.change(Method::POST, "/ramen/applications/{namespace}/{name}/tests", "Start a test failover of an application", test_failover::start::<ApplicationTest>);
    api.remove("/ramen/tests/{namespace}/{name}", "Clean up a test failover of an application", test_failover::end_of_application);

    api.read("/plans", "List recovery plans with their steps and readiness", read::plans);
    api.ask("/plans/{namespace}/{name}/draft", "Write the manifest of a recovery plan for all that is protected on a cluster", recovery::editor::draft);
    api.read("/plans/{namespace}/{name}/manifest", "Get the manifest of a recovery plan, to edit it", recovery::editor::manifest);
    api.ask("/plans/{namespace}/{name}/preview", "Check the manifest of a recovery plan, and list its steps", recovery::editor::preview);
    api.change(Method::POST, "/plans/{namespace}/{name}", "Create a recovery plan", recovery::editor::create);
    api.change(Method::PUT, "/plans/{namespace}/{name}", "Change a recovery plan", recovery::editor::change);
    api.read("/plans/{namespace}/{name}/dependents", "List the warnings for deleting a recovery plan: its runs that have not ended", recovery::editor::dependents);
    api.remove("/plans/{namespace}/{name}", "Delete a recovery plan", recovery::editor::delete);
    api.ask("/plans/{namespace}/{name}/dry-run", "Show what a run of a recovery plan would do", recovery::dry_run::of);
    api.change(Method::POST, "/plans/{namespace}/{name}/runs", "Start a run of a recovery plan", recovery::start::create);
    api.read("/runs", "List the runs of recovery plans, newest first", read::runs);
    api.read("/runs/{namespace}/{name}", "Get a run with its steps", recovery::run::get);
    api.remove("/runs/{namespace}/{name}", "Abort a run", recovery::run::abort);
    api.change(Method::POST, "/runs/{namespace}/{name}/approvals", "Approve a step of a run", recovery::run::approve);
    api.change(Method::POST, "/runs/{namespace}/{name}/pause", "Pause a run", recovery::run::pause);
    api.remove("/runs/{namespace}/{name}/pause", "Resume a run", recovery::run::resume);
    api.read("/runs/{namespace}/{name}/report", "Get the report of a run", report::of_run);
    api.raw("/runs/{namespace}/{name}/report.html", "Get the report of a run as a printable page", "text/html", report::page_of_run);
    api
}

pub(crate) fn routes() -> Router<Arc<Console>> {
    let (router, document) = table().finish();
    let document = Arc::new(document);
    router.route(
        "/api/v1/openapi.json",
        get(async move || error::json(StatusCode::OK, &*document)),
    )
}

/// The OpenAPI 3.1 document.
pub fn openapi() -> Value {
    table().finish().1
}
