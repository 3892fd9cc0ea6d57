//! Reads the state of all resources as drbdsetup prints it: JSON with DRBD 9, a dump of events with 8.4, which has no JSON.
//!
//! Ours have one volume and one peer; of others, volume 0 and one peer are read. A resource whose making was
//! interrupted may have neither. Unknown keys are passed over; an unknown state is an error, not a guess.

use std::collections::BTreeMap;

use farshore_site_recovery_api::drbd::{ConnectionState, DiskState, ReplicationState, Role};
use farshore_site_recovery_core::drbd::model::{Comparison, ResourceState, Series};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde::de::value::{Error, StrDeserializer};

use super::events::Event;

/// The command whose output [`parse`] reads.
pub(super) fn command(series: Series) -> &'static [&'static str] {
    match series {
        Series::V84 => &["drbdsetup", "events2", "--now", "--statistics", "all"],
        Series::V9 => &["drbdsetup", "status", "--json", "--verbose", "--statistics"],
    }
}

/// The resources in an output, as the kernel sees them.
///
/// # Errors
/// A clause, when the output is not whole or not understood.
pub fn parse(text: &str, series: Series) -> Result<Vec<ResourceState>, String> {
    let all = match series {
        Series::V84 => from_events(text)?,
        Series::V9 => from_json(text)?,
    };
    Ok(all.into_iter().map(Resource::state).collect())
}

/// The node id of a resource's peer in an output of DRBD 9, if it has a connection.
pub(super) fn peer_node_id(text: &str, name: &str) -> Result<Option<i32>, String> {
    let resource = from_json(text)?.into_iter().find(|r| r.name == name);
    Ok(resource.and_then(|r| r.connections.first()?.peer_node_id))
}

#[derive(Deserialize)]
struct Resource {
    name: String,
    role: Role,
    #[serde(default, rename = "suspended-quorum")]
    no_quorum: bool,
    #[serde(default, rename = "suspended-user")]
    suspended: bool,
    #[serde(default)]
    devices: Vec<Device>,
    #[serde(default)]
    connections: Vec<Connection>,
}

#[derive(Deserialize)]
#[serde(rename_all = "kebab-case")]
struct Device {
    volume: i32,
    minor: i32,
    disk_state: DiskState,
    /// KiB.
    #[serde(default)]
    size: u64,
    /// KiB.
    #[serde(default)]
    written: u64,
    /// Requests that are not acknowledged yet.
    #[serde(default)]
    upper_pending: u64,
    #[serde(default)]
    open: bool,
}

#[derive(Deserialize)]
#[serde(rename_all = "kebab-case")]
struct Connection {
    peer_node_id: Option<i32>,
    connection_state: ConnectionState,
    peer_role: Role,
    #[serde(default)]
    tls: bool,
    #[serde(default, rename = "peer_devices")]
    peer_devices: Vec<PeerDevice>,
}

#[derive(Deserialize)]
#[serde(rename_all = "kebab-case")]
struct PeerDevice {
    volume: i32,
    replication_state: ReplicationState,
    peer_disk_state: DiskState,
    /// KiB.
    #[serde(default)]
    out_of_sync: u64,
    percent_resync_done: Option<f64>,
    /// Sectors of 512 bytes that a verification has yet to compare.
    ov_left: Option<u64>,
    #[serde(rename = "db/dt [MiB/s]")]
    mib_per_second: Option<f64>,
}

impl Resource {
    fn state(self) -> ResourceState {
        let device = self.devices.iter().find(|d| d.volume == 0);
        let connection = self.connections.first();
        let peer = connection.and_then(|c| c.peer_devices.iter().find(|d| d.volume == 0));
        let (size, differs) = (
            device.map_or(0, |d| d.size),
            peer.map_or(0, |p| p.out_of_sync),
        );
        let bytes = |kib: u64| i64::try_from(kib.saturating_mul(1024)).unwrap_or(i64::MAX);
        let same = 100.0 - 100.0 * differs as f64 / size.max(1) as f64;
        let replication = peer.map_or(ReplicationState::Off, |p| p.replication_state);
        let verifying = matches!(
            replication,
            ReplicationState::VerifyS | ReplicationState::VerifyT
        );
        let done = peer
            .and_then(|p| p.percent_resync_done)
            .filter(|_| !verifying)
            .unwrap_or(same);
        ResourceState {
            name: self.name,
            owner: None,
            term: None,
            minor: device.map_or(0, |d| d.minor),
            role: self.role,
            disk_state: device.map_or(DiskState::Diskless, |d| d.disk_state),
            size_bytes: bytes(size),
            backing_bytes: None,
            holders: Vec::new(),
            open: device.is_some_and(|d| d.open),
            connection_state: connection
                .map_or(ConnectionState::StandAlone, |c| c.connection_state),
            peer_role: connection.map_or(Role::Unknown, |c| c.peer_role),
            replication_state: if verifying {
                ReplicationState::Established
            } else {
                replication
            },
            verifying,
            comparison: peer.and_then(|p| {
                Some(Comparison {
                    bytes_left: bytes(p.ov_left? / 2),
                    bytes_per_second: (p.mib_per_second.unwrap_or(0.0) * 1024.0 * 1024.0) as i64,
                })
            }),
            verify_step: None,
            tls: connection.is_some_and(|c| c.tls),
            peer_disk_state: peer.map_or(DiskState::DUnknown, |p| p.peer_disk_state),
            out_of_sync_bytes: bytes(differs),
            sync_percent: if differs == 0 {
                100
            } else {
                (done as i32).clamp(0, 99)
            },
            split_brain: false,
            no_quorum: self.no_quorum,
            suspended: self.suspended,
            holds_writes: self.no_quorum && device.is_some_and(|d| d.upper_pending > 0),
            written_bytes: bytes(device.map_or(0, |d| d.written)),
        }
    }
}

