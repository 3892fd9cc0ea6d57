//! Zones, groups and VMs.

use std::collections::{BTreeMap, BTreeSet};

use farshore_common::doubt::is_doubt;
use farshore_common::inventory::OBJECTS_NOT_CARRIED;
use farshore_common::{Problem, words};
use farshore_site_recovery_api::conditions::group::FAILOVER_IN_PROGRESS;
use farshore_site_recovery_api::conditions::replication::STALE;
use farshore_site_recovery_api::conditions::request::{
    HELD_FOR_SNAPSHOTS, NODE_LOST, PROTECTED, RECOVERABLE, RESOURCE_MISSING, RESTART_REQUIRED,
    RUNS_ON_BOTH_CLUSTERS, SHARED_STORAGE, SPLIT_BRAIN, SYNCED, UNPROTECTED, UNREPLICATED_VOLUME,
};
use farshore_site_recovery_api::conditions::zone::{
    HIGH_LATENCY, INSUFFICIENT_PERMISSIONS, LINK_HEALTHY, LINK_UNREACHABLE,
};
use farshore_site_recovery_api::drbd::{ConnectionState, DiskState, Protocol};
use farshore_site_recovery_api::protection_group::{self, CurrentState, DesiredState, OnFailure};
use farshore_site_recovery_api::protection_request::{ProtectedVolume, ProtectionPhase};
use farshore_site_recovery_api::replication_group_status::{RpoStatus, VmReplication};
use farshore_site_recovery_api::zone::{ZoneClusterStatus, ZonePhase};
use farshore_site_recovery_api::{
    ProtectionGroup, ProtectionRequest, ProtectionZone, ReplicationGroupStatus, VmRef, names,
};
use farshore_site_recovery_core::drbd::skew::Skew;
use farshore_site_recovery_core::explain::{symptom, unreachable_since};
use farshore_site_recovery_core::outside_group;
use farshore_site_recovery_core::zone::access::{kubeconfig_fault, left_out_since};
use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use kube::ResourceExt;

use super::credentials::rejected_in_zone;
use super::objects::{id_of, namespace_of};
use super::operations::{self, Sort};
use super::rows::{
    Category, Disk, Engine, Expiry, Exposure, Group, Hook, Member, Pair, Site, Subject, TwoSites,
    Vm, Zone,
};
use super::witness::Witness;
use super::{
    Board, Health, HubObjects, SITE_UNREACHABLE, STANDBY_UNREACHABLE, Verdict, met, split_brain,
    unmet,
};

/// A zone, with what all of its rows need.
struct ZoneView<'a> {
    objects: &'a HubObjects,
    zone: &'a ProtectionZone,
    namespace: &'a str,
    sites: Vec<Site>,
    requests: BTreeMap<String, &'a ProtectionRequest>,
    by_vm: BTreeMap<VmRef, &'a ProtectionRequest>,
    monitors: BTreeMap<&'a str, &'a ReplicationGroupStatus>,
}

pub(super) fn show(objects: &HubObjects, board: &mut Board) {
    for zone in objects.all::<ProtectionZone>() {
        // Any other is refused by the controller, and would show the objects of its namespace twice.
        let is_proper = namespace_of(zone) == names::zone_namespace(&zone.name_any());
        board.zones.push(zone_row(zone));
        if is_proper {
            ZoneView::of(objects, zone).show(board);
        }
    }
}

fn zone_row(zone: &ProtectionZone) -> Zone {
    let status = zone.status.clone().unwrap_or_default();
    let phase = status.phase.unwrap_or(ZonePhase::Pending);
    let health = match phase {
        ZonePhase::Ready => Health::Ok,
        ZonePhase::Degraded => Health::Warning,
        ZonePhase::Failed => Health::Critical,
        _ => Health::Busy,
    };
    // A ready zone can lack a module, a link or a permission.
    let warning = status.conditions.iter().find(|c| c.status == "False");
    let credentials = status
        .credentials
        .iter()
        .map(|c| (format!("Credential for {}", c.cluster), &c.not_after));
    let certificates = status.webhook_certificates.iter().map(|c| {
        let cluster = c.cluster.as_deref().unwrap_or("the hub");
        (format!("Webhook certificate on {cluster}"), &c.not_after)
    });
    Zone {
        id: id_of(zone),
        namespace: namespace_of(zone).into(),
        name: zone.name_any(),
        verdict: match (symptom::zone(zone), warning) {
            (Some(why), _) => health.is(phase).by(why),
            (None, Some(warning)) if health == Health::Ok => Health::Warning.is(phase).by(warning),
            (None, _) => health.is(phase),
        },
        clusters: zone.spec.clusters.iter().map(|c| c.name.clone()).collect(),
        ports_in_use: status.ports_in_use,
        ports: zone.spec.ports.end - zone.spec.ports.start + 1,
        budget_seconds: zone.spec.failover.budget_seconds,
        expiries: (credentials.chain(certificates))
            .filter_map(|(what, time)| {
                Some(Expiry {
                    what,
                    time: time.clone()?,
                })
            })
            .collect(),
        conditions: status.conditions,
    }
}

