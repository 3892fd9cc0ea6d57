//! Records on a VM that its launcher was evicted. Afterwards, nothing would distinguish that from a shutdown by the guest,
//! or from a crash. The evidence is the stored pod: the eviction webhook does not know who calls it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use farshore_common::kind::POD;
use farshore_runtime::frame::Frame;
use farshore_runtime::reconcile::ReconcileError;
use farshore_site_recovery_api::{DRBDResource, VmRef};
use farshore_site_recovery_core::admission::eviction::EvictedLauncher;
use farshore_site_recovery_core::kinds::{INSTANCE, VM};
use farshore_site_recovery_core::{run_state, vm};
use futures::{StreamExt, stream};
use k8s_openapi::api::core::v1::Pod;
use serde::Deserialize;
use serde_json::Value;
use tokio::time::{Instant, sleep};

use crate::indexes::BY_VM;

/// Pause between two surveys. It must be shorter than a guest's shutdown.
const REST: Duration = Duration::from_millis(200);
const LONGEST_RETRY: Duration = Duration::from_secs(10);
/// VMs that are written at the same time.
const WRITES: usize = 16;
/// How long a refused record is retried. Much later, a start would surprise the VM's owner.
const RETRY_LIMIT: Duration = Duration::from_mins(10);

/// Evictions that were seen and are not recorded yet. The same drain may have taken KubeVirt's webhook down, and the pod
/// may be gone before that is back.
type Pending = BTreeMap<VmRef, (EvictedLauncher, Instant)>;

/// A pod, read for whether it was evicted.
#[derive(Clone, Deserialize)]
#[serde(from = "Pod")]
struct Launcher(Option<EvictedLauncher>);

impl From<Pod> for Launcher {
    fn from(pod: Pod) -> Self {
        Self(EvictedLauncher::from_pod(&pod))
    }
}

/// Never ends. It needs no Lease, because its writes are conditional, and must run whenever the webhook allows evictions.
pub async fn follow(frame: &Frame) {
    let (mut pause, mut pending) = (REST, Pending::new());
    loop {
        let (frame, changed) = frame.following("evicted launchers");
        match survey(&frame.cached(), &mut pending).await {
            Ok(()) => {
                pause = REST;
                futures::join!(changed, sleep(REST));
            }
            Err(error) if error.is_conflict() => sleep(REST).await,
            Err(error) => {
                tracing::warn!(%error, "cannot record which VMs restart after a drain");
                // Further evictions must not be missed meanwhile.
                let _ = futures::join!(tokio::time::timeout(pause, changed), sleep(REST));
                pause = LONGEST_RETRY.min(pause * 2);
            }
        }
    }
}

async fn survey(frame: &Frame, pending: &mut Pending) -> Result<(), ReconcileError> {
    const DELETION: &[&str] = &["/metadata/deletionTimestamp"];
    // A site without protected VMs does not watch all pods.
    let resources = frame.own::<DRBDResource>("").wake_on(DELETION).shared();
    if resources.list("").await?.is_empty() {
        return Ok(());
    }
    let pods = frame.local::<Launcher>(POD, "").wake_on(DELETION).shared();
    let evicted = pods
        .filter_map("kubevirt.io=virt-launcher", |pod: Arc<Launcher>| {
            pod.0.clone()
        })
        .await?;
    let frame = frame.unwatched();
    pending.retain(|_, (_, since)| since.elapsed() < RETRY_LIMIT);
    for launcher in evicted {
        let resources = frame
            .own::<DRBDResource>(&launcher.vm.namespace)
            .by(BY_VM, [&launcher.vm.name]);
        let resources = resources.list("").await?;
        let instance = instance(&frame, &launcher.vm).await?.unwrap_or_default();
        if resources
            .iter()
            .any(|resource| launcher.shuts_down(&instance, resource))
        {
            pending.insert(launcher.vm.clone(), (launcher, Instant::now()));
        }
    }
    let writes = Vec::from_iter(
        pending
            .values()
            .map(|(launcher, _)| record(&frame, launcher)),
    );
    let results: Vec<_> = stream::iter(writes).buffered(WRITES).collect().await;
    let mut in_order = results.iter();
    pending.retain(|_, _| in_order.next().is_some_and(Result::is_err));
    results.into_iter().collect()
}

async fn instance(frame: &Frame, vm: &VmRef) -> Result<Option<Value>, ReconcileError> {
    let instances = frame.local::<Value>(INSTANCE, &vm.namespace);
    instances.get_if_served(&vm.name).await
}

/// Cached reads suffice, because the patch carries the VM's resourceVersion.
async fn record(frame: &Frame, launcher: &EvictedLauncher) -> Result<(), ReconcileError> {
    let (namespace, name) = (&launcher.vm.namespace, &launcher.vm.name);
    let instance = instance(frame, &launcher.vm).await?;
    if instance.is_some_and(|instance| !launcher.belongs_to(&instance)) {
        return Ok(());
    }
    let machines = frame.local::<Value>(VM, namespace);
    let Some(old) = machines.get(name).await? else {
        return Ok(());
    };
    let mut new = old.clone();
    run_state::record_eviction(&mut new, frame.now());
    if let Some(patch) = vm::patch(&old, &new) {
        machines.merge(name, &patch).await?;
    }
    Ok(())
}
