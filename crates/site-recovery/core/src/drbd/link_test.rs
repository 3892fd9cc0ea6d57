//! A measurement of the link between two nodes, on request. `kubectl dr check --link` writes a [`Request`] on an agent's
//! Lease, and the agent writes a [`Response`] beside it.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::ops::RangeInclusive;
use std::time::Duration;

use farshore_site_recovery_api::ProtectionZone;
pub use farshore_site_recovery_api::zone::Throughput;
use serde::{Deserialize, Serialize};

/// A transfer ends after this time, or after [`TRANSFER_BYTES`].
pub const TRANSFER_TIME: Duration = Duration::from_secs(3);
/// The most that a transfer carries.
pub const TRANSFER_BYTES: u64 = 256 << 20;
/// An agent ends every task after this time.
pub const TASK_TIMEOUT: Duration = Duration::from_secs(45);
/// The ports that a zone can have.
const ZONE_PORTS: RangeInclusive<u16> = 7000..=8000;
/// Linux repeats a SYN after a second. A handshake that is this much slower than the fastest has lost a packet.
const RETRANSMITTED: Duration = Duration::from_millis(900);

/// The annotation `link-test`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Request {
    /// Names the response. Both ends of a transfer have the same.
    pub id: String,
    /// The replication address of the agent's node.
    pub local: IpAddr,
    /// That of a node of the other cluster.
    pub peer: IpAddr,
    /// What to do.
    pub task: Task,
}

/// What an agent is asked to do.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Task {
    /// Connects to each of these ports of the peer, and sends nothing.
    Probe(BTreeSet<u16>),
    /// Listens on this port for one transfer from the peer.
    Receive(u16),
    /// Sends a transfer to this port of the peer.
    Send(u16),
}

impl Request {
    /// Why an agent does not carry it out: it cannot be about two nodes of a zone.
    pub fn refusal(&self) -> Option<String> {
        let ports = match &self.task {
            Task::Probe(ports) => Vec::from_iter(ports),
            Task::Receive(port) | Task::Send(port) => vec![port],
        };
        if let Some(port) = ports.iter().find(|port| !ZONE_PORTS.contains(port)) {
            return Some(format!("{port} is not a port of a zone"));
        }
        let mut addresses = [self.local, self.peer].into_iter();
        let wrong = addresses.find(|address| !is_routable(*address))?;
        Some(format!("{wrong} is not a replication address"))
    }
}

fn is_routable(address: IpAddr) -> bool {
    let address = address.to_canonical();
    let is_on_link = match address {
        IpAddr::V4(v4) => v4.is_link_local() || v4.is_broadcast(),
        IpAddr::V6(v6) => v6.is_unicast_link_local(),
    };
    !(is_on_link || address.is_loopback() || address.is_unspecified() || address.is_multicast())
}

/// The annotation `link-test-result`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Response {
    /// That of the request.
    pub id: String,
    /// How far the task is.
    pub state: State,
}

/// How far a task is.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum State {
    /// It has begun.
    Running,
    /// The receiver waits for the sender.
    Listening,
    /// The end of [`Task::Probe`].
    Probed(Probed),
    /// The end of [`Task::Receive`].
    Received(Received),
    /// The end of [`Task::Send`], with the path's MTU as TCP knew it then.
    Sent(u32),
    /// The sender did not reach the receiver.
    Unreachable(String),
    /// Nothing was measured, for a cause that is not the link's.
    Aborted(String),
}

/// What a receiver got.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct Received {
    /// Bytes after the greeting.
    pub bytes: u64,
    /// The time that they took.
    pub micros: u64,
}

impl Received {
    /// The throughput.
    pub fn bytes_per_second(&self) -> i64 {
        let rate = u128::from(self.bytes) * 1_000_000 / u128::from(self.micros.max(1));
        rate.try_into().unwrap_or(i64::MAX)
    }
}

/// One TCP handshake: its port, and the time until it was accepted or refused.
pub type Handshake = (u16, Result<Duration, String>);

/// What the handshakes with a peer show.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Probed {
    /// How many ports responded.
    pub reachable: usize,
    /// The ports that never did.
    pub blocked: BTreeSet<u16>,
    /// The error of the first of these.
    pub error: Option<String>,
    /// The median round trip, if any port responded.
    pub round_trip_micros: Option<u64>,
    /// The handshakes with reachable ports. A blocked port is not loss.
    pub handshakes: usize,
    /// Those of them that lost a packet.
    pub lost: usize,
}

