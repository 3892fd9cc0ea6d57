//! The judge. It sees only the two API servers, and uses no code or table of the product.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, PoisonError};

use anyhow::{Result, ensure};
use farshore_lab::lab::Lab;
use farshore_lab::objects::{condition, is_deleting, items, name_of, namespace_of, text, uid_of};
use farshore_lab::topology::SITES;
use futures::StreamExt;
use serde_json::{Value, json};
use tokio::task::JoinHandle;

use super::cluster::{Cluster, Id};
use super::ignored::{self, Ignored};
use super::install::{Application, CRD, VM, containers};

/// Objects of one cluster.
pub type Listing = BTreeMap<Id, Value>;

pub struct Judge<'a> {
    lab: &'a Lab,
    /// What each site had before the input was installed.
    baseline: BTreeMap<&'static str, Listing>,
    /// The Jobs that were seen to be complete, each with the UID under which it ran.
    finished: BTreeMap<Id, String>,
}

/// One object that is not the same after a failover.
pub struct Difference {
    pub id: Id,
    pub how: String,
}

impl<'a> Judge<'a> {
    pub async fn new(lab: &'a Lab) -> Result<Self> {
        let mut baseline = BTreeMap::new();
        for site in SITES {
            baseline.insert(site, list(lab, site, |_, _| true).await?);
        }
        Ok(Self {
            lab,
            baseline,
            finished: BTreeMap::new(),
        })
    }

    /// All that a site has got since the beginning, in any namespace or none, and that is not ignored.
    pub async fn objects(&self, site: &'static str, app: &Application) -> Result<Listing> {
        let own = BTreeSet::from_iter(app.manifests.iter().chain(&app.platform).map(Id::of));
        let counts = |ignored: Option<&Ignored>, id: &Id| {
            own.contains(id) || (ignored.is_none() && !self.baseline[site].contains_key(id))
        };
        let (cluster, mut all) = (Cluster::connect(self.lab, site).await?, Listing::new());
        for (id, metadata) in list(self.lab, site, counts).await? {
            let object = cluster.get(&metadata).await?;
            // Every namespace gets its own cluster's CA.
            if object.is_object() && !is_deleting(&object) && id.name != "kube-root-ca.crt" {
                all.insert(id, object);
            }
        }
        Ok(all)
    }

    /// Compares the primary before a failover with the primary after it.
    pub fn compare(
        &mut self,
        app: &Application,
        before: &Listing,
        after: &Listing,
    ) -> Vec<Difference> {
        for (id, job) in before.iter().filter(|(id, _)| id.kind == "Job") {
            if condition(job, "Complete")["status"] == "True" {
                self.finished
                    .entry(id.clone())
                    .or_insert(uid_of(job).into());
            }
        }
        let has_vms = app.of_kind(VM).next().is_some();
        let manifests = BTreeMap::from_iter(app.manifests.iter().map(|it| (Id::of(it), it)));
        let mut all = Vec::new();
        for id in BTreeSet::from_iter(before.keys().chain(after.keys())) {
            let how = match (self.finished.get(id), before.get(id), after.get(id)) {
                // A Job that has done its work need not arrive, and must not repeat it.
                (Some(ran), _, Some(job))
                    if uid_of(job) != ran && job["spec"]["suspend"] != true =>
                {
                    Some("has run again".into())
                }
                (Some(_), ..) => None,
                (_, Some(old), Some(new)) => {
                    let manifest = manifests.get(id).copied().unwrap_or(&Value::Null);
                    let mut fields = Vec::new();
                    differ(
                        "",
                        &content(old, manifest, has_vms),
                        &content(new, manifest, has_vms),
                        &mut fields,
                    );
                    (!fields.is_empty()).then(|| format!("differs in {}", fields.join(", ")))
                }
                (_, Some(one), None) | (_, None, Some(one))
                    if ignored::has_object(one, &app.manifests) =>
                {
                    None
                }
                (_, Some(_), None) => Some("is missing".into()),
                (_, None, _) => Some("is left over".into()),
            };
            all.extend(how.map(|how| Difference {
                id: id.clone(),
                how,
            }));
        }
        all
    }

    /// Notes what both sites have before a test.
    pub async fn begin_test(&self) -> Result<Test<'a>> {
        let mut sites = Vec::new();
        for site in SITES {
            let before = list(self.lab, site, |_, _| true).await?;
            sites.push((site, self.lab.cluster(site).server.mark(), before));
        }
        Ok(Test {
            lab: self.lab,
            sites,
        })
    }
}

