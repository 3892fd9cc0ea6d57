//! What the sites' copies say that Testudo's hub had.

use std::cmp::Reverse;

use base64::prelude::{BASE64_STANDARD, Engine};
use farshore_api::testudo::hub_copy::{self, INDEX, Index, InstanceCopy, revision};
use farshore_api::testudo::sync::reason::RESTORE_INTERRUPTED;
use farshore_common::object::{name, namespace, text};
use farshore_common::words;
use serde_json::{Value, json};

use crate::table::table;

/// What one site has.
pub struct Found {
    pub index: Index,
    /// Velero's namespace.
    pub velero: String,
    /// Velero's Restores.
    pub restores: Vec<Value>,
    /// Velero's Backups.
    pub backups: Vec<Value>,
    maps: Vec<Value>,
}

impl Found {
    /// From the ConfigMaps with the label of the copies. If Velero has moved, the newest index counts.
    pub fn of(mut maps: Vec<Value>) -> Option<Self> {
        let indexes = maps.iter().filter(|map| name(map) == INDEX);
        let newest = indexes.max_by_key(|map| revision(map))?;
        let (index, velero) = (hub_copy::read(newest)?, namespace(newest).to_owned());
        maps.retain(|map| namespace(map) == velero);
        Some(Self {
            index,
            velero,
            restores: Vec::new(),
            backups: Vec::new(),
            maps,
        })
    }

    pub fn map(&self, named: &str) -> Option<&Value> {
        self.maps.iter().find(|map| name(map) == named)
    }
}

/// The hub to build.
#[derive(Default)]
pub struct Plan {
    pub namespace: String,
    /// For the operator's chart.
    pub values: Value,
    /// The highest that a site has seen.
    pub epoch: i64,
    pub objects: Vec<Value>,
    pub instances: Vec<InstanceCopy>,
    /// Names of the Clusters that were read.
    found: Vec<String>,
    warnings: Vec<String>,
}

impl Plan {
    /// None without a site. Where two sites differ, the later copy counts: the other site was cut off.
    pub fn of(mut sites: Vec<&Found>) -> Option<Self> {
        sites.sort_by_key(|site| Reverse(site.map(INDEX).map(revision)));
        let newest = &sites.first()?.index;
        let maps = sites.iter().flat_map(|site| &site.maps);
        let mut plan = Self {
            namespace: newest.namespace.clone(),
            values: match &newest.image {
                Value::Null => json!({}),
                image => json!({ "image": image }),
            },
            epoch: maps.map(hub_copy::epoch).max().unwrap_or(0),
            ..Self::default()
        };
        for site in &sites {
            for object in &site.index.objects {
                if !(plan.of_kind(text(&object["kind"]))).any(|known| name(known) == name(object)) {
                    plan.objects.push(object.clone());
                }
            }
            for instance in &site.index.instances {
                plan.add(instance, &sites);
            }
            plan.found.push(site.index.cluster.clone());
        }
        plan.found.sort();
        Some(plan)
    }

    fn add(&mut self, instance: &str, sites: &[&Found]) {
        let own = hub_copy::name_of(instance);
        let maps = sites.iter().filter_map(|site| site.map(&own));
        let copies = maps.filter_map(|map| Some((revision(map), hub_copy::read(map)?)));
        let Some((_, mut copy)): Option<(_, InstanceCopy)> = copies.max_by_key(|(at, _)| *at)
        else {
            return self.warnings.push(format!(
                "The copy of instance {instance} is missing or damaged, so it is left out."
            ));
        };
        // A later index of the same pair has decided already whether the instance still exists.
        let is_decided = self.of_kind("DisasterConfig").any(|config| {
            let sides = ["sourceCluster", "targetCluster"].map(|side| &config["spec"][side]);
            copy.instance["spec"]["config"] == name(config)
                && (self.found.iter()).any(|read| sides.iter().any(|side| *side == read))
        });
        if is_decided {
            return;
        }
        let standby = text(&copy.instance["status"]["secondaryCluster"]);
        let data = copy.syncs.iter_mut().find(|s| s["kind"] == "DataSync");
        if let Some(sync) = data
            && let Some(run) = interrupted(&sync["status"], standby, sites)
        {
            record_failure(&mut sync["status"], run);
            self.warnings.push(format!(
                "A restore of instance {instance} was not confirmed. A failover repeats it first, which needs the bucket."
            ));
        }
        self.instances.push(copy);
    }

    pub fn of_kind<'a>(&'a self, kind: &'a str) -> impl Iterator<Item = &'a Value> {
        self.objects.iter().filter(move |o| o["kind"] == kind)
    }

