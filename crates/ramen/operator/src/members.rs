//! The members of each global group.
//!
//! Every member must know of all others. If each listed them and were woken by each, one move of 500 would take 125 million
//! reads. So they share one live list, which is made again after a change, and are woken when it says something new.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use farshore_common::meta;
use farshore_ramen_api::meta::labels::GLOBAL_VGR;
use farshore_runtime::frame::{Frame, Own, lock};
use futures::StreamExt;
use futures::channel::mpsc::{self, UnboundedReceiver, UnboundedSender};
use futures::future::BoxFuture;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use crate::Result;

/// Longest time between two lists: a watch may be silent.
const LONGEST: Duration = Duration::from_secs(60);
/// Pause after a list that failed.
const RETRY: Duration = Duration::from_secs(2);

/// Shortest time between two lists of so many members.
fn pace(members: usize) -> Duration {
    Duration::from_millis(2 * members as u64)
}

/// The groups of objects `K`, of which a member needs to know `M`.
pub(crate) struct GroupMembers<K, M> {
    project: fn(&K) -> M,
    groups: Mutex<BTreeMap<String, Arc<Group<M>>>>,
    new_groups: UnboundedSender<String>,
}

struct Group<M> {
    listed: tokio::sync::Mutex<Option<(Instant, Arc<Vec<M>>)>>,
    /// Who has been told the present list, by namespace and name.
    readers: Mutex<BTreeSet<(String, String)>>,
}

/// The groups that nobody follows yet.
pub(crate) struct NewGroups(UnboundedReceiver<String>);

/// What is done with each list that a change has brought about.
pub(crate) type Listed<K> = for<'a> fn(&'a Frame, &'a str, &'a [K]) -> BoxFuture<'a, Result<()>>;

impl<K: Own, M: PartialEq + Send + Sync> GroupMembers<K, M> {
    pub fn new(project: fn(&K) -> M) -> (Self, NewGroups) {
        let (new_groups, names) = mpsc::unbounded();
        (
            Self {
                project,
                groups: Mutex::default(),
                new_groups,
            },
            NewGroups(names),
        )
    }

    /// Has a group followed from now on, for as long as it has members.
    pub fn follow(&self, name: &str) {
        self.group(name);
    }

    fn group(&self, name: &str) -> Arc<Group<M>> {
        let mut groups = lock(&self.groups);
        let group = groups.entry(name.into()).or_insert_with(|| {
            // Closed only at shutdown.
            let _ = self.new_groups.unbounded_send(name.into());
            Arc::new(Group {
                listed: None.into(),
                readers: Mutex::default(),
            })
        });
        group.clone()
    }

    /// The members as of one moment, at which `reader` was as it is now if it is one of them. It is woken when that
    /// changes.
    pub async fn members(&self, frame: &Frame, name: &str, reader: &K) -> Result<Arc<Vec<M>>> {
        let group = self.group(name);
        let mut listed = group.listed.lock().await;
        let own = (meta::label(reader.meta(), GLOBAL_VGR) == name).then(|| (self.project)(reader));
        let members = match &*listed {
            Some((_, members)) if own.is_none_or(|own| members.contains(&own)) => members.clone(),
            _ => {
                self.list(&frame.unwatched(), name, &group, &mut listed)
                    .await?
                    .1
            }
        };
        let (namespace, name) = meta::namespace_and_name(reader.meta());
        lock(&group.readers).insert((namespace.into(), name.into()));
        Ok(members)
    }

    /// The members as they are now.
    pub async fn live(&self, frame: &Frame, name: &str) -> Result<Arc<Vec<M>>> {
        let group = self.group(name);
        let mut listed = group.listed.lock().await;
        Ok(self
            .list(&frame.unwatched(), name, &group, &mut listed)
            .await?
            .1)
    }

    async fn list(
        &self,
        frame: &Frame,
        name: &str,
        group: &Group<M>,
        listed: &mut Option<(Instant, Arc<Vec<M>>)>,
    ) -> Result<(Vec<K>, Arc<Vec<M>>)> {
        if let Some((at, members)) = listed {
            sleep_until(*at + pace(members.len())).await;
        }
        // Others use this list as evidence.
        let objects = frame
            .live()
            .own::<K>("")
            .list(&format!("{GLOBAL_VGR}={name}"))
            .await?;
        let members = Arc::new(objects.iter().map(self.project).collect::<Vec<M>>());
        if listed
            .replace((Instant::now(), members.clone()))
            .is_none_or(|(_, old)| old != members)
        {
            let readers = std::mem::take(&mut *lock(&group.readers));
            for (namespace, name) in readers {
                frame.wake(&K::kind(&()), &namespace, &name);
            }
        }
        Ok((objects, members))
    }

    /// Keeps the lists up to date, for ever.
    pub async fn run(&self, frame: &Frame, new_groups: NewGroups, then: Listed<K>) {
        new_groups
            .0
            .for_each_concurrent(
                None,
                |name| async move { self.keep(frame, &name, then).await },
            )
            .await;
    }

    async fn keep(&self, frame: &Frame, name: &str, then: Listed<K>) {
        let group = self.group(name);
        loop {
            let (following, changed) = frame.following(&format!("group {name}"));
            let listed = self
                .list(&following, name, &group, &mut *group.listed.lock().await)
                .await;
            let result = match listed {
                Ok((objects, _)) => then(frame, name, &objects).await.map(|()| objects.len()),
                Err(error) => Err(error),
            };
            match result {
                Ok(0) if self.end(name, &group) => return,
                Ok(members) => {
                    let _ = timeout(LONGEST, changed).await;
                    // Not under the lock, where it would hold up the members.
                    sleep(pace(members)).await;
                }
                Err(error) => {
                    tracing::warn!(group = name, %error, "cannot update the group; retrying in {} s", RETRY.as_secs());
                    sleep(RETRY).await;
                }
            }
        }
    }

    /// Forgets an empty group, unless somebody waits to hear of it. Returns whether it did.
    fn end(&self, name: &str, group: &Arc<Group<M>>) -> bool {
        let mut groups = lock(&self.groups);
        Arc::strong_count(group) == 2
            && lock(&group.readers).is_empty()
            && groups.remove(name).is_some()
    }
}
