use farshore_common::CauseKind;
use serde_json::{from_value, json};

use super::*;
use crate::typed;

const SETTINGS: &str = "configmaps/shop/settings";

fn id(text: &str) -> Id {
    String::from(text).into()
}

/// A ResourceSync, its source, and a standby on which Velero's update changes nothing but its label.
struct Pair {
    seen: Observed,
    source: BTreeMap<Id, Value>,
    standby: BTreeMap<Id, Value>,
    /// What the source has and the backup leaves out.
    hidden: Vec<Id>,
    /// What the standby refuses to update.
    immutable: Vec<Id>,
    scope: &'static str,
}

impl Pair {
    fn new() -> Self {
        let template = json!({"includedNamespaces": ["shop"], "existingResourcePolicy": "update"});
        let restore = json!({"cluster": "west", "sourceCluster": "east", "backupSource": "bak-1", "template": template});
        let mut pair = Self {
            seen: Observed {
                restore: from_value(restore).unwrap(),
                deletes: true,
                ..Observed::default()
            },
            source: BTreeMap::new(),
            standby: BTreeMap::new(),
            hidden: Vec::new(),
            immutable: Vec::new(),
            scope: "all",
        };
        pair.add("deployments.apps/shop/web", "Deployment", json!({}));
        pair.add(SETTINGS, "ConfigMap", json!({}));
        pair
    }

    fn add(&mut self, path: &str, kind: &str, mut object: Value) {
        let id = id(path);
        object["apiVersion"] = if kind == "Job" { "batch/v1" } else { "v1" }.into();
        object["kind"] = kind.into();
        for (field, value) in [
            ("namespace", &*id.namespace),
            ("name", &id.name),
            ("uid", path),
        ] {
            object["metadata"][field] = value.into();
        }
        self.source.insert(id, object);
    }

    fn restore(&mut self) {
        let (mut contents, mut results) = (Contents::default(), BTreeMap::<_, Vec<_>>::new());
        for (id, object) in self
            .source
            .iter()
            .filter(|(id, _)| !self.hidden.contains(id))
        {
            let path = format!(
                "resources/{}/namespaces/{}/x.json",
                id.resource, id.namespace
            );
            contents.add(&path, object.to_string().as_bytes()).unwrap();
            let action = match self.standby.contains_key(id) {
                false => "created",
                true if self.immutable.contains(id) => "failed",
                true => "updated",
            };
            let live = self.standby.entry(id.clone()).or_insert(object.clone());
            live["metadata"]["labels"]["velero.io/backup-name"] = "bak-1".into();
            let kind = [&object["apiVersion"], &object["kind"]].map(|v| v.as_str().unwrap());
            let entry = format!("{}/{}({action})", id.namespace, id.name);
            results.entry(kind.join("/")).or_default().push(entry);
        }
        let seen = &mut self.seen;
        (seen.contents, seen.results) = (contents, json!(results));
        seen.record.take(
            self.scope.into(),
            &seen.restore,
            &seen.contents,
            &seen.results,
        );
        seen.standby = (self.standby.iter())
            .map(|(id, live)| (id.clone(), Seen::Present(live.clone())))
            .collect();
        let has = |id: &Id| {
            self.source
                .get(id)
                .map_or(Seen::Absent, |it| Seen::Present(typed(&it["metadata"])))
        };
        seen.source = (seen.to_confirm().iter())
            .map(|id| (id.clone(), has(id)))
            .collect();
    }

    /// Carries out the deletions, and returns the decision.
    fn finish(&mut self) -> Decision {
        let decision = decide(&self.seen);
        for (id, step) in &decision.steps {
            if matches!(step, Step::Delete(_)) {
                self.standby.remove(id);
            }
        }
        self.seen.record = from_value(json!(decision.record)).unwrap();
        decision
    }

    fn sync(&mut self) -> Decision {
        self.restore();
        self.finish()
    }

    fn fail_over(&mut self) {
        std::mem::swap(&mut self.source, &mut self.standby);
        let restore = &mut self.seen.restore;
        std::mem::swap(
            &mut restore.cluster,
            restore.source_cluster.as_mut().unwrap(),
        );
    }
}

