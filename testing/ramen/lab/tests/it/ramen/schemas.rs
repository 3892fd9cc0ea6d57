//! Our CRDs beside RamenDR's, and the operators beside CRDs and objects that are not as they should be.

use anyhow::Result;
use farshore_lab::objects::{condition, items, name_of, text};
use farshore_lab::topology::CLUSTERS;
use farshore_lab::upstream;
use farshore_lab::wait::eventually;
use farshore_ramen_api::crds;
use farshore_ramen_core::access;
use farshore_ramen_core::crds::is_ramendrs;
use farshore_ramen_lab::classes::VOLUME;
use farshore_ramen_lab::{App, DRPC, NAMESPACE, SITES, Transport, VR};
use serde_json::{Value, json};

use super::steps::*;
use super::{CheckedUser, pass};

const CRD: &str = "CustomResourceDefinition";
const ROOT: &str = "/spec/versions/0/schema/openAPIV3Schema";
/// Keywords by which a schema refuses a value of the right type.
const LIMITS: &str = "pattern format minimum maximum minLength maxLength minItems maxItems";

/// Our CRDs of a cluster.
pub fn ours(cluster: &str) -> Vec<Value> {
    let all = if cluster == "hub" {
        crds::hub()
    } else {
        crds::cluster()
    };
    Vec::from_iter(all.iter().map(|crd| json!(crd)))
}

/// RamenDR's CRD, if `FARSHORE_UPSTREAM_CRDS` names a folder and it has the kind. Otherwise our own.
pub fn theirs(ours: &Value) -> Result<Value> {
    match name_of(ours) {
        "drglobalgroups.ramendr.openshift.io"
        | "drtests.ramendr.openshift.io"
        | "volumereplicationgrouptests.ramendr.openshift.io" => Ok(ours.clone()),
        _ => upstream::or_own(ours.clone()),
    }
}

/// A CRD that the operators take for RamenDR's, and so do not replace.
pub fn as_ramendrs(mut crd: Value) -> Value {
    crd.pointer_mut(ROOT).unwrap()["properties"]["apiVersion"] = json!({ "type": "string" });
    crd
}

/// A CRD without these fields of its status.
pub fn without(mut crd: Value, fields: &[&str]) -> Value {
    let status = crd.pointer_mut(&format!("{ROOT}/properties/status/properties"));
    if let Some(Value::Object(all)) = status {
        all.retain(|name, _| !fields.contains(&name.as_str()));
    }
    crd
}

/// Replaces the schemas of installed CRDs.
pub async fn install(
    user: &CheckedUser,
    cluster: &str,
    all: impl IntoIterator<Item = Value>,
) -> Result<()> {
    for crd in all {
        let patch = json!({ "spec": { "versions": crd["spec"]["versions"] } });
        user.objects(cluster, CRD, "")
            .patch(name_of(&crd), patch)
            .await?;
    }
    Ok(())
}

/// What `theirs` accepts, and `ours` refuses or drops.
fn stricter(path: &str, theirs: &Value, ours: &Value, found: &mut Vec<String>) {
    let mut differs = |what: String| found.push(format!("{path}: {what}"));
    if ours["type"] != theirs["type"] && !ours["type"].is_null() {
        return differs(format!("type {}", ours["type"]));
    }
    for key in LIMITS.split(' ') {
        // The format int64 refuses no integer.
        if !ours[key].is_null() && ours[key] != theirs[key] && ours[key] != "int64" {
            differs(format!("{key} {}", ours[key]));
        }
    }
    let has = |list: &Value, one: &Value| items(list).any(|other| other == one);
    for name in items(&ours["required"]).filter(|name| !has(&theirs["required"], name)) {
        differs(format!("requires {name}"));
    }
    let narrower =
        theirs["enum"].is_null() || items(&theirs["enum"]).any(|value| !has(&ours["enum"], value));
    if ours["enum"].is_array() && narrower {
        differs("enum".into());
    }
    let rules = |schema: &Value| {
        Value::from_iter(items(&schema["x-kubernetes-validations"]).map(|one| one["rule"].clone()))
    };
    for rule in items(&rules(ours)).filter(|rule| !has(&rules(theirs), rule)) {
        differs(format!("rule {rule}"));
    }
    let open = ours["x-kubernetes-preserve-unknown-fields"] == true;
    if theirs["x-kubernetes-preserve-unknown-fields"] == true && !open {
        differs("drops unknown fields".into());
    }
    let named = theirs["properties"].as_object().into_iter().flatten();
    let named = named.map(|(name, field)| (name.as_str(), field, &ours["properties"][name]));
    let inner = ["items", "additionalProperties"].map(|key| (key, &theirs[key], &ours[key]));
    for (name, theirs, ours) in named.chain(inner) {
        let path = format!("{path}.{name}");
        let is_implied = path.matches('.').count() == 1 && !["spec", "status"].contains(&name);
        match ours {
            _ if theirs.is_null() || is_implied => {}
            Value::Null if open => {}
            Value::Null => found.push(format!("{path}: dropped")),
            _ => stricter(&path, theirs, ours, found),
        }
    }
}

