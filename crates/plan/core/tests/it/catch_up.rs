//! A run that meets a recovery point.

use farshore_plan_api::plan::Mode;
use farshore_plan_api::run::State;
use farshore_plan_core::checks::{blocks, of_workloads};
use farshore_plan_core::preview::preview;
use serde_json::json;

use crate::world::*;

const GROUP: &str = "hub ProtectionGroup dr/db";
const JUST_NOW: &str = "2026-01-01T00:59:50Z";
const LONG_AGO: &str = "2026-01-01T00:30:00Z";

#[test]
fn a_run_waits_for_a_hold_and_its_resync_and_is_refused_for_a_lasting_cause() {
    for (reason, since, point, waits) in [
        ("HeldForSnapshots", JUST_NOW, LONG_AGO, true),
        ("PeerDisconnected", JUST_NOW, JUST_NOW, true),
        ("Resyncing", JUST_NOW, JUST_NOW, true),
        ("Resyncing", LONG_AGO, LONG_AGO, false),
        ("PeerDisconnected", JUST_NOW, LONG_AGO, false),
        ("SplitBrainDetected", JUST_NOW, JUST_NOW, false),
    ] {
        for mode in [Mode::Test, Mode::Planned] {
            let mut world = World::new([step("db", &[], db())]);
            let healthy = world.get(GROUP)["status"].clone();
            let conditions = [
                condition("Ready", "False", "MembersNotProtected"),
                condition("MembersProtected", "False", "NotProtected"),
                condition("Recoverable", "False", "NotProtected"),
            ];
            let point =
                json!({ "name": "p", "time": point, "reason": "Scheduled", "site": "west" });
            let status = json!({ "conditions": conditions, "recoveryPoints": [point] });
            world.put(GROUP, json!({ "status": status }));
            let protected = with(
                condition("Protected", "False", reason),
                json!({ "lastTransitionTime": since }),
            );
            let request = json!({
                "spec": { "vmName": "db01", "vmNamespace": "shop", "sourceCluster": "east" },
                "status": { "phase": "Degraded", "conditions": [protected] },
            });
            world.put("hub ProtectionRequest dr/db01", request);

            let plan = world.plan();
            let dry = world
                .decide(|facts| preview(&plan, mode, None, None, false, facts, world.now))
                .unwrap();
            assert_eq!(dry.blockers.is_empty(), waits, "{mode} {reason} {since}");
            let workloads = world.decide(|facts| of_workloads("dr", facts, world.now));
            let (_, checks) = workloads.iter().find(|(key, _)| key.name == "db").unwrap();
            assert_eq!(!checks.iter().any(blocks), waits, "{checks:?}");
            let accuses = checks.iter().any(|check| check.name == "Recoverable");
            assert_eq!(accuses, !waits, "{checks:?}");
            world.start(mode.as_str());
            world.pass(90);
            assert!(world.writes.is_empty(), "{}", world.record());
            world.put(GROUP, json!({ "status": healthy }));
            world.pass(1);
            assert_eq!(world.task("check").state == State::Completed, waits);
        }
    }
}
