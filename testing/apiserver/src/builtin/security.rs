//! As whom pods and their containers run, and what they may (pkg/apis/core/validation).

use serde_json::{Value, json};

use super::go::{self, Field};
use super::{list, one_of, text};
use crate::field_error::FieldError;

type Errors = Vec<FieldError>;

const SECCOMP: [Field; 2] = [Field("Type", &[]), Field("LocalhostProfile", &[])];

const SHAPE: [Field; 12] = [
    Field("Capabilities", &[Field("Add", &[]), Field("Drop", &[])]),
    Field("Privileged", &[]),
    Field("SELinuxOptions", &[]),
    Field("WindowsOptions", &[]),
    Field("RunAsUser", &[]),
    Field("RunAsGroup", &[]),
    Field("RunAsNonRoot", &[]),
    Field("ReadOnlyRootFilesystem", &[]),
    Field("AllowPrivilegeEscalation", &[]),
    Field("ProcMount", &[]),
    Field("SeccompProfile", &SECCOMP),
    Field("AppArmorProfile", &SECCOMP),
];

/// The rules of what holds for all containers of pods with this spec.
pub(super) fn of_pod(spec: &Value, path: &str, errors: &mut Errors) {
    let nothing = Value::Null;
    let context = spec.get("securityContext").unwrap_or(&nothing);
    let at = format!("{path}.securityContext");
    ids(
        context,
        &["fsGroup", "runAsUser", "runAsGroup"],
        &at,
        errors,
    );
    for (i, group) in list(context, "supplementalGroups").iter().enumerate() {
        id(group, &format!("{at}.supplementalGroups[{i}]"), errors);
    }
    let policy = context.get("fsGroupChangePolicy").and_then(Value::as_str);
    if let Some(policy) = policy {
        let policies = ["Always", "OnRootMismatch"];
        let at = format!("{at}.fsGroupChangePolicy");
        one_of(&at, policy, &policies, errors);
    }
    let is = |field: &str| spec.get(field) == Some(&Value::Bool(true));
    if is("hostPID") && is("shareProcessNamespace") {
        let why = "ShareProcessNamespace and HostPID cannot both be enabled";
        let at = format!("{at}.shareProcessNamespace");
        errors.push(FieldError::invalid(at, json!(true), why));
    }
    seccomp(context, &at, errors);
    sysctls(context, &at, errors);
}

/// The rules of one container.
pub(super) fn of_container(container: &Value, at: &str, errors: &mut Errors) {
    let Some(context) = container.get("securityContext").filter(|c| c.is_object()) else {
        return;
    };
    let at = format!("{at}.securityContext");
    ids(context, &["runAsUser", "runAsGroup"], &at, errors);
    if let Some(mount) = context.get("procMount").and_then(Value::as_str) {
        let at = format!("{at}.procMount");
        one_of(&at, mount, &["Default", "Unmasked"], errors);
    }
    seccomp(context, &at, errors);
    if context.get("allowPrivilegeEscalation") == Some(&json!(false)) {
        let added = context
            .get("capabilities")
            .map_or(&[][..], |c| list(c, "add"));
        for (is, what) in [
            (is_privileged(container), "`privileged` to true"),
            (
                added.contains(&json!("CAP_SYS_ADMIN")),
                "`capabilities.Add` CAP_SYS_ADMIN",
            ),
        ] {
            if is {
                let why = format!("cannot set `allowPrivilegeEscalation` to false and {what}");
                errors.push(go::invalid(&at, context, &SHAPE, &why));
            }
        }
    }
}

pub(super) fn is_privileged(container: &Value) -> bool {
    container.pointer("/securityContext/privileged") == Some(&json!(true))
}

fn ids(context: &Value, fields: &[&str], at: &str, errors: &mut Errors) {
    for field in fields {
        if let Some(value) = context.get(field) {
            id(value, &format!("{at}.{field}"), errors);
        }
    }
}

fn id(value: &Value, at: &str, errors: &mut Errors) {
    let number = value.as_i64();
    if number.is_some_and(|n| !(0..=i64::from(i32::MAX)).contains(&n)) {
        let why = "must be between 0 and 2147483647, inclusive";
        errors.push(FieldError::invalid(at, value.clone(), why));
    }
}

fn seccomp(context: &Value, at: &str, errors: &mut Errors) {
    let Some(profile) = context.get("seccompProfile").filter(|p| p.is_object()) else {
        return;
    };
    let at = format!("{at}.seccompProfile");
    let kind = text(profile, "type");
    let file = profile
        .get("localhostProfile")
        .is_some_and(|f| !f.is_null());
    let at_file = format!("{at}.localhostProfile");
    if kind == "Localhost" && !file {
        let why = "must be set when seccomp type is Localhost";
        errors.push(FieldError::required(at_file, why));
    } else if kind != "Localhost" && file {
        let why = "can only be set when seccomp type is Localhost";
        errors.push(go::invalid(&at_file, profile, &SECCOMP, why));
    }
    let at = format!("{at}.type");
    if kind.is_empty() {
        let why = "type is required when seccompProfile is set";
        errors.push(FieldError::required(at, why));
    } else {
        let kinds = ["Localhost", "RuntimeDefault", "Unconfined"];
        one_of(&at, kind, &kinds, errors);
    }
}

/// What a pod sets in the kernel has a name that there can be.
fn sysctls(context: &Value, at: &str, errors: &mut Errors) {
    let inner = |c: char| matches!(c, 'a'..='z' | '0'..='9' | '-' | '_');
    let outer = |c: char| matches!(c, 'a'..='z' | '0'..='9');
    let part = |p: &str| p.chars().all(inner) && p.starts_with(outer) && p.ends_with(outer);
    for (i, sysctl) in list(context, "sysctls").iter().enumerate() {
        let at = format!("{at}.sysctls[{i}].name");
        let name = text(sysctl, "name");
        if name.is_empty() {
            errors.push(FieldError::required(at, ""));
        } else if name.len() > 253 || !name.split(['.', '/']).all(part) {
            let why = r"must have at most 253 characters and match regex ^([a-z0-9]([-_a-z0-9]*[a-z0-9])?[\./])*[a-z0-9]([-_a-z0-9]*[a-z0-9])?$";
            errors.push(FieldError::invalid(at, json!(name), why));
        }
    }
}
