//! Reconciles DisasterInstances.

use std::time::Duration;

use farshore_common::inventory::OBJECTS_NOT_CARRIED;
use farshore_common::{Seen, conditions, meta};
use farshore_runtime::metrics::{self, Application, Figures};
use farshore_testudo_api::app_restore::Part;
use farshore_testudo_api::config::DisasterConfig;
use farshore_testudo_api::hub_copy::RECOVERING;
use farshore_testudo_api::instance::{DisasterInstance, FsmState, Rpo, Trend, condition};
use farshore_testudo_api::meta::{finalizers, labels};
use farshore_testudo_api::operation::DisasterOperation;
use farshore_testudo_api::sync::DataSync;
use farshore_testudo_api::{Cluster, DisasterDrill, DisasterPolicy};
use farshore_testudo_core::application::{Automation, Workload};
use farshore_testudo_core::instance::overlap::{self, EarlierInstances};
use farshore_testudo_core::instance::points::{self as kept_points, discarded};
use farshore_testudo_core::instance::recoverable::{is_due, is_urgent};
use farshore_testudo_core::instance::{Action, Observed, decide, lost_points};
use farshore_testudo_core::sync::downtime::Contention;
use farshore_testudo_core::{kinds, queue};
use jiff::Timestamp;
use kube::ResourceExt;
use serde_json::{Value, json};
use tokio::time::Instant;

use crate::application::{self, Depth};
use crate::context::{labelled, owned_by};
use crate::recoverable::{self, Refresh};
use crate::{Context, Requeue, Result, claim_marks, in_use, instance_syncs, orphans, points};

pub(crate) async fn reconcile(cx: &Context, mut instance: DisasterInstance) -> Result<Requeue> {
    // Its roles and its syncs are not back yet.
    if instance.annotations().contains_key(RECOVERING)
        && instance.metadata.deletion_timestamp.is_none()
    {
        return Ok(Requeue::Change);
    }
    cx.add_finalizer(&mut instance, finalizers::INSTANCE)
        .await?;
    let operations = operations(cx, &instance).await?;
    if instance.metadata.deletion_timestamp.is_some() {
        // The syncs go with their owner; the application, its standby and its backups stay.
        let busy = queue::delays_deletion(&instance, &operations);
        let forced = in_use::is_forced(&instance.metadata);
        if !busy || forced {
            if meta::has_finalizer(&instance.metadata, finalizers::INSTANCE) {
                cx.stores().listed.remove(&instance.name_any());
                let syncs = instance_syncs::read(cx, &instance).await?;
                Box::pin(orphans::leave(cx, &instance, &syncs)).await?;
            }
            cx.remove_finalizer(&mut instance, finalizers::INSTANCE)
                .await?;
            return Ok(Requeue::Change);
        }
    }
    let mut orphans = None;
    if instance.roles().is_none() {
        orphans = orphans::read(cx, &instance.name_any()).await?;
    }
    let mut seen = Box::pin(observe(cx, instance, operations)).await?;
    seen.former_roles = orphans.as_ref().map(|it| it.roles.clone());
    let requests = Box::pin(points::requests(cx, &seen.instance)).await?;
    let (name, mut listing) = (seen.instance.name_any(), None);
    if queue::next(&seen.operations).is_none() {
        listing = tokio::select! {
            biased;
            listing = Box::pin(points::list_backups(cx, &seen.instance)) => listing,
            urgent = Box::pin(until_urgent(cx, &seen.instance)) => urgent.map(|()| None)?,
        };
    }
    let mut decision = decide(&seen, cx.now());
    decision.notes.extend(discarded(&seen.instance));
    let mut status = decision.status;
    if let Some(orphans) = &orphans {
        orphans.hand_over(&mut status, cx.now());
    }
    if let Some(listing) = &listing {
        decision
            .notes
            .extend(lost_points::sort_out(&mut status, listing));
    }
    kept_points::update(&seen, &requests, &mut status, cx.now());
    let mut instance = seen.instance;
    cx.write_status(&mut instance, &status).await?;
    if orphans.is_some() && status.primary_cluster.is_some() {
        orphans::forget(cx, &name).await?;
    }
    if listing.is_some() {
        cx.stores().listed.insert(name, Instant::now());
    } else if requests.restoring.is_some() {
        // If this restore fails for a missing backup, the user chooses the next point from the list at once.
        cx.stores().listed.remove(&name);
    }
    cx.publish(&instance, &decision.notes).await;
    let mut interval = cx.settings().instance_interval;
    for action in decision.actions {
        match action {
            Action::Create(part, trigger) => create_sync(cx, &instance, part, trigger).await?,
            Action::Trigger(part, trigger) => {
                patch_sync(cx, &instance.name_any(), part, &json!({"trigger": trigger})).await?
            }
            Action::MarkClaims(cluster, claims) => {
                Box::pin(claim_marks::mark_primary(cx, &instance, &cluster, &claims)).await
            }
            Action::Stop {
                cluster,
                automation,
                workloads,
            } => {
                Box::pin(stop(cx, &instance, &cluster, &automation, &workloads)).await?;
                // Workloads are not watched.
                interval = cx.settings().step_interval;
            }
            Action::DeletePod(cluster, pod) => {
                let pods = cx.cluster(&cluster).await.json(kinds::POD, &pod.namespace);
                pods.delete_uid(&pod.name, &pod.uid).await?
            }
        }
    }
    Ok(Requeue::After(interval))
}

