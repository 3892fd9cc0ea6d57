//! The proposals for Testudo's instances and groups.

use std::collections::BTreeMap;

use farshore_common::{meta, spelling, text, words};
use farshore_testudo_api::instance::DEFAULT_SCHEDULE;
use farshore_testudo_api::operation::OperationType;
use farshore_testudo_api::policy::PolicyType;
use farshore_testudo_api::{DisasterConfig, DisasterInstance, DisasterOperation, DisasterPolicy};
use farshore_workloads::assess::testudo::{Request, assess};
use kube::Resource;
use serde_json::{Value, json};

use super::inventory::Inventory;
use super::object::{Kind, Object};
use super::proposal::{Proposal, Write, generated, manifest};
use crate::exit::Exit;

/// An instance, or the members of a group.
fn instances<'a>(
    inventory: &'a Inventory,
    object: &'a Object,
) -> Vec<(&'a Object, &'a DisasterInstance)> {
    let family = inventory.family(object).into_iter();
    family
        .filter_map(|member| Some((member, inventory.resource(member).ok()?)))
        .collect()
}

/// A new operation of an instance or group. `what` becomes a part of its name.
fn request<K: Resource<DynamicType = ()>>(object: &Object, what: &str, mut spec: Value) -> Value {
    let field = match object.kind {
        Kind::DisasterGroup => "groupName",
        _ => "instanceName",
    };
    spec[field] = json!(object.name);
    let metadata = generated(&object.namespace, &object.name, what);
    manifest::<K>(metadata, spec)
}

fn operation(object: &Object, what: OperationType, mut spec: Value) -> Write {
    spec["operationType"] = json!(what);
    Write::Create(request::<DisasterOperation>(object, what.as_str(), spec))
}

/// The lost cluster of an instance, and the other one. None if both are up, or both are lost.
fn lost_and_left<'a>(
    inventory: &Inventory,
    instance: &'a DisasterInstance,
) -> Option<(&'a str, &'a str)> {
    let ((primary, standby), lost) = (instance.roles()?, inventory.lost_sites());
    match (lost.contains_key(primary), lost.contains_key(standby)) {
        (true, false) => Some((primary, standby)),
        (false, true) => Some((standby, primary)),
        _ => None,
    }
}

/// The operations that replace an unplanned failover which the operator would refuse, for an instance or for members of a
/// group. They need `force`.
pub fn fallback(
    inventory: &Inventory,
    object: &Object,
    to: Option<&str>,
    force: bool,
    command: impl Fn(&str) -> String,
) -> Option<Proposal> {
    let (mut older, mut plain, mut direction) = (Vec::new(), Vec::new(), None);
    for (member, instance) in instances(inventory, object) {
        let sides = lost_and_left(inventory, instance);
        let Some((source, target)) = sides.filter(|(_, left)| to.is_none_or(|to| to == *left))
        else {
            continue;
        };
        if let Some(found) = instance.fallback(source) {
            older.push((member, found));
            direction = Some((source, target));
        } else if instance.roles() == Some((source, target)) {
            plain.push((member, instance));
        }
    }
    let ((source, target), name) = (direction?, &object.reference);
    let named = |member: &Object, line: String| {
        if member.id == object.id {
            return line;
        }
        format!("{}: {line}", member.reference)
    };
    let mut proposal = Proposal::new(name, format!("Start {name} on {target}"));
    if !force {
        let again = command(&format!("failover {name} --type unplanned --force --wait"));
        let losses = older.iter().map(|(member, found)| {
            named(
                member,
                format!("{} To accept that, run: {again}", found.loss),
            )
        });
        let losses = Vec::from_iter(losses);
        if plain.is_empty() {
            proposal.blockers = losses;
        } else {
            proposal = failover(inventory, object, to, false, command);
            proposal.warnings.extend(losses);
        }
        return Some(proposal);
    }
    for (member, found) in older {
        let what = found.spec.operation_type;
        let steps = [
            format!("Run a forced {what}, which does not wait for {source}."),
            format!("Data at risk: {}", found.loss),
        ];
        proposal.steps.extend(steps.map(|it| named(member, it)));
        let write = operation(member, what, json!(found.spec));
        proposal.writes.push(write);
    }
    // An operation of the group would also give the other members a failover, which competes with theirs.
    for (member, instance) in plain {
        let step = format!("Fail over from {source}.");
        proposal.steps.push(named(member, step));
        let unusable = inventory.board.unusable(&member.pair);
        let found = assess(instance, Request::failover(false), &unusable);
        proposal.add(&member.reference, &found);
        let write = operation(member, OperationType::Failover, json!({ "force": true }));
        proposal.writes.push(write);
    }
    // One member that cannot start holds no other.
    proposal.warnings.append(&mut proposal.blockers);
    if proposal.writes.len() > 1 {
        let warning = "The members start side by side, and not by the group's levels.";
        proposal.warnings.push(warning.into());
    }
    Some(proposal)
}

