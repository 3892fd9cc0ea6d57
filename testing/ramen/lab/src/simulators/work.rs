//! Open Cluster Management's work agent: it keeps the manifests of its cluster's ManifestWorks applied.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anyhow::{Context, Result};
use farshore_lab::objects::{Objects, is_deleting, items, name_of, namespace_of, text};
use futures::future::BoxFuture;
use kube::Client;
use serde_json::{Value, json};

use super::{Again, Change, Key, Queue, RETRY, Seen, Simulator, Site, key, report, set_finalizer};
use crate::{VRG, VRG_TEST};

const WORK: &str = "ManifestWork";
const FINALIZER: &str = "cluster.open-cluster-management.io/manifest-work-cleanup";
/// The real agent does not watch what it has applied. It applies each work again after at least this time.
const RESYNC: Duration = Duration::from_mins(4);
/// The kinds for which a resync is simulated.
const GUARDED: [&str; 5] = [
    VRG,
    VRG_TEST,
    "DRClusterConfig",
    "MaintenanceMode",
    "Namespace",
];

pub(super) fn start(site: &Site, worker: Client) {
    let agent = Agent {
        site: site.clone(),
        worker,
        works: BTreeMap::new(),
        stored: BTreeMap::new(),
    };
    let mut watched = Vec::from(GUARDED.map(|kind| site.objects(kind, "")));
    watched.push(site.on_hub(WORK, site.name));
    site.run(agent, watched);
}

struct Agent {
    site: Site,
    worker: Client,
    /// The works that have named each object.
    works: BTreeMap<Key, BTreeSet<Key>>,
    /// The last spec that was written for each object, and what the API server's defaults made of it.
    stored: BTreeMap<Key, [Value; 2]>,
}

impl Simulator for Agent {
    fn changed(&mut self, change: &Change<'_>, queue: &mut Queue) {
        let delay = self.site.setting.knob(|k| k.work_delay);
        let differs =
            |field: &str| change.object["metadata"][field] != change.before["metadata"][field];
        if change.key.0 == WORK {
            for target in manifests(change.object).filter_map(target) {
                self.works
                    .entry(target)
                    .or_default()
                    .insert(change.key.clone());
            }
            if ["generation", "labels", "finalizers", "deletionTimestamp"]
                .into_iter()
                .any(differs)
            {
                queue.after(delay, change.key.clone());
            }
        } else if ["generation", "labels", "annotations", "uid"]
            .into_iter()
            .any(differs)
        {
            for work in self.works.get(change.key).into_iter().flatten() {
                queue.after(RESYNC, work.clone());
            }
        }
    }

