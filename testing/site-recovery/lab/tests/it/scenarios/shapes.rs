//! The VMs that people publish, as fixtures in `shapes/`. Each is protected, fails over and back, is unprotected, and is then
//! as it was. Several share a lab, each in a namespace with the name of its fixture.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use farshore_lab::lab::{documents, namespace};
use farshore_lab::objects::{Objects, annotation, condition, items, name_of, text};
use farshore_lab::storage::BLOCK_BYTES;
use farshore_lab::topology::SITES;
use farshore_lab::wait::{TIMEOUT, eventually};
use farshore_site_recovery_api::meta::annotations::{COPIED_FROM, KEEP_STANDBY};
use farshore_site_recovery_lab::user::{User, Virtctl, Vm};
use farshore_site_recovery_lab::{SiteRecoveryLab, persistent_state};
use serde_json::{Value, json};
use tokio_util::sync::CancellationToken;

use super::{dependencies, options, pass, user, with_zone};

const STATE: &str = persistent_state::DISK;
/// Slower than a user's own: with many VMs in a lab, polling is much of the cost.
const POLL: (Duration, Duration) = (Duration::from_secs(1), TIMEOUT);
/// The kinds that protection creates or changes in a VM's namespace.
const KINDS: [&str; 11] = [
    "VirtualMachine",
    "PersistentVolumeClaim",
    "Pod",
    "Secret",
    "ConfigMap",
    "Service",
    "VirtualMachineInstancetype",
    "VirtualMachinePreference",
    "ControllerRevision",
    "DRBDResource",
    "DRBDVolume",
];

