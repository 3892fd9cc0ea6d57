//! The probes of a workload cluster, in order; each is only made when the one before passed.

use farshore_common::{Cause, CauseKind, ObjectRef, text, words};
use farshore_site_recovery_api::conditions::zone as reasons;
use serde::{Deserialize, Serialize};

use super::access;
use super::permissions::Permission;
use super::{Claim, Fault};

/// What the API server of a cluster answered to a question.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Answer<T> {
    /// An answer.
    Given(T),
    /// 401: it does not know who asks.
    Unauthorized,
    /// Another refusal; the string says which.
    Refused(String),
    /// The TLS handshake failed on a certificate; the string says how.
    Untrusted(String),
    /// None; the string says why.
    Unreachable(String),
}

impl<T> Answer<T> {
    /// A part of what was answered.
    pub fn map<U>(self, part: impl FnOnce(T) -> U) -> Answer<U> {
        match self {
            Self::Given(value) => Answer::Given(part(value)),
            Self::Unauthorized => Answer::Unauthorized,
            Self::Refused(why) => Answer::Refused(why),
            Self::Untrusted(why) => Answer::Untrusted(why),
            Self::Unreachable(why) => Answer::Unreachable(why),
        }
    }
}

/// Why there is no client for a cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Credential {
    /// There is one.
    Usable,
    /// No Secret, or not the key; the sentence says which and never holds any of its content.
    Missing(String),
    /// The kubeconfig cannot be used; the sentence says why and never holds any of its content.
    Invalid(String),
}

/// A part of the cluster that says what it is.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Apis {
    /// Group and version under which `virtualmachines` and `virtualmachineinstances` are served.
    pub kubevirt: Option<String>,
    /// Whether `security.openshift.io` is served.
    pub openshift: bool,
}

/// What OpenShift needs before privileged pods may run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Scc {
    /// Whether the SecurityContextConstraints `privileged` exist.
    pub exists: bool,
    /// Whether the credential may use them, and so may grant their use.
    pub usable: bool,
}

/// What the probes showed. A later one is `None` when it was not made.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ProbeResults {
    /// The kubeconfig.
    pub credential: Credential,
    /// Version of the API server.
    #[serde(default)]
    pub version: Option<Answer<String>>,
    /// What the product needs and the credential may not do.
    #[serde(default)]
    pub denied: Option<Answer<Vec<Permission>>>,
    /// Served APIs.
    #[serde(default)]
    pub apis: Option<Answer<Apis>>,
    /// Prerequisites of OpenShift, where it is OpenShift.
    #[serde(default)]
    pub scc: Option<Answer<Scc>>,
    /// UID of the kube-system namespace.
    #[serde(default)]
    pub uid: Option<Answer<String>>,
    /// Ready nodes and all nodes.
    #[serde(default)]
    pub nodes: Option<Answer<(i32, i32)>>,
    /// The claim on the cluster.
    #[serde(default)]
    pub claim: Option<Answer<Claim>>,
    /// Whether every permission is needed: a first installation or a removal must not stop halfway.
    #[serde(default)]
    pub needs_all: bool,
}

impl ProbeResults {
    /// Nothing looked at yet.
    pub fn new(credential: Credential) -> Self {
        Self {
            credential,
            version: None,
            denied: None,
            apis: None,
            scc: None,
            uid: None,
            nodes: None,
            claim: None,
            needs_all: false,
        }
    }

    /// UID of the kube-system namespace, if the cluster told it.
    pub fn told_uid(&self) -> Option<String> {
        match &self.uid {
            Some(Answer::Given(uid)) => Some(uid.clone()),
            _ => None,
        }
    }
}

/// What is known of a cluster that passed all probes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Facts {
    /// Version of the API server.
    pub server_version: String,
    /// Group and version of KubeVirt's API.
    pub kubevirt: String,
    /// Whether it is OpenShift.
    pub openshift: bool,
    /// Ready nodes.
    pub nodes_ready: i32,
    /// All nodes.
    pub nodes_total: i32,
    /// The claim on the cluster.
    pub claim: Claim,
}

