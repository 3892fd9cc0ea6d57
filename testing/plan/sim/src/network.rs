//! What the disaster takes away, and what returns.

use farshore_lab::faults::{Fault, FaultKind, Selector};
use serde::{Deserialize, Serialize};

/// Longer than any run.
const FOREVER_MS: u64 = 24 * 60 * 60 * 1000;

/// Something that can be lost by itself. The object store is always reachable.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Connection {
    /// The power of the old hub.
    HubPower,
    /// The power of east.
    EastPower,
    /// The network between the old hub and east.
    HubToEast,
    /// The network between the old hub and west.
    HubToWest,
    /// The network between west and the API server of east.
    WestToEast,
    /// The replication link.
    Link,
}

impl Connection {
    /// Those that every disaster takes.
    pub const TO_WEST: [Self; 3] = [Self::HubToWest, Self::WestToEast, Self::Link];

    /// The partitions on the wire while it is lost.
    pub(crate) fn partitions(self) -> Vec<Fault> {
        let (one, other) = match self {
            Self::HubToEast => ("hub", "east"),
            Self::HubToWest => ("hub", "west"),
            Self::WestToEast => ("west", "east"),
            Self::HubPower | Self::EastPower | Self::Link => return Vec::new(),
        };
        let partition = |(on, to): (&str, &str)| Fault {
            from_ms: 0,
            to_ms: FOREVER_MS,
            selector: Selector {
                process: None,
                on: Some(on.into()),
                to: Some(to.into()),
            },
            what: FaultKind::Partition,
        };
        [(one, other), (other, one)].map(partition).into()
    }
}
