//! An application without PVCs, with stores and a Velero that do at once what they are asked.

use farshore_common::Seen;
use farshore_common::object::name;
use farshore_ramen_api::VolumeReplicationGroup;
use farshore_ramen_api::conditions::UNSUPPORTED;
use farshore_ramen_api::config::{RamenConfig, S3Profile};

use super::super::{Observed, decide};
use super::*;
use crate::vrg;
use crate::vrg::tests::typed;

struct World {
    o: Observed,
    now: Timestamp,
    /// Hooks that were started, and folders that were emptied.
    log: Vec<String>,
    /// Hooks and Backups with one of these in their name fail.
    failing: Vec<&'static str>,
    /// Whether a write of the VRG to the store is lost.
    store_lags: bool,
    /// What each Backup finds.
    items: u32,
}

fn recipe(fail_on: &str) -> Value {
    let ops = json!([{"name": "lock", "command": "a", "inverseOp": "unlock"}, {"name": "unlock", "command": "b", "inverseOp": "lock"}]);
    json!({"spec": {
        "groups": [{"name": "main", "type": "resource"}, {"name": "extra", "type": "resource", "essential": false}],
        "hooks": [{"name": "db", "namespace": "shop", "type": "exec", "nameSelector": "db", "ops": ops}],
        "workflows": [{"name": "backup", "failOn": fail_on, "sequence": [{"hook": "db/lock"}, {"group": "main"}, {"group": "extra"}, {"hook": "db/unlock"}]}],
    }})
}

impl World {
    fn new(recipe: Value) -> Self {
        let vrg: VolumeReplicationGroup = serde_json::from_value(json!({
            "metadata": {"namespace": "shop", "name": "app", "generation": 1},
            "spec": {"pvcSelector": {}, "replicationState": "primary", "s3Profiles": ["s3"], "sync": {}, "kubeObjectProtection": {"recipeRef": {"name": "r"}}},
        }))
        .unwrap();
        let config = RamenConfig {
            s3_store_profiles: vec![S3Profile {
                s3_profile_name: "s3".into(),
                ..S3Profile::default()
            }],
            ..RamenConfig::default()
        };
        let mut o = Observed::new(vrg, "ramen-system", config);
        o.stores = vec![("s3".into(), Seen::Absent)];
        o.kube_objects.recipe = Seen::Present(recipe);
        o.kube_objects.locations = Seen::Present(Vec::new());
        Self {
            o,
            now: "2026-01-01T00:00:00Z".parse().unwrap(),
            log: Vec::new(),
            failing: Vec::new(),
            store_lags: false,
            items: 2,
        }
    }

    fn reconcile(&mut self) {
        self.o.plan_kube_objects();
        let decision = decide(&self.o, self.now);
        self.o.vrg.status = Some(decision.status);
        for step in decision.steps {
            match step {
                vrg::Step::Store(_, stored) if !self.store_lags => {
                    self.o.stores[0].1 = Seen::Present(*stored)
                }
                vrg::Step::KubeObjects(step) => self.act(step),
                _ => {}
            }
        }
    }

    fn act(&mut self, step: Step) {
        let k = &mut self.o.kube_objects;
        let fails = |name: &str| self.failing.iter().any(|part| name.contains(part));
        match (step, &mut k.locations) {
            (Step::Write(Write::Create(_, mut location)), Seen::Present(all)) => {
                location["status"] = json!({"phase": "Available"});
                all.push(location);
            }
            (Step::Write(Write::Delete(_, gone)), _) => {
                k.backups.retain(|backup| name(backup) != name(&gone))
            }
            (Step::Start(key, task), _) => {
                let mut result = Ok(None);
                match task {
                    Task::Clear { prefix, .. } => {
                        self.log.push(prefix.replace("shop/app/kube-objects/", ""))
                    }
                    Task::Hook(name, ..) => {
                        result = if fails(&name) {
                            Err("exit 1".into())
                        } else {
                            result
                        };
                        self.log.push(name);
                    }
                    Task::Backups(all) => k.backups.extend(all.into_iter().map(|mut backup| {
                        let failed = json!({"phase": "Failed", "failureReason": "disk full"});
                        backup["status"] = if fails(name(&backup)) {
                            failed
                        } else {
                            json!({"phase": "Completed", "progress": {"itemsBackedUp": self.items}})
                        };
                        backup
                    })),
                    _ => {}
                }
                k.attempt = Some((key, Attempt::Done(result)));
            }
            _ => {}
        }
    }

