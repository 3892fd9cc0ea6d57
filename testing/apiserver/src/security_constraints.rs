//! What OpenShift's SecurityContextConstraints (SCCs) assign to a new pod, and refuse it for. The rules and the messages
//! are those of `pkg/securitycontextconstraints` in openshift/apiserver-library-go.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use serde_json::{Value, json};

use crate::meta;

pub(crate) const GROUP: &str = "security.openshift.io";
pub(crate) const PLURAL: &str = "securitycontextconstraints";
const USERS: &str = "openshift.io/sa.scc.uid-range";
const GROUPS: &str = "openshift.io/sa.scc.supplemental-groups";
const LEVEL: &str = "openshift.io/sa.scc.mcs";
const CONTAINERS: [&str; 2] = ["initContainers", "containers"];

/// Whether the pods of a namespace bypass the SCCs, as those that start a cluster must.
pub(crate) fn is_exempt(namespace: &Value) -> bool {
    #[rustfmt::skip]
    const OF_THE_CLUSTER: [&str; 6] = ["default", "kube-system", "kube-public", "openshift", "openshift-infra", "openshift-node"];
    let run_level = namespace["metadata"]["labels"]["openshift.io/run-level"].as_str();
    OF_THE_CLUSTER.contains(&meta::name(namespace)) || matches!(run_level, Some("0" | "1"))
}

/// What a namespace was given for its pods.
pub(crate) struct Allocation {
    first_user: i64,
    last_user: i64,
    fs_group: i64,
    level: String,
}

impl Allocation {
    pub fn read(namespace: &Value) -> Result<Self, String> {
        let annotation = |key: &str| {
            let value = namespace["metadata"]["annotations"][key].as_str();
            value.ok_or_else(|| format!("unable to find annotation {key}"))
        };
        let block = |blocks: &str| {
            first_block(blocks)
                .ok_or_else(|| format!("block {blocks:?} is not <start>/<size> or <start>-<end>"))
        };
        let users = annotation(USERS)?;
        let (first_user, last_user) = block(users)?;
        Ok(Self {
            first_user,
            last_user,
            fs_group: block(annotation(GROUPS).unwrap_or(users))?.0,
            level: annotation(LEVEL)?.into(),
        })
    }
}

/// The first and the last ID in the first of these blocks.
fn first_block(blocks: &str) -> Option<(i64, i64)> {
    let block = blocks.split(',').next()?;
    let (start, rest) = block.split_once(['/', '-'])?;
    let number = |digits: &str| digits.parse::<u32>().ok().map(i64::from);
    let (start, rest) = (number(start)?, number(rest)?);
    let end = if block.contains('/') {
        start + rest - 1
    } else {
        rest
    };
    Some((start, end))
}

/// The pod as the first usable SCC admits it, or why none does. They are tried by priority, and then the strictest first.
pub(crate) fn admit(
    pod: &Value,
    mut constraints: Vec<&Value>,
    allocation: &Allocation,
    is_usable: impl Fn(&Value) -> bool,
) -> Result<Value, String> {
    if let Some(required) = pod["metadata"]["annotations"]["openshift.io/required-scc"].as_str() {
        constraints.retain(|scc| meta::name(scc) == required);
    }
    constraints.sort_by_key(|scc| {
        (
            Reverse(scc["priority"].as_i64().unwrap_or(0)),
            leniency(scc),
        )
    });
    let mut refusals = Vec::new();
    for scc in constraints {
        let name = meta::name(scc);
        if !is_usable(scc) {
            refusals.push(format!(
                "provider {name:?}: Forbidden: not usable by user or serviceaccount"
            ));
            continue;
        }
        let mut admitted = pod.clone();
        assign(scc, allocation, &mut admitted["spec"]);
        let violations = violations(scc, allocation, &admitted["spec"]);
        if violations.is_empty() {
            admitted["metadata"]["annotations"]["openshift.io/scc"] = json!(name);
            return Ok(admitted);
        }
        refusals.extend(
            violations
                .iter()
                .map(|why| format!("provider {name}: {why}")),
        );
    }
    Err(format!(
        "unable to validate against any security context constraint: [{}]",
        refusals.join(", ")
    ))
}

