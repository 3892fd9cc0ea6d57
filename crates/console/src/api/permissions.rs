//! A user's permissions, so that a page can disable its buttons. The hub still authorizes each request.

use farshore_api::{GROUP, ramen, testudo};
use farshore_client::rest;
use serde_json::json;

use super::Call;
use crate::error::Result;
use crate::hub::Hub;
use farshore_workloads::response_types;

response_types! {
    /// Your permissions in a namespace. Each is null if granted; otherwise it names the missing permission.
    pub struct Rights {
        fail_over: Option<String>,
        force: Option<String>,
        test: Option<String>,
        protect: Option<String>,
        group: Option<String>,
        operate: Option<String>,
        drill: Option<String>,
        place: Option<String>,
        start_run: Option<String>,
        change_run: Option<String>,
        resolve: Option<String>,
        protect_namespace: Option<String>,
    }
}

/// A sentence that names the permission, if the user lacks it.
pub(super) async fn missing(
    hub: &Hub,
    namespace: &str,
    (verb, group, resource): (&str, &str, &str),
) -> Result<Option<String>> {
    let attributes =
        json!({"namespace": namespace, "verb": verb, "group": group, "resource": resource});
    let review = json!({"apiVersion": "authorization.k8s.io/v1", "kind": "SelfSubjectAccessReview", "spec": {"resourceAttributes": attributes}});
    let path = "/apis/authorization.k8s.io/v1/selfsubjectaccessreviews";
    let answer = rest::create(&hub.client, path, &review).await?;
    let why = || format!("You lack the permission to {verb} {resource} in namespace {namespace}.");
    Ok((answer["status"]["allowed"] != true).then(why))
}

pub async fn of_namespace(call: Call) -> Result<Rights> {
    let namespace = call.namespace();
    let lacks = |verb, group, resource| missing(call.hub(), &namespace, (verb, group, resource));
    let (
        fail_over,
        force,
        test,
        protect,
        group,
        operate,
        drill,
        place,
        start_run,
        change_run,
        resolve,
        protect_namespace,
    ) = futures::try_join!(
        lacks("create", GROUP, "failoverrequests"),
        lacks("force", GROUP, "failoverrequests"),
        lacks("create", GROUP, "testfailovers"),
        lacks("create", GROUP, "protectionrequests"),
        lacks("create", GROUP, "protectiongroups"),
        lacks("create", testudo::GROUP, "disasteroperations"),
        lacks("create", testudo::GROUP, "disasterdrills"),
        lacks("patch", ramen::GROUP, "drplacementcontrols"),
        lacks("create", farshore_plan_api::GROUP, "recoveryruns"),
        lacks("patch", farshore_plan_api::GROUP, "recoveryruns"),
        lacks("patch", GROUP, "protectionrequests"),
        lacks("create", testudo::GROUP, "disasterinstances"),
    )?;
    Ok(Rights {
        fail_over,
        force,
        test,
        protect,
        group,
        operate,
        drill,
        place,
        start_run,
        change_run,
        resolve,
        protect_namespace,
    })
}
