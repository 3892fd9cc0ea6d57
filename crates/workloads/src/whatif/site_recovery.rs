//! What a loss does to Site Recovery's groups, and to its protected VMs that are in no group.

use std::collections::BTreeSet;

use farshore_common::conditions::is_true;
use farshore_common::hub::rebuild::Command;
use farshore_common::meta::{name, namespace, path};
use farshore_common::text::shell;
use farshore_common::words::list_by;
use farshore_site_recovery_api::conditions::{
    group as of_group, request as of_request, zone as of_zone,
};
use farshore_site_recovery_api::drbd::Protocol;
use farshore_site_recovery_api::failover_request::{FailoverState, FailoverType};
use farshore_site_recovery_api::forecast::ForecastOutcome;
use farshore_site_recovery_api::meta::annotations::ALLOW_SINGLE_SITE;
use farshore_site_recovery_api::protection_group::DesiredState;
use farshore_site_recovery_api::witness::WitnessState;
use farshore_site_recovery_api::{
    FailoverRequest, ProtectionGroup, ProtectionRequest, ProtectionZone,
};
use farshore_site_recovery_core::group::is_mirror;
use farshore_site_recovery_core::outside_group;
use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;

use super::loss::{Lost, Node, Places};
use super::outcome::Verdict::{self, Blocked, Degraded, Frozen, Incomplete, Recoverable, Unknown};
use super::outcome::{DataLoss, Estimate, Measured, Outcome, is_false, reason};
use crate::board::HubObjects;
use crate::board::credentials::rejected_in_zone;
use crate::board::objects::id_of;
use crate::board::rows::Engine;
use crate::board::witness::Witness;
use crate::board::{is_in, probe_of};

pub fn add_places(objects: &HubObjects, hub_uid: Option<&str>, places: &mut Places) {
    for zone in objects.all::<ProtectionZone>() {
        for site in &zone.spec.clusters {
            let uid = probe_of(zone, &site.name).and_then(|probe| probe.cluster_uid.as_deref());
            // The condition tells that a site hosts the hub, and only the identities tell which.
            if is_false(zone_conditions(zone), of_zone::HUB_INDEPENDENT) {
                places.add_site(&site.name, uid, hub_uid);
            } else {
                places.sites.insert(site.name.clone());
            }
        }
    }
    let statuses = objects
        .all::<ProtectionRequest>()
        .flat_map(|request| &request.status);
    let nodes = statuses.flat_map(|status| status.nodes.clone());
    places
        .nodes
        .extend(nodes.map(|(site, name)| Node { site, name }));
}

pub fn judge(objects: &HubObjects, lost: &Lost, now: Timestamp) -> Vec<Outcome> {
    let (mut outcomes, mut grouped) = (Vec::new(), BTreeSet::new());
    // A site that hosts the hub has mirrors too.
    for group in objects.all::<ProtectionGroup>().filter(|it| !is_mirror(it)) {
        let mut vms =
            Vec::from_iter(objects.within::<ProtectionRequest>(namespace(&group.metadata)));
        vms.retain(|vm| is_in(group, vm));
        grouped.extend(vms.iter().map(|vm| title(vm)));
        outcomes.push(workload(objects, Some(group), &vms, lost, now));
    }
    let alone = objects
        .all::<ProtectionRequest>()
        .filter(|vm| !grouped.contains(&title(vm)));
    outcomes.extend(alone.map(|vm| workload(objects, None, &[vm], lost, now)));
    outcomes
}

fn title(vm: &ProtectionRequest) -> String {
    format!("pr/{}", path(&vm.metadata))
}

fn conditions(vm: &ProtectionRequest) -> &[Condition] {
    vm.status.as_ref().map_or(&[], |status| &status.conditions)
}

fn zone_conditions(zone: &ProtectionZone) -> &[Condition] {
    zone.status
        .as_ref()
        .map_or(&[], |status| &status.conditions)
}

fn node<'a>(vm: &'a ProtectionRequest, site: &str) -> Option<&'a String> {
    vm.status.as_ref()?.nodes.get(site)
}