    pub fn manifests(&self) -> impl Iterator<Item = &Value> {
        let instances = self.instances.iter();
        (self.objects.iter())
            .chain(instances.flat_map(|i| [&i.instance].into_iter().chain(&i.syncs)))
    }

    fn is_lost(&self, cluster: &str) -> bool {
        self.found.iter().all(|found| found != cluster)
    }

    fn lost(&self) -> impl Iterator<Item = &str> {
        let clusters = self.of_kind("Cluster").map(name);
        clusters.filter(|cluster| self.is_lost(cluster))
    }

    pub fn summary(&self) -> String {
        let mut summary = format!(
            "Found Testudo on {}: {}.\n",
            words::list(&self.found),
            words::count(self.instances.len(), "instance")
        );
        let rows = self.instances.iter().map(|copy| {
            let status = &copy.instance["status"];
            let data = copy.syncs.iter().find(|sync| sync["kind"] == "DataSync");
            let synced = data.map_or(&Value::Null, |s| &s["status"]["lastSuccess"]["backupTime"]);
            let cells = [
                &copy.instance["metadata"]["name"],
                &status["primaryCluster"],
                &status["secondaryCluster"],
                &status["standbyLock"],
                synced,
            ];
            Vec::from(cells.map(|cell| cell.as_str().unwrap_or("-").to_owned()))
        });
        if !self.instances.is_empty() {
            summary += &format!("\n{}\n", table("INSTANCE PRIMARY STANDBY LOCK DATA", rows));
        }
        let lost = self.lost().map(|lost| format!(
            "Cluster {lost} was not read. If it is only cut off from here, its applications keep running."
        ));
        (self.warnings.iter().cloned().chain(lost))
            .fold(summary, |all, warning| format!("{all}\nwarning: {warning}"))
    }

    /// `command` makes a command of ours for the same hub.
    pub fn next_steps(&self, command: impl Fn(&str) -> String) -> String {
        let mut steps =
            "Testudo's hub is rebuilt. No application was started or stopped.".to_owned();
        for copy in &self.instances {
            let (own, status) = (name(&copy.instance), &copy.instance["status"]);
            let [primary, standby] =
                ["primaryCluster", "secondaryCluster"].map(|role| text(&status[role]));
            if primary.is_empty() || !self.is_lost(primary) || self.is_lost(standby) {
                continue;
            }
            let operation = match text(&status["standbyLock"]) {
                "" | "Failover" => "failover",
                _ => "undo",
            };
            steps += &format!(
                "\nInstance {own} is assigned to {primary}. To start it on {standby}, create a DisasterOperation with operationType: {operation} and force: true."
            );
        }
        let all = Vec::from_iter(self.of_kind("Cluster").map(name)).join(" ");
        for lost in self.lost() {
            steps += &format!(
                "\nThis hub has no credential for {lost} unless you have stored one. When {lost} is back, run: {}",
                command(&format!("recover --from {all}"))
            );
        }
        steps
    }
}

/// The backups that Velero may have begun to restore on the standby. If the standby was not read, its Restores are
/// unknown, so every completed backup counts.
fn restored<'a>(standby: &str, sites: &[&'a Found]) -> Vec<&'a str> {
    if let Some(site) = sites.iter().find(|site| site.index.cluster == standby) {
        return Vec::from_iter(site.restores.iter().map(|r| text(&r["spec"]["backupName"])));
    }
    let backups = sites.iter().flat_map(|site| &site.backups);
    let complete = backups.filter(|backup| backup["status"]["phase"] == "Completed");
    complete.map(name).collect()
}

/// The run that may have left the standby's volumes partly written: it has a later backup than the last that the hub
/// confirmed. The sites are asked, because the copy is written seconds after the fact.
fn interrupted(status: &Value, standby: &str, sites: &[&Found]) -> Option<Value> {
    let last = &status["lastSuccess"];
    let confirmed = last["backupName"].as_str()?;
    let (stem, _) = confirmed.rsplit_once('-')?;
    // The names end in the time of the request.
    let latest = restored(standby, sites)
        .into_iter()
        .filter(|backup| backup.rsplit_once('-').is_some_and(|(own, _)| own == stem))
        .max()
        .filter(|latest| *latest > confirmed && last["targetCluster"] == standby)?;
    let second = i64::from_str_radix(latest.rsplit_once('-')?.1, 16).ok()?;
    // When the restore began or ended is unknown, so the backup's time is used for both.
    let time = jiff::Timestamp::from_second(second).ok()?.to_string();
    Some(json!({
        "trigger": last["trigger"], "storageRepository": last["storageRepository"],
        "sourceCluster": last["sourceCluster"], "targetCluster": last["targetCluster"],
        "startTime": time, "backupTime": time, "completionTime": time,
        "backupName": latest, "status": "Failed", "reason": RESTORE_INTERRUPTED,
    }))
}

