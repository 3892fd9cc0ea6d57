//! Evictions of pods, on a workload cluster: how a node is emptied. Standby disks may leave, and resync what changed when
//! the node is back. A primary leaves a cordoned node in order: the VM, the other users of its disks, the anchors.
//!
//! `kubectl drain` retries an eviction that is refused with 429 and ends at any other refusal. So 429 is for what passes
//! by itself, and 403 for what needs a decision.
//!
//! The workload manager leaves a cordoned node last: a drain evicts all pods at once, and without it nothing is refused.
//!
//! What could not be read refuses nothing, unless the pod is known to be a primary's.

mod primary;

use farshore_common::text::shell;
use farshore_common::{Seen, conditions, meta};
use farshore_site_recovery_api::conditions::resource::{
    AGENT_READY, KERNEL_UNREADABLE, PREPARED, STRICT_MODE,
};
use farshore_site_recovery_api::drbd::{ConnectionState, DiskState, Role};
use farshore_site_recovery_api::meta::{WORKLOAD_NAMESPACE, annotations, components, labels};
use farshore_site_recovery_api::{DRBDResource, ProtectionGroup, VmRef, names};
use jiff::Timestamp;
use k8s_openapi::api::core::v1::Pod;
pub use primary::Drain;
use serde_json::Value;

use super::{Asked, Change, Denial, Reason, Reviewed, Verdict};
use crate::activity::{Activities, Activity, Lock, Running};
use crate::drbd::is_drained;
use crate::placement::{Node, reasons, vm_of_launcher};
use crate::run_state::Guest;

/// What an eviction depends on.
#[derive(Clone, Debug)]
pub struct Facts {
    /// The pod; looked at where its namespace has DRBDResources.
    pub pod: Seen<Pod>,
    /// The DRBDResources of its namespace; for the workload manager, those of its node if that is cordoned.
    pub resources: Seen<Vec<DRBDResource>>,
    /// The mirrors of the zone's groups; looked at where the pod is of a resource.
    pub mirrors: Seen<Vec<ProtectionGroup>>,
    /// The site's nodes with a resource that [`lacks_drbd`]; looked at with the mirrors.
    pub without_drbd: Seen<Vec<Node>>,
    /// What is on the node; looked at where the pod is of a primary, and absent unless the node is cordoned.
    pub drain: Seen<Drain>,
    /// The time of the request.
    pub now: Timestamp,
}

impl Facts {
    /// The resources that depend on the pod: it keeps their disks attached, runs their VM, or guards those pods.
    pub fn concerned(&self) -> Vec<&DRBDResource> {
        let concerns = |resource: &&DRBDResource| match self.pod.present() {
            Some(pod) if is_workload_manager(pod) => !is_drained(resource),
            Some(pod) => needs_pod(resource, pod),
            None => false,
        };
        let all = self.resources.present().into_iter().flatten();
        all.filter(|r| is_guarded(r)).filter(concerns).collect()
    }
}

/// A launcher pod that the API server has evicted.
#[derive(Clone, Debug)]
pub struct EvictedLauncher {
    /// Its VM.
    pub vm: VmRef,
    instance_uid: String,
}

impl EvictedLauncher {
    /// None for any other pod. The condition alone is no proof, because the deletion that follows it can fail.
    pub fn from_pod(pod: &Pod) -> Option<Self> {
        pod.metadata.deletion_timestamp.as_ref()?;
        let mut conditions = pod.status.as_ref()?.conditions.iter().flatten();
        let disruption =
            conditions.find(|c| c.type_ == "DisruptionTarget" && c.status == "True")?;
        let mut owners = pod.metadata.owner_references.iter().flatten();
        let owner = owners.find(|o| o.kind == "VirtualMachineInstance")?;
        (disruption.reason.as_deref() == Some("EvictionByEvictionAPI")).then(|| Self {
            vm: VmRef::new(meta::namespace(&pod.metadata), &owner.name),
            instance_uid: owner.uid.clone(),
        })
    }

    /// Whether it is the pod of this instance, and not of an earlier one.
    pub fn belongs_to(&self, instance: &Value) -> bool {
        instance["metadata"]["uid"] == self.instance_uid
    }

