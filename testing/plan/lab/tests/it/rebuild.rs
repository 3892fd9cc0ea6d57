//! The plans of a rebuild, decided on what a release has recorded of both sites. No lab runs.

#![allow(clippy::unwrap_used, reason = "a test fails where it unwraps")]

use std::collections::BTreeMap;

use farshore_common::Seen;
use farshore_common::hub::rebuild::{Facts, Place, Planner, Query, Rebuild, Site, Situation, Step};
use farshore_lab::objects::{items, label, name_of, namespace_of, text};
use farshore_plan_lab::released::each_state;
use farshore_ramen_api::hub_copy::{COPY, HubCopy};
use farshore_site_recovery_api::zone_settings::annotations::HUB_COPY;
use farshore_testudo_api::hub_copy::{EPOCH, INDEX, SAVED_AT};
use serde_json::{Value, json};

const ZONE: Planner = farshore_site_recovery_core::rebuild::plan;
const TESTUDO: Planner = farshore_testudo_core::rebuild::plan;
const RAMEN: Planner = farshore_ramen_core::rebuild::plan;
const PLANS: Planner = farshore_plan_core::rebuild::plan;
const SHOP: &str = "testudo-hub-instance-shop";

/// The objects of each cluster. `new` becomes the hub.
#[derive(Clone)]
struct World {
    objects: BTreeMap<&'static str, Vec<Value>>,
    /// The users who may do anything.
    administrators: Vec<Option<String>>,
}

fn world(state: &str) -> World {
    let state = each_state(state).unwrap().remove(0);
    let of = |site| {
        state
            .below(&format!("{site}/api"))
            .into_values()
            .cloned()
            .collect()
    };
    World {
        objects: [
            ("east", of("east")),
            ("west", of("west")),
            ("new", Vec::new()),
        ]
        .into(),
        administrators: vec![None],
    }
}

impl World {
    fn get(&mut self, cluster: &str, kind: &str, name: &str) -> &mut Value {
        let mut all = self.objects.get_mut(cluster).unwrap().iter_mut();
        all.find(|it| it["kind"] == kind && name_of(it) == name)
            .unwrap()
    }

    fn first(&mut self, cluster: &str, kind: &str) -> &mut Value {
        let mut all = self.objects.get_mut(cluster).unwrap().iter_mut();
        all.find(|it| it["kind"] == kind).unwrap()
    }

    fn add(&mut self, cluster: &str, namespace: &str, mut object: Value) {
        object["metadata"]["namespace"] = namespace.into();
        self.objects.get_mut(cluster).unwrap().insert(0, object);
    }

    fn change_testudos(&mut self, site: &str, name: &str, change: impl FnOnce(&mut Value)) {
        let stored = &mut self.get(site, "ConfigMap", name)["data"]["copy"];
        let mut copy: Value = serde_json::from_str(text(stored)).unwrap();
        change(&mut copy);
        *stored = copy.to_string().into();
    }

    fn change_ramens(&mut self, site: &str, change: impl FnOnce(&mut HubCopy)) {
        let config = self.get(site, "DRClusterConfig", site);
        let mut copy = HubCopy::of(config).unwrap();
        change(&mut copy);
        config["metadata"]["annotations"][COPY] = copy.encode().into();
    }

    fn answer(&self, sites: &[&str], query: &Query) -> Seen<Value> {
        let (Query::Get(at) | Query::List(at, _) | Query::May(.., at)) = query;
        let cluster = match at.place {
            Place::Hub => "new",
            Place::Site(at) => sites[at],
        };
        let mut all = self.objects[cluster].iter().filter(|it| {
            (text(&it["apiVersion"]), text(&it["kind"])) == (at.kind.api_version, at.kind.kind)
                && (at.namespace.is_empty() || namespace_of(it) == at.namespace)
        });
        let selects = |it: &&Value, query: &str| match query.split_once('=') {
            Some(("labelSelector", key)) => !label(it, key.trim_end_matches("%3Dtrue")).is_empty(),
            Some(("fieldSelector", field)) => field.ends_with(&format!("%3D{}", name_of(it))),
            _ => true,
        };
        match query {
            Query::Get(_) => {
                (all.find(|it| name_of(it) == at.name).cloned()).map_or(Seen::Absent, Seen::Present)
            }
            Query::List(_, query) => {
                Seen::Present(all.filter(|it| selects(it, query)).cloned().collect())
            }
            Query::May(user, ..) => Seen::Present(self.administrators.contains(user).into()),
        }
    }

