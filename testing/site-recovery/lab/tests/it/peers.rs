//! The simulated KubeVirt, volumes and quotas do what the real ones do, where Site Recovery depends on it.

use std::time::Duration;

use farshore_lab::lab::LabOptions;
use farshore_lab::objects::{Objects, condition, label, name_of, text};
use farshore_lab::scenario::pass;
use farshore_lab::storage::BLOCK_BYTES;
use farshore_site_recovery_lab::kubevirt::Webhook;
use farshore_site_recovery_lab::user::{User, Virtctl, Vm};
use farshore_site_recovery_lab::{SiteRecoveryLab, persistent_state};
use serde_json::{Value, json};
use tokio_util::sync::CancellationToken;

const MIB: u64 = 1 << 20;
const VM: &str = "VirtualMachine";
const VMI: &str = "VirtualMachineInstance";
const PVC: &str = "PersistentVolumeClaim";

/// The namespace `default` on east.
struct Site(SiteRecoveryLab);

impl Site {
    async fn new() -> Self {
        let lab = SiteRecoveryLab::bare(LabOptions::virtual_time(7), CancellationToken::new());
        Self(lab.await.unwrap())
    }

    fn user(&self) -> User<'_> {
        User::new(&self.0, "none")
    }

    fn objects(&self, kind: &str) -> Objects {
        self.0.objects("east", kind, "default")
    }

    async fn get(&self, kind: &str, name: &str) -> Value {
        self.objects(kind).get(name).await.unwrap()
    }

    /// Creates an object, and lets the simulators act.
    async fn create(&self, kind: &str, name: &str, spec: Value) -> Result<Value, String> {
        let created = self
            .objects(kind)
            .create(json!({ "metadata": { "name": name }, "spec": spec }))
            .await;
        pass(3).await;
        created.map_err(|error| error.to_string())
    }

    /// Creates a VM whose claim and whose spec have these further fields, by their path.
    async fn vm(&self, name: &str, claim: Value, spec: Value) -> Vm {
        let vm = Vm::new("default", name, 1, 16);
        let (user, set) = (self.user(), |fields: Value| {
            move |object: &mut Value| set(&mut object["spec"], &fields)
        });
        user.create_vm_with("east", &vm, set(claim), set(spec))
            .await
            .unwrap();
        pass(5).await;
        vm
    }

    fn runs(&self, vm: &Vm) -> bool {
        self.0.guests.places(&vm.key()) == ["east"]
    }

    async fn virtctl(&self, vm: &Vm, command: Virtctl) -> bool {
        let accepted = self.user().virtctl("east", vm, command).await.is_ok();
        pass(5).await;
        accepted
    }
}

fn set(object: &mut Value, fields: &Value) {
    for (path, value) in fields.as_object().unwrap() {
        *path
            .split('.')
            .fold(&mut *object, |object, key| &mut object[key]) = value.clone();
    }
}

fn claim(size: &str, fields: Value) -> Value {
    let mut spec = json!({ "accessModes": ["ReadWriteOnce"], "volumeMode": "Block", "resources": { "requests": { "storage": size } } });
    set(&mut spec, &fields);
    spec
}

fn pod(fields: Value) -> Value {
    let mut spec = json!({ "containers": [{ "name": "main", "image": "example/sleep:1" }] });
    set(&mut spec, &fields);
    spec
}

#[tokio::test(start_paused = true)]
async fn each_run_strategy_starts_and_restarts_as_in_kubevirt() {
    let site = Site::new().await;
    // Whether it runs when it is created, after a crash, and after a shutdown in the guest.
    for (strategy, expected) in [
        ("Always", [true, true, true]),
        ("RerunOnFailure", [true, true, false]),
        ("Manual", [false, false, false]),
        ("Once", [true, false, false]),
    ] {
        let vm = site
            .vm(
                &strategy.to_lowercase(),
                json!({}),
                json!({ "runStrategy": strategy }),
            )
            .await;
        let mut seen = vec![site.runs(&vm)];
        for crash in [true, false] {
            if !site.runs(&vm) {
                assert_eq!(
                    site.virtctl(&vm, Virtctl::Start).await,
                    strategy == "Manual"
                );
            }
            let ended = match crash {
                true => site.user().crash_guest("east", &vm).await,
                false => site.user().shut_down_guest("east", &vm).await,
            };
            assert_eq!(ended.is_ok(), crash || strategy != "Once");
            pass(5).await;
            seen.push(site.runs(&vm));
        }
        assert_eq!(seen, expected, "{strategy}");
        let kept = site.get(VMI, &vm.name).await.is_object();
        assert_eq!(kept, strategy != "RerunOnFailure", "{strategy}");
    }
}

