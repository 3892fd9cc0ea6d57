//! A zone with many protected VMs, in the namespace `shop`.

use std::time::Duration;

use anyhow::Result;
use farshore_lab::lab::LabOptions;
use farshore_lab::profile::Profile;
use farshore_lab::topology::node_names;
use futures::future::try_join_all;
use serde_json::json;
use tokio::time::sleep;

use crate::user::{User, Vm, wait_for_guest};

const VMS_PER_NODE: usize = 50;
/// What follows a step by itself has ended after this time.
pub(super) const SETTLE: Duration = Duration::from_secs(10);

fn nodes(count: usize) -> usize {
    count.div_ceil(VMS_PER_NODE)
}

/// The options with enough nodes for so many VMs.
pub fn sized(mut options: LabOptions, count: usize) -> LabOptions {
    options.nodes = nodes(count);
    // The writes of the guests are not what is measured.
    options.timings.guest_write = Duration::from_secs(30);
    options
}

/// So many VMs with one disk each.
pub fn many_vms(count: usize, profile: Profile) -> Vec<Vm> {
    let mib = if profile.is_quick() { 4 } else { 1024 };
    Vec::from_iter((0..count).map(|i| Vm::new("shop", &format!("vm{i:04}"), 1, mib)))
}

async fn create(user: &User<'_>, vm: &Vm) -> Result<()> {
    if user.lab.profile.is_quick() {
        return user.create_vm("east", vm).await;
    }
    user.create_vm_with("east", vm, |_| {}, wait_for_guest)
        .await?;
    user.vm_runs("east", vm).await
}

/// Creates the VMs on east, and waits until they run.
pub async fn create_all(user: &User<'_>, vms: &[Vm]) -> Result<()> {
    let (count, nodes) = (nodes(vms.len()), user.lab.objects("east", "Node", ""));
    // The lab's scheduler takes the first node that fits.
    let only = async |open: Option<usize>| {
        for (at, node) in node_names("east", count).enumerate() {
            let cordoned = open.is_some_and(|open| open != at);
            nodes
                .patch(&node, json!({"spec": {"unschedulable": cordoned}}))
                .await?;
        }
        anyhow::Ok(())
    };
    for (batch, some) in vms.chunks(VMS_PER_NODE).enumerate() {
        only(Some(batch % count)).await?;
        try_join_all(some.iter().map(|vm| create(user, vm))).await?;
    }
    only(None).await
}

/// Protects a node's VMs at a time, as folders of manifests would.
pub async fn protect_all(user: &User<'_>, vms: &[Vm]) -> Result<()> {
    for some in vms.chunks(VMS_PER_NODE) {
        for vm in some {
            user.apply("hub", &user.protection_manifest(vm, "east", "Online"))
                .await?;
        }
        for vm in some {
            user.protected(vm).await?;
        }
    }
    Ok(())
}

/// Divides the VMs into so many groups, and returns their names once they are ready.
pub async fn create_groups(user: &User<'_>, vms: &[Vm], count: usize) -> Result<Vec<String>> {
    let groups = Vec::from_iter((0..count).map(|n| format!("shop-{n:04}")));
    for (n, group) in groups.iter().enumerate() {
        let members = &vms[n * vms.len() / count..(n + 1) * vms.len() / count];
        user.apply("hub", &user.group_manifest(group, members))
            .await?;
    }
    all_ready(user, &groups).await?;
    Ok(groups)
}

pub(super) async fn all_ready(user: &User<'_>, groups: &[String]) -> Result<()> {
    for group in groups {
        user.group_ready(group).await?;
    }
    sleep(SETTLE).await;
    Ok(())
}