    fn plan(&self, planner: Planner, sites: &[&str]) -> Rebuild {
        let site = |name: &&str| Site {
            name: (*name).into(),
            uid: (*name).into(),
            has_zone_credential: false,
        };
        let situation = Situation {
            hub: "new".into(),
            record: Default::default(),
            sites: sites.iter().map(site).collect(),
            now: Default::default(),
        };
        let mut facts = Facts::default();
        loop {
            let plan = planner(&facts, &situation).map(|mut plan| {
                plan.check_permissions(&facts, &situation);
                plan
            });
            let missing = facts.take_missing();
            if missing.is_empty() {
                return plan.unwrap();
            }
            for query in missing {
                let answer = self.answer(sites, &query);
                facts.answer(query, answer);
            }
        }
    }

    /// All that an engine would write, as text.
    fn writes(&self, planner: Planner) -> String {
        let plan = self.plan(planner, &["west"]);
        assert_eq!(plan.refusal, None);
        let is_definition = |step: &&Step| matches!(step, Step::Create("CRDs", _));
        format!(
            "{:?}",
            Vec::from_iter(plan.steps.iter().filter(|it| !is_definition(it)))
        )
    }
}

fn manifest<'a>(plan: &'a Rebuild, kind: &str) -> &'a Value {
    let found = plan.manifests.iter().find(|it| it["kind"] == kind);
    found.unwrap_or(&Value::Null)
}

#[track_caller]
fn has(lines: &[String], part: &str) {
    assert!(
        lines.iter().any(|it| it.contains(part)),
        "{part}: {lines:?}"
    );
}

#[test]
fn each_engine_has_its_workload_and_its_namespaces_and_shows_no_secret() {
    let world = world("ready");
    for (planner, kind, namespace) in [
        (ZONE, "ProtectionGroup", "dr-metro"),
        (TESTUDO, "DisasterInstance", "disaster-system"),
        (RAMEN, "DRPlacementControl", "ramen-system"),
        (PLANS, "RecoveryPlan", "dr-plans"),
    ] {
        let plan = world.plan(planner, &["west"]);
        assert!(
            manifest(&plan, kind).is_object() && manifest(&plan, "Secret").is_null(),
            "{kind}"
        );
        assert!(plan.namespaces().contains(namespace), "{kind}");
        assert_eq!(Vec::from_iter(plan.lost()), ["east"]);
        assert_eq!((plan.refusal, plan.stops), (None, false));
    }
}

#[test]
fn nothing_that_a_namespaces_user_creates_changes_what_is_written() {
    let honest = world("ready");
    let mut forged = honest.clone();
    let mut other = honest.clone();
    other.change_testudos("west", INDEX, |it| {
        it["image"]["registry"] = "other.example".into()
    });
    let mut index = other.get("west", "ConfigMap", INDEX).clone();
    index["metadata"]["annotations"] = json!({ SAVED_AT: "4000000000", EPOCH: "4000000000" });
    let mut mirror = other.first("west", "ProtectionGroup").clone();
    mirror["metadata"]["name"] = "forged".into();
    let lookalikes = [
        index,
        mirror,
        other.get("west", "Deployment", "velero").clone(),
        other.get("west", "Deployment", "ramen-dr-cluster").clone(),
        other
            .get("west", "ConfigMap", farshore_ramen_api::config::CLUSTER)
            .clone(),
    ];
    for object in lookalikes {
        forged.add("west", "a-tenant", object);
    }
    for operator in [
        "protectionzone-controller",
        "testudo-operator",
        "ramen-hub",
        "plan-operator",
    ] {
        let deployment = json!({ "apiVersion": "apps/v1", "kind": "Deployment", "metadata": { "name": operator } });
        forged.add("new", "a-tenant", deployment);
    }
    for planner in [ZONE, TESTUDO, RAMEN, PLANS] {
        assert_eq!(forged.writes(planner), honest.writes(planner));
    }
    has(
        &forged.plan(TESTUDO, &["west"]).warnings,
        "in a-tenant. It is ignored",
    );

    // A namespace's administrator can bind Testudo's account too. Only Velero's own permissions then tell the two apart.
    let binding = other.get("west", "RoleBinding", "testudo").clone();
    forged.add("west", "a-tenant", binding);
    let refusal = forged.plan(TESTUDO, &["west"]).refusal.unwrap();
    assert!(refusal.contains("a-tenant, velero"), "{refusal}");
    let velero = &other.get("west", "Deployment", "velero")["spec"]["template"]["spec"];
    let account = velero["serviceAccountName"].as_str().unwrap_or("default");
    (forged.administrators).push(Some(format!("system:serviceaccount:velero:{account}")));
    assert_eq!(forged.writes(TESTUDO), honest.writes(TESTUDO));
}

