//! The namespaces of an installation. Deleting one deletes all that is in it, so each goes only when nothing is left there.

use farshore_common::inventory::{Class, Rules};
use farshore_common::object::{is_deleted, items, name, owners, text};
use futures::{StreamExt, TryStreamExt, stream};
use serde_json::Value;

use super::read::{self, NAMESPACE};
use super::removal::{Removal, Stage, marked};
use crate::install::component::Component;
use crate::install::site::Site;
use crate::rest;

/// Requests to one API server at the same time.
const CONCURRENCY: usize = 8;

pub async fn plan<'a>(site: &'a Site, name: &str, removal: &mut Removal<'a>) -> anyhow::Result<()> {
    for namespace in read::named(site, NAMESPACE, "", name).await? {
        removal.delete(site, Stage::Namespaces, namespace);
    }
    Ok(())
}

/// For a namespace that only an object of the component leads to.
pub async fn plan_marked<'a>(
    site: &'a Site,
    name: &str,
    component: Component,
    removal: &mut Removal<'a>,
) -> anyhow::Result<()> {
    for namespace in read::named(site, NAMESPACE, "", name).await? {
        removal.mark_and_delete(site, Stage::Namespaces, namespace, component.name());
    }
    Ok(())
}

/// Those that an earlier run has marked.
pub async fn plan_earlier<'a>(
    site: &'a Site,
    component: Component,
    removal: &mut Removal<'a>,
) -> anyhow::Result<()> {
    for namespace in read::list(site, NAMESPACE, "", &marked(component.name())).await? {
        removal.delete(site, Stage::Namespaces, namespace);
    }
    Ok(())
}

/// A kind that a namespace can hold.
pub struct Resource {
    /// The path of its API version.
    api: String,
    plural: String,
    kind: String,
    /// As in the table of kinds: `services`, `deployments.apps`.
    name: String,
}

/// All such kinds of a cluster. Fails if one of its APIs does not report them.
pub async fn resources(site: &Site) -> kube::Result<Vec<Resource>> {
    let client = &site.cluster.client;
    let groups = rest::get(client, "/apis").await?;
    let mut apis = vec![(String::new(), "/api/v1".to_owned())];
    for group in items(&groups["groups"]) {
        let suffix = format!(".{}", text(&group["name"]));
        // A kind may be missing from its group's preferred version.
        for version in items(&group["versions"]) {
            apis.push((
                suffix.clone(),
                format!("/apis/{}", text(&version["groupVersion"])),
            ));
        }
    }
    let mut all = Vec::<Resource>::new();
    for (suffix, api) in apis {
        let served = rest::found(rest::get(client, &api).await)?.unwrap_or_default();
        for resource in items(&served["resources"]) {
            let plural = text(&resource["name"]);
            let (name, has) = (format!("{plural}{suffix}"), |verb: &str| {
                items(&resource["verbs"]).any(|it| it == verb)
            });
            if resource["namespaced"] == true
                && has("list")
                && has("delete")
                && all.iter().all(|it| it.name != name)
            {
                all.push(Resource {
                    api: api.clone(),
                    plural: plural.into(),
                    kind: text(&resource["kind"]).into(),
                    name,
                });
            }
        }
    }
    Ok(all)
}

/// The objects that would be lost with a namespace, as `Secret keys`.
pub async fn contents(
    site: &Site,
    resources: &[Resource],
    namespace: &str,
) -> kube::Result<Vec<String>> {
    let lists = stream::iter(resources).map(async |resource: &Resource| {
        let path = format!(
            "{}/namespaces/{namespace}/{}",
            resource.api, resource.plural
        );
        let found = rest::found(rest::list(&site.cluster.client, &path).await)?.unwrap_or_default();
        let lost = found.iter().filter(|it| would_be_lost(&resource.name, it));
        kube::Result::<_>::Ok(Vec::from_iter(
            lost.map(|it| format!("{} {}", resource.kind, name(it))),
        ))
    });
    lists.buffered(CONCURRENCY).try_concat().await
}

fn would_be_lost(resource: &str, object: &Value) -> bool {
    let rules = Rules::built_in();
    let rule = rules.get(resource);
    // Nothing recreates these if they have no owner.
    let is_bare = ["pods", "replicasets.apps"].contains(&resource) && owners(object).is_empty();
    let is_derived = rule.class == Class::Derived && !is_bare;
    !(is_deleted(object) || is_derived || rule.is_generated(name(object)))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_what_the_cluster_recreates_may_go_with_a_namespace() {
        let named = |name| json!({"metadata": {"name": name}});
        for (resource, name, is_lost) in [
            ("configmaps", "kube-root-ca.crt", false),
            ("leases.coordination.k8s.io", "testudo-operator", false),
            ("configmaps", "points-shop", true),
            ("pods", "debug", true),
            ("backups.velero.io", "nightly", true),
            ("widgets.example.com", "one", true),
        ] {
            assert_eq!(would_be_lost(resource, &named(name)), is_lost, "{resource}");
        }
    }
}
