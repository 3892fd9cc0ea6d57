//! Sets the schedule of points, or takes one now.

use std::collections::BTreeSet;

use farshore_client::points;
use farshore_common::object::text;
use farshore_workloads::points::now::{Taking, point_name};
use farshore_workloads::points::schedule::{Change, PointSchedule};
use serde_json::{Value, json};

use super::sites;
use super::subject::read;
use crate::cluster::host;
use crate::commands::session::Hub;
use crate::dr::object::{Kind, Object};
use crate::dr::proposal::{MANAGER, Proposal, Write, generated, preview};
use crate::exit::{Exit, advise};
use crate::output::Confirmation;
use crate::rest;
use crate::wait::{self, Limit, Progress, line};

/// The same change of several workloads.
pub struct Batch<'a> {
    pub hub: &'a Hub,
    pub objects: &'a [Object],
    /// The words of the command that lists their points.
    pub list: String,
    pub dry_run: bool,
    pub confirmation: Confirmation,
}

impl Batch<'_> {
    pub async fn schedule(&self, asked: &PointSchedule) -> anyhow::Result<()> {
        let (hub, mut changes, mut zones) = (self.hub, Vec::new(), BTreeSet::new());
        for object in self.objects {
            let workload = read(hub, object).await?;
            let around = points::surroundings(&hub.cluster.client, &workload).await?;
            let mut change = asked.change(&workload, &around);
            // The groups of a zone share its sites, so only the first is warned.
            if let Ok(change) = &mut change
                && !asked.off
                && object.kind == Kind::ProtectionGroup
                && zones.insert(&object.namespace)
            {
                let missing = sites::warnings(hub, &object.namespace).await;
                change.warnings.extend(missing);
            }
            changes.push(change);
        }
        let title = if asked.off {
            "Turn off the recovery points of"
        } else {
            "Keep recovery points of"
        };
        let Some(written) = self.submit(title, changes).await? else {
            return Ok(());
        };
        let lines = Vec::from_iter(
            self.objects
                .iter()
                .map(|it| format!("{} configured", it.reference)),
        );
        hub.print_all(&written, &lines.join("\n"))
    }

    /// Returns when every point is listed, so that a script can go on to its update.
    pub async fn take(&self, keep: Option<&str>, limit: Limit) -> anyhow::Result<()> {
        let (hub, now, mut changes) = (self.hub, host::clock().now(), Vec::new());
        for object in self.objects {
            let workload =
                wait::until(&hub.cluster, limit, "No point was requested.", async || {
                    let workload = read(hub, object).await?;
                    Ok(match workload.is_turning_points_on() && !self.dry_run {
                        true => Progress {
                            lines: vec![line(&object.reference, "Waiting for the operator", None)],
                            end: None,
                        },
                        false => Progress {
                            lines: Vec::new(),
                            end: Some(workload),
                        },
                    })
                });
            let metadata = generated(&object.namespace, &object.name, "point");
            changes.push(workload.await?.take_point(keep, now, metadata));
        }
        let Some(written) = self.submit("Take a recovery point of", changes).await? else {
            return Ok(());
        };
        let name = point_name(now);
        let (results, shown) = hub
            .until(limit, &self.list, async || self.poll(&written, &name).await)
            .await?;
        hub.print(&json!({ "workloads": results }), &shown)?;
        if results.iter().any(|it| it["point"].is_null()) {
            return Err(hub.error(Exit::Error, "a recovery point has failed", &self.list));
        }
        Ok(())
    }

    /// Ends with the result for each workload, as JSON and as text.
    async fn poll(
        &self,
        written: &[Value],
        name: &str,
    ) -> anyhow::Result<Progress<(Vec<Value>, String)>> {
        let (mut lines, mut results) = (Vec::new(), Vec::new());
        for (object, request) in self.objects.iter().zip(written) {
            let (workload, reference) = (read(self.hub, object).await?, &object.reference);
            let (sync, taking) = if text(&request["kind"]) == "DisasterOperation" {
                let sync = rest::get(&self.hub.cluster.client, &rest::path_of(request)).await?;
                let taking = workload.synced_point(&rest::typed(sync.clone())?);
                (sync, taking)
            } else {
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

    /// Writes nothing unless the hub would accept every change. Returns one object for each, or None after a dry run.
    async fn submit(
        &self,
        title: &str,
        changes: Vec<Result<Change, String>>,
    ) -> anyhow::Result<Option<Vec<Value>>> {
        let (client, mut proposals) = (&self.hub.cluster.client, Vec::new());
        for (object, change) in self.objects.iter().zip(&changes) {
            let proposal =
                Proposal::new(&object.reference, format!("{title} {}", object.reference));
            proposals.push(match change {
                Ok(change) => {
                    points::check(client, change).await?;
                    describe(proposal, change)
                }
                Err(why) => proposal.blocked(why),
            });
        }
        preview(self.hub, &proposals, self.dry_run, false)?;
        if self.dry_run {
            return Ok(None);
        }
        let changes = Vec::from_iter(changes.into_iter().flatten());
        if changes.iter().any(|it| it.loss.is_some()) {
            self.confirmation
                .ask("This can delete recovery points. Continue?")?;
        } else if changes.iter().any(|it| !it.warnings.is_empty()) {
            self.confirmation.ask_on_terminal("Continue?")?;
        }
        let mut written = Vec::new();
        for change in &changes {
            let objects = points::apply(client, change, MANAGER)
                .await
                .map_err(|error| {
                    let advice = format!(
                        "The change may have been made in part. Run: {}",
                        self.hub.command(&self.list)
                    );
                    advise(&self.hub.failed(error.into()), &advice)
                })?;
            written.extend(objects.into_iter().next());
        }
        Ok(Some(written))
    }
}

fn describe(mut proposal: Proposal, change: &Change) -> Proposal {
    proposal.steps.clone_from(&change.steps);
    proposal.steps.extend(
        change
            .loss
            .iter()
            .map(|loss| format!("Data at risk: {loss}")),
    );
    proposal.warnings.clone_from(&change.warnings);
    proposal
        .writes
        .extend(change.create.clone().map(Write::Create));
    proposal
        .writes
        .extend(change.patch.clone().map(Write::Patch));
    proposal
}