fn site(objects: &HubObjects, zone: &ProtectionZone, name: &str) -> Site {
    let namespace = namespace_of(zone);
    let probe = probe_of(zone, name).cloned().unwrap_or_default();
    let missed = unreachable_since(
        name,
        [zone],
        objects.within(namespace),
        objects.within(namespace),
    );
    let nodes = probe.nodes_ready.zip(probe.nodes_total);
    let lost = |since: Timestamp, cause: &str, advice: &str, command: String| {
        let problem = Problem::new(format!("The state of the VMs on {name} is unknown"), cause);
        let message = problem.advise(advice).run(command).to_string();
        let verdict = Health::Critical.is("Unreachable");
        verdict.because(message).since(since)
    };
    let verdict = match (missed, nodes) {
        _ if let Some(since) = left_out_since(zone, name) => {
            let cause = "the hub was rebuilt without it";
            let recover = format!(
                "kubectl dr recover --from {}",
                zone.cluster_names().join(" ")
            );
            lost(since, cause, "When it is back, add it", recover)
        }
        _ if let Some(rejected) = rejected_in_zone(objects, zone, name) => rejected.verdict,
        // A missing permission does not explain reads that got no response.
        _ if let Some(fault) = kubeconfig_fault(zone, name)
            && (missed.is_none() || fault.reason != INSUFFICIENT_PERMISSIONS) =>
        {
            let problem = fault.problem(format!("The hub cannot use {name}"));
            Health::Warning
                .is("Not usable")
                .because(problem.to_string())
        }
        (Some(since), _) => {
            let cause = probe.message.as_deref();
            let cause = cause.unwrap_or("the hub cannot reach its API server");
            let check = format!("kubectl --context {name} get --raw /readyz");
            let mut groups = objects.within::<ProtectionGroup>(namespace);
            let advice = match groups.any(|it| it.spec.witness.is_some()) {
                true => {
                    "A group fails over by itself only if its witness is armed, and that or a plan is automatic"
                }
                false => "Failover is not automatic",
            };
            lost(since, cause, advice, check)
        }
        _ if probe.message.is_some() => Health::Warning.is("Not usable").because(probe.message),
        (_, None) => Health::Unknown.is("Not probed yet"),
        (_, Some((ready, all))) if ready < all => Health::Warning.is("Nodes not ready"),
        _ => Health::Ok.is("Reachable"),
    };
    let facts = [
        nodes
            .filter(|_| missed.is_none())
            .map(|(ready, all)| format!("{ready} of {all} nodes ready")),
        probe
            .server_version
            .map(|version| format!("Kubernetes {version}")),
    ];
    Site {
        name: name.into(),
        verdict,
        facts: facts.into_iter().flatten().collect(),
    }
}

impl<'a> ZoneView<'a> {
    fn of(objects: &'a HubObjects, zone: &'a ProtectionZone) -> Self {
        let namespace = namespace_of(zone);
        let requests = || objects.within::<ProtectionRequest>(namespace);
        let monitors = objects.within::<ReplicationGroupStatus>(namespace);
        Self {
            objects,
            zone,
            namespace,
            sites: zone
                .spec
                .clusters
                .iter()
                .map(|c| site(objects, zone, &c.name))
                .collect(),
            requests: requests()
                .map(|request| (request.name_any(), request))
                .collect(),
            by_vm: requests().map(|request| (request.vm(), request)).collect(),
            monitors: monitors
                .map(|m| (m.spec.protection_group_ref.name.as_str(), m))
                .collect(),
        }
    }