/// A test failover or a drill.
pub struct Test<'a> {
    lab: &'a Lab,
    /// Each site with its place in the request log, and its objects.
    sites: Vec<(&'static str, u64, Listing)>,
}

impl Test<'_> {
    /// What the test has changed outside its namespaces, even for a moment, and what it has left behind.
    pub async fn faults(self, namespaces: &[String]) -> Result<BTreeSet<String>> {
        let mut faults = BTreeSet::new();
        for (site, mark, before) in &self.sites {
            let existed = |group: &str, namespace: &str, name: &str| {
                (before.keys())
                    .any(|it| it.group == group && it.namespace == namespace && it.name == name)
            };
            for write in self.lab.cluster(site).server.writes_since(*mark) {
                let home = match write.resource.as_str() {
                    "namespaces" => &write.name,
                    _ => &write.namespace,
                };
                let is_inside = namespaces.contains(home) && !existed("", "", home);
                let is_allowed = match ignored::resource(&write.group, &write.resource) {
                    Some(Ignored::Records(_)) => true,
                    Some(Ignored::Storage(_)) => {
                        !existed(&write.group, &write.namespace, &write.name)
                    }
                    _ => false,
                };
                if write.changed && !is_inside && !is_allowed && !ignored::has_namespace(home) {
                    faults.insert(format!(
                        "{} {} {}/{} on {site} by {}",
                        write.verb, write.resource, write.namespace, write.name, write.user
                    ));
                }
            }
            let left = list(self.lab, site, |_, id| !before.contains_key(id)).await?;
            faults.extend(left.keys().map(|id| format!("{id} remains on {site}")));
        }
        Ok(faults)
    }
}

/// Watches a site while it is the standby.
pub struct Standby {
    site: &'static str,
    seen: Arc<Mutex<BTreeSet<Id>>>,
    task: JoinHandle<()>,
}

impl Standby {
    pub fn watch(lab: &Lab, site: &'static str, app: &Application) -> Self {
        let mut kinds = vec!["Pod", "CronJob"];
        kinds.extend(app.of_kind(VM).next().map(|_| "VirtualMachineInstance"));
        // The items of a list do not state their kind.
        let changes = kinds.into_iter().map(|kind| {
            let changes = lab.objects(site, kind, "").changes();
            changes.map(move |(object, is_gone)| (kind, object, is_gone))
        });
        let mut changes = futures::stream::select_all(changes);
        let (namespaces, own) = (app.namespaces.clone(), app.containers.clone());
        let seen = Arc::new(Mutex::new(BTreeSet::new()));
        let noted = seen.clone();
        let task = tokio::spawn(async move {
            while let Some((kind, mut object, is_gone)) = changes.next().await {
                object["kind"] = kind.into();
                let has_ended = matches!(text(&object["status"]["phase"]), "Succeeded" | "Failed");
                let runs = match kind {
                    // The engines' own pods only hold volumes.
                    "Pod" => containers(&object).iter().any(|it| own.contains(it)),
                    // The lab starts no Job on a schedule, and a cluster would.
                    "CronJob" => object["spec"]["suspend"] != true,
                    _ => true,
                };
                let is_ours = namespaces.iter().any(|it| it == namespace_of(&object));
                if is_ours && runs && !is_gone && !has_ended {
                    let mut noted = noted.lock().unwrap_or_else(PoisonError::into_inner);
                    noted.insert(Id::of(&object));
                }
            }
        });
        Self { site, seen, task }
    }

    /// Fails if anything of the application has run there.
    pub fn end(self) -> Result<()> {
        self.task.abort();
        let seen = self.seen.lock().unwrap_or_else(PoisonError::into_inner);
        let names = Vec::from_iter(seen.iter().map(Id::to_string)).join(", ");
        ensure!(seen.is_empty(), "the standby {} runs {names}", self.site);
        Ok(())
    }
}

