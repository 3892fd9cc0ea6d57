//! Checks whether an application would start on its standby, for its instance and for its failovers.

mod needs;
mod objects;
mod reader;
mod skipped;
mod standby;

use std::time::Duration;

use farshore_common::Cause;
use farshore_runtime::failure::timed_out;
use farshore_testudo_api::instance::DisasterInstance;
use farshore_testudo_core::application::Application;
use farshore_testudo_core::instance::Syncs;
use farshore_testudo_core::operation::{self, checks};
use farshore_testudo_core::recoverable::{Observed, Report, assess};
use futures::future::BoxFuture;
use futures::{StreamExt, TryStreamExt, stream};
pub(crate) use needs::{Refresh, unheld_owners};
use tokio::time::timeout;

use crate::application::{self, Depth};
use crate::{Context, Result, sync};

/// Requests, or members of a group, that are asked at once.
const AT_ONCE: usize = 8;
/// How long the standby's cluster may take. Each dry run can wait for a webhook that is down.
const LIMIT: Duration = Duration::from_secs(90);
/// The same in a forced failover, which only warns.
const FORCED_LIMIT: Duration = Duration::from_secs(3);

/// Checks the standby of an instance. None while it has no roles.
pub(crate) fn check<'a>(
    cx: &'a Context,
    instance: &'a DisasterInstance,
    syncs: &'a Syncs,
    refresh: Refresh,
) -> BoxFuture<'a, Result<Option<Report>>> {
    Box::pin(check_within(
        cx,
        instance,
        syncs,
        refresh,
        [None, None],
        LIMIT,
    ))
}

/// `running` and `held` are the application on the source and on the standby, if that has just been read.
async fn check_within(
    cx: &Context,
    instance: &DisasterInstance,
    syncs: &Syncs,
    refresh: Refresh,
    [running, held]: [Option<&Application>; 2],
    limit: Duration,
) -> Result<Option<Report>> {
    let Some((source, target)) = instance.roles() else {
        return Ok(None);
    };
    let cx = &cx.unwatched();
    let record = sync::replica_record(cx, &syncs.resources.name).await?;
    let (needs, unread) = needs::load(cx, instance, syncs, (source, running), refresh).await?;
    let seen = Observed {
        instance,
        source,
        target,
        resources: &syncs.resources.status,
        data: &syncs.data.status,
        record: record.as_ref(),
        needs: &needs,
        unread: unread.as_ref(),
    };
    let read = async { standby::read(cx, &seen, &look(cx, target, instance, held).await?).await };
    let standby = timeout(limit, Box::pin(read)).await;
    let standby = standby.unwrap_or_else(|_| Err(timed_out(limit)));
    Ok(Some(assess(&seen, standby.as_ref())))
}

/// The results of one request for each item, in their order.
fn all<'a, I, T: Send + 'a, E: Send + 'a>(
    items: &'a [I],
    request: impl Fn(&'a I) -> BoxFuture<'a, Result<T, E>>,
) -> BoxFuture<'a, Result<Vec<T>, E>> {
    let requests = Vec::from_iter(items.iter().map(request));
    Box::pin(stream::iter(requests).buffered(AT_ONCE).try_collect())
}

async fn look(
    cx: &Context,
    cluster: &str,
    instance: &DisasterInstance,
    known: Option<&Application>,
) -> Result<Application, Cause> {
    if let Some(known) = known {
        return Ok(known.clone());
    }
    let namespaces = &instance.spec.namespaces;
    let seen = application::look(cx, cluster, instance, namespaces, Depth::Pods).await;
    Ok(seen.known()?.unwrap_or_default())
}

/// The check for a failover that has yet to stop its source. None for any other operation or step.
pub(crate) fn for_operation<'a>(
    cx: &'a Context,
    seen: &'a operation::Observed,
) -> BoxFuture<'a, Result<Option<Report>>> {
    Box::pin(async move {
        let Some(instance) = seen
            .instance
            .as_ref()
            .filter(|_| checks::needs_standby(seen))
        else {
            return Ok(None);
        };
        let (refresh, limit) = if seen.operation.spec.force {
            (Refresh::Never, FORCED_LIMIT)
        } else if seen.source.present().is_none() {
            (Refresh::Never, LIMIT)
        } else {
            // The step is about to end, and that write would have the check repeated.
            cx.confirm().await;
            (Refresh::Now, LIMIT)
        };
        check_within(
            cx,
            instance,
            &seen.syncs,
            refresh,
            [seen.source.present(), seen.target.present()],
            limit,
        )
        .await
    })
}

/// The checks of a group's members, by name.
pub(crate) async fn for_members(
    cx: &Context,
    members: &[(&DisasterInstance, Syncs)],
) -> Result<Vec<(String, Report)>> {
    if !members.is_empty() {
        cx.confirm().await;
    }
    let reports = all(members, |(member, syncs)| {
        check(cx, member, syncs, Refresh::Now)
    })
    .await?;
    let names = members
        .iter()
        .map(|(member, _)| member.metadata.name.clone());
    Ok(names
        .zip(reports)
        .filter_map(|(name, report)| name.zip(report))
        .collect())
}