fn leniency(scc: &Value) -> ([bool; 4], u8) {
    #[rustfmt::skip]
    let of_host = ["allowPrivilegedContainer", "allowHostNetwork", "allowHostPorts", "allowHostDirVolumePlugin"];
    let of_users = match scc["runAsUser"]["type"].as_str() {
        Some("RunAsAny") => 2,
        Some("MustRunAsNonRoot") => 1,
        _ => 0,
    };
    (of_host.map(|field| scc[field] == true), of_users)
}

/// Fills in what the pod has left open.
fn assign(scc: &Value, allocation: &Allocation, spec: &mut Value) {
    let mut shared = spec["securityContext"].take();
    if scc["fsGroup"]["type"] == "MustRunAs" {
        set_default(&mut shared, "fsGroup", json!(allocation.fs_group));
    }
    if scc["seLinuxContext"]["type"] == "MustRunAs" {
        set_default(
            &mut shared,
            "seLinuxOptions",
            json!({"level": allocation.level}),
        );
    }
    if scc["seccompProfiles"][0] == "runtime/default" {
        set_default(
            &mut shared,
            "seccompProfile",
            json!({"type": "RuntimeDefault"}),
        );
    }
    for list in CONTAINERS {
        let containers = spec.get_mut(list).and_then(Value::as_array_mut);
        for container in containers.into_iter().flatten() {
            let mut own = container
                .get("securityContext")
                .cloned()
                .unwrap_or_default();
            assign_container(scc, allocation, &shared, &mut own);
            if !own.is_null() {
                container["securityContext"] = own;
            }
        }
    }
    spec["securityContext"] = if shared.is_null() { json!({}) } else { shared };
}

fn assign_container(scc: &Value, allocation: &Allocation, shared: &Value, own: &mut Value) {
    let strategy = &scc["runAsUser"]["type"];
    if strategy == "MustRunAsRange" && shared["runAsUser"].is_null() {
        set_default(own, "runAsUser", json!(allocation.first_user));
    }
    let user = own["runAsUser"].as_i64().or(shared["runAsUser"].as_i64());
    if user.map_or(strategy == "MustRunAsNonRoot", |user| user > 0)
        && shared["runAsNonRoot"].is_null()
    {
        set_default(own, "runAsNonRoot", json!(true));
    }
    if scc["allowPrivilegeEscalation"] == false {
        set_default(own, "allowPrivilegeEscalation", json!(false));
    }
    let required = items(&scc["requiredDropCapabilities"]);
    if !required.is_empty() {
        let all = items(&own["capabilities"]["drop"]).iter().chain(required);
        let dropped = json!(BTreeSet::from_iter(all.filter_map(Value::as_str)));
        own["capabilities"]["drop"] = dropped;
    }
}

fn violations(scc: &Value, allocation: &Allocation, spec: &Value) -> Vec<String> {
    let (shared, mut found) = (&spec["securityContext"], Vec::new());
    let group = &shared["fsGroup"];
    if scc["fsGroup"]["type"] == "MustRunAs" && *group != allocation.fs_group {
        found.push(format!(
            ".spec.securityContext.fsGroup: Invalid value: []int64{{{group}}}: {group} is not an allowed group"
        ));
    }
    for (field, permit, what) in [
        ("hostNetwork", "allowHostNetwork", "network"),
        ("hostPID", "allowHostPID", "PID"),
        ("hostIPC", "allowHostIPC", "IPC"),
    ] {
        if spec[field] == true && scc[permit] != true {
            found.push(format!(
                ".spec.securityContext.{field}: Invalid value: true: Host {what} is not allowed to be used"
            ));
        }
    }
    for (index, volume) in items(&spec["volumes"]).iter().enumerate() {
        if volume["hostPath"].is_object() && scc["allowHostDirVolumePlugin"] != true {
            found.push(format!(
                "spec.volumes[{index}]: Invalid value: \"hostPath\": hostPath volumes are not allowed to be used"
            ));
        }
    }
    for list in CONTAINERS {
        for (index, container) in items(&spec[list]).iter().enumerate() {
            let own = container_violations(scc, allocation, shared, container);
            found.extend(own.iter().map(|why| format!(".{list}[{index}].{why}")));
        }
    }
    found
}

