//! TLS on DRBD 9, with the zone controller's certificates and a real `tlshd`. It ends with west Primary.

use std::time::Duration;

use anyhow::{Result, ensure};
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use farshore_common::conditions;
use farshore_runtime::Clock;
use farshore_site_recovery_api::conditions::resource::{ENCRYPTED, TLS_READY};
use farshore_site_recovery_api::drbd::Role;
use farshore_site_recovery_api::meta::annotations::FORCE_PRIMARY;
use farshore_site_recovery_core::drbd::tls::CERTIFICATE_FOLDER;
use farshore_site_recovery_core::zone::certificate::{LIFE, RENEWAL};
use farshore_site_recovery_core::zone::replication_tls::SETTLE;
use k8s_openapi::api::core::v1::Secret;

use crate::pair::{
    acknowledged, ask, both_hold, count, cut_link, give, is_alone, numbers, read, set_link,
    settled, stop_counting,
};
use crate::site::{DISK_BYTES, Site, device};

/// What a guest writes, and the capture is searched for.
const KNOWN: &str = "known-bytes-of-the-guest";
const KNOWN_BYTES: usize = 256 << 10;
const ROOT: &str = "/tls/tlshd";

pub async fn run(east: &Site<'_>, west: &Site<'_>, kept: impl Fn(&str)) -> Result<()> {
    let mut secrets = certificates()?;
    for (site, secret) in [east, west].into_iter().zip(&secrets) {
        site.run("dmesg -c >/dev/null").await?;
        site.set_options(Some(r#"{"checkTls":true}"#)).await?;
        reports(site, TLS_READY, "drbd-utils 9.22").await?;
        install_tools(site).await?;
        reports(site, TLS_READY, "tlshd is not running").await?;
        start_tlshd(site).await?;
        reports(site, TLS_READY, "has no certificate").await?;
        mount(site, secret).await?;
        reports(site, TLS_READY, " can use TLS").await?;
    }
    ensure!(
        east.run("dmesg | grep -c ' conn[(]' || true").await? == "0",
        "the pair has disconnected"
    );
    kept(
        "tls: old tools, a missing tlshd and a missing certificate are named, without a disconnect",
    );

    let clear = known_bytes_on_the_link(east, west).await?;
    ensure!(clear > 0, "the capture lacks the known bytes");
    switch(east, west, true).await?;
    let found = known_bytes_on_the_link(east, west).await?;
    ensure!(found == 0, "the capture has the known bytes {found} times");
    kept(&format!(
        "tls: turned on under writes; the link showed the known bytes {clear} times, and now never"
    ));

    renew(east, west, &mut secrets).await?;
    kept("tls: the certificates are renewed under writes, and every reconnect on the way succeeds");
    lose_tlshd(east, west).await?;
    kept("tls: without tlshd the pair does not reconnect, and with it, it catches up");
    switch(east, west, false).await?;
    ensure!(
        known_bytes_on_the_link(east, west).await? > 0,
        "TLS is still on"
    );
    switch(east, west, true).await?;
    kept("tls: turned off and on again");
    fail_over(east, west, &secrets[0]).await?;
    kept(
        "tls: the Primary loses power under writes, nothing acknowledged is lost, and it returns encrypted",
    );
    Ok(())
}

/// The Secrets of east and west, shortly after their renewal has become due.
pub fn certificates() -> Result<[Secret; 2]> {
    let mut secrets = <[Secret; 2]>::default();
    advance(&mut secrets, LIFE - RENEWAL + SETTLE)?;
    Ok(secrets)
}

/// The zone controller's next step, so long ago.
fn advance(secrets: &mut [Secret; 2], ago: Duration) -> Result<()> {
    let now = Clock::system().now() - ago;
    let until = farshore_zone::replication_tls::advance(["east", "west"], secrets, None, now);
    until.map(drop).map_err(anyhow::Error::msg)
}

async fn reports(site: &Site<'_>, type_: &str, words: &str) -> Result<()> {
    site.until(&format!("reports {type_}: {words}"), |status| {
        conditions::get(&status.conditions, type_).is_some_and(|c| c.message.contains(words))
    })
    .await
}

/// The agent looks there first.
async fn install_tools(site: &Site<'_>) -> Result<()> {
    site.run("mkdir -p /usr/local; ln -s /tls/drbd-utils /usr/local/sbin")
        .await
        .map(drop)
}

async fn start_tlshd(site: &Site<'_>) -> Result<()> {
    site.run(&tlshd_command()).await.map(drop)
}

/// Starts `tlshd` with the configuration of the agent's image.
pub fn tlshd_command() -> String {
    let files = format!(
        r"x509.truststore=/{CERTIFICATE_FOLDER}/ca.crt\nx509.certificate=/{CERTIFICATE_FOLDER}/tls.crt\nx509.private_key=/{CERTIFICATE_FOLDER}/tls.key"
    );
    let configure = format!(
        r"mkdir -p {ROOT}/{CERTIFICATE_FOLDER}; printf '[authenticate.%s]\n{files}\n' client server >{ROOT}/etc/tlshd.conf"
    );
    format!(
        "{configure}; chroot {ROOT} /usr/sbin/tlshd --stderr >>/agent.log 2>&1 & echo $! >/tlshd.pid"
    )
}

async fn mount(site: &Site<'_>, secret: &Secret) -> Result<()> {
    for command in mount_commands(secret) {
        site.run(&command).await?;
    }
    Ok(())
}

/// What the kubelet does with the Secret.
pub fn mount_commands(secret: &Secret) -> Vec<String> {
    let files = secret.data.iter().flatten().map(|(name, content)| {
        let content = BASE64_STANDARD.encode(&content.0);
        format!("echo {content} | base64 -d >/new; chmod 600 /new; mv /new {ROOT}/{CERTIFICATE_FOLDER}/{name}")
    });
    files.collect()
}

async fn write_known_bytes(site: &Site<'_>) -> Result<()> {
    let device = device(0);
    site.run(&format!("yes {KNOWN} | head -c {KNOWN_BYTES} >/known; dd if=/known of={device} bs=256k seek=2 conv=fsync")).await.map(drop)
}

fn occurrences(capture: &[u8]) -> usize {
    let windows = capture.windows(KNOWN.len());
    windows.filter(|it| *it == KNOWN.as_bytes()).count()
}

/// How often the link shows them while `primary` writes them.
async fn known_bytes_on_the_link(primary: &Site<'_>, standby: &Site<'_>) -> Result<usize> {
    let capture = primary.capture(write_known_bytes(primary)).await?;
    ensure!(capture.len() > KNOWN_BYTES, "the capture lacks the write");
    both_hold(primary, standby, 0, &read(primary, 0).await?).await?;
    Ok(occurrences(&capture))
}

/// One side after the other, so that they meet with different settings.
async fn switch(east: &Site<'_>, west: &Site<'_>, on: bool) -> Result<()> {
    east.run("dmesg -c >/dev/null").await?;
    count(east).await?;
    for site in [west, east] {
        site.set_options(on.then_some(r#"{"tls":true}"#)).await?;
        site.until("has switched", |it| {
            conditions::is_true(&it.conditions, ENCRYPTED) == on
        })
        .await?;
        acknowledged(east, acknowledged(east, 0).await? + 10).await?;
    }
    catch_up(east, west).await?;
    let resyncs = east
        .run(r"dmesg | sed -n 's/.*will sync \([0-9]*\) KB.*/\1/p'")
        .await?;
    let is_small = |kib: &str| {
        kib.parse()
            .is_ok_and(|kib: u64| kib * 1024 < DISK_BYTES / 4)
    };
    ensure!(
        !resyncs.is_empty() && resyncs.lines().all(is_small),
        "KiB that were resynced: {resyncs}"
    );
    Ok(())
}

/// Waits for the pair to be in sync under writes, then stops the writer and compares the disks.
async fn catch_up(east: &Site<'_>, west: &Site<'_>) -> Result<()> {
    east.run("until [ $(drbdsetup status | grep -c peer-disk:UpToDate) = 2 ]; do sleep 0.5; done")
        .await?;
    stop_counting(east).await?;
    settled(east, west).await
}

async fn reconnect(east: &Site<'_>, west: &Site<'_>) -> Result<()> {
    count(east).await?;
    cut_link(east, west).await?;
    set_link(east, true).await?;
    catch_up(east, west).await
}

async fn renew(east: &Site<'_>, west: &Site<'_>, secrets: &mut [Secret; 2]) -> Result<()> {
    advance(secrets, SETTLE)?;
    mount(east, &secrets[0]).await?;
    advance(secrets, Duration::ZERO)?;
    mount(west, &secrets[1]).await?;
    reconnect(east, west).await?;
    mount(east, &secrets[0]).await?;
    // With the new CA alone, a handshake proves that both serve their new certificate.
    for site in [east, west] {
        site.run(&format!(
            "cd {ROOT}/{CERTIFICATE_FOLDER}; [ $(grep -c END ca.crt) = 2 ]; sed -i /END/q ca.crt"
        ))
        .await?;
    }
    reconnect(east, west).await
}

async fn lose_tlshd(east: &Site<'_>, west: &Site<'_>) -> Result<()> {
    const FAILURES: &str = "dmesg | grep -c 'Failed to initiate connection'";
    west.run("kill $(cat /tlshd.pid); dmesg -c >/dev/null")
        .await?;
    cut_link(east, west).await?;
    write_known_bytes(east).await?;
    let capture = east.capture(async {
        set_link(east, true).await?;
        west.run(&format!(
            "until [ $({FAILURES}) -ge 3 ]; do sleep 0.5; done"
        ))
        .await?;
        reports(west, TLS_READY, "tlshd is not running").await?;
        east.until("is alone", is_alone).await?;
        count(east).await?;
        start_tlshd(west).await?;
        catch_up(east, west).await
    });
    ensure!(
        occurrences(&capture.await?) == 0,
        "the link has shown the known bytes"
    );
    Ok(())
}

async fn fail_over(east: &Site<'_>, west: &Site<'_>, of_east: &Secret) -> Result<()> {
    count(east).await?;
    let last = acknowledged(east, 0).await?;
    east.machine.lock().await.cut_power().await?;
    west.until("is alone", is_alone).await?;
    west.annotate(FORCE_PRIMARY, Some("2")).await?;
    give(west, Role::Primary, 2).await?;
    let found = numbers(west)?;
    ensure!(
        found.iter().all(|n| *n >= last),
        "write {last} was acknowledged, and west has {found:?}"
    );
    write_known_bytes(west).await?;
    ask(east, Role::Secondary, 2).await?;
    // It boots with the old tools again, which must not bring up a device.
    east.restart().await?;
    reports(east, TLS_READY, "drbd-utils 9.22").await?;
    ensure!(
        !east.run("drbdsetup status").await?.contains("role:"),
        "a device is up without TLS"
    );
    install_tools(east).await?;
    start_tlshd(east).await?;
    mount(east, of_east).await?;
    both_hold(east, west, 1, &read(west, 1).await?).await?;
    ensure!(
        known_bytes_on_the_link(west, east).await? == 0,
        "TLS is off after the failover"
    );
    Ok(())
}
