//! Removes the copy of a test or drill. Its object stays, for the report.

use farshore_common::words;
use farshore_ramen_api::DRTest;
use farshore_site_recovery_api::TestFailover;
use farshore_testudo_api::DisasterDrill;
use farshore_testudo_api::drill::DrillState;
use serde_json::json;

use super::context::Context;
use super::proposal::{Blocker, BlockerKind, Proposal, Write};
use super::request::{self, Request};
use crate::board::kind::Kind;
use crate::board::objects::id_of;
use crate::board::operations::OperationRecord;

#[derive(Clone, Debug)]
pub struct CleanUp {
    /// Of a test, or of a workload for all of its tests.
    pub id: String,
}

trait Test: Request + OperationRecord {
    /// Whether something of its copy may be left.
    fn is_open(&self) -> bool;

    fn removal(&self, reference: &str) -> String {
        format!("Remove the copy of {reference}, and keep its result.")
    }
}

impl Test for TestFailover {
    fn is_open(&self) -> bool {
        !Request::has_ended(self)
    }
}

impl Test for DRTest {
    fn is_open(&self) -> bool {
        self.status
            .iter()
            .all(|status| status.cleanup_time.is_none())
    }
}

impl Test for DisasterDrill {
    fn is_open(&self) -> bool {
        self.status.iter().all(|status| match status.state {
            Some(DrillState::CleanedUp) => false,
            Some(DrillState::Failed) => !status.clusters.is_empty(),
            _ => true,
        })
    }

    fn removal(&self, reference: &str) -> String {
        let copies = words::list(&Vec::from_iter(self.spec.namespace_mapping.values()));
        format!("Delete the namespaces of {reference}: {copies}.")
    }
}

pub(super) fn propose(cx: &Context, asked: &CleanUp) -> Proposal {
    let (id, name) = (asked.id.as_str(), cx.reference(&asked.id));
    let mut proposal = Proposal::new(id, format!("Clean up the test of {name}"));
    let added = match Kind::split_id(id) {
        Some((Kind::ProtectionGroup | Kind::TestFailover, namespace, _)) => {
            add::<TestFailover>(cx, namespace, &mut proposal)
        }
        Some((
            Kind::DisasterInstance | Kind::DisasterGroup | Kind::DisasterDrill,
            namespace,
            _,
        )) => add::<DisasterDrill>(cx, namespace, &mut proposal),
        Some((Kind::Drpc | Kind::DrTest, namespace, _)) => {
            add::<DRTest>(cx, namespace, &mut proposal)
        }
        _ => Ok(()),
    };
    if let Err(blocker) = added {
        return proposal.blocked(blocker);
    }
    if proposal.writes.is_empty() {
        let why = format!("{name} has no test to clean up.");
        return proposal.blocked(Blocker::new(BlockerKind::NotFound, why));
    }
    proposal
}

fn add<K: Test>(cx: &Context, namespace: &str, proposal: &mut Proposal) -> Result<(), Blocker> {
    let mut tests = Vec::new();
    if let Some(named) = cx.objects.by_id::<K>(&proposal.subject) {
        tests.push(named);
    }
    // The board may lack tests that could not be read, and those must not count as absent.
    let listed: Vec<K>;
    if tests.is_empty() {
        listed = cx.answers.list(&K::url_path(&(), Some(namespace)))?;
        let is_own = |test: &&K| {
            let subject = test.details().map(|details| details.operation.subject);
            subject.as_ref() == Some(&proposal.subject)
        };
        tests.extend(listed.iter().filter(is_own).filter(|test| test.is_open()));
        // A group's test ends by itself, and a script that cleans up afterwards has not failed.
        if tests.is_empty() && K::kind(&()) == "TestFailover" {
            let own = listed.iter().filter(is_own);
            tests.extend(own.max_by_key(|test| test.meta().creation_timestamp.clone()));
        }
    }
    for test in tests {
        let patch = request::same(test, json!({ "cleanup": true }));
        proposal
            .steps
            .push(test.removal(&cx.reference(&id_of(test))));
        proposal.writes.push(Write::Patch(patch));
    }
    Ok(())
}
