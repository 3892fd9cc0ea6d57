//! The plan that rebuilds Testudo's hub from its sites.

mod copied;
mod credentials;
mod interrupted;
mod site;

use std::cmp::Reverse;

use farshore_common::hub::rebuild::{
    Address, Facts, Object, Operator, Place, Rebuild, Situation, Step, earlier_hub,
};
use farshore_common::hub::{Access, Refusal};
use farshore_common::kind::CONFIG_MAP;
use farshore_common::object::name;
use farshore_common::{meta, words};
use farshore_testudo_api::hub_copy::{CLAIM, EPOCH, LABEL, RECOVERING, name_of};
use farshore_testudo_api::instance::StandbyLock;
use farshore_testudo_api::{Cluster, DisasterInstance, crds, names};
use serde_json::json;

use self::copied::{Copied, Instance};
use self::interrupted::Backups;
use self::site::Found;
use crate::instance::points::unfinished_restore;
use crate::kinds::own::{CLUSTER, DATA_SYNC, INSTANCE, RESOURCE_SYNC};
use crate::migrate::{Runs, wrote_unsigned};

const OPERATOR: &str = "testudo-operator";

/// See [`farshore_common::hub::rebuild::Planner`].
pub fn plan(facts: &Facts, situation: &Situation) -> Result<Rebuild, String> {
    let mut plan = Rebuild::new("Testudo");
    let places = situation.places();
    let mut sites =
        Vec::from_iter(places.filter_map(|(at, it)| site::read(facts, at, it, &mut plan)));
    sites.sort_by_key(|site| Reverse(site.stored.revision()));
    let Some(newest) = sites.first() else {
        return Ok(plan);
    };
    (plan.sites).extend(sites.iter().map(|it| (it.place, it.cluster().to_owned())));
    let backups = Vec::from_iter(sites.iter().map(|site| Backups::of(facts, site)));
    let backups = Result::<Vec<_>, _>::from_iter(backups).unwrap_or_else(|why| {
        plan.refuse(format!("cannot tell whether a restore was running: {why}"));
        Vec::new()
    });
    let copied = Copied::of(&sites, &backups, &mut plan);
    let takes_over = check_hub(facts, situation, &sites, &copied, &mut plan)?;
    describe(&copied, &mut plan);

    plan.define(&crds::all());
    let operator = Operator {
        chart: OPERATOR,
        name: OPERATOR,
        release: "testudo",
        namespace: copied.namespace.clone(),
        values: newest.index.values(),
    };
    let veleros = Vec::from_iter(sites.iter().map(|it| it.place.all(CONFIG_MAP, &it.velero)));
    plan.install_in_place(facts, operator, &veleros);
    let held = hold(facts, &copied, takes_over, &mut plan)?;
    // The grant comes before the claims, or this hub would take them for a newer hub's.
    let clusters = copied.objects.iter().filter(|it| it.kind == CLUSTER);
    let grants = clusters.map(|it| (it.address(), None));
    let claims = sites.iter().map(|site| {
        let claim = site.place.object(CONFIG_MAP, &site.velero, CLAIM);
        (claim, Some(json!({ LABEL: "true" })))
    });
    plan.steps
        .extend(grants.chain(claims).map(|(object, create)| Step::Epoch {
            object,
            annotation: EPOCH,
            create,
        }));
    credentials::restore(facts, &copied, &sites, &mut plan);
    (plan.steps).extend(
        held.into_iter()
            .rev()
            .map(|it| Step::Release(it, RECOVERING)),
    );
    plan.steps.push(await_operator(&sites, &copied.namespace));
    Ok(plan)
}

/// Whether the hub is new to these sites. What it has of the copied objects, from Git or from a backup, then knows less
/// than the copies do.
fn check_hub(
    facts: &Facts,
    situation: &Situation,
    sites: &[Found],
    copied: &Copied,
    plan: &mut Rebuild,
) -> Result<bool, String> {
    let home = &copied.namespace;
    let clusters = facts.list::<Cluster>(&Place::Hub.all(CLUSTER, ""), "");
    let syncs =
        [DATA_SYNC, RESOURCE_SYNC].map(|it| facts.list::<Runs>(&Place::Hub.all(it, home), ""));
    let (clusters, syncs) = (clusters?, Result::<Vec<_>, _>::from_iter(syncs)?.concat());
    let mut is_new = true;
    for site in sites {
        let (claimed, copy) = (site.claimed(), Some(&site.stored));
        let own = clusters.iter().map(|it| &it.metadata);
        let access = Access::to(site.cluster(), Some(&situation.hub), own, EPOCH);
        let checked = access.check(claimed, copy, || {
            let names = site.index.instances.iter();
            let copies = names.filter_map(|own| site.copy(&name_of(own))?.decode());
            let cluster = meta::named(&clusters, site.cluster()).map(|it| &it.metadata);
            wrote_unsigned(&site.stored, &Vec::from_iter(copies), cluster, &syncs)
        });
        if matches!(checked, Err(Refusal::Superseded { .. })) && syncs.iter().any(Runs::has_synced)
        {
            return Err(earlier_hub("Testudo"));
        }
        plan.must_exceed(claimed, copy, checked);
        is_new &= checked.is_err();
    }
    Ok(is_new)
}

