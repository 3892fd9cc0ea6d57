//! The kinds on a site that an engine may not list, and therefore does not compare with the other site.

use std::collections::{BTreeMap, BTreeSet};

use farshore_common::inventory::{Discovery, Resource, Rules};
use farshore_common::kind::CONFIG_MAP;
use farshore_common::object::text;
use farshore_common::text::shell;
use farshore_common::{digest, words};
use kube::Client;
use serde_json::{Value, json};

use super::super::finding::{Finding, Place};
use super::super::read;
use crate::rest;

/// What one of Farshore's credentials may not list on a site.
pub struct Unread {
    pub site: String,
    pub user: String,
    pub resources: Vec<Resource>,
}

/// The table of kinds of the process in this namespace. The workloads' conditions report one that cannot be used.
pub async fn rules(client: &Client, namespace: &str) -> Rules {
    let path = CONFIG_MAP.path(namespace, Rules::CONFIG_MAP);
    let map = read::get(client, &path.unwrap_or_default()).await;
    let table = map.present().map_or("", |it| text(&it["data"][Rules::KEY]));
    let built_in = Rules::built_in();
    (built_in.extended(table)).unwrap_or_else(|_| Rules::clone(&built_in))
}

/// Asks as the client's own user, or as another one. None if that fails: other checks report a credential that does not work.
pub async fn observe(
    site: &str,
    client: &Client,
    impersonated: Option<&str>,
    rules: &Rules,
) -> Option<Unread> {
    let send = async |request: http::request::Builder, body: String| {
        let request = request.body(body.into_bytes());
        let request = request.map_err(kube::Error::HttpError)?;
        client.request::<Value>(request).await
    };
    let kinds = |path| {
        let request = http::Request::get(path).header(http::header::ACCEPT, Discovery::ACCEPT);
        send(request, String::new())
    };
    let mut review = http::Request::post(rest::collection_of(&Discovery::review()))
        .header(http::header::CONTENT_TYPE, "application/json");
    if let Some(user) = impersonated {
        review = review.header("Impersonate-User", user);
    }
    let all = async {
        futures::try_join!(
            kinds("/api"),
            kinds("/apis"),
            send(review, Discovery::review().to_string()),
            rest::user_info(client),
        )
    };
    let (core, groups, review, own) = read::look(all).await.known().ok()??;
    Some(Unread {
        site: site.into(),
        user: impersonated.unwrap_or(text(&own["username"])).into(),
        resources: Discovery::new(rules, &[core, groups], &review).unread,
    })
}

/// One warning for each site with such kinds. Its role never has Secrets.
pub fn judge(all: &[Unread]) -> Vec<Finding> {
    let mut sites = BTreeMap::<&str, (BTreeSet<&str>, BTreeSet<String>)>::new();
    for unread in all {
        for resource in unread.resources.iter().filter(|it| !it.is_secret()) {
            let (users, resources) = sites.entry(&unread.site).or_default();
            users.insert(&unread.user);
            resources.insert(resource.name());
        }
    }
    let warning = |(site, (users, resources)): (&str, (BTreeSet<&str>, BTreeSet<String>))| {
        let (place, resources) = (Place::new(site, Some(site)), Vec::from_iter(resources));
        // A later check finds only the kinds that are new, and its role must not replace this one.
        let role = format!(
            "farshore-read-{:.8}",
            digest::of(&json!([users, resources]))
        );
        let subjects = String::from_iter(users.iter().map(|it| format!(" --user={}", shell(it))));
        let kubectl = format!("kubectl{}", place.context_flag);
        let message = format!(
            "Farshore may not list {}, so it does not report such objects that a failover would leave behind",
            words::list(&resources)
        );
        let fix = format!(
            "Leave out any kind that holds secrets. Run: {kubectl} create clusterrole {role} --verb=get,list --resource={} && {kubectl} create clusterrolebinding {role} --clusterrole={role}{subjects}",
            shell(&resources.join(","))
        );
        place.check("kinds").warning(message, fix).into_advice()
    };
    sites.into_iter().map(warning).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn unread(site: &str, user: &str, kinds: &[(&str, &str)]) -> Unread {
        let resource = |(api_version, plural): &(&str, &str)| Resource {
            api_version: (*api_version).into(),
            plural: (*plural).into(),
            ..Resource::default()
        };
        Unread {
            site: site.into(),
            user: user.into(),
            resources: kinds.iter().map(resource).collect(),
        }
    }

    #[test]
    fn a_site_gets_one_role_for_all_engines_and_none_for_secrets() {
        let (secrets, widgets) = (("v1", "secrets"), ("example.com/v1", "widgets"));
        let found = judge(&[
            unread("east", "zone", &[secrets, widgets]),
            unread("east", "testudo", &[widgets, ("v1", "podtemplates")]),
            unread("west", "zone", &[secrets]),
        ]);
        let [east] = &found[..] else {
            panic!("{found:?}")
        };
        let fix = east.fix.as_deref().unwrap();
        assert!(
            fix.contains(" --resource=podtemplates,widgets.example.com && ")
                && fix.ends_with(" --user=testudo --user=zone"),
            "{fix}"
        );
        assert!(!east.is_problem());
    }
}
