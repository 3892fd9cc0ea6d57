//! The commands of docs/recovery-points.md. The engines' scenarios check the data.

use farshore_needs::needs;
use serde_json::{Value, json};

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
        (2, "vm/database/db01 --before 0s --yes"),
        (2, "di/shop --before 0s --reason any --yes"),
        (2, "database --before 0s --skip-undo-point --yes"),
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
        parsed(t, 0, "kubectl get failoverrequests -A")["items"],
        json!([])
    );
}

#[needs(kubectl, script)]
#[test]
fn the_commands_of_the_recovery_points_page_work_as_they_stand() {
    let t = Terminal::open_with(&["--all"]);
    let mut setup = Reader::of(&t, &[crate::quickstart::PLAN]);
    setup.follow("workloads-hub.yaml", &[]);
    t.does(crate::night::NO_SCHEDULED_SYNCS);
    setup.follow("plans/shop.yaml", &[]);
    says(
        &t.does("kubectl dr points database"),
        &["spec.recoveryPoints"],
    );

    let mut page = Reader::of(&t, &["docs/recovery-points.md"]);
    // A scheduled run at the full hour would change which point is the newest.
    t.does(
        &page
            .take("zone-points-access.yaml")
            .replace("@every 1h", "@every 8760h"),
    );
    page.follow("patch di/shop", &[]);
    page.follow("kind: DisasterOperation", &[]);
    page.follow("RecoveryPointsCurrent", &[]);
    let point = newest(&t, "database");
    let name = point["name"].as_str().unwrap();
    assert!(point["verifiedAt"].is_null());
    page.follow("dr points", &[name, "di/shop", "drpc/billing: Ramen"]);

    says(
        &t.does("kubectl dr points database -o wide"),
        &["ONE-MOMENT"],
    );

    page.follow("test database --before", &[name]);
    page.follow("--cleanup", &[]);
    page.follow("test plan/shop", &[name]);
    assert!(newest(&t, "database")["verifiedAt"].is_string());
    let refused = page.take("restore plan/shop");
    page.printed(&refused, &t.exits(4, &refused));
    let preview = parsed(&t, 4, refused.trim_end());
    assert_eq!(preview["points"]["chosen"]["db"]["name"], name);
    assert_eq!(preview["points"]["without"], json!(["billing"]));

    page.follow("--dry-run", &[name]);
    let by_name = format!("kubectl dr restore database --point {name} --dry-run");
    let plan = parsed(&t, 0, &by_name);
    assert_eq!(
        plan["plans"][0]["writes"][0]["create"]["spec"]["targetCluster"],
        "west"
    );
    wrong_restores_change_nothing(&t);
    let (restores, mut screen) = (page.take("restore di/shop"), String::new());
    let mut testudo = Reader::of(&t, &["docs/testudo/points.md"]);
    testudo.follow("--dry-run", &["undo point"]);
    assert!(restores.contains(testudo.take("--wait").trim()));
    testudo.finish();
    for command in restores.lines() {
        let out = t.does(&on_tty(100, "y", command));
        says(&out, &["Data at risk", "Completed"]);
        screen += &out;
    }
    page.printed(&restores, &screen);
    t.does("kubectl dr wait database di/shop --for cluster=west --timeout 2m");
    page.confirm("dr failback", &["Completed"]);
    for workload in ["database", "di/shop"] {
        says(
            &t.does(&format!("kubectl dr points {workload}")),
            &["BeforeRestore"],
        );
    }
    page.finish();
    assert!(t.close());
}