    /// Lets time pass, and returns what is done then.
    fn after(&mut self, seconds: i64) -> String {
        self.now += SignedDuration::from_secs(seconds);
        (0..20).for_each(|_| self.reconcile());
        std::mem::take(&mut self.log).join(" ")
    }

    fn until_locked(&mut self) {
        (0..20).for_each(|_| {
            if !self.log.contains(&"db/lock".into()) {
                self.reconcile()
            }
        });
        self.log.clear();
    }

    fn number(&self) -> Option<i64> {
        last_capture(self.o.recorded()).map(|capture| capture.number)
    }

    #[track_caller]
    fn reports(&self, type_: &str, start: &str, part: &str) {
        let found =
            conditions::get(&self.o.vrg.status.as_ref().unwrap().conditions, type_).unwrap();
        let said = format!("{}/{} {}", found.status, found.reason, found.message);
        assert!(said.starts_with(start) && said.contains(part), "{said}");
    }
}

#[test]
fn captures_alternate_and_a_failure_never_touches_the_last_one() {
    let mut world = World::new(recipe("any-error"));
    assert_eq!(world.after(0), "1/ db/lock db/unlock");
    world.reports(KUBE_OBJECTS_PROTECTED, "True", "");
    world.reports(HOOKS_READY, "True/HookExecuted", "");
    assert_eq!(world.after(299), "");
    world.failing = vec!["main"];
    assert_eq!(world.after(1), "0/ db/lock db/unlock");
    world.reports(
        KUBE_OBJECTS_PROTECTED,
        "False/KubeObjectsCaptureError",
        "shop--app--0--main--s3 is Failed: disk full",
    );
    assert_eq!((world.after(9), world.number()), (String::new(), Some(1)));
    world.failing.clear();
    assert_eq!(
        (world.after(1), world.number()),
        ("0/ db/lock db/unlock".into(), Some(0))
    );
}

#[test]
fn a_routine_capture_leaves_every_condition_true() {
    let mut world = World::new(recipe("any-error"));
    world.after(0);
    world.now += SignedDuration::from_mins(5);
    for _ in 0..20 {
        world.reconcile();
        world.reports(KUBE_OBJECTS_PROTECTED, "True", "");
        world.reports(CLUSTER_DATA_PROTECTED, "True", "");
    }
    assert_eq!(world.number(), Some(0));
}

#[test]
fn a_folder_is_not_emptied_while_a_store_still_names_it() {
    let mut world = World::new(recipe("any-error"));
    world.after(0);
    world.store_lags = true;
    assert_eq!(world.after(300), "0/ db/lock db/unlock");
    assert_eq!(world.after(1000), "");
    world.reports(KUBE_OBJECTS_PROTECTED, "False/Stale", "S3 profile s3");
}

#[test]
fn a_restart_repeats_no_command_and_runs_the_inverse() {
    let mut world = World::new(recipe("any-error"));
    world.until_locked();
    world.o.kube_objects.attempt = None;
    assert_eq!(world.after(0), "db/unlock");
    world.reports(HOOKS_READY, "False/HookFailed", "the operator restarted");
}

#[test]
fn the_inverse_runs_when_the_field_is_removed_or_the_vrg_is_demoted() {
    let changes: [fn(&mut VolumeReplicationGroup); 3] = [
        |vrg| vrg.spec.kube_object_protection = None,
        |vrg| vrg.spec.replication_state = "secondary".into(),
        |vrg| vrg.metadata.deletion_timestamp = Some(Time(Timestamp::UNIX_EPOCH)),
    ];
    for change in changes {
        let mut world = World::new(recipe("any-error"));
        world.until_locked();
        change(&mut world.o.vrg);
        assert_eq!((world.after(0), world.number()), ("db/unlock".into(), None));
    }
}

#[test]
fn pods_that_may_be_left_quiesced_are_reported() {
    let mut world = World::new(recipe("any-error"));
    world.failing = vec!["unlock"];
    assert_eq!(world.after(0), "1/ db/lock db/unlock db/unlock");
    world.reports(
        HOOKS_READY,
        "False/HookNotReverted",
        "db/unlock failed: exit 1",
    );
    world.reports(KUBE_OBJECTS_PROTECTED, "False", "may be left quiesced");
    world.failing.clear();
    world.after(10);
    world.reports(HOOKS_READY, "True", "");
    world.failing = vec!["unlock"];
    world.after(300);
    world.reports(HOOKS_READY, "False", "");
    world.o.vrg.spec.kube_object_protection = None;
    world.after(0);
    world.reports(HOOKS_READY, "True", "");

    let mut without = recipe("any-error");
    without["spec"]["hooks"][0]["ops"][0]["inverseOp"] = json!("");
    let mut world = World::new(without);
    world.failing = vec!["main"];
    assert_eq!(world.after(0), "1/ db/lock");
    world.reports(
        HOOKS_READY,
        "False/HookNotReverted",
        "db/unlock was skipped",
    );
}

