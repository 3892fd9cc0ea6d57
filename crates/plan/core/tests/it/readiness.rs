//! Ready means that the run would work.

use farshore_common::{Cause, CauseKind, conditions};
use farshore_plan_api::plan::CheckResult;
use farshore_plan_core::{Settings, copies, needs, readiness};
use serde_json::{Value, json};

use crate::world::*;

const PLAN: &str = "hub RecoveryPlan plans/shop";

/// A name, a plan, a change of the world, and the checks that do not pass.
type Case = (&'static str, Vec<Value>, fn(&mut World), &'static str);

fn decide(world: &World) -> readiness::Decision {
    let (plan, settings) = (world.plan(), Settings::default());
    world.decide(|facts| readiness::decide(&plan, facts, &settings, None, world.now))
}

/// Checks each case, and returns the messages.
fn judge(cases: Vec<Case>) -> String {
    let mut told = String::new();
    for (name, steps, change, expected) in cases {
        let mut world = World::new(steps);
        change(&mut world);
        let status = decide(&world).status;
        let open = status
            .checks
            .iter()
            .filter(|check| check.result != CheckResult::Passed);
        let open = Vec::from_iter(open.map(|check| format!("{}={}", check.name, check.result)));
        let ready = conditions::get(&status.conditions, "Ready").unwrap();
        assert_eq!(open.join(" "), expected, "{name}: {}", ready.message);
        assert_eq!(
            ready.status == "True",
            expected.is_empty(),
            "{name}: {}",
            ready.message
        );
        told += &format!("{name}\n  {}\n", ready.message);
    }
    told
}

fn one(step_: Value) -> Vec<Value> {
    vec![step("it", &[], step_)]
}

fn variable(source: Value) -> Value {
    json!({ "containers": [{ "name": "main", "image": "busybox", "env": [{ "name": "A", "valueFrom": source }] }] })
}

fn key_of_secret() -> Value {
    variable(json!({ "secretKeyRef": { "name": "keys", "key": "token" } }))
}

