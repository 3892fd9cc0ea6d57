//! What the benchmark asks of the tools. Nothing here changes production: a verb without `--dry-run` prints its preview, and
//! then exits with 2 because it cannot ask for confirmation.

use serde_json::{Value, json};

/// A command line of `kubectl dr`, or a request to the console.
#[derive(Clone)]
pub enum Call {
    /// A verb that only reads, so its processor time is compared with kubectl's.
    Read(String),
    /// The preview of a change.
    Preview(String),
    /// A path below `/api/v1`, with a body for a POST.
    Console(&'static str, Option<Value>),
}

impl Call {
    pub fn title(&self) -> String {
        match self {
            Self::Read(words) | Self::Preview(words) => words.clone(),
            Self::Console(path, None) => format!("GET {path}"),
            Self::Console(path, Some(_)) => format!("POST {path}"),
        }
    }
}

/// The name of the newest point of each group.
pub const POINT: &str = "newest";
pub const STATUS: &str = "status";
/// It is measured before the VMs are protected.
pub const PROTECT_ALL: &str = "protect --all -n shop --group shop --dry-run";
pub const CREATE_PLAN: &str = "create plan all --from east";

const READS: &[&str] = &[
    STATUS,
    "status -o json",
    "status pg/shop-0000 --verbose",
    "status plan/all",
    "tree -o wide",
    "explain pg/shop-0000",
    "explain plan/all",
    "events",
    "events pg/shop-0000",
    "points",
    "points pg/shop-0000",
    "points plan/all",
    "report",
    "readiness",
    "wait --timeout 30s",
    "whatif --lose site east",
    "whatif --lose node east/east-1",
    "check",
    "check --workload",
    "run list",
    "zone list",
    "group list",
    "group show shop-0000",
    "vm list",
    "gather",
];

const PREVIEWS: &[&str] = &[
    "failover pg/shop-0000 --dry-run",
    "failover plan/all --dry-run",
    "failover --from east --ignore-recovery-plans --dry-run",
    "failback pg/shop-0000 --dry-run",
    "run start all --mode test --dry-run",
    "test pg/shop-0000 --dry-run",
    "restore pg/shop-0000 --point newest --dry-run",
    "restore plan/all --before 1s --dry-run",
    "points pg/shop-0000 --every 1h --keep 1d --dry-run",
    "points plan/all --every 1h --keep 1d --dry-run",
    "protect --all -n shop --dry-run",
    "unprotect vm/vm0000 --retire",
    "create plan other --from east --dry-run",
    "delete plan all",
    "group stop shop-0000",
    "group delete shop-0000",
    "vm replace-node vm0000",
    "node evacuate east-1 --cluster east --dry-run",
    "split-brain resolve vm0000 --keep east",
    "abort shop-0000",
    "zone delete metro",
    "recover --from east west --dry-run",
    "install site-recovery --dry-run",
    "uninstall --site east --site west --dry-run",
    "renew --site east --force --dry-run",
];

/// The first opens the watches that all pages share.
const PAGES: &[&str] = &[
    "/board",
    "/overview",
    "/unprotected",
    "/rights/dr-metro",
    "/report?format=json",
    "/events",
    "/operations",
    "/health/replication",
    "/zones/metro/clusters/east/vms",
    "/zones/metro/deleted-groups",
    "/zones/metro/split-brains",
    "/zones/metro/groups/shop-0000/rule",
    "/zones/metro/groups/shop-0000/rpo",
    "/zones/metro/groups/shop-0000/dependents",
    "/zones/metro/vms/vm0000/dependents",
    "/points/protectiongroups/dr-metro/shop-0000",
    "/plans/dr-plans/all/manifest",
    "/plans/dr-plans/all/dependents",
];

pub fn all() -> Vec<Call> {
    let dialogs = [
        (
            "/zones/metro/groups/shop-0000/plan",
            json!({"targetCluster": "west", "failoverType": "planned"}),
        ),
        (
            "/zones/metro/protections/plan",
            json!({"sourceCluster": "east", "syncMode": "Online", "namespaces": ["shop"]}),
        ),
        (
            "/points/protectiongroups/dr-metro/shop-0000/plan",
            json!({"point": POINT}),
        ),
        (
            "/plans/dr-plans/other/draft",
            json!({"from": "east", "to": "west", "copied": true}),
        ),
        ("/plans/dr-plans/all/dry-run", json!({"mode": "Planned"})),
    ];
    let reads = READS.iter().map(|words| Call::Read((*words).into()));
    let previews = PREVIEWS.iter().map(|words| Call::Preview((*words).into()));
    let pages = PAGES.iter().map(|path| Call::Console(path, None));
    let dialogs = dialogs.map(|(path, body)| Call::Console(path, Some(body)));
    reads.chain(previews).chain(pages).chain(dialogs).collect()
}