#[test]
fn fail_on_decides_which_failures_count() {
    for (fail_on, failing, captured) in [
        ("any-error", &["extra"][..], false),
        ("essential-error", &["extra"], true),
        ("essential-error", &["main"], false),
        ("full-error", &["extra"], true),
        ("full-error", &["main"], false),
        ("full-error", &["main", "extra"], false),
    ] {
        let mut world = World::new(recipe(fail_on));
        world.failing = failing.into();
        assert_eq!(world.after(0), "1/ db/lock db/unlock");
        assert_eq!(world.number().is_some(), captured, "{fail_on} {failing:?}");
        world.reports(
            KUBE_OBJECTS_PROTECTED,
            if captured { "True" } else { "False" },
            "disk full",
        );
    }
}

#[test]
fn a_hook_that_may_fail_is_only_a_warning() {
    let mut tolerant = recipe("any-error");
    tolerant["spec"]["hooks"][0]["ops"][0]["onError"] = json!("continue");
    let mut world = World::new(tolerant);
    world.failing = vec!["db/lock"];
    assert_eq!(world.after(0), "1/ db/lock db/unlock");
    world.reports(HOOKS_READY, "True", "");
    world.reports(KUBE_OBJECTS_PROTECTED, "True", "hook db/lock failed");
}

#[test]
fn a_selector_that_misses_every_pvc_is_reported() {
    let mut missing = recipe("any-error");
    missing["spec"]["volumes"] =
        json!({"name": "v", "type": "volume", "labelSelector": {"matchLabels": {"app": "typo"}}});
    let mut world = World::new(missing);
    world.o.claims = vec![typed(
        json!({"metadata": {"namespace": "shop", "name": "data"}}),
    )];
    world.after(0);
    world.reports(KUBE_OBJECTS_PROTECTED, "False", "PVC shop/data");
}

#[test]
fn a_relocation_waits_for_a_last_capture() {
    let mut world = World::new(recipe("any-error"));
    world.after(0);
    (
        world.o.vrg.spec.prepare_for_final_sync,
        world.o.vrg.metadata.generation,
    ) = (true, Some(2));
    world.failing = vec!["main"];
    let prepared = |world: &World| {
        world
            .o
            .vrg
            .status
            .as_ref()
            .unwrap()
            .prepare_for_final_sync_complete
    };
    world.after(1);
    assert!(!prepared(&world));
    world.failing.clear();
    world.after(10);
    assert!(prepared(&world) && world.number() == Some(0));
    assert_eq!(world.after(1000), "");
}

#[test]
fn a_pvc_that_was_deleted_before_a_relocation_does_not_cancel_its_last_capture() {
    for moment in ["long before", "just before", "during"] {
        let mut world = World::new(recipe("any-error"));
        world.after(0);
        let relocate = |world: &mut World| {
            world.o.vrg.spec.prepare_for_final_sync = true;
            world.o.vrg.metadata.generation = Some(2);
        };
        if moment == "during" {
            relocate(&mut world);
            world.reconcile();
        }
        let metadata = json!({
            "namespace": "shop", "name": "old", "deletionTimestamp": world.now,
            "labels": vrg::pvc::owner_labels(&world.o), "finalizers": [farshore_ramen_api::meta::finalizers::PVC],
        });
        let claim = json!({"metadata": metadata, "spec": {"volumeName": "pv"}, "status": {"phase": "Bound"}});
        world.o.claims = vec![typed(claim)];
        world.o.volumes = vec![typed(json!({"metadata": {"name": "pv"}}))];
        if moment == "long before" {
            world.reconcile();
        }
        relocate(&mut world);
        world.after(1);
        // An application that is half removed must not replace its last capture.
        let expected = i64::from(moment == "during");
        assert_eq!(world.number(), Some(expected), "{moment}");
    }
}

