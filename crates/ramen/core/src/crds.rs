//! Whether the installed CRDs keep what the operators write. Helm never replaces a CRD, so it may be RamenDR's, or that
//! of an earlier release.

use farshore_common::conditions::{self, Truth};
use farshore_common::crds::dropped_fields;
use farshore_common::object::name;
use farshore_common::words::list;
use farshore_common::{Problem, Seen};
use farshore_ramen_api::conditions::{
    AVAILABLE, CRD_CURRENT, CRD_MISMATCH, PEER_READY, PROCESSED, PROTECTED, VALIDATED,
};
use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use serde_json::Value;

use crate::report::Report;

/// One of our CRDs.
pub struct Wanted {
    /// As the chart has it.
    pub whole: Value,
    /// The part without which no decision is safe; null if there is none.
    pub essential: Value,
}

/// What is wrong with the CRDs of a cluster.
#[derive(Clone, Debug, PartialEq)]
pub struct Mismatch {
    truth: Truth,
    reason: &'static str,
    /// The CRDs, what they lack, and what to apply.
    pub message: String,
}

impl Mismatch {
    /// Whether nothing may be reconciled.
    pub fn pauses(&self) -> bool {
        self.reason == CRD_MISMATCH
    }
}

/// Compares the CRDs of a chart with those that are installed. Unknown stands for a role that may not read them.
pub fn compare(chart: &str, all: &[(&Wanted, Seen<Value>)]) -> Option<Mismatch> {
    let lacking = |part: fn(&Wanted) -> &Value| {
        let of = |(wanted, seen): &(&Wanted, Seen<Value>)| {
            let (wanted, crd) = (part(wanted), name(&wanted.whole));
            match seen {
                Seen::Absent if !wanted.is_null() => Some(format!("CRD {crd} is not installed")),
                Seen::Present(installed) => {
                    let fields = dropped_fields(wanted, installed);
                    (!fields.is_empty()).then(|| format!("CRD {crd} lacks {}", list(&fields)))
                }
                _ => None,
            }
        };
        let each: Vec<String> = all.iter().filter_map(of).collect();
        (!each.is_empty()).then(|| each.join("; "))
    };
    let found = |reason, fact, cause| Mismatch {
        truth: Truth::False,
        reason,
        message: Problem::new(fact, cause)
            .advise("Helm does not replace CRDs")
            .run(format!(
                "kubectl apply --server-side --force-conflicts -f charts/{chart}/crds"
            ))
            .into(),
    };
    if let Some(cause) = lacking(|wanted| &wanted.essential) {
        return Some(found(CRD_MISMATCH, "Reconciliation is paused", cause));
    }
    if let Some(cause) = lacking(|wanted| &wanted.whole) {
        return Some(found(
            "Outdated",
            "Features of this release are unavailable",
            cause,
        ));
    }
    let cause = all.iter().find_map(|(_, seen)| seen.unknown())?;
    Some(Mismatch {
        truth: Truth::Unknown,
        reason: "Forbidden",
        message: Problem::new("The CRDs cannot be checked", cause.clone())
            .advise(format!(
                "Upgrade the Helm release of {chart}, which grants the permission"
            ))
            .into(),
    })
}