#[track_caller]
fn names(decision: &Decision, type_: &str, words: &str) {
    let said = decision.differences.get(type_);
    assert!(
        said.is_some_and(|said| said.contains(words)),
        "{words}: {decision:#?}"
    );
}

#[test]
fn a_deleted_object_is_named_until_it_is_gone_and_deleted_only_on_opt_in() {
    let mut pair = Pair::new();
    pair.seen.deletes = false;
    assert!(pair.sync().differences.is_empty());
    pair.source.remove(&id(SETTINGS));
    for _ in 0..2 {
        let decision = pair.sync();
        names(&decision, STALE_OBJECTS, ": ConfigMap shop/settings. ");
        assert_eq!(decision.steps, []);
    }
    pair.seen.deletes = true;
    let decision = pair.sync();
    assert_eq!(
        decision.steps,
        [(id(SETTINGS), Step::Delete(SETTINGS.into()))]
    );
    assert!(decision.differences.is_empty());
    assert_eq!(decision.record.objects.len(), 1);
}

#[test]
fn routine_deletions_follow_without_opt_in_and_are_never_named() {
    let helm = "secrets/shop/sh.helm.release.v1.web.v10";
    let web = "deployments.apps/shop/web";
    for (gone, owner, routine) in [
        ("jobs.batch/shop/report-1", "", true),
        ("secrets/shop/sh.helm.release.v1.web.v9", "", true),
        ("secrets/shop/sh.helm.release.v1.web.v11", "", false),
        ("secrets/shop/sh.helm.release.v1.db.v9", "", false),
        ("configmaps/shop/env-5k8h2m9c7t", "", true),
        ("configmaps/shop/env-production", "", false),
        ("configmaps/shop/env-b2b2b2b2b2", "", false),
        ("secrets/shop/password", web, false),
        ("orders.example.com/shop/a", web, true),
        ("orders.example.com/shop/a", "deleted", false),
    ] {
        for created in [true, false] {
            let mut pair = Pair::new();
            pair.seen.deletes = false;
            pair.add(
                web,
                "Deployment",
                json!({"spec": {"uses": ["env-b2b2b2b2b2"]}}),
            );
            pair.add(helm, "Secret", json!({}));
            pair.add("configmaps/shop/env-g4b6d7f8h9", "ConfigMap", json!({}));
            pair.add(gone, "Any", json!({"spec": {"suspend": true}}));
            if !created {
                pair.standby = pair.source.clone();
            }
            pair.sync();
            // Afterwards, because a restored object has no owners.
            pair.source.get_mut(&id(gone)).unwrap()["metadata"]["ownerReferences"] =
                json!([{"uid": owner, "controller": !owner.is_empty()}]);
            pair.sync();
            pair.source.remove(&id(gone));
            let decision = pair.sync();
            assert_eq!(decision.differences.is_empty(), routine, "{gone}");
            assert_eq!(
                decision.steps.len(),
                usize::from(routine && created),
                "{gone}"
            );
        }
    }
}

#[test]
fn nothing_is_deleted_in_doubt() {
    type Change = fn(&mut Pair);
    let delete: Change = |p| _ = p.source.remove(&id(SETTINGS));
    let cases: [(&str, Change, Change); 7] = [
        (
            "not created by this sync",
            |p| p.standby = p.source.clone(),
            delete,
        ),
        (
            "no longer selected",
            |_| {},
            |p| {
                p.source.remove(&id(SETTINGS));
                p.scope = "less";
            },
        ),
        (
            "not carried yet",
            |_| {},
            |p| {
                let labels = json!({"velero.io/exclude-from-backup": "true"});
                p.add(
                    SETTINGS,
                    "ConfigMap",
                    json!({"metadata": {"labels": labels}}),
                );
                p.hidden.push(id(SETTINGS));
            },
        ),
        ("the whole application", |_| {}, |p| p.source.clear()),
        (
            "the whole application",
            |_| {},
            |p| _ = p.source.remove(&id("deployments.apps/shop/web")),
        ),
        (
            "a PVC could be",
            |p| {
                let spec =
                    json!({"persistentVolumeClaimRetentionPolicy": {"whenDeleted": "Delete"}});
                p.add(
                    "statefulsets.apps/shop/db",
                    "StatefulSet",
                    json!({"spec": spec}),
                );
            },
            |p| _ = p.source.remove(&id("statefulsets.apps/shop/db")),
        ),
        (
            "a PVC could be",
            |p| {
                let metadata = json!({"finalizers": ["example.com/volumes"]});
                p.add(
                    "databases.example.com/shop/db",
                    "Database",
                    json!({"metadata": metadata}),
                );
            },
            |p| _ = p.source.remove(&id("databases.example.com/shop/db")),
        ),
    ];
    for (why, before, after) in cases {
        let mut pair = Pair::new();
        pair.seen.claims = typed([json!({"metadata": {"namespace": "shop"}})]);
        before(&mut pair);
        pair.sync();
        after(&mut pair);
        names(&pair.sync(), STALE_OBJECTS, why);
        // Nor later, when the source has really lost what was left out.
        for id in &pair.hidden {
            pair.source.remove(id);
        }
        assert_eq!(pair.sync().steps, [], "{why}");
    }
}

