use farshore_common::Seen;
use farshore_site_recovery_api::{DRBDResource, ProtectionRequest};
use farshore_site_recovery_witness::hub::Need;
use jiff::Timestamp;
use serde_json::{Value, from_value, json};

use super::Activity::{self, *};
use super::{Activities, Lock, Verdict, verdict};
use crate::drbd::restore;
use crate::migrate::resource::Record;

const HOLDERS: [Activity; 3] = [PlannedFailover, UnplannedFailover, Restore];
const CHANGES: [Activity; 6] = [
    Unprotect,
    PlannedFailover,
    MovePrimary,
    MoveStandby,
    AddDisk,
    RemoveDisk,
];

fn primary(annotations: &Value) -> DRBDResource {
    let spec = json!({"vmRef": {"name": "db"}, "zone": "z", "cluster": "east", "peerCluster": "west", "role": "Primary", "roleEpoch": 1, "volumes": []});
    from_value(json!({"metadata": {"annotations": annotations}, "spec": spec})).unwrap()
}

fn on_hub(lock: &Seen<Lock>, primary: Seen<&DRBDResource>) -> Activities {
    let spec = json!({"vmName": "db", "vmNamespace": "shop", "sourceCluster": "east"});
    let request: ProtectionRequest =
        from_value(json!({"metadata": {}, "spec": spec, "status": {"phase": "Protected"}}))
            .unwrap();
    Activities::on_hub(lock, &request, primary, Seen::Absent, Timestamp::UNIX_EPOCH)
}

#[test]
fn what_is_unread_or_malformed_blocks_changes_but_no_unplanned_failover() {
    let idle = primary(&json!({}));
    let mut doubts = vec![
        on_hub(&Seen::Unknown("timed out".into()), Seen::Present(&idle)),
        on_hub(&Seen::Absent, Seen::Unknown("timed out".into())),
    ];
    for key in [Record::Restore, Record::NodeMove].map(Record::annotation) {
        let malformed = primary(&json!({key: "{"}));
        assert_eq!(Activities::start_blocker(&malformed), None);
        doubts.push(on_hub(&Seen::Absent, Seen::Present(&malformed)));
    }
    for doubt in doubts {
        for wanted in CHANGES {
            assert_eq!(
                on_hub(&Seen::Absent, Seen::Present(&idle)).blocker(wanted),
                None
            );
            assert!(
                doubt.clone().blocker(wanted).is_some(),
                "{wanted:?} {doubt:?}"
            );
        }
        assert_eq!(doubt.blocker(UnplannedFailover), None);
    }
}

#[test]
fn a_restore_counts_without_its_lock_while_the_site_writes() {
    let mut resource = primary(&json!({restore::MARK: "noon"}));
    let volume = json!({"index": 0, "name": "root", "pvcName": "root", "storageClass": "c", "sizeBytes": 1, "port": 7000});
    let disk = json!({"index": 0, "claim": "root", "volume": volume});
    let record = json!({"request": "r", "group": "shop", "point": "noon", "until": Timestamp::UNIX_EPOCH, "disks": [disk], "agent": {"phase": "Detached"}, "order": restore::Order::default()});
    resource.spec.restore = from_value(record).unwrap();
    for wanted in CHANGES.into_iter().chain([Test, DrainPrimary, StartVm]) {
        assert!(
            on_hub(&Seen::Absent, Seen::Present(&resource))
                .blocker(wanted)
                .is_some(),
            "{wanted:?}"
        );
    }
}

#[test]
fn nothing_that_a_failover_waits_for_waits_for_its_lock() {
    for activity in HOLDERS {
        let lock = Lock {
            holder: "go".into(),
            activity,
            is_checking: true,
        };
        for &other in Activity::ALL
            .iter()
            .filter(|it| verdict(activity, **it) == Verdict::Wait)
        {
            assert!(!lock.suspends(other), "{activity:?} {other:?}");
            // These leave no record while they wait, so the failover does not wait for them then.
            if !HOLDERS.contains(&other) && ![HalfRestored, DrainStandby].contains(&other) {
                let waits = lock.blocks(other) && verdict(other, activity) == Verdict::Wait;
                assert!(!waits, "{activity:?} {other:?}");
            }
        }
    }
}

#[test]
fn those_who_know_only_the_name_of_a_holder_need_no_more() {
    for wanted in [
        Unprotect,
        RoleChange,
        Test,
        EditGroup,
        Point,
        DrainPrimary,
        DrainStandby,
    ] {
        for (activity, is_checking) in HOLDERS.into_iter().flat_map(|it| [(it, true), (it, false)])
        {
            let lock = Lock {
                holder: "go".into(),
                activity,
                is_checking,
            };
            assert_eq!(
                lock.blocks(wanted),
                Lock::named("go").blocks(wanted),
                "{wanted:?} {lock:?}"
            );
        }
    }
}

#[test]
fn the_reference_has_the_table() {
    const PAGE: &str = concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/../../../docs/reference/activities.md"
    );
    const MARK: &str = "<!-- The rest is generated. Run: UPDATE_DOCS=1 cargo test -p farshore-site-recovery-core --lib reference -->\n";
    let mut table = "\n## The table\n\n| request | is refused during | waits for | preempts |\n| --- | --- | --- | --- |\n".to_owned();
    let mut terms =
        "\n## The activities\n\n| activity | meaning | a witness |\n| --- | --- | --- |\n"
            .to_owned();
    for &wanted in Activity::ALL {
        let (title, meaning) = wanted.describe();
        let witness = match super::witness_need(wanted) {
            _ if wanted == UnplannedFailover => "is taken over",
            Need::Nothing => "stays armed",
            Need::OneCopy => "is disarmed first, if the sites are connected",
            Need::End => "is disarmed",
        };
        terms += &format!("| {title} | {meaning} | {witness} |\n");
        let cells = [Verdict::Refuse, Verdict::Wait, Verdict::Preempt].map(|cell| {
            let running = Activity::ALL
                .iter()
                .filter(|it| verdict(wanted, **it) == cell);
            Vec::from_iter(running.map(|it| it.describe().0)).join(", ")
        });
        if wanted != HalfRestored {
            table += &format!("| **{title}** | {} |\n", cells.join(" | "));
        }
    }
    let stored = std::fs::read_to_string(PAGE).unwrap();
    let page = [stored.split_once(MARK).unwrap().0, MARK, &table, &terms].concat();
    if std::env::var_os("UPDATE_DOCS").is_some() {
        std::fs::write(PAGE, page).unwrap();
    } else {
        assert!(stored == page, "{PAGE} is out of date.\n{MARK}");
    }
}
