use farshore_common::inventory::{ACCEPT, Discovery, Resource, Site};
use farshore_common::object::text;
use farshore_ramen_api::Action;
use farshore_ramen_api::config::RamenConfig;
use farshore_ramen_api::inventory::{Comparison, InventoryStatus};
use serde_json::{Value, json};

use super::super::needs::Captured;
use super::*;
use crate::report::Report;
use crate::vrg::tests::typed;

const RBAC: &str = "rbac.authorization.k8s.io/v1";

pub(in crate::vrg) fn object(version: &str, kind: &str, name: &str, mut rest: Value) -> Value {
    (rest["apiVersion"], rest["kind"]) = (json!(version), json!(kind));
    (rest["metadata"]["name"], rest["metadata"]["uid"]) = (json!(name), json!(name));
    if !kind.starts_with("Cluster") {
        rest["metadata"]["namespace"] = json!("shop");
    }
    rest
}

fn resource(object: &Value) -> Resource {
    let kind = text(&object["kind"]);
    Resource {
        api_version: text(&object["apiVersion"]).into(),
        kind: kind.into(),
        plural: format!("{}s", kind.to_lowercase()),
        is_namespaced: !kind.starts_with("Cluster"),
    }
}

fn map(name: &str, color: &str) -> Value {
    object("v1", "ConfigMap", name, json!({"data": {"color": color}}))
}

/// `restore` is the name of the Restore that has brought it.
fn secret(name: &str, restore: Option<&str>) -> Value {
    let labels = restore.map(|it| json!({"velero.io/restore-name": it}));
    object(
        "v1",
        "Secret",
        name,
        json!({"metadata": {"labels": labels}}),
    )
}

fn widget(name: &str) -> Value {
    object("example.com/v1", "Widget", name, json!({}))
}

fn web(metadata: Value) -> Value {
    object(
        "apps/v1",
        "Deployment",
        "web",
        json!({"metadata": metadata}),
    )
}

fn binding() -> Value {
    let subject = json!({"kind": "ServiceAccount", "namespace": "shop", "name": "web"});
    let rest = json!({"roleRef": {"kind": "ClusterRole", "name": "reader"}, "subjects": [subject]});
    object(RBAC, "ClusterRoleBinding", "web", rest)
}

/// The primary VRG of a discovered application.
pub(in crate::vrg) fn discovered() -> Observed {
    let spec = json!({
        "pvcSelector": {}, "replicationState": "primary", "s3Profiles": [], "protectedNamespaces": ["shop"],
        "kubeObjectProtection": {},
    });
    let vrg = json!({"metadata": {"namespace": "ops", "name": "shop"}, "spec": spec});
    let config = RamenConfig {
        ramen_ops_namespace: "ops".into(),
        ..RamenConfig::default()
    };
    let mut o = Observed::new(typed(vrg), "ramen-system", config);
    o.plan_kube_objects();
    o
}

pub(in crate::vrg) fn captured(objects: &[Value]) -> Captured {
    let mut all = Captured::default();
    for object in objects {
        (all.contents).add(&Rules::built_in(), &resource(object).name(), object);
        (all.contents).keep_for_restore(&resource(object).name(), object.clone());
    }
    all
}

/// Lets the operator delete objects of the same kind.
fn grant(o: &mut Observed, like: &Value) {
    let permission = Permission::new("delete", &resource(like), "shop");
    o.inventory.permissions.insert(permission);
}

