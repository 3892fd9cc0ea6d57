//! Reads many of the engines' objects by name, with one list for each kind.

use std::collections::{BTreeMap, BTreeSet};

use farshore_common::object;
use futures::future::join_all;
use kube::Client;
use serde_json::Value;

use crate::rest;

/// Up to so many objects of a kind are read one by one, because their list can be far larger.
const FEW: usize = 4;

/// The parts of an object's path.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Address<'a> {
    /// Such as `/apis/farshore.io/v1alpha1`.
    api: &'a str,
    plural: &'a str,
    namespace: &'a str,
    name: &'a str,
}

impl<'a> Address<'a> {
    /// None for any other kind: a Secret, above all, is never listed for the sake of speed.
    fn parse(path: &'a str) -> Option<Self> {
        let (api, below) = path.split_once("/namespaces/")?;
        let [namespace, plural, name] = Vec::from_iter(below.split('/'))[..] else {
            return None;
        };
        (rest::is_of_engine(path) && !name.contains('?')).then_some(Self {
            api,
            plural,
            namespace,
            name,
        })
    }
}

/// The path of each list that is worth reading, with the wanted objects that it covers.
fn lists(paths: &[String]) -> Vec<(String, BTreeSet<Address<'_>>)> {
    let mut by_kind = BTreeMap::<_, BTreeSet<Address>>::new();
    for address in paths.iter().filter_map(|path| Address::parse(path)) {
        let kind = (address.api, address.plural);
        by_kind.entry(kind).or_default().insert(address);
    }
    by_kind.retain(|_, wanted| wanted.len() > FEW);
    let lists = by_kind.into_iter().map(|((api, plural), wanted)| {
        let mut namespaces = Vec::from_iter(wanted.iter().map(|address| address.namespace));
        namespaces.dedup();
        match namespaces[..] {
            [namespace] => (format!("{api}/namespaces/{namespace}/{plural}"), wanted),
            _ => (format!("{api}/{plural}"), wanted),
        }
    });
    lists.collect()
}

/// What those lists have brought.
pub struct Batch<'a> {
    client: &'a Client,
    /// By path. None for an object that its list lacks.
    listed: BTreeMap<String, Option<Value>>,
}

impl<'a> Batch<'a> {
    /// A list that fails is left out: the user may be allowed to get its objects, and [`Self::get`] reports the error otherwise.
    pub async fn read(client: &'a Client, paths: &[String]) -> Self {
        let lists = lists(paths);
        let reads = Vec::from_iter(lists.iter().map(|(path, _)| rest::list(client, path)));
        let (answers, mut listed) = (join_all(reads).await, BTreeMap::new());
        for ((_, wanted), objects) in lists.iter().zip(answers) {
            let Ok(objects) = objects else { continue };
            let objects = objects.into_iter();
            let mut objects = BTreeMap::from_iter(objects.map(|one| (object::path(&one), one)));
            for &Address {
                api,
                plural,
                namespace,
                name,
            } in wanted
            {
                let path = format!("{api}/namespaces/{namespace}/{plural}/{name}");
                listed.insert(path, objects.remove(&format!("{namespace}/{name}")));
            }
        }
        Self { client, listed }
    }

    /// The object at any path, from its list or else from the server. None for any 404.
    pub async fn get(&self, path: &str) -> kube::Result<Option<Value>> {
        match self.listed.get(path) {
            Some(object) => Ok(object.clone()),
            None => rest::found(rest::get(self.client, path).await),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const API: &str = "/apis/farshore.io/v1alpha1";

    fn listed(count: usize, path: impl Fn(usize) -> String) -> Vec<String> {
        let paths = Vec::from_iter((0..count).map(path));
        lists(&paths).into_iter().map(|(path, _)| path).collect()
    }

    #[test]
    fn many_objects_of_an_engine_take_one_list_that_is_no_wider_than_needed() {
        let together = |n: usize| format!("{API}/namespaces/a/recoveryruns/run-{n}");
        assert!(listed(FEW, together).is_empty());
        assert_eq!(
            listed(200, together),
            [format!("{API}/namespaces/a/recoveryruns")]
        );
        let apart = |n: usize| format!("{API}/namespaces/team-{n}/recoveryruns/run");
        assert_eq!(listed(200, apart), [format!("{API}/recoveryruns")]);
    }

    #[test]
    fn secrets_and_subresources_are_not_listed() {
        let secret = |n: usize| format!("/api/v1/namespaces/a/secrets/key-{n}");
        assert!(listed(200, secret).is_empty());
        let status = |n: usize| format!("{API}/namespaces/a/recoveryruns/run-{n}/status");
        assert!(listed(200, status).is_empty());
    }
}