/// Records an interrupted run as failed and due for a retry, unless the old hub already has. Otherwise the instance would
/// report Protected on the strength of the previous run.
fn record_failure(status: &mut Value, run: Value) {
    if status["torn"]["backupName"] == run["backupName"] {
        return;
    }
    status["state"] = "Failed".into();
    status["reason"] = RESTORE_INTERRUPTED.into();
    status["message"] = json!(format!(
        "The hub was lost before it confirmed a restore, so the volumes on cluster {} may be partly written. The sync will be retried unless paused.",
        text(&run["targetCluster"])
    ));
    status["nextRetryTime"] = run["completionTime"].clone();
    status["history"] = json!([run]);
    status["torn"] = run;
}

/// The data of a StorageRepository's Secret, from Velero's credentials file in base64.
pub fn keys(file: &str) -> Option<Value> {
    let file = String::from_utf8(BASE64_STANDARD.decode(file).ok()?).ok()?;
    let [access, secret] = ["aws_access_key_id = ", "aws_secret_access_key = "].map(|key| {
        let value = file.lines().find_map(|line| line.strip_prefix(key));
        value.map(|value| BASE64_STANDARD.encode(value))
    });
    Some(json!({ "accessKey": access?, "secretKey": secret? }))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn site(cluster: &str, epoch: i64, primary: &str, instances: &[&str]) -> Found {
        let config = json!({"kind": "DisasterConfig", "metadata": {"name": "c"}, "spec": {"sourceCluster": "east", "targetCluster": "west"}});
        let index = Index {
            cluster: cluster.into(),
            objects: vec![config],
            instances: instances.iter().map(|own| (*own).into()).collect(),
            ..Index::default()
        };
        let run = json!({"backupName": "bak-ds-68a1b2c3", "targetCluster": "west"});
        let copies = instances.iter().map(|own| {
            let copy = InstanceCopy {
                instance: json!({"metadata": {"name": own}, "spec": {"config": "c"}, "status": {"primaryCluster": primary, "secondaryCluster": "west"}}),
                syncs: vec![json!({"kind": "DataSync", "status": {"lastSuccess": run}})],
                replicas: None,
            };
            hub_copy::config_map(&hub_copy::name_of(own), &copy, epoch)
        });
        let index = hub_copy::config_map(INDEX, &index, epoch);
        Found::of(copies.chain([index]).collect()).unwrap()
    }

    #[test]
    fn the_later_copy_decides_the_roles_and_which_instances_exist() {
        let old = site("east", 0, "east", &["shop", "deleted"]);
        let new = site("west", 7, "west", &["shop"]);
        let plan = Plan::of(vec![&old, &new]).unwrap();
        assert_eq!(
            (plan.epoch, plan.objects.len(), plan.instances.len()),
            (7, 1, 1)
        );
        assert_eq!(
            plan.instances[0].instance["status"]["primaryCluster"],
            "west"
        );
    }

    #[test]
    fn a_restore_that_the_hub_has_not_confirmed_makes_the_standby_torn() {
        let mut west = site("west", 0, "east", &["shop"]);
        for (backup, torn) in [
            ("bak-ds-68a1b2c3", None),
            ("bak-other-68a1b2ff", None),
            ("bak-ds-68a1b2ff", Some("bak-ds-68a1b2ff")),
        ] {
            west.restores.push(json!({"spec": {"backupName": backup}}));
            let plan = Plan::of(vec![&west]).unwrap();
            let status = &plan.instances[0].syncs[0]["status"];
            assert_eq!(status["torn"]["backupName"].as_str(), torn);
            assert_eq!(status["history"][0]["backupName"].as_str(), torn);
            assert_eq!(status["state"] == "Failed", torn.is_some());
        }
    }

    #[test]
    fn a_standby_that_was_not_read_may_have_been_given_any_complete_backup() {
        let mut east = site("east", 0, "east", &["shop"]);
        let west = site("west", 0, "east", &["shop"]);
        let torn = |sites| Plan::of(sites).unwrap().instances[0].syncs[0]["status"]["torn"].take();
        let backup = |name, phase| json!({"metadata": {"name": name}, "status": {"phase": phase}});
        east.backups.push(backup("bak-ds-68a1b2ff", "InProgress"));
        let mut later = site("east", 0, "east", &["shop"]);
        later.backups.push(backup("bak-ds-68a1b2ff", "Completed"));
        assert_eq!(torn(vec![&east]), Value::Null);
        assert_eq!(torn(vec![&later])["backupName"], "bak-ds-68a1b2ff");
        assert_eq!(torn(vec![&later, &west]), Value::Null);
    }
}
