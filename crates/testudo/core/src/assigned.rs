//! The labels and annotations that do not follow the source.

use farshore_common::users::is_range_key;

/// Whether a key is one that each cluster, or a tool that manages it, gives its own objects.
pub fn is_assigned(key: &str) -> bool {
    let domain = key.split_once('/').map_or("", |(domain, _)| domain);
    let is_under = |parent: &&str| {
        let rest = domain.strip_suffix(parent);
        rest.is_some_and(|rest| rest.is_empty() || rest.ends_with('.'))
    };
    let domains = [
        "kubectl.kubernetes.io",
        "velero.io",
        "testudo.softcdata.com",
        "cattle.io",
        "hnc.x-k8s.io",
        "toolkit.fluxcd.io",
        "olm.operatorgroup.uid",
    ];
    let prefixes = [
        "kubernetes.io/metadata.name",
        "openshift.io/requester",
        "openshift.io/internal-registry-pull-secret-ref",
        "security.openshift.io/MinimallySufficientPodSecurityStandard",
        "app.kubernetes.io/instance",
        "argocd.argoproj.io/instance",
        "argocd.argoproj.io/tracking-id",
    ];
    is_range_key(key)
        || domains.iter().any(is_under)
        || prefixes.iter().any(|prefix| key.starts_with(prefix))
}
