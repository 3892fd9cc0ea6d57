//! `pods/log`: passed on to the kubelet of the pod's node. Only one that answers in this process is reached.

use http::Request;
use http_body_util::Full;
use serde_json::Value;
use tower::ServiceExt;

use super::{Call, Reply, ReplyBody, read};
use crate::error::{ApiError, ApiResult};
use crate::meta;
use crate::routes::Route;

const KUBELET_PORT: u16 = 10250;
/// What the kubelet is told of the query.
const OPTIONS: [&str; 6] = [
    "previous",
    "sinceSeconds",
    "sinceTime",
    "tailLines",
    "limitBytes",
    "timestamps",
];

/// The log of a container, as far as it is written.
pub(super) async fn get(call: &Call) -> ApiResult<Reply> {
    let pod = read::find(call)?;
    let node = meta::field_text(&pod.value, "spec.nodeName");
    let Some(Route::InProcess(kubelet)) = call.server.hooks.find(&node, KUBELET_PORT) else {
        return Err(ApiError::not_implemented("log"));
    };
    let (namespace, name) = (&call.target.namespace, &call.target.name);
    let container = container(&pod.value, name, call.query.get("container"))?;
    let option = |key: &&str| {
        Some(format!(
            "{key}={}",
            call.query.get(key)?.replace('+', "%2B")
        ))
    };
    let query = Vec::from_iter(OPTIONS.iter().filter_map(option)).join("&");
    let request = Request::get(format!(
        "/containerLogs/{namespace}/{name}/{container}?{query}"
    ))
    .body(Full::default())
    .map_err(|e| ApiError::bad_request(e.to_string()))?;
    let failed = |why: String| ApiError::new(500, "InternalError", why);
    let answer = kubelet
        .oneshot(request)
        .await
        .map_err(|e| failed(e.to_string()))?;
    let text = || String::from_utf8_lossy(answer.body()).into_owned();
    match answer.status().as_u16() {
        200 => Ok(Reply {
            content_type: "text/plain".into(),
            body: ReplyBody::Whole(answer.into_body()),
            ..Reply::json(200, &Value::Null)
        }),
        400 => Err(ApiError::bad_request(text())),
        _ => Err(failed(text())),
    }
}

/// The container that was asked for, or the only one.
fn container<'a>(pod: &'a Value, name: &str, asked: Option<&'a str>) -> ApiResult<&'a str> {
    let names = |list: &str| -> Vec<&'a str> {
        let all = pod["spec"][list].as_array().into_iter().flatten();
        all.filter_map(|c| c["name"].as_str()).collect()
    };
    match (asked, &names("containers")[..]) {
        (None, [only]) => Ok(only),
        (None, all) => Err(ApiError::bad_request(format!(
            "a container name must be specified for pod {name}, choose one of: [{}]",
            all.join(" ")
        ))),
        (Some(asked), all) if all.contains(&asked) || names("initContainers").contains(&asked) => {
            Ok(asked)
        }
        (Some(asked), _) => Err(ApiError::bad_request(format!(
            "container {asked} is not valid for pod {name}"
        ))),
    }
}
