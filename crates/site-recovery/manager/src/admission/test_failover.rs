//! TestFailovers.

use farshore_site_recovery_api::TestFailover;
use farshore_site_recovery_core::admission::test_failover::{Facts, judge};
use farshore_site_recovery_core::admission::{Asked, Change, Verdict};

use super::{Look, unasked};

pub(super) async fn answer(look: &Look, asked: Asked<TestFailover>) -> Verdict {
    let mut facts = Facts {
        ours: look.ours.clone(),
        group: unasked(),
        tests: unasked(),
        failover: unasked(),
    };
    if let Change::Create { new } = &asked.change {
        let group = &new.spec.protection_group_ref.name;
        (facts.group, facts.tests, facts.failover) =
            futures::future::join3(look.one(group), look.all(), look.failover(group)).await;
    }
    judge(&asked, &facts)
}
