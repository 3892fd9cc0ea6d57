//! Reads an application from a workload cluster.

use std::collections::BTreeSet;
use std::sync::Mutex;

use farshore_common::inventory::Resource;
use farshore_common::kind::Kind;
use farshore_common::object::{is_deleted, matches};
use farshore_common::users::UserRanges;
use farshore_common::{Cause, CauseKind, Seen};
use farshore_runtime::frame::lock;
use farshore_testudo_api::instance::DisasterInstance;
use farshore_testudo_api::meta::labels;
use farshore_testudo_api::{AppRestore, names};
use farshore_testudo_core::app_restore::Target;
use farshore_testudo_core::application::{
    Application, Automation, FurtherKinds, ListedKind, Unusable, WorkloadKind,
};
use farshore_testudo_core::instance::overlap::Contents;
use farshore_testudo_core::kinds::{self, AUTOSCALER, DEFINITION};
use farshore_testudo_core::other_engines::{self, SERVICES, VmRoutes};
use farshore_testudo_core::sync::last;
use futures::future::{BoxFuture, join_all, try_join, try_join_all};
use kube::ResourceExt;
use kube::api::ObjectMeta;
use serde::Deserialize;
use serde_json::Value;

use crate::{ClusterClient, Context, Result, served};

/// How much of it is read.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Depth {
    /// The workloads that have replicas, the PVCs, and the source pods of a last sync.
    Replicas,
    /// These and all pods, of which a standby should have none.
    Standby,
    /// All workloads, pods and PVCs.
    Workloads,
    /// These, and all automation and autoscalers.
    Pods,
}

/// What the instance selects in these namespaces; Unknown unless all of it could be read.
pub(crate) fn look<'a>(
    cx: &'a Context,
    cluster: &'a str,
    instance: &'a DisasterInstance,
    namespaces: &'a [String],
    depth: Depth,
) -> BoxFuture<'a, Seen<Application>> {
    Box::pin(async move {
        let read = read(cx, cluster, instance, namespaces, depth).await;
        read.map_or_else(|error| Seen::Unknown(error.into()), Seen::Present)
    })
}

async fn read(
    cx: &Context,
    cluster: &str,
    instance: &DisasterInstance,
    namespaces: &[String],
    depth: Depth,
) -> Result<Application> {
    let remote = cx.unwatched().cluster(cluster).await;
    let kinds: &[_] = match depth {
        Depth::Replicas | Depth::Standby => &WorkloadKind::SCALED,
        Depth::Workloads | Depth::Pods => &WorkloadKind::BASIC,
    };
    let mut further = further_kinds(&remote, Some(instance)).await?;
    let mut application = Application::default();
    for namespace in namespaces {
        // To an API server the empty name means all namespaces.
        if namespace.is_empty() {
            continue;
        }
        let list = |kind| list(&remote, kind, namespace);
        let (basic, others) = try_join(
            try_join_all(Vec::from_iter(kinds.iter().map(|kind| list(kind.api())))),
            further_workloads(&remote, &mut further, namespace),
        )
        .await?;
        let basic = (kinds.iter().zip(basic))
            .flat_map(|(&kind, objects)| objects.into_iter().map(move |object| (kind, object)));
        let workloads: Vec<_> = basic.chain(others).collect();
        // The absence of pods counts only after their workloads were seen held.
        let selector = match depth {
            Depth::Replicas => format!(
                "{}={}",
                labels::TRAFFICLESS_RUN,
                last::run(&instance.name_any())
            ),
            Depth::Standby | Depth::Workloads | Depth::Pods => String::new(),
        };
        let pods = remote.view(kinds::POD, namespace);
        let claims = remote.view(kinds::PERSISTENT_VOLUME_CLAIM, namespace);
        let (mut pods, claims) = try_join(pods.list(&selector), claims.list("")).await?;
        pods.retain(|pod| !other_engines::is_their_pod(pod, &claims));
        application.add_claims(&claims);
        application.add(instance.spec.label_selector.as_ref(), &workloads, &pods);
        if depth == Depth::Pods {
            let read = add_automation(cx, &remote, instance, &further, namespace, &mut application);
            let failure = Box::pin(read).await.err();
            application.automation_unread = application.automation_unread.take().or(failure);
            match remote.json(AUTOSCALER, namespace).look_all("").await {
                Seen::Present(autoscalers) => application.add_autoscalers(&autoscalers),
                Seen::Unknown(why) if why.kind != CauseKind::Forbidden => return Err(why.into()),
                Seen::Unknown(_) | Seen::Absent => application.autoscalers_unread = true,
            }
        }
    }
    application.unusable = further.unusable;
    Ok(application)
}

