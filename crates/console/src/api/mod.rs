//! The REST API under `/api/v1`. This table is both the router and the OpenAPI document.

mod call;
mod candidates;
mod endpoints;
mod failover;
mod plan;
mod protection;
mod ramen;
mod read;
mod rights;
mod testudo;

use std::sync::Arc;

use axum::Router;
use axum::routing::get;
use http::{Method, StatusCode};
use serde_json::Value;

pub(crate) use call::{Call, body, query};
use endpoints::Endpoints;

use crate::login::{Credentials, Namespaces, Standing};
use crate::{Console, problem, report};

#[rustfmt::skip]
fn table() -> Endpoints {
    let mut api = Endpoints::default();
    api.elsewhere::<(), Standing>(Method::GET, "/session", "Who is logged in, or how to log in");
    api.elsewhere::<Credentials, Standing>(Method::POST, "/session", "Log in with a token");
    api.elsewhere::<Namespaces, Standing>(Method::PUT, "/session", "Name the namespaces to look in");
    api.elsewhere::<(), Standing>(Method::DELETE, "/session", "Log out");
    api.read("/rights/{namespace}", "What you may do in a namespace", rights::of_namespace);

    api.read("/board", "All that you may see", read::board);
    api.raw("/stream", "The board as server-sent events: all of it, then the rows that change", "text/event-stream", read::stream);
    api.read("/overview", "All that is protected, the worst first", read::overview);
    api.read("/events", "The newest Events", read::events);
    api.read("/health/clusters", "Whether the clusters answer and their data gets across", read::clusters);
    api.read("/health/replication", "What a disaster would cost, the worst first", read::overview);
    api.read("/health/components", "Whether the operators on the hub are alive", read::components);

    api.read("/operations?state&type", "Operations of all engines, the newest first", read::operations);
    api.read("/operations/{kind}/{namespace}/{name}", "An operation with its steps", read::operation);
    api.read("/operations/{kind}/{namespace}/{name}/report", "The report of an operation", report::as_json);
    api.raw("/operations/{kind}/{namespace}/{name}/report.html", "The same, to print", "text/html", report::as_html);

    api.read("/zones", "The zones", read::zones);
    api.read("/zones/{zone}", "A zone", read::zone);
    api.read("/zones/{zone}/clusters/{cluster}/vms", "The VMs of a workload cluster that are not protected", candidates::list);
    api.read("/zones/{zone}/vms", "The VMs under protection", read::vms);
    api.change(Method::POST, "/zones/{zone}/vms", "Protect a VM", protection::protect);
    api.remove("/zones/{zone}/vms/{name}", "Stop protecting a VM", protection::unprotect);
    api.read("/zones/{zone}/groups", "The groups", read::groups);
    api.change(Method::POST, "/zones/{zone}/groups", "Create a group", protection::create_group);
    api.read("/zones/{zone}/groups/{group}", "A group", read::group);
    api.change(Method::PUT, "/zones/{zone}/groups/{group}", "Change the members, order and SLA of a group", protection::change_group);
    api.remove("/zones/{zone}/groups/{group}", "Delete a group", protection::delete_group);
    api.read("/zones/{zone}/groups/{group}/rpo", "The RPO of a group over time", read::rpo_of_group);
    api.ask("/zones/{zone}/groups/{group}/plan", "What a failover would do", failover::plan);
    api.change(Method::POST, "/zones/{zone}/groups/{group}/failover", "Fail a group over", failover::start);
    api.change(Method::POST, "/zones/{zone}/groups/{group}/test-failover", "Start a test failover", failover::start_test);
    api.remove("/zones/{zone}/groups/{group}/test-failover/{name}", "Clean up a test failover", failover::end_test);
    api.read("/zones/{zone}/operations?state&type", "The operations of a zone, the newest first", read::operations);
    api.read("/zones/{zone}/operations/{name}", "A failover or test failover with its steps", read::operation_of_zone);
    api.remove("/zones/{zone}/operations/{name}", "Abort a failover", failover::abort);

    api.read("/testudo/instances", "The DisasterInstances", read::instances);
    api.read("/testudo/instances/{namespace}/{name}/rpo", "The RPO of an instance over time", read::rpo_of_instance);
    api.ask("/testudo/instances/{namespace}/{name}/plan", "What an operation would do", testudo::plan);
    api.change(Method::POST, "/testudo/instances/{namespace}/{name}/operations", "Start an operation", testudo::start);
    api.change(Method::POST, "/testudo/instances/{namespace}/{name}/drills", "Start a drill", testudo::start_drill);
    api.remove("/testudo/drills/{namespace}/{name}", "Clean up a drill", testudo::end_drill);

    api.read("/ramen/applications", "The DRPlacementControls", read::applications);
    api.read("/ramen/groups", "The global groups, and who waits for whom", read::global_groups);
    api.ask("/ramen/applications/{namespace}/{name}/plan", "What moving an application and its group would do", ramen::plan);
    api.change(Method::POST, "/ramen/actions", "Fail applications over, or relocate them", ramen::start);
    api
}

pub(crate) fn routes() -> Router<Arc<Console>> {
    let (router, document) = table().finish();
    let document = Arc::new(document);
    router.route(
        "/api/v1/openapi.json",
        get(async move || problem::json(StatusCode::OK, &*document)),
    )
}

/// The OpenAPI 3.1 document.
pub fn openapi() -> Value {
    table().finish().1
}