/// Creates the objects, and returns those that the operator must leave alone until all are there.
fn hold(
    facts: &Facts,
    copied: &Copied,
    takes_over: bool,
    plan: &mut Rebuild,
) -> Result<Vec<Address>, String> {
    let (mut steps, mut held) = (Vec::new(), Vec::new());
    let mut hold = |object: &Object, adopt: bool| {
        held.push(object.address());
        Step::Hold {
            object: object.clone(),
            marker: RECOVERING,
            adopt,
        }
    };
    let (clusters, shared): (Vec<_>, Vec<_>) =
        (copied.objects.iter().cloned()).partition(|it| it.kind == CLUSTER);
    steps.extend(clusters.iter().map(|it| hold(it, takes_over)));
    steps.push(Step::Create("Testudo's settings", shared));
    let all = Place::Hub.all(INSTANCE, &copied.namespace);
    let existing: Vec<DisasterInstance> = facts.list(&all, "")?;
    for instance in &copied.instances {
        let own = name(&instance.object.manifest);
        if let Some(known) = meta::named(&existing, own)
            && meta::annotation(&known.metadata, RECOVERING).is_empty()
        {
            if !takes_over {
                continue;
            }
            if known.spec.config != instance.typed.spec.config {
                plan.not_restored.push(format!(
                    "the roles and syncs of instance {own}, which has another config on this hub"
                ));
                continue;
            }
            let kept = &instance.object.manifest["spec"]["recoveryPoints"];
            if kept.is_object() && known.spec.recovery_points.is_none() {
                plan.refuse(format!(
                    "instance {own} has no spec.recoveryPoints on this hub, so its points would be deleted. Run: kubectl -n {} patch disasterinstance {own} --type merge -p '{}'",
                    copied.namespace,
                    json!({"spec": {"recoveryPoints": kept}})
                ));
            }
        }
        steps.push(hold(&instance.object, takes_over));
        steps.extend(instance.syncs.iter().map(|sync| hold(sync, true)));
        steps.extend(replica_record(instance).map(|it| Step::Create("replica counts", vec![it])));
    }
    plan.steps.extend(steps);
    Ok(held)
}

fn replica_record(instance: &Instance) -> Option<Object> {
    let sync = instance
        .syncs
        .iter()
        .find(|it| it.kind == RESOURCE_SYNC)?
        .address();
    let record = json!({
        "metadata": { "name": names::replica_record(&sync.name), "namespace": sync.namespace },
        "data": { "replicas": instance.replicas.as_ref()? },
    });
    Some(Object::new(CONFIG_MAP, record).owned_by(sync))
}

/// Not until the Clusters are Ready: a failover needs no Velero.
fn await_operator(sites: &[Found], home: &str) -> Step {
    let clusters = Vec::from_iter(
        sites
            .iter()
            .map(|it| Place::Hub.object(CLUSTER, "", it.cluster())),
    );
    let absent = format!("it has not started. Run: kubectl -n {home} get pods");
    Step::wait("Testudo's operator", move |facts| {
        clusters.iter().find_map(|address| {
            let cluster = facts.get::<Cluster>(address);
            let status = cluster
                .present()
                .and_then(|it| it.status.clone())
                .unwrap_or_default();
            (status.k8s_version.is_none()).then(|| status.message.unwrap_or(absent.clone()))
        })
    })
}

fn describe(copied: &Copied, plan: &mut Rebuild) {
    let instances = &copied.instances;
    let clusters = copied.objects.iter().filter(|it| it.kind == CLUSTER);
    for cluster in clusters {
        plan.clusters.insert(cluster.address().name);
        let spec = &cluster.manifest["spec"];
        let helper = spec["site"]["helperImage"].as_str();
        plan.images.extend(helper.map(String::from));
        let registry = spec["veleroInstall"]["imageRegistry"].as_str();
        plan.images.extend(registry.map(|it| format!("{it}/*")));
    }
    plan.found = words::count(instances.len(), "instance");
    let own = instances
        .iter()
        .flat_map(|it| [&it.object].into_iter().chain(&it.syncs));
    plan.manifests = copied
        .objects
        .iter()
        .chain(own)
        .map(|it| it.manifest.clone())
        .collect();

    plan.table.0 = "INSTANCE PRIMARY STANDBY LOCK DATA";

    for instance in instances {
        let (own, lock) = (
            name(&instance.object.manifest),
            instance.typed.standby_lock(),
        );
        let roles = instance.typed.roles();
        let synced = instance.data_sync().and_then(|it| it.status?.last_success);
        let cells = [
            Some(own.to_owned()),
            roles.map(|(primary, _)| primary.into()),
            roles.map(|(_, standby)| standby.into()),
            lock.map(|lock| lock.to_string()),
            synced.map(|run| words::moment(run.backup_time.0)),
        ];
        plan.table
            .1
            .push(cells.map(|it| it.unwrap_or("-".into())).into());
        if let Some((point, roles)) = instance.restoring_point().zip(roles) {
            plan.next
                .push((unfinished_restore(own, &point.summary.name, roles), None));
        } else if let Some((primary, standby)) = roles
            && !plan.has_read(primary)
            && plan.has_read(standby)
        {
            match lock {
                None | Some(StandbyLock::Failover) => {
                    plan.stranded.insert(primary.into());
                }
                Some(_) => {
                    let advice = format!(
                        "Instance {own} is assigned to {primary}. To start it on {standby}, with the data from before its failover, create a DisasterOperation with operationType: undo and force: true."
                    );
                    plan.next.push((advice, None));
                }
            }
        }
    }
}