pub fn failover(
    inventory: &Inventory,
    object: &Object,
    to: Option<&str>,
    planned: bool,
    command: impl Fn(&str) -> String,
) -> Proposal {
    let (name, all) = (&object.reference, instances(inventory, object));
    let proposal = Proposal::new(name, format!("Fail over {name}"));
    // An operation names no target. A group that is halfway goes on in the direction of its members that have not moved.
    let waiting = all.iter().find(|(_, instance)| !instance.lacks_standby());
    let Some((source, target)) = waiting
        .or(all.first())
        .and_then(|(_, instance)| instance.roles())
    else {
        return proposal.blocked("It has no primary cluster yet.");
    };
    match to {
        Some(to) if to == source => {
            return proposal.blocked(format!("It is already active on {to}."));
        }
        Some(to) if to != target => {
            return proposal.blocked(format!("Its standby is {target}, not {to}."));
        }
        _ if waiting.is_none() => {
            return proposal.blocked(format!(
                "It has had no standby since its last failover. Run: {}",
                command(&format!("protect {name} --wait"))
            ));
        }
        _ => {}
    }
    let mut proposal = Proposal::new(name, format!("Fail over {name} from {source} to {target}"));
    let mut spec = json!({});
    if !planned {
        spec["force"] = true.into();
    }
    proposal.writes = vec![operation(object, OperationType::Failover, spec)];
    let namespaces = words::list(&object.protected_namespaces);
    proposal.steps = vec![
        match planned {
            true => {
                format!("Sync, stop the workloads of {namespaces} on {source}, and sync once more.")
            }
            false => format!("Try to sync, and to stop the workloads of {namespaces} on {source}."),
        },
        format!("Start them on {target}, and wait until their pods are ready."),
    ];
    let mut can_start = false;
    for (member, instance) in all.iter().filter(|(_, instance)| !instance.lacks_standby()) {
        let found = assess(
            instance,
            Request::failover(planned),
            &inventory.board.unusable(&member.pair),
        );
        can_start |= found.blockers().is_empty();
        proposal.add(&member.reference, &found);
    }
    // A forced failover of a group starts the members that can start.
    if can_start && !planned {
        proposal.warnings.append(&mut proposal.blockers);
    }

    let purpose = format!(
        "After the failover, {name} has no standby until you overwrite its data on {source}."
    );
    proposal.next = Some((format!("protect {name} --wait"), purpose));
    proposal
}

/// The cluster that was the primary at first.
pub fn home(inventory: &Inventory, object: &Object) -> Option<String> {
    let (_, instance) = *instances(inventory, object).first()?;
    let config: &DisasterConfig = inventory.resources.find("", &instance.spec.config)?;
    Some(config.spec.source_cluster.clone())
}

