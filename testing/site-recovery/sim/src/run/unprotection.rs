//! The end of a protection: every VM is unprotected, keeps its data, and is protected again or left without a zone.

use std::fmt::Debug;

use farshore_lab::topology::CLUSTERS;
use farshore_site_recovery_api::meta::{WORKLOAD_NAMESPACE, annotations};
use farshore_site_recovery_api::{ProtectionGroup, ProtectionRequest, ProtectionZone};
use farshore_site_recovery_lab::user::Vm;
use k8s_openapi::api::core::v1::{Namespace, PersistentVolumeClaim};
use kube::api::{DeleteParams, Patch, PatchParams};
use kube::{Api, ResourceExt};
use serde::de::DeserializeOwned;
use serde_json::json;
use tokio::time::Instant;

use super::{Broken, SiteRecoveryRun, ZONE, broken};
use crate::schedule::{AfterUnprotection, Group, Unprotection};
use farshore_lab::topology::peer_of;

impl SiteRecoveryRun<'_> {
    /// Nothing is protected any more, whatever goes wrong meanwhile, and then comes what users do.
    pub(super) async fn unprotection(
        &self,
        seed: u64,
        unprotection: &Unprotection,
    ) -> Result<(), Broken> {
        self.trace.event("everything is unprotected");
        self.checker.unprotecting(true);
        let reuse = unprotection.then == AfterUnprotection::ReuseCopies;
        if reuse {
            self.keep_copies().await?;
        }
        self.lab.faults().set(seed, &unprotection.meanwhile.faults);
        let (unprotected, ()) = tokio::join!(
            self.unprotect(),
            self.run_phase(&unprotection.meanwhile, Instant::now())
        );
        self.end_faults().await;
        // What was kept from it has the same time again without any fault.
        if unprotected.is_err() {
            self.unprotect().await?;
        }
        for group in &self.checkpoint.groups {
            self.left_alone(group).await?;
        }
        match unprotection.then {
            AfterUnprotection::ProtectAgain | AfterUnprotection::ReuseCopies => {
                self.protect_again(reuse).await
            }
            AfterUnprotection::RemoveZone => self.remove_zone().await,
        }
    }

    async fn unprotect(&self) -> Result<(), Broken> {
        for group in &self.checkpoint.groups {
            let groups: Api<ProtectionGroup> = self.user.api();
            self.remove(&groups, &group.name).await?;
            for vm in group.machines() {
                let requests: Api<ProtectionRequest> = self.user.api();
                self.remove(&requests, &vm.name).await?;
            }
        }
        Ok(())
    }

    /// Deletes an object, and waits until it is gone.
    async fn remove<K>(&self, api: &Api<K>, name: &str) -> Result<(), Broken>
    where
        K: kube::Resource + Clone + Debug + DeserializeOwned,
    {
        let what = format!("the end of {} {name}", api.resource_url());
        self.until(&what, || async {
            let there = api.get_opt(name).await?;
            let stays = |o: &K| o.meta().deletion_timestamp.is_none();
            if there.as_ref().is_some_and(stays) {
                api.delete(name, &DeleteParams::default()).await?;
            }
            Ok(there.is_none())
        })
        .await
    }

    /// The VMs of a group run where they ran, on disks of their own that hold everything.
    async fn left_alone(&self, group: &Group) -> Result<(), Broken> {
        let what = format!("the VMs of {} running without protection", group.name);
        self.until(&what, || async {
            let mut vms = group.machines().into_iter();
            Ok(vms.all(|vm| self.lab.guests.places(&vm.key()).len() == 1))
        })
        .await?;
        for cluster in CLUSTERS {
            let left = self.checker.objects(cluster, "DRBDResource");
            if let Some(left) = left.first() {
                let text = format!(
                    "DRBDResource {} stays on {cluster}",
                    farshore_sim::model::key(left)
                );
                return Err(broken("unprotects", text));
            }
        }
        self.verify(group).await
    }

    /// Every request is told to leave the copy where it is.
    async fn keep_copies(&self) -> Result<(), Broken> {
        for vm in self.checkpoint.groups.iter().flat_map(Group::machines) {
            self.note(&vm, annotations::KEEP_STANDBY).await?;
        }
        Ok(())
    }

    /// Puts an annotation on the request of a VM that says yes.
    async fn note(&self, vm: &Vm, annotation: &str) -> Result<(), Broken> {
        let requests: Api<ProtectionRequest> = self.user.api();
        let yes = Patch::Merge(json!({ "metadata": { "annotations": { annotation: "true" } } }));
        self.until(&format!("annotation {annotation}"), || async {
            let params = PatchParams::default();
            requests.patch(&vm.name, &params, &yes).await?;
            Ok(true)
        })
        .await
    }

    async fn protect_again(&self, reuse: bool) -> Result<(), Broken> {
        let mut homes = Vec::new();
        for group in &self.checkpoint.groups {
            let first = group.machines().into_iter().next();
            let places = first.map(|vm| self.lab.guests.places(&vm.key()));
            let home = places.and_then(|p| p.first().cloned()).unwrap_or_default();
            if !reuse {
                self.clear(group, peer_of(&home)).await?;
            }
            homes.push((group, home));
        }
        self.trace.event("everything is protected again");
        self.checker.unprotecting(false);
        for (group, home) in homes {
            self.protect(group, &home).await?;
            for vm in group.machines().iter().filter(|_| reuse) {
                self.note(vm, annotations::REUSE_STANDBY).await?;
            }
            let what = format!("group {} to be protected again", group.name);
            if let Err(why) = self
                .until(&what, || async { Ok(self.is_healthy(group, Some(&home))) })
                .await
            {
                let text = format!("{}; {}", why.1, self.report(group).await);
                return Err(broken("converges", text));
            }
            self.verify(group).await?;
        }
        Ok(())
    }

    /// A VM that its owner made on this cluster, before it was moved away, is no standby that protection may
    /// delete or write over: its owner does.
    async fn clear(&self, group: &Group, cluster: &str) -> Result<(), Broken> {
        let client = &self.lab.cluster(cluster).admin;
        let claims: Api<PersistentVolumeClaim> = Api::namespaced(client.clone(), &group.name);
        for vm in group.machines() {
            self.remove(&self.user.machines(cluster, &group.name), &vm.name)
                .await?;
            // With the disk that somebody may have plugged in there.
            let extra = format!("{}-extra", vm.name);
            for claim in vm.disks.iter().map(|(claim, _)| claim).chain([&extra]) {
                self.remove(&claims, claim).await?;
            }
        }
        Ok(())
    }

    async fn remove_zone(&self) -> Result<(), Broken> {
        self.trace.event("the zone is deleted");
        self.remove(&self.user.api::<ProtectionZone>(), ZONE)
            .await?;
        for cluster in ["east", "west"] {
            let all: Api<Namespace> = Api::all(self.lab.cluster(cluster).admin.clone());
            let claimed = all.get_opt(WORKLOAD_NAMESPACE).await;
            let claimed = claimed.map_err(|e| broken("unprotects", e))?;
            if claimed.is_some_and(|n| n.annotations().contains_key(annotations::OWNER_ZONE)) {
                let text = format!("cluster {cluster} is still claimed by a zone that is gone");
                return Err(broken("unprotects", text));
            }
        }
        for group in &self.checkpoint.groups {
            self.left_alone(group).await?;
        }
        Ok(())
    }
}
