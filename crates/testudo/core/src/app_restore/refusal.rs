//! The message about a PVC that a restore may not write to.

use farshore_common::object::path;
use farshore_common::projection::Claim;
use farshore_common::storage::mark::{self, Refusal};
use farshore_common::{ObjectRef, object, words};
use farshore_testudo_api::app_restore::reason;

use super::{Observed, Target, proof};
use crate::claim_marks::is_former_standby;
use crate::readiness::Fault;

/// How many further PVCs one command names. A condition's message has 32 KiB.
const MOST_OTHERS: usize = 50;

/// Why `claim` is refused. The consent also covers those `written` PVCs that a DataSync refuses for the same cause: each
/// would else fail a run of its own.
pub(super) fn fault(
    observed: &Observed,
    target: &Target,
    refusal: &Refusal,
    claim: &Claim,
    written: &[&Claim],
) -> Fault {
    let (cluster, owner) = (&observed.restore.spec.cluster, proof::owner(observed));
    let was_standby = |claim: &Claim| is_former_standby(claim, owner.identity);
    let is_alike = |other: &&&Claim| {
        let marked = proof::marked(other, owner, proof::proof(observed, target, other));
        path(**other) != path(claim)
            && was_standby(other) == was_standby(claim)
            && mark::may_use(owner, &marked).as_ref().err() == Some(refusal)
    };
    let is_sync = observed.record.is_some();
    let mut others = Vec::new();
    if is_sync && refusal.takes_consent() {
        others.extend(written.iter().filter(is_alike).take(MOST_OTHERS).copied());
    }

    let problem = refusal.problem("", cluster, claim);
    let is_unwatched = *refusal == Refusal::Unmarked && was_standby(claim);
    let mut sentences = Vec::new();
    if is_unwatched {
        let claim = ObjectRef::new("PVC", object::namespace(claim), object::name(claim));
        sentences.push(format!(
            "{} was the standby of a deleted instance, and the application may have run on it since",
            claim.on(cluster)
        ));
    } else {
        sentences.push(problem.cause.to_string());
    }
    if !others.is_empty() {
        sentences.push(format!(
            "The same holds for PVC {}, which the command erases too",
            words::list_by(&others, |other: &&Claim| path(*other))
        ));
    }
    if is_sync && (is_unwatched || *refusal == Refusal::WasPrimary) {
        sentences.push("To save the data as a point first, create a reprotect operation".into());
    }
    sentences.extend(problem.advice);

    let mut commands = Vec::from_iter(problem.command);
    for other in others {
        commands.extend(refusal.problem("", cluster, other).command);
    }
    Fault {
        command: (!commands.is_empty()).then(|| commands.join(" && ")),
        ..Fault::new(reason::TARGET_IN_USE, sentences.join(". "))
    }
}
