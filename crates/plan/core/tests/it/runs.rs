//! What a run does, and that its record is true.

use serde_json::{Value, json};

use crate::world::*;

const GROUP: &str = "hub ProtectionGroup dr/db";
const INSTANCE: &str = "hub DisasterInstance dr/web";

/// A name, a plan, what happens, and the states afterwards.
type Case = (&'static str, Vec<Value>, fn(&mut World), &'static str);

/// Checks each case, and returns the records.
fn play(cases: Vec<Case>) -> String {
    let mut told = String::new();
    for (name, steps, story, expected) in cases {
        let mut world = World::new(steps);
        story(&mut world);
        assert_eq!(world.states(), expected, "{name}\n{}", world.record());
        told += &format!("{name}\n{}", world.record());
    }
    told
}

fn end_job(world: &mut World, step: &str, type_: &str) {
    world.patch_all(
        "Job",
        step,
        json!({ "status": { "conditions": [condition(type_, "True", "Exited")] } }),
    );
    world.pass(1);
}

/// The pods of the deleted Jobs have ended.
fn collect(world: &mut World) {
    world.remove_all("Job", "");
    world.pass(1);
}

/// A workload, and a Job that sends the customers to it.
fn then_dns(workload: Value) -> Vec<Value> {
    vec![
        step("it", &[], workload),
        step("dns", &["it"], job(json!({}))),
    ]
}

/// The group is as `kubectl dr recover` leaves it after an interrupted failover.
pub fn interrupt(world: &mut World) {
    let metadata = json!({ "annotations": { "siterecovery.trilio.io/interrupted": "true" } });
    world.put(
        GROUP,
        json!({ "metadata": metadata, "spec": { "desiredState": "stopped" } }),
    );
}

fn complete_failover(world: &mut World) {
    world.put(GROUP, json!({ "status": { "activeCluster": "west" } }));
    world.patch_all(
        "FailoverRequest",
        "",
        json!({ "status": { "state": "Completed", "message": "Done." } }),
    );
    world.pass(1);
}

#[test]
fn a_group_completes_only_if_it_runs_or_its_owner_keeps_it_off() {
    fn on_west(world: &mut World, state: &str) {
        world.put(
            GROUP,
            json!({ "status": { "activeCluster": "west", "currentState": state } }),
        );
    }
    let plan = || then_dns(db());
    let cases: Vec<Case> = vec![
        (
            "it runs",
            plan(),
            |w| {
                w.start("Unplanned");
                complete_failover(w)
            },
            "Running failover/it=Completed job/dns=Running",
        ),
        (
            "its owner has stopped it",
            plan(),
            |w| {
                w.put(GROUP, json!({ "spec": { "desiredState": "stopped" } }));
                w.start("Unplanned");
                complete_failover(w);
                end_job(w, "dns", "Complete");
            },
            "Completed failover/it=Completed job/dns=Completed",
        ),
        (
            "interrupted, and a planned run",
            plan(),
            |w| {
                interrupt(w);
                w.start("Planned");
                w.pass(60)
            },
            "Failed stop/it=Skipped start/it=Skipped job/dns=Skipped",
        ),
        (
            "interrupted, and an unplanned run",
            plan(),
            |w| {
                interrupt(w);
                w.start("Unplanned");
                complete_failover(w)
            },
            "Failed failover/it=Failed job/dns=Skipped",
        ),
        (
            "interrupted on the target",
            plan(),
            |w| {
                interrupt(w);
                on_west(w, "stopped");
                w.start("Unplanned")
            },
            "Failed failover/it=Failed job/dns=Skipped",
        ),
        (
            "it runs on the target",
            plan(),
            |w| {
                on_west(w, "running");
                w.start("Planned")
            },
            "Running stop/it=Unchanged start/it=Unchanged job/dns=Running",
        ),
        (
            "it is half down on the target",
            plan(),
            |w| {
                on_west(w, "mixed");
                w.start("Planned");
                w.pass(60)
            },
            "Failed stop/it=Skipped start/it=Skipped job/dns=Skipped",
        ),
        (
            "it goes down on the target during the run, which is aborted",
            vec![step("app", &[], apps(&["one"])), step("it", &["app"], db())],
            |w| {
                on_west(w, "running");
                w.start("Planned");
                on_west(w, "mixed");
                w.place("one", "west");
                w.start_pod("one", "True");
                w.pass(1);
                assert!(w.states().ends_with("start/it=Running"), "{}", w.states());
                w.abort();
            },
            "Aborted stop/it=Unchanged stop/app=Completed start/app=Completed start/it=Skipped",
        ),
        (
            "its failover times out",
            plan(),
            |w| {
                w.start("Unplanned");
                w.pass(900)
            },
            "Failed failover/it=Failed job/dns=Skipped",
        ),
        (
            "its request is refused",
            plan(),
            |w| {
                w.refused
                    .insert("FailoverRequest", invalid("spec.reason: too long"));
                w.start("Unplanned")
            },
            "Failed failover/it=Failed job/dns=Skipped",
        ),
    ];
    insta::assert_snapshot!(play(cases));
}

