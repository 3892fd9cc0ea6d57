//! `pods/proxy`: a GET that is passed on to a port of a pod. Only what answers in this process is reached.

use http::{Request, Uri};
use http_body_util::Full;
use serde_json::Value;
use tower::ServiceExt;

use super::{Call, Reply, ReplyBody};
use crate::error::{ApiError, ApiResult};
use crate::meta;
use crate::routes::Route;
use crate::store::Key;

/// Passes a request on.
pub(super) async fn pass(call: &Call) -> ApiResult<Reply> {
    let (name, port) = name_and_port(&call.target.name);
    let key = Key::new(&call.target.namespace, name);
    let pod = call.server.store.get(&call.resource.table, &key);
    let pod = pod.ok_or_else(|| ApiError::not_found(&call.resource, name))?;
    let address = meta::field_text(&pod.value, "status.podIP");
    if address.is_empty() {
        return Err(ApiError::bad_request("address not allowed"));
    }
    let first = || {
        let mut containers = pod.value["spec"]["containers"].as_array()?.iter();
        let port = containers.find_map(|c| c["ports"][0]["containerPort"].as_u64());
        u16::try_from(port?).ok()
    };
    let port = port.or_else(first).unwrap_or(80);
    let beyond = |why: &str| {
        let why = format!("error trying to reach service: dial tcp {address}:{port}: {why}");
        ApiError::new(503, "ServiceUnavailable", why)
    };
    let Some(Route::InProcess(service)) = call.server.hooks.find(&address, port) else {
        return Err(beyond("connect: connection refused"));
    };
    let path = format!("http://{address}:{port}/{}", call.target.beyond);
    let path: Uri = path.parse().map_err(|_| ApiError::bad_request("no path"))?;
    let request = Request::get(path).body(Full::default());
    let request = request.map_err(|e| ApiError::bad_request(e.to_string()))?;
    let (head, body) = match service.oneshot(request).await {
        Ok(response) => response.into_parts(),
        Err(error) => return Err(beyond(&error.to_string())),
    };
    let content = head.headers.get(http::header::CONTENT_TYPE);
    Ok(Reply {
        content_type: content
            .and_then(|c| c.to_str().ok())
            .unwrap_or_default()
            .into(),
        body: ReplyBody::Whole(body),
        ..Reply::json(head.status.as_u16(), &Value::Null)
    })
}

/// `[scheme:]name[:port]`, without the scheme.
fn name_and_port(text: &str) -> (&str, Option<u16>) {
    match *text.split(':').collect::<Vec<_>>() {
        [_, name, port] | [name, port] => (name, port.parse().ok()),
        _ => (text, None),
    }
}
