//! What `status NAME` adds of a workload, as data: both sides, its disks, how old all that is, and what to do next.

use farshore_common::conditions;
use farshore_ramen_api::DRPlacementControl;
use farshore_site_recovery_api::conditions::replication::STALE;
use farshore_site_recovery_api::{ProtectionRequest, ReplicationGroupStatus};
use farshore_testudo_api::DisasterInstance;
use farshore_workloads::action::Action;
use farshore_workloads::board::witness::Witness;
use farshore_workloads::board::{Health, Verdict};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use serde::Serialize;

use crate::commands::spelling::words;
use crate::dr::inventory::Inventory;
use crate::dr::object::{Kind, Object};

/// The newest operations that are listed.
const OPERATIONS: usize = 5;

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Detail {
    pub reference: String,
    /// The primary, and then the standby.
    pub sides: Vec<Side>,
    /// Ramen's, which grows with each promotion and is no count. Each VM has its own, and Testudo has none.
    pub epoch: Option<i64>,
    /// Set if the values have not been confirmed since then.
    pub stale: Option<Stale>,
    pub last_data_sync: Option<Time>,
    pub last_resource_sync: Option<Time>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub witness: Option<Witness>,
    pub disks: Vec<Disk>,
    pub conditions: Vec<Condition>,
    pub operations: Vec<Object>,
    /// None while the commands for a lost site apply.
    pub next: Option<Next>,
}

#[derive(Serialize)]
pub struct Side {
    pub role: &'static str,
    pub cluster: String,
    #[serde(flatten)]
    pub verdict: Option<Verdict>,
}

#[derive(Serialize)]
pub struct Stale {
    pub since: Time,
    pub cause: String,
}

/// A replicated disk. A VM that has none yet is one entry without a name.
#[derive(Clone, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Disk {
    pub vm: String,
    pub name: Option<String>,
    /// Whether its VM is, and it is connected and in sync.
    pub healthy: bool,
    /// The VM's count of role changes.
    pub epoch: Option<i64>,
    pub primary_cluster: String,
    pub primary_node: Option<String>,
    pub standby_node: Option<String>,
    pub connection: Option<String>,
    pub primary_state: Option<String>,
    pub standby_state: Option<String>,
    pub out_of_sync_bytes: Option<i64>,
}

