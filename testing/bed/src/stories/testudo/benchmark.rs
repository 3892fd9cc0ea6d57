//! Measures a sync and a lossless failover at two sizes, ten times apart, each after 1 % of the data has changed.

use serde_json::json;

use super::user::{self, command, operate, protected_on};
use super::{nothing_was_lost, timing};
use crate::layout::Cluster::{self, East, West};

/// About the size of the example's database.
const SMALL_KIB: u32 = 25 << 10;
const LARGE_KIB: u32 = 10 * SMALL_KIB;

/// Writes data that does not compress into a file of the database's volume, over its beginning.
async fn write(site: Cluster, kib: u32) -> anyhow::Result<()> {
    command(&format!(
        "kubectl --context {} -n shop exec db-0 -c postgres -- \
         dd if=/dev/urandom of=/volume/filler bs=256K count={} iflag=fullblock conv=notrunc,fsync",
        site.name(),
        kib / 256
    ))
    .await
    .map(drop)
}

/// `turns` has each site that has served, and last the failover's target.
async fn measure(kib: u32, source: Cluster, turns: &[Cluster]) -> anyhow::Result<()> {
    write(source, kib / 100).await?;
    timing::sync(&operate("synconce").await?).await?;
    protected_on(source).await?;
    write(source, kib / 100).await?;
    let failover = user::operate_with("failover", json!({})).await?;
    nothing_was_lost(&failover, source.peer(), turns).await?;
    timing::downtime(&failover, source.peer()).await
}

pub async fn small() -> anyhow::Result<()> {
    measure(SMALL_KIB, East, &[East, West]).await
}

pub async fn grow() -> anyhow::Result<()> {
    write(West, LARGE_KIB - SMALL_KIB).await?;
    super::reprotect().await?;
    timing::print_last_runs().await
}

pub async fn large() -> anyhow::Result<()> {
    measure(LARGE_KIB, West, &[East, West, East]).await
}
