//! A schedule as data: the zone, what its users do, and what goes wrong. It can be saved, replayed and shortened.

use std::time::Duration;

use farshore_lab::faults::{Fault, Route};
use farshore_lab::fence::CrashPoint;
use farshore_lab::platform::Platform;
use farshore_lab::profile::Profile;
use farshore_simulation::schedule::AnySchedule;
use farshore_site_recovery_lab::user::{Vm, wait_for_guest};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

/// Everything that a run is a function of.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Schedule {
    /// The beginning of the run.
    #[serde(rename = "stem")]
    pub checkpoint: Checkpoint,
    /// Seed of the order of things and of the draws of wire faults, from the drill on.
    pub seed: u64,
    /// Whether every group gets a witness that fails over by itself, before the drill.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub witness: bool,
    /// Once everything is protected; times count from then.
    pub drill: Phase,
    /// A restore of the first group when the zone is healthy again.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restore: Option<Restore>,
    /// What happens to the first group after that.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub incident: Option<Incident>,
    /// Whether each group is moved once more, without any fault, when everything has healed.
    pub proof: bool,
    /// What becomes of the protection after that.
    #[serde(rename = "farewell", default, skip_serializing_if = "Option::is_none")]
    pub unprotection: Option<Unprotection>,
}

/// The name of a [`Restore`]'s request.
pub const RESTORE_REQUEST: &str = "restore";

/// A group gets a recovery point, is damaged, and goes back to the point.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Restore {
    /// Whether its namespace is deleted on both sites, so that a RestoreRequest must recreate the VMs.
    pub namespace_deleted: bool,
    /// Whether the standby's namespace goes first, and has a complete replica again before the primary's goes.
    pub standby_first: bool,
    /// Whether it first fails over to the point's site.
    pub in_place: bool,
    /// Whether its other VMs keep their data.
    pub first_vm_only: bool,
    /// Whether the undo point is waived.
    pub skip_undo_point: bool,
    /// Whether the VMs return to their site afterwards.
    pub fail_back: bool,
    /// For how long the other site is lost. The restore is then unplanned.
    pub other_site_lost_ms: Option<u64>,
    /// What goes wrong; times count from the request.
    pub meanwhile: Phase,
}

/// Something that happens to a healthy zone with no other fault, so that the zone has no excuse.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Incident {
    /// A planned failover is asked for while the standby has an obstacle.
    FailOverInto(Obstacle),
    /// An ordinary claim takes the place of the standby's frontend claim.
    ReplacedFrontend,
    /// The standby's namespace is deleted, and another team's claim takes a disk's name while the new standby has no node.
    ForeignClaim,
    /// The standby's node is drained.
    Drain,
    /// Every node of both sites is drained, one after the other.
    ClusterUpgrade,
    /// The hub loses the zone's objects, and gets them back with new UIDs and no status.
    RestoredHub,
    /// The owner stops a VM, and the group fails over.
    OwnerStops,
}

/// What keeps a cluster from taking a VM, and can be known before the VM is stopped.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Obstacle {
    /// Its nodes have no DRBD module.
    NoModule,
    /// Its node agents cannot reach their API server.
    DeadAgents,
    /// A quota allows no pod in the VM's namespace.
    Quota,
}

/// How a group differs from a plain one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Variant {
    /// Its claims are Filesystem ones.
    Filesystem,
    /// No other node can attach its claims.
    LocalStorage,
    /// Its VMs have a persistent TPM.
    PersistentState,
    /// Its VMs have the run strategy Manual.
    Manual,
    /// All its VMs but the first are off.
    MostlyOff,
    /// The zone is in strict mode.
    Strict,
    /// Its first protection meets an obstacle on the standby, and is withdrawn.
    Obstructed(Obstacle),
}

/// Every VM is unprotected, which must keep it and its data.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Unprotection {
    /// What goes wrong meanwhile; times count from its begin.
    pub meanwhile: Phase,
    /// When the first deletion is requested, in that time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub at_ms: Option<u64>,
    /// What comes then.
    pub then: AfterUnprotection,
}

/// What users do when nothing is protected any more.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum AfterUnprotection {
    /// Everything is protected again.
    ProtectAgain,
    /// The same, and the copies that were kept become the standbys again.
    ReuseCopies,
    /// The zone is deleted.
    RemoveZone,
}

/// The beginning of a run, until everything is protected. Runs with the same checkpoint share it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Checkpoint {
    /// Seed of names, of the order of things and of the draws of wire faults.
    pub seed: u64,
    /// The sizes and rates of the lab.
    #[serde(default, skip_serializing_if = "Profile::is_quick")]
    pub profile: Profile,
    /// The distribution that its clusters imitate.
    #[serde(default, skip_serializing_if = "Platform::is_kubernetes")]
    pub platform: Platform,
    /// Worker nodes of each workload cluster.
    pub nodes: usize,
    /// Whether the zone has admission webhooks.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub webhooks: bool,
    /// The groups.
    pub groups: Vec<Group>,
    /// While the zone and the protection are set up; times count from the start of the lab.
    pub setup: Phase,
}

