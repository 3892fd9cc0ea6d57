//! The plan that rebuilds a zone's hub from its sites. [`crate::recovery`] derives the objects.

mod describe;
mod waits;

use std::collections::BTreeMap;

use farshore_common::hub::rebuild::{
    Address, Facts, Object, Operator, Place, Rebuild, Site, Situation, Step, earlier_hub,
};
use farshore_common::hub::{Refusal, only};
use farshore_common::kind::{Kind, NAMESPACE, SECRET};
use farshore_common::{Cause, CauseKind, Seen, kinds, meta};
use farshore_site_recovery_api::meta::{WORKLOAD_NAMESPACE, annotations, finalizers};
use farshore_site_recovery_api::zone_settings::annotations::TAKE_OVER;
use farshore_site_recovery_api::zone_settings::gates::HUB_ON_SITE;
use farshore_site_recovery_api::{ProtectionGroup, ProtectionRequest, ProtectionZone, names};
use k8s_openapi::api::core::v1::Namespace;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use crate::group::hub::GROUP_UID;
use crate::group::mirror_selector;
use crate::migrate;
use crate::recovery::{self, Rebuilt};
use crate::zone::hand_over::{Confirmation, Record};
use crate::zone::{self, Claim};

kinds! {
    ZONE = "siterecovery.trilio.io/v1alpha1" "ProtectionZone" "protectionzones";
    POLICY = "siterecovery.trilio.io/v1alpha1" "DRBDReplicationPolicy" "drbdreplicationpolicies";
    REQUEST = "siterecovery.trilio.io/v1alpha1" "ProtectionRequest" "protectionrequests";
    GROUP = "siterecovery.trilio.io/v1alpha1" "ProtectionGroup" "protectiongroups";
    RESOURCE = "siterecovery.trilio.io/v1alpha1" "DRBDResource" "drbdresources";
}

const CHART: &str = "site-recovery-protectionzone-controller";
/// The ServiceAccount of a site's workload manager.
const WORKLOAD_MANAGER: &str = "workload-control-plane";
const CONTROLLER: &str = "protectionzone-controller";

/// What one site has of a zone.
struct Found<'a> {
    place: Place,
    site: &'a Site,
    /// Annotations of the product's namespace.
    claim: BTreeMap<String, String>,
    zone: recovery::Site,
}

/// The objects in the current format. A site may not have been upgraded.
fn list_opened<T: DeserializeOwned>(
    facts: &Facts,
    all: &Address,
    labels: &str,
) -> Result<Vec<T>, Cause> {
    let open = |mut object: Value| {
        farshore_common::migrate::open(migrate::STEPS, all.kind.kind, &mut object);
        T::deserialize(object)
            .map_err(|why| Cause::from(format!("a {} is damaged: {why}", all.kind.kind)))
    };
    facts.list(all, labels)?.into_iter().map(open).collect()
}

/// None if the site belongs to no zone.
fn read<'a>(facts: &Facts, place: Place, site: &'a Site) -> Result<Option<Found<'a>>, Cause> {
    let namespace = facts.get::<Namespace>(&place.object(NAMESPACE, "", WORKLOAD_NAMESPACE));
    let resources = list_opened(facts, &place.all(RESOURCE, ""), "");
    let mirrors = list_opened(facts, &place.all(GROUP, ""), &mirror_selector());
    let claim = match namespace {
        Seen::Present(namespace) => namespace.metadata.annotations.unwrap_or_default(),
        Seen::Absent => BTreeMap::new(),
        Seen::Unknown(why) => return Err(why),
    };
    let zone = recovery::Site {
        zone: claim
            .get(annotations::OWNER_ZONE)
            .cloned()
            .unwrap_or_default(),
        record: Record::of(&claim),
        resources: resources?,
        mirrors: mirrors?,
    };
    let has_zone = !zone.zone.is_empty() || !zone.resources.is_empty();
    Ok(has_zone.then_some(Found {
        place,
        site,
        claim,
        zone,
    }))
}

/// Where users may create namespaces, anybody can have created the product's. A credential that may not list the bindings
/// is a zone's own, which an administrator has issued for a zone.
fn is_set_up(facts: &Facts, site: Place) -> bool {
    let homes = facts.homes(site, WORKLOAD_MANAGER).ok();
    homes.is_none_or(|all| all.iter().any(|it| it == WORKLOAD_NAMESPACE))
}