#[test]
fn an_instance_on_the_target_must_run_and_is_reprotected_by_its_last_failover() {
    fn on_west(world: &mut World, status: Value) {
        let roles = json!({ "fsmState": "Active", "primaryCluster": "west", "secondaryCluster": "east", "standbyLock": "FormerPrimary" });
        world.put(INSTANCE, json!({ "status": with(roles, status) }));
    }
    fn drift(reason: &str) -> Value {
        json!({ "conditions": [condition("RoleDrift", "True", reason)] })
    }
    fn failed_over(world: &mut World, minute: u8, lossless: &str) {
        let status = json!({
            "state": "Completed", "startTime": format!("2026-01-01T00:{minute}:00Z"), "conditions": [condition("Lossless", lossless, "Why")],
        });
        let spec = json!({ "operationType": "failover", "instanceName": "web" });
        world.put(
            &format!("hub DisasterOperation dr/at-{minute}"),
            json!({ "spec": spec, "status": status }),
        );
    }
    let plan = || vec![step("it", &[], web())];
    let skipped = "Completed stop/it=Unchanged start/it=Unchanged reprotect/it=Skipped";
    let failed = "Failed failover/it=Failed job/dns=Skipped";
    let cases: Vec<Case> = vec![
        (
            "it runs nowhere",
            then_dns(web()),
            |w| {
                on_west(w, drift("BothStandby"));
                w.start("Unplanned")
            },
            failed,
        ),
        (
            "it runs on the other site",
            then_dns(web()),
            |w| {
                on_west(w, drift("RoleReversed"));
                w.start("Unplanned")
            },
            failed,
        ),
        (
            "a failover away has stopped halfway",
            then_dns(web()),
            |w| {
                on_west(
                    w,
                    json!({ "fsmState": "Failed", "reason": "FailoverOperationFailed", "message": "Halfway." }),
                );
                w.start("Unplanned")
            },
            failed,
        ),
        (
            "Testudo cannot check it",
            plan(),
            |w| {
                on_west(w, drift("CheckFailed"));
                w.start("Unplanned")
            },
            "Completed failover/it=Unchanged",
        ),
        (
            "only a sync has failed",
            plan(),
            |w| {
                on_west(
                    w,
                    json!({ "fsmState": "Failed", "reason": "DataSyncFailed" }),
                );
                w.start("Unplanned")
            },
            "Completed failover/it=Unchanged",
        ),
        (
            "an earlier run lost nothing",
            plan(),
            |w| {
                on_west(w, json!({}));
                failed_over(w, 10, "True");
                w.start("Planned")
            },
            "Running stop/it=Unchanged start/it=Unchanged reprotect/it=Running",
        ),
        (
            "a later one was forced",
            plan(),
            |w| {
                on_west(w, json!({}));
                failed_over(w, 10, "True");
                failed_over(w, 20, "False");
                w.start("Planned")
            },
            skipped,
        ),
        (
            "the last one's operation is deleted",
            plan(),
            |w| {
                on_west(w, json!({ "standbyUnlockTime": "2026-01-01T00:15:00Z" }));
                failed_over(w, 10, "True");
                w.start("Planned")
            },
            skipped,
        ),
        (
            "the source was started since",
            plan(),
            |w| {
                on_west(w, drift("BothActiveObserved"));
                failed_over(w, 10, "True");
                w.start("Planned")
            },
            skipped,
        ),
    ];
    insta::assert_snapshot!(play(cases));
}