impl Checkpoint {
    /// How much longer than in the profile quick its guests take to shut down and to boot.
    pub fn restart_time(&self) -> Duration {
        let restart = |profile: Profile| profile.figures().vm_stop + profile.figures().vm_boot;
        restart(self.profile) - restart(Profile::Quick)
    }

    /// How long the link takes for all its disks.
    pub fn sync_time(&self) -> Duration {
        let disks = self
            .groups
            .iter()
            .flat_map(Group::machines)
            .flat_map(|vm| vm.disks);
        let bytes: u64 = disks.map(|(_, mib)| u64::from(mib) << 20).sum();
        Duration::from_secs(
            self.profile
                .figures()
                .link_rate
                .map_or(0, |rate| bytes / rate),
        )
    }
}

/// One group of VMs.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Group {
    /// Name, also of the namespace of its VMs.
    pub name: String,
    /// Where it runs at first.
    pub home: String,
    /// Disks of each of its VMs.
    pub vms: Vec<usize>,
    /// The size of each disk, if not 8 MiB.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub disk_mib: Option<u32>,
    /// Whether its VMs have a readiness probe and a long grace period.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub waits_for_guests: bool,
    /// Whether the VMs are off while their disks are copied for the first time.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub offline: bool,
    /// How it differs from a plain group.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub variant: Option<Variant>,
}

/// The prefix of the labels and annotations that the owner of the VMs uses.
pub const OWNER_PREFIX: &str = "owner.example/";
/// The label of the claim of [`Incident::ForeignClaim`].
pub const FOREIGN_LABEL: &str = "other-team.example/claim";
/// The prefix of the labels that [`Task::Edit`] adds.
pub const EDIT_PREFIX: &str = "edit.example/";
/// The prefix of the names that [`Task::CopyVm`] gives.
pub const COPY_PREFIX: &str = "copy-on-";

impl Group {
    /// Whether it is this variant.
    pub fn is(&self, variant: Variant) -> bool {
        self.variant == Some(variant)
    }

    /// The run strategy that the owner has chosen for one of its VMs.
    pub fn run_strategy(&self, vm: &Vm) -> &'static str {
        let is_first = self
            .machines()
            .first()
            .is_some_and(|first| first.name == vm.name);
        match self.variant {
            Some(Variant::Manual) => "Manual",
            Some(Variant::MostlyOff) if !is_first => "Halted",
            _ => "Always",
        }
    }

    /// Its VMs that are to run.
    pub fn running_machines(&self) -> Vec<Vm> {
        let mut all = self.machines();
        all.retain(|vm| self.run_strategy(vm) != "Halted");
        all
    }

    /// What the owner writes for one of its VMs.
    pub fn manifests(&self, vm: &Vm) -> Vec<Value> {
        let (mut all, marks) = (
            vm.manifests(),
            json!({ format!("{OWNER_PREFIX}team"): self.name }),
        );
        for manifest in &mut all {
            manifest["metadata"]["labels"] = marks.clone();
            manifest["metadata"]["annotations"] = marks.clone();
            if manifest["kind"] == "PersistentVolumeClaim" && self.is(Variant::Filesystem) {
                manifest["spec"]["volumeMode"] = json!("Filesystem");
            }
            if manifest["kind"] == "PersistentVolumeClaim" && self.is(Variant::LocalStorage) {
                manifest["spec"]["storageClassName"] = json!("lab-local");
            }
            if manifest["kind"] == "VirtualMachine" {
                manifest["spec"]["runStrategy"] = json!(self.run_strategy(vm));
                if self.waits_for_guests {
                    wait_for_guest(manifest);
                }
                let spec = &mut manifest["spec"]["template"]["spec"];
                spec["nodeSelector"] = json!({ "kubernetes.io/os": "linux" });
                if self.is(Variant::PersistentState) {
                    spec["domain"]["devices"]["tpm"] = json!({ "persistent": true });
                }
            }
        }
        all
    }

    /// Its VMs.
    pub fn machines(&self) -> Vec<Vm> {
        let vm = |(n, disks): (usize, &usize)| {
            Vm::new(
                &self.name,
                &format!("{}{n}", self.name),
                *disks,
                self.disk_mib.unwrap_or(8),
            )
        };
        self.vms.iter().enumerate().map(vm).collect()
    }
}

/// What happens in one part of a run.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Phase {
    /// What users do and what breaks.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub events: Vec<Event>,
    /// What goes wrong on the wire.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub faults: Vec<Fault>,
}

