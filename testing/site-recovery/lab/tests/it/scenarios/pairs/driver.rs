//! How a user starts, watches, aborts and ends each activity. The matches have no wildcard arm.

use std::sync::Arc;

use anyhow::{Result, bail};
use farshore_lab::objects::{Objects, annotation, condition, items, name_of, or_null, text};
use farshore_lab::topology::peer_of;
use farshore_site_recovery_api::meta::annotations::{REPLACE_NODE, VERIFY};
use farshore_site_recovery_api::restore::POINT;
use farshore_site_recovery_core::activity::Activity::{self, *};
use farshore_site_recovery_core::drbd::restore::MARK;
use farshore_site_recovery_lab::SiteRecoveryLab;
use farshore_site_recovery_lab::user::{User, Vm};
use serde_json::{Value, json};
use tokio::task::JoinHandle;

use crate::scenarios::{pass, user};

pub const DISK_MIB: u32 = 4;
const PVC: &str = "PersistentVolumeClaim";

/// A VM in a namespace and a group of its own. All three have the same name.
pub struct Subject {
    pub lab: Arc<SiteRecoveryLab>,
    pub vm: Vm,
}

impl Subject {
    pub fn user(&self) -> User<'_> {
        user(&self.lab)
    }

    pub fn on(&self, site: &str, kind: &str) -> Objects {
        self.lab.objects(site, kind, &self.vm.namespace)
    }

    pub async fn get(&self, kind: &str) -> Result<Value> {
        Ok(self.user().hub(kind).get(&self.vm.name).await?)
    }

    async fn patch(&self, kind: &str, name: &str, patch: Value) -> Result<()> {
        or_null(self.user().hub(kind).patch(name, patch).await)?;
        Ok(())
    }

    async fn annotate(&self, key: &str, value: &str) -> Result<()> {
        self.patch(
            "ProtectionRequest",
            &self.vm.name,
            json!({"metadata": {"annotations": {key: value}}}),
        )
        .await
    }

    async fn pause(&self, paused: bool) -> Result<()> {
        self.patch(
            "ProtectionRequest",
            &self.vm.name,
            json!({"spec": {"paused": paused}}),
        )
        .await
    }

    pub async fn resource(&self, site: &str) -> Result<Value> {
        Ok(self
            .on(site, "DRBDResource")
            .list("")
            .await?
            .pop()
            .unwrap_or_default())
    }

    pub async fn protect(&self) -> Result<()> {
        let user = self.user();
        user.apply("hub", &user.protection_manifest(&self.vm, "east", "Online"))
            .await?;
        user.apply(
            "hub",
            &user.group_manifest(&self.vm.name, std::slice::from_ref(&self.vm)),
        )
        .await
        .map(drop)
    }

    pub async fn schedule_points(&self, every: &str) -> Result<()> {
        let settings = json!({"schedule": format!("@every {every}"), "retention": "48h"});
        self.patch(
            "ProtectionGroup",
            &self.vm.name,
            json!({"spec": {"recoveryPoints": settings}}),
        )
        .await
    }

    pub async fn points(&self) -> Result<Vec<Value>> {
        let group = self.get("ProtectionGroup").await?;
        let all =
            items(&group["status"]["recoveryPoints"]).filter(|it| it["reason"] == "Scheduled");
        Ok(all.map(|it| it["name"].clone()).collect())
    }

    async fn primary(&self) -> Result<&'static str> {
        let is_west = self.get("ProtectionRequest").await?["spec"]["sourceCluster"] == "west";
        Ok(if is_west { "west" } else { "east" })
    }

    async fn set_run_strategy(&self, site: &str, strategy: &str) -> Result<()> {
        self.on(site, "VirtualMachine")
            .patch(&self.vm.name, json!({"spec": {"runStrategy": strategy}}))
            .await?;
        Ok(())
    }

    async fn restart(&self, site: &str) -> Result<()> {
        Ok(self
            .on(site, "VirtualMachineInstance")
            .delete(&self.vm.name)
            .await?)
    }

    async fn volumes(&self, site: &str) -> Result<Vec<Value>> {
        let machine = self.on(site, "VirtualMachine").get(&self.vm.name).await?;
        Ok(items(&machine["spec"]["template"]["spec"]["volumes"])
            .cloned()
            .collect())
    }

    async fn attach(&self, site: &str, disk: &str, is_attached: bool) -> Result<()> {
        let mut volumes = self.volumes(site).await?;
        volumes.retain(|it| it["name"] != disk);
        if is_attached {
            volumes.push(json!({"name": disk, "persistentVolumeClaim": {"claimName": disk}}));
        }
        self.on(site, "VirtualMachine")
            .patch(
                &self.vm.name,
                json!({"spec": {"template": {"spec": {"volumes": volumes}}}}),
            )
            .await?;
        Ok(())
    }

    /// Keeps a restore from replacing the first disk on west, or lets it.
    pub async fn block_swap(&self, blocks: bool) -> Result<()> {
        let finalizers = Vec::from_iter(blocks.then_some("example.com/slow"));
        let patch = json!({"metadata": {"finalizers": finalizers}});
        self.on("west", "PersistentVolumeClaim")
            .patch(&self.vm.disks[0].0, patch)
            .await?;
        Ok(())
    }

    async fn mark(&self, site: &str, point: Option<&str>) -> Result<()> {
        let resource = self.resource(site).await?;
        self.on(site, "DRBDResource")
            .patch(
                name_of(&resource),
                json!({"metadata": {"annotations": {MARK: point}}}),
            )
            .await?;
        Ok(())
    }
}

