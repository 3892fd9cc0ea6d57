//! The VolumeGroupReplicationContent of a csi-addons group, on its way through the store to the other cluster.

use anyhow::{Context, Result};
use farshore_lab::objects::name_of;
use farshore_ramen_lab::classes::GROUP;
use farshore_ramen_lab::{App, BUCKET, Transport, VGR};
use flate2::{Compression, read::GzDecoder, write::GzEncoder};
use serde_json::{Value, json};

use super::steps::*;

const CONTENT: &str = "VolumeGroupReplicationContent";
const REFERENCE: &str = "volumeGroupReplicationRef";

#[tokio::test(start_paused = true)]
async fn a_stored_reference_is_dropped() -> Result<()> {
    let user = registered(Transport::Ocm).await?;
    let apps = [App::of("shop", GROUP)];
    user.protect(&apps).await?;
    user.fault("east down").await?;

    let keys = user.keys("west");
    let key = keys.iter().find(|key| key.contains(CONTENT));
    let key = key.context("the content is not stored")?;
    let store = user.ramen.store("west");
    let mut content: Value =
        serde_json::from_reader(GzDecoder::new(&*store.object(BUCKET, key).unwrap()))?;
    // RamenDR's operator needs it.
    assert_eq!(
        content["spec"][REFERENCE]["namespace"], "shop-ns",
        "{content}"
    );
    content["spec"][REFERENCE] =
        json!({ "kind": VGR, "namespace": "shop-ns", "name": "vgr-shop-group-shop" });
    let mut packed = GzEncoder::new(Vec::new(), Compression::fast());
    serde_json::to_writer(&mut packed, &content)?;
    store.put(BUCKET, key, packed.finish()?);

    user.fail_over(&apps, "west").await?;
    let group = &user.objects("west", VGR, "shop-ns").list("").await?[0];
    let contents = user.objects("west", CONTENT, "");
    let restored = contents.get(name_of(&content)).await?;
    assert_eq!(restored["spec"][REFERENCE]["uid"], uid(group), "{restored}");
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn the_api_error_for_a_refused_content_is_shown_on_the_hub() -> Result<()> {
    let user = registered(Transport::Ocm).await?;
    let apps = [App::of("shop", GROUP)];
    user.protect(&apps).await?;
    let crds = user.objects("west", "CustomResourceDefinition", "");
    let name = "volumegroupreplicationcontents.replication.storage.openshift.io";
    let lenient = crds.get(name).await?["spec"].take();
    let mut strict = lenient.clone();
    strict["versions"][0]["schema"]["openAPIV3Schema"]["properties"]["spec"]["x-kubernetes-validations"] = json!([{ "rule": "self.provisioner == 'another'", "message": "the driver is not allowed here" }]);
    crds.patch(name, json!({ "spec": strict })).await?;

    user.ask(&apps[0], "Failover", "west").await?;
    let why = [
        "VolumeGroupReplicationContent vgrcontent-",
        "the driver is not allowed here",
    ];
    user.hears(&apps[0], "Available", "False", &why).await?;

    crds.patch(name, json!({ "spec": lenient })).await?;
    user.fail_over(&apps, "west").await
}