/// Something that happens.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Event {
    /// When, in milliseconds.
    pub at_ms: u64,
    /// What.
    pub what: EventKind,
}

/// What can happen. `for_ms` is how long it lasts before it ends.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum EventKind {
    /// A user asks for a failover.
    #[serde(rename_all = "camelCase")]
    FailOver {
        /// Name of the request.
        name: String,
        /// Group.
        group: String,
        /// Where to.
        target: String,
        /// Budget in seconds, if not the zone's.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        timeout: Option<u32>,
        /// Waits for groups in the way.
        #[serde(default)]
        queue: bool,
        /// Leaves the source as lost.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        unplanned: bool,
        /// Passes over groups in the way.
        #[serde(default)]
        force: bool,
        /// Jobs around it.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        hooks: Vec<Hook>,
        /// Leaves the group's other VMs where they are.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        first_vm_only: bool,
    },
    /// A user wants a failover stopped.
    Abort {
        /// Name of the request.
        name: String,
    },
    /// A user deletes a request.
    Delete {
        /// Name of the request.
        name: String,
    },
    /// A user stops a group, and starts it again later.
    #[serde(rename_all = "camelCase")]
    Pause {
        /// Group.
        group: String,
        /// How long.
        for_ms: u64,
    },
    /// A user starts copies of a group on its standby, and ends that later.
    #[serde(rename_all = "camelCase")]
    Rehearse {
        /// Name of the test.
        name: String,
        /// Group.
        group: String,
        /// How long.
        for_ms: u64,
    },
    /// A user plugs a disk into a VM of a group, and takes it out later.
    #[serde(rename_all = "camelCase")]
    Plug {
        /// Group.
        group: String,
        /// How long.
        for_ms: u64,
    },
    /// A user suspends the replication of a group, and lets it go on later.
    #[serde(rename_all = "camelCase")]
    Suspend {
        /// Group.
        group: String,
        /// How long.
        for_ms: u64,
    },
    /// A user gives the first VM of a group a Secret, which is to be copied with it.
    Refer {
        /// Group.
        group: String,
    },
    /// A user makes a disk of a group larger.
    Grow {
        /// Group.
        group: String,
    },
    /// A node loses power and is given up: users have the standbys on it made anew elsewhere. It comes back all the same.
    #[serde(rename_all = "camelCase")]
    GiveUp {
        /// Cluster.
        cluster: String,
        /// Node.
        node: String,
        /// How long it is gone.
        for_ms: u64,
    },
    /// A quota allows no new pod in a group's namespace.
    #[serde(rename_all = "camelCase")]
    Quota {
        /// Cluster.
        cluster: String,
        /// Group.
        group: String,
        /// How long.
        for_ms: u64,
    },
    /// A user drains a node, and uncordons it later.
    #[serde(rename_all = "camelCase")]
    Drain {
        /// Cluster.
        cluster: String,
        /// Node.
        node: String,
        /// How long.
        for_ms: u64,
    },
    /// A user works on the first VM of a group, whichever role it has on that cluster.
    Task {
        /// Group.
        group: String,
        /// Cluster.
        cluster: String,
        /// What the user does.
        task: Task,
    },
    /// A user makes a second zone of the same clusters.
    RivalZone,
    /// A quorum taint appears on every node of a cluster; a user takes it off at the end.
    Taint {
        /// Cluster.
        cluster: String,
    },
    /// The replication link is cut.
    #[serde(rename_all = "camelCase")]
    Link {
        /// How long.
        for_ms: u64,
    },
    /// A firewall drops the port of one disk of a VM that has several.
    #[serde(rename_all = "camelCase")]
    Port {
        /// How long.
        for_ms: u64,
    },
    /// From now on, each DRBD connection notices a silence later than the one before it.
    Stagger {
        /// By how much.
        ms: u64,
    },
    /// A node loses power.
    #[serde(rename_all = "camelCase")]
    Node {
        /// Cluster.
        cluster: String,
        /// Node.
        node: String,
        /// How long.
        for_ms: u64,
    },
    /// An API server is down; the nodes go on.
    #[serde(rename_all = "camelCase")]
    Api {
        /// Cluster.
        cluster: String,
        /// How long.
        for_ms: u64,
    },
    /// A whole site is lost.
    #[serde(rename_all = "camelCase")]
    Site {
        /// Cluster.
        cluster: String,
        /// How long.
        for_ms: u64,
    },
    /// An API server answers late, to everybody.
    #[serde(rename_all = "camelCase")]
    Slow {
        /// Cluster.
        cluster: String,
        /// By how much.
        ms: u64,
        /// How long.
        for_ms: u64,
    },
    /// A process is killed; it starts again by itself.
    Kill {
        /// Name, e.g. `tsr-manager`.
        process: String,
        /// On this cluster alone.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        cluster: Option<String>,
    },
    /// A process dies at one of its next writes.
    KillAtWrite {
        /// Name, e.g. `tsr-manager`.
        process: String,
        /// On this cluster alone.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        cluster: Option<String>,
        /// Which write, from 1.
        write: u32,
        /// When at it.
        moment: CrashPoint,
    },
}