/// The places that an activity can take in a pair.
pub struct Places {
    /// It lasts long enough for another to start during it.
    pub first: bool,
    /// It can be requested for a VM that has a ProtectionRequest.
    pub second: bool,
    /// Requesting it again is a new operation.
    pub twice: bool,
    pub aborted: bool,
}

pub fn places(activity: Activity) -> Places {
    let (first, second, twice, aborted) = match activity {
        PlannedFailover | UnplannedFailover | Restore | AddDisk | Test => (true, true, true, true),
        RemoveDisk => (true, true, true, false),
        MovePrimary | MoveStandby => (true, true, false, true),
        Unprotect | Point | Pause | Verify | DrainPrimary | DrainStandby => {
            (true, true, false, false)
        }
        Protect | HalfRestored | RoleChange => (true, false, false, false),
        ResizeDisk | StartVm | EditGroup => (false, true, false, false),
    };
    Places {
        first,
        second,
        twice,
        aborted,
    }
}

#[derive(Clone, Debug, PartialEq)]
pub enum State {
    Waiting,
    Running,
    /// It has not ended, but no longer counts for others.
    Finishing,
    Done,
    /// It was rejected, or has failed.
    Refused(String),
}

/// One activity that was requested.
pub struct Operation<'a> {
    subject: &'a Subject,
    activity: Activity,
    /// Of its request on the hub, or of its disk.
    name: String,
    site: &'static str,
    node: String,
    earlier_points: usize,
    drain: Option<JoinHandle<Result<()>>>,
    /// An end that no object records.
    outcome: Option<State>,
    is_released: bool,
}

impl<'a> Operation<'a> {
    /// `number` is 1 or 2. A removal takes the disk of that number.
    pub async fn start(subject: &'a Subject, activity: Activity, number: usize) -> Result<Self> {
        let primary = subject.primary().await?;
        let site = if [MoveStandby, DrainStandby].contains(&activity) {
            peer_of(primary)
        } else {
            primary
        };
        let mut operation = Self {
            subject,
            activity,
            name: format!(
                "{}-{}{number}",
                subject.vm.name,
                if activity == AddDisk { "new" } else { "" }
            ),
            site,
            node: text(&subject.resource(site).await?["spec"]["nodeName"]).into(),
            earlier_points: subject.points().await?.len(),
            drain: None,
            outcome: None,
            is_released: false,
        };
        if let Err(error) = operation.request().await {
            let message = format!("{error:#}");
            if !message.contains("denied the request") {
                return Err(error);
            }
            operation.outcome = Some(State::Refused(message));
        }
        Ok(operation)
    }

