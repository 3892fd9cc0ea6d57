//! `kubectl dr unprotect`.

use farshore_client::dependents;
use farshore_common::words;
use farshore_workloads::propose::Intent;

use super::context::Context;
use super::name::Name;
use super::object::Kind;
use super::submit::{Submission, proposer, submit};
use crate::commands;
use crate::commands::options::WaitOptions;
use crate::exit::Exit;
use crate::output::Confirmation;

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
            match object.kind {
                Kind::ProtectionRequest => {
                    return usage("name the VMs of each zone in a command of their own".into());
                }
                _ if self.keep_standby => {
                    return usage("--keep-standby applies only to VMs".into());
                }
                _ if self.retire => return usage("--retire applies only to VMs".into()),
                Kind::DisasterInstance | Kind::Drpc => {}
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
            }
            let intent = Intent::Unprotect(object.id.clone());
            let mut proposal = proposer(&cx.hub, &inventory).propose(&intent).await;
            proposal.dependents = dependents::of_workload(&cx.hub.cluster.client, &object.id).await;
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
        submit(&cx.hub, &inventory, &proposals, how).await
    }
}
