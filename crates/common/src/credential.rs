//! What is wrong with the credential that the hub holds for a site. A site that rejects one responds, so it is not lost.

use jiff::{SignedDuration, Timestamp};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;

use crate::conditions::{self, CERTIFICATE_INVALID, Truth};
use crate::{Cause, CauseKind, Problem, words};

/// Type of a condition that is True while a credential is rejected or about to expire, and absent otherwise.
pub const CONDITION: &str = "CredentialProblem";
/// Its reason after a 401.
pub const AUTHENTICATION_FAILED: &str = "AuthenticationFailed";
/// Its reason after a 403.
pub const INSUFFICIENT_PERMISSIONS: &str = "InsufficientPermissions";
/// Its only reason that is no rejection.
pub const EXPIRING: &str = "Expiring";
/// How long before its expiry a credential is reported.
pub const NOTICE: SignedDuration = SignedDuration::from_hours(30 * 24);

/// The type of the condition on an object that has several sites.
pub fn condition_for(site: &str) -> String {
    format!("{CONDITION}.{site}")
}

/// The condition's reason, if a request failed because of the credential.
pub fn rejection(cause: &Cause) -> Option<&'static str> {
    match cause.kind {
        CauseKind::Unauthorized => Some(AUTHENTICATION_FAILED),
        CauseKind::Forbidden => Some(INSUFFICIENT_PERMISSIONS),
        CauseKind::InvalidCertificate => Some(CERTIFICATE_INVALID),
        CauseKind::Unreachable | CauseKind::Conflict | CauseKind::Kubeconfig | CauseKind::Other => {
            None
        }
    }
}

/// Sets the condition to a reason and a message, or removes it.
pub fn report(
    all: &mut Vec<Condition>,
    type_: &str,
    problem: Option<(&str, String)>,
    generation: Option<i64>,
    now: Timestamp,
) {
    // A rejection must not be dated from the warning that came before it.
    all.retain(|it| it.type_ != type_ || problem.as_ref().is_some_and(|new| new.0 == it.reason));
    if let Some((reason, message)) = problem {
        conditions::set(all, type_, Truth::True, reason, message, generation, now);
    }
}

/// How messages name a credential, and the commands that repair it.
#[derive(Clone, Debug)]
pub struct Credential {
    /// The cluster that it is for.
    pub site: String,
    /// Such as `Secret dr-metro/east-kubeconfig`.
    pub stored_in: String,
    /// The command that replaces it.
    pub renew: String,
    /// The command that restores its permissions.
    pub grant: String,
}

impl Credential {
    /// The message for a reason of [`rejection`].
    pub fn rejected(&self, reason: &str, cause: impl Into<Cause>) -> String {
        let (what, command) = match reason {
            INSUFFICIENT_PERMISSIONS => ("is up, but denies a request with", &self.grant),
            CERTIFICATE_INVALID => (
                "responds, but the TLS certificate check failed with",
                &self.renew,
            ),
            _ => ("is up, but rejects", &self.renew),
        };
        let fact = format!(
            "Cluster {} {what} the credential in {}",
            self.site, self.stored_in
        );
        Problem::new(fact, cause).run(command).into()
    }

    /// The warning for a credential that expires within [`NOTICE`], or has expired.
    pub fn expiring(&self, at: Timestamp, now: Timestamp) -> Option<String> {
        if at.duration_since(now) >= NOTICE {
            return None;
        }
        let verb = if at > now { "expires" } else { "expired" };
        Some(format!(
            "The credential for cluster {} in {} {verb} at {}. Run: {}",
            self.site,
            self.stored_in,
            words::moment(at),
            self.renew
        ))
    }

    /// The reason and the message of the condition. `failure` is why the site could not be read.
    pub fn problem(
        &self,
        failure: Option<&Cause>,
        expires: Option<Timestamp>,
        now: Timestamp,
    ) -> Option<(&'static str, String)> {
        if let Some(cause) = failure
            && let Some(reason) = rejection(cause)
        {
            return Some((reason, self.rejected(reason, cause)));
        }
        Some((EXPIRING, self.expiring(expires?, now)?))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_site_that_responds_rejects_a_credential() {
        let credential = Credential {
            site: "east".into(),
            stored_in: "Secret a/b".into(),
            renew: "renew".into(),
            grant: "grant".into(),
        };
        let now = Timestamp::UNIX_EPOCH;
        for (kind, days, expected) in [
            (None, 30, None),
            (None, 29, Some((EXPIRING, "renew"))),
            (Some(CauseKind::Unreachable), 30, None),
            (Some(CauseKind::Unreachable), -1, Some((EXPIRING, "renew"))),
            (
                Some(CauseKind::Unauthorized),
                -1,
                Some((AUTHENTICATION_FAILED, "renew")),
            ),
            (
                Some(CauseKind::Forbidden),
                30,
                Some((INSUFFICIENT_PERMISSIONS, "grant")),
            ),
            (
                Some(CauseKind::InvalidCertificate),
                30,
                Some((CERTIFICATE_INVALID, "renew")),
            ),
        ] {
            let failure = kind.map(|kind| Cause::new(kind, "why"));
            let expires = now + SignedDuration::from_hours(days * 24);
            let found = credential.problem(failure.as_ref(), Some(expires), now);
            let found = found.as_ref().map(|(reason, message)| {
                assert!(message.contains("Secret a/b"), "{message}");
                (*reason, crate::problem::split_command(message).1.unwrap())
            });
            assert_eq!(found, expected);
        }
    }
}