fn names(vms: &[&ProtectionRequest]) -> String {
    list_by(vms, |vm| vm.vm().to_string())
}

/// A single VM, or those of a group that have the same primary site.
struct Workload<'a> {
    objects: &'a HubObjects,
    zone: &'a ProtectionZone,
    group: Option<&'a ProtectionGroup>,
    vms: &'a [&'a ProtectionRequest],
    primary: &'a str,
    standby: &'a str,
    /// Whether the group has other VMs on the standby.
    is_part: bool,
    lost: &'a Lost,
}

fn workload(
    objects: &HubObjects,
    group: Option<&ProtectionGroup>,
    vms: &[&ProtectionRequest],
    lost: &Lost,
    now: Timestamp,
) -> Outcome {
    let (id, own) = match group {
        Some(group) => (id_of(group), format!("pg/{}", path(&group.metadata))),
        None => (id_of(vms[0]), title(vms[0])),
    };
    let mut out = Outcome::new(Engine::SiteRecovery, id, own);
    let Some(first) = vms.first() else {
        return out.unknown("The group has no protected VM.");
    };
    let (place, primary) = (namespace(&first.metadata), &*first.spec.source_cluster);
    let zone = objects.within::<ProtectionZone>(place).next();
    let standby = zone.and_then(|zone| match &zone.spec.clusters[..] {
        [one, other] | [other, one] if one.name == primary => Some(&*other.name),
        _ => None,
    });
    let Some((zone, standby)) = zone.zip(standby) else {
        return out.unknown(format!(
            "Namespace {place} has no zone with cluster {primary}."
        ));
    };
    let status = group.and_then(|group| group.status.as_ref());
    if status.is_some_and(|status| is_true(&status.conditions, of_group::FAILOVER_IN_PROGRESS)) {
        return out.unknown("A failover is running.");
    }
    let (here, away): (Vec<&ProtectionRequest>, Vec<&ProtectionRequest>) = vms
        .iter()
        .copied()
        .partition(|vm| vm.spec.source_cluster == primary);
    let it = Workload {
        objects,
        zone,
        group,
        vms: &here,
        primary,
        standby,
        is_part: !away.is_empty(),
        lost,
    };
    let other = Workload {
        vms: &away,
        primary: standby,
        standby: primary,
        ..it
    };

    let may_host = |site| lost.possible_hub_sites.contains(site);
    if may_host(primary) || may_host(standby) {
        out.quote(
            Some(Unknown),
            &it.zone_title(),
            zone_conditions(zone),
            of_zone::HUB_INDEPENDENT,
        );
    }
    let (mut stopping, mut has_lost_all) = (0, false);
    for part in [&it, &other].into_iter().filter(|it| !it.vms.is_empty()) {
        for vm in part.vms {
            if node(vm, part.primary).is_none() && lost.has_a_node_of(part.primary) {
                let message = "The VM's node is not reported yet.";
                out.cause(Some(Unknown), &title(vm), message);
            }
        }
        match &part.lost_on(part.primary)[..] {
            [] => part.keeps_running(&mut out),
            stopped => {
                part.stops(stopped, now, &mut out);
                stopping += 1;
                has_lost_all |= out.data_loss == DataLoss::All;
            }
        }
    }
    if has_lost_all {
        (out.data_loss, out.failover, out.time) = (DataLoss::All, None, None);
    } else if stopping > 1 {
        (out.data_loss, out.failover, out.time) = (DataLoss::Unknown, None, None);
        let message = "VMs stop on both sites, so no one failover brings them back. Fail each over by itself, with --vm.";
        out.effect(Incomplete, message);
    }
    let meanwhile = "Nothing fails over until the hub is rebuilt. DRBD does not need the hub.";
    out.rebuild_hub(lost, [primary, standby], meanwhile);
    out
}

impl<'a> Workload<'a> {
    fn zone_title(&self) -> String {
        format!("pz/{}", path(&self.zone.metadata))
    }

    fn witness(&self) -> Option<Witness> {
        Witness::of(self.group?)
    }