#[test]
fn all_that_a_job_names_is_checked_where_it_runs() {
    let volume = |source| json!({ "volumes": [with(json!({ "name": "v" }), source)] });
    let probe = |probe| json!({ "probe": with(json!({ "namespace": "shop", "port": 80 }), probe) });
    let elsewhere = || with(job(json!({})), json!({ "job": { "namespace": "later" } }));
    let template = |patch| with(job(json!({})), json!({ "job": { "template": patch } }));
    fn as_released(world: &mut World) {
        world.forbidden = ["Pod", "Secret", "ServiceAccount", "Service"].into();
    }
    let cases: Vec<Case> = vec![
        ("a plain Job", one(site_job(json!({}))), |_| {}, ""),
        (
            "an unknown field",
            one(job(json!({}))),
            |w| drop(w.refused.insert("Job", invalid("unknown field \"comand\""))),
            "DryRun=Failed",
        ),
        (
            "a field outside the spec",
            one(template(
                json!({ "metadata": { "lables": {} }, "sepc": {} }),
            )),
            |_| {},
            "Fields=Warning",
        ),
        (
            "env as a map",
            one(job(
                json!({ "containers": [{ "name": "main", "env": { "A": "b" } }] }),
            )),
            |_| {},
            "Fields=Warning",
        ),
        ("no namespace", one(elsewhere()), |_| {}, "Namespace=Failed"),
        (
            "a namespace that a failover may create",
            vec![
                step("a", &[], apps(&["one"])),
                step("it", &["a"], elsewhere()),
            ],
            |_| {},
            "Namespace=Warning",
        ),
        (
            "an unknown field in such a namespace",
            vec![
                step("a", &[], apps(&["one"])),
                step("it", &["a"], elsewhere()),
            ],
            |w| drop(w.refused.insert("Job", invalid("unknown field \"comand\""))),
            "Namespace=Warning DryRun=Failed",
        ),
        (
            "no ServiceAccount",
            one(job(json!({ "serviceAccountName": "dns" }))),
            |_| {},
            "References=Failed",
        ),
        (
            "no ServiceAccount, by its old field",
            one(job(json!({ "serviceAccount": "dns" }))),
            |_| {},
            "References=Failed",
        ),
        (
            "no PriorityClass",
            one(job(json!({ "priorityClassName": "high" }))),
            |_| {},
            "References=Failed",
        ),
        (
            "no ConfigMap",
            one(site_job(volume(json!({ "configMap": { "name": "c" } })))),
            |_| {},
            "References=Failed",
        ),
        (
            "no optional ConfigMap",
            one(site_job(volume(
                json!({ "configMap": { "name": "c", "optional": true } }),
            ))),
            |_| {},
            "",
        ),
        (
            "a name that is a path",
            one(job(volume(
                json!({ "configMap": { "name": "../secrets/w" } }),
            ))),
            |_| {},
            "References=Failed",
        ),
        (
            "a PVC that is being deleted",
            one(site_job(mounting_job())),
            |w| {
                w.put(
                    "west PersistentVolumeClaim shop/data",
                    json!({ "metadata": { "deletionTimestamp": "2026-01-01T00:00:00Z" } }),
                )
            },
            "References=Failed",
        ),
        (
            "no pull Secret",
            one(job(json!({ "imagePullSecrets": [{ "name": "pull" }] }))),
            |_| {},
            "References=Warning",
        ),
        (
            "a Secret with the key",
            one(job(key_of_secret())),
            |w| w.put("hub Secret plans/keys", json!({ "data": { "token": "" } })),
            "",
        ),
        (
            "a Secret without the key",
            one(job(key_of_secret())),
            |w| w.put("hub Secret plans/keys", json!({ "data": { "tokn": "" } })),
            "References=Failed",
        ),
        (
            "a Secret on the target",
            one(site_job(key_of_secret())),
            |w| w.put("west Secret shop/keys", json!({})),
            "",
        ),
        (
            "a Secret on the source only",
            one(site_job(key_of_secret())),
            |w| w.put("east Secret shop/keys", json!({})),
            "References=Failed",
        ),
        (
            "a Secret that an earlier Job may create",
            vec![
                step("a", &[], job(json!({}))),
                step("it", &["a"], job(key_of_secret())),
            ],
            |_| {},
            "References=Warning",
        ),
        (
            "no failover creates one on the hub",
            vec![
                step("a", &[], apps(&["one"])),
                step("it", &["a"], job(key_of_secret())),
            ],
            |_| {},
            "References=Failed",
        ),
        (
            "a pod that admission refuses",
            one(site_job(json!({}))),
            |w| {
                drop(w.refused.insert(
                    "Pod",
                    Cause::new(CauseKind::Forbidden, "violates PodSecurity"),
                ))
            },
            "Pod=Failed",
        ),
        (
            "a credential that lacks permissions, and a Job that names nothing",
            one(site_job(json!({}))),
            as_released,
            "",
        ),
        (
            "a credential that lacks permissions, and a probe",
            one(probe(json!({ "host": "web" }))),
            as_released,
            "",
        ),
        (
            "a credential that lacks permissions, and a Secret",
            one(site_job(key_of_secret())),
            as_released,
            "References=Warning",
        ),
        (
            "an unreachable target",
            one(site_job(json!({}))),
            |w| w.down = ["west"].into(),
            "DryRun=Unknown",
        ),
        (
            "a probe of a group's VM",
            vec![
                step("a", &[], db()),
                step("it", &["a"], probe(json!({ "vm": "db01" }))),
            ],
            |_| {},
            "",
        ),
        (
            "a probe of no VM",
            vec![
                step("a", &[], db()),
                step("it", &["a"], probe(json!({ "vm": "db1" }))),
            ],
            |_| {},
            "Target=Failed",
        ),
        (
            "a probe of a Service",
            one(probe(json!({ "host": "web" }))),
            |w| w.put("west Service shop/web", json!({})),
            "",
        ),
        (
            "a probe of no Service",
            one(probe(json!({ "host": "wbe" }))),
            |_| {},
            "Target=Warning",
        ),
        (
            "a Job of the failback, once that is next",
            vec![
                step("a", &[], db()),
                step(
                    "it",
                    &[],
                    with(job(key_of_secret()), json!({ "modes": ["Failback"] })),
                ),
            ],
            |w| {
                w.put(
                    "hub ProtectionGroup dr/db",
                    json!({ "status": { "activeCluster": "west" } }),
                )
            },
            "References=Failed",
        ),
    ];
    insta::assert_snapshot!(judge(cases));
}

fn mounting_job() -> Value {
    json!({ "volumes": mounting()["volumes"] })
}

fn swap(world: &mut World) {
    world.secrets = [("e", ("west", "west")), ("w", ("east", "east"))].into();
}

fn without_engines(world: &mut World) {
    for kind in ["ProtectionZone", "Cluster", "DRCluster"] {
        world.remove_all(kind, "");
    }
}

