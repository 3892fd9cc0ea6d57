//! The object stores: other tools' keys, and what is said of a profile that does not work.

use anyhow::Result;
use farshore_lab::lab::secret;
use farshore_lab::objects::text;
use farshore_ramen_lab::classes::VOLUME;
use farshore_ramen_lab::{App, BUCKET, NAMESPACE, SITES, Transport};
use serde_json::{Value, json};

use super::steps::*;

const CONFIG: &str = "ramen-hub-operator-config";
const KEY: &str = "ramen_manager_config.yaml";

/// The keys around the profiles, in the forms that RamenDR's installers write.
const AROUND: &str = "\
apiVersion: ramendr.openshift.io/v1alpha1
kind: RamenConfig
health:
  healthProbeBindAddress: :8081
metrics: {}
leaderElection:
  leaseDuration: 0s
  resourceLock: \"\"
maxConcurrentReconciles: 50
multiNamespace:
  FeatureEnabled: true
kubeObjectProtection: {}
volSync:
  disabled: False
ramenOpsNamespace:
s3StoreProfiles:
- s3ProfileName: unused
  s3SecretRef: {}
";

#[tokio::test(start_paused = true)]
async fn other_keys_stay_and_each_fault_of_a_profile_names_its_field() -> Result<()> {
    let (user, apps) = (registered(Transport::Ocm).await?, [App::of("shop", VOLUME)]);
    let foreign = [
        "kube-objects/0/velero/backups/first/first.tar.gz",
        "notes.txt",
        "v1.Secret/shop-ns/a",
    ];
    let foreign = foreign.map(|key| format!("shop-ns/shop/{key}"));
    for site in SITES {
        for key in &foreign {
            user.ramen.store(site).put(BUCKET, key, "the only copy");
        }
    }
    user.protect(&apps).await?;
    user.disable(&apps).await?;
    for site in SITES {
        assert_eq!(user.keys(site), foreign);
    }

    let maps = user.objects("hub", "ConfigMap", NAMESPACE);
    let config: Value = serde_saphyr::from_str(text(&maps.get(CONFIG).await?["data"][KEY]))?;
    let good = &config["s3StoreProfiles"][0];
    let endpoint = text(&good["s3CompatibleEndpoint"]);
    let keys = json!({ "AWS_ACCESS_KEY_ID": "stranger", "AWS_SECRET_ACCESS_KEY": "hunter2" });
    user.apply("hub", &secret(NAMESPACE, "wrong", keys)).await?;
    user.apply(
        "hub",
        &secret(NAMESPACE, "half", json!({ "AWS_ACCESS_KEY_ID": "a" })),
    )
    .await?;
    let named = |name: &str| json!({ "s3SecretRef": { "name": name } });
    let cases: [(Value, &[&str]); 9] = [
        (json!({ "s3ProfileName": "other" }), &["s3StoreProfiles"]),
        (
            named("none"),
            &["Secret ramen-system/none does not exist", "s3SecretRef"],
        ),
        (
            named("half"),
            &["Secret ramen-system/half has no key AWS_SECRET_ACCESS_KEY"],
        ),
        (
            named("wrong"),
            &[
                endpoint,
                "(InvalidAccessKeyId)",
                "Secret ramen-system/wrong",
            ],
        ),
        (
            json!({ "s3Bucket": "none" }),
            &[endpoint, "bucket none", "s3Bucket"],
        ),
        (json!({ "s3Bucket": "" }), &["s3Bucket is not set"]),
        (
            json!({ "s3CompatibleEndpoint": "" }),
            &["s3CompatibleEndpoint is not set"],
        ),
        (
            json!({ "s3CompatibleEndpoint": "ftp://me:hunter2@store" }),
            &["check s3CompatibleEndpoint"],
        ),
        (json!({}), &[]),
    ];
    for (change, told) in cases {
        let profile = farshore_chart::merged(good, &change);
        maps.patch(
            CONFIG,
            json!({ "data": { KEY: format!("{AROUND}- {profile}\n") } }),
        )
        .await?;
        let cluster = user.until(
            user.objects("hub", "DRCluster", ""),
            "east",
            |cluster| match told {
                [] => tells(cluster, "Validated", "True", &[]),
                _ => tells(
                    cluster,
                    "Validated",
                    "False",
                    &[&["S3 profile s3-east"], told].concat(),
                ),
            },
        );
        let cluster = cluster.await?;
        println!("{:?}", said(&cluster, "Validated"));
        assert!(!cluster.to_string().contains("hunter2"), "{cluster}");
    }
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_refused_upload_is_reported_and_a_bucket_with_object_lock_is_filled() -> Result<()> {
    let (user, app) = (registered(Transport::Ocm).await?, App::of("shop", VOLUME));
    let store = user.ramen.store("west");
    store.lock_bucket(BUCKET);
    store.set_read_only(true);
    user.deploy(&app).await?;
    user.apply("hub", &app.drpc()).await?;
    user.hears(&app, "Protected", "False", &["s3-west", "AccessDenied"])
        .await?;
    store.set_read_only(false);
    user.hears(&app, "Protected", "True", &[]).await?;
    assert_eq!(user.keys("west"), user.keys("east"));
    Ok(())
}