    /// What the failover's own checks answer, as the zone manager has stored it.
    fn tell_of_forecast(&self, group: &ProtectionGroup, out: &mut Outcome) {
        let own = out.workload.clone();
        let status = group.status.as_ref();
        let Some(forecast) = status.and_then(|it| it.forecast_to(self.standby)) else {
            let message = "The zone manager has not reported yet what a failover would do.";
            return out.cause(Some(Unknown), &own, message);
        };
        let verdict = match forecast.outcome {
            ForecastOutcome::Complete => return,
            ForecastOutcome::Partial => Incomplete,
            ForecastOutcome::Blocked => Blocked,
        };
        out.cause(
            Some(verdict),
            &own,
            forecast.message.clone().unwrap_or_default(),
        );
    }

    /// Whether writes wait for the standby. They also do in a term that promises no failover.
    fn enforces_quorum(&self) -> bool {
        let record = self
            .group
            .and_then(|it| it.status.as_ref()?.witness.as_ref());
        record.is_some_and(|it| it.state == WitnessState::Armed)
    }

    /// What the witness does when VMs stop. Its promise is for one loss, so `is_only_loss` is false if replication is cut too.
    fn tell_of_witness(&self, is_only_loss: bool, out: &mut Outcome) {
        let Some(witness) = self.witness().filter(|_| !self.lost.hub) else {
            return;
        };
        if !witness.armed {
            let why = witness.verdict.message.as_deref().unwrap_or_default();
            let own = out.workload.clone();
            out.cause(
                None,
                &own,
                format!("The witness is not armed, so do not count on its failover. {why}"),
            );
        } else if witness.automatic && is_only_loss && out.verdict > Blocked {
            out.effect(
                Recoverable,
                format!(
                    "The witness fails over by itself, {} s after the loss at the earliest.",
                    witness.hold_down_seconds
                ),
            );
        }
    }

    fn in_zone(&self, words: &str) -> String {
        format!("{words} --zone {}", shell(name(&self.zone.metadata)))
    }