#[test]
fn a_run_completes_only_where_its_workloads_are() {
    let on = |site: &str| json!({ "status": { "activeCluster": site } });
    for (at_the_end, phase, result) in [
        ("west", "Completed", "On west: it."),
        ("east", "Failed", "No longer on west: it."),
    ] {
        let mut world = World::new(then_dns(db()));
        world.start("Unplanned");
        complete_failover(&mut world);
        world.put(GROUP, on("east"));
        end_job(&mut world, "dns", "Complete");
        // The group's status may lag behind its request.
        assert_eq!(
            world.states(),
            "Running failover/it=Completed job/dns=Completed"
        );
        world.put(GROUP, on(at_the_end));
        world.pass(60);
        assert!(world.states().starts_with(phase), "{}", world.record());
        assert!(
            world.record().trim().starts_with(result),
            "{}",
            world.record()
        );
    }
}

#[test]
fn an_unplanned_run_overtakes_only_a_run_that_cannot_do_its_work() {
    for (old, db_state, is_forced, overtakes) in [
        (json!({}), "Pending", false, false),
        (json!({}), "Pending", true, true),
        (json!({}), "Completed", false, true),
        (json!({ "paused": true }), "Pending", false, true),
        (json!({ "targetCluster": "east" }), "Pending", false, true),
        (json!({ "mode": "Restore" }), "Pending", false, true),
    ] {
        let mut world = World::new([step("go", &[], approval()), step("db", &["go"], db())]);
        world.start("Unplanned");
        let mut earlier = json!(world.run);
        earlier["metadata"] = json!({ "name": "earlier", "uid": "earlier" });
        earlier["status"]["steps"][2]["state"] = db_state.into();
        earlier["status"]["targetCluster"] = old["targetCluster"].as_str().unwrap_or("west").into();
        world.put(
            "hub RecoveryRun plans/earlier",
            with(earlier, json!({ "spec": old })),
        );
        world.start_with(json!({ "mode": "Unplanned", "force": is_forced }));
        let has_begun = world.task("check").state.has_ended();
        assert_eq!(has_begun, overtakes, "{old} {db_state} {is_forced}");
    }
}

#[test]
fn a_failover_with_accepted_data_loss_reports_no_rpo() {
    for is_accepted in [false, true] {
        let mut world = World::new([step("it", &[], apps(&["one"]))]);
        world.start("Unplanned");
        world.place("one", "west");
        if is_accepted {
            let all = ["Available", "DataLossAccepted"].map(|it| condition(it, "True", "Fine"));
            world.put(&drpc("one"), json!({ "status": { "conditions": all } }));
        }
        world.start_pod("one", "True");
        world.pass(1);
        assert_eq!(world.states(), "Completed failover/it=Completed");
        let loss = world.task("failover/it").data_loss.as_ref().unwrap();
        assert_eq!(loss.seconds.is_none(), is_accepted);
    }
}

