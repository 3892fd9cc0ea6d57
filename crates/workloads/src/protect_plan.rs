//! The preview of a VM's protection: what becomes of each volume, and how long the VM is down.

use std::collections::BTreeMap;

use farshore_common::kind::PERSISTENT_VOLUME_CLAIM;
use farshore_common::object::{items, text};
use farshore_common::progress::rounded;
use farshore_common::{Cause, quantity, spelling, words};
use farshore_site_recovery_api::VmRef;
use farshore_site_recovery_api::meta::annotations::ORIGINAL_VOLUMES;
use farshore_site_recovery_api::protection_request::{ProtectionRequestSpec, SyncMode};
use farshore_site_recovery_core::drbd::sync::{Link, offline_limit};
use farshore_site_recovery_core::kinds::{INSTANCE, VM};
use farshore_site_recovery_core::protection::manifest::volumes::{self, Fate, Planned};
use farshore_site_recovery_core::protection::{ClaimUser, SIDE_EFFECTS};
use farshore_site_recovery_core::vm;
use jiff::Timestamp;
use serde::Serialize;
use serde_json::Value;

use crate::site_lists::{Index, SiteLists};

/// The longest shutdown that is expected: the grace period of the stock Linux templates. That of Windows is an hour.
const LONGEST_SHUTDOWN_SECONDS: i64 = 180;
/// Assumed for attaching the disks.
const SWITCH_SECONDS: i64 = 10;
/// Assumed for starting the VM's pod, where its last start is not known.
const START_SECONDS: i64 = 20;
/// An instance that became Ready later than this has probably been Ready before.
const LONGEST_START_SECONDS: i64 = 900;
/// The preview proposes `--online` if that saves more downtime than this.
const NOTABLE_SECONDS: i64 = 60;

/// The VMs, instances and claims of the source.
pub struct Objects<'a> {
    vms: Index<'a>,
    instances: Index<'a>,
    claims: Index<'a>,
    /// The VMs that name a claim, by its `namespace/name`.
    users: BTreeMap<String, Vec<ClaimUser>>,
}

impl<'a> Objects<'a> {
    /// Without instances, the prediction names what it assumes instead.
    pub fn listed(lists: &'a SiteLists, cluster: &str) -> Result<Self, Cause> {
        let (vms, mut users) = (lists.index(cluster, VM)?, BTreeMap::<_, Vec<_>>::new());
        for (&(namespace, name), &vm) in &vms {
            for Planned { claim, fate, .. } in volumes::plan(vm) {
                let Some(claim) = claim else { continue };
                let of_claim = users.entry(format!("{namespace}/{claim}")).or_default();
                of_claim.push(ClaimUser {
                    claim,
                    vm: name.into(),
                    writes: fate != Fate::Copied,
                });
            }
        }
        Ok(Self {
            vms,
            instances: lists.index(cluster, INSTANCE).unwrap_or_default(),
            claims: lists.index(cluster, PERSISTENT_VOLUME_CLAIM)?,
            users,
        })
    }

    /// The other VMs that use one of these claims.
    pub(crate) fn other_users(&self, vm: &VmRef, claims: &[impl AsRef<str>]) -> Vec<ClaimUser> {
        let path = |claim: &str| format!("{}/{claim}", vm.namespace);
        let users = claims
            .iter()
            .filter_map(|claim| self.users.get(&path(claim.as_ref())));
        users
            .flatten()
            .filter(|user| user.vm != vm.name)
            .cloned()
            .collect()
    }
}

/// The plan for one VM.
#[derive(Serialize)]
pub struct Plan {
    pub vm: String,
    pub plan: Vec<String>,
    /// Why the VM would be refused; empty if it would not.
    pub refused: Vec<String>,
    /// None if nothing would be synced.
    #[serde(skip)]
    pub sync: Option<FirstSync>,
}

/// What a VM's downtime depends on, besides the link.
pub struct FirstSync {
    pub(crate) mode: SyncMode,
    /// The size of each disk.
    pub disks: Vec<i64>,
    pub is_off: bool,
    grace_seconds: i64,
    /// From the creation of its instance until that was Ready.
    last_start_seconds: Option<i64>,
    /// Without a readiness probe, an instance is Ready before its guest has booted.
    has_probe: bool,
}

impl FirstSync {
    fn stop_seconds(&self) -> i64 {
        self.grace_seconds.min(LONGEST_SHUTDOWN_SECONDS)
    }

    fn start_seconds(&self) -> i64 {
        self.last_start_seconds.unwrap_or(START_SECONDS)
    }

    /// The downtime of a running VM that syncs online.
    pub fn restart_seconds(&self) -> i64 {
        self.stop_seconds() + SWITCH_SECONDS + self.start_seconds()
    }
}

