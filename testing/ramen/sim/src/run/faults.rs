//! Injects each kind of fault, and ends it.

use std::sync::Arc;
use std::time::Duration;

use farshore_lab::topology::STORE;
use farshore_ramen_lab::{DRPC, Knobs, Removal, Vendor, peer_of};
use farshore_simulation::faults::{add_wire_fault, set_power};
use farshore_simulation::outcome::Broken;
use farshore_simulation::steps::retry;
use farshore_simulation::steps::spawn_faults;
use serde_json::{Value, json};

use super::RamenRun;
use crate::schedule::{Fault, FaultKind, Step, VendorFault};

/// What of a cluster can be down.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Part {
    Power,
    Api,
    Store,
}

/// How things stood when a step began.
struct StepStart {
    primary: &'static str,
    drpcs: Vec<Value>,
    apart_ms: u64,
    seed: u64,
}

impl RamenRun {
    /// Lets each fault wait for its trigger. The future ends when all are over.
    pub(super) async fn arm_faults(self: &Arc<Self>, step: &Step, seed: u64) -> impl Future {
        let start = Arc::new(StepStart {
            primary: self.home(),
            drpcs: (0..self.apps.len()).map(|n| self.drpc(n)).collect(),
            apart_ms: step.apart_ms,
            seed,
        });
        let tasks = step.faults.iter().cloned().map(move |fault| {
            let (run, start) = (self.clone(), start.clone());
            let trigger = self
                .checker()
                .triggers
                .trigger(fault.at.as_deref(), fault.after_ms);
            async move {
                if trigger.await {
                    run.violation.note(run.inject(&fault, &start).await);
                }
            }
        });
        spawn_faults(tasks).await
    }

    async fn inject(&self, fault: &Fault, then: &StepStart) -> Result<(), Broken> {
        self.trace.event(&format!("{fault:?}"));
        let primary = then.primary;
        self.state().hindered |= !fault.what.keeps_deadlines();
        match &fault.what {
            FaultKind::KillAtWrite(place, n) => {
                self.state()
                    .kill_after
                    .insert(place.cluster(primary).into(), *n);
            }
            FaultKind::Ask(how, place) => {
                self.ask_all(*how, place.cluster(primary), then.apart_ms)
                    .await?;
            }
            FaultKind::AskOne(n, how, place) => self.ask(*n, *how, place.cluster(primary)).await?,
            FaultKind::Enable(count) => self.enable(*count, 0).await?,
            FaultKind::Disable(n) => self.disable(*n).await?,
            FaultKind::Withdraw => self.withdraw(primary, then.apart_ms).await?,
            FaultKind::ForeignKeys => self.add_foreign_keys().await?,
            FaultKind::NewNamespace(n) => self.add_namespace(*n, primary).await?,
            FaultKind::StatusLost => self.restore(None, false).await?,
            FaultKind::OldBackup(status) => self.restore(Some(&then.drpcs), *status).await?,
            FaultKind::Wire(place, what) => {
                let to = place.map_or(STORE, |place| place.cluster(primary));
                add_wire_fault(&self.user.lab, then.seed, to, fault.for_ms, what);
            }
            _ => {}
        }
        if fault.for_ms > 0 {
            self.switch(&fault.what, primary, true).await?;
            self.pause(fault.for_ms).await?;
            self.switch(&fault.what, primary, false).await?;
            self.trace.event(&format!("over: {:?}", fault.what));
        }
        Ok(())
    }