fn container_violations(
    scc: &Value,
    allocation: &Allocation,
    shared: &Value,
    container: &Value,
) -> Vec<String> {
    let own = &container["securityContext"];
    let effective = |field: &str| own.get(field).unwrap_or(&shared[field]);
    let mut found = Vec::new();
    let mut invalid = |field: &str, value: &Value, why: &str| {
        found.push(format!("{field}: Invalid value: {value}: {why}"));
    };
    let (user, strategy) = (effective("runAsUser"), &scc["runAsUser"]["type"]);
    let (first, last) = (allocation.first_user, allocation.last_user);
    if strategy == "MustRunAsRange"
        && user
            .as_i64()
            .is_none_or(|user| !(first..=last).contains(&user))
    {
        invalid(
            "runAsUser",
            user,
            &format!("must be in the ranges: [{first}, {last}]"),
        );
    }
    if strategy == "MustRunAsNonRoot" && user.as_i64() == Some(0) {
        invalid("runAsUser", user, "running with the root UID is forbidden");
    }
    if strategy == "MustRunAsNonRoot" && *effective("runAsNonRoot") == false {
        invalid("runAsNonRoot", effective("runAsNonRoot"), "must be true");
    }
    let level = &effective("seLinuxOptions")["level"];
    if scc["seLinuxContext"]["type"] == "MustRunAs" && !is_level(level, &allocation.level) {
        invalid(
            "seLinuxOptions.level",
            level,
            &format!("must be {}", allocation.level),
        );
    }
    if own["privileged"] == true && scc["allowPrivilegedContainer"] != true {
        invalid(
            "privileged",
            &own["privileged"],
            "Privileged containers are not allowed",
        );
    }
    let escalation = &own["allowPrivilegeEscalation"];
    if *escalation == true && scc["allowPrivilegeEscalation"] == false {
        let why = "Allowing privilege escalation for containers is not allowed";
        invalid("allowPrivilegeEscalation", escalation, why);
    }
    for added in items(&own["capabilities"]["add"]) {
        if !allows(
            &scc["allowedCapabilities"],
            added.as_str().unwrap_or_default(),
        ) {
            invalid("capabilities.add", added, "capability may not be added");
        }
    }
    for port in items(&container["ports"]) {
        if port["hostPort"].as_i64() > Some(0) && scc["allowHostPorts"] != true {
            invalid(
                "hostPort",
                &port["hostPort"],
                "Host ports are not allowed to be used",
            );
        }
    }
    let profile = &effective("seccompProfile")["type"];
    let profile_name = if profile == "RuntimeDefault" {
        "runtime/default"
    } else {
        "unconfined"
    };
    if !profile.is_null() && !allows(&scc["seccompProfiles"], profile_name) {
        invalid(
            "seccompProfile.type",
            profile,
            "is not an allowed seccomp profile",
        );
    }
    found
}

/// The order of the categories means nothing.
fn is_level(level: &Value, wanted: &str) -> bool {
    let level = level.as_str().unwrap_or_default();
    BTreeSet::from_iter(level.split([':', ','])) == BTreeSet::from_iter(wanted.split([':', ',']))
}

fn allows(list: &Value, wanted: &str) -> bool {
    items(list).iter().any(|item| item == "*" || item == wanted)
}

fn set_default(object: &mut Value, field: &str, value: Value) {
    if object.get(field).is_none_or(Value::is_null) {
        object[field] = value;
    }
}

pub(crate) fn items(list: &Value) -> &[Value] {
    list.as_array().map_or(&[], Vec::as_slice)
}
