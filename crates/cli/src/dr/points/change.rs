//! Sets the schedule of points, or takes one now.

use std::collections::BTreeSet;

use farshore_client::rest;
use farshore_common::object;
use farshore_site_recovery_api::recovery_points::REQUEST;
use farshore_testudo_api::DisasterOperation;
use farshore_workloads::points::now::Taking;
use farshore_workloads::propose::schedule::{PointSchedule, SetSchedule};
use farshore_workloads::propose::take_point::TakePoint;
use farshore_workloads::propose::{BlockerKind, Intent, Proposal, propose};
use serde_json::{Value, json};

use super::sites;
use super::subject::workload;
use crate::dr::context::Context;
use crate::dr::inventory::Inventory;
use crate::dr::object::{Kind, Object};
use crate::dr::submit::{preview, proposer, send};
use crate::exit::Exit;
use crate::output::Confirmation;
use crate::wait::{self, Limit, Line, Progress, line};

/// The same change of several workloads.
pub struct Batch<'a> {
    pub cx: &'a Context,
    pub objects: &'a [Object],
    /// The words of the command that lists their points.
    pub list: String,
    pub dry_run: bool,
    pub confirmation: Confirmation,
}

impl Batch<'_> {
    pub async fn schedule(
        &self,
        inventory: &Inventory,
        asked: &PointSchedule,
    ) -> anyhow::Result<()> {
        let (hub, mut zones) = (&self.cx.hub, BTreeSet::new());
        let intent = |id| {
            let settings = asked.clone();
            Intent::SetSchedule(SetSchedule { id, settings })
        };
        let mut proposals = self.propose(inventory, intent).await;
        for (object, proposal) in self.objects.iter().zip(&mut proposals) {
            // The groups of a zone share its sites, so only the first is warned.
            if !asked.off
                && proposal.blockers.is_empty()
                && object.kind == Kind::ProtectionGroup
                && zones.insert(&object.namespace)
            {
                let missing = sites::warnings(hub, &object.namespace).await;
                proposal.warnings.extend(missing);
            }
        }
        let Some(written) = self.submit(inventory, &proposals).await? else {
            return Ok(());
        };
        let lines = self.objects.iter();
        let lines = Vec::from_iter(lines.map(|one| format!("{} configured", one.reference)));
        hub.print_all(&written, &lines.join("\n"))
    }

    /// Returns when every point is listed, so that a script can go on to its update.
    pub async fn take(
        &self,
        mut inventory: Inventory,
        keep: Option<String>,
        limit: Limit,
    ) -> anyhow::Result<()> {
        let hub = &self.cx.hub;
        if !self.dry_run && !self.turning_points_on(&inventory)?.is_empty() {
            let poll = async || {
                let inventory = self.cx.poll().await?;
                let lines = self.turning_points_on(&inventory)?;
                let end = lines.is_empty().then_some(inventory);
                Ok(Progress { lines, end })
            };
            inventory = wait::until(&hub.cluster, limit, "No point was requested.", poll).await?;
        }
        let intent = |id| {
            let keep = keep.clone();
            Intent::TakePoint(TakePoint { id, keep })
        };
        let proposals = self.propose(&inventory, intent).await;
        let Some(written) = self.submit(&inventory, &proposals).await? else {
            return Ok(());
        };
        let (results, shown) = hub
            .until(limit, &self.list, async || self.poll(&written).await)
            .await?;
        hub.print(&json!({ "workloads": results }), &shown)?;
        if results.iter().any(|result| result["point"].is_null()) {
            return Err(hub.error(Exit::Error, "a recovery point has failed", &self.list));
        }
        Ok(())
    }

    /// A line for each workload whose operator has yet to see that points are on.
    fn turning_points_on(&self, inventory: &Inventory) -> anyhow::Result<Vec<Line>> {
        let mut lines = Vec::new();
        for object in self.objects {
            if workload(inventory, object)?.is_turning_points_on() {
                lines.push(line(&object.reference, "Waiting for the operator", None));
            }
        }
        Ok(lines)
    }

    /// Ends with the result for each workload, as JSON and as text.
    async fn poll(&self, written: &[Value]) -> anyhow::Result<Progress<(Vec<Value>, String)>> {
        let (inventory, mut lines, mut results) = (self.cx.poll().await?, Vec::new(), Vec::new());
        inventory.ensure_complete()?;
        for (object, request) in self.objects.iter().zip(written) {
            let (workload, reference) = (workload(&inventory, object)?, &object.reference);
            let (sync, taking) = if object.kind == Kind::DisasterInstance {
                let client = &self.cx.hub.cluster.client;
                let (namespace, name) = (object::namespace(request), object::name(request));
                let sync = match inventory
                    .resources
                    .find::<DisasterOperation>(namespace, name)
                {
                    Some(sync) => sync.clone(),
                    None => rest::typed(rest::get(client, &rest::path_of(request)).await?)?,
                };
                (json!(sync), workload.synced_point(&sync))
            } else {
                let name = object::annotation(request, REQUEST);
                (Value::Null, workload.requested_point(name))
            };
            lines.push(match taking {
                Taking::Waiting(why) => line(reference, "Taking", why).showing(&sync),
                Taking::Ready(point) => {
                    results.push(json!({ "reference": reference, "point": point }));
                    line(reference, "Ready", Some(format!("point {point}")))
                }
                Taking::Failed(why) => {
                    results.push(json!({ "reference": reference, "point": null, "message": why }));
                    line(reference, "Failed", Some(why))
                }
            });
        }
        let end = (results.len() == lines.len()).then(|| (results, wait::text(lines.clone())));
        Ok(Progress { lines, end })
    }

    /// One for each workload, whose dry runs are sent side by side.
    async fn propose(
        &self,
        inventory: &Inventory,
        intent: impl Fn(String) -> Intent,
    ) -> Vec<Proposal> {
        let intents = Vec::from_iter(self.objects.iter().map(|object| intent(object.id.clone())));
        let decided = proposer(&self.cx.hub, inventory)
            .decide(|cx| Vec::from_iter(intents.iter().map(|intent| propose(cx, intent))));
        let mut proposals = decided.await;
        // The flags have been parsed, so what is left is a refusal for this workload.
        for blocker in proposals.iter_mut().flat_map(|one| &mut one.blockers) {
            if blocker.kind == BlockerKind::Invalid {
                blocker.kind = BlockerKind::Conflict;
            }
        }
        proposals
    }

    /// Writes nothing unless the hub would accept every change. Returns one object for each, or None after a dry run.
    async fn submit(
        &self,
        inventory: &Inventory,
        proposals: &[Proposal],
    ) -> anyhow::Result<Option<Vec<Value>>> {
        let hub = &self.cx.hub;
        preview(hub, inventory, proposals, self.dry_run, false)?;
        if self.dry_run {
            return Ok(None);
        }
        if proposals.iter().any(|one| one.destructive) {
            self.confirmation
                .ask("This can delete recovery points. Continue?")?;
        } else if proposals.iter().any(|one| !one.warnings.is_empty()) {
            self.confirmation.ask_on_terminal("Continue?")?;
        }
        let ready = Vec::from_iter(proposals);
        let (written, failure) = send(hub, inventory, &ready, false, &self.list).await;
        if let Some(failure) = failure {
            return Err(failure);
        }
        // A new DisasterPolicy comes before its instance.
        let last = written.into_iter().filter_map(|mut sent| sent.pop());
        Ok(Some(last.map(|sent| sent.object).collect()))
    }
}
