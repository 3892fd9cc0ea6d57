//! A test failover of Site Recovery or Ramen, or a drill of Testudo.

use std::collections::{BTreeMap, BTreeSet};

use farshore_common::kind::NAMESPACE;
use farshore_common::names::derived;
use farshore_common::points::Point;
use farshore_common::{meta, object, spelling, words};
use farshore_ramen_api::test::{self as ramen, DRTestSpec};
use farshore_ramen_api::{DRPlacementControl, DRTest};
use farshore_site_recovery_api::test_failover::{self as site_recovery, TestFailoverSpec};
use farshore_site_recovery_api::{ProtectionGroup, ProtectionRequest, TestFailover};
use farshore_testudo_api::drill::{DisasterDrillSpec, DrillState};
use farshore_testudo_api::operation::{self as testudo, OperationType};
use farshore_testudo_api::{DisasterDrill, DisasterGroup, DisasterInstance};
use farshore_testudo_core::drill;
use farshore_testudo_core::operation::drill_steps;
use serde_json::{Value, json};

use super::context::Context;
use super::points::{self, describe, not_found};
use super::proposal::{Blocker, BlockerKind, Proposal, Write};
use super::request::{self, Request};
use crate::action::Action;
use crate::board::kind::Kind;
use crate::board::objects::{id_of, namespace_of};
use crate::board::operations::{OperationRecord, TESTED_SPEC};
use crate::board::rows::Exposure;
use crate::board::{Health, HubObjects, tested_spec};
use crate::points::Selection;
use crate::site_lists::{Listing, SiteLists};
use crate::unprotected::{is_reserved, namespaces_of};

/// The lifetimes that both engines accept.
const TTL_SECONDS: std::ops::RangeInclusive<i32> = 60..=604_800;
const SUFFIX: &str = "-drill";

/// Starts a copy of a workload beside production.
#[derive(Clone, Debug, Default)]
pub struct Test {
    /// Of a group of VMs, an instance, a group of instances or an application.
    pub id: String,
    /// In place of the present data.
    pub point: Option<Selection>,
    pub no_isolation: bool,
    /// Not for Testudo, whose copy stays until it is cleaned up.
    pub ttl_seconds: Option<i32>,
    /// Site Recovery: the names of the VMs to test. Empty for all.
    pub vms: Vec<String>,
    /// Testudo: the namespace of the copy of each protected one. One that is left out gets its name with `-drill`.
    pub namespace_mapping: BTreeMap<String, String>,
    /// The answers to [`Self::listings`].
    pub sites: SiteLists,
}

impl Test {
    /// The namespaces of the clusters on which a drill would create its own. The other engines need nothing.
    pub fn listings(&self, objects: &HubObjects) -> Vec<Listing> {
        let mut members = Vec::from_iter(objects.by_id::<DisasterInstance>(&self.id));
        if let Some(group) = objects.by_id::<DisasterGroup>(&self.id) {
            for name in group.spec.levels.iter().flatten() {
                members.extend(objects.find::<DisasterInstance>(namespace_of(group), name));
            }
        }
        let mut spec = DisasterDrillSpec::confirmed(BTreeMap::new());
        // The cluster does not depend on which point it is.
        spec.point = self.point.is_some().then(String::new);
        let new = DisasterDrill::new("", spec);
        let mut all = BTreeSet::new();
        for member in members {
            let cluster = drill::target(&new, member);
            all.extend(cluster.map(|cluster| Listing::all(cluster, NAMESPACE)));
        }
        all.into_iter().collect()
    }
}

/// The default namespace for the copy of a protected one.
fn drill_namespace(protected: &str) -> String {
    derived(protected, SUFFIX, farshore_common::LABEL_LIMIT)
}

pub(super) fn propose(cx: &Context, asked: &Test) -> Proposal {
    let mut proposal = Proposal::new(&asked.id, format!("Test {}", cx.reference(&asked.id)));
    if let Err(blocker) = fill(cx, asked, &mut proposal) {
        proposal.blockers.push(blocker);
    }
    proposal
}

