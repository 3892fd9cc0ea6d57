//! Lists that grow with the number of VMs. They are read a page at a time and without `managedFields`, which no
//! decision asks for and which take several times the memory of the rest once they are parsed.

use std::time::Duration;

use farshore_common::Seen;
use futures::future::BoxFuture;
use kube::api::{ListParams, ObjectList};
use kube::core::Request;
use kube::{Api, Client, Resource};
use serde::de::{DeserializeOwned, IgnoredAny};
use tokio::time::error::Elapsed;
use tokio::time::timeout;

use crate::remote;

/// Objects in one answer of an API server.
pub(crate) const PAGE: u32 = 100;
/// Pages of one list, so that a server that always returns a continue token cannot keep it going.
const MAX_PAGES: u32 = 10_000;
/// Namespaces that are listed at a time: a group may have one for each VM.
pub const NAMESPACES: usize = 16;

/// What `keep` makes of each selected object; the rest is dropped with its page. All pages are of one
/// resourceVersion, as a list in one piece would be.
///
/// # Errors
/// That of the first page that fails: a part of a list is never returned.
pub async fn filter_map<K, T>(
    api: &Api<K>,
    selected: &ListParams,
    keep: impl FnMut(K) -> Option<T>,
) -> kube::Result<Vec<T>>
where
    K: Resource + Clone + DeserializeOwned,
{
    let listed = pages(api, selected, Duration::MAX, keep).await;
    listed.unwrap_or_else(|elapsed| Err(kube::Error::Service(elapsed.into())))
}

/// As [`filter_map`], where an error, or a page that takes longer than `limit`, is Unknown. Never Absent.
pub async fn look<K, T>(
    api: &Api<K>,
    selected: &ListParams,
    limit: Duration,
    keep: impl FnMut(K) -> Option<T>,
) -> Seen<Vec<T>>
where
    K: Resource + Clone + DeserializeOwned,
{
    match pages(api, selected, limit, keep).await {
        Ok(listed) => remote::look(std::future::ready(listed.map(Some)), limit).await,
        Err(_) => Seen::Unknown(crate::failure::timed_out(limit)),
    }
}

/// The timeout is for each page: a slow cluster with many VMs is not an unreachable one.
async fn pages<K, T>(
    api: &Api<K>,
    selected: &ListParams,
    limit: Duration,
    mut keep: impl FnMut(K) -> Option<T>,
) -> Result<kube::Result<Vec<T>>, Elapsed>
where
    K: Resource + Clone + DeserializeOwned,
{
    let client = api.clone().into_client();
    let mut params = selected.clone().limit(PAGE);
    let mut kept = Vec::new();
    for _ in 0..MAX_PAGES {
        let text = timeout(limit, page(&client, api.resource_url(), &params)).await?;
        let parse = |text: String| serde_json::from_str(&text).map_err(kube::Error::SerdeError);
        let page: ObjectList<K> = match text.and_then(parse) {
            Ok(page) => page,
            Err(error) => return Ok(Err(error)),
        };
        kept.extend(page.items.into_iter().filter_map(&mut keep));
        params.continue_token = page.metadata.continue_.filter(|token| !token.is_empty());
        if params.continue_token.is_none() {
            return Ok(Ok(kept));
        }
    }
    let why = format!(
        "the list {} has more than {MAX_PAGES} pages",
        api.resource_url()
    );
    Ok(Err(kube::Error::Service(why.into())))
}

fn page<'a>(
    client: &'a Client,
    url: &'a str,
    params: &'a ListParams,
) -> BoxFuture<'a, kube::Result<String>> {
    Box::pin(async move {
        let request = Request::new(url).list(params);
        let text = client.request_text(request.map_err(kube::Error::BuildRequest)?);
        Ok(without_managed_fields(&text.await?))
    })
}

/// JSON with `null` for the value of each key `managedFields`. Inside a string a quote is escaped, so that only keys match.
fn without_managed_fields(mut json: &str) -> String {
    const KEY: &str = "\"managedFields\":";
    let mut kept = String::new();
    while let Some(at) = json.find(KEY) {
        let (before, value) = json.split_at(at + KEY.len());
        kept.push_str(before);
        json = value;
        let mut values = serde_json::Deserializer::from_str(value).into_iter::<IgnoredAny>();
        // A label may have that name too; its value is no list.
        if value.trim_start().starts_with('[') && matches!(values.next(), Some(Ok(_))) {
            kept.push_str("null");
            json = &value[values.byte_offset()..];
        }
    }
    kept + json
}

#[cfg(test)]
mod tests {
    use k8s_openapi::api::core::v1::Pod;
    use kube::client::Body;

    use super::*;

    #[tokio::test]
    async fn a_list_that_never_ends_is_an_error() {
        let server = tower::service_fn(|_: http::Request<Body>| {
            let page = br#"{"metadata": {"continue": "more"}, "items": []}"#;
            std::future::ready(http::Response::builder().body(Body::from(page.to_vec())))
        });
        let pods: Api<Pod> = Api::all(Client::new(server, "default"));
        let error = filter_map(&pods, &ListParams::default(), Some)
            .await
            .unwrap_err();
        assert!(
            error.to_string().contains("more than 10000 pages"),
            "{error}"
        );
    }
}