fn from_json(text: &str) -> Result<Vec<Resource>, String> {
    // Rates are printed by printf, also where no time has passed.
    let no_numbers = [": nan", ": -nan", ": inf", ": -inf"];
    let text = no_numbers
        .iter()
        .fold(text.to_owned(), |text, word| text.replace(word, ": null"));
    serde_json::from_str(&text).map_err(|e| e.to_string())
}

fn from_events(text: &str) -> Result<Vec<Resource>, String> {
    let mut all: BTreeMap<&str, Resource> = BTreeMap::new();
    for event in text
        .lines()
        .filter_map(Event::parse)
        .filter(|e| e.verb == "exists")
    {
        if event.object == "-" {
            return Ok(all.into_values().collect());
        }
        let name = event.get("name").ok_or("an object has no name")?;
        if event.object == "resource" {
            let (devices, connections) = (Vec::new(), Vec::new());
            all.insert(
                name,
                Resource {
                    name: name.into(),
                    role: word(&event, "role")?,
                    no_quorum: false,
                    suspended: false,
                    devices,
                    connections,
                },
            );
        } else {
            add(
                all.get_mut(name)
                    .ok_or("a part comes before its resource")?,
                &event,
            )?;
        }
    }
    // What is missing would pass for a resource that is down.
    Err("it ends before `exists -`".into())
}

fn add(resource: &mut Resource, event: &Event) -> Result<(), String> {
    match (event.object, resource.connections.first_mut()) {
        ("device", _) => resource.devices.push(Device {
            volume: number(event, "volume")?,
            minor: number(event, "minor")?,
            disk_state: word(event, "disk")?,
            size: number(event, "size")?,
            written: number(event, "written")?,
            upper_pending: number(event, "upper-pending")?,
            open: false,
        }),
        ("connection", _) => resource.connections.push(Connection {
            peer_node_id: None,
            connection_state: word(event, "connection")?,
            peer_role: word(event, "role")?,
            tls: false,
            peer_devices: Vec::new(),
        }),
        ("peer-device", Some(connection)) => connection.peer_devices.push(PeerDevice {
            volume: number(event, "volume")?,
            replication_state: word(event, "replication")?,
            peer_disk_state: word(event, "peer-disk")?,
            out_of_sync: number(event, "out-of-sync")?,
            percent_resync_done: None,
            ov_left: None,
            mib_per_second: None,
        }),
        _ => {}
    }
    Ok(())
}

fn word<T: DeserializeOwned>(event: &Event, key: &str) -> Result<T, String> {
    let value = event.get(key).unwrap_or_default();
    T::deserialize(StrDeserializer::<Error>::new(value)).map_err(|_| format!("{key} is {value:?}"))
}

fn number<T: std::str::FromStr>(event: &Event, key: &str) -> Result<T, String> {
    let value = event.get(key).unwrap_or("0");
    value.parse().map_err(|_| format!("{key} is {value:?}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_disk_that_is_verified_replicates_as_before() {
        for word in ["VerifyS", "VerifyT"] {
            let text = format!(
                "exists resource name:r role:Primary\nexists connection name:r connection:Connected role:Secondary\nexists peer-device name:r replication:{word} peer-disk:UpToDate\nexists -"
            );
            let state = parse(&text, Series::V84).unwrap().remove(0);
            assert!(state.verifying);
            assert_eq!(state.replication_state, ReplicationState::Established);
        }
    }

    #[test]
    fn a_lost_peer_or_disk_aborts_a_verification() {
        for (field, aborts) in [
            ("replication:VerifyS", false),
            ("replication:Established", false),
            ("replication:Off", true),
            ("replication:Established peer-disk:Failed", true),
        ] {
            let line = format!("change peer-device name:r {field}");
            assert_eq!(Event::parse(&line).unwrap().aborts_verification(), aborts);
        }
    }
}