impl Plan {
    /// `obstacle` is what keeps the zone from protecting any further VM.
    pub fn of(
        spec: &ProtectionRequestSpec,
        target: &str,
        objects: &Objects,
        obstacle: Option<String>,
    ) -> Self {
        let mut plan = Self {
            vm: format!("{}/{}", spec.vm_namespace, spec.vm_name),
            plan: Vec::new(),
            refused: Vec::new(),
            sync: None,
        };
        let name = VmRef::new(&spec.vm_namespace, &spec.vm_name);
        let key = (name.namespace.as_str(), name.name.as_str());
        let Some(vm) = objects.vms.get(&key).copied() else {
            let neighbours = objects.vms.keys().filter(|other| other.0 == key.0);
            plan.refused.push(format!(
                "The VM does not exist on cluster {}{}.",
                spec.source_cluster,
                spelling::hint(&spec.vm_name, neighbours.map(|other| other.1))
            ));
            return plan;
        };
        if vm::annotation(vm, ORIGINAL_VOLUMES).is_some() {
            plan.plan.push(
                "Adopt the replicas of this VM, which already runs on replicated disks.".into(),
            );
            plan.plan.push("Expected downtime: none.".into());
            return plan;
        }
        plan.refused.extend(obstacle);
        let all = volumes::plan(vm);
        let disks = all
            .iter()
            .map(|v| plan.volume(v, &name, target, objects))
            .filter(|bytes| *bytes > 0)
            .collect();
        if all.iter().all(|volume| volume.claim.is_none()) {
            plan.refused.push("The VM has no disk to replicate.".into());
        }
        if volumes::has_declared_state(vm) {
            let why = volumes::DECLARED_STATE;
            plan.refused
                .push(format!("The VM cannot be protected: {why}."));
        } else if volumes::has_persistent_state(vm) {
            plan.plan.push(format!(
                "Replicate the persistent TPM and EFI state to {target}."
            ));
        }
        if plan.refused.is_empty() {
            // An instance has the VM's preference applied.
            let instance = objects.instances.get(&key).copied();
            let guest = &instance.unwrap_or(&vm["spec"]["template"])["spec"];
            plan.sync = Some(FirstSync {
                mode: spec.sync_mode,
                disks,
                is_off: vm::is_halted(vm) || vm["status"]["printableStatus"] == "Stopped",
                grace_seconds: vm::grace_seconds(guest),
                last_start_seconds: instance.and_then(last_start_seconds),
                has_probe: guest["readinessProbe"].is_object(),
            });
        }
        plan
    }

    /// Completes the plans of VMs that are protected together, and so share the link.
    pub fn predict(plans: &mut [Self], link: &Link) {
        for own in 0..plans.len() {
            let Some(sync) = &plans[own].sync else {
                continue;
            };
            let others = plans[..own].iter().chain(&plans[own + 1..]);
            let mut link = link.clone();
            link.others
                .extend(others.flat_map(|it| &it.sync).flat_map(|it| &it.disks));
            let mut lines = downtime(sync, &link);
            if sync.mode == SyncMode::Online && !sync.is_off {
                lines.extend(link.busy_guest_warning(&sync.disks));
            }
            lines.extend(SIDE_EFFECTS.map(|effect| format!("Warning: {effect}")));
            plans[own].plan.extend(lines);
        }
    }

    /// Adds a volume, and returns its bytes to sync.
    fn volume(&mut self, volume: &Planned, vm: &VmRef, target: &str, objects: &Objects) -> i64 {
        let name = &volume.name;
        match &volume.fate {
            Fate::Replicated | Fate::Copied => return self.claim(volume, vm, target, objects),
            Fate::Recreated => self.plan.push(format!(
                "Volume {name} is recreated from the manifest on {target}."
            )),
            Fate::LeftBehind(why) => self.plan.push(format!(
                "Warning: volume {name} {why}. A failover leaves it behind."
            )),
            Fate::Refused(why) => self.refused.push(format!("Volume {name} {why}.")),
        }
        0
    }

    fn claim(&mut self, volume: &Planned, vm: &VmRef, target: &str, objects: &Objects) -> i64 {
        let (name, claim) = (&volume.name, volume.claim.as_deref().unwrap_or_default());
        let Some(found) = objects.claims.get(&(vm.namespace.as_str(), claim)) else {
            self.refused.push(format!(
                "PersistentVolumeClaim {claim} of volume {name} does not exist."
            ));
            return 0;
        };
        let sizes = [
            &found["status"]["capacity"],
            &found["spec"]["resources"]["requests"],
        ];
        let bytes = sizes
            .into_iter()
            .find_map(|of| quantity::bytes(text(&of["storage"])))
            .unwrap_or(0);
        let what = format!(
            "volume {name} (PersistentVolumeClaim {claim}, {})",
            words::bytes(bytes)
        );
        if volume.fate == Fate::Copied {
            self.plan.push(format!(
                "Copy read-only {what} for this VM, and replicate the copy to {target}."
            ));
        } else if let Some(other) = objects.other_users(vm, &[claim]).first() {
            self.refused.push(format!(
                "VM {} also uses {what}, and its writes would bypass DRBD.",
                other.vm
            ));
        } else {
            self.plan.push(format!("Replicate {what} to {target}."));
        }
        bytes
    }

