//! Protecting the application of a Placement with Ramen.

use std::collections::BTreeMap;

use farshore_common::names::derived;
use farshore_common::{LABEL_LIMIT, meta, object, spelling, words};
use farshore_ramen_api::meta::annotations::SCHEDULING_DISABLED;
use farshore_ramen_api::{DRPlacementControl, DRPolicy};
use kube::Resource;
use serde::de::IgnoredAny;
use serde_json::{Value, json};

use super::overlap;
use crate::board::objects::id;
use crate::board::rows::Engine;
use crate::propose::context::Context;
use crate::propose::proposal::{Blocker, BlockerKind, Proposal, Write};
use crate::propose::request::manifest;

/// A DRPlacementControl to create. The caller has checked that `namespace` is a name.
#[derive(Clone, Debug, Default)]
pub struct ProtectPlacement {
    pub namespace: String,
    pub name: String,
    /// None for the only DRPolicy.
    pub policy: Option<String>,
    /// The cluster that runs the application.
    pub source: Option<String>,
    /// Empty for all PVCs.
    pub pvc_labels: BTreeMap<String, String>,
}

impl ProtectPlacement {
    /// A DRPC's name is the value of labels, and a Placement's can be longer.
    fn drpc_name(&self) -> String {
        derived(&self.name, "", LABEL_LIMIT)
    }

    fn placement(&self, cx: &Context) -> Result<Value, Blocker> {
        let (namespace, name) = (&self.namespace, &self.name);
        let path = format!(
            "/apis/cluster.open-cluster-management.io/v1beta1/namespaces/{namespace}/placements"
        );
        let all: Vec<Value> = cx.answers.list(&path).map_err(|mut blocker| {
            if blocker.kind == BlockerKind::NotFound {
                blocker.message = "Open Cluster Management is not installed on this hub.".into();
            }
            blocker
        })?;
        object::find(&all, namespace, name).cloned().ok_or_else(|| {
            let choices = spelling::choices(name, all.iter().map(object::name));
            let why = format!("There is no Placement {namespace}/{name} on the hub {choices}.");
            Blocker::new(BlockerKind::NotFound, why)
        })
    }

    /// The names of the DRPolicy and of the source.
    fn policy_and_source<'a>(&'a self, cx: &Context<'a>) -> Result<(&'a str, &'a str), Blocker> {
        let given = self.policy.as_deref();
        if are_policies_forbidden(cx) {
            let policy = given.ok_or_else(|| {
                Blocker::invalid("policy", "You may not list DRPolicies, so name one.")
            })?;
            let source = self.source.as_deref().ok_or_else(|| {
                Blocker::invalid(
                    "sourceCluster",
                    "Name the cluster that runs the application.",
                )
            })?;
            return Ok((policy, source));
        }
        let all = cx.objects.all::<DRPolicy>();
        let meant =
            all.filter(|policy| given.is_none_or(|name| name == meta::name(&policy.metadata)));
        let [policy] = Vec::from_iter(meant)[..] else {
            let names = cx
                .objects
                .all::<DRPolicy>()
                .map(|policy| meta::name(&policy.metadata));
            let choices = spelling::choices(given.unwrap_or_default(), names);
            return Err(Blocker::invalid(
                "policy",
                format!("Choose the DRPolicy {choices}."),
            ));
        };
        let clusters = &policy.spec.dr_clusters;
        // No default: on the wrong cluster, Ramen would deploy the application a second time.
        match &self.source {
            Some(source) if clusters.contains(source) => Ok((meta::name(&policy.metadata), source)),
            _ => Err(Blocker::invalid(
                "sourceCluster",
                format!(
                    "Name the cluster that runs the application: one of {}.",
                    words::list(clusters)
                ),
            )),
        }
    }
}

/// DRPolicies have no namespace, so a team's role cannot show them.
fn are_policies_forbidden(cx: &Context) -> bool {
    if cx.objects.all::<DRPolicy>().next().is_some() {
        return false;
    }
    let listed = cx
        .answers
        .list::<IgnoredAny>(&DRPolicy::url_path(&(), None));
    listed.is_err_and(|blocker| blocker.kind == BlockerKind::Forbidden)
}

