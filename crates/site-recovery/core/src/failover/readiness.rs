//! Whether the processes and devices that a failover relies on are ready, and whether the target would admit the VMs.

use farshore_common::conditions::Truth;
use farshore_common::doubt::DOUBTED;
use farshore_common::text::shell;
use farshore_common::{Cause, Note, Problem, conditions, words};
use farshore_site_recovery_api::conditions::{request, resource};
use farshore_site_recovery_api::meta::{WORKLOAD_NAMESPACE, annotations, components, labels};
use farshore_site_recovery_api::protection_group::DesiredState;
use farshore_site_recovery_api::{DRBDResource, ProtectionRequest, VmRef};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;

use super::context::FailoverContext;
use super::evidence::kept_off;
use super::journal::Journal;
use super::observed::{Observed, Side, Unrenewed};
use super::unplanned;
use crate::drbd::node_report::EXPIRY;
use crate::drbd::{device_held, is_on_drained_node, released};
use crate::outside_group::{self, VMS_OUTSIDE_GROUP};
use crate::placement::{NODE_ELIGIBLE, reasons};
use crate::replication::is_stale;
use crate::{message, prevents_start, refs};

fn pods(cluster: &str, component: &str) -> String {
    format!(
        "kubectl --context {} -n {WORKLOAD_NAMESPACE} get pods -o wide -l {}={component}",
        shell(cluster),
        labels::COMPONENT
    )
}

fn cannot_fail_over(seen: &Observed) -> String {
    format!("Cannot fail over to {}", seen.target.cluster)
}

/// A node agent on this side that its workload manager reports as down.
pub(super) fn agent_down(seen: &FailoverContext, side: &Side) -> Option<Problem> {
    let resources = seen.vms.iter().map(|m| side.resource(&m.vm));
    let stale = resources.filter_map(|r| r.present().copied().filter(|r| is_stale(r)));
    let mut nodes: Vec<&String> = stale.filter_map(|r| r.spec.node_name.as_ref()).collect();
    nodes.sort();
    nodes.dedup();
    let cause = format!(
        "the drbd-node-agent on Node {} (cluster {}) is not reporting",
        words::list(&nodes),
        side.cluster
    );
    let command = pods(&side.cluster, components::DRBD_NODE_AGENT);
    (!nodes.is_empty()).then(|| Problem::new(cannot_fail_over(seen), cause).run(command))
}

/// The process that has not been seen to renew its Lease for the longest time, and whether it counts as down. Nothing is
/// required where nothing runs that could be stopped.
pub(super) fn no_sign_of_life(seen: &Observed) -> Option<(Problem, bool)> {
    let in_place = seen.request.point().is_some() && seen.any_flipped();
    let active = if in_place { &seen.target } else { &seen.source };
    let runs = active.mirror.present()?.spec.desired_state == DesiredState::Running;
    let Unrenewed {
        cluster,
        node,
        error,
        waited,
    } = seen
        .unrenewed
        .iter()
        .filter(|_| runs)
        .max_by_key(|u| u.waited)?;
    let (process, component) = match node {
        Some(node) => (
            format!("the drbd-node-agent on Node {node} (cluster {cluster})"),
            components::DRBD_NODE_AGENT,
        ),
        None => (
            format!("the workload manager on {cluster}"),
            components::WORKLOAD_CONTROL_PLANE,
        ),
    };
    let cause = match error {
        Some(error) => format!("the Lease of {process} cannot be read ({error})"),
        None => format!("{process} is not renewing its Lease"),
    };
    let problem = Problem::new(cannot_fail_over(seen), cause).run(pods(cluster, component));
    Some((problem, *waited >= EXPIRY))
}

