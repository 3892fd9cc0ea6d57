//! Velero with KubeVirt's plugin, as the backup tool of a site with VMs. CSI snapshots need no node agent, so it runs
//! beside the control plane.

use std::fs;

use crate::api::Api;
use crate::layout::{self, Cluster, STORE, STORE_KEYS};
use crate::peers::{self, Peers, VELERO_PLUGINS};
use crate::shell::{progress, quote, until, user};
use crate::{clusters, crds, daemons, packages};

/// Checks the peers, and fetches MinIO: the story has no route out.
pub async fn prepare() -> anyhow::Result<()> {
    peers::velero_for_vms()?;
    fs::create_dir_all(layout::packages())?;
    packages::minio().await.map(drop)
}

/// Starts the store and Velero, unless they run, and waits until Velero reaches the store.
pub async fn start(site: Cluster) -> anyhow::Result<()> {
    let [peers, minio, upstream, state] = [
        &peers::velero_for_vms()?,
        &packages::minio().await?,
        Peers::from_environment()?.upstream_crds()?,
        &layout::state(),
    ]
    .map(quote);
    let kubectl = format!("kubectl --context {} --namespace velero", site.name());
    user(&format!(
        "ln -sf {minio}/minio {peers}/velero {state}/bin
        mkdir -p {state}/plugins && ln -sf {peers}/{{{}}} {state}/plugins
        {kubectl} apply --server-side -f {upstream}/velero",
        VELERO_PLUGINS.join(",")
    ))
    .await?;
    crds::complete(&Api::new(site, "admin").await?, &[]).await?;
    user(&format!(
        "sed 's/@STORE/{STORE}/' testing/bed/files/velero.yaml | {kubectl} apply -f -"
    ))
    .await?;

    if !daemons::is_started(Cluster::Hub, "minio") {
        clusters::start_store()?;
    }
    let [access, secret] = STORE_KEYS;
    let bucket = format!(
        "s3() {{
            curl --silent --show-error --fail --aws-sigv4 aws:amz:us-east-1:s3 --user {access}:{secret} \
                --header 'x-amz-content-sha256: UNSIGNED-PAYLOAD' \"$@\" http://{STORE}/backups
        }}
        s3 --head || s3 --request PUT"
    );
    until("the bucket", async || user(&bucket).await).await?;

    if !daemons::is_started(site, "velero") {
        // The plugins are processes of their own, and take the cluster from the environment.
        let server = format!(
            "KUBECONFIG=$PWD/admin.kubeconfig TMPDIR=$PWD/tmp AWS_ACCESS_KEY_ID={access} AWS_SECRET_ACCESS_KEY={secret}
             velero server --namespace velero --features EnableCSI --plugin-dir ../plugins
             --metrics-address {}:8085 --profiler-address=",
            site.loopback()
        );
        daemons::start(site, "velero", &server)?;
    }
    user(&format!(
        "{kubectl} wait backupstoragelocation/default --for jsonpath={{.status.phase}}=Available --timeout 5m"
    ))
    .await?;
    let version = user("velero version --client-only | awk '/Version:/ { print $2 }'").await?;
    progress(&format!(
        "  ok  Velero {version} runs with KubeVirt's plugin, and reaches MinIO"
    ));
    Ok(())
}
