//! Judges zones, clusters, stores and policies by what their operators report.

use std::collections::BTreeSet;

use farshore_common::object::{items, name, text};
use farshore_site_recovery_api::conditions::zone::{
    DEVICE_DISCOVERY_SAFE, HIGH_LATENCY, LINK_HEALTHY, PERMISSIONS_COMPLETE, READY,
};
use jiff::Timestamp;
use serde_json::Value;

use super::super::finding::{Check, Finding, Outcome};
use super::super::read::all;
use super::observe::{Observed, SETTINGS};
use crate::install::component::Component;
use crate::install::health::{self, Health};
use crate::install::rollout::condition;

/// Conditions that are a warning while they are True. `TokenExpiring` is reported with the credential.
const WARNINGS: [&str; 4] = [
    "NodeAgentDegraded",
    "VeleroVersionLimited",
    "VeleroVersionUntested",
    "QuotaExceeded",
];

pub fn judge(seen: &Observed) -> Vec<Finding> {
    let mut findings = Vec::new();
    for ((component, kind, plural), list) in SETTINGS.into_iter().zip(&seen.settings) {
        let check = seen.place.check(check_of(kind));
        findings.extend(list.unknown().map(|cause| check.unread(plural, cause)));
        // Without its operator an object's status is stale, and the operator is the one cause.
        if seen.operator(component).is_none() {
            continue;
        }
        if list.present().is_some_and(Vec::is_empty) {
            findings.extend(
                first_step(component, kind)
                    .map(|fix| check.warning(format!("the hub has no {kind} yet"), fix)),
            );
        }
        for object in all(list) {
            let group = component.package().group().unwrap_or_default();
            let judge = Judge {
                seen,
                check,
                title: format!("{kind} {}", name(object)),
                describe: seen.place.describe(&format!("{plural}.{group}"), object),
            };
            findings.extend(judge.object(kind, object));
        }
    }
    findings
}

/// One warning for each outdated role on a site. All engines report that in a condition of the same type.
pub fn roles(seen: &Observed) -> Vec<Finding> {
    let (mut findings, mut reported) = (Vec::new(), BTreeSet::new());
    for ((component, kind, plural), list) in SETTINGS.into_iter().zip(&seen.settings) {
        for object in all(list) {
            let found = condition(object, PERMISSIONS_COMPLETE);
            let why = text(&found["message"]);
            // Plans that share a credential report the same.
            if found["status"] == "False" && reported.insert(why) {
                let group = component.package().group().unwrap_or_default();
                findings.push(seen.place.check("role").told(
                    Outcome::Warning,
                    &format!("{kind} {}: {why}", name(object)),
                    seen.place.describe(&format!("{plural}.{group}"), object),
                ));
            }
        }
    }
    findings
}

fn check_of(kind: &str) -> &'static str {
    match kind {
        "ProtectionZone" => "zone",
        "Cluster" | "DRCluster" => "cluster",
        "StorageRepository" => "store",
        _ => "policy",
    }
}

fn first_step(component: Component, kind: &str) -> Option<&'static str> {
    Some(match (component, kind) {
        (Component::SiteRecovery, _) => {
            "Repeat `kubectl dr install site-recovery` with --zone NAME --site PRIMARY --site STANDBY"
        }
        (Component::Testudo, "Cluster") => {
            "Register both clusters. Run: kubectl dr install testudo --site PRIMARY --site STANDBY --grant-access"
        }
        (Component::Testudo, "StorageRepository") => {
            "Register the bucket: docs/install/testudo.md#6-register-the-bucket-and-pair-the-clusters"
        }
        (Component::Ramen, "DRCluster") => "Register both clusters: docs/ramen/protect.md",
        _ => return None,
    })
}

struct Judge<'a> {
    seen: &'a Observed,
    check: Check<'a>,
    title: String,
    describe: String,
}

impl Judge<'_> {
    fn object(&self, kind: &str, object: &Value) -> Vec<Finding> {
        let title = &self.title;
        let state = match health::of(kind, object) {
            None => return Vec::new(),
            Some(Health::Ready) => {
                let store = object["spec"]["s3ProfileName"]
                    .as_str()
                    .map(|store| format!(", with the store {store}"));
                self.check
                    .passed(format!("{title} is ready{}", store.unwrap_or_default()))
            }
            Some(Health::Pending) => self.told(
                self.check,
                Outcome::Unknown,
                "its operator has not judged it yet",
            ),
            Some(Health::NotReady(why)) => self.told(self.check, Outcome::Failed, &why),
        };
        // The other conditions of an object that is not ready repeat its cause.
        if state.is_problem() {
            return vec![state];
        }
        let is_zone = kind == "ProtectionZone";
        let warnings =
            items(&object["status"]["conditions"]).filter(|it| match text(&it["type"]) {
                READY | LINK_HEALTHY | PERMISSIONS_COMPLETE => false,
                DEVICE_DISCOVERY_SAFE => it["status"] != "True",
                _ if is_zone => it["status"] == "False",
                other => WARNINGS.contains(&other) && it["status"] == "True",
            });
        let mut findings = vec![state];
        findings.extend(
            warnings.map(|it| self.told(self.check, Outcome::Warning, text(&it["message"]))),
        );
        if is_zone {
            findings.push(self.link(condition(object, LINK_HEALTHY)));
            findings.extend(
                items(&object["status"]["webhookCertificates"])
                    .filter_map(|it| self.certificate(it)),
            );
        }
        findings
    }

    fn told(&self, check: Check<'_>, result: Outcome, message: &str) -> Finding {
        let message = format!("{}: {message}", self.title);
        check.told(result, &message, self.describe.clone())
    }

    fn link(&self, link: &Value) -> Finding {
        let result = match text(&link["status"]) {
            "True" => Outcome::Passed,
            "False" if link["reason"] == HIGH_LATENCY => Outcome::Warning,
            "False" => Outcome::Failed,
            _ => Outcome::Unknown,
        };
        let message = link["message"]
            .as_str()
            .unwrap_or("the link is not measured yet");
        self.told(self.seen.place.check("link"), result, message)
    }

    fn certificate(&self, certificate: &Value) -> Option<Finding> {
        let end: Timestamp = text(&certificate["notAfter"]).parse().ok()?;
        let message = format!(
            "the webhook certificate of {} expired at {end}",
            text(&certificate["cluster"])
        );
        (end < self.seen.now)
            .then(|| self.told(self.seen.place.check("webhook"), Outcome::Failed, &message))
    }
}
