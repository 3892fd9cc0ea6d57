//! Admission policies: rules in CEL that the server itself holds writes to, without a webhook.
//!
//! Rules: the Kubernetes documentation "Validating Admission Policy" and the policy plugins of kubernetes/apiserver.

use serde_json::{Value, json};

use super::hook::Hook;
use super::{Attributes, Invocation, conditions};
use crate::convert;
use crate::error::{ApiError, ApiResult};
use crate::meta;
use crate::schema::authorizer::{self, Question};
use crate::schema::condition;
use crate::schema::policy::Bindings;
use crate::selector::Labels;
use crate::state::Server;
use crate::store::{Key, NAMESPACES};

const POLICIES: &str = "validatingadmissionpolicies.admissionregistration.k8s.io";
const BINDINGS: &str = "validatingadmissionpolicybindings.admissionregistration.k8s.io";
/// Groups of requests that are questions; policies have no say in them.
const QUESTIONS: [&str; 2] = ["authentication.k8s.io", "authorization.k8s.io"];
/// Most bytes of a message that an expression makes.
const LONGEST_MESSAGE: usize = 5 * 1024;

/// Whether any policy is in force.
pub(super) fn any(server: &Server) -> bool {
    !server.store.is_empty(BINDINGS) && !server.store.is_empty(POLICIES)
}

/// Why a policy refuses a request.
struct Refusal {
    message: String,
    reason: String,
}

impl From<String> for Refusal {
    fn from(message: String) -> Self {
        Self {
            message,
            reason: String::new(),
        }
    }
}

fn list<'v>(value: &'v Value, path: &str) -> &'v [Value] {
    let list = meta::field(value, path).and_then(Value::as_array);
    list.map_or(&[], Vec::as_slice)
}

fn text<'v>(value: &'v Value, field: &str) -> &'v str {
    value.get(field).and_then(Value::as_str).unwrap_or_default()
}