/// Probers the probes of a cluster: what it is, or the first that did not pass. `secret` is
/// `namespace/name` of its kubeconfig.
pub fn judge(
    cluster: &str,
    namespace: &str,
    secret: &str,
    looked: &ProbeResults,
) -> Result<Facts, Fault> {
    let judge = Prober {
        cluster,
        namespace,
        secret,
    };
    match &looked.credential {
        Credential::Usable => {}
        Credential::Missing(why) => {
            return Err(judge.secret(reasons::KUBECONFIG_SECRET_NOT_FOUND, why));
        }
        Credential::Invalid(why) => return Err(judge.secret(reasons::KUBECONFIG_INVALID, why)),
    }
    let server_version = judge.answer("GET /version", &looked.version)?.clone();
    let denied = judge.answer("SelfSubjectAccessReview", &looked.denied)?;
    if looked.needs_all || denied.iter().any(Permission::is_essential) {
        judge.permissions(denied)?;
    }
    let apis = judge.answer("discovery", &looked.apis)?;
    let Some(kubevirt) = apis.kubevirt.clone() else {
        let cause = format!("KubeVirt is not installed on cluster {cluster}");
        let command = format!("kubectl --context {cluster} api-resources --api-group=kubevirt.io");
        return Err(Fault::new(reasons::KUBEVIRT_NOT_INSTALLED, cause, command)
            .advise("Only KubeVirt VMs can be protected"));
    };
    if apis.openshift {
        judge.scc(judge.answer("GET SecurityContextConstraints privileged", &looked.scc)?)?;
    }
    judge.answer("GET Namespace kube-system", &looked.uid)?;
    let (nodes_ready, nodes_total) = *judge.answer("LIST Nodes", &looked.nodes)?;
    let claim = judge
        .answer("GET Namespace trilio-site-recovery-system", &looked.claim)?
        .clone();
    Ok(Facts {
        server_version,
        kubevirt,
        openshift: apis.openshift,
        nodes_ready,
        nodes_total,
        claim,
    })
}

struct Prober<'a> {
    cluster: &'a str,
    namespace: &'a str,
    secret: &'a str,
}

impl Prober<'_> {
    fn secret_ref(&self) -> ObjectRef {
        ObjectRef::new("Secret", self.namespace, self.secret)
    }

    fn secret(&self, reason: &str, why: &str) -> Fault {
        let cause = Cause::new(
            CauseKind::Kubeconfig,
            format!("cluster {} has no usable kubeconfig ({why})", self.cluster),
        );
        let command = format!(
            "kubectl -n {} get secret {}",
            self.namespace,
            text::shell(self.secret)
        );
        Fault::new(reason, cause.about(self.secret_ref()), command)
    }

    /// A fault that the permissions in `charts/zone-access.yaml` fix.
    fn forbidden(&self, reason: &str, lack: String) -> Fault {
        let (cluster, secret) = (self.cluster, self.secret_ref());
        let cause = Cause::new(
            CauseKind::Forbidden,
            format!("on cluster {cluster}, the credential in {secret} {lack}"),
        );
        Fault::new(
            reason,
            cause.about(secret),
            crate::remedy::grant_access(cluster),
        )
        .advise("The kubeconfig must hold the token of ServiceAccount site-recovery-access/site-recovery, with the permissions of this manifest")
    }

    fn answer<'a, T>(&self, question: &str, answer: &'a Option<Answer<T>>) -> Result<&'a T, Fault> {
        let (cluster, secret) = (self.cluster, self.secret_ref());
        let unreachable =
            |why: String| access::unreachable(cluster, &Cause::new(CauseKind::Unreachable, why));
        Err(match answer {
            Some(Answer::Given(value)) => return Ok(value),
            Some(Answer::Unauthorized) => {
                let cause = Cause::new(
                    CauseKind::Unauthorized,
                    format!(
                        "cluster {cluster} rejects the credential in {secret} (401); it may have expired"
                    ),
                );
                Fault::new(
                    reasons::AUTHENTICATION_FAILED,
                    cause.about(secret),
                    crate::remedy::renew_credential(cluster),
                )
            }
            Some(Answer::Untrusted(why)) => access::invalid_certificate(
                cluster,
                &format!(
                    "cluster {cluster} responds, but the TLS certificate check with the kubeconfig in {secret} failed ({why})"
                ),
            ),
            Some(Answer::Refused(why)) => self.forbidden(
                reasons::INSUFFICIENT_PERMISSIONS,
                format!("is denied {question} ({why})"),
            ),
            Some(Answer::Unreachable(why)) => unreachable(format!("{question}: {why}")),
            None => unreachable(format!("{question} was not sent")),
        })
    }

    fn permissions(&self, denied: &[Permission]) -> Result<(), Fault> {
        if denied.is_empty() {
            return Ok(());
        }
        let lack = format!(
            "lacks {} ({})",
            words::count(denied.len(), "permission"),
            words::list_by(denied, ToString::to_string)
        );
        Err(self.forbidden(reasons::INSUFFICIENT_PERMISSIONS, lack))
    }

    fn scc(&self, scc: &Scc) -> Result<(), Fault> {
        let (cluster, reason) = (self.cluster, reasons::SCC_PREREQUISITES_MISSING);
        match (scc.exists, scc.usable) {
            (true, true) => Ok(()),
            (false, _) => Err(Fault::new(
                reason,
                format!(
                    "OpenShift cluster {cluster} has no SecurityContextConstraints privileged, which the node agents need"
                ),
                format!("kubectl --context {cluster} get securitycontextconstraints"),
            )),
            (true, false) => Err(self.forbidden(
                reason,
                "may not use the SecurityContextConstraints privileged, which the node agents need"
                    .into(),
            )),
        }
    }
}