/// A fixture, and the disks that its guest writes to. Its other claims are read-only.
type Fixture = (&'static str, &'static [&'static str]);

#[tokio::test(start_paused = true)]
async fn block_disks_go_there_and_back() {
    round_trips(&[
        ("rhel9-template", &["root"]),
        ("instancetype", &["root"]),
        ("realtime-ubuntu", &["root"]),
        ("rhel8-cluster-instancetype", &["root"]),
        ("config-drive", &["root"]),
        ("forklift", &["root"]),
        ("harvester", &["root"]),
    ])
    .await;
}

#[tokio::test(start_paused = true)]
async fn filesystem_disks_and_media_go_there_and_back() {
    round_trips(&[
        ("datavolume-without-mode", &["root"]),
        ("filesystem-datavolume", &["root"]),
        ("fedora-multus", &["root"]),
        ("gitops-fedora", &["root"]),
        ("hotpluggable", &["data", "root"]),
        ("windows10-sysprep", &["root"]),
        ("server2022-nfs", &["root"]),
        ("server2019-installer", &["root"]),
    ])
    .await;
}

#[tokio::test(start_paused = true)]
async fn tpm_and_efi_state_goes_there_and_back() {
    round_trips(&[
        ("windows11", &[STATE, "root"]),
        ("server2022", &[STATE, "root"]),
        ("domain-controller", &["data", STATE, "root"]),
    ])
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_vm_without_a_disk_or_with_a_shared_one_is_refused_untouched() {
    let lab = prepared_lab().await;
    for (fixture, named) in [("container-disk", "no disk"), ("shared-disk", "quorum")] {
        let shape = Shape::create(&lab, (fixture, &[])).await.unwrap();
        let instances = shape.objects("east", "VirtualMachineInstance");
        let before = (
            shape.inventory("east").await.unwrap(),
            instances.list("").await.unwrap(),
        );
        let request = shape.request("Failed").await.unwrap();
        let conditions = request["status"]["conditions"].to_string();
        assert!(conditions.contains(named), "{fixture}: {conditions}");
        pass(10).await;
        shape.user.unprotect(&shape.vm).await.unwrap();
        let after = (
            shape.inventory("east").await.unwrap(),
            instances.list("").await.unwrap(),
        );
        assert_eq!(before, after, "{fixture}");
        assert_eq!(
            shape.inventory("west").await.unwrap(),
            BTreeMap::new(),
            "{fixture}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_kept_standby_keeps_its_copy_of_a_read_only_disk() {
    let lab = prepared_lab().await;
    let fixture: Fixture = ("server2022-nfs", &["root"]);
    let shape = Shape::create(&lab, fixture).await.unwrap();
    let claims = async |cluster| {
        let all = shape.objects(cluster, "PersistentVolumeClaim");
        let all = all.list("").await.unwrap();
        Vec::from_iter(all.iter().map(|claim| name_of(claim).to_owned()))
    };
    let before = claims("east").await;
    shape.request("Protected").await.unwrap();
    let mut copies = claims("east").await;
    copies.retain(|name| name.starts_with("files-iso-") && !name.ends_with("-drbd"));
    assert_eq!(copies.len(), 1, "{copies:?}");

    let keep = json!({ "metadata": { "annotations": { KEEP_STANDBY: "true" } } });
    let requests = shape.user.hub("ProtectionRequest");
    requests.patch(&shape.vm.name, keep).await.unwrap();
    shape.user.unprotect(&shape.vm).await.unwrap();
    shape.user.vm_runs("east", &shape.vm).await.unwrap();
    pass(10).await;
    assert_eq!(claims("east").await, before);
    assert!(claims("west").await.contains(&copies[0]));
}

async fn round_trips(fixtures: &[Fixture]) {
    let lab = prepared_lab().await;
    let trips = fixtures.iter().map(|fixture| async {
        let trip = async { Shape::create(&lab, *fixture).await?.round_trip().await };
        trip.await
            .err()
            .map(|error| format!("{}: {error:#}", fixture.0))
    });
    let failures = Vec::from_iter(futures::future::join_all(trips).await.into_iter().flatten());
    assert!(failures.is_empty(), "{}", failures.join("\n"));
    assert_eq!(lab.guests.violations(), Vec::<String>::new());
    assert_eq!(lab.guests.ledger().lost(), []);
    for site in SITES {
        let mut volumes = lab
            .objects(site, "PersistentVolume", "")
            .list("")
            .await
            .unwrap();
        volumes.retain(|volume| volume["spec"]["local"].is_object());
        assert_eq!(volumes, [] as [Value; 0], "frontends are left on {site}");
    }
}

/// A lab with a zone, and with the classes, networks and node labels that the fixtures name.
async fn prepared_lab() -> SiteRecoveryLab {
    let mut options = options();
    options.timings.guest_write = Duration::from_millis(500);
    let lab = SiteRecoveryLab::start(options, CancellationToken::new());
    let lab = with_zone(lab.await.unwrap()).await;
    dependencies::install_kinds(&lab).await;
    for site in SITES {
        for (class, parameters) in [
            ("nfs", json!({})),
            ("rounding", json!({ "roundUpTo": "16Mi" })),
        ] {
            user(&lab)
                .create_class(site, class, parameters)
                .await
                .unwrap();
        }
        let labels =
            json!({ "example.com/realtime": "true", "network.harvesterhci.io/office": "true" });
        let (nodes, second) = (lab.objects(site, "Node", ""), format!("{site}-2"));
        nodes
            .patch(&second, json!({ "metadata": { "labels": labels } }))
            .await
            .unwrap();
        let prerequisites = manifests("prerequisites").unwrap();
        // Real API servers serve a kind a moment after its definition.
        let applied = || async { lab.apply_each(site, &prerequisites).await.map(Some) };
        eventually("the prerequisites", applied).await.unwrap();
    }
    lab
}

fn manifests(fixture: &str) -> Result<Vec<Value>> {
    let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/it/scenarios/shapes");
    documents(&std::fs::read_to_string(format!(
        "{folder}/{fixture}.yaml"
    ))?)
}

/// The first VM of a fixture.
struct Shape<'a> {
    user: User<'a>,
    vm: Vm,
    written: &'static [&'static str],
}

impl<'a> Shape<'a> {
    /// Applies a fixture on east, and waits until its VMs run.
    async fn create(lab: &'a SiteRecoveryLab, (fixture, written): Fixture) -> Result<Self> {
        let (user, mut vms) = (user(lab), Vec::new());
        user.apply("east", &namespace(fixture)).await?;
        for mut manifest in manifests(fixture)? {
            manifest["metadata"]["namespace"] = json!(fixture);
            user.apply("east", &manifest).await?;
            if manifest["kind"] != "VirtualMachine" {
                continue;
            }
            let vm = Vm::new(fixture, name_of(&manifest), 0, 0);
            if manifest["spec"]["runStrategy"] == "Manual" {
                user.virtctl("east", &vm, Virtctl::Start).await?;
            }
            user.vm_runs("east", &vm).await?;
            vms.push(vm);
        }
        pass(1).await;
        let vm = vms.into_iter().next().context("the fixture has no VM")?;
        Ok(Self { user, vm, written })
    }

    fn objects(&self, cluster: &str, kind: &str) -> Objects {
        self.user.lab.objects(cluster, kind, &self.vm.namespace)
    }

    async fn round_trip(&self) -> Result<()> {
        let (group, vms) = (&self.vm.namespace, std::slice::from_ref(&self.vm));
        for (disk, claim) in self.claims("east").await? {
            if !self.written.contains(&disk.as_str()) {
                self.user
                    .disk("east", group, &claim)
                    .await?
                    .write(1, content(&disk));
            }
        }
        let machine = self
            .runs_intact("east")
            .await
            .context("before protection")?;
        let before = self.inventory("east").await?;

        self.request("Protected").await?;
        self.user.create_group(group, vms).await?;
        let recoverable = |request: &Value| condition(request, "Recoverable")["status"] == "True";
        self.user
            .hub("ProtectionRequest")
            .until(&self.vm.name, POLL, &recoverable)
            .await?;
        let protected = self.runs_intact("east").await.context("when protected")?;
        ensure!(
            protected["domain"] == machine["domain"],
            "protection made {machine} into {protected}"
        );

        for target in ["west", "east"] {
            let (name, requests) = (
                format!("{group}-to-{target}"),
                self.user.hub("FailoverRequest"),
            );
            self.user
                .apply("hub", &self.user.failover_manifest(&name, group, target))
                .await?;
            let ended = |request: &Value| {
                matches!(
                    text(&request["status"]["state"]),
                    "Completed" | "Failed" | "Blocked"
                )
            };
            let status = requests.until(&name, POLL, &ended).await?["status"].take();
            ensure!(status["state"] == "Completed", "{name} reports {status}");
            let moved = self
                .runs_intact(target)
                .await
                .with_context(|| format!("on {target}"))?;
            ensure!(moved == protected, "{protected} is {moved} on {target}");
            self.user.protected(&self.vm).await?;
            self.user.group_ready(group).await?;
        }

        let groups = self.user.hub("ProtectionGroup");
        groups.delete(group).await?;
        groups.until(group, POLL, &Value::is_null).await?;
        let requests = self.user.hub("ProtectionRequest");
        requests.delete(&self.vm.name).await?;
        requests.until(&self.vm.name, POLL, &Value::is_null).await?;
        self.runs_intact("east")
            .await
            .context("after unprotecting")?;
        // Objects with finalizers take a moment to go.
        pass(10).await;
        same(&before, &self.inventory("east").await?).context("on east")?;
        // The copies of what the VM refers to stay: another VM may use them.
        let mut left = self.inventory("west").await?;
        left.retain(|name, object| {
            annotation(object, COPIED_FROM).is_empty() || !before.contains_key(name)
        });
        same(&BTreeMap::new(), &left).context("on west")
    }

    /// Asks for protection, and returns the request when it is in this phase.
    async fn request(&self, phase: &str) -> Result<Value> {
        let request = self.user.protection_manifest(&self.vm, "east", "Offline");
        self.user.apply("hub", &request).await?;
        let decided =
            |request: &Value| matches!(text(&request["status"]["phase"]), "Protected" | "Failed");
        let request = self
            .user
            .hub("ProtectionRequest")
            .until(&self.vm.name, POLL, &decided)
            .await?;
        ensure!(
            request["status"]["phase"] == phase,
            "the request reports {}",
            request["status"]
        );
        Ok(request)
    }

    /// The claim of each volume of the VM that has one.
    async fn claims(&self, cluster: &str) -> Result<Vec<(String, String)>> {
        let machine = self
            .objects(cluster, "VirtualMachine")
            .get(&self.vm.name)
            .await?;
        let claim = |volume: &Value| {
            let claim = volume["persistentVolumeClaim"]["claimName"].as_str();
            Some((
                text(&volume["name"]).into(),
                claim.or(volume["dataVolume"]["name"].as_str())?.into(),
            ))
        };
        Ok(items(&machine["spec"]["template"]["spec"]["volumes"])
            .filter_map(claim)
            .collect())
    }

    /// The guest writes to each of its disks on this cluster, and they hold all that it was ever told is safe. Returns
    /// the machine as the guest sees it.
    async fn runs_intact(&self, cluster: &str) -> Result<Value> {
        let (key, ledger) = (self.vm.key(), self.user.lab.guests.ledger());
        self.user.vm_runs(cluster, &self.vm).await?;
        for disk in self.written {
            let last = ledger.last_acknowledged(&key, disk);
            let written =
                || async { Ok((ledger.last_acknowledged(&key, disk) > last).then_some(())) };
            eventually(&format!("a write to {disk}"), written).await?;
        }
        ensure!(
            ledger.disks(&key) == self.written,
            "the guest writes to {:?}",
            ledger.disks(&key)
        );
        let mut disks = Vec::new();
        for (disk, claim) in self.claims(cluster).await? {
            let bytes = self.user.disk(cluster, &self.vm.namespace, &claim).await?;
            disks.push((disk, bytes.blocks(), bytes));
        }
        if self.written.contains(&STATE) {
            disks.push((
                STATE.into(),
                persistent_state::BLOCKS,
                self.user.state(cluster, &self.vm).await?,
            ));
        }
        for (disk, blocks, bytes) in disks {
            if self.written.contains(&disk.as_str()) {
                let verdict = ledger.verify(&key, &disk, |block| bytes.read(block), blocks);
                ensure!(
                    verdict.is_complete() && verdict.present > 0,
                    "{disk} holds {verdict:?}"
                );
            } else {
                ensure!(
                    bytes.read(1) == Some(content(&disk)),
                    "the read-only disk {disk} has lost its content"
                );
            }
        }
        let running = |instance: &Value| instance["status"]["phase"] == "Running";
        let instances = self.objects(cluster, "VirtualMachineInstance");
        let mut instance = instances.until(&self.vm.name, POLL, &running).await?;
        let addresses =
            Vec::from_iter(items(&instance["status"]["interfaces"]).map(|i| i["mac"].clone()));
        // An address counts by what the guest gets, whether or not the spec states it.
        let mut domain = instance["spec"]["domain"].take();
        let interfaces = domain
            .pointer_mut("/devices/interfaces")
            .and_then(Value::as_array_mut);
        let stated = interfaces.is_some();
        for interface in interfaces.into_iter().flatten() {
            interface["macAddress"] = Value::Null;
        }
        Ok(json!({ "domain": domain, "addresses": stated.then_some(addresses) }))
    }

    /// The objects of the namespace, without what the API server and the controllers keep up to date.
    async fn inventory(&self, cluster: &str) -> Result<BTreeMap<String, Value>> {
        let mut all = BTreeMap::new();
        for kind in KINDS {
            for mut object in self.objects(cluster, kind).list("").await? {
                object["status"] = Value::Null;
                for field in ["resourceVersion", "generation", "managedFields"] {
                    object["metadata"][field] = Value::Null;
                }
                all.insert(format!("{kind} {}", name_of(&object)), object);
            }
        }
        all.remove("ConfigMap kube-root-ca.crt");
        Ok(all)
    }
}

/// What a read-only disk holds.
fn content(disk: &str) -> Bytes {
    disk.bytes().cycle().take(BLOCK_BYTES).collect()
}

fn same(before: &BTreeMap<String, Value>, after: &BTreeMap<String, Value>) -> Result<()> {
    let names = |all: &BTreeMap<String, Value>| Vec::from_iter(all.keys().cloned());
    ensure!(
        names(before) == names(after),
        "there were {:?}, and there are {:?}",
        names(before),
        names(after)
    );
    for (was, is) in before.values().zip(after.values()) {
        ensure!(was == is, "{was} has become {is}");
    }
    Ok(())
}