#[test]
fn each_secret_must_reach_its_site() {
    let after = |workload| {
        vec![
            step("a", &[], workload),
            step("it", &["a"], site_job(json!({}))),
        ]
    };
    let alone = || one(site_job(json!({})));
    let (one_wrong, both_wrong) = (
        "Site=Failed Site=Warning",
        "Site=Failed Site=Warning Site=Warning",
    );
    let cases: Vec<Case> = vec![
        ("swapped, by a zone", after(db()), swap, both_wrong),
        ("swapped, by Testudo", after(web()), swap, both_wrong),
        ("swapped, by Ramen", after(apps(&["one"])), swap, both_wrong),
        (
            "swapped, and no step runs on a site",
            one(db()),
            swap,
            "Site=Warning Site=Warning",
        ),
        (
            "one Secret for both",
            after(db()),
            |w| {
                w.put(
                    PLAN,
                    json!({ "spec": { "recovery": { "kubeconfigSecretRef": { "name": "e" } } } }),
                )
            },
            one_wrong,
        ),
        (
            "a third cluster",
            after(db()),
            |w| w.secrets.extend([("w", ("third", "west"))]),
            one_wrong,
        ),
        (
            "an engine knows better than the context",
            after(db()),
            |w| w.secrets.extend([("w", ("west", "east"))]),
            "",
        ),
        (
            "Ramen's IDs are no UIDs",
            after(apps(&["one"])),
            |w| {
                w.patch_all(
                    "DRCluster",
                    "",
                    json!({ "status": { "clusterID": "from OpenShift" } }),
                )
            },
            "",
        ),
        ("no engine", alone(), without_engines, ""),
        (
            "no engine, and swapped",
            alone(),
            |w| {
                without_engines(w);
                swap(w)
            },
            both_wrong,
        ),
        (
            "no engine, and one cluster twice",
            alone(),
            |w| {
                without_engines(w);
                w.secrets.insert("w", ("east", "it"));
            },
            both_wrong,
        ),
        (
            "no engine, and the source is lost",
            alone(),
            |w| {
                without_engines(w);
                w.down.insert("east");
            },
            "",
        ),
        (
            "the engine's records may not be read",
            after(db()),
            |w| w.forbidden = ["ProtectionZone"].into(),
            "",
        ),
    ];
    insta::assert_snapshot!(judge(cases));
}

#[test]
fn no_copy_is_written_through_a_wrong_secret() {
    let mut world = World::new(one(db()));
    world.secrets.insert("w", ("east", "it"));
    let decision = decide(&world);
    for command in &decision.copies {
        world.execute(command).unwrap();
    }
    assert_eq!(world.writes, ["create ConfigMap on east"]);
    assert!(!conditions::is_true(
        &decide(&world).status.conditions,
        "Copied"
    ));
    swap(&mut world);
    assert_eq!(decide(&world).copies, []);
}

#[test]
fn a_group_on_a_drained_node_can_fail_over() {
    for (reason, result) in [
        ("NodeDrained", CheckResult::Warning),
        ("NotProtected", CheckResult::Failed),
    ] {
        let mut world = World::new(one(db()));
        let all = ["Ready", "MembersProtected"].map(|type_| condition(type_, "False", reason));
        world.put(
            "hub ProtectionGroup dr/db",
            json!({ "status": { "conditions": all } }),
        );
        let checks = decide(&world).status.checks;
        let ready = checks.iter().find(|check| check.name == "Ready");
        assert_eq!(ready.unwrap().result, result);
    }
}

#[test]
fn a_doubt_about_a_ramen_application_is_a_warning() {
    let told = judge(vec![(
        "a PVC is not selected",
        one(apps(&["one"])),
        |w| {
            let mut all = w.get(&drpc("one"))["status"]["conditions"].clone();
            let doubt = condition("Doubted", "True", "UnselectedPVC");
            all.as_array_mut().unwrap().push(doubt);
            w.put(&drpc("one"), json!({ "status": { "conditions": all } }));
        },
        "Recoverable=Warning",
    )]);
    assert!(told.contains("UnselectedPVC"), "{told}");
}

#[test]
fn each_workload_is_judged_by_itself() {
    const GROUP: &str = "hub ProtectionGroup dr/db";
    fn rename(world: &mut World, site: &str) {
        world.put(
            PLAN,
            json!({ "spec": { site: { "name": "north", "kubeconfigSecretRef": null } } }),
        );
    }
    let both = || one(apps(&["one", "two"]));
    let cases: Vec<Case> = vec![
        (
            "all engines",
            vec![
                step("a", &[], db()),
                step("b", &[], web()),
                step("c", &[], apps(&["one"])),
            ],
            |_| {},
            "",
        ),
        (
            "a group that its owner has stopped",
            one(db()),
            |w| w.put(GROUP, json!({ "spec": { "desiredState": "stopped" } })),
            "",
        ),
        (
            "a group that recover has left stopped",
            one(db()),
            crate::runs::interrupt,
            "Running=Failed",
        ),
        (
            "a recovery site that the group lacks",
            one(db()),
            |w| rename(w, "recovery"),
            "Sites=Failed",
        ),
        (
            "a primary that the instance lacks",
            one(web()),
            |w| rename(w, "primary"),
            "Sites=Warning",
        ),
        (
            "a recovery site that the DRPolicy lacks",
            both(),
            |w| rename(w, "recovery"),
            "Sites=Failed",
        ),
        (
            "the first DRPC is on the target",
            both(),
            |w| {
                w.place("one", "west");
                w.start_pod("one", "True")
            },
            "Location=Warning",
        ),
        (
            "the second DRPC is on the target",
            both(),
            |w| {
                w.place("two", "west");
                w.start_pod("two", "True")
            },
            "Location=Warning",
        ),
        (
            "both DRPCs are not protected",
            both(),
            |w| {
                let all = [
                    ("Available", "True"),
                    ("PeerReady", "True"),
                    ("Protected", "False"),
                ];
                w.patch_all("DRPlacementControl", "", json!({ "status": { "conditions": (all.map(|(t, s)| condition(t, s, "Why"))) } }));
            },
            "Protected=Failed",
        ),
        (
            "a part of a global group",
            one(apps(&["one"])),
            |w| {
                w.patch_all(
                    "DRPlacementControl",
                    "",
                    json!({ "metadata": { "labels": { "ramendr.openshift.io/global-vgr": "g" } } }),
                )
            },
            "GlobalGroup=Failed",
        ),
        (
            "a credential that may not list pods, and a DRPC",
            both(),
            |w| w.forbidden = ["Pod"].into(),
            "",
        ),
    ];
    insta::assert_snapshot!(judge(cases));
}

