//! Answers the reads of one cluster from the objects of a bundle. What was not collected is an error, never an empty list.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use farshore_common::object::{items, label, name, namespace, text};
use http::{Method, Request, Response, StatusCode, Uri};
use kube::Client;
use kube::client::Body;
use serde_json::{Value, json};

use crate::rest;

#[derive(Default)]
pub struct Server {
    /// By the path of their kind across namespaces, and then by namespace and name.
    objects: BTreeMap<String, BTreeMap<(String, String), Value>>,
    /// The paths of the lists that were collected. One across namespaces covers each namespace.
    pub collected: BTreeSet<String>,
    /// Why objects are missing from lists that were collected, by the plural of their kind.
    pub gaps: BTreeMap<String, String>,
    /// Why nothing of the cluster was collected.
    unread: Option<String>,
}

/// The parts of a request's path.
struct Target<'a> {
    /// Such as `/apis/apps/v1`.
    api: String,
    namespace: Option<&'a str>,
    /// Empty for the discovery.
    plural: &'a str,
    name: Option<&'a str>,
}

impl<'a> Target<'a> {
    fn of(path: &'a str) -> Option<Self> {
        let parts = Vec::from_iter(path.split('/'));
        let (api, rest) = parts.split_at_checked(if path.starts_with("/api/") { 3 } else { 4 })?;
        let (namespace, rest) = match rest {
            ["namespaces", namespace, rest @ ..] if !rest.is_empty() => (Some(*namespace), rest),
            rest => (None, rest),
        };
        (rest.len() <= 2).then(|| Self {
            api: api.join("/"),
            namespace,
            plural: rest.first().copied().unwrap_or_default(),
            name: rest.get(1).copied(),
        })
    }
}

type Refusal = (StatusCode, String);

impl Server {
    /// A cluster that `gather` could not read.
    pub fn unread(why: Option<&str>) -> Self {
        Self {
            unread: why.map(Into::into),
            ..Self::default()
        }
    }

    /// Adds an object, or the items of a list.
    pub fn add(&mut self, object: &Value) {
        let all = items(&object["items"]).chain([object]);
        for object in all.filter(|object| !name(object).is_empty()) {
            let kind = json!({ "apiVersion": object["apiVersion"], "kind": object["kind"] });
            let path = rest::collection_of(&kind);
            let key = (namespace(object).into(), name(object).into());
            let of_kind = self.objects.entry(path).or_default();
            of_kind.insert(key, object.clone());
        }
    }

    pub fn all<'a>(&'a self, kind: &'a str) -> impl Iterator<Item = &'a Value> {
        let all = self.objects.values().flat_map(BTreeMap::values);
        all.filter(move |object| object["kind"] == kind)
    }

    pub fn into_client(self) -> Client {
        let server = Arc::new(self);
        let service = tower::service_fn(move |request: Request<Body>| {
            let (code, body) = match server.answer(request.method(), request.uri()) {
                Ok(body) => (StatusCode::OK, body),
                Err((code, message)) => {
                    let reason = code.canonical_reason().unwrap_or_default().replace(' ', "");
                    let status = json!({ "status": "Failure", "code": code.as_u16(), "reason": reason, "message": message });
                    (code, status)
                }
            };
            let body = Body::from(body.to_string().into_bytes());
            std::future::ready(Response::builder().status(code).body(body))
        });
        Client::new(service, "default")
    }