/// Tries each, since one refusal is no reason to leave the others running.
async fn stop(
    cx: &Context,
    instance: &DisasterInstance,
    cluster: &str,
    automation: &[Automation],
    workloads: &[Workload],
) -> Result<()> {
    let remote = cx.cluster(cluster).await;
    let mut outcome = Ok(());
    for one in automation {
        if let Some(patch) = &one.hold {
            let objects = remote.of_kind(&one.resource, &one.namespace);
            outcome = outcome.and(objects.merge(&one.name, patch).await);
        }
    }
    for workload in workloads {
        let objects = remote.json(workload.kind.api(), &workload.namespace);
        outcome = outcome.and(objects.merge(&workload.name, &workload.hold()).await);
    }
    if let Err(error) = &outcome {
        let message = format!("The application may still run on cluster {cluster}: {error}");
        cx.warn(instance, "NotFenced", message).await;
    }
    outcome
}

async fn observe(
    cx: &Context,
    instance: DisasterInstance,
    operations: Vec<DisasterOperation>,
) -> Result<Observed> {
    let config = cx
        .hub::<DisasterConfig>()
        .get(&instance.spec.config)
        .await?;
    let must_stop = instance.cluster_to_stop().is_some();
    let is_back = must_stop && config.as_ref().is_some_and(DisasterConfig::is_ready);
    // Not while an operation moves the application, or waits for its turn while a lost cluster is asked in vain.
    let mut applications: Option<[_; 2]> = None;
    let is_idle = instance.roles().is_some() && queue::next(&operations).is_none();
    // Every step of a sync wakes the instance, and most of them need no look at the clusters.
    let periodic = is_idle && cx.is_due(cx.settings().instance_interval);
    if let Some((primary, secondary)) = instance.roles()
        && is_idle
        && (periodic || is_back || may_drift(&instance))
    {
        let look = |cluster, depth| {
            application::look(cx, cluster, &instance, &instance.spec.namespaces, depth)
        };
        let depth = if must_stop {
            Depth::Pods
        } else {
            Depth::Standby
        };
        applications = Some(
            futures::future::join(look(primary, Depth::Replicas), look(secondary, depth))
                .await
                .into(),
        );
    }
    let mut policies = Vec::new();
    for part in [Part::Resources, Part::Data] {
        let name = config.as_ref().and_then(|it| instance.policy(it, part));
        policies.extend(cx.named::<DisasterPolicy>(name).await?);
    }
    let mut rivals = None;
    if overlap::is_due(&instance, applications.is_some(), cx.now()) {
        let unreachable = matches!(&applications, Some([Seen::Unknown(_), _]));
        let may_ask = !unreachable && queue::next(&operations).is_none();
        rivals = Box::pin(earlier_instances(cx, &instance, config.as_ref(), may_ask)).await?;
    }
    let syncs = instance_syncs::read(cx, &instance).await?;
    let mut standby = None;
    if is_due(&instance, &syncs, &operations, periodic) {
        let is_lost = matches!(&applications, Some([Seen::Unknown(_), _]))
            || !config.as_ref().is_some_and(DisasterConfig::is_ready);
        let refresh = if is_lost {
            Refresh::Never
        } else {
            Refresh::Outdated
        };
        standby = tokio::select! {
            biased;
            report = recoverable::check(cx, &instance, &syncs, refresh) => report?,
            urgent = Box::pin(until_urgent(cx, &instance)) => urgent.map(|()| None)?,
        };
    }
    let (data, mut velero_version) = (&syncs.data.status, None);
    if let Some(run) = &data.last_success
        && data.volumes.iter().any(|it| it.backup_hook)
    {
        let source = cx
            .unwatched()
            .hub::<Cluster>()
            .get(&run.source_cluster)
            .await?;
        velero_version = source.and_then(|it| it.status?.velero_version);
    }
    Ok(Observed {
        contention: contention(cx, &instance).await?,
        settings: cx.settings(),
        instance,
        config,
        policies,
        syncs,
        operations,
        applications,
        rivals,
        standby,
        former_roles: None,
        velero_version,
    })
}

