//! Injects each kind of fault, and ends it.

use std::sync::Arc;
use std::time::Duration;

use farshore_lab::topology::STORE;
use farshore_lab::topology::peer_of;
use farshore_simulation::faults::{add_wire_fault, set_power};
use farshore_simulation::steps::spawn_faults;
use farshore_testudo_api::operation::OperationType;
use farshore_testudo_lab::{OPERATOR, SITES};
use farshore_velero_sim::Switches;
use tokio::time::sleep;

use super::TestudoRun;
use crate::schedule::{Fault, FaultKind, Place, VeleroFault};

impl TestudoRun {
    /// Lets each fault wait for its trigger. The future ends when all are over, with the places that stay lost.
    pub(super) async fn arm_faults(
        self: &Arc<Self>,
        faults: &[Fault],
        seed: u64,
    ) -> impl Future<Output = Vec<&'static str>> {
        let primary = self.primary();
        let tasks = faults.iter().cloned().map(move |fault| {
            let run = self.clone();
            let trigger = self
                .checker()
                .triggers
                .trigger(fault.at.as_deref(), fault.after_ms);
            async move {
                trigger.await.then_some(())?;
                run.inject(&fault, primary, seed).await
            }
        });
        let ended = spawn_faults(tasks).await;
        async { ended.await.into_iter().flatten().collect() }
    }

    async fn inject(
        &self,
        fault: &Fault,
        primary: &'static str,
        seed: u64,
    ) -> Option<&'static str> {
        let name = |place: &Place| match place {
            Place::Hub => "hub",
            Place::Primary => primary,
            Place::Secondary => peer_of(primary),
            Place::Store => STORE,
        };
        self.trace.event(&format!("{fault:?}"));
        let (lab, lasts) = (&self.user.lab, sleep(Duration::from_millis(fault.for_ms)));
        match &fault.what {
            FaultKind::KillAtWrite(n, moment) => {
                drop(lab.processes.kill_at_write(OPERATOR, None, *n, *moment))
            }
            FaultKind::Restart(process) => {
                let killed = self.user.fault(&format!("restart {process}")).await;
                self.violation
                    .note(killed.map(drop).map_err(|why| ("starts", why.to_string())));
            }
            FaultKind::Cancel => self
                .violation
                .note(self.ask(OperationType::Cancel, &[]).await.map(drop)),
            FaultKind::ClassMissing => self.take_class(peer_of(primary)).await,
            FaultKind::Lost(place) => {
                self.power(name(place), false).await;
                return Some(name(place));
            }
            FaultKind::Down(place) => {
                self.power(name(place), false).await;
                lasts.await;
                self.power(name(place), true).await;
            }
            FaultKind::Api(place) => {
                lab.cluster(name(place)).server.set_down(true);
                lasts.await;
                lab.cluster(name(place)).server.set_down(false);
            }
            FaultKind::Wire(place, what) => {
                add_wire_fault(lab, seed, name(place), fault.for_ms, what);
                lasts.await;
            }
            FaultKind::Velero(kind) => {
                let set = |on| {
                    SITES.map(|site| {
                        self.user
                            .testudo
                            .site(site)
                            .velero
                            .switch(|s| switch(s, *kind, on))
                    })
                };
                set(true);
                lasts.await;
                set(false);
            }
        }
        if fault.for_ms > 0 {
            self.trace.event(&format!("over: {:?}", fault.what));
        }
        None
    }

    /// Cuts or restores the power of a site or of the store.
    pub(super) async fn power(&self, place: &str, up: bool) {
        if place == STORE {
            return self.user.testudo.store.set_down(!up);
        }
        set_power(&self.user.lab, place, up).await;
    }
}

fn switch(switches: &mut Switches, fault: VeleroFault, on: bool) {
    let volumes = on.then(|| "web".to_owned()).into_iter().collect();
    if matches!(
        fault,
        VeleroFault::BackupFailsSilently | VeleroFault::RestoreFailsSilently
    ) {
        switches.ignore_volume_failures = on;
    }
    match fault {
        VeleroFault::BackupFails | VeleroFault::BackupFailsSilently => {
            switches.fail_volume_backups = volumes
        }
        VeleroFault::RestoreFails | VeleroFault::RestoreFailsSilently => {
            switches.fail_volume_restores = volumes
        }
        VeleroFault::RestoreStalls => switches.stall_volume_restores = volumes,
        VeleroFault::VolumeBackupsLate => {
            switches.sync_volume_delay = Duration::from_secs(if on { 5 } else { 0 })
        }
        VeleroFault::VolumeBackupLost => switches.sync_loses_volumes = volumes,
        VeleroFault::BackupSyncPaused => switches.sync_paused = on,
        VeleroFault::DoneFileLost => switches.lose_done_files = on,
        VeleroFault::QueueFull => switches.prepare_queue_full = on,
        VeleroFault::LocationsUnavailable => switches.locations_unavailable = on,
    }
}
