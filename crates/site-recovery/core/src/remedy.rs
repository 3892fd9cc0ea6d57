//! The command for a workload cluster that could not be read.

use farshore_common::{Cause, CauseKind, ObjectRef};

const ZONE: &str = "ProtectionZone";

/// The command that helps with this cause. If the kubeconfig is at fault, that is about its Secret, not the cluster.
pub fn for_cluster(cluster: &str, cause: &Cause) -> String {
    match (cause.kind, &cause.object) {
        (CauseKind::Kubeconfig, Some(secret)) => secret.describe_command(),
        (CauseKind::Unauthorized, _) => renew_credential(cluster),
        (CauseKind::Forbidden, _) if !is_about_claim(cause) => grant_access(cluster),
        _ => format!("kubectl --context {cluster} get --raw /readyz"),
    }
}

/// The cause with which a hub refuses its own requests to a cluster that its zone does not hold.
pub fn not_claimed(namespace: &str, zone: &str, why: String) -> Cause {
    Cause::new(CauseKind::Forbidden, why).about(ObjectRef::new(ZONE, namespace, zone))
}

/// Whether a cause is from [`not_claimed`], so that the credential is not at fault.
pub(crate) fn is_about_claim(cause: &Cause) -> bool {
    cause.object.as_ref().is_some_and(|it| it.kind == ZONE)
}

/// The command that restores the permissions of a credential.
pub fn grant_access(cluster: &str) -> String {
    format!("kubectl --context {cluster} apply -f charts/zone-access.yaml")
}

/// The command that replaces a credential. It needs an administrator's context of that cluster.
pub fn renew_credential(cluster: &str) -> String {
    format!("kubectl dr renew site-recovery --site {cluster}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_command_follows_the_kind_of_the_cause_and_not_its_text() {
        let command = |cause: Cause| for_cluster("east", &cause);
        let secret = ObjectRef::new("Secret", "dr-m", "east");
        assert_eq!(
            command(Cause::new(CauseKind::Kubeconfig, "invalid YAML").about(secret)),
            "kubectl -n dr-m describe secret east"
        );
        assert!(
            command(Cause::new(CauseKind::Unauthorized, ""))
                .contains("dr renew site-recovery --site east")
        );
        assert_eq!(
            command(Cause::new(
                CauseKind::Unreachable,
                "Secret dr-m/east (401 Unauthorized)"
            )),
            "kubectl --context east get --raw /readyz"
        );
    }
}
