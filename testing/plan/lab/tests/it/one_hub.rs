//! One identity and one epoch for all engines and plans, starting from the copies that a release has recorded.

#![allow(clippy::unwrap_used, reason = "a test fails where it unwraps")]

use std::collections::BTreeMap;

use anyhow::{Result, ensure};
use farshore_common::hub::{EPOCH, NOT_RECOVERED, portable};
use farshore_lab::lab::namespace;
use farshore_lab::objects::{annotation, condition, label, name_of, namespace_of, text, uid_of};
use farshore_lab::recording::Recording;
use farshore_lab::scenario::pass;
use farshore_lab::wait::eventually;
use farshore_plan_api::run::Phase;
use farshore_plan_api::{AUTHOR, COPY};
use farshore_plan_lab::pgctl::pgctl;
use farshore_plan_lab::plans::Planner;
use farshore_plan_lab::released::{self, each_state, hub_of};
use farshore_plan_lab::workloads::places;
use farshore_plan_lab::{CombinedLab, hub};
use farshore_ramen_api as ramen;
use farshore_ramen_api::hub_copy::HubCopy;
use farshore_site_recovery_api::zone_settings::annotations::{CLAIM_EPOCH, HUB_COPY};
use farshore_testudo_api as testudo;
use serde_json::{Value, json};

/// The hub's objects that report on a copy.
const REPORTERS: [&str; 3] = ["Cluster", "DRCluster", "RecoveryPlan"];

/// Each copy on west and of west in a bucket that outlasts east, by engine and place.
fn copies(state: &Recording) -> BTreeMap<(&'static str, String), Value> {
    let mut all = BTreeMap::new();
    let stored = state
        .below("stores")
        .into_iter()
        .filter(|(key, _)| key.contains("_hub/west/") && !key.starts_with("s3-east"));
    let stored = Vec::from_iter(
        stored.map(|(key, file)| (key, serde_json::from_str::<Value>(text(file)).unwrap())),
    );
    let on_site = state.below("west/api").into_iter();
    for (key, object) in on_site.chain(stored.iter().map(|(key, object)| (*key, object))) {
        let parsed = |text: &str| serde_json::from_str(text).ok();
        let copy = match text(&object["kind"]) {
            "DRClusterConfig" => (
                "Ramen",
                ramen::hub_copy::SLOT.read(object).map(|it| it.content),
            ),
            "Namespace" => ("zone", parsed(annotation(object, HUB_COPY))),
            "ConfigMap" if !label(object, COPY).is_empty() => {
                ("plans", parsed(text(&object["data"]["plan.json"])))
            }
            "ConfigMap" => ("Testudo", parsed(text(&object["data"]["copy"]))),
            _ => continue,
        };
        all.extend(copy.1.map(|content| ((copy.0, key.to_owned()), content)));
    }
    all
}

/// Waits until every copy of west names this cluster as its writer, and returns that hub's epoch.
async fn adopted_by(lab: &CombinedLab, hub: &str) -> Result<i64> {
    let system = lab
        .lab
        .objects(hub, "Namespace", "")
        .get("kube-system")
        .await?;
    pass(90).await;
    let all = copies(&lab.lab.record()?);
    ensure!(all.len() >= 7, "{:?}", all.keys());
    for (place, copy) in all {
        ensure!(
            copy["hub"] == uid_of(&system),
            "{place:?} is of {}",
            copy["hub"]
        );
    }
    let record = lab
        .lab
        .objects(hub, "Lease", "kube-system")
        .get("farshore-hub")
        .await?;
    Ok(annotation(&record, EPOCH).parse()?)
}

async fn copied(lab: &CombinedLab, hub: &str, kind: &str) -> Result<Value> {
    let all = lab.lab.objects(hub, kind, "").list("").await?;
    let own = all
        .iter()
        .find(|it| ["west", "shop"].contains(&name_of(it)));
    Ok(condition(own.unwrap_or(&Value::Null), "Copied").clone())
}

async fn recover(lab: &CombinedLab) -> Result<String> {
    pgctl(&lab.lab, "west", &["recover", "--yes", "--from", "west"]).await
}

async fn fail_over(lab: &CombinedLab) -> Result<()> {
    let planner = Planner::on(&lab.lab, "west");
    let run = planner.start("Unplanned").await?;
    planner.approve(&run, "go-live").await?;
    planner.ends(&run, Phase::Completed).await?;
    ensure!(places(lab)? == ["west"; 3]);
    lab.check_invariants()
}

#[tokio::test(start_paused = true)]
#[ignore = "an upgrade: cargo xtask verify upgrade"]
async fn an_upgraded_hub_adopts_its_copies_and_starts_at_the_highest_stored_epoch() -> Result<()> {
    for state in [each_state("ready")?, each_state("rebuilt")?].concat() {
        let (lab, hub) = (Box::pin(released::upgraded(&state)).await?, hub_of(&state));
        let keys = [
            CLAIM_EPOCH,
            testudo::hub_copy::EPOCH,
            ramen::hub_copy::EPOCH,
        ];
        let objects = state.below("west/api").into_values();
        let stored =
            objects.flat_map(|it| keys.map(|key| annotation(it, key).parse().unwrap_or(0)));
        assert_eq!(Some(adopted_by(&lab, hub).await?), stored.max());
        for kind in REPORTERS {
            assert_eq!(copied(&lab, hub, kind).await?["status"], "True", "{kind}");
        }
    }
    Ok(())
}

