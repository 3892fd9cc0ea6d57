//! A hub and two sites as data, which answer a decision's queries and take its commands. No engine acts here.

use std::collections::{BTreeMap, BTreeSet};

use farshore_common::{Cause, CauseKind, Seen};
use farshore_plan_api::run::{State, Task};
use farshore_plan_api::{RecoveryPlan, RecoveryRun};
use farshore_plan_core::{Command, Facts, Key, Query, Question, Settings, permissions, run};
use jiff::{SignedDuration, Timestamp};
use serde_json::{Value, json};

/// Cluster, kind, namespace and name.
type Place = (String, String, String, String);

/// The hub's resolver, among the DNS servers.
pub const RESOLVER: &str = "resolver";
/// A DNS server that is authoritative for nothing.
pub const CACHE: &str = "203.0.113.9";

pub struct World {
    objects: BTreeMap<Place, Value>,
    /// The data of DNS records, by server, name and type.
    records: BTreeMap<(String, String, &'static str), Vec<String>>,
    /// The cluster that each Secret reaches, and the name of its context.
    pub secrets: BTreeMap<&'static str, (&'static str, &'static str)>,
    /// Clusters and DNS servers.
    pub down: BTreeSet<&'static str>,
    /// Kinds that no credential may use.
    pub forbidden: BTreeSet<&'static str>,
    /// Resources that the hub's authorizer denies to every user.
    pub denied: BTreeSet<&'static str>,
    /// Kinds that admission refuses.
    pub refused: BTreeMap<&'static str, Cause>,
    pub run: Option<RecoveryRun>,
    /// Such as `create Job on west`, in order.
    pub writes: Vec<String>,
    pub now: Timestamp,
    last_error: Option<Cause>,
}

pub fn invalid(text: &str) -> Cause {
    let mut cause = Cause::from(text);
    cause.is_invalid = true;
    cause
}

fn merge(object: &mut Value, patch: &Value) {
    let Value::Object(changes) = patch else {
        return object.clone_from(patch);
    };
    if !object.is_object() {
        *object = json!({});
    }
    for (key, change) in changes {
        match change {
            Value::Null => drop(object.as_object_mut().unwrap().remove(key)),
            _ => merge(&mut object[key], change),
        }
    }
}

pub fn with(mut object: Value, patch: Value) -> Value {
    merge(&mut object, &patch);
    object
}

pub fn condition(type_: &str, status: &str, reason: &str) -> Value {
    json!({ "type": type_, "status": status, "reason": reason, "message": format!("{reason}."), "lastTransitionTime": "2026-01-01T00:00:00Z" })
}

pub fn step(name: &str, after: &[&str], more: Value) -> Value {
    with(more, json!({ "name": name, "dependsOn": after }))
}

pub fn db() -> Value {
    json!({ "protectionGroup": { "namespace": "dr", "name": "db" } })
}

pub fn web() -> Value {
    json!({ "disasterInstance": { "namespace": "dr", "name": "web" } })
}

pub fn apps(names: &[&str]) -> Value {
    let all = names
        .iter()
        .map(|name| json!({ "namespace": name, "name": name }));
    json!({ "drPlacementControls": Value::from_iter(all) })
}

pub fn approval() -> Value {
    json!({ "approval": {} })
}

/// A Job on the hub, with these further fields of its pod.
pub fn job(pod: Value) -> Value {
    let pod = with(
        json!({ "containers": [{ "name": "main", "image": "busybox" }] }),
        pod,
    );
    json!({ "job": { "template": { "spec": { "template": { "spec": pod } } } } })
}

/// The same in the target's namespace `shop`.
pub fn site_job(pod: Value) -> Value {
    with(job(pod), json!({ "job": { "namespace": "shop" } }))
}

impl World {
    /// The plan `plans/shop` from east to west. The group db, the instance web and the DRPCs one and two run on east.
    pub fn new(steps: impl IntoIterator<Item = Value>) -> Self {
        let mut world = Self {
            objects: BTreeMap::new(),
            records: BTreeMap::new(),
            secrets: [("e", ("east", "it")), ("w", ("west", "it"))].into(),
            down: BTreeSet::new(),
            forbidden: BTreeSet::new(),
            denied: BTreeSet::new(),
            refused: BTreeMap::new(),
            run: None,
            writes: Vec::new(),
            now: "2026-01-01T01:00:00Z".parse().unwrap(),
            last_error: None,
        };
        let site =
            |name, secret| json!({ "name": name, "kubeconfigSecretRef": { "name": secret } });
        let sites = [site("east", "e"), site("west", "w")];
        let spec =
            json!({ "primary": sites[0], "recovery": sites[1], "steps": Value::from_iter(steps) });
        world.put("hub RecoveryPlan plans/shop", json!({ "spec": spec }));
        for cluster in ["east", "west", "third"] {
            world.put(
                &format!("{cluster} Namespace /kube-system"),
                json!({ "metadata": { "uid": cluster } }),
            );
            world.put(&format!("{cluster} Namespace /shop"), json!({}));
        }
        for site in ["east", "west"] {
            world.put(
                &format!("hub Cluster /{site}"),
                json!({ "spec": {}, "status": { "clusterUID": site } }),
            );
            let known =
                json!({ "spec": { "s3ProfileName": "s3" }, "status": { "clusterID": site } });
            world.put(&format!("hub DRCluster /{site}"), known);
        }
        let known = ["east", "west"].map(|site| json!({ "name": site, "clusterUID": site }));
        world.put(
            "hub ProtectionZone dr/metro",
            json!({ "spec": { "clusters": sites }, "status": { "clusters": known } }),
        );
        let healthy =
            |types: &[&str]| Value::from_iter(types.iter().map(|t| condition(t, "True", "Fine")));
        let status = json!({
            "activeCluster": "east", "currentState": "running", "rpoStatus": "Compliant",
            "clusters": (["east", "west"].map(|site| json!({ "cluster": site, "currentState": "running" }))),
            "vms": [{ "namespace": "shop", "name": "db01", "state": "running" }], "conditions": healthy(&["Ready", "Recoverable"]),
        });
        world.put(
            "hub ProtectionGroup dr/db",
            json!({ "spec": { "members": [] }, "status": status }),
        );
        let status = json!({
            "fsmState": "Protected", "primaryCluster": "east", "secondaryCluster": "west",
            "operatorVersion": env!("CARGO_PKG_VERSION"), "conditions": healthy(&["Protected", "Recoverable"]),
        });
        world.put(
            "hub DisasterInstance dr/web",
            json!({ "spec": { "config": "c" }, "status": status }),
        );
        world.put(
            "hub DRPolicy /p",
            json!({ "spec": { "schedulingInterval": "5m", "drClusters": ["east", "west"] } }),
        );
        for name in ["one", "two"] {
            let spec = json!({ "placementRef": {}, "drPolicyRef": { "name": "p" }, "pvcSelector": {}, "preferredCluster": "east" });
            let pvcs = json!({ "resourceMeta": { "namespace": name, "protectedpvcs": ["data"] } });
            let status = json!({ "observedGeneration": 1, "resourceConditions": pvcs, "lastGroupSyncTime": "2026-01-01T00:59:00Z" });
            world.put(&drpc(name), json!({ "spec": spec, "status": status }));
            world.place(name, "east");
        }
        world
    }

