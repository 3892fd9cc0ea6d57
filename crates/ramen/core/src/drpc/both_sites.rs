//! The condition RunsOnBothSites. A site that returns after a failover starts the application again, and clients may reach it.

use farshore_common::Problem;
use farshore_common::conditions::{self, Truth};
use farshore_ramen_api::conditions::{RUNS_ON_BOTH_SITES, STILL_RUNNING};
use farshore_ramen_api::drpc::Stage;

use super::{Pass, converge};

pub(super) fn report(pass: &mut Pass) {
    match verdict(pass) {
        Some((truth, problem)) => {
            pass.report
                .set(RUNS_ON_BOTH_SITES, truth, STILL_RUNNING, problem);
        }
        None => pass.report.remove(RUNS_ON_BOTH_SITES),
    }
}

fn verdict(pass: &Pass) -> Option<(Truth, Problem)> {
    let (o, primary) = (pass.o, pass.status.primary.as_ref()?);
    let (home, former) = o.pair(&primary.cluster)?;
    if primary.stage != Stage::Placed || former.is_retired() {
        return None;
    }
    let both = format!("{} and {}", home.name, former.name);
    // What was seen running is not known to have stopped.
    if let Some(unread) = [former, home]
        .into_iter()
        .find(|it| it.view.unknown().is_some())
    {
        conditions::get(&pass.report.conditions, RUNS_ON_BOTH_SITES)?;
        let fact = format!("The application may still run on both {both}");
        return Some((Truth::Unknown, Problem::new(fact, unread.unready())));
    }
    let cause = former.quote(former.condition(STILL_RUNNING)?);
    let advice = format!("Keep clients away from {}", former.name);
    let removal = if converge::is_by_hand(o) {
        "Remove the application from that cluster"
    } else {
        "GitOps must remove the application from that cluster"
    };
    let problem = Problem::new(format!("The application runs on both {both}"), cause);
    Some((Truth::True, problem.advise(advice).advise(removal)))
}
