//! Compares the inventories of an instance's clusters. See [`farshore_testudo_core::recoverable::objects`].

use farshore_common::inventory::Difference;
use farshore_common::kind::DEFINITION;
use farshore_common::needs::UsedFields;
use farshore_common::{Cause, CauseKind};
use farshore_testudo_api::instance::DisasterInstance;
use farshore_testudo_core::instance::Syncs;
use farshore_testudo_core::instance::recoverable::{inventory_since, may_compare};
use farshore_testudo_core::recoverable::Needs;
use farshore_testudo_core::recoverable::objects::{Comparison, Sites};
use futures::try_join;

use super::all;
use super::reader::namespaces;
use crate::restored_objects::read_record;
use crate::{ClusterClient, Context, served};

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
    let mut differences = cx.recheck(&target, sites.differences()).await;
    if let Some(backup) = &needs.backup {
        differences.extend(dropped_fields(&target, &backup.fields).await?);
    }
    let mut comparison = sites.record(differences);
    comparison.fault = cx
        .kind_rules()
        .await
        .fault
        .as_ref()
        .map(ToString::to_string);
    Ok(Some(comparison))
}

/// Costs one request for each custom kind. A CRD that may not be read is not compared, like any other such kind.
async fn dropped_fields(
    standby: &ClusterClient,
    fields: &UsedFields,
) -> Result<Vec<Difference>, Cause> {
    let names = Vec::from_iter(fields.definitions());
    let found = all(&names, |name| {
        Box::pin(async move {
            match standby.json(DEFINITION, "").look(name).await.known() {
                Err(why) if why.kind == CauseKind::Forbidden => Ok(None),
                read => read.map(|definition| fields.dropped_by(&definition?)),
            }
        })
    });
    Ok(found.await?.into_iter().flatten().collect())
}
