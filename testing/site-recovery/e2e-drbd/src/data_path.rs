//! Compares the `.res` file that the agent writes with one tuned by hand, on the same two machines.

use std::fs::{self, File};
use std::io::Read;
use std::os::unix::fs::MetadataExt;
use std::time::Duration;

use anyhow::Context;
use farshore_site_recovery_api::drbd::Protocol;
use farshore_site_recovery_api::replication_policy::{NetOptions, ResyncRate};
use farshore_site_recovery_core::drbd::model::{Host, ResourceConfig, Series};
use farshore_site_recovery_core::drbd::res_file;
use serde_json::Value;
use tokio::time::{Instant, sleep};

use crate::image::Image;
use crate::machine::Machine;

const SITES: [&str; 2] = ["east", "west"];
const ADDRESSES: [&str; 2] = ["192.0.2.1", "192.0.2.2"];
const MIB: u64 = 1 << 20;
/// The disk that is synced, and the data on it.
const DISK: u64 = 128 * MIB;
const DATA: u64 = 32 * MIB;
/// The disk that is written to. It has more extents than DRBD's default activity log.
const LARGE_DISK: u64 = 8192 * MIB;
const DEVICE: &str = "/dev/drbd1000";
const SYNC_LIMIT: Duration = Duration::from_secs(300);
/// Each file is measured so often, in turns.
const ROUNDS: usize = 3;
const MEASURES: [&str; 6] = [
    "first sync, s",
    "first sync, MiB sent",
    "first sync, MiB allocated",
    "resync, s",
    "random 4 KiB write, ms",
    "sequential writes, MiB/s",
];

/// As DRBD's user guide suggests for throughput. It trusts the storage to read zeros after a discard.
const BY_HAND: &str = "\
    disk { al-extents 6433; c-plan-ahead 20; c-fill-target 4M; c-max-rate 4G; rs-discard-granularity 1M; }
    net { protocol C; max-buffers 36864; max-epoch-size 20000; ping-timeout 50; timeout 100; ping-int 15; connect-int 15; }
";

/// Prints the median of each measure, for both files.
pub async fn run(image: &Image) -> anyhow::Result<()> {
    let (east, west) = tokio::try_join!(boot(image, 0), boot(image, 1))?;
    let mut pair = Pair {
        image,
        machines: [east, west],
    };
    let series = pair.load_module().await?;
    let mut results = [Vec::new(), Vec::new()];
    for _ in 0..ROUNDS {
        for (by_hand, results) in [false, true].into_iter().zip(&mut results) {
            let [a, b, c, d] = pair.sync(&file(series, "/dev/vda", by_hand)?).await?;
            let [e, f] = pair.write(&file(series, "/dev/vdb", by_hand)?).await?;
            eprintln!("by hand {by_hand}: {:.2?}", [a, b, c, d, e, f]);
            results.push([a, b, c, d, e, f]);
        }
    }
    println!("{series:?}: median (least to most) of {ROUNDS} rounds. Ours, then by hand.");
    for (at, name) in MEASURES.iter().enumerate() {
        let [ours, by_hand] = results.each_ref().map(|rounds| {
            let mut all = Vec::from_iter(rounds.iter().map(|round| round[at]));
            all.sort_by(f64::total_cmp);
            let (median, least, most) = (all[ROUNDS / 2], all[0], all[ROUNDS - 1]);
            format!("{median:.2} ({least:.2} to {most:.2})")
        });
        println!("{name:<28}{ours:<32}{by_hand}");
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

fn file(series: Series, disk: &str, by_hand: bool) -> anyhow::Result<String> {
    let host = |side: u8| Host {
        cluster: SITES[usize::from(side)].into(),
        node: String::new(),
        node_id: side.into(),
        address: ADDRESSES[usize::from(side)].into(),
        port: 7000,
    };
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
            connect_interval_seconds: 15,
            timeout_tenths: 100,
            ..NetOptions::default()
        },
        resync_rate: ResyncRate::default(),
        strict: false,
        two_copies: false,
        term: None,
    };
    let mut text = res_file::render(&config, series);
    if by_hand {
        let tuning = text.find("    disk {").zip(text.find("    on \""));
        let (from, to) = tuning.context("the .res file has another layout")?;
        text.replace_range(from..to, BY_HAND);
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
            "adm() {{ __DRBD_NODE__={} drbdadm -c /r.res \"$@\" r; }}",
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
            let state = self.primary("adm dstate").await?;
            if state.contains("UpToDate/UpToDate") {
                return Ok(began.elapsed().as_secs_f64());
            }
            if began.elapsed() > SYNC_LIMIT {
                let status = self
                    .primary("drbdsetup status -vs; dmesg | tail -20")
                    .await?;
                anyhow::bail!("the sync does not end: {state}\n{status}");
            }
            sleep(Duration::from_millis(300)).await;
        }
    }

    async fn sent_mib(&mut self) -> anyhow::Result<f64> {
        let bytes = self.primary("cat /sys/class/net/eth0/statistics/tx_bytes");
        Ok(bytes.await?.parse::<f64>()? / MIB as f64)
    }

    /// Syncs a mostly empty disk to an empty one, and again after as much was written while they were disconnected.
    async fn sync(&mut self, file: &str) -> anyhow::Result<[f64; 4]> {
        let [source, target] = SITES.map(|site| self.image.folder.join(format!("{site}-data")));
        for (path, bytes) in [(&source, DATA), (&target, 0)] {
            let mut disk = File::create(path)?;
            std::io::copy(&mut File::open("/dev/urandom")?.take(bytes), &mut disk)?;
            disk.set_len(DISK)?;
        }
        self.up(file).await?;
        let before = self.sent_mib().await?;
        self.primary("adm primary --force").await?;
        let first = self.in_sync().await?;
        let sent = self.sent_mib().await? - before;
        let allocated = (fs::metadata(&target)?.blocks() * 512) as f64 / MIB as f64;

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
        anyhow::ensure!(fs::read(source)? == fs::read(target)?, "the disks differ");
        Ok([first, sent, allocated, resync])
    }

    async fn write(&mut self, file: &str) -> anyhow::Result<[f64; 2]> {
        self.up(file).await?;
        self.primary("drbdsetup new-current-uuid 1000 --clear-bitmap; adm primary")
            .await?;
        let random = self.fio("--rw=randwrite --bs=4k --ramp_time=6").await?;
        let sequential = self
            .fio("--rw=write --bs=1M --iodepth=8 --size=512M")
            .await?;
        self.both("adm down").await?;
        let latency = random["lat_ns"]["mean"].as_f64();
        let (latency, rate) =
            (latency.zip(sequential["bw_bytes"].as_f64())).context("fio reports no writes")?;
        Ok([latency / 1e6, rate / MIB as f64])
    }

    async fn fio(&mut self, options: &str) -> anyhow::Result<Value> {
        let fio = format!(
            "fio --name=w --filename={DEVICE} --direct=1 --ioengine=libaio --norandommap --time_based --runtime=4 --output-format=json"
        );
        let text = self
            .primary(&format!("{fio} {options} 2>/dev/null"))
            .await?;
        let mut result: Value = serde_json::from_str(&text).context(text)?;
        Ok(result["jobs"][0]["write"].take())
    }
}
