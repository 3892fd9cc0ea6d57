//! The first group gets a recovery point, is damaged, and is restored while faults strike.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use farshore_lab::objects::{condition, items, name_of};
use farshore_lab::storage::DISK_IMAGE;
use farshore_lab::topology::{SITES, peer_of};
use farshore_simulation::invariant;
use farshore_simulation::model::{key, number, text};
use farshore_site_recovery_api::recovery_points::REQUEST;
use farshore_site_recovery_api::restore::{FAILED_BACK, POINT, RESTORE_VMS, SKIP_UNDO_POINT};
use farshore_site_recovery_lab::points;
use farshore_site_recovery_lab::user::Vm;
use serde_json::{Value, json};
use tokio::time::sleep;

use super::{Broken, SiteRecoveryRun, broken};
use crate::checker::{Mark, Restoring};
use crate::schedule::{Event, EventKind, Group, RESTORE_REQUEST, Restore};

const POINT_NAME: &str = "before-damage";
/// Time in which each guest writes to each of its disks.
const SOME_WRITES: Duration = Duration::from_secs(5);

/// A VM, one of its disks, and the number of the last write that the point has of it.
type LastWrite = (String, String, u64);

fn failed(error: anyhow::Error) -> Broken {
    broken("restores", format!("{error:#}"))
}