/// It only serves a prediction, so the cache answers.
pub(crate) async fn contention(cx: &Context, instance: &DisasterInstance) -> Result<Contention> {
    let all = cx
        .unwatched()
        .cached()
        .own::<DataSync>(&cx.process().namespace);
    let mut contention = Contention::default();
    for other in all.shared().list("").await? {
        contention.count(instance, &other, cx.now());
    }
    Ok(contention)
}

/// Ends when a failover waits for its turn: a slow check of the standby must not delay that.
async fn until_urgent(cx: &Context, instance: &DisasterInstance) -> Result<()> {
    loop {
        tokio::time::sleep(Duration::from_secs(1)).await;
        if is_urgent(&operations(cx, instance).await?) {
            return Ok(());
        }
    }
}

/// None while its clusters are not known. `may_ask`: whether there is time to wait for a cluster that may be lost.
async fn earlier_instances(
    cx: &Context,
    instance: &DisasterInstance,
    config: Option<&DisasterConfig>,
    may_ask: bool,
) -> Result<Option<EarlierInstances>> {
    let Some(own) = overlap::clusters(instance, config) else {
        return Ok(None);
    };
    // Else every instance would wake every other.
    let cx = &cx.unwatched();
    let mut earlier = cx.hub::<DisasterInstance>().list("").await?;
    earlier.retain(|other| overlap::precedes(other, instance));
    let mut instances = Vec::new();
    for other in earlier {
        let config = cx.hub::<DisasterConfig>().get(&other.spec.config).await?;
        let theirs = overlap::clusters(&other, config.as_ref());
        if theirs.is_some_and(|theirs| theirs.iter().any(|cluster| own.contains(cluster))) {
            instances.push(other);
        }
    }
    let contents = if overlap::needs_contents(instance, &instances)
        && may_ask
        && config.is_some_and(DisasterConfig::is_ready)
    {
        let read = application::contents(cx, own[0], &instance.spec.namespaces).await;
        read.map_or_else(|error| Seen::Unknown(error.into()), Seen::Present)
    } else {
        Seen::Unknown(format!("cluster {} has not been read yet", own[0]).into())
    };
    Ok(Some(EarlierInstances {
        instances,
        contents,
    }))
}

fn may_drift(instance: &DisasterInstance) -> bool {
    let drift = conditions::get(instance.conditions(), condition::ROLE_DRIFT);
    drift.is_none_or(|drift| drift.status == "True")
}

/// The operations on an instance, by the label that their reconciler gives them.
pub(crate) async fn operations(
    cx: &Context,
    instance: &DisasterInstance,
) -> Result<Vec<DisasterOperation>> {
    let api = cx.hub::<DisasterOperation>();
    let own = labelled(labels::INSTANCE, &instance.name_any());
    let mut all = api.list(&own).await?;
    // One whose label was taken off is not gone.
    if let Some(current) = instance.current_operation()
        && queue::holder(instance, &all).is_none()
    {
        all.extend(api.get(&current.name).await?);
    }
    all.retain(|operation| operation.spec.instance_name == instance.metadata.name);
    Ok(all)
}