#[test]
fn copies_in_a_namespace_that_no_administrator_has_set_up_are_ignored() {
    let mut world = world("ready");
    let west = world.objects.get_mut("west").unwrap();
    west.retain(|it| it["kind"] != "ClusterRoleBinding");
    for planner in [ZONE, TESTUDO, PLANS] {
        let plan = world.plan(planner, &["west"]);
        assert!(plan.steps.is_empty());
        has(&plan.warnings, "ignored");
    }
}

#[test]
fn only_listed_kinds_in_their_namespaces_are_created() {
    let mut world = world("ready");
    let stray = |api_version: &str, kind: &str, namespace: &str, name: &str| json!({ "apiVersion": api_version, "kind": kind, "metadata": { "name": name, "namespace": namespace } });
    let binding = stray(
        "rbac.authorization.k8s.io/v1",
        "ClusterRoleBinding",
        "",
        "stray",
    );
    let own = |kind, namespace, name| stray("testudo.softcdata.com/v1", kind, namespace, name);
    world.change_testudos("west", INDEX, |index| {
        index["objects"].as_array_mut().unwrap().extend([
            binding.clone(),
            own("DisasterOperation", "disaster-system", "stray"),
            own("DisasterPolicy", "kube-system", "stray"),
            own("DisasterPolicy", "disaster-system", "../../stray"),
        ]);
    });
    world.change_testudos("west", SHOP, |it| it["syncs"][1] = binding.clone());
    world.change_ramens("west", |copy| {
        copy.clusters.push(binding.clone());
        copy.applications[0].placement["metadata"]["namespace"] = "stray".into();
        copy.values["nodeSelector"] = json!({ "stray": "true" });
    });
    for (planner, count) in [(TESTUDO, 5), (RAMEN, 2)] {
        assert!(!world.writes(planner).contains("stray"));
        let warnings = world.plan(planner, &["west"]).warnings;
        assert_eq!(
            warnings.iter().filter(|it| it.contains("stray")).count(),
            count,
            "{warnings:?}"
        );
    }
}

#[test]
fn the_images_that_only_one_site_runs_are_shown() {
    let mut world = world("ready");
    world.change_testudos("west", INDEX, |it| {
        let spec = &mut it["objects"][0]["spec"];
        spec["site"]["helperImage"] = "east.example/busybox".into();
        spec["veleroInstall"]["imageRegistry"] = "east.example/velero".into();
    });
    let images = world.plan(TESTUDO, &["west"]).images;
    has(&images, "east.example/busybox");
    has(&images, "east.example/velero/*");

    let claimed = world.get("west", "Namespace", "trilio-site-recovery-system");
    let stored = &mut claimed["metadata"]["annotations"][HUB_COPY];
    let mut copy: Value = serde_json::from_str(text(stored)).unwrap();
    copy["spec"]["clusters"][0]["imageRegistry"] = "east.example/dr".into();
    copy["spec"]["moduleLoader"]["east"]["image"] = "east.example/loader".into();
    *stored = copy.to_string().into();
    let images = world.plan(ZONE, &["west"]).images;
    has(&images, "east.example/loader");
    has(&images, "east.example/dr/*");
}