    fn show(self, board: &mut Board) {
        let mut vms: BTreeMap<String, Vm> = (self.requests.iter())
            .map(|(name, request)| (name.clone(), self.vm(request)))
            .collect();
        for group in self.objects.within::<ProtectionGroup>(self.namespace) {
            let mut row = self.group(group, &mut vms, &board.operations);
            name_stopped(&mut row.subject, row.state.as_ref());
            board.groups.push(row);
        }
        for vm in vms.values_mut() {
            name_stopped(&mut vm.subject, vm.state.as_ref());
            if vm.group.is_none() && vm.subject.verdict.health == Health::Ok {
                let message =
                    "The disks are replicated, but the VM cannot fail over until it is in a group.";
                vm.subject.verdict = Health::Warning.is("No group").because(message.to_owned());
            }
        }
        board.vms.extend(vms.into_values());
        board.pairs.push(Pair {
            id: id_of(self.zone),
            engine: Engine::SiteRecovery,
            name: self.zone.name_any(),
            link: self.link(),
            sites: self.sites,
        });
    }

    /// The agents measure the link between the sites. Without a fault there, a disk's own connection may still be down.
    fn link(&self) -> Verdict {
        if let Some(site) = self.lost().next() {
            let why = format!("Cluster {} is unreachable.", site.name);
            return Health::Unknown.is("Unknown").because(why);
        }
        let measured = link_fault(self.zone);
        if let Some(fault) = measured.filter(|fault| fault.reason == LINK_UNREACHABLE) {
            return Health::Warning.is("Down").by(fault);
        }
        let (mut up, mut down, mut cause) = (0, 0, None);
        for request in self.requests.values() {
            let states = request
                .all_volumes()
                .filter_map(|volume| volume.connection_state);
            for state in states {
                if state == ConnectionState::Connected {
                    up += 1;
                } else if let Some(why) = lost_connection(request) {
                    down += 1;
                    cause.get_or_insert(why);
                }
            }
        }
        if let Some(why) = cause {
            let state = format!("{down} of {} disconnected", words::count(up + down, "disk"));
            return Health::Warning.is(state).by(why);
        }
        match (measured, up) {
            (Some(fault), _) => Health::Warning.is("High latency").by(fault),
            (None, 0) if self.requests.is_empty() => Health::Ok.is("No disks yet"),
            (None, 0) => Health::Ok.is("No fault reported"),
            (None, _) => Health::Ok.is(format!("{} connected", words::count(up, "disk"))),
        }
    }

    fn lost(&self) -> impl Iterator<Item = &Site> {
        self.sites
            .iter()
            .filter(|site| site.verdict.health == Health::Critical)
    }

    /// What the loss of a site means to something that is active on `active`.
    fn by_sites(&self, active: Option<&str>) -> Option<Verdict> {
        let of = |site: &Site| match Some(site.name.as_str()) == active {
            true => site.verdict.clone().named(SITE_UNREACHABLE),
            false => Verdict {
                health: Health::Warning,
                ..site.verdict.clone().named(STANDBY_UNREACHABLE)
            },
        };
        self.lost().map(of).min_by_key(|verdict| verdict.health)
    }

    fn lost_target(
        &self,
        group: &ProtectionGroup,
        all: &[operations::Operation],
    ) -> Option<Verdict> {
        let id = id_of(group);
        let moves = || {
            all.iter()
                .filter(|o| o.subject == id && o.sort == Sort::Failover && !o.ended)
        };
        let site = self
            .lost()
            .find(|site| moves().any(|o| o.target_cluster.as_ref() == Some(&site.name)))?;
        Some(site.verdict.clone().named("Target unreachable"))
    }

    fn subject(&self, id: String, name: String, active: Option<&str>) -> Subject {
        let other = self
            .sites
            .iter()
            .find(|site| active.is_some_and(|name| name != site.name));
        Subject {
            id,
            engine: Engine::SiteRecovery,
            namespace: self.namespace.into(),
            name,
            verdict: Health::Ok.is("Protected"),
            exposure: Exposure::Unknown,
            pair: id_of(self.zone),
            active_cluster: active.map(Into::into),
            standby_cluster: other.map(|site| site.name.clone()),
            contents: String::new(),
            category: Category::NotVerified,
            last_test: None,
        }
    }

