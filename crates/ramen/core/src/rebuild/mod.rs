//! The plan that rebuilds Ramen's hub from its sites.

mod copied;
mod describe;
mod site;

use std::cmp::Reverse;
use std::collections::BTreeSet;

use farshore_common::hub::rebuild::{
    Address, Facts, Object, Operator, PAGE, Place, Rebuild, Situation, Step, earlier_hub,
};
use farshore_common::hub::{Refusal, Stored, epoch_in, only};
use farshore_common::meta;
use farshore_common::object::{items, label, name, namespace, text};
use farshore_ramen_api::hub_copy::{ACCESS_STORED_AT, EPOCH, HubCopy, RECOVERING, SUPERSEDED_BY};
use farshore_ramen_api::meta::labels;
use farshore_ramen_api::{DRCluster, DRPlacementControl, DRPolicy, crds};
use serde_json::{Value, json};

use self::copied::{Application, Copied};
use self::site::Found;
use crate::hub_copy::access;
use crate::kinds::{self, DR_CLUSTER, DR_POLICY, DRPC};
use crate::migrate::wrote;

/// The chart, its Deployment and its release. A site has the release `ramen` already.
const OPERATOR: &str = "ramen-hub";
/// The ServiceAccount that the value `directAccess` creates on a site.
const ACCESS: &str = "ramen-hub-access";

/// Ramen's objects on the cluster that becomes the hub.
struct Existing {
    clusters: Vec<DRCluster>,
    policies: Vec<DRPolicy>,
    drpcs: Vec<DRPlacementControl>,
}

/// See [`farshore_common::hub::rebuild::Planner`].
pub fn plan(facts: &Facts, situation: &Situation) -> Result<Rebuild, String> {
    let mut plan = Rebuild::new("Ramen");
    let places = situation.places();
    let mut sites =
        Vec::from_iter(places.filter_map(|(at, it)| site::read(facts, at, it, &mut plan)));
    sites.sort_by_key(|site| {
        Reverse((
            site.copy.is_some(),
            site.stored.as_ref().map(Stored::revision),
        ))
    });
    let Some(newest) = sites.first().and_then(|site| site.copy.as_ref()) else {
        return Ok(plan);
    };
    (plan.sites).extend(sites.iter().map(|it| (it.place, it.name.clone())));
    let (copied, is_direct) = (
        Copied::of(&sites, &mut plan),
        newest.values["transport"] == "direct",
    );
    let all = |kind| Place::Hub.all(kind, "");
    let (clusters, policies) = (
        facts.list(&all(DR_CLUSTER), ""),
        facts.list(&all(DR_POLICY), ""),
    );
    let existing = Existing {
        drpcs: facts.list(&all(DRPC), "")?,
        clusters: clusters?,
        policies: policies?,
    };
    let takes_over = check_hub(situation, &sites, &existing, &mut plan)?;
    require_kinds(facts, &copied, is_direct, &mut plan);
    describe::describe(&copied, is_direct, &mut plan);

    plan.define(&crds::hub());
    let chart = ["image", "imagePullSecrets", "transport", "config"];
    let operator = Operator {
        chart: OPERATOR,
        name: OPERATOR,
        release: OPERATOR,
        namespace: newest.namespace.clone(),
        values: only(&newest.values, |key| chart.contains(&key)),
    };
    let homes = sites
        .iter()
        .filter_map(|it| Some(it.place.all(kinds::SECRET, it.home.as_ref()?)));
    let homes = Vec::from_iter(homes);
    plan.install_in_place(facts, operator, &homes);
    for cluster in &copied.clusters {
        let known = meta::named(&existing.clusters, name(&cluster.manifest));
        let status = known.and_then(|it| it.status.as_ref());
        let has_state = status.is_some_and(|it| !it.cluster_id.is_empty());
        let mut cluster = cluster.clone();
        if has_state {
            cluster.manifest = only(&cluster.manifest, |key| key != "status");
        }
        plan.steps.push(hold(&cluster, takes_over));
    }
    // The grant comes before the claims, or this hub would take them for a newer hub's.
    let claims = sites
        .iter()
        .map(|it| it.place.object(kinds::DR_CLUSTER_CONFIG, "", &it.name));
    let epochs = copied.clusters.iter().map(Object::address).chain(claims);
    plan.steps.extend(epochs.map(|object| Step::Epoch {
        object,
        annotation: EPOCH,
        create: None,
    }));
    store_keys(facts, newest, &homes, &mut plan);
    for site in sites.iter().filter(|_| is_direct) {
        credential(facts, situation, site, &newest.namespace, &mut plan);
    }
    for (policy, _) in &copied.policies {
        let known = meta::named(&existing.policies, name(&policy.manifest));
        let status = known.and_then(|it| it.status.as_ref());
        let has_state = status.is_some_and(|it| it.async_.is_some() || it.sync.is_some());
        plan.steps.push(hold(policy, takes_over && !has_state));
        plan.steps.push(Step::Release(policy.address(), RECOVERING));
    }
    applications(&copied.applications, &existing, takes_over, &mut plan);
    let clusters = copied.clusters.iter();
    (plan.steps).extend(clusters.map(|it| Step::Release(it.address(), RECOVERING)));
    plan.steps
        .push(await_operator(&copied, &newest.namespace, is_direct));
    Ok(plan)
}

