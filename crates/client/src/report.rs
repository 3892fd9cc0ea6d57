//! The reads of the hub for [`farshore_workloads::report`]. What the hub refuses is named in the report, and is no error.

use farshore_plan_api::RecoveryRun;
use farshore_ramen_api::DRPlacementControl;
use farshore_runtime::rejection::classify;
use farshore_site_recovery_api::ProtectionGroup;
use farshore_testudo_api::{DisasterGroup, DisasterInstance};
use farshore_workloads::board::operations::Details;
use farshore_workloads::board::rows::Engine;
use farshore_workloads::report::Records;
use farshore_workloads::report::single::OperationRecords;
use farshore_workloads::sources::Source;
use futures::future::{join_all, try_join_all};
use kube::api::DynamicObject;
use kube::{Client, Resource};
use serde_json::Value;

use crate::{requester, rest};

/// Everything but the sites' contents. A kind that the user may not list across namespaces is read in `namespaces`.
pub async fn records(hub: &Client, namespaces: &[String]) -> kube::Result<Records> {
    let (mut records, mut sources) = (Records::default(), Vec::new());
    for engine in Engine::ALL {
        // RBAC also forbids a kind that does not exist, but every user may read the discovery.
        let discovery = format!("/apis/{}", engine.api_version());
        if rest::found(rest::get(hub, &discovery).await)?.is_some() {
            records.objects.engines.push(engine);
            sources.extend(Records::sources(engine));
        }
    }
    records.user = requester::name(hub).await;
    let lists = join_all(sources.iter().map(|it| list(hub, it, namespaces))).await;
    for (source, listed) in sources.iter().zip(lists) {
        let objects = match listed {
            Ok(Listed::All(objects)) => objects,
            // They can hold credentials, and each DisasterConfig repeats their state.
            _ if source.resource.kind == "Cluster" => continue,
            Ok(Listed::Only(namespaces, objects)) => {
                records.limit(source, &namespaces);
                objects
            }
            Err(error @ kube::Error::Api(_)) => {
                records.miss(source, classify(&error, "the hub").1);
                continue;
            }
            Err(error) => return Err(error),
        };
        for object in objects {
            records.add(source, object);
        }
    }
    Ok(records)
}

enum Listed<'a> {
    All(Vec<Value>),
    /// The namespaces that the user may read, which can be none.
    Only(Vec<&'a str>, Vec<Value>),
}

async fn list<'a>(
    hub: &Client,
    source: &Source,
    namespaces: &'a [String],
) -> kube::Result<Listed<'a>> {
    if let Some(all) = list_in(hub, source, None).await? {
        return Ok(Listed::All(all));
    }
    let (mut read, mut objects) = (Vec::new(), Vec::new());
    if source.namespaced {
        let lists = namespaces.iter().map(|it| list_in(hub, source, Some(it)));
        for (namespace, found) in namespaces.iter().zip(try_join_all(lists).await?) {
            if let Some(found) = found {
                read.push(namespace.as_str());
                objects.extend(found);
            }
        }
    }
    Ok(Listed::Only(read, objects))
}

/// None if it is forbidden.
async fn list_in(
    hub: &Client,
    source: &Source,
    namespace: Option<&str>,
) -> kube::Result<Option<Vec<Value>>> {
    let path = DynamicObject::url_path(&source.resource, namespace);
    let fields = source.fields.replace('=', "%3D");
    match rest::list(hub, &format!("{path}?fieldSelector={fields}")).await {
        Err(kube::Error::Api(status)) if status.code == 403 => Ok(None),
        // Most of Site Recovery's kinds come with the first zone.
        listed => Ok(Some(rest::found(listed)?.unwrap_or_default())),
    }
}

/// Adds to an operation what it was done to, and the runs that may have requested it.
pub async fn operation(
    hub: &Client,
    details: Details,
    object: Value,
) -> kube::Result<OperationRecords> {
    let mut records = OperationRecords::new(details, object);
    let operation = &records.details.operation;
    // A DRPC is the record of its own last action.
    if operation.subject != operation.id
        && let Some(path) = subject_path(&operation.subject)
    {
        records.subject = rest::found(rest::get(hub, &path).await)?;
    }
    if records.names_a_run() {
        // Many users may read an engine's objects but no runs. The requester is then unknown to them.
        let runs = rest::list_as(hub, &RecoveryRun::url_path(&(), None)).await;
        records.runs = runs.unwrap_or_default();
    }
    Ok(records)
}

fn subject_path(id: &str) -> Option<String> {
    let (plural, path) = id.split_once('/')?;
    let (namespace, name) = path.split_once('/')?;
    // The name is from a user's spec, and becomes part of a URL.
    if !farshore_common::text::is_name(name) {
        return None;
    }
    match plural {
        "protectiongroups" => Some(rest::path::<ProtectionGroup>(namespace, name)),
        "disasterinstances" => Some(rest::path::<DisasterInstance>(namespace, name)),
        "disastergroups" => Some(rest::path::<DisasterGroup>(namespace, name)),
        "drplacementcontrols" => Some(rest::path::<DRPlacementControl>(namespace, name)),
        _ => None,
    }
}