    fn vm(&self, request: &ProtectionRequest) -> Vm {
        use ProtectionPhase::{Degraded, Failed, Pending, Protected};
        let (status, active) = (request.status.as_ref(), Some(&*request.spec.source_cluster));
        let phase = status.and_then(|status| status.phase).unwrap_or(Pending);
        let conditions = status.map_or(&[][..], |status| &status.conditions);
        // Under these conditions, data is being damaged.
        let harm = met(conditions, &[RUNS_ON_BOTH_CLUSTERS, SPLIT_BRAIN]);
        let harm = harm.map(|c| Health::Critical.is(&c.type_).by(c));
        let lost_node =
            || met(conditions, &[NODE_LOST]).map(|c| Health::Warning.is(NODE_LOST).by(c));
        let unrecoverable = unmet(conditions, &[RECOVERABLE]).is_some_and(|c| c.status == "False");
        let own = || match (phase, symptom::request(request)) {
            (Protected, None) => Health::Ok.is(phase),
            // The VM would start, so a script that waits for its protection goes on.
            (Protected, Some(why))
                if why.reason == OBJECTS_NOT_CARRIED || is_doubt(&why.reason) =>
            {
                Health::Ok.is(phase).by(why)
            }
            (Protected, Some(why)) if unrecoverable => {
                Health::Warning.is("Not recoverable").by(why)
            }
            (Protected, Some(why)) => Health::Warning.is("Standby not ready").by(why),
            (Degraded | Failed, why) => Health::Warning.is(phase).by_any(why),
            (_, why) => Health::Busy.is(phase.title()).by_any(why),
        };
        let removal = unmet(conditions, &[UNPROTECTED])
            .map(|waits| Health::Warning.is("Removal pending").by(waits));
        let worst = [removal, self.by_sites(active)].into_iter().flatten();
        let verdict = harm
            .or(worst.min_by_key(|verdict| verdict.health))
            .or_else(lost_node)
            .unwrap_or_else(own);
        let exposure = exposure(
            request,
            verdict.health == Health::Critical || self.lost().next().is_some(),
        );
        let verdict = match (verdict.health, &exposure) {
            (Health::Ok, Exposure::Everything) => Health::Warning
                .is("Incomplete replica")
                .because(met(conditions, &[UNREPLICATED_VOLUME]).map(|c| c.message.clone())),
            _ => verdict,
        };
        let disks: Vec<Disk> = request.all_volumes().map(disk).collect();
        Vm {
            subject: Subject {
                verdict,
                exposure,
                contents: words::count(disks.len(), "disk"),
                ..self.subject(id_of(request), request.name_any(), active)
            },
            zone: self.zone.name_any(),
            vm: request.vm().to_string(),
            group: None,
            state: None,
            node: status.and_then(|status| status.source_node.clone()),
            standby_node: status.and_then(|status| status.target_node.clone()),
            sync_percent: status.and_then(|status| status.sync_percent),
            disks,
            split_brain: split_brain::of(request),
            runs_on_both_clusters: symptom::runs_on_both_clusters(request).is_some(),
        }
    }

    fn member(&self, member: &protection_group::GroupMember) -> Member {
        let named = member.protection_request_ref.as_ref();
        let request = (named.and_then(|name| self.requests.get(name)))
            .or_else(|| self.by_vm.get(member.vm_ref.as_ref()?));
        let vm = request
            .map(|request| request.vm())
            .or(member.vm_ref.clone());
        Member {
            request: request.map(|request| request.name_any()),
            vm: vm
                .map(|vm| vm.to_string())
                .or(named.cloned())
                .unwrap_or_default(),
            start_order: member.start_order,
            start_delay_seconds: member.start_delay_seconds,
        }
    }

    fn vms_to_restart(&self, members: &[Member]) -> Vec<String> {
        let needs_restart = |member: &&Member| {
            let request = member
                .request
                .as_ref()
                .and_then(|name| self.requests.get(name));
            request.is_some_and(|request| request.condition(RESTART_REQUIRED).is_some())
        };
        let vms = members.iter().filter(needs_restart);
        vms.map(|member| member.vm.clone()).collect()
    }

