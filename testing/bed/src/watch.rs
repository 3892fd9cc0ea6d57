//! A copy of a collection that follows the API server. Listing a hundred applications again and again would weigh on
//! what the benchmark measures.

use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, bail};
use futures::TryStreamExt;
use kube::api::WatchEvent;
use serde_json::Value;
use tokio::sync::{Notify, watch};
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};

use crate::api::{Api, items, name, namespace, text};

/// By `<namespace>/<name>`.
pub type Objects = BTreeMap<String, Arc<Value>>;

pub struct Watch {
    path: String,
    /// None while the API server does not answer.
    objects: watch::Receiver<Option<Objects>>,
    task: JoinHandle<()>,
}

/// Ends the wait of one controller when any of its collections changes.
#[derive(Clone, Default)]
pub struct Changes(Arc<Notify>);

impl Changes {
    pub fn watch(&self, api: &Api, path: String) -> Watch {
        let (sender, objects) = watch::channel(None);
        let (api, changes, collection) = (api.clone(), self.clone(), path.clone());
        let task = tokio::spawn(async move {
            loop {
                if follow(&api, &collection, &sender, &changes).await.is_err() {
                    sender.send_replace(None);
                    sleep(Duration::from_secs(1)).await;
                }
            }
        });
        Watch {
            path,
            objects,
            task,
        }
    }

    /// Calls `reconcile` after each change, and every two seconds.
    pub async fn repeat(
        &self,
        name: &str,
        mut reconcile: impl AsyncFnMut() -> anyhow::Result<()>,
    ) -> anyhow::Result<()> {
        loop {
            let _ = timeout(Duration::from_secs(2), self.0.notified()).await;
            sleep(Duration::from_millis(200)).await;
            if let Err(error) = reconcile().await {
                eprintln!("{name}: {error:#}");
            }
        }
    }
}

impl Watch {
    pub fn get(&self, key: &str) -> Option<Arc<Value>> {
        self.objects.borrow().as_ref()?.get(key).cloned()
    }

    pub fn all(&self) -> anyhow::Result<Objects> {
        let objects = self.objects.borrow().clone();
        objects.with_context(|| format!("{} cannot be listed", self.path))
    }
}

impl Drop for Watch {
    fn drop(&mut self) {
        self.task.abort();
    }
}

pub fn key(object: &Value) -> String {
    format!("{}/{}", namespace(object), name(object))
}

async fn follow(
    api: &Api,
    path: &str,
    sender: &watch::Sender<Option<Objects>>,
    changes: &Changes,
) -> anyhow::Result<()> {
    let list = api.get(path).await?;
    let mut version = text(&list, "/metadata/resourceVersion").to_owned();
    let all = items(&list, "/items").iter();
    sender.send_replace(Some(
        all.map(|object| (key(object), Arc::new(object.clone())))
            .collect(),
    ));
    changes.0.notify_one();
    loop {
        let query = format!("{path}?watch=true&timeoutSeconds=50&resourceVersion={version}");
        let mut events = pin!(api.events(&query).await?);
        while let Some(event) = events.try_next().await? {
            let (object, exists) = match event {
                WatchEvent::Added(object) | WatchEvent::Modified(object) => (object, true),
                WatchEvent::Deleted(object) => (object, false),
                WatchEvent::Bookmark(_) => continue,
                WatchEvent::Error(status) => bail!("{status}"),
            };
            version = text(&object, "/metadata/resourceVersion").into();
            sender.send_modify(|objects| {
                let objects = objects.get_or_insert_default();
                if exists {
                    objects.insert(key(&object), Arc::new(object));
                } else {
                    objects.remove(&key(&object));
                }
            });
            changes.0.notify_one();
        }
    }
}
