//! Open Cluster Management's view agent: it copies objects of its cluster into the hub's ManagedClusterViews. While its
//! site is lost they stay as they were, and nothing in them says so.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use farshore_lab::objects::{Objects, text};
use futures::future::BoxFuture;
use serde_json::{Value, json};

use super::{Again, Change, Key, Queue, Seen, Simulator, Site, key, report};
use crate::VRG;

const VIEW: &str = "ManagedClusterView";
const WATCHED: [&str; 7] = [
    VRG,
    "DRClusterConfig",
    "MaintenanceMode",
    "Namespace",
    "StorageClass",
    "VolumeReplicationClass",
    "VolumeGroupReplicationClass",
];
/// Between two looks at an object of another kind.
const REFRESH: Duration = Duration::from_secs(30);

pub(super) fn start(site: &Site) {
    let agent = Agent {
        site: site.clone(),
        views: BTreeMap::new(),
    };
    let mut watched = Vec::from(WATCHED.map(|kind| site.objects(kind, "")));
    watched.push(site.on_hub(VIEW, site.name));
    site.run(agent, watched);
}

struct Agent {
    site: Site,
    /// The views that have named each object.
    views: BTreeMap<Key, BTreeSet<Key>>,
}

impl Simulator for Agent {
    fn changed(&mut self, change: &Change<'_>, queue: &mut Queue) {
        if change.key.0 != VIEW {
            let delay = self.site.setting.knob(|k| k.view_delay);
            for view in self.views.get(change.key).into_iter().flatten() {
                queue.after(delay, view.clone());
            }
        } else if change.object["spec"] != change.before["spec"] {
            if let Some(target) = target(change.object) {
                self.views
                    .entry(target)
                    .or_default()
                    .insert(change.key.clone());
            }
            queue.now(change.key.clone());
        }
    }

    fn reconcile<'a>(&'a mut self, key: &'a Key, _: &'a Seen) -> BoxFuture<'a, Again> {
        Box::pin(async move {
            let views = self.site.on_hub(VIEW, &key.1);
            let view = views.get(&key.2).await?;
            if view.is_null() {
                return Ok(None);
            }
            let target = target(&view);
            let (mut found, mut why) = (
                Value::Null,
                "the server could not find the requested resource".to_owned(),
            );
            if let Some((kind, namespace, name)) = &target {
                let objects = self.site.objects(kind, namespace);
                found = objects.get(name).await?;
                why = format!("{} {name:?} not found", objects.resource().plural);
            }
            // As with the real agent, the last result stays when its object has gone.
            let mut status = view["status"].clone();
            let why = format!("failed to get resource with err: {why}");
            let mut words = ["Processing", "False", "GetResourceFailed", why.as_str()];
            if let Some(metadata) = found.get_mut("metadata").and_then(Value::as_object_mut) {
                metadata.remove("managedFields");
                status["result"] = found;
                words = [
                    "Processing",
                    "True",
                    "GetResourceProcessing",
                    "Watching resources successfully",
                ];
            }
            status["conditions"] = json!([self.site.condition(&view, words)]);
            report(&views, &view, status).await?;
            Ok(target
                .filter(|target| !WATCHED.contains(&target.0))
                .map(|_| REFRESH))
        })
    }
}

fn target(view: &Value) -> Option<Key> {
    let scope = &view["spec"]["scope"];
    let kind = Objects::known(text(&scope["kind"]))?;
    let namespace = if farshore_lab::objects::resource(kind).1 {
        text(&scope["namespace"])
    } else {
        ""
    };
    Some(key(kind, namespace, text(&scope["name"])))
}