/// Decides on a cluster that has these objects.
fn look(o: &mut Observed, objects: &[Value]) {
    let rules = Rules::built_in();
    let readable = objects.iter().filter(|it| it["kind"] != "Secret");
    let items = readable.filter_map(|it| {
        let resource = Arc::new(resource(it));
        Item::read(&resource, rules.get(&resource.name()), it).map(Arc::new)
    });
    let (inside, outside): (Vec<_>, Vec<_>) = items.partition(|it| it.resource.is_namespaced);
    let discovery = Discovery {
        readable: [binding(), map("any", ""), widget("any")]
            .iter()
            .map(resource)
            .collect(),
        unread: vec![resource(&secret("any", None))],
        ..Discovery::default()
    };
    let site = Arc::new(Site::new(discovery, outside));
    let now = Timestamp::UNIX_EPOCH;
    o.inventory.objects = Some(Inventory::new(site, ["shop".into()].into(), inside, now).into());
    o.inventory.rules = rules;
    for wanted in o.copies_to_read() {
        let copy = objects.iter().find(|it| it["kind"] == wanted.kind);
        o.inventory.copies.insert(wanted.id(), copy.cloned());
    }
    let is_absent = |id: &Id| {
        !objects
            .iter()
            .any(|it| it["kind"] == id.kind && it["metadata"]["name"] == id.name)
    };
    o.inventory.absent_secrets = o.secrets_to_check().into_iter().filter(is_absent).collect();
    grant(o, &map("any", ""));
    o.inventory.differences = o.differences();
    let mut pass = Pass {
        o,
        status: o.recorded().clone(),
        report: Report::new(&[], None, now),
        steps: Vec::new(),
        notes: Vec::new(),
        requeue: POLL,
        volsync_problems: Vec::new(),
        refused_replica: None,
        unsaved: Vec::new(),
        snapshot_sources: Vec::new(),
    };
    run(&mut pass, &[]);
    o.vrg.status = Some(pass.status);
}

/// A primary that has these objects, and has captured those in its namespace.
pub(in crate::vrg) fn primary_with(objects: &[Value]) -> Observed {
    let (mut o, mut inside) = (discovered(), objects.to_vec());
    inside.retain(|it| resource(it).is_namespaced);
    o.needs.captured = Some(captured(&inside).into());
    look(&mut o, objects);
    o
}

/// The same, after it has restored a capture of `restored`.
pub(in crate::vrg) fn after_restore(restored: &[Value], objects: &[Value]) -> Observed {
    let mut o = primary_with(objects);
    o.needs.restoring = Some(captured(restored).into());
    look(&mut o, objects);
    o.needs.restoring = None;
    look(&mut o, objects);
    o
}

fn status(o: &Observed) -> &InventoryStatus {
    o.recorded().inventory.as_ref().unwrap()
}

/// `kind of difference Kind/name` for each.
pub(in crate::vrg) fn compare(
    standby: &mut Observed,
    objects: &[Value],
    primary: &Observed,
) -> Vec<String> {
    standby.vrg.spec.replication_state = "secondary".into();
    standby
        .vrg
        .spec
        .primary_report
        .get_or_insert_default()
        .objects = Some(status(primary).objects.clone());
    look(standby, objects);
    let found: &Comparison = standby.recorded().comparison.as_ref().unwrap();
    let lists = [
        ("missing", &found.missing),
        ("changed", &found.changed),
        ("leftover", &found.leftover),
        ("running", &found.running),
        ("undeletable", &found.undeletable),
    ];
    let all = lists.into_iter().flat_map(|(state, entries)| {
        (entries.iter()).map(move |it| format!("{state} {}/{}", it.kind, it.name))
    });
    all.collect()
}

#[test]
fn a_standby_names_what_no_restore_would_make_equal() {
    let before = [
        web(json!({})),
        map("updated", "old"),
        map("per-site", "east"),
        map("deleted", "old"),
        widget("gone"),
    ];
    let mut east = primary_with(&before);
    let mut updated = map("updated", "new");
    updated["metadata"]["labels"] = json!({"velero.io/restore-name": "ops--shop--0"});
    let west = after_restore(
        &before,
        &[web(json!({})), updated, map("per-site", "west"), binding()],
    );
    let now = [&before[..], &[map("never-captured", "x")]].concat();
    assert_eq!(
        compare(&mut east, &now, &west),
        [
            "missing ClusterRoleBinding/web",
            "changed ConfigMap/per-site",
            "leftover ConfigMap/never-captured",
            "running Deployment/web",
            "undeletable Widget/gone",
        ]
    );
    let annotations = east.vrg.metadata.annotations.get_or_insert_default();
    annotations.insert(ACCEPT.into(), "ConfigMap,Widget/gone".into());
    annotations.insert(IGNORE_NEEDS.into(), "ClusterRoleBinding web".into());
    assert_eq!(compare(&mut east, &now, &west), ["running Deployment/web"]);
    let removed = east.removable_leftovers();
    assert!(removed.iter().all(|it| it.kind != "ConfigMap"));
}

