use farshore_common::projection::Claim;
use serde_json::{Value, json};

use super::missing::{self, Storage};
use super::*;
use crate::typed;

fn sites() -> Sites {
    let cluster = |name: &str, class: &str, helper: Value| -> Cluster {
        let site = json!({
            "storageClasses": {"fast": class, name: format!("only-{name}")},
            "registries": {"apps": format!("{name}.example")},
            "helperImage": helper,
        });
        Cluster::new(name, typed(json!({"site": site})))
    };
    Sites::new(&[
        cluster("east", "gp3", json!("east.example/tools:1")),
        cluster("west", "ceph", Value::Null),
        cluster("north", "lvm", Value::Null),
    ])
}

fn config() -> DisasterConfigSpec {
    typed(json!({"sourceCluster": "east", "targetCluster": "west"}))
}

fn mapping<'a>(sites: &'a Sites, policy: Option<&'a RestorePolicy>, from: &str) -> Mapping<'a> {
    Mapping {
        sites,
        policy,
        direction: Direction::of("east", "west", from).unwrap(),
    }
}

#[test]
fn equal_keys_pair_classes_in_every_direction_and_a_policy_goes_over_them() {
    let sites = sites();
    let pair = json!({"sourceClass": "gp3", "targetClass": "cheap", "namespaces": ["logs"]});
    let policy: RestorePolicy = typed(json!({"storageClassMapping": {"mappings": [pair]}}));
    for (from, namespace, class, expected) in [
        ("east", "shop", "gp3", "ceph"),
        ("west", "shop", "ceph", "gp3"),
        ("east", "logs", "gp3", "cheap"),
        ("west", "logs", "cheap", "gp3"),
        ("east", "shop", "only-east", "only-east"),
    ] {
        let mapping = mapping(&sites, Some(&policy), from);
        assert_eq!(
            mapping.class(ClassKind::Storage, namespace, class),
            expected
        );
    }
    let rules = sites.class_rules(("west", "north"));
    assert_eq!(rules, [ClassKind::Storage.rule("ceph", "lvm")]);
    assert!(sites.class_rules(("west", "west")).is_empty());
}

#[test]
fn each_cluster_gets_the_helper_image_from_its_own_registry() {
    let image = |sites: &Sites, cluster: &str, own: Value, policy: Value| {
        let own: TrafficlessConfig = typed(json!({"image": own}));
        let policy: RestorePolicy = typed(policy);
        sites
            .trafficless(cluster, Some(&own), Some(&config()), Some(&policy))
            .image
    };
    let of_site = |cluster| image(&sites(), cluster, Value::Null, json!({}));
    assert_eq!(of_site("east").unwrap(), "east.example/tools:1");
    assert_eq!(of_site("west"), None);

    let prefixes = json!({"sourcePrefix": "east.example", "targetPrefix": "west.example"});
    let policy =
        json!({"bulkModifierActions": [{"action": "rewriteImage", "imageRewrite": prefixes}]});
    for own in ["east.example/busybox", "west.example/busybox"] {
        for cluster in ["east", "west", "north"] {
            let expected = Some(format!("{cluster}.example/busybox"));
            assert_eq!(image(&sites(), cluster, json!(own), json!({})), expected);
            if cluster != "north" {
                let by_policy = image(&Sites::default(), cluster, json!(own), policy.clone());
                assert_eq!(by_policy, expected);
            }
        }
    }
    let shared = image(&sites(), "west", json!("shared.example/busybox"), policy);
    assert_eq!(shared.unwrap(), "shared.example/busybox");
}

#[test]
fn a_class_is_missing_only_for_data_that_has_no_other_volume() {
    let sites = sites();
    let claim: Claim = typed(json!({
        "metadata": {"namespace": "shop", "name": "db"},
        "spec": {"storageClassName": "gp3", "volumeName": "pv"},
        "status": {"phase": "Bound"},
    }));
    let mapping = mapping(&sites, None, "east");
    assert!(missing::classes(mapping, &[&claim], &["ceph".into()]).is_empty());
    let found = missing::classes(mapping, &[&claim], &["gp3".into()]);
    assert_eq!(
        missing::sentences("west", &found),
        "Cluster west has no StorageClass ceph for PVC shop/db."
    );

    let pod = |excluded: &str| {
        let annotations = json!({"backup.velero.io/backup-volumes-excludes": excluded});
        let volume = json!({"name": "data", "persistentVolumeClaim": {"claimName": "db"}});
        json!({"metadata": {"namespace": "shop", "annotations": annotations}, "spec": {"volumes": [volume]}})
    };
    let needs = |change: &dyn Fn(&mut Storage)| {
        let mut storage = Storage {
            source_classes: vec!["gp3".into()],
            pods: typed([pod("")]),
            ..Storage::default()
        };
        change(&mut storage);
        storage.needs(&found[0])
    };
    let volume = |spec: Value| json!({"metadata": {"name": "prepared"}, "spec": spec});
    let reserved = volume(json!({"claimRef": {"namespace": "shop", "name": "db"}}));
    let of_class = volume(json!({"storageClassName": "ceph"}));
    let other = volume(json!({"storageClassName": "other"}));
    assert!(needs(&|storage| storage.target_volumes = typed([&other])));
    assert!(!needs(
        &|storage| storage.target_volumes = typed([&reserved])
    ));
    assert!(!needs(
        &|storage| storage.target_volumes = typed([&of_class])
    ));
    assert!(!needs(
        &|storage| storage.target_claims = vec![claim.clone()]
    ));
    assert!(!needs(&|storage| storage.pods = typed([pod("data")])));
    assert!(!needs(&|storage| storage.source_classes.clear()));
}