    fn two_sites(&self, group: &ProtectionGroup, members: &[Member]) -> Option<TwoSites> {
        let status = group.status.as_ref()?;
        let home = status.active_cluster.as_ref()?;
        let peer = &self.sites.iter().find(|site| site.name != *home)?.name;
        let away = BTreeSet::from_iter(status.away_vms.iter().map(ToString::to_string));
        let vms = members.iter().map(|member| member.vm.clone());
        let (moved, stayed): (Vec<_>, Vec<_>) = vms.partition(|vm| away.contains(vm));
        if moved.is_empty() || stayed.is_empty() {
            return None;
        }
        let (main, other, other_vms) = if group.is_mostly_away() {
            (peer, home, stayed)
        } else {
            (home, peer, moved)
        };
        Some(TwoSites {
            main_cluster: main.clone(),
            other_cluster: other.clone(),
            other_vms,
        })
    }

    /// Also tells the VMs what their group knows of them.
    fn group(
        &self,
        group: &ProtectionGroup,
        vms: &mut BTreeMap<String, Vm>,
        done: &[operations::Operation],
    ) -> Group {
        let (name, status) = (group.name_any(), group.status.clone().unwrap_or_default());
        let monitor = self.monitors.get(name.as_str()).copied();
        let figures = monitor.and_then(|monitor| monitor.status.as_ref());
        let copies: BTreeMap<String, &VmReplication> = (figures.iter().flat_map(|f| &f.vms))
            .map(|copy| (format!("{}/{}", copy.vm_namespace, copy.vm_name), copy))
            .collect();
        let states: BTreeMap<String, CurrentState> = (status.vms.iter())
            .map(|vm| (format!("{}/{}", vm.namespace, vm.name), vm.state))
            .collect();
        let members: Vec<Member> = group.spec.members.iter().map(|m| self.member(m)).collect();
        let (mut worst, mut harm) = (None::<Verdict>, None);
        let mut exposure = match members.is_empty() {
            true => Exposure::Everything,
            false => Exposure::Nothing,
        };
        for member in &members {
            let Some(vm) = member.request.as_ref().and_then(|name| vms.get_mut(name)) else {
                exposure = Exposure::Everything;
                continue;
            };
            vm.group = Some(name.clone());
            vm.state = states.get(&vm.vm).map(ToString::to_string);
            // The monitor may be the first to see a sync break. It counts a second for protocol A.
            let behind = copies
                .get(&vm.vm)
                .filter(|copy| copy.current_rpo_seconds > Some(1));
            if let (Exposure::Nothing | Exposure::Moments, Some(time)) = (
                &vm.subject.exposure,
                behind.and_then(|copy| copy.last_in_sync_time.clone()),
            ) {
                vm.subject.exposure = Exposure::Since { time };
            }
            exposure = greater(exposure, vm.subject.exposure.clone());
            if vm.runs_on_both_clusters || (harm.is_none() && vm.split_brain.is_some()) {
                harm = Some(vm.subject.verdict.clone());
            }
            let own = &vm.subject.verdict;
            let has_finding = own.health != Health::Ok || own.message.is_some();
            if has_finding && worst.as_ref().is_none_or(|it| own.health < it.health) {
                worst = Some(own.clone());
            }
        }
        let two_sites = self.two_sites(group, &members);
        let lost = self.lost().next().filter(|_| two_sites.is_some());
        let active = lost.map(|site| site.name.as_str());
        let active = active.or(status.active_cluster.as_deref());
        let divided = two_sites.as_ref().map(|it| {
            let witness = match group.spec.witness {
                Some(_) => " The witness is not armed meanwhile.",
                None => "",
            };
            Health::Warning.is("On two sites").because(format!(
                "{}.{witness} Join the group when you can afford the downtime. Run: kubectl dr failover pg/{}/{name} --to {} --wait",
                it.summary(),
                self.namespace,
                it.main_cluster
            ))
        });
        let moving = met(&status.conditions, &[FAILOVER_IN_PROGRESS]);
        // During a failover, a lost source is expected.
        let moving = moving.map(|moving| {
            self.lost_target(group, done)
                .unwrap_or(Health::Busy.is("Failing over").by(moving))
        });
        // The members can fail over, so nothing that waits for the group's health is held up.
        let partly = outside_group::of(group).map(|it| Health::Ok.is("Partly protected").by(it));
        let witness = Witness::of(group).map(|witness| Witness {
            vms_to_restart: self.vms_to_restart(&members),
            ..witness
        });
        let verdict = match harm.or(moving) {
            Some(verdict) => verdict,
            None => [
                self.by_sites(active),
                partly,
                worst,
                divided,
                own_problem(group, monitor),
                witness.as_ref().and_then(Witness::finding),
            ]
            .into_iter()
            .flatten()
            .min_by_key(|verdict| verdict.health)
            .unwrap_or(Health::Ok.is("Protected")),
        };
        let (id, moved) = (id_of(group), |o: &&operations::Operation| {
            o.sort == Sort::Failover && o.verdict.health == Health::Ok
        });
        let first_move = done
            .iter()
            .filter(moved)
            .rfind(|operation| operation.subject == id);
        let home = first_move.and_then(|first| first.source_cluster.as_deref());
        let hooks = group.spec.hooks.clone().unwrap_or_default();
        let hooks = (hooks.pre_failover.iter().map(|h| hook(h, true)))
            .chain(hooks.post_failover.iter().map(|h| hook(h, false)));
        Group {
            tested: operations::last_good(done, &id, Sort::Test)
                .and_then(|test| test.start_time.clone()),
            zone: self.zone.name_any(),
            generation: group.metadata.generation,
            state: status.current_state.map(|state| state.to_string()),
            stays_stopped: group.spec.desired_state == DesiredState::Stopped,
            rpo_target_seconds: group.spec.sla.rpo_target_seconds,
            rpo_status: figures
                .and_then(|f| f.rpo_status)
                .map(|word| word.to_string()),
            out_of_sync_bytes: figures.and_then(|f| f.out_of_sync_bytes),
            hooks: hooks.collect(),
            witness,
            two_sites,
            can_fail_back: home.is_some() && home != active,
            subject: Subject {
                verdict,
                exposure,
                contents: words::count(members.len(), "VM"),
                ..self.subject(id, name, active)
            },
            members,
            conditions: status.conditions,
        }
    }
}

