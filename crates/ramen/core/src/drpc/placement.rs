//! Where GitOps is told to deploy the application.

use farshore_common::converge::Write;
use farshore_common::object::{annotation, items, label, name, namespace, text};
use farshore_ramen_api::meta::{annotations, labels};
use serde_json::{Value, json};

use super::{Observed, is_namespace};
use crate::kinds::{Kind, PLACEMENT, PLACEMENT_DECISION, PLACEMENT_RULE};

/// Reason of a decision that keeps the application on a cluster that was failed over from. Were it removed before that
/// cluster's VRG is secondary, its PVCs would be deleted from under a primary.
const RETAINED: &str = "RetainedForFailover";

const NO_BACKUP: &str = "velero.io/exclude-from-backup";

/// What `spec.placementRef` names.
#[derive(Clone, Debug)]
pub enum Placement {
    /// Nothing: a person deploys the application.
    Manual,
    /// Something that does not exist.
    Missing,
    /// A Placement and its PlacementDecisions.
    Decided(Value, Vec<Value>),
    /// A PlacementRule.
    Rule(Value),
}

/// One cluster in a decision.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Entry {
    pub cluster: String,
    pub retained: bool,
}

impl Placement {
    pub(super) fn object(&self) -> Option<(Kind, &Value)> {
        match self {
            Self::Decided(placement, _) => Some((PLACEMENT, placement)),
            Self::Rule(rule) => Some((PLACEMENT_RULE, rule)),
            Self::Manual | Self::Missing => None,
        }
    }

    pub(super) fn entries(&self) -> Vec<Entry> {
        let holders = match self {
            Self::Decided(_, decisions) => &decisions[..],
            Self::Rule(rule) => std::slice::from_ref(rule),
            Self::Manual | Self::Missing => &[],
        };
        let all = holders
            .iter()
            .flat_map(|holder| items(&holder["status"]["decisions"]));
        all.map(|one| Entry {
            cluster: text(&one["clusterName"]).into(),
            retained: one["reason"] == RETAINED,
        })
        .collect()
    }

    /// The clusters that the application is meant to run on.
    pub(super) fn active(&self) -> Vec<String> {
        self.entries()
            .into_iter()
            .filter(|entry| !entry.retained)
            .map(|entry| entry.cluster)
            .collect()
    }

    /// Why Ramen cannot be its scheduler.
    pub(super) fn fault(&self) -> Option<String> {
        match self {
            Self::Decided(placement, _)
                if annotation(placement, annotations::SCHEDULING_DISABLED) != "true" =>
            {
                Some(format!(
                    "placement {} must be disabled in order for Ramen to be the scheduler; it lacks the annotation {}=true",
                    name(placement),
                    annotations::SCHEDULING_DISABLED
                ))
            }
            Self::Decided(placement, decisions) if decisions.len() > 1 => Some(format!(
                "placement {} has {} PlacementDecisions instead of one",
                name(placement),
                decisions.len()
            )),
            Self::Rule(rule) if rule["spec"]["schedulerName"] != "ramen" => Some(format!(
                "spec.schedulerName of PlacementRule {} is not ramen",
                name(rule)
            )),
            _ => None,
        }
    }

    /// Keeps a decision that the scheduler made out of the hub's backup. It would be restored without its status, and GitOps
    /// would remove the application.
    pub(super) fn exclude_from_backup(&self) -> Option<Write> {
        let Self::Decided(_, decisions) = self else {
            return None;
        };
        let decision = (decisions.first()).filter(|it| label(it, NO_BACKUP).is_empty())?;
        let patch = json!({"metadata": {"labels": {NO_BACKUP: "true"}}});
        Some(Write::patch(PLACEMENT_DECISION, decision, patch))
    }

    /// The next write towards these entries; None when it has them.
    pub(super) fn towards(&self, wanted: &[Entry]) -> Option<Write> {
        match self {
            Self::Manual | Self::Missing => None,
            _ if self.entries() == wanted => None,
            Self::Decided(placement, decisions) => Some(match decisions.first() {
                None => Write::create(PLACEMENT_DECISION, decision_of(placement)),
                Some(decision) => {
                    let one = |entry: &Entry| json!({"clusterName": entry.cluster, "reason": if entry.retained { RETAINED } else { &entry.cluster }});
                    Write::status(
                        PLACEMENT_DECISION,
                        decision,
                        json!({"decisions": Vec::from_iter(wanted.iter().map(one))}),
                    )
                }
            }),
            // A rule knows no retained entry: the old cluster stays in it until the new one takes its place.
            Self::Rule(rule) => {
                let active: Vec<Entry> = wanted
                    .iter()
                    .filter(|entry| !entry.retained)
                    .cloned()
                    .collect();
                let decisions: Vec<Value> = active.iter().map(|entry| json!({"clusterName": entry.cluster, "clusterNamespace": entry.cluster})).collect();
                let differs = active != self.entries() && (wanted.is_empty() || !active.is_empty());
                differs
                    .then(|| Write::status(PLACEMENT_RULE, rule, json!({"decisions": decisions})))
            }
        }
    }
}

fn decision_of(placement: &Value) -> Value {
    let owner = json!({"apiVersion": PLACEMENT.api_version, "kind": PLACEMENT.kind, "name": name(placement), "uid": placement["metadata"]["uid"], "controller": true});
    json!({"metadata": {
        "namespace": namespace(placement),
        "name": format!("{}-decision-1", name(placement)),
        "labels": {labels::PLACEMENT: name(placement), labels::CREATED_BY_RAMEN: "true", NO_BACKUP: "true"},
        "ownerReferences": [owner],
    }})
}

/// The namespace that an ApplicationSet deploys the application to. A Recipe runs commands there, so the author of a DRPC with
/// one has to name the namespace, for which admission asks a permission.
pub(super) fn deployed_to(o: &Observed) -> Option<&str> {
    if !json!(o.drpc.spec.kube_object_protection)["recipeRef"].is_null() {
        return None;
    }
    let (_, placement) = o.placement.object()?;
    let set = o.application_sets.iter().find(|set| {
        namespace(set) == namespace(placement) && follows(&set["spec"], name(placement))
    })?;
    let destination = &set["spec"]["template"]["spec"]["destination"];
    // A template cannot be resolved here.
    (destination["namespace"].as_str()).filter(|name| is_namespace(name))
}

/// Whether one of these generators, or one that they combine, reads the decisions of a Placement.
fn follows(holder: &Value, placement: &str) -> bool {
    items(&holder["generators"]).any(|generator| {
        let selector = &generator["clusterDecisionResource"]["labelSelector"];
        selector["matchLabels"][labels::PLACEMENT] == placement
            || follows(&generator["matrix"], placement)
            || follows(&generator["merge"], placement)
    })
}