/// What an action is for, as words that follow "To".
pub type Advice = (&'static str, Action);

#[derive(Serialize)]
pub struct Next {
    pub purpose: &'static str,
    pub command: String,
    pub action: Action,
}

impl Next {
    pub fn new(
        inventory: &Inventory,
        (purpose, action): Advice,
        command: impl Fn(&str) -> String,
    ) -> Self {
        Self {
            purpose,
            command: command(&words(&action, &|id| inventory.reference(id))),
            action,
        }
    }
}

impl Detail {
    pub fn of(inventory: &Inventory, object: &Object, command: impl Fn(&str) -> String) -> Self {
        let sides = sides(inventory, object);
        let is_lost = |side: &Side| side.verdict.iter().any(|it| it.health == Health::Critical);
        let next = next(inventory, object, sides.first().is_some_and(is_lost));
        let board = &inventory.board;
        let instance = board.instances.iter().find(|it| it.subject.id == object.id);
        let group = board.groups.iter().find(|it| it.subject.id == object.id);
        let drpc = inventory.resource::<DRPlacementControl>(object).ok();
        let drpc = drpc.and_then(|it| it.status.as_ref());
        let vm = inventory.resource::<ProtectionRequest>(object).ok();
        let conditions = [
            instance.map(|it| &it.conditions),
            group.map(|it| &it.conditions),
            drpc.map(|it| &it.conditions),
            vm.and_then(|it| Some(&it.status.as_ref()?.conditions)),
        ];
        let family = inventory.family(object).into_iter();
        let of_vms = family.filter_map(|vm| Some(disks(vm, inventory.resource(vm).ok()?)));
        Self {
            reference: object.reference.clone(),
            epoch: drpc.and_then(|it| Some(it.primary.as_ref()?.epoch)),
            stale: stale(inventory, object, &sides),
            sides,
            last_data_sync: instance.and_then(|it| it.last_data_sync.clone()),
            last_resource_sync: instance.and_then(|it| it.last_resource_sync.clone()),
            witness: group.and_then(|it| it.witness.clone()),
            disks: of_vms.flatten().collect(),
            conditions: Vec::from_iter(conditions.into_iter().flatten().flatten().cloned()),
            operations: Vec::from_iter(inventory.operations(object).take(OPERATIONS).cloned()),
            next: next.map(|advice| Next::new(inventory, advice, command)),
        }
    }
}

/// Another engine may be the first to lose a cluster. But the names of a zone's clusters are its own.
fn sides(inventory: &Inventory, object: &Object) -> Vec<Side> {
    let mut lost = inventory.lost_sites();
    lost.retain(|_, _| matches!(object.kind, Kind::DisasterInstance | Kind::Drpc));
    let side = |(role, cluster): (&'static str, &Option<String>)| {
        let cluster = cluster.clone()?;
        let pairs = inventory.board.pairs.iter().filter(|p| p.id == object.pair);
        let own = pairs
            .flat_map(|pair| &pair.sites)
            .find(|s| s.name == cluster);
        let verdict = lost.get(&*cluster).copied().or(own.map(|s| &s.verdict));
        Some(Side {
            role,
            verdict: verdict.cloned(),
            cluster,
        })
    };
    let roles = [
        ("Primary", &object.active_cluster),
        ("Standby", &object.standby_cluster),
    ];
    roles.into_iter().filter_map(side).collect()
}

/// An operator writes a status only when it changes. So a value is current as long as its writer runs and sees the primary.
fn stale(inventory: &Inventory, object: &Object, sides: &[Side]) -> Option<Stale> {
    let of = |verdict: &Verdict, cause: String| {
        let since = verdict.since.clone();
        let since = since.filter(|_| verdict.health == Health::Critical)?;
        Some(Stale { since, cause })
    };
    let operators = inventory.operators(object);
    let down = operators.filter_map(|it| of(&it.verdict, format!("operator {} is down", it.name)));
    let lost = sides.iter().take(1).filter_map(|side| {
        let cause = format!("cluster {} is unreachable", side.cluster);
        of(side.verdict.as_ref()?, cause)
    });
    let group = object.parent.as_ref().unwrap_or(&object.id);
    let monitors = inventory.resources.all::<ReplicationGroupStatus>();
    let unseen = monitors.filter_map(|monitor| {
        let namespace = monitor.metadata.namespace.as_deref()?;
        let id = Kind::ProtectionGroup.id(namespace, &monitor.spec.protection_group_ref.name);
        let found = conditions::get(&monitor.status.as_ref()?.conditions, STALE)?;
        (id == *group && found.status == "True").then(|| Stale {
            since: found.last_transition_time.clone(),
            cause: "replication cannot be observed".into(),
        })
    });
    let all = down.chain(lost).chain(unseen);
    all.min_by_key(|stale| stale.since.0)
}

fn disks(vm: &Object, request: &ProtectionRequest) -> Vec<Disk> {
    let status = request.status.as_ref();
    let none = Disk {
        vm: request.vm().to_string(),
        name: None,
        healthy: false,
        epoch: status.and_then(|status| status.role_epoch),
        primary_cluster: request.spec.source_cluster.clone(),
        primary_node: status.and_then(|status| status.source_node.clone()),
        standby_node: status.and_then(|status| status.target_node.clone()),
        connection: None,
        primary_state: None,
        standby_state: None,
        out_of_sync_bytes: None,
    };
    let all = Vec::from_iter(request.all_volumes().map(|volume| {
        let states = volume.disk_state.clone().unwrap_or_default();
        Disk {
            name: Some(volume.name.clone()),
            healthy: vm.is_healthy() && volume.out_of_sync_bytes.is_none_or(|bytes| bytes == 0),
            connection: volume.connection_state.map(|state| state.to_string()),
            primary_state: states.source.map(|state| state.to_string()),
            standby_state: states.target.map(|state| state.to_string()),
            out_of_sync_bytes: volume.out_of_sync_bytes,
            ..none.clone()
        }
    }));
    if all.is_empty() { vec![none] } else { all }
}

/// The command for a group on two sites, once nothing else is wrong with its members.
pub fn join(inventory: &Inventory, group: &Object) -> Option<Advice> {
    let to = &group.two_sites.as_ref()?.main_cluster;
    let is_ready =
        group.verdict.health == Health::Warning && inventory.members(group).all(Object::is_healthy);
    let action = Action::failover(&group.id, Some(to));
    is_ready.then_some(("join the group when you can afford the downtime", action))
}

pub fn lacks_standby(inventory: &Inventory, object: &Object) -> bool {
    inventory
        .resource(object)
        .is_ok_and(DisasterInstance::lacks_standby)
}

/// The one most useful action, and what it is for.
fn next(inventory: &Inventory, object: &Object, is_lost: bool) -> Option<Advice> {
    // A VM is tested with its group, and normally fails over with it.
    let whole = inventory.parent(object).unwrap_or(object);
    let (own, id) = (object.id.clone(), whole.id.clone());
    let is_tested = |object: &Object| {
        let mut test = object.last_test.iter();
        test.any(|test| test.passed && test.changes.is_empty())
    };
    Some(match (object.verdict.health, &whole.vm) {
        _ if inventory.board.failover_target(&id).is_some() => {
            ("follow its failover", Action::FollowFailover { id })
        }
        _ if is_lost => return None,
        _ if lacks_standby(inventory, object) => {
            ("give it a standby again", Action::Reprotect { id: own })
        }
        _ if let Some(join) = join(inventory, whole) => join,
        (Health::Busy, _) => ("wait until it is protected", Action::Follow { id: own }),
        (_, Some((namespace, vm))) => (
            "put it into a group",
            Action::CreateGroup {
                namespace: object.namespace.clone(),
                vm: format!("{namespace}/{vm}"),
            },
        ),
        (Health::Ok, _) if object.verdict.message.is_some() => (
            "fix the warning below. To check it",
            Action::Check { id: own },
        ),
        (Health::Ok, _) if whole.kind == Kind::Drpc || is_tested(whole) => (
            "nothing is needed. To preview a failover",
            Action::Preview { id },
        ),
        (Health::Ok, _) => ("test a failover", Action::Test { id }),
        _ => ("find the cause", Action::Explain { id: own }),
    })
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::dr::fixtures::*;

    fn detail(manifests: &[Value], name: &str) -> Detail {
        let inventory = inventory(manifests);
        let object = inventory.find(&name.parse().unwrap()).unwrap();
        Detail::of(&inventory, object, |words| words.into())
    }

    #[test]
    fn the_next_action_follows_from_the_state() {
        let next = |all: &[Value], name| detail(all, name).next.map(|next| next.command);
        let with = |status: Value| {
            let mut shop = instance("shop");
            let changed = json!({ "status": status });
            shop = farshore_chart::merged(&shop, &changed);
            next(&[config(), shop], "shop").unwrap()
        };
        assert_eq!(with(json!({})), "test di/shop --wait");
        assert_eq!(with(json!({ "fsmState": "Initializing" })), "wait di/shop");
        assert_eq!(with(json!({ "fsmState": "Failed" })), "explain di/shop");
        assert_eq!(
            with(json!({ "fsmState": "Active", "standbyLock": "FormerPrimary" })),
            "protect di/shop --wait"
        );
        assert_eq!(
            next(&[config_without("east"), instance("shop")], "shop"),
            None
        );

        let mut pay = drpc("pay");
        assert_eq!(detail(&[policy(), pay.clone()], "pay").epoch, Some(1));
        pay["spec"]["action"] = json!("Relocate");
        pay["spec"]["preferredCluster"] = json!("west");
        assert_eq!(
            next(&[policy(), pay], "pay").unwrap(),
            "wait drpc/pay --for completed"
        );
        assert_eq!(
            next(&group("shop", 1), "vm/shop/vm-0").unwrap(),
            "test pg/shop --wait"
        );
    }

    #[test]
    fn values_are_stale_from_when_their_operator_or_their_primary_was_lost() {
        let cause = |all: &[Value]| detail(all, "shop").stale.map(|stale| stale.cause);
        let mut all = group("shop", 1);
        assert_eq!(cause(&all), None);
        all.push(expired_manager());
        assert!(cause(&all).unwrap().ends_with(" is down"));
        assert_eq!(
            cause(&[config_without("east"), instance("shop")]).unwrap(),
            "cluster east is unreachable"
        );
        assert_eq!(cause(&[config_without("west"), instance("shop")]), None);
    }
}