#[test]
fn an_object_that_only_the_backup_lacks_is_not_carried_yet_and_not_deleted() {
    for deletes in [false, true] {
        let mut pair = Pair::new();
        pair.seen.deletes = deletes;
        pair.sync();
        pair.hidden.push(id(SETTINGS));
        let decision = pair.sync();
        assert_eq!(decision.steps, []);
        names(
            &decision,
            STALE_OBJECTS,
            "lacks them: ConfigMap shop/settings.",
        );
        assert!(!decision.differences[STALE_OBJECTS].contains("Delete them"));
        assert!(decision.record.deleted().is_empty());

        pair.hidden.clear();
        assert!(pair.sync().differences.is_empty());
        pair.source.remove(&id(SETTINGS));
        assert_eq!(pair.sync().steps.len(), usize::from(deletes));
    }
}

#[test]
fn an_original_is_deleted_after_a_failover_only_if_it_is_the_one_that_was_copied() {
    type Change = fn(&mut Pair);
    const WIDGET: &str = "widgets.example.com/shop/a";
    fn original(pair: &mut Pair) -> &mut Value {
        &mut pair.standby.get_mut(&id(WIDGET)).unwrap()["metadata"]
    }
    fn entry(pair: &mut Pair) -> &mut record::Entry {
        pair.seen.record.objects.get_mut(&id(WIDGET)).unwrap()
    }
    let cases: [(&str, Change); 10] = [
        ("", |_| {}),
        ("", |p| _ = p.sync()),
        ("Widget shop/a. ", |p| p.seen.deletes = false),
        ("not created by", |p| original(p)["uid"] = "another".into()),
        // The record had no room for the originals.
        ("not created by", |p| entry(p).originals.clear()),
        // It never arrived.
        ("not created by", |p| entry(p).created_on.clear()),
        ("its finalizer", |p| {
            original(p)["finalizers"] = json!(["x"])
        }),
        ("the whole application", |p| p.source.clear()),
        ("no longer selected", |p| {
            original(p)["labels"]["velero.io/exclude-from-backup"] = "true".into()
        }),
        ("is accepted", |p| {
            p.seen.instance = typed(json!({"annotations": {"farshore.io/accept": "Widget/a"}}))
        }),
    ];
    for (why, change) in cases {
        let mut pair = Pair::new();
        pair.add(WIDGET, "Widget", json!({}));
        pair.sync();
        pair.fail_over();
        change(&mut pair);
        pair.source.remove(&id(WIDGET));
        let decision = pair.sync();
        assert_eq!(decision.steps.len(), usize::from(why.is_empty()), "{why}");
        if why.is_empty() {
            assert!(decision.differences.is_empty());
        } else {
            names(&decision, STALE_OBJECTS, why);
        }
    }
}

#[test]
fn an_original_stays_if_the_last_restore_of_its_copy_failed() {
    let mut pair = Pair::new();
    pair.sync();
    pair.immutable.push(id(SETTINGS));
    pair.sync();
    pair.fail_over();
    pair.source.remove(&id(SETTINGS));
    let decision = pair.sync();
    assert_eq!(decision.steps, []);
    names(&decision, STALE_OBJECTS, "ConfigMap shop/settings");
}

