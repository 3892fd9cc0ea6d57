//! Obstacles and incidents. Each comes alone, so that the checker can ask for more than it can during a drill.

use std::time::Duration;

use anyhow::{Context, Result};
use farshore_lab::faults::{Fault, FaultKind, Selector};
use farshore_lab::lab::namespace;
use farshore_lab::objects::{items, name_of};
use farshore_lab::topology::{SITES, node_names, peer_of};
use farshore_simulation::model::text;
use farshore_site_recovery_api::names::frontend_pvc;
use farshore_site_recovery_lab::user::{Virtctl, Vm};
use serde_json::{Value, json};
use tokio::time::sleep;

use super::{Broken, SiteRecoveryRun, ZONE, broken};
use crate::schedule::{FOREIGN_LABEL, Group, Incident, Obstacle, Variant};

/// Longer than the zone may take to notice anything.
const NOTICED: Duration = Duration::from_secs(70);
const QUOTA: &str = "no-pods";
const BREAK_GLASS: &str = "siterecovery.trilio.io/break-glass";
/// What a backup of the zone's namespace holds, in the order of a restore.
const BACKED_UP: [&str; 5] = [
    "ProtectionZone",
    "DRBDReplicationPolicy",
    "ProtectionRequest",
    "ProtectionGroup",
    "FailoverRequest",
];

fn failed(error: impl Into<anyhow::Error>) -> Broken {
    broken("converges", format!("{:#}", error.into()))
}