/// Everyday work on a VM.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Task {
    /// Adds a label to its template.
    Edit,
    /// Applies its unchanged manifest from Git, and again when the zone is healthy.
    #[serde(rename_all = "camelCase")]
    Apply {
        /// Whether it is a server-side apply, and not a merge patch.
        server_side: bool,
    },
    /// Moves its replica to another node.
    MoveReplica,
    /// Creates a VM from its stored manifest, and deletes that when the zone is healthy.
    CopyVm,
}

/// A Job around a failover.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Hook {
    /// Whether it runs when the group runs on the target, and not before anything is stopped.
    pub after: bool,
    /// How long it runs.
    pub seconds: u64,
    /// Whether it fails.
    pub fails: bool,
    /// Whether the failover fails with it.
    pub matters: bool,
}

impl EventKind {
    /// How long it lasts.
    pub fn lasts_ms(&self) -> u64 {
        match self {
            Self::Pause { for_ms, .. }
            | Self::Suspend { for_ms, .. }
            | Self::Rehearse { for_ms, .. }
            | Self::Link { for_ms }
            | Self::Port { for_ms }
            | Self::Plug { for_ms, .. }
            | Self::GiveUp { for_ms, .. }
            | Self::Quota { for_ms, .. }
            | Self::Drain { for_ms, .. }
            | Self::Node { for_ms, .. }
            | Self::Api { for_ms, .. }
            | Self::Site { for_ms, .. }
            | Self::Slow { for_ms, .. } => *for_ms,
            _ => 0,
        }
    }
}

impl Phase {
    /// When the last of it is over, in milliseconds.
    pub fn ends_ms(&self) -> u64 {
        let events = self.events.iter().map(|e| e.at_ms + e.what.lasts_ms());
        let faults = self.faults.iter().map(|f| f.to_ms);
        events.chain(faults).max().unwrap_or(0)
    }

    /// When the hub or the manager is kept from working, in milliseconds and in order: whatever dies on the
    /// sites is no excuse for a failover that does not end. A process that is killed starts again at once.
    pub fn hinders_hub(&self) -> Vec<(u64, u64)> {
        let manager = Route {
            process: "farshore/tsr-manager".into(),
            on: "hub".into(),
            to: "hub".into(),
        };
        let events = self.events.iter().filter(|e| match &e.what {
            EventKind::Api { cluster, .. } | EventKind::Slow { cluster, .. } => cluster == "hub",
            EventKind::Kill { process, .. } | EventKind::KillAtWrite { process, .. } => {
                process == "tsr-manager"
            }
            _ => false,
        });
        let faults = self.faults.iter().filter(|f| f.selector.covers(&manager));
        let mut all: Vec<_> = events
            .map(|e| (e.at_ms, e.at_ms + e.what.lasts_ms()))
            .chain(faults.map(|f| (f.from_ms, f.to_ms)))
            .collect();
        all.sort_unstable();
        all
    }

    fn len(&self) -> usize {
        self.events.len() + self.faults.len()
    }

    /// Whether nothing happens.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    fn remove(&mut self, at: usize) {
        if at < self.events.len() {
            self.events.remove(at);
        } else {
            self.faults.remove(at - self.events.len());
        }
    }
}

impl Schedule {
    fn parts(&mut self) -> impl Iterator<Item = &mut Phase> {
        let unprotection = self.unprotection.as_mut().map(|f| &mut f.meanwhile);
        [&mut self.checkpoint.setup, &mut self.drill]
            .into_iter()
            .chain(self.restore.as_mut().map(|it| &mut it.meanwhile))
            .chain(unprotection)
    }
}

impl AnySchedule for Schedule {
    type Checkpoint = Checkpoint;

    fn checkpoint(&self) -> &Checkpoint {
        &self.checkpoint
    }

    fn checkpoint_seed(&self) -> u64 {
        self.checkpoint.seed
    }

    fn seed(&self) -> u64 {
        self.seed
    }

    fn set_seed(&mut self, seed: u64) {
        self.seed = seed;
    }

    fn size(&self) -> usize {
        let unprotection = self.unprotection.as_ref().map_or(0, |f| f.meanwhile.len());
        let restore = self.restore.as_ref().map_or(0, |it| it.meanwhile.len());
        self.checkpoint.setup.len() + self.drill.len() + restore + unprotection
    }

    fn without(&self, mut at: usize) -> Self {
        let mut shorter = self.clone();
        for part in shorter.parts() {
            if at < part.len() {
                part.remove(at);
                break;
            }
            at -= part.len();
        }
        shorter
    }
}
