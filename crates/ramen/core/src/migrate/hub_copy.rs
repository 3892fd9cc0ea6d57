//! The hub's copies that release 0.1.0 has written.

use std::collections::BTreeMap;

use farshore_common::hub::Stored;
use farshore_common::meta;
use farshore_ramen_api::hub_copy::HubCopy;
use farshore_ramen_api::{DRCluster, DRPlacementControl};
use serde::Deserialize;

/// Whether the hub with this DRCluster and these DRPCs wrote a copy that names no writer. Only the hub that began an action has
/// its time in a status, or has gone on to further actions with a DRPC that is older. A copy without an action needs a
/// DRCluster that is older than it is.
pub(crate) fn wrote(
    stored: &Stored,
    cluster: Option<&DRCluster>,
    own: &[DRPlacementControl],
) -> bool {
    let last_action = |drpc: &DRPlacementControl| {
        let status = drpc.status.as_ref()?;
        let count = status.failovers.unwrap_or(0) + status.relocations.unwrap_or(0);
        Some((status.action_start_time.clone()?, count))
    };
    let copied = stored.decode::<HubCopy>().unwrap_or_default().applications;
    let copied = copied
        .iter()
        .filter_map(|it| DRPlacementControl::deserialize(&it.drpc).ok());
    let copied = BTreeMap::from_iter(
        copied.filter_map(|it| Some((meta::path(&it.metadata), last_action(&it)?))),
    );
    if copied.is_empty() {
        let created = cluster.and_then(|it| it.metadata.creation_timestamp.as_ref());
        return created.is_some_and(|at| at.0.as_second() <= stored.saved_at);
    }
    own.iter().any(|drpc| {
        let both = copied
            .get(&meta::path(&drpc.metadata))
            .zip(last_action(drpc));
        both.is_some_and(|((then, earlier), (began, count))| {
            let is_older = (drpc.metadata.creation_timestamp.as_ref()).is_some_and(|at| at <= then);
            began == *then || (is_older && count > *earlier)
        })
    })
}
