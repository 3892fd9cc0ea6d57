//! The part of a write of roles and bindings that keeps users from granting more than they have.

use serde_json::Value;

use super::write::Writer;
use crate::access;
use crate::error::{ApiError, ApiResult};
use crate::rbac::Attributes;
use crate::rbac::escalation::{self, Refusal};

/// The API group of roles and bindings.
const RBAC: &str = "rbac.authorization.k8s.io";

impl Writer<'_> {
    /// Whether what is written gives rights, and who asks has to have them.
    pub(super) fn grants(&self) -> bool {
        self.server.rbac
            && self.resource.group == RBAC
            && self
                .requester
                .is_some_and(|requester| !requester.user.is_master())
    }

    /// Refuses a role or binding that gives more than its writer has, unless they are trusted with that by the verb
    /// `escalate` or `bind`. `new` is what was sent, after webhooks.
    pub(super) fn may_grant(
        &self,
        new: &Value,
        old: Option<&Value>,
        namespace: &str,
        name: &str,
    ) -> ApiResult<()> {
        let Some(requester) = self.requester else {
            return Ok(());
        };
        if old.is_some_and(|old| escalation::only_lets_go(new, old)) {
            return Ok(());
        }
        let user = access::subject(requester.user);
        let trusted = |verb: &str, group: &str, resource: &str, name: &str| {
            let attributes = Attributes {
                verb: verb.into(),
                group: group.into(),
                resource: resource.into(),
                namespace: namespace.into(),
                name: name.into(),
                ..Attributes::default()
            };
            access::decide(self.server, user, &attributes).allowed
        };
        let plural = self.resource.plural.as_str();
        let verdict = match plural {
            "roles" | "clusterroles" => {
                if trusted("escalate", RBAC, plural, requester.name) {
                    return Ok(());
                }
                access::with_policy(self.server, |policy| {
                    escalation::may_write_role(user, namespace, new, old, policy)
                })
            }
            _ => {
                let reference = new.get("roleRef").unwrap_or(&Value::Null);
                let text = |key: &str| {
                    reference
                        .get(key)
                        .and_then(Value::as_str)
                        .unwrap_or_default()
                };
                let roles = match text("kind") {
                    "ClusterRole" => "clusterroles",
                    _ => "roles",
                };
                let known = matches!(text("kind"), "Role" | "ClusterRole");
                if known && trusted("bind", text("apiGroup"), roles, text("name")) {
                    return Ok(());
                }
                access::with_policy(self.server, |policy| {
                    escalation::may_bind(user, namespace, reference, policy)
                })
            }
        };
        verdict.map_err(|refusal| match refusal {
            Refusal::Forbidden(why) => ApiError::forbidden(self.resource, name, &why),
            // The name is that of the role, and the kind that of what was to be written.
            Refusal::NoRole(gone) => ApiError::not_found(self.resource, &gone.name),
            Refusal::BadReference(why) => ApiError::bad_request(why),
            Refusal::UnknownKind(why) => ApiError::new(500, "", why),
        })
    }
}
