//! An unplanned failover from a primary that is alive, with a write in flight when the link was cut.
//!
//! A check that fails leaves the pair usable, so that one run shows every fault of an agent.

use anyhow::{Result, ensure};
use farshore_site_recovery_api::drbd::Role;
use farshore_site_recovery_api::drbd_resource::{DRBDResourcePhase, DRBDResourceStatus};
use farshore_site_recovery_api::meta::annotations::{FORCE_PRIMARY, RESOLVE_SPLIT_BRAIN};

use crate::pair::{give, is_alone, set_link, write};
use crate::site::{RESOURCE, Site, device};
use crate::strict::set_strict;

/// The shell's exit code for SIGKILL.
const KILLED: &str = "137";
const EQUAL: &str = "in sync and equal";
const SPLIT_BRAIN: &str = "a split brain";

/// Begins and ends in sync, with `old` Primary and without strict mode.
pub async fn run(old: &Site<'_>, new: &Site<'_>, kept: impl Fn(&str)) -> Result<()> {
    let (pair, mut broken) = (Pair { old, new }, 0);
    let mut check = |found: &str, wanted: &str, what: &str| {
        if found == wanted {
            kept(what);
        } else {
            println!("        BROKEN  {what}: found {found}, not {wanted}");
            broken += 1;
        }
    };

    pair.cut_under_a_write().await?;
    pair.exit_code().await?;
    pair.promote().await?;
    pair.demote().await?;
    check(
        pair.heal().await?,
        SPLIT_BRAIN,
        "a write that was acknowledged alone is a split brain, even if the new primary wrote nothing",
    );
    pair.fail_back().await?;
    if !old.has_drbd_9() {
        println!("        SKIPPED  takeover in strict mode: it needs DRBD 9");
    } else {
        strict(&pair, &mut check).await?;
    }
    ensure!(broken == 0, "{broken} checks of the takeover have failed");
    Ok(())
}