    /// Adds the warnings of a check, or its refusal.
    pub(crate) fn add(&mut self, checked: &Result<Vec<String>, String>) {
        match checked {
            Ok(warnings) => {
                for line in warnings.iter().map(|why| format!("Warning: {why}")) {
                    if !self.plan.contains(&line) {
                        self.plan.push(line);
                    }
                }
            }
            Err(why) => {
                self.refused.push(why.clone());
                self.sync = None;
            }
        }
    }

    /// Its warnings, without their mark.
    pub fn warnings(&self) -> impl Iterator<Item = &str> {
        self.plan
            .iter()
            .filter_map(|it| it.strip_prefix("Warning: "))
    }

    pub fn text(&self) -> String {
        let refused = self.refused.iter().map(|why| format!("Refused: {why}"));
        let lines = self.plan.iter().cloned().chain(refused);
        let lines: Vec<String> = lines
            .map(|line| farshore_common::text::line(&line))
            .collect();
        format!("Preview for {}:\n- {}", self.vm, lines.join("\n- "))
    }
}

fn last_start_seconds(instance: &Value) -> Option<i64> {
    let time = |value: &Value| text(value).parse::<Timestamp>().ok();
    let ready = items(&instance["status"]["conditions"])
        .find(|it| it["type"] == "Ready" && it["status"] == "True")?;
    let created = time(&instance["metadata"]["creationTimestamp"])?;
    let seconds = time(&ready["lastTransitionTime"])?
        .duration_since(created)
        .as_secs();
    (0..=LONGEST_START_SECONDS)
        .contains(&seconds)
        .then_some(seconds)
}

