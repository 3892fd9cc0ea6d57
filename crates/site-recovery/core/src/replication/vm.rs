//! Replication of one VM, from what both clusters say.

use farshore_common::Seen;
use farshore_common::conditions::{self, whole_second};
use farshore_site_recovery_api::conditions::{request as request_condition, resource as condition};
use farshore_site_recovery_api::drbd::{ConnectionState, DiskState, Protocol, ReplicationState};
use farshore_site_recovery_api::drbd_resource::DRBDVolumeStatusEntry;
use farshore_site_recovery_api::replication_group_status::VmReplication;
use farshore_site_recovery_api::{DRBDResource, ProtectionRequest};
use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;

use super::Observed;

/// What protocol A may keep back while all is well: a write is acknowledged when it is in the buffer of the connection.
/// Nobody can tell how much that is; no smaller number than this can be said.
const KEPT_BACK_SECONDS: i64 = 1;

/// What one cluster reports of a VM.
#[derive(Clone, Copy)]
enum Report<'a> {
    /// The cluster is unreachable.
    Unread,
    /// The agent or its node is down, and this is what it reported last.
    Stale(&'a DRBDResource),
    /// Its resource, if it has one.
    Current(Option<&'a DRBDResource>),
}

impl<'a> Report<'a> {
    fn of(seen: &'a Observed, member: &ProtectionRequest, primary: bool) -> Self {
        let mut clusters = seen.clusters.iter();
        let side = clusters.find(|(name, _)| (**name == member.spec.source_cluster) == primary);
        let Some((cluster, Seen::Present(resources))) = side else {
            return Self::Unread;
        };
        let is_lost = |r: &DRBDResource| {
            let node = r.spec.node_name.clone().unwrap_or_default();
            seen.lost_nodes.contains(&(cluster.clone(), node))
        };
        match resources.get(&member.vm()) {
            Some(resource) if is_stale(resource) || is_lost(resource) => Self::Stale(resource),
            resource => Self::Current(resource.map(|it| &**it)),
        }
    }

    fn current(self) -> Option<Option<&'a DRBDResource>> {
        match self {
            Self::Current(resource) => Some(resource),
            Self::Unread | Self::Stale(_) => None,
        }
    }
}

fn volumes(resource: Option<&DRBDResource>) -> &[DRBDVolumeStatusEntry] {
    let status = resource.and_then(|r| r.status.as_ref());
    status.map_or(&[], |s| &s.volumes)
}

fn bytes(volumes: &[DRBDVolumeStatusEntry]) -> Option<i64> {
    (!volumes.is_empty()).then(|| volumes.iter().map(|v| v.out_of_sync_bytes).sum())
}

/// Why the primary of a VM cannot be observed, if it cannot.
pub(super) fn unobserved(seen: &Observed, member: &ProtectionRequest) -> Option<String> {
    let cluster = &member.spec.source_cluster;
    match Report::of(seen, member, true) {
        Report::Unread => Some(format!("cluster {cluster} cannot be read")),
        Report::Stale(resource) => Some(format!(
            "the drbd-node-agent on Node {} of {cluster} is not reporting",
            resource.spec.node_name.as_deref().unwrap_or("?")
        )),
        Report::Current(_) => None,
    }
}

/// Whether a test failover holds the replication of a VM. The agent reports the end of a hold after it is taken back.
pub(super) fn is_held_for_snapshots(
    seen: &Observed,
    member: &ProtectionRequest,
    now: Timestamp,
) -> bool {
    let standby = Report::of(seen, member, false).current().flatten();
    standby.is_some_and(|resource| {
        let reported = resource.status.iter().flat_map(|s| &s.held_until);
        reported.chain(&resource.spec.held_until).any(|t| t.0 > now)
    })
}

/// Looks at a VM; `before` is what the status says of it.
pub(super) fn look(
    seen: &Observed,
    member: &ProtectionRequest,
    before: Option<&VmReplication>,
    now: Timestamp,
) -> VmReplication {
    let vm = member.vm();
    let primary = Report::of(seen, member, true);
    let (active, standby) = (primary.current(), Report::of(seen, member, false).current());
    let answers: Vec<Option<&DRBDResource>> = [active, standby].into_iter().flatten().collect();
    let (of_active, of_standby) = (volumes(active.flatten()), volumes(standby.flatten()));
    // A side that has just died still reports Connected, so the worse of the two counts.
    let connection = of_active
        .iter()
        .chain(of_standby)
        .map(|v| v.connection_state)
        .min();
    let established =
        |v: &DRBDVolumeStatusEntry| v.replication_state == ReplicationState::Established;
    let told = match of_active.iter().all(established) && !of_standby.is_empty() {
        true => of_standby,
        false => of_active,
    };
    let standby_disk = match standby {
        Some(_) => of_standby.iter().map(|v| v.disk_state).min(),
        None => of_active.iter().map(|v| v.peer_disk_state).min(),
    };
    let in_sync = !answers.is_empty()
        && answers.iter().all(|side| side.is_some_and(is_synced))
        && !bypassed(member);
    // The primary counts what differs. The standby knows it only while it is connected.
    let counted = bytes(of_active);
    let out_of_sync_bytes = match counted {
        _ if connection == Some(ConnectionState::Connected) => counted.or(bytes(of_standby)),
        Some(1..) => counted,
        // Only a resync makes it less.
        _ => {
            let last_report = match primary {
                Report::Stale(resource) => bytes(volumes(Some(resource))),
                _ => None,
            };
            let known = [
                before.and_then(|b| b.out_of_sync_bytes),
                last_report,
                bytes(of_standby),
            ];
            known
                .into_iter()
                .flatten()
                .max()
                .filter(|n| *n > 0)
                .or(counted)
        }
    };
    let last = before
        .and_then(|b| b.last_in_sync_time.clone())
        .map(|t| t.0);
    let last_in_sync = if in_sync {
        // The first moment of this stretch: the same as long as nothing happens.
        let going_on = before.filter(|b| is_in_sync(b)).and(last);
        Some(going_on.unwrap_or_else(|| whole_second(now)))
    } else if before.is_some_and(is_in_sync) {
        // It was in sync until now: the last poll, or the agents' time if that is earlier. A poll may have read an old status.
        let told = loss(answers.iter().copied().flatten());
        let until = seen
            .last_poll
            .into_iter()
            .chain(told)
            .min()
            .map(whole_second);
        last.max(until.map(|u| u.min(now)))
    } else {
        last
    };
    let rpo = if in_sync {
        Some(match member.spec.replication_protocol {
            Protocol::C => 0,
            Protocol::A => KEPT_BACK_SECONDS,
        })
    } else {
        last_in_sync.map(|l| (now.as_second() - l.as_second()).max(0))
    };
    VmReplication {
        vm_name: vm.name.clone(),
        vm_namespace: vm.namespace.clone(),
        out_of_sync_bytes,
        connection_state: connection,
        replication_state: told.iter().map(|v| v.replication_state).max_by_key(|r| {
            (
                *r != ReplicationState::Established,
                *r == ReplicationState::Off,
                *r,
            )
        }),
        disk_state: standby_disk,
        current_rpo_seconds: rpo,
        last_in_sync_time: last_in_sync.map(Time),
    }
}