#[tokio::test(start_paused = true)]
async fn virtctl_changes_the_spec_only_where_the_strategy_would_undo_it() {
    let site = Site::new().await;
    for (strategy, stopped) in [("Always", "Halted"), ("RerunOnFailure", "RerunOnFailure")] {
        let vm = site
            .vm(
                &strategy.to_lowercase(),
                json!({}),
                json!({ "runStrategy": strategy }),
            )
            .await;
        assert!(site.virtctl(&vm, Virtctl::Stop).await && !site.runs(&vm));
        let machine = site.get(VM, &vm.name).await;
        assert_eq!(machine["spec"]["runStrategy"], stopped);
        assert_eq!(machine["status"]["printableStatus"], "Stopped");
        assert!(!site.virtctl(&vm, Virtctl::Stop).await);
        assert!(site.virtctl(&vm, Virtctl::Start).await && site.runs(&vm));
        let before = site.get(VMI, &vm.name).await;
        assert!(site.virtctl(&vm, Virtctl::Restart).await && site.runs(&vm));
        let after = site.get(VMI, &vm.name).await;
        assert_eq!(
            before["spec"]["domain"]["firmware"],
            after["spec"]["domain"]["firmware"]
        );
        assert_ne!(
            before["status"]["interfaces"],
            after["status"]["interfaces"]
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_guest_that_ignores_acpi_ends_with_its_grace_period_or_its_pod() {
    let site = Site::new().await;
    for name in ["patient", "forced", "podless"] {
        let vm = site
            .vm(
                name,
                json!({}),
                json!({ "template.spec.terminationGracePeriodSeconds": 30 }),
            )
            .await;
        site.0.guests.set_shutdown_time(&vm.key(), Duration::MAX);
        assert!(site.virtctl(&vm, Virtctl::Stop).await && site.runs(&vm));
        match name {
            "forced" => assert!(site.virtctl(&vm, Virtctl::ForceStop).await),
            "podless" => {
                let launchers = site
                    .objects("Pod")
                    .list("kubevirt.io/created-by")
                    .await
                    .unwrap();
                site.objects("Pod")
                    .delete(name_of(&launchers[0]))
                    .await
                    .unwrap();
            }
            _ => {
                pass(24).await;
                assert!(site.runs(&vm));
            }
        }
        pass(2).await;
        assert!(!site.runs(&vm), "{name}");
    }
}

#[tokio::test(start_paused = true)]
async fn state_is_found_by_its_label_and_is_blank_without_it() {
    let site = Site::new().await;
    site.user().install_instancetypes().await.unwrap();
    let preference = json!({ "devices": { "preferredTPM": { "persistent": true } } });
    let vm = site
        .vm("win", json!({}), json!({ "preference.name": "windows" }))
        .await;
    assert_eq!(
        condition(&site.get(VM, "win").await, "Failure")["status"],
        "True"
    );
    site.create("VirtualMachineClusterPreference", "windows", preference)
        .await
        .unwrap();
    // The VM keeps its revision.
    site.objects("VirtualMachineClusterPreference")
        .delete("windows")
        .await
        .unwrap();
    assert!(site.virtctl(&vm, Virtctl::Restart).await);
    let verdicts = site.user().verify("east", &vm).await.unwrap();
    assert!(
        verdicts[persistent_state::DISK].present > 0 && site.0.guests.ledger().lost().is_empty()
    );

    let claims = site
        .objects(PVC)
        .list(persistent_state::LABEL)
        .await
        .unwrap();
    assert_eq!(
        Vec::from_iter(claims.iter().map(|c| label(c, persistent_state::LABEL))),
        ["win"]
    );
    let unlabel = json!({ "metadata": { "labels": null } });
    site.objects(PVC)
        .patch(name_of(&claims[0]), unlabel)
        .await
        .unwrap();
    assert!(site.virtctl(&vm, Virtctl::Restart).await);
    assert_eq!(site.0.guests.ledger().lost()[0].1, persistent_state::DISK);
}

#[tokio::test(start_paused = true)]
async fn a_disk_is_seldom_as_large_as_its_claim() {
    let site = Site::new().await;
    let parameters = json!({ "roundUpTo": "64Mi", "hiddenExtra": "4Mi", "minimumSize": "2Mi" });
    site.user()
        .create_class("east", "coarse", parameters)
        .await
        .unwrap();
    let coarse = json!({ "storageClassName": "coarse" });
    for (name, fields, capacity, mib) in [
        ("file", json!({ "volumeMode": "Filesystem" }), "16Mi", 15),
        ("block", coarse.clone(), "64Mi", 68),
    ] {
        let vm = site.vm(name, fields, json!({})).await;
        let (claim, user) = (&vm.disks[0].0, site.user());
        assert_eq!(
            site.get(PVC, claim).await["status"]["capacity"]["storage"],
            capacity
        );
        let disk = user.disk("east", "default", claim).await.unwrap();
        assert_eq!(disk.blocks() * BLOCK_BYTES as u64, mib * MIB);
        assert!(user.verify("east", &vm).await.unwrap()[claim].present > 0);
    }
    let source = json!({ "source": { "persistentVolumeClaimName": "block-0" } });
    site.create("VolumeSnapshot", "snap", source).await.unwrap();
    let restored = json!({ "dataSource": { "apiGroup": "snapshot.storage.k8s.io", "kind": "VolumeSnapshot", "name": "snap" } });
    for (name, size, fields, phase) in [
        ("tiny", "1Mi", coarse, "Pending"),
        ("short", "16Mi", restored.clone(), "Pending"),
        ("whole", "68Mi", restored, "Bound"),
    ] {
        site.create(PVC, name, claim(size, fields)).await.unwrap();
        assert_eq!(
            site.get(PVC, name).await["status"]["phase"],
            phase,
            "{name}"
        );
    }
    assert_eq!(site.objects("Event").list("").await.unwrap().len(), 2);
}

#[tokio::test(start_paused = true)]
async fn access_modes_hold_between_instances_and_pods() {
    let site = Site::new().await;
    for (mode, node, phase) in [
        ("ReadWriteOncePod", "east-1", "Pending"),
        ("ReadWriteOnce", "east-2", "Pending"),
        ("ReadWriteOnce", "east-1", "Running"),
        ("ReadOnlyMany", "east-2", "Running"),
    ] {
        let name = format!("{}-{node}", mode.to_lowercase());
        let vm = site
            .vm(&name, json!({ "accessModes": [mode] }), json!({}))
            .await;
        let volumes =
            json!([{ "name": "disk", "persistentVolumeClaim": { "claimName": vm.disks[0].0 } }]);
        let spec =
            pod(json!({ "volumes": volumes, "nodeSelector": { "kubernetes.io/hostname": node } }));
        site.create("Pod", &name, spec).await.unwrap();
        assert_eq!(
            site.get("Pod", &name).await["status"]["phase"],
            phase,
            "{name}"
        );
        assert_eq!(
            site.0.guests.ledger().disks(&vm.key()).is_empty(),
            mode == "ReadOnlyMany"
        );
        assert!(site.virtctl(&vm, Virtctl::Stop).await);
        assert_eq!(
            site.get("Pod", &name).await["status"]["phase"],
            "Running",
            "{name}"
        );
        site.objects(PVC).delete(&vm.disks[0].0).await.unwrap();
        pass(2).await;
        assert!(
            site.get(PVC, &vm.disks[0].0).await.is_object(),
            "a pod uses it"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn quotas_and_limit_ranges_refuse_pods_and_claims() {
    let site = Site::new().await;
    let dry_run = async |kind: &str, spec: Value| {
        let answer = site
            .objects(kind)
            .create_dry_run(json!({ "metadata": { "name": "new" }, "spec": spec }))
            .await;
        answer.map_or_else(|error| error.to_string(), |_| "accepted".into())
    };
    let hard = json!({ "hard": { "limits.cpu": "1", "requests.storage": "40Mi" } });
    site.create("ResourceQuota", "team", hard).await.unwrap();
    site.create(PVC, "first", claim("30Mi", json!({})))
        .await
        .unwrap();
    assert_eq!(
        site.get("ResourceQuota", "team").await["status"]["used"]["requests.storage"],
        "30Mi"
    );
    let mut answers = vec![
        (
            dry_run("Pod", pod(json!({}))).await,
            "failed quota: team: must specify limits.cpu for: main",
        ),
        (dry_run(PVC, claim("10Mi", json!({}))).await, "accepted"),
        (
            dry_run(PVC, claim("30Mi", json!({}))).await,
            "exceeded quota: team, requested: requests.storage=30Mi, used: requests.storage=30Mi, limited: requests.storage=40Mi",
        ),
    ];
    let limits = json!({ "limits": [
        { "type": "Container", "default": { "cpu": "500m" }, "min": { "memory": "32Mi" } },
        { "type": PVC, "min": { "storage": "4Mi" } },
    ] });
    site.create("LimitRange", "team", limits).await.unwrap();
    let small = json!([{ "name": "main", "image": "example/sleep:1", "resources": { "requests": { "memory": "4Mi" } } }]);
    answers.extend([
        (dry_run("Pod", pod(json!({}))).await, "accepted"),
        (
            dry_run("Pod", json!({ "containers": small })).await,
            "minimum memory usage per Container is 32Mi, but request is 4Mi",
        ),
        (
            dry_run(PVC, claim("1Mi", json!({}))).await,
            "minimum storage usage per PersistentVolumeClaim is 4Mi, but request is 1Mi",
        ),
    ]);
    for (answer, expected) in answers {
        assert!(answer.contains(expected), "{answer}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_vm_that_cannot_start_says_why_in_kubevirts_form() {
    let site = Site::new().await;
    let lost = json!([{ "name": "root", "persistentVolumeClaim": { "claimName": "lost" } }]);
    for (name, field, value, printable, kind, words) in [
        (
            "picky",
            "nodeSelector",
            json!({ "gpu": "yes" }),
            "ErrorUnschedulable",
            "PodScheduled",
            "0/2 nodes are available: 2 node(s) didn't match",
        ),
        (
            "huge",
            "domain.memory.guest",
            json!("64Gi"),
            "ErrorUnschedulable",
            "PodScheduled",
            "2 Insufficient memory",
        ),
        (
            "proud",
            "priorityClassName",
            json!("gold"),
            "Starting",
            "Synchronized",
            "no PriorityClass with name gold",
        ),
        (
            "diskless",
            "volumes",
            lost,
            "ErrorPvcNotFound",
            "Synchronized",
            "lost",
        ),
    ] {
        site.vm(
            name,
            json!({}),
            json!({ format!("template.spec.{field}"): value }),
        )
        .await;
        let machine = site.get(VM, name).await;
        assert_eq!(machine["status"]["printableStatus"], printable);
        assert!(
            text(&condition(&machine, kind)["message"]).contains(words),
            "{machine}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn the_webhooks_of_a_real_cluster_can_be_switched_on() {
    let site = Site::new().await;
    site.user().install_instancetypes().await.unwrap();
    for webhook in [
        Webhook::MacPool,
        Webhook::RandomFirmwareUuid,
        Webhook::InstancetypeRequired,
    ] {
        site.user().enable_webhook("east", webhook).await.unwrap();
    }
    let spec = json!({ "template": { "spec": { "domain": { "devices": { "interfaces": [{ "name": "default" }] } } } } });
    let first = site.create(VM, "first", spec).await.unwrap();
    assert!(first["spec"]["template"]["spec"]["domain"]["firmware"]["uuid"].is_string());
    let twin = site
        .create(VM, "twin", first["spec"].clone())
        .await
        .unwrap_err();
    assert!(
        twin.contains("failed to allocate requested mac address"),
        "{twin}"
    );
    let typed = site
        .create(VM, "typed", json!({ "instancetype": { "name": "big" } }))
        .await
        .unwrap_err();
    assert!(typed.contains("Failure to find instancetype"), "{typed}");
}

#[tokio::test(start_paused = true)]
async fn a_drain_moves_a_vm_and_a_terminating_namespace_takes_none() {
    let site = Site::new().await;
    let vm = site.vm("db", json!({}), json!({})).await;
    site.user().drain("east", "east-1").await.unwrap();
    pass(5).await;
    assert_eq!(
        site.get(VMI, &vm.name).await["status"]["nodeName"],
        "east-2"
    );

    let (user, vm) = (site.user(), Vm::new("shop", "db", 1, 8));
    user.terminate_namespace("east", "shop").await.unwrap();
    pass(5).await;
    let refusal = user.apply("east", &vm.manifests()[1]).await.unwrap_err();
    assert!(
        format!("{refusal:#}").contains("being terminated"),
        "{refusal:#}"
    );
    user.release_namespace("east", "shop").await.unwrap();
    user.create_vm("east", &vm).await.unwrap();
}
