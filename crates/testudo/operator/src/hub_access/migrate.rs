//! The reads that [`farshore_testudo_core::migrate`] needs.

use farshore_common::Cause;
use farshore_common::hub::Stored;
use farshore_runtime::frame::Frame;
use farshore_testudo_api::hub_copy::{self, Index};
use farshore_testudo_core::kinds::own::{DATA_SYNC, RESOURCE_SYNC};
use farshore_testudo_core::migrate::{Runs, wrote_unsigned};
use kube::api::ObjectMeta;

use super::place::Place;

/// How many instances of a copy are read to tell who wrote it.
const SAMPLE: usize = 8;

/// Whether this hub wrote an index that names no writer.
pub(super) async fn wrote(
    cx: &Frame,
    place: &Place,
    index: &Stored,
    cluster: Option<&ObjectMeta>,
) -> Result<bool, Cause> {
    let (hub, mut syncs) = (cx.unwatched().cached(), Vec::new());
    for kind in [DATA_SYNC, RESOURCE_SYNC] {
        let all = hub.local::<Runs>(kind, &cx.process().namespace);
        syncs.extend(all.list("").await?);
    }
    let mut instances = Vec::new();
    let names = index.decode::<Index>().unwrap_or_default().instances;
    for name in names.iter().take(SAMPLE) {
        let copy = place.copy(&hub_copy::name_of(name)).await?;
        instances.extend(copy.and_then(|it| it.decode()));
    }
    Ok(wrote_unsigned(index, &instances, cluster, &syncs))
}