    /// The VMs that lose their disks on a site. A VM is pinned to one node of each.
    fn lost_on(&self, site: &str) -> Vec<&'a ProtectionRequest> {
        let vms = self.vms.iter().copied();
        vms.filter(|vm| self.lost.has_node(site, node(vm, site)))
            .collect()
    }

    /// Reports a site that the zone's last probe did not reach, or could not log in to.
    fn check_reachable(&self, site: &str, out: &mut Outcome) {
        if let Some(probe) = probe_of(self.zone, site).filter(|probe| !probe.reachable) {
            let why = probe.message.as_deref().unwrap_or_default();
            let message = format!("Cluster {site} is unreachable already. {why}");
            out.cause(Some(Unknown), &self.zone_title(), message.trim_end());
        } else if let Some(rejected) = rejected_in_zone(self.objects, self.zone, site) {
            out.cause(
                Some(Unknown),
                &self.zone_title(),
                rejected.verdict.message.unwrap_or_default(),
            );
        }
    }

    fn keeps_running(&self, out: &mut Outcome) {
        let (primary, standby) = (self.primary, self.standby);
        self.check_reachable(primary, out);
        for vm in self.vms {
            let all = conditions(vm);
            if is_true(all, of_request::NODE_LOST) {
                out.quote(Some(Unknown), &title(vm), all, of_request::NODE_LOST);
            } else if !is_true(all, of_request::PROTECTED) {
                out.quote(None, &title(vm), all, of_request::PROTECTED);
            }
        }
        let without_standby = self.lost_on(standby);
        let cut_off = if self.lost.link {
            self.vms
        } else {
            &without_standby[..]
        };
        let is_off = self
            .group
            .is_some_and(|g| g.spec.desired_state == DesiredState::Stopped);
        if self.lost.hub && !is_off && !cut_off.is_empty() && self.enforces_quorum() {
            return out.effect(Frozen, format!(
                "VM {} is paused, because its witness is lost with its standby. It resumes when the sites connect again, or when you allow writes on {primary} alone on a rebuilt hub.",
                names(cut_off)
            ));
        }
        let (strict, others): (Vec<&ProtectionRequest>, Vec<&ProtectionRequest>) = cut_off
            .iter()
            .copied()
            .partition(|vm| is_true(conditions(vm), of_request::STRICT) && !is_off);
        if !strict.is_empty() {
            out.effect(Frozen, format!(
                "Strict mode freezes the disk I/O of VM {} until you allow writes on {primary} alone, or until a cut link is back.",
                names(&strict)
            ));
        }
        out.preparations.extend(strict.iter().map(|vm| {
            let (place, name) = (shell(namespace(&vm.metadata)), shell(name(&vm.metadata)));
            Command::Kubectl(format!(
                "-n {place} annotate --overwrite protectionrequest {name} {ALLOW_SINGLE_SITE}=true"
            ))
        }));
        if is_off && !others.is_empty() {
            out.effect(
                Degraded,
                "The group is stopped, and stays so. Replication stops.",
            );
        } else if !others.is_empty() {
            out.effect(Degraded, format!(
                "VM {} keeps running on {primary} after a pause of some seconds. Its writes are no longer replicated.",
                names(&others)
            ));
        }
        if !self.lost.has_site(standby) && !self.lost.link {
            let replace = |vm: &&ProtectionRequest| {
                self.in_zone(&format!(
                    "vm replace-node {} --wait",
                    shell(&vm.vm().to_string())
                ))
            };
            out.preparations
                .extend(without_standby.iter().map(replace).map(Command::Shared));
        }
    }

    fn stops(&self, stopped: &[&ProtectionRequest], now: Timestamp, out: &mut Outcome) {
        let (primary, standby) = (self.primary, self.standby);
        let without_standby = self.lost_on(standby);
        let is_stopped = |vm: &&ProtectionRequest| self.lost.has_node(primary, node(vm, primary));
        let gone = Vec::from_iter(without_standby.iter().copied().filter(is_stopped));
        if !gone.is_empty() {
            out.data_loss = DataLoss::All;
            return out.effect(
                Verdict::Lost,
                format!("VM {} loses its disks on both sites.", names(&gone)),
            );
        }
        if self.lost.has_site(primary) && self.is_part {
            let message = format!("VM {} stops with {primary}.", names(stopped));
            out.effect(Recoverable, message);
        } else if self.lost.has_site(primary) {
            out.effect(Recoverable, format!("The VMs stop with {primary}."));
        } else {
            out.effect(Recoverable, format!(
                "VM {} stops, and is pinned to its node. A failover restarts its whole group on {standby}.",
                names(stopped)
            ));
        }
        out.data_loss = self.data_loss(now);
        let writes_alone = self.lost.link && stopped.len() < self.vms.len();
        let is_only_loss = !writes_alone && without_standby.is_empty();
        if writes_alone {
            out.data_loss = DataLoss::Unknown;
            out.effect(
                Recoverable,
                "What its other VMs write without the link does not reach the standby.",
            );
        }
        for vm in without_standby {
            let message = "The VM's standby is lost too, so a failover moves only the other VMs.";
            out.cause(Some(Incomplete), &title(vm), message);
        }
        for vm in self.vms {
            check_complete(vm, out);
        }
        let Some(group) = self.group else {
            for vm in self.vms {
                let (group, member) = (shell(name(&vm.metadata)), shell(&vm.vm().to_string()));
                let create = self.in_zone(&format!("group create {group} --vm {member}"));
                out.cause(
                    Some(Blocked),
                    &title(vm),
                    format!(
                        "The VM is in no group, and only a group can fail over. Run: kubectl dr {create}"
                    ),
                );
            }
            return;
        };
        let own = out.workload.clone();
        let all = group
            .status
            .as_ref()
            .map_or(&[][..], |status| &status.conditions);
        self.tell_of_forecast(group, out);
        if outside_group::of(group).is_some() {
            out.quote(
                Some(Incomplete),
                &own,
                all,
                outside_group::VMS_OUTSIDE_GROUP,
            );
        }
        if group.spec.desired_state == DesiredState::Stopped {
            out.cause(
                None,
                &own,
                "The group is stopped, and stays so after a failover.",
            );
        }
        self.tell_of_witness(is_only_loss, out);
        let command = Command::Failover {
            group: name(&group.metadata).into(),
            flags: self.in_zone(&format!("--to {} --type unplanned --wait", shell(standby))),
        };
        out.fail_over(standby, command, estimate(group, self.objects));
    }

    /// That of the VM that is furthest behind.
    fn data_loss(&self, now: Timestamp) -> DataLoss {
        let behind = self
            .vms
            .iter()
            .filter(|vm| !is_true(conditions(vm), of_request::SYNCED));
        let times = behind.map(|vm| Some(vm.status.as_ref()?.last_in_sync_time.as_ref()?.0));
        match times.min() {
            Some(time) => DataLoss::since(time, now),
            None if self
                .vms
                .iter()
                .all(|vm| vm.spec.replication_protocol == Protocol::C) =>
            {
                DataLoss::None
            }
            None => DataLoss::Unknown,
        }
    }
}

