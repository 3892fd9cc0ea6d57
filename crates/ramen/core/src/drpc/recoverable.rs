//! The condition Recoverable: what the primary leaves out and what the standby lacks, in their own words, and the objects
//! that a failover would not carry.

use farshore_common::conditions::{self, Truth};
use farshore_common::inventory::OBJECTS_NOT_CARRIED;
use farshore_common::problem::split_command;
use farshore_common::{Cause, Problem};
use farshore_ramen_api::DRPlacementControl;
use farshore_ramen_api::conditions::{RECOVERABLE, SYNCED_ONCE};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;

use super::{Pass, Site, objects, syncing};

const CHECKING: &str = "Checking";

pub(super) fn report(pass: &mut Pass, home: &Site, standby: &Site) {
    // What a lost primary last reported is what its failover will lack.
    if home.status().is_none() {
        return;
    }
    let is_unchecked = standby.status().is_some()
        && ((home.needs.is_some() && home.needs != standby.needs)
            || objects::is_unchecked(home, standby));
    let differences = objects::problems(pass.o, home, standby);
    let differences = Vec::from_iter(differences.iter().map(Problem::to_string)).join("\n");
    let was_different = conditions::get(&pass.report.conditions, RECOVERABLE)
        .is_some_and(|it| it.reason == OBJECTS_NOT_CARRIED);
    let with_differences = |lines: &str| format!("{lines}\n{differences}").trim().to_owned();
    match findings(home, standby) {
        Some((worst, lines)) if worst.status == "False" => {
            let message = with_differences(&lines);
            pass.report.set(RECOVERABLE, false, &worst.reason, message);
        }
        _ if let Some(problem) = synced_once(home) => {
            let message = with_differences(&problem.to_string());
            pass.report.set(RECOVERABLE, false, SYNCED_ONCE, message);
        }
        suspected if !differences.is_empty() => {
            let message = with_differences(suspected.as_ref().map_or("", |it| &it.1));
            pass.report
                .set(RECOVERABLE, false, OBJECTS_NOT_CARRIED, message);
        }
        _ if was_different && standby.view.unknown().is_some() => {}
        Some((worst, lines)) => pass
            .report
            .set(RECOVERABLE, Truth::Unknown, &worst.reason, lines),
        None if is_unchecked => {
            let cause = Cause::of(standby.object(), "has not reported on them");
            let problem = Problem::new("The application's needs are not checked yet", cause)
                .advise("If this lasts, upgrade that cluster's operator and CRDs");
            pass.report
                .set(RECOVERABLE, Truth::Unknown, CHECKING, problem);
        }
        None => pass.report.remove(RECOVERABLE),
    }
}

/// It leaves Protected True, because a relocation is safe and need not wait for another interval.
fn synced_once(home: &Site) -> Option<Problem> {
    let pvcs = syncing::synced_once(home);
    if pvcs.is_empty() {
        return None;
    }
    let problem = Problem::new(
        format!(
            "PVC {} could be empty after a failover",
            syncing::names(&pvcs)
        ),
        "it has synced only once, and Ceph discards the newest sync if the site is lost during a transfer",
    );
    Some(problem.advise("This ends with the second sync. A relocation loses nothing"))
}

pub(super) fn is_checking(drpc: &DRPlacementControl) -> bool {
    drpc.condition(RECOVERABLE)
        .is_some_and(|it| it.reason == CHECKING)
}

/// A suspicion or a failed check is no gap: the relocation may well work.
pub(super) fn gap(home: &Site, standby: &Site) -> Option<Problem> {
    let (_, lines) = findings(home, standby).filter(|(worst, _)| worst.status == "False")?;
    let (text, command) = split_command(&lines);
    let fact = format!(
        "The application is not fully recoverable on {}",
        standby.name
    );
    Some(Problem::new(fact, text).run(command.unwrap_or_default()))
}

/// The graver of the VRGs' conditions, and the messages of both.
fn findings<'a>(home: &'a Site, standby: &'a Site) -> Option<(&'a Condition, String)> {
    let mut all = Vec::from_iter(
        [home, standby]
            .into_iter()
            .filter_map(|it| it.condition(RECOVERABLE)),
    );
    all.sort_by_key(|it| it.status != "False");
    let lines = Vec::from_iter(all.iter().map(|it| it.message.as_str()));
    Some((*all.first()?, lines.join("\n")))
}