#[tokio::test(start_paused = true)]
#[ignore = "an upgrade: cargo xtask verify upgrade"]
async fn a_releases_copies_rebuild_a_hub_with_one_epoch() -> Result<()> {
    for state in each_state("ready")? {
        let lab = Box::pin(released::without_hub(&state)).await?;
        lab.lab.fault("east down").await?;
        let shown = recover(&lab).await?;
        for part in [
            " farshore/testudo-operator:",
            " disaster-system,",
            "Not restored: ",
        ] {
            assert!(shown.contains(part), "{shown}");
        }
        fail_over(&lab).await?;
        let epoch = adopted_by(&lab, "west").await?;
        recover(&lab).await?;
        assert_eq!(adopted_by(&lab, "west").await?, epoch);
        for (place, copy) in copies(&lab.lab.record()?) {
            assert_eq!(copy["epoch"], epoch, "{place:?}");
        }
        // The administrator has not written the plan's Jobs, and must not lend them permissions.
        let plan = Planner::on(&lab.lab, "west").plans.get("shop").await?;
        assert_eq!(annotation(&plan, AUTHOR), "");
    }
    Ok(())
}

/// Installs the operators on west, and applies the lost hub's manifests there.
async fn fill_from_git(lab: &CombinedLab, state: &Recording) -> Result<()> {
    hub::install(&lab.lab, "west", &hub::releases(lab)?).await?;
    let kinds = "Secret ProtectionZone ProtectionRequest Cluster StorageRepository DisasterPolicy DisasterConfig \
        DisasterInstance DRCluster DRPolicy RecoveryPlan";
    for object in kinds
        .split_whitespace()
        .flat_map(|kind| state.objects("hub", kind))
    {
        let mut manifest = portable(object, |_| false, |_| false);
        if object["kind"] == "Secret" {
            if ["kubeconfig", "accessKey"]
                .iter()
                .all(|key| object["data"][key].is_null())
            {
                continue;
            }
            manifest["data"] = object["data"].clone();
            lab.lab
                .apply("west", &namespace(namespace_of(object)))
                .await?;
        }
        let apply = || async { lab.lab.apply("west", &manifest).await.map(Some) };
        eventually(&format!("{} {}", object["kind"], name_of(object)), apply).await?;
    }
    pass(90).await;
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_hub_that_gitops_has_filled_leaves_each_engines_copies_alone_until_that_is_recovered()
-> Result<()> {
    for state in each_state("ready")? {
        let lab = Box::pin(released::without_hub(&state)).await?;
        lab.lab.fault("east down").await?;
        fill_from_git(&lab, &state).await?;
        let before = copies(&state);
        assert_eq!(copies(&lab.lab.record()?), before);
        for kind in REPORTERS {
            let said = copied(&lab, "west", kind).await?;
            assert_eq!(said["reason"], NOT_RECOVERED, "{kind}: {said}");
            assert!(
                text(&said["message"]).ends_with("Run: kubectl dr recover --from west"),
                "{said}"
            );
        }

        // Testudo is refused, because it cannot get a token. The others raise the hub's epoch all the same.
        let (accounts, secrets) = (
            lab.lab.objects("west", "ServiceAccount", "testudo-access"),
            lab.lab
                .objects("west", "Secret", farshore_testudo_lab::NAMESPACE),
        );
        let cluster = lab.lab.objects("west", "Cluster", "").get("west").await?;
        let name = text(&cluster["spec"]["kubeConfigSecretRef"]["name"]);
        let stored = secrets.get(name).await?;
        accounts.delete("testudo").await?;
        secrets.delete(name).await?;
        let refused = format!("{:#}", recover(&lab).await.unwrap_err());
        assert!(
            refused.contains("cannot rebuild Testudo")
                && refused
                    .lines()
                    .any(|it| it.starts_with("The hub is rebuilt") && it.contains("Ramen")),
            "{refused}"
        );
        accounts
            .create(json!({ "metadata": { "name": "testudo" } }))
            .await?;
        let token = farshore_lab::processes::account_token(
            &lab.lab.cluster("west").admin,
            "testudo-access",
            "testudo",
        )
        .await?;
        let data = json!({ "kubeconfig": lab.lab.wire.kubeconfig(&[("west", &token)])? });
        let secret = farshore_lab::lab::secret(namespace_of(&stored), name, data);
        lab.lab.apply("west", &secret).await?;
        pass(90).await;
        for (place, copy) in copies(&lab.lab.record()?) {
            assert_eq!(
                before.get(&place) == Some(&copy),
                place.0 == "Testudo",
                "{place:?}"
            );
        }
        assert_eq!(
            copied(&lab, "west", "Cluster").await?["reason"],
            NOT_RECOVERED
        );

        recover(&lab).await?;
        let config = lab
            .lab
            .objects("west", "DRClusterConfig", "")
            .get("west")
            .await?;
        assert_eq!(
            HubCopy::of(&config).map(|it| it.applications.len()),
            Some(1)
        );
        fail_over(&lab).await?;
    }
    Ok(())
}