impl SiteRecoveryRun<'_> {
    /// Protection is asked for while the standby has an obstacle. The VMs run on, and the requests can be deleted.
    pub(super) async fn obstructed_protection(
        &self,
        group: &Group,
        obstacle: Obstacle,
    ) -> Result<(), Broken> {
        let standby = peer_of(&group.home);
        self.checker
            .must_run(Some(format!("a protection with {obstacle:?} on {standby}")));
        self.obstruct(obstacle, standby, group, true).await?;
        for vm in group.machines() {
            self.retry(
                "hub",
                &self.user.protection_manifest(&vm, &group.home, "Offline"),
            )
            .await?;
        }
        sleep(NOTICED).await;
        self.checker.unprotecting(true);
        for vm in group.machines() {
            let deleted = self
                .remove(&self.user.hub("ProtectionRequest"), &vm.name)
                .await;
            deleted.map_err(|(_, why)| broken("check-first", why))?;
        }
        self.obstruct(obstacle, standby, group, false).await?;
        self.checker.unprotecting(false);
        self.checker.must_run(None);
        Ok(())
    }

    /// Raises an obstacle or removes it, and gives the zone the time to notice.
    async fn obstruct(
        &self,
        obstacle: Obstacle,
        cluster: &str,
        group: &Group,
        on: bool,
    ) -> Result<(), Broken> {
        self.trace
            .event(&format!("{obstacle:?} on {cluster}: {on}"));
        match obstacle {
            Obstacle::NoModule => {
                for node in node_names(cluster, self.checkpoint.nodes) {
                    self.lab.drbd.set_module(cluster, &node, !on);
                }
            }
            Obstacle::DeadAgents => {
                self.cut_off(if on { &["drbd-node-agent"] } else { &[] }, cluster);
                self.checker.dead_agents(cluster, on);
            }
            Obstacle::Quota => self.quota(cluster, &group.name, on).await.map_err(failed)?,
        }
        sleep(NOTICED).await;
        Ok(())
    }

    /// These processes on a cluster reach no API server from now on; all others do.
    fn cut_off(&self, processes: &[&str], cluster: &str) {
        let partition = |process: &&str| Fault {
            from_ms: 0,
            to_ms: 24 * 3_600_000,
            selector: Selector {
                process: Some((*process).into()),
                on: Some(cluster.into()),
                to: None,
            },
            what: FaultKind::Partition,
        };
        self.lab
            .faults()
            .set(0, &Vec::from_iter(processes.iter().map(partition)));
    }

    /// Creates a quota that allows no new pod in a namespace, or deletes it.
    pub(super) async fn quota(&self, cluster: &str, within: &str, on: bool) -> Result<()> {
        if !on {
            return Ok(self
                .lab
                .objects(cluster, "ResourceQuota", within)
                .delete(QUOTA)
                .await?);
        }
        if self
            .checker
            .object(cluster, "Namespace", &format!("/{within}"))
            .is_none()
        {
            self.lab.apply(cluster, &namespace(within)).await?;
        }
        let quota = json!({
            "apiVersion": "v1", "kind": "ResourceQuota", "metadata": { "name": QUOTA, "namespace": within }, "spec": { "hard": { "pods": "0" } },
        });
        self.lab.apply(cluster, &quota).await
    }

    /// Whether a VM of any group runs on a cluster.
    fn has_guests(&self, cluster: &str) -> bool {
        let mut vms = self.checkpoint.groups.iter().flat_map(Group::machines);
        vms.any(|vm| {
            self.lab
                .guests
                .places(&vm.key())
                .iter()
                .any(|place| place == cluster)
        })
    }

    /// Something happens to the first group, and the zone becomes healthy again.
    pub(super) async fn incident(&self, incident: Incident) -> Result<(), Broken> {
        let first = self.checkpoint.groups.first();
        let first = first.and_then(|group| Some((group, self.first_vm(&group.name)?)));
        let (group, (vm, home)) = first.context("no VM is protected").map_err(failed)?;
        let standby = peer_of(&home);
        self.trace.event(&format!("{incident:?}"));
        if !matches!(incident, Incident::OwnerStops | Incident::ClusterUpgrade) {
            self.checker.must_run(Some(format!("{incident:?}")));
        }
        match incident {
            Incident::FailOverInto(obstacle) => {
                self.obstruct(obstacle, standby, group, true).await?;
                self.fail_over(group, standby).await?;
                self.obstruct(obstacle, standby, group, false).await?;
            }
            Incident::ReplacedFrontend => {
                self.replace_frontend(&vm, standby).await.map_err(failed)?
            }
            Incident::ForeignClaim => self.put_foreign_claim(group, &vm, standby).await?,
            Incident::Drain => self.drain_standby(group, &vm, standby).await?,
            Incident::ClusterUpgrade => self.drain_every_node().await?,
            Incident::RestoredHub => self.restore_hub().await?,
            Incident::OwnerStops => self.stop_and_fail_over(group, &vm, &home).await?,
        }
        self.recover().await?;
        self.quiet().await?;
        self.checker.must_run(None);
        self.checker.at_rest();
        Ok(())
    }

    /// Asks for a planned failover, and returns the state in which it ends.
    async fn fail_over(&self, group: &Group, target: &str) -> Result<String, Broken> {
        const NAME: &str = "incident";
        let mut request = self.user.failover_manifest(NAME, &group.name, target);
        request["spec"]["timeoutSeconds"] = json!(120 + self.checkpoint.restart_time().as_secs());
        if let Err(refusal) = self.user.apply("hub", &request).await {
            return Ok(format!("{refusal:#}"));
        }
        self.until("the end of the failover", || async {
            Ok(self.checker.open().is_empty())
        })
        .await?;
        let request = self
            .user
            .hub("FailoverRequest")
            .get(NAME)
            .await
            .map_err(failed)?;
        Ok(text(&request, "/status/state").into())
    }

    /// As an in-place restore does. The ordinary claim is deleted later, and the agent brings the frontend back.
    async fn replace_frontend(&self, vm: &Vm, standby: &str) -> Result<()> {
        let mut plain = vm.manifests().swap_remove(1);
        let name = frontend_pvc(name_of(&plain));
        plain["metadata"]["name"] = json!(name);
        let claims = self
            .lab
            .objects(standby, "PersistentVolumeClaim", &vm.namespace);
        let key = format!("{}/{name}", vm.namespace);
        let remove = async || {
            self.checker.user_deletes(standby, &key, true);
            claims.patch(&name, json!({ "metadata": { "annotations": { BREAK_GLASS: "true" }, "finalizers": null } })).await?;
            claims.delete(&name).await?;
            self.checker.user_deletes(standby, &key, false);
            anyhow::Ok(())
        };
        // The agent would be faster than the user.
        self.cut_off(&["drbd-node-agent"], standby);
        remove().await?;
        claims.create(plain).await?;
        self.cut_off(&[], standby);
        // Its watches were cut too, and it takes a while to open them again.
        self.checker.calm(false);
        sleep(NOTICED).await;
        self.checker.calm(true);
        remove().await
    }

    /// The other team deletes its claim after a while, and the standby is then created.
    async fn put_foreign_claim(&self, group: &Group, vm: &Vm, standby: &str) -> Result<(), Broken> {
        let cordon = async |on| {
            for node in node_names(standby, self.checkpoint.nodes) {
                self.user.cordon(standby, &node, on).await.map_err(failed)?;
            }
            Ok::<_, Broken>(())
        };
        let resource = || {
            let mut all = self.checker.objects(standby, "DRBDResource").into_iter();
            let found = all.find(|it| it["spec"]["vmRef"]["name"] == vm.name)?;
            Some(found["metadata"]["uid"].clone())
        };
        let old = resource();
        self.checker.calm(false);
        cordon(true).await?;
        self.checker
            .user_deletes_standby(standby, &group.name, true);
        let namespaces = self.lab.objects(standby, "Namespace", "");
        namespaces.delete(&group.name).await.map_err(failed)?;
        self.until("a new standby", || async {
            Ok(resource().is_some() && resource() != old)
        })
        .await?;
        let mut manifests = group.manifests(vm).into_iter();
        let claim = manifests.find(|it| it["kind"] == "PersistentVolumeClaim");
        let mut claim = claim.context("the VM has no disk").map_err(failed)?;
        claim["metadata"]["labels"] = json!({ FOREIGN_LABEL: "true" });
        self.retry(standby, &claim).await?;
        cordon(false).await?;
        sleep(NOTICED).await;
        let claims = self
            .lab
            .objects(standby, "PersistentVolumeClaim", &vm.namespace);
        claims.delete(name_of(&claim)).await.map_err(failed)?;
        self.checker
            .user_deletes_standby(standby, &group.name, false);
        Ok(())
    }

    async fn drain_standby(&self, group: &Group, vm: &Vm, standby: &str) -> Result<(), Broken> {
        if self.has_guests(standby) {
            return Ok(());
        }
        let request = self
            .user
            .hub("ProtectionRequest")
            .get(&vm.name)
            .await
            .map_err(failed)?;
        let node = text(&request, "/status/targetNode");
        // The workload manager may be among the evicted.
        self.checker.calm(false);
        match self.user.drain(standby, node).await {
            Err(refusal) if !group.is(Variant::Strict) => {
                return Err(broken("drains", format!("{refusal:#}")));
            }
            _ => sleep(NOTICED).await,
        }
        self.user.cordon(standby, node, false).await.map_err(failed)
    }

    async fn drain_every_node(&self) -> Result<(), Broken> {
        self.checker.calm(false);
        for site in SITES {
            for node in node_names(site, self.checkpoint.nodes) {
                let drained = self.user.drain(site, &node).await;
                drained.map_err(|refusal| broken("drains", format!("{refusal:#}")))?;
                sleep(NOTICED).await;
                self.user.cordon(site, &node, false).await.map_err(failed)?;
            }
        }
        Ok(())
    }

    /// The hub forgets the zone while none of its processes can act on that, and gets it back from manifests.
    async fn restore_hub(&self) -> Result<(), Broken> {
        self.checker.calm(false);
        self.cut_off(&["tsr-manager", "protectionzone"], "hub");
        let backup = self.forget_zone().await.map_err(failed)?;
        self.until("the manager to be gone", || async {
            Ok(self.user.hub("Pod").list("").await?.is_empty())
        })
        .await?;
        self.cut_off(&[], "hub");
        self.lab.processes.restart("farshore/protectionzone");
        for manifest in &backup {
            match self.user.apply("hub", manifest).await {
                // A webhook may refuse a request that was carried out long ago.
                Err(_) if manifest["kind"] != "FailoverRequest" => {
                    self.retry("hub", manifest).await?
                }
                _ => {}
            }
        }
        Ok(())
    }

    async fn forget_zone(&self) -> Result<Vec<Value>> {
        let webhooks = self
            .lab
            .objects("hub", "ValidatingWebhookConfiguration", "");
        webhooks
            .delete(&format!("site-recovery-manager-{ZONE}"))
            .await?;
        let (deployments, mut backup) = (self.user.hub("Deployment"), Vec::new());
        for deployment in deployments.list("").await? {
            deployments.delete(name_of(&deployment)).await?;
        }
        for kind in BACKED_UP {
            backup.extend(self.user.hub(kind).list("").await?.iter().map(|object| {
                let metadata = &object["metadata"];
                let mut restored = json!({
                    "apiVersion": "siterecovery.trilio.io/v1alpha1", "kind": kind, "spec": object["spec"],
                    "metadata": { "name": metadata["name"], "namespace": metadata["namespace"] },
                });
                for field in ["labels", "annotations"].into_iter().filter(|field| metadata[field].is_object()) {
                    restored["metadata"][field] = metadata[field].clone();
                }
                restored
            }));
        }
        for object in backup.iter().rev() {
            let (objects, name) = (self.user.hub(text(object, "/kind")), name_of(object));
            if items(&objects.get(name).await?["metadata"]["finalizers"]).len() > 0 {
                objects
                    .patch(name, json!({ "metadata": { "finalizers": null } }))
                    .await?;
            }
            objects.delete(name).await?;
        }
        Ok(backup)
    }

    /// The VM stays off through a failover, and its owner can start it on the other side.
    async fn stop_and_fail_over(&self, group: &Group, vm: &Vm, home: &str) -> Result<(), Broken> {
        self.user
            .virtctl(home, vm, Virtctl::Stop)
            .await
            .map_err(failed)?;
        self.until("the VM to stop", || async {
            Ok(self.lab.guests.places(&vm.key()).is_empty())
        })
        .await?;
        self.checker.keeps_off(&vm.key(), true);
        sleep(NOTICED).await;
        let state = self.fail_over(group, peer_of(home)).await?;
        if state != "Completed" {
            return Err(broken(
                "proof",
                format!("without any fault, the failover of a VM that is off ended {state}"),
            ));
        }
        sleep(NOTICED).await;
        self.checker.keeps_off(&vm.key(), false);
        self.user
            .virtctl(peer_of(home), vm, Virtctl::Start)
            .await
            .map_err(failed)
    }
}
