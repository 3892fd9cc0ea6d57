//! What the sites' copies say that Ramen's hub had.

use std::cmp::Reverse;

use farshore_api::ramen::hub_copy::{self, Application, HubCopy, SAVED_AT};
use farshore_api::ramen::meta::annotations::{APP_NAMESPACE, EPOCH, PRIMARY_CLUSTER};
use farshore_common::object::{annotation, find, is_deleted, items, name, namespace, path, text};
use farshore_common::words;
use serde_json::{Value, json};

use crate::table::{cell, table};

/// What one site has.
pub struct Found {
    /// Its DRClusterConfig, which has the name of its DRCluster.
    pub config: Value,
    /// Its operator's namespace.
    pub namespace: String,
    pub vrgs: Vec<Value>,
    pub copy: Option<HubCopy>,
}

impl Found {
    pub fn name(&self) -> &str {
        name(&self.config)
    }

    /// The later copy is the greater.
    fn revision(&self) -> Option<(i64, i64)> {
        let saved = annotation(&self.config, SAVED_AT).parse().unwrap_or(0);
        Some((self.copy.as_ref()?.epoch, saved))
    }
}

/// The hub to build.
#[derive(Default)]
pub struct Plan {
    /// Its epoch is the highest that a site has seen.
    pub hub: HubCopy,
    /// Whether a site still is primary for an application that has failed over, and will stop it.
    pub stops: bool,
    /// Names of the DRClusters that were read.
    found: Vec<String>,
    warnings: Vec<String>,
}

impl Plan {
    /// None without a copy. Where two sites differ, the later copy counts: the other site was cut off.
    pub fn of(mut sites: Vec<&Found>) -> Option<Self> {
        sites.sort_by_key(|site| Reverse(site.revision()));
        let newest = sites.first()?.copy.as_ref()?;
        let claims = sites.iter().map(|site| hub_copy::epoch(&site.config));
        let mut plan = Self::default();
        plan.hub.epoch = claims.fold(newest.epoch, i64::max);
        plan.hub.namespace.clone_from(&newest.namespace);
        plan.hub.values.clone_from(&newest.values);
        for site in &sites {
            if let Some(copy) = &site.copy {
                plan.add(site.name(), copy, &sites);
            }
            plan.found.push(site.name().into());
        }
        plan.found.sort();
        Some(plan)
    }

    fn add(&mut self, site: &str, copy: &HubCopy, sites: &[&Found]) {
        for cluster in &copy.clusters {
            if find(&self.hub.clusters, "", name(cluster)).is_none() {
                self.hub.clusters.push(cluster.clone());
            }
        }
        for policy in &copy.policies {
            // A later copy of the same pair has decided already which policies and applications exist.
            if items(&policy["spec"]["drClusters"]).any(|it| self.was_read(text(it))) {
                continue;
            }
            self.hub.policies.push(policy.clone());
            let under = |it: &&Application| it.drpc["spec"]["drPolicyRef"]["name"] == name(policy);
            for application in copy.applications.iter().filter(under) {
                self.add_application(application.clone(), sites);
            }
        }
        if copy.omitted > 0 {
            self.warnings.push(format!(
                "The copy on {site} had no room for {}. Restore them from their manifests.",
                words::count(copy.omitted, "DRPC")
            ));
        }
    }

    /// The new hub must begin no action by itself, and the copy may be seconds behind the site's VRG.
    fn add_application(&mut self, mut copy: Application, sites: &[&Found]) {
        let (drpc, own) = (&copy.drpc, path(&copy.drpc));
        let used = &drpc["status"]["resourceConditions"]["resourceMeta"]["namespace"];
        let home = used.as_str().unwrap_or(annotation(drpc, APP_NAMESPACE));
        let vrgs = Vec::from_iter(sites.iter().filter_map(|site| {
            let vrg = find(&site.vrgs, home, name(drpc)).filter(|vrg| !is_deleted(vrg))?;
            Some((site.name(), vrg))
        }));
        if vrgs.is_empty() {
            return self.warnings.push(format!(
                "DRPC {own} has no VRG on a cluster that was read, so it is left out."
            ));
        }
        let (home, primary) = (home.to_owned(), drpc["status"]["primary"].clone());
        let is_at_rest = primary["stage"] == "Placed"
            && (vrgs.iter()).all(|(site, vrg)| confirms(site, vrg, &primary));
        for (site, vrg) in &vrgs {
            if is_at_rest && primary["cluster"] != *site && is_primary(vrg) {
                self.stops = true;
                self.warnings.push(format!(
                    "DRPC {own} has failed over, and will be removed from {site}. Its volumes there will be overwritten: copy what you need from them first."
                ));
            }
        }
        let spec = &drpc["spec"];
        let target = match text(&spec["action"]) {
            "" => None,
            "Failover" => Some(&spec["failoverCluster"]),
            _ => Some(&spec["preferredCluster"]),
        };
        let is_pending = target.is_some_and(|target| *target != primary["cluster"]);
        if is_pending || !is_at_rest {
            remove(&mut copy.drpc["spec"], "action");
        }
        if !is_at_rest {
            self.warnings.push(format!(
                "DRPC {own} was in the middle of an action. It is restored without spec.action and without a placement decision, and waits for you."
            ));
            // Without a status the hub reads the roles from the VRGs, and pauses unless they are unambiguous.
            remove(&mut copy.drpc, "status");
            copy.drpc["metadata"]["annotations"][APP_NAMESPACE] = home.into();
        } else if is_pending {
            self.warnings.push(format!(
                "The action of DRPC {own} had not begun, and is removed."
            ));
        }
        // An outdated decision would make GitOps remove the application from where it runs, or deploy it on a secondary.
        let is_secondary = |entry: &&Value| {
            let mut all = vrgs.iter();
            all.any(|(site, vrg)| entry["clusterName"] == *site && !is_primary(vrg))
        };
        for holder in [&mut copy.placement, &mut copy.decision] {
            let entries = items(&holder["status"]["decisions"]).filter(|it| !is_secondary(it));
            let entries = Vec::from_iter(entries.cloned());
            if is_at_rest && (entries.iter()).any(|it| it["clusterName"] == primary["cluster"]) {
                holder["status"]["decisions"] = entries.into();
            } else {
                remove(holder, "status");
            }
        }
        if copy.decision["status"].is_null() {
            copy.decision = Value::Null;
        }
        self.hub.applications.push(copy);
    }

