//! Whether CRDs that RamenDR or OLM owns keep what the operators write. The operators apply all others themselves.

use farshore_common::Problem;
use farshore_common::conditions::{self, Truth};
use farshore_common::object::items;
use farshore_ramen_api::conditions::{
    AVAILABLE, CRD_CURRENT, CRD_MISMATCH, PEER_READY, PROCESSED, PROTECTED, VALIDATED,
};
use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use serde_json::Value;

use crate::report::Report;

/// Whether an installed CRD has RamenDR's schema, whose generator lists `apiVersion` as a field. Labels and annotations would
/// not tell: they stay when a takeover applies our CRD over RamenDR's.
pub fn is_ramendrs(crd: &Value) -> bool {
    let mut versions = items(&crd["spec"]["versions"]);
    versions.any(|it| it["schema"]["openAPIV3Schema"]["properties"]["apiVersion"].is_object())
}

/// What is wrong with the CRDs of a cluster.
#[derive(Clone, Debug, PartialEq)]
pub struct Mismatch {
    /// Whether nothing may be reconciled.
    pub pauses: bool,
    /// The CRDs, what they lack, and what to apply.
    pub message: String,
}

impl Mismatch {
    /// From the clauses about the outdated CRDs of a chart: those without which no decision is safe, and the others.
    pub fn new(chart: &str, essential: &[String], others: &[String]) -> Option<Self> {
        let (fact, outdated) = match (essential, others) {
            ([], []) => return None,
            ([], _) => ("Some features are unavailable", others),
            _ => ("Reconciliation is paused", essential),
        };
        let problem = Problem::new(fact, outdated.join("; "))
            .advise("The operator does not replace a CRD of RamenDR or OLM")
            .run(format!(
                "kubectl apply --server-side --force-conflicts -f charts/{chart}/crds"
            ));
        Some(Self {
            pauses: !essential.is_empty(),
            message: problem.into(),
        })
    }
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
    let reason = if mismatch.pauses {
        CRD_MISMATCH
    } else {
        "Outdated"
    };
    let message = &mismatch.message;
    let is_drpc = kind == "DRPlacementControl";
    // Printer columns rely on the order of a DRPC's conditions, so its first decision comes first.
    if is_drpc && old.is_empty() && !mismatch.pauses {
        return None;
    }
    if mismatch.pauses {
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
    report.set(CRD_CURRENT, false, reason, message);
    (report.conditions != old).then_some(report.conditions)
}

#[cfg(test)]
mod tests {
    use farshore_ramen_api::crds;
    use serde_json::json;

    use super::*;

    fn lacking(field: &str) -> Vec<String> {
        vec![format!("CRD things lacks {field}")]
    }

    #[test]
    fn only_an_essential_crd_pauses() {
        assert_eq!(Mismatch::new("ramen-hub", &[], &[]), None);
        for (essential, pauses, field) in [(lacking("a"), true, "a"), (Vec::new(), false, "b")] {
            let found = Mismatch::new("ramen-hub", &essential, &lacking("b")).unwrap();
            assert_eq!(found.pauses, pauses);
            assert!(found.message.contains(&format!("lacks {field}.")));
            assert!(found.message.ends_with("-f charts/ramen-hub/crds"));
        }
    }

    #[test]
    fn none_of_our_crds_is_taken_for_ramendrs() {
        for crd in [crds::hub(), crds::cluster()].concat() {
            let mut crd = json!(crd);
            assert!(!is_ramendrs(&crd));
            let root = &mut crd["spec"]["versions"][0]["schema"]["openAPIV3Schema"];
            root["properties"]["apiVersion"] = json!({"type": "string"});
            assert!(is_ramendrs(&crd));
        }
    }

    #[test]
    fn the_conditions_are_written_once_and_in_their_order() {
        let paused = Mismatch::new("ramen-hub", &lacking("status.primary"), &[]);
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