/// The conditions that an object of this kind must have, if they differ from those that it has.
pub fn conditions(
    mismatch: Option<&Mismatch>,
    kind: &str,
    old: &[Condition],
    generation: Option<i64>,
    now: Timestamp,
) -> Option<Vec<Condition>> {
    let mut report = Report::new(old, generation, now);
    let Some(mismatch) = mismatch else {
        report.remove(CRD_CURRENT);
        return (report.conditions != old).then_some(report.conditions);
    };
    let (reason, message) = (mismatch.reason, &mismatch.message);
    let is_drpc = kind == "DRPlacementControl";
    // Printer columns rely on the order of a DRPC's conditions, so its first decision comes first.
    if is_drpc && old.is_empty() && !mismatch.pauses() {
        return None;
    }
    if mismatch.pauses() {
        let shown = match kind {
            _ if is_drpc => {
                report.init(AVAILABLE, Truth::Unknown, reason, message);
                report.init(PEER_READY, Truth::Unknown, reason, message);
                Some(PROTECTED)
            }
            "DRClusterConfig" => Some(PROCESSED),
            // One that is True must last: while a cluster is unreachable it could not become True again.
            "DRCluster" | "DRPolicy" if !conditions::is_true(old, VALIDATED) => Some(VALIDATED),
            _ => None,
        };
        if let Some(type_) = shown {
            report.set(type_, false, reason, message);
        }
    }
    report.set(CRD_CURRENT, mismatch.truth, reason, message);
    (report.conditions != old).then_some(report.conditions)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn wanted() -> Wanted {
        let mut all = farshore_ramen_api::crds::hub().into_iter();
        let whole = json!(all.find(|crd| crd.spec.names.kind == "DRPlacementControl"));
        let essential = removed(&whole, "status.lastKubeObjectProtectionTime");
        Wanted { whole, essential }
    }

    fn removed(crd: &Value, path: &str) -> Value {
        let (mut crd, pointer) = (
            crd.clone(),
            path.replace('.', "/properties/").replace("[]", "/items"),
        );
        let (parent, field) = pointer.rsplit_once('/').unwrap();
        let parent = format!("/spec/versions/0/schema/openAPIV3Schema/properties/{parent}");
        crd.pointer_mut(&parent)
            .and_then(Value::as_object_mut)
            .unwrap()
            .remove(field);
        crd
    }

    fn without(path: &str) -> Option<Mismatch> {
        let wanted = wanted();
        let installed = removed(&wanted.whole, path);
        compare("ramen-hub", &[(&wanted, Seen::Present(installed))])
    }

    #[test]
    fn a_released_field_pauses_and_a_later_one_is_only_named() {
        assert_eq!(without("status.none"), None);
        // Its parent keeps unknown fields, as in release 0.1.0.
        assert_eq!(without("spec.kubeObjectProtection.recipeRef"), None);
        for (path, pauses) in [
            ("status.primary", true),
            ("status.primary.epoch", true),
            ("status.requiredMaintenanceModes[].targetID", true),
            ("spec.protectedNamespaces", true),
            ("status.lastKubeObjectProtectionTime", false),
        ] {
            let found = without(path).unwrap();
            let lacks = format!(
                "CRD drplacementcontrols.ramendr.openshift.io lacks {}.",
                path.replace("[]", "")
            );
            assert!(found.message.contains(&lacks), "{}", found.message);
            assert!(found.message.ends_with("-f charts/ramen-hub/crds"));
            assert_eq!(found.pauses(), pauses, "{path}");
        }
    }

    #[test]
    fn a_role_that_may_not_read_crds_pauses_nothing() {
        let found = compare(
            "ramen-hub",
            &[(&wanted(), Seen::Unknown("forbidden".into()))],
        )
        .unwrap();
        assert_eq!((found.pauses(), found.truth), (false, Truth::Unknown));
    }

    #[test]
    fn the_conditions_are_written_once_and_in_their_order() {
        let paused = without("status.primary");
        let after = |mismatch, old| {
            conditions(
                mismatch,
                "DRPlacementControl",
                old,
                Some(1),
                Timestamp::UNIX_EPOCH,
            )
        };
        let set = after(paused.as_ref(), &[]).unwrap();
        let types: Vec<&str> = set.iter().map(|c| c.type_.as_str()).collect();
        assert_eq!(types, [AVAILABLE, PEER_READY, PROTECTED, CRD_CURRENT]);
        assert_eq!(after(paused.as_ref(), &set), None);
        assert_eq!(after(None, &set).unwrap(), set[..3]);
    }
}