#[test]
fn an_object_that_is_newer_than_the_capture_is_carried_unless_it_is_excluded() {
    let (mut o, mut excluded) = (primary_with(&[web(json!({}))]), map("excluded", "x"));
    excluded["metadata"]["labels"] = json!({"velero.io/exclude-from-backup": "true"});
    look(&mut o, &[web(json!({})), map("new", "x"), excluded]);
    let required = &status(&o).objects.required;
    assert_eq!(
        Vec::from_iter(required.iter().map(|it| &it.name)),
        ["excluded"]
    );
}

#[test]
fn with_gitops_only_what_it_does_not_deploy_is_required() {
    let mut o = discovered();
    o.vrg.spec.protected_namespaces.clear();
    o.vrg.spec.kube_object_protection = None;
    let tracked = json!({"annotations": {"argocd.argoproj.io/tracking-id": "shop:x"}});
    look(&mut o, &[web(tracked), map("by-hand", "x")]);
    let required = &status(&o).objects.required;
    assert_eq!(
        Vec::from_iter(required.iter().map(|it| &it.name)),
        ["by-hand"]
    );
    look(&mut o, &[web(json!({})), map("by-hand", "x")]);
    assert!(status(&o).objects.is_empty());
}

#[test]
fn what_would_start_a_workload_again_is_named_and_an_autoscaler_is_not() {
    let labels =
        json!({"helm.toolkit.fluxcd.io/name": "web", "helm.toolkit.fluxcd.io/namespace": "flux"});
    let scales = || json!({"spec": {"scaleTargetRef": {"name": "web"}}});
    let o = primary_with(&[
        web(json!({"labels": labels})),
        object("keda.sh/v1alpha1", "ScaledObject", "queue", scales()),
        object("autoscaling/v2", "HorizontalPodAutoscaler", "web", scales()),
    ]);
    let own = status(&o);
    assert_eq!(
        own.starters,
        ["HelmRelease flux/web", "ScaledObject shop/queue"]
    );
    assert_eq!(
        own.managed,
        [
            "Deployment shop/web is deployed by HelmRelease flux/web and is scaled by ScaledObject shop/queue"
        ]
    );
    assert_eq!(own.uncaptured_managers[0].kind, "HelmRelease");
}

#[test]
fn the_list_for_the_standby_fits_an_annotation() {
    let many = Vec::from_iter((0..1500).map(|n| map(&format!("{n:0>200}"), "x")));
    let o = primary_with(&many);
    let list = &status(&o).objects;
    assert!(list.truncated && json!(list).to_string().len() < 128 << 10);
}

#[test]
fn a_derived_kind_is_restored_only_for_an_object_that_nothing_would_recreate() {
    let pod = |owners: Value| {
        object(
            "v1",
            "Pod",
            "p",
            json!({"metadata": {"ownerReferences": owners}}),
        )
    };
    let request = object(
        "cert-manager.io/v1",
        "CertificateRequest",
        "tls-1",
        json!({"metadata": {"ownerReferences": [{"uid": "web", "controller": true}]}}),
    );
    let left_out = |pod: Value| {
        let all = captured(&[web(json!({})), request.clone(), pod]);
        Vec::from_iter(all.contents.derived_resources().cloned())
    };
    let owned = pod(json!([{"uid": "web", "controller": true}]));
    let requests = "certificaterequests.cert-manager.io";
    assert_eq!(left_out(owned.clone()), [requests, "pods"]);
    assert_eq!(left_out(pod(json!([]))), [requests]);
    let mut hooked = owned;
    hooked["metadata"]["annotations"] = json!({"post.hook.restore.velero.io/command": "load"});
    assert_eq!(left_out(hooked), [requests]);
}