/// See [`farshore_common::hub::rebuild::Planner`].
pub fn plan(facts: &Facts, situation: &Situation) -> Result<Rebuild, String> {
    let (mut plan, mut sites) = (Rebuild::new("Site Recovery"), Vec::new());
    for (place, site) in situation.places() {
        match read(facts, place, site) {
            Ok(None) => {}
            Ok(Some(found)) if is_set_up(facts, place) => sites.push(found),
            Ok(Some(_)) => plan.warnings.push(format!(
                "The copy of a zone on {} is ignored: no ClusterRoleBinding names the ServiceAccount {WORKLOAD_NAMESPACE}/{WORKLOAD_MANAGER}, so no zone is installed there.",
                site.name
            )),
            Err(why) if why.kind == CauseKind::Forbidden => plan.warnings.push(format!(
                "{} denies a request, so Site Recovery is not looked for there: {why}",
                site.name
            )),
            Err(why) => {
                plan.sites.push((place, site.name.clone()));
                plan.refuse(format!("cannot read {}: {why}", site.name));
            }
        }
    }
    if sites.is_empty() {
        return Ok(plan);
    }
    let mut rebuilt =
        match recovery::rebuild(&Vec::from_iter(sites.iter().map(|it| it.zone.clone()))) {
            Ok(rebuilt) => rebuilt,
            Err(why) => {
                (plan.sites).extend(sites.iter().map(|it| (it.place, it.site.name.clone())));
                plan.refuse(why);
                return Ok(plan);
            }
        };
    plan.name = format!("zone {}", rebuilt.name);
    (plan.sites).extend(sites.iter().map(|it| it.place).zip(rebuilt.found.clone()));
    let home = names::zone_namespace(&rebuilt.name);
    let host = sites.iter().position(|it| it.site.uid == situation.hub);
    let mut change = json!({});
    if host.is_some() {
        change["spec"]["featureGates"][HUB_ON_SITE] = true.into();
        rebuilt.zone["spec"]["featureGates"][HUB_ON_SITE] = true.into();
    }
    describe::describe(&rebuilt, host, &mut plan);
    let typed = ProtectionZone::deserialize(&rebuilt.zone);
    let (Ok(typed), Some(mut zone)) = (typed, plan.admit(&rebuilt.zone, &[(ZONE, &home)])) else {
        plan.refuse(format!("the copy of zone {} is damaged", rebuilt.name));
        return Ok(plan);
    };
    if let Some(needed) = hand_over(facts, &sites, &rebuilt, &zone.address(), &mut plan)? {
        change["metadata"]["annotations"][TAKE_OVER] = needed.to_string().into();
        zone.manifest["metadata"]["annotations"][TAKE_OVER] = needed.to_string().into();
    }

    let homes = Vec::from_iter(
        sites
            .iter()
            .map(|it| it.place.all(SECRET, WORKLOAD_NAMESPACE)),
    );
    controller(facts, &rebuilt.controller, &homes, &mut plan);
    plan.steps.push(Step::Namespace(home.clone()));
    plan.pull_secrets(facts, &rebuilt.controller, &home, &homes);
    for (place, name) in plan.sites.clone() {
        let cluster = typed.spec.clusters.iter().find(|it| it.name == name);
        if let (Place::Site(site), Some(cluster)) = (place, cluster) {
            plan.steps.push(Step::ZoneCredential {
                site,
                zone: rebuilt.name.clone(),
                cluster: name,
                secret: Place::Hub.object(SECRET, &home, &cluster.kubeconfig_secret_ref.name),
                key: cluster.kubeconfig_secret_ref.key.clone(),
            });
        }
    }
    let mut admit = |kind: Kind, all: &[Value]| {
        Vec::from_iter(all.iter().filter_map(|it| plan.admit(it, &[(kind, &home)])))
    };
    let (policies, requests) = (
        admit(POLICY, &rebuilt.policies),
        admit(REQUEST, &rebuilt.requests),
    );
    let mut groups = admit(
        GROUP,
        &Vec::from_iter(rebuilt.groups.iter().map(|it| it.manifest.clone())),
    );
    // By it a site that hosts the hub knows a group as the hub's from the first moment.
    for group in &mut groups {
        group.manifest["metadata"]["finalizers"] = json!([finalizers::GROUP_CLEANUP]);
    }
    let address = zone.address();
    // Before the zone, whose controller would create the default policy with its defaults.
    plan.steps.extend([
        Step::Create("policies", policies),
        Step::Create("the zone", vec![zone]),
        Step::Patch(address.clone(), change),
        waits::zone(address, rebuilt.found.clone()),
    ]);
    plan.steps.extend(host.map(|_| move_mirrors(&home)));
    plan.steps.extend([
        Step::Create("requests", requests),
        waits::requests(Place::Hub.all(REQUEST, &home)),
        Step::Create("groups", groups),
        waits::groups(Place::Hub.all(GROUP, &home)),
    ]);
    Ok(plan)
}