fn downtime(vm: &FirstSync, link: &Link) -> Vec<String> {
    let sync = link.seconds(&vm.disks);
    let syncing = format!("a first sync of {}", link.describe(&vm.disks));
    if vm.is_off {
        return vec![format!(
            "Expected downtime: none. The VM is off and stays off. Allow about {} for {syncing}.",
            rounded(sync)
        )];
    }
    let (stop, start) = (vm.stop_seconds(), vm.start_seconds());
    let origin = match vm.last_start_seconds {
        Some(_) => " (as its last start)",
        None => "",
    };
    let boot = match vm.has_probe && vm.last_start_seconds.is_some() {
        true => "",
        false => ", plus the guest's boot",
    };
    let restart = vm.restart_seconds();
    let bytes = vm.disks.iter().copied().fold(0, i64::saturating_add);
    let limit = offline_limit(bytes, link.max_kibps).as_secs();
    let (online, offline) = (
        rounded(restart),
        rounded(restart.saturating_add(sync.min(limit))),
    );
    let (step, expected) = match vm.mode {
        SyncMode::Online => (
            format!(
                "Start it again at once; it is protected when the first sync ends, after about {}.",
                rounded(sync)
            ),
            format!("about {online} (without --online: about {offline})"),
        ),
        SyncMode::Offline => (
            format!(
                "Start it again when the first sync ends or has made no progress for 5 min, and after {} at the latest.",
                rounded(limit)
            ),
            format!("about {offline} (with --online: about {online})"),
        ),
    };
    let mut lines = vec![
        format!("Prepare both clusters, then stop the VM and switch its disks. {step}"),
        format!("Expected downtime: {expected}{boot}."),
        format!(
            "This assumes {stop} s to shut down (with a grace period of {} s), {SWITCH_SECONDS} s to switch the disks, {start} s to start{origin}, and {syncing}.",
            vm.grace_seconds
        ),
    ];
    let saved = sync.min(limit);
    if vm.mode == SyncMode::Offline && saved > NOTABLE_SECONDS {
        lines.push(format!(
            "To save about {} of downtime, add --online.",
            rounded(saved)
        ));
    }
    lines
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::site_lists::Listing;

    fn vm(volumes: &Value, disks: &Value) -> Value {
        let spec = json!({"terminationGracePeriodSeconds": 180, "volumes": volumes, "domain": {"devices": {"disks": disks}}});
        json!({"spec": {"runStrategy": "Always", "template": {"spec": spec}}})
    }

    fn claim(name: &str) -> Value {
        json!({"name": name, "persistentVolumeClaim": {"claimName": name}})
    }

    fn plan(vms: &[(&str, &Value)], mode: &str, max_kibps: i64) -> Plan {
        let sized = |name: &str, size: &str| json!({"metadata": {"namespace": "shop", "name": name}, "status": {"capacity": {"storage": size}}});
        let named = |(name, vm): &(&str, &Value)| json!({"metadata": {"namespace": "shop", "name": name, "annotations": vm["metadata"]["annotations"]}, "spec": vm["spec"]});
        let claims = vec![sized("root", "59Gi"), sized("iso", "1Gi")];
        let mut lists = SiteLists::default();
        lists.add(
            Listing::all("east", VM),
            Ok(vms.iter().map(named).collect()),
        );
        lists.add(Listing::all("east", PERSISTENT_VOLUME_CLAIM), Ok(claims));
        let objects = Objects::listed(&lists, "east").unwrap();
        let spec = json!({"vmName": "db", "vmNamespace": "shop", "sourceCluster": "east", "syncMode": mode});
        let spec = serde_json::from_value(spec).unwrap();
        let mut plan = Plan::of(&spec, "west", &objects, None);
        let link = Link {
            max_kibps,
            min_kibps: 4096,
            ..Link::default()
        };
        Plan::predict(std::slice::from_mut(&mut plan), &link);
        plan
    }

    #[test]
    fn each_volume_is_named_with_its_fate_and_the_downtime_with_its_assumptions() {
        let volumes = json!([claim("root"), claim("iso"), {"name": "init", "cloudInitNoCloud": {}}, {"name": "scratch", "hostDisk": {"path": "/d.img"}}]);
        let db = vm(&volumes, &json!([{"name": "iso", "cdrom": {}}]));
        let installer = vm(&json!([claim("iso")]), &json!([]));
        let text = plan(
            &[("db", &db), ("installer", &installer)],
            "Offline",
            10 * 1024,
        )
        .text();
        for part in [
            "Replicate volume root (PersistentVolumeClaim root, 59",
            "Copy read-only volume iso",
            "Volume init is recreated",
            "Warning: volume scratch is a hostDisk",
            // The larger disk, of 59 GiB, takes 6042 s at 10 MiB/s.
            "Expected downtime: about 1 h 44 min (with --online: about 4 min)",
            "after 3 h 30 min at the latest",
            "To save about 1 h 41 min of downtime, add --online.",
            "grace period of 180 s",
            "(the policy's maximum)",
            "VirtualMachineSnapshot",
            "VMCannotBeEvicted",
        ] {
            assert!(text.contains(part), "{part}\n{text}");
        }
        assert!(!text.contains("Refused"), "{text}");
        let online = plan(&[("db", &db)], "Online", 0).text();
        assert!(!online.contains("add --online"), "{online}");
        assert!(online.contains("it then takes 4 h 12 min"), "{online}");
        assert!(
            online.contains("about 4 min (without --online: about 14 min)"),
            "{online}"
        );
    }

    #[test]
    fn a_vm_that_is_off_has_no_downtime() {
        let mut db = vm(&json!([claim("root")]), &json!([]));
        db["spec"]["runStrategy"] = json!("Halted");
        let text = plan(&[("db", &db)], "Offline", 0).text();
        assert!(text.contains("Expected downtime: none"), "{text}");
    }

    #[test]
    fn a_vm_that_is_adopted_has_no_downtime() {
        let mut db = vm(&json!([claim("root-drbd")]), &json!([]));
        db["metadata"]["annotations"][ORIGINAL_VOLUMES] = json!("[]");
        let text = plan(&[("db", &db)], "Offline", 0).text();
        assert!(
            text.contains("Adopt") && text.contains("downtime: none"),
            "{text}"
        );
    }

    #[test]
    fn what_would_be_refused_is_named_and_gets_no_downtime() {
        let with = |volume: Value, disks: Value| vm(&json!([volume]), &disks);
        let plain = with(claim("root"), json!([]));
        let lun = with(claim("root"), json!([{"name": "root", "lun": {}}]));
        let diskless = with(json!({"name": "c", "containerDisk": {}}), json!([]));
        let dangling = with(claim("gone"), json!([]));
        for (vms, why) in [
            (vec![], "does not exist on cluster east"),
            (vec![("db", &lun)], "is a LUN"),
            (vec![("db", &diskless)], "no disk to replicate"),
            (
                vec![("db", &dangling)],
                "gone of volume gone does not exist",
            ),
            (
                vec![("db", &plain), ("web", &plain)],
                "VM web also uses volume root",
            ),
        ] {
            let plan = plan(&vms, "Offline", 0);
            assert!(plan.refused.concat().contains(why), "{}", plan.text());
            assert!(!plan.text().contains("downtime"), "{}", plan.text());
        }
    }
}