/// A kind in `holdKinds` is a workload instead. One kind that cannot be listed does not hide the others.
async fn add_automation(
    cx: &Context,
    cluster: &ClusterClient,
    instance: &DisasterInstance,
    further: &FurtherKinds,
    namespace: &str,
    application: &mut Application,
) -> Result<(), Cause> {
    let (served, table) = (
        served::kinds(cx, cluster, served::USUAL_AGE).await?,
        served::table(cx).await,
    );
    let is_workload = |it: &Resource| {
        (further.usable.iter()).any(|kind| kinds::group_resource(kind.api()) == it.name())
    };
    let resources = Vec::from_iter(served.holdable.iter().filter(|it| !is_workload(it)));
    let mut lists = Vec::new();
    for resource in &resources {
        let objects = cluster.of_kind(resource, namespace);
        lists.push(async move { objects.list_if_served("").await });
    }
    let lists = join_all(lists).await;
    let (selector, mut outcome) = (instance.spec.label_selector.as_ref(), Ok(()));
    let mut of_vms = Some(VmRoutes::default());
    if let Some(kind) = other_engines::vm_kind(&served) {
        let at = resources.iter().position(|it| it.name() == SERVICES);
        let services = at.and_then(|at| lists[at].as_deref().ok());
        match cluster.of_kind(kind, namespace).list_if_served("").await {
            Ok(vms) => of_vms = Some(VmRoutes::new(&vms, services.unwrap_or_default())),
            Err(error) => (of_vms, outcome) = (None, Err(Cause::from(error))),
        }
    }
    for (resource, list) in resources.into_iter().zip(lists) {
        let own = list
            .iter()
            .flatten()
            .filter(|it| !is_deleted(*it) && selector.is_none_or(|own| matches(own, *it)));
        for object in own {
            let fields = table.held_fields(&resource.name(), object);
            if fields.is_empty() {
                continue;
            }
            let mut read = Automation::read(resource, &fields, object);
            match &of_vms {
                Some(routes) if routes.has(&table, &resource.name(), object) => {
                    // Site Recovery releases only its own hold.
                    if read.release.is_none() {
                        continue;
                    }
                    read.hold = None;
                }
                // It may be a VM's. What Testudo has held is still released.
                None if table.get(&resource.name()).hold.is_empty() => read.hold = None,
                _ => {}
            }
            application.automation.push(read);
        }
        outcome = outcome.and(list.map(drop).map_err(Cause::from));
    }
    outcome
}

async fn list(cluster: &ClusterClient, kind: Kind, namespace: &str) -> Result<Vec<Value>> {
    cluster.json(kind, namespace).list("").await
}

/// Adds the workloads of further kinds to what a restore knows of its target.
pub(crate) async fn add_further(
    cx: &Context,
    cluster: &ClusterClient,
    restore: &AppRestore,
    namespaces: &[String],
    target: &mut Target,
) -> Result<()> {
    let has = |key: &str, name: &str| restore.labels().get(key) == Some(&names::label(name));
    let instances = cx.hub::<DisasterInstance>().unwatched().list("").await?;
    let instance = instances.iter().find(|instance| {
        let name = instance.name_any();
        has(labels::INSTANCE, &name) || has(labels::OWNER_NAME, &names::resource_sync(&name))
    });
    target.further_kinds = further_kinds(cluster, instance).await?;
    for namespace in namespaces {
        let found = further_workloads(cluster, &mut target.further_kinds, namespace).await?;
        let held = found.into_iter().filter(|(kind, w)| kind.holds(w));
        (target.workloads).extend(held.map(|(kind, w)| (kind.api(), kind.normalized(w))));
    }
    Ok(())
}