impl SiteRecoveryRun<'_> {
    /// If the faults make the restore fail, a second one without them must complete.
    pub(super) async fn restore(&self, seed: u64, restore: &Restore) -> Result<(), Broken> {
        let group = &self.checkpoint.groups[0];
        let (_, home) = self
            .first_vm(&group.name)
            .ok_or_else(|| broken("restores", "the group has no VM"))?;
        let site = peer_of(&home);
        let mut vms = group.machines();
        if restore.first_vm_only {
            vms.truncate(1);
        }
        self.mark(group, &home, Mark::Good).await.map_err(failed)?;
        let last_writes = self.take_point(group, site, &vms).await?;
        self.mark(group, &home, Mark::Damaged)
            .await
            .map_err(failed)?;
        if restore.in_place {
            self.complete(
                &self
                    .user
                    .failover_manifest("to-the-point", &group.name, site),
            )
            .await?;
            self.recover().await?;
        }

        self.trace.event("the group is restored");
        self.checker.restoring(Some(Restoring {
            group: group.name.clone(),
            site: site.into(),
            vms: vms.iter().map(Vm::key).collect(),
            keeps_undo_point: !restore.skip_undo_point,
            namespace_deleted: restore.namespace_deleted,
        }));
        if restore.standby_first {
            let primary = if restore.in_place {
                site
            } else {
                home.as_str()
            };
            self.delete_standby_first(group, primary).await?;
        } else if restore.namespace_deleted {
            let [east, west] = SITES.map(|site| self.lab.objects(site, "Namespace", ""));
            futures::try_join!(
                self.remove(&east, &group.name),
                self.remove(&west, &group.name)
            )?;
        }
        let ledger = self.lab.guests.ledger();
        let prepare = |name: &str| {
            for (vm, disk, number) in &last_writes {
                ledger.allow_restore(vm, disk, *number);
            }
            self.restore_request(name, site, restore)
        };
        let (request, mut meanwhile) = (prepare(RESTORE_REQUEST), restore.meanwhile.clone());
        if let Some(for_ms) = restore.other_site_lost_ms {
            let what = EventKind::Site {
                cluster: home.clone(),
                for_ms,
            };
            meanwhile.events.push(Event { at_ms: 0, what });
        }
        self.retry("hub", &request).await?;
        self.disturb(seed, &meanwhile).await;
        self.end_faults().await;
        if self.ends(&request).await?.is_err() && self.needs_another_request(group, restore).await?
        {
            let again = prepare("restore-again");
            self.complete(&again).await?;
            let failback = self.failback_of(&again);
            invariant!(
                failback["status"] != "False",
                "restores",
                "a failback has failed without any fault: {failback}"
            );
        } else if self.failback_of(&request)["status"] == "True" {
            self.recover().await?;
            for vm in group.running_machines() {
                let places = self.lab.guests.places(&vm.key());
                invariant!(
                    places == [home.as_str()],
                    "completed-is-true",
                    "the restore has failed back, but {} runs on {places:?}",
                    vm.key()
                );
            }
        }
        self.recover().await?;
        self.quiet().await?;
        let left = ledger.unrestored();
        invariant!(
            left.is_empty(),
            "restored-data",
            "no guest has found exactly the writes of its point on {left:?}"
        );
        self.checker.at_rest();
        self.checker.restoring(None);
        Ok(())
    }

    /// The condition with the result of a restore's failback. Null without one.
    fn failback_of(&self, request: &Value) -> Value {
        let stored = self.checker.object("hub", "FailoverRequest", &key(request));
        condition(&stored.unwrap_or_default(), FAILED_BACK).clone()
    }

    /// Leaves a standby on new claims, as when GitOps reaches one site long before the other.
    async fn delete_standby_first(&self, group: &Group, primary: &str) -> Result<(), Broken> {
        let namespaces = self.lab.objects(peer_of(primary), "Namespace", "");
        let uid = async || {
            Ok::<_, anyhow::Error>(namespaces.get(&group.name).await?["metadata"]["uid"].take())
        };
        let before = uid().await.map_err(failed)?;
        namespaces
            .delete(&group.name)
            .await
            .map_err(|why| failed(why.into()))?;
        self.until("a new namespace of the standby", || async {
            let now = uid().await?;
            Ok(now.is_string() && now != before)
        })
        .await?;
        self.recover().await?;
        self.remove(&self.lab.objects(primary, "Namespace", ""), &group.name)
            .await
    }

    /// Only the first request may be unplanned: the other site is back for the second.
    fn restore_request(&self, name: &str, site: &str, restore: &Restore) -> Value {
        let group = &self.checkpoint.groups[0];
        let is_unplanned = restore.other_site_lost_ms.is_some() && name == RESTORE_REQUEST;
        let mut request = self.user.failover_manifest(name, &group.name, site);
        if restore.namespace_deleted {
            request["kind"] = "RestoreRequest".into();
            request["spec"] = json!({
                "protectionGroupRef": { "name": group.name }, "point": POINT_NAME, "targetCluster": site, "unplanned": is_unplanned,
                "skipUndoPoint": restore.skip_undo_point,
            });
            return request;
        }
        if is_unplanned {
            request["spec"]["failoverType"] = "unplanned".into();
        }
        if restore.fail_back && !is_unplanned {
            request["spec"]["failBack"] = true.into();
        }
        let annotations = &mut request["metadata"]["annotations"];
        annotations[POINT] = POINT_NAME.into();
        if restore.first_vm_only {
            annotations[RESTORE_VMS] = group.machines()[0].key().into();
        }
        if restore.skip_undo_point {
            annotations[SKIP_UNDO_POINT] = "true".into();
        }
        request
    }

    /// After a restore has failed, a group that still has its VMs must become healthy with either state.
    async fn needs_another_request(
        &self,
        group: &Group,
        restore: &Restore,
    ) -> Result<bool, Broken> {
        if !restore.namespace_deleted {
            self.recover().await?;
            return Ok(true);
        }
        let is_gone = |vm: &Vm| {
            SITES.iter().all(|site| {
                self.checker
                    .object(site, "VirtualMachine", &vm.key())
                    .is_none()
            })
        };
        // A standby that has outlived its primary is no VM. While the primary's site is lost, its restore is refused.
        let requests = self.checker.objects("hub", "ProtectionRequest");
        let has_only_standby = |vm: &Vm| {
            requests.iter().any(|it| {
                let source = text(it, "/spec/sourceCluster");
                text(it, "/spec/vmNamespace") == group.name
                    && text(it, "/spec/vmName") == vm.name
                    && (self.checker.object(source, "VirtualMachine", &vm.key())).is_none()
            })
        };
        let needs_restore =
            |vm: &Vm| is_gone(vm) || (restore.standby_first && has_only_standby(vm));
        Ok(group.machines().iter().any(needs_restore))
    }

    /// Waits for the end of a request. The inner error is the message of one that has not completed.
    async fn ends(&self, request: &Value) -> Result<Result<(), String>, Broken> {
        let ended = self
            .until("the end of a request", || async {
                Ok(self.checker.open().is_empty())
            })
            .await;
        ended.map_err(|_| broken("ends", self.checker.open().join("; ")))?;
        let stored = self
            .checker
            .object("hub", text(request, "/kind"), &key(request))
            .unwrap_or_default();
        if stored["status"]["state"] == "Completed" || stored["status"]["phase"] == "Completed" {
            return Ok(Ok(()));
        }
        Ok(Err(text(&stored, "/status/message").into()))
    }

    /// Creates a request that nothing disturbs.
    async fn complete(&self, request: &Value) -> Result<(), Broken> {
        self.retry("hub", request).await?;
        self.ends(request).await?.map_err(|why| {
            broken(
                "restores",
                format!("{} has failed without any fault: {why}", name_of(request)),
            )
        })
    }

    /// Writes a mark to each disk through DRBD.
    async fn mark(&self, group: &Group, site: &str, mark: Mark) -> Result<()> {
        let resources = self.checker.objects(site, "DRBDResource");
        for vm in group.machines() {
            let resource = resources
                .iter()
                .find(|it| it["spec"]["vmRef"]["name"] == vm.name)
                .context("a VM has no DRBDResource")?;
            for (disk, _) in &vm.disks {
                let volume = items(&resource["spec"]["volumes"])
                    .find(|it| it["pvcName"] == *disk)
                    .context("a disk is not replicated")?;
                let status = items(&resource["status"]["volumes"])
                    .find(|it| it["index"] == volume["index"])
                    .context("a disk has no device")?;
                let minor = number(status, "/minor").try_into()?;
                let device =
                    self.lab
                        .drbd
                        .open(site, text(resource, "/spec/nodeName"), minor, "user")?;
                device.write(Mark::BLOCK, mark.bytes(disk).into()).await?;
            }
        }
        sleep(SOME_WRITES).await;
        Ok(())
    }

    /// Takes a point on demand, and waits until replication has caught up.
    async fn take_point(
        &self,
        group: &Group,
        site: &str,
        vms: &[Vm],
    ) -> Result<Vec<LastWrite>, Broken> {
        points::allow(self.lab).await.map_err(failed)?;
        let groups = self.user.hub("ProtectionGroup");
        let ask = json!({ "metadata": { "annotations": { REQUEST: POINT_NAME } } });
        self.until("a recovery point", || async {
            let status = groups.patch(&group.name, ask.clone()).await?["status"].take();
            ensure!(
                status["requestedPoint"]["phase"] == "Ready",
                "{}",
                status["requestedPoint"]
            );
            Ok(items(&status["recoveryPoints"]).any(|it| it["name"] == POINT_NAME))
        })
        .await?;
        sleep(SOME_WRITES).await;
        self.recover().await?;
        self.read_snapshots(site, vms).await.map_err(failed)
    }

    /// Reads the storage and not the point's record. The guest's checksums show whose each snapshot is.
    async fn read_snapshots(&self, site: &str, vms: &[Vm]) -> Result<Vec<LastWrite>> {
        let (ledger, mut all) = (self.lab.guests.ledger(), BTreeSet::new());
        for content in self
            .lab
            .objects(site, "VolumeSnapshotContent", "")
            .list("")
            .await?
        {
            let volume = self
                .lab
                .storage
                .volume(site, text(&content, "/status/snapshotHandle"))
                .context("a snapshot has no data")?;
            let volume = volume.file(DISK_IMAGE).unwrap_or(volume);
            for vm in vms.iter().map(Vm::key) {
                for disk in ledger.disks(&vm) {
                    let found =
                        ledger.verify(&vm, &disk, |block| volume.read(block), volume.blocks());
                    if found.highest > 0 {
                        all.insert((vm.clone(), disk, found.highest));
                    }
                }
            }
        }
        ensure!(!all.is_empty(), "{site} has no snapshot of the VMs");
        Ok(all.into_iter().collect())
    }
}
