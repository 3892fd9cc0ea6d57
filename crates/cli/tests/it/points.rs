//! The commands of docs/recovery-points.md and docs/points. The engines' scenarios check the data.

use farshore_needs::needs;
use serde_json::{Value, json};

use crate::night::until;
use crate::reader::Reader;
use crate::terminal::{Terminal, on_tty, says};

fn parsed(t: &Terminal, code: i32, command: &str) -> Value {
    serde_json::from_str(&t.exits(code, &format!("{command} -o json 2>/dev/null"))).unwrap()
}

fn newest(t: &Terminal, name: &str) -> Value {
    parsed(t, 0, &format!("kubectl dr points {name}"))["workloads"][0]["points"][0].take()
}

fn wrong_restores_change_nothing(t: &Terminal) {
    for (code, words) in [
        (2, "database --yes"),
        (2, "database --before 0s"),
        (2, "database --before 2999-01-01T00:00:00Z --yes"),
        (0, "vm/database/db01 --before 0s --dry-run"),
        (2, "vm/database/db01 --before 0s --vm database/other --yes"),
        (2, "di/shop --before 0s --reason any --yes"),
        (2, "database --before 0s --vm db01 --yes"),
        (2, "di/shop --before 0s --as copy --yes"),
        (2, "plan/shop --before 0s --vm database/db01 --yes"),
        (4, "database --before 0s --vm database/other --yes"),
        (4, "database --before 0s --as db01"),
        (2, "plan/shop --point any --yes"),
        (2, "plan/shop --yes"),
        (4, "database --point missing --yes"),
        (4, "database --before 2h --yes"),
        (4, "billing --before 0s --yes"),
    ] {
        t.exits(code, &format!("kubectl dr restore {words}"));
    }
    t.exits(
        4,
        &on_tty(100, "n", "kubectl dr restore database --before 0s"),
    );
    assert_eq!(
        parsed(t, 0, "kubectl get failoverrequests,restorerequests -A")["items"],
        json!([])
    );
}

fn keep_points(t: &Terminal) {
    let mut page = Reader::of(t, &["docs/points/keep.md"]);
    let preview = "kubectl dr points database --every 4h --keep 1d --dry-run";
    says(&t.does(preview), &["Cluster west lacks the permissions"]);
    page.follow("zone-points-access.yaml", &[]);
    assert!(!t.does(preview).contains("Cluster west"));
    page.follow("--dry-run", &["76 points"]);
    for (code, words) in [
        (2, "--now"),
        (2, "database --off --every 1h"),
        (4, "database --every 1h"),
        (4, "plan/shop --now"),
        (4, "plan/shop --every 1m --keep 30m"),
    ] {
        t.exits(code, &format!("kubectl dr points {words}"));
    }
    says(&t.does("kubectl dr points database"), &["--every 1h"]);
    // A scheduled run at the full hour would change which point is the newest.
    t.does(
        &page
            .take("--every 1h")
            .replace("--every 1h", "--every 8760h"),
    );
    page.follow("--now", &[]);
    t.exits(2, "kubectl dr points di/shop --off");
    page.finish();
}

fn copy_a_vm(t: &Terminal) {
    let mut page = Reader::of(t, &["docs/points/copy.md"]);
    page.follow("--as", &["Completed"]);
    page.follow("delete vm", &[]);
    page.finish();
}

fn the_report_names_who_restored(t: &Terminal) {
    let report = parsed(t, 0, "kubectl dr report");
    let all = report["operations"].as_array().unwrap().iter();
    let restores = Vec::from_iter(all.filter(|it| it["title"] == "Restore"));
    assert_eq!(restores.len(), 2, "{report:#}");
    for restore in restores {
        assert!(restore["requestedBy"].is_string(), "{restore:#}");
        assert!(restore["rpoSeconds"].is_i64(), "{restore:#}");
    }
}

/// `before` keeps the site the same in every run: the earlier restore may have given both sites newer points.
fn restore_a_deleted_vm(t: &Terminal, before: &str) {
    let mut page = Reader::of(t, &["docs/points/deleted-vm.md"]);
    page.follow("delete namespace", &[]);
    page.follow("dr points", &["pg/database"]);
    let restore = page.take("dr restore");
    let out = t.does(&format!("exec 2>&1\n{}", restore.replace("0s", before)));
    page.printed(&restore, &out);
    page.follow("--for protected", &[]);
    page.finish();

    t.does("kubectl -n dr-metro delete pg/database");
    until(t, "kubectl dr points database | grep 'was deleted'");
    says(&t.does("kubectl dr points vm/database/db01"), &["west"]);
    t.does(&format!(
        "kubectl dr restore database --before {before} --as other --dry-run"
    ));
}

#[needs(kubectl, script)]
#[test]
fn the_commands_of_the_recovery_points_pages_work_as_they_stand() {
    let t = Terminal::open_with(&["--all"]);
    let mut setup = Reader::of(&t, &[crate::quickstart::PLAN]);
    setup.follow("workloads-hub.yaml", &[]);
    t.does(crate::night::NO_SCHEDULED_SYNCS);
    setup.follow("plans/shop.yaml", &[]);
    keep_points(&t);

    let mut page = Reader::of(&t, &["docs/recovery-points.md"]);
    let point = newest(&t, "database");
    let name = point["name"].as_str().unwrap();
    assert!(point["verifiedAt"].is_null());
    page.follow("dr points", &[name, "di/shop", "drpc/billing: Ramen"]);

    says(
        &t.does("kubectl dr points database -o wide"),
        &["ONE-MOMENT"],
    );

    let before = t.does("date -u +%FT%TZ");
    page.follow("test database --before", &[name]);
    page.follow("--cleanup", &[]);
    t.does("kubectl dr wait");
    page.follow("test plan/shop", &[name]);
    until(&t, "kubectl dr points database -o json | grep verifiedAt");
    t.does("kubectl dr wait");
    let dry_run = page.take("restore plan/shop");
    page.printed(&dry_run, &t.exits(0, &dry_run));
    let preview = parsed(&t, 0, dry_run.trim_end());
    assert_eq!(preview["points"]["chosen"]["db"]["name"], name);
    assert_eq!(preview["points"]["without"], json!(["billing"]));

    page.follow("--dry-run", &[name]);
    let by_name = format!(
        "kubectl dr restore database --point {name} --vm database/db01 --skip-undo-point --dry-run"
    );
    let plan = parsed(&t, 0, &by_name);
    assert_eq!(
        plan["plans"][0]["writes"][0]["create"]["spec"]["targetCluster"],
        "west"
    );
    wrong_restores_change_nothing(&t);
    copy_a_vm(&t);
    page.confirm("dr restore", &["Data at risk", "Completed"]);
    let mut testudo = Reader::of(&t, &["docs/testudo/points.md"]);
    testudo.follow("--dry-run", &["undo point"]);
    testudo.confirm("--wait", &["Data at risk", "Completed"]);
    testudo.finish();
    t.does("kubectl dr wait database --for cluster=east --timeout 2m");
    t.does("kubectl dr wait di/shop --for cluster=east --timeout 2m");
    page.follow("--for protected", &[]);
    for workload in ["database", "di/shop"] {
        until(
            &t,
            &format!("kubectl dr points {workload} | grep BeforeRestore"),
        );
    }
    page.finish();
    the_report_names_who_restored(&t);
    restore_a_deleted_vm(&t, before.trim());
    assert!(t.close());
}