/// The optional kinds, and the `holdKinds` of this instance as a cluster defines them.
pub(crate) async fn further_kinds(
    cluster: &ClusterClient,
    instance: Option<&DisasterInstance>,
) -> Result<FurtherKinds> {
    let mut found = FurtherKinds::optional();
    for entry in instance.iter().flat_map(|it| &it.spec.hold_kinds) {
        let resource = &entry.resource;
        let is_known = |kind: &WorkloadKind| kinds::group_resource(kind.api()) == *resource;
        if found.usable.iter().any(is_known) {
            continue;
        }
        let listed = match cluster.json(DEFINITION, "").look(resource).await {
            Seen::Present(definition) => ListedKind::of(entry, &definition, intern),
            Seen::Absent => Err(Unusable::NotDefined(resource.clone())),
            Seen::Unknown(why) => return Err(why.into()),
        };
        match listed {
            Ok(listed) => found.usable.push(WorkloadKind::Listed(listed)),
            Err(unusable) => found.unusable.push(unusable),
        }
    }
    Ok(found)
}

/// The objects of the usable kinds in a namespace. A kind that is not served is no longer usable. Nor is one of
/// `holdKinds` whose permission you have not granted.
async fn further_workloads(
    cluster: &ClusterClient,
    kinds: &mut FurtherKinds,
    namespace: &str,
) -> Result<Vec<(WorkloadKind, Value)>> {
    let mut all = Vec::new();
    let look = |kind: WorkloadKind| async move {
        let objects = cluster.json(kind.api(), namespace);
        (kind, objects.look_if_served("").await)
    };
    let looks = Vec::from_iter(kinds.usable.drain(..).map(look));
    for (kind, seen) in join_all(looks).await {
        let is_listed = matches!(kind, WorkloadKind::Listed(_));
        match seen {
            Seen::Present(objects) => {
                all.extend(objects.into_iter().map(|object| (kind, object)));
                kinds.usable.push(kind);
            }
            Seen::Absent => {}
            Seen::Unknown(why) if is_listed && why.kind == CauseKind::Forbidden => {
                kinds.unusable.push(Unusable::Forbidden(kind));
            }
            Seen::Unknown(why) => return Err(why.into()),
        }
    }
    Ok(all)
}

/// A [`Kind`] has static names. Each name of a listed kind is leaked once.
fn intern(name: &str) -> &'static str {
    static NAMES: Mutex<BTreeSet<&'static str>> = Mutex::new(BTreeSet::new());
    let mut names = lock(&NAMES);
    let kept = names.get(name).copied();
    let kept = kept.unwrap_or_else(|| name.to_owned().leak());
    names.insert(kept);
    kept
}

/// The workloads, pods and PVCs of these namespaces, whoever selects them.
pub(crate) async fn contents(
    cx: &Context,
    cluster: &str,
    namespaces: &[String],
) -> Result<Contents> {
    let remote = cx.cluster(cluster).await;
    let mut all = Contents::default();
    for namespace in namespaces.iter().filter(|name| !name.is_empty()) {
        for kind in WorkloadKind::BASIC {
            all.workloads
                .extend(list(&remote, kind.api(), namespace).await?);
        }
        let pods = remote.view(kinds::POD, namespace);
        all.pods.append(&mut pods.list("").await?);
        let claims = remote.view(kinds::PERSISTENT_VOLUME_CLAIM, namespace);
        all.claims.append(&mut claims.list("").await?);
        let mut optional = FurtherKinds::optional();
        let found = further_workloads(&remote, &mut optional, namespace).await?;
        let held = found.into_iter().filter(|(kind, w)| kind.holds(w));
        all.workloads.extend(held.map(|(_, workload)| workload));
    }
    Ok(all)
}

/// The user ranges of those of these namespaces that have any.
pub(crate) async fn user_ranges(
    cx: &Context,
    cluster: &str,
    namespaces: &[String],
) -> Result<Vec<UserRanges>> {
    let objects = cx.cluster(cluster).await.json(kinds::NAMESPACE, "");
    let mut all = Vec::new();
    for namespace in namespaces.iter().filter(|name| !name.is_empty()) {
        let found = objects.get(namespace).await?;
        all.extend(found.and_then(|found| UserRanges::read(&found)));
    }
    Ok(all)
}

/// All namespaces of a cluster.
pub(crate) async fn namespaces(cx: &Context, cluster: &str) -> Seen<Vec<ObjectMeta>> {
    #[derive(Clone, Deserialize)]
    struct Namespace {
        metadata: ObjectMeta,
    }
    let remote = cx.cluster(cluster).await;
    let all = remote.view::<Namespace>(kinds::NAMESPACE, "");
    all.look_some("", |it| Some(it.metadata)).await
}
