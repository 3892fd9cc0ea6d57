//! The operator may read Secrets and create Jobs only where a plan is. It binds that role to itself, which the admission
//! policies of its chart allow in no other namespace.

use std::time::Duration;

use farshore_common::kind::{CLUSTER_ROLE, ROLE_BINDING, SELF_ACCESS_REVIEW};
use farshore_common::meta;
use farshore_plan_api::{GROUP, OPERATOR};
use farshore_runtime::frame::Frame;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use serde_json::{Value, json};

use crate::Result;

/// The ClusterRole, and the label by which the policies select its bindings.
const ROLE: &str = "plan-operator-namespace";
const LABEL: &str = "farshore.io/plan-operator";
/// How long it is believed that a binding exists.
const VALID: Duration = Duration::from_mins(1);
/// The API server may take 30 s to find a new CRD for its policies, and refuses the binding until then.
const LONGEST_WAIT: Duration = Duration::from_mins(1);
/// The time between two looks meanwhile.
pub const POLL: Duration = Duration::from_secs(1);

/// Each plan and each run owns a binding, so that a run can outlast its plan, and Kubernetes deletes the last with its owner.
pub async fn ensure(frame: &Frame, kind: &str, owner: &ObjectMeta) -> Result<()> {
    let name = format!("{OPERATOR}-{}", meta::uid(owner));
    let bindings = frame.local::<Value>(ROLE_BINDING, meta::namespace(owner));
    let bindings = bindings.max_age(VALID);
    if bindings.get(&name).await?.is_some() {
        return Ok(());
    }
    let owner = json!({"apiVersion": format!("{GROUP}/v1alpha1"), "kind": kind, "name": owner.name, "uid": owner.uid});
    let binding = ROLE_BINDING.manifest(json!({
        "metadata": {"name": name, "labels": {LABEL: "true"}, "ownerReferences": [owner]},
        "roleRef": {"apiGroup": "rbac.authorization.k8s.io", "kind": CLUSTER_ROLE.kind, "name": ROLE},
        "subjects": [{"kind": "ServiceAccount", "name": OPERATOR, "namespace": frame.process().namespace}],
    }));
    bindings.create(&binding).await.map(drop)
}

/// Whether a new plan or run has to wait for the permissions. Its checks would take their lack for a fault of its Jobs.
pub async fn is_awaited(frame: &Frame, owner: &ObjectMeta) -> bool {
    let created = meta::time_or(&owner.creation_timestamp, frame.now());
    if frame.now() >= created + LONGEST_WAIT {
        return false;
    }
    let asked = json!({"namespace": owner.namespace, "group": "batch", "resource": "jobs", "verb": "create"});
    let review = SELF_ACCESS_REVIEW.manifest(json!({"spec": {"resourceAttributes": asked}}));
    let reviews = frame.local::<Value>(SELF_ACCESS_REVIEW, "");
    let answer = reviews.dry_run_admitted(&review).await;
    matches!(answer, Ok(Some(it)) if it["status"]["allowed"] != true)
}