    fn place_of(at: &str) -> Place {
        let parts = Vec::from_iter(at.split([' ', '/']).map(String::from));
        <[String; 4]>::try_from(parts).unwrap().into()
    }

    /// Creates or patches the object at `cluster Kind namespace/name`.
    pub fn put(&mut self, at: &str, patch: Value) {
        let place = Self::place_of(at);
        let metadata =
            json!({ "namespace": place.2, "name": place.3, "uid": place.3, "generation": 1 });
        let new = json!({ "metadata": metadata });
        merge(self.objects.entry(place).or_insert(new), &patch);
    }

    pub fn get(&self, at: &str) -> &Value {
        &self.objects[&Self::place_of(at)]
    }

    /// The one object of a kind.
    pub fn only(&self, kind: &str) -> &Value {
        let all = Vec::from_iter(self.objects.iter().filter(|(place, _)| place.1 == kind));
        assert_eq!(all.len(), 1, "{kind}\n{}", self.record());
        all[0].1
    }

    /// Patches each object of a kind whose name begins so.
    pub fn patch_all(&mut self, kind: &str, name: &str, patch: Value) {
        let all = self.objects.iter_mut();
        let found =
            Vec::from_iter(all.filter(|(place, _)| place.1 == kind && place.3.starts_with(name)));
        assert!(!found.is_empty(), "there is no {kind} {name}");
        found
            .into_iter()
            .for_each(|(_, object)| merge(object, &patch));
    }

    /// Removes each object of a kind whose name begins so.
    pub fn remove_all(&mut self, kind: &str, name: &str) {
        self.objects
            .retain(|place, _| place.1 != kind || !place.3.starts_with(name));
    }

    /// Ramen reports a DRPC as available on a cluster.
    pub fn place(&mut self, name: &str, cluster: &str) {
        let conditions =
            ["Available", "PeerReady", "Protected"].map(|t| condition(t, "True", "Fine"));
        let status = json!({
            "preferredDecision": { "clusterName": cluster }, "conditions": conditions,
            "primary": { "cluster": cluster, "epoch": 1, "stage": "Placed" },
        });
        self.put(&drpc(name), json!({ "status": status }));
    }

