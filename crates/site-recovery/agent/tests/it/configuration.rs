//! Our checks and our files, held against the real drbdadm with both of its parsers.

use std::collections::BTreeMap;
use std::process::Command;
use std::sync::LazyLock;

use farshore_needs::needs;
use farshore_site_recovery_core::drbd::model::{ResourceConfig, Series};
use farshore_site_recovery_core::drbd::node::{self, Observed};
use farshore_site_recovery_core::drbd::res_file::render;
use proptest::prelude::*;
use serde_json::{Value, json};

use crate::node::version;

/// The cases of the agent's decisions: a base, and merge patches by name.
static CASES: LazyLock<Value> = LazyLock::new(|| {
    serde_saphyr::from_str(include_str!("../../../core/src/drbd/node/cases/cases.yaml")).unwrap()
});

fn case(patch: &Value) -> Observed {
    let mut seen = CASES["base"].clone();
    json_patch::merge(&mut seen, patch);
    serde_json::from_value(seen).unwrap()
}

/// What the agent would write in this case; nothing where its own checks refuse.
pub fn configs(patch: &Value) -> Vec<ResourceConfig> {
    let seen = case(patch);
    let passes = node::problems(&seen.resource, seen.secret.as_ref(), &seen.others).is_empty();
    seen.resource
        .spec
        .all_volumes()
        .filter(|_| passes)
        .filter_map(|v| node::config(&seen, v))
        .collect()
}

/// The commands by which drbdadm would bring it up on one side.
fn up(config: &ResourceConfig, series: Series, side: &str) -> String {
    let (file, text) = (
        tempfile::NamedTempFile::new().unwrap(),
        render(config, series),
    );
    std::fs::write(&file, &text).unwrap();
    let ran = Command::new("/sbin/drbdadm")
        .arg("-c")
        .arg(file.path())
        .args(["--dry-run", "up", &config.name])
        .env("DRBD_DRIVER_VERSION_OVERRIDE", version(series))
        .env("__DRBD_NODE__", side)
        .output()
        .unwrap();
    assert!(
        ran.status.success(),
        "{series:?}: {}\n{text}",
        String::from_utf8_lossy(&ran.stderr)
    );
    String::from_utf8_lossy(&ran.stdout).into_owned()
}

/// drbdadm accepts files with parts missing and fills them in, so what it understood is looked at.
fn assert_understood(config: &ResourceConfig) {
    for series in [Series::V9, Series::V84] {
        for side in [&config.local, &config.peer] {
            let commands = up(config, series, &side.cluster);
            let mut wanted = vec![
                format!(
                    "attach {} {} {} flexible",
                    config.minor, config.disk, config.meta_disk
                ),
                format!("--protocol={}", config.protocol),
                format!("--ping-int={} ", config.net.ping_interval_seconds),
                format!(":{}", side.port),
            ];
            if series == Series::V9 {
                wanted.extend([
                    format!("new-resource {} {} ", config.name, side.node_id),
                    "--auto-promote=no".into(),
                ]);
            }
            for part in wanted {
                assert!(commands.contains(&part), "{part:?} is not in:\n{commands}");
            }
        }
    }
}

#[needs(drbdadm)]
#[test]
fn the_file_of_every_case_is_understood_by_both_parsers_on_both_sides() {
    let all = CASES["cases"]
        .as_object()
        .unwrap()
        .values()
        .flat_map(configs);
    let different: BTreeMap<String, ResourceConfig> =
        all.map(|c| (render(&c, Series::V9), c)).collect();
    assert!(different.len() > 1);
    different.values().for_each(assert_understood);
}

fn volume(index: i32, pvc: &str, port: i32) -> Value {
    json!({"index": index, "name": "disk", "pvcName": pvc, "storageClass": "c", "sizeBytes": 4096, "port": port})
}

