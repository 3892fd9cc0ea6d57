//! The conditions Cancelled and DataLossAccepted. Every action ends with the same phase and progression, so only these
//! distinguish one that did not recover the application with its data.

use farshore_common::conditions;
use farshore_ramen_api::Action;
use farshore_ramen_api::conditions::{CANCELLED, DATA_LOSS_ACCEPTED};
use farshore_ramen_api::drpc::Stage;

use super::{Pass, describe_action};

/// Updates them for the spec. `status.observedAction` must still be the earlier request.
pub(super) fn update(pass: &mut Pass) {
    let (o, home) = (pass.o, pass.last_placed().to_owned());
    let Some(primary) = o.primary() else {
        return;
    };
    if home.is_empty() || o.drpc.metadata.deletion_timestamp.is_some() {
        return;
    }
    for type_ in [CANCELLED, DATA_LOSS_ACCEPTED] {
        if let Some(said) = conditions::get(&pass.report.conditions, type_).cloned() {
            pass.report.set(type_, true, &said.reason, said.message);
        }
    }
    let (spec, earlier) = (&o.drpc.spec, &pass.status.observed_action);
    if earlier.is_empty() || *earlier == describe_action(spec.action, spec.target()) {
        return;
    }
    let is_under_way = primary.cluster != home || primary.stage == Stage::Vacating;
    let staying = [None, Some(Action::Failover), Some(Action::Relocate)];
    let was_leaving = !staying
        .into_iter()
        .any(|action| *earlier == describe_action(action, &home));
    match spec.action {
        Some(_) if spec.target() != home => pass.report.remove(CANCELLED),
        // Removing the action only pauses a failover.
        None if is_under_way => {}
        _ if was_leaving || is_under_way => {
            let message =
                format!("The last action was cancelled. The application stays on {home}.");
            pass.report.set(CANCELLED, true, CANCELLED, message);
        }
        _ => {}
    }
}

/// Records how an action is placing the application on a cluster.
pub(super) fn placing_on(pass: &mut Pass, cluster: &str) {
    if pass.last_placed() != cluster {
        pass.report.remove(CANCELLED);
    }
    if !pass.o.drpc.accepts_loss_on(cluster) {
        return pass.report.remove(DATA_LOSS_ACCEPTED);
    }
    let message =
        format!("The application was placed on {cluster} although its data may be old or missing.");
    pass.report
        .set(DATA_LOSS_ACCEPTED, true, DATA_LOSS_ACCEPTED, message);
}