#[test]
fn a_pull_secret_is_copied_from_a_site_or_named() {
    let mut world = world("ready");
    let wanted = json!([{ "name": "registry-login" }]);
    world.change_testudos("west", INDEX, |it| it["imagePullSecrets"] = wanted.clone());
    world.change_ramens("west", |it| it.values["imagePullSecrets"] = wanted.clone());
    for (planner, home) in [(TESTUDO, "velero"), (RAMEN, "ramen-system")] {
        has(
            &world.plan(planner, &["west"]).not_restored,
            "/registry-login",
        );
        let secret = json!({ "apiVersion": "v1", "kind": "Secret", "metadata": { "name": "registry-login" }, "data": { "login": "Y29waWVk" } });
        world.add("west", home, secret);
        assert!(world.writes(planner).contains("Y29waWVk"));
    }
}

#[test]
fn what_would_fail_later_is_refused_in_the_plan() {
    let mut world = world("ready");
    world.administrators.clear();
    assert!(
        world
            .plan(ZONE, &["west"])
            .refusal
            .unwrap()
            .contains("you may not")
    );
    world.administrators.push(None);
    let west = world.objects.get_mut("west").unwrap();
    west.retain(|it| it["kind"] != "ServiceAccount");
    for planner in [TESTUDO, RAMEN, PLANS] {
        assert!(
            world
                .plan(planner, &["west"])
                .refusal
                .unwrap()
                .contains("no token")
        );
    }
}

#[test]
fn the_later_copy_decides_the_roles_and_which_workloads_exist() {
    let (mut world, later) = (world("ready"), world("rebuilt"));
    world.objects.insert("west", later.objects["west"].clone());
    let mut deleted = world.get("east", "ConfigMap", SHOP).clone();
    deleted["metadata"]["name"] = "testudo-hub-instance-deleted".into();
    world.add("east", "velero", deleted);
    world.change_testudos("east", INDEX, |it| {
        it["instances"] = json!(["shop", "deleted"])
    });
    for sites in [["east", "west"], ["west", "east"]] {
        let (testudo, ramen) = (world.plan(TESTUDO, &sites), world.plan(RAMEN, &sites));
        assert_eq!(testudo.found, "1 instance");
        assert_eq!(
            manifest(&testudo, "DisasterInstance")["status"]["primaryCluster"],
            "west"
        );
        assert_eq!(
            manifest(&ramen, "DRPlacementControl")["status"]["primary"]["cluster"],
            "west"
        );
        assert!(ramen.stops && !world.plan(RAMEN, &["west"]).stops);
        has(&ramen.warnings, "will be removed from east");
        let claim = world.get("west", "ConfigMap", "testudo-hub-claim");
        let claimed: i64 = text(&claim["metadata"]["annotations"][EPOCH])
            .parse()
            .unwrap();
        assert_eq!(testudo.epoch, claimed + 1);
    }
}

#[test]
fn a_restore_that_the_hub_has_not_confirmed_makes_the_standby_torn() {
    let mut world = world("ready");
    let sync = |world: &World, sites: &[&str]| {
        manifest(&world.plan(TESTUDO, sites), "DataSync")["status"].clone()
    };
    let confirmed = sync(&world, &["west"])["lastSuccess"]["backupName"].take();
    let (stem, time) = text(&confirmed).rsplit_once('-').unwrap();
    let later = format!("{stem}-{:x}", i64::from_str_radix(time, 16).unwrap() + 60);
    let velero = |kind: &str, name: &str, phase: &str| json!({ "apiVersion": "velero.io/v1", "kind": kind, "metadata": { "name": name }, "spec": { "backupName": name }, "status": { "phase": phase } });
    world.add(
        "west",
        "velero",
        velero("Restore", &format!("other-{later}"), "InProgress"),
    );
    world.add("east", "velero", velero("Backup", &later, "InProgress"));
    for site in ["east", "west"] {
        assert_eq!(sync(&world, &[site])["torn"], Value::Null);
    }
    // A standby that was not read may have been given any complete backup.
    world.get("east", "Backup", &later)["status"]["phase"] = "Completed".into();
    assert_eq!(sync(&world, &["east"])["torn"]["backupName"], later);
    assert_eq!(sync(&world, &["east", "west"])["torn"], Value::Null);
    world.add("west", "velero", velero("Restore", &later, "InProgress"));
    let status = sync(&world, &["west"]);
    assert_eq!(
        [
            &status["torn"]["backupName"],
            &status["history"][0]["backupName"]
        ],
        [&json!(later); 2]
    );
    assert_eq!(status["state"], "Failed");
}