#[test]
fn a_vms_revision_and_a_users_own_claim_or_chart_are_restored() {
    let left_out = |version: &str, kind: &str, owner: Option<&str>| {
        let owners =
            Vec::from_iter(owner.map(|it| json!({"kind": it, "uid": "web", "controller": true})));
        let derived = object(
            version,
            kind,
            "x",
            json!({"metadata": {"ownerReferences": owners}}),
        );
        let all = captured(&[web(json!({})), derived]);
        all.contents.derived_resources().count() == 1
    };
    assert!(!left_out(
        "apps/v1",
        "ControllerRevision",
        Some("VirtualMachine")
    ));
    assert!(left_out(
        "apps/v1",
        "ControllerRevision",
        Some("StatefulSet")
    ));
    assert!(!left_out("resource.k8s.io/v1", "ResourceClaim", None));
    assert!(!left_out("source.toolkit.fluxcd.io/v1", "HelmChart", None));
    assert!(left_out("coordination.k8s.io/v1", "Lease", None));
}

#[test]
fn a_leftover_is_named_and_not_deleted_if_the_primary_excludes_more_or_it_owns_a_pvc() {
    let (kept, both) = ([map("kept", "x")], [map("kept", "x"), map("gone", "x")]);
    let (mut east, mut west) = (primary_with(&both), after_restore(&both, &kept));
    assert!(compare(&mut east, &both, &west).is_empty());
    assert_eq!(east.removable_leftovers().len(), 2);

    let owner = json!({"apiVersion": "v1", "kind": "ConfigMap", "name": "gone", "uid": "gone"});
    let claim = json!({"metadata": {"name": "data", "ownerReferences": [owner]}});
    east.claims
        .push(serde_json::from_str(&claim.to_string()).unwrap());
    assert_eq!(
        compare(&mut east, &both, &west),
        ["leftover ConfigMap/gone"]
    );

    east.claims.clear();
    west.kube_objects.excluded = Some("cm".into());
    look(&mut west, &kept);
    assert_eq!(
        compare(&mut east, &both, &west),
        ["leftover ConfigMap/gone"]
    );
    assert!(east.removable_leftovers().is_empty());
}

#[test]
fn a_custom_resource_is_deleted_once_that_is_granted_unless_it_leads_to_a_stateful_set() {
    let custom = |name: &str, by: &str| {
        let owner = json!({"kind": "Widget", "name": by, "controller": true});
        let owners = Vec::from_iter((!by.is_empty()).then_some(owner));
        let rest = json!({"metadata": {"ownerReferences": owners}});
        object("example.com/v1", "Widget", name, rest)
    };
    let owner = json!({"kind": "Widget", "name": "shard", "controller": true});
    let before = [
        custom("alerts", ""),
        custom("db", ""),
        custom("shard", "db"),
        object(
            "apps/v1",
            "StatefulSet",
            "db-0",
            json!({"metadata": {"ownerReferences": [owner]}}),
        ),
    ];
    let api = object("apps/v1", "Deployment", "api", json!({}));
    let (mut east, west) = (primary_with(&before), after_restore(&before, &[api]));
    assert_eq!(
        compare(&mut east, &before, &west),
        ["leftover Widget/db", "undeletable Widget/alerts"]
    );
    grant(&mut east, &before[0]);
    let role = object(RBAC, "Role", "ramen-dr-cluster-delete-widgets", json!({}));
    let now = [&before[..], &[role]].concat();
    assert_eq!(compare(&mut east, &now, &west), ["leftover Widget/db"]);
}