fn fill(cx: &Context, asked: &Test, proposal: &mut Proposal) -> Result<(), Blocker> {
    let (id, objects) = (asked.id.as_str(), cx.objects);
    let (kind, namespace, name) = Kind::split_id(id).ok_or_else(|| not_found(cx, id))?;
    check_options(kind, asked)?;
    // The copy can write to production.
    proposal.destructive = asked.no_isolation;
    let mut point = None;
    if let Some(selection) = &asked.point {
        let workload = points::workload(cx, id)?;
        let found = points::select(&workload, id, selection, &[])?;
        if kind == Kind::DisasterInstance {
            proposal.warnings.extend(workload.notes(&found.name));
        }
        point = Some(found);
    }
    let point = point.as_ref();
    if let Some(group) = objects.by_id::<ProtectionGroup>(id) {
        test_group(cx, asked, group, point, proposal)?;
    } else if let Some(drpc) = objects.by_id::<DRPlacementControl>(id) {
        test_application(cx, asked, drpc, proposal)?;
    } else if let Some(instance) = objects.by_id::<DisasterInstance>(id) {
        let spec = DisasterDrillSpec::of_instance(name, BTreeMap::new());
        drill(cx, asked, spec, &[instance], point, proposal)?;
    } else if let Some(group) = objects.by_id::<DisasterGroup>(id) {
        let mut members = Vec::new();
        for member in group.spec.levels.iter().flatten() {
            let missing = || not_found(cx, &Kind::DisasterInstance.id(namespace, member));
            members.push(objects.find(namespace, member).ok_or_else(missing)?);
        }
        let spec = DisasterDrillSpec {
            group_name: Some(name.into()),
            ..DisasterDrillSpec::confirmed(BTreeMap::new())
        };
        drill(cx, asked, spec, &members, None, proposal)?;
    } else {
        return Err(not_found(cx, id));
    }
    Ok(())
}

fn check_options(kind: Kind, asked: &Test) -> Result<(), Blocker> {
    let is_testudo = matches!(kind, Kind::DisasterInstance | Kind::DisasterGroup);
    let (field, why) = if !asked.vms.is_empty() && kind != Kind::ProtectionGroup {
        ("vms", "Only the test of a group of VMs can select VMs.")
    } else if asked.ttl_seconds.is_some() && is_testudo {
        (
            "ttlSeconds",
            "A drill has no lifetime. It runs until you clean it up.",
        )
    } else if asked
        .ttl_seconds
        .is_some_and(|ttl| !TTL_SECONDS.contains(&ttl))
    {
        (
            "ttlSeconds",
            "The lifetime must be between 1 minute and 7 days.",
        )
    } else if asked.point.is_some() && kind == Kind::DisasterGroup {
        (
            "point",
            "Each instance of a group has its own points. Test one of them.",
        )
    } else {
        return Ok(());
    };
    Err(Blocker::invalid(field, why))
}

/// The site of a workload's copy, which must be usable.
fn check_site(cx: &Context, id: &str, point: Option<&Point>, proposal: &mut Proposal) -> String {
    let subject = cx.subject(id);
    let standby = subject.and_then(|subject| subject.standby_cluster.clone());
    let Some(site) = point.map(|point| point.site.clone()).or(standby) else {
        return "the standby".into();
    };
    let unusable = cx
        .board
        .unusable(subject.map_or("", |subject| &subject.pair));
    if let Some(found) = unusable.into_iter().find(|found| found.cluster == site) {
        let unreachable = || format!("Cluster {site} is unreachable, and the test runs there.");
        let blocker = Blocker::conflict(found.rejection.unwrap_or_else(unreachable));
        if !proposal.blockers.contains(&blocker) {
            proposal.blockers.push(blocker);
        }
    }
    site
}

fn not_cleaned_up(cx: &Context, test: &str, workload: &str) -> Blocker {
    let why = format!("{} has not been cleaned up.", cx.reference(test));
    Blocker::conflict(why).then(Action::CleanUp {
        id: workload.into(),
    })
}