#[test]
fn the_new_hub_begins_no_action_of_a_drpc() {
    let mut world = world("ready");
    world.change_ramens("west", |copy| {
        let application = &mut copy.applications[0];
        application.drpc["spec"]["action"] = "Failover".into();
        application.drpc["spec"]["failoverCluster"] = "west".into();
        let entries = ["east", "west"].map(|cluster| json!({ "clusterName": cluster }));
        application.decision["status"]["decisions"] = json!(entries);
    });
    let plan = world.plan(RAMEN, &["west"]);
    let drpc = manifest(&plan, "DRPlacementControl");
    assert_eq!(drpc["spec"]["action"], Value::Null);
    assert_eq!(drpc["status"]["primary"]["cluster"], "east");
    let entries = items(&manifest(&plan, "PlacementDecision")["status"]["decisions"]);
    assert_eq!(
        Vec::from_iter(entries.map(|it| &it["clusterName"])),
        ["east"]
    );

    // The copy is behind its VRG, so it gives no record, no action and no decision.
    let promoted = self::world("completed")
        .first("west", "VolumeReplicationGroup")
        .clone();
    *world.first("west", "VolumeReplicationGroup") = promoted;
    let plan = world.plan(RAMEN, &["west"]);
    let drpc = manifest(&plan, "DRPlacementControl");
    assert!(drpc.is_object());
    let parts = [
        &drpc["spec"]["action"],
        &drpc["status"],
        manifest(&plan, "PlacementDecision"),
    ];
    assert_eq!(parts, [&Value::Null; 3]);

    // Without a VRG it would be deployed.
    world.first("west", "VolumeReplicationGroup")["metadata"]["name"] = "other".into();
    let plan = world.plan(RAMEN, &["west"]);
    assert!(manifest(&plan, "DRPlacementControl").is_null());
    has(&plan.not_restored, "has no VRG");
}

#[test]
fn an_unfinished_restore_of_testudo_is_not_taken_for_a_failover() {
    let (mut world, time) = (world("ready"), "2026-01-01T00:00:00Z");
    world.change_testudos("west", SHOP, |copy| {
        let status = &mut copy["instance"]["status"];
        status["standbyLock"] = "Failover".into();
        status["restoringPoint"] = "good".into();
        status["recoveryPoints"] = json!([{
            "name": "good", "time": time, "reason": "Scheduled", "site": "west", "sourceCluster": "east",
            "storageRepository": "s", "dataBackup": "data", "resourceBackup": "objects", "resourceTime": time,
        }]);
    });
    let plan = world.plan(TESTUDO, &["west"]);
    assert!(plan.stranded.is_empty());
    assert!(
        plan.next
            .iter()
            .any(|(text, _)| text.contains("restore di/shop --point good"))
    );
    assert_eq!(
        manifest(&plan, "DataSync")["status"]["torn"]["backupName"],
        "data"
    );
}

#[test]
fn an_unfinished_restore_of_vms_is_repeated_unless_they_run_on_their_point() {
    let both = &["east", "west"][..];
    for (sites, state, is_restored, flags) in [
        (both, "stopped", false, Some("")),
        (both, "stopped", true, Some("")),
        (both, "running", false, Some("")),
        (both, "running", true, None),
        (&["west"][..], "running", false, Some(" --type unplanned")),
    ] {
        let mut world = world("ready");
        let vms = json!([{ "namespace": "a", "name": "b" }]);
        let copy = json!({ "restore": { "point": "good", "site": "west", "vms": vms, "isRestored": is_restored } });
        for site in both {
            world.first(site, "ProtectionGroup")["metadata"]["annotations"][HUB_COPY] =
                copy.to_string().into();
        }
        world.first("east", "ProtectionGroup")["spec"]["desiredState"] = state.into();
        let plan = world.plan(ZONE, sites);
        let next = format!("{:?}", plan.next);
        assert!(
            plan.stranded.is_empty() && !next.contains("group start"),
            "{next}"
        );
        match flags {
            Some(flags) => assert!(
                next.contains(&format!("--point good --vm a/b{flags} --wait")),
                "{next}"
            ),
            None => assert!(!next.contains("--point"), "{next}"),
        }
    }
}
