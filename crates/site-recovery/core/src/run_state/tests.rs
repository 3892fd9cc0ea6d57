use super::*;

fn machine(strategy: &str) -> Value {
    let spec = match strategy.parse::<bool>() {
        Ok(running) => json!({"running": running}),
        Err(_) => json!({"runStrategy": strategy}),
    };
    json!({"metadata": {"name": "a"}, "spec": spec, "status": {"runStrategy": strategy}})
}

fn standby_of(primary: &Value, guest: Guest) -> Value {
    let mut standby = machine(HALTED);
    let text = for_standby(primary, guest);
    vm::annotate(&mut standby, annotations::RUN_STRATEGY, Some(&text));
    standby
}

#[test]
fn an_evicted_vm_is_started_again_and_keeps_its_strategy() {
    for (own, meanwhile) in [
        (MANUAL, ALWAYS),
        (RERUN, ALWAYS),
        (ONCE, ONCE),
        (HALTED, HALTED),
    ] {
        let mut vm = machine(own);
        let now = Timestamp::UNIX_EPOCH;
        restart_after_eviction(&mut vm, Guest::Terminating, now);
        assert_eq!(vm, machine(own), "a crash is no eviction");
        record_eviction(&mut vm, now);
        restart_after_eviction(&mut vm, Guest::Alive, now);
        assert_eq!(vm["spec"]["runStrategy"], own);
        // The shutdown itself need not be seen.
        restart_after_eviction(&mut vm, Guest::Succeeded, now + EVICTION_TIMEOUT);
        for guest in [Guest::Terminating, Guest::Succeeded, Guest::Absent] {
            finish_start(&mut vm, guest);
            assert_eq!(vm["spec"]["runStrategy"], meanwhile);
        }
        finish_start(&mut vm, Guest::Alive);
        assert_eq!(vm["spec"]["runStrategy"], own);
    }
}

#[test]
fn an_eviction_is_forgotten_if_it_does_not_happen_or_the_owner_stops_the_vm() {
    let now = Timestamp::UNIX_EPOCH;
    for (guest, requests) in [
        (Guest::Alive, json!([])),
        (Guest::Stopping, json!([{"action": "Stop"}])),
    ] {
        let mut vm = machine(MANUAL);
        record_eviction(&mut vm, now);
        assert!(wants_running(&vm, Guest::Absent));
        vm["status"]["stateChangeRequests"] = requests;
        restart_after_eviction(&mut vm, guest, now + EVICTION_TIMEOUT);
        assert_eq!(
            (Vm(&vm).run_strategy_name(), evicted_at(&vm)),
            (Some(MANUAL), None)
        );
    }
}

#[test]
fn a_running_vm_runs_again_with_its_own_strategy_on_either_side() {
    for strategy in ["true", ALWAYS, RERUN, MANUAL, ONCE] {
        let before = machine(strategy);
        let mut stopped = before.clone();
        stop(&mut stopped, Guest::Alive);
        for mut vm in [stopped, standby_of(&before, Guest::Alive)] {
            assert!(vm::is_halted(&vm) && wants_running(&vm, Guest::Absent));
            let done = give_back(&mut vm, Guest::Absent);
            assert_eq!(done, ["true", ALWAYS].contains(&strategy), "{strategy}");
            assert!(vm["spec"]["runStrategy"] == ALWAYS || vm["spec"]["running"] == true);
            // The instance that is still shutting down is not the one to wait for.
            assert_eq!(give_back(&mut vm, Guest::Stopping), done);
            assert!(give_back(&mut vm, Guest::Alive));
            assert_eq!(vm["spec"], before["spec"]);
            assert_eq!(vm["metadata"], before["metadata"]);
        }
    }
}

#[test]
fn a_vm_at_rest_is_not_touched() {
    for strategy in ["false", HALTED, RERUN, MANUAL] {
        let mut vm = machine(strategy);
        assert!(is_at_rest(&vm, Guest::Absent) && !wants_running(&vm, Guest::Absent));
        stop(&mut vm, Guest::Absent);
        assert!(give_back(&mut vm, Guest::Absent));
        assert_eq!(vm, machine(strategy));
    }
}

#[test]
fn the_standby_of_a_vm_that_is_off_stays_off() {
    for (strategy, guest, after) in [
        ("false", Guest::Absent, "false"),
        (HALTED, Guest::Stopping, HALTED),
        (MANUAL, Guest::Absent, MANUAL),
        (MANUAL, Guest::Succeeded, MANUAL),
        (RERUN, Guest::Absent, HALTED),
        (RERUN, Guest::Succeeded, HALTED),
        (ONCE, Guest::Succeeded, HALTED),
    ] {
        let mut vm = standby_of(&machine(strategy), guest);
        assert!(give_back(&mut vm, Guest::Absent));
        assert_eq!(vm["spec"], machine(after)["spec"], "{strategy}");
        assert!(is_at_rest(&vm, Guest::Absent));
        let withheld = (strategy != after).then_some(strategy);
        assert_eq!(withheld_strategy(&vm).as_deref(), withheld);
    }
}

#[test]
fn a_withheld_strategy_comes_back_when_the_owner_starts_the_vm_unless_they_chose_another() {
    for (set, after) in [(ALWAYS, RERUN), (MANUAL, MANUAL)] {
        let mut vm = standby_of(&machine(RERUN), Guest::Absent);
        vm["spec"]["runStrategy"] = json!(set);
        assert!(finish_start(&mut vm, Guest::Alive));
        assert_eq!(vm["spec"]["runStrategy"], after);
        assert_eq!(vm["metadata"], json!({"name": "a"}));
    }
}

#[test]
fn a_stop_between_the_two_writes_keeps_the_owners_strategy() {
    let mut vm = standby_of(&machine(MANUAL), Guest::Alive);
    give_back(&mut vm, Guest::Absent);
    stop(&mut vm, Guest::Absent);
    assert_eq!(for_standby(&vm, Guest::Absent), "runStrategy:Manual");
}

#[test]
fn requests_and_crashes_tell_what_the_owner_wants() {
    for (actions, guest, wanted) in [
        (&["Stop"][..], Guest::Alive, false),
        (&["Stop", "Start"], Guest::Stopping, true),
        (&["Start"], Guest::Absent, true),
        (&[], Guest::Stopping, false),
        (&[], Guest::Failed, true),
    ] {
        for strategy in [MANUAL, RERUN] {
            let mut vm = machine(strategy);
            vm["status"]["stateChangeRequests"] =
                actions.iter().map(|a| json!({"action": a})).collect();
            assert_eq!(wants_running(&vm, guest), wanted, "{strategy} {actions:?}");
        }
    }
    let unseen = json!({"spec": {"runStrategy": RERUN}});
    assert!(!is_at_rest(&unseen, Guest::Absent));
}

#[test]
fn a_halted_vm_that_is_assumed_to_run_starts() {
    for (halted, started) in [(HALTED, ALWAYS), ("false", "true")] {
        let mut vm = machine(halted);
        assume_running(&mut vm);
        assert!(give_back(&mut vm, Guest::Absent));
        assert_eq!(vm["spec"], machine(started)["spec"]);
    }
}
