//! The admission plugin `OwnerReferencesPermissionEnforcement`. Kubernetes has it off by default, and OpenShift on.

use serde_json::Value;

use super::write::Writer;
use crate::access;
use crate::error::{ApiError, ApiResult};
use crate::meta;
use crate::rbac::Attributes;
use crate::request::Endpoint;

impl Writer<'_> {
    /// A new owner can have an object deleted, so a change of owners takes `delete` on the object. A reference that blocks
    /// an owner's deletion acts as a finalizer, so it takes `update` on that owner's `finalizers`.
    pub(super) fn may_set_owners(
        &self,
        new: &Value,
        old: Option<&Value>,
        endpoint: Endpoint,
    ) -> ApiResult<()> {
        let Some(requester) = self.requester else {
            return Ok(());
        };
        let (owners, before) = (meta::owners(new), old.map(meta::owners).unwrap_or_default());
        let is_pod_status = self.resource.table == "pods" && endpoint == Endpoint::Status;
        if owners == before || is_pod_status || !self.server.rbac || requester.user.is_master() {
            return Ok(());
        }
        let (name, namespace) = (meta::name(new), meta::namespace(new));
        let refusal = |why: String| ApiError::forbidden(self.resource, name, &why);
        let require = |attributes: Attributes, why: &str| {
            let user = access::subject(requester.user);
            let decision = access::decide(self.server, user, &attributes);
            if decision.allowed {
                return Ok(());
            }
            Err(refusal(format!("{why}: {}, <nil>", decision.reason)))
        };
        if old.is_some() {
            let deletion = Attributes {
                verb: "delete".into(),
                group: self.resource.group.clone(),
                resource: self.resource.plural.clone(),
                subresource: endpoint.subresource().unwrap_or_default().into(),
                namespace: namespace.into(),
                name: name.into(),
                path: String::new(),
            };
            require(
                deletion,
                "cannot set an ownerRef on a resource you can't delete",
            )?;
        }
        let blocks = |owner: &Value| owner["blockOwnerDeletion"] == true;
        for owner in owners.iter().filter(|owner| blocks(owner)) {
            let earlier = before.iter().rfind(|it| it["uid"] == owner["uid"]);
            if earlier.is_some_and(blocks) {
                continue;
            }
            // Who may finalize everything is not asked about the kind, which need not be served.
            if require(finalizers("*", "*", "", "*"), "").is_ok() {
                return Ok(());
            }
            let text = |field: &str| owner[field].as_str().unwrap_or_default();
            let (api_version, kind) = (text("apiVersion"), text("kind"));
            let (group, version) = api_version.split_once('/').unwrap_or(("", api_version));
            let registry = self.server.registry();
            let Some(resource) = registry.by_kind(group, version, kind) else {
                return Err(refusal(format!(
                    "cannot set blockOwnerDeletion in this case because cannot find RESTMapping for APIVersion {api_version} Kind {kind}: no matches for kind {kind:?} in version {api_version:?}"
                )));
            };
            let home = if resource.namespaced { namespace } else { "" };
            require(
                finalizers(group, &resource.plural, home, text("name")),
                "cannot set blockOwnerDeletion if an ownerReference refers to a resource you can't set finalizers on",
            )?;
        }
        Ok(())
    }
}

fn finalizers(group: &str, resource: &str, namespace: &str, name: &str) -> Attributes {
    Attributes {
        verb: "update".into(),
        group: group.into(),
        resource: resource.into(),
        subresource: "finalizers".into(),
        namespace: namespace.into(),
        name: name.into(),
        path: String::new(),
    }
}
