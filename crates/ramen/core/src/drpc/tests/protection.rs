//! What makes Protected False, what is named as ignored, and the application's namespaces.

use farshore_ramen_api::conditions::{CRD_MISMATCH, FOREIGN_PVCS, RECOVERABLE, UNSUPPORTED};

use super::*;

impl DrpcEnv {
    /// An application without GitOps in the namespace shop, deployed on east.
    fn discovered() -> Self {
        let mut env = Self::declared();
        env.o.config.ramen_ops_namespace = "ns".into();
        env.o.drpc.spec.protected_namespaces = vec!["shop".into()];
        env.run();
        env
    }

    fn has_namespace(&mut self, site: &str, shown: Seen<Value>, sent: Seen<Value>) {
        let namespace = Namespace {
            shown,
            sent,
            refusal: None,
        };
        self.site(site).namespaces.insert("shop".into(), namespace);
    }

    fn namespaces_sent(&self) -> Vec<(String, Value)> {
        let steps = decide(&self.o, self.now).steps.into_iter();
        let sent = steps.filter_map(|step| match step {
            Step::Namespace {
                cluster, manifest, ..
            } => Some((cluster, manifest["metadata"].clone())),
            _ => None,
        });
        sent.collect()
    }

    fn spec_on(&mut self, site: &str) -> Value {
        json!(self.site(site).vrg().unwrap().spec)
    }
}

#[test]
fn each_gap_makes_protected_false_and_holds_a_relocation() {
    type Fault = fn(&mut DrpcEnv);
    let faults: [(Fault, &str); 10] = [
        (
            |env| {
                env.reports(
                    "west",
                    [RECOVERABLE, "False", "StandbyIncomplete", "no CRD"],
                )
            },
            "no CRD",
        ),
        (
            |env| env.site("west").delivery = Delivery::Refused("it is forbidden".into()),
            "it is forbidden",
        ),
        (
            |env| {
                env.reports(
                    "west",
                    ["CRDCurrent", "False", CRD_MISMATCH, "apply the CRD"],
                )
            },
            "apply the CRD",
        ),
        (
            |env| env.reports("east", ["Reconciled", "False", "Error", "no ConfigMap"]),
            "no ConfigMap",
        ),
        (
            |env| env.reports("east", ["DataProtected", "False", "Error", "link down"]),
            "link down",
        ),
        (
            |env| env.reports("west", ["StandbyReady", "False", "Error", "no Secret"]),
            "no Secret",
        ),
        (
            |env| env.reports("west", [FOREIGN_PVCS, "True", "Found", "PVC stranger"]),
            "PVC stranger",
        ),
        (
            |env| {
                env.o
                    .policy
                    .as_mut()
                    .unwrap()
                    .status
                    .as_mut()
                    .unwrap()
                    .async_ = None
            },
            "no longer finds StorageClass sc",
        ),
        (
            |env| env.has_namespace("west", Seen::Absent, Seen::Absent),
            "Namespace shop (cluster west) does not exist",
        ),
        (
            |env| env.o.drpc.spec.kube_object_protection = Some(Default::default()),
            "reports nothing about spec.kubeObjectProtection",
        ),
    ];
    for (fault, cause) in faults {
        let mut env = DrpcEnv::deployed();
        fault(&mut env);
        env.ask(RELOCATE, "west");
        assert_eq!(env.run(), NOTHING, "{cause}");
        env.assert_says(PROTECTED, "False", cause);
        env.assert_says(AVAILABLE, "False Waiting", cause);
    }
}

#[test]
fn a_suspected_or_unchecked_need_is_named_and_is_no_gap() {
    for reason in ["PartlyProtected", "CheckFailed", "Checking"] {
        let mut env = DrpcEnv::deployed();
        match reason {
            "Checking" => env.details("east").needs = Some(Default::default()),
            _ => env.reports("east", [RECOVERABLE, "Unknown", reason, "Secret tls"]),
        }
        env.run();
        env.assert_says(RECOVERABLE, "Unknown", reason);
        env.assert_says(PROTECTED, "True", "");
    }
}