const OWNER: &str = "widgets.example.com/shop/a";
const KEY: &str = "secrets/shop/key";
const WORKER: &str = "deployments.apps/shop/worker";

fn owned_by(owners: &[&str]) -> Value {
    let reference = |uid| json!({"apiVersion": "example.com/v1", "uid": uid});
    json!({"metadata": {"ownerReferences": Value::from_iter(owners.iter().map(reference))}})
}

/// The source has deleted an owner with its Secret. The standby's controller had created that Secret before the first
/// restore, and a Deployment that no backup has.
fn with_deleted_owner() -> Pair {
    let mut pair = Pair::new();
    pair.add(KEY, "Secret", owned_by(&[OWNER]));
    let mut worker = owned_by(&[OWNER]);
    worker["spec"]["replicas"] = json!(1);
    pair.add(WORKER, "Deployment", worker);
    pair.standby.insert(id(KEY), pair.source[&id(KEY)].clone());
    pair.standby.extend(pair.source.remove_entry(&id(WORKER)));
    pair.add(OWNER, "Widget", json!({}));
    assert!(pair.sync().differences.is_empty());
    pair.source.remove(&id(OWNER));
    pair.source.remove(&id(KEY));
    pair
}

fn deletions(decision: &Decision) -> Vec<String> {
    (decision.steps.iter())
        .map(|(id, _)| id.clone().into())
        .collect()
}

#[test]
fn what_a_deleted_owner_owned_follows_it_even_if_the_operator_is_killed_between_them() {
    let decision = with_deleted_owner().sync();
    assert_eq!(deletions(&decision), [OWNER, WORKER, KEY]);
    assert!(decision.differences.is_empty());
    assert_eq!(decision.record.objects.len(), 2);

    let mut pair = with_deleted_owner();
    pair.seen.record = decision.first_record.unwrap();
    pair.standby.remove(&id(OWNER));
    for orphan in pair.standby.values_mut() {
        orphan["metadata"]["ownerReferences"] = json!([]);
    }
    let decision = pair.sync();
    assert_eq!(deletions(&decision), [WORKER, KEY]);
    assert!(decision.first_record.is_none() && decision.differences.is_empty());
}

#[test]
fn a_dependent_stays_if_the_source_has_it_or_an_owner_stays() {
    type Change = fn(&mut Pair);
    fn claim_of(pair: &mut Pair, owner: &str) {
        let owner =
            json!({"apiVersion": "example.com/v1", "kind": "Widget", "name": "a", "uid": owner});
        let claim = json!({"metadata": {"namespace": "shop", "ownerReferences": [owner]}});
        pair.seen
            .claims
            .push(serde_json::from_str(&claim.to_string()).unwrap());
    }
    let cases: [(&[&str], &str, Change); 8] = [
        (&[OWNER, WORKER], "", |p| p.add(KEY, "Secret", json!({}))),
        (&[OWNER, WORKER], "lacks them: Secret shop/key.", |p| {
            p.add(KEY, "Secret", json!({}));
            p.hidden.push(id(KEY));
        }),
        (
            &[OWNER, WORKER],
            ": Secret shop/key (an owner of it stays).",
            |p| {
                let owners =
                    &mut p.standby.get_mut(&id(KEY)).unwrap()["metadata"]["ownerReferences"];
                *owners = json!([{"uid": OWNER}, {"uid": "living"}]);
            },
        ),
        (&[], ": Widget shop/a. ", |p| p.seen.deletes = false),
        (&[], ": Widget shop/a (its deletion failed). ", |p| {
            p.seen.refused.insert(id(OWNER), "timed out".into());
        }),
        (
            &[],
            ": Widget shop/a (a PVC could be deleted with it). ",
            |p| claim_of(p, OWNER),
        ),
        (
            &[],
            ": Widget shop/a (a PVC could be deleted with it). ",
            |p| claim_of(p, WORKER),
        ),
        (
            &[],
            ": Widget shop/a (a PVC could be deleted with it). ",
            |p| claim_of(p, "unread"),
        ),
    ];
    for (deleted, named, change) in cases {
        let mut pair = with_deleted_owner();
        change(&mut pair);
        let decision = pair.sync();
        assert_eq!(deletions(&decision), deleted, "{named}");
        assert_eq!(
            pair.seen.has_refused_owner(&id(KEY)),
            named.contains("failed")
        );
        match named {
            "" => assert!(decision.differences.is_empty(), "{decision:#?}"),
            _ => names(&decision, STALE_OBJECTS, named),
        }
    }
}

