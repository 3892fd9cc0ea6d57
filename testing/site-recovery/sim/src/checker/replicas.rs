//! Checks the reported state of replicas against the bytes on their disks.

use std::collections::BTreeSet;

use farshore_lab::objects::items;
use farshore_lab::storage::{DISK_IMAGE, Volume};
use farshore_lab::topology::{SITES, peer_of};
use farshore_simulation::model::{key, text};
use farshore_site_recovery_api::meta::annotations;
use farshore_site_recovery_lab::guest::{RING_BLOCKS, Verdict};
use farshore_site_recovery_lab::persistent_state;
use farshore_site_recovery_lab::user::Vm;
use jiff::SignedDuration;
use serde_json::Value;

use super::Inner;
use super::model::vm_of;

/// Within how long a copy that falls behind is told of: a silent agent is missed after 35 s, and a write follows.
const REPORT_DELAY_SECONDS: i64 = 45;
/// Most writes of a guest to a disk in that time.
const REPORT_DELAY_WRITES: u64 = 90;
/// How often copies are compared with what is said of them.
const COMPARED_SECONDS: i64 = 5;

impl Inner {
    /// `Protected` is said only of a verified copy, each time: the other side holds every acknowledged write
    /// up to some moment. What the link has kept from it since then is a matter of the replication's state.
    pub(super) fn protected_when_copied(&mut self, after: &Value) {
        let uid = text(after, "/metadata/uid").to_owned();
        // What a group lost with a site that it left stays lost.
        let left = self.left_behind.contains(text(after, "/spec/vmNamespace"));
        if text(after, "/status/phase") != "Protected" {
            // It is judged each time that it is said anew.
            self.protected.remove(&uid);
            return;
        }
        if !self.protected.insert(uid) || left {
            return;
        }
        let peer = peer_of(text(after, "/spec/sourceCluster"));
        let of_some_moment = |copy: &Verdict| {
            let first = copy.missing.first();
            first.is_none_or(|n| copy.highest > 0 && *n > copy.highest)
        };
        if let Some(lack) = self.lack(after, peer, of_some_moment) {
            let what = format!("{} reports Protected, but {lack}", key(after));
            self.broken("protected-is-true", &what);
        }
    }

    /// Disks that are promoted without their peer are from one moment, unless a failover of their group was forced.
    pub(super) fn promoted_at_one_moment(
        &mut self,
        cluster: &str,
        before: Option<&Value>,
        after: &Value,
    ) {
        let is_primary = |resource| text(resource, "/status/role") == "Primary";
        let is_alone = text(after, "/status/connectionState") != "Connected";
        if !is_primary(after) || before.is_some_and(is_primary) || !is_alone {
            return;
        }
        let namespace = text(after, "/metadata/namespace");
        let name = format!("{namespace}/{}", text(after, "/spec/vmRef/name"));
        let Some((group, vm)) = self.vms.get(&name) else {
            return;
        };
        let is_forced = |failover: &Value| {
            text(failover, "/spec/protectionGroupRef/name") == group
                && text(failover, "/spec/failoverType") == "unplanned"
                && failover["spec"]["force"] == true
        };
        if self.model.all("hub", "FailoverRequest").any(is_forced)
            || self.withdrawn.iter().any(is_forced)
        {
            return;
        }
        let ledger = self.guests.ledger();
        let highest = self.disks(&name, vm).into_iter().filter_map(|disk| {
            let (volume, blocks) = self.replica(vm, &disk, cluster)?;
            let found = ledger.verify(&name, &disk, |block| volume.read(block), blocks);
            Some((disk, found.highest))
        });
        if let Some((old, new)) = ledger.skew(&name, &Vec::from_iter(highest)) {
            let what = format!(
                "{name} is promoted on {cluster} without force, but disk {old} lacks a write that is older than those on {new}"
            );
            self.broken("one-moment", &what);
        }
    }

    /// Notes what users have decided about a VM.
    pub(super) fn note_user_choices(&mut self, request: &Value) {
        let notes = &request["metadata"]["annotations"];
        let namespace = text(request, "/spec/vmNamespace");
        if notes[annotations::RESOLVE_SPLIT_BRAIN].is_string() {
            let vm = format!("{namespace}/{}", text(request, "/spec/vmName"));
            self.chosen.insert(vm);
        }
    }

    /// A copy that is said to lack nothing lacks no more than the writes of the last moments.
    pub(super) fn replicas_match_their_status(&mut self) {
        let now = self.clock.now();
        if now.duration_since(self.compared) < SignedDuration::from_secs(COMPARED_SECONDS) {
            return;
        }
        self.compared = now;
        // Whoever cannot look or write cannot tell.
        let spare = SignedDuration::from_secs(REPORT_DELAY_SECONDS);
        let mut hindered = self.hindered.iter();
        if hindered.any(|(from, to)| *from <= now && now <= *to + spare) {
            return;
        }
        let said = self.model.all("hub", "ReplicationGroupStatus");
        let said = said.filter_map(|s| s["status"]["vms"].as_array()).flatten();
        let whole = said.filter(|vm| vm["currentRPOSeconds"] == 0);
        let late = whole.into_iter().find_map(|said| {
            let vm = format!("{}/{}", text(said, "/vmNamespace"), text(said, "/vmName"));
            let (group, machine) = self.vms.get(&vm)?;
            let [place] = self.guests.places(&vm).try_into().ok()?;
            // A discarded replica lacks everything at once, but its report takes as long as any other.
            let is_news = self.discarded.get(group).is_some_and(|at| now <= *at + spare);
            if is_news || self.left_behind.contains(group) {
                return None;
            }
            let disks = self.disks(&vm, machine).into_iter();
            let old = disks.filter(|disk| !self.has_recent(machine, disk, peer_of(&place)));
            old.map(|claim| format!("disk {claim} of {vm} on {} reports an RPO of 0, but lacks the writes of {REPORT_DELAY_SECONDS} s", peer_of(&place))).next()
        });
        if let Some(late) = late {
            self.broken("up-to-date-is-true", &late);
        }
    }