#[test]
fn a_standby_that_has_yet_to_see_a_new_report_of_the_primary_is_still_a_secondary() {
    for (is_report, protected) in [(true, "True"), (false, "False")] {
        let mut env = DrpcEnv::deployed();
        let checksum = env.site("west").vrg().unwrap().spec.checksum();
        env.shown("west").observed_spec = checksum;
        let Seen::Present(vrg) = &mut env.site("west").view else {
            unreachable!()
        };
        vrg.metadata.generation = Some(2);
        if is_report {
            vrg.spec.primary_report = Some(of(json!({"needs": {}})));
        } else {
            vrg.spec.s3_profiles.clear();
        }
        env.run();
        env.assert_says(PROTECTED, protected, "");
    }
}

#[test]
fn an_object_that_is_not_carried_is_named_until_it_is_accepted_and_holds_nothing() {
    let mut env = DrpcEnv::deployed();
    let role = json!([{"kind": "ClusterRole", "name": "reader"}]);
    let epoch = env.status().primary.as_ref().unwrap().epoch;
    env.details("east").inventory =
        Some(of(json!({"epoch": epoch, "objects": {"required": role}})));
    env.run();
    env.assert_says(RECOVERABLE, "Unknown Checking", "");
    let sent = &env.spec_on("west")["primaryReport"];
    assert_eq!(sent["objects"]["required"][0]["name"], "reader");

    let checksum = env.site("east").objects().unwrap().checksum();
    env.details("west").comparison = Some(of(json!({"checksum": checksum, "missing": role})));
    env.run();
    env.assert_says(
        RECOVERABLE,
        "False ObjectsNotCarried",
        "west lacks ClusterRole reader",
    );
    env.assert_says(PROTECTED, "True", "");
    env.annotate(farshore_common::inventory::ACCEPT, "ClusterRole/reader");
    env.run();
    assert_eq!(env.says(RECOVERABLE), "");
}

#[test]
fn a_doubt_is_named_until_it_is_accepted_and_holds_nothing() {
    let mut env = DrpcEnv::deployed();
    env.details("east").link_reported = None;
    env.run();
    env.assert_says(RECOVERABLE, "Unknown Checking", "upgrade");
    env.details("east").link_reported = Some(false);
    env.details("east").unselected_pvcs = vec!["ns/cache".into()];
    env.run();
    let both = "UnselectedPVC/ns/cache,UnseenLink";
    env.assert_says(RECOVERABLE, "Unknown UnselectedPVC", both);
    env.assert_says(PROTECTED, "True", "");
    env.annotate(farshore_common::inventory::ACCEPT, both);
    env.run();
    assert_eq!(env.says(RECOVERABLE), "");

    env.annotate(farshore_common::inventory::ACCEPT, "UnselectedPVC");
    env.run();
    env.assert_says(RECOVERABLE, "Unknown UnseenLink", "");
    env.lose("east");
    env.ask(FAILOVER, "west");
    assert_eq!(env.run()[0], "west primary");
}

#[test]
fn a_ceph_pool_is_a_doubt_until_the_standby_maps_it() {
    let mut env = DrpcEnv::deployed();
    env.details("east").ceph_pools = vec!["east/1".into()];
    env.details("west").ceph_pools = vec!["east/2".into()];
    env.run();
    env.assert_says(RECOVERABLE, "Unknown UnmappedPool", "UnmappedPool/east/1");
    env.details("west").ceph_pools.push("east/1".into());
    env.run();
    assert_eq!(env.says(RECOVERABLE), "");
}