async fn strict(pair: &Pair<'_>, check: &mut impl FnMut(&str, &str, &str)) -> Result<()> {
    const HANDSHAKES: &str = "dmesg | grep -c 'drbd1000.*uuid_compare'";
    let Pair { old, new } = pair;

    pair.freeze().await?;
    pair.promote().await?;
    // The two meet before the old primary hears of the failover.
    let before = old.run(HANDSHAKES).await?;
    set_link(old, true).await?;
    old.run(&format!(
        "until [ $({HANDSHAKES}) -gt {before} ]; do sleep 0.5; done"
    ))
    .await?;
    pair.demote().await?;
    check(
        &pair.exit_code().await?,
        KILLED,
        "strict: a demoted guest never sees the result of its held write",
    );
    check(
        pair.heal().await?,
        EQUAL,
        "strict: a held write is undone, even if the new primary wrote nothing",
    );
    pair.fail_back().await?;

    for (options, how) in [
        (Some(r#"{"strict":true}"#), "in strict mode"),
        (None, "with one site allowed"),
    ] {
        pair.freeze().await?;
        // As the kubelet does at the end of the grace period.
        old.run("killall -9 dd").await?;
        old.set_options(Some(r#"{"strict":true,"powerOff":true}"#))
            .await?;
        check(
            &pair.exit_code().await?,
            KILLED,
            "strict: a frozen guest can be stopped before the roles change",
        );
        old.set_options(options).await?;
        old.forget_status().await?;
        old.until("has applied its options", is_alone).await?;
        let what = format!("strict: the replicas are equal if that failover rolls back {how}");
        check(pair.heal().await?, EQUAL, &what);
        old.until("is Primary", |s| s.role == Some(Role::Primary))
            .await?;
    }

    pair.freeze().await?;
    // As DRBD does when it refuses a peer. The agent connects it again.
    old.run(&format!("__DRBD_NODE__={} drbdadm -c /var/lib/drbd/farshore/{RESOURCE}.res disconnect {RESOURCE}; until drbdsetup status {RESOURCE} | grep -q Connecting; do sleep 0.5; done", old.name)).await?;
    pair.promote().await?;
    write(new, 0, 1).await?;
    pair.demote().await?;
    check(
        pair.heal().await?,
        EQUAL,
        "strict: a frozen primary that was StandAlone returns without a split brain",
    );
    pair.fail_back().await
}

struct Pair<'a> {
    old: &'a Site<'a>,
    new: &'a Site<'a>,
}

fn is_ready(status: &DRBDResourceStatus) -> bool {
    status.phase == Some(DRBDResourcePhase::Ready)
}

impl Pair<'_> {
    async fn freeze(&self) -> Result<()> {
        set_strict(self.old, self.new, true).await?;
        self.cut_under_a_write().await
    }

    /// The guest is one direct write without a flush, as QEMU's are.
    async fn cut_under_a_write(&self) -> Result<()> {
        // The first write after a promotion waits for a ping, and would never reach the disk.
        write(self.old, 0, 0).await?;
        set_link(self.old, false).await?;
        self.old.run(&format!("rm -f /exit; (set +e; dd if=/dev/urandom of={} bs=4k count=1 oflag=direct; echo $? >/exit) >/dev/null 2>&1 &", device(0))).await?;
        for site in [self.old, self.new] {
            site.until("is alone", is_alone).await?;
        }
        ensure!(
            self.old.disk(0)? != self.new.disk(0)?,
            "no write was in flight"
        );
        Ok(())
    }

    /// Waits for the guest's exit as long as an unplanned failover does.
    async fn exit_code(&self) -> Result<String> {
        self.old.run("for n in $(seq 60); do [ -s /exit ] || sleep 1; done; cat /exit 2>/dev/null || echo no exit").await
    }

    async fn epoch(&self) -> Result<i64> {
        Ok(self.new.resource().await?.spec.role_epoch)
    }

    async fn promote(&self) -> Result<()> {
        let epoch = self.epoch().await? + 1;
        self.new.set_options(None).await?;
        self.new
            .annotate(FORCE_PRIMARY, Some(&epoch.to_string()))
            .await?;
        give(self.new, Role::Primary, epoch).await
    }

    async fn demote(&self) -> Result<()> {
        give(self.old, Role::Secondary, self.epoch().await?).await
    }

    /// Restores the link, and returns what comes of it.
    async fn heal(&self) -> Result<&'static str> {
        set_link(self.old, true).await?;
        let is_split = |s: &DRBDResourceStatus| s.split_brain == Some(true);
        // With 8.4, only one side may find the split brain.
        Ok(tokio::select! {
            Ok(()) = self.old.until("is split", is_split) => SPLIT_BRAIN,
            Ok(()) = self.new.until("is split", is_split) => SPLIT_BRAIN,
            ready = self.ready() => match ready {
                Ok(()) if self.old.disk(0)? == self.new.disk(0)? => EQUAL,
                Ok(()) => "in sync with different data",
                Err(_) => "neither in sync nor a split brain",
            },
        })
    }

    async fn ready(&self) -> Result<()> {
        self.old.until("is Ready", is_ready).await?;
        self.new.until("is Ready", is_ready).await
    }

    /// Overwrites the guest's block, resolves any split brain, and returns the role.
    async fn fail_back(&self) -> Result<()> {
        write(self.new, 0, 0).await?;
        // As the manager does in a split brain.
        self.old.set_options(None).await?;
        for keep in [Some(self.new.name), None] {
            for site in [self.old, self.new] {
                site.annotate(RESOLVE_SPLIT_BRAIN, keep).await?;
            }
            self.ready().await?;
        }
        let epoch = self.epoch().await? + 1;
        give(self.new, Role::Secondary, epoch).await?;
        give(self.old, Role::Primary, epoch).await
    }
}
