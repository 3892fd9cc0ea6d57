//! What users of Ramen do and what goes wrong meanwhile, as data. Applications are counted from 0.

use farshore_lab::faults::FaultKind as Wire;
use farshore_lab::profile::Profile;
use farshore_simulation::steps::{self, StepSchedule};
use serde::{Deserialize, Serialize};

/// Everything that a run is a function of.
pub type Schedule = StepSchedule<Step>;
/// Something that goes wrong in a step.
pub type Fault = steps::Fault<FaultKind>;

/// The beginning of a run, which nothing disturbs.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Checkpoint {
    /// Seed of names and of the order of things.
    pub seed: u64,
    /// The sizes and rates.
    #[serde(default, skip_serializing_if = "Profile::is_quick")]
    pub profile: Profile,
    /// Whether the hub reaches the sites by kubeconfigs, without Open Cluster Management.
    pub direct: bool,
    /// Whether the vendor reports conditions and generations for the interval `0m`, too.
    pub talkative: bool,
    /// The applications that can be enabled.
    pub apps: Vec<App>,
    /// What is done first.
    pub actions: Vec<Action>,
}

/// An application.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct App {
    /// The StorageClass of its claims.
    pub class: String,
    /// How many it has.
    pub claims: usize,
    /// Its DRPolicy.
    pub policy: String,
    /// Whether a PlacementRule places it.
    pub rule: bool,
    /// Whether its DRPC is in the operations namespace, and names its namespace in `protectedNamespaces`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub discovered: bool,
}

/// One action, awaited for a while. Its faults end before the next.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Step {
    /// What users do.
    pub action: Action,
    /// Milliseconds from their edit of one DRPC to that of the next.
    pub apart_ms: u64,
    /// Milliseconds from the faults that have no trigger to the action.
    #[serde(default)]
    pub after_ms: u64,
    /// What goes wrong meanwhile.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub faults: Vec<Fault>,
}

/// What users do.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Action {
    /// Deploy and protect the first so many applications, where the others are.
    Enable(usize),
    /// Move all to the other site.
    Move(DrAction),
    /// Fail over from a site that has lost its power, and bring it back.
    Disaster,
    /// Delete the DRPC of one.
    Disable(usize),
    /// Delete that of the first and, when its claims are released, all.
    DisableAll,
    /// Delete the DRPC of one while its site has no power, and bring that back.
    DisableWhileLost(usize),
    /// Let the replica of one that VolSync copies be bound to a volume of somebody else.
    ForeignVolume(usize),
}

/// The action of a DRPC.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum DrAction {
    /// Without waiting for the source.
    Failover,
    /// Without loss.
    Relocate,
}

/// What can go wrong.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum FaultKind {
    /// The operator of a cluster dies after its n-th write from now, counted from 1.
    KillAtWrite(Place, u32),
    /// A cluster has no power.
    Down(Place),
    /// Its API server is down; the nodes go on.
    Api(Place),
    /// The object store of a site is down.
    Store(Place),
    /// The storage does not replicate.
    Link,
    /// The operators' requests to a cluster, or else to the stores, suffer.
    Wire(Option<Place>, Wire),
    /// The storage's controller on a site misbehaves.
    Vendor(Place, VendorFault),
    /// ManifestWorks are applied so many milliseconds late.
    SlowWorks(u64),
    /// ManagedClusterViews are so many milliseconds behind.
    SlowViews(u64),
    /// GitOps removes an application nowhere.
    SlowGitOps(usize),
    /// Users change their mind, and ask this of all DRPCs.
    Ask(DrAction, Place),
    /// Somebody asks it of one.
    AskOne(usize, DrAction, Place),
    /// Somebody enables the first so many applications.
    Enable(usize),
    /// Somebody deletes a DRPC.
    Disable(usize),
    /// All DRPCs lose their status.
    StatusLost,
    /// All DRPCs get the spec that they had when the step began, and that status or none.
    OldBackup(bool),
    /// An admission policy of a site refuses some writes.
    Refuses(Place, Refused),
    /// The other site has a PVC of somebody else that an application's selector matches.
    ForeignClaim(usize),
    /// Other tools write keys beside those of each VRG, and label the applications' namespaces.
    ForeignKeys,
    /// A discovered application gets a second namespace, with a PVC.
    NewNamespace(usize),
    /// Users remove the action from all DRPCs.
    Withdraw,
}

/// The writes that a site refuses.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Refused {
    /// Those of VRGs by the work agent, or by the hub itself.
    Vrgs,
    /// The creation of PVCs.
    Claims,
}

impl FaultKind {
    /// Whether the operators still see everything, and the source can still run the applications. Only then do they have deadlines.
    pub fn keeps_deadlines(&self) -> bool {
        use VendorFault::{Invalid, PromotionFails};
        matches!(
            self,
            Self::Link
                | Self::Vendor(Place::Secondary, PromotionFails | Invalid)
                | Self::Refuses(Place::Secondary, _)
                | Self::ForeignClaim(_)
                | Self::ForeignKeys
                | Self::NewNamespace(_)
                | Self::Withdraw
        )
    }
}

/// Where a fault strikes. Roles are those at the beginning of the step.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Place {
    /// The cluster of the DRPCs.
    Hub,
    /// Where the applications were last asked to be.
    Primary,
    /// The other site.
    Secondary,
}

/// Knobs of the storage's controller.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum VendorFault {
    /// It does nothing.
    Paused,
    /// It acts late, and resyncs slowly.
    Slow,
    /// Promotions fail.
    PromotionFails,
    /// Demotions fail.
    DemotionFails,
    /// Promotions are not tried.
    Invalid,
    /// It makes no second primary.
    OnePrimary,
    /// It activates no MaintenanceMode.
    NoMaintenance,
}

impl Place {
    /// All of them.
    pub const ALL: [Self; 3] = [Self::Hub, Self::Primary, Self::Secondary];

    /// Its cluster.
    pub fn cluster(self, primary: &'static str) -> &'static str {
        match self {
            Self::Hub => "hub",
            Self::Primary => primary,
            Self::Secondary => farshore_ramen_lab::peer_of(primary),
        }
    }
}

impl App {
    /// One with one claim, placed by a Placement.
    pub fn new(class: &str, policy: &str) -> Self {
        Self {
            class: class.into(),
            claims: 1,
            policy: policy.into(),
            rule: false,
            discovered: false,
        }
    }
}

impl steps::Step for Step {
    type Checkpoint = Checkpoint;

    fn checkpoint_seed(checkpoint: &Checkpoint) -> u64 {
        checkpoint.seed
    }

    fn fault_count(&self) -> usize {
        self.faults.len()
    }

    fn remove_fault(&mut self, at: usize) {
        self.faults.remove(at);
    }
}