#[test]
fn the_field_takes_effect_whatever_the_conditions_have_said_of_it() {
    for (type_, is_true, reason) in [
        (UNSUPPORTED, true, "FieldsIgnored"),
        (KUBE_OBJECTS_PROTECTED, false, "NotEnabled"),
    ] {
        let mut world = World::new(recipe("any-error"));
        let old = &mut world.o.vrg.status.get_or_insert_default().conditions;
        conditions::set(old, type_, is_true.into(), reason, "", Some(1), world.now);
        assert_eq!(world.after(0), "1/ db/lock db/unlock");
    }
}

#[test]
fn a_new_primary_captures_nothing_before_it_has_restored() {
    let mut world = World::new(recipe("any-error"));
    world.o.vrg.spec.action = Some(farshore_ramen_api::Action::Failover);
    assert_eq!(world.after(0), "");
    world.reports(KUBE_OBJECTS_READY, "False/Error", "has a capture");
}

#[test]
fn the_settings_choose_the_namespace_the_credential_and_the_ca() {
    let mut world = World::new(recipe("any-error"));
    world.o.config.s3_store_profiles[0].ca_certificates = Some("Q0E=".into());
    world.o.kube_objects.config = serde_json::from_value(json!({
        "kubeObjectProtection": {"veleroNamespaceName": "oadp"},
        "s3StoreProfiles": [{"s3ProfileName": "s3", "veleroNamespaceSecretKeyRef": {"name": "own", "key": "cloud"}}],
    }))
    .unwrap();
    world.after(0);
    let location = &world.o.kube_objects.locations.present().unwrap()[0];
    assert_eq!(
        farshore_common::object::path(location),
        "oadp/shop--app--0----s3"
    );
    assert_eq!(
        location["spec"]["credential"],
        json!({"name": "own", "key": "cloud"})
    );
    assert_eq!(
        location["spec"]["objectStorage"],
        json!({"bucket": "", "prefix": "shop/app/kube-objects/0/velero/", "caCert": "Q0E="})
    );
    world.o.kube_objects.config.kube_object_protection.disabled = true;
    assert_eq!(world.after(600), "");
    world.reports(
        KUBE_OBJECTS_PROTECTED,
        "False/Disabled",
        "kubeObjectProtection.disabled",
    );
}

#[test]
fn an_empty_capture_does_not_replace_the_last_one() {
    let mut world = World::new(recipe("any-error"));
    world.after(0);
    world.items = 1;
    assert_eq!(
        (world.after(300), world.number()),
        ("0/ db/lock db/unlock".into(), Some(1))
    );
    world.reports(KUBE_OBJECTS_PROTECTED, "False", "found no resources");
}

#[test]
fn what_a_capture_scales_down_its_restore_scales_up() {
    let mut scaling = recipe("any-error");
    scaling["spec"]["hooks"] = json!([{"name": "db", "namespace": "shop", "type": "scale", "selectResource": "deployment", "nameSelector": "db"}]);
    scaling["spec"]["workflows"][0]["sequence"] =
        json!([{"hook": "db/down"}, {"group": "main"}, {"hook": "db/up"}]);
    let mut world = World::new(scaling);
    world.after(0);
    let steps = world.o.kube_objects.plan.unwrap().unwrap().restore.steps;
    assert_eq!(
        (steps.len(), &steps[1].action),
        (2, &crate::recipe::Action::Hook("db/up".into()))
    );
}

#[test]
fn a_standby_names_a_recipe_that_ramendr_has_copied() {
    let mut copy = recipe("any-error");
    copy["metadata"]["labels"] =
        json!({farshore_ramen_api::meta::labels::CREATED_BY_RAMEN: "true"});
    let mut world = World::new(copy);
    world.o.vrg.spec.replication_state = "secondary".into();
    world.after(0);
    world.reports(RECIPE_SUPPORTED, "False/NotUpdated", "ManifestWork");
}

#[test]
fn a_backup_times_out_only_without_progress_unless_the_application_is_quiesced() {
    for (quiesces, ends) in [(false, 250), (true, 20)] {
        let mut recipe = recipe("any-error");
        if !quiesces {
            recipe["spec"]["workflows"][0]["sequence"] = json!([{"group": "main"}]);
        }
        let mut world = World::new(recipe);
        let is_created = (0..20).any(|_| {
            world.reconcile();
            !world.o.kube_objects.backups.is_empty()
        });
        assert!(is_created);
        let ended = (10..400).step_by(10).find(|minute: &i64| {
            world.o.kube_objects.backups[0]["status"] =
                json!({"phase": "InProgress", "progress": {"itemsBackedUp": minute.min(&180)}});
            world.now += SignedDuration::from_mins(10);
            world.reconcile();
            world.o.run().is_none_or(|run| !run.error.is_empty())
        });
        assert_eq!(ended, Some(ends));
    }
}

