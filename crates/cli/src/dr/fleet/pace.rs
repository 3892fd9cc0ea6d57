//! Creates the requests of many VMs, each when an earlier VM has restarted.

use std::cell::Cell;
use std::collections::BTreeSet;

use farshore_client::protect::Sites;
use farshore_site_recovery_api::{ProtectionRequest, VmRef};
use farshore_site_recovery_core::kinds::VM;
use farshore_workloads::fleet::{self, Stage, free_slots};
use farshore_workloads::site_lists::{Listing, SiteLists};

use super::bar::Bar;
use crate::cluster::host;
use crate::commands::protect::Protect;
use crate::commands::session::Session;
use crate::exit::Exit;
use crate::wait::{self, Line, Progress};

const NEXT: &str = "The VMs that were begun continue. To protect the others and fill the group, repeat this command.";

/// Protects the VMs of `protect`, beside those that an earlier command has `begun`. Returns the requests of both when the
/// last exists, or with `--wait` when all have ended.
pub async fn run(
    session: &Session,
    sites: &Sites,
    protect: &Protect,
    begun: &[VmRef],
) -> anyhow::Result<Vec<ProtectionRequest>> {
    let own = BTreeSet::from_iter(begun.iter().chain(&protect.vms).cloned());
    let namespaces = Vec::from_iter(BTreeSet::from_iter(
        own.iter().map(|vm| vm.namespace.as_str()),
    ));
    // A VM gets one request, so that deleting it withdraws the VM.
    let next = Cell::new(0_usize);
    let (waiting, bar) = (protect.options.waiting, Bar::new());
    // One wait covers all writes: between two, Ctrl-C would go unnoticed.
    let poll = async || -> anyhow::Result<Progress<Vec<ProtectionRequest>>> {
        let mut found = session.list::<ProtectionRequest>().await?;
        let mut all = found.clone();
        found.retain(|request| own.contains(&request.vm()));
        let booting = match protect.vms.get(next.get()) {
            Some(_) if free_slots(&stages(&found)) != Some(0) => {
                let (source, mut lists) = (protect.source(session), SiteLists::default());
                sites
                    .list(&mut lists, Listing::within(source, VM, &namespaces))
                    .await;
                // A guest that cannot be seen is not taken for ready.
                let listed = lists.index(source, VM);
                listed.map_or_else(|_| own.clone(), |vms| fleet::booting(vms.into_values()))
            }
            _ => BTreeSet::new(),
        };
        let now = host::clock().now();
        let stage = |it: &ProtectionRequest| Stage::with_guest(it, booting.contains(&it.vm()), now);
        while let Some(vm) = protect.vms.get(next.get()) {
            match free_slots(&Vec::from_iter(found.iter().map(stage))) {
                Some(0) => break,
                Some(_) => {}
                None => {
                    let why = "several VMs have failed, so no more were begun. Fix the cause, and repeat this command";
                    return Err(session.error(Exit::Error, why, "vm list -o wide"));
                }
            }
            // The response to an earlier poll's write may have been lost.
            if all.iter().all(|request| request.vm() != *vm) {
                let draft = protect.request(session, vm, &all)?;
                let created = session.submit(&draft).await?;
                all.push(created.clone());
                found.push(created);
            }
            next.set(next.get() + 1);
        }
        let is_open = |stage: &Stage| !matches!(stage, Stage::Failed | Stage::Protected);
        let waits = waiting.wait && stages(&found).iter().any(is_open);
        let has_ended = next.get() == protect.vms.len() && !waits;
        let lines = vec![progress(&bar, &found, own.len(), has_ended)];
        Ok(Progress {
            lines,
            end: has_ended.then_some(found),
        })
    };
    wait::until(&session.cluster, waiting.timeout, NEXT, poll).await
}

fn stages(found: &[ProtectionRequest]) -> Vec<Stage> {
    found.iter().map(Stage::of).collect()
}

fn progress(bar: &Bar, found: &[ProtectionRequest], total: usize, has_ended: bool) -> Line {
    let all = stages(found);
    let count = |stage: Stage| all.iter().filter(|it| **it == stage).count();
    let counts = format!(
        "{} of {total} VMs protected; {} restarting, {} syncing, {} failed",
        count(Stage::Protected),
        count(Stage::Restarting),
        count(Stage::Syncing),
        count(Stage::Failed)
    );
    bar.line(&counts, (count(Stage::Protected), total), found, has_ended)
}