    /// Whether the eviction is what shuts this instance of a protected VM down. A drain also evicts the pods of guests
    /// that have ended, or that their owner is stopping.
    pub fn shuts_down(&self, instance: &Value, resource: &DRBDResource) -> bool {
        is_guarded(resource)
            && resource.spec.role == Role::Primary
            && self.belongs_to(instance)
            && matches!(Guest::of(Some(instance)), Guest::Alive | Guest::Terminating)
    }
}

fn is_guarded(resource: &DRBDResource) -> bool {
    !resource.is_leaving() && !is_unprepared(resource)
}

/// Whether a protection has not got past its checks. That may last for ever, and the VM is still on its own disks.
fn is_unprepared(resource: &DRBDResource) -> bool {
    let status = resource.status.as_ref();
    let prepared = status.and_then(|s| conditions::get(&s.conditions, PREPARED));
    resource.spec.options.staged && prepared.is_none_or(|c| c.status != "True")
}

/// Whether a resource's node had DRBD, and has lost it or may have. After a reboot, the agent starts only when the module
/// loader has ended, and an upgrade drains the next node before that.
pub fn lacks_drbd(resource: &DRBDResource) -> bool {
    let mut conditions = resource.status.iter().flat_map(|s| &s.conditions);
    conditions
        .any(|c| c.reason == KERNEL_UNREADABLE || (c.type_ == AGENT_READY && c.status == "False"))
        && !resource.is_leaving()
        && !resource.spec.options.staged
}

/// Whether this pod answers for the evictions of the others.
pub fn is_workload_manager(pod: &Pod) -> bool {
    meta::namespace(&pod.metadata) == WORKLOAD_NAMESPACE
        && meta::label(&pod.metadata, labels::COMPONENT) == components::WORKLOAD_CONTROL_PLANE
}

/// Answers.
pub fn judge(asked: &Asked<Value>, facts: &Facts) -> Verdict {
    let Change::Create { new } = &asked.change else {
        return Verdict::default();
    };
    let concerned = facts.concerned();
    let Some(resource) = concerned.first() else {
        let unread = facts.resources.unknown().or_else(|| facts.pod.unknown());
        let warning = unread.map(|why| {
            format!(
                "cannot check whether Pod {} holds the disks of a protected VM ({why}); the eviction is allowed unchecked",
                farshore_common::object::path(new)
            )
        });
        return super::verdict(Ok(()), warning.into_iter().collect());
    };
    let mut warnings = Vec::new();
    if !facts.pod.present().is_some_and(is_workload_manager) {
        let (vm, node) = (vm(resource), node(resource));
        let effect = match resource.spec.role {
            Role::Primary => "cannot run",
            _ => "is not replicated",
        };
        warnings.push(format!("{vm} {effect} until node {node} is uncordoned"));
    }
    let unread = facts.mirrors.unknown();
    warnings.extend(
        unread.map(|why| format!("cannot check whether a failover is in progress ({why})")),
    );
    let unread = facts.without_drbd.unknown();
    warnings.extend(
        unread.map(|why| format!("cannot check whether the other nodes have DRBD ({why})")),
    );
    // No VM is stopped for a drain that another VM of the node blocks.
    let others = facts.drain.present().into_iter().flat_map(|d| &d.resources);
    let others = others.filter(|r| is_guarded(r) && !is_drained(r));
    let refusals = concerned
        .iter()
        .copied()
        .chain(others)
        .filter_map(|r| refusal(r, facts));
    // A drain that was refused for good must not go on waiting for this pod.
    let first = refusals.min_by_key(|denial| denial.refusal.reason == Reason::TooManyRequests);
    let first = first.or_else(|| concerned.iter().find_map(|r| wait_for_turn(r, facts)));
    super::verdict(first.map_or(Ok(()), Err), warnings)
}

/// Keeps the order in which the pods of a primary leave. A drain evicts them all at once.
fn wait_for_turn(resource: &DRBDResource, facts: &Facts) -> Option<Denial> {
    let (pod, drain) = (facts.pod.present()?, facts.drain.present()?);
    let is_launcher = vm_of_launcher(&pod.metadata).is_some();
    if resource.spec.role != Role::Primary || is_launcher {
        return None;
    }
    let vm = vm(resource);
    let uses_disks = |p: &&Pod| needs_pod(resource, p) && !is_anchor(resource, p);
    let what = if drain.instance(resource).is_some() {
        format!("{vm} has stopped")
    } else if is_workload_manager(pod) {
        format!("the disks of {vm} are released")
    } else if is_anchor(resource, pod) {
        let user = meta::name(&drain.pods.iter().find(uses_disks)?.metadata);
        format!("Pod {user} no longer uses the disks of {vm}")
    } else {
        return None;
    };
    let message = format!("this pod leaves node {} when {what}", node(resource));
    Some(Denial::new(
        Reason::TooManyRequests,
        "metadata.name",
        message,
    ))
}