    /// Begins or ends a fault that lasts.
    async fn switch(
        &self,
        what: &FaultKind,
        primary: &'static str,
        on: bool,
    ) -> Result<(), Broken> {
        let (ramen, usual) = (&self.user.ramen, Knobs::default());
        let delay = |ms: &u64, usual| {
            if on {
                Duration::from_millis(*ms)
            } else {
                usual
            }
        };
        match what {
            FaultKind::Down(place) => self.outage(Part::Power, place.cluster(primary), on).await,
            FaultKind::Api(place) => self.outage(Part::Api, place.cluster(primary), on).await,
            FaultKind::Store(place) => self.outage(Part::Store, place.cluster(primary), on).await,
            FaultKind::Link => ramen.array.set_link(!on),
            FaultKind::Vendor(place, fault) => {
                ramen.set_vendor(place.cluster(primary), |vendor| turn(vendor, *fault, on));
            }
            FaultKind::Refuses(place, what) => {
                self.refuse(place.cluster(primary), *what, on).await?
            }
            FaultKind::ForeignClaim(n) => self.foreign_claim(*n, peer_of(primary), on).await?,
            FaultKind::SlowWorks(ms) => ramen.set(|k| k.work_delay = delay(ms, usual.work_delay)),
            FaultKind::SlowViews(ms) => ramen.set(|k| k.view_delay = delay(ms, usual.view_delay)),
            FaultKind::SlowGitOps(n) => {
                let removal = if on { Removal::Held } else { Removal::Prompt };
                let app = &self.apps[*n];
                let placements = self
                    .user
                    .objects("hub", app.placement_kind(), &app.namespace);
                retry(|| async {
                    match placements.get(&app.name).await? {
                        Value::Null => Ok(()),
                        _ => self.user.set_removal(app, removal).await,
                    }
                })
                .await?;
            }
            _ => {}
        }
        Ok(())
    }

    /// Begins or ends an outage. Of those that overlap, the last to end mends it.
    pub(super) async fn outage(&self, part: Part, cluster: &'static str, begins: bool) {
        let is_down = |part| self.state().outages.get(&(part, cluster)) > Some(&0);
        let was_down = is_down(part);
        {
            let mut state = self.state();
            let count = state.outages.entry((part, cluster)).or_default();
            *count = if begins { *count + 1 } else { *count - 1 };
        }
        let server = &self.user.lab.cluster(cluster).server;
        match part {
            _ if was_down == is_down(part) => {}
            Part::Store => self.user.ramen.set_store(cluster, !begins),
            Part::Power => {
                self.state().hindered = true;
                if begins {
                    self.note_last_copies(cluster);
                } else {
                    self.violation.note(self.has_kept_last_copies(cluster));
                }
                set_power(&self.user.lab, cluster, !begins).await;
            }
            Part::Api => {}
        }
        server.set_down(is_down(Part::Power) || is_down(Part::Api));
    }

    /// Puts back the DRPCs of a backup, or takes their status, while no operator looks.
    async fn restore(&self, backup: Option<&[Value]>, with_status: bool) -> Result<(), Broken> {
        for n in self.protected() {
            let old = backup.map_or(&Value::Null, |drpcs| &drpcs[n]);
            let app = &self.apps[n];
            let drpcs = self.user.objects("hub", DRPC, &app.namespace);
            retry(|| async {
                let mut drpc = drpcs.get(&app.name).await?;
                if drpc.is_null() {
                    return Ok(());
                }
                self.kill("hub");
                if old.is_object() {
                    drpc["spec"] = old["spec"].clone();
                    drpc = drpcs.replace(&drpc).await?;
                }
                drpc["status"] = match &old["status"] {
                    status if with_status && status.is_object() => status.clone(),
                    _ => json!({}),
                };
                drpcs.replace_status(&drpc).await.map(drop)
            })
            .await?;
        }
        Ok(())
    }
}

fn turn(vendor: &mut Vendor, fault: VendorFault, on: bool) {
    let (usual, why) = (Vendor::default(), on.then(|| "the array is busy".into()));
    match fault {
        VendorFault::Paused => vendor.paused = on,
        VendorFault::Slow => {
            let times = if on { 10 } else { 1 };
            (vendor.delay, vendor.resync) = (usual.delay * times, usual.resync * times);
        }
        VendorFault::PromotionFails => vendor.fail_promote = why,
        VendorFault::DemotionFails => vendor.fail_demote = why,
        VendorFault::Invalid => vendor.invalid = why,
        VendorFault::OnePrimary => vendor.refuse_second_primary = on,
        VendorFault::NoMaintenance => vendor.maintenance = !on,
    }
}