async fn create_sync(
    cx: &Context,
    instance: &DisasterInstance,
    part: Part,
    trigger: Value,
) -> Result<()> {
    let (kind, name) = (kinds::sync(part), instance.name_any());
    let metadata = owned_by(instance, &kinds::sync_name(part, &name));
    let spec = json!({"instance": name, "trigger": trigger});
    let manifest = kind.manifest(json!({"metadata": metadata, "spec": spec}));
    cx.hub_json(kind).create(&manifest).await.map(drop)
}

/// Merges `spec` into one of an instance's syncs.
pub(crate) async fn patch_sync(
    cx: &Context,
    instance: &str,
    part: Part,
    spec: &Value,
) -> Result<()> {
    let (name, patch) = (kinds::sync_name(part, instance), json!({"spec": spec}));
    cx.hub_json(kinds::sync(part)).merge(&name, &patch).await
}

/// The metrics of instances. The label is `name`, since Prometheus has its own `instance`.
pub(crate) fn export_metrics(
    instances: &[DisasterInstance],
    drills: &[DisasterDrill],
    now: Timestamp,
    figures: &mut Figures,
) {
    fn rpo(instance: &DisasterInstance) -> Option<&Rpo> {
        instance.status.as_ref()?.rpo.as_ref()
    }
    fn recoverable(instance: &DisasterInstance) -> Option<bool> {
        let known = conditions::get(instance.conditions(), condition::RECOVERABLE)?;
        // The application would start, and an upgrade must not fire the alerts on this.
        let would_start = known.status == "True" || known.reason == OBJECTS_NOT_CARRIED;
        (known.status != "Unknown").then_some(would_start)
    }
    let rpo_seconds =
        |i: &DisasterInstance| Some(now.duration_since(i.recovery_point()?).as_secs());
    let applications = instances.iter().map(|i| {
        // A drill that has failed keeps its reason.
        let passed = drills.iter().filter_map(|drill| {
            let status = drill.status.as_ref().filter(|s| s.reason.is_none())?;
            let covers = status.instance_restore_modes.contains_key(&i.name_any());
            covers.then_some(status.completion_time.as_ref()?.0)
        });
        Application {
            metadata: &i.metadata,
            is_protected: i.state() == FsmState::Protected && recoverable(i) != Some(false),
            rpo_seconds: rpo_seconds(i),
            last_verified: passed.max(),
        }
    });
    figures.applications("testudo", &Vec::from_iter(applications));
    let states = instances.iter().map(|i| {
        (
            metrics::labels([("name", &i.name_any()), ("state", i.state().as_str())]),
            1,
        )
    });
    figures.gauge(
        "testudo_instance_state",
        "1 for the current state of a DisasterInstance",
        states,
    );
    let mut gauge = |name, help, value: &dyn Fn(&DisasterInstance) -> Option<i64>| {
        let samples = instances
            .iter()
            .filter_map(|i| Some((metrics::labels([("name", &i.name_any())]), value(i)?)));
        figures.gauge(name, help, samples);
    };
    gauge(
        "testudo_instance_protected",
        "1 if the DisasterInstance is Protected",
        &|i| Some((i.state() == FsmState::Protected).into()),
    );
    gauge(
        "testudo_instance_recoverable",
        "1 if a failover would start the application, 0 if the condition Recoverable names a problem",
        &|i| recoverable(i).map(i64::from),
    );
    gauge(
        "testudo_instance_role_drift",
        "1 if the application is not running on the primary cluster only",
        &|i| {
            Some(conditions::is_true(&i.status.as_ref()?.conditions, condition::ROLE_DRIFT).into())
        },
    );
    gauge(
        "testudo_instance_rpo_seconds",
        "Age of the standby's recovery point",
        &rpo_seconds,
    );
    gauge(
        "testudo_instance_rpo_worst_seconds",
        "Maximum age of the recovery point in the sync history",
        &|i| rpo(i)?.worst_seconds,
    );
    gauge(
        "testudo_instance_rpo_trend",
        "RPO trend: 1 worsening, 0 stable, -1 improving",
        &|i| {
            Some(match rpo(i)?.trend? {
                Trend::Improving => -1,
                Trend::Stable => 0,
                Trend::Worsening => 1,
            })
        },
    );
}