#[test]
fn what_a_deleted_owner_would_leave_behind_is_named() {
    let owned = |mut object: Value, by: &[&str]| {
        let reference = |by| json!({"kind": "Widget", "name": by, "uid": by, "controller": true});
        object["metadata"]["ownerReferences"] = by.iter().map(reference).collect();
        object
    };
    let before = [
        object("apps/v1", "Deployment", "api", json!({})),
        widget("living"),
        owned(map("orphaned", "x"), &["gone"]),
        widget("gone"),
        owned(web(json!({})), &["gone"]),
        owned(secret("key", None), &["gone"]),
        owned(map("shared", "x"), &["gone", "living"]),
        owned(secret("common", None), &["gone", "living"]),
        owned(secret("rotated", None), &["living"]),
    ];
    let (mut east, west) = (primary_with(&before), after_restore(&before, &before[..3]));
    let later = object("apps/v1", "StatefulSet", "later", json!({}));
    let now = [&before[..], &[owned(later, &["gone"])]].concat();
    let named = [
        "leftover ConfigMap/shared",
        "leftover Secret/common",
        "running StatefulSet/later",
        "undeletable Widget/gone",
        "undeletable Deployment/web",
        "undeletable Secret/key",
    ];
    let mut found = compare(&mut east, &now, &west);
    found.retain(|it| it != "running Deployment/api");
    assert_eq!(found, named);
    before.iter().for_each(|it| grant(&mut east, it));
    assert_eq!(compare(&mut east, &now[1..], &west), named[..3]);
}

#[test]
fn with_a_selector_a_deleted_or_recreated_secret_is_named_and_not_deleted() {
    let before = ["deleted", "recreated", "updated"].map(|it| secret(it, None));
    let restored = ["deleted", "recreated", "updated"].map(|it| secret(it, Some("ops--shop--0")));
    let mut west = after_restore(&before, &restored);
    let now = [before[1].clone(), restored[2].clone()];
    west.needs.captured = Some(captured(&now).into());
    look(&mut west, &now);
    let mut east = primary_with(&before);
    let selector = json!({"kubeObjectSelector": {"matchLabels": {"app": "shop"}}});
    east.vrg.spec.kube_object_protection = typed(selector);
    east.plan_kube_objects();
    grant(&mut east, &before[0]);
    assert_eq!(
        compare(&mut east, &before, &west),
        ["changed Secret/recreated", "leftover Secret/deleted"]
    );
    assert!(east.removable_leftovers().is_empty());
}

#[test]
fn an_owner_whose_dependent_does_not_fit_the_status_is_not_removable() {
    let owner = json!([{"kind": "Widget", "name": "large", "uid": "large", "controller": true}]);
    let owned = |n| {
        let rest = json!({"metadata": {"ownerReferences": owner}});
        object("v1", "ConfigMap", &format!("{n:0>200}"), rest)
    };
    let all = Vec::from_iter((0..200).map(owned).chain(["large", "small"].map(widget)));
    let o = primary_with(&all);
    let owners = status(&o).removable.iter().filter(|it| !it.derived);
    assert_eq!(Vec::from_iter(owners.map(|it| &it.name)), ["small"]);
}

#[test]
fn a_deleted_or_recreated_secret_is_named_and_one_of_each_site_is_not() {
    let before = ["deleted", "per-site", "recreated", "updated"].map(|it| secret(it, None));
    let restored = |name| secret(name, Some("ops--shop--0"));
    let [_, per_site, recreated, _] = before.clone();
    let mut west = after_restore(
        &before,
        &[
            restored("deleted"),
            per_site.clone(),
            restored("recreated"),
            restored("updated"),
        ],
    );
    // One capture falls between the deletion and the creation.
    let now = [per_site, restored("updated"), recreated];
    for objects in [&now[..2], &now] {
        west.needs.captured = Some(captured(objects).into());
        look(&mut west, objects);
    }
    let mut east = primary_with(&before);
    assert_eq!(
        compare(&mut east, &before, &west),
        ["undeletable Secret/deleted", "undeletable Secret/recreated"]
    );
    grant(&mut east, &before[0]);
    assert!(compare(&mut east, &before, &west).is_empty());
}