    /// The application's pod on west.
    pub fn start_pod(&mut self, name: &str, ready: &str) {
        let status = json!({ "conditions": [{ "type": "Ready", "status": ready }] });
        self.put(
            &format!("west Pod {name}/app"),
            json!({ "spec": mounting(), "status": status }),
        );
    }

    pub fn plan(&self) -> RecoveryPlan {
        serde_json::from_value(self.get("hub RecoveryPlan plans/shop").clone()).unwrap()
    }

    /// Replaces a DNS server's records of a name and type.
    pub fn serve(&mut self, server: &str, name: &str, type_: &'static str, data: &[&str]) {
        let data = data.iter().map(|it| it.to_string()).collect();
        self.records
            .insert((server.into(), name.into(), type_), data);
    }

    fn resolve(&self, question: &Question) -> Result<Value, Cause> {
        let server = question.server.map_or(RESOLVER.into(), |it| it.to_string());
        if self.down.contains(&*server) {
            return Err(Cause::new(CauseKind::Unreachable, "timed out after 3 s"));
        }
        let authoritative = ![RESOLVER, CACHE].contains(&&*server);
        let (name, type_) = (&question.name, question.type_);
        let found = self.records.get(&(server, name.clone(), type_));
        let record = |data| json!({ "name": name, "type": type_, "ttl": 10, "data": data });
        let records = Value::from_iter(found.into_iter().flatten().map(record));
        Ok(json!({ "authoritative": authoritative, "records": records }))
    }

    fn reach(&self, key: &Key) -> Result<Place, Cause> {
        let site = key.site.as_ref();
        let cluster = site.map_or("hub", |(_, secret)| self.secrets[&*secret.name].0);
        if self.down.contains(cluster) {
            return Err(Cause::new(CauseKind::Unreachable, "connection refused"));
        }
        if self.forbidden.contains(key.kind.kind) {
            return Err(Cause::new(CauseKind::Forbidden, "forbidden"));
        }
        Ok((
            cluster.into(),
            key.kind.kind.into(),
            key.namespace.clone(),
            key.name.clone(),
        ))
    }

    fn answer(&self, query: &Query) -> Result<Option<Value>, Cause> {
        if let Query::Context(key) = query {
            return Ok(Some(
                self.secrets[&*key.site.as_ref().unwrap().1.name].1.into(),
            ));
        }
        if let Query::Dns(question) = query {
            return self.resolve(question).map(Some);
        }
        let mut place = self.reach(query.key().unwrap())?;
        let found = self.objects.get(&place);
        Ok(match query {
            Query::Get(_) => {
                assert_ne!(place.1, "Secret", "no decision gets a Secret's values");
                found.cloned()
            }
            Query::Metadata(_) => found.map(|found| found["metadata"].clone()),
            Query::Keys(_) => {
                found.map(|found| found["data"].as_object().unwrap().keys().cloned().collect())
            }
            Query::List(_) => {
                let is_in = |at: &Place| {
                    (&at.0, &at.1) == (&place.0, &place.1)
                        && (place.2.is_empty() || at.2 == place.2)
                };
                Some(
                    self.objects
                        .iter()
                        .filter(|(at, _)| is_in(at))
                        .map(|(_, it)| it.clone())
                        .collect(),
                )
            }
            Query::Warnings(..) => Some(json!([
                farshore_site_recovery_api::failover_request::plan::WHOLE
            ])),
            Query::DryRun(key, _) if key.kind.kind == "SelfSubjectRulesReview" => {
                let mut all = Vec::new();
                for (group, resources, verbs) in permissions::GRANTED {
                    let mut resources = resources.to_vec();
                    resources.retain(|it| *it != "pods" || !self.forbidden.contains("Pod"));
                    all.push(
                        json!({ "apiGroups": [group], "resources": resources, "verbs": verbs }),
                    );
                }
                Some(json!({ "status": { "resourceRules": all } }))
            }
            Query::DryRun(key, manifest) => {
                if let Some(cause) = self.refused.get(key.kind.kind) {
                    return Err(cause.clone());
                }
                let sent: Value = serde_json::from_str(manifest).unwrap();
                place.3 = sent["metadata"]["name"].as_str().unwrap_or_default().into();
                let allowed =
                    key.kind.kind == "SubjectAccessReview" || !self.forbidden.contains("Pod");
                let resource = sent["spec"]["resourceAttributes"]["resource"].as_str();
                let allowed = allowed && !self.denied.contains(resource.unwrap_or_default());
                let created = with(sent, json!({ "status": { "allowed": allowed } }));
                (!self.objects.contains_key(&place)).then_some(created)
            }
            Query::Expiry(_) => Some(json!("2100-01-01T00:00:00Z")),
            Query::Context(_) | Query::Dns(_) => unreachable!(),
        })
    }

