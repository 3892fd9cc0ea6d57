//! The operators are removed after their objects, in the order of `kubectl dr uninstall`.

use anyhow::Result;
use farshore_chart::{Chart, Release};
use farshore_lab::objects::{is_deleting, name_of, text, uid_of};
use farshore_lab::scenario::assert_no_restarts;
use farshore_ramen_lab::{App, NAMESPACE, SITES, Transport, classes};
use serde_json::{Value, json};

use super::steps::{on_both_transports, registered};
use super::volsync::with_volsync;
use super::{CheckedUser, pass};

on_both_transports!(applications_keep_running_where_they_are);

/// The UIDs of an application's pods and claims that are not being deleted.
async fn parts(user: &CheckedUser, app: &App, site: &str) -> Result<Vec<String>> {
    let mut all = Vec::new();
    for kind in ["Pod", "PersistentVolumeClaim"] {
        let found = user
            .objects(site, kind, app.site_namespace())
            .list("")
            .await?;
        let staying = found.iter().filter(|it| !is_deleting(it));
        all.extend(staying.map(|it| uid_of(it).to_owned()));
    }
    Ok(all)
}

/// What `helm uninstall` does.
async fn uninstall(user: &CheckedUser, cluster: &str, chart: &str, values: Value) -> Result<()> {
    user.set_operator(cluster, false).await?;
    let release = Release {
        name: chart.into(),
        namespace: NAMESPACE.into(),
    };
    for manifest in Chart::embedded(chart)?
        .with_registry("farshore")
        .render(&release, &values)?
    {
        // Helm leaves these.
        if manifest["kind"] != "CustomResourceDefinition" {
            let objects = user.objects(cluster, text(&manifest["kind"]), NAMESPACE);
            objects.delete(name_of(&manifest)).await?;
        }
    }
    Ok(())
}

async fn unregister(user: &CheckedUser) -> Result<()> {
    for kind in ["DRPolicy", "DRCluster"] {
        let objects = user.objects("hub", kind, "");
        for object in objects.list("").await? {
            objects.delete(name_of(&object)).await?;
            user.until(objects.clone(), name_of(&object), Value::is_null)
                .await?;
        }
    }
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn the_work_with_the_key_of_volsync_goes_with_its_drcluster() -> Result<()> {
    const WORK: &str = "ramen-volsync-key-secret-mw";
    let user = with_volsync(Transport::Ocm).await?;
    let apps = [App::of("shop", classes::SNAPSHOTS)];
    user.protect(&apps).await?;
    user.disable(&apps).await?;
    let works = SITES.map(|site| user.objects("hub", "ManifestWork", site));
    for of_site in &works {
        assert_eq!(name_of(&of_site.get(WORK).await?), WORK);
    }
    unregister(&user).await?;
    for of_site in works {
        user.until(of_site, WORK, Value::is_null).await?;
    }
    Ok(())
}

async fn applications_keep_running_where_they_are(transport: Transport) -> Result<()> {
    let user = registered(transport).await?;
    let apps = [App::global("stays"), App::of("moved", classes::VOLUME)];
    user.protect(&apps).await?;
    user.relocate(&apps[1..], "west").await?;
    let places = Vec::from_iter(apps.iter().zip(SITES));
    let mut before = Vec::new();
    for (app, site) in &places {
        before.push(parts(&user, app, site).await?);
    }

    user.disable(&apps).await?;
    unregister(&user).await?;
    let direct = transport == Transport::Direct;
    let transport = if direct { "direct" } else { "ocm" };
    uninstall(&user, "hub", "ramen-hub", json!({ "transport": transport })).await?;
    for site in SITES {
        uninstall(
            &user,
            site,
            "ramen-dr-cluster",
            json!({ "directAccess": direct }),
        )
        .await?;
    }

    let written = |app, site| user.records(site, app).map(|records| records.count());
    let counts = Vec::from_iter(places.iter().map(|(app, site)| written(app, site)));
    pass(120).await;
    for (n, (app, site)) in places.iter().enumerate() {
        assert_eq!(parts(&user, app, site).await?, before[n]);
        assert_eq!(before[n].len(), 2);
        assert!(
            written(app, site) > counts[n],
            "{} no longer writes",
            app.name
        );
        user.are_released(&apps[n..=n], site).await?;
    }
    assert_no_restarts(&user.lab, &SITES).await?;
    user.are_clean(&SITES).await?;
    // No operator is left that would remove their finalizers.
    for (cluster, kind) in [
        ("hub", "DRGlobalGroup"),
        ("east", "DRClusterConfig"),
        ("west", "DRClusterConfig"),
    ] {
        assert_eq!(
            user.objects(cluster, kind, "").list("").await?,
            [Value::Null; 0]
        );
    }
    Ok(())
}
