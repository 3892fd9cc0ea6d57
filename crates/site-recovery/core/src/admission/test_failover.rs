//! TestFailovers.
//!
//! | what |
//! | --- |
//! | the group exists, and the target is not where it runs |
//! | a recovery point exists, on either site, and its annotation stays |
//! | one test of a group at a time, and none while a failover runs |
//! | `status.testNamespace` is the manager's |
//!
//! The last one is about the subresource `status`, so that one must be asked about as well; a status that
//! leaves the field alone passes. Nothing keeps a test from being deleted.

use farshore_common::Seen;
use farshore_site_recovery_api::test_failover::TestPhase;
use farshore_site_recovery_api::{ProtectionGroup, TestFailover};

use super::failover_request::{
    already_active, existing_group, existing_point, one_point, point_kept,
};
use super::protection_group::locked;
use super::{
    Asked, Change, Denial, OwnIdentities, Reviewed, Verdict, beside, blocking_failover, known_all,
    name, namespace,
};
use crate::activity::{self, Activity};
use crate::ignored;

/// What the answers depend on. Creation: all of them. The rest: none.
#[derive(Clone, Debug)]
pub struct Facts {
    /// The product on the hub.
    pub ours: OwnIdentities,
    /// The group that the test names.
    pub group: Seen<ProtectionGroup>,
    /// The TestFailovers of the namespace.
    pub tests: Seen<Vec<TestFailover>>,
    /// The FailoverRequest that may move the group now, as `group::hub::locked_by` finds it.
    pub failover: Seen<String>,
}

/// Answers.
pub fn judge(asked: &Asked<TestFailover>, facts: &Facts) -> Verdict {
    match &asked.change {
        Change::Create { new } => super::verdict(create(new, facts), ignored::of_test(new)),
        Change::Update { old, new } => {
            let rules = if facts.ours.manager.has(&asked.by) {
                Ok(())
            } else {
                namespace_kept(old, new).and(point_kept(&old.metadata, &new.metadata))
            };
            super::verdict(rules, Vec::new())
        }
        Change::Delete { .. } => Verdict::default(),
    }
}

fn create(new: &TestFailover, facts: &Facts) -> Result<(), Denial> {
    let named = &new.spec.protection_group_ref.name;
    let group = existing_group(&facts.group, named, namespace(&new.metadata))?;
    let active = group
        .status
        .as_ref()
        .and_then(|s| s.active_cluster.as_deref());
    one_point(new.spec.point.as_deref(), &new.metadata)?;
    if let Some(point) = new.point() {
        existing_point(
            group,
            point,
            new.spec.point.as_deref(),
            new.spec.target_cluster.as_deref(),
        )?;
    } else if let Some(target) = &new.spec.target_cluster
        && active == Some(target.as_str())
    {
        return Err(already_active(target, group)
            .help("A test runs on the standby cluster. Omit spec.targetCluster."));
    }
    let what = format!("the failover lock of ProtectionGroup {named}");
    if let Some(failover) = blocking_failover(&facts.failover, Activity::Test, &what)? {
        let message = locked(named, failover);
        return Err(Denial::forbidden("spec.protectionGroupRef.name", message)
            .help("Create the test when that failover has ended."));
    }
    if activity::verdict(Activity::Test, Activity::Test) != activity::Verdict::Refuse {
        return Ok(());
    }
    let what = beside(&new.metadata, "TestFailovers");
    let runs = |t: &&TestFailover| {
        let phase = t.status.as_ref().and_then(|s| s.phase);
        t.spec.protection_group_ref.name == *named
            && t.metadata.name != new.metadata.name
            && !matches!(phase, Some(TestPhase::Completed | TestPhase::Failed))
    };
    match known_all(&facts.tests, &what)?.iter().find(runs) {
        None => Ok(()),
        Some(other) => {
            let message = format!(
                "ProtectionGroup {named} already has an active TestFailover {}",
                name(&other.metadata)
            );
            let help = if other.is_leaving() {
                "That test is being deleted. Create this one when it is gone.".into()
            } else {
                format!(
                    "End that test first. Run: kubectl -n {} delete testfailover {}",
                    namespace(&new.metadata),
                    name(&other.metadata)
                )
            };
            Err(Denial::forbidden("spec.protectionGroupRef.name", message).help(help))
        }
    }
}

fn namespace_kept(old: &TestFailover, new: &TestFailover) -> Result<(), Denial> {
    let of = |t: &TestFailover| t.status.as_ref().and_then(|s| s.test_namespace.clone());
    if of(old) == of(new) {
        return Ok(());
    }
    let message = "status.testNamespace can only be set by Site Recovery";
    Err(Denial::forbidden("status.testNamespace", message))
}
