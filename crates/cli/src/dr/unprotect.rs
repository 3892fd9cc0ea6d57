//! `kubectl dr unprotect`.

use farshore_common::{conditions, words};

use farshore_client::dependents;
use farshore_ramen_api::DRPlacementControl;
use farshore_ramen_api::conditions::{AVAILABLE, PEER_READY};
use farshore_testudo_api::DisasterInstance;
use serde_json::Value;

use super::context::Context;
use super::name::Name;
use super::object::Kind;
use super::proposal::{Proposal, Submission, Write, same, submit};
use crate::commands::options::WaitOptions;
use crate::exit::Exit;
use crate::output::Confirmation;
use crate::pgctl;

#[derive(clap::Args)]
pub struct Unprotect {
    /// VMs of one zone; or instances and applications
    #[arg(required = true, value_name = "NAME")]
    names: Vec<Name>,
    /// Keep the replica of a VM on the other cluster, for a later `protect --reuse-standby`
    #[arg(long)]
    keep_standby: bool,
    /// For VMs that you are going to delete: remove them from their groups, and leave them stopped with their disks
    #[arg(long)]
    retire: bool,
    #[command(flatten)]
    confirmation: Confirmation,
    #[command(flatten)]
    waiting: WaitOptions,
}

impl Unprotect {
    pub async fn run(self, cx: &Context) -> anyhow::Result<()> {
        let inventory = cx.read().await?;
        let protects = |kind| {
            matches!(
                kind,
                Kind::ProtectionRequest | Kind::DisasterInstance | Kind::Drpc
            )
        };
        let objects = inventory.find_all(&self.names, protects)?;
        let (first, confirmation, waiting) = (objects[0], self.confirmation, self.waiting);
        if objects
            .iter()
            .all(|o| o.vm.is_some() && o.namespace == first.namespace)
        {
            let unprotect = commands::protect::Unprotect {
                vms: objects
                    .iter()
                    .flat_map(|o| &o.vm)
                    .map(|(namespace, name)| format!("{namespace}/{name}"))
                    .collect(),
                keep_standby: self.keep_standby,
                retire: self.retire,
                confirmation,
                waiting,
            };
            return unprotect.run(&cx.zone_of(first).await?).await;
        }

        let mut proposals = Vec::new();
        for object in &objects {
            let (name, usage) = (&object.reference, |why: String| {
                Err(Exit::Usage.because(why))
            });
            let members = Vec::from_iter(inventory.members(object).map(|member| &member.reference));
            let (old, step, warnings) = match object.kind {
                Kind::ProtectionRequest => {
                    return usage("name the VMs of each zone in a command of their own".into());
                }
                _ if self.keep_standby => {
                    return usage("--keep-standby applies only to VMs".into());
                }
                _ if self.retire => return usage("--retire applies only to VMs".into()),
                Kind::DisasterInstance => (
                    same(inventory.resource::<DisasterInstance>(object)?, Value::Null),
                    "Delete the instance. The application, its standby and its backups stay.",
                    Vec::new(),
                ),
                Kind::Drpc => {
                    let drpc: &DRPlacementControl = inventory.resource(object)?;
                    let step = "End its replication, and remove it from the stores. The application and its PVCs stay where they run.";
                    let warning = drpc.global_group().map(|group| {
                        format!("The DRPC stays until all of global group {group} are deleted. Volumes that stay on the group's storage turn read-only at its next failover.")
                    });
                    let warnings = (warning.into_iter())
                        .chain(lost_primary(drpc))
                        .chain(retained_volumes(drpc));
                    (same(drpc, Value::Null), step, warnings.collect())
                }
                Kind::ProtectionGroup => {
                    let delete = cx.hub.command(&format!(
                        "group delete {} -n {}",
                        object.name, object.namespace
                    ));
                    return usage(format!(
                        "{name} protects nothing by itself. Delete it, and then unprotect {}. Run: {delete}",
                        words::list(&members)
                    ));
                }
                _ => {
                    return usage(format!(
                        "{name} protects nothing by itself. Name its workloads: {}",
                        words::list(&members)
                    ));
                }
            };
            let mut proposal = Proposal::new(name, format!("Stop protecting {name}"));
            proposal.steps.push(step.into());
            proposal.warnings.extend(warnings);
            proposal.writes.push(Write::Delete(old));
            let warnings = dependents::of_workload(&cx.hub.cluster.client, &object.id).await;
            proposal.warnings.extend(warnings);
            proposals.push(proposal);
        }
        let names = words::list_by(&objects, |object| object.reference.clone());
        let how = Submission {
            question: Some(format!("Stop protecting {names}?")),
            confirmation,
            waiting,
            dry_run: false,
            skips_blocked: false,
        };
        submit(&cx.hub, &proposals, how).await
    }
}

/// The hub keeps what may be the last copy.
fn lost_primary(drpc: &DRPlacementControl) -> Option<String> {
    let (available, cluster) = (drpc.condition(AVAILABLE)?, drpc.placed_on()?);
    (available.status == "Unknown").then(|| {
        format!("The hub cannot read cluster {cluster}, so the standby may have the only copy. The deletion waits until that cluster is back, or you fail over.")
    })
}

/// A former primary keeps its volumes until it has become a replica, because they may have writes that never crossed.
fn retained_volumes(drpc: &DRPlacementControl) -> Option<String> {
    drpc.primary()?.action?;
    if conditions::is_true(drpc.conditions(), PEER_READY) {
        return None;
    }
    Some("The old cluster is not a replica yet, so the application's PVs there are retained. They may have writes that were never replicated. Delete them and their volumes when you no longer need that data.".into())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::super::fixtures::{condition, drpc};
    use super::*;

    #[test]
    fn unprotecting_while_the_primary_is_lost_warns_that_the_deletion_waits() {
        for (available, expected) in [("Unknown", true), ("True", false)] {
            let mut shop = drpc("shop");
            shop["status"]["preferredDecision"] = json!({"clusterName": "east"});
            shop["status"]["conditions"] = json!([condition(AVAILABLE, available, "Any", "")]);
            let shop = serde_json::from_value(shop).unwrap();
            assert_eq!(lost_primary(&shop).is_some(), expected);
        }
    }

    #[test]
    fn unprotecting_before_the_resync_has_ended_warns_of_the_retained_volumes() {
        for (action, peer_ready, expected) in [
            (json!("Failover"), "False", true),
            (json!("Failover"), "True", false),
            (Value::Null, "False", false),
        ] {
            let mut shop = drpc("shop");
            shop["status"]["primary"]["action"] = action;
            shop["status"]["conditions"] = json!([condition(PEER_READY, peer_ready, "Any", "")]);
            let shop = serde_json::from_value(shop).unwrap();
            assert_eq!(retained_volumes(&shop).is_some(), expected);
        }
    }
}
