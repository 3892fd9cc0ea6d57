//! Checks the reported state of replicas against the bytes on their disks.

use farshore_lab::topology::peer_of;
use farshore_simulation::model::{key, text};
use farshore_site_recovery_api::meta::annotations;
use farshore_site_recovery_lab::guest::Verdict;
use farshore_site_recovery_lab::user::Vm;
use jiff::SignedDuration;
use serde_json::Value;

use super::Inner;

/// Within how long a copy that falls behind is told of: a look at the replication, and a write.
const REPORT_DELAY_SECONDS: i64 = 30;
/// Most writes of a guest to a disk in that time.
const REPORT_DELAY_WRITES: u64 = 60;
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

    /// Notes what users have decided about a VM.
    pub(super) fn note_user_choices(&mut self, request: &Value) {
        let notes = &request["metadata"]["annotations"];
        let namespace = text(request, "/spec/vmNamespace");
        if notes[annotations::REPLACE_NODE].is_string() {
            let standby = peer_of(text(request, "/spec/sourceCluster"));
            self.given_up.insert((standby.into(), namespace.into()));
        }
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
        // With `Reachable` False, the status itself says that its values may be stale.
        let is_partial = |status: &Value| {
            let mut conditions = status["conditions"].as_array().into_iter().flatten();
            conditions.any(|c| c["type"] == "Reachable" && c["status"] == "False")
        };
        let said = said.map(|s| &s["status"]).filter(|s| !is_partial(s));
        let said = said.filter_map(|s| s["vms"].as_array()).flatten();
        let whole = said.filter(|vm| vm["currentRPOSeconds"] == 0);
        let late = whole.into_iter().find_map(|said| {
            let vm = format!("{}/{}", text(said, "/vmNamespace"), text(said, "/vmName"));
            let (group, machine) = self.vms.get(&vm)?;
            let [place] = self.guests.places(&vm).try_into().ok()?;
            if self.left_behind.contains(group) {
                return None;
            }
            let claims = machine.disks.iter().map(|(claim, _)| claim);
            let old = claims.filter(|claim| !self.has_recent(&vm, machine, claim, peer_of(&place)));
            old.map(|claim| format!("disk {claim} of {vm} on {} reports an RPO of 0, but lacks the writes of {REPORT_DELAY_SECONDS} s", peer_of(&place))).next()
        });
        if let Some(late) = late {
            self.broken("up-to-date-is-true", &late);
        }
    }

    /// Whether a copy has what the guest wrote until a moment ago.
    fn has_recent(&self, vm: &str, machine: &Vm, claim: &str, peer: &str) -> bool {
        let ledger = self.guests.ledger();
        let last = ledger.last_acknowledged(vm, claim);
        let key = format!("{}/{claim}", machine.namespace);
        let bound = self.model.get(peer, "PersistentVolumeClaim", &key);
        let volume = bound.and_then(|c| self.storage.volume(peer, text(c, "/spec/volumeName")));
        let Some(number) = last.checked_sub(REPORT_DELAY_WRITES).filter(|n| *n > 0) else {
            return true;
        };
        volume.is_some_and(|v| ledger.holds(vm, claim, number, |block| v.read(block), v.blocks()))
    }

    /// What is wrong with the disks of a request's VM on a cluster, if a copy of what was acknowledged has to be
    /// like this.
    pub(super) fn lack(
        &self,
        request: &Value,
        peer: &str,
        good: fn(&Verdict) -> bool,
    ) -> Option<String> {
        let (namespace, name) = (
            text(request, "/spec/vmNamespace"),
            text(request, "/spec/vmName"),
        );
        let vm = format!("{namespace}/{name}");
        let claims = self.vms.get(&vm).into_iter().flat_map(|(_, vm)| &vm.disks);
        let mut lacks = claims.filter_map(|(claim, _)| {
            let bound = self.model.get(
                peer,
                "PersistentVolumeClaim",
                &format!("{namespace}/{claim}"),
            );
            let volume = bound.and_then(|c| self.storage.volume(peer, text(c, "/spec/volumeName")));
            let Some(volume) = volume else {
                return Some(format!("there is no disk {claim} on {peer}"));
            };
            let ledger = self.guests.ledger();
            let copy = ledger.verify(&vm, claim, |block| volume.read(block), volume.blocks());
            (!good(&copy)).then(|| format!("disk {claim} on {peer} holds {copy:?}"))
        });
        lacks.next()
    }
}
