//! Events of a reconcile: transitions, and what was written.

use farshore_common::conditions::{self, Truth};
use farshore_common::{Note, words};
use farshore_site_recovery_api::conditions::zone as types;

use super::super::certificate::{self, Certificate, Done, Service};
use super::{Crds, NewCondition, Writer};

impl Writer<'_> {
    /// Tells of transitions only.
    pub(super) fn notes(
        &self,
        validated: &NewCondition,
        ready: &NewCondition,
        warnings: &[(&'static str, NewCondition)],
    ) -> Vec<Note> {
        let mut notes = Vec::new();
        let warnings = warnings.iter().filter(|(_, c)| c.truth == Truth::False);
        let main = [
            (types::CLUSTERS_VALIDATED, validated),
            (types::READY, ready),
        ];
        for (type_, condition) in main.into_iter().chain(warnings.map(|(t, c)| (*t, c))) {
            let before = conditions::get(&self.old.conditions, type_);
            let changed = before.is_none_or(|c| {
                c.status != condition.truth.as_str() || c.reason != condition.reason
            });
            let fresh = !notes.iter().any(|n: &Note| n.reason == condition.reason);
            if changed && fresh {
                let waits =
                    [types::ROLLOUT_PENDING, types::RENEWING].contains(&condition.reason.as_str());
                notes.push(Note {
                    warning: condition.truth != Truth::True && !waits,
                    reason: condition.reason.clone(),
                    message: condition.message.clone(),
                });
            }
        }
        notes
    }

    /// Tells what was written of certificates.
    pub(super) fn issued(&self) -> Vec<Note> {
        let told = self
            .outcomes
            .certificates
            .iter()
            .filter_map(|(site, certificate)| {
                let (Certificate::Good { until, done } | Certificate::Renewing { until, done }) =
                    certificate
                else {
                    return None;
                };
                let secret = format!(
                    "Secret {}/{} of {site}",
                    Service::of(site, self.observed.namespace()).namespace,
                    certificate::SECRET
                );
                let until = words::moment(*until);
                Some(match done.as_ref()? {
                    Done::Issued(why) => Note::normal(
                        "WebhookCertificateIssued",
                        format!("Issued a webhook certificate in {secret}, valid until {until}: {why}."),
                    ),
                    Done::Staged(why) => Note::normal(
                        "WebhookCertificateStaged",
                        format!("Staged the next webhook certificate in {secret}: {why}. It is served once it is trusted."),
                    ),
                    Done::Switched => Note::normal(
                        "WebhookCertificateRenewed",
                        format!("Renewed the webhook certificate in {secret}. It is valid until {until}."),
                    ),
                })
            });
        told.collect()
    }

    pub(super) fn reverted(&self) -> Vec<Note> {
        let told = self
            .outcomes
            .crds
            .iter()
            .filter_map(|(site, crds)| match crds {
                Crds::Applied(names) if !names.is_empty() => Some(Note::warning(
                    "CRDReverted",
                    format!(
                        "Reverted {} on {site} to the shipped version: {}. Change CRDs only by upgrading Farshore.",
                        words::count(names.len(), "CustomResourceDefinition"),
                        words::list(names)
                    ),
                )),
                _ => None,
            });
        told.collect()
    }
}