#[test]
fn each_drpc_of_a_step_is_judged_by_itself_and_by_its_pods() {
    fn first_has_arrived(world: &mut World) {
        world.put(
            &drpc("one"),
            json!({ "spec": { "action": "Relocate", "preferredCluster": "west" } }),
        );
        world.place("one", "west");
        world.start_pod("one", "True");
    }
    fn fail_over(world: &mut World) {
        world.start("Unplanned");
        world.place("one", "west");
        world.pass(1);
    }
    fn deploy(world: &mut World, replicas: u8) {
        let spec =
            json!({ "replicas": replicas, "selector": {}, "template": { "spec": mounting() } });
        world.put("west Deployment one/app", json!({ "spec": spec }));
    }
    let (both, first) = (
        || vec![step("it", &[], apps(&["one", "two"]))],
        || vec![step("it", &[], apps(&["one"]))],
    );
    let (waits, completed) = (
        "Running failover/it=Running",
        "Completed failover/it=Completed",
    );
    let cases: Vec<Case> = vec![
        (
            "an abort leaves the one that has arrived",
            both(),
            |w| {
                first_has_arrived(w);
                let before = w.get(&drpc("one")).clone();
                w.start("Planned");
                w.abort();
                assert_eq!(*w.get(&drpc("one")), before);
            },
            "Aborted stop/it=Skipped start/it=Skipped rollback/it=Completed",
        ),
        (
            "a failover leaves it too",
            both(),
            |w| {
                first_has_arrived(w);
                w.start("Unplanned");
                w.place("two", "west");
                w.start_pod("two", "True");
                w.pass(1);
                assert_eq!(w.get(&drpc("one"))["spec"]["action"], "Relocate");
            },
            completed,
        ),
        (
            "all have arrived",
            first(),
            |w| {
                first_has_arrived(w);
                w.start("Planned")
            },
            "Completed stop/it=Unchanged start/it=Unchanged",
        ),
        (
            "a missing one does not keep the other down",
            both(),
            |w| {
                w.remove_all("DRPlacementControl", "two");
                fail_over(w);
                assert_eq!(w.states(), "Running failover/it=Running");
                w.start_pod("one", "True");
                w.pass(1);
            },
            "Failed failover/it=Failed",
        ),
        (
            "its action is refused",
            first(),
            |w| {
                w.refused
                    .insert("DRPlacementControl", invalid("spec.action: denied"));
                w.start("Unplanned")
            },
            "Failed failover/it=Failed",
        ),
        ("GitOps has deployed nothing", first(), fail_over, waits),
        (
            "its Deployment has no pod",
            first(),
            |w| {
                deploy(w, 1);
                fail_over(w)
            },
            waits,
        ),
        (
            "its pod is not ready",
            first(),
            |w| {
                w.start_pod("one", "False");
                fail_over(w)
            },
            waits,
        ),
        (
            "its pod is ready",
            first(),
            |w| {
                w.start_pod("one", "True");
                fail_over(w)
            },
            completed,
        ),
        (
            "its owner has scaled it to zero",
            first(),
            |w| {
                deploy(w, 0);
                fail_over(w)
            },
            completed,
        ),
        (
            "it is a VM that is powered off",
            first(),
            |w| {
                w.put(
                    "west VirtualMachine one/vm",
                    json!({ "spec": { "runStrategy": "Halted", "template": { "spec": mounting() } } }),
                );
                fail_over(w)
            },
            completed,
        ),
        (
            "another VM is powered off",
            first(),
            |w| {
                w.put(
                    "west VirtualMachine one/vm",
                    json!({ "spec": { "runStrategy": "Halted" } }),
                );
                fail_over(w)
            },
            waits,
        ),
        (
            "a later step deploys it",
            vec![step(
                "it",
                &[],
                with(apps(&["one"]), json!({ "skipPodReadyCheck": true })),
            )],
            fail_over,
            completed,
        ),
        (
            "an old pod is stuck in its deletion",
            first(),
            |w| {
                w.start_pod("one", "True");
                let old = json!({ "metadata": { "deletionTimestamp": "2026-01-01T00:00:00Z" }, "spec": mounting() });
                w.put("west Pod one/old", old);
                fail_over(w)
            },
            completed,
        ),
        (
            "an abort ends the wait for its pods",
            first(),
            |w| {
                fail_over(w);
                w.abort();
                w.pass(1)
            },
            "Failed failover/it=Failed",
        ),
        (
            "it is on the target already, and crashes",
            first(),
            |w| {
                first_has_arrived(w);
                w.start_pod("one", "False");
                w.start("Planned");
                w.pass(61)
            },
            "Failed stop/it=Skipped start/it=Skipped",
        ),
        (
            "the target stays unreachable",
            first(),
            |w| {
                w.down.insert("west");
                fail_over(w);
                w.pass(61)
            },
            completed,
        ),
        (
            "the credential may not list pods",
            first(),
            |w| {
                w.forbidden.insert("Pod");
                fail_over(w)
            },
            completed,
        ),
        (
            "the target is unreachable",
            first(),
            |w| {
                w.down.insert("west");
                fail_over(w)
            },
            waits,
        ),
    ];
    insta::assert_snapshot!(play(cases));
}