#[test]
fn with_one_openshift_the_users_of_pods_are_a_doubt_unless_the_capture_sets_them() {
    for (openshift, other) in [("east", "west"), ("west", "east")] {
        let mut env = DrpcEnv::deployed();
        env.details(openshift).has_user_ranges = true;
        env.run();
        let cause = format!("only cluster {openshift} ");
        env.assert_says(RECOVERABLE, "Unknown UserRange", &cause);
        env.assert_says(PROTECTED, "True", "");

        env.details(other).has_user_ranges = true;
        env.run();
        assert_eq!(env.says(RECOVERABLE), "");

        env.details(other).has_user_ranges = false;
        let primary = env.details("east");
        primary.namespaces_with_set_users = vec![primary.protected_pvcs[0].namespace.clone()];
        env.run();
        assert_eq!(env.says(RECOVERABLE), "");
    }
}

#[test]
fn another_finding_hides_no_doubt() {
    let mut env = DrpcEnv::deployed();
    env.details("east").unselected_pvcs = vec!["ns/cache".into()];
    env.reports("east", [RECOVERABLE, "Unknown", "CheckFailed", "forbidden"]);
    env.run();
    env.assert_says(RECOVERABLE, "Unknown CheckFailed", "");
    env.assert_says(
        farshore_common::doubt::DOUBTED,
        "True UnselectedPVC",
        "ns/cache",
    );
}

#[test]
fn a_foreign_pvc_holds_a_failover_and_a_leftover_does_not() {
    let mut env = DrpcEnv::deployed();
    env.reports("west", [FOREIGN_PVCS, "True", "Found", "PVC stranger"]);
    env.ask(FAILOVER, "west");
    assert_eq!(env.run(), NOTHING);
    env.assert_says(AVAILABLE, "False Waiting", "PVC stranger");

    env.shown("west").conditions.pop();
    let reason = "ClusterDataConflictSecondary";
    env.reports("west", ["NoClusterDataConflict", "False", reason, ""]);
    assert_eq!(env.run()[0], "west primary");
}

#[test]
fn the_hub_wakes_when_a_sync_turns_late_but_not_at_0m() {
    for (interval, verdict, wait) in [("1m", "False Error", 240), ("0m", "True", 600)] {
        let mut env = DrpcEnv::declared();
        env.o.policy.as_mut().unwrap().spec.scheduling_interval = interval.into();
        env.run();
        env.shown("east").last_group_sync_time = Some(Time(env.now));
        assert_eq!(decide(&env.o, env.now).requeue.as_secs(), wait);
        env.run();
        env.assert_says(PROTECTED, "True", "");
        env.now += SignedDuration::from_hours(6);
        env.run();
        env.assert_says(PROTECTED, verdict, "");
        assert_eq!(env.says(PROTECTED).contains("out of date"), wait < 600);
    }
}

#[test]
fn errors_of_the_hub_are_shown_without_an_action() {
    let mut env = DrpcEnv::deployed();
    env.o.last_error = Some("the webhook denied it".into());
    env.run();
    env.assert_says(PROTECTED, "False Error", "the webhook denied it");

    let error = Cause::from("placements is forbidden");
    env.o.drpc.status = Some(unobserved(&env.o.drpc, &error, env.now));
    env.assert_says(PROTECTED, "False Error", "placements is forbidden");
    env.assert_says(AVAILABLE, "True", "");
    env.ask(FAILOVER, "west");
    env.o.drpc.status = Some(unobserved(&env.o.drpc, &error, env.now));
    env.assert_says(AVAILABLE, "False Error", "placements is forbidden");
}

#[test]
fn everything_without_effect_is_named() {
    let mut env = DrpcEnv::deployed();
    assert_eq!(env.says(UNSUPPORTED), "");
    let diff = "drplacementcontrol.ramendr.openshift.io/enable-diff";
    env.annotate(diff, "true");
    env.annotate(annotations::APP_NAMESPACE, "other");
    env.o.drpc.spec.dry_run = true;
    env.o.policy.as_mut().unwrap().spec.network_mapping_ref = Some(of(json!({"name": "map"})));
    assert_eq!(env.run(), NOTHING);
    for field in [diff, "app-namespace", "dryRun", "networkMapping"] {
        env.assert_says(UNSUPPORTED, "True", field);
    }
}

