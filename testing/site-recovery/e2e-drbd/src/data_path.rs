//! Compares the `.res` file that the agent writes with one tuned by hand, on the same two machines.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::Read;
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::Context;
use farshore_site_recovery_api::drbd::Protocol;
use farshore_site_recovery_api::replication_policy::{DRBDReplicationPolicySpec, NetOptions};
use farshore_site_recovery_core::drbd::model::{Host, ResourceConfig, Series};
use farshore_site_recovery_core::drbd::res_file;
use serde_json::{Value, json};
use tokio::process::Command;
use tokio::time::Instant;

use crate::image::Image;
use crate::machine::Machine;
use crate::tls;

const SITES: [&str; 2] = ["east", "west"];
const ADDRESSES: [&str; 2] = ["192.0.2.1", "192.0.2.2"];
const MIB: u64 = 1 << 20;
/// The disk that is synced, and the data on it.
const DISK: u64 = 512 * MIB;
const DATA: u64 = 128 * MIB;
/// The disk that is written to. It has more extents than DRBD's default activity log.
const LARGE_DISK: u64 = 8192 * MIB;
const DEVICE: &str = "/dev/drbd1000";
const SYNC_LIMIT: Duration = Duration::from_secs(300);
/// Each file is measured so often, in turns.
const ROUNDS: usize = 5;
/// A sync's time varies by a quarter from one round to the next, which is more than the files differ.
const SYNC_ROUNDS: usize = 11;
/// QEMU holds each side's packets back for up to this long, which makes it the mean round trip.
const DELAY_MICROS: u32 = 5000;

/// Replacements in the file of a new zone.
type Tuning = (&'static str, &'static [(&'static str, &'static str)]);

const XXHASH: (&str, &str) = ("csums-alg \"sha256\"", "csums-alg \"xxhash64\"");
const BUFFERS: (&str, &str) = ("max-buffers 8000", "max-buffers 36864");
const EPOCH: (&str, &str) = ("max-epoch-size 8000", "max-epoch-size 20000");
const FILL: (&str, &str) = ("c-fill-target 4M", "c-fill-target 1M");
const START: (&str, &str) = ("resync-rate 40M;", "");
/// The standby zeroes what the primary reports as zeros. That assumes nothing of the storage, and keeps QEMU's disks thin.
const ZERO_OUT: (&str, &str) = (
    "on-io-error detach;",
    "on-io-error detach; rs-discard-granularity 1M; discard-zeroes-if-aligned no;",
);
const NO_CHECKSUMS: (&str, &str) = ("csums-alg \"sha256\";", "");

/// The second is as DRBD's user guide suggests for throughput.
const COMPARED: [Tuning; 2] = [
    ("a new zone", &[]),
    ("by hand", &[BUFFERS, EPOCH, ZERO_OUT, NO_CHECKSUMS]),
];
/// Each changes one setting, to show what a sync's time depends on.
const VARIED: [Tuning; 5] = [
    ("xxhash64", &[XXHASH]),
    ("larger buffers", &[BUFFERS, EPOCH]),
    ("c-fill-target 1M", &[FILL]),
    ("no resync-rate", &[START]),
    ("a new zone", &[]),
];

/// The parts that can run by themselves.
pub const PARTS: [&str; 5] = ["syncs", "latency", "writes", "tls", "settings"];