/// The equal test that a request joins. One that has its result is not joined, because that would pass for a new result.
fn joined<'a, K: Request + OperationRecord>(
    cx: &Context<'a>,
    namespace: &'a str,
    spec: &Value,
    workload: &str,
) -> Result<Option<&'a K>, Blocker> {
    let Some(test) = request::running::<K>(cx.objects, namespace, spec) else {
        return Ok(None);
    };
    let health = test
        .details()
        .map(|details| details.operation.verdict.health);
    if health == Some(Health::Busy) {
        return Ok(Some(test));
    }
    Err(not_cleaned_up(cx, &id_of(test), workload))
}

/// Adds the write, if the hub would accept it.
fn create<K: Request>(
    cx: &Context,
    new: Value,
    purpose: &str,
    proposal: &mut Proposal,
) -> Result<(), Blocker> {
    match points::dry_run::<K>(cx, &new)? {
        Some(warnings) => proposal.warnings.extend(warnings),
        None => *proposal = std::mem::take(proposal).joining(object::name(&new)),
    }
    proposal.writes.push(Write::Create(new));
    let id = proposal.subject.clone();
    proposal.next = Some(Action::CleanUp { id }.because(purpose));
    Ok(())
}

fn test_group(
    cx: &Context,
    asked: &Test,
    group: &ProtectionGroup,
    point: Option<&Point>,
    proposal: &mut Proposal,
) -> Result<(), Blocker> {
    let (namespace, name) = meta::namespace_and_name(&group.metadata);
    let site = check_site(cx, &asked.id, point, proposal);
    if let Some(point) = point {
        proposal.title += &format!(" from {}", describe(cx, point));
    }
    proposal.steps.push(format!(
        "Start test VMs in a new namespace on {site}. Production keeps running."
    ));
    check_members(cx, asked, proposal)?;
    let mut spec = TestFailoverSpec::new(name);
    spec.point = point.map(|point| point.name.clone());
    spec.vm_names.clone_from(&asked.vms);
    spec.ttl_seconds = asked.ttl_seconds.unwrap_or(spec.ttl_seconds);
    if asked.no_isolation {
        spec.network_isolation = site_recovery::NetworkIsolation::None;
        proposal.warnings.push(
            "The test VMs are not isolated. They can reach production, with the identities of the original VMs.".into(),
        );
    }
    joined::<TestFailover>(cx, namespace, &json!(spec), &asked.id)?;
    let mut annotations = spec.point_annotations();
    annotations.insert(TESTED_SPEC.into(), tested_spec(&group.spec));
    let mut new = request::new::<TestFailover>(cx.objects, namespace, (name, "test"), spec);
    new["metadata"]["annotations"] = json!(annotations);
    let purpose = "The test VMs stay until they expire, unless you remove them.";
    create::<TestFailover>(cx, new, purpose, proposal)
}

/// What the webhook does not check.
fn check_members(cx: &Context, asked: &Test, proposal: &mut Proposal) -> Result<(), Blocker> {
    let mut rows = cx.board.groups.iter();
    let Some(row) = rows.find(|row| row.subject.id == asked.id) else {
        return Ok(());
    };
    let mut vms = Vec::from_iter(cx.board.vms.iter().filter(|vm| {
        vm.subject.namespace == row.subject.namespace
            && vm.group.as_ref() == Some(&row.subject.name)
    }));
    let names = Vec::from_iter(vms.iter().filter_map(|vm| vm.vm.rsplit('/').next()));
    // Without the permission to list requests, no member is known.
    if !names.is_empty()
        && let Some(vm) = asked.vms.iter().find(|vm| !names.contains(&vm.as_str()))
    {
        let why = format!(
            "The group has no VM {vm} {}.",
            spelling::choices(vm, &names)
        );
        return Err(Blocker::new(BlockerKind::NotFound, why).at("vms"));
    }
    // A point needs no replica.
    if asked.point.is_some() {
        return Ok(());
    }
    if !asked.vms.is_empty() {
        vms.retain(|vm| {
            asked
                .vms
                .iter()
                .any(|name| vm.vm.rsplit('/').next() == Some(name.as_str()))
        });
    }
    if vms.iter().any(|vm| vm.split_brain.is_some()) {
        let why = "A VM of the group is in split brain. Resolve that first.";
        let id = asked.id.clone();
        let blocker = Blocker::conflict(why).then(Action::Explain { id });
        proposal.blockers.push(blocker);
    } else if vms
        .iter()
        .any(|vm| vm.subject.exposure == Exposure::Everything)
    {
        let warning = "The standby has no usable replica of every VM yet. The test needs one.";
        proposal.warnings.push(warning.into());
    }
    Ok(())
}

