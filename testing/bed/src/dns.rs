//! The zone example.com: BIND serves it, and the hub's external-dns changes it. Both run outside the nodes.

use std::fs;
use std::net::Ipv4Addr;

use anyhow::Context;

use crate::layout::{self, Cluster::Hub, GATEWAY};
use crate::shell::{quote, user};
use crate::{daemons, packages, peers};

/// The address of BIND, which belongs to no cluster.
pub const SERVER: &str = GATEWAY;
/// The TSIG key of external-dns. It is valid only on the bed.
const SECRET: &str = "dGhlLWJlZHMta2V5LWZvci1leHRlcm5hbC1kbnMhISE=";

/// Checks the peers, and fetches BIND: the story has no route out.
pub async fn prepare() -> anyhow::Result<()> {
    peers::external_dns()?;
    fs::create_dir_all(layout::packages())?;
    packages::bind().await.map(drop)
}

/// Starts BIND with these records, unless it runs.
pub async fn start_server(records: &str) -> anyhow::Result<()> {
    let folder = layout::state().join("bind");
    // BIND's journal would not match a zone that is written again.
    if !folder.exists() {
        let fill = |text: &str| text.replace("@SERVER", SERVER).replace("@SECRET", SECRET);
        let zone = fill(include_str!("../files/dns/example.com.zone")) + records;
        let configuration = fill(include_str!("../files/dns/named.conf"));
        fs::create_dir(&folder)?;
        fs::write(folder.join("example.com.zone"), zone)?;
        fs::write(folder.join("named.conf"), configuration)?;
    }
    let [root, folder] = [&packages::bind().await?, &folder].map(|path| quote(path));
    let named = format!(
        r#"unshare --mount sh -c 'mount --bind "$1" "$0/var/cache/bind" &&
           exec chroot "$0" named -4 -g -n 1 -c /var/cache/bind/named.conf' {root} {folder}"#
    );
    daemons::start_independent("named", &named)
}

/// Starts external-dns with the manual's flags, unless it runs. It loses power with the hub.
pub async fn start_external_dns() -> anyhow::Result<()> {
    if daemons::is_started(Hub, "external-dns") {
        return Ok(());
    }
    let peers = quote(&peers::external_dns()?);
    user(&format!(
        "kubectl --context hub apply --server-side -f {peers}/external-dns-crd.yaml"
    ))
    .await?;
    let command = format!(
        "{peers}/external-dns --source=crd --policy=upsert-only --events --txt-owner-id=farshore --rfc2136-axfr
         --provider=rfc2136 --rfc2136-host={SERVER} --rfc2136-port=53 --rfc2136-zone=example.com
         --rfc2136-tsig-keyname=external-dns --rfc2136-tsig-secret-alg=hmac-sha256 --rfc2136-tsig-secret={SECRET}
         --kubeconfig=admin.kubeconfig --metrics-address={}:7979",
        Hub.loopback()
    );
    daemons::start(Hub, "external-dns", &command)
}

/// Asks BIND for the name's address.
///
/// # Errors
/// Unless it has exactly one.
pub async fn resolve(name: &str) -> anyhow::Result<Ipv4Addr> {
    let root = quote(&packages::bind().await?);
    let answer = user(&format!("chroot {root} dig +short @{SERVER} {name} A")).await?;
    answer
        .parse()
        .with_context(|| format!("BIND has {answer:?} for {name}"))
}