type Figure = (&'static str, f64);

/// Runs these [`PARTS`] or all, without and with a delay on the link.
pub async fn run(image: &Image, only: &[String]) -> anyhow::Result<()> {
    let (east, west) = tokio::try_join!(boot(image, 0), boot(image, 1))?;
    let mut pair = Pair {
        image,
        machines: [east, west],
    };
    let series = pair.load_module().await?;
    let mut parts = Vec::from(PARTS);
    parts.retain(|part| only.is_empty() || only.iter().any(|named| named == part));
    if parts.contains(&"tls") && image.has_tls {
        pair.start_tlshd().await?;
    } else if parts.contains(&"tls") {
        println!(
            "SKIPPED tls: it needs DRBD 9, drbd-utils and tlshd, in the folder that FARSHORE_PEERS names"
        );
        parts.retain(|part| *part != "tls");
    }
    println!("{series:?}: median (least to most) of the rounds, and its ratio to the last line's.");
    for part in &parts {
        compare(&mut pair, series, part).await?;
    }
    println!("With a round trip of {} ms:", DELAY_MICROS / 1000);
    pair.delay_link().await?;
    for part in parts.iter().filter(|part| **part != "settings") {
        compare(&mut pair, series, part).await?;
    }
    Ok(())
}

async fn compare(pair: &mut Pair<'_>, series: Series, part: &str) -> anyhow::Result<()> {
    let tunings: &[Tuning] = if part == "settings" {
        &VARIED
    } else {
        &COMPARED
    };
    let rounds = if part == "syncs" { SYNC_ROUNDS } else { ROUNDS };
    let mut results = BTreeMap::<&str, Vec<Vec<f64>>>::new();
    for round in 0..rounds {
        // None is always the first: emulation gets faster as QEMU translates more.
        for turn in 0..tunings.len() {
            let index = (turn + round) % tunings.len();
            let file = |disk| file(series, disk, part == "tls", &tunings[index]);
            let figures = match part {
                "writes" | "tls" => pair.write(&file("/dev/vdb")?).await?.into(),
                "latency" => vec![pair.write_during_sync(&file("/dev/vda")?).await?],
                _ => pair.sync(&file("/dev/vda")?).await?,
            };
            eprintln!("{}: {figures:.2?}", tunings[index].0);
            for (measure, value) in figures {
                let empty = || vec![Vec::new(); tunings.len()];
                results.entry(measure).or_insert_with(empty)[index].push(value);
            }
        }
    }
    if matches!(part, "writes" | "tls") {
        pair.ensure_equal("large").await?;
    }
    for (measure, mut rows) in results {
        rows.iter_mut().for_each(|all| all.sort_by(f64::total_cmp));
        let reference = rows[tunings.len() - 1][rounds / 2];
        for ((tuning, _), all) in tunings.iter().zip(&rows) {
            let (median, least, most) = (all[rounds / 2], all[0], all[rounds - 1]);
            let ratio = median / reference;
            println!(
                "{part:<10}{measure:<40}{tuning:<24}{median:.2} ({least:.2} to {most:.2})  {ratio:.2}"
            );
        }
    }
    Ok(())
}

async fn boot(image: &Image, side: usize) -> anyhow::Result<Machine> {
    let mut disks = Vec::new();
    for (disk, bytes) in [("data", DISK), ("large", LARGE_DISK), ("meta", 4 * MIB)] {
        let name = format!("{}-{disk}", SITES[side]);
        File::create(image.folder.join(&name))?.set_len(bytes)?;
        disks.push(name);
    }
    let names = [SITES[side], SITES[1 - side]];
    Machine::boot(image, names, ADDRESSES[side], &disks).await
}

fn file(series: Series, disk: &str, tls: bool, (_, edits): &Tuning) -> anyhow::Result<String> {
    let host = |side: u8| Host {
        cluster: SITES[usize::from(side)].into(),
        node: String::new(),
        node_id: side.into(),
        address: ADDRESSES[usize::from(side)].into(),
        port: 7000,
    };
    let policy = DRBDReplicationPolicySpec::default();
    let config = ResourceConfig {
        name: "r".into(),
        owner: String::new(),
        minor: 1000,
        protocol: Protocol::C,
        shared_secret: "benchmark".into(),
        local: host(0),
        peer: host(1),
        disk: disk.into(),
        meta_disk: "/dev/vdc".into(),
        size_bytes: 0,
        // Emulated nodes on a busy machine answer late.
        net: NetOptions {
            ping_interval_seconds: 15,
            ping_timeout_tenths: 50,
            connect_interval_seconds: 1,
            timeout_tenths: 100,
            ..policy.net
        },
        resync_rate: policy.resync_rate,
        strict: false,
        two_copies: false,
        tls,
        term: None,
    };
    let mut text = res_file::render(&config, series);
    for (from, to) in *edits {
        anyhow::ensure!(text.contains(from), "the .res file lacks {from}");
        text = text.replace(from, to);
    }
    Ok(text.replace('\n', " "))
}

struct Pair<'a> {
    image: &'a Image,
    machines: [Machine; 2],
}