#[test]
fn a_drpc_does_not_lift_the_limits_by_putting_its_vrg_beside_the_operator() {
    for (drpc_namespace, is_allowed) in [("", true), ("ramen-system", true), ("team", false)] {
        let mut o = World::new(recipe("any-error")).o;
        let key = farshore_ramen_api::meta::annotations::DRPC_NAMESPACE;
        o.vrg.metadata.namespace = Some("ramen-system".into());
        o.vrg.metadata.annotations = Some([(key.into(), drpc_namespace.into())].into());
        o.plan_kube_objects();
        let plan = o.kube_objects.plan.unwrap();
        assert_eq!(plan.is_ok(), is_allowed, "{drpc_namespace}: {plan:?}");
    }
}

#[test]
fn a_recipe_outside_the_scope_begins_no_protection_and_ends_none() {
    let mut o = World::new(recipe("any-error")).o;
    let named = json!({"recipeRef": {"namespace": "payroll", "name": "r"}});
    o.vrg.spec.kube_object_protection = serde_json::from_value(named).unwrap();
    assert_eq!(o.recipe_to_read(), None);
    let mut stored = World::new(recipe("any-error"));
    (0..30).for_each(|_| stored.reconcile());
    stored.o.vrg.spec = o.vrg.spec.clone();
    assert!(stored.o.run().is_none() && stored.o.recipe_to_read().is_some());
    o.plan_kube_objects();
    let why = o.kube_objects.plan.take().unwrap().unwrap_err();
    assert!(why.contains("Recipe payroll/r is outside"), "{why}");

    o.vrg.spec.action = serde_json::from_value(json!("Failover")).unwrap();
    assert_eq!(o.recipe_to_read(), Some(("payroll".into(), "r".into())));
    o.plan_kube_objects();
    assert!(o.kube_objects.plan.unwrap().is_ok());
}

#[test]
fn a_drpc_beside_the_operator_keeps_the_reach_of_the_recipe_that_it_has_captured_with_and_gains_none()
 {
    let mut world = World::new(recipe("any-error"));
    world.o.vrg.metadata.namespace = Some("ramen-system".into());
    // Without its DRPC's namespace it has no limits.
    world.after(0);
    let key = farshore_ramen_api::meta::annotations::DRPC_NAMESPACE;
    world.o.vrg.metadata.annotations = Some([(key.into(), "team".into())].into());
    let (_, stored) = world.o.captured_recipe_key().unwrap();
    assert!(stored.ends_with("/1/recipe.json"), "{stored}");
    world.o.kube_objects.captured_recipe = Seen::Present(recipe("any-error"));
    assert!(world.after(300).contains("db/lock"));

    let mut widened = recipe("any-error");
    widened["spec"]["hooks"][0]["namespace"] = json!("payroll");
    world.o.kube_objects.recipe = Seen::Present(widened.clone());
    assert_eq!(world.after(300), "");

    for on_target in [Seen::Absent, Seen::Present(widened)] {
        let mut o = world.o.clone();
        o.vrg.spec.action = serde_json::from_value(json!("Failover")).unwrap();
        (o.vrg.status, o.kube_objects.recipe) = (None, on_target);
        o.plan_kube_objects();
        let plan = format!("{:?}", o.kube_objects.plan.unwrap().unwrap());
        assert!(plan.contains("shop") && !plan.contains("payroll"), "{plan}");
    }
}

#[test]
fn a_capture_whose_stored_recipe_cannot_be_read_does_not_end_without_its_inverse() {
    let mut world = World::new(recipe("any-error"));
    world.o.vrg.metadata.namespace = Some("ramen-system".into());
    world.after(0);
    let key = farshore_ramen_api::meta::annotations::DRPC_NAMESPACE;
    world.o.vrg.metadata.annotations = Some([(key.into(), "team".into())].into());
    world.o.kube_objects.captured_recipe = Seen::Present(recipe("any-error"));
    world.now += SignedDuration::from_mins(5);
    world.until_locked();

    world.o.kube_objects.captured_recipe = Seen::Unknown("timed out".into());
    assert_eq!(world.after(0), "");
    assert!(world.o.is_capturing());
    world.o.kube_objects.captured_recipe = Seen::Present(recipe("any-error"));
    assert_eq!(world.after(0), "db/unlock");
}
