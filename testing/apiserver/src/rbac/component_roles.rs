//! The roles that every cluster has for the parts of a cluster: nobody has them until somebody is bound to them, which
//! installers of such parts do by their names.

use serde_json::{Value, json};

const READ: &[&str] = &["get", "list", "watch"];
const CHANGE: &[&str] = &["get", "list", "patch", "update", "watch"];
const CREATE: &[&str] = &["create"];
const APPROVE: &[&str] = &["approve"];
const EVENTS: &[&str] = &["", "events.k8s.io"];
const TELL: &[&str] = &["create", "patch", "update"];

fn rule(groups: &[&str], resources: &[&str], verbs: &[&str]) -> Value {
    json!({"verbs": verbs, "apiGroups": groups, "resources": resources})
}

fn of_name(group: &str, resource: &str, name: &str, verbs: &[&str]) -> Value {
    json!({"verbs": verbs, "apiGroups": [group], "resources": [resource], "resourceNames": [name]})
}

/// Who answers for others asks the server who they are and what they may do.
fn delegated() -> [Value; 2] {
    [
        rule(&["authentication.k8s.io"], &["tokenreviews"], CREATE),
        rule(&["authorization.k8s.io"], &["subjectaccessreviews"], CREATE),
    ]
}

/// Names and rules.
pub(super) fn roles() -> Vec<(&'static str, Vec<Value>)> {
    const CERTIFICATES: &str = "certificates.k8s.io";
    let signing = |what: &str| vec![rule(&[CERTIFICATES], &[what], CREATE)];
    let approver = |signer: &str| vec![of_name(CERTIFICATES, "signers", signer, APPROVE)];
    let paths = |urls: &[&str]| vec![json!({"verbs": ["get"], "nonResourceURLs": urls})];
    vec![
        ("system:auth-delegator", delegated().into()),
        (
            "system:certificates.k8s.io:certificatesigningrequests:nodeclient",
            signing("certificatesigningrequests/nodeclient"),
        ),
        (
            "system:certificates.k8s.io:certificatesigningrequests:selfnodeclient",
            signing("certificatesigningrequests/selfnodeclient"),
        ),
        (
            "system:certificates.k8s.io:kube-apiserver-client-approver",
            approver("kubernetes.io/kube-apiserver-client"),
        ),
        (
            "system:certificates.k8s.io:kube-apiserver-client-kubelet-approver",
            approver("kubernetes.io/kube-apiserver-client-kubelet"),
        ),
        (
            "system:certificates.k8s.io:kubelet-serving-approver",
            approver("kubernetes.io/kubelet-serving"),
        ),
        (
            "system:certificates.k8s.io:legacy-unknown-approver",
            approver("kubernetes.io/legacy-unknown"),
        ),
        ("system:kube-scheduler", scheduler()),
        (
            "system:kubelet-api-admin",
            vec![
                rule(&[""], &["nodes"], READ),
                rule(&[""], &["nodes"], &["proxy"]),
                rule(
                    &[""],
                    &["nodes/log", "nodes/metrics", "nodes/proxy", "nodes/stats"],
                    &["*"],
                ),
            ],
        ),
        (
            "system:monitoring",
            paths(&[
                "/healthz",
                "/healthz/*",
                "/livez",
                "/livez/*",
                "/metrics",
                "/metrics/slis",
                "/readyz",
                "/readyz/*",
            ]),
        ),
        (
            "system:node-bootstrapper",
            vec![rule(
                &[CERTIFICATES],
                &["certificatesigningrequests"],
                &["create", "get", "list", "watch"],
            )],
        ),
        (
            "system:node-problem-detector",
            vec![
                rule(&[""], &["nodes"], &["get"]),
                rule(&[""], &["nodes/status"], &["patch"]),
                rule(EVENTS, &["events"], TELL),
            ],
        ),
        (
            "system:node-proxier",
            vec![
                rule(&[""], &["endpoints", "services"], &["list", "watch"]),
                rule(&[""], &["nodes"], READ),
                rule(EVENTS, &["events"], TELL),
                rule(
                    &["networking.k8s.io"],
                    &["servicecidrs"],
                    &["list", "watch"],
                ),
                rule(
                    &["discovery.k8s.io"],
                    &["endpointslices"],
                    &["list", "watch"],
                ),
            ],
        ),
        (
            "system:persistent-volume-provisioner",
            vec![
                rule(
                    &[""],
                    &["persistentvolumes"],
                    &["create", "delete", "get", "list", "watch"],
                ),
                rule(
                    &[""],
                    &["persistentvolumeclaims"],
                    &["get", "list", "update", "watch"],
                ),
                rule(&["storage.k8s.io"], &["storageclasses"], READ),
                rule(&[""], &["events"], &["watch"]),
                rule(EVENTS, &["events"], TELL),
            ],
        ),
        (
            "system:service-account-issuer-discovery",
            paths(&[
                "/.well-known/openid-configuration",
                "/.well-known/openid-configuration/",
                "/openid/v1/jwks",
                "/openid/v1/jwks/",
            ]),
        ),
        (
            "system:volume-scheduler",
            vec![
                rule(&[""], &["persistentvolumes"], CHANGE),
                rule(&["storage.k8s.io"], &["storageclasses"], READ),
                rule(&[""], &["persistentvolumeclaims"], CHANGE),
            ],
        ),
    ]
}

fn scheduler() -> Vec<Value> {
    const LEASES: &str = "coordination.k8s.io";
    let mut rules = vec![
        rule(EVENTS, &["events"], TELL),
        rule(&[LEASES], &["leases"], CREATE),
        of_name(LEASES, "leases", "kube-scheduler", &["get", "update"]),
        rule(&[""], &["nodes"], READ),
        rule(&[""], &["pods"], &["delete", "get", "list", "watch"]),
        rule(&[""], &["bindings", "pods/binding"], CREATE),
        rule(&[""], &["pods/status"], &["patch", "update"]),
        rule(&[""], &["replicationcontrollers", "services"], READ),
        rule(&["apps", "extensions"], &["replicasets"], READ),
        rule(&["apps"], &["statefulsets"], READ),
        rule(&["policy"], &["poddisruptionbudgets"], READ),
        rule(
            &[""],
            &["persistentvolumeclaims", "persistentvolumes"],
            READ,
        ),
    ];
    rules.extend(delegated());
    rules.extend([
        rule(&["storage.k8s.io"], &["csinodes"], READ),
        rule(&[""], &["namespaces"], READ),
        rule(&["storage.k8s.io"], &["csidrivers"], READ),
        rule(&["storage.k8s.io"], &["csistoragecapacities"], READ),
    ]);
    rules
}
