//! How each fault strikes, and how it is mended.

use std::sync::Arc;
use std::time::Duration;

use farshore_lab::faults::{self as wire, Whom};
use farshore_lab::ramen::{DRPC, Knobs, Removal, Vendor};
use farshore_lab::wire::STORE;
use futures::future::join_all;
use serde_json::{Value, json};
use tokio::time::sleep;

use super::World;
use crate::ramen::schedule::{Fault, Pitfall, Scene, What};
use crate::stage::{Broken, insist};

/// What of a cluster can be down.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Part {
    Power,
    Api,
    Store,
}

/// How things stood when a scene began.
struct Beginning {
    primary: &'static str,
    drpcs: Vec<Value>,
    apart_ms: u64,
    seed: u64,
}

impl World {
    /// Lets each fault wait for its moment. The future ends when all are over.
    pub(super) async fn arm(
        self: &Arc<Self>,
        scene: &Scene,
        seed: u64,
    ) -> impl Future<Output = ()> {
        let beginning = Arc::new(Beginning {
            primary: self.home(),
            drpcs: (0..self.apps.len()).map(|n| self.drpc(n)).collect(),
            apart_ms: scene.apart_ms,
            seed,
        });
        let tasks = join_all(scene.faults.iter().cloned().map(|fault| {
            let (world, beginning) = (self.clone(), beginning.clone());
            let cue = self.checker().cues.cue(fault.at.as_deref(), fault.after_ms);
            // A task of its own is woken by the commit, before the writer hears the answer.
            tokio::spawn(async move {
                if cue.await {
                    world.finding.note(world.strike(&fault, &beginning).await);
                }
            })
        }));
        // Those without a cue come before the action.
        sleep(Duration::from_millis(1)).await;
        async {
            for ended in tasks.await {
                ended.expect("a fault does not panic");
            }
        }
    }

    async fn strike(&self, fault: &Fault, then: &Beginning) -> Result<(), Broken> {
        self.trace.did(&format!("{fault:?}"));
        let primary = then.primary;
        match &fault.what {
            What::KillAtWrite(place, n) => {
                self.state()
                    .doomed
                    .insert(place.cluster(primary).into(), *n);
            }
            What::Ask(how, place) => {
                self.ask_all(*how, place.cluster(primary), then.apart_ms)
                    .await?;
            }
            What::AskOne(n, how, place) => self.ask(*n, *how, place.cluster(primary)).await?,
            What::Enable(count) => self.enable(*count, 0).await?,
            What::Disable(n) => self.disable(*n).await?,
            What::StatusLost => self.restore(None, false).await?,
            What::OldBackup(status) => self.restore(Some(&then.drpcs), *status).await?,
            What::Wire(place, what) => {
                let to = place.map_or(STORE, |place| place.cluster(primary));
                let on_the_wire = wire::Fault {
                    from_ms: 0,
                    to_ms: fault.for_ms,
                    whom: Whom {
                        to: Some(to.into()),
                        ..Whom::default()
                    },
                    what: what.clone(),
                };
                self.user.lab.faults().add(then.seed, &[on_the_wire]);
            }
            _ => {}
        }
        if fault.for_ms > 0 {
            self.switch(&fault.what, primary, true).await?;
            sleep(Duration::from_millis(fault.for_ms)).await;
            self.switch(&fault.what, primary, false).await?;
            self.trace.did(&format!("over: {:?}", fault.what));
        }
        Ok(())
    }

    /// Begins or ends a fault that lasts.
    async fn switch(&self, what: &What, primary: &'static str, on: bool) -> Result<(), Broken> {
        let (ramen, usual) = (&self.user.ramen, Knobs::default());
        let delay = |ms: &u64, usual| {
            if on {
                Duration::from_millis(*ms)
            } else {
                usual
            }
        };
        match what {
            What::Down(place) => self.outage(Part::Power, place.cluster(primary), on).await,
            What::Api(place) => self.outage(Part::Api, place.cluster(primary), on).await,
            What::Store(place) => self.outage(Part::Store, place.cluster(primary), on).await,
            What::Link => ramen.array.set_link(!on),
            What::Vendor(place, pitfall) => {
                ramen.set_vendor(place.cluster(primary), |vendor| turn(vendor, *pitfall, on));
            }
            What::SlowWorks(ms) => ramen.set(|k| k.work_delay = delay(ms, usual.work_delay)),
            What::SlowViews(ms) => ramen.set(|k| k.view_delay = delay(ms, usual.view_delay)),
            What::SlowGitOps(n) => {
                let removal = if on { Removal::Held } else { Removal::Prompt };
                let app = &self.apps[*n];
                let placements = self
                    .user
                    .objects("hub", app.placement_kind(), &app.namespace);
                insist(|| async {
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
                // At once: no further request gets through while its nodes go down.
                server.set_down(begins);
                let _ = self.user.lab.set_site(cluster, !begins).await;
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
            insist(|| async {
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

fn turn(vendor: &mut Vendor, pitfall: Pitfall, on: bool) {
    let (usual, why) = (Vendor::default(), on.then(|| "the array is busy".into()));
    match pitfall {
        Pitfall::Paused => vendor.paused = on,
        Pitfall::Slow => {
            let times = if on { 10 } else { 1 };
            (vendor.delay, vendor.resync) = (usual.delay * times, usual.resync * times);
        }
        Pitfall::PromotionFails => vendor.fail_promote = why,
        Pitfall::DemotionFails => vendor.fail_demote = why,
        Pitfall::Invalid => vendor.invalid = why,
        Pitfall::OnePrimary => vendor.refuse_second_primary = on,
        Pitfall::NoMaintenance => vendor.maintenance = !on,
    }
}