/// Makes the former primary the standby. None if it has a standby.
pub fn reprotect(inventory: &Inventory, object: &Object) -> Option<Proposal> {
    let all = instances(inventory, object);
    let (member, instance) = all.iter().find(|(_, instance)| instance.lacks_standby())?;
    let (name, (primary, former)) = (&object.reference, instance.roles()?);
    let mut proposal = Proposal::new(
        name,
        format!("Protect {name} again, with its standby on {former}"),
    );
    proposal.steps = vec![
        format!("Stop its workloads on {former}, if they run."),
        format!("Save {former} as a recovery point, if it may have writes that {primary} lacks."),
        format!("Sync from {primary} to {former}, and resume the schedules."),
    ];
    proposal
        .warnings
        .push(format!("This overwrites its volumes on {former}."));
    let unusable = inventory.board.unusable(&member.pair).into_iter();
    proposal.blockers.extend(unusable.map(|it| {
        it.rejection
            .unwrap_or_else(|| format!("Cluster {} is unreachable.", it.cluster))
    }));
    let outdated = instance.outdated_operator(OperationType::Reprotect, false);
    proposal.blockers.extend(outdated);
    proposal
        .writes
        .push(operation(object, OperationType::Reprotect, json!({})));
    Some(proposal)
}

/// What `protect namespace/NAME` was told.
pub struct NewInstance<'a> {
    pub hub_namespace: &'a str,
    pub namespace: &'a str,
    pub config: Option<&'a str>,
    /// For data, and for resources.
    pub policies: [Option<&'a str>; 2],
    pub from_snapshots: bool,
}

/// The name that was given, or else the only one there is.
fn choose<'a>(
    given: Option<&'a str>,
    all: &[&'a str],
    what: &str,
    flag: &str,
) -> anyhow::Result<&'a str> {
    match (given, all) {
        (Some(given), _) if all.contains(&given) => Ok(given),
        (None, [only]) => Ok(only),
        (Some(given), _) => anyhow::bail!(
            "there is no {what} {given} {}",
            spelling::choices(given, all)
        ),
        (None, []) => {
            anyhow::bail!("this hub has no {what}. Create one first, as in docs/testudo/protect.md")
        }
        (None, _) => Err(Exit::Usage.because(format!(
            "choose the {what} with {flag}: {}",
            words::list(all)
        ))),
    }
}

impl NewInstance<'_> {
    /// Its DisasterConfig.
    pub fn config<'a>(&self, inventory: &'a Inventory) -> anyhow::Result<&'a DisasterConfig> {
        let all = inventory.resources.all::<DisasterConfig>();
        let all = BTreeMap::from_iter(all.map(|config| (meta::name(&config.metadata), config)));
        let names = Vec::from_iter(all.keys().copied());
        Ok(all[choose(self.config, &names, "DisasterConfig", "--disaster-config")?])
    }
}