#[test]
fn a_job_has_ended_when_its_step_has_or_the_record_says_so() {
    fn abort_without_west(world: &mut World) {
        world.start("Unplanned");
        world.down.insert("west");
        world.abort();
        world.pass(89);
        assert_eq!(world.states(), "Aborting job/dns=Running");
    }
    let plan = || vec![step("dns", &[], site_job(json!({})))];
    let failed = "Failed job/dns=Failed";
    let cases: Vec<Case> = vec![
        (
            "an abort waits for the pods",
            plan(),
            |w| {
                w.start("Unplanned");
                w.abort()
            },
            "Aborting job/dns=Running",
        ),
        (
            "they have ended",
            plan(),
            |w| {
                w.start("Unplanned");
                w.abort();
                collect(w)
            },
            "Aborted job/dns=Skipped",
        ),
        (
            "they do not end",
            plan(),
            |w| {
                w.start("Unplanned");
                w.abort();
                w.pass(90)
            },
            failed,
        ),
        (
            "the site returns",
            plan(),
            |w| {
                abort_without_west(w);
                w.down.clear();
                w.pass(0);
                collect(w)
            },
            "Aborted job/dns=Skipped",
        ),
        (
            "the site stays away",
            plan(),
            |w| {
                abort_without_west(w);
                w.pass(1)
            },
            failed,
        ),
        (
            "the Job was faster",
            plan(),
            |w| {
                abort_without_west(w);
                w.down.clear();
                end_job(w, "dns", "Complete")
            },
            "Completed job/dns=Completed",
        ),
        (
            "the Secret is swapped meanwhile",
            plan(),
            |w| {
                w.start("Unplanned");
                w.secrets.insert("w", ("east", "it"));
                w.abort();
                w.pass(90)
            },
            failed,
        ),
        (
            "a timeout deletes it",
            plan(),
            |w| {
                w.start("Unplanned");
                w.pass(900);
                collect(w)
            },
            failed,
        ),
        (
            "a timeout without the site",
            plan(),
            |w| {
                w.start("Unplanned");
                w.down.insert("west");
                w.pass(900);
                w.pass(90)
            },
            failed,
        ),
        (
            "it is invalid",
            plan(),
            |w| {
                w.refused.insert("Job", invalid("unknown field \"comand\""));
                w.start("Unplanned")
            },
            failed,
        ),
        (
            "a server error is no refusal",
            plan(),
            |w| {
                w.refused.insert("Job", "etcd is slow".into());
                w.start("Unplanned")
            },
            "Running job/dns=Running",
        ),
        (
            "its Secret reaches the source",
            plan(),
            |w| {
                w.secrets.insert("w", ("east", "it"));
                w.start("Unplanned")
            },
            failed,
        ),
        (
            "its pod cannot start",
            vec![step(
                "dns",
                &[],
                site_job(json!({ "serviceAccountName": "dns" })),
            )],
            |w| {
                w.start("Unplanned");
                w.pass(10)
            },
            "Running job/dns=Running",
        ),
    ];
    insta::assert_snapshot!(play(cases));
}

#[test]
fn each_failure_policy_decides_what_still_runs() {
    for (policy, mode, expected) in [
        (None, "Unplanned", "job/after=Skipped job/other=Running"),
        (None, "Planned", "job/after=Skipped job/other=Skipped"),
        (
            Some("Abort"),
            "Unplanned",
            "job/after=Skipped job/other=Skipped",
        ),
        (
            Some("SkipDependents"),
            "Planned",
            "job/after=Skipped job/other=Running",
        ),
        (
            Some("Continue"),
            "Planned",
            "job/after=Running job/other=Running",
        ),
    ] {
        let plain = || job(json!({}));
        let mut world = World::new([
            step("fails", &[], with(plain(), json!({ "onFailure": policy }))),
            step("after", &["fails"], plain()),
            step("other", &[], plain()),
        ]);
        world.start(mode);
        end_job(&mut world, "fails", "Failed");
        if world.writes.contains(&"delete Job on hub".into()) {
            collect(&mut world);
        }
        let states = world.states();
        assert!(
            states.ends_with(&format!("job/fails=Failed {expected}")),
            "{policy:?} {mode}: {states}"
        );
    }
}