    async fn request(&mut self) -> Result<()> {
        let (it, site, name) = (self.subject, self.site, &self.name);
        let (user, own) = (it.user(), &it.vm.name);
        match self.activity {
            Protect => it.protect().await?,
            Unprotect => user.delete_request(own).await?,
            PlannedFailover | UnplannedFailover | Restore | RoleChange => {
                let mut request = user.failover_manifest(name, own, "west");
                if self.activity == UnplannedFailover {
                    request["spec"]["failoverType"] = json!("unplanned");
                } else if self.activity == Restore {
                    request["metadata"]["annotations"][POINT] =
                        it.points().await?.pop().unwrap_or(json!("gone"));
                }
                user.apply("hub", &request).await?;
            }
            // What a restore leaves that cannot finish. One that is only aborted is finished by its site.
            HalfRestored => {
                it.set_run_strategy(site, "Halted").await?;
                pass(3).await;
                it.mark(site, Some("lost")).await?;
            }
            MovePrimary => {
                it.annotate(REPLACE_NODE, &format!("primary/{}", self.node))
                    .await?
            }
            MoveStandby => {
                it.annotate(REPLACE_NODE, &format!("standby/{}", self.node))
                    .await?
            }
            AddDisk => {
                let claim = Vm {
                    disks: vec![(name.clone(), DISK_MIB)],
                    ..it.vm.clone()
                };
                user.apply(site, &claim.manifests()[1]).await?;
                it.attach(site, name, true).await?;
            }
            RemoveDisk => {
                it.attach(site, name, false).await?;
                it.restart(site).await?;
            }
            ResizeDisk => {
                let larger = json!({"spec": {"resources": {"requests": {"storage": format!("{}Mi", 2 * DISK_MIB)}}}});
                it.on(site, PVC).patch(&it.vm.disks[0].0, larger).await?;
            }
            Point => {
                it.schedule_points(if self.earlier_points == 0 {
                    "24h"
                } else {
                    "10s"
                })
                .await?
            }
            Test => {
                let test = json!({"metadata": {"name": name}, "spec": {"protectionGroupRef": {"name": own}, "startVMs": false}});
                user.hub("TestFailover").create(test).await?;
            }
            Pause => it.pause(true).await?,
            Verify => it.annotate(VERIFY, "true").await?,
            DrainPrimary | DrainStandby => {
                let (lab, node) = (it.lab.clone(), self.node.clone());
                self.drain = Some(tokio::task::spawn_local(async move {
                    crate::scenarios::user(&lab).drain(site, &node).await
                }));
            }
            StartVm => {
                it.set_run_strategy(site, "Always").await?;
                it.restart(site).await?;
            }
            EditGroup => {
                let members = json!([{"protectionRequestRef": own, "startOrder": 1}]);
                it.patch(
                    "ProtectionGroup",
                    own,
                    json!({"spec": {"members": members}}),
                )
                .await?;
            }
        }
        Ok(())
    }

    pub async fn state(&mut self) -> Result<State> {
        use State::*;
        if let Some(drain) = self.drain.take_if(|it| it.is_finished())
            && let Err(refusal) = drain.await?
        {
            self.outcome = Some(Refused(format!("{refusal:#}")));
        }
        if let Some(outcome) = &self.outcome {
            return Ok(outcome.clone());
        }
        let (it, site, name) = (self.subject, self.site, self.name.as_str());
        let request = it.get("ProtectionRequest").await?;
        let (status, phase) = (&request["status"], text(&request["status"]["phase"]));
        let is_replicated = items(&status["volumes"]).any(|volume| volume["name"] == name);
        let progress = |is_running: bool, is_done: bool| {
            if is_running {
                Running
            } else if is_done || request.is_null() {
                Done
            } else {
                Waiting
            }
        };
        Ok(match self.activity {
            Protect => {
                let is_done =
                    ["Protected", "Degraded", "FailingOver", "Unprotecting"].contains(&phase);
                progress(
                    !is_done && condition(&request, "VMStopped")["reason"] == "Stopping",
                    is_done,
                )
            }
            Unprotect => progress(phase == "Unprotecting", false),
            PlannedFailover | UnplannedFailover | Restore | RoleChange => {
                let failover = it.user().hub("FailoverRequest").get(name).await?;
                let (status, reason) = (
                    &failover["status"],
                    &condition(&failover, "Complete")["reason"],
                );
                match text(&status["state"]) {
                    "Completed" => Done,
                    // The shortest of its timeouts. Nothing here takes that long, unless it waits for the failover.
                    "Failed" if status["durationSeconds"].as_i64() >= Some(60) => {
                        bail!("{name} timed out: {}", status["message"])
                    }
                    "Failed" => Refused(format!("{reason} {}", status["message"])),
                    "" | "Pending" | "Validating" => Waiting,
                    "StoppingOnSource" if self.activity == RoleChange => Waiting,
                    _ => Running,
                }
            }
            HalfRestored => progress(
                !self.is_released
                    && !annotation(&it.resource(peer_of(site)).await?, MARK).is_empty(),
                self.is_released,
            ),
            MovePrimary | MoveStandby => {
                let moving = condition(&request, "MovingNode");
                if annotation(&request, REPLACE_NODE).ends_with(&format!("/{}", self.node)) {
                    Waiting
                } else if moving["status"] == "True"
                    && text(&moving["message"]).contains(&format!("replica on {site}"))
                {
                    Running
                } else if request.is_null()
                    || it.resource(site).await?["spec"]["nodeName"]
                        .as_str()
                        .is_none_or(|node| node == self.node)
                {
                    Refused("the replica is still on its node".into())
                } else {
                    Done
                }
            }
            AddDisk => {
                let is_named = it
                    .volumes(it.primary().await?)
                    .await?
                    .iter()
                    .any(|volume| volume["name"] == name);
                match progress(status["joining"]["name"] == name, is_replicated) {
                    // It was detached again, or a failover has left it behind.
                    Waiting if !is_named && self.is_released => Done,
                    state => state,
                }
            }
            RemoveDisk => {
                // An unplanned failover does not carry the last edits over.
                let is_named = it
                    .volumes(it.primary().await?)
                    .await?
                    .iter()
                    .any(|volume| volume["name"] == name);
                progress(
                    status["leaving"]["name"] == name,
                    !is_replicated || is_named && self.is_released,
                )
            }
            ResizeDisk => {
                let has_grown = status["volumes"][0]["sizeBytes"] == (2 * DISK_MIB) << 20;
                progress(
                    false,
                    has_grown
                        || condition(&request, "ResizePending")["reason"] == "EnlargedOnStandby",
                )
            }
            Point => {
                let standby = it.resource(peer_of(site)).await?;
                let is_done = it.points().await?.len() > self.earlier_points;
                let group = it.get("ProtectionGroup").await?;
                let failure =
                    items(&group["status"]["conditions"]).find(|it| it["reason"] == "PointFailed");
                if is_done {
                    it.schedule_points("24h").await?;
                }
                match failure {
                    Some(failure) => Refused(failure["message"].to_string()),
                    None => progress(
                        !annotation(&standby, "siterecovery.trilio.io/held-for-point").is_empty(),
                        is_done,
                    ),
                }
            }
            Test => {
                let test = it.user().hub("TestFailover").get(name).await?;
                let phase = text(&test["status"]["phase"]);
                if phase == "Running" && self.is_released || request.is_null() {
                    self.abort().await?;
                }
                match phase {
                    "" | "Pending" => Waiting,
                    "Snapshotting" => Running,
                    "Completed" => Done,
                    "Failed" => Refused(condition(&test, "Failed")["message"].to_string()),
                    _ => Finishing,
                }
            }
            Pause => progress(
                it.resource(site).await?["spec"]["paused"] == true,
                self.is_released,
            ),
            Verify => progress(
                condition(&request, "ReplicasVerified")["reason"] == "Verifying",
                annotation(&request, VERIFY).is_empty(),
            ),
            DrainPrimary | DrainStandby => {
                let is_drained = items(&it.resource(site).await?["status"]["conditions"])
                    .any(|it| it["reason"] == "NodeDrained");
                progress(is_drained, self.is_released && self.drain.is_none())
            }
            StartVm | EditGroup => Done,
        })
    }