pub(in crate::propose) fn propose(cx: &Context, asked: &ProtectPlacement) -> Proposal {
    let (namespace, name) = (asked.namespace.as_str(), asked.name.as_str());
    let title = format!("Protect the application of Placement {namespace}/{name} with Ramen");
    let drpc = asked.drpc_name();
    let mut proposal = Proposal::new(&id::<DRPlacementControl>(namespace, &drpc), title);
    let (placement, (policy, source)) = match (asked.placement(cx), asked.policy_and_source(cx)) {
        (Ok(placement), Ok(chosen)) => (placement, chosen),
        (Err(blocker), _) | (_, Err(blocker)) => return proposal.blocked(blocker),
    };
    let which = if asked.pvc_labels.is_empty() {
        "all of its"
    } else {
        "the selected"
    };
    proposal.steps = vec![
        format!("Keep it placed on {source}. From now on, Ramen decides where it runs."),
        format!("Replicate {which} PVCs by DRPolicy {policy}."),
    ];
    proposal.warnings = vec!["The policy and the PVC selector cannot be changed later.".into()];
    if are_policies_forbidden(cx) {
        proposal.warnings.push(
            "You may not list DRPolicies, so the policy and the cluster are not checked.".into(),
        );
    }
    proposal
        .warnings
        .extend(overlap::warnings(cx.objects, &[namespace], Engine::Ramen));
    let spec = json!({
        "drPolicyRef": { "name": policy }, "placementRef": { "kind": "Placement", "name": name },
        "preferredCluster": source, "pvcSelector": { "matchLabels": asked.pvc_labels },
    });
    let metadata = json!({ "namespace": namespace, "name": drpc });
    let write = Write::Create(manifest::<DRPlacementControl>(metadata, spec));
    if object::annotation(&placement, SCHEDULING_DISABLED) == "true" {
        match cx.answers.dry_run(&write) {
            Ok(warnings) => proposal.warnings.extend(warnings),
            Err(blocker) => proposal.blockers.push(blocker),
        }
    } else {
        proposal.blockers.push(Blocker::conflict(format!(
            "Hand the Placement over to Ramen first. Run: kubectl -n {namespace} annotate placement {name} {SCHEDULING_DISABLED}=true"
        )));
    }
    proposal.writes.push(write);
    proposal
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::board::{Board, HubObjects};
    use crate::propose::{Answers, Question};

    #[test]
    fn a_policy_is_taken_as_named_only_from_a_user_who_may_not_list_them() {
        let asked = ProtectPlacement {
            policy: Some("pair".into()),
            source: Some("east".into()),
            ..ProtectPlacement::default()
        };
        let forbidden = Blocker::new(BlockerKind::Forbidden, "forbidden");
        for (listed, chosen) in [
            (Err(forbidden), Some(("pair", "east"))),
            (Ok(json!([])), None),
        ] {
            let mut answers = Answers::default();
            answers.answer(Question::List(DRPolicy::url_path(&(), None)), listed);
            let (objects, board) = (HubObjects::default(), Board::default());
            let cx = Context {
                objects: &objects,
                board: &board,
                answers: &answers,
                now: jiff::Timestamp::UNIX_EPOCH,
            };
            assert_eq!(asked.policy_and_source(&cx).ok(), chosen);
        }
    }

    #[test]
    fn the_drpc_has_the_name_of_its_placement_or_a_shortened_one() {
        let name_for = |name: &str| {
            let asked = ProtectPlacement {
                name: name.into(),
                ..ProtectPlacement::default()
            };
            asked.drpc_name()
        };
        let longest = "p".repeat(LABEL_LIMIT);
        assert_eq!(name_for(&longest), longest);
        let [one, two] = ["1", "2"].map(|end| name_for(&format!("{longest}{end}")));
        assert!(one.len() <= LABEL_LIMIT && one != two, "{one}");
    }
}