#[test]
fn an_earlier_testudo_gets_only_an_unplanned_failover() {
    let on_west = json!({ "fsmState": "Active", "primaryCluster": "west", "secondaryCluster": "east", "standbyLock": "FormerPrimary" });
    for (mode, status) in [
        ("Planned", json!({})),
        ("Failback", on_west),
        ("Test", json!({})),
        ("Unplanned", json!({})),
    ] {
        let mut world = World::new([step("it", &[], web())]);
        world.put(INSTANCE, json!({ "status": status }));
        world.put(
            INSTANCE,
            json!({ "status": { "operatorVersion": "0.0.0" } }),
        );
        world.start(mode);
        world.pass(60);
        let (states, record) = (world.states(), world.record());
        if mode == "Unplanned" {
            assert_eq!(world.only("DisasterOperation")["spec"]["force"], true);
        } else {
            assert!(states.starts_with("Failed"), "{mode}: {states}");
            assert!(record.contains("Upgrade it first"), "{mode}: {record}");
        }
    }
}

#[test]
fn a_run_does_nothing_before_it_may() {
    let dns = || vec![step("dns", &[], job(json!({})))];
    let asks = |approval| {
        vec![
            step(
                "ask",
                &[],
                json!({ "timeoutSeconds": 120, "approval": approval }),
            ),
            step("dns", &["ask"], job(json!({}))),
        ]
    };
    let cases: Vec<Case> = vec![
        (
            "one check fails",
            vec![step("web", &[], web()), step("db", &["web"], db())],
            |w| {
                w.remove_all("DisasterInstance", "");
                w.start("Planned");
                w.pass(60)
            },
            "Failed stop/db=Skipped stop/web=Skipped start/web=Skipped start/db=Skipped reprotect/web=Skipped",
        ),
        (
            "the plan was edited",
            dns(),
            |w| w.start_with(json!({ "mode": "Planned", "planGeneration": 0 })),
            "Failed",
        ),
        (
            "the plan was recreated",
            dns(),
            |w| w.start_with(json!({ "mode": "Planned", "planUid": "other" })),
            "Failed",
        ),
        (
            "another run has not ended",
            dns(),
            |w| {
                w.put(
                    "hub RecoveryRun plans/earlier",
                    json!({ "spec": { "planRef": { "name": "shop" }, "mode": "Planned" } }),
                );
                w.start("Failback");
                w.pass(60);
            },
            "Failed job/dns=Skipped",
        ),
        (
            "an approval is the requester's",
            asks(json!({})),
            |w| {
                w.start("Planned");
                assert_eq!(w.task("approval/ask").owners, ["ann"])
            },
            "WaitingForApproval approval/ask=Running job/dns=Pending",
        ),
        (
            "an approval times out",
            asks(json!({ "users": ["bob"], "groups": ["dba"] })),
            |w| {
                w.start("Planned");
                w.pass(119);
                assert!(w.task("approval/ask").end_time.is_none());
                w.pass(1);
            },
            "Failed approval/ask=Failed job/dns=Skipped",
        ),
    ];
    insta::assert_snapshot!(play(cases));
}

#[test]
fn a_probe_runs_as_a_user_that_its_namespace_allows() {
    for (namespace, with_range, user) in [
        (Some("shop"), "east Namespace /shop", 65534),
        (Some("shop"), "west Namespace /shop", 5000),
        (None, "hub Namespace /plans", 5000),
    ] {
        let probe =
            json!({ "probe": { "namespace": namespace, "host": "example.test", "port": 80 } });
        let mut world = World::new([step("up", &[], probe), step("db", &["up"], db())]);
        let annotations = json!({ "openshift.io/sa.scc.uid-range": "5000/100" });
        world.put(
            with_range,
            json!({ "metadata": { "annotations": annotations } }),
        );
        world.start("Unplanned");
        let pod = &world.only("Job")["spec"]["template"]["spec"];
        assert_eq!(pod["securityContext"]["runAsUser"], user, "{with_range}");
    }
}
