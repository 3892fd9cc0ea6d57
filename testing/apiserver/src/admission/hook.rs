//! Webhooks as the stored configurations describe them, and whether one is meant by a request.

use std::sync::Arc;
use std::time::Duration;

use serde_json::Value;

use super::{Attributes, Operation, conditions};
use crate::access;
use crate::auth::{AUTHENTICATED, User};
use crate::error::{ApiError, ApiResult};
use crate::meta;
use crate::rbac;
use crate::schema::authorizer::Question;
use crate::selector::Labels;
use crate::state::Server;
use crate::store::{Key, NAMESPACES};

const MUTATING: &str = "mutatingwebhookconfigurations.admissionregistration.k8s.io";
const VALIDATING: &str = "validatingwebhookconfigurations.admissionregistration.k8s.io";

/// One entry of `webhooks`.
pub(super) struct Hook {
    pub name: String,
    /// `clientConfig`
    pub client: Value,
    pub timeout: Duration,
    /// `failurePolicy: Ignore`
    pub ignore: bool,
    /// `reinvocationPolicy: IfNeeded`
    pub reinvoke: bool,
    /// Whether it may be called for a dry run.
    pub dry_run: bool,
    equivalent: bool,
    review_versions: Vec<String>,
    rules: Vec<Value>,
    /// What any of the rules names: resources, each with its subresource.
    resources: Vec<(String, String)>,
    namespaces: Result<Labels, String>,
    objects: Result<Labels, String>,
    conditions: Vec<Value>,
}

/// The face of the resource a webhook is called with; `None` where it is the one of the request.
#[derive(Debug, Default)]
pub(super) struct Invocation {
    pub group: Option<String>,
    pub version: Option<String>,
}

/// Whether there is any configuration at all.
pub(super) fn any(server: &Server) -> bool {
    [MUTATING, VALIDATING]
        .iter()
        .any(|table| !server.store.is_empty(table))
}

/// The mutating webhooks in the order they are called: by configuration name, then as listed.
pub(super) fn mutating(server: &Server) -> Vec<Arc<Hook>> {
    hooks(server, MUTATING)
}

/// The validating webhooks, in the same order.
pub(super) fn validating(server: &Server) -> Vec<Arc<Hook>> {
    hooks(server, VALIDATING)
}

fn hooks(server: &Server, table: &str) -> Vec<Arc<Hook>> {
    let read = |configuration: &Value| {
        let webhooks = configuration["webhooks"].as_array().into_iter().flatten();
        Vec::from_iter(webhooks.map(Hook::read).map(Arc::new))
    };
    let mut hooks = Vec::new();
    for stored in server.store.list(table, None).objects {
        hooks.extend(stored.parsed(read));
    }
    hooks
}

fn list(value: &Value, field: &str) -> Vec<Value> {
    let list = value.get(field).and_then(Value::as_array);
    list.cloned().unwrap_or_default()
}

/// The resource and the subresource in a word of a rule.
fn split(word: &str) -> (&str, &str) {
    word.split_once('/').unwrap_or((word, ""))
}

/// A selector; an absent one selects everything.
fn selector(hook: &Value, field: &str) -> Result<Labels, String> {
    match hook.get(field).filter(|s| !s.is_null()) {
        Some(selector) => Labels::from_label_selector(selector),
        None => Labels::from_label_selector(&Value::Object(serde_json::Map::new())),
    }
}

impl Hook {
    pub fn read(hook: &Value) -> Self {
        let text = |field: &str| hook.get(field).and_then(Value::as_str).unwrap_or("");
        let versions = list(hook, "admissionReviewVersions");
        let rules = list(hook, "rules");
        let words = rules.iter().flat_map(|rule| list(rule, "resources"));
        let resources = words.filter_map(|word| {
            let (resource, sub) = split(word.as_str()?);
            Some((resource.to_owned(), sub.to_owned()))
        });
        Self {
            resources: resources.collect(),
            name: text("name").to_owned(),
            client: hook.get("clientConfig").cloned().unwrap_or_default(),
            timeout: Duration::from_secs(hook["timeoutSeconds"].as_u64().unwrap_or(10)),
            ignore: text("failurePolicy") == "Ignore",
            reinvoke: text("reinvocationPolicy") == "IfNeeded",
            dry_run: matches!(text("sideEffects"), "None" | "NoneOnDryRun"),
            equivalent: text("matchPolicy") != "Exact",
            review_versions: versions
                .iter()
                .filter_map(Value::as_str)
                .map(str::to_owned)
                .collect(),
            rules,
            namespaces: selector(hook, "namespaceSelector"),
            objects: selector(hook, "objectSelector"),
            conditions: list(hook, "matchConditions"),
        }
    }

    /// The first version of AdmissionReview that both sides know.
    pub fn review_version(&self) -> Option<&'static str> {
        self.review_versions.iter().find_map(|v| match v.as_str() {
            "v1" => Some("v1"),
            "v1beta1" => Some("v1beta1"),
            _ => None,
        })
    }
}