#[test]
fn an_object_stays_while_a_neighbour_on_the_standby_runs_with_it() {
    for (replicas, deletions) in [(0, 1), (1, 0)] {
        let mut pair = Pair::new();
        pair.sync();
        pair.fail_over();
        let pod = json!({"volumes": [{"configMap": {"name": "settings"}}]});
        let neighbour = json!({
            "metadata": {"namespace": "shop", "name": "other"},
            "spec": {"replicas": replicas, "template": {"spec": pod}},
        });
        let other = id("deployments.apps/shop/other");
        pair.standby.insert(other, neighbour);
        pair.source.remove(&id(SETTINGS));
        assert_eq!(pair.sync().steps.len(), deletions);
    }
}

#[test]
fn an_unknown_source_or_a_missing_permission_deletes_nothing_and_is_named() {
    let widget = id("widgets.example.com/shop/a");
    let mut pair = Pair::new();
    pair.add(&String::from(widget.clone()), "Widget", json!({}));
    pair.sync();
    pair.source.retain(|id, _| id.name == "web");
    pair.restore();
    let forbidden = Seen::Unknown(Cause::new(CauseKind::Forbidden, "403"));
    pair.seen.standby.insert(widget, forbidden);
    pair.seen
        .source
        .insert(id(SETTINGS), Seen::Unknown("timed out".into()));
    let decision = pair.finish();
    assert_eq!(decision.steps, []);
    names(
        &decision,
        STALE_OBJECTS,
        "east has not confirmed their deletion: ConfigMap shop/settings.",
    );
    names(
        &decision,
        STALE_OBJECTS,
        "--context west -n shop create role testudo-widgets.example.com --verb=get,delete",
    );
    assert_eq!(pair.sync().steps.len(), 2);
}

#[test]
fn what_velero_cannot_update_is_named_until_it_is_recreated() {
    let job = |image: &str| json!({"spec": {"template": {"spec": {"image": image}}}});
    let account = |role: &str, secrets: Value| json!({"metadata": {"annotations": {"role": role}}, "imagePullSecrets": secrets});
    let mut pair = Pair::new();
    pair.add("jobs.batch/shop/migrate", "Job", job("v1"));
    pair.add(
        "serviceaccounts/shop/app",
        "ServiceAccount",
        account("old", json!([{"name": "pull"}])),
    );
    pair.add("services/shop/web", "Service", json!({}));
    pair.immutable.push(id("jobs.batch/shop/migrate"));
    pair.sync();
    assert!(pair.sync().differences.is_empty());

    pair.add("jobs.batch/shop/migrate", "Job", job("v2"));
    pair.add(
        "serviceaccounts/shop/app",
        "ServiceAccount",
        account("new", json!([])),
    );
    pair.immutable.push(id("services/shop/web"));
    pair.restore();
    let app = id("serviceaccounts/shop/app");
    let patch = json!({"metadata": {"annotations": {"role": "new"}, "resourceVersion": null}, "imagePullSecrets": []});
    assert_eq!(
        decide(&pair.seen).steps,
        [(app.clone(), Step::Patch(patch))]
    );
    let forbidden = Cause::new(CauseKind::Forbidden, "403");
    pair.seen.refused.insert(app, forbidden);
    for _ in 0..2 {
        let decision = pair.sync();
        for words in [
            "Service shop/web (",
            "Job shop/migrate (",
            "ServiceAccount shop/app (annotation role, imagePullSecret pull)",
        ] {
            names(&decision, OBJECTS_OUTDATED, words);
        }
    }
    pair.standby.clear();
    assert!(pair.sync().differences.is_empty());
}

#[test]
fn an_account_keeps_the_value_of_its_own_cluster_after_a_role_change() {
    let mut pair = Pair::new();
    for role in ["west", "east"] {
        pair.standby = pair.source.clone();
        let account = json!({"metadata": {"annotations": {"role": role}}});
        pair.add("serviceaccounts/shop/app", "ServiceAccount", account);
    }
    for _ in 0..2 {
        let decision = pair.sync();
        names(&decision, OBJECTS_OUTDATED, "annotation role");
        assert_eq!(decision.steps, []);
        std::mem::swap(&mut pair.source, &mut pair.standby);
    }
}