#[test]
fn what_never_arrived_or_has_a_finalizer_is_named_and_not_deleted() {
    let mut bucket = widget("bucket");
    bucket["metadata"]["finalizers"] = json!(["example.com/bucket"]);
    let all = [
        map("kept", "x"),
        bucket,
        widget("late"),
        secret("key", None),
    ];
    let (mut east, west) = (primary_with(&all), after_restore(&all[..2], &all[..1]));
    assert_eq!(status(&west).objects.deleted, ["Widget shop/bucket"]);
    all.iter().for_each(|it| grant(&mut east, it));
    assert_eq!(
        compare(&mut east, &all, &west),
        [
            "leftover Widget/bucket",
            "leftover Widget/late",
            "leftover Secret/key"
        ]
    );
}

#[test]
fn a_secret_that_is_only_excluded_from_captures_is_named_and_not_deleted() {
    let all = [
        map("kept", "x"),
        secret("deleted", None),
        secret("excluded", None),
    ];
    let mut west = after_restore(&all, &all[..1]);
    look(&mut west, &[all[0].clone(), all[2].clone()]);
    assert_eq!(status(&west).objects.deleted, ["Secret shop/deleted"]);
    let mut east = primary_with(&all);
    grant(&mut east, &all[1]);
    assert_eq!(
        compare(&mut east, &all, &west),
        ["leftover Secret/excluded"]
    );
}

#[test]
fn a_secret_is_checked_only_if_its_deletion_would_be_reported() {
    let all = [map("kept", "x"), secret("key", None), web(json!({}))];
    assert!(after_restore(&all, &all[..1]).secrets_to_check().is_empty());
    let mut west = after_restore(&all, &all[2..]);
    assert_eq!(west.secrets_to_check().len(), 1);
    west.inventory.objects = None;
    assert!(west.secrets_to_check().is_empty());
}

#[test]
fn an_emptied_namespace_reports_no_deletion() {
    let all = [map("kept", "x"), secret("key", None), web(json!({}))];
    let deleted = |restored: &[Value], now: &[Value]| {
        status(&after_restore(restored, now)).objects.deleted.len()
    };
    assert_eq!(deleted(&all, &all[2..]), 2);
    assert_eq!(deleted(&all, &all[..1]), 0);
    assert_eq!(deleted(&all[..2], &all[..1]), 1);
    assert_eq!(deleted(&all[..2], &[map("new", "x")]), 0);
}

#[test]
fn a_restored_object_that_only_the_capture_lacks_is_wanted() {
    let all = [map("kept", "x"), widget("undiscovered")];
    let mut west = after_restore(&all, &all[..1]);
    look(&mut west, &all);
    assert!(status(&west).objects.deleted.is_empty());
    assert_eq!(status(&west).objects.required[0].name, "undiscovered");
    assert!(compare(&mut primary_with(&all), &all, &west).is_empty());
}

#[test]
fn a_service_account_is_named_for_its_settings_and_not_for_its_labels() {
    let account = |role: &str, labels: Value| {
        let metadata =
            json!({"labels": labels, "annotations": {"eks.amazonaws.com/role-arn": role}});
        [object(
            "v1",
            "ServiceAccount",
            "web",
            json!({"metadata": metadata}),
        )]
    };
    let old = account("east", json!({"chart": "old"}));
    for (role, named) in [("east", 0), ("west", 1)] {
        let restored = json!({"velero.io/restore-name": "ops--shop--0"});
        let west = primary_with(&account(role, restored));
        let found = compare(&mut primary_with(&old), &old, &west);
        assert_eq!(found, ["changed ServiceAccount/web"][..named]);
    }
}

#[test]
fn an_edited_copy_of_a_per_site_kind_is_named_and_an_object_of_each_site_is_not() {
    let issuer = |server: &str, labels: &Value| {
        let rest = json!({"metadata": {"labels": labels}, "spec": {"server": server}});
        [object("cert-manager.io/v1", "Issuer", "ca", rest)]
    };
    let (own, restored) = (json!({}), json!({"velero.io/restore-name": "ops--shop--0"}));
    let old = issuer("old", &own);
    for (server, labels, named) in [
        ("old", &restored, 0),
        ("new", &restored, 1),
        ("new", &own, 0),
    ] {
        let west = primary_with(&issuer(server, labels));
        let found = compare(&mut primary_with(&old), &old, &west);
        assert_eq!(found, ["changed Issuer/ca"][..named]);
    }
}