impl Attributes<'_> {
    /// Holds a request to all policies that are bound. The first refusal counts; others are told as warnings where their
    /// binding says so.
    pub(super) async fn hold_to_policies(
        &self,
        object: Option<&Value>,
        old: Option<&Value>,
        warnings: &mut Vec<String>,
    ) -> ApiResult<()> {
        if QUESTIONS.contains(&self.resource.group.as_str()) || !any(self.server) {
            return Ok(());
        }
        let mut first = Ok(());
        let bindings = self.server.store.list(BINDINGS, None).objects;
        for policy in self.server.store.list(POLICIES, None).objects {
            let (policy, name) = (&policy.value, meta::name(&policy.value));
            let bound = bindings.iter().map(|b| &b.value);
            for binding in bound.filter(|b| meta::field_text(b, "spec.policyName") == name) {
                let refusals = self.refusals(policy, binding, object, old).await?;
                if refusals.is_empty() {
                    continue;
                }
                let told =
                    |action: &str| list(binding, "spec.validationActions").contains(&json!(action));
                let by = format!(
                    "ValidatingAdmissionPolicy '{name}' with binding '{}'",
                    meta::name(binding)
                );
                for refusal in refusals {
                    if told("Warn") {
                        warnings.push(format!("Validation failed for {by}: {}", refusal.message));
                    }
                    if told("Deny") && first.is_ok() {
                        let why = format!("{by} denied request: {}", refusal.message);
                        first = Err(self.refused(&why, &refusal.reason));
                    }
                }
            }
        }
        first
    }

    fn refused(&self, why: &str, reason: &str) -> ApiError {
        let error = ApiError::forbidden(self.resource, self.name, why);
        let (code, reason) = match reason {
            "Unauthorized" => (401, "Unauthorized"),
            "Forbidden" => (403, "Forbidden"),
            "RequestEntityTooLarge" => (413, "RequestEntityTooLarge"),
            _ => (422, "Invalid"),
        };
        error
            .because(code, reason)
            .causes(vec![json!({"message": why})])
    }

    /// What a policy has against a request through one of its bindings.
    async fn refusals(
        &self,
        policy: &Value,
        binding: &Value,
        object: Option<&Value>,
        old: Option<&Value>,
    ) -> ApiResult<Vec<Refusal>> {
        let nothing = json!({});
        let constraints = policy.pointer("/spec/matchConstraints").unwrap_or(&nothing);
        let Some(invocation) = self.means(constraints, object, old).await? else {
            return Ok(Vec::new());
        };
        let narrower = binding
            .pointer("/spec/matchResources")
            .filter(|m| !m.is_null());
        if let Some(narrower) = narrower
            && self.means(narrower, object, old).await?.is_none()
        {
            return Ok(Vec::new());
        }
        let strict = meta::field_text(policy, "spec.failurePolicy") != "Ignore";
        let parameters = match self.parameters(policy, binding) {
            Ok(parameters) => parameters,
            Err(why) if strict => {
                return Ok(vec![format!("failed to configure binding: {why}").into()]);
            }
            Err(_) => return Ok(Vec::new()),
        };
        let object = self.converted_or_none(&invocation, object).await?;
        let old = self.converted_or_none(&invocation, old).await?;
        let request = self.request(&Invocation::default(), "", None, None);
        let may = |question: &Question| self.may(question);
        let home = self
            .server
            .store
            .get(NAMESPACES, &Key::new("", self.namespace()));
        let of = |value: Option<&Value>| condition::of(value.unwrap_or(&Value::Null));
        let variables: Vec<(&str, &str)> = list(policy, "spec.variables")
            .iter()
            .map(|v| (text(v, "name"), text(v, "expression")))
            .collect();
        let mut refusals = Vec::new();
        for parameter in parameters {
            let given = vec![
                ("object", of(object.as_deref())),
                ("oldObject", of(old.as_deref())),
                ("request", condition::of(&request)),
                ("namespaceObject", of(home.as_ref().map(|home| &home.value))),
                ("params", condition::of(&parameter)),
                ("authorizer", authorizer::of(conditions::about(&request))),
            ];
            let seen = Bindings::new(given, &variables, &may);
            refusals.extend(broken(policy, &seen, strict));
        }
        Ok(refusals)
    }

    /// How a request is meant by resources that a policy or a binding names; `None` where it is not.
    async fn means(
        &self,
        resources: &Value,
        object: Option<&Value>,
        old: Option<&Value>,
    ) -> ApiResult<Option<Invocation>> {
        let rules = |field: &str| {
            let mut of =
                json!({"rules": resources[field], "matchPolicy": resources["matchPolicy"]});
            for selector in ["namespaceSelector", "objectSelector"] {
                of[selector] = resources[selector].clone();
            }
            of
        };
        let mut included = rules("resourceRules");
        if list(resources, "resourceRules").is_empty() {
            let everything = json!({"operations": ["*"], "apiGroups": ["*"], "apiVersions": ["*"], "resources": ["*/*", "*"]});
            included["rules"] = json!([everything]);
        }
        if self
            .rule_for(&Hook::read(&rules("excludeResourceRules")))
            .is_some()
        {
            return Ok(None);
        }
        self.invocation(&Hook::read(&included), object, old).await
    }

    /// The objects that a binding gives a policy to go by; one that is nothing where it needs none.
    fn parameters(&self, policy: &Value, binding: &Value) -> Result<Vec<Value>, String> {
        let kind = policy.pointer("/spec/paramKind").filter(|k| !k.is_null());
        let reference = binding.pointer("/spec/paramRef").filter(|r| !r.is_null());
        let (Some(kind), Some(reference)) = (kind, reference) else {
            return Ok(vec![Value::Null]);
        };
        let (version, kind) = (text(kind, "apiVersion"), text(kind, "kind"));
        let (group, version) = version.rsplit_once('/').unwrap_or(("", version));
        let registry = self.server.registry();
        let resource = registry.by_kind(group, version, kind);
        let resource = resource.ok_or_else(|| {
            format!(
                "failed to find resource referenced by paramKind: '{group}/{version}, Kind={kind}'"
            )
        })?;
        let namespace = match (resource.namespaced, text(reference, "namespace")) {
            (false, "") => "",
            (false, _) => {
                return Err(
                    "paramRef.namespace must not be provided for a cluster-scoped `paramKind`"
                        .into(),
                );
            }
            (true, "") if self.namespace().is_empty() => {
                return Err("cannot use namespaced paramRef in policy binding that matches cluster-scoped resources".into());
            }
            (true, "") => self.namespace(),
            (true, named) => named,
        };
        let store = &self.server.store;
        let found = match text(reference, "name") {
            "" => {
                let selector = Labels::from_label_selector(&reference["selector"])?;
                let within = Some(namespace).filter(|n| !n.is_empty());
                let mut all = store.list(&resource.table, within).objects;
                all.retain(|o| selector.matches(meta::labels(&o.value)));
                all
            }
            name => {
                let key = Key::new(namespace, name);
                store.get(&resource.table, &key).into_iter().collect()
            }
        };
        if found.is_empty() && text(reference, "parameterNotFoundAction") == "Deny" {
            return Err(
                "no params found for policy binding with `Deny` parameterNotFoundAction".into(),
            );
        }
        let version = resource
            .version(version)
            .ok_or("its version is not served")?;
        let view = |o: &std::sync::Arc<_>| convert::view(resource, version, o).into_owned();
        Ok(found.iter().map(view).collect())
    }
}

/// The rules of a policy that do not hold.
fn broken(policy: &Value, seen: &Bindings<'_>, strict: bool) -> Vec<Refusal> {
    let failed = |source: &str, why: &str| {
        Refusal::from(format!("expression '{source}' resulted in error: {why}"))
    };
    let mut failures = Vec::new();
    for condition in list(policy, "spec.matchConditions") {
        let source = text(condition, "expression");
        match seen.holds(source) {
            Ok(true) => {}
            Ok(false) => return Vec::new(),
            Err(why) => failures.push(failed(source, &why)),
        }
    }
    if !failures.is_empty() {
        failures.retain(|_| strict);
        return failures;
    }
    let mut refusals = Vec::new();
    for rule in list(policy, "spec.validations") {
        let source = text(rule, "expression");
        match seen.holds(source) {
            Ok(true) => {}
            Ok(false) => refusals.push(Refusal {
                message: message(rule, seen),
                reason: text(rule, "reason").to_owned(),
            }),
            Err(why) if strict => refusals.push(failed(source, &why)),
            Err(_) => {}
        }
    }
    refusals
}

/// What a broken rule says: the text that it makes, the one that it has, or itself.
fn message(rule: &Value, seen: &Bindings<'_>) -> String {
    let made = match text(rule, "messageExpression") {
        "" => None,
        source => seen.text(source).map(|made| made.trim().to_owned()),
    };
    let fits =
        |made: &String| !made.is_empty() && made.len() <= LONGEST_MESSAGE && !made.contains('\n');
    made.filter(fits)
        .unwrap_or_else(|| match text(rule, "message").trim() {
            "" => format!("failed expression: {}", text(rule, "expression").trim()),
            message => message.to_owned(),
        })
}