fn compared(theirs: &Value, ours: &Value) -> Vec<String> {
    let (kind, mut found) = (text(&ours["spec"]["names"]["kind"]), Vec::new());
    let [a, b] = [theirs, ours].map(|crd| crd.pointer(ROOT).unwrap());
    stricter(kind, a, b, &mut found);
    for pointer in [
        "/scope",
        "/names/plural",
        "/names/shortNames",
        "/versions/0/name",
        "/versions/0/subresources",
    ] {
        let [a, b] = [theirs, ours].map(|crd| crd["spec"].pointer(pointer));
        if a.is_some() && a != b {
            found.push(format!("{kind}: {pointer}"));
        }
    }
    found
}

#[test]
fn what_the_crds_in_the_upstream_folder_accept_is_accepted_and_kept() -> Result<()> {
    let mut found = Vec::new();
    for crd in [ours("hub"), ours("east")].concat() {
        found.extend(compared(&theirs(&crd)?, &crd));
    }
    assert_eq!(found, [""; 0]);
    Ok(())
}

#[test]
fn the_comparison_finds_a_dropped_field_and_each_stricter_rule() {
    let mut all = ours("hub").into_iter();
    let crd = all
        .find(|crd| crd["spec"]["names"]["kind"] == DRPC)
        .unwrap();
    let mut strict = without(crd.clone(), &["lastKubeObjectProtectionTime"]);
    let root = strict.pointer_mut(ROOT).unwrap();
    root["required"] = json!(["spec"]);
    root["properties"]["status"]["properties"]["phase"]["enum"] = json!(["Deployed"]);
    root["properties"]["spec"]["properties"]["protectedNamespaces"]["items"]["maxLength"] =
        json!(1);
    let mut found = compared(&crd, &strict);
    found.sort();
    let expected = [
        ".spec.protectedNamespaces.items: maxLength 1",
        ".status.lastKubeObjectProtectionTime: dropped",
        ".status.phase: enum",
        ": requires \"spec\"",
    ];
    assert_eq!(found, expected.map(|rest| format!("{DRPC}{rest}")));
}