    fn answer(&self, method: &Method, uri: &Uri) -> Result<Value, Refusal> {
        if method != Method::GET {
            let why = "a bundle can only be read";
            return Err((StatusCode::METHOD_NOT_ALLOWED, why.into()));
        }
        if let Some(why) = &self.unread {
            return Err((StatusCode::GONE, format!("gather could not read it: {why}")));
        }
        let unknown = |what: &str| (StatusCode::GONE, format!("the bundle does not hold {what}"));
        let target = Target::of(uri.path()).ok_or_else(|| unknown(uri.path()))?;
        let Target { api, plural, .. } = &target;
        if plural.is_empty() {
            return Ok(json!({}));
        }
        let (everywhere, home) = (
            format!("{api}/{plural}"),
            target.namespace.unwrap_or_default(),
        );
        let of_kind = self.objects.get(&everywhere);
        let named = |name: &str| of_kind?.get(&(home.into(), name.into()));
        if let Some(found) = target.name.and_then(named) {
            return Ok(found.clone());
        }
        if let Some(gap) = self.gaps.get(*plural) {
            return Err(unknown(&format!("all {plural} ({gap})")));
        }
        let lists = [&everywhere, &format!("{api}/namespaces/{home}/{plural}")];
        if !lists.iter().any(|list| self.collected.contains(*list)) {
            return Err(unknown(&format!("these {plural}")));
        }
        if let Some(name) = target.name {
            let why = format!("{plural} \"{name}\" not found");
            return Err((StatusCode::NOT_FOUND, why));
        }
        let mut found = Vec::from_iter(of_kind.into_iter().flat_map(BTreeMap::values));
        found.retain(|object| home.is_empty() || namespace(object) == home);
        for (key, selector) in form_urlencoded::parse(uri.query().unwrap_or_default().as_bytes()) {
            for term in selector.split(',').filter(|term| !term.is_empty()) {
                match (&*key, equality(term)) {
                    ("labelSelector", Some((key, value))) => {
                        found.retain(|object| label(object, key) == value)
                    }
                    ("fieldSelector", Some(("metadata.name", value))) => {
                        found.retain(|object| text(&object["metadata"]["name"]) == value)
                    }
                    _ => {
                        let why = format!("a bundle is selected only by KEY=VALUE, not by {term}");
                        return Err((StatusCode::BAD_REQUEST, why));
                    }
                }
            }
        }
        Ok(json!({ "items": found }))
    }
}

fn equality(term: &str) -> Option<(&str, &str)> {
    let is_plain = |part: &str| !part.is_empty() && !part.contains(['!', '=', ' ']);
    let pair = term.split_once('=');
    pair.filter(|(key, value)| is_plain(key) && is_plain(value))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_was_collected_in_full_can_be_absent() {
        let event = |namespace, name| json!({ "apiVersion": "v1", "kind": "Event", "metadata": { "namespace": namespace, "name": name, "labels": { "of": name } } });
        let mut server = Server::default();
        server.add(&json!({ "kind": "List", "items": [event("shop", "a"), event("shop", "b"), event("crm", "c")] }));
        let events = "/api/v1/namespaces/shop/events";
        server.collected = [events, "/api/v1/nodes", "/api/v1/pods"]
            .map(Into::into)
            .into();
        server.gaps.insert("pods".into(), "forbidden".into());
        let ask = |method, path: &str| {
            let answer = server.answer(&method, &path.parse().unwrap());
            let counted = answer.map(|found| items(&found["items"]).count());
            counted.map_err(|(code, _)| code.as_u16())
        };
        for (path, expected) in [
            (events.to_owned(), Ok(2)),
            (
                format!("{events}?labelSelector=of%3Da&fieldSelector="),
                Ok(1),
            ),
            (format!("{events}?labelSelector=of!%3Da"), Err(400)),
            (format!("{events}/z"), Err(404)),
            ("/api/v1/nodes".into(), Ok(0)),
            ("/api/v1/events".into(), Err(410)),
            ("/api/v1/pods".into(), Err(410)),
            ("/api/v1/pods/z".into(), Err(410)),
            ("/api/v1/namespaces/kube-system".into(), Err(410)),
            ("/version".into(), Err(410)),
        ] {
            assert_eq!(ask(Method::GET, &path), expected, "{path}");
        }
        assert_eq!(ask(Method::POST, events), Err(405));
    }
}
