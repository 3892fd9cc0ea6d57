//! OpenShift's admission of a new pod: which of the stored SecurityContextConstraints it may use.

use std::time::Duration;

use serde_json::Value;

use super::write::Writer;
use crate::access;
use crate::auth::User;
use crate::error::{ApiError, ApiResult};
use crate::meta;
use crate::rbac::Attributes;
use crate::security_constraints::{self, Allocation, GROUP, PLURAL, items};
use crate::store::{Key, NAMESPACES};

/// A controller annotates a new namespace, and OpenShift waits ten seconds for that.
const POLL: Duration = Duration::from_millis(100);
const MOST_POLLS: u32 = 100;

impl Writer<'_> {
    /// Gives a new pod what its SCC assigns. It may use those of its creator, and those of its ServiceAccount.
    pub(super) async fn constrain(&self, pod: &mut Value, namespace: &str) -> ApiResult<()> {
        let Some(requester) = self.requester else {
            return Ok(());
        };
        self.namespace_takes(namespace, pod)?;
        let name = meta::name(pod).to_owned();
        let refusal = |why: String| ApiError::forbidden(self.resource, &name, &why);
        let Some(allocation) = self.allocation(namespace).await.map_err(refusal)? else {
            return Ok(());
        };
        let account = pod["spec"]["serviceAccountName"]
            .as_str()
            .unwrap_or("default");
        let account = User::service_account(namespace, account, "");
        let is_usable = |scc: &Value| {
            self.may_use(requester.user, scc, namespace) || self.may_use(&account, scc, namespace)
        };
        let stored = self.server.store.list(&format!("{PLURAL}.{GROUP}"), None);
        let all = stored.objects.iter().map(|scc| &scc.value).collect();
        *pod = security_constraints::admit(pod, all, &allocation, is_usable).map_err(refusal)?;
        Ok(())
    }

    /// None for a namespace that is exempt, or gone.
    async fn allocation(&self, namespace: &str) -> Result<Option<Allocation>, String> {
        let mut polls = 0;
        loop {
            let stored = self.server.store.get(NAMESPACES, &Key::new("", namespace));
            let Some(stored) = stored.filter(|it| !security_constraints::is_exempt(&it.value))
            else {
                return Ok(None);
            };
            match Allocation::read(&stored.value) {
                Ok(allocation) => return Ok(Some(allocation)),
                Err(why) if polls == MOST_POLLS => {
                    return Err(format!("error fetching namespace {namespace:?}: {why}"));
                }
                Err(_) => polls += 1,
            }
            tokio::time::sleep(POLL).await;
        }
    }

    fn may_use(&self, user: &User, scc: &Value, namespace: &str) -> bool {
        let lists = |field: &str, name: &str| items(&scc[field]).iter().any(|item| item == name);
        let attributes = Attributes {
            verb: "use".into(),
            group: GROUP.into(),
            resource: PLURAL.into(),
            namespace: namespace.into(),
            name: meta::name(scc).into(),
            ..Attributes::default()
        };
        user.is_master()
            || lists("users", &user.name)
            || user.groups.iter().any(|group| lists("groups", group))
            || access::decide(self.server, access::subject(user), &attributes).allowed
    }
}
