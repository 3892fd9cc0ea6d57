//! What the sites' copies say that the hub had. Where two sites differ, the later copy counts: the other site was cut off.

use farshore_common::hub::epoch_in;
use farshore_common::hub::rebuild::{Object, Rebuild};
use farshore_common::meta::{self, annotation};
use farshore_common::object::{items, namespace};
use farshore_common::words;
use farshore_ramen_api::drpc::{Primary, Stage};
use farshore_ramen_api::hub_copy::{self, HubCopy};
use farshore_ramen_api::meta::annotations::{APP_NAMESPACE, EPOCH, PRIMARY_CLUSTER};
use farshore_ramen_api::{DRPlacementControl, DRPolicy};
use serde::Deserialize;
use serde_json::Value;

use super::site::{Found, Vrg};
use crate::kinds::{self, DR_CLUSTER, DR_POLICY, DRPC};

/// One DRPC with its placement.
pub(super) struct Application {
    pub drpc: Object,
    /// The DRPC as it is restored.
    pub typed: DRPlacementControl,
    pub placement: Option<Object>,
    pub decision: Option<Object>,
}

/// The hub's objects.
#[derive(Default)]
pub(super) struct Copied {
    pub clusters: Vec<Object>,
    pub policies: Vec<(Object, DRPolicy)>,
    pub applications: Vec<Application>,
}

impl Copied {
    /// From the sites, the newest first.
    pub fn of(sites: &[Found], plan: &mut Rebuild) -> Self {
        let mut all = Self::default();
        for (at, site) in sites.iter().enumerate() {
            if let Some(copy) = &site.copy {
                all.add(copy, &sites[..at], sites, plan);
            }
            let omitted = site.copy.as_ref().map_or(0, |copy| copy.omitted);
            if omitted > 0 {
                plan.not_restored.push(format!(
                    "{} for which the copy on {} had no room: apply their manifests",
                    words::count(omitted, "DRPC"),
                    site.name
                ));
            }
        }
        all
    }

    fn add(&mut self, copy: &HubCopy, later: &[Found], sites: &[Found], plan: &mut Rebuild) {
        for cluster in &copy.clusters {
            let new = plan.admit(cluster, &[(DR_CLUSTER, "")]);
            let new =
                new.filter(|new| self.clusters.iter().all(|it| it.address() != new.address()));
            self.clusters.extend(new);
        }
        for policy in &copy.policies {
            let Some((policy, typed)) = admit::<DRPolicy>(plan, policy, (DR_POLICY, "")) else {
                continue;
            };
            // A later copy of the same pair has decided already which policies and applications exist.
            if later
                .iter()
                .any(|it| typed.spec.dr_clusters.contains(&it.name))
            {
                continue;
            }
            let name = meta::name(&typed.metadata);
            let under =
                |it: &&hub_copy::Application| it.drpc["spec"]["drPolicyRef"]["name"] == name;
            let applications = copy.applications.iter().filter(under);
            (self.applications).extend(applications.filter_map(|it| application(it, sites, plan)));
            self.policies.push((policy, typed));
        }
    }
}

fn admit<K: for<'a> Deserialize<'a>>(
    plan: &mut Rebuild,
    copied: &Value,
    allowed: (kinds::Kind, &str),
) -> Option<(Object, K)> {
    let object = plan.admit(copied, &[allowed])?;
    let typed = K::deserialize(&object.manifest).inspect_err(|why| {
        let object = object.address().reference();
        (plan.not_restored).push(format!("{object}, whose copy is damaged ({why})"));
    });
    Some((object, typed.ok()?))
}