fn test_application(
    cx: &Context,
    asked: &Test,
    drpc: &DRPlacementControl,
    proposal: &mut Proposal,
) -> Result<(), Blocker> {
    let (namespace, name) = meta::namespace_and_name(&drpc.metadata);
    if let Some(why) = ramen::refusal(drpc) {
        let why = format!("Application {name} cannot be tested. {why}");
        return Err(Blocker::conflict(why));
    }
    let site = check_site(cx, &asked.id, None, proposal);
    let start = match drpc.spec.kube_object_protection {
        Some(_) => "Restore its captured resources there, and wait until the pods are ready.",
        None => "Start no workload, because its resources are not captured (volumes only).",
    };
    proposal.steps = vec![
        format!("Clone its latest snapshots into new namespaces on {site}."),
        start.into(),
    ];
    let mut spec = DRTestSpec::new(name);
    spec.ttl_seconds = asked.ttl_seconds;
    if asked.no_isolation {
        spec.network_isolation = ramen::NetworkIsolation::None;
    }
    proposal.warnings.push(isolation_of_pods(asked));
    joined::<DRTest>(cx, namespace, &json!(spec), &asked.id)?;
    let mut new = request::new::<DRTest>(cx.objects, namespace, (name, "test"), spec);
    new["metadata"]["annotations"][TESTED_SPEC] = tested_spec(&drpc.spec).into();
    let purpose = "The copy stays until it expires, unless you remove it.";
    create::<DRTest>(cx, new, purpose, proposal)
}

fn isolation_of_pods(asked: &Test) -> String {
    if asked.no_isolation {
        return "The copy is not isolated. It has the application's Secrets, and can reach production.".into();
    }
    "The copy has the application's Secrets. It is isolated only if the cluster enforces NetworkPolicies.".into()
}

/// `spec` names the instance or the group, whose instances are `members`.
fn drill(
    cx: &Context,
    asked: &Test,
    mut spec: DisasterDrillSpec,
    members: &[&DisasterInstance],
    point: Option<&Point>,
    proposal: &mut Proposal,
) -> Result<(), Blocker> {
    let (_, namespace, name) = Kind::split_id(&asked.id).ok_or_else(|| not_found(cx, &asked.id))?;
    proposal.title += " with a drill";
    spec.namespace_mapping = mapping(asked, members)?;
    spec.point = point.map(|point| point.name.clone());
    if asked.no_isolation {
        spec.network_isolation = Some(testudo::NetworkIsolation::None);
    }
    let mut sites = BTreeSet::new();
    for member in members {
        if let Some(why) = member.outdated_operator(OperationType::Drill, false) {
            return Err(Blocker::conflict(why));
        }
        sites.insert(check_site(cx, &id_of(*member), point, proposal));
    }
    proposal.steps.push(format!(
        "Restore {} into {} on {}, and start that copy.",
        point.map_or("its last backups".into(), |point| describe(cx, point)),
        words::list(&Vec::from_iter(spec.namespace_mapping.values())),
        words::list(&Vec::from_iter(sites)),
    ));
    proposal.warnings.push(isolation_of_pods(asked));
    if joined::<DisasterDrill>(cx, namespace, &json!(spec), &asked.id)?.is_none() {
        let refusals = drill_refusals(
            cx,
            &asked.sites,
            &DisasterDrill::new(name, spec.clone()),
            members,
        );
        // The first blocker becomes the error of a request, so wrong input comes first.
        proposal.blockers.splice(0..0, refusals);
    }
    let mut new = request::new::<DisasterDrill>(cx.objects, namespace, (name, "drill"), spec);
    if let Some(instance) = cx.objects.by_id::<DisasterInstance>(&asked.id) {
        new["metadata"]["annotations"][TESTED_SPEC] = tested_spec(&instance.spec).into();
    }
    create::<DisasterDrill>(cx, new, "The copy stays until you remove it.", proposal)
}

