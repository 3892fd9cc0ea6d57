//! What the API server says, and kubectl prints, about objects that it accepts.

use farshore_testudo_api::API_VERSION;

use super::*;

#[tokio::test(start_paused = true)]
async fn plain_credentials_and_deprecated_kinds_are_accepted_with_a_warning() -> Result<()> {
    let user = lab().await?;
    let store = |keys| {
        farshore_chart::merged(
            &json!({"storageType": "S3", "endpoint": "https://s3", "region": "r", "bucket": "bucket"}),
            &keys,
        )
    };
    let policy = |schedule| json!({"type": "DataSync", "state": "Enabled", "schedule": schedule});
    #[rustfmt::skip]
    let cases = [
        ("Cluster", "clusters", json!({"kubeConfig": "hunter22"}), Some("set kubeConfigSecretRef")),
        ("Cluster", "clusters", json!({"endpoint": "https://east", "token": "hunter22"}), Some("set kubeConfigSecretRef")),
        ("Cluster", "clusters", json!({"kubeConfigSecretRef": {"name": "s"}}), None),
        ("StorageRepository", "storagerepositories", store(json!({"accessKey": "a", "secretKey": "hunter22"})), Some("set credentialSecretRef")),
        ("StorageRepository", "storagerepositories", store(json!({"credentialSecretRef": {"name": "s"}})), None),
        ("DisasterPolicy", "disasterpolicies", policy("*/90 * * * *"), Some("@every 90m")),
        ("DisasterPolicy", "disasterpolicies", policy("TZ=UTC 0 */36 * * *"), Some("@every 90m")),
        ("DisasterPolicy", "disasterpolicies", policy("TZ=UTC */30 */24 * * *"), None),
        ("DisasterPolicy", "disasterpolicies", policy("@every 90m"), None),
        ("BackupPolicy", "backuppolicies", json!({"schedule": "* * * * *"}), Some("BackupPolicy is deprecated")),
        ("DisasterBackup", "disasterbackups", json!({"disasterConfig": "c"}), Some("DisasterBackup is deprecated")),
        ("DisasterJob", "disasterjobs", json!({"disasterBackup": "b"}), Some("DisasterJob is deprecated")),
    ];
    for (kind, plural, spec, expected) in cases {
        let scope = if kind == "Cluster" {
            ""
        } else {
            "/namespaces/disaster-system"
        };
        let object = json!({"apiVersion": API_VERSION, "kind": kind, "metadata": {"name": "x"}, "spec": spec});
        let request =
            http::Request::post(format!("/apis/{API_VERSION}{scope}/{plural}?dryRun=All"))
                .header("content-type", "application/json")
                .body(object.to_string().into_bytes().into())?;
        let answer = user.lab.cluster("hub").admin.send(request).await?;
        assert_eq!(answer.status(), 201, "{object}");
        let warnings = Vec::from_iter(answer.headers().get_all("warning"));
        let said = format!("{warnings:?}");
        assert!(
            warnings.len() == expected.iter().len()
                && said.contains(expected.unwrap_or_default())
                && !said.contains("hunter22"),
            "{object}: {said}"
        );
    }

    #[rustfmt::skip]
    let sites = [
        (json!({"storageClasses": {"a": "gp3", "b": "gp3"}}), Some("only one key")),
        (json!({"registries": {"a": "https://east.example"}}), Some("spec.site.registries")),
        (json!({"registries": {"a": "east.example:5000/shop", "b": "east.example"}}), None),
    ];
    for (site, expected) in sites {
        let changed = user.change("Cluster", "east", json!({"site": site})).await;
        match (changed, expected) {
            (Ok(_), None) => {}
            (Err(why), Some(words)) if format!("{why:?}").contains(words) => {}
            (changed, _) => panic!("{site}: {changed:?}"),
        }
    }
    Ok(())
}