fn is_anchor(resource: &DRBDResource, pod: &Pod) -> bool {
    meta::name(&pod.metadata).starts_with(&names::anchor_pod(meta::name(&resource.metadata)))
}

fn needs_pod(resource: &DRBDResource, pod: &Pod) -> bool {
    if is_anchor(resource, pod) {
        return true;
    }
    // KubeVirt attaches a hotpluggable disk with a pod of its own.
    let volumes = pod.spec.iter().flat_map(|s| s.volumes.iter().flatten());
    let mut claims = volumes.filter_map(|v| v.persistent_volume_claim.as_ref());
    let is_frontend = |name: &str| {
        resource
            .spec
            .all_volumes()
            .any(|v| names::frontend_pvc(&v.pvc_name) == name)
    };
    let phase = pod.status.as_ref().and_then(|s| s.phase.as_deref());
    !matches!(phase, Some("Succeeded" | "Failed"))
        && (vm_of_launcher(&pod.metadata) == Some(&resource.spec.vm_ref.name)
            || claims.any(|c| is_frontend(&c.claim_name)))
}

fn refusal(resource: &DRBDResource, facts: &Facts) -> Option<Denial> {
    let (spec, options, vm) = (&resource.spec, &resource.spec.options, vm(resource));
    let status = resource.status.clone().unwrap_or_default();
    let (wait, decide) = (Reason::TooManyRequests, Reason::Forbidden);
    let deleted = status
        .conditions
        .iter()
        .any(|c| c.reason == reasons::VOLUME_TERMINATING);
    // On a node that is not Ready, the condition has another reason.
    let agent = conditions::get(&status.conditions, AGENT_READY);
    let agent_is_down = agent.is_some_and(|c| c.reason == reasons::AGENT_DOWN);
    let serves_primary = status.volumes.iter().any(|v| {
        let peer_lacks = !matches!(v.peer_disk_state, DiskState::UpToDate | DiskState::DUnknown);
        v.connection_state == ConnectionState::Connected
            && v.disk_state == DiskState::UpToDate
            && peer_lacks
    });
    let is_standby = spec.role != Role::Primary;
    // Quorum without strict mode is a witness's.
    let is_armed = !options.strict
        && conditions::is_true(&status.conditions, STRICT_MODE)
        && status.connection_state == Some(ConnectionState::Connected);
    let (reason, why) = if let Some(other) = blocker(resource, facts) {
        (
            wait,
            format!("{vm} must stay while {}. {}", other.cause(), other.advice()),
        )
    } else if let Some(obstacle) = primary::obstacle(resource, &vm, &facts.drain) {
        obstacle
    } else if is_standby && options.holds_writes() {
        // An evacuation would be refused for the same reason.
        let message = format!(
            "node {} cannot be drained: {vm} is in strict mode, and would freeze without its standby disks. Stop the VM, or allow writes on one site, which are lost if that site fails. Run: kubectl -n {} annotate protectionrequest {} {}=true",
            node(resource),
            names::zone_namespace(&spec.zone),
            meta::label(&resource.metadata, labels::PROTECTION_REQUEST),
            annotations::ALLOW_SINGLE_SITE
        );
        return Some(Denial::new(decide, "metadata.name", message));
    } else if is_standby && is_armed {
        let message = format!(
            "node {} cannot be drained yet: the witness of {vm} is armed, and the VM would pause without its standby disks. The hub disarms it when the node is cordoned",
            node(resource)
        );
        return Some(Denial::new(wait, "metadata.name", message));
    } else if deleted {
        (
            decide,
            format!("a PVC of {vm} is being deleted, and its data lasts only while this pod does"),
        )
    } else if agent_is_down {
        (
            wait,
            format!("its node agent is down, and cannot release the disks of {vm}"),
        )
    } else if is_standby && serves_primary {
        (
            wait,
            format!("the standby disks on it have the only up-to-date data of {vm}"),
        )
    } else {
        return wait_for_other_node(resource, facts);
    };
    let (node, cluster) = (node(resource), shell(&spec.cluster));
    let message = format!(
        "node {node} cannot be drained: {why}. Run: kubectl dr node evacuate {node} --cluster {cluster}"
    );
    Some(Denial::new(reason, "metadata.name", message))
}