#[test]
fn only_the_source_of_a_relocation_without_pvcs_waits_for_its_workloads_and_their_pods() {
    let mut o = primary_with(&[web(json!({}))]);
    o.vrg.spec.replication_state = "secondary".into();
    let waits = crate::vrg::cleanup::remaining;
    o.vrg.spec.action = Some(Action::Failover);
    assert!(waits(&o).is_empty());
    o.vrg.spec.action = Some(Action::Relocate);
    assert_eq!(waits(&o), ["Deployment shop/web cannot be read"]);
    look(&mut o, &[web(json!({}))]);
    assert_eq!(waits(&o), ["Deployment shop/web is not deleted"]);
    look(&mut o, &[]);
    for set in ["web-admin-5d9f", "web-7c4b"] {
        assert!(waits(&o).is_empty());
        let owner = json!({"kind": "ReplicaSet", "name": set, "controller": true});
        let metadata = json!({"namespace": "shop", "name": "p", "ownerReferences": [owner]});
        o.pods.push(typed(json!({"metadata": metadata})));
    }
    assert_eq!(
        waits(&o),
        ["pod shop/p of Deployment shop/web has not stopped"]
    );
    // As on the target, whose action the hub sets to check it.
    o.vrg
        .status
        .get_or_insert_default()
        .inventory
        .as_mut()
        .unwrap()
        .epoch -= 1;
    assert!(waits(&o).is_empty());
}

#[test]
fn nothing_in_another_namespace_is_deleted_or_looked_up() {
    let mut foreign = map("foreign", "x");
    foreign["metadata"]["namespace"] = json!("bank");
    let mut east = primary_with(&[foreign]);
    assert_eq!(status(&east).removable.len(), 1);
    let mut west = primary_with(&[map("kept", "x"), binding()]);
    west.vrg
        .status
        .get_or_insert_default()
        .inventory
        .as_mut()
        .unwrap()
        .objects
        .required[0]
        .namespace = "bank".into();
    assert!(compare(&mut east, &[], &west).is_empty());
    assert!(east.removable_leftovers().is_empty());
}

#[test]
fn a_slow_inventory_leaves_the_last_verdict_and_is_asked_for_again() {
    let mut o = discovered();
    assert_eq!(compare(&mut o, &[], &primary_with(&[binding()])).len(), 1);
    o.inventory = Check {
        is_pending: true,
        ..Check::default()
    };
    let mut pass = Pass {
        o: &o,
        status: o.recorded().clone(),
        report: Report::new(&[], None, Timestamp::UNIX_EPOCH),
        steps: Vec::new(),
        notes: Vec::new(),
        requeue: POLL * 10,
        volsync_problems: Vec::new(),
        refused_replica: None,
        unsaved: Vec::new(),
        snapshot_sources: Vec::new(),
    };
    assert!(run(&mut pass, &[]).is_empty());
    assert_eq!(pass.status.comparison, o.recorded().comparison);
    assert_eq!(pass.requeue, POLL);
}

#[test]
fn the_owner_of_a_stateful_set_stays_also_if_it_is_not_its_controller() {
    let widget = object("example.com/v1", "Widget", "db", json!({}));
    let owner = json!({"kind": "Widget", "name": "db", "uid": "db"});
    let owned = json!({"metadata": {"ownerReferences": [owner]}});
    let before = [widget, object("apps/v1", "StatefulSet", "db-0", owned)];
    let api = object("apps/v1", "Deployment", "api", json!({}));
    let (mut east, west) = (primary_with(&before), after_restore(&before, &[api]));
    let found = compare(&mut east, &before, &west);
    assert!(found.contains(&"leftover Widget/db".into()), "{found:?}");
}