/// A claim, an anchor or a frontend on the target that is not ready.
pub(super) fn devices(seen: &FailoverContext) -> Option<Problem> {
    let needed = [
        resource::BACKING_READY,
        resource::METADATA_READY,
        resource::FRONTEND_READY,
    ];
    let lacks = |r: &DRBDResource| {
        let all = &r.status.as_ref()?.conditions;
        let mut found = needed
            .iter()
            .filter_map(|type_| conditions::get(all, type_));
        // With `force`, the other VMs of a lost site start. A drained node has no disk to promote.
        let forced = unplanned::is(seen) && seen.request.spec.force;
        // DRBD goes on using such a claim.
        let usable = |c: &Condition| {
            unplanned::is(seen)
                && [reasons::VOLUME_GROWING, reasons::VOLUME_TERMINATING]
                    .contains(&c.reason.as_str())
        };
        found
            .find(|c| {
                c.status != "True" && !usable(c) && (!forced || c.reason == resource::NODE_DRAINED)
            })
            .cloned()
    };
    let bad: Vec<(&VmRef, &DRBDResource, Condition)> = seen
        .vms
        .iter()
        .filter_map(|m| {
            let resource = *seen.target.resource(&m.vm).present()?;
            Some((&m.vm, resource, lacks(resource)?))
        })
        .collect();
    let (_, first, condition) = bad.first()?;
    let causes = bad.iter().map(|(vm, _, c)| (vm, quoted(c)));
    let cause = Cause::from(message::by_cause(causes)).about(refs::resource(first));
    let cluster = &seen.target.cluster;
    let problem = Problem::new(format!("The disks on {cluster} are not ready"), cause);
    Some(match &first.spec.node_name {
        Some(node) if condition.reason == resource::NODE_DRAINED => {
            problem.run(format!("kubectl --context {cluster} uncordon {node}"))
        }
        _ if unplanned::is(seen) => {
            problem.advise("force: true skips this check, and also accepts inconsistent disks")
        }
        _ => problem,
    })
}

/// A device on the source that could not be demoted. An unplanned failover does not wait for the source.
pub(super) fn held(seen: &FailoverContext) -> Option<Problem> {
    let mut bad = Vec::new();
    for member in seen.on_source() {
        if let Some(&resource) = seen.source.resource(&member.vm).present() {
            bad.extend(device_held(resource).map(|c| (&member.vm, resource, quoted(c))));
        }
    }
    let object = refs::resource(bad.first().filter(|_| !unplanned::is(seen))?.1);
    let causes = message::by_cause(bad.into_iter().map(|(vm, _, cause)| (vm, cause)));
    Some(Problem::new(
        format!("Cannot demote the disks on {}", seen.source.cluster),
        Cause::from(causes).about(object),
    ))
}

/// Whether a planned failover has disks attached to a drained node of the source.
pub(super) fn reattaches(seen: &Observed) -> bool {
    let all = seen.source.resources.present();
    !unplanned::is(seen) && all.is_some_and(|all| all.values().any(|it| is_on_drained_node(it)))
}

/// Disks that have yet to return to their drained node. Only DRBD can show that the target has every write.
pub(super) fn detached(seen: &FailoverContext) -> Option<Problem> {
    let (request, resource) = seen.on_source().find_map(|member| {
        let resource = *seen.source.resource(&member.vm).present()?;
        released(resource).filter(|_| !unplanned::is(seen))?;
        Some((member.request?, resource))
    })?;
    let node = refs::node(&seen.source.cluster, resource.spec.node_name.as_deref()?);
    let problem = Problem::new(
        format!("The disks of VM {} are detached", resource.vm()),
        Cause::of(node, "is drained"),
    );
    Some(if is_stale(resource) {
        problem
            .advise("Its agent is not reporting. Bring the node back, or use an unplanned failover")
    } else if resource.spec.options.strict {
        problem
            .advise("In strict mode, the VM would freeze without that node. Uncordon the node, or allow writes on one site")
            .run(seen.hub_command(&format!(
                "annotate protectionrequest {} {}=true",
                farshore_common::meta::name(&request.metadata),
                annotations::ALLOW_SINGLE_SITE
            )))
    } else {
        problem.advise("They are being attached for this failover. Keep the node up")
    })
}

fn quoted(condition: &Condition) -> String {
    let text = message::without_command(&condition.message);
    text.trim_end_matches('.').to_owned()
}

/// The condition `Recoverable` of the members that are still on the source, where it names something.
fn unrecoverable(seen: &Observed) -> impl Iterator<Item = (&ProtectionRequest, &Condition)> {
    let stay = seen.members.iter().filter(|m| !seen.flipped(m));
    stay.filter_map(|member| {
        let found = conditions::get(&member.status.as_ref()?.conditions, request::RECOVERABLE)?;
        (found.status == "False" && found.reason != request::NOT_PROTECTED)
            .then_some((&**member, found))
    })
}