/// `policies` are those of the instance's namespace on the hub.
pub fn protect(
    inventory: &Inventory,
    policies: &[DisasterPolicy],
    new: &NewInstance,
) -> anyhow::Result<Proposal> {
    let config = new.config(inventory)?;
    let (chosen, config, namespace) = (meta::name(&config.metadata), &config.spec, new.namespace);
    let (source, target) = (&config.source_cluster, &config.target_cluster);
    let title = format!("Protect namespace {namespace} of {source} with Testudo");
    let mut proposal = Proposal::new(&format!("namespace/{namespace}"), title);
    let mut spec = json!({ "config": chosen, "namespaces": [namespace] });
    if new.from_snapshots {
        spec["syncFromSnapshots"] = json!(true);
    }
    let syncs = [
        (
            PolicyType::DataSync,
            &config.data_sync_policy,
            "dataSyncPolicy",
            "--data-sync-policy",
        ),
        (
            PolicyType::ResourceSync,
            &config.resource_sync_policy,
            "resourceSyncPolicy",
            "--resource-sync-policy",
        ),
    ];
    for ((type_, default, field, flag), given) in syncs.into_iter().zip(new.policies) {
        let own = policies.iter().filter(|policy| policy.spec.type_ == type_);
        let own = BTreeMap::from_iter(own.map(|p| (meta::name(&p.metadata), &p.spec.schedule)));
        let (names, default) = (Vec::from_iter(own.keys().copied()), text::given(default));
        let mut schedule = format!("{DEFAULT_SCHEDULE:?}");
        if let Some(named) = given.or(default) {
            let what = format!("DisasterPolicy of type {type_}");
            let policy = choose(Some(named), &names, &what, flag)?;
            schedule = format!("{:?} ({policy})", own[policy]);
        }
        if let Some(given) = given {
            spec[field] = json!(given);
        }
        proposal.steps.push(format!(
            "Run a {type_} to {target} now, and then at {schedule}."
        ));
    }
    proposal.steps.push(format!(
        "Delete an object on {target} when it is deleted on {source}, except PVCs (spec.propagateDeletions)."
    ));
    proposal.warnings.push(format!(
        "The syncs write into namespace {namespace} on {target}, and overwrite its volumes there. Its load balancers are created there too."
    ));
    let metadata = json!({ "namespace": new.hub_namespace, "name": namespace });
    proposal
        .writes
        .push(Write::Create(manifest::<DisasterInstance>(metadata, spec)));
    Ok(proposal)
}

#[cfg(test)]
mod tests {
    use super::super::fixtures::*;
    use super::*;

    fn proposed(manifests: &[Value], to: Option<&str>, planned: bool) -> Proposal {
        let inventory = inventory(manifests);
        let shop = inventory.find(&"shop".parse().unwrap()).unwrap();
        let command = |words: &str| format!("kubectl dr {words}");
        failover(&inventory, shop, to, planned, command)
    }