/// No operator writes anything for a minute.
async fn is_quiet(user: &CheckedUser) {
    pass(20).await;
    let marks = CLUSTERS.map(|cluster| user.lab.cluster(cluster).server.mark());
    pass(60).await;
    for (cluster, mark) in CLUSTERS.into_iter().zip(marks) {
        let mut writes = user.lab.cluster(cluster).server.writes_since(mark);
        let harmless = ["leases", "selfsubjectrulesreviews"];
        writes.retain(|it| it.user.contains(NAMESPACE) && !harmless.contains(&&*it.resource));
        assert!(writes.is_empty(), "{cluster}: {writes:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_crd_that_lacks_a_field_and_an_object_without_a_spec_are_named() -> Result<()> {
    let (user, apps) = (registered(Transport::Ocm).await?, [App::of("shop", VOLUME)]);
    let app = &apps[0];
    let lacking = async |cluster: &str, fields: &[&str]| {
        install(
            &user,
            cluster,
            ours(cluster)
                .into_iter()
                .map(|crd| as_ramendrs(without(crd, fields))),
        )
        .await
    };
    lacking("hub", &["primary"]).await?;
    for site in SITES {
        lacking(site, &["observedEpoch"]).await?;
    }
    user.deploy(app).await?;
    user.apply("hub", &app.drpc()).await?;
    let why = [
        "CRD drplacementcontrols.ramendr.openshift.io lacks status.primary",
        "-f charts/ramen-hub/crds",
    ];
    user.hears(app, "Protected", "False", &why).await?;
    is_quiet(&user).await;
    assert!(user.vrg("east", app).await?.is_null());

    lacking("hub", &[]).await?;
    let why = [
        "CRD volumereplicationgroups.ramendr.openshift.io lacks status.observedEpoch",
        "-f charts/ramen-dr-cluster/crds",
    ];
    user.hears(app, "Protected", "False", &why).await?;
    assert!(user.objects("east", VR, "").list("").await?.is_empty());

    // Nothing is missing in east's, and west's operator replaces its own.
    lacking("east", &[]).await?;
    let own = ours("west").into_iter();
    install(
        &user,
        "west",
        own.map(|crd| without(crd, &["observedEpoch"])),
    )
    .await?;
    user.settled(&apps, "Deployed").await?;
    for site in SITES {
        let vrg = user.vrg(site, app).await?;
        assert!(condition(&vrg, "CRDCurrent").is_null(), "{vrg}");
        let crds = user.objects(site, CRD, "");
        let crd = crds
            .get("volumereplicationgroups.ramendr.openshift.io")
            .await?;
        assert_eq!(is_ramendrs(&crd), site == "east");
    }
    is_quiet(&user).await;

    let empty = json!({ "metadata": { "name": "empty" } });
    user.objects("hub", "DRPolicy", "")
        .create(empty.clone())
        .await?;
    user.objects("hub", DRPC, &app.namespace)
        .create(empty)
        .await?;
    for kind in ["DRPolicy", DRPC] {
        let event = eventually("the event", async || {
            let events = user.objects("hub", "Event", "").list("").await?;
            Ok(events.into_iter().find(|event| {
                event["reason"] == "Unreadable" && event["involvedObject"]["kind"] == kind
            }))
        });
        assert!(text(&event.await?["message"]).contains("missing field `spec`"));
    }
    let policies = user.objects("hub", "DRPolicy", "");
    policies.create(json!({ "metadata": { "name": "later" }, "spec": { "drClusters": SITES, "schedulingInterval": "5m" } })).await?;
    user.until(policies, "later", |policy| {
        tells(policy, "Validated", "True", &[])
    })
    .await?;
    user.fail_over(&apps, "west").await
}

#[tokio::test(start_paused = true)]
async fn an_outdated_role_is_named_and_holds_up_no_failover() -> Result<()> {
    let (user, apps) = (
        registered(Transport::Direct).await?,
        [App::of("shop", VOLUME)],
    );
    user.protect(&apps).await?;
    let roles = user.objects("west", "ClusterRole", "");
    let rules = roles.get("ramen-hub-access").await?["rules"].take();
    let granted =
        items(&rules).map(|it| items(&it["resources"]).count() * items(&it["verbs"]).count());
    let checked = access::GRANTED.map(|(_, verbs)| verbs.len());
    assert_eq!(granted.sum::<usize>(), checked.iter().sum::<usize>());
    let clusters = || user.objects("hub", "DRCluster", "");
    let is_complete = |cluster: &Value| condition(cluster, "PermissionsComplete").is_null();
    assert!(is_complete(&clusters().get("west").await?));

    let mut outdated = rules.clone();
    outdated[1]["verbs"] = json!(["get", "create"]);
    roles
        .patch("ramen-hub-access", json!({ "rules": outdated }))
        .await?;
    user.set_operator("hub", false).await?;
    user.set_operator("hub", true).await?;
    let why = [
        "may not patch namespaces",
        "Run: kubectl dr install ramen --site west",
    ];
    user.until(clusters(), "west", |it| {
        tells(it, "PermissionsComplete", "False", &why)
    })
    .await?;
    user.fail_over(&apps, "west").await?;

    roles
        .patch("ramen-hub-access", json!({ "rules": rules }))
        .await?;
    user.until(clusters(), "west", is_complete).await.map(drop)
}

#[tokio::test(start_paused = true)]
async fn a_crd_of_tests_that_cannot_be_applied_holds_up_no_failover() -> Result<()> {
    let (user, apps) = (registered(Transport::Ocm).await?, [App::of("shop", VOLUME)]);
    user.protect(&apps).await?;
    user.set_operator("hub", false).await?;
    let roles = user.objects("hub", "ClusterRole", "");
    let rules = roles.get("ramen-hub").await?["rules"].take();
    let trimmed = Vec::from_iter(items(&rules).filter(|it| it["resourceNames"].is_null()));
    roles
        .patch("ramen-hub", json!({ "rules": trimmed }))
        .await?;
    let tests = ours("hub").into_iter();
    let tests = tests.filter(|crd| crd["spec"]["names"]["kind"] == "DRTest");
    install(&user, "hub", tests.map(|crd| without(crd, &["phase"]))).await?;
    user.set_operator("hub", true).await?;
    user.hears(&apps[0], "CRDCurrent", "False", &["drtests", "forbidden"])
        .await?;
    user.fail_over(&apps, "west").await?;

    roles.patch("ramen-hub", json!({ "rules": rules })).await?;
    user.until_drpc(&apps[0], |drpc| condition(drpc, "CRDCurrent").is_null())
        .await?;
    let refused = user.ramen.oracle.take_violations();
    assert!(
        refused.iter().all(|it| it.contains("/drtests.")),
        "{refused:?}"
    );
    Ok(())
}
