//! The plan that restores the recovery plans and their operator on a rebuilt hub.

use std::collections::BTreeMap;

use farshore_common::hub::rebuild::{
    Facts, Object, Operator, Place, Rebuild, Site, Situation, Step,
};
use farshore_common::hub::{self, Hub, Stored, only};
use farshore_common::kind::{CONFIG_MAP, SECRET, SERVICE_ACCOUNT};
use farshore_common::object::{name, text};
use farshore_common::words;
use farshore_plan_api::{COPY, NAMESPACE, OPERATOR, RESTORED, RecoveryPlan, SITE_NAMESPACE, crds};
use serde::de::IgnoredAny;
use serde_json::{Value, json};

use crate::copies::{self, OnSite, PlanCopy};
use crate::facts::PLAN;
use crate::needs;

/// The ServiceAccount of `charts/plan-access.yaml`.
const ACCESS: &str = "plans";

/// One site's copy of one plan.
struct Found {
    place: Place,
    /// The name of its ConfigMap.
    name: String,
    on_site: OnSite,
    copy: PlanCopy,
}

impl Found {
    /// The later copy is the greater.
    fn revision(&self) -> impl Ord + use<> {
        let stored = self.on_site.copy.as_ref();
        (
            stored.map(Stored::revision),
            self.copy.created,
            self.copy.generation,
        )
    }
}

fn read(facts: &Facts, place: Place, site: &Site, plan: &mut Rebuild) -> Vec<Found> {
    let Ok(maps) = facts.list::<Value>(&place.all(CONFIG_MAP, SITE_NAMESPACE), COPY) else {
        plan.warnings.push(format!(
            "{} may not list ConfigMaps in {SITE_NAMESPACE}, so plans are not looked for there.",
            site.name
        ));
        return Vec::new();
    };
    // Where users may create namespaces, anybody can have created this one.
    let is_set_up =
        || (facts.homes(place, ACCESS)).is_ok_and(|all| all.iter().any(|it| it == SITE_NAMESPACE));
    if !maps.is_empty() && !is_set_up() {
        plan.warnings.push(format!(
            "The copies of plans on {} are ignored: no ClusterRoleBinding names the ServiceAccount {SITE_NAMESPACE}/{ACCESS}. If only administrators can write to that namespace, apply charts/plan-access.yaml there and run this again.",
            site.name
        ));
        return Vec::new();
    }
    let (mut found, mut is_any_damaged) = (Vec::new(), false);
    for map in &maps {
        let on_site = OnSite::of(map);
        if (on_site.copy.as_ref()).is_some_and(|copy| plan.refuse_newer(site, copy)) {
            return Vec::new();
        }
        match on_site.decoded() {
            Some(copy) => found.push(Found {
                place,
                name: name(map).into(),
                on_site,
                copy,
            }),
            None => is_any_damaged = true,
        }
    }
    if is_any_damaged {
        plan.warn_of_missing_copy(site, "one of its plans");
    }
    found
}

/// See [`farshore_common::hub::rebuild::Planner`].
pub fn plan(facts: &Facts, situation: &Situation) -> Result<Rebuild, String> {
    let mut plan = Rebuild::new("the recovery plans");
    let places = situation.places();
    let mut all =
        Vec::from_iter(places.flat_map(|(place, site)| read(facts, place, site, &mut plan)));
    all.sort_by_key(Found::revision);
    let Some(latest) = all.last() else {
        return Ok(plan);
    };
    plan.sites = Vec::from_iter(BTreeMap::from_iter(
        all.iter().map(|it| (it.place, it.copy.site.clone())),
    ));
    let values = only(&latest.copy.values, |key| {
        matches!(key, "image" | "imagePullSecrets" | "probe")
    });
    (plan.images)
        .extend(Some(text(&values["probe"]["image"]).to_owned()).filter(|it| !it.is_empty()));
    let of_sites = values["probe"]["siteImages"]
        .as_object()
        .into_iter()
        .flatten();
    plan.images
        .extend(of_sites.map(|(_, image)| text(image).to_owned()));
    plan.define(&crds());
    let operator = Operator {
        chart: OPERATOR,
        name: OPERATOR,
        release: "plans",
        namespace: NAMESPACE.into(),
        values,
    };
    let homes = Vec::from_iter(
        plan.sites
            .iter()
            .map(|(place, _)| place.all(SECRET, SITE_NAMESPACE)),
    );
    plan.install(facts, operator, &homes);

    let mut plans = BTreeMap::<_, Vec<&Found>>::new();
    for found in &all {
        let copy = &found.copy;
        plans
            .entry((&copy.namespace, &copy.name))
            .or_default()
            .push(found);
    }
    plan.found = words::count(plans.len(), "plan");
    plan.table.0 = "PLAN STEPS JOBS TESTS";

    for copies in plans.values() {
        restore(facts, situation, copies, &mut plan);
    }
    Ok(plan)
}

