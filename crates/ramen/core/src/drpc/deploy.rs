//! The first deployment, and joining a global group.

use farshore_common::meta::{self, label, path};
use farshore_common::{Cause, ObjectRef, Problem, conditions};

use farshore_common::words::{list, list_by};
use farshore_ramen_api::conditions::VALIDATED;
use farshore_ramen_api::meta::{global_vgr, labels};
use farshore_ramen_api::vrg::Role;
use farshore_ramen_api::{Action, DRPlacementControl};
use serde_json::json;

use super::{Observed, Outcome, Pass, Site, Step, delete, namespaces, refused, routine};

/// The group that a VRG has found its PVCs to be in.
fn reported(o: &Observed) -> Option<(&Site, &str)> {
    o.sites.iter().find_map(|site| {
        Some((
            site,
            label(&site.view.present()?.metadata, labels::GLOBAL_VGR),
        ))
        .filter(|(_, group)| !group.is_empty())
    })
}

/// The group that a DRPC without the label is about to join, as far as anybody can tell.
pub(super) fn expected_group(o: &Observed) -> Option<String> {
    let refused = o
        .status()
        .map(|status| status.refused_by_group.as_str())
        .filter(|group| !group.is_empty());
    if let Some(group) = refused.or(reported(o).map(|(_, group)| group)) {
        return Some(group.into());
    }
    // Before there is a VRG it is known only where the policy leaves no choice.
    let classes = &o.policy.as_ref()?.status.as_ref()?.peer_classes;
    let id = &classes
        .first()
        .filter(|_| o.primary().is_none())?
        .group_replication_id;
    classes
        .iter()
        .all(|class| class.global && class.group_replication_id == *id)
        .then(|| global_vgr(id))
}

/// Fails if the group is primary on another cluster. Its volumes cannot be written here, and a primary VRG would block
/// the group's next move.
fn is_with_group(o: &Observed, cluster: &str) -> Outcome {
    if let Some(peer) = o.peers.iter().find(|peer| !peer.deleted && peer.vacating) {
        let cause = format!("DRPC {} of its storage group is being relocated", peer.path);
        let problem = Problem::new("The application is not protected yet", cause)
            .advise("It can join on the cluster that the group relocates to")
            .run("kubectl describe drglobalgroup");
        return refused("Waiting", problem);
    }
    let elsewhere: Vec<_> = o
        .peers
        .iter()
        .filter(|peer| {
            !peer.deleted
                && peer
                    .primary
                    .as_ref()
                    .is_some_and(|primary| primary != cluster)
        })
        .collect();
    let (Some(first), Some(group)) = (elsewhere.first(), expected_group(o)) else {
        return Ok(());
    };
    let by = format!(
        "its storage belongs to group {group}, which is primary on {} (DRPC {})",
        first.primary.as_deref().unwrap_or_default(),
        list_by(&elsewhere, |peer| peer.path.clone())
    );
    let problem = Problem::new(format!("The application cannot be protected on {cluster}"), by)
.advise("Relocate the group here, or deploy the application there and set spec.preferredCluster to that cluster")
.run(format!("kubectl describe drglobalgroup {group}"));
    refused("WrongCluster", problem)
}

/// Copies the group's label from the VRG.
pub(super) fn join(pass: &mut Pass) -> Outcome {
    let o = pass.o;
    let (None, Some((site, group)), Some(primary)) = (o.group(), reported(o), &pass.status.primary)
    else {
        return Ok(());
    };
    // One whose volumes were primary is a member, wherever the others have gone meanwhile.
    let was_member = primary.action.is_some() || site.reports(Role::Primary);
    if let (false, Err(refusal)) = (was_member, is_with_group(o, &primary.cluster)) {
        pass.status.refused_by_group = group.into();
        pass.status.primary = None;
        return Err(refusal);
    }
    pass.steps.push(Step::PatchMetadata(
        json!({"labels": {labels::GLOBAL_VGR: group}}),
    ));
    // Without the label an action would skip the consensus.
    if !o.moves_from(primary) {
        return Ok(());
    }
    let wait = Problem::new(format!("Joining group {group}"), "its label is not set yet");
    routine(true, refused("Initiating", wait))
}

pub(super) fn run(pass: &mut Pass) -> Outcome {
    let o = pass.o;
    let target = o.drpc.spec.target();
    let was_refused = !pass.status.refused_by_group.is_empty();
    let withdrawn = if was_refused {
        delete::withdraw(pass)
    } else {
        Ok(())
    };
    if let Some(problem) = obstacle(o, target) {
        return refused("Error", problem);
    }
    is_with_group(o, target)?;
    withdrawn?;
    pass.status.refused_by_group.clear();
    pass.promote(target, o.drpc.spec.action);
    Ok(())
}

/// What prevents the first deployment.
fn obstacle(o: &Observed, target: &str) -> Option<Problem> {
    let (spec, policy) = (&o.drpc.spec, o.policy.as_ref()?);
    let name = meta::name(&policy.metadata);
    let is_validated =
        (policy.status.iter()).any(|it| conditions::is_true(&it.conditions, VALIDATED));
    let fact = "The application is not protected";
    let of_policy = |why: String| {
        Problem::new(
            fact,
            Cause::from(why).about(ObjectRef::new("DRPolicy", "", name)),
        )
    };
    let first = "For a first deployment, remove spec.action";
    let elsewhere: Vec<String> = o
        .placement
        .active()
        .into_iter()
        .filter(|cluster| cluster != target)
        .collect();
    let from_store =
        spec.action == Some(Action::Failover) && o.drpc.accepts_loss_on(target) && !spec.dry_run;
    Some(if spec.action == Some(Action::Failover) && !from_store {
        Problem::new(fact, "no cluster has a VRG to fail over")
            .advise(first)
            .advise(format!(
                "To start on whatever data {target} has, accept the data loss"
            ))
            .run(o.accept_loss_on(target))
    } else if spec.action == Some(Action::Relocate) {
        o.invalid(fact, "no VRG exists to relocate").advise(first)
    } else if target.is_empty() {
        o.invalid(fact, "PreferredCluster not set")
    } else if o.site(target).is_none_or(Site::is_retired) {
        of_policy(format!(
            "spec.preferredCluster {target} is not an active cluster of DRPolicy {name}"
        ))
    } else if policy.metadata.deletion_timestamp.is_some() {
        of_policy(format!("drPolicy '{name}' referred by the DRPC is deleted"))
    } else if !is_validated {
        of_policy(format!("DRPolicy {name} is not Validated"))
    } else if !elsewhere.is_empty() && !from_store {
        let cause = format!(
            "it is placed on {}, and deploying it on spec.preferredCluster {target} would leave its data behind",
            list(&elsewhere)
        );
        o.invalid(fact, cause)
    } else {
        let (other, _) = o.neighbours.iter().find(|(other, clusters)| {
            competes(o, other) && clusters.iter().any(|cluster| o.site(cluster).is_some())
        })?;
        let cause = format!(
            "drpc: {} and drpc: {} protect common resources from the same namespace",
            path(&o.drpc.metadata),
            path(&other.metadata)
        );
        Problem::new(fact, cause).run("kubectl get drpc -A")
    })
}

/// Whether another DRPC protects one of the same namespaces, and came first.
fn competes(o: &Observed, other: &DRPlacementControl) -> bool {
    let first = other.primary().is_some() || crate::is_older(&other.metadata, &o.drpc.metadata);
    first
        && other.metadata.uid != o.drpc.metadata.uid
        && namespaces::of(other)
            .iter()
            .any(|namespace| namespaces::of(&o.drpc).contains(namespace))
}
