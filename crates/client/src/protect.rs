//! The requests of [`farshore_workloads::propose::protect`]: the lists of the sites, and the dry runs on the hub.

use std::collections::BTreeMap;
use std::time::Duration;

use farshore_common::{Cause, object, words};
use farshore_runtime::failure::{cause_of, timed_out};
use farshore_site_recovery_api::{
    DRBDReplicationPolicy, GROUP, ProtectionGroup, ProtectionRequest, ProtectionZone,
};
use farshore_workloads::board::objects::namespace_of;
use farshore_workloads::propose::protect::survey::{Survey, Surveyor};
use farshore_workloads::propose::protect::unprotect::UnprotectVms;
use farshore_workloads::propose::protect::vms::ZoneObjects;
use farshore_workloads::propose::{Blocker, BlockerKind, Proposal, Write};
use farshore_workloads::site_lists::{Listing, SiteLists};
use futures::future::join_all;
use jiff::Timestamp;
use kube::Client;
use kube::api::DeleteParams;
use serde_json::{Value, json};
use tokio::time::timeout;

use crate::operations::{Sender, blocker, try_create};
use crate::{dependents, rest};

/// For one list of a site, or one dry run.
const TIMEOUT: Duration = Duration::from_secs(12);
/// How often a group is read again because its status has changed.
const CONFLICT_TRIES: usize = 5;

/// The clients of the sites, or why there is none.
#[derive(Default)]
pub struct Sites {
    pub clients: BTreeMap<String, Result<Client, Cause>>,
    /// Whether what a site reports as an error is withheld, as by a server that calls it for someone else.
    pub withholds_errors: bool,
}

impl Sites {
    /// Reads those that the lists lack, side by side.
    pub async fn list(&self, lists: &mut SiteLists, mut listings: Vec<Listing>) {
        listings.retain(|listing| !lists.has(listing));
        let reads = Vec::from_iter(listings.iter().map(|listing| self.read(listing)));
        let answers = join_all(reads).await;
        for (listing, objects) in listings.into_iter().zip(answers) {
            lists.add(listing, objects);
        }
    }

    async fn read(&self, listing: &Listing) -> Result<Vec<Value>, Cause> {
        let client = self
            .clients
            .get(&listing.cluster)
            .ok_or("there is no kubeconfig for it")?;
        let client = client.as_ref().map_err(Cause::from)?;
        let path = listing.path().ok_or("the name of a namespace is invalid")?;
        let listed = timeout(TIMEOUT, rest::list(client, &path)).await;
        match rest::found(listed.map_err(|_| timed_out(TIMEOUT))?) {
            Ok(objects) => Ok(objects.unwrap_or_default()),
            Err(_) if self.withholds_errors => {
                Err(format!("its {} cannot be listed", listing.kind.plural).into())
            }
            Err(error) => Err(cause_of(&error)),
        }
    }
}

pub async fn zone_objects(hub: &Client, zone: ProtectionZone) -> kube::Result<ZoneObjects> {
    let namespace = namespace_of(&zone).to_owned();
    let paths = (
        rest::collection::<ProtectionRequest>(&namespace),
        rest::collection::<ProtectionGroup>(&namespace),
        rest::collection::<DRBDReplicationPolicy>(&namespace),
    );
    let (requests, groups, policies) = futures::future::try_join3(
        rest::list_as(hub, &paths.0),
        rest::list_as(hub, &paths.1),
        rest::list_as(hub, &paths.2),
    )
    .await?;
    Ok(ZoneObjects {
        zone,
        requests,
        groups,
        policies,
    })
}

/// Fails if the source cannot be read.
pub async fn survey(
    hub: &Client,
    sites: &Sites,
    surveyor: Surveyor<'_>,
    now: Timestamp,
) -> Result<Survey, Cause> {
    let mut lists = SiteLists::default();
    sites.list(&mut lists, surveyor.listings()).await;
    let selected = surveyor.select(&lists, now)?;
    let further = surveyor.further_listings(&lists, &selected);
    sites.list(&mut lists, further).await;
    let mut survey = surveyor.survey(&lists, selected, now)?;
    let tries = Vec::from_iter(
        survey
            .samples
            .iter()
            .map(|sample| try_request(hub, &sample.request)),
    );
    let answers = join_all(tries).await;
    survey.add_dry_runs(answers);
    Ok(survey)
}

/// The hub's warnings or its refusal. None if it gives neither.
async fn try_request(hub: &Client, request: &Value) -> Option<Result<Vec<String>, String>> {
    let path = rest::collection_of(request);
    match timeout(TIMEOUT, rest::warnings(hub, &path, request))
        .await
        .ok()?
    {
        Ok(warnings) => Some(Ok(warnings)),
        Err(error) => {
            let refusal = blocker(&error);
            let is_refusal = matches!(refusal.kind, BlockerKind::Denied | BlockerKind::Forbidden);
            is_refusal.then_some(Err(refusal.message))
        }
    }
}