/// What confirms the hand-over of the sites, if they need one. An error if a later hub has replaced this one.
fn hand_over(
    facts: &Facts,
    sites: &[Found],
    rebuilt: &Rebuilt,
    zone: &Address,
    plan: &mut Rebuild,
) -> Result<Option<Confirmation>, String> {
    let own = facts.get::<Namespace>(&Place::Hub.object(NAMESPACE, "", &zone.namespace));
    let own = own.present().and_then(|it| it.metadata.uid.as_deref());
    let claim = |site: &Found| zone::claim(&site.claim, false, own.unwrap_or("of no namespace"));
    let claims = Vec::from_iter(sites.iter().map(|site| (claim(site), &site.zone.record)));
    let stored = facts.get::<ProtectionZone>(zone);
    let confirmed = (stored.present())
        .and_then(|it| Confirmation::parse(meta::annotation(&it.metadata, TAKE_OVER)));
    let (mut held, mut foreign) = (confirmed.map(|it| it.epoch.saturating_add(1)), None);
    for (claim, record) in &claims {
        let (epoch, mut access) = (i64::from(record.epoch), Ok(()));
        match claim {
            Claim::Foreign { .. } => {
                (foreign, access) = (
                    foreign.max(Some(record.epoch)),
                    Err(Refusal::Foreign { epoch }),
                )
            }
            Claim::Held => held = held.max(Some(record.epoch)),
            Claim::Free | Claim::Terminating => {}
        }
        plan.must_exceed(epoch, None, access);
    }
    // Requests from Git have no status: a hub gets no manager before it holds a cluster.
    let requests =
        facts.list::<ProtectionRequest>(&Place::Hub.all(REQUEST, &zone.namespace), "")?;
    if foreign > held
        && requests
            .iter()
            .any(|it| it.status.as_ref().is_some_and(|it| it.phase.is_some()))
    {
        return Err(earlier_hub("Site Recovery"));
    }
    let needed = Confirmation::needed(
        &rebuilt.name,
        claims.iter().map(|(claim, record)| (claim, *record)),
    );
    if needed.is_none() && foreign.is_some() {
        plan.refuse("the sites are claimed by two different hubs. Recover from the site with the newer claim alone, then take the other over with `kubectl dr zone take-over`");
    }
    Ok(needed.map(|needed| Confirmation {
        without: rebuilt.lost.clone(),
        ..needed
    }))
}

fn controller(facts: &Facts, values: &Value, secrets: &[Address], plan: &mut Rebuild) {
    if values.is_null() && Rebuild::installed(facts, CONTROLLER).is_none() {
        return plan.refuse(format!(
            "the hub has no zone controller, and the sites do not record its images. Install the chart {CHART} first"
        ));
    }
    let kept = [
        "image",
        "imagePullSecrets",
        "manager",
        "workload",
        "webhooks",
    ];
    let operator = Operator {
        chart: CHART,
        name: CONTROLLER,
        release: "site-recovery",
        namespace: "site-recovery-system".into(),
        values: only(values, |key| kept.contains(&key)),
    };
    let home = plan.install(facts, operator, secrets);
    plan.steps.push(Step::wait("zone controller", move |facts| {
        let is_ready = facts.serves(ZONE) & facts.serves(POLICY);
        (!is_ready)
            .then(|| format!("it has not installed its CRDs. Run: kubectl -n {home} get pods"))
    }));
}

/// Makes room for the hub's groups, which have the names of the mirrors. A mirror starts or stops nothing by being copied
/// or deleted.
fn move_mirrors(home: &str) -> Step {
    let all = Place::Hub.all(GROUP, home);
    Step::then("mirrors", move |facts| {
        let (mut moved, mut deletions) = (Vec::new(), Vec::new());
        for old in facts.list::<ProtectionGroup>(&all, &mirror_selector())? {
            let name = meta::name(&old.metadata);
            let mut new = ProtectionGroup::new(name, old.spec.clone());
            new.metadata.namespace = Some(WORKLOAD_NAMESPACE.into());
            new.metadata.labels.clone_from(&old.metadata.labels);
            let marks = (new.metadata.annotations)
                .insert(old.metadata.annotations.clone().unwrap_or_default());
            marks
                .entry(GROUP_UID.into())
                .or_insert_with(|| migrate::group::UNKNOWN_GROUP.into());
            moved.push(Object::new(GROUP, json!(new)));
            let address = Place::Hub.object(GROUP, &all.namespace, name);
            deletions.push(Step::Delete(address, old.metadata.uid.unwrap_or_default()));
        }
        Ok([Step::Create("mirrors", moved)]
            .into_iter()
            .chain(deletions)
            .collect())
    })
}