/// The group's own problem, apart from its sites and members.
fn own_problem(
    group: &ProtectionGroup,
    monitor: Option<&ReplicationGroupStatus>,
) -> Option<Verdict> {
    if let Some(why) = symptom::interrupted(group) {
        return Some(Health::Critical.is("Stopped").by(why));
    }
    let state = group
        .status
        .as_ref()
        .and_then(|status| status.current_state);
    let told = symptom::group(group);
    let verdict = match (group.spec.desired_state, state) {
        (DesiredState::Running, Some(CurrentState::Stopped | CurrentState::Mixed)) => {
            Health::Critical.is("Not all running")
        }
        (_, None | Some(CurrentState::Unknown)) => Health::Unknown.is("Unknown"),
        _ if told.is_some() => Health::Warning.is("Not ready"),
        _ => {
            let Some(monitor) = monitor else {
                return Some(Health::Unknown.is("Not monitored yet"));
            };
            let figures = monitor.status.as_ref();
            if let Some(stale) = figures.and_then(|f| met(&f.conditions, &[STALE])) {
                return Some(Health::Unknown.is("Stale").by(stale));
            }
            let verdict = match figures.and_then(|f| f.rpo_status) {
                Some(RpoStatus::Violated) => Health::Warning.is("RPO violated"),
                Some(RpoStatus::AtRisk) => Health::Warning.is("RPO at risk"),
                _ => Health::Unknown.is("RPO unknown"),
            };
            return symptom::replication(monitor).map(|why| verdict.by(why));
        }
    };
    Some(verdict.by_any(told))
}

/// The zone's report that its clusters do not reach each other, or only slowly.
pub(super) fn link_fault(zone: &ProtectionZone) -> Option<&Condition> {
    let fault = unmet(&zone.status.as_ref()?.conditions, &[LINK_HEALTHY])?;
    [LINK_UNREACHABLE, HIGH_LATENCY]
        .contains(&fault.reason.as_str())
        .then_some(fault)
}