    pub async fn abort(&self) -> Result<()> {
        let (it, name) = (self.subject, &self.name);
        match self.activity {
            PlannedFailover | UnplannedFailover | Restore => {
                it.patch("FailoverRequest", name, json!({"spec": {"abort": true}}))
                    .await
            }
            MovePrimary | MoveStandby => it.annotate(REPLACE_NODE, "Cancel").await,
            AddDisk => it.attach(self.site, name, false).await,
            Test => {
                it.patch("TestFailover", name, json!({"spec": {"cleanup": true}}))
                    .await
            }
            Protect | Unprotect | HalfRestored | RoleChange | RemoveDisk | ResizeDisk | Point
            | Pause | Verify | DrainPrimary | DrainStandby | StartVm | EditGroup => {
                bail!("it cannot be aborted")
            }
        }
    }

    /// Ends what only its user ends.
    pub async fn release(&mut self) -> Result<()> {
        self.is_released = true;
        let it = self.subject;
        match self.activity {
            Pause => it.pause(false).await,
            DrainPrimary | DrainStandby => it.user().cordon(self.site, &self.node, false).await,
            HalfRestored => {
                let primary = it.primary().await?;
                it.mark(primary, None).await?;
                it.set_run_strategy(primary, "Always").await
            }
            Protect | Unprotect | PlannedFailover | UnplannedFailover | Restore | RoleChange
            | MovePrimary | MoveStandby | AddDisk | RemoveDisk | ResizeDisk | Point | Test
            | Verify | StartVm | EditGroup => Ok(()),
        }
    }

    /// Does what the request's status asks of the VM's owner.
    pub async fn follow_advice(&self) -> Result<()> {
        let request = self.subject.get("ProtectionRequest").await?;
        let message = text(&condition(&request, "Protected")["message"]);
        if self.activity == AddDisk
            && (message.contains("restart the VM to start")
                || message.contains("until it is restarted"))
        {
            self.subject.restart(self.subject.primary().await?).await?;
            pass(3).await;
        }
        Ok(())
    }
}
