//! Reads the DataSync and the ResourceSync of an instance.

use farshore_testudo_api::sync::{DataSync, ResourceSync};
use farshore_testudo_api::{DisasterInstance, names};
use farshore_testudo_core::instance::Syncs;
use kube::ResourceExt;
use kube::api::ObjectMeta;

use crate::{Context, Result};

/// Those that an earlier instance of its name has left behind do not count.
pub(crate) async fn read(cx: &Context, instance: &DisasterInstance) -> Result<Syncs> {
    let name = instance.name_any();
    let data = cx.hub::<DataSync>().get(&names::data_sync(&name)).await?;
    let resources = cx
        .hub::<ResourceSync>()
        .get(&names::resource_sync(&name))
        .await?;
    let ours = |sync: &ObjectMeta| {
        sync.owner_references
            .iter()
            .flatten()
            .all(|owner| Some(&owner.uid) == instance.metadata.uid.as_ref())
    };
    Ok(Syncs::of(
        &name,
        data.filter(|sync| ours(&sync.metadata)),
        resources.filter(|sync| ours(&sync.metadata)),
    ))
}
