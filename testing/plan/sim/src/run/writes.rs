//! Reads the oracles, the guest's ledger and the bytes in the volumes, for the checker.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::{MutexGuard, PoisonError};

use farshore_lab::simulators::apps::Contents;
use farshore_lab::storage::Volume;
use farshore_lab::topology::SITES;
use farshore_plan_api::RecoveryRun;
use farshore_plan_api::run::State;
use farshore_plan_lab::plans::task;
use farshore_plan_lab::workloads::{SHOP, vm};
use farshore_simulation::invariant;
use farshore_simulation::outcome::Broken;
use serde_json::Value;

use super::{Night, refused};
use crate::VM;
use crate::checker::data;
use crate::checker::tools::Predicted;
use crate::schedule::Phase;

/// What was seen of the workloads' data.
#[derive(Default)]
pub(super) struct Writes {
    /// How many of the VM's second starts were checked.
    checked: usize,
    /// The VM's last write before the disaster.
    replicated: u64,
    /// The VM's disk on east and on west.
    disks: Vec<Volume>,
    /// Their hashes when the failback started the VM.
    at_failback: Vec<u64>,
    /// The application's volumes on west when the failback started it.
    files: Option<BTreeMap<String, Contents>>,
}

fn hash(disk: &Volume) -> u64 {
    let mut hasher = DefaultHasher::new();
    for block in 0..disk.blocks() {
        let bytes = disk.read(block);
        // A resync may write zeros where the other side was never written.
        bytes
            .filter(|b| b.iter().any(|byte| *byte != 0))
            .hash(&mut hasher);
    }
    hasher.finish()
}

impl Night {
    fn writes(&self) -> MutexGuard<'_, Writes> {
        self.writes.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn check_oracles(&self) -> Result<(), Broken> {
        let mut broken = self.testudo.oracle.take_violations();
        broken.extend(self.ramen.oracle.take_violations());
        invariant!(broken.is_empty(), "oracle", "{}", broken.join("; "));
        // Site Recovery's oracle reports every second start. This story allows some.
        let starts = self.guests.violations();
        let checked = std::mem::replace(&mut self.writes().checked, starts.len());
        for start in &starts[checked..] {
            self.trace.event(start);
            let is_west = start.contains("was started on west");
            let site = if is_west { "west" } else { "east" };
            self.checker().started_twice(site)?;
        }
        Ok(())
    }

    pub(super) async fn note_disaster(&self) -> Result<(), Broken> {
        let (user, vm) = (self.engines.site_recovery_user().map_err(refused)?, vm());
        let claim = farshore_site_recovery_api::names::frontend_pvc(&vm.disks[0].0);
        for site in SITES {
            let disk = user.disk(site, &vm.namespace, &claim).await;
            self.writes().disks.push(disk.map_err(refused)?);
        }
        self.writes().replicated = self.guests.ledger().last_acknowledged(VM, &vm.disks[0].0);
        invariant!(
            self.writes().replicated > 0,
            "starts",
            "the VM has written nothing"
        );
        Ok(())
    }

    /// Looks at the data at the commit that starts a workload on east in the failback.
    pub(super) fn note_start(&self, cluster: &str, object: &Value) {
        if cluster != "east" || self.checker().phase != Phase::Failback {
            return;
        }
        let mut writes = self.writes();
        if object["kind"] == "VirtualMachineInstance" && writes.at_failback.is_empty() {
            writes.at_failback = writes.disks.iter().map(hash).collect();
        }
        // Until the VM runs on east, what runs there is left from before the disaster.
        if object["kind"] == "Deployment"
            && object["metadata"]["namespace"] == SHOP
            && object["spec"]["replicas"] != 0
            && !writes.at_failback.is_empty()
        {
            writes.files.get_or_insert_with(|| {
                let claims = self.testudo.site("west").apps.claims(SHOP).into_iter();
                claims
                    .map(|(claim, volume)| (claim, Contents::of(&volume.tree())))
                    .collect()
            });
        }
    }

    /// Compares what the workloads found on west with the loss that the unplanned runs report.
    pub(super) fn check_failover(
        &self,
        runs: &[RecoveryRun],
        predicted: &Predicted,
    ) -> Result<(), Broken> {
        let lost = self.guests.ledger().lost().into_iter();
        let missing = Vec::from_iter(lost.flat_map(|(_, _, numbers)| numbers));
        self.checker().has_diverged |= !missing.is_empty();
        let actions = |name: &'static str| runs.iter().filter_map(move |run| task(run, name).ok());
        let reported = actions("failover/db").find_map(|db| db.data_loss.as_ref());
        data::vm_loss(&missing, self.writes().replicated, reported)?;

        // Otherwise an earlier planned run has brought it there, with all of its data.
        let Some(web) = actions("failover/web").find(|web| web.state == State::Completed) else {
            return Ok(());
        };
        let began = web.start_time.as_ref().map(|at| at.0).unwrap_or_default();
        let starts = self.testudo.site("west").apps.starts();
        let oldest = starts.iter().map(|start| start.last_write).min().flatten();
        predicted.check(&missing, oldest)?;
        data::application_loss(oldest, began, web.data_loss.as_ref())
    }

    /// Compares what the workloads found on east with what they had left on west.
    pub(super) async fn check_failback(&self) -> Result<(), Broken> {
        let starts = self.testudo.site("east").apps.starts().into_iter();
        let found = BTreeMap::from_iter(starts.map(|start| (start.claim, start.found)));
        data::lossless(
            "the application",
            self.writes().files.as_ref(),
            Some(&found),
        )?;
        let disks = self.writes().at_failback.clone();
        data::lossless("the VM", disks.get(1), disks.first())?;
        // After a split brain the ledger counts the writes of both sides, of which the user has discarded one.
        if !self.checker().has_diverged {
            let user = self.engines.site_recovery_user().map_err(refused)?;
            let verdicts = user.verify("east", &vm()).await.map_err(refused)?;
            invariant!(
                verdicts.values().all(|verdict| verdict.is_complete()),
                "data",
                "east lacks acknowledged writes: {verdicts:?}"
            );
        }
        Ok(())
    }
}