/// Adds what the hub responds to a dry run of each create and patch of a proposal that is not blocked.
pub async fn try_writes(hub: &Client, proposal: &mut Proposal) {
    for write in &proposal.writes {
        if !proposal.blockers.is_empty() {
            return;
        }
        let answer = match write {
            Write::Create(new) => try_create(hub, new).await,
            Write::Patch(patch) => rest::patch_warnings(hub, &rest::path_of(patch), patch).await,
            Write::Delete(_) => continue,
        };
        match answer {
            Ok(warnings) => proposal.warnings.extend(warnings),
            Err(error) => proposal.blockers.push(blocker(&error)),
        }
    }
}

async fn with_groups(
    hub: &Client,
    zone: &ProtectionZone,
    asked: &UnprotectVms,
) -> Result<Proposal, Blocker> {
    let path = rest::collection::<ProtectionGroup>(namespace_of(zone));
    let groups: Vec<ProtectionGroup> = rest::list_as(hub, &path)
        .await
        .map_err(|error| blocker(&error))?;
    Ok(asked.propose(zone, &groups))
}

/// What unprotecting these VMs would do, with what depends on them.
pub async fn propose_unprotect(
    hub: &Client,
    zone: &ProtectionZone,
    asked: &UnprotectVms,
) -> Result<Proposal, Blocker> {
    let mut proposal = with_groups(hub, zone, asked).await?;
    let vms = Vec::from_iter(asked.requests.iter().map(ProtectionRequest::vm));
    proposal.dependents = dependents::of_vms(hub, namespace_of(zone), &vms).await;
    Ok(proposal)
}

/// Sends all that comes before the deletions, and returns those. No VM is annotated until the hub would delete all.
pub async fn prepare_unprotect(
    sender: Sender<'_>,
    zone: &ProtectionZone,
    asked: &UnprotectVms,
) -> Result<Proposal, Blocker> {
    let is_group = |write: &mut Write| write.object()["kind"] == "ProtectionGroup";
    let (mut tries, mut left) = (0, Vec::new());
    let mut proposal = loop {
        let mut proposal = with_groups(sender.hub, zone, asked).await?;
        if let Some(refusal) = proposal.blockers.first() {
            return Err(refusal.clone());
        }
        let groups = Vec::from_iter(proposal.writes.extract_if(.., is_group));
        if !groups.is_empty() {
            check_permission(sender.hub, zone, asked).await?;
        }
        left.extend(
            groups
                .iter()
                .map(|group| object::name(group.object()).to_owned()),
        );
        tries += 1;
        match sender.send(&groups).await {
            Ok(_) => break proposal,
            Err(unsent) if is_conflict(&unsent.error) && tries < CONFLICT_TRIES => {}
            Err(unsent) => return Err(blocker(&unsent.error)),
        }
    };
    left.sort();
    left.dedup();
    for request in &asked.requests {
        let path = rest::collection::<ProtectionRequest>(namespace_of(zone));
        if let Err(error) = try_delete(sender.hub, path, object::name(&request.metadata)).await {
            let mut refusal = blocker(&error);
            if !left.is_empty() {
                refusal.message = format!(
                    "No VM was retired, but they have left group {}, and cannot fail over. Try again, or add them to it. {}",
                    words::list(&left),
                    refusal.message
                );
            }
            return Err(refusal);
        }
    }
    let is_patch = |write: &mut Write| matches!(write, Write::Patch(_));
    let annotations = Vec::from_iter(proposal.writes.extract_if(.., is_patch));
    sender
        .send(&annotations)
        .await
        .map_err(|unsent| blocker(&unsent.error))?;
    Ok(proposal)
}

/// A member's deletion cannot be tried before it has left its group, and then it could not fail over.
async fn check_permission(
    hub: &Client,
    zone: &ProtectionZone,
    asked: &UnprotectVms,
) -> Result<(), Blocker> {
    let namespace = namespace_of(zone);
    for request in &asked.requests {
        let name = object::name(&request.metadata);
        for verb in ["patch", "delete"] {
            let what = json!({ "verb": verb, "group": GROUP, "resource": "protectionrequests" });
            let is_allowed = rest::allowed(hub, None, what, (namespace, name)).await;
            if !is_allowed.map_err(|error| blocker(&error))? {
                let why = format!(
                    "You lack the permission to {verb} ProtectionRequest {namespace}/{name}. Nothing was changed."
                );
                return Err(Blocker::new(BlockerKind::Forbidden, why));
            }
        }
    }
    Ok(())
}

async fn try_delete(hub: &Client, collection: String, name: &str) -> kube::Result<Value> {
    let options = DeleteParams::default().dry_run();
    let request = kube::core::Request::new(collection).delete(name, &options);
    hub.request(request.map_err(kube::Error::BuildRequest)?)
        .await
}

fn is_conflict(error: &kube::Error) -> bool {
    matches!(error, kube::Error::Api(status) if status.is_conflict())
}