#[test]
fn the_needs_of_the_hubs_jobs_are_named() {
    let pod = with(key_of_secret(), json!({ "serviceAccountName": "dns" }));
    let world = World::new([
        step("a", &[], job(pod)),
        step("b", &[], site_job(mounting_job())),
    ]);
    let needs = needs::on_hub(&world.plan().spec, "plans");
    assert_eq!(
        Vec::from_iter(needs.iter().map(ToString::to_string)),
        ["Secret plans/keys", "ServiceAccount plans/dns"]
    );
}

#[test]
fn a_credential_is_reported_before_it_expires_and_when_it_is_denied() {
    let reason = |world: &World| {
        let all = decide(world).status.conditions;
        conditions::get(&all, "CredentialProblem.west").map(|it| it.reason.clone())
    };
    let mut world = World::new(one(db()));
    assert_eq!(reason(&world), None);
    world.now = "2099-12-20T00:00:00Z".parse().unwrap();
    assert_eq!(reason(&world).unwrap(), "Expiring");
    world.forbidden.insert("ConfigMap");
    assert_eq!(reason(&world).unwrap(), "InsufficientPermissions");
    world.down.insert("west");
    assert_eq!(reason(&world), None);
}

#[test]
fn a_role_that_lacks_a_permission_is_named_and_holds_up_nothing() {
    let report = |world: &World| {
        let all = decide(world).status.conditions;
        assert!(conditions::is_true(&all, "Ready"));
        let found = conditions::get(&all, "PermissionsComplete").unwrap();
        format!("{}: {}", found.status, found.message)
    };
    let mut world = World::new(one(db()));
    assert!(report(&world).starts_with("True: "));
    world.down.insert("east");
    assert!(report(&world).starts_with("Unknown: Cannot check the permissions on east"));
    world.forbidden.insert("Pod");
    assert_eq!(
        report(&world),
        "False: The role on west lacks these permissions: list pods, create pods. Run: kubectl --context west apply -f charts/plan-access.yaml"
    );
}

#[test]
fn a_plan_is_ready_only_while_each_of_its_own_instances_is_protected() {
    let is_ready = |step, protected: &[Value]| {
        let mut world = World::new(one(step));
        let status = json!({ "status": { "conditions": protected } });
        world.patch_all("DisasterInstance", "", status);
        conditions::is_true(&decide(&world).status.conditions, "Ready")
    };
    let with_truth = |truth| {
        let recoverable = condition("Recoverable", "True", "Any");
        vec![condition("Protected", truth, "Any"), recoverable]
    };
    assert!(is_ready(web(), &with_truth("True")));
    for unprotected in [Vec::new(), with_truth("Unknown"), with_truth("False")] {
        assert!(!is_ready(web(), &unprotected));
        assert!(is_ready(db(), &unprotected));
    }
}

#[test]
fn a_copy_of_a_newer_format_is_neither_overwritten_nor_deleted() {
    let mut world = World::new(one(db()));
    for command in decide(&world).copies {
        world.execute(&command).unwrap();
    }
    let newer = json!({ "data": { "plan.json": r#"{"format":99}"# } });
    world.patch_all("ConfigMap", "", newer);
    let decision = decide(&world);
    let copied = conditions::get(&decision.status.conditions, "Copied").unwrap();
    assert_eq!(copied.reason, "NewerFormat");
    assert!(copied.message.contains("format 99"), "{}", copied.message);
    assert_eq!(decision.copies, []);
    let (plan, settings) = (world.plan(), Settings::default());
    assert_eq!(
        world.decide(|facts| copies::remove(&plan, facts, &settings)),
        []
    );
}