#[test]
fn a_kube_object_protection_that_was_ignored_takes_effect_and_holds_no_failover() {
    let mut env = DrpcEnv::discovered();
    env.o.drpc.spec.kube_object_protection = Some(Default::default());
    let mut said = condition(UNSUPPORTED, 1);
    said["message"] = json!("Ignored fields: spec.kubeObjectProtection. Storage …");
    let status = env.o.drpc.status.as_mut().unwrap();
    status.conditions.push(of(said));
    let mut stored = json!(env.o.drpc);
    crate::migrate::open(kinds::DRPC, &mut stored);
    env.o.drpc = of(stored);
    env.run();
    for site in ["east", "west"] {
        assert!(env.spec_on(site)["kubeObjectProtection"].is_object());
    }
    assert_eq!(env.says(UNSUPPORTED), "");

    env.lose("east");
    // The target does not respond, so the promotion does not end.
    env.deaf.push("west");
    env.ask(FAILOVER, "west");
    env.run();
    let promoted = env.spec_on("west");
    assert_eq!(promoted["replicationState"], "primary");
    assert!(promoted["kubeObjectProtection"].is_null());
}

#[test]
fn the_standby_gets_the_marks_of_a_namespace_and_keeps_its_own() {
    let source = json!({"metadata": {
        "labels": {"team": "a", "level": "privileged"},
        "annotations": {"note": "x", "openshift.io/sa.scc.uid-range": "1000/10"},
    }});
    let mut env = DrpcEnv::discovered();
    env.has_namespace("east", Seen::Present(source), Seen::Absent);
    env.has_namespace("west", Seen::Absent, Seen::Absent);
    let copy = json!({
        "labels": {labels::CREATED_BY_RAMEN: "true", "team": "a", "level": "privileged"},
        "annotations": {"note": "x"},
    });
    assert_eq!(env.namespaces_sent(), [("west".into(), copy.clone())]);

    let applied = Seen::Present(json!({"metadata": copy}));
    env.has_namespace("west", applied.clone(), applied);
    assert_eq!(env.namespaces_sent(), []);

    let theirs = json!({"metadata": {"labels": {"level": "restricted"}}});
    env.has_namespace("west", Seen::Present(theirs), Seen::Absent);
    assert_eq!(env.namespaces_sent()[0].1["labels"], json!({"team": "a"}));
}

#[test]
fn a_namespace_that_cannot_be_protected_is_named_and_blocks_no_failover() {
    let mut env = DrpcEnv::discovered();
    let mut other = env.o.drpc.clone();
    other.metadata.uid = Some("other".into());
    other.spec.protected_namespaces = vec!["taken".into()];
    env.o.neighbours = vec![(other, vec!["east".into()])];
    for (name, cause) in [("taken", "protects it"), ("Typo", "not a valid")] {
        env.o.drpc.spec.protected_namespaces = vec!["shop".into(), name.into()];
        env.run();
        assert_eq!(env.spec_on("east")["protectedNamespaces"], json!(["shop"]));
        env.assert_says(PROTECTED, "False Error", cause);
    }
    env.ask(FAILOVER, "west");
    env.run();
    assert_eq!(env.status().phase, Some(Phase::FailedOver));
}

/// Lets the hub choose the namespace, which it does before it reads the clusters.
fn leave_namespace_to_hub(env: &mut DrpcEnv) {
    env.o.drpc.metadata.annotations = None;
    let sites = std::mem::take(&mut env.o.sites);
    env.step();
    env.o.sites = sites;
}