/// Raises the RPO of a VM while neither cluster answers: it may go on writing. The first such poll passes the time of the
/// last one that was `answered`.
pub(super) fn age(vm: &mut VmReplication, answered: Option<Timestamp>, now: Timestamp) {
    if let Some(answered) = answered.filter(|_| is_in_sync(vm)) {
        vm.last_in_sync_time = Some(Time(whole_second(answered)));
    }
    let since = vm.last_in_sync_time.as_ref();
    let rpo = since.map(|since| now.as_second() - since.0.as_second());
    vm.current_rpo_seconds = vm
        .current_rpo_seconds
        .map(|last| rpo.unwrap_or(0).max(last));
}

/// Whether the VM writes to a disk without a replica: that the other disks are equal says nothing of it then.
fn bypassed(member: &ProtectionRequest) -> bool {
    let all = member.status.as_ref().map_or(&[][..], |s| &s.conditions);
    conditions::is_true(all, request_condition::UNREPLICATED_VOLUME)
        || conditions::is_true(all, request_condition::SHARED_STORAGE)
        || conditions::get(all, request_condition::SYNCED)
            .is_some_and(|c| c.reason == request_condition::UNREPLICATED_VOLUME)
}

/// Whether one side says that all its volumes equal the other side's.
fn is_synced(resource: &DRBDResource) -> bool {
    let Some(status) = &resource.status else {
        return false;
    };
    !status.volumes.is_empty()
        && status.split_brain != Some(true)
        && status.volumes.len() >= resource.spec.volumes.len()
        && status.volumes.iter().all(|v| {
            v.connection_state == ConnectionState::Connected
                && v.replication_state == ReplicationState::Established
                && v.disk_state == DiskState::UpToDate
                && v.peer_disk_state == DiskState::UpToDate
        })
}

/// When the agents saw the connection or the disks go bad.
pub(crate) fn loss<'a>(sides: impl IntoIterator<Item = &'a DRBDResource>) -> Option<Timestamp> {
    let told = sides.into_iter().filter_map(|r| r.status.as_ref());
    told.map(|s| &s.conditions)
        .flat_map(|all| {
            [
                conditions::get(all, condition::CONNECTED),
                conditions::get(all, condition::UP_TO_DATE),
            ]
        })
        .flatten()
        .filter(|c| c.status != "True")
        .map(|c| c.last_transition_time.0)
        .min()
}

/// Whether a VM's entry says in sync.
pub(super) fn is_in_sync(vm: &VmReplication) -> bool {
    vm.current_rpo_seconds
        .is_some_and(|rpo| rpo <= KEPT_BACK_SECONDS)
        && vm.connection_state == Some(ConnectionState::Connected)
        && vm.replication_state == Some(ReplicationState::Established)
        && vm.disk_state == Some(DiskState::UpToDate)
}

/// Whether a VM's volumes are all connected.
pub(super) fn is_connected(vm: &VmReplication) -> bool {
    vm.connection_state == Some(ConnectionState::Connected)
}

/// The connection and the standby disk of a VM, for messages.
pub(super) fn state(vm: &VmReplication) -> String {
    let unreported = match vm.last_in_sync_time {
        Some(_) => "not reported",
        None => "not replicated yet",
    };
    let connection = vm
        .connection_state
        .map_or(unreported, ConnectionState::as_str);
    let disk = vm
        .disk_state
        .map_or_else(String::new, |d| format!(", standby disk {d}"));
    format!("{connection}{disk}")
}

/// Whether the agent of a resource is down, so that its status may be out of date.
pub fn is_stale(resource: &DRBDResource) -> bool {
    let all = resource.status.as_ref().map_or(&[][..], |s| &s.conditions);
    conditions::get(all, condition::AGENT_READY).is_some_and(|c| c.status == "False")
}
