//! Starts the source pods of a lossless failover just before the stop, so that their start is no part of the downtime.
//!
//! This only saves time. A pod that cannot run beside the application is created after the stop, in the application's place.

use std::time::Duration;

use farshore_common::meta;
use farshore_common::object::{find, has_finished, is_deleted, label, name, namespace, phase};
use farshore_common::projection::{Claim, Pod};
use farshore_testudo_api::instance::DisasterInstance;
use farshore_testudo_api::meta::annotations::SHARED_MOUNT_DRIVERS;
use farshore_testudo_api::operation::StepName;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use serde_json::Value;

use super::lossless::Stage;
use super::source_pods::{self, OPERATION, Source};
use super::step::{Outcome, Step, wait_on};
use crate::application::TrafficlessPod;
use crate::kinds::POD;
use crate::sync::source_pod::{self, claims_of};

/// How long the stop waits for them.
const LIMIT: Duration = Duration::from_secs(30);

/// The CSI drivers whose read-only mount for a second pod is a mount of its own, according to their source code. Others
/// make the whole device or file system read-only under the first pod, as LINSTOR's and older ones of vSphere do.
const SHARING_DRIVERS: [&str; 7] = [
    "ebs.csi.aws.com",
    "pd.csi.storage.gke.io",
    "disk.csi.azure.com",
    "cinder.csi.openstack.org",
    "rbd.csi.ceph.com",
    "cephfs.csi.ceph.com",
    "nfs.csi.k8s.io",
];

impl Step<'_> {
    /// Ends when the stop may begin.
    pub(super) fn start_source_pods_early(&mut self) -> Outcome<()> {
        let lossless = &self.seen.lossless;
        let source = lossless.source.as_ref().and_then(|seen| seen.present());
        let is_due = lossless.wanted && Stage::of(&self.out.status) == Some(Stage::BeforeStop);
        let Some(source) = source.filter(|_| is_due) else {
            return Ok(());
        };
        let planner = self.planner()?;
        let pods = lossless.recorded.iter().map(|wanted| {
            let found = find(&source.contents.pods, namespace(wanted), name(wanted));
            (wanted, found.map(|pod| &**pod))
        });
        let is_own = |pod: &&Pod| label(*pod, OPERATION) == planner.operation && !is_deleted(*pod);
        let runs = |pod: &Pod| is_own(&pod) && phase(pod) == "Running";
        let missing = Vec::from_iter(pods.clone().filter(|(_, found)| !found.is_some_and(runs)));
        let can_start = |(wanted, found): &(&Value, Option<&Pod>)| match found {
            Some(pod) => is_own(pod) && pod.unscheduled().is_none() && !has_finished(*pod),
            None => can_run_beside(wanted, source, planner.instance),
        };
        // The backup waits for the last of them, so one that cannot start makes the others pointless.
        if let Some((first, _)) = missing.first()
            && missing.iter().all(can_start)
            && !lossless.refuses_early_pods
            && self.age < LIMIT.min(self.timeout / 4)
        {
            for (wanted, _) in missing.iter().filter(|(_, found)| found.is_none()) {
                self.create(self.source.cluster, POD, source_pods::early(wanted));
            }
            return wait_on(self.on_source(*first), "is starting before the stop");
        }
        for pod in missing.iter().filter_map(|(_, found)| found.filter(is_own)) {
            self.delete_pod(self.source.cluster, &TrafficlessPod::read(pod), false);
        }
        // Reports count the downtime from the start of this step.
        let mut steps = self.out.status.steps.iter_mut();
        if let Some(step) = steps.find(|step| step.name == StepName::ScaleDownSource) {
            step.start_time = Some(Time(self.now));
        }
        Ok(())
    }
}

/// Whether a source pod is known to do the running application no harm.
fn can_run_beside(pod: &Value, source: &Source, instance: &DisasterInstance) -> bool {
    let can_share = |claim: &Claim| {
        let volume = find(&source.volumes, "", &claim.spec.volume_name);
        // For a second pod with this mode, the scheduler may preempt the first.
        !(claim.spec.access_modes.iter()).any(|mode| mode == "ReadWriteOncePod")
            && volume.is_some_and(|volume| mounts_separately(&volume["spec"], instance))
    };
    // Not every driver keeps a second node from mounting a volume.
    (source_pod::preferred_node(pod).is_some() || source_pods::is_additional(pod))
        && claims_of(pod).all(|(_, claim)| {
            find(&source.contents.claims, namespace(pod), claim).is_some_and(can_share)
        })
}

fn mounts_separately(volume: &Value, instance: &DisasterInstance) -> bool {
    let Some(driver) = volume["csi"]["driver"].as_str() else {
        return volume["local"].is_object() || volume["nfs"].is_object();
    };
    let added = meta::annotation(&instance.metadata, SHARED_MOUNT_DRIVERS).split(',');
    // Rook puts its namespace before the name.
    SHARING_DRIVERS.iter().any(|known| driver.ends_with(known))
        || added.map(str::trim).any(|name| name == driver)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_volume_is_shared_with_the_application_only_if_its_driver_is_known_or_named() {
        let mut instance = DisasterInstance::new("shop", Default::default());
        let named = (SHARED_MOUNT_DRIVERS.into(), "a.example, b.example".into());
        instance.metadata.annotations = Some([named].into());
        let csi = |driver: &str| json!({"csi": {"driver": driver}});
        for (volume, expected) in [
            (json!({"local": {}}), true),
            (json!({"iscsi": {}}), false),
            (csi("rook-ceph.rbd.csi.ceph.com"), true),
            (csi("b.example"), true),
            (csi("linstor.csi.linbit.com"), false),
            (csi("csi.vsphere.vmware.com"), false),
        ] {
            assert_eq!(mounts_separately(&volume, &instance), expected, "{volume}");
        }
    }
}