/// Stops an upgrade that would take the module from one node after another. A node that is down or cordoned is known to
/// be away, and may never return.
fn wait_for_other_node(resource: &DRBDResource, facts: &Facts) -> Option<Denial> {
    let (node, cluster) = (node(resource), shell(&resource.spec.cluster));
    let all = facts.without_drbd.present()?;
    if all.iter().any(|n| n.name == node) {
        // It has nothing left to lose, and a reboot may be the fix.
        return None;
    }
    let other = &all.iter().find(|n| n.ready && !n.cordoned)?.name;
    let message = format!(
        "node {node} cannot be drained: node {other} has protected disks but no working DRBD module or node agent, and a reboot could do the same to this node. Fix {other}, or cordon it to drain anyway. Run: kubectl --context {cluster} -n {WORKLOAD_NAMESPACE} get pods --field-selector spec.nodeName={other}"
    );
    Some(Denial::new(
        Reason::TooManyRequests,
        "metadata.name",
        message,
    ))
}

/// The activity of the resource's VM that the drain waits for.
fn blocker(resource: &DRBDResource, facts: &Facts) -> Option<Running> {
    let (vm, mut mirrors) = (resource.vm(), facts.mirrors.present().into_iter().flatten());
    let lock = mirrors.find(|it| it.lists(&vm)).and_then(Lock::on_mirror);
    let wanted = match resource.spec.role {
        Role::Primary => Activity::DrainPrimary,
        _ => Activity::DrainStandby,
    };
    Activities::on_site(lock.as_ref(), resource, facts.now).blocker(wanted)
}

fn vm(resource: &DRBDResource) -> String {
    format!("VirtualMachine {}", resource.vm())
}