impl Pair<'_> {
    async fn primary(&mut self, command: &str) -> anyhow::Result<String> {
        self.on(0, command).await
    }

    /// `adm` is drbdadm for the one resource.
    async fn on(&mut self, side: usize, command: &str) -> anyhow::Result<String> {
        let adm = format!(
            "PATH=/tls/drbd-utils:$PATH; adm() {{ __DRBD_NODE__={} drbdadm -c /r.res \"$@\" r; }}",
            SITES[side]
        );
        self.machines[side].run(&format!("{adm}; {command}")).await
    }

    async fn both(&mut self, command: &str) -> anyhow::Result<()> {
        self.on(0, command).await?;
        self.on(1, command).await.map(drop)
    }

    async fn load_module(&mut self) -> anyhow::Result<Series> {
        self.both("modprobe drbd").await?;
        if !self.image.has_drbd_9 {
            return Ok(Series::V84);
        }
        // The kernel's own module has brought in what both need.
        self.both("rmmod drbd; cd /peers; [ ! -e handshake.ko ] || insmod handshake.ko; insmod drbd.ko usermode_helper=disabled; insmod drbd_transport_tcp.ko").await?;
        Ok(Series::V9)
    }

    async fn start_tlshd(&mut self) -> anyhow::Result<()> {
        for (side, secret) in tls::certificates()?.iter().enumerate() {
            self.on(side, &tls::tlshd_command()).await?;
            for command in tls::mount_commands(secret) {
                self.on(side, &command).await?;
            }
        }
        Ok(())
    }

    async fn up(&mut self, file: &str) -> anyhow::Result<()> {
        let up =
            "dd if=/dev/zero of=/dev/vdc bs=1M count=4 oflag=direct; adm create-md --force; adm up";
        self.both(&format!("echo '{file}' >/r.res; {up}")).await?;
        self.primary("adm wait-connect").await.map(drop)
    }

    /// Seconds until the standby has everything.
    async fn in_sync(&mut self) -> anyhow::Result<f64> {
        let began = Instant::now();
        loop {
            // wait-sync fails if an event arrives while it starts. The disks' states decide.
            let state = self.primary("adm wait-sync || true; adm dstate").await?;
            if state.contains("UpToDate/UpToDate") {
                return Ok(began.elapsed().as_secs_f64());
            }
            if began.elapsed() > SYNC_LIMIT {
                let status = self
                    .primary("drbdsetup status -vs; dmesg | tail -20")
                    .await?;
                anyhow::bail!("the sync does not end: {state}\n{status}");
            }
        }
    }

    async fn sent_mib(&mut self) -> anyhow::Result<f64> {
        let bytes = self.primary("cat /sys/class/net/eth0/statistics/tx_bytes");
        Ok(bytes.await?.parse::<f64>()? / MIB as f64)
    }

    async fn delay_link(&mut self) -> anyhow::Result<()> {
        let filter = json!({"qom-type": "filter-buffer", "id": "delay", "netdev": "link", "queue": "rx", "interval": DELAY_MICROS});
        for machine in &mut self.machines {
            machine.control("object-add", filter.clone()).await?;
        }
        Ok(())
    }

    fn disks(&self, name: &str) -> [PathBuf; 2] {
        SITES.map(|site| self.image.folder.join(format!("{site}-{name}")))
    }

    /// Gives the primary this much random data, and empties the standby.
    fn fill(&self, bytes: u64) -> anyhow::Result<()> {
        for (path, bytes) in self.disks("data").iter().zip([bytes, 0]) {
            let mut disk = File::create(path)?;
            std::io::copy(&mut File::open("/dev/urandom")?.take(bytes), &mut disk)?;
            disk.set_len(DISK)?;
        }
        Ok(())
    }

    async fn ensure_equal(&self, name: &str) -> anyhow::Result<()> {
        let compared = Command::new("cmp").args(self.disks(name)).status().await?;
        anyhow::ensure!(compared.success(), "the replicas of the disk {name} differ");
        Ok(())
    }

    /// Syncs a mostly empty disk to an empty one, and again after as much was written while they were disconnected.
    async fn sync(&mut self, file: &str) -> anyhow::Result<Vec<Figure>> {
        self.fill(DATA)?;
        self.up(file).await?;
        let before = self.sent_mib().await?;
        self.primary("adm primary --force").await?;
        let first = self.in_sync().await?;
        let sent = self.sent_mib().await? - before;
        let [_, standby] = self.disks("data");
        let allocated = (fs::metadata(standby)?.blocks() * 512) as f64 / MIB as f64;

        let (count, after) = (DATA / MIB, DISK / MIB / 2);
        let copy = format!(
            "dd if={DEVICE} of={DEVICE} bs=1M count={count} seek={after} iflag=direct oflag=direct"
        );
        self.primary(&format!(
            "adm disconnect; {copy}; adm connect; adm wait-connect"
        ))
        .await
        .map(drop)?;
        let resync = self.in_sync().await?;
        self.both("adm down").await?;
        self.ensure_equal("data").await?;
        Ok(vec![
            ("first sync, s", first),
            ("first sync, MiB sent", sent),
            ("first sync, MiB allocated", allocated),
            ("resync, s", resync),
        ])
    }

    /// The data of a first sync fills the link.
    async fn write_during_sync(&mut self, file: &str) -> anyhow::Result<Figure> {
        self.fill(DISK / 2)?;
        self.up(file).await?;
        self.primary("adm primary --force").await?;
        let random = self.fio("--rw=randwrite --bs=4k --runtime=2").await?;
        let state = self.primary("adm dstate").await?;
        anyhow::ensure!(
            state.contains("Inconsistent"),
            "the sync ended before the writes"
        );
        self.in_sync().await?;
        self.both("adm down").await?;
        self.ensure_equal("data").await?;
        Ok(("random 4 KiB write during a sync, ms", latency(&random)?))
    }

    async fn write(&mut self, file: &str) -> anyhow::Result<[Figure; 2]> {
        self.up(file).await?;
        self.primary("drbdsetup new-current-uuid 1000 --clear-bitmap; adm primary")
            .await?;
        let random = self
            .fio("--rw=randwrite --bs=4k --ramp_time=6 --runtime=4")
            .await?;
        let sequential = self
            .fio("--rw=write --bs=1M --iodepth=8 --size=512M --runtime=4")
            .await?;
        self.both("adm down").await?;
        let rate = sequential["bw_bytes"]
            .as_f64()
            .context("fio reports no writes")?;
        Ok([
            ("random 4 KiB write, ms", latency(&random)?),
            ("sequential writes, MiB/s", rate / MIB as f64),
        ])
    }

    async fn fio(&mut self, options: &str) -> anyhow::Result<Value> {
        let fio = format!(
            "fio --name=w --filename={DEVICE} --direct=1 --ioengine=libaio --norandommap --time_based --output-format=json"
        );
        let text = self
            .primary(&format!("{fio} {options} 2>/dev/null"))
            .await?;
        let mut result: Value = serde_json::from_str(&text).context(text)?;
        Ok(result["jobs"][0]["write"].take())
    }
}

/// The mean, in milliseconds.
fn latency(writes: &Value) -> anyhow::Result<f64> {
    let nanoseconds = writes["lat_ns"]["mean"].as_f64();
    Ok(nanoseconds.context("fio reports no writes")? / 1e6)
}