    pub fn manifests(&self) -> impl Iterator<Item = &Value> {
        let applications = self.hub.applications.iter();
        (self.hub.clusters.iter().chain(&self.hub.policies))
            .chain(applications.flat_map(|it| [&it.placement, &it.decision, &it.drpc]))
            .filter(|manifest| !manifest.is_null())
    }

    pub fn is_direct(&self) -> bool {
        self.hub.values["transport"] == "direct"
    }

    fn was_read(&self, cluster: &str) -> bool {
        self.found.iter().any(|found| found == cluster)
    }

    fn lost(&self) -> impl Iterator<Item = &str> {
        let clusters = self.hub.clusters.iter().map(name);
        clusters.filter(|cluster| !self.was_read(cluster))
    }

    pub fn summary(&self) -> String {
        let mut summary = format!(
            "Found Ramen on {}: {}.\n",
            words::list(&self.found),
            words::count(self.hub.applications.len(), "DRPC")
        );
        let rows = self.hub.applications.iter().map(|it| {
            let drpc = &it.drpc;
            vec![
                path(drpc),
                cell(drpc["spec"]["drPolicyRef"]["name"].as_str()),
                cell(drpc["status"]["primary"]["cluster"].as_str()),
                cell(drpc["status"]["phase"].as_str()),
            ]
        });
        if !self.hub.applications.is_empty() {
            summary += &format!("\n{}\n", table("DRPC POLICY PRIMARY PHASE", rows));
        }
        let lost = self.lost().map(|lost| format!(
            "Cluster {lost} was not read. If it is only cut off from here, its applications keep running."
        ));
        let ocm = (!self.is_direct()).then(|| {
            "The hub uses Open Cluster Management. Install it on the new hub first, and import the clusters afterwards.".to_owned()
        });
        (self.warnings.iter().cloned().chain(lost).chain(ocm))
            .fold(summary, |all, warning| format!("{all}\nwarning: {warning}"))
    }

    /// `command` makes a command of ours for the same hub, and `kubectl` is the beginning of one of kubectl.
    pub fn next_steps(&self, command: impl Fn(&str) -> String, kubectl: &str) -> String {
        let mut steps = "Ramen's hub is rebuilt.".to_owned();
        if !self.stops {
            steps += " No application was started or stopped.";
        }
        if !self.is_direct() {
            steps += &format!(
                "\nImport {} into Open Cluster Management on this hub, with the view add-on. No action starts before that.",
                words::list(&self.found)
            );
        }
        if (self.hub.applications.iter()).any(|it| !it.placement.is_null()) {
            steps +=
                "\nStart GitOps on this hub: it deploys the applications where they are placed.";
        }
        for Application { drpc, .. } in &self.hub.applications {
            let (own, at) = (path(drpc), format!("{kubectl} -n {}", namespace(drpc)));
            let primary = text(&drpc["status"]["primary"]["cluster"]);
            let policy = text(&drpc["spec"]["drPolicyRef"]["name"]);
            let policy = find(&self.hub.policies, "", policy).unwrap_or(&Value::Null);
            let mut pair = items(&policy["spec"]["drClusters"]).map(text);
            if primary.is_empty() {
                steps += &format!(
                    "\nDRPC {own} may wait for you. Run: {at} describe drpc {}",
                    name(drpc)
                );
            } else if !self.was_read(primary)
                && let Some(to) = pair.find(|it| self.was_read(it))
            {
                let patch = json!({ "spec": { "action": "Failover", "failoverCluster": to } });
                steps += &format!(
                    "\nDRPC {own} is placed on {primary}. To start it on {to}, run: {at} patch drpc {} --type=merge -p '{patch}'",
                    name(drpc)
                );
            }
        }
        let all = Vec::from_iter(self.hub.clusters.iter().map(name)).join(" ");
        for lost in self.lost() {
            steps += &format!(
                "\nWhen {lost} is back, take it over too. Run: {}",
                command(&format!("recover --from {all}"))
            );
        }
        steps
    }
}

