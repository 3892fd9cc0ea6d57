//! The end of a protection: every VM is unprotected, keeps its data, and is protected again or left without a zone.

use std::time::Duration;

use farshore_lab::objects::{Objects, annotation, is_deleting};
use farshore_lab::topology::{CLUSTERS, SITES, peer_of};
use farshore_site_recovery_api::meta::{WORKLOAD_NAMESPACE, annotations};
use farshore_site_recovery_lab::user::Vm;
use tokio::time::{Instant, sleep};

use super::{Broken, SiteRecoveryRun, ZONE, broken};
use crate::schedule::{AfterUnprotection, Group, Unprotection};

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
            async {
                if let Some(ms) = unprotection.at_ms {
                    sleep(Duration::from_millis(ms)).await;
                }
                self.unprotect().await
            },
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
            self.remove(&self.user.hub("ProtectionGroup"), &group.name)
                .await?;
            for vm in group.machines() {
                self.remove(&self.user.hub("ProtectionRequest"), &vm.name)
                    .await?;
            }
        }
        Ok(())
    }

    /// Deletes an object, and waits until it is gone.
    pub(super) async fn remove(&self, objects: &Objects, name: &str) -> Result<(), Broken> {
        self.until(
            &format!("the deletion of {} {name}", objects.kind()),
            || async {
                let object = objects.get(name).await?;
                if object.is_object() && !is_deleting(&object) {
                    objects.delete(name).await?;
                }
                Ok(object.is_null())
            },
        )
        .await
    }

    /// The VMs of a group run where they ran, on disks of their own that hold everything.
    async fn left_alone(&self, group: &Group) -> Result<(), Broken> {
        let what = format!("the VMs of {} running without protection", group.name);
        self.until(&what, || async {
            self.restart_crashed(group).await;
            let mut vms = group.running_machines().into_iter();
            Ok(vms.all(|vm| self.lab.guests.places(&vm.key()).len() == 1))
        })
        .await?;
        for cluster in CLUSTERS {
            let left = self.checker.objects(cluster, "DRBDResource");
            if let Some(left) = left.first() {
                let text = format!(
                    "DRBDResource {} stays on {cluster}",
                    farshore_simulation::model::key(left)
                );
                return Err(broken("unprotects", text));
            }
        }
        self.checker.at_rest();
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
        self.until(&format!("annotation {annotation}"), || async {
            self.annotate(&vm.name, annotation, "true").await?;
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
        let objects = |kind| self.lab.objects(cluster, kind, &group.name);
        let claims = objects("PersistentVolumeClaim");
        for vm in group.machines() {
            self.remove(&objects("VirtualMachine"), &vm.name).await?;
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
        self.remove(&self.user.hub("ProtectionZone"), ZONE).await?;
        for cluster in SITES {
            let namespace = self
                .lab
                .objects(cluster, "Namespace", "")
                .get(WORKLOAD_NAMESPACE)
                .await;
            let namespace = namespace.map_err(|e| broken("unprotects", e))?;
            if !annotation(&namespace, annotations::OWNER_ZONE).is_empty() {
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
