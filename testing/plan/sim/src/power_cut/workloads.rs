//! Whether a workload runs, and whether a site has a consistent copy of it. Both come from the lab's simulators and bytes,
//! and never from a status of Farshore.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

use anyhow::Result;
use farshore_lab::objects::{label, namespace_of, text};
use farshore_lab::storage::Volume;
use farshore_lab::topology::SITES;
use farshore_plan_lab::CombinedLab;
use farshore_plan_lab::workloads::{GROUP, SHOP};
use farshore_ramen_lab::App;
use farshore_simulation::model::Model;
use farshore_site_recovery_lab::guest::Ledger;
use farshore_site_recovery_lab::user::Vm;

pub const SECOND_VM: &str = "web01";
pub const DISK_MIB: u32 = 8;
/// The shop has so many claims, and as many workloads.
const SHOP_PARTS: usize = 2;
/// A guest that runs has had a write acknowledged within this time.
const WRITES_WITHIN: Duration = Duration::from_secs(3);

/// The members of the group.
pub fn members() -> [Vm; 2] {
    [("db01", 2), (SECOND_VM, 1)].map(|(name, disks)| Vm::new(GROUP, name, disks, DISK_MIB))
}

/// A VM that is not protected at first.
pub fn new_vm() -> Vm {
    Vm::new(GROUP, "new01", 1, DISK_MIB)
}

pub enum Workload {
    Vm(Vm),
    /// Testudo's namespace.
    Shop,
    /// Ramen's.
    Application(App),
}

impl fmt::Display for Workload {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Vm(vm) => write!(f, "VM {}", vm.key()),
            Self::Shop => write!(f, "namespace {SHOP}"),
            Self::Application(app) => write!(f, "application {}", app.name),
        }
    }
}

impl Workload {
    pub fn is_member(&self) -> bool {
        matches!(self, Self::Vm(vm) if members().iter().any(|it| it.name == vm.name))
    }

    /// Whether all of it runs on a site, and writes.
    pub fn runs(&self, lab: &CombinedLab, model: &Model, site: &str) -> Result<bool> {
        Ok(match self {
            Self::Vm(vm) => {
                let guests = &lab.site_recovery_user()?.lab.guests;
                let written = guests.ledger().first_and_last(&vm.key());
                guests.places(&vm.key()) == [site]
                    && written.is_some_and(|(_, last)| last.elapsed() < WRITES_WITHIN)
            }
            Self::Shop => {
                let all = (model.all(site, "Deployment")).chain(model.all(site, "StatefulSet"));
                let ready =
                    all.filter(|it| namespace_of(it) == SHOP && it["status"]["readyReplicas"] == 1);
                ready.count() == SHOP_PARTS && lab.testudo_user()?.apps(site).runs(SHOP)
            }
            Self::Application(app) => lab.ramen_user()?.places(app) == [site],
        })
    }

    /// Whether a site could start it without the other one.
    pub fn has_copy(&self, lab: &CombinedLab, model: &Model, site: &str) -> Result<bool> {
        if self.runs(lab, model, site)? {
            return Ok(true);
        }
        Ok(match self {
            Self::Vm(vm) => has_disks(lab, model, site, vm)?,
            Self::Shop => has_backup(lab, model)?,
            Self::Application(app) => lab.ramen_user()?.records(site, app).is_some(),
        })
    }
}

/// The last write on a volume, if that is a state of this disk: it has every earlier write too.
fn last_write(ledger: &Ledger, vm: &str, disk: &str, volume: &Volume) -> Option<u64> {
    let (read, blocks) = (|block| volume.read(block), volume.blocks());
    let last = ledger.verify(vm, disk, read, blocks).highest;
    let is_complete = (1..=last).all(|number| ledger.holds(vm, disk, number, read, blocks));
    (last > 0 && is_complete).then_some(last)
}

/// Whether a site has all disks of a VM from one moment, in replicas or in snapshots.
fn has_disks(lab: &CombinedLab, model: &Model, site: &str, vm: &Vm) -> Result<bool> {
    let simulators = lab.site_recovery_user()?.lab;
    let (ledger, key) = (simulators.guests.ledger(), vm.key());
    let mut names = Vec::new();
    for content in model.all(site, "VolumeSnapshotContent") {
        if content["status"]["readyToUse"] == true {
            names.push(text(&content["status"]["snapshotHandle"]));
        }
    }
    // A sync also copies blocks that the guest has not numbered.
    let resources = format!("drbd-{}-{}-", vm.namespace, vm.name);
    if !simulators.drbd.is_inconsistent(site, &resources) {
        for (disk, _) in &vm.disks {
            let claim = format!("{}/{disk}", vm.namespace);
            let claim = model.get(site, "PersistentVolumeClaim", &claim);
            names.extend(claim.map(|it| text(&it["spec"]["volumeName"])));
        }
    }
    let volumes = Vec::from_iter(
        names
            .iter()
            .filter_map(|it| lab.lab.storage.volume(site, it)),
    );
    // Every choice of one volume for each disk.
    let mut choices: Vec<Vec<(String, u64)>> = vec![Vec::new()];
    for (disk, _) in &vm.disks {
        let mut longer = Vec::new();
        for last in (volumes.iter()).filter_map(|it| last_write(&ledger, &key, disk, it)) {
            for mut choice in choices.iter().cloned() {
                choice.push((disk.clone(), last));
                longer.push(choice);
            }
        }
        choices = longer;
    }
    Ok(choices.iter().any(|it| ledger.skew(&key, it).is_none()))
}

/// Whether the object store, which is on neither site, has one backup with every volume of the shop.
fn has_backup(lab: &CombinedLab, model: &Model) -> Result<bool> {
    let store = &lab.testudo_user()?.testudo.store;
    let mut pods: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
    for site in SITES {
        for volume in model.all(site, "PodVolumeBackup") {
            let id = text(&volume["status"]["snapshotID"]);
            if volume["status"]["phase"] == "Completed" && store.snapshot(id).is_some() {
                let backup = pods.entry(label(volume, "velero.io/backup-name"));
                backup
                    .or_default()
                    .insert(text(&volume["spec"]["pod"]["name"]));
            }
        }
    }
    Ok(pods.values().any(|it| it.len() >= SHOP_PARTS))
}