/// The new hub must begin no action by itself, and the copy may be seconds behind the site's VRG.
fn application(
    copy: &hub_copy::Application,
    sites: &[Found],
    plan: &mut Rebuild,
) -> Option<Application> {
    let beside = namespace(&copy.drpc);
    let (mut drpc, mut typed) = admit::<DRPlacementControl>(plan, &copy.drpc, (DRPC, beside))?;
    let own = meta::path(&typed.metadata);
    let used = typed.vrg_meta().map(|it| it.namespace.clone());
    let home = (used.filter(|it| !it.is_empty()))
        .unwrap_or_else(|| annotation(&typed.metadata, APP_NAMESPACE).into());
    let name = meta::name(&typed.metadata);
    let vrgs = Vec::from_iter(
        sites
            .iter()
            .filter_map(|it| Some((it.name.as_str(), it.vrg(&home, name)?))),
    );
    if vrgs.is_empty() {
        plan.not_restored.push(format!(
            "DRPC {own}, which has no VRG on a cluster that was read"
        ));
        return None;
    }
    let at_rest = typed.primary().cloned().filter(|primary| {
        primary.stage == Stage::Placed
            && vrgs.iter().all(|(site, vrg)| confirms(site, vrg, primary))
    });
    let Some(primary) = at_rest else {
        plan.warnings.push(format!(
            "DRPC {own} was in the middle of an action. It is restored without spec.action and without a placement decision, and waits for you."
        ));
        // Without a status the hub reads the roles from the VRGs, and pauses unless they are unambiguous.
        (typed.spec.action, typed.status) = (None, None);
        remove(&mut drpc.manifest["spec"], "action");
        remove(&mut drpc.manifest, "status");
        drpc.manifest["metadata"]["annotations"][APP_NAMESPACE] = home.into();
        return Some(placed(drpc, typed, copy, |_| None, plan));
    };
    for (site, _) in
        (vrgs.iter()).filter(|(site, vrg)| primary.cluster != *site && vrg.is_primary())
    {
        plan.stops = true;
        plan.warnings.push(format!(
            "DRPC {own} has failed over, and will be removed from {site}. What it has written there since is kept in snapshots."
        ));
    }
    if typed.spec.action.is_some() && typed.spec.target() != primary.cluster {
        typed.spec.action = None;
        remove(&mut drpc.manifest["spec"], "action");
        (plan.warnings).push(format!(
            "The action of DRPC {own} had not begun, and is removed."
        ));
    }
    // An outdated decision would make GitOps remove the application from where it runs, or deploy it on a secondary.
    let current = |entries: &Value| {
        let is_on = |entry: &Value, site: &str| entry["clusterName"] == site;
        let is_secondary = |entry: &&Value| {
            (vrgs.iter()).any(|(site, vrg)| is_on(entry, site) && !vrg.is_primary())
        };
        let kept = Vec::from_iter(items(entries).filter(|it| !is_secondary(it)).cloned());
        (kept.iter().any(|it| is_on(it, &primary.cluster))).then_some(kept)
    };
    Some(placed(drpc, typed, copy, current, plan))
}

/// Adds the placement and its decision, with the entries that `current` keeps.
fn placed(
    drpc: Object,
    typed: DRPlacementControl,
    copy: &hub_copy::Application,
    current: impl Fn(&Value) -> Option<Vec<Value>>,
    plan: &mut Rebuild,
) -> Application {
    let beside = namespace(&copy.drpc);
    let mut admit = |copied: &Value, allowed: &[(kinds::Kind, &str)]| {
        let mut object = plan.admit(Some(copied).filter(|it| !it.is_null())?, allowed)?;
        match current(&copied["status"]["decisions"]) {
            Some(entries) => object.manifest["status"]["decisions"] = entries.into(),
            None => remove(&mut object.manifest, "status"),
        }
        Some(object)
    };
    let placements = [kinds::PLACEMENT, kinds::PLACEMENT_RULE].map(|kind| (kind, beside));
    let placement = admit(&copy.placement, &placements);
    let decision = admit(&copy.decision, &[(kinds::PLACEMENT_DECISION, beside)]);
    let decision = decision.filter(|it| it.manifest["status"].is_object());
    Application {
        decision: (decision.zip(placement.as_ref()))
            .map(|(it, owner)| it.owned_by(owner.address())),
        placement,
        drpc,
        typed,
    }
}

fn remove(object: &mut Value, field: &str) {
    if let Some(fields) = object.as_object_mut() {
        fields.remove(field);
    }
}

/// Whether a site's VRG fits the record of a placed application. That of a former primary may be of an earlier epoch.
fn confirms(site: &str, vrg: &Vrg, primary: &Primary) -> bool {
    let epoch = epoch_in(&vrg.metadata, EPOCH);
    match primary.cluster == site {
        true => epoch == primary.epoch && vrg.is_primary() && !vrg.spec.prepare_for_final_sync,
        false if epoch == primary.epoch => {
            primary.cluster == annotation(&vrg.metadata, PRIMARY_CLUSTER)
        }
        false => epoch < primary.epoch,
    }
}
