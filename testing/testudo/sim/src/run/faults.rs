//! How each fault strikes, and how it is mended.

use std::sync::Arc;
use std::time::Duration;

use farshore_api::testudo::operation::OperationType;
use farshore_lab::faults::{self as wire, Whom};
use farshore_lab::testudo::{OPERATOR, SITES};
use farshore_lab::wire::STORE;
use farshore_velero_sim::Switches;
use futures::future::join_all;
use tokio::time::sleep;

use super::World;
use crate::schedule::other;
use crate::testudo::schedule::{Fault, Pitfall, Place, What};

impl World {
    /// Lets each fault wait for its moment. The future ends when all are over, with the places that stay lost.
    pub(super) async fn arm(
        self: &Arc<Self>,
        faults: &[Fault],
        seed: u64,
    ) -> impl Future<Output = Vec<&'static str>> {
        let primary = self.primary();
        let tasks = faults.iter().cloned().map(|fault| {
            let world = self.clone();
            let cue = self.checker().cues.cue(fault.at.as_deref(), fault.after_ms);
            // A task of its own is woken by the commit, before the writer hears the answer.
            tokio::spawn(async move {
                cue.await.then_some(())?;
                world.strike(&fault, primary, seed).await
            })
        });
        let tasks = join_all(tasks);
        // Those without a cue come before the action.
        sleep(Duration::from_millis(1)).await;
        async {
            tasks
                .await
                .into_iter()
                .filter_map(|lost| lost.expect("a fault does not panic"))
                .collect()
        }
    }

    async fn strike(
        &self,
        fault: &Fault,
        primary: &'static str,
        seed: u64,
    ) -> Option<&'static str> {
        let name = |place: &Place| match place {
            Place::Hub => "hub",
            Place::Primary => primary,
            Place::Secondary => other(primary),
            Place::Store => STORE,
        };
        self.trace.did(&format!("{fault:?}"));
        let (lab, lasts) = (&self.user.lab, sleep(Duration::from_millis(fault.for_ms)));
        match &fault.what {
            What::KillAtWrite(n, moment) => {
                drop(lab.processes.kill_at_write(OPERATOR, None, *n, *moment))
            }
            What::Restart(process) => {
                let killed = self.user.fault(&format!("restart {process}")).await;
                self.finding
                    .note(killed.map(drop).map_err(|why| ("starts", why.to_string())));
            }
            What::Cancel => self
                .finding
                .note(self.ask(OperationType::Cancel, false).await.map(drop)),
            What::Lost(place) => {
                self.power(name(place), false).await;
                return Some(name(place));
            }
            What::Down(place) => {
                self.power(name(place), false).await;
                lasts.await;
                self.power(name(place), true).await;
            }
            What::Api(place) => {
                lab.cluster(name(place)).server.set_down(true);
                lasts.await;
                lab.cluster(name(place)).server.set_down(false);
            }
            What::Wire(place, what) => {
                let whom = Whom {
                    to: Some(name(place).into()),
                    ..Whom::default()
                };
                lab.faults().add(
                    seed,
                    &[wire::Fault {
                        from_ms: 0,
                        to_ms: fault.for_ms,
                        whom,
                        what: what.clone(),
                    }],
                );
                lasts.await;
            }
            What::Velero(pitfall) => {
                let set = |on| {
                    SITES.map(|site| {
                        self.user
                            .testudo
                            .site(site)
                            .velero
                            .switch(|s| switch(s, *pitfall, on))
                    })
                };
                set(true);
                lasts.await;
                set(false);
            }
        }
        if fault.for_ms > 0 {
            self.trace.did(&format!("over: {:?}", fault.what));
        }
        None
    }

    /// Cuts or restores the power of a site or of the store.
    pub(super) async fn power(&self, place: &str, up: bool) {
        if place == STORE {
            return self.user.testudo.store.set_down(!up);
        }
        // At once: no further request gets through while its nodes go down.
        self.user.lab.cluster(place).server.set_down(!up);
        let _ = self.user.lab.set_site(place, up).await;
    }
}

fn switch(switches: &mut Switches, pitfall: Pitfall, on: bool) {
    let volumes = on.then(|| "web".to_owned()).into_iter().collect();
    if matches!(
        pitfall,
        Pitfall::BackupFailsSilently | Pitfall::RestoreFailsSilently
    ) {
        switches.ignore_volume_failures = on;
    }
    match pitfall {
        Pitfall::BackupFails | Pitfall::BackupFailsSilently => {
            switches.fail_volume_backups = volumes
        }
        Pitfall::RestoreFails | Pitfall::RestoreFailsSilently => {
            switches.fail_volume_restores = volumes
        }
        Pitfall::RestoreStalls => switches.stall_volume_restores = volumes,
        Pitfall::VolumeBackupsLate => {
            switches.sync_volume_delay = Duration::from_secs(if on { 5 } else { 0 })
        }
        Pitfall::VolumeBackupLost => switches.sync_loses_volumes = volumes,
        Pitfall::BackupSyncPaused => switches.sync_paused = on,
        Pitfall::DoneFileLost => switches.lose_done_files = on,
        Pitfall::QueueFull => switches.prepare_queue_full = on,
        Pitfall::LocationsUnavailable => switches.locations_unavailable = on,
    }
}
