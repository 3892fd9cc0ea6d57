//! Whose a label or annotation is: a deployment tool's, a site's, or the owner's.

use serde_json::Value;

/// How a deployment tool knows its objects, by the beginning of their keys. It would prune another object that has them.
const MARKS: [&str; 12] = [
    "app.kubernetes.io/instance",
    "app.kubernetes.io/managed-by",
    "applyset.kubernetes.io/",
    "argocd.argoproj.io/instance",
    "argocd.argoproj.io/tracking-id",
    "config.k8s.io/owning-inventory",
    "configmanagement.gke.io/",
    "helm.toolkit.fluxcd.io/",
    "kapp.k14s.io/",
    "kustomize.toolkit.fluxcd.io/",
    "meta.helm.sh/",
    "objectset.rio.cattle.io/",
];

/// Whether a label or annotation of this key is such a mark.
pub fn is_mark(key: &str) -> bool {
    MARKS.iter().any(|mark| key.starts_with(mark))
}

/// Labels and annotations that belong to one site, by a part of their key in lower case.
const OF_ONE_SITE: &[&str] = &[
    "siterecovery.trilio.io/",
    "kubectl.kubernetes.io/",
    "velero.io/backup-name",
    "velero.io/restore-name",
    // Fixed addresses and shared load balancers, which two sites would both announce.
    "loadbalancerips",
    "load-balancer-ip",
    "lb-ipam-ips",
    "lbipam.cilium.io/ips",
    "eip-allocations",
    "private-ipv4-addresses",
    "static-ip",
    "pip-name",
    "load-balancer-id",
    "load-balancer-name",
    "alb.ingress.kubernetes.io/group.name",
    "virtual-server.f5.com/ip",
    "external-dns.alpha.kubernetes.io/target",
    // What the controllers of a site record.
    "openshift.io/host.generated",
    "ip-allocated-from-pool",
    "kube-vip.io/",
    "cloud.google.com/neg-status",
    "field.cattle.io/publicendpoints",
    "ingress.kubernetes.io/backends",
    "forwarding-rule",
    "target-proxy",
    "ingress.kubernetes.io/url-map",
    "kubernetes.io/service-account.",
    "cdi.kubevirt.io/",
];

/// Whether a label or annotation of this key is its owner's choice, and holds on both sites.
pub fn is_portable(key: &str) -> bool {
    let lower = key.to_ascii_lowercase();
    !is_mark(key) && !OF_ONE_SITE.iter().any(|part| lower.contains(part))
}

/// The `metadata` of an object with only its portable labels and annotations.
pub fn portable_metadata(object: &Value) -> Value {
    Value::from_iter(["labels", "annotations"].map(|map| {
        let all = object["metadata"][map].as_object();
        let mut all = all.cloned().unwrap_or_default();
        all.retain(|key, _| is_portable(key));
        (map, all)
    }))
}
