//! The table of cases, for a planned failover, an unplanned one and the what-if of a lost site.

use farshore_ramen_api::Action;
use farshore_workloads::assess::{Severity, ramen, testudo};
use farshore_workloads::board::rows::Engine;
use farshore_workloads::board::{HubObjects, Unusable};
use farshore_workloads::whatif::judge;
use farshore_workloads::whatif::loss::Lost;

use crate::cases::{self, Case};

fn hub(case: &Case) -> HubObjects {
    let mut hub = HubObjects::default();
    for source in Engine::ALL.into_iter().flat_map(Engine::sources) {
        let manifests = case.objects.iter();
        for own in manifests.filter(|it| it["kind"] == source.resource.kind) {
            hub.add((source.parse)(own.clone()).unwrap());
        }
    }
    hub
}

fn worst(hub: &HubObjects, case: &Case, action: Action) -> Option<Severity> {
    let found = if case.is_ramen {
        let (drpc, target) = (hub.find("default", case.name).unwrap(), &*case.target);
        ramen::assess(
            hub,
            drpc,
            ramen::Request { action, target },
            &[],
            jiff::Timestamp::UNIX_EPOCH,
        )
        .unwrap()
    } else {
        let request = testudo::Request::failover(action == Action::Relocate);
        testudo::assess(hub.find("default", case.name).unwrap(), request, &[])
    };
    let all = found.findings.iter().map(|it| it.severity);
    all.min().filter(|it| *it != Severity::Warning)
}

#[test]
fn the_assessments_and_the_what_if_have_the_verdicts_of_the_table() {
    for case in cases::all() {
        let hub = hub(&case);
        let lost = Lost {
            sites: [case.source.clone()].into(),
            ..Lost::default()
        };
        let found = (
            worst(&hub, &case, Action::Relocate),
            worst(&hub, &case, Action::Failover),
            judge(&hub, &lost, Default::default())[0].verdict,
        );
        let expected = (case.planned, case.unplanned, case.whatif);
        assert_eq!(found, expected, "{}", case.name);
    }
}

#[test]
fn a_rejected_credential_refuses_all_but_an_unplanned_failover_from_its_site() {
    let case = cases::all().into_iter().find(|it| !it.is_ramen).unwrap();
    let hub = hub(&case);
    for (cluster, planned, severity) in [
        (&case.source, true, Severity::Refused),
        (&case.source, false, Severity::Warning),
        (&case.target, false, Severity::Refused),
    ] {
        let site = Unusable {
            cluster: cluster.clone(),
            rejection: Some("Renew it.".into()),
        };
        let instance = hub.find("default", case.name).unwrap();
        let found = testudo::assess(instance, testudo::Request::failover(planned), &[site]);
        let own = found.findings.iter().find(|it| it.message == "Renew it.");
        assert_eq!(own.unwrap().severity, severity);
    }
}
