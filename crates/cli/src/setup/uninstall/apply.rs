//! Carries out a [`Removal`], stage by stage.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use farshore_common::object::{is_deleted, items, name, text, uid};
use farshore_common::words;
use serde_json::{Value, json};

use super::removal::{Item, MARK, Removal, Stage, title};
use super::{kinds, namespaces, objects, read};
use crate::cluster::reason;
use crate::exit::advise;
use crate::install::site::Site;
use crate::rest;
use crate::wait::{self, Line, Progress, line};

const CONTINUE: &str = "What was deleted stays deleted. Fix the cause if there is one, and repeat this command to continue.";

/// Afterwards, the removal's items are those that were deleted.
pub async fn all(removal: &mut Removal<'_>, hub: &Site, timeout: Duration) -> anyhow::Result<()> {
    await_points(removal, hub, timeout).await?;
    for item in &removal.items {
        if let Some(component) = item.mark {
            let patch = json!({ "metadata": { "labels": { MARK: component } } });
            let marked = rest::patch(&item.site.cluster.client, &item.path, &patch).await;
            rest::found(marked).map_err(|error| item.site.cluster.failed(error))?;
        }
    }
    for stage in BTreeSet::from_iter(removal.items.iter().map(|it| it.stage)) {
        let deleted = Box::pin(delete(removal, stage)).await;
        deleted.map_err(|error| advise(&error, CONTINUE))?;
        let due = Vec::from_iter(removal.items.iter().filter(|it| it.stage == stage));
        await_deletion(due, hub, timeout).await?;
    }
    Ok(())
}

async fn await_points(removal: &Removal<'_>, hub: &Site, timeout: Duration) -> anyhow::Result<()> {
    let next = "Nothing was changed. Repeat this command when the sites have freed that storage.";
    wait::until(&hub.cluster, timeout, next, async || {
        let mut busy = BTreeSet::new();
        for (site, path) in &removal.awaited {
            if !read::list_at(site, path).await?.is_empty() {
                busy.insert(&site.place.name);
            }
        }
        let state = "Freeing the storage of deleted points";
        Ok(progress(
            busy.iter().map(|it| line(it, state, None)).collect(),
        ))
    })
    .await
}

async fn delete(removal: &mut Removal<'_>, stage: Stage) -> anyhow::Result<()> {
    let mut resources = BTreeMap::new();
    for item in std::mem::take(&mut removal.items) {
        let site = item.site;
        let kept = match item.stage {
            other if other != stage => {
                removal.items.push(item);
                continue;
            }
            Stage::Definitions => {
                let left = objects::worth_keeping(site, &item.object).await?;
                (!left.is_empty()).then(|| objects::in_use(&item.object, &left))
            }
            Stage::Namespaces => {
                if let Entry::Vacant(unread) = resources.entry(&site.place.name) {
                    unread.insert(namespaces::resources(site).await);
                }
                why_namespace_stays(&item, &resources[&site.place.name]).await
            }
            _ => None,
        };
        if let Some(why) = kept {
            removal.keep(site, why);
            continue;
        }
        rest::found(send_deletion(&item).await).map_err(|error| site.cluster.failed(error))?;
        removal.items.push(item);
    }
    Ok(())
}

/// Only of the object that was previewed. Without a policy, a Job's pods would stay.
async fn send_deletion(item: &Item<'_>) -> kube::Result<Value> {
    let policy = if kinds::publishes_names(&item.object) {
        "Orphan"
    } else {
        "Background"
    };
    let options =
        json!({ "preconditions": { "uid": uid(&item.object) }, "propagationPolicy": policy });
    let request = http::Request::delete(&item.path)
        .header(http::header::CONTENT_TYPE, "application/json")
        .body(options.to_string().into_bytes());
    let client = &item.site.cluster.client;
    client
        .request(request.map_err(kube::Error::HttpError)?)
        .await
}

async fn why_namespace_stays(
    item: &Item<'_>,
    resources: &kube::Result<Vec<namespaces::Resource>>,
) -> Option<String> {
    let contents = match resources {
        Ok(resources) => {
            let contents = namespaces::contents(item.site, resources, name(&item.object)).await;
            contents.map_err(|error| reason(&error))
        }
        Err(error) => Err(reason(error)),
    };
    let why = match contents {
        Ok(left) if left.is_empty() => return None,
        Ok(left) => format!("it still has {}", words::list(&left)),
        Err(why) => format!("cannot confirm that it is empty: {why}"),
    };
    Some(format!("{}: {why}.", title(&item.object)))
}

/// Waits for finalizers. One object is polled at a time, because there may be thousands.
async fn await_deletion(due: Vec<&Item<'_>>, hub: &Site, timeout: Duration) -> anyhow::Result<()> {
    let next = std::cell::Cell::new(0);
    wait::until(&hub.cluster, timeout, CONTINUE, async || {
        for item in &due[next.get()..] {
            let live = read::get(item.site, &item.path).await?;
            if let Some(live) = live.filter(|it| uid(it) == uid(&item.object)) {
                let who = format!("{} on {}", title(&live), item.site.place.name);
                return Ok(progress(vec![line(&who, "Deleting", obstacle(&live))]));
            }
            next.set(next.get() + 1);
        }
        Ok(progress(Vec::new()))
    })
    .await
}

fn progress(lines: Vec<Line>) -> Progress<()> {
    Progress {
        end: lines.is_empty().then_some(()),
        lines,
    }
}

/// What a deleted object waits for.
fn obstacle(object: &Value) -> Option<String> {
    let unready = items(&object["status"]["conditions"])
        .find(|it| it["type"] == "Ready" && it["status"] == "False");
    let finalizers = Vec::from_iter(items(&object["metadata"]["finalizers"]).map(text));
    match unready {
        Some(condition) => Some(text(&condition["message"]).into()),
        None => (is_deleted(object) && !finalizers.is_empty())
            .then(|| format!("it has the finalizer {}", words::list(&finalizers))),
    }
}