    /// Whether a site reports that both replicas of each of a VM's disks are up to date.
    pub(super) fn reports_in_sync(&self, vm: &Vm, cluster: &str) -> bool {
        let is_in_sync = |it: &Value| {
            it["diskState"] == "UpToDate"
                && it["peerDiskState"] == "UpToDate"
                && it["replicationState"] == "Established"
        };
        self.model
            .resource(cluster, &vm.namespace, &vm.name)
            .is_some_and(|resource| {
                let volumes = items(&resource["status"]["volumes"]).as_slice();
                !volumes.is_empty() && volumes.iter().all(is_in_sync)
            })
    }

    /// Invariant 17, at rest: replicas that are reported in sync are equal, but for the guest's one write in flight.
    pub(super) fn in_sync_is_equal(&mut self) {
        for (key, (_, vm)) in self.vms.clone() {
            if !SITES.iter().any(|site| self.reports_in_sync(&vm, site)) {
                continue;
            }
            for disk in self.disks(&key, &vm) {
                let [Some((east, blocks)), Some((west, _))] =
                    SITES.map(|site| self.replica(&vm, &disk, site))
                else {
                    continue;
                };
                let mut differing = BTreeSet::from_iter(
                    [east.written(0, blocks), west.written(0, blocks)].concat(),
                );
                differing.retain(|block| east.read(*block) != west.read(*block));
                if differing.len() > 1 || differing.last() >= Some(&RING_BLOCKS) {
                    let what = format!(
                        "disk {disk} of {key} is reported in sync, but its replicas differ in the blocks {differing:?}"
                    );
                    self.broken("in-sync-is-equal", &what);
                }
            }
        }
    }

    /// The disks of a VM that the guest has written to or will; each has the name of its claim.
    fn disks(&self, key: &str, vm: &Vm) -> Vec<String> {
        let has_state = self
            .guests
            .ledger()
            .last_acknowledged(key, persistent_state::DISK)
            > 0;
        let claims = vm.disks.iter().map(|(claim, _)| claim.clone());
        claims
            .chain(has_state.then(|| persistent_state::DISK.into()))
            .collect()
    }

    /// The bytes of a disk on a cluster, and how many blocks of them the guest sees.
    pub(super) fn replica(&self, vm: &Vm, disk: &str, cluster: &str) -> Option<(Volume, u64)> {
        let is_state = disk == persistent_state::DISK;
        let claim = if is_state {
            let resource = self.model.resource(cluster, &vm.namespace, &vm.name)?;
            text(
                items(&resource["spec"]["volumes"]).find(|v| v["name"] == disk)?,
                "/pvcName",
            )
        } else {
            disk
        };
        let claim = self.model.get(
            cluster,
            "PersistentVolumeClaim",
            &format!("{}/{claim}", vm.namespace),
        )?;
        let volume = self
            .storage
            .volume(cluster, text(claim, "/spec/volumeName"))?;
        let volume = volume.file(DISK_IMAGE).unwrap_or(volume);
        let blocks = if is_state {
            persistent_state::BLOCKS
        } else {
            volume.blocks()
        };
        Some((volume, blocks))
    }

    /// Whether a copy has what the guest wrote until a moment ago.
    fn has_recent(&self, vm: &Vm, disk: &str, peer: &str) -> bool {
        let (ledger, key) = (self.guests.ledger(), vm.key());
        let last = ledger.last_acknowledged(&key, disk);
        let Some(number) = last.checked_sub(REPORT_DELAY_WRITES).filter(|n| *n > 0) else {
            return true;
        };
        let replica = self.replica(vm, disk, peer);
        replica.is_some_and(|(v, blocks)| {
            ledger.holds(&key, disk, number, |block| v.read(block), blocks)
        })
    }

    /// What is wrong with the disks of a request's VM on a cluster, if a copy of what was acknowledged has to be
    /// like this.
    pub(super) fn lack(
        &self,
        request: &Value,
        peer: &str,
        good: fn(&Verdict) -> bool,
    ) -> Option<String> {
        let (key, (_, vm)) = self.vms.get_key_value(&vm_of(request))?;
        self.disks(key, vm).into_iter().find_map(|disk| {
            let Some((volume, blocks)) = self.replica(vm, &disk, peer) else {
                return Some(format!("there is no disk {disk} on {peer}"));
            };
            let copy = self
                .guests
                .ledger()
                .verify(key, &disk, |block| volume.read(block), blocks);
            (!good(&copy)).then(|| format!("disk {disk} on {peer} holds {copy:?}"))
        })
    }
}
