//! The condition RunsOnBothSites. A site that returns after a failover starts the application again, and clients may reach it.

use farshore_common::Problem;
use farshore_ramen_api::conditions::{RUNS_ON_BOTH_SITES, STILL_RUNNING};
use farshore_ramen_api::drpc::Stage;

use super::{Pass, converge};

pub(super) fn report(pass: &mut Pass) {
    match problem(pass) {
        Some(problem) => pass
            .report
            .set(RUNS_ON_BOTH_SITES, true, STILL_RUNNING, problem),
        None => pass.report.remove(RUNS_ON_BOTH_SITES),
    }
}

fn problem(pass: &Pass) -> Option<Problem> {
    let (o, primary) = (pass.o, pass.status.primary.as_ref()?);
    let (home, former) = o.pair(&primary.cluster)?;
    if primary.stage != Stage::Placed || home.view.present().is_none() {
        return None;
    }
    let (cause, name) = (former.quote(former.condition(STILL_RUNNING)?), &former.name);
    let removal = if converge::is_by_hand(o) {
        "Remove the application from that cluster"
    } else {
        "GitOps must remove the application from that cluster"
    };
    let fact = format!("The application runs on both {} and {name}", home.name);
    let problem = Problem::new(fact, cause).advise(format!("Keep clients away from {name}"));
    Some(problem.advise(removal))
}
