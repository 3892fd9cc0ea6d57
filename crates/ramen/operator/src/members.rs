//! The members of each global group.
//!
//! Every member must know of all others. If each listed them and were woken by each, one move of 500 would take 125 million
//! reads. So they share one list, which is made from the cache after a change, and are woken when the group's verdict may
//! have changed. The cache has every status of a member, since only this process writes those.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use farshore_common::meta;
use farshore_ramen_api::meta::labels::GLOBAL_VGR;
use farshore_ramen_core::drpc::Peer;
use farshore_ramen_core::vrg::Sibling;
use farshore_runtime::frame::{Frame, Own, lock};
use futures::StreamExt;
use futures::channel::mpsc::{self, UnboundedReceiver, UnboundedSender};
use futures::future::BoxFuture;
use tokio::time::{Instant, sleep, timeout};

use crate::Result;

/// Pause after a list that failed.
const RETRY: Duration = Duration::from_secs(2);

/// Shortest time between two lists.
const REST: Duration = Duration::from_millis(250);
/// How long the members' messages may name others that they no longer wait for.
const NAMES_AGE: Duration = Duration::from_secs(10);

/// What a member knows of another.
pub(crate) trait Member: PartialEq + Send + Sync {
    /// Whether the two differ at most in their names.
    fn is_like(&self, other: &Self) -> bool;
}

impl Member for Peer {
    fn is_like(&self, other: &Self) -> bool {
        let path = self.path.clone();
        *self
            == Self {
                path,
                ..other.clone()
            }
    }
}

impl Member for Sibling {
    fn is_like(&self, other: &Self) -> bool {
        let path = self.path.clone();
        *self
            == Self {
                path,
                ..other.clone()
            }
    }
}

/// Whether each member finds the same kinds of others in both lists. Its decisions ask only whether any or all of them are
/// in some state.
fn same_verdict<M: Member>(old: &[M], new: &[M]) -> bool {
    let mut kinds: Vec<(&M, [usize; 2])> = Vec::new();
    for (list, members) in [old, new].into_iter().enumerate() {
        for member in members {
            let known = kinds.iter().position(|(kind, _)| kind.is_like(member));
            let at = known.unwrap_or_else(|| {
                kinds.push((member, [0, 0]));
                kinds.len() - 1
            });
            kinds[at].1[list] += 1;
        }
    }
    // With two of a kind, each has another of it.
    kinds
        .iter()
        .all(|(_, [old, new])| old.min(&2) == new.min(&2))
}

/// The groups of objects `K`, of which a member needs to know `M`.
pub(crate) struct GroupMembers<K, M> {
    project: fn(&K) -> M,
    groups: Mutex<BTreeMap<String, Arc<Group<M>>>>,
    new_groups: UnboundedSender<String>,
}

struct Group<M> {
    listed: tokio::sync::Mutex<Option<Arc<Vec<M>>>>,
    /// Who has been told a list, by namespace and name, and the oldest list that one of them has.
    readers: Mutex<Told<M>>,
}

struct Told<M> {
    readers: BTreeSet<(String, String)>,
    oldest: Option<(Instant, Arc<Vec<M>>)>,
}

impl<M> Default for Told<M> {
    fn default() -> Self {
        Self {
            readers: BTreeSet::new(),
            oldest: None,
        }
    }
}

/// The groups that nobody follows yet.
pub(crate) struct NewGroups(UnboundedReceiver<String>);

/// What is done with each list that a change has brought about.
pub(crate) type Listed<K> =
    for<'a> fn(&'a Frame, &'a str, &'a [Arc<K>]) -> BoxFuture<'a, Result<()>>;

impl<K: Own, M: Member> GroupMembers<K, M> {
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
            Some(members) if own.is_none_or(|own| members.contains(&own)) => members.clone(),
            _ => {
                let frame = frame.cached().unwatched();
                self.list(&frame, name, &group, &mut listed).await?.1
            }
        };
        let (namespace, name) = meta::namespace_and_name(reader.meta());
        let mut told = lock(&group.readers);
        told.readers.insert((namespace.into(), name.into()));
        told.oldest.get_or_insert((Instant::now(), members.clone()));
        Ok(members)
    }

    /// The members as they are now.
    pub async fn live(&self, frame: &Frame, name: &str) -> Result<Arc<Vec<M>>> {
        let (group, frame) = (self.group(name), frame.live().unwatched());
        let mut listed = group.listed.lock().await;
        Ok(self.list(&frame, name, &group, &mut listed).await?.1)
    }

    async fn list(
        &self,
        frame: &Frame,
        name: &str,
        group: &Group<M>,
        listed: &mut Option<Arc<Vec<M>>>,
    ) -> Result<(Vec<Arc<K>>, Arc<Vec<M>>)> {
        let all = frame.own::<K>("").shared();
        let objects = all.list(&format!("{GLOBAL_VGR}={name}")).await?;
        let members = Arc::new(Vec::from_iter(objects.iter().map(|it| (self.project)(it))));
        *listed = Some(members.clone());
        let mut told = lock(&group.readers);
        let is_outdated = |(at, old): &(Instant, Arc<Vec<M>>)| {
            *old != members && (at.elapsed() >= NAMES_AGE || !same_verdict(old, &members))
        };
        if told.oldest.as_ref().is_some_and(is_outdated) {
            for (namespace, name) in std::mem::take(&mut *told).readers {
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
                .list(
                    &following.cached(),
                    name,
                    &group,
                    &mut *group.listed.lock().await,
                )
                .await;
            let result = match listed {
                Ok((objects, _)) => then(frame, name, &objects).await.map(|()| objects.len()),
                Err(error) => Err(error),
            };
            match result {
                Ok(0) if self.end(name, &group) => return,
                Ok(_) => {
                    sleep(REST).await;
                    let _ = timeout(NAMES_AGE, changed).await;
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
            && lock(&group.readers).readers.is_empty()
            && groups.remove(name).is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    impl Member for char {
        fn is_like(&self, other: &Self) -> bool {
            self == other
        }
    }

    #[test]
    fn the_verdict_changes_when_a_state_appears_or_has_one_member_left() {
        let same = |old: &str, new: &str| {
            same_verdict(&Vec::from_iter(old.chars()), &Vec::from_iter(new.chars()))
        };
        assert!(same("aaabb", "aabbb") && same("ab", "ba"));
        assert!(!same("aaaa", "aaab") && !same("aabbb", "abbbb") && !same("abb", "bbb"));
    }
}
