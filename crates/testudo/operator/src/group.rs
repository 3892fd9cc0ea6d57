//! Reconciles DisasterGroups.

use farshore_testudo_api::group::DisasterGroup;
use farshore_testudo_api::instance::DisasterInstance;
use farshore_testudo_core::group;

use crate::{Context, Requeue, Result};

pub(crate) async fn reconcile(cx: &Context, mut group: DisasterGroup) -> Result<Requeue> {
    let status = group::status(&group, &members(cx, &group).await?, cx.now());
    cx.write_status(&mut group, &status).await?;
    Ok(Requeue::Change)
}

/// The members that exist.
pub(crate) async fn members(cx: &Context, group: &DisasterGroup) -> Result<Vec<DisasterInstance>> {
    let mut found = Vec::new();
    for name in group.spec.levels.concat() {
        if !name.is_empty() {
            found.extend(cx.hub().get(&name).await?);
        }
    }
    Ok(found)
}
