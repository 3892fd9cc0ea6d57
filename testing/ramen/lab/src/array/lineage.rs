//! Data that is copied between volumes: by a snapshot, or by a transfer of VolSync. All volumes that hold one application's
//! data form a lineage, which numbers the records and knows what the application may expect.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anyhow::Result;
use farshore_lab::objects::items;
use farshore_lab::recording::parse;
use serde_json::{Value, json};
use tokio::time::Instant;

use super::Array;
use super::volume::{Volume, site};
use crate::Records;

/// A failover must use a snapshot that has been ready for so long. A younger one may have come after its choice.
const SETTLED: Duration = Duration::from_secs(30);

#[derive(Default)]
pub(super) struct Copying {
    /// By the handle of the volume on which the data began.
    lineages: BTreeMap<String, Lineage>,
    /// By site and handle, which is the UID of the VolumeSnapshot that took it.
    snapshots: BTreeMap<(&'static str, String), Contents>,
    /// The volume of each listening pod, by site and the pod's UID.
    pub movers: BTreeMap<(&'static str, String), String>,
    /// How often the link or a site has failed. No connection survives that.
    pub outages: u64,
    torn_uses: Vec<String>,
    /// The handles of the volumes that belong to somebody else.
    foreign: BTreeSet<String>,
}

struct Lineage {
    /// The volume on which the application arrived last.
    home: String,
    next_record: u64,
    acknowledged: Records,
    /// The snapshots of received data that have got ready since that arrival, oldest first.
    replicas: Vec<(&'static str, Instant, Records)>,
}

#[derive(Clone, serde::Serialize, serde::Deserialize)]
#[serde(rename_all = "camelCase")]
struct Contents {
    origin: String,
    records: Records,
    is_torn: bool,
    /// Whether they came from the other site, and no application has used them.
    is_replica: bool,
    /// A transfer that has begun still ends, because the real mover reads a clone.
    is_deleted: bool,
}

/// A transfer into the volume of a listening pod.
pub(crate) struct Connection {
    pod: (&'static str, String),
    outages: u64,
}

impl Copying {
    /// For a recording. A transfer that runs will begin again.
    pub fn dump(&self) -> Value {
        let lineages = self.lineages.iter().map(|(origin, lineage)| {
            let replicas = lineage.replicas.iter();
            let entry = json!({
                "home": lineage.home, "nextRecord": lineage.next_record, "acknowledged": lineage.acknowledged,
                "replicas": Vec::from_iter(replicas.map(|(site, _, records)| (site, records))),
            });
            (origin, entry)
        });
        json!({
            "lineages": Vec::from_iter(lineages),
            "snapshots": Vec::from_iter(&self.snapshots),
            "movers": Vec::from_iter(&self.movers),
        })
    }

    pub fn load(entry: &Value) -> Result<Self> {
        let mut copying = Self::default();
        for (origin, entry) in parse::<Vec<(String, Value)>>(&entry["lineages"])? {
            let mut replicas = Vec::new();
            for replica in items(&entry["replicas"]) {
                replicas.push((site(&replica[0]), Instant::now(), parse(&replica[1])?));
            }
            let lineage = Lineage {
                home: parse(&entry["home"])?,
                next_record: parse(&entry["nextRecord"])?,
                acknowledged: parse(&entry["acknowledged"])?,
                replicas,
            };
            copying.lineages.insert(origin, lineage);
        }
        for snapshot in items(&entry["snapshots"]) {
            let key = (site(&snapshot[0][0]), parse(&snapshot[0][1])?);
            copying.snapshots.insert(key, parse(&snapshot[1])?);
        }
        for mover in items(&entry["movers"]) {
            let key = (site(&mover[0][0]), parse(&mover[0][1])?);
            copying.movers.insert(key, parse(&mover[1])?);
        }
        Ok(copying)
    }

    fn snapshot(&self, site: &'static str, uid: &str) -> Option<&Contents> {
        let contents = self.snapshots.get(&(site, uid.to_owned()));
        contents.filter(|it| !it.is_deleted)
    }

    fn lineage(&mut self, volume: &Volume) -> Option<&mut Lineage> {
        self.lineages.get_mut(volume.origin.as_ref()?)
    }

    /// [`Volume::arrive`], with what is owed from the volume on which the application ran before.
    pub fn arrive(
        &mut self,
        site: &'static str,
        handle: &str,
        volume: &mut Volume,
    ) -> Option<[Records; 3]> {
        if volume.is_torn {
            let how = format!("an application started on the torn volume {handle} on {site}");
            self.torn_uses.push(how);
        }
        let own = volume.arrive(site)?;
        let Some(lineage) = self.lineage(volume).filter(|it| it.home != handle) else {
            return Some(own);
        };
        let [found, ..] = own;
        lineage.home = handle.into();
        let acknowledged = std::mem::replace(&mut lineage.acknowledged, found.clone());
        let mut replicas = std::mem::take(&mut lineage.replicas).into_iter();
        let newest = replicas.rfind(|(at, ready, _)| *at == site && ready.elapsed() >= SETTLED);
        let replicated = newest.map(|(.., records)| records).unwrap_or_default();
        Some([found, acknowledged, replicated])
    }

    /// [`Volume::write`], with a number that no other volume of the lineage has used.
    pub fn write(&mut self, site: &'static str, handle: &str, volume: &mut Volume) {
        let Some(lineage) = self.lineage(volume) else {
            return volume.write(site);
        };
        volume.next_record = lineage.next_record;
        volume.write(site);
        lineage.next_record = volume.next_record;
        if lineage.home == handle {
            lineage.acknowledged = volume.acknowledged.clone();
        }
    }
}

impl Volume {
    fn fill(&mut self, site: &'static str, contents: &Contents) {
        self.copies.entry(site).or_default().records = contents.records.clone();
        (self.origin, self.is_torn) = (Some(contents.origin.clone()), contents.is_torn);
        self.visited.remove(site);
    }
}

impl Array {
    /// Takes a snapshot of a volume. Returns whether the site has that volume.
    pub(crate) fn snapshot(&self, site: &'static str, handle: &str, uid: &str) -> bool {
        let state = &mut *self.state();
        let Some(volume) = state.volumes.get_mut(handle) else {
            return false;
        };
        let Some(records) = volume.copy(site).map(|copy| copy.records.clone()) else {
            return false;
        };
        let copying = &mut state.copying;
        if volume.is_torn {
            let how = format!("a snapshot was taken of the torn volume {handle} on {site}");
            copying.torn_uses.push(how);
        }
        let origin = volume.origin.get_or_insert_with(|| handle.into()).clone();
        copying
            .lineages
            .entry(origin.clone())
            .or_insert_with(|| Lineage {
                home: handle.into(),
                next_record: volume.next_record,
                acknowledged: volume.acknowledged.clone(),
                replicas: Vec::new(),
            });
        let contents = Contents {
            origin,
            records,
            is_torn: volume.is_torn,
            is_replica: !volume.visited.contains(site),
            is_deleted: false,
        };
        copying.snapshots.insert((site, uid.into()), contents);
        true
    }

    /// From now on a failover can use this snapshot.
    pub(crate) fn mark_ready(&self, site: &'static str, uid: &str) {
        let copying = &mut self.state().copying;
        if let Some(contents) = copying.snapshots.get(&(site, uid.into()))
            && contents.is_replica
            && let Some(lineage) = copying.lineages.get_mut(&contents.origin)
        {
            let replica = (site, Instant::now(), contents.records.clone());
            lineage.replicas.push(replica);
        }
    }

    /// How many records the newest ready snapshot on the site `peer` lacks of a volume. `None` if there is no such snapshot.
    pub(crate) fn snapshot_lag(&self, peer: &str, handle: &str) -> Option<u64> {
        let state = self.state();
        let origin = state.volumes.get(handle)?.origin.as_ref()?;
        let lineage = state.copying.lineages.get(origin)?;
        let (.., records) = lineage.replicas.iter().rfind(|(site, ..)| *site == peer)?;
        Some(lineage.acknowledged.missing_in(records))
    }

    /// What the VolumeSnapshot with this UID holds, unless its data is deleted.
    pub fn snapshot_records(&self, site: &'static str, uid: &str) -> Option<Records> {
        let state = self.state();
        Some(state.copying.snapshot(site, uid)?.records.clone())
    }

    pub(crate) fn delete_snapshot(&self, site: &'static str, uid: &str) {
        let mut state = self.state();
        if let Some(contents) = state.copying.snapshots.get_mut(&(site, uid.to_owned())) {
            contents.is_deleted = true;
        }
    }

    /// Makes a volume from a snapshot, unless the volume exists. Returns whether the site has that snapshot.
    pub(crate) fn restore(
        &self,
        site: &'static str,
        uid: &str,
        handle: &str,
        test_namespace: Option<&str>,
    ) -> bool {
        let state = &mut *self.state();
        let Some(contents) = state.copying.snapshot(site, uid) else {
            return false;
        };
        state.volumes.entry(handle.into()).or_insert_with(|| {
            let mut volume = Volume::new(site, false);
            volume.fill(site, contents);
            if let Some(namespace) = test_namespace {
                // The application is owed nothing that a test writes, so the clone leaves the lineage.
                (volume.origin, volume.test_namespace) = (None, Some(namespace.to_owned()));
            }
            volume
        });
        true
    }

    /// Whether a volume was cloned for the test failover that has this namespace.
    pub(crate) fn is_clone_for(&self, namespace: &str, handle: &str) -> bool {
        let state = self.state();
        let volume = state.volumes.get(handle);
        volume.is_some_and(|it| it.test_namespace.as_deref() == Some(namespace))
    }

    /// Begins to overwrite the volume of a listening pod, if that runs and is reachable.
    pub(crate) fn connect(&self, site: &'static str, pod_uid: &str) -> Option<Connection> {
        let state = &mut *self.state();
        if !state.connected() {
            return None;
        }
        let pod = (site, pod_uid.to_owned());
        let handle = state.copying.movers.get(&pod)?;
        state.volumes.get_mut(handle)?.is_torn = true;
        if state.pods.values().any(|it| it.handles.contains(handle)) {
            let how = format!("a transfer tore the volume {handle} under an application on {site}");
            state.copying.torn_uses.push(how);
        }
        if state.copying.foreign.contains(handle) {
            let how = format!("a transfer overwrote the foreign volume {handle} on {site}");
            state.copying.torn_uses.push(how);
        }
        let outages = state.copying.outages;
        Some(Connection { pod, outages })
    }

    /// Whether the pod has listened, and the link has held, since the connection was made.
    pub(crate) fn is_open(&self, connection: &Connection) -> bool {
        let copying = &self.state().copying;
        copying.outages == connection.outages && copying.movers.contains_key(&connection.pod)
    }

    /// Ends a transfer: the volume now holds what a snapshot on the site `from` holds.
    pub(crate) fn deliver(&self, connection: &Connection, from: &'static str, uid: &str) {
        let state = &mut *self.state();
        if let Some(contents) = state.copying.snapshots.get(&(from, uid.into()))
            && let Some(handle) = state.copying.movers.get(&connection.pod)
            && let Some(volume) = state.volumes.get_mut(handle)
        {
            volume.fill(connection.pod.0, contents);
        }
    }

    /// Makes a volume of somebody else, to which no transfer may write.
    pub(crate) fn create_foreign(&self, site: &'static str, handle: &str) {
        self.create(site, handle, false);
        self.state().copying.foreign.insert(handle.into());
    }

    /// Each complete volume and snapshot with the data that began on this volume: its site, and its records.
    fn copies(&self, origin: &str) -> Vec<(&'static str, Records)> {
        let (state, mut all) = (self.state(), Vec::new());
        for (handle, volume) in &state.volumes {
            if volume.origin.as_ref().unwrap_or(handle) == origin && !volume.is_torn {
                let copies = volume.copies.iter();
                all.extend(copies.map(|(site, copy)| (*site, copy.records.clone())));
            }
        }
        for ((site, _), contents) in &state.copying.snapshots {
            if contents.origin == origin && !contents.is_deleted {
                all.push((*site, contents.records.clone()));
            }
        }
        all
    }

    /// Whether a site has a volume or a snapshot with data that began on this volume.
    pub fn has_copy(&self, site: &str, origin: &str) -> bool {
        let mut copies = self.copies(origin).into_iter();
        copies.any(|(on, records)| on == site && records.count() > 0)
    }

    /// Whether any volume or snapshot has all of these records of the data that began on this volume.
    pub fn keeps(&self, origin: &str, records: &Records) -> bool {
        let mut copies = self.copies(origin).into_iter();
        copies.any(|(_, copy)| records.missing_in(&copy) == 0)
    }

    /// Whether a transfer into a volume on this site is running, or was interrupted.
    pub fn has_torn_volume(&self, site: &str) -> bool {
        let is_it = |volume: &Volume| volume.is_torn && volume.copy(site).is_some();
        self.state().volumes.values().any(is_it)
    }

    /// What was done with torn or foreign volumes since the last call, a sentence each.
    pub(crate) fn take_torn_uses(&self) -> Vec<String> {
        std::mem::take(&mut self.state().copying.torn_uses)
    }
}