/// Why a VM's disks are not connected, unless that is intended: during its setup, a role change or a recovery point.
fn lost_connection(request: &ProtectionRequest) -> Option<&Condition> {
    let status = request.status.as_ref()?;
    let why = unmet(&status.conditions, &[PROTECTED])?;
    let is_broken = matches!(
        status.phase?,
        ProtectionPhase::Degraded | ProtectionPhase::Failed
    );
    (is_broken && why.reason != HELD_FOR_SNAPSHOTS).then_some(why)
}

/// A healthy workload that is off is so by its owner's choice. It must not look as if it ran.
fn name_stopped(subject: &mut Subject, state: Option<&String>) {
    if subject.verdict.health == Health::Ok
        && state.is_some_and(|state| state == CurrentState::Stopped.as_str())
    {
        subject.verdict.state = "Stopped".into();
    }
}

/// `in_doubt`: something has happened that its phase may not show yet.
fn exposure(request: &ProtectionRequest, in_doubt: bool) -> Exposure {
    use ProtectionPhase::{Degraded, FailingOver, Protected};
    let Some(status) = &request.status else {
        return Exposure::Everything;
    };
    // A standby is Inconsistent during a resync: it then holds no state that the VM ever had.
    let standby = status
        .volumes
        .iter()
        .filter_map(|volume| volume.disk_state.as_ref()?.target);
    let no_copy = standby
        .min()
        .is_some_and(|state| state < DiskState::Outdated)
        || matches!(
            Skew::reported(request),
            Some(Skew::ReplicatedSeparately | Skew::Unconfirmed)
        )
        || met(&status.conditions, &[UNREPLICATED_VOLUME, SHARED_STORAGE]).is_some()
        || unmet(&status.conditions, &[PROTECTED]).is_some_and(|c| c.reason == RESOURCE_MISSING);
    match status.phase {
        _ if no_copy => Exposure::Everything,
        Some(Protected | FailingOver) if in_doubt => Exposure::Unknown,
        Some(FailingOver) if unmet(&status.conditions, &[SYNCED]).is_some() => Exposure::Unknown,
        Some(Protected | FailingOver) if request.spec.replication_protocol == Protocol::A => {
            Exposure::Moments
        }
        Some(Protected | FailingOver) => Exposure::Nothing,
        Some(Degraded) => status
            .last_in_sync_time
            .clone()
            .map_or(Exposure::Unknown, |time| Exposure::Since { time }),
        _ => Exposure::Everything,
    }
}

fn greater(one: Exposure, other: Exposure) -> Exposure {
    let rank = |exposure: &Exposure| match exposure {
        Exposure::Nothing => (0, 0),
        Exposure::Moments => (0, 1),
        Exposure::Since { time } => (1, -time.0.as_second()),
        Exposure::Untold | Exposure::Unknown => (2, 0),
        Exposure::Everything => (3, 0),
    };
    std::cmp::max_by_key(one, other, rank)
}

fn disk(volume: &ProtectedVolume) -> Disk {
    let standby = volume.disk_state.as_ref().and_then(|states| states.target);
    Disk {
        name: volume.name.clone(),
        size_bytes: volume.size_bytes,
        out_of_sync_bytes: volume.out_of_sync_bytes,
        sync_percent: volume.sync_percent,
        connection: volume.connection_state.map(|state| state.to_string()),
        standby_state: standby.map(|state| state.to_string()),
    }
}

fn hook(hook: &protection_group::Hook, before: bool) -> Hook {
    Hook {
        name: hook.name.clone(),
        namespace: hook.namespace.clone(),
        before,
        timeout_seconds: hook.timeout_seconds,
        aborts: hook
            .on_failure
            .map_or(before, |then| then == OnFailure::Abort),
    }
}

pub fn is_member(member: &protection_group::GroupMember, request: &ProtectionRequest) -> bool {
    member.protection_request_ref == request.metadata.name
        || member.vm_ref.as_ref().is_some_and(|vm| *vm == request.vm())
}

/// Whether a member of the group names this request or its VM.
pub fn is_in(group: &ProtectionGroup, request: &ProtectionRequest) -> bool {
    group.spec.members.iter().any(|it| is_member(it, request))
}

/// What the zone controller last saw of a cluster.
pub fn probe_of<'a>(zone: &'a ProtectionZone, cluster: &str) -> Option<&'a ZoneClusterStatus> {
    let mut all = zone.status.as_ref()?.clusters.iter();
    all.find(|probe| probe.name == cluster)
}
