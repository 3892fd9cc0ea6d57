//! The intent behind an action that the console offers, and what its dialog may change.

use farshore_plan_api::RecoveryPlan;
use farshore_plan_api::plan::Mode;
use farshore_testudo_api::operation::OperationType;

use super::failover::{self, Failover};
use super::workload::instance::Operate;
use super::workload::{self, kind_of};
use super::{Blocker, Context, Proposal};
use crate::action::Action;
use crate::board::kind::Kind;
use crate::points::parse_vm;
use crate::response_types;

response_types! {
    /// An input that applies to an action.
    #[derive(Copy)]
    pub enum ActionOption { Unplanned, Force, Queue, Reason, Lossless }
}

/// An action with the inputs that are no part of it.
#[derive(Clone, Debug)]
pub struct Chosen {
    pub action: Action,
    pub ignore_plans: bool,
    pub queue: bool,
    pub lossless: Option<bool>,
    pub reason: Option<String>,
    pub plan_generation: Option<i64>,
}

/// The proposal for an action.
pub struct Resolved {
    pub proposal: Proposal,
    /// With its target; that of a plan if one covers the workload.
    pub action: Action,
    /// Whether that plan fails over workloads that the chosen action does not name.
    pub moves_more: bool,
    pub plan_generation: Option<i64>,
    pub options: Vec<ActionOption>,
    /// Such as `Fail back`.
    pub verb: &'static str,
}

/// Fails for an action that is no failover or Testudo operation.
pub fn resolve(cx: &Context, chosen: &Chosen) -> Result<Resolved, Blocker> {
    let plain = Failover {
        ignore_plans: chosen.ignore_plans,
        queue: chosen.queue,
        lossless: chosen.lossless,
        reason: chosen.reason.clone(),
        plan_generation: chosen.plan_generation,
        detailed: true,
        ..Failover::default()
    };
    match chosen.action.clone() {
        Action::Failover {
            id,
            to,
            unplanned,
            force,
            vms,
            failback,
            ignore_plans,
        } => {
            let vms = vms.iter().map(|vm| parse_vm(vm)).collect::<Result<_, _>>();
            let vms =
                vms.map_err(|why| Blocker::invalid("action.vms", format!("Invalid VM: {why}.")))?;
            Ok(of_failover(
                cx,
                Failover {
                    id,
                    to,
                    unplanned,
                    force,
                    vms,
                    failback,
                    ignore_plans: ignore_plans || chosen.ignore_plans,
                    ..plain
                },
            ))
        }
        Action::Failback { id } => Ok(of_failover(
            cx,
            Failover {
                id,
                failback: true,
                ..plain
            },
        )),
        Action::Reprotect { id } => Ok(of_operation(
            cx,
            chosen,
            Operate::new(&id, OperationType::Reprotect),
        )),
        Action::Operate {
            id,
            operation,
            force,
        } => Ok(of_operation(
            cx,
            chosen,
            Operate {
                force,
                ..Operate::new(&id, operation)
            },
        )),
        _ => Err(Blocker::invalid(
            "action.verb",
            "The verb must be failover, failback, reprotect or operate.",
        )),
    }
}

fn of_failover(cx: &Context, asked: Failover) -> Resolved {
    use ActionOption::{Force, Lossless, Queue, Reason, Unplanned};
    // The dialog shows a plan that fails over more, and then requests the plan's own action.
    let covering = failover::covering_plan(cx, &asked);
    let proposal = match &covering {
        Some(plan) => failover::by_plan(cx, &asked, plan),
        None => failover::propose(cx, &asked),
    };
    let moves_more = covering
        .as_ref()
        .is_some_and(|plan| !plan.others.is_empty());
    let asked = match covering {
        Some(plan) => plan.failover,
        None => Failover {
            to: workload::target(cx, &asked).ok().or(asked.to.clone()),
            ..asked
        },
    };
    let kind = kind_of(&asked.id);
    let options = match kind {
        Some(Kind::ProtectionGroup) => vec![Unplanned, Force, Queue, Reason],
        Some(Kind::RecoveryPlan) => vec![Unplanned, Force, Reason],
        _ if asked.unplanned => vec![Unplanned, Force],
        Some(Kind::DisasterInstance | Kind::DisasterGroup) => vec![Unplanned, Lossless],
        _ => vec![Unplanned],
    };
    let verb = match kind {
        _ if asked.unplanned => "Fail over",
        Some(Kind::Drpc) => "Relocate",
        Some(Kind::RecoveryPlan) if failover::new_run(cx, &asked).mode == Mode::Failback => {
            "Fail back"
        }
        _ if asked.failback => "Fail back",
        _ => "Fail over",
    };
    let plan = cx.objects.by_id::<RecoveryPlan>(&asked.id);
    Resolved {
        proposal,
        action: asked.action(),
        moves_more,
        plan_generation: plan.and_then(|plan| plan.metadata.generation),
        options,
        verb,
    }
}

fn of_operation(cx: &Context, chosen: &Chosen, asked: Operate) -> Resolved {
    let asked = Operate {
        detailed: true,
        lossless: chosen.lossless,
        ..asked
    };
    let (verb, can_force) = match asked.what {
        OperationType::Failover => ("Fail over", true),
        OperationType::Undo => ("Undo the failover", true),
        OperationType::Cancel => ("Cancel the failover", true),
        OperationType::Reprotect => ("Reprotect", false),
        OperationType::Reset => ("Reset", false),
        OperationType::Pause => ("Pause", false),
        OperationType::Resume => ("Resume", false),
        _ => ("Sync now", false),
    };
    Resolved {
        proposal: failover::operate(cx, &asked),
        action: chosen.action.clone(),
        moves_more: false,
        plan_generation: None,
        options: Vec::from_iter(can_force.then_some(ActionOption::Force)),
        verb,
    }
}