    fn reconcile<'a>(&'a mut self, key: &'a Key, _: &'a Seen) -> BoxFuture<'a, Again> {
        Box::pin(async move {
            let works = self.site.on_hub(WORK, &key.1);
            let mut work = works.get(&key.2).await?;
            if work.is_null() {
                return Ok(None);
            }
            if is_deleting(&work) {
                if !self.clean_up(key, &work).await? {
                    return Ok(Some(RETRY));
                }
                return set_finalizer(&works, &work, FINALIZER, false)
                    .await
                    .map(|_| None);
            }
            if set_finalizer(&works, &work, FINALIZER, true).await? {
                work = works.get(&key.2).await?;
            }
            let (mut refused, mut available, mut each) = (false, true, Vec::new());
            for manifest in manifests(&work).filter(|_| !is_deleting(&work)) {
                let target =
                    target(manifest).context("the lab does not know the kind of a manifest")?;
                let live = self
                    .site
                    .objects(target.0, &target.1)
                    .get(&target.2)
                    .await?;
                let existed = !live.is_null();
                let ordinal = each.len();
                let about = json!({ "ordinal": ordinal, "kind": target.0, "namespace": target.1, "name": target.2 });
                let applied = if existed && is_create_only(&work, manifest) {
                    Ok(())
                } else {
                    self.apply(target, manifest, live).await
                };
                let refusal = match applied {
                    Ok(()) => None,
                    Err(kube::Error::Api(status)) if status.code != 409 => {
                        Some(format!("Failed to apply manifest: {}", status.message))
                    }
                    Err(error) => return Err(error.into()),
                };
                refused |= refusal.is_some();
                available &= existed || refusal.is_none();
                let words = match &refusal {
                    None => [
                        "Applied",
                        "True",
                        "AppliedManifestComplete",
                        "Apply manifest complete",
                    ],
                    Some(why) => ["Applied", "False", "AppliedManifestFailed", why.as_str()],
                };
                let before = json!({ "metadata": work["metadata"], "status": work["status"]["resourceStatus"]["manifests"][ordinal] });
                each.push(json!({ "resourceMeta": about, "conditions": [self.site.condition(&before, words)] }));
            }
            // The API server's words are only in the status of the manifest.
            let applied = match refused {
                false => [
                    "Applied",
                    "True",
                    "AppliedManifestWorkComplete",
                    "Apply manifest work complete",
                ],
                true => [
                    "Applied",
                    "False",
                    "AppliedManifestWorkFailed",
                    "Failed to apply manifest work",
                ],
            };
            let available = match available {
                true => [
                    "Available",
                    "True",
                    "ResourcesAvailable",
                    "All resources are available",
                ],
                false => [
                    "Available",
                    "False",
                    "ResourcesNotAvailable",
                    "1 of 1 resources are not available",
                ],
            };
            let conditions = [applied, available].map(|words| self.site.condition(&work, words));
            let status =
                json!({ "conditions": conditions, "resourceStatus": { "manifests": each } });
            report(&works, &work, status).await?;
            Ok(refused.then_some(RETRY))
        })
    }
}

impl Agent {
    /// Creates an object, or replaces its spec and adds to its labels and annotations.
    async fn apply(&mut self, target: Key, manifest: &Value, live: Value) -> kube::Result<()> {
        let objects = Objects::new(&self.worker, target.0, &target.1);
        let stored = if live.is_null() {
            objects.create(manifest.clone()).await?
        } else {
            let mut wanted = live.clone();
            for field in ["labels", "annotations"] {
                for (key, value) in manifest["metadata"][field]
                    .as_object()
                    .into_iter()
                    .flatten()
                {
                    wanted["metadata"][field][key] = value.clone();
                }
            }
            let known = self.stored.get(&target);
            let defaulted = known.is_some_and(|[asked, stored]| {
                *asked == manifest["spec"] && *stored == live["spec"]
            });
            if !defaulted && target.0 != "Namespace" {
                wanted["spec"] = manifest["spec"].clone();
            }
            if wanted == live {
                return Ok(());
            }
            objects.replace(&wanted).await?
        };
        self.stored
            .insert(target, [manifest["spec"].clone(), stored["spec"].clone()]);
        Ok(())
    }

    /// Deletes what a work has applied, unless it is to be orphaned. Returns whether nothing is left to wait for.
    async fn clean_up(&mut self, key: &Key, work: &Value) -> Result<bool> {
        let orphan = work["spec"]["deleteOption"]["propagationPolicy"] == "Orphan";
        for target in manifests(work).filter_map(target) {
            let objects = Objects::new(&self.worker, target.0, &target.1);
            let live = objects.get(&target.2).await?;
            if !orphan && !live.is_null() {
                if !is_deleting(&live) {
                    objects.delete(&target.2).await?;
                }
                return Ok(false);
            }
            self.stored.remove(&target);
            self.works.entry(target).or_default().remove(key);
        }
        Ok(true)
    }
}

fn manifests(work: &Value) -> std::slice::Iter<'_, Value> {
    items(&work["spec"]["workload"]["manifests"])
}

fn is_create_only(work: &Value, manifest: &Value) -> bool {
    items(&work["spec"]["manifestConfigs"]).any(|config| {
        config["resourceIdentifier"]["name"] == name_of(manifest)
            && config["updateStrategy"]["type"] == "CreateOnly"
    })
}

fn target(manifest: &Value) -> Option<Key> {
    let kind = Objects::known(text(&manifest["kind"]))?;
    Some(key(kind, namespace_of(manifest), name_of(manifest)))
}
