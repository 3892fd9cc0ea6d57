//! The offers of a recovery plan.

use farshore_plan_api::plan::Mode;

use super::Offer;
use crate::board::Board;
use crate::board::plans::{PlanRow, RunChoice};
use crate::board::runs::Run;

pub(super) fn offers(board: &Board, plan: &PlanRow) -> Vec<Offer> {
    let is_lost = |cluster: &str| board.outages.iter().any(|outage| outage.id == cluster);
    let is_affected = (board.outages.iter().flat_map(|outage| &outage.recoveries))
        .any(|recovery| recovery.id == plan.id);
    let offer = |label: &str, choice: &RunChoice| {
        let target = &choice.target_cluster;
        let offer = if choice.mode == Mode::Failback {
            Offer {
                label: label.into(),
                ..Offer::fail_back(&plan.id)
            }
        } else {
            Offer::fail_over(
                label,
                &plan.id,
                Some(target.as_str()),
                choice.mode == Mode::Unplanned,
            )
        };
        let running =
            open_run(board, plan).map(|run| format!("{} {} has not ended.", run.title, run.name));
        offer
            .unless(is_lost(target).then(|| format!("Cluster {target} is unreachable.")))
            .unless(running)
    };
    let mut all = Vec::new();
    for choice in &plan.choices {
        match choice.mode {
            _ if choice.finishes => all.push(offer(
                &format!("Finish on {}", choice.target_cluster),
                choice,
            )),
            Mode::Unplanned if is_affected && !is_lost(&choice.target_cluster) => {
                all.insert(0, offer("Fail over", choice))
            }
            Mode::Planned if !is_affected => all.push(offer("Fail over", choice)),
            Mode::Failback if !is_affected => all.push(offer("Fail back", choice)),
            _ => {}
        }
    }
    all
}

/// The plan's failover, failback or restore that has not ended.
pub(super) fn open_run<'a>(board: &'a Board, plan: &PlanRow) -> Option<&'a Run> {
    (board.runs.iter()).find(|run| run.plan == plan.id && !run.ended && run.mode != Mode::Test)
}