fn node(resource: &DRBDResource) -> &str {
    resource.spec.node_name.as_deref().unwrap_or("(unknown)")
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::super::Requester;
    use super::*;
    use crate::activity::FAILOVER;
    use crate::group::local::Instance;

    const ANCHOR: &str = "drbd-anchor-0011aabb";

    /// A standby that is in sync, with these values at these JSON pointers.
    fn facts(pod: Value, changes: &[(&str, Value)]) -> Facts {
        let at = "2026-01-01T00:00:00Z";
        let mut resource = json!({
            "apiVersion": "siterecovery.trilio.io/v1alpha1", "kind": "DRBDResource",
            "metadata": {"name": "drbd-shop-db01-0011aabb", "namespace": "shop", "annotations": {}, "deletionTimestamp": null},
            "spec": {
                "vmRef": {"name": "db01.prod"}, "zone": "metro", "cluster": "west", "peerCluster": "east", "nodeName": "n1",
                "role": "Secondary", "roleEpoch": 1, "heldUntil": null, "options": {},
                "volumes": [{"index": 0, "name": "root", "pvcName": "root", "storageClass": "c", "sizeBytes": 1, "port": 7000}],
            },
            "status": {
                "role": "Secondary", "roleEpoch": 1,
                "conditions": [
                    {"type": "UpToDate", "status": "True", "reason": "UpToDate", "message": "", "lastTransitionTime": at},
                    {"type": "BackingReady", "status": "True", "reason": "Attached", "message": "", "lastTransitionTime": at},
                ],
                "volumes": [{
                    "index": 0, "minor": 1000, "role": "Secondary", "connectionState": "Connected", "diskState": "UpToDate",
                    "peerDiskState": "UpToDate", "replicationState": "Established", "outOfSyncBytes": 0, "syncPercent": 100,
                }],
            },
        });
        for (pointer, value) in changes {
            *resource.pointer_mut(pointer).unwrap() = value.clone();
        }
        Facts {
            pod: Seen::Present(serde_json::from_value(pod).unwrap()),
            resources: Seen::Present(vec![serde_json::from_value(resource).unwrap()]),
            mirrors: Seen::Present(Vec::new()),
            without_drbd: Seen::Present(Vec::new()),
            drain: Seen::Absent,
            now: at.parse().unwrap(),
        }
    }

    fn anchor(changes: &[(&str, Value)]) -> Facts {
        facts(json!({"metadata": {"name": ANCHOR}}), changes)
    }

    fn verdict(facts: &Facts) -> Verdict {
        let new = json!({"kind": "Eviction", "metadata": {"name": "p", "namespace": "shop"}});
        let by = Requester {
            username: "anna".into(),
            groups: Vec::new(),
        };
        let (change, dry_run) = (Change::Create { new }, false);
        judge(
            &Asked {
                change,
                by,
                dry_run,
            },
            facts,
        )
    }

    fn assert_refused(facts: &Facts, code: u16, why: &str) {
        let refusal = verdict(facts).refusal.unwrap();
        assert_eq!(refusal.reason.code(), code, "{refusal:?}");
        assert!(refusal.message.contains(why), "{refusal:?}");
        assert!(
            refusal
                .message
                .ends_with("Run: kubectl dr node evacuate n1 --cluster west"),
            "{refusal:?}"
        );
    }

    fn primary() -> (&'static str, Value) {
        ("/spec/role", json!("Primary"))
    }

    fn condition(type_: &str, status: &str, reason: &str) -> (&'static str, Value) {
        let at = "2026-01-01T00:00:00Z";
        let new = json!({"type": type_, "status": status, "reason": reason, "message": "", "lastTransitionTime": at});
        ("/status/conditions/1", new)
    }

    #[test]
    fn neither_a_protection_that_is_stuck_in_staging_nor_a_dead_standby_node_refuses() {
        let staged = json!({"staged": true});
        let staged = ("/spec/options", staged);
        let launcher = json!({"metadata": {"annotations": {"kubevirt.io/domain": "db01.prod"}}});
        for changes in [
            vec![staged.clone()],
            vec![
                staged,
                primary(),
                condition(PREPARED, "False", "PeerUnreachable"),
            ],
        ] {
            assert_eq!(verdict(&anchor(&changes)), Verdict::default());
            assert_eq!(
                verdict(&facts(launcher.clone(), &changes)),
                Verdict::default()
            );
        }
        assert!(verdict(&anchor(&[condition(AGENT_READY, "False", "NodeNotReady")])).is_allowed());
    }

    #[test]
    fn standby_disks_may_leave_also_while_they_resync_or_are_disconnected() {
        for changes in [
            vec![],
            vec![
                ("/status/volumes/0/diskState", json!("Inconsistent")),
                ("/status/conditions/0/status", json!("False")),
            ],
            vec![
                ("/status/volumes/0/connectionState", json!("Connecting")),
                ("/status/volumes/0/peerDiskState", json!("Outdated")),
            ],
        ] {
            let verdict = verdict(&anchor(&changes));
            assert!(verdict.is_allowed(), "{verdict:?}");
            assert_eq!(
                verdict.warnings,
                ["VirtualMachine shop/db01.prod is not replicated until node n1 is uncordoned"]
            );
        }
    }

    #[test]
    fn what_passes_by_itself_is_retried_and_the_rest_ends_the_drain() {
        let option = |name: &str| {
            let options = json!({name: true});
            ("/spec/options", options)
        };
        for (changes, code, why) in [
            (
                vec![primary()],
                403,
                "is protected by Site Recovery and pinned to it",
            ),
            (
                vec![("/status/conditions/1/reason", json!("VolumeTerminating"))],
                403,
                "is being deleted",
            ),
            (
                vec![
                    primary(),
                    option("staged"),
                    condition(PREPARED, "True", "Prepared"),
                ],
                429,
                "is being protected",
            ),
            (
                vec![condition(AGENT_READY, "False", "AgentDown")],
                429,
                "agent is down",
            ),
            (vec![("/status/conditions", json!([]))], 429, "first sync"),
            (
                vec![("/status/role", json!("Primary"))],
                429,
                "being demoted",
            ),
            (
                vec![("/spec/heldUntil", json!("2026-01-01T00:01:00Z"))],
                429,
                "test failover",
            ),
            (
                vec![("/status/volumes/0/peerDiskState", json!("Diskless"))],
                429,
                "only up-to-date data",
            ),
        ] {
            assert_refused(&anchor(&changes), code, why);
        }
    }

    #[test]
    fn a_strict_standby_leaves_only_while_its_vm_is_off() {
        for (is_off, code) in [(false, Some(403)), (true, None)] {
            let options = json!({"strict": true, "vmOff": is_off});
            let facts = anchor(&[("/spec/options", options)]);
            assert_eq!(verdict(&facts).refusal.map(|r| r.reason.code()), code);
        }
    }

    fn launcher_pod() -> Value {
        json!({"metadata": {"annotations": {"kubevirt.io/domain": "db01.prod"}}})
    }

    /// A cordoned node with the VM's instance.
    fn drain(phase: &str, strategy: &str) -> Drain {
        let instance = json!({"spec": {"evictionStrategy": strategy}, "status": {"phase": phase, "nodeName": "n1"}});
        let vm = VmRef::new("shop", "db01.prod");
        Drain {
            instances: [(vm, Instance::of(&instance))].into(),
            ..Drain::default()
        }
    }

    /// The status codes for the primary's launcher, its anchor and the workload manager.
    fn codes(drain: &Drain, changes: &[(&str, Value)]) -> [u16; 3] {
        let labels = json!({labels::COMPONENT: components::WORKLOAD_CONTROL_PLANE});
        let manager = json!({"metadata": {"namespace": WORKLOAD_NAMESPACE, "labels": labels}});
        let mut changes = changes.to_vec();
        changes.push(primary());
        [
            launcher_pod(),
            json!({"metadata": {"name": ANCHOR}}),
            manager,
        ]
        .map(|pod| {
            let mut facts = facts(pod, &changes);
            facts.drain = Seen::Present(drain.clone());
            verdict(&facts).refusal.map_or(200, |r| r.reason.code())
        })
    }

    #[test]
    fn a_primary_leaves_in_order_unless_its_vm_must_not_stop() {
        for strategy in ["None", "LiveMigrateIfPossible", "External"] {
            assert_eq!(codes(&drain("Running", strategy), &[]), [200, 429, 429]);
        }
        assert_eq!(codes(&drain("Running", "LiveMigrate"), &[]), [403; 3]);
        let mut off = drain("Succeeded", "LiveMigrate");
        assert_eq!(codes(&off, &[]), [200, 200, 429]);
        assert_eq!(
            codes(&off, &[condition("Released", "True", "NodeDrained")]),
            [200; 3]
        );
        off.pods
            .push(serde_json::from_value(launcher_pod()).unwrap());
        assert_eq!(codes(&off, &[]), [200, 429, 429]);
    }

    #[test]
    fn no_vm_is_stopped_for_a_drain_that_cannot_end() {
        let mut running = drain("Running", "None");
        for (change, code) in [
            (
                ("/status/volumes/0/replicationState", json!("SyncSource")),
                429,
            ),
            (("/spec/roleEpoch", json!(2)), 429),
            (condition("StrictMode", "True", "Suspended"), 429),
            (condition(AGENT_READY, "False", "AgentDown"), 429),
            (("/status/volumes/0/diskState", json!("Diskless")), 403),
            (condition("DiskHeld", "True", "DeviceHeld"), 403),
            (condition("Up", "False", "DiskImageLost"), 403),
        ] {
            assert_eq!(codes(&running, &[change]), [code; 3]);
        }
        let strict = [("/spec/options", json!({"strict": true}))];
        assert_eq!(codes(&running, &strict), [200, 429, 429]);
        running.resources = anchor(&strict).resources.known().unwrap().unwrap();
        assert_eq!(codes(&running, &[]), [403; 3]);
    }

    #[test]
    fn only_a_node_that_had_drbd_can_lack_it() {
        let lost = || condition("Up", "Unknown", KERNEL_UNREADABLE);
        let staged = json!({"staged": true});
        for (changes, lacks) in [
            (vec![], false),
            (vec![lost()], true),
            (vec![condition(AGENT_READY, "False", "NodeNotReady")], true),
            (vec![lost(), ("/spec/options", staged)], false),
        ] {
            let resources = anchor(&changes).resources;
            assert_eq!(lacks_drbd(&resources.present().unwrap()[0]), lacks);
        }
    }

    #[test]
    fn a_standby_waits_for_another_node_without_drbd_unless_that_is_away() {
        let node = |name: &str, ready, cordoned| Node {
            name: name.into(),
            ready,
            cordoned,
            ..Node::default()
        };
        for (nodes, code) in [
            (vec![node("n2", true, false)], Some(429)),
            (vec![node("n2", true, true)], None),
            (vec![node("n2", false, false)], None),
            (vec![node("n1", true, true), node("n2", true, false)], None),
        ] {
            let mut facts = anchor(&[]);
            facts.without_drbd = Seen::Present(nodes);
            assert_eq!(verdict(&facts).refusal.map(|r| r.reason.code()), code);
        }
    }

    #[test]
    fn both_sides_wait_for_a_failover_of_their_own_group() {
        let locked = |vm: &str| {
            let mirror = json!({
                "apiVersion": "siterecovery.trilio.io/v1alpha1", "kind": "ProtectionGroup",
                "metadata": {"name": "shop", "annotations": {FAILOVER: "go"}},
                "spec": {"members": [{"vmRef": {"namespace": "shop", "name": vm}}]},
            });
            Seen::Present(vec![serde_json::from_value(mirror).unwrap()])
        };
        for changes in [vec![], vec![primary()]] {
            let mirrors = locked("db01.prod");
            assert_refused(
                &Facts {
                    mirrors,
                    ..anchor(&changes)
                },
                429,
                "FailoverRequest go",
            );
        }
        let mirrors = locked("web01");
        assert!(
            verdict(&Facts {
                mirrors,
                ..anchor(&[])
            })
            .is_allowed()
        );
    }

    #[test]
    fn a_launcher_is_known_by_its_instance_and_not_by_its_host_name() {
        let launcher = |instance: &str, host: &str, phase: &str| {
            let owner = json!({"apiVersion": "kubevirt.io/v1", "kind": "VirtualMachineInstance", "name": instance, "uid": "u"});
            let metadata = json!({"name": "p", "labels": {"vm.kubevirt.io/name": host}, "ownerReferences": [owner]});
            json!({"metadata": metadata, "status": {"phase": phase}})
        };
        let hotplug = json!({"containers": [], "volumes": [{"name": "v", "persistentVolumeClaim": {"claimName": "root-drbd"}}]});
        for (pod, allowed) in [
            (launcher("db01.prod", "db01", "Running"), false),
            (
                json!({"metadata": {"annotations": {"kubevirt.io/domain": "db01.prod"}}}),
                false,
            ),
            (
                json!({"metadata": {"name": "hp-volume-x"}, "spec": hotplug}),
                false,
            ),
            (launcher("web01", "db01.prod", "Running"), true),
            (launcher("db01.prod", "db01", "Succeeded"), true),
        ] {
            assert_eq!(
                verdict(&facts(pod.clone(), &[primary()])).is_allowed(),
                allowed,
                "{pod}"
            );
        }
    }

    #[test]
    fn the_workload_manager_stays_as_long_as_a_pod_that_it_guards() {
        let labels = json!({labels::COMPONENT: components::WORKLOAD_CONTROL_PLANE});
        let pod = json!({"metadata": {"name": "manager", "namespace": WORKLOAD_NAMESPACE, "labels": labels}});
        assert_eq!(verdict(&facts(pod.clone(), &[])), Verdict::default());
        let mut syncing = facts(pod.clone(), &[("/status/conditions", json!([]))]);
        assert_refused(&syncing, 429, "first sync");
        let both = [&syncing, &facts(pod, &[primary()])]
            .map(|f| f.resources.present().unwrap()[0].clone());
        syncing.resources = Seen::Present(both.into());
        assert_refused(&syncing, 403, "pinned to it");
    }

    #[test]
    fn neither_a_resource_that_is_leaving_nor_what_cannot_be_read_refuses() {
        let leaving = ("/metadata/deletionTimestamp", json!("2026-01-01T00:00:00Z"));
        assert_eq!(verdict(&anchor(&[primary(), leaving])), Verdict::default());
        let pod = Seen::Unknown("timed out".into());
        let blind = verdict(&Facts {
            pod,
            ..anchor(&[primary()])
        });
        assert!(blind.is_allowed() && blind.warnings.len() == 1, "{blind:?}");
    }
}