    fn spec(proposal: &Proposal) -> &Value {
        assert_eq!(proposal.blockers, [""; 0]);
        match &proposal.writes[..] {
            [Write::Create(new)] => &new["spec"],
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn a_planned_failover_is_the_smallest_manifest_and_needs_both_sites() {
        let planned = proposed(&[config(), instance("shop")], Some("west"), true);
        let expected = json!({ "instanceName": "shop", "operationType": "failover" });
        assert_eq!(*spec(&planned), expected);

        let lost = [config_without("east"), instance("shop")];
        assert!(proposed(&lost, None, true).blockers[0].contains("unplanned"));
        assert_eq!(spec(&proposed(&lost, None, false))["force"], true);
        assert_eq!(
            proposed(&[config_without("west"), instance("shop")], None, false)
                .blockers
                .len(),
            1
        );
    }

    #[test]
    fn an_instance_without_a_standby_returns_to_its_former_primary_only_with_force() {
        let mut shop = instance("shop");
        shop["status"]["standbyLock"] = json!("FormerPrimary");
        let proposed = |config: Value, force: bool| {
            let inventory = inventory(&[config, shop.clone()]);
            let shop = inventory.find(&"shop".parse().unwrap()).unwrap();
            fallback(&inventory, shop, None, force, |words| words.into())
        };
        assert!(proposed(config(), true).is_none());
        let asked = proposed(config_without("east"), false).unwrap();
        assert!(asked.writes.is_empty() && asked.blockers[0].contains("--force"));
        let forced = proposed(config_without("east"), true).unwrap();
        assert_eq!(spec(&forced)["operationType"], "undo");
    }

    #[test]
    fn force_gives_each_member_of_a_group_the_operation_that_starts_it() {
        let mut all = [
            config_without("east"),
            instance("a"),
            instance("b"),
            disaster_group("shop", &["a", "b"]),
        ];
        all[1]["status"]["standbyLock"] = json!("FormerPrimary");
        let inventory = inventory(&all);
        let shop = inventory.find(&"shop".parse().unwrap()).unwrap();
        let proposed = |force| fallback(&inventory, shop, None, force, |it| it.into()).unwrap();

        let asked = proposed(false);
        assert_eq!(spec(&asked)["groupName"], "shop");
        let warnings = asked.warnings.concat();
        assert!(warnings.contains("di/a: ") && warnings.contains("--force"));

        let requests = proposed(true).writes.into_iter().map(|write| match write {
            Write::Create(new) => {
                json!([new["spec"]["instanceName"], new["spec"]["operationType"]])
            }
            other => panic!("{other:?}"),
        });
        let expected = [json!(["a", "undo"]), json!(["b", "failover"])];
        assert_eq!(Vec::from_iter(requests), expected);
    }

    #[test]
    fn an_earlier_operator_gets_only_an_unplanned_failover() {
        let with = |version: Option<&str>| {
            let mut shop = instance("shop");
            shop["status"]["operatorVersion"] = json!(version);
            [config(), shop]
        };
        for version in [None, Some("0.3.9"), Some("unknown")] {
            let mut all = with(version);
            assert!(proposed(&all, None, true).blockers[0].contains("Upgrade it first"));
            assert_eq!(spec(&proposed(&all, None, false))["force"], true);

            all[1]["status"]["standbyLock"] = json!("FormerPrimary");
            let inventory = inventory(&all);
            let shop = inventory.find(&"shop".parse().unwrap()).unwrap();
            assert!(reprotect(&inventory, shop).unwrap().blockers[0].contains("Upgrade it first"));
        }
        for later in ["0.100.0", "10.0.0-rc.1"] {
            assert_eq!(proposed(&with(Some(later)), None, true).blockers, [""; 0]);
        }
    }

    #[test]
    fn a_failover_never_goes_to_another_cluster_than_the_one_that_was_named() {
        for wrong in ["east", "north"] {
            let proposal = proposed(&[config(), instance("shop")], Some(wrong), false);
            assert!(proposal.writes.is_empty() && !proposal.blockers.is_empty());
        }
    }

    #[test]
    fn a_group_that_is_halfway_goes_on_and_one_that_is_done_needs_a_standby() {
        let moved = |name| {
            let mut instance = instance(name);
            instance["status"] = json!({ "fsmState": "Active", "primaryCluster": "west", "secondaryCluster": "east", "standbyLock": "FormerPrimary" });
            instance
        };
        let mut all = [
            config(),
            moved("a"),
            instance("b"),
            disaster_group("shop", &["a", "b"]),
        ];
        assert_eq!(
            spec(&proposed(&all, Some("west"), true))["groupName"],
            "shop"
        );
        all[2] = moved("b");
        assert!(proposed(&all, None, true).blockers[0].contains("kubectl dr protect dg/shop"));
    }

    #[test]
    fn a_new_instance_has_only_what_was_asked_for() {
        let mut new = NewInstance {
            hub_namespace: "disaster-system",
            namespace: "shop",
            config: None,
            policies: [None, None],
            from_snapshots: false,
        };
        let policy = |type_: &str| {
            let spec = json!({ "type": type_, "schedule": "@hourly", "state": "Enabled" });
            serde_json::from_value(json!({ "metadata": { "name": type_ }, "spec": spec })).unwrap()
        };
        let (inventory, both) = (
            inventory(&[config()]),
            ["DataSync", "ResourceSync"].map(policy),
        );
        let mut expected = json!({ "config": "pair", "namespaces": ["shop"] });
        assert_eq!(*spec(&protect(&inventory, &both, &new).unwrap()), expected);
        new.policies[1] = Some("ResourceSync");
        assert!(protect(&inventory, &both[..1], &new).is_err());
        expected["resourceSyncPolicy"] = json!("ResourceSync");
        assert_eq!(*spec(&protect(&inventory, &both, &new).unwrap()), expected);
    }
}