#[test]
fn vrgs_that_protect_nothing_follow_a_late_application_set() {
    let mut env = DrpcEnv::declared();
    env.claims = &[];
    leave_namespace_to_hub(&mut env);
    env.run();
    assert!(env.o.reads_application_sets());
    env.assert_says(PROTECTED, "False NoPVCs", "ApplicationSet");
    let reaches = farshore_ramen_api::conditions::REACHES_OTHER_NAMESPACE;
    assert!(env.o.drpc.condition(reaches).is_none());
    let selector = json!({"labelSelector": {"matchLabels": {labels::PLACEMENT: "p"}}});
    env.o.application_sets = vec![json!({"metadata": {"namespace": "ns"}, "spec": {
        "generators": [{"matrix": {"generators": [{"clusterDecisionResource": selector}]}}],
        "template": {"spec": {"destination": {"namespace": "shop"}}},
    }})];
    assert_eq!(env.run(), ["east primary", "west secondary"]);
    let vrg = env.site("east").vrg().unwrap();
    assert_eq!(meta::namespace(&vrg.metadata), "shop");
    env.assert_says(reaches, "True AppNamespace", "namespace shop");
    let recipe = json!({"recipeRef": {"namespace": "recipes", "name": "r"}});
    env.o.drpc.spec.kube_object_protection = Some(of(recipe));
    env.run();
    env.assert_says(reaches, "True AppNamespace", "namespace recipes");
}

#[test]
fn an_application_set_does_not_choose_the_namespace_of_a_drpc_that_names_one_or_has_a_recipe() {
    for has_recipe in [false, true] {
        let mut env = DrpcEnv::declared();
        env.claims = &[];
        let selector = json!({"labelSelector": {"matchLabels": {labels::PLACEMENT: "p"}}});
        env.o.application_sets = vec![json!({"metadata": {"namespace": "ns"}, "spec": {
            "generators": [{"clusterDecisionResource": selector}],
            "template": {"spec": {"destination": {"namespace": "payroll"}}},
        }})];
        if has_recipe {
            let recipe = json!({"recipeRef": {"name": "r"}});
            env.o.drpc.spec.kube_object_protection = Some(of(recipe));
            leave_namespace_to_hub(&mut env);
        }
        env.run();
        assert_eq!(env.o.namespace(), Some("ns"), "{has_recipe}");
    }
}

/// The application as RamenDR leaves it after a failover to west whose action was removed.
fn of_the_original() -> DrpcEnv {
    let mut env = DrpcEnv::deployed();
    env.ask(FAILOVER, "west");
    env.run();
    env.ask(None, "east");
    env.o.drpc.status = Some(of(json!({"phase": "FailedOver"})));
    for site in &mut env.o.sites {
        let mut vrg = site.vrg().unwrap().clone();
        vrg.metadata.annotations = None;
        site.sent = Seen::Present(vrg);
    }
    env
}

#[test]
fn an_application_of_the_original_is_adopted_where_it_runs() {
    let mut env = of_the_original();
    assert_eq!(env.run(), NOTHING);
    env.assert_says(AVAILABLE, "True FailedOver", "");
    env.assert_says(PROTECTED, "True", "west");
}

#[test]
fn a_vrg_that_replicates_with_volsync_is_left_alone() {
    let mut env = of_the_original();
    let mut vrg = env.site("east").vrg().unwrap().clone();
    vrg.spec.vol_sync = Some(of(json!({"rdSpec": [{}]})));
    env.site("east").sent = Seen::Present(vrg.clone());
    env.run();
    env.assert_says(AVAILABLE, "False Error", "VolSync");
    assert_eq!(env.site("east").vrg(), Some(&vrg));
}

#[test]
fn a_member_that_runs_after_a_failover_is_not_counted_as_waiting() {
    let mut env = DrpcEnv::deployed();
    env.lose("east");
    let waiting = |env: &mut DrpcEnv| {
        env.run();
        crate::group::view(std::slice::from_ref(&env.o.drpc)).waiting
    };
    assert_eq!(waiting(&mut env), 1);
    env.ask(FAILOVER, "west");
    assert_eq!(waiting(&mut env), 0);
}