fn hold(object: &Object, adopt: bool) -> Step {
    Step::Hold {
        object: object.clone(),
        marker: RECOVERING,
        adopt,
    }
}

/// Whether the hub is new to these sites. What it has of the copied objects then comes from Git or from a backup.
fn check_hub(
    situation: &Situation,
    sites: &[Found],
    hub: &Existing,
    plan: &mut Rebuild,
) -> Result<bool, String> {
    let access = |site: &str| access(site, Some(&situation.hub), &hub.clusters);
    let remembered = hub
        .clusters
        .iter()
        .map(|it| epoch_in(&it.metadata, SUPERSEDED_BY));
    let (mut is_new, mut is_superseded) =
        (true, remembered.max().unwrap_or(0) > access("").highest);
    for site in sites {
        let (stored, own) = (site.stored.as_ref(), &site.name);
        let cluster = meta::named(&hub.clusters, own);
        let checked = access(own).check(site.claimed, stored, || {
            stored.is_some_and(|it| wrote(it, cluster, &hub.drpcs))
        });
        is_superseded |= matches!(checked, Err(Refusal::Superseded { .. }));
        is_new &= checked.is_err() || stored.is_none();
        plan.must_exceed(site.claimed, stored, checked);
    }
    match is_superseded && hub.drpcs.iter().any(|it| it.primary().is_some()) {
        true => Err(earlier_hub("Ramen")),
        // An interrupted rebuild has its grant already, and still holds the DRClusters.
        false => Ok(is_new
            || hub
                .clusters
                .iter()
                .any(|it| !meta::annotation(&it.metadata, RECOVERING).is_empty())),
    }
}

/// These CRDs are Open Cluster Management's, and are not ours to install.
fn require_kinds(facts: &Facts, copied: &Copied, is_direct: bool, plan: &mut Rebuild) {
    let placements = copied.applications.iter().flat_map(|it| &it.placement);
    let mut needed = BTreeSet::from_iter(placements.map(|it| it.kind));
    if needed.contains(&kinds::PLACEMENT) {
        needed.insert(kinds::PLACEMENT_DECISION);
    }
    if !is_direct {
        needed.extend([kinds::MANAGED_CLUSTER, kinds::MANIFEST_WORK, kinds::VIEW]);
    }
    needed.retain(|kind| !facts.serves(*kind));
    if let Some(kind) = needed.first() {
        plan.refuse(format!(
            "its hub needs the kind {} of {}, which this cluster does not serve. Install Open Cluster Management first ({PAGE}#ramen)",
            kind.kind, kind.api_version
        ));
    }
}

/// Each site has the keys of all stores.
fn store_keys(facts: &Facts, copy: &HubCopy, homes: &[Address], plan: &mut Rebuild) {
    let profiles = items(&copy.values["config"]["s3StoreProfiles"]);
    for name in BTreeSet::from_iter(profiles.map(|it| text(&it["s3SecretRef"]["name"]))) {
        plan.copy_secret(facts, (&copy.namespace, name), homes, "for an S3 profile");
    }
}

fn credential(facts: &Facts, situation: &Situation, site: &Found, home: &str, plan: &mut Rebuild) {
    let account = (site.place).object(
        kinds::SERVICE_ACCOUNT,
        site.home.as_deref().unwrap_or(home),
        ACCESS,
    );
    let metadata = json!({ "name": site.name, "namespace": home, "labels": { labels::CLUSTER_ACCESS: "true" } });
    if plan.token(
        facts,
        account,
        json!({ "metadata": metadata }),
        "kubeconfig",
    ) {
        // The operator watches no Secret, and would look again only after a minute.
        let wake = json!({ "metadata": { "annotations": { ACCESS_STORED_AT: situation.now.to_string() } } });
        (plan.steps).push(Step::Patch(
            Place::Hub.object(DR_CLUSTER, "", &site.name),
            wake,
        ));
    }
}

