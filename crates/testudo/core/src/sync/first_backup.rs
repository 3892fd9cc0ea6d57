//! What must hold before a sync's first backup. An upload cannot be taken back, and it fixes the repository's password.
//!
//! A sync that has backups continues: refusing it would hide nothing, and let the standby age.

use farshore_common::object::text;
use farshore_common::{Cause, CauseKind, Problem, meta};
use farshore_testudo_api::sync::reason::{PLAIN_HTTP, REPOSITORY_PASSWORD};
use farshore_testudo_api::{Cluster, StorageRepository};
use serde_json::Value;

use crate::location;
use crate::readiness::Fault;
use crate::velero_install::grant;

/// The Secret in Velero's namespace whose password encrypts the volumes.
pub const PASSWORD_SECRET: &str = "velero-repo-credentials";
/// `static-passw0rd` in base64. Velero stores it if it finds no such Secret.
const PUBLIC_PASSWORD: &str = "c3RhdGljLXBhc3N3MHJk";

/// What is known of one Velero's password.
#[derive(Clone, Debug)]
pub enum Password {
    Public,
    /// With a digest, by which two are compared.
    Own(String),
    /// With the cause, and Velero's namespace.
    Unread(Cause, String),
}

impl Password {
    /// From [`PASSWORD_SECRET`], if that exists.
    pub fn of(secret: Option<&Value>) -> Self {
        let stored = secret.map_or(&Value::Null, |it| &it["data"]["repository-password"]);
        match text(stored) {
            "" | PUBLIC_PASSWORD => Self::Public,
            _ => Self::Own(farshore_common::digest::of(stored)),
        }
    }
}

/// Where a first backup would go.
#[derive(Clone, Debug)]
pub struct Destination {
    pub repository: StorageRepository,
    /// The source and the target.
    pub clusters: [Cluster; 2],
    /// Theirs. Only volumes are encrypted, so a ResourceSync has none.
    pub passwords: Option<[Password; 2]>,
}

impl Destination {
    pub(super) fn check(&self) -> Result<(), Fault> {
        if let Some(problem) = self.plain_http() {
            return Err(Fault::new(PLAIN_HTTP, problem.to_string()));
        }
        match self.weak_password() {
            Some(problem) => Err(Fault::new(REPOSITORY_PASSWORD, problem.to_string())),
            None => Ok(()),
        }
    }

    fn plain_http(&self) -> Option<Problem> {
        let repository = &self.repository;
        if repository.spec.allow_plain_http {
            return None;
        }
        let of_sites = (self.clusters.iter()).map(|it| location::endpoint(repository, it));
        // The hub reads each backup too.
        let mut endpoints = of_sites.chain([repository.spec.endpoint.as_str()]);
        if !endpoints.any(|it| it.trim().to_lowercase().starts_with("http://")) {
            return None;
        }
        let name = meta::name(&repository.metadata);
        let problem = Problem::new(
            "The application's Secrets would cross the network in clear text",
            format!("StorageRepository {name} is reached over plain HTTP"),
        );
        let advice = "Use an https:// endpoint, or accept the risk";
        Some(problem.advise(advice).run(self.consent("allowPlainHTTP")))
    }

    fn weak_password(&self) -> Option<Problem> {
        use Password::{Own, Public, Unread};
        let [source, target] = self.clusters.each_ref().map(|it| meta::name(&it.metadata));
        let is_allowed = self.repository.spec.allow_public_password;
        let unchecked = |cluster: &str, why: &Cause, namespace: &str| {
            let fact = format!("Cannot check Velero's repository password on cluster {cluster}");
            let problem = Problem::new(fact, why.clone());
            if why.kind != CauseKind::Forbidden {
                return problem;
            }
            problem.run(grant("testudo-access.yaml", cluster, namespace))
        };
        match self.passwords.as_ref()? {
            [Public, _] if !is_allowed => Some(
                Problem::new(
                    "Whoever can read the bucket could read the volumes",
                    format!("Velero on cluster {source} has the publicly known repository password"),
                )
                .advise(format!(
                    "Store a password of your own in its Secret {PASSWORD_SECRET} on both clusters. If Velero already has volume backups, that makes them unreadable; you can accept the risk instead"
                ))
                .run(self.consent("allowPublicPassword")),
            ),
            [Unread(why, namespace), _] if !is_allowed => Some(unchecked(source, why, namespace)),
            [Unread(..), _] | [_, Unread(..)] | [Public, Public] => None,
            [Own(one), Own(other)] if one == other => None,
            _ => Some(
                Problem::new(
                    format!("Cluster {target} could not restore the volumes"),
                    format!("its Velero has another repository password than that of {source}"),
                )
                .advise(format!("Store the same one in the Secret {PASSWORD_SECRET} on both")),
            ),
        }
    }

    fn consent(&self, field: &str) -> String {
        let (namespace, name) = meta::namespace_and_name(&self.repository.metadata);
        format!(
            r#"kubectl -n {namespace} patch storagerepository {name} --type merge -p '{{"spec":{{"{field}":true}}}}'"#
        )
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn destination(endpoint: &str, passwords: Option<[Password; 2]>) -> Destination {
        let mut repository = StorageRepository::new("s3", Default::default());
        repository.spec.endpoint = endpoint.into();
        Destination {
            repository,
            clusters: ["east", "west"].map(|name| Cluster::new(name, Default::default())),
            passwords,
        }
    }

    fn refusal(destination: &Destination) -> Option<&'static str> {
        destination.check().err().map(|it| it.reason)
    }

    #[test]
    fn plain_http_needs_consent_also_if_only_one_site_uses_it() {
        let mut secure = destination("https://s3", None);
        assert_eq!(refusal(&secure), None);
        let install = secure.clusters[1]
            .spec
            .velero_install
            .get_or_insert_default();
        install.bsl_endpoint = Some("http://s3".into());
        for mut plain in [secure, destination("HTTP://s3", None)] {
            assert_eq!(refusal(&plain), Some(PLAIN_HTTP));
            plain.repository.spec.allow_plain_http = true;
            assert_eq!(refusal(&plain), None);
        }
    }

    #[test]
    fn a_public_or_unread_password_needs_consent_and_different_ones_are_refused() {
        let of =
            |stored: &str| Password::of(Some(&json!({"data": {"repository-password": stored}})));
        let unread = || Password::Unread(Cause::new(CauseKind::Forbidden, "no"), "velero".into());
        for (passwords, unasked, with_consent) in [
            ([of("YQ=="), of("YQ==")], true, true),
            ([of(PUBLIC_PASSWORD), Password::of(None)], false, true),
            ([unread(), unread()], false, true),
            ([of("YQ=="), of("Yg==")], false, false),
            ([of("YQ=="), of(PUBLIC_PASSWORD)], false, false),
        ] {
            let mut destination = destination("https://s3", Some(passwords));
            assert_eq!(refusal(&destination).is_none(), unasked, "{destination:?}");
            destination.repository.spec.allow_public_password = true;
            assert_eq!(
                refusal(&destination).is_none(),
                with_consent,
                "{destination:?}"
            );
        }
    }
}
