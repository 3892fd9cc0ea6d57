//! Reads what is left of a group's ready points.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use farshore_common::kind::{NODE, PERSISTENT_VOLUME_CLAIM};
use farshore_common::object::{annotation, name};
use farshore_common::projection::{Claim, Node};
use farshore_common::snapshot::{SNAPSHOT, SNAPSHOT_CONTENT};
use farshore_common::storage::{Content, Snapshot};
use farshore_runtime::frame::Frame;
use farshore_runtime::reconcile::ReconcileError;
use farshore_site_recovery_api::DRBDResource;
use farshore_site_recovery_core::points::record::{NAMESPACE, OF_VM, POINT, State};
use farshore_site_recovery_core::points::restorable::{self, Site};
use farshore_site_recovery_core::points::work::Stored;
use k8s_openapi::api::storage::v1::StorageClass;

use crate::indexes::BY_VM;

/// Classes are not watched. An old list of them may clear a point, but only a recent one counts against it.
const LISTS_VALID: [Duration; 2] = [Duration::from_secs(300), Duration::from_secs(5)];

/// Sets `usable` and `obstacles` of a point that is ready.
pub(super) async fn judge(frame: &Frame, point: &mut Stored) -> Result<(), ReconcileError> {
    let (frame, record) = (frame.cached(), &point.record);
    if record.state != State::Ready {
        return Ok(());
    }
    let selector = format!("{POINT}={}", name(&point.object));
    let names_vms = record.replaced || record.inventory.as_ref().is_some_and(|it| it.kept);
    let disks = if record.replaced {
        let vm =
            |it: Claim| restorable::is_usable_claim(&it).then(|| annotation(&it, OF_VM).to_owned());
        frame
            .local(PERSISTENT_VOLUME_CLAIM, NAMESPACE)
            .filter_map(&selector, vm)
            .await?
    } else if names_vms {
        let vm = |it: Content| it.is_ready().then(|| annotation(&it, OF_VM).to_owned());
        frame
            .local(SNAPSHOT_CONTENT, "")
            .filter_map_if_served(&selector, vm)
            .await?
    } else {
        let count = |it: Snapshot| it.is_ready().then(String::new);
        frame
            .local(SNAPSHOT, "")
            .filter_map_if_served(&selector, count)
            .await?
    };
    point.usable = disks.len();
    let Some(inventory) = &record.inventory else {
        return Ok(());
    };
    let mut usable = BTreeMap::new();
    for vm in disks {
        *usable.entry(vm).or_default() += 1;
    }
    let mut replicas = BTreeMap::new();
    if inventory
        .locations
        .iter()
        .any(|it| !it.location.affinity.is_empty())
    {
        let vms = Vec::from_iter(
            inventory
                .vms
                .iter()
                .map(|vm| (vm.namespace.clone(), vm.name.clone())),
        );
        let all = frame
            .own::<DRBDResource>("")
            .wake_on(&["/spec/nodeName"])
            .shared()
            .by_each(BY_VM, vms);
        let node = |it: Arc<DRBDResource>| Some((it.vm(), it.spec.node_name.clone()?));
        replicas.extend(all.filter_map("", node).await?);
    }
    for age in LISTS_VALID {
        let nodes = frame.local::<Node>(NODE, "").unwatched().shared();
        let classes = frame.own::<StorageClass>("").max_age(age).shared();
        let classes = classes
            .filter_map("", |it| it.metadata.name.clone())
            .await?;
        let site = Site {
            nodes: nodes.list("").await?,
            classes: classes.into_iter().collect(),
        };
        point.obstacles =
            restorable::obstacles(&site, inventory, names_vms.then_some(&usable), &replicas);
        if point.obstacles.is_empty() {
            break;
        }
    }
    Ok(())
}