/// What a VM would lack on the other site. None of that keeps an unplanned failover from starting it.
fn check_complete(vm: &ProtectionRequest, out: &mut Outcome) {
    use of_request::{DEPENDENCIES_MISSING, PROTECTED, RECOVERABLE, UNREPLICATED_VOLUME};
    let all = conditions(vm);
    let (verdict, type_) = if is_true(all, RECOVERABLE) {
        return;
    } else if is_true(all, PROTECTED) {
        let verdict = if is_false(all, RECOVERABLE) {
            Incomplete
        } else {
            Unknown
        };
        (Some(verdict), RECOVERABLE)
    } else if is_true(all, DEPENDENCIES_MISSING) {
        (Some(Incomplete), DEPENDENCIES_MISSING)
    } else if reason(all, PROTECTED) == UNREPLICATED_VOLUME {
        (Some(Incomplete), PROTECTED)
    } else {
        (None, PROTECTED)
    };
    out.quote(verdict, &title(vm), all, type_);
}

fn estimate(group: &ProtectionGroup, objects: &HubObjects) -> Option<Estimate> {
    let measured = objects.all::<FailoverRequest>().filter_map(|request| {
        let status = request.status.as_ref()?;
        let counts = request.metadata.namespace == group.metadata.namespace
            && request.spec.protection_group_ref.name == name(&group.metadata)
            && request.point().is_none()
            && status.state == Some(FailoverState::Completed);
        counts.then_some(Measured {
            ended: status.completion_time.as_ref()?.0,
            seconds: status.duration_seconds?,
            unplanned: request.spec.failover_type == FailoverType::Unplanned,
        })
    });
    Estimate::of(measured.collect())
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::whatif::fixtures::{self, EARLIER, add, lost, now, object};

    #[derive(Default)]
    struct Objects {
        zones: Vec<ProtectionZone>,
        groups: Vec<ProtectionGroup>,
        requests: Vec<ProtectionRequest>,
        failovers: Vec<FailoverRequest>,
    }

    impl Objects {
        fn hub(&self) -> HubObjects {
            let mut hub = HubObjects::default();
            add(&mut hub, &self.zones);
            add(&mut hub, &self.groups);
            add(&mut hub, &self.requests);
            add(&mut hub, &self.failovers);
            hub
        }
    }

    const HEALTHY: &str = "Protected=True Synced=True Recoverable=True";

    /// The group shop on east: db on the nodes 1, and web on the nodes 2.
    fn shop(conditions: &str) -> Objects {
        let site = |name| json!({ "name": name, "kubeconfigSecretRef": { "name": name } });
        let probe = |name| json!({ "name": name, "reachable": true, "leaseHeld": true, "clusterUID": name });
        let vm = |(name, node): (&str, u8)| {
            let spec = json!({ "vmName": name, "vmNamespace": "shop", "sourceCluster": "east" });
            let status = json!({
                "phase": "Protected",
                "lastInSyncTime": EARLIER,
                "nodes": { "east": format!("e{node}"), "west": format!("w{node}") },
                "conditions": fixtures::conditions::<Value>(conditions),
            });
            object("dr-metro", name, spec, status)
        };
        let sites = json!({ "clusters": [site("east"), site("west")] });
        let probes = json!({ "clusters": [probe("east"), probe("west")] });
        let members = json!({ "members": [{ "protectionRequestRef": "db" }, { "protectionRequestRef": "web" }] });
        let forecast =
            json!({ "failoverForecast": { "targetCluster": "west", "outcome": "Complete" } });
        Objects {
            zones: vec![object("dr-metro", "metro", sites, probes)],
            groups: vec![object("dr-metro", "shop", members, forecast)],
            requests: [("db", 1), ("web", 2)].map(vm).into(),
            ..Objects::default()
        }
    }

    fn after(words: &str, objects: &Objects) -> Outcome {
        judge(&objects.hub(), &lost(words), now()).remove(0)
    }

    #[test]
    fn each_loss_has_its_verdict_with_and_without_strict_mode() {
        let strict = shop(&format!("{HEALTHY} Strict=True"));
        for (words, verdict, if_strict) in [
            ("site east", Recoverable, Recoverable),
            ("site west", Degraded, Frozen),
            ("site east site west", Verdict::Lost, Verdict::Lost),
            ("node east/e1", Recoverable, Recoverable),
            ("node west/w1", Degraded, Frozen),
            ("node east/e1 node west/w1", Verdict::Lost, Verdict::Lost),
            ("node east/e1 node west/w2", Incomplete, Incomplete),
            ("node east/e3", Verdict::Unaffected, Verdict::Unaffected),
            ("link", Degraded, Frozen),
            ("hub", Degraded, Degraded),
            ("store s3", Verdict::Unaffected, Verdict::Unaffected),
        ] {
            assert_eq!(after(words, &shop(HEALTHY)).verdict, verdict, "{words}");
            assert_eq!(after(words, &strict).verdict, if_strict, "{words}");
        }
    }

    #[test]
    fn a_failover_without_some_vms_of_the_rule_is_incomplete() {
        let mut objects = shop(HEALTHY);
        let status = objects.groups[0].status.get_or_insert_default();
        status.conditions = fixtures::conditions("VMsOutsideGroup=True");
        let out = after("site east", &objects);
        assert_eq!((out.verdict, out.failover.is_some()), (Incomplete, true));
    }

    #[test]
    fn a_lost_hub_is_rebuilt_before_the_failover() {
        let out = after("hub site east", &shop(HEALTHY));
        let failover = Command::Failover {
            group: "shop".into(),
            flags: "--to west --type unplanned --wait --zone metro".into(),
        };
        assert_eq!(out.new_hub.unwrap(), "west");
        assert_eq!(
            out.preparations,
            [Command::Shared("recover --from west".into())]
        );
        assert_eq!(out.failover.unwrap().1, failover);
        assert_eq!((out.data_loss, out.time), (DataLoss::None, None));
    }

    #[test]
    fn the_conditions_of_the_vms_decide_and_are_quoted_once() {
        for (conditions, verdict) in [
            ("Recoverable=False Protected=True", Incomplete),
            ("DependenciesMissing=True Protected=False", Incomplete),
            ("Protected=False/PeerDisconnected", Recoverable),
        ] {
            let out = after("site east", &shop(conditions));
            assert_eq!(
                (out.verdict, out.causes.len()),
                (verdict, 1),
                "{conditions}"
            );
            assert!(conditions.starts_with(&out.causes[0].message));
            assert_eq!(out.causes[0].objects, ["pr/dr-metro/db", "pr/dr-metro/web"]);
            assert!(out.failover.is_some());
            assert!(matches!(
                out.data_loss,
                DataLoss::Since { seconds: 300, .. }
            ));
        }
    }

    #[test]
    fn the_failovers_own_forecast_decides_whether_it_would_start() {
        for (target, outcome, verdict) in [
            ("west", "Blocked", Blocked),
            ("west", "Partial", Incomplete),
            ("east", "Complete", Unknown),
        ] {
            let mut objects = shop(HEALTHY);
            let forecast =
                json!({ "targetCluster": target, "outcome": outcome, "message": "Why." });
            let status = objects.groups[0].status.get_or_insert_default();
            status.failover_forecast = serde_json::from_value(forecast).unwrap();
            let out = after("site east", &objects);
            assert_eq!(out.verdict, verdict, "{outcome}");
            assert_eq!(out.failover.is_none(), verdict == Blocked);
            assert_eq!(out.causes[0].message == "Why.", target == "west");
        }
    }

    #[test]
    fn each_site_of_a_group_on_both_is_judged_by_its_own_forecast() {
        let mut objects = shop(HEALTHY);
        objects.requests[1].spec.source_cluster = "west".into();
        let forecast = json!({ "targetCluster": "east", "outcome": "Partial", "message": "Why." });
        let status = objects.groups[0].status.get_or_insert_default();
        status.away_forecast = serde_json::from_value(forecast).unwrap();
        for (words, verdict, target) in [
            ("site east", Recoverable, Some("west")),
            ("site west", Incomplete, Some("east")),
            ("site east site west", Verdict::Lost, None),
            ("node east/e1 node west/w2", Incomplete, None),
            ("node east/e2", Degraded, None),
            ("link", Degraded, None),
        ] {
            let out = after(words, &objects);
            let found = out.failover.as_ref().map(|(to, _)| to.as_str());
            assert_eq!((out.verdict, found), (verdict, target), "{words}");
        }
        let effects = after("site east", &objects).effects;
        assert_eq!(effects[0], "VM shop/db stops with east.");
        assert!(effects[1].starts_with("VM shop/web keeps running on west"));
    }

    #[test]
    fn a_term_that_promises_no_failover_still_pauses_the_guests() {
        let mut objects = shop(HEALTHY);
        let status = objects.groups[0].status.get_or_insert_default();
        status.witness = serde_json::from_value(json!({ "state": "Armed", "term": 1 })).unwrap();
        status.conditions = fixtures::conditions("WitnessArmed=False/WouldNotStart");
        assert_eq!(after("hub link", &objects).verdict, Frozen);
    }

    #[test]
    fn a_vm_in_no_group_is_blocked_and_stale_statuses_are_unknown() {
        let mut objects = shop(HEALTHY);
        objects.groups[0].spec.members.pop();
        let all = judge(&objects.hub(), &lost("site east"), now());
        assert_eq!([all[0].verdict, all[1].verdict], [Recoverable, Blocked]);
        assert!(
            all[1].causes[0]
                .message
                .contains("group create web --vm shop/web")
        );
        let expired =
            json!({ "renewTime": "2025-12-31T23:00:00.000000Z", "leaseDurationSeconds": 15 });
        let lease: k8s_openapi::api::coordination::v1::Lease =
            object("dr-metro", "tsr-manager", expired, Value::Null);
        let mut hub = objects.hub();
        add(&mut hub, &[lease]);
        let all = crate::whatif::judge(&hub, &lost("site east"), now());
        assert_eq!([all[0].verdict, all[1].verdict], [Blocked, Unknown]);
    }

    #[test]
    fn only_the_groups_own_completed_failovers_are_measured() {
        let mut objects = shop(HEALTHY);
        for (group, state, seconds) in [
            ("shop", "Completed", 12),
            ("shop", "Failed", 300),
            ("mail", "Completed", 99),
        ] {
            let spec = json!({ "protectionGroupRef": { "name": group }, "targetCluster": "west", "failoverType": "planned" });
            let status =
                json!({ "state": state, "completionTime": EARLIER, "durationSeconds": seconds });
            objects
                .failovers
                .push(object("dr-metro", "f", spec, status));
        }
        assert_eq!(after("site east", &objects).time.unwrap().seconds, 12);
    }

    #[test]
    fn the_site_that_hosts_the_hub_is_found_by_its_identity() {
        let mut objects = shop(HEALTHY);
        objects.zones[0].status.as_mut().unwrap().conditions =
            fixtures::conditions("HubIndependent=False");
        let mut places = Places::default();
        add_places(&objects.hub(), Some("west"), &mut places);
        assert_eq!(Vec::from_iter(places.hub_sites), ["west"]);
        let mut lost = lost("site east");
        lost.possible_hub_sites.insert("east".into());
        assert_eq!(judge(&objects.hub(), &lost, now())[0].verdict, Unknown);
    }
}