/// Whether a message names an object with its kind. A CRD is also named by the kind that it defines.
pub fn is_named(message: &str, object: &Value) -> bool {
    let words = message.split(|it: char| it.is_whitespace() || ",;/()'\"=".contains(it));
    let words = Vec::from_iter(words.map(|it| it.trim_end_matches(['.', ':'])));
    if !namespace_of(object).is_empty() {
        let title = [text(&object["kind"]), namespace_of(object), name_of(object)];
        return words.windows(3).any(|it| it == title);
    }
    let words = BTreeSet::from_iter(words);
    let has_kind = |kind: &Value| {
        let forms = ["", "s", "es"].map(|end| format!("{}{end}", text(kind)));
        forms.iter().any(|it| words.contains(it.as_str()))
    };
    if object["kind"] == CRD {
        return words.contains(name_of(object))
            || (words.contains("CRD") && has_kind(&object["spec"]["names"]["kind"]));
    }
    words.contains(name_of(object)) && has_kind(&object["kind"])
}

/// The metadata of the objects of every kind that `counts`, other than records.
async fn list(
    lab: &Lab,
    site: &'static str,
    counts: impl Fn(Option<&Ignored>, &Id) -> bool,
) -> Result<Listing> {
    let (cluster, mut all) = (Cluster::connect(lab, site).await?, Listing::new());
    for kind in cluster.kinds() {
        let ignored = ignored::resource(&kind.group, &kind.plural);
        if matches!(ignored, Some(Ignored::Records(_))) {
            continue;
        }
        for object in cluster.metadata(&kind).await? {
            let id = Id::of(&object);
            let home = if id.kind == "Namespace" {
                &id.name
            } else {
                &id.namespace
            };
            if !ignored::has_namespace(home) && counts(ignored, &id) {
                all.insert(id, object);
            }
        }
    }
    Ok(all)
}

/// An object without its status, its identity in its cluster, and what is ignored.
fn content(object: &Value, manifest: &Value, has_vms: bool) -> Value {
    let (mut content, metadata) = (object.clone(), &object["metadata"]);
    let owners = items(&metadata["ownerReferences"]).map(|it| json!([it["kind"], it["name"]]));
    content["metadata"] = json!({
        "labels": metadata["labels"], "annotations": metadata["annotations"], "owners": Value::from_iter(owners),
    });
    content["status"] = Value::Null;
    drop_keys(&mut content, has_vms);
    for (pointer, always) in ignored::fields(text(&object["kind"]), has_vms) {
        drop_field(
            &mut content,
            if always { &Value::Null } else { manifest },
            &Vec::from_iter(pointer.split('/').skip(1)),
        );
    }
    content
}

/// Also those of templates.
fn drop_keys(value: &mut Value, has_vms: bool) {
    for (key, field) in value.as_object_mut().into_iter().flatten() {
        match field {
            Value::Object(all) if key == "labels" || key == "annotations" => {
                all.retain(|key, _| !ignored::has_key(key, has_vms));
            }
            _ => drop_keys(field, has_vms),
        }
    }
}

fn drop_field(value: &mut Value, manifest: &Value, path: &[&str]) {
    let Some((step, rest)) = path.split_first() else {
        if manifest.is_null() || manifest == "" {
            *value = Value::Null;
        }
        return;
    };
    let key = step.replace("~1", "/");
    if let Some(all) = value.as_array_mut() {
        for (index, item) in all.iter_mut().enumerate() {
            drop_field(item, &manifest[index], rest);
        }
    } else if let Some(field) = value.get_mut(&key) {
        drop_field(field, &manifest[&key], rest);
    }
}

/// Adds the fields that differ. An empty object equals none.
fn differ(path: &str, old: &Value, new: &Value, found: &mut Vec<String>) {
    match (old, new) {
        (Value::Array(a), Value::Array(b)) if a.len() == b.len() => {
            for (index, (a, b)) in a.iter().zip(b).enumerate() {
                differ(&format!("{path}/{index}"), a, b, found);
            }
        }
        (Value::Object(_) | Value::Null, Value::Object(_) | Value::Null) => {
            let both = [old, new].into_iter().filter_map(Value::as_object);
            for key in BTreeSet::from_iter(both.flat_map(|it| it.keys())) {
                differ(&format!("{path}/{key}"), &old[key], &new[key], found);
            }
        }
        _ if old == new => {}
        // A Secret's values stay out of logs.
        _ if path.starts_with("/data/") => found.push(path.into()),
        _ => found.push(format!(
            "{path} ({:.80} before, {:.80} after)",
            old.to_string(),
            new.to_string()
        )),
    }
}