fn applications(all: &[Application], hub: &Existing, takes_over: bool, plan: &mut Rebuild) {
    // An application that the hub has may have moved since the copy. A record fits only the action that it was made for.
    let is_restored = |it: &&Application| {
        let own = meta::path(&it.typed.metadata);
        let known = hub.drpcs.iter().find(|it| meta::path(&it.metadata) == own);
        known.is_none_or(|known| {
            let asked = |of: &DRPlacementControl| {
                of.spec
                    .action
                    .map(|action| (action, of.spec.target().to_owned()))
            };
            !meta::annotation(&known.metadata, RECOVERING).is_empty()
                || (takes_over && known.primary().is_none() && asked(known) == asked(&it.typed))
        })
    };
    let all = Vec::from_iter(all.iter().filter(is_restored));
    let namespaces = BTreeSet::from_iter(all.iter().map(|it| namespace(&it.drpc.manifest)));
    (plan.steps).extend(namespaces.into_iter().map(|it| Step::Namespace(it.into())));
    plan.steps
        .extend(all.iter().map(|it| hold(&it.drpc, takes_over)));
    let placed = all
        .iter()
        .filter_map(|it| Some((it.placement.clone()?, it.decision.clone())));
    let placed = Vec::from_iter(placed);
    if !placed.is_empty() {
        let placements = placed.iter().map(|(placement, _)| placement.clone());
        plan.steps
            .push(Step::Create("placements", placements.collect()));
        plan.steps
            .push(Step::then("placement decisions", move |facts| {
                decisions(facts, &placed)
            }));
    }
    plan.steps.extend(
        all.iter()
            .map(|it| Step::Release(it.drpc.address(), RECOVERING)),
    );
}

/// Gives each placement its entries unless it has some. Open Cluster Management may have made a decision by now, and a
/// second one would make the DRPC invalid.
fn decisions(facts: &Facts, placed: &[(Object, Option<Object>)]) -> Result<Vec<Step>, String> {
    let all = |kind| facts.list::<Value>(&Place::Hub.all(kind, ""), "");
    let (rules, decisions) = (all(kinds::PLACEMENT_RULE), all(kinds::PLACEMENT_DECISION));
    let (rules, decisions, mut steps) = (rules?, decisions?, Vec::new());
    for (placement, decision) in placed {
        let own = placement.address();
        let (holder, stored) = match decision {
            Some(decision) => {
                let beside = decisions.iter().filter(|it| namespace(it) == own.namespace);
                let stored =
                    Vec::from_iter(beside.filter(|it| label(it, labels::PLACEMENT) == own.name));
                if stored.iter().any(|it| name(it) != name(&decision.manifest)) {
                    continue;
                }
                steps.push(Step::Create("placement decisions", vec![decision.clone()]));
                (decision, stored.first().copied())
            }
            None => (
                placement,
                farshore_common::object::find(&rules, &own.namespace, &own.name),
            ),
        };
        let has_entries = |it: &Value| items(&it["status"]["decisions"]).next().is_some();
        if has_entries(&holder.manifest) && !stored.is_some_and(has_entries) {
            steps.push(Step::Status(holder.clone()));
        }
    }
    Ok(steps)
}

/// A DRPC without a record takes only an action that is set after its first reconcile.
fn await_operator(copied: &Copied, home: &str, is_direct: bool) -> Step {
    let own = BTreeSet::from_iter(
        copied
            .applications
            .iter()
            .map(|it| meta::path(&it.typed.metadata)),
    );
    let command = format!("Run: kubectl -n {home} get pods");
    Step::wait("Ramen's operator", move |facts| {
        let all = match facts.list::<DRPlacementControl>(&Place::Hub.all(DRPC, ""), "") {
            Ok(all) => all,
            Err(why) => return Some(why.into()),
        };
        let is_waiting = |it: &&DRPlacementControl| {
            let first = it.conditions().first();
            own.contains(&meta::path(&it.metadata))
                && first.is_none_or(|it| is_direct && it.reason == "Initiating")
        };
        let drpc = meta::path(&all.iter().find(is_waiting)?.metadata);
        Some(format!("it has not reconciled DRPC {drpc}. {command}"))
    })
}