/// Faults of syntax, sections and node ids are not here: no input leads to them.
#[test]
fn a_bad_configuration_is_refused_before_drbdadm_sees_it() {
    let spec = |spec: Value| json!({"resource": {"spec": spec}});
    let named = |name: &str| {
        (
            json!({"resource": {"metadata": {"name": name}}}),
            "is not a valid DRBD resource name",
        )
    };
    let other = |owner: &str, port: i32, claim: &str| json!({"others": [{"owner": owner, "ports": [port], "claims": [claim]}]});
    let volumes = |all: &[Value]| spec(json!({"volumes": all}));
    let peer = |address: &str| spec(json!({"peer": {"address": address}}));
    let table = [
        (other("shop/x", 7003, "shop/y"), "port 7003 is taken"),
        (
            other("shop/x", 7009, "shop/db01-root"),
            "belongs to DRBDResource shop/x",
        ),
        (
            other("mall/drbd-shop-db01-1a2b3c4d", 7009, "mall/y"),
            "its name is taken",
        ),
        (
            volumes(&[volume(0, "a", 7000), volume(1, "b", 7000)]),
            "share port",
        ),
        (
            volumes(&[volume(0, "a", 7000), volume(0, "b", 7001)]),
            "share index",
        ),
        (
            volumes(&[volume(0, "a", 7000), volume(1, "a", 7001)]),
            "share PVC",
        ),
        (volumes(&[volume(0, "a", 0)]), "not a TCP port"),
        (volumes(&[volume(0, "a", 65536)]), "not a TCP port"),
        (
            volumes(&[volume(0, "a", 6000 + 1_048_576)]),
            "no minor number",
        ),
        (spec(json!({"peerCluster": "east"})), "are both east"),
        (
            spec(json!({"peerCluster": "far west"})),
            "not a valid DRBD host name",
        ),
        (
            spec(json!({"local": {"nodeName": "ghost"}})),
            "binds another node",
        ),
        (peer(""), "not an IP address"),
        (peer("node-a"), "not an IP address"),
        (peer("[fd00::1]"), "not an IP address"),
        (peer("10.1.0.1"), "both sides have the address"),
        (peer("fd00::1"), "not both IPv4"),
        (
            spec(json!({"net": {"verifyAlgorithm": "nonesuch"}})),
            "digest",
        ),
        (
            spec(json!({"net": {"timeoutTenths": 601}})),
            "spec.net.timeoutTenths",
        ),
        (json!({"secret": "x".repeat(64)}), "64 characters"),
        (json!({"secret": "one\ntwo"}), "line break"),
        named("a/b"),
        named("a b"),
        named("a:b"),
        named("all"),
        named("minor-1"),
        named("-c"),
        named(&"n".repeat(200)),
    ];
    for (patch, words) in table {
        let mut seen = case(&patch);
        seen.kernel.clear();
        let decision = node::decide(&seen, jiff::Timestamp::UNIX_EPOCH);
        let message = decision.status.message.unwrap_or_default();
        assert!(
            decision.steps.is_empty() && message.contains(words),
            "{patch}: {message}"
        );
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[needs(drbdadm)]
    #[test]
    fn whatever_our_checks_let_through_drbdadm_understands(
        name in "[a-z][a-z0-9.-]{0,62}|disk|resource",
        cluster in "[a-z0-9][a-z0-9-]{0,62}|on|net",
        secret in "[ -~]{1,63}|[\"\\\\;#{}ä]{1,31}",
        addresses in prop::sample::select(vec![["192.0.2.1", "192.0.2.2"], ["2001:db8::1", "2001:DB8:0:0:0:0:0:2"]]),
        rates in prop::array::uniform2(prop_oneof![0..300_i64, 0..i64::MAX]),
        net in (1..=120, 1..=300, 1..=120, 1..=600),
        port in 7000..=8000,
        protocol in "A|C",
    ) {
        let all = configs(&json!({"secret": secret, "resource": {"metadata": {"name": name}, "spec": {
            "peerCluster": cluster, "protocol": protocol, "volumes": [volume(0, "a", port)],
            "local": {"address": addresses[0]}, "peer": {"address": addresses[1]},
            "resyncRate": {"minKiBps": rates[0], "maxKiBps": rates[1]},
            "net": {"pingIntervalSeconds": net.0, "pingTimeoutTenths": net.1, "connectIntervalSeconds": net.2, "timeoutTenths": net.3},
        }}}));
        prop_assume!(!all.is_empty());
        all.iter().for_each(assert_understood);
    }
}