fn remove(object: &mut Value, field: &str) {
    if let Some(fields) = object.as_object_mut() {
        fields.remove(field);
    }
}

fn is_primary(vrg: &Value) -> bool {
    vrg["spec"]["replicationState"] == "primary"
}

/// Whether a site's VRG fits the record of a placed application. That of a former primary may be of an earlier epoch.
fn confirms(site: &str, vrg: &Value, primary: &Value) -> bool {
    let recorded = primary["epoch"].as_i64().unwrap_or(0);
    let epoch: i64 = annotation(vrg, EPOCH).parse().unwrap_or(0);
    match primary["cluster"] == site {
        true => epoch == recorded && is_primary(vrg) && vrg["spec"]["prepareForFinalSync"] != true,
        false if epoch == recorded => primary["cluster"] == annotation(vrg, PRIMARY_CLUSTER),
        false => epoch < recorded,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A site whose copy has `shop` placed on `primary` in epoch 5, with this spec, and whose VRG is as `vrg` says.
    fn site(own: &str, primary: &str, mut spec: Value, vrg: (&str, i64)) -> Found {
        spec["drPolicyRef"]["name"] = "p".into();
        let record = json!({"cluster": primary, "epoch": 5, "stage": "Placed"});
        let entries = ["east", "west"].map(|cluster| json!({"clusterName": cluster}));
        let shop = Application {
            drpc: json!({"metadata": {"name": "shop", "namespace": "ns", "annotations": {APP_NAMESPACE: "ns"}}, "spec": spec, "status": {"primary": record}}),
            placement: json!({"kind": "Placement"}),
            decision: json!({"status": {"decisions": entries}}),
        };
        let role = if vrg.0 == own { "primary" } else { "secondary" };
        let marks = json!({EPOCH: vrg.1.to_string(), PRIMARY_CLUSTER: vrg.0});
        Found {
            config: json!({"metadata": {"name": own}}),
            namespace: String::new(),
            vrgs: vec![
                json!({"metadata": {"name": "shop", "namespace": "ns", "annotations": marks}, "spec": {"replicationState": role}}),
            ],
            copy: Some(HubCopy {
                policies: vec![
                    json!({"metadata": {"name": "p"}, "spec": {"drClusters": ["east", "west"]}}),
                ],
                applications: vec![shop],
                ..HubCopy::default()
            }),
        }
    }

    fn restored(sites: &[&Found]) -> Application {
        let mut all = Plan::of(sites.into()).unwrap().hub.applications;
        assert_eq!(all.len(), 1);
        all.remove(0)
    }

    fn to_west() -> Value {
        json!({"action": "Failover", "failoverCluster": "west"})
    }

    #[test]
    fn an_action_that_had_not_begun_is_removed_and_no_secondary_stays_in_the_decision() {
        let shop = restored(&[&site("west", "east", to_west(), ("east", 5))]);
        assert_eq!(shop.drpc["spec"]["action"], Value::Null);
        assert_eq!(shop.drpc["status"]["primary"]["cluster"], "east");
        assert_eq!(
            shop.decision["status"]["decisions"],
            json!([{"clusterName": "east"}])
        );
    }

    #[test]
    fn a_copy_that_is_behind_its_vrg_gives_no_record_no_action_and_no_decision() {
        let shop = restored(&[&site("west", "east", to_west(), ("west", 6))]);
        let parts = [
            &shop.drpc["spec"]["action"],
            &shop.drpc["status"],
            &shop.decision,
        ];
        assert_eq!(parts, [&Value::Null; 3]);
    }

    #[test]
    fn the_later_copy_counts_and_a_former_primary_stays_in_the_decision() {
        let east = site("east", "east", json!({}), ("east", 4));
        let mut west = site("west", "west", to_west(), ("west", 5));
        west.copy.as_mut().unwrap().epoch = 7;
        let plan = Plan::of(vec![&east, &west]).unwrap();
        assert!(plan.stops && plan.summary().contains("will be removed from east"));
        assert!(!Plan::of(vec![&west]).unwrap().stops);
        let shop = restored(&[&east, &west]);
        assert_eq!(shop.drpc["spec"]["action"], "Failover");
        assert_eq!(shop.drpc["status"]["primary"]["cluster"], "west");
        assert_eq!(items(&shop.decision["status"]["decisions"]).count(), 2);
    }

    #[test]
    fn a_drpc_without_a_vrg_is_left_out_because_it_would_be_deployed() {
        let mut west = site("west", "west", json!({}), ("west", 5));
        west.vrgs.clear();
        let plan = Plan::of(vec![&west]).unwrap();
        assert_eq!(plan.hub.applications, []);
        assert!(plan.summary().contains("ns/shop has no VRG"));
    }
}