#[test]
fn a_namespace_follows_in_the_keys_that_are_ours() {
    let shop = id("namespaces//shop");
    let range = "openshift.io/sa.scc.uid-range";
    let mut pair = Pair::new();
    let labels =
        json!({"changed": "1", "removed": "1", "adopted": "1", "dropped": "1", "contested": "1"});
    let metadata = json!({"labels": labels, "annotations": {range: "east"}});
    pair.add(
        "namespaces//shop",
        "Namespace",
        json!({"metadata": metadata}),
    );
    let mut live = pair.source[&shop].clone();
    live["metadata"]["labels"]["contested"] = "west".into();
    live["metadata"]["labels"]["own"] = "west".into();
    live["metadata"]["annotations"][range] = "west".into();
    let owned = json!({"f:labels": {"f:changed": {}, "f:removed": {}}, "f:annotations": {format!("f:{range}"): {}}});
    live["metadata"]["managedFields"] =
        json!([{"manager": "velero-server", "fieldsV1": {"f:metadata": owned}}]);
    pair.standby.insert(shop.clone(), live);
    assert_eq!(pair.sync().steps, []);

    let labels = json!({"changed": "2", "adopted": "2", "added": "2", "contested": "2"});
    pair.add(
        "namespaces//shop",
        "Namespace",
        json!({"metadata": {"labels": labels}}),
    );
    pair.restore();
    pair.seen
        .refused
        .insert(shop.clone(), Cause::new(CauseKind::Forbidden, "403"));
    names(
        &pair.finish(),
        NAMESPACE_DIFFERS,
        "apply -f charts/testudo-access.yaml",
    );
    pair.seen.refused.clear();
    let decision = pair.sync();
    let labels = json!({"changed": "2", "removed": null, "adopted": "2", "added": "2"});
    let patch = json!({"metadata": {"labels": labels, "resourceVersion": null}});
    assert_eq!(decision.steps, [(shop, Step::Patch(patch))]);
    names(
        &decision,
        NAMESPACE_DIFFERS,
        "in label contested, label dropped, which",
    );
    names(&pair.sync(), NAMESPACE_DIFFERS, "label dropped");
}

#[test]
fn endpoints_that_the_selector_misses_are_named() {
    let mut pair = Pair::new();
    pair.seen.selector = Some(Default::default());
    pair.add("services/shop/legacy", "Service", json!({}));
    names(&pair.sync(), OBJECTS_OUTDATED, "selector: shop/legacy.");
    pair.add("endpoints/shop/legacy", "Endpoints", json!({}));
    assert!(pair.sync().differences.is_empty());
}

#[test]
fn the_data_of_a_secret_is_not_kept() {
    let mut pair = Pair::new();
    let secret =
        json!({"data": {"key": "hunter2"}, "metadata": {"annotations": {"applied": "hunter2"}}});
    pair.add("secrets/shop/key", "Secret", secret);
    pair.sync();
    assert_eq!(pair.seen.contents.resource("secrets").len(), 1);
    assert!(!format!("{:?}{:?}", pair.seen.contents, pair.seen.record).contains("hunter2"));
}

#[test]
fn a_deleted_object_that_a_restore_gave_an_owner_is_named_and_stays_held() {
    let release = "helmreleases.helm.toolkit.fluxcd.io/shop/web";
    let owner = json!({"apiVersion": "fluxcd.controlplane.io/v1", "kind": "ResourceSet", "name": "all", "uid": "1"});
    let mut pair = Pair::new();
    pair.seen.deletes = false;
    pair.add(
        release,
        "HelmRelease",
        json!({"metadata": {"ownerReferences": [owner], "finalizers": ["flux"]}}),
    );
    assert!(pair.sync().record.linked().contains(release));
    pair.source.remove(&id(release));
    let decision = pair.sync();
    names(&decision, STALE_OBJECTS, "HelmRelease shop/web");
    assert!(decision.record.deleted().contains(&id(release)));
}