impl Probed {
    /// Sums handshakes up. A port may have several.
    pub fn of(all: &[Handshake]) -> Self {
        let answered = all.iter().filter(|(_, result)| result.is_ok());
        let open = BTreeSet::from_iter(answered.map(|(port, _)| *port));
        let (counted, blocked): (Vec<_>, Vec<_>) =
            all.iter().partition(|(port, _)| open.contains(port));
        let mut times = Vec::from_iter(counted.iter().filter_map(|(_, it)| it.clone().ok()));
        times.sort_unstable();
        let fastest = times.first().copied().unwrap_or_default();
        times.retain(|time| *time < fastest + RETRANSMITTED);
        let median = times.get(times.len() / 2);
        Self {
            reachable: open.len(),
            error: blocked.first().and_then(|(_, it)| it.clone().err()),
            blocked: blocked.iter().map(|(port, _)| *port).collect(),
            round_trip_micros: median.and_then(|time| time.as_micros().try_into().ok()),
            handshakes: counted.len(),
            lost: counted.len() - times.len(),
        }
    }
}

/// The port for a transfer: the last to be allocated, except the zone's very last, which the agents probe all the time. It
/// is never the next to be allocated. `free` has the ports that no disk has.
pub fn spare_port(free: &BTreeSet<u16>, last: u16, blocked: &BTreeSet<u16>) -> Option<u16> {
    let mut later = free.iter().skip(1).rev().copied();
    later.find(|port| *port != last && !blocked.contains(port))
}

/// The zone's `status.linkThroughput`, without what makes no sense.
pub fn throughputs(zone: &ProtectionZone) -> BTreeMap<String, Throughput> {
    let stored = zone.status.as_ref().map(|it| it.link_throughput.clone());
    let mut all = stored.unwrap_or_default();
    all.retain(|_, it| it.bytes_per_second > 0);
    all
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_blocked_port_is_not_loss_and_a_repeated_packet_is_not_latency() {
        let took = |port, millis| (port, Ok(Duration::from_millis(millis)));
        let failed = |port| (port, Err("timed out".to_owned()));
        let all = [
            took(7000, 4),
            took(7001, 1005),
            failed(7002),
            failed(7003),
            took(7004, 6),
            took(7002, 5),
            failed(7003),
        ];
        let expected = Probed {
            reachable: 4,
            blocked: [7003].into(),
            error: Some("timed out".into()),
            round_trip_micros: Some(5000),
            handshakes: 5,
            lost: 2,
        };
        assert_eq!(Probed::of(&all), expected);
        let cut = Probed::of(&[failed(7000)]);
        assert_eq!((cut.round_trip_micros, cut.lost), (None, 0));
    }

    #[test]
    fn a_transfer_takes_the_port_that_a_disk_would_get_last() {
        let spare = |free: &[u16], blocked: &[u16]| {
            let [free, blocked] = [free, blocked].map(|all| all.iter().copied().collect());
            spare_port(&free, 8000, &blocked)
        };
        assert_eq!(spare(&[7003, 7998, 7999, 8000], &[]), Some(7999));
        assert_eq!(spare(&[7003, 7998, 7999, 8000], &[7999]), Some(7998));
        assert_eq!(spare(&[7999, 8000], &[]), None);
        assert_eq!(spare(&[], &[]), None);
    }

    #[test]
    fn a_request_for_other_ports_or_for_an_address_that_no_peer_has_is_refused() {
        let refusal = |peer: &str, task| {
            let request = Request {
                id: "1".into(),
                local: "192.0.2.1".parse().unwrap(),
                peer: peer.parse().unwrap(),
                task,
            };
            request.refusal()
        };
        assert_eq!(refusal("192.0.2.2", Task::Probe([7000, 8000].into())), None);
        assert_eq!(refusal("2001:db8::2", Task::Send(7999)), None);
        for task in [Task::Probe([7000, 8001].into()), Task::Receive(6999)] {
            assert!(refusal("192.0.2.2", task).unwrap().contains("port"));
        }
        for peer in [
            "127.0.0.1",
            "::ffff:127.0.0.1",
            "169.254.0.2",
            "fe80::1",
            "0.0.0.0",
            "224.0.0.1",
        ] {
            assert!(refusal(peer, Task::Send(7999)).is_some(), "{peer}");
        }
    }

    #[test]
    fn a_stored_throughput_that_makes_no_sense_is_ignored() {
        let read = |rate: i64| {
            let east = json!({"bytesPerSecond": rate, "measuredAt": "2026-01-01T00:00:00Z"});
            let zone = json!({"metadata": {}, "spec": {"clusters": []}, "status": {"linkThroughput": {"east": east}}});
            throughputs(&serde_json::from_value(zone).unwrap()).len()
        };
        assert_eq!([5, 0].map(read), [1, 0]);
    }
}