fn mapping(
    asked: &Test,
    members: &[&DisasterInstance],
) -> Result<BTreeMap<String, String>, Blocker> {
    let protected = members.iter().flat_map(|member| &member.spec.namespaces);
    let mut all = BTreeMap::from_iter(protected.map(|name| (name.clone(), drill_namespace(name))));
    for (from, to) in &asked.namespace_mapping {
        if !all.contains_key(from) {
            let choices = spelling::choices(from, all.keys());
            let why = format!("Namespace {from} is not protected by this instance {choices}.");
            return Err(Blocker::invalid("namespaceMapping", why));
        }
        all.insert(from.clone(), to.clone());
    }
    Ok(all)
}

/// The operator's own checks. Testudo has no webhook, so a drill that fails them would be created, and stay on record.
fn drill_refusals(
    cx: &Context,
    sites: &SiteLists,
    new: &DisasterDrill,
    members: &[&DisasterInstance],
) -> Vec<Blocker> {
    let (config, mut all) = (drill::config(&new.spec), Vec::new());
    for member in members {
        all.extend(drill_steps::state_error(member, &config).map(Blocker::conflict));
        let Some(cluster) = drill::target(new, member) else {
            continue;
        };
        let known = known_namespaces(cx, cluster);
        let listed = sites.index(cluster, NAMESPACE).unwrap_or_default();
        // The namespace of an earlier drill is refused below, with the way to remove it.
        let is_unrelated = |name: &str| {
            listed.keys().any(|(_, found)| *found == name)
                && drill_with(cx, cluster, name).is_none()
        };
        let exists = |name: &str| is_reserved(name) || known.contains(name) || is_unrelated(name);
        let mut errors = drill_steps::mapping_errors(member, &config, cluster, exists);
        for (from, to) in drill_steps::mapping(member, &config) {
            let field = format!("namespaceMapping.{from}");
            if let Some(why) = errors.remove(&from) {
                all.push(Blocker::invalid(&field, why));
            } else if let Some(other) = drill_with(cx, cluster, &to) {
                let why = format!(
                    "{} has namespace {to}, and has not been cleaned up.",
                    cx.reference(&id_of(other))
                );
                let id = id_of(other);
                all.push(
                    Blocker::conflict(why)
                        .at(&field)
                        .then(Action::CleanUp { id }),
                );
            }
        }
    }
    all
}

/// The earlier drill that has a namespace on a cluster, or is about to create it.
fn drill_with<'a>(cx: &Context<'a>, cluster: &str, namespace: &str) -> Option<&'a DisasterDrill> {
    cx.objects.all::<DisasterDrill>().find(|drill| {
        let status = drill.status.as_ref();
        let is_there = match status.and_then(|status| status.state) {
            None | Some(DrillState::Pending | DrillState::Ready) => drill.spec.confirmed,
            Some(_) => {
                status.is_some_and(|status| status.clusters.iter().any(|own| own == cluster))
            }
        };
        is_there
            && drill
                .spec
                .namespace_mapping
                .values()
                .any(|own| own == namespace)
    })
}

/// The namespaces that protected workloads have on a cluster. They are known also to a user who cannot read it.
fn known_namespaces(cx: &Context, cluster: &str) -> BTreeSet<String> {
    let subjects = cx.board.instances.iter().map(|row| &row.subject);
    let subjects = subjects
        .chain(cx.board.applications.iter().map(|row| &row.subject))
        .chain(cx.board.vms.iter().map(|row| &row.subject));
    let mut all = BTreeSet::new();
    for subject in subjects {
        let sites = [&subject.active_cluster, &subject.standby_cluster];
        if !sites.iter().any(|site| site.as_deref() == Some(cluster)) {
            continue;
        }
        if let Some(instance) = cx.objects.by_id::<DisasterInstance>(&subject.id) {
            all.extend(instance.spec.namespaces.iter().cloned());
        } else if let Some(drpc) = cx.objects.by_id::<DRPlacementControl>(&subject.id) {
            all.extend(namespaces_of(drpc));
        } else if let Some(vm) = cx.objects.by_id::<ProtectionRequest>(&subject.id) {
            all.insert(vm.spec.vm_namespace.clone());
        }
    }
    all
}