impl Attributes<'_> {
    /// How a webhook is called for this request; `None` where it is not.
    pub(super) async fn invocation(
        &self,
        hook: &Hook,
        object: Option<&Value>,
        old: Option<&Value>,
    ) -> ApiResult<Option<Invocation>> {
        // Every write is held against every webhook, and most are for other resources.
        if !(hook.resources.iter()).any(|(resource, sub)| self.is_for(resource, sub)) {
            return Ok(None);
        }
        let namespace = self.namespace_selected(hook, object);
        if matches!(namespace, Ok(false)) || !object_selected(hook, object, old)? {
            return Ok(None);
        }
        let Some(invocation) = self.rule_for(hook) else {
            return Ok(None);
        };
        // A namespace that cannot be looked up matters only to webhooks that the request is for.
        namespace?;
        if hook.conditions.is_empty() {
            return Ok(Some(invocation));
        }
        let object = self.converted_or_none(&invocation, object).await?;
        let old = self.converted_or_none(&invocation, old).await?;
        // The request as it was sent: match conditions see no uid, and no converted kind.
        let request = self.request(&Invocation::default(), "", None, None);
        let may = |question: &Question| self.may(question);
        match conditions::hold(
            &hook.conditions,
            object.as_deref(),
            old.as_deref(),
            &request,
            &may,
        ) {
            Ok(true) => Ok(Some(invocation)),
            Ok(false) => Ok(None),
            Err(_) if hook.ignore => Ok(None),
            Err(why) => Err(ApiError::forbidden(self.resource, self.name, &why)),
        }
    }

    /// Whether the user of the request, or the account that a condition names, may do this.
    pub(super) fn may(&self, question: &Question) -> (bool, String) {
        let account = question.account.as_ref();
        let account = account.map(|(namespace, name)| {
            let mut user = User::service_account(namespace, name, "");
            // Nobody has shown a token: it is in the groups of its accounts alone.
            user.groups.retain(|g| g != AUTHENTICATED);
            user
        });
        let user = account.as_ref().unwrap_or(&self.admission.user);
        let attributes = rbac::Attributes {
            verb: question.verb.clone(),
            group: question.group.clone(),
            resource: question.resource.clone(),
            subresource: question.subresource.clone(),
            namespace: question.namespace.clone(),
            name: question.name.clone(),
            path: question.path.clone(),
        };
        let decision = access::decide(self.server, access::subject(user), &attributes);
        (decision.allowed, decision.reason)
    }

    fn namespace_selected(&self, hook: &Hook, object: Option<&Value>) -> ApiResult<bool> {
        let namespace = self.namespace();
        if namespace.is_empty() && !self.is_namespace() {
            return Ok(true);
        }
        let selector = hook.namespaces.as_ref().map_err(ApiError::internal)?;
        if selector.is_everything() {
            return Ok(true);
        }
        let own = self.is_namespace()
            && self.admission.subresource.is_empty()
            && matches!(self.operation, Operation::Create | Operation::Update);
        if own {
            return Ok(selector.matches(object.and_then(meta::labels)));
        }
        let key = Key::new("", namespace);
        let stored = self.server.store.get(NAMESPACES, &key);
        let stored =
            stored.ok_or_else(|| ApiError::not_found(&self.server.namespaces(), namespace))?;
        Ok(selector.matches(meta::labels(&stored.value)))
    }

    /// The first rule that means the request: as it came, else (`matchPolicy: Equivalent`) through another version or
    /// face of the same objects.
    pub(super) fn rule_for(&self, hook: &Hook) -> Option<Invocation> {
        let matches = |rule: &Value, group: &str, version: &str| self.matches(rule, group, version);
        let (group, version) = (&self.resource.group, &self.version.name);
        if hook.rules.iter().any(|r| matches(r, group, version)) {
            return Some(Invocation::default());
        }
        if !hook.equivalent {
            return None;
        }
        let plural = self.resource.plural.as_str();
        let may_mean = |rule: &&Value| {
            let words = rule["resources"].as_array().into_iter().flatten();
            let mut words = words.filter_map(Value::as_str);
            words.any(|word| word.starts_with('*') || word.starts_with(plural))
        };
        for rule in hook.rules.iter().filter(may_mean) {
            for (other, name) in &self.server.registry().faces(self.resource) {
                if (other, name) != (group, version) && matches(rule, other, name) {
                    return Some(Invocation {
                        group: Some(other.clone()),
                        version: Some(name.clone()),
                    });
                }
            }
        }
        None
    }

    fn is_for(&self, resource: &str, sub: &str) -> bool {
        (resource == "*" || resource == self.resource.plural)
            && (sub == "*" || sub == self.admission.subresource)
    }

    fn matches(&self, rule: &Value, group: &str, version: &str) -> bool {
        let words = |field: &str| {
            rule.get(field)
                .and_then(Value::as_array)
                .into_iter()
                .flatten()
        };
        let lists = |field: &str, wanted: &str| words(field).any(|w| w == "*" || w == wanted);
        let cluster = self.is_namespace() || self.namespace().is_empty();
        let scope = match rule.get("scope").and_then(Value::as_str) {
            None | Some("*" | "") => true,
            Some("Namespaced") => !cluster,
            Some("Cluster") => cluster,
            Some(_) => false,
        };
        let resource = words("resources").filter_map(Value::as_str).any(|word| {
            let (resource, sub) = split(word);
            self.is_for(resource, sub)
        });
        // Rules of policies can name objects.
        let named = words("resourceNames").next().is_none() || lists("resourceNames", self.name);
        scope
            && resource
            && named
            && lists("operations", self.operation.name())
            && lists("apiGroups", group)
            && lists("apiVersions", version)
    }
}

/// Whether the object or the one it replaces is selected. What has no metadata is not.
fn object_selected(hook: &Hook, object: Option<&Value>, old: Option<&Value>) -> ApiResult<bool> {
    let selector = hook.objects.as_ref().map_err(ApiError::internal)?;
    if selector.is_everything() {
        return Ok(true);
    }
    let selected = |o: Option<&Value>| {
        o.filter(|o| o.get("metadata").is_some())
            .is_some_and(|o| selector.matches(meta::labels(o)))
    };
    Ok(selected(object) || selected(old))
}
