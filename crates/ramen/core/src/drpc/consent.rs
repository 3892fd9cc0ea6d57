//! The condition ConsentNeeded, from which plans and tools learn that a failover waits only for the user.

use farshore_ramen_api::Action;
use farshore_ramen_api::conditions::CONSENT_NEEDED;

use super::{Outcome, Pass};

/// It follows from the command that the wait proposes, so no place that asks for the consent can forget it.
pub(super) fn report(pass: &mut Pass, outcome: &Outcome) {
    let o = pass.o;
    let consent = Some(o.accept_loss_on(o.drpc.spec.target()));
    match outcome {
        Err(wait)
            if o.drpc.spec.action == Some(Action::Failover) && wait.problem.command == consent =>
        {
            pass.report
                .set(CONSENT_NEEDED, true, "DataLoss", wait.problem.clone());
        }
        _ => pass.report.remove(CONSENT_NEEDED),
    }
}
