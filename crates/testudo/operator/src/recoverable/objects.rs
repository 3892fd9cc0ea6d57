//! Compares the inventories of an instance's clusters. See [`farshore_testudo_core::recoverable::objects`].

use farshore_common::Cause;
use farshore_testudo_api::instance::DisasterInstance;
use farshore_testudo_core::instance::Syncs;
use farshore_testudo_core::instance::recoverable::{inventory_since, may_compare};
use farshore_testudo_core::recoverable::Needs;
use farshore_testudo_core::recoverable::objects::{Comparison, Sites};
use futures::try_join;

use super::reader::namespaces;
use crate::restored_objects::read_record;
use crate::{Context, served};

/// None while the standby is not expected to be complete.
pub(super) async fn compare(
    cx: &Context,
    instance: &DisasterInstance,
    syncs: &Syncs,
    needs: &Needs,
) -> Result<Option<Comparison>, Cause> {
    let Some((source, target)) = instance.roles().filter(|_| may_compare(instance, syncs)) else {
        return Ok(None);
    };
    let (own, since) = (namespaces(instance), inventory_since(syncs));
    let (source, target) = (cx.cluster(source).await, cx.cluster(target).await);
    let (on_source, on_target) = try_join!(
        cx.inventory(&source, &own, since),
        cx.inventory(&target, &own, since)
    )?;
    let sites = Sites {
        instance,
        resources: &syncs.resources.status,
        data: &syncs.data.status,
        taken: needs.backup.as_ref().map(|it| &it.resources),
        unheld_owners: needs.source.as_ref().map_or(&[], |it| &it.unheld_owners),
        restored: &read_record(cx, &syncs.resources.name).await?,
        table: &served::table(cx).await,
        unholdable: needs.source.as_ref().map(|it| &it.unholdable),
        source: &on_source,
        standby: &on_target,
    };
    let mut comparison = sites.record(cx.recheck(&target, sites.differences()).await);
    comparison.fault = cx
        .kind_rules()
        .await
        .fault
        .as_ref()
        .map(ToString::to_string);
    Ok(Some(comparison))
}