    pub fn decide<T>(&self, decide: impl Fn(&Facts) -> T) -> T {
        let mut facts = Facts::default();
        loop {
            let decision = decide(&facts);
            let missing = facts.take_missing();
            if missing.is_empty() {
                return decision;
            }
            for query in missing {
                let answer = self.answer(&query);
                let answer =
                    answer.map_or_else(Seen::Unknown, |it| it.map_or(Seen::Absent, Seen::Present));
                facts.answer(query, answer);
            }
        }
    }

    /// A deleted Job stays, as it does until its pods have gone.
    pub fn execute(&mut self, command: &Command) -> Result<(), Cause> {
        let (verb, key, patch) = match command {
            Command::Create(key, manifest) => ("create", key, manifest.clone()),
            Command::Patch(key, patch) => ("patch", key, patch.clone()),
            Command::Delete(key) => (
                "delete",
                key,
                json!({ "metadata": { "deletionTimestamp": self.now } }),
            ),
        };
        let (cluster, kind, namespace, name) = self.reach(key)?;
        if let Some(cause) = self.refused.get(&*kind) {
            return Err(cause.clone().about(key.object()));
        }
        self.writes.push(format!("{verb} {kind} on {cluster}"));
        self.put(&format!("{cluster} {kind} {namespace}/{name}"), patch);
        Ok(())
    }

    /// Creates a run with these further fields of its spec, and lets it go as far as it can.
    pub fn start_with(&mut self, spec: Value) {
        let spec = with(
            json!({ "planRef": { "name": "shop" }, "requestedBy": { "username": "ann" } }),
            spec,
        );
        let run = json!({ "metadata": { "namespace": "plans", "name": "now", "uid": "now" }, "spec": spec });
        self.run = Some(serde_json::from_value(run).unwrap());
        self.pass(0);
    }

    pub fn start(&mut self, mode: &str) {
        self.start_with(json!({ "mode": mode }));
    }

    pub fn abort(&mut self) {
        self.run.as_mut().unwrap().spec.abort = true;
        self.pass(0);
    }

    /// Lets time pass, and then decides until nothing changes.
    pub fn pass(&mut self, seconds: i64) {
        self.now += SignedDuration::from_secs(seconds);
        for _ in 0..50 {
            let (run, before) = (
                self.run.clone().unwrap(),
                (self.writes.len(), self.last_error.clone()),
            );
            let settings = Settings::default();
            let decision = self.decide(|facts| {
                run::decide(&run, facts, &settings, self.last_error.as_ref(), self.now)
            });
            let errors = Vec::from_iter(
                decision
                    .commands
                    .iter()
                    .filter_map(|command| self.execute(command).err()),
            );
            self.last_error = errors.into_iter().next();
            if run.status.as_ref() == Some(&decision.status)
                && before == (self.writes.len(), self.last_error.clone())
            {
                return;
            }
            let stored = self.run.as_mut().unwrap();
            stored.status = Some(decision.status);
        }
        panic!("the run keeps writing: {}", self.record());
    }

    pub fn task(&self, name: &str) -> &Task {
        let mut tasks = self.run.as_ref().unwrap().tasks().iter();
        tasks.find(|task| task.name == name).unwrap()
    }

    /// Such as `Failed job/a=Failed job/b=Skipped`, without the checks.
    pub fn states(&self) -> String {
        let run = self.run.as_ref().unwrap();
        let tasks = run.tasks().iter().filter(|task| !task.step.is_empty());
        let tasks = tasks.map(|task| format!(" {}={}", task.name, task.state));
        run.phase().unwrap().to_string() + &String::from_iter(tasks)
    }

    /// The run's message, those of its steps that it does not have, and its writes.
    pub fn record(&self) -> String {
        let run = self.run.as_ref().unwrap();
        let result = run.status.as_ref().unwrap().message.clone().unwrap();
        let tasks = run
            .tasks()
            .iter()
            .filter(|task| task.state != State::Completed || !task.step.is_empty());
        let lines = tasks.filter_map(|task| {
            let message = task
                .message
                .as_ref()
                .filter(|message| !result.contains(*message))?;
            Some(format!("  {}: {message}\n", task.name))
        });
        format!(
            "  {result}\n{}  writes: {:?}\n",
            String::from_iter(lines),
            self.writes
        )
    }
}

pub fn drpc(name: &str) -> String {
    format!("hub DRPlacementControl {name}/{name}")
}

/// The spec of a pod that uses an application's PVC.
pub fn mounting() -> Value {
    json!({ "containers": [], "volumes": [{ "name": "v", "persistentVolumeClaim": { "claimName": "data" } }] })
}