/// VMs whose ProtectionRequest reports that they would not start on the target.
pub(super) fn would_not_start(seen: &Observed) -> Option<Problem> {
    let off = kept_off(&seen.source);
    let bad: Vec<_> = unrecoverable(seen)
        .filter(|(m, _)| prevents_start(m).is_some() && !off.contains(&m.vm()))
        .collect();
    let object = refs::object("ProtectionRequest", &bad.first()?.0.metadata);
    let causes = message::by_cause(bad.iter().map(|(m, c)| (m.vm(), quoted(c))));
    Some(Problem::new(
        format!("Not every VM can start on {}", seen.target.cluster),
        Cause::from(causes).about(object),
    ))
}

/// The findings about a member's standby that have conditions of their own. With the loss of the source, `Recoverable`
/// only reports `NotProtected`, and these still hold.
fn last_findings(seen: &Observed, member: &ProtectionRequest) -> Vec<String> {
    let all = member.status.as_ref().map_or(&[][..], |s| &s.conditions);
    let recoverable = conditions::get(all, request::RECOVERABLE);
    if seen.flipped(member) || recoverable.is_none_or(|c| c.reason != request::NOT_PROTECTED) {
        return Vec::new();
    }
    let with = |type_, status: &str| conditions::get(all, type_).filter(|c| c.status == status);
    let standby = seen.target.status(&member.vm());
    let no_node = standby
        .and_then(|s| conditions::get(&s.conditions, NODE_ELIGIBLE))
        .filter(|c| c.status == "False" && c.reason != reasons::NO_REPLICATION_ADDRESS);
    let found = [
        with(request::DEPENDENCIES_MISSING, "True"),
        with(request::REPLICAS_VERIFIED, "False"),
        no_node,
        with(request::STANDBY_IN_STEP, "False"),
        with(request::UNREPLICATED_STATE, "True"),
        with(request::DEPENDENCIES_DIFFER, "True").filter(|_| member.spec.copy_dependencies),
        with(request::INSUFFICIENT_CAPACITY, "True"),
        with(request::OBJECTS_NOT_CARRIED, "True"),
    ];
    // The advice after the first sentence is for a source that still runs.
    let fact = |c: &Condition| quoted(c).split(". ").next().map(String::from);
    found.into_iter().flatten().filter_map(fact).collect()
}

/// What the VMs would lack on the target, or what would differ there.
pub(super) fn left_behind(seen: &Observed) -> Option<String> {
    let mut all: Vec<_> = unrecoverable(seen)
        .map(|(m, c)| (m.vm(), quoted(c)))
        .collect();
    for member in &seen.members {
        let findings = last_findings(seen, member).into_iter();
        all.extend(findings.map(|finding| (member.vm(), finding)));
        let doubted = member.condition(DOUBTED);
        let fact = doubted.and_then(|it| it.message.split(". ").next());
        all.extend(fact.map(|it| (member.vm(), it.to_owned())));
    }
    (!all.is_empty()).then(|| message::by_cause(all))
}

/// What the group reports of the VMs that match its rule and stay where they are.
pub(super) fn outside_group(seen: &Observed) -> Option<&str> {
    let found = outside_group::of(seen.group.as_ref()?)?;
    seen.request.point().is_none().then_some(&found.message)
}

/// Records that in the failover's status.
pub(super) fn warn_of_outside(seen: &Observed, journal: &mut Journal) {
    let Some(message) = outside_group(seen) else {
        return;
    };
    if journal.reason_of(VMS_OUTSIDE_GROUP).is_none() {
        journal.note(Note::warning(VMS_OUTSIDE_GROUP, message));
    }
    journal.fact(VMS_OUTSIDE_GROUP, Truth::True, VMS_OUTSIDE_GROUP, message);
}

/// The first pod that the target refused in a dry run.
pub(super) fn refused(seen: &Observed) -> Option<Problem> {
    let (vms, why) = seen.refusals.first().filter(|_| !seen.request.spec.force)?;
    let cluster = &seen.target.cluster;
    let fact = format!(
        "VM {} cannot start on {cluster}",
        words::list_by(vms, VmRef::to_string)
    );
    let problem = Problem::new(
        fact,
        format!("a dry run of the launcher pod was refused: {why}"),
    )
    .advise(
        "If that does not apply to KubeVirt's pods, a request with force: true skips this check",
    )
    .run(format!(
        "kubectl --context {cluster} describe namespace {}",
        vms.first()?.namespace
    ));
    Some(problem)
}
