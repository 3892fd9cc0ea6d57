//! The same Backups and Restores with real and simulated Velero.
//!
//! `tests/comparison/story.yaml` has the steps, and `record.json` beside it what real Velero made of them. One test holds
//! the simulator to the record; the other holds the record to real Velero, and `UPDATE_RECORD=1` makes it rewrite the record.

mod bucket;
mod cluster;
mod normal;
mod real;
mod simulated;
mod story;

use std::path::PathBuf;

use serde_json::Value;

fn file(name: &str) -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR"))
        .join("tests/comparison")
        .join(name)
}

fn read(name: &str) -> String {
    std::fs::read_to_string(file(name)).unwrap()
}

fn differences(path: &str, recorded: &Value, seen: &Value, found: &mut Vec<String>) {
    match (recorded, seen) {
        (Value::Object(left), Value::Object(right)) => {
            let absent = Value::from("<absent>");
            for key in left
                .keys()
                .chain(right.keys().filter(|key| !left.contains_key(*key)))
            {
                let [left, right] = [left, right].map(|fields| fields.get(key).unwrap_or(&absent));
                differences(&format!("{path} > {key}"), left, right, found);
            }
        }
        (Value::Array(left), Value::Array(right)) if left.len() == right.len() => {
            for (index, (left, right)) in left.iter().zip(right).enumerate() {
                differences(&format!("{path} > {index}"), left, right, found);
            }
        }
        _ if recorded == seen => {}
        _ => found.push(format!(
            "{path}\n  recorded: {recorded}\n  seen:     {seen}"
        )),
    }
}

fn assert_as_recorded(seen: &Value) {
    let mut found = Vec::new();
    differences(
        "record",
        &read("record.json").parse().unwrap(),
        seen,
        &mut found,
    );
    assert!(
        found.is_empty(),
        "{}\n{} differences",
        found.join("\n"),
        found.len()
    );
}

#[tokio::test(start_paused = true)]
async fn the_simulator_does_what_real_velero_did() {
    assert_as_recorded(&story::play(&mut simulated::Simulated::new(), &read("story.yaml")).await);
}

#[tokio::test]
#[ignore = "needs real Velero: cargo xtask verify velero"]
async fn real_velero_does_what_is_recorded() {
    if !real::is_isolated() {
        return real::run_isolated("comparison::real_velero_does_what_is_recorded");
    }
    let seen = story::play(&mut real::Real::start().await, &read("story.yaml")).await;
    if std::env::var_os("UPDATE_RECORD").is_some() {
        std::fs::write(file("record.json"), normal::print(&seen, 0) + "\n").unwrap();
    }
    assert_as_recorded(&seen);
}