/// Restores one plan from its copies, the newest last.
fn restore(facts: &Facts, situation: &Situation, copies: &[&Found], plan: &mut Rebuild) {
    let Some(newest) = copies.last().map(|it| &it.copy) else {
        return;
    };
    let (namespace, name) = (newest.namespace.as_str(), &newest.name);
    let mut restored = RecoveryPlan::new(name, newest.spec.clone());
    restored.metadata.namespace = Some(namespace.into());
    restored.metadata.annotations = Some([(RESTORED.into(), "true".into())].into());
    let Some(object) = plan.admit(&json!(restored), &[(PLAN, namespace)]) else {
        return;
    };
    let address = object.address();
    let known = facts.get::<RecoveryPlan>(&address);
    let effective = known.present().unwrap_or(&restored);
    describe(facts, effective, known.present().is_none(), plan);
    plan.manifests.push(object.manifest.clone());

    plan.steps.push(Step::Namespace(namespace.into()));
    for site in [&effective.spec.primary, &effective.spec.recovery] {
        let found = copies.iter().find(|it| it.copy.site == site.name);
        if let Some((found, secret)) = found.zip(site.kubeconfig_secret_ref.as_ref()) {
            let account = found.place.object(SERVICE_ACCOUNT, SITE_NAMESPACE, ACCESS);
            let manifest = json!({ "metadata": { "name": secret.name, "namespace": namespace } });
            plan.token(facts, account, manifest, &secret.key);
        }
    }
    let on_sites = Vec::from_iter(copies.iter().map(|it| &it.on_site));
    let own = Hub {
        uid: Some(situation.hub.clone()),
        epoch: situation.record.epoch,
    };
    let mut is_new = false;
    for site in &on_sites {
        let checked = copies::check(effective, &own, site, &on_sites);
        plan.must_exceed(site.claimed, site.copy.as_ref(), checked);
        is_new |= checked.is_err();
    }
    if is_new && effective.spec.steps.iter().any(|step| step.dns.is_some()) {
        advise_on_dns(plan);
    }
    plan.steps
        .push(Step::Create("recovery plans", vec![object]));
    let claims = copies
        .iter()
        .map(|it| it.place.object(CONFIG_MAP, SITE_NAMESPACE, &it.name));
    plan.steps.extend(
        [address]
            .into_iter()
            .chain(claims)
            .map(|object| Step::Epoch {
                object,
                annotation: hub::EPOCH,
                create: None,
            }),
    );
    if is_new || copies::refused(effective).is_some() {
        // A plan remembers a refusal while a site is unreachable.
        let reset = json!({ "metadata": restored.metadata, "status": { "conditions": null } });
        plan.steps.push(Step::Status(Object::new(PLAN, reset)));
    }
}

/// An old hub deletes its DNSEndpoint only when it reaches a site, and so learns of the new one.
fn advise_on_dns(plan: &mut Rebuild) {
    let advice = "Revoke the old hub's DNS key, and keep external-dns's owner ID.";
    let advice = (advice.into(), None);
    if !plan.next.contains(&advice) {
        plan.next.push(advice);
    }
}

fn describe(facts: &Facts, restored: &RecoveryPlan, is_new: bool, plan: &mut Rebuild) {
    let (namespace, name) = farshore_common::meta::namespace_and_name(&restored.metadata);
    let (spec, schedule) = (
        &restored.spec,
        restored.spec.test.as_ref().map(|it| &it.schedule),
    );
    plan.table.1.push(vec![
        format!("{namespace}/{name}"),
        spec.steps.len().to_string(),
        spec.steps
            .iter()
            .filter(|it| it.job.is_some())
            .count()
            .to_string(),
        schedule.cloned().unwrap_or("-".into()),
    ]);
    if is_new && schedule.is_some() {
        plan.not_restored.push(format!(
            "the author of plan {namespace}/{name}: its scheduled tests pause until a user changes its spec"
        ));
    }
    for needed in needs::on_hub(spec, namespace) {
        let address = Place::Hub.object(needed.kind, &needed.namespace, &needed.name);
        if facts.get::<IgnoredAny>(&address).is_absent() {
            (plan.not_restored).push(format!(
                "{needed}, which a Job of plan {name} needs: create it"
            ));
        }
    }
    let sites = [&spec.recovery.name, &spec.primary.name];
    plan.clusters.extend(sites.map(String::clone));
}
